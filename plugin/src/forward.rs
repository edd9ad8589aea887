//! Port-forwarding to pods through the API server.

use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::Api;
use tokio::io::DuplexStream;

use crate::failure::{ApiRequest, Failure};

/// The RBAC resource name for port-forwarding.
const RESOURCE: &str = "pods/portforward";

/// A port-forward connection to a pod. Dropping it closes the connection.
#[derive(Debug)]
pub struct PortForward {
    /// The byte stream to the pod's port. The pod sees the connection as coming from its loopback address.
    pub stream: DuplexStream,
    _task: AbortOnDrop,
}

struct AbortOnDrop(kube::api::Portforwarder);

impl std::fmt::Debug for AbortOnDrop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AbortOnDrop")
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Builds the error for a user who may not port-forward. It names both `get` and `create`, because the required verb
/// depends on the Kubernetes version and the API server does not report it.
#[must_use]
pub fn forbidden(namespace: &str) -> Failure {
    Failure::Forbidden {
        by: String::new(),
        verb: "get and create",
        resource: RESOURCE,
        namespace: namespace.to_owned(),
    }
}

/// Opens a port-forward to `port` of `pod`.
///
/// # Errors
/// Fails if the API server denies the request or cannot reach the pod. If nothing listens on the port, this call still
/// succeeds, and the stream closes when it is used.
pub async fn connect(
    client: &Client,
    namespace: &str,
    pod: &str,
    port: u16,
) -> Result<PortForward, Failure> {
    let request = ApiRequest {
        verb: "create",
        resource: RESOURCE,
        namespace,
    };
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let opened = api.portforward(pod, &[port]).await;
    let mut forwarder = opened.map_err(|error| {
        let failure = request.failed(&error);
        if matches!(failure, Failure::Forbidden { .. }) {
            forbidden(namespace)
        } else {
            failure
        }
    })?;
    let stream = forwarder.take_stream(port).ok_or_else(|| Failure::Api {
        verb: request.verb,
        resource: request.resource,
        namespace: namespace.to_owned(),
        why: "no stream was opened".to_owned(),
    })?;
    Ok(PortForward {
        stream,
        _task: AbortOnDrop(forwarder),
    })
}
