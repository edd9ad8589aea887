//! Tests how servers combine a config file's unversioned member list with the versioned config that is stored in their data.

use zk_wire::Sid;
use zk_wire::membership::Membership;

use crate::cluster::Cluster;
use crate::helpers::{has, start, write};
use crate::reconfig::{ask, change, config, line, lines, replace};

fn cluster(file: &str) -> Cluster {
    let mut c = Cluster::new(file);
    (c.reconfig.versions_initial_config, c.auth.skip_acl) = (true, true);
    c
}

/// Five voters, of which a reconfiguration has added the last two.
fn grown_to_five() -> Cluster {
    let mut c = cluster(&lines(&[1, 2, 3]));
    start(&mut c, &[1, 2, 3]);
    (4..=5).for_each(|sid| c.join(sid, &lines(&[1, 2, 3, sid])));
    c.run(3000);
    let five = lines(&[1, 2, 3, 4, 5]).replace('\n', ",");
    assert_eq!(ask(&mut c, 3, replace(&five)), 0);
    c
}

fn regenerate(c: &mut Cluster, sids: &[i64], file: &str) {
    sids.iter().for_each(|sid| c.kill(*sid));
    sids.iter().for_each(|sid| c.lose_config_files(*sid));
    c.set_file(file);
    start(c, sids);
}

#[test]
fn outdated_list_elects_no_leader_without_a_quorum_of_the_reconfigured_voters() {
    let old = lines(&[1, 2, 3]);
    for file in [
        old.clone(),
        old.replace("=c:", "=before:"),
        old.replace(":2888", "-copy:2888"),
    ] {
        let mut c = grown_to_five();
        (3..=5).for_each(|sid| c.kill(sid));
        regenerate(&mut c, &[1, 2], &file);
        assert_eq!(c.leader(), None, "{file}");
    }
}

#[test]
fn reconfiguration_survives_snapshots_between_two_starts_with_an_outdated_list() {
    let mut c = grown_to_five();
    (1..=5).for_each(|sid| c.kill(sid));
    c.wipe(1);
    regenerate(&mut c, &[1, 2, 3, 4, 5], &lines(&[1, 2, 3, 4, 5]));
    assert!(c.status(1).serving && c.status(2).serving);
    (3..=5).for_each(|sid| c.kill(sid));
    regenerate(&mut c, &[1, 2], &lines(&[1, 2, 3]));
    assert_eq!(c.leader(), None);
    for sid in 1..=2 {
        let proposed = c.status(sid).configs.unwrap().proposed;
        assert_eq!(proposed.map(|config| config.voters().count()), Some(5));
    }
}

#[test]
fn smaller_copy_serves_with_a_quorum_of_the_ids_and_knows_no_address_of_its_original() {
    let mut c = grown_to_five();
    write(&mut c, 3, "/copied");
    (4..=5).for_each(|sid| c.kill(sid));
    let copy = lines(&[1, 2, 3]).replace(":2888", "-copy:2888");
    regenerate(&mut c, &[1, 2, 3], &copy);
    for sid in 1..=3 {
        assert!(has(&mut c, sid, "/copied"));
        let hosts: Vec<String> = config(&c, sid)
            .servers
            .into_values()
            .map(|line| line.host)
            .collect();
        let expected = [
            "a-copy",
            "b-copy",
            "c-copy",
            "server-4.invalid",
            "server-5.invalid",
        ];
        assert_eq!(hosts, expected);
    }
}

#[test]
fn unknown_addresses_stay_out_of_files_and_reconfigurations_until_their_servers_report_them() {
    let mut c = grown_to_five();
    (4..=5).for_each(|sid| c.kill(sid));
    let respelled = lines(&[1, 2, 3]).replace(":2888", ".example:2888");
    regenerate(&mut c, &[1, 2, 3], &respelled);
    assert_eq!(c.disk(1).configs, None);
    let observer = "server.6=f:2888:3888:observer;2181";
    assert_eq!(ask(&mut c, 3, change(Some(observer), None, -1)), -8);

    start(&mut c, &[4, 5]);
    for sid in 1..=5 {
        assert_eq!(config(&c, sid).servers[&Sid(5)].host, "e", "server {sid}");
    }
    assert_eq!(ask(&mut c, 3, change(Some(observer), None, -1)), 0);
}

#[test]
fn moved_ensemble_remembers_its_reconfiguration() {
    let mut c = grown_to_five();
    let moved = |sids: &[i64]| lines(sids).replace(":2888", "-moved:2888");
    regenerate(&mut c, &[1, 2, 3, 4, 5], &moved(&[1, 2, 3, 4, 5]));
    write(&mut c, 1, "/moved");
    (3..=5).for_each(|sid| c.kill(sid));
    regenerate(&mut c, &[1, 2], &moved(&[1, 2, 3]));
    assert_eq!(c.leader(), None);
}

#[test]
fn server_stays_at_its_own_address_although_the_leaders_list_has_an_older_one() {
    let mut c = grown_to_five();
    (1..=5).for_each(|sid| c.kill(sid));
    let five = lines(&[1, 2, 3, 4, 5]);
    regenerate(&mut c, &[3, 4, 5], &five.replace("=a:", "=before:"));
    regenerate(&mut c, &[1], &five);
    assert!(c.status(1).serving);
    assert_eq!(config(&c, 1).servers[&Sid(1)].host, "a");
}

#[test]
fn list_gives_the_addresses_and_a_reconfiguration_in_the_data_the_voters() {
    let moved = |sids: &[i64]| lines(sids).replace(":2888", "-copy:2888");
    for (file, expected) in [
        (lines(&[1, 2, 3]), lines(&[2, 3])),
        (moved(&[1, 2, 3]), moved(&[2, 3])),
        (moved(&[2, 3]), moved(&[2, 3])),
    ] {
        let mut c = cluster(&lines(&[1, 2, 3]));
        start(&mut c, &[1, 2, 3]);
        assert_eq!(ask(&mut c, 3, change(None, Some("1"), -1)), 0);
        c.kill(1);
        regenerate(&mut c, &[2, 3], &file);
        let expected = Membership::parse(&expected).unwrap();
        assert_eq!(config(&c, 3).lines(), expected.lines());
    }
}

#[test]
fn wildcard_with_which_the_leader_lists_itself_never_becomes_an_address_on_a_follower() {
    let mut c = cluster(&lines(&[1, 2, 3]));
    for (sid, host) in [(1, "=a:"), (2, "=b:"), (3, "=c:")] {
        c.join(sid, &lines(&[1, 2, 3]).replace(host, "=0.0.0.0:"));
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    let leader_host = |c: &Cluster, sid| config(c, sid).servers[&Sid(3)].host.clone();
    assert_eq!((config(&c, 3).version, leader_host(&c, 1)), (0, "c".into()));

    // An incremental reconfiguration copies the leader's own `server.N` line, whose wildcard must not reach the followers.
    c.join(4, &lines(&[1, 2, 3, 4]));
    c.run(3000);
    assert_eq!(ask(&mut c, 1, change(Some(&line(4)), None, -1)), 0);
    assert_eq!([1, 2, 4].map(|sid| leader_host(&c, sid)), ["c"; 3]);

    let four = lines(&[1, 2, 3, 4]).replace('\n', ",");
    assert_eq!(ask(&mut c, 1, replace(&four)), 0);
    assert_eq!(leader_host(&c, 3), "c");
    assert_eq!(
        (c.leader(), c.status(3).epoch.0),
        (Some(3), 1),
        "no election"
    );
}
