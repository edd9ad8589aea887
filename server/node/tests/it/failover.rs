//! Tests three server processes with a third-party client, the crate `zookeeper-client`, through the leader's death.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::timeout;
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error, EventType};

use crate::ensemble::{configs, leader_of, start_all, wait_equal};
use crate::process::{Server, TIMEOUT};

pub(crate) const PERSISTENT: CreateOptions<'static> =
    CreateMode::Persistent.with_acls(Acls::anyone_all());
const EPHEMERAL: CreateOptions<'static> = CreateMode::Ephemeral.with_acls(Acls::anyone_all());

/// The number of acknowledged writes before the leader is killed, and again after that.
const WRITES: usize = 100;

pub(crate) async fn connect(addresses: &str) -> Client {
    let connector = Client::connector().with_session_timeout(Duration::from_secs(10));
    let connecting = timeout(TIMEOUT, connector.connect(addresses));
    connecting.await.unwrap().unwrap()
}

/// Repeats `request` while the connection is lost, as the client's recipes do.
async fn retry<T, F: Future<Output = Result<T, Error>>>(
    request: impl Fn() -> F,
) -> Result<T, Error> {
    loop {
        match request().await {
            Err(Error::ConnectionLoss | Error::Custom(_)) => {}
            outcome => return outcome,
        }
    }
}

/// Creates one znode after the other, and records each acknowledged path.
async fn write(client: Client, acknowledged: watch::Sender<Vec<String>>) {
    for n in 0_u64.. {
        let path = format!("/write-{n}");
        match client.create(&path, b"", &PERSISTENT).await {
            Ok(_) => acknowledged.send_modify(|paths| paths.push(path)),
            Err(Error::ConnectionLoss | Error::Custom(_)) => {}
            Err(e) => panic!("{path}: {e}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_keeps_its_writes_lock_and_watch_when_the_leader_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    // The helpers for servers block the thread.
    let start = || {
        let servers = start_all(&configs);
        (leader_of(&servers), servers)
    };
    let (leader, mut servers) = block_in_place(start);
    let addresses: Vec<&str> = servers
        .iter()
        .map(|server| server.client.as_str())
        .collect();
    let all = addresses.join(",");

    // The lock holder is a client of the leader, so its session has to move.
    let is_on_leader =
        |client: &Client| client.session_id().0 >> 56 == i64::try_from(leader).unwrap() + 1;
    let holder = loop {
        if let Some(client) = Some(connect(&all).await).filter(is_on_leader) {
            break client;
        }
    };
    holder.create("/lock", b"", &EPHEMERAL).await.unwrap();
    let rival = connect(&all).await;
    rival.sync("/").await.unwrap();
    let (_, released) = rival.check_and_watch_stat("/lock").await.unwrap();

    let (sender, mut acknowledged) = watch::channel(Vec::new());
    let writer = tokio::spawn(write(holder.clone(), sender));
    let mut wait_for_more_writes = async || {
        let wanted = acknowledged.borrow().len() + WRITES;
        let paths = timeout(
            TIMEOUT,
            acknowledged.wait_for(|paths| paths.len() >= wanted),
        );
        paths.await.unwrap().unwrap().clone()
    };
    wait_for_more_writes().await;
    servers.remove(leader).kill();
    let paths = wait_for_more_writes().await;
    writer.abort();

    let taken = retry(|| rival.create("/lock", b"", &EPHEMERAL)).await;
    assert_eq!(taken.unwrap_err(), Error::NodeExists);
    retry(|| holder.delete("/lock", None)).await.unwrap();
    let event = timeout(TIMEOUT, released.changed()).await.unwrap();
    assert_eq!(event.event_type, EventType::NodeDeleted);

    block_in_place(|| {
        servers.push(Server::start(&configs[leader]));
        servers[2].wait_serving();
        wait_equal(&servers);
    });
    for server in &servers {
        let reader = connect(&server.client).await;
        for path in &paths {
            let stat = reader.check_stat(path).await.unwrap();
            assert!(stat.is_some(), "{} lacks {path}", server.client);
        }
    }
}
