//! `kubectl quorate zk`: runs the `quorate cli` shell through a local proxy that port-forwards to ready pods.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kube::ResourceExt as _;
use quorate_crd::{ClientTlsMode, ZkEnsemble};
use quorate_zkcli::arguments::Arguments;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use zk_client::TlsFiles;

use crate::arguments::Zk;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::forward::{self, PortForward};
use crate::names::backup_pod;
use crate::pods;

/// The servers' plaintext client port.
const PLAIN_PORT: u16 = 2181;

/// The servers' TLS client port.
const TLS_PORT: u16 = 2281;

/// Maximum number of concurrent connections through the local proxy. The shell needs only one.
const CONNECTIONS_MAX: usize = 16;

/// A local TCP proxy that port-forwards each connection of the shell to a ready pod.
#[derive(Clone)]
struct LocalProxy {
    cluster: Cluster,
    ensemble: String,
    port: u16,
    /// Round-robin counter that selects the pod for the next connection.
    next_pod: Arc<AtomicUsize>,
}

/// Starts a proxy on a loopback port that forwards to the ensemble's ready pods, and returns the arguments for `quorate
/// cli`.
///
/// # Errors
/// Fails if the ensemble does not exist, no ready pod is reachable, the TLS options do not match the ensemble, or the
/// shell arguments are invalid.
pub async fn prepare(cluster: &Cluster, args: &Zk) -> Result<Vec<String>, Failure> {
    check_cli_args(&args.words)?;
    let object = cluster.ensemble(&args.name).await?;
    let port = port(&object, args.tls_ca.is_some())?;
    let proxy = LocalProxy {
        cluster: cluster.clone(),
        ensemble: args.name.clone(),
        port,
        next_pod: Arc::default(),
    };
    // Try one connection now, so that a missing permission fails immediately instead of leaving a shell that never
    // connects.
    drop(proxy.connect().await?);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let failed = |error| Failure::System("cannot listen on 127.0.0.1", error);
    let listener = listener.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    tokio::spawn(proxy.serve(listener));
    Ok(cli_args(address, port, args))
}

