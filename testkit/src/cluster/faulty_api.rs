//! A fault-injecting proxy between pods and the API server. It fails some requests with 409, 429 or 500, sometimes
//! after executing them, and drops some connections.
//!
//! The proxy is transparent: each node redirects traffic for the API server's Service to it, and it presents the API
//! server's certificate. Kubelets and the control plane are not affected.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Either, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, RETRY_AFTER};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, IpAddr, PrivateKeyDer, ServerName};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::cluster::credentials::Credentials;
use crate::cluster::layout::{Layout, Node, addresses};
use crate::cluster::network;
use crate::random::Random;

/// The port on which the proxy listens.
const PORT: u16 = 6444;

/// Cluster IP of the API server's Service, which is the first address of the Service network.
const API_SERVICE: &str = "10.96.0.1";

/// Probability of each fault per request, in thousandths. A reconcile makes about twenty requests and must sometimes
/// succeed.
const PER_MILLE: usize = 15;

type Body = Either<Incoming, Full<Bytes>>;

/// The proxy's treatment of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProxyAction {
    Passes,
    /// The request is not executed, and fails with this HTTP status.
    Refused(StatusCode),
    /// The request is executed, but the client receives a 500 error.
    Denied,
    /// The connection is closed without a response.
    Cut,
}

/// Counts the forwarded requests and each kind of injected fault.
#[derive(Debug, Default)]
pub struct FaultCounts {
    passed: AtomicU64,
    conflicts: AtomicU64,
    too_many: AtomicU64,
    errors: AtomicU64,
    denied: AtomicU64,
    cut: AtomicU64,
}

impl FaultCounts {
    fn note(&self, action: ProxyAction) {
        let count = match action {
            ProxyAction::Passes => &self.passed,
            ProxyAction::Refused(StatusCode::CONFLICT) => &self.conflicts,
            ProxyAction::Refused(StatusCode::TOO_MANY_REQUESTS) => &self.too_many,
            ProxyAction::Refused(_) => &self.errors,
            ProxyAction::Denied => &self.denied,
            ProxyAction::Cut => &self.cut,
        };
        count.fetch_add(1, Relaxed);
    }

    /// Returns how often the rarest kind of fault was injected. Zero means that some kind was not tested.
    pub fn rarest(&self) -> u64 {
        let faults = [
            &self.conflicts,
            &self.too_many,
            &self.errors,
            &self.denied,
            &self.cut,
        ];
        faults
            .map(|n| n.load(Relaxed))
            .into_iter()
            .min()
            .unwrap_or(0)
    }
}

impl std::fmt::Display for FaultCounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let of = |n: &AtomicU64| n.load(Relaxed);
        write!(
            f,
            "{} requests passed, {} got 409, {} got 429, {} got 500, {} got 500 and were carried out, {} \
             connections were cut",
            of(&self.passed),
            of(&self.conflicts),
            of(&self.too_many),
            of(&self.errors),
            of(&self.denied),
            of(&self.cut)
        )
    }
}

/// The fault-injecting API server proxy. It runs until dropped.
#[derive(Debug)]
pub struct FaultyApiProxy {
    layout: Layout,
    dealt: Arc<FaultCounts>,
    // Dropping the runtime closes all proxied connections, so this field comes last.
    _runtime: Runtime,
}

impl FaultyApiProxy {
    /// Starts the proxy, and redirects the pods' API requests to it. The caller must be in the first node's network namespace.
    ///
    /// Connections that are already open bypass the proxy.
    ///
    /// # Errors
    /// Fails if the proxy cannot listen, or a node's iptables rule cannot be added.
    pub fn start(layout: &Layout, seed: u64) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let dealt = Arc::new(FaultCounts::default());
        let proxy = Arc::new(Proxy::new(layout, seed, dealt.clone())?);
        let listener = runtime.block_on(TcpListener::bind(("0.0.0.0", PORT)))?;
        runtime.spawn(serve(proxy, listener));
        let bad = Self {
            layout: layout.clone(),
            dealt,
            _runtime: runtime,
        };
        for node in layout.nodes() {
            redirect(&bad.layout, &node, "-I")?;
        }
        Ok(bad)
    }

    /// Returns the counts of the faults injected so far.
    pub fn dealt(&self) -> &FaultCounts {
        &self.dealt
    }
}

impl Drop for FaultyApiProxy {
    fn drop(&mut self) {
        for node in self.layout.nodes() {
            if let Err(error) = redirect(&self.layout, &node, "-D") {
                eprintln!("{} still sends pods to port {PORT}: {error:#}", node.name);
            }
        }
    }
}

