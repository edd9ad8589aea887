//! Tests that runtime settings reach all servers without a restart, and that servers that cannot reload settings are
//! restarted.

use std::collections::BTreeSet;

use super::scenario::{OPERATIONS, converge};

/// Changes the runtime settings of a converged ensemble, and returns its pod UIDs before and after. `take_settings` is
/// whether the servers can reload settings without a restart.
async fn change(take_settings: bool) -> [BTreeSet<String>; 2] {
    let operation = OPERATIONS.iter().find(|o| o.name == "settings");
    let world = operation.unwrap().prepare().await;
    world.cluster().take_settings = take_settings;
    let mut settings = world.cluster().pending_edits.split_off(1);
    converge(&world, |_| Vec::new()).await.unwrap();
    super::scenario::lease_runs_out(&world);
    let uids = || world.cluster().pod_uids();
    let before = uids();
    assert_eq!(before.len(), 4);
    world.cluster().pending_edits.append(&mut settings);
    converge(&world, |_| Vec::new()).await.unwrap();
    for (name, pod) in &world.cluster().pods {
        let found = ["4lw.commands.whitelist", "maxClientCnxns"].map(|key| pod.setting(key));
        assert_eq!(found, [Some("*"), None], "{name}");
    }
    [before, uids()]
}

#[tokio::test]
async fn reloadable_setting_restarts_no_pod() {
    let [before, after] = change(true).await;
    assert_eq!(before, after);
}

#[tokio::test]
async fn servers_that_cannot_reload_settings_are_all_restarted() {
    let [before, after] = change(false).await;
    assert!(before.is_disjoint(&after), "{before:?} {after:?}");
}
