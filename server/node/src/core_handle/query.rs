//! A request channel to the core (the server's state machine), for admin inputs and for data that the core's published
//! status lacks.
//!
//! Queries are rare and mostly administrative. The driver task runs them under the core's lock, so a query must only
//! read and copy data, and finish quickly.

use tokio::sync::{mpsc, oneshot};
use zk_core::{ConnId, Database, Input, Peer, ShedScope};

use crate::disk::SaveOutcome;

/// Capacity of the query channel. Senders wait while it is full.
const QUERIES_MAX: usize = 16;

/// A request from another task, which the driver executes on the core while it holds the core's lock.
pub enum Query {
    /// Runs a read-only closure on the core. The closure sends its own reply.
    Inspect(Box<dyn FnOnce(&Peer) + Send>),
    /// Passes an input to the core.
    Input(Input),
    /// Publishes the core's status now, and replies once it is published.
    Publish(oneshot::Sender<()>),
    /// Saves a snapshot in the data directory, and replies with the outcome.
    Save(oneshot::Sender<SaveOutcome>),
    /// Sheds those of the client connections that may be shed now.
    Shed(Vec<ConnId>, ShedScope, oneshot::Sender<ShedResult>),
}

/// The outcome of [`Query::Shed`].
#[derive(Debug, Default)]
pub struct ShedResult {
    /// Number of connections that were shed.
    pub closed: usize,
    /// The connections that are still open, and may be shed later.
    pub busy: Vec<ConnId>,
}

impl std::fmt::Debug for Query {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Query")
    }
}

/// The sending half of the query channel to the core.
#[derive(Debug, Clone)]
pub struct QuerySender(mpsc::Sender<Query>);

impl QuerySender {
    /// Creates the query channel. The receiver goes to the driver.
    #[must_use]
    pub fn channel() -> (Self, mpsc::Receiver<Query>) {
        let (sender, receiver) = mpsc::channel(QUERIES_MAX);
        (Self(sender), receiver)
    }

    /// Runs a read-only closure on the core and returns its result, or `None` if the server is shutting down.
    pub async fn inspect<T: Send + 'static>(
        &self,
        question: impl FnOnce(&Peer) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        let query = Query::Inspect(Box::new(move |peer| {
            // Ignore a failed send: the caller may have been cancelled.
            drop(reply.send(question(peer)));
        }));
        self.0.send(query).await.ok()?;
        answer.await.ok()
    }

    /// Makes the driver publish the core's status, and waits for that. Returns false if the server is shutting down.
    pub async fn publish(&self) -> bool {
        let (reply, done) = oneshot::channel();
        self.0.send(Query::Publish(reply)).await.is_ok() && done.await.is_ok()
    }

    /// Saves a snapshot and waits for the outcome. Returns `None` if the server is not serving clients or is shutting
    /// down.
    pub async fn save(&self) -> Option<SaveOutcome> {
        let (reply, saved) = oneshot::channel();
        self.0.send(Query::Save(reply)).await.ok()?;
        saved.await.ok()
    }

    /// Returns a clone of the database; `None` if the server does not serve clients, because it may then be incomplete.
    pub async fn serving_database(&self) -> Option<Database> {
        let clone = |peer: &Peer| peer.status().serving.then(|| peer.database().clone());
        self.inspect(clone).await?
    }

    /// Sheds a batch of client connections. Returns `None` if the server is shutting down.
    pub async fn shed(&self, conns: Vec<ConnId>, scope: ShedScope) -> Option<ShedResult> {
        let (reply, result) = oneshot::channel();
        self.0.send(Query::Shed(conns, scope, reply)).await.ok()?;
        result.await.ok()
    }

    /// The blocking variant of [`QuerySender::send_input`], for threads outside the async runtime.
    #[must_use]
    pub fn send_input_blocking(&self, input: Input) -> bool {
        self.0.blocking_send(Query::Input(input)).is_ok()
    }

    /// Queues an input for the core without waiting for its effect. Returns false if the server is shutting down.
    pub async fn send_input(&self, input: Input) -> bool {
        self.0.send(Query::Input(input)).await.is_ok()
    }
}
