use std::path::Path;
use std::pin::pin;

use futures::FutureExt;
use quorate_observability::telemetry::Telemetry;
use quorate_process::clock::Clock;
use quorate_settings::{JvmFlags, Settings};
use quorate_tracing_setup::Log;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use zk_core::{Outputs, Peer, RecoveryBuilder};
use zk_wire::Epoch;

use super::*;
use crate::context::ServerContext;
use crate::core_handle::{CoreHandle, Query};
use crate::driver::SharedCore;
use crate::lifecycle::peer_config::{empty_status, peer_config};
use crate::net::client_port::ClientPort;

/// Returns the settings of the only server of a site.
fn settings(dir: &Path) -> Settings {
    let file = dir.join("zoo.cfg");
    let text = format!(
        "dataDir={0}\nclientPort=2181\ninitLimit=10\nsyncLimit=5\nstandaloneEnabled=false\nreconfigEnabled=true\n\
         quorate.members.file={0}/members\nquorate.site.secretFile={0}/secret\nquorate.site.requireContact=true\n\
         server.1=127.0.0.1:2888:3888\n",
        dir.display()
    );
    std::fs::write(&file, text).unwrap();
    let pod = PodIdentity {
        name: "east-0".into(),
        id_base: 1,
        host: Some("127.0.0.1".into()),
        observes: false,
    };
    Settings::load(&file, Some(&pod), &JvmFlags::default()).unwrap()
}

#[tokio::test]
async fn result_of_the_first_round_waits_for_a_busy_core() {
    let dir = tempfile::tempdir().unwrap();
    let (clock, settings) = (Clock::start(), settings(dir.path()));
    let telemetry = Telemetry::start(&settings, None, Log::detached(), clock, &Handle::current());
    let (core, mut queries) = CoreHandle::new(clock, empty_status(clock, &settings));
    let context = Arc::new(ServerContext::new(clock, settings, telemetry.unwrap()));
    let shared = Arc::new(SharedCore::default());
    let port = ClientPort::new(context, core.clone(), shared, mpsc::channel(1).0);
    let site = Site::new(&Arc::new(port)).unwrap();
    while core.queries.send_input(Input::Tick).now_or_never() == Some(true) {}

    let mut round = pin!(site.ask_all_sites());
    assert!(timeout(Duration::from_secs(1), &mut round).await.is_err());
    while queries.try_recv().is_ok() {}
    round.await;
    assert!(matches!(
        queries.try_recv(),
        Ok(Query::Input(Input::Site(SiteInput::AllAnswered)))
    ));
}

#[test]
fn slow_start_does_not_shorten_the_first_round() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Clock::start();
    let recovery = RecoveryBuilder::new().finish(Epoch::default(), Epoch::default());
    let mut now = clock.now();
    let mut peer = Peer::new(peer_config(clock, &settings(dir.path())), recovery, now);
    now.mono = now.mono.plus(10 * ROUND_MS);
    peer.start(now, &mut Outputs::new());
    assert_eq!(peer.deadline(), Some(now.mono.plus(ROUND_MS * 3 / 2)));
}
