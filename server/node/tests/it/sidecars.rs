//! Tests servers behind TCP proxies, as in a service mesh. A proxy may start late, accepts connections for a server
//! that is down, and hides the callers' addresses.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::config::{self, MemberLine};
use quorate_testkit::relay::{Hooks, Relay};

use crate::ensemble::{leader_of, wait_equal};
use crate::process::{Server, free_ports, wait_for, write_config};

/// The hooks of all proxies, which drop and count connections until the mesh is ready.
#[derive(Default)]
struct Mesh {
    is_ready: AtomicBool,
    dropped: AtomicUsize,
}

impl Hooks for Mesh {
    fn connect(&self, _client: &TcpStream, target: SocketAddr) -> io::Result<TcpStream> {
        if !self.is_ready.load(SeqCst) {
            self.dropped.fetch_add(1, SeqCst);
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        TcpStream::connect(target)
    }
}

fn proxy(mesh: &Arc<Mesh>, port: u16) -> Relay {
    let host = Ipv4Addr::LOCALHOST;
    Relay::with_hooks(host, (host, port).into(), Arc::clone(mesh)).unwrap()
}

#[test]
fn an_ensemble_forms_and_fails_over_behind_proxies_that_start_late() {
    let (dir, mesh) = (tempfile::tempdir().unwrap(), Arc::<Mesh>::default());
    let own = [(); 3].map(|()| Ports::free().unwrap());
    let proxies = own.map(|p| [p.client, p.quorum, p.election].map(|port| proxy(&mesh, port)));
    let start = |me: u8| {
        let line = |id: u8| {
            let index = usize::from(id - 1);
            let [_, quorum, election] = proxies[index].each_ref().map(|p| p.address().port());
            match id == me {
                true => format!("{}\n", own[index].member_line(id)),
                false => format!("{}\n", MemberLine::new(id, quorum, election)),
            }
        };
        let (home, members) = (
            dir.path().join(me.to_string()),
            [1, 2, 3].map(line).concat(),
        );
        Server::start(&config::write_member(&home, me, own[usize::from(me - 1)], &members).unwrap())
    };
    let mut servers = Vec::from([1, 2, 3].map(start));
    wait_for("repeated attempts", || {
        (mesh.dropped.load(SeqCst) >= 12).then_some(())
    });
    mesh.is_ready.store(true, SeqCst);
    for server in &mut servers {
        server.wait_serving();
    }
    let leader = leader_of(&servers);
    let follower = proxies[(leader + 1) % 3][0].address().to_string();
    let mut client = Connection::connect(&follower, None).unwrap();
    assert_eq!(client.create("/before", b"", 0).unwrap().error, 0);
    servers.remove(leader).kill();
    assert_eq!(client.create("/after", b"", 0).unwrap().error, 0);
    wait_equal(&servers);
}

#[test]
fn clients_behind_one_proxy_share_one_max_client_cnxns_limit() {
    let mesh = Arc::<Mesh>::default();
    mesh.is_ready.store(true, SeqCst);
    for (limit, expected) in [(2, 2), (0, 5)] {
        let (dir, [port, admin]) = (tempfile::tempdir().unwrap(), free_ports());
        let settings = format!("maxClientCnxns={limit}\n");
        let mut server = Server::start(&write_config(dir.path(), port, admin, &settings));
        server.wait_serving();
        let proxy = proxy(&mesh, port);
        let address = proxy.address().to_string();
        let clients = [(); 5].map(|()| Connection::connect(&address, None));
        assert_eq!(clients.iter().flatten().count(), expected);
    }
}
