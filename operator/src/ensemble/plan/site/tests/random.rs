//! Seeded runs with two to four sites. Operators act on stale views and crash at any point, sites are cut off, lost and
//! recreated, servers and nodes fail, and users change the specs, force promotions and abandon them.
//!
//! The invariants:
//!
//! - No voter is restarted, and no server gains or loses its vote, while another voter is down because an operator stopped it.
//! - Without a quorum, no operator plans a disruption other than a repair.
//! - There is no second ensemble. Unless a promotion was forced, there is one leader and no committed write is lost.
//! - No server gains or loses its vote while an Apache voter has dynamic reconfiguration disabled.
//! - A server that starts can connect to all that serve, whatever their phase and their CA of TLS.
//! - Once faults stop, all sites converge to their specs with one leader, and no site holds the lease that they share.

use std::collections::BTreeSet;

use quorate_crd::recovery_request::{RECOVER_ANNOTATION, Request};
use quorate_crd::{ExternalRole, PeerTlsMode, SiteRole};

use super::world::{APACHE_IDS, DYNAMIC, MACHINES};
use crate::ensemble::model::clock;
use crate::ensemble::model::mutants::Mutant;
use crate::ensemble::model::tap::Planned;
use crate::ensemble::model::zab::Kind;
use crate::ensemble::model::zab::Slowness;
use crate::ensemble::plan::{RestartReason, Step};
use crate::ensemble::simulation::harness::Harness;
use crate::ensemble::simulation::seeds::{check_caught, check_walks};
use crate::seeded_rng::SeededRng;

/// Number of events in the fault-injection phase of a run.
const EVENTS: u32 = 300;

/// The kind of events that a random run injects in addition to the common faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Theme {
    /// Sites change the host names that their servers advertise.
    Hosts,
    /// The ensemble starts on Apache servers, some without dynamic reconfiguration. The first site's spec makes them voters or
    /// observers, or removes them.
    Apache,
    /// Sites are lost, and then recreated or removed.
    Losses,
    /// A site is promoted by force, and may then be created again on its volumes.
    Promotion,
    /// Sites change their password and their mode of TLS between servers, each at its own time.
    PeerTls,
}

fn any_role(dice: &mut SeededRng) -> SiteRole {
    dice.of(&[SiteRole::Voter, SiteRole::Voter, SiteRole::Standby])
        .unwrap()
}

fn any_replicas(dice: &mut SeededRng) -> i32 {
    dice.of(&[1, 1, 2, 2, 3]).unwrap()
}

fn create(seed: u64, theme: Theme) -> Harness {
    let mut dice = SeededRng::new(!seed);
    let count = 2 + dice.below(3);
    let mut sites: Vec<_> = (0..count)
        .map(|_| (any_role(&mut dice), any_replicas(&mut dice)))
        .collect();
    sites[0].0 = SiteRole::Voter;
    let mut world = Harness::of_sites(seed, &sites);
    if theme == Theme::Apache {
        for id in APACHE_IDS {
            let is_dynamic = dice.percent(70);
            let shows_config = is_dynamic || dice.percent(50);
            world.restart_apache(
                id,
                Kind::Apache {
                    is_dynamic,
                    shows_config,
                },
            );
        }
    } else {
        world.sites[0].allow_founding();
    }
    for site in &mut world.sites {
        site.manifest.voters.replace_unavailable_after = dice.percent(40).then(|| "60s".to_owned());
    }
    if dice.percent(25) {
        world.zab().isolate(1);
    }
    world
}

/// Runs a site's reconcile up to a random pause, and checks that it plans no voluntary disruption without a quorum.
/// `had_leader` tracks for each site whether a leader existed during its current reconcile.
fn advance(world: &mut Harness, index: usize, had_leader: &mut [bool]) {
    had_leader[index] &= world.sites[index].is_reconciling();
    had_leader[index] |= !world.zab().leaders().is_empty();
    let pause = world.any_pause();
    if let Some(planned) = world.advance(index, pause)
        && let Some(step) = &planned.plan.step
        && !had_leader[index]
        && is_voluntary(step, &planned)
    {
        world
            .zab()
            .journal
            .fail(format!("no quorum, but {}", step.text()));
    }
}

