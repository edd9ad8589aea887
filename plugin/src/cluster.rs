//! Connects to the Kubernetes API server, and reads and patches ensembles and related objects.

use std::collections::BTreeMap;
use std::fmt::Debug;

use futures::StreamExt as _;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{Api, ListParams, Patch, PatchParams};
use kube::config::{Config, KubeConfigOptions, Kubeconfig};
use kube::{Client, Resource, ResourceExt as _};
use quorate_crd::{ENSEMBLE_LABEL, ZkEnsemble};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::arguments::ConnectionOptions;
use crate::failure::{ApiRequest, Failure, error_chain};
use crate::proxy;

/// The RBAC resource name of `ZkEnsemble`.
pub const ENSEMBLES: &str = "zkensembles.quorate.dev";

/// Field manager that the API server records for the plugin's patches.
const FIELD_MANAGER: &str = "kubectl-quorate";

/// The well-known node label that holds the node's zone.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Maximum number of ensembles that are listed. Further pages are not fetched.
const ENSEMBLES_MAX: u32 = 200;

/// Maximum number of pods listed per ensemble. Covers 7 voters, their replacements, and 7 zones of 31 observers.
const PODS_MAX: u32 = 500;

/// Maximum number of concurrent requests to the API server.
pub const CONCURRENCY: usize = 16;

/// Maximum number of existing ensembles named in the "no such ensemble" error.
const NAMES_SHOWN: usize = 20;

/// A Kubernetes API client and the namespace that the command operates on.
#[derive(Clone)]
pub struct Cluster {
    /// Client for the Kubernetes API server.
    pub client: Client,
    /// The namespace from `--namespace`, or else from the kubeconfig context.
    pub namespace: String,
}

impl Cluster {
    /// Creates a client, resolving the kubeconfig, context, namespace and proxy as kubectl does.
    ///
    /// # Errors
    /// Fails if no cluster is configured or its configuration is invalid.
    pub async fn connect(options: &ConnectionOptions) -> Result<Self, Failure> {
        let unusable = |error: &dyn std::error::Error| Failure::NoCluster(error_chain(error));
        let chosen = KubeConfigOptions {
            context: options.context.clone(),
            ..KubeConfigOptions::default()
        };
        let mut config = match (&options.kubeconfig, &options.context) {
            (Some(path), _) => {
                let file = Kubeconfig::read_from(path).map_err(|e| unusable(&e))?;
                let config = Config::from_custom_kubeconfig(file, &chosen).await;
                config.map_err(|e| unusable(&e))?
            }
            (None, Some(_)) => {
                let config = Config::from_kubeconfig(&chosen).await;
                config.map_err(|e| unusable(&e))?
            }
            (None, None) => Config::infer().await.map_err(|e| unusable(&e))?,
        };
        let file = match &options.kubeconfig {
            Some(path) => Kubeconfig::read_from(path),
            None => Kubeconfig::read(),
        };
        let named = file.ok();
        let named =
            named.and_then(|file| proxy::from_kubeconfig(&file, options.context.as_deref()));
        let variable = |name: &str| std::env::var(name).ok();
        config.proxy_url =
            proxy::choose(&config.cluster_url, named, variable).map_err(Failure::NoCluster)?;
        let namespace = options.namespace.clone();
        let namespace = namespace.unwrap_or_else(|| config.default_namespace.clone());
        let client = Client::try_from(config).map_err(|e| unusable(&e))?;
        Ok(Self { client, namespace })
    }

    /// Fetches the `ZkEnsemble` called `name` from the current namespace.
    ///
    /// # Errors
    /// Fails if the API request fails or the ensemble does not exist. In the latter case the error lists the existing
    /// ensembles.
    pub async fn ensemble(&self, name: &str) -> Result<ZkEnsemble, Failure> {
        let api: Api<ZkEnsemble> = Api::namespaced(self.client.clone(), &self.namespace);
        let request = self.api_request("get", ENSEMBLES);
        let got = api.get_opt(name).await;
        if let Some(object) = got.map_err(|error| request.failed(&error))? {
            return Ok(object);
        }
        let others = match self.ensembles(false).await {
            Ok(others) => describe_existing(&others),
            Err(Failure::CrdMissing) => return Err(Failure::CrdMissing),
            Err(failure) => failure.to_string(),
        };
        Err(Failure::NoEnsemble {
            name: name.to_owned(),
            namespace: self.namespace.clone(),
            others,
        })
    }

