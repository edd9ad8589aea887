//! Tests the `ZkCertificateExpiring` alert with an externally managed certificate that is not renewed in time.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quorate_testkit::pki::Authority;
use serde_json::{Value, json};

use super::{AlertMonitor, check_no_write_lost};
use crate::checks::validation::set;
use crate::checks::{CheckContext, READY_LIMIT, manifest};
use crate::load::Load;
use crate::zke::Zke;

/// Name of the ensemble.
const ENSEMBLE: &str = "expiring";

/// Name of the Secret.
const SECRET: &str = "expiring-certificate";

const WRITERS: usize = 1;

/// The `for` duration of `ZkCertificateExpiring`.
const EXPIRING_FOR: Duration = Duration::from_secs(15 * 60);

/// Timeout for the kubelet to update the mounted Secret, and for the server to reload it.
const RENEWED_WITHIN: Duration = Duration::from_secs(180);

/// Age of the expiring certificate, which has 5% of its lifetime left.
const LIVED: Duration = Duration::from_secs(95 * 3600);
const LEFT: Duration = Duration::from_secs(5 * 3600);

/// Lifetime of the renewed certificate.
const RENEWED: Duration = Duration::from_secs(100 * 3600);

/// Checks that the warning and the critical alert fire after their `for` duration, and resolve once the certificate is renewed.
pub(in crate::checks) fn certificate_expires(context: &CheckContext<'_>) -> Result<String> {
    let context = &CheckContext {
        zke: Zke {
            name: ENSEMBLE,
            ..context.zke.clone()
        },
        ..*context
    };
    let authority = Authority::new("authority of the tests");
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    kubectl.apply(namespace, &secret(&authority, namespace, LIVED, LEFT))?;
    let mut wanted = manifest();
    set(&mut wanted, "/metadata/name", json!(ENSEMBLE))?;
    let tls = json!({ "client": { "mode": "Allow" }, "secretName": SECRET });
    set(&mut wanted, "/spec/tls", tls)?;
    kubectl.apply(namespace, &wanted)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let watch = AlertMonitor::start(context)?;
    let seen = Instant::now();
    let load = Load::start(context.service()?, "/expiring", WRITERS)?;
    let instances = context.zke.instances()?;
    let both = ["warning", "critical"].map(|severity| {
        watch.expected(
            "ZkCertificateExpiring",
            severity,
            &[("pod", "expiring-voter-0"), ("listener", "client")],
        )
    });
    let mut fired = Duration::ZERO;
    for expected in &both {
        fired = watch.fires(expected, seen, watch.scale.wait(EXPIRING_FOR))?;
    }
    let renewed = Instant::now();
    kubectl.apply(
        namespace,
        &secret(&authority, namespace, Duration::ZERO, RENEWED),
    )?;
    let mut ended = Duration::ZERO;
    for expected in &both {
        ended = watch.ends(expected, renewed, RENEWED_WITHIN)?;
    }
    ensure!(
        context.zke.instances()? == instances,
        "servers were restarted for it: {instances:?}"
    );
    let writes = check_no_write_lost(context, load)?;
    watch.check_fired_only(&["ZkCertificateExpiring", "ZkeDegraded"])?;
    kubectl.run(&["delete", "zke", ENSEMBLE, "--namespace", namespace])?;
    Ok(format!(
        "ZkCertificateExpiring fired {:.0} s after it was first seen, and ended {:.0} s after the renewal, \
         without a restart; {writes}",
        fired.as_secs_f32(),
        ended.as_secs_f32()
    ))
}

/// Returns a Secret with a certificate signed by `authority` that was issued `lived` ago and expires in `left`.
fn secret(authority: &Authority, namespace: &str, lived: Duration, left: Duration) -> Value {
    let names = [
        format!("*.{ENSEMBLE}-peers.{namespace}.svc.cluster.local"),
        format!("*.{ENSEMBLE}-peers.{namespace}.svc"),
        format!("{ENSEMBLE}-client.{namespace}.svc"),
        "localhost".to_owned(),
    ];
    authority.secret(SECRET, names.into(), lived, left)
}
