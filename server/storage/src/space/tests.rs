//! Tests the policy that divides a volume's space between snapshots and logs.

use super::*;

const MIB: u64 = 1 << 20;

/// One volume with `free` MiB, three snapshots of `snapshot` MiB each and a live log of `log` MiB.
fn space(free: u64, snapshot: u64, log: u64) -> Space {
    Space {
        data: Volume {
            size: 1 << 40,
            free: free * MIB,
            ..Volume::default()
        },
        files: FileUsage {
            snapshot: snapshot * MIB,
            old_snapshots: 2 * snapshot * MIB,
            live_log: log * MIB,
            ..FileUsage::default()
        },
        data_len: snapshot * MIB,
        may_purge: true,
        ..Space::default()
    }
}

#[test]
fn large_volume_mostly_used_by_others_triggers_no_purge_or_snapshot() {
    let space = space(5_000, 100, 100);
    assert!(!space.wants_purge(Demand::log(MIB)) && !space.wants_snapshot());
    assert!(!space.is_log_full(true) && !space.must_shorten_log(MIB));
}

#[test]
fn snapshot_size_limit_exceeds_the_data_size_if_the_volume_has_room_for_a_fourth_snapshot() {
    assert!(space(100, 100, 0).snapshot_limit() > 110 * MIB);
}

#[test]
fn snapshot_limit_does_not_depend_on_the_servers_own_files() {
    assert_eq!(
        space(1_000, 0, 0).snapshot_limit(),
        space(500, 100, 200).snapshot_limit()
    );
}

#[test]
fn growing_log_triggers_a_snapshot_before_it_blocks_writes() {
    let decide = |log| {
        let space = space(1_000 - log, 0, log);
        (space.wants_snapshot(), space.must_shorten_log(100))
    };
    assert_eq!(
        [100, 200, 400].map(decide),
        [(false, false), (true, false), (true, true)]
    );
}

#[test]
fn on_a_full_volume_deletes_are_logged_in_reserved_space_until_a_snapshot_fits() {
    let full = space(4, 100, 200);
    assert!(full.is_log_full(false) && !full.must_shorten_log(100));
    assert!(full.fits(Demand::log(full.allocation(100, 0))));
    let emptied = Space {
        data_len: MIB,
        ..full
    };
    assert!(!emptied.is_log_full(true) && emptied.admits_snapshot());
}

#[test]
fn nearly_full_volume_with_purging_disabled_reports_a_full_log_and_admits_no_snapshot() {
    let space = Space {
        may_purge: false,
        ..space(50, 10, 900)
    };
    assert!(space.is_log_full(false) && !space.admits_snapshot());
    assert!(!space.wants_purge(Demand::default()) && !space.must_shorten_log(100));
}

#[test]
fn small_log_volume_triggers_snapshots_but_does_not_lower_the_data_size_limit() {
    let log = Some(Volume {
        size: 64 * MIB,
        free: 30 * MIB,
        ..Volume::default()
    });
    let space = Space {
        log,
        ..space(10_000, 500, 34)
    };
    assert!(space.wants_snapshot() && space.admits_snapshot());
    assert!(space.snapshot_limit() > 3_000 * MIB);
}

#[test]
fn removed_file_delays_the_report_of_a_full_log_only_if_purging_is_on() {
    let mut space = space(50, 10, 900);
    space.data.is_reclaiming = true;
    assert!(space.awaits_purged_space());
    space.may_purge = false;
    assert!(!space.awaits_purged_space());
}
