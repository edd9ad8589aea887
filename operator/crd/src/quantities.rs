//! Quantities as Kubernetes takes them: text such as `500m`, or a whole number. They are kept as text.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::{Schema, json_schema};
use serde::{Deserialize, Deserializer};

/// A quantity as a person wrote it.
#[derive(Deserialize)]
#[serde(untagged)]
enum Written {
    Number(i64),
    Text(String),
}

impl From<Written> for String {
    fn from(written: Written) -> Self {
        match written {
            Written::Number(number) => number.to_string(),
            Written::Text(text) => text,
        }
    }
}

/// Reads a quantity as text.
pub(super) fn text<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Written::deserialize(from).map(String::from)
}

/// Reads a quantity that may be missing.
pub(super) fn optional<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Quantity>, D::Error> {
    let written = Option::<Written>::deserialize(from)?;
    Ok(written.map(|written| Quantity(written.into())))
}

/// Reads quantities by name.
pub(super) fn map<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, Quantity>, D::Error> {
    let written = BTreeMap::<String, Written>::deserialize(from)?;
    let quantities = written.into_iter();
    Ok(quantities
        .map(|(name, written)| (name, Quantity(written.into())))
        .collect())
}

/// A schema for one quantity with these rules, each with what it says. In a rule, `string(self)` is the text of
/// either form.
pub(super) fn schema(rules: &[(&str, &str)]) -> Schema {
    let rules: Vec<_> = rules
        .iter()
        .map(|(rule, message)| serde_json::json!({ "rule": rule, "message": message }))
        .collect();
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": 32,
        "x-kubernetes-validations": rules,
    })
}

/// A schema for quantities by name, with what it says when one is none.
///
/// Kubernetes 1.32 takes each quantity for as long as a whole request when it estimates what a rule costs, and refuses
/// rules that look at the text of so many more than once.
pub(super) fn map_schema(message: &str) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": {"x-kubernetes-int-or-string": true, "maxLength": 32},
        "x-kubernetes-validations": [{
            "rule": "self.map(key, string(self[key])).all(text, isQuantity(text))",
            "message": message,
        }],
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Ephemeral, Resources, Storage};

    #[test]
    fn numbers_are_quantities_as_in_a_pod() {
        let resources =
            json!({ "requests": { "cpu": 2, "memory": "1Gi" }, "limits": { "cpu": "500m" } });
        let resources: Resources = serde_json::from_value(resources).unwrap();
        assert_eq!(resources.requests["cpu"].0, "2");
        assert_eq!(resources.requests["memory"].0, "1Gi");
        assert_eq!(resources.limits["cpu"].0, "500m");
        let storage = json!({ "size": 10_737_418_240_i64 });
        let storage: Storage = serde_json::from_value(storage).unwrap();
        assert_eq!(storage.size, "10737418240");
        for (written, read) in [
            (
                json!({ "sizeLimit": 8_000_000_000_i64 }),
                Some("8000000000"),
            ),
            (json!({ "sizeLimit": "8Gi" }), Some("8Gi")),
            (json!({ "sizeLimit": null }), None),
            (json!({}), None),
        ] {
            let ephemeral: Ephemeral = serde_json::from_value(written).unwrap();
            assert_eq!(ephemeral.size_limit.as_ref().map(|q| q.0.as_str()), read);
        }
        assert!(serde_json::from_value::<Storage>(json!({ "size": [1] })).is_err());
    }
}
