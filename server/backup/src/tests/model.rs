//! A seeded model: random server histories, clock jumps, store faults and agent kills.
//!
//! Every recovery point that the agent has reported must restore exactly, unless the store has lost an object since. Any
//! other zxid or time must restore exactly or be refused. `QUORATE_BACKUP_SEEDS` sets the number of seeds, and
//! `QUORATE_BACKUP_SEED` the first.

use std::time::Duration;

use jiff::Timestamp;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use tokio::task::spawn_blocking;
use zk_wire::txn::{CreateKind, TxnBody};
use zk_wire::{SessionId, Zxid};

use super::fake_ensemble::{
    DAY_MS, FakeEnsemble, Fingerprint, HOUR_MS, OPTIONS, SESSION, create, delete, fingerprint,
};
use super::faulty_store::FaultyStore;
use super::{keys, new_key, scale, z};
use crate::format::timestamp;
use crate::restore::{from_backup, resolve_target};
use crate::{
    Archive, BackupError, BackupOptions, Catalog, Reader, RestoreTarget, StateSource, read_state,
};

const STEPS: usize = 150;

/// A recovery point that the agent has reported.
#[derive(Debug, Clone, Copy)]
struct Report {
    time: Timestamp,
    zxid: Zxid,
    true_ms: i64,
}

/// Counts the cases that the random runs have exercised.
#[derive(Debug, Default)]
struct Coverage {
    reports: u64,
    exact: u64,
    refused: u64,
    forks: u64,
    kills: u64,
    losses: u64,
}

struct World<'a> {
    random: ChaCha8Rng,
    fake: FakeEnsemble,
    store: FaultyStore,
    agent: Option<Archive>,
    options: BackupOptions,
    /// All encryption keys generated so far. The agent has the last two.
    keys: Vec<String>,
    has_clock_jumps: bool,
    has_losses: bool,
    promised: Vec<Report>,
    /// Whether a stored object was corrupted without a change in size, and the agent has not verified the backup's content since.
    has_hidden_damage: bool,
    coverage: &'a mut Coverage,
}

impl<'a> World<'a> {
    fn new(seed: u64, coverage: &'a mut Coverage) -> Self {
        let mut world = Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            fake: FakeEnsemble::new(0),
            store: FaultyStore::default(),
            agent: None,
            options: OPTIONS,
            keys: Vec::new(),
            has_clock_jumps: false,
            has_losses: false,
            promised: Vec::new(),
            has_hidden_damage: false,
            coverage,
        };
        world.fake.is_apache = world.one_in(2);
        world.fake.has_digests = !world.fake.is_apache || !world.one_in(3);
        (world.has_clock_jumps, world.has_losses) = (world.one_in(3), world.one_in(2));
        world.options.snapshot_every = Duration::from_mins(5 << world.below(8));
        if !world.has_clock_jumps && world.one_in(3) {
            world.options.keep = Some(Duration::from_hours(1));
        }
        if world.one_in(4) {
            world.keys.push(new_key());
        }
        let (unconditional, locked) = (world.one_in(4), world.one_in(4));
        world.store.bucket().lacks_conditional_put = unconditional;
        world.store.bucket().is_locked = locked;
        world
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    fn one_in(&mut self, bound: usize) -> bool {
        self.below(bound) == 0
    }

    fn reader(&self) -> Reader {
        Reader::new(self.store.store(), keys(&self.keys))
    }

    /// Draws a random transaction. Many of the drawn types leave the tree digest unchanged.
    fn transaction(&mut self) -> (SessionId, TxnBody) {
        let session = SessionId(1 + self.below(3) as i64);
        let path = format!("/{}", self.below(6));
        let body = match self.below(6) {
            0 => TxnBody::CreateSession { timeout_ms: 4000 },
            1 => TxnBody::CloseSession { paths: None },
            2 => TxnBody::Error { code: -101 },
            3 => create(
                &format!("/n{}", self.fake.now_ms),
                CreateKind::Persistent,
                9,
            ),
            4 => create(
                &format!("{path}-{}", self.fake.now_ms),
                CreateKind::Ephemeral,
                0,
            ),
            _ => TxnBody::Multi(vec![
                create(&path, CreateKind::Persistent, 1),
                delete(&path),
            ]),
        };
        (session, body)
    }