/// Whether `step` is a voluntary disruption, as opposed to a repair.
fn is_voluntary(step: &Step, Planned { plan, observed, .. }: &Planned) -> bool {
    let Step::Restart {
        server_id, reason, ..
    } = step
    else {
        return !matches!(step, Step::Bootstrap { .. });
    };
    plan.formation.complete
        && plan.members.voters.contains(server_id)
        && *reason != RestartReason::Recovering
        && !observed.voters[server_id].is_stuck()
}

/// Applies one random event.
fn disturb(world: &mut Harness, theme: Theme, had_leader: &mut [bool]) {
    let count = u64::try_from(world.sites.len()).unwrap();
    let index = usize::try_from(world.dice.below(count)).unwrap();
    let pods = world.sites[index].pods();
    let pod = world.dice.of(&pods);
    let seconds = i64::try_from(world.dice.below(3)).unwrap();
    world.wait(seconds);
    match (world.dice.below(200), pod) {
        (0..95, _) => advance(world, index, had_leader),
        (95..120, _) => world.run_kubernetes(index),
        (120..135, _) => world.zab().step(70),
        (135..163, _) => world.pass(4),
        (163..165, _) => drop(world.round(2)),
        (165..167, Some(id)) => {
            world.record(format!("the link of {id} is slow"));
            world.zab().slow.insert(id, Slowness::Link);
        }
        (167..171, _) => world.sites[index].kill_operator(),
        (171..173, Some(id)) => {
            world.record(format!("the process of {id} ends"));
            world.zab().stop(id);
        }
        (173, Some(id)) => {
            world.record(format!("the node of {id} fails"));
            world.sites[index].fail_node(id);
        }
        (174..176, _) => {
            let group = if world.dice.percent(20) {
                MACHINES
            } else {
                index
            };
            world.record(format!("group {group} is cut off"));
            world.zab().isolate(group);
        }
        (176..183, _) => heal(world),
        (183..193, _) => change_spec(world, index),
        (193.., _) => disturb_theme(world, theme, index),
        _ => {}
    }
}

fn heal(world: &mut Harness) {
    world.record("the network and the nodes are repaired");
    world.zab().isolated.clear();
    world.zab().speed_up();
    for site in &mut world.sites {
        site.correct_image();
        site.manifest.suspend = false;
        site.world.cluster().nodes_down.clear();
    }
}

fn change_spec(world: &mut Harness, index: usize) {
    let (site, dice) = (&mut world.sites[index], &mut world.dice);
    match dice.below(10) {
        0..2 => site.spec().role = any_role(dice),
        2 => site.manifest.voters.replicas = any_replicas(dice),
        3 => site.spec().prefer_leader ^= true,
        4 => site.manifest.suspend = true,
        5 => {
            site.template += 1;
            site.break_image();
        }
        _ => world.sites.iter_mut().for_each(|site| site.template += 1),
    }
    let site = &mut world.sites[index];
    let (replicas, role) = (site.manifest.voters.replicas, site.spec().role);
    world.record(format!(
        "a spec changes; site {index} has {replicas} servers as {role:?}"
    ));
}

/// Changes the password or `tls.peer.mode` of one site or of all, and lets the operators work for a while.
fn change_peer_tls(world: &mut Harness, index: usize) {
    let password = world.dice.of(&["one", "two", "three"]).unwrap();
    let mode = world
        .dice
        .of(&[None, None, Some(PeerTlsMode::Disabled)])
        .unwrap();
    let (is_for_all, sets_mode) = (world.dice.percent(60), world.dice.percent(50));
    // A site cannot join with another password.
    let registered = world
        .zab()
        .registry(1)
        .map(|found| found.registry.sites.len());
    if registered != Some(world.sites.len()) {
        return;
    }
    world.record(format!(
        "site {index} or all ({is_for_all}) get {mode:?} ({sets_mode}) or {password}"
    ));
    let sites = world.sites.iter_mut().enumerate();
    for (_, site) in sites.filter(|(other, _)| is_for_all || *other == index) {
        match sets_mode {
            true => site.set_peer_tls(mode),
            false => site.set_password(password),
        }
    }
    (0..world.dice.below(25)).for_each(|_| drop(world.round(4)));
}

