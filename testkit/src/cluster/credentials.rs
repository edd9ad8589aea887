//! API server credentials: static bearer tokens (which avoid client certificates), the service account signing key, and
//! kubeconfig files.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::json;

use crate::cluster::layout::{Layout, Node};
use crate::shell;

const TOKEN_BYTES: usize = 24;

/// The credential files with which the cluster components authenticate.
#[derive(Debug)]
pub(super) struct Credentials {
    directory: PathBuf,
}

impl Credentials {
    /// Locates the credential files of an existing cluster.
    pub(super) fn at(layout: &Layout) -> Self {
        Self {
            directory: layout.state().join("credentials"),
        }
    }

    /// Creates the token file, the service account signing key, and a kubeconfig for each component.
    ///
    /// # Errors
    /// Fails if a file cannot be written or openssl fails.
    pub(super) fn create(layout: &Layout) -> Result<Self> {
        let credentials = Self::at(layout);
        fs::create_dir_all(&credentials.directory)?;
        let nodes = layout.nodes();
        let mut tokens = Vec::new();
        let mut user = |name: &str, groups: &str, kubeconfig: &Path| -> Result<()> {
            let token = random_token()?;
            tokens.push(format!("{token},{name},{name},\"{groups}\"\n"));
            credentials.write_kubeconfig(layout, name, &token, kubeconfig)
        };
        user("admin", "system:masters", &layout.kubeconfig())?;
        user(
            "control-plane",
            "system:masters",
            &credentials.control_plane(),
        )?;
        user("system:kube-proxy", "", &credentials.proxy())?;
        for node in &nodes {
            let name = format!("system:node:{}", node.name);
            user(&name, "system:nodes", &credentials.kubelet(node))?;
        }
        write_private(&credentials.tokens(), &tokens.concat())?;
        let (private, public) = (credentials.signing_key(), credentials.signing_key_public());
        let (private, public) = (utf8(&private)?, utf8(&public)?);
        shell::call("openssl", &["genrsa", "-out", private, "2048"])?;
        shell::call(
            "openssl",
            &["rsa", "-in", private, "-pubout", "-out", public],
        )?;
        Ok(credentials)
    }

    /// Path of the API server's static token file.
    pub(super) fn tokens(&self) -> PathBuf {
        self.directory.join("tokens.csv")
    }

    /// Path of the private key that signs service account tokens.
    pub(super) fn signing_key(&self) -> PathBuf {
        self.directory.join("service-accounts.key")
    }

    /// Path of the public key that verifies service account tokens.
    pub(super) fn signing_key_public(&self) -> PathBuf {
        self.directory.join("service-accounts.pub")
    }

    /// The directory in which the API server stores its self-signed serving certificate.
    pub(super) fn certificates(&self) -> PathBuf {
        self.directory.join("certificates")
    }

    /// Path of the CA bundle for the API server. This is its certificate file, to which it appends the CA.
    pub(super) fn authority(&self) -> PathBuf {
        self.certificates().join("apiserver.crt")
    }

    /// Returns the paths of the API server's certificate chain (leaf first) and of its private key.
    pub(super) fn of_api_server(layout: &Layout) -> (PathBuf, PathBuf) {
        let credentials = Self::at(layout);
        let key = credentials.certificates().join("apiserver.key");
        (credentials.authority(), key)
    }

    /// Path of the kubeconfig that the controller manager, the scheduler, the volume provisioner and the DNS server share.
    pub(super) fn control_plane(&self) -> PathBuf {
        self.directory.join("control-plane.kubeconfig")
    }

    /// Path of the kubeconfig that all kube-proxies share.
    pub(super) fn proxy(&self) -> PathBuf {
        self.directory.join("kube-proxy.kubeconfig")
    }

    /// Path of the kubeconfig for the kubelet of `node`.
    pub(super) fn kubelet(&self, node: &Node) -> PathBuf {
        self.directory.join(format!("{}.kubeconfig", node.name))
    }

    /// Writes a kubeconfig as JSON, which is valid YAML.
    fn write_kubeconfig(
        &self,
        layout: &Layout,
        user: &str,
        token: &str,
        path: &Path,
    ) -> Result<()> {
        let cluster = layout.name();
        let text = serde_json::to_string_pretty(&json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": cluster, "cluster": {
                "server": format!("https://{}", layout.addresses().api_server()),
                "certificate-authority": self.authority(),
            }}],
            "users": [{ "name": user, "user": { "token": token } }],
            "contexts": [{ "name": cluster, "context": { "cluster": cluster, "user": user } }],
            "current-context": cluster,
        }))?;
        write_private(path, &text)
    }
}

fn random_token() -> Result<String> {
    let mut bytes = [0; TOKEN_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(hex::encode(bytes))
}

fn write_private(path: &Path, text: &str) -> Result<()> {
    File::options()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn utf8(path: &Path) -> Result<&str> {
    path.to_str()
        .with_context(|| format!("{} is not UTF-8", path.display()))
}
