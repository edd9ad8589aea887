//! Quorate-specific (`zk_`) metrics for the state of this member and, on the leader, of its learners.

use std::collections::BTreeMap;

use quorate_admin::capacity::{CapacityPage, Usage};
use quorate_admin::status::BlockerPage;
use quorate_process::clock::ms;
use quorate_settings::PageLogin;
use zk_core::status::LearnerStatus;
use zk_core::{Mono, Status};
use zk_wire::Sid;
use zk_wire::election::ServerState;

use super::family::{Sample, Series, gauge};
use super::values::format_millionths;
use super::{CertificateValidity, DiskSpace, Metrics, Scrape};
use crate::capacity::capacity_page;
use crate::custody::blocker_reason;
use crate::published::{PublishedStatus, role_name};

/// Returns the Quorate-specific samples that describe this member's state, in any role.
pub(super) fn member_samples(scrape: &Scrape<'_>) -> Vec<Sample<'static>> {
    if !scrape.is_loaded {
        return loading_samples(scrape);
    }
    let published = &scrape.published;
    let (s, m) = (&published.status, scrape.metrics);
    let now_ms = scrape.clock.elapsed_ms();
    let mut out = vec![
        role(s),
        info(scrape),
        gauge("zk_serving", u64::from(s.serving)),
        blocked(s),
        gauge("zk_epoch", u64::from(s.epoch.0)),
        gauge("zk_zxid_logged", s.zxid_logged.as_u64()),
        gauge("zk_zxid_committed", s.zxid_committed.as_u64()),
        gauge("zk_zxid_applied", s.zxid_applied.as_u64()),
        gauge("zk_sessions", s.sessions + s.local_sessions),
        gauge("zk_snapshot_txns_since_last", s.txns_since_snapshot),
        gauge("zk_committed_log_txns", s.txns_in_memory),
        gauge("zk_disk_backlog_bytes", s.disk_backlog_bytes),
        Sample::Text(
            "zk_disk_wait_seconds",
            format_millionths(
                ms(published.disk_wait(scrape.clock.now().mono)).saturating_mul(1000),
            ),
        ),
        gauge(
            "zk_outstanding_requests_limit",
            scrape.settings.limits.outstanding_max as u64,
        ),
        Sample::Seconds("zk_leaderless_seconds_total", m.leaderless.total_ms(now_ms)),
        Sample::Seconds(
            "zk_core_busy_seconds_total",
            m.core_busy_ns.value() / 1_000_000,
        ),
    ];
    out.push(busiest_clients(scrape));
    out.extend(disks(m));
    out.extend(capacity(&capacity_page(
        &s.capacity,
        m.set_aside_bytes.value(),
    )));
    out.extend(certificates(m));
    let snapshot_at = Some(m.snapshot_at.value()).filter(|at| *at != 0);
    let snapshot_at = snapshot_at.map(|at| Series::new(&[], at));
    out.push(Sample::Gauges(
        "zk_snapshot_last_success_timestamp_seconds",
        snapshot_at.into_iter().collect(),
    ));
    if let Some(configs) = &s.configs {
        let version = configs.committed.version;
        out.push(Sample::Gauge("zk_config_version", version));
        out.push(gauge("zk_config_voters", published.voters()));
    }
    if s.state == ServerState::Leading && !s.standalone {
        out.extend(learners(published, now_ms));
    }
    out
}

/// Returns the samples that are available while the data directory is still being loaded.
fn loading_samples(scrape: &Scrape<'_>) -> Vec<Sample<'static>> {
    let mut out = vec![info(scrape), gauge("zk_serving", 0)];
    out.extend(disks(scrape.metrics));
    out.extend(certificates(scrape.metrics));
    out
}

/// `/metrics` needs no authentication, so it names no client if the admin page does need it.
fn busiest_clients(scrape: &Scrape<'_>) -> Sample<'static> {
    let admin = scrape.settings.admin.as_ref();
    let is_public = admin.is_some_and(|admin| admin.page_login != Some(PageLogin::Required));
    let clients = scrape.load.clients.iter().filter(|_| is_public);
    let series = clients.map(|client| {
        let address = client.address.to_string();
        Series::new(&[("client", &address)], client.per_second)
    });
    Sample::Gauges("zk_client_requests_per_second", series.collect())
}

fn role(s: &Status) -> Sample<'static> {
    let role = if s.standalone {
        "standalone"
    } else {
        role_name(s.state)
    };
    Sample::Gauges("zk_role", vec![Series::new(&[("role", role)], 1)])
}

fn blocked(s: &Status) -> Sample<'static> {
    let current = s.blocker.as_ref().map(blocker_reason);
    let series = [
        BlockerPage::CONFLICT,
        BlockerPage::MISSING_WITNESS,
        BlockerPage::SPLIT_HISTORY,
        BlockerPage::DUPLICATE_ID,
        BlockerPage::YIELDED,
        BlockerPage::AWAITING_SITE,
    ]
    .map(|reason| Series::new(&[("reason", reason)], u64::from(current == Some(reason))));
    Sample::Gauges("zk_blocked", series.into())
}

fn info(scrape: &Scrape<'_>) -> Sample<'static> {
    let member = scrape
        .published
        .ensemble()
        .map_or(0, |(sid, _)| sid.0)
        .to_string();
    let labels = [
        ("member", member.as_str()),
        ("version", env!("CARGO_PKG_VERSION")),
        (
            "ensemble_id",
            scrape.settings.ensemble_id.as_deref().unwrap_or_default(),
        ),
    ];
    Sample::Gauges("zk_member_info", vec![Series::new(&labels, 1)])
}

fn disks(m: &Metrics) -> [Sample<'static>; 2] {
    let series = |value: fn(&DiskSpace) -> u64| {
        let dirs = [("data", &m.data_space), ("log", &m.log_space)].into_iter();
        dirs.filter(|(_, space)| space.size.value() != 0)
            .map(|(dir, space)| Series::new(&[("dir", dir)], value(space)))
            .collect()
    };
    [
        Sample::Gauges("zk_disk_free_bytes", series(|space| space.free.value())),
        Sample::Gauges("zk_disk_size_bytes", series(|space| space.size.value())),
    ]
}

fn capacity(page: &CapacityPage) -> [Sample<'static>; 7] {
    let by_resource = |name, value: &dyn Fn(&str, Usage) -> Option<u64>| {
        let series = page
            .resources()
            .into_iter()
            .filter_map(|(resource, usage)| {
                Some(Series::new(
                    &[("resource", resource)],
                    value(resource, usage)?,
                ))
            });
        Sample::Gauges(name, series.collect())
    };
    let optional = |name, value: Option<u64>| {
        Sample::Gauges(
            name,
            Vec::from_iter(value.map(|value| Series::new(&[], value))),
        )
    };
    let exhausted = page.exhausted.as_deref();
    [
        by_resource("zk_capacity_used_bytes", &|_, usage| Some(usage.used_bytes)),
        by_resource("zk_capacity_limit_bytes", &|_, usage| usage.limit_bytes),
        by_resource("zk_capacity_exhausted", &|resource, _| {
            Some(u64::from(exhausted == Some(resource)))
        }),
        gauge("zk_capacity_log_full", u64::from(page.log_full)),
        optional(
            "zk_memory_resident_bytes",
            page.process.map(|usage| usage.used_bytes),
        ),
        optional(
            "zk_memory_limit_bytes",
            page.process.and_then(|usage| usage.limit_bytes),
        ),
        gauge("zk_set_aside_bytes", page.set_aside_bytes),
    ]
}

fn certificates(m: &Metrics) -> [Sample<'static>; 2] {
    let series = |value: fn(&CertificateValidity) -> u64| {
        let listeners = [
            ("client", &m.client_certificate),
            ("quorum", &m.quorum_certificate),
        ];
        let shown = listeners.into_iter();
        shown
            .filter(|(_, validity)| validity.not_after.value() != 0)
            .map(|(listener, validity)| Series::new(&[("listener", listener)], value(validity)))
            .collect()
    };
    [
        Sample::Gauges(
            "zk_tls_certificate_not_before_seconds",
            series(|validity| validity.not_before.value()),
        ),
        Sample::Gauges(
            "zk_tls_certificate_not_after_seconds",
            series(|validity| validity.not_after.value()),
        ),
    ]
}

fn learners(published: &PublishedStatus, now_ms: u64) -> Vec<Sample<'static>> {
    let s = &published.status;
    // A reconnecting learner briefly has two connections, but a series needs one value. Prefer the synced connection.
    let mut newest: BTreeMap<Sid, &LearnerStatus> = BTreeMap::new();
    for learner in &s.learners {
        let known = newest.entry(learner.sid).or_insert(learner);
        if learner.synced || !known.synced {
            *known = learner;
        }
    }
    let series = |value: &dyn Fn(&LearnerStatus) -> String| {
        let all = newest.values();
        all.map(|learner| {
            let member = learner.sid.0.to_string();
            let role = if learner.voter { "voter" } else { "observer" };
            Series::new(&[("member", &member), ("role", role)], value(learner))
        })
        .collect()
    };
    let now = Mono::from_ms(now_ms);
    let voters = newest.values().filter(|l| l.synced && l.voter).count() as u64;
    vec![
        gauge("zk_proposals_outstanding", s.proposals_outstanding),
        gauge("zk_synced_voters", voters + u64::from(s.has_vote)),
        Sample::Gauges(
            "zk_member_synced",
            series(&|l| u64::from(l.synced).to_string()),
        ),
        Sample::Gauges("zk_member_lag_txns", series(&|l| l.lag_txns.to_string())),
        Sample::Gauges(
            "zk_member_lag_seconds",
            series(&|l| format_millionths(l.lag_ms(now).saturating_mul(1000))),
        ),
    ]
}
