//! Specifics of the Stackable layout: peer TLS with a certificate per pod, one client port for both TLS and plaintext,
//! and a Service that selects on a label added after the pods start.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use quorate_testkit::pki::{Authority, SignedCertificate};
use serde_json::{Map, Value, json};

use super::{Origin, SERVERS};
use crate::{Kubectl, connect};

const ORIGIN: Origin = Origin::Stackable;

/// The Secret with the certificates of the old pods.
const SECRET: &str = "old-certificates";

const LIFETIME: Duration = Duration::from_hours(24 * 90);

/// The label that Stackable's volume driver adds to a pod once its listener volume is mounted. The client Service selects on it.
const MOUNTED: &str = "listener.stackable.tech/mnt.0123456789abcdef";

/// Polling interval for pods that lack the `MOUNTED` label.
const LABEL_POLL: Duration = Duration::from_secs(1);

/// The `zoo.cfg` lines of the Stackable layout.
pub(super) const SETTINGS: [&str; 17] = [
    "tickTime=3000",
    "initLimit=5",
    "syncLimit=2",
    "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
    "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
    "clientPort=2282",
    "client.portUnification=true",
    "ssl.clientAuth=none",
    "ssl.hostnameVerification=true",
    "ssl.keyStore.location=/tls/service.pem",
    "ssl.trustStore.location=/tls/ca.pem",
    "sslQuorum=true",
    "ssl.quorum.clientAuth=need",
    "ssl.quorum.hostnameVerification=true",
    "ssl.quorum.clientHostnameVerification=false",
    "ssl.quorum.keyStore.location=/data/pod.pem",
    "ssl.quorum.trustStore.location=/tls/ca.pem",
];

/// Startup script lines that select the pod's own certificate and shorten the JVM's DNS cache TTLs.
pub(super) const BEFORE_JAVA: &str = "cp /tls/$HOSTNAME.pem /data/pod.pem\n\
    first='-Dsun.net.inetaddr.ttl=5 -Dsun.net.inetaddr.negative.ttl=0'\n";

/// Returns the name and the spec of each Service of the Stackable layout. Only one Service exposes the client port.
pub(super) fn services() -> Vec<(String, Value)> {
    let port = |name: &str, port: u16| json!({"name": name, "port": port});
    let for_peers = [port("zk-leader", 2888), port("zk-election", 3888)];
    let for_clients = json!({
        "selector": {MOUNTED: ORIGIN.service()},
        "publishNotReadyAddresses": true,
        "ports": [port("zk", ORIGIN.client_port())],
    });
    vec![
        (ORIGIN.headless(), ORIGIN.headless_spec(&for_peers)),
        (
            format!("{}-metrics", ORIGIN.set()),
            ORIGIN.headless_spec(&[port("metrics", 7000)]),
        ),
        (ORIGIN.service().to_owned(), for_clients),
    ]
}

/// Returns the client Service's DNS name and IP address, for use in a certificate. The test clients connect by IP address.
pub(crate) fn service_names(kubectl: &Kubectl, namespace: &str) -> Result<Vec<String>> {
    let name = ORIGIN.service();
    let address = connect::service(kubectl, namespace, name, ORIGIN.client_port())?;
    Ok(vec![
        format!("{name}.{namespace}.svc.cluster.local"),
        address.ip().to_string(),
    ])
}

/// Creates a Secret with certificates for the Apache pods and their Service, and returns the CA that signed them.
pub(super) fn create_certificates(kubectl: &Kubectl, namespace: &str) -> Result<Authority> {
    let authority = Authority::new("authority of the tests");
    let key_store = |names| -> Result<Value> {
        let SignedCertificate { certificate, key } =
            authority.sign_aged(names, Duration::ZERO, LIFETIME);
        Ok((key + &certificate).into())
    };
    let mut files = Map::new();
    files.insert("ca.pem".to_owned(), authority.pem.clone().into());
    files.insert(
        "service.pem".to_owned(),
        key_store(service_names(kubectl, namespace)?)?,
    );
    for ordinal in 0..SERVERS {
        let names = vec![ORIGIN.host(namespace, ordinal)];
        files.insert(format!("{}-{ordinal}.pem", ORIGIN.set()), key_store(names)?);
    }
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET}, "stringData": files});
    kubectl.apply(namespace, &secret)?;
    Ok(authority)
}

/// Returns a Secret `name` for the new servers, with a certificate for the host names in `names`.
pub(crate) fn secret(authority: &Authority, name: &str, names: Vec<String>) -> Value {
    authority.secret(name, names, Duration::ZERO, LIFETIME)
}

/// Modifies the StatefulSet `set`: mounts the certificates into its pods, and makes their readiness probe pass only once the server
/// serves clients.
pub(super) fn arrange(set: &mut Value) -> Result<()> {
    let mut push = |list: &str, item: Value| {
        let list = set.pointer_mut(&format!("/spec/template/spec/{list}"));
        list.and_then(Value::as_array_mut)
            .map(|list| list.push(item))
            .context("no such list")
    };
    push(
        "volumes",
        json!({"name": "tls", "secret": {"secretName": SECRET}}),
    )?;
    push(
        "containers/0/volumeMounts",
        json!({"name": "tls", "mountPath": "/tls"}),
    )?;
    let probe = set.pointer_mut("/spec/template/spec/containers/0/readinessProbe");
    let serves = "exec 9<>/dev/tcp/127.0.0.1/2282; echo srvr >&9; grep -q ^Mode <&9";
    *probe.context("no probe")? = json!({"exec": {"command": ["/bin/bash", "-c", serves]}, "periodSeconds": 2, "timeoutSeconds": 2});
    Ok(())
}

/// Runs `work` while a thread labels each new pod of the old ensemble, as Stackable's listener volume driver does.
pub(crate) fn with_listener<T>(
    kubectl: &Kubectl,
    namespace: &str,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let selector = format!("--selector=app={},!{MOUNTED}", ORIGIN.set());
    let label = format!("{MOUNTED}={}", ORIGIN.service());
    let words = ["label", "pods", &selector, &label, "--namespace", namespace];
    let (working, done) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let labelling = scope.spawn(move || {
            while done.recv_timeout(LABEL_POLL) == Err(RecvTimeoutError::Timeout) {
                kubectl.run(&words)?;
            }
            anyhow::Ok(())
        });
        let worked = work();
        drop(working);
        labelling
            .join()
            .map_err(|_| anyhow!("the labelling panicked"))??;
        worked
    })
}