    async fn step(&mut self) {
        let is_online = self.fake.offline_at.is_none();
        match self.below(40) {
            0..10 => {
                for _ in 0..=self.below(4) {
                    let (session, body) = self.transaction();
                    self.fake.commit(session, body);
                }
            }
            10..20 if is_online => self.pass().await,
            10..14 => self.fake.rejoin_by_diff(),
            14..20 => self.fake.rejoin_by_snapshot(),
            20..23 => self.fake.elect(),
            23..25 if is_online => {
                let proposals = (0..=self.below(2)).map(|_| self.transaction().1).collect();
                self.fake.depose(proposals);
            }
            25 => self.fake.go_offline(),
            26..28 if is_online => {
                let later =
                    u32::from(self.fake.is_apache && self.fake.has_digests && self.one_in(2));
                self.fake.fuzzy_snapshot(later * 2);
            }
            28 if is_online => {
                let keep = 2 + self.below(2);
                self.fake.purge(keep);
            }
            29 if is_online => self.fake.roll(),
            30..33 => self.fake.now_ms += 1000 * self.below(1200) as i64,
            33..35 if is_online => self.kill_agent().await,
            // Let clocks jump only after the agent has reported a recovery point. A jump before the backup's first journal record
            // would be undetectable, because no earlier time is on record.
            35 if self.has_clock_jumps && !self.promised.is_empty() => self.jump(),
            36 if self.has_losses => self.lose_object(),
            37 if !self.keys.is_empty() => {
                self.keys.push(new_key());
                self.agent = None;
            }
            38 if self.one_in(2) => self.fork().await,
            39 => self.check().await,
            _ => {}
        }
    }

    /// Skews the leader's or the agent's clock by 30 days, or corrects the clock that is already skewed.
    fn jump(&mut self) {
        let skew = [-30 * DAY_MS, 30 * DAY_MS][self.below(2)];
        let was_wrong = self.fake.leader_skew_ms != 0 || self.fake.agent_skew_ms != 0;
        (self.fake.leader_skew_ms, self.fake.agent_skew_ms) = match self.one_in(2) {
            _ if was_wrong => (0, 0),
            true => (skew, 0),
            false => (0, skew),
        };
    }

    async fn try_pass(&mut self) -> Result<(), BackupError> {
        let (store, own) = (
            self.store.store(),
            keys(self.keys.rchunks(2).next().unwrap_or_default()),
        );
        let agent = match &mut self.agent {
            Some(agent) => agent,
            none => none.insert(self.fake.agent_with(&store, own, self.options).await),
        };
        let seen = self.fake.observe();
        agent.pass(&seen).await?;
        let (time, zxid) = agent.catalog().recovery_point().unwrap();
        assert_eq!(time, seen.asked_at);
        assert_eq!(self.fake.state_at(zxid), self.fake.state_at(seen.committed));
        self.coverage.reports += 1;
        if !self.has_hidden_damage {
            let true_ms = self.fake.now_ms;
            self.promised.push(Report {
                time,
                zxid,
                true_ms,
            });
        }
        if let Some(proof) = agent.read_back_if_due() {
            agent.record_read_back(proof.await).await?;
            self.has_hidden_damage = false;
        }
        Ok(())
    }

    /// Retries a backup pass until it succeeds. The agent must recover from any injected fault within a few attempts.
    async fn pass(&mut self) {
        let mut errors = Vec::new();
        while let Err(error) = self.try_pass().await {
            // The agent cannot tell a restored ensemble from an unrelated one. Restart it with `after_restore`, as its error
            // advises.
            if matches!(
                error,
                BackupError::OtherEnsemble {
                    reason: crate::ContinuationRefusal::Unrelated,
                    ..
                }
            ) {
                (self.options.after_restore, self.agent) = (true, None);
            }
            // If the key was rotated twice between two passes, the agent lacks the key that the backup uses. Give it that key
            // again.
            if let BackupError::OtherKey { recipients, .. } = &error {
                let newest = self.keys.pop().unwrap();
                self.keys.extend([recipients[0].clone(), newest]);
                self.agent = None;
            }
            errors.push(error.to_string());
            assert!(errors.len() < 8, "{errors:#?}");
        }
    }

