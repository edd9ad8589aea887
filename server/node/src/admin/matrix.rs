//! Access matrix tests: call every admin route as every class of caller, and compare the result with the route's declared
//! policy. No socket exists, so no caller is a local administrator.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use quorate_observability::telemetry::Telemetry;
use quorate_process::clock::Clock;
use quorate_process::shutdown::RestartSignal;
use quorate_settings::{JvmFlags, Settings};
use quorate_tracing_setup::Log;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tower::ServiceExt;
use zk_client::{Client, ConnectString, CreateMode, Options};
use zk_core::{DigestAlgorithm, Peer};
use zk_wire::data::perms;
use zk_wire::{Acl, Id};

use super::cross_site::HostPolicy;
use super::routes::ROUTES;
use super::socket_owner::Connection;
use super::{Access, AdminContext, AdminRoute, router};
use crate::context::ServerContext;
use crate::core_handle::CoreHandle;
use crate::disk::{self, DiskQueue};
use crate::driver::{Driver, QUEUE_LEN, SharedCore, Subscribers};
use crate::lifecycle::peer_config::{empty_status, peer_config};
use crate::net::client_port::{self, ClientPort, ListenerMode};
use crate::net::messages::PeerMessage;

/// Timeout of every wait in these tests. Only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);

const LOCAL: &str = "127.0.0.1:1";
const REMOTE: &str = "192.0.2.7:1";

const SUPER: &str = "super:pw";
const NAMED_AT_ROOT: &str = "boss:pw";
const ORDINARY_USER: &str = "alice:pw";

/// An in-process standalone server. Tests call its admin router directly, without a socket, so they can choose the
/// source address of each request.
struct Server {
    app: Router,
    client: SocketAddr,
    stop: watch::Sender<bool>,
    queue: Arc<DiskQueue>,
    driver: tokio::task::JoinHandle<()>,
    storage: JoinHandle<()>,
    /// Keeps the driver's channel for peer messages open for the lifetime of the test server.
    _to_core: mpsc::Sender<PeerMessage>,
    _dir: tempfile::TempDir,
}

impl Server {
    async fn start(lines: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let client = listener.local_addr().unwrap();
        let settings = load_settings(dir.path(), client.port(), lines);
        let clock = Clock::start();
        let storage = disk::lock(&settings).unwrap();
        let runtime = Handle::current();
        let telemetry =
            Telemetry::start(&settings, None, Log::detached(), clock, &runtime).unwrap();
        let (core, queries) = CoreHandle::new(clock, empty_status(clock, &settings));
        let context = Arc::new(ServerContext::new(clock, settings, telemetry));
        let settings = &context.settings;
        let opened = disk::read(storage, settings, clock, &core.load_progress).unwrap();
        let peer = Peer::new(peer_config(clock, settings), opened.recovery, clock.now());
        core.finish_loading(peer.status());
        let (to_core, clients) = mpsc::channel(QUEUE_LEN);
        let (peers_to_core, peers) = mpsc::channel(QUEUE_LEN);
        let (stop, stopped) = watch::channel(false);
        let queue = Arc::new(DiskQueue::default());
        let shared = Arc::new(SharedCore::default());
        let port = Arc::new(ClientPort::new(
            context.clone(),
            core.clone(),
            shared.clone(),
            to_core,
        ));
        let admin = AdminContext::new(
            port.clone(),
            Arc::default(),
            Arc::default(),
            RestartSignal::default(),
        );
        let (staged, reports) = (admin.staged_restore.clone(), shared.disk_report_handler());
        let storage = disk::spawn(opened.storage, queue.clone(), context, staged, reports);
        let subscribers = Subscribers {
            core,
            peer_failures: admin.peer_failures.clone(),
            restart: admin.restart.clone(),
        };
        let router =
            crate::driver::Router::new(&port, queue.clone(), None, Arc::default(), subscribers);
        let driver = Driver {
            core: shared,
            clients,
            peers,
            queries,
            stop: stopped,
        };
        tokio::spawn(client_port::run(port, listener, ListenerMode::Plain));
        let server = Self {
            app: router::admin_router(&Arc::new(admin)),
            client,
            stop,
            queue,
            driver: driver.spawn(peer, router),
            storage: storage.unwrap(),
            _to_core: peers_to_core,
            _dir: dir,
        };
        server.wait_serving().await;
        server
    }