    /// Lists the ensembles in the current namespace, or in all namespaces.
    ///
    /// # Errors
    /// Fails if the API request fails or the `ZkEnsemble` CRD is not installed.
    pub async fn ensembles(&self, all_namespaces: bool) -> Result<Vec<ZkEnsemble>, Failure> {
        let client = self.client.clone();
        let (api, namespace): (Api<ZkEnsemble>, _) = if all_namespaces {
            (Api::all(client), "*")
        } else {
            let namespace = self.namespace.as_str();
            (Api::namespaced(client, namespace), namespace)
        };
        let request = ApiRequest {
            verb: "list",
            resource: ENSEMBLES,
            namespace,
        };
        let list = api.list(&ListParams::default().limit(ENSEMBLES_MAX)).await;
        match list {
            Ok(list) => {
                if list
                    .metadata
                    .continue_
                    .is_some_and(|token| !token.is_empty())
                {
                    anstream::eprintln!(
                        "only the first {ENSEMBLES_MAX} ensembles are listed; name an ensemble or a namespace"
                    );
                }
                Ok(list.items)
            }
            Err(kube::Error::Api(status)) if status.code == 404 => Err(Failure::CrdMissing),
            Err(error) => Err(request.failed(&error)),
        }
    }

    /// Sets an annotation on the ensemble called `name`.
    ///
    /// # Errors
    /// Fails if the API request fails.
    pub async fn annotate(&self, name: &str, key: &str, value: &str) -> Result<(), Failure> {
        let change = json!({ "metadata": { "annotations": { key: value } } });
        self.merge::<ZkEnsemble>(ENSEMBLES, name, &change).await
    }

    /// Applies a JSON merge patch to an object in the current namespace. `resource` is its RBAC name, for error
    /// messages.
    pub(crate) async fn merge<K>(
        &self,
        resource: &'static str,
        name: &str,
        change: &Value,
    ) -> Result<(), Failure>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned,
    {
        let params = PatchParams {
            field_manager: Some(FIELD_MANAGER.to_owned()),
            ..PatchParams::default()
        };
        let api: Api<K> = Api::namespaced(self.client.clone(), &self.namespace);
        let patched = api.patch(name, &params, &Patch::Merge(change)).await;
        patched.map_err(|error| self.api_request("patch", resource).failed(&error))?;
        Ok(())
    }

    /// Builds the error for an ensemble with `spec.suspend` set, with the remedy.
    #[must_use]
    pub fn suspended_error(&self, name: &str) -> Failure {
        Failure::Suspended(format!(
            "{name} in {} is suspended, so the operator restarts nothing: set spec.suspend to false, then run this \
             command again",
            self.namespace
        ))
    }

    /// Lists the pods of an ensemble, sorted by name.
    ///
    /// # Errors
    /// Fails if the API request fails.
    pub async fn pods(&self, namespace: &str, ensemble: &str) -> Result<Vec<Pod>, Failure> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let request = ApiRequest {
            verb: "list",
            resource: "pods",
            namespace,
        };
        let params = ListParams::default()
            .labels(&format!("{ENSEMBLE_LABEL}={ensemble}"))
            .limit(PODS_MAX);
        let list = api
            .list(&params)
            .await
            .map_err(|error| request.failed(&error))?;
        let mut pods = list.items;
        pods.sort_by_key(kube::ResourceExt::name_any);
        Ok(pods)
    }

    /// Maps the node of each pod to its zone. Also returns a warning if a node could not be read.
    pub async fn zones(&self, pods: &[Pod]) -> (BTreeMap<String, String>, Option<String>) {
        let api: Api<Node> = Api::all(self.client.clone());
        let names: std::collections::BTreeSet<&String> = pods
            .iter()
            .filter_map(|pod| pod.spec.as_ref()?.node_name.as_ref())
            .collect();
        let request = ApiRequest {
            verb: "get",
            resource: "nodes",
            namespace: "*",
        };
        let nodes: Vec<_> = futures::stream::iter(names)
            .map(|name| {
                let api = &api;
                async move { (name, api.get_metadata_opt(name).await) }
            })
            .buffer_unordered(CONCURRENCY)
            .collect()
            .await;
        let mut zones = BTreeMap::new();
        let mut warning = None;
        for (name, node) in nodes {
            match node {
                Ok(node) => {
                    let zone = node.and_then(|node| node.labels().get(ZONE_LABEL).cloned());
                    zones.extend(zone.map(|zone| (name.clone(), zone)));
                }
                Err(error) => {
                    let why = request.failed(&error);
                    warning = Some(format!(
                        "the zones are taken from the status of the ensemble: {why}"
                    ));
                }
            }
        }
        (zones, warning)
    }

    /// Describes an API request in the current namespace, for use in error messages.
    #[must_use]
    pub fn api_request(&self, verb: &'static str, resource: &'static str) -> ApiRequest<'_> {
        ApiRequest {
            verb,
            resource,
            namespace: &self.namespace,
        }
    }
}