    /// Makes the store fail in the middle of a backup pass, and then restarts the agent half of the time.
    async fn kill_agent(&mut self) {
        let (writes, loses_answer) = (self.below(4), self.one_in(2));
        self.store.bucket().writes_left = Some(writes);
        self.store.bucket().loses_answer = loses_answer;
        let failed = self.try_pass().await.is_err();
        self.store.bucket().writes_left = None;
        self.coverage.kills += u64::from(failed);
        if self.one_in(2) {
            self.agent = None;
        }
    }

    fn lose_object(&mut self) {
        let paths = self.store.paths("");
        if paths.is_empty() {
            return;
        }
        let path = paths[self.below(paths.len())].clone();
        match self.below(9) {
            0 if !self.has_clock_jumps => self.store.bucket().objects.clear(),
            0..5 => drop(self.store.bucket().objects.remove(&path)),
            _ => {
                self.store.damage(&path);
                self.has_hidden_damage = true;
            }
        }
        self.promised.clear();
        self.coverage.losses += 1;
    }

    /// Simulates the loss of the ensemble, and restores it in place to a reported recovery point.
    async fn fork(&mut self) {
        let promised = self.retained();
        if promised.is_empty() {
            return;
        }
        let target = RestoreTarget::Zxid(promised[self.below(promised.len())].zxid);
        let before = self.fake.history.last().unwrap().zxid;
        self.fake
            .restore_from(StateSource::Backup(self.reader()), target)
            .await;
        // A second restore of one backup can reuse a zxid. Drop the model's states from that zxid on, to keep its history
        // ordered.
        if self.fake.history.last().unwrap().zxid <= before {
            let restored = self.fake.history.pop().unwrap();
            self.fake.history.retain(|state| state.zxid < restored.zxid);
            self.fake.history.push(restored);
        }
        self.fake.commit(SESSION, TxnBody::Error { code: -101 });
        self.coverage.forks += 1;
    }

    fn retained(&self) -> Vec<Report> {
        let keep = i64::try_from(self.options.keep.unwrap().as_millis()).unwrap();
        let is_kept = |report: &&Report| self.fake.now_ms - report.true_ms <= keep;
        self.promised.iter().filter(is_kept).copied().collect()
    }

    async fn restore(
        &self,
        catalog: &Catalog,
        target: RestoreTarget,
    ) -> Result<(Zxid, Fingerprint), BackupError> {
        let (reader, catalog) = (self.reader(), catalog.clone());
        let zxid = resolve_target(&reader, &catalog, target, self.fake.now()).await?;
        let loaded = spawn_blocking(move || from_backup(&reader, &catalog, zxid)).await??;
        Ok((
            loaded.database.last_applied(),
            fingerprint(&loaded.database),
        ))
    }

    /// Returns the state that a restore to `target` must produce, or `None` if the restore must be refused.
    fn expected(&self, target: &RestoreTarget, found: Zxid) -> Option<&Fingerprint> {
        match target {
            RestoreTarget::Zxid(zxid) => self.fake.state_at(*zxid),
            RestoreTarget::Time(at) => {
                let mut states = self.fake.history.iter();
                states
                    .rfind(|state| timestamp(state.at_ms) <= *at)
                    .map(|state| &state.state)
            }
            RestoreTarget::Newest | RestoreTarget::BeforeDelete(_) => self.fake.state_at(found),
        }
    }