/// Inserts (`-I`) or deletes (`-D`) the DNAT rule that redirects a node's API traffic to the proxy.
fn redirect(layout: &Layout, node: &Node, action: &str) -> Result<()> {
    let to = format!("{}:{PORT}", layout.node(1)?.address());
    let rule = [
        "iptables",
        "-w",
        "-t",
        "nat",
        action,
        "PREROUTING",
        "-s",
        addresses().pods,
        "-d",
        API_SERVICE,
        "-p",
        "tcp",
        "--dport",
        "443",
        "-j",
        "DNAT",
        "--to-destination",
        &to,
    ];
    network::inside(node, &rule)
}

#[derive(Debug)]
struct Proxy {
    random: Mutex<Random>,
    dealt: Arc<FaultCounts>,
    server: Arc<rustls::ServerConfig>,
    client: Arc<rustls::ClientConfig>,
}

impl Proxy {
    fn new(layout: &Layout, seed: u64, dealt: Arc<FaultCounts>) -> Result<Self> {
        let (chain, key) = Credentials::of_api_server(layout);
        let chain = certificates(&chain)?;
        let key = PrivateKeyDer::from_pem_file(&key).context("the API server's key")?;
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(chain.clone());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let client = rustls::ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let server = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, key)?;
        Ok(Self {
            random: Mutex::new(Random::new(seed)),
            dealt,
            server: Arc::new(server),
            client: Arc::new(client),
        })
    }

    fn choose_action(&self, method: &Method) -> ProxyAction {
        let mut random = self.random.lock().unwrap_or_else(PoisonError::into_inner);
        let writes = !matches!(*method, Method::GET | Method::HEAD);
        let action = match random.below(1000) / PER_MILLE {
            // Only writes can fail with 409 Conflict.
            0 if writes => ProxyAction::Refused(StatusCode::CONFLICT),
            1 => ProxyAction::Refused(StatusCode::TOO_MANY_REQUESTS),
            2 => ProxyAction::Refused(StatusCode::INTERNAL_SERVER_ERROR),
            3 if writes => ProxyAction::Denied,
            4 => ProxyAction::Cut,
            _ => ProxyAction::Passes,
        };
        self.dealt.note(action);
        action
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Response<Body>> {
        match self.choose_action(request.method()) {
            ProxyAction::Passes => Ok(self.pass(request).await?.map(Either::Left)),
            ProxyAction::Refused(status) => refusal(status),
            ProxyAction::Denied => {
                self.pass(request).await?.into_body().collect().await?;
                refusal(StatusCode::INTERNAL_SERVER_ERROR)
            }
            ProxyAction::Cut => anyhow::bail!("cut"),
        }
    }

    async fn pass(&self, request: Request<Incoming>) -> Result<Response<Incoming>> {
        let address = addresses().api_server();
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::IpAddress(IpAddr::from(address.ip()));
        let stream = TlsConnector::from(self.client.clone())
            .connect(name, stream)
            .await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // This task ends with the response body. The reader of the body sees any connection error.
        tokio::spawn(connection);
        Ok(sender.send_request(request).await?)
    }
}

async fn serve(proxy: Arc<Proxy>, listener: TcpListener) {
    while let Ok((stream, _)) = listener.accept().await {
        let proxy = proxy.clone();
        tokio::spawn(async move {
            let acceptor = TlsAcceptor::from(proxy.server.clone());
            let Ok(stream) = acceptor.accept(stream).await else {
                return;
            };
            let service = service_fn(|request| {
                let proxy = proxy.clone();
                async move { proxy.answer(request).await }
            });
            // Ignore errors: either the proxy has cut the connection on purpose, or the client has closed it.
            let served = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .await;
            drop(served);
        });
    }
}

/// Builds an error response with a Kubernetes `Status` object, as the API server would send it.
fn refusal(status: StatusCode) -> Result<Response<Body>> {
    let reason = match status {
        StatusCode::CONFLICT => "Conflict",
        StatusCode::TOO_MANY_REQUESTS => "TooManyRequests",
        _ => "InternalError",
    };
    let body = serde_json::json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": "it is a bad day", "reason": reason, "code": status.as_u16(),
    });
    let body = Full::new(Bytes::from(body.to_string()));
    let response = Response::builder()
        .status(status)
        .header(CONTENT_TYPE, "application/json")
        .header(RETRY_AFTER, "1");
    Ok(response.body(Either::Right(body))?)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let text = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    Ok(found?)
}