fn disturb_theme(world: &mut Harness, theme: Theme, index: usize) {
    match theme {
        Theme::Hosts if world.dice.percent(30) => {
            let site = &mut world.sites[index];
            // Change host names only after the site has joined. Before that, the site could mistake its own servers under their
            // old names for another site's.
            if site.ensemble().formation.complete {
                site.template += 1;
                site.spec().host = Some(format!("{index}-{}-{{id}}.example", site.template));
            }
        }
        Theme::PeerTls => change_peer_tls(world, index),
        Theme::Apache if world.dice.percent(50) => {
            let id = world.dice.of(&APACHE_IDS).unwrap();
            world.restart_apache(id, DYNAMIC);
        }
        Theme::Apache => {
            let roles = [
                ExternalRole::Voter,
                ExternalRole::Observer,
                ExternalRole::Observer,
                ExternalRole::Removed,
            ];
            let (role, site) = (world.dice.of(&roles).unwrap(), &mut world.sites[0]);
            if site
                .spec()
                .external_servers
                .as_ref()
                .is_none_or(|e| e.role != ExternalRole::Removed)
            {
                site.set_external(role);
            }
        }
        Theme::Losses if world.zab().has_quorum_without(index) && !world.sites[index].is_lost => {
            let is_recreated = index == 0 || world.dice.percent(50);
            world.record(format!("site {index} is lost; recreated: {is_recreated}"));
            world.lose(index);
            world.sites[index].is_lost = !is_recreated;
            let name = world.sites[index].spec().name.clone();
            world.sites[0]
                .spec()
                .removed_sites
                .extend((!is_recreated).then_some(name));
        }
        Theme::Promotion if !world.zab().is_forced && index == 1 => promote(world),
        Theme::Promotion if index == 1 && world.zab().side(9) > 0 => {
            let role = any_role(&mut world.dice);
            world.recreate(1, role);
        }
        Theme::Hosts | Theme::Losses | Theme::Promotion => {}
    }
}

/// Partitions the second site from the others, and requests its forced promotion, which gives up the servers of all other sites.
fn promote(world: &mut Harness) {
    world.zab().isolate(1);
    let ensemble = world.sites[1].ensemble();
    let reports = world.sites[1]
        .pods()
        .into_iter()
        .filter_map(|id| world.zab().report(id));
    let Some(best) = reports.max_by_key(|report| (report.epoch, report.zxid_logged)) else {
        return;
    };
    let survey = world.zab().survey(best.server_id, false).unwrap();
    let remote = survey.servers.keys().filter(|id| !ensemble.manages(**id));
    let request = Request {
        from: ensemble.pod_of(best.server_id),
        zxid: best.zxid_logged.as_u64(),
        abandoned: remote.map(|id| format!("server.{id}")).collect(),
        at: clock().as_second().to_string(),
    };
    world.record(format!("the user requests {request}"));
    world.sites[1].annotate(RECOVER_ANNOTATION, request.to_string());
    world.sites[1].spec().role = SiteRole::Voter;
}

/// Applies the documented remedies after a forced promotion has forked the history. If the original ensemble still serves, the
/// user keeps it and rebuilds every site of the promoted branch.
fn resolve_fork(world: &mut Harness, roles: &mut [SiteRole]) {
    let has = |reason| world.sites.iter().any(|s| s.degraded_reason() == reason);
    let (has_conflict, has_yielded) = (has("HistoryConflict"), has("Yielded"));
    let is_stopped = world.sites[1].degraded_reason() == "VolumesPromoted";
    let old_side_serves = world.with(|_, zab| zab.leaders().iter().any(|id| zab.side(*id) == 0));
    if has_conflict {
        world.zab().accept_losses();
    }
    if has_yielded || (is_stopped && old_side_serves) {
        for index in 0..world.sites.len() {
            let mut ids = world.sites[index].ensemble().own_ids();
            if index == 1 || ids.any(|id| world.zab().side(id) > 0) {
                world.rebuild(index);
            }
        }
    } else if is_stopped {
        roles[1] = SiteRole::Voter;
    }
}

