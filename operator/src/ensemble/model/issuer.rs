//! A fake cert-manager that stores a self-signed certificate in the Secret of each `Certificate` resource.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::store::{target, text};

/// Secret annotation that lists the DNS names in the Secret's certificate.
const NAMES: &str = "made-up/names";

impl Cluster {
    /// Issues a certificate for each `Certificate` resource whose Secret is missing or has different DNS names.
    pub(crate) fn follow_requests(&mut self) {
        let requests: Vec<Value> = self.store.all("certificates").cloned().collect();
        for request in &requests {
            let name = text(request, "/spec/secretName").to_owned();
            let names = &request["spec"]["dnsNames"];
            let there = self.store.get("secrets", &name);
            let signed = there.map(|secret| &secret["metadata"]["annotations"][NAMES]);
            if signed == Some(&json!(names.to_string())) {
                continue;
            }
            let secret = sign(&name, names);
            let target = target("apply", "secrets", &name);
            self.store.apply(&target, secret).unwrap();
        }
    }
}

/// Builds the Secret `name` with a self-signed certificate for the DNS names in `names`.
pub(crate) fn sign(name: &str, names: &Value) -> Value {
    let hosts: Vec<String> = serde_json::from_value(names.clone()).unwrap();
    let CertifiedKey { cert, signing_key } = generate_simple_self_signed(hosts).unwrap();
    let fields = [
        ("tls.crt", cert.pem()),
        ("tls.key", signing_key.serialize_pem()),
    ];
    let fields = fields.map(|(name, pem)| (name.to_owned(), ByteString(pem.into_bytes())));
    let mut secret = serde_json::to_value(Secret {
        data: Some(BTreeMap::from(fields)),
        ..Secret::default()
    })
    .unwrap();
    secret["metadata"] = json!({"name": name, "annotations": {NAMES: names.to_string()}});
    secret
}
