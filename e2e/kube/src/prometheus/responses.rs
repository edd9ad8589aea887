//! Parses responses of the Prometheus HTTP API.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// One series of an instant vector, or a scalar without labels.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Sample {
    /// The labels of the series.
    pub(crate) labels: BTreeMap<String, String>,
    /// The sample value, which may be NaN.
    pub(crate) value: f64,
}

/// A pending or firing alert.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Alert {
    /// The alert's labels, including its name and severity.
    pub(crate) labels: BTreeMap<String, String>,
    /// `pending` or `firing`.
    pub(crate) state: String,
}

impl Alert {
    /// Returns true if the alert is firing, and false if it is still pending.
    pub(crate) fn fires(&self) -> bool {
        self.state == "firing"
    }
}

#[derive(Deserialize)]
struct PrometheusResponse<T> {
    data: T,
}

#[derive(Deserialize)]
struct Alerts {
    alerts: Vec<Alert>,
}

#[derive(Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
enum QueryResult {
    Vector(Vec<Series>),
    Scalar((f64, String)),
}

#[derive(Deserialize)]
struct Series {
    metric: BTreeMap<String, String>,
    value: (f64, String),
}

/// Parses the response to an instant query.
pub(super) fn samples(json: &str) -> Result<Vec<Sample>> {
    let sample = |labels, value: &str| {
        let value = value
            .parse()
            .with_context(|| format!("the value {value:?}"))?;
        Ok(Sample { labels, value })
    };
    match read(json)? {
        QueryResult::Vector(series) => series
            .into_iter()
            .map(|one| sample(one.metric, &one.value.1))
            .collect(),
        QueryResult::Scalar((_, value)) => Ok(vec![sample(BTreeMap::new(), &value)?]),
    }
}

/// Parses the response of `/api/v1/alerts`.
pub(super) fn alerts(json: &str) -> Result<Vec<Alert>> {
    Ok(read::<Alerts>(json)?.alerts)
}

fn read<T: DeserializeOwned>(json: &str) -> Result<T> {
    let answer: PrometheusResponse<T> =
        serde_json::from_str(json).with_context(|| format!("not as expected: {json}"))?;
    Ok(answer.data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vector_and_scalar_query_results_parse_into_samples() {
        let vector = r#"{"status":"success","data":{"resultType":"vector","result":[
            {"metric":{"pod":"a-0"},"value":[1.5,"0.25"]}, {"metric":{},"value":[1.5,"NaN"]}]}}"#;
        let found = samples(vector).unwrap();
        assert_eq!(found.len(), 2);
        assert_eq!(found[0].labels["pod"], "a-0");
        assert!((found[0].value - 0.25).abs() < f64::EPSILON && found[1].value.is_nan());
        let scalar = r#"{"status":"success","data":{"resultType":"scalar","result":[1.5,"3"]}}"#;
        assert_eq!(samples(scalar).unwrap().len(), 1);
    }

    #[test]
    fn alert_in_pending_state_is_not_counted_as_firing() {
        let json = r#"{"status":"success","data":{"alerts":[
            {"labels":{"alertname":"A"},"annotations":{},"state":"pending","activeAt":"x","value":"1"},
            {"labels":{"alertname":"B"},"annotations":{},"state":"firing","activeAt":"x","value":"1"}]}}"#;
        let fires: Vec<_> = alerts(json).unwrap().iter().map(Alert::fires).collect();
        assert_eq!(fires, [false, true]);
    }

    #[test]
    fn matrix_result_or_error_response_fails_to_parse_as_samples() {
        for json in [
            r#"{"status":"error","errorType":"bad_data","error":"x"}"#,
            r#"{"status":"success","data":{"resultType":"matrix","result":[]}}"#,
        ] {
            assert!(samples(json).is_err(), "{json}");
        }
    }
}