/// Ends all faults, and checks the state in which the sites converge. The first site gets three voters, so that the other sites
/// can become non-voting if their specs say so.
fn finish(world: &mut Harness, theme: Theme) -> Result<(), String> {
    heal(world);
    for id in APACHE_IDS.into_iter().filter(|_| theme == Theme::Apache) {
        world.restart_apache(id, DYNAMIC);
    }
    for site in world.sites.iter_mut().filter(|_| theme == Theme::PeerTls) {
        site.set_peer_tls(None);
        site.set_password("last");
    }
    world.sites[0].manifest.voters.replicas = 3;
    world.sites[0].spec().role = SiteRole::Voter;
    let mut roles: Vec<SiteRole> = world
        .sites
        .iter_mut()
        .map(|site| site.spec().role)
        .collect();
    world.converge(|world| {
        resolve_fork(world, &mut roles);
        let waits = world
            .sites
            .iter()
            .any(|s| s.degraded_reason() == "AwaitingSite");
        if waits && world.sites.iter().any(|site| site.is_lost) {
            world.zab().confirm_no_promotion();
        }
        for (site, role) in world.sites.iter_mut().zip(&roles) {
            let is_fenced = site.world.cluster().ensemble()["status"]["site"]["fenced"] == true;
            site.spec().role = if is_fenced { SiteRole::Standby } else { *role };
        }
    })?;
    let (mut expected, mut preferred) = (BTreeSet::new(), BTreeSet::new());
    for site in world.sites.iter().filter(|site| !site.is_lost) {
        let ensemble = site.ensemble();
        let spec = ensemble.site.as_ref().unwrap();
        let ids = ensemble
            .first_ids(ensemble.replicas)
            .into_iter()
            .filter(|_| spec.role == SiteRole::Voter);
        let ids: Vec<u8> = ids.collect();
        preferred.extend(ids.iter().copied().filter(|_| spec.prefer_leader));
        expected.extend(ids);
        if [site.pods().len(), site.updated_pods()] != [usize::from(ensemble.replicas); 2] {
            return Err(format!("site {} has the pods {:?}", spec.name, site.pods()));
        }
    }
    let external = world.sites[0]
        .spec()
        .external_servers
        .as_ref()
        .map(|external| external.role);
    if theme == Theme::Apache && external.is_none_or(|role| role == ExternalRole::Voter) {
        expected.extend(APACHE_IDS);
    }
    let (voters, leaders) = world.with(|_, zab| (zab.config().voters, zab.leaders()));
    let may_lead =
        |id: &u8| preferred.is_empty() || preferred.contains(id) || APACHE_IDS.contains(id);
    if theme == Theme::PeerTls && world.sole_peer_ca().is_none() {
        return Err("the servers do not require TLS with one CA".to_owned());
    }
    let lease = world.zab().registry(1).unwrap().registry.lease;
    if voters != expected || leaders.len() != 1 || !leaders.iter().all(may_lead) || lease.is_some()
    {
        return Err(format!(
            "the end state has the voters {voters:?}, the leaders {leaders:?} and the lease {lease:?}"
        ));
    }
    Ok(())
}

/// Runs the simulation for one seed. An error contains the event log and the violated invariant.
fn run(seed: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let themes = [Theme::Hosts, Theme::Apache, Theme::Losses, Theme::Promotion];
    run_theme(themes[usize::try_from(seed % 4).unwrap()], seed, mutant)
}

fn run_theme(theme: Theme, seed: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let mut world = create(seed, theme);
    world.mutant = mutant;
    for _ in 0..world.dice.of(&[0, 10, 10]).unwrap() {
        world.round(4);
    }
    let mut had_leader = [false; 4];
    let result = (0..EVENTS).try_for_each(|_| {
        disturb(&mut world, theme, &mut had_leader);
        world.check()
    });
    // With an injected bug, skip the convergence check: only a safety violation counts as detecting the bug.
    let result = result.and_then(|()| mutant.map_or_else(|| finish(&mut world, theme), |_| Ok(())));
    result.map_err(|why| world.explain(&format!("{theme:?}: {why}")))
}

#[test]
fn random_walks_of_a_multi_cluster_ensemble_violate_no_invariant_and_converge() {
    check_walks(12, |seed| run(seed, None));
}

#[test]
fn random_changes_of_the_password_and_of_tls_never_keep_two_servers_from_connecting() {
    check_walks(3, |seed| run_theme(Theme::PeerTls, seed, None));
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_in_the_cross_cluster_lease_and_bootstrap_checks() {
    for (mutant, symptom, hint) in [
        (Mutant::NoLease, "is away", 1),
        (Mutant::LeaseFreedEarly, "is away", 9),
        (Mutant::FoundsUnasked, "after the first election", 29),
    ] {
        check_caught(mutant, symptom, hint, run);
    }
}