    fn any_target(&mut self) -> RestoreTarget {
        let at = self.below(self.fake.history.len());
        let (zxid, at_ms) = (self.fake.history[at].zxid, self.fake.history[at].at_ms);
        match self.below(9) {
            0 => RestoreTarget::Newest,
            1..3 => RestoreTarget::Zxid(zxid),
            // The next zxid may belong to a proposal that was never committed.
            3..5 => RestoreTarget::Zxid(z(zxid.epoch().0, zxid.counter() + 1)),
            // Transactions have whole-second timestamps, so this time lies between two of them.
            5..8 => RestoreTarget::Time(timestamp(at_ms + 500)),
            _ => RestoreTarget::Time(timestamp(at_ms + 500 + 1000 * self.below(2000) as i64)),
        }
    }

    async fn check(&mut self) {
        let catalog = Catalog::read(&self.store.store()).await.unwrap();
        let promised = self.retained();
        for report in &promised {
            for target in [
                RestoreTarget::Zxid(report.zxid),
                RestoreTarget::Time(report.time),
            ] {
                let restored = self.restore(&catalog, target.clone()).await;
                let (_, state) =
                    restored.unwrap_or_else(|e| panic!("{target:?} of {report:?}: {e}"));
                assert_eq!(Some(&state), self.fake.state_at(report.zxid), "{target:?}");
            }
        }
        for _ in 0..20 {
            let target = self.any_target();
            let restored = self.restore(&catalog, target.clone()).await;
            if let (RestoreTarget::Newest, Some(last), Ok((zxid, _))) =
                (&target, promised.last(), &restored)
            {
                assert!(*zxid >= last.zxid, "{zxid} is older than {last:?}");
            }
            self.check_restore(&target, restored);
            // A restore from the server's directory lacks the agent's timestamps, so it cannot detect a jump of the leader's
            // clock.
            let is_checkable = !(self.has_clock_jumps && matches!(target, RestoreTarget::Time(_)));
            if self.fake.offline_at.is_none() && is_checkable && self.one_in(2) {
                self.check_import(target).await;
            }
        }
    }

    async fn check_import(&mut self, target: RestoreTarget) {
        let from = StateSource::Server(self.fake.path(), Some(self.fake.path()));
        let state = read_state(from, target.clone()).await;
        assert!(
            state.is_ok() || target != RestoreTarget::Newest,
            "{:?}",
            state.err()
        );
        self.check_restore(
            &target,
            state.map(|db| (db.last_applied(), fingerprint(&db))),
        );
    }

    fn check_restore(
        &mut self,
        target: &RestoreTarget,
        restored: Result<(Zxid, Fingerprint), BackupError>,
    ) {
        match restored {
            Ok((zxid, state)) => {
                assert_eq!(
                    Some(&state),
                    self.expected(target, zxid),
                    "{target:?} gave {zxid}"
                );
                self.coverage.exact += 1;
            }
            Err(_) => self.coverage.refused += 1,
        }
    }
}

/// A drop guard that prints the command to reproduce the seed if the test panics.
struct SeedGuard(u64);

impl Drop for SeedGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!(
                "QUORATE_BACKUP_SEED={} QUORATE_BACKUP_SEEDS=1 ./run unit tests::model",
                self.0
            );
        }
    }
}

#[tokio::test]
async fn under_random_faults_reported_recovery_points_restore_exactly_and_others_exactly_or_fail() {
    let (first, count) = (
        scale("QUORATE_BACKUP_SEED", 0),
        scale("QUORATE_BACKUP_SEEDS", 3),
    );
    let mut coverage = Coverage::default();
    for seed in first..first + count {
        let _replay = SeedGuard(seed);
        let mut world = World::new(seed, &mut coverage);
        for step in 0..STEPS {
            world.step().await;
            if world.has_hidden_damage && step % 20 == 0 {
                world.fake.now_ms += 25 * HOUR_MS;
            }
        }
        world.check().await;
    }
    println!("{coverage:?}");
    let Coverage {
        reports,
        exact,
        refused,
        forks,
        kills,
        losses,
    } = coverage;
    assert!(
        count < 50
            || [reports, exact, refused, forks, kills, losses]
                .iter()
                .all(|n| *n >= count / 2)
    );
}
