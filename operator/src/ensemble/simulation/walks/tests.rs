//! Runs the random walks, checks that they detect each injected bug, and scripts situations that rarely occur at random.

use serde_json::json;

use super::Theme::{Faults, Migration, Mistakes};
use super::{Theme, Walk, edits, faults, walk};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::mutants::Mutant;
use crate::ensemble::model::zab::BACKUP_EPOCH;
use crate::ensemble::simulation::seeds::{check_caught, check_walks};
use crate::fixtures::from_backup;

#[test]
fn random_walks_with_injected_faults_lose_no_data_and_converge() {
    check_walks(60, |seed| walk(Faults, seed, None));
}

#[test]
fn random_walks_with_administrator_mistakes_lose_no_data_and_converge() {
    check_walks(60, |seed| walk(Mistakes, seed, None));
}

#[test]
fn random_walks_through_a_migration_lose_no_data_and_converge() {
    check_walks(30, |seed| walk(Migration, seed, None));
}

/// Checks that the walks detect each injected bug. A case has the bug, the walks' theme, the expected failure text, and the
/// seed that last detected the bug.
#[track_caller]
fn check_mutants<const N: usize>(cases: [(Mutant, Theme, &str, u64); N]) {
    for (mutant, theme, symptom, hint) in cases {
        check_caught(mutant, symptom, hint, |seed, mutant| {
            walk(theme, seed, mutant)
        });
    }
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_that_scale_down_or_restart_voters_too_early() {
    check_mutants([
        (Mutant::ShrinksFirst, Faults, "is scaled away", 1),
        (Mutant::RestartsAtOnce, Faults, "is away", 8),
    ]);
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_an_injected_bug_that_counts_a_lagging_voter_as_in_sync() {
    check_mutants([
        (Mutant::IgnoresLag, Faults, "is stopped, so the quorum", 145),
        (Mutant::IgnoresLag, Faults, "=True, but", 19),
    ]);
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_that_bootstrap_or_force_recovery_despite_existing_data() {
    check_mutants([
        (
            Mutant::BootstrapsAnyEmptyServer,
            Faults,
            "after the first election",
            6,
        ),
        (
            Mutant::RecoversWhileUnreachable,
            Faults,
            "a quorum has data",
            153,
        ),
    ]);
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_that_adopt_copied_volumes_or_refuse_orphaned_objects() {
    check_mutants([
        (Mutant::AdoptsCopies, Mistakes, "dials the original", 6),
        (Mutant::RefusesOrphans, Mistakes, "converge: NameTaken", 14),
    ]);
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_that_let_kubernetes_delete_volumes() {
    check_mutants([
        (
            Mutant::DelegatesRetention("whenDeleted"),
            Mistakes,
            "did not ask",
            17,
        ),
        (
            Mutant::DelegatesRetention("whenScaled"),
            Mistakes,
            "did not ask",
            15,
        ),
    ]);
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_that_spread_a_bad_config_or_pod_template() {
    check_mutants([
        (Mutant::SharesOneConfigFile, Mistakes, "a bad change", 26),
        (Mutant::SkipsTrial, Faults, "a bad template", 165),
    ]);
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_that_ignore_broken_secrets_or_deleted_pvcs() {
    check_mutants([
        (Mutant::IgnoresSecrets, Mistakes, "does not start", 122),
        (Mutant::IgnoresDeletedClaims, Mistakes, "volume is gone", 61),
    ]);
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_an_injected_bug_that_lets_old_servers_restart_after_a_migration() {
    check_mutants([(Mutant::ForgetsMigration, Migration, "the old server", 41)]);
}

#[test]
fn same_seed_reproduces_the_same_simulation_run() {
    let journal = || {
        let mut walk = Walk::new(1, Cluster::new(3), None);
        walk.run(Mistakes).unwrap();
        walk.world.explain("")
    };
    assert_eq!(journal(), journal());
}

#[track_caller]
pub(super) fn settle(walk: &mut Walk) {
    if let Err(failure) = walk.settle() {
        panic!("{}", walk.world.explain(&failure));
    }
    assert!(walk.world.cluster().is_ready());
}

pub(super) fn converged(seed: u64, mutant: Option<Mutant>) -> Walk {
    let mut walk = Walk::new(seed, Cluster::new(3), mutant);
    settle(&mut walk);
    walk
}

/// Scales from three voters to one, restores earlier volumes of the other two, and scales up again. According to their stale
/// config, those two form a quorum.
fn return_with_stale_volumes(seed: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let mut walk = converged(seed, mutant);
    for replicas in [1, 3] {
        walk.world.zab().write();
        faults::swap_former_volumes(&mut walk);
        walk.edit(&json!({"voters": {"replicas": replicas}}));
        walk.settle()?;
    }
    Ok(())
}

#[test]
fn former_voters_with_stale_volumes_cannot_elect_a_leader() {
    for seed in 0..10 {
        assert_eq!(return_with_stale_volumes(seed, None), Ok(()), "seed {seed}");
    }
    check_caught(
        Mutant::ForgetsMembers,
        "is elected",
        0,
        return_with_stale_volumes,
    );
}

#[test]
fn one_voter_restores_a_backup_and_the_others_join_it() {
    for replicas in [1, 3, 5] {
        let mut walk = Walk::new(1, Cluster::new(replicas), None);
        walk.edit(&json!({"bootstrap": {"fromBackup": from_backup()}}));
        settle(&mut walk);
        assert_eq!(
            walk.world.zab().acknowledged[0].zxid >> 32,
            u64::from(BACKUP_EPOCH)
        );
        let cluster = walk.world.cluster();
        assert_eq!(cluster.ensemble()["status"]["formation"]["voters"], 1);
        assert!(
            cluster
                .store
                .all("pods")
                .all(|pod| pod["spec"]["initContainers"].is_null())
        );
    }
}

#[test]
fn a_voter_on_a_lost_node_is_replaced_until_the_node_is_back() {
    let mut walk = converged(1, None);
    walk.edit(&json!({"voters": {"replaceUnavailableAfter": "60s"}}));
    walk.world.with(|cluster, zab| cluster.fail_node(zab, 2));
    walk.rounds(20);
    assert_eq!(walk.world.voters(), [1, 3, 4]);
    settle(&mut walk);
    assert_eq!(walk.world.voters(), [1, 2, 3]);
}

#[test]
fn rollout_leaves_the_membership_unchanged_and_volume_growth_restarts_no_pod() {
    let mut walk = converged(1, None);
    let config = walk.world.zab().config();
    walk.site().template += 1;
    settle(&mut walk);
    assert_eq!(walk.world.zab().config(), config);
    let pods = walk.world.cluster().pod_uids();
    edits::grow_volumes(&mut walk);
    settle(&mut walk);
    assert_eq!(walk.world.cluster().pod_uids(), pods);
}

#[test]
fn never_ready_image_is_rolled_out_to_only_one_voter_and_removed_when_the_spec_is_corrected() {
    let mut walk = converged(1, None);
    walk.site().template += 1;
    let image = walk.site().image();
    walk.world.cluster().mute_images.insert(image.clone());
    let affected = |walk: &Walk| {
        walk.world
            .cluster()
            .pods
            .values()
            .filter(|pod| pod.image == image)
            .count()
    };
    walk.rounds(20);
    assert_eq!(affected(&walk), 1);
    settle(&mut walk);
    assert_eq!(affected(&walk), 0);
}
