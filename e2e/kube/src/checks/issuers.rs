//! Tests server certificates from a cert-manager issuer. Only the `Certificate` CRD is installed; the check itself does
//! cert-manager's work.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_testkit::peers::{Client, wait_for};
use quorate_testkit::pki::Authority;
use serde_json::{Value, json};

use super::tls::{SECURE_PORT, SESSION, client_trusting};
use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::zke::{Zke, condition};

/// Name of the ensemble.
const ENSEMBLE: &str = "issued";

/// Name of the `Certificate` object and of the Secret that it is issued into.
const REQUEST: &str = "issued-tls-issued";

/// A listener host name that appears only in the spec.
const HOST: &str = "zk.example.com";

/// Lifetime of the certificate.
const LIFETIME: Duration = Duration::from_secs(90 * 86_400);

/// Timeout for the operator's next reconcile.
const LIMIT: Duration = Duration::from_secs(120);

/// Checks that the operator reports a missing cert-manager, creates a `Certificate` once its CRD exists, and starts the servers
/// with the issued Secret.
pub(super) fn issuer_signs(context: &CheckContext<'_>) -> Result<String> {
    let zke = Zke {
        name: ENSEMBLE,
        ..context.zke.clone()
    };
    let mut wanted = manifest();
    set(&mut wanted, "/metadata/name", json!(ENSEMBLE))?;
    set(&mut wanted, "/spec/voters/replicas", json!(1))?;
    let tls = json!({ "client": { "mode": "Require" }, "issuerRef": { "name": "corp" } });
    set(&mut wanted, "/spec/tls", tls)?;
    let listeners = json!([
        { "name": "edge", "type": "ClusterIP", "tls": "Require", "hostNames": [HOST] },
    ]);
    set(&mut wanted, "/spec/listeners", listeners)?;
    zke.kubectl.apply(zke.namespace, &wanted)?;
    wait_for_reason(&zke, "IssuerMissing")?;
    zke.kubectl.apply(zke.namespace, &certificate_crd())?;
    let names = wait_for("the request", LIMIT, || {
        let request = zke
            .kubectl
            .get(zke.namespace, &["certificates.cert-manager.io", REQUEST])?;
        let names = request
            .pointer("/spec/dnsNames")
            .cloned()
            .unwrap_or_default();
        Ok(serde_json::from_value::<Vec<String>>(names)?)
    })?;
    wait_for_reason(&zke, "Issuing")?;
    ensure!(names.iter().any(|name| name == HOST), "{names:?}");
    let authority = Authority::new("authority of the tests");
    let secret = authority.secret(REQUEST, names, Duration::ZERO, LIFETIME);
    zke.kubectl.apply(zke.namespace, &secret)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    wait_for_reason(&zke, "Issued")?;
    let service = format!("{ENSEMBLE}-listener-edge");
    let address = connect::service(zke.kubectl, zke.namespace, &service, SECURE_PORT)?;
    let trusted = client_trusting(&authority.pem)?;
    let mut client = wait_for("the listener", LIMIT, || {
        Ok(Client::connect_tls(
            address,
            SESSION,
            Arc::clone(&trusted),
            HOST,
        )?)
    })?;
    client.sync()?;
    client.close()?;
    zke.kubectl
        .run(&["delete", "zke", ENSEMBLE, "--namespace", zke.namespace])?;
    zke.kubectl
        .run(&["delete", "crd", "certificates.cert-manager.io"])?;
    Ok("the condition said what was missing, then a client found zk.example.com in the certificate".to_owned())
}

fn wait_for_reason(zke: &Zke<'_>, wanted: &str) -> Result<()> {
    wait_for(&format!("the reason {wanted}"), LIMIT, || {
        let object = zke.get()?;
        let found = condition(&object, "CertificatesValid")
            .cloned()
            .unwrap_or_default();
        let reason = found.get("reason").and_then(Value::as_str);
        ensure!(reason == Some(wanted), "{found}");
        Ok(())
    })
}

/// Returns a minimal CRD for cert-manager's `Certificate`, without schema validation.
fn certificate_crd() -> Value {
    let any = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": "certificates.cert-manager.io" },
        "spec": {
            "group": "cert-manager.io",
            "scope": "Namespaced",
            "names": { "kind": "Certificate", "plural": "certificates", "singular": "certificate" },
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": { "openAPIV3Schema": {
                    "type": "object", "properties": { "spec": any, "status": any },
                } },
                "subresources": { "status": {} },
            }],
        },
    })
}