impl LocalProxy {
    async fn serve(self, listener: TcpListener) {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    eprintln!("no more connections to {}: {error}", self.ensemble);
                    return;
                }
            };
            let proxy = self.clone();
            tokio::spawn(async move {
                proxy.relay(stream).await;
                drop(permit);
            });
        }
    }

    async fn relay(&self, mut stream: TcpStream) {
        match self.connect().await {
            // Copy errors are ignored: the shell itself reports a broken connection and reconnects.
            Ok(mut forwarded) => {
                let ended = copy_bidirectional(&mut stream, &mut forwarded.stream).await;
                drop(ended);
            }
            Err(failure) => eprintln!("{failure}"),
        }
    }

    /// Port-forwards to the next ready pod in round-robin order, trying the other ready pods on failure.
    async fn connect(&self) -> Result<PortForward, Failure> {
        let namespace = &self.cluster.namespace;
        let pods = self.cluster.pods(namespace, &self.ensemble).await?;
        let ready: Vec<String> = pods
            .iter()
            .filter(|pod| pods::is_ready(pod))
            .map(kube::ResourceExt::name_any)
            // Skip the backup pod, whose server does not serve clients.
            .filter(|name| *name != backup_pod(&self.ensemble))
            .collect();
        let from = self.next_pod.fetch_add(1, Ordering::Relaxed);
        let from = from.checked_rem(ready.len()).unwrap_or(0);
        let mut failure = Failure::NoPod {
            name: self.ensemble.clone(),
            namespace: namespace.clone(),
        };
        for pod in ready.iter().cycle().skip(from).take(ready.len()) {
            match forward::connect(&self.cluster.client, namespace, pod, self.port).await {
                Ok(forwarded) => return Ok(forwarded),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

/// Rejects shell options that are unknown, or that the plugin sets itself (`-server` and the TLS files).
fn check_cli_args(words: &[String]) -> Result<(), Failure> {
    const UNSET: &str = "unset";
    let parsed = Arguments::parse(words.to_vec(), Some(UNSET.to_owned()));
    let parsed = parsed.map_err(|error| Failure::InvalidArgument(error.to_string()))?;
    if parsed.server != UNSET {
        return Err(Failure::ReservedOption("-server"));
    }
    if parsed.tls != TlsFiles::default() {
        return Err(Failure::ReservedOption(
            "--tls-ca, --tls-cert or --tls-key after --",
        ));
    }
    Ok(())
}

/// Returns the TLS or plaintext client port. Fails if the ensemble's client TLS mode does not allow the choice.
fn port(object: &ZkEnsemble, tls: bool) -> Result<u16, Failure> {
    let settings = object.spec.tls.as_ref();
    let mode = settings.map_or(ClientTlsMode::Disabled, |settings| settings.client.mode);
    let name = object.name_any();
    match (mode, tls) {
        (ClientTlsMode::Disabled, true) => Err(Failure::Tls(format!(
            "{name} does not use TLS with clients (spec.tls.client.mode): remove --tls-ca"
        ))),
        (ClientTlsMode::Require, false) => {
            let secret = settings.map(|settings| settings.certificate_secret_name(&name));
            let secret = secret.unwrap_or_default();
            let namespace = object.namespace().unwrap_or_default();
            Err(Failure::Tls(format!(
                "{name} requires TLS: set --tls-ca FILE to the CA of its certificate, which you get by\n  \
                 kubectl get secret {secret} -n {namespace} -o go-template='{{{{index .data \"ca.crt\" | \
                 base64decode}}}}' > ca.pem"
            )))
        }
        (_, true) => Ok(TLS_PORT),
        (_, false) => Ok(PLAIN_PORT),
    }
}

/// Builds the arguments for `quorate cli`: the proxy's address, the TLS files, then the user's own arguments.
fn cli_args(address: SocketAddr, port: u16, args: &Zk) -> Vec<String> {
    // With TLS, connect by the name `localhost`, which the servers' certificate includes.
    let server = if port == TLS_PORT {
        format!("localhost:{}", address.port())
    } else {
        address.to_string()
    };
    let mut words = vec!["-server".to_owned(), server];
    let mut file = |option: &str, path: Option<&Path>| {
        if let Some(path) = path {
            words.extend([option.to_owned(), path.to_string_lossy().into_owned()]);
        }
    };
    file("--tls-ca", args.tls_ca.as_deref());
    file("--tls-cert", args.tls_cert.as_deref());
    file("--tls-key", args.tls_key.as_deref());
    words.extend(args.words.iter().cloned());
    words
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ensemble(tls: serde_json::Value) -> ZkEnsemble {
        serde_json::from_value(json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "ZkEnsemble",
            "metadata": { "name": "orders", "namespace": "shop" },
            "spec": { "voters": { "storage": { "size": "1Gi" } }, "tls": tls },
        }))
        .unwrap()
    }

    fn zk(words: &[&str]) -> Zk {
        Zk {
            name: "orders".into(),
            tls_ca: Some("ca.pem".into()),
            tls_cert: None,
            tls_key: None,
            words: words.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn client_port_is_chosen_by_tls_mode_and_a_mismatched_tls_option_is_rejected() {
        let allow = ensemble(json!({ "client": { "mode": "Allow" } }));
        assert_eq!(port(&allow, false).unwrap(), PLAIN_PORT);
        assert_eq!(port(&allow, true).unwrap(), TLS_PORT);
        let require = json!({ "client": { "mode": "Require" }, "secretName": "mine" });
        let require = ensemble(require);
        assert_eq!(port(&require, true).unwrap(), TLS_PORT);
        let text = port(&require, false).unwrap_err().to_string();
        assert!(text.contains("kubectl get secret mine -n shop"), "{text}");
        let issued = json!({ "client": { "mode": "Require" }, "issuerRef": { "name": "corp" } });
        let issued = port(&ensemble(issued), false).unwrap_err().to_string();
        assert!(
            issued.contains("get secret orders-tls-issued -n"),
            "{issued}"
        );
        assert!(
            text.contains("{{index .data \"ca.crt\" | base64decode}}"),
            "{text}"
        );
        let text = port(&ensemble(json!({})), true).unwrap_err().to_string();
        assert!(text.contains("remove --tls-ca"), "{text}");
    }

    #[test]
    fn connection_options_precede_the_user_arguments() {
        let at = SocketAddr::from((Ipv4Addr::LOCALHOST, 4000));
        let asked = zk(&["--json", "ls", "/"]);
        assert_eq!(
            cli_args(at, TLS_PORT, &asked),
            [
                "-server",
                "localhost:4000",
                "--tls-ca",
                "ca.pem",
                "--json",
                "ls",
                "/"
            ]
        );
        let plain = cli_args(at, PLAIN_PORT, &asked);
        assert_eq!(plain[1], "127.0.0.1:4000");
    }

    #[test]
    fn reserved_or_unknown_cli_options_are_rejected() {
        let check =
            |line: &str| check_cli_args(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        check("-timeout 5000 create /a -server").unwrap();
        assert!(matches!(
            check("-server a:1 ls /"),
            Err(Failure::ReservedOption("-server"))
        ));
        assert!(matches!(
            check("--tls-ca x ls /"),
            Err(Failure::ReservedOption(_))
        ));
        assert!(matches!(check("-x ls /"), Err(Failure::InvalidArgument(_))));
    }
}
