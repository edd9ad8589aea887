//! A recipe in which a writer changes a node, and each watcher reads it again with a watch when it is notified. A unit
//! is one change that all watchers have read.

use anyhow::{Context, Result, bail, ensure};

use super::recipe::{Driver, Recipe};
use crate::connection::{Body, EventType, Received, ServerMessage};
use crate::generator::Generator;
use crate::request::Request;

/// A watched node: how it is changed, read and verified.
pub(super) trait Subject {
    /// The notification that a change causes.
    const EVENT: EventType;

    /// Path of the watched node.
    fn path(&self) -> &[u8];

    /// Returns the request that makes the next change.
    fn change(&mut self) -> Request<'_>;

    /// Returns the request that reads the node and sets a watch.
    fn read(&self) -> Request<'_>;

    /// Checks that the reply to a read reflects the last change.
    fn verify(&self, reply: Body<'_>) -> Result<()>;

    /// Maximum number of changes in a run, to all subjects together.
    fn changes_max(&self) -> u64 {
        u64::MAX
    }
}

/// A watched node, and the notifications and replies that its current change still awaits.
#[derive(Debug)]
struct Group<S> {
    subject: S,
    began: u64,
    /// For each watcher, whether its notification is outstanding.
    expects_event: Vec<bool>,
    /// Number of outstanding replies: the writer's, and one read of each watcher.
    replies_left: usize,
}

/// Each subject has consecutive sessions: its watchers, then its writer.
#[derive(Debug)]
pub(super) struct Fanout<S> {
    groups: Vec<Group<S>>,
    watchers: usize,
}

impl<S: Subject> Fanout<S> {
    /// Creates a recipe with `watchers` watchers for each subject.
    pub(super) fn new(subjects: impl IntoIterator<Item = S>, watchers: usize) -> Self {
        let group = |subject| Group {
            subject,
            began: 0,
            expects_event: vec![false; watchers],
            replies_left: 0,
        };
        Self {
            groups: subjects.into_iter().map(group).collect(),
            watchers,
        }
    }

    /// Number of sessions that the recipe needs.
    pub(super) fn sessions(&self) -> usize {
        self.groups.len() * (self.watchers + 1)
    }

    /// Sets the initial watches.
    pub(super) fn watch(&self, generator: &mut Generator) -> Result<()> {
        for (index, group) in self.groups.iter().enumerate() {
            for session in (index * (self.watchers + 1)..).take(self.watchers) {
                generator.enqueue(session, &group.subject.read(), generator.now())?;
            }
        }
        generator.drain()
    }

    fn change(&mut self, driver: &mut Driver<'_>, index: usize) -> Result<()> {
        let group = self.groups.get_mut(index).context("no such node")?;
        let Some(began) = driver.begin() else {
            return Ok(());
        };
        group.began = began;
        group.expects_event.fill(true);
        group.replies_left = self.watchers + 1;
        let writer = index * (self.watchers + 1) + self.watchers;
        driver.send(writer, &group.subject.change(), 0)
    }
}

impl<S: Subject> Recipe for Fanout<S> {
    /// Enough for a notification. Subjects verify only the length and the first bytes of a reply.
    const BODY_LEN_MAX: usize = 256;

    fn units_max(&self) -> u64 {
        self.groups
            .first()
            .map_or(0, |group| group.subject.changes_max())
    }

    fn start(&mut self, driver: &mut Driver<'_>) -> Result<()> {
        (0..self.groups.len()).try_for_each(|index| self.change(driver, index))
    }

    fn handle(&mut self, driver: &mut Driver<'_>, received: Received<'_>) -> Result<()> {
        let Received {
            session,
            message,
            body,
            ..
        } = received;
        let (index, member) = (session / (self.watchers + 1), session % (self.watchers + 1));
        let group = self.groups.get_mut(index).context("no such node")?;
        match message {
            ServerMessage::Event => {
                let expected = group
                    .expects_event
                    .get_mut(member)
                    .is_some_and(std::mem::take);
                ensure!(
                    expected && body.event(S::EVENT)? == group.subject.path(),
                    "session {session} got an unexpected notification"
                );
                driver.send(session, &group.subject.read(), 0)
            }
            ServerMessage::Reply(_) => {
                if member < self.watchers {
                    group.subject.verify(body)?;
                }
                group.replies_left -= 1;
                if group.replies_left > 0 {
                    return Ok(());
                }
                driver.complete(group.began)?;
                self.change(driver, index)
            }
            ServerMessage::Connected | ServerMessage::Refused => bail!("unexpected {message:?}"),
        }
    }
}