/// Lists the names of `ensembles` for the "no such ensemble" error.
fn describe_existing(ensembles: &[ZkEnsemble]) -> String {
    if ensembles.is_empty() {
        return "there are no ensembles in this namespace: see kubectl quorate status -A"
            .to_owned();
    }
    let names: Vec<String> = ensembles
        .iter()
        .take(NAMES_SHOWN)
        .map(kube::ResourceExt::name_any)
        .collect();
    let more = if ensembles.len() > NAMES_SHOWN {
        ", .."
    } else {
        ""
    };
    format!("existing ones: {}{more}", names.join(", "))
}

/// Tells the user to keep a field that a command has set, which the next deployment would otherwise undo.
pub(crate) fn note_changed_spec(field: &str) {
    anstream::eprintln!("the spec now has {field}; put that into your Helm values or manifest too");
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::Value;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Timeout for the exchange with the mock proxy.
    const TIMEOUT: Duration = Duration::from_secs(20);

    /// Reads an HTTP request line and headers, up to the blank line.
    async fn head(stream: &mut TcpStream) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        String::from_utf8(head).unwrap()
    }

    /// A mock HTTP proxy that also acts as the API server: accepts one CONNECT, then replies to one tunneled request
    /// with `answer`. Returns the heads of both requests.
    async fn proxy(listener: TcpListener, answer: Value) -> [String; 2] {
        let (mut stream, _) = listener.accept().await.unwrap();
        let connect = head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let request = head(&mut stream).await;
        let body = answer.to_string();
        let answer = format!(
            "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(answer.as_bytes()).await.unwrap();
        [connect, request]
    }

    #[tokio::test]
    async fn api_requests_go_through_the_proxy_url_of_the_kubeconfig() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let kubeconfig = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "shop",
            "contexts": [{ "name": "shop", "context": {
                "cluster": "far", "user": "ann", "namespace": "shop",
            } }],
            // Nothing listens on the server's address, so the request can succeed only through the proxy.
            "clusters": [{ "name": "far", "cluster": {
                "server": "http://127.0.0.1:9", "proxy-url": format!("http://ann:secret@{at}"),
            } }],
            "users": [{ "name": "ann", "user": {} }],
        });
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config");
        std::fs::write(&path, kubeconfig.to_string()).unwrap();
        let options = ConnectionOptions {
            kubeconfig: Some(path),
            ..ConnectionOptions::default()
        };
        let cluster = Cluster::connect(&options).await.unwrap();
        let answer = json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "ZkEnsemble",
            "metadata": { "name": "orders", "namespace": "shop" },
            "spec": { "voters": { "storage": { "size": 1 } } },
        });
        let both = async { tokio::join!(cluster.ensemble("orders"), proxy(listener, answer)) };
        let (found, [connect, request]) = tokio::time::timeout(TIMEOUT, both).await.unwrap();
        assert_eq!(found.unwrap().name_any(), "orders");
        assert!(
            connect.starts_with("CONNECT 127.0.0.1:9 ")
                && connect
                    .to_lowercase()
                    .contains("proxy-authorization: basic "),
            "{connect}"
        );
        let path = "GET /apis/quorate.dev/v1alpha1/namespaces/shop/zkensembles/orders";
        assert!(request.starts_with(path), "{request}");
    }
}