    /// Polls `/readyz` until it succeeds. The admin port uses the published status, which lags slightly behind the
    /// core.
    async fn wait_serving(&self) {
        let serves = async {
            while !self
                .request(LOCAL, "GET", "/readyz", &[])
                .await
                .is_success()
            {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, serves).await.unwrap();
    }

    /// Grants `boss` all permissions on `/`, and creates the node `/own`, which only `alice` can access.
    async fn set_up_acls(&self) {
        let (client, _notices) = Client::start(Options {
            connect: ConnectString::parse(&self.client.to_string()).unwrap(),
            timeout: TIMEOUT,
            read_only: false,
            tls: None,
        });
        assert!(client.wait_connected(TIMEOUT).await);
        let all = |id: Id| Acl {
            perms: perms::ALL,
            id,
        };
        let root = vec![all(id(NAMED_AT_ROOT)), Acl::world(perms::ALL)];
        client.set_acl("/", root, -1).await.unwrap();
        let own = vec![all(id(ORDINARY_USER))];
        let mode = CreateMode::Persistent;
        client.create("/own", None, own, mode).await.unwrap();
        client.close().await.unwrap();
    }

    /// Sends a request from the source address `from` with the given headers, and returns the response status.
    async fn request(
        &self,
        from: &str,
        method: &str,
        path: &str,
        lines: &[(&str, &str)],
    ) -> StatusCode {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in lines {
            request = request.header(*name, *value);
        }
        let from: SocketAddr = from.parse().unwrap();
        let request = request.extension(Arc::new(Connection::new(from, LOCAL.parse().unwrap())));
        let request = request.body(Body::empty()).unwrap();
        self.app.clone().oneshot(request).await.unwrap().status()
    }

    async fn stop(self) {
        self.stop.send_replace(true);
        self.driver.await.unwrap();
        self.queue.close();
        let joined = tokio::task::spawn_blocking(move || self.storage.join().unwrap());
        joined.await.unwrap();
    }
}

/// Writes a `zoo.cfg` with a superuser and the extra `lines`, and loads it.
fn load_settings(dir: &Path, client_port: u16, lines: &str) -> Settings {
    let file = dir.join("zoo.cfg");
    let text = format!(
        "dataDir={}\nclientPort={}\npreAllocSize=64\nadmin.rateLimiterIntervalInMS=0\n\
         DigestAuthenticationProvider.superDigest={}\n{lines}",
        dir.join("data").display(),
        client_port,
        id(SUPER).id.unwrap(),
    );
    std::fs::write(&file, text).unwrap();
    Settings::load(&file, None, &JvmFlags::default()).unwrap()
}

fn id(login: &str) -> Id {
    Id::new("digest", &DigestAlgorithm::Sha1.identity(login.as_bytes()))
}

/// Returns a concrete request path for a route, with its path parameters filled in.
fn path(route: &AdminRoute) -> String {
    let path = route.path().replace("{file}", "page.css");
    path.replace("{command}", "nosuch")
}

/// Whether the response status shows that the request passed the access checks.
fn was_admitted(status: StatusCode) -> bool {
    ![401, 403, 415, 421].contains(&status.as_u16())
}

/// Checks that a caller who is no administrator gets the routes of `open`, and with any login also those of `with_login`.
async fn check_access_matrix(lines: &str, open: &[Access], with_login: &[Access]) {
    let server = Server::start(lines).await;
    server.set_up_acls().await;
    for route in ROUTES {
        let path = path(route);
        let is_open = open.contains(&route.access);
        let admits_login = is_open || with_login.contains(&route.access);
        for from in [LOCAL, REMOTE] {
            for (header, expected, refusal) in [
                (None, is_open, 401),
                (Some("ip"), is_open, 401),
                (Some("nosuch super:pw"), is_open, 401),
                (Some("Bearer 00"), is_open, 401),
                (Some("digest made:up"), admits_login, 403),
                (Some("digest super:wrong"), admits_login, 403),
                (Some("digest alice:pw"), admits_login, 403),
                (Some("digest boss:pw"), admits_login, 403),
                (Some("digest super:pw"), true, 0),
            ] {
                let headers: Vec<_> = header.map(|h| ("authorization", h)).into_iter().collect();
                let status = server.request(from, route.method, &path, &headers).await;
                let as_listed = was_admitted(status) == expected && (expected || status == refusal);
                assert!(as_listed, "{route:?} {from} {header:?}: {status}");
            }
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_status_is_open_by_default() {
    check_access_matrix("", &[Access::Anybody, Access::Status], &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn optional_login_opens_reads_but_no_snapshot_and_no_change() {
    let open = [Access::Anybody, Access::Status, Access::Details];
    check_access_matrix("quorate.page.login=optional\n", &open, &[Access::Znodes]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn required_login_also_closes_the_page() {
    check_access_matrix("quorate.page.login=required\n", &[Access::Anybody], &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn znode_route_enforces_acls() {
    let server = Server::start("quorate.page.login=optional\n").await;
    server.set_up_acls().await;
    for (login, status) in [
        ("digest made:up", 403),
        ("digest boss:pw", 403),
        ("digest alice:pw", 200),
        ("digest super:pw", 200),
    ] {
        let login = [("authorization", login)];
        let answer = server.request(REMOTE, "GET", "/v1/znodes?path=/own", &login);
        assert_eq!(answer.await, status, "{login:?}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cross_origin_requests_are_rejected() {
    let server = Server::start("quorate.admin.hosts=zk.example.com\n").await;
    let login = (header::AUTHORIZATION.as_str(), "digest super:pw");
    for route in ROUTES {
        let path = path(route);
        let ask = async |lines: &[(&str, &str)]| {
            let lines: Vec<_> = lines.iter().copied().chain([login]).collect();
            server
                .request(LOCAL, route.method, &path, &lines)
                .await
                .as_u16()
        };
        for foreign in [
            ("origin", "http://evil.example"),
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-site", "same-site"),
        ] {
            let status = ask(&[("host", "localhost:8080"), foreign]).await;
            assert_eq!(status, 403, "{route:?} {foreign:?}");
        }
        // Following a link from another site is allowed only for the entry routes of the web UI.
        let link = [
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "navigate"),
        ];
        let status = ask(&link).await;
        assert_eq!(
            status != 403,
            route.host_policy == HostPolicy::Linkable,
            "{route:?}: {status}"
        );
        let status = ask(&[("host", "evil.example:8080")]).await;
        assert_eq!(
            status != 421,
            route.host_policy == HostPolicy::AnyHost,
            "{route:?}: {status}"
        );
        assert_ne!(ask(&[("host", "zk.example.com")]).await, 421, "{route:?}");
        let status = ask(&[("content-type", "text/plain")]).await;
        assert_eq!(status == 415, route.method == "POST", "{route:?}: {status}");
    }
    server.stop().await;
}
