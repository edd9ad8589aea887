//! Runs commands in containers through the API server, like `kubectl exec`.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, AttachParams};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::cluster::Cluster;
use crate::failure::{ApiRequest, Failure};
use crate::text::sanitize;

/// Maximum number of bytes read from each of stdout and stderr.
const OUTPUT_LEN_MAX: u64 = 1 << 20;

/// Runs `command` in a container without a shell, and returns its stdout.
///
/// # Errors
/// Fails if the API request fails, the connection breaks, or the command fails. A failed command's stderr becomes the
/// error message.
pub(crate) async fn run(
    cluster: &Cluster,
    pod: &str,
    container: &str,
    command: &[String],
) -> Result<String, Failure> {
    let namespace = &cluster.namespace;
    // The RBAC verb required for pods/exec depends on the Kubernetes version, so the error message names both.
    let request = ApiRequest {
        verb: "get and create",
        resource: "pods/exec",
        namespace,
    };
    let api: Api<Pod> = Api::namespaced(cluster.client.clone(), namespace);
    let params = AttachParams::default().container(container);
    let mut process = api
        .exec(pod, command, &params)
        .await
        .map_err(|error| request.failed(&error))?;
    let (output, errors) = tokio::try_join!(read(process.stdout()), read(process.stderr()))?;
    let status = match process.take_status() {
        Some(status) => status.await,
        None => None,
    };
    let Some(status) = status else {
        return Err(Failure::Command(format!(
            "the connection to {pod} broke, and the command may still be running; run it again"
        )));
    };
    if status.status.as_deref() == Some("Success") {
        return Ok(output);
    }
    let why = if errors.trim().is_empty() {
        status.message.unwrap_or_default()
    } else {
        errors
    };
    Err(Failure::Command(format!("{pod}: {}", sanitize(why.trim()))))
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> Result<String, Failure> {
    let mut raw = Vec::new();
    if let Some(stream) = stream {
        let read = stream.take(OUTPUT_LEN_MAX + 1).read_to_end(&mut raw).await;
        read.map_err(|error| Failure::System("cannot read the output of the command", error))?;
    }
    if raw.len() as u64 > OUTPUT_LEN_MAX {
        return Err(Failure::Command(format!(
            "the command printed more than {OUTPUT_LEN_MAX} bytes, and may still be running; choose a smaller subtree \
             or period"
        )));
    }
    Ok(String::from_utf8_lossy(&raw).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn output_over_the_limit_is_an_error() {
        let output = |len| read(Some(tokio::io::repeat(b'x').take(len)));
        assert!(output(OUTPUT_LEN_MAX).await.is_ok());
        assert!(matches!(
            output(OUTPUT_LEN_MAX + 1).await,
            Err(Failure::Command(_))
        ));
    }
}
