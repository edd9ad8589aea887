//! Whether this operator manages an ensemble: reads and writes the marks by which `neighbours.rs` decides.

use std::time::Duration;

use quorate_crd::{WorkingOperator, ZkEnsemble};

use super::context::{Context, name_of, write};
use super::error::ReconcileError;
use super::events;
use super::neighbours::{ANSWER_WITHIN_S, Seen, Turn, decide};
use crate::members::Members;

/// The reason, for events, the log and metrics.
const REASON: &str = "AnotherOperator";

/// Whose turn it is with an ensemble.
pub(super) enum Whose {
    /// That of this operator; the object as it is then.
    Mine(Box<ZkEnsemble>),
    /// Another one's; when to look again.
    Another(Duration),
}

/// Finds out whose turn it is, and says so in the status where it has to.
///
/// # Errors
///
/// When the API server does not answer, or somebody was quicker.
pub(super) async fn whose<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
) -> Result<Whose, ReconcileError> {
    let (namespace, name) = name_of(&object)?;
    let (namespace, name) = (namespace.to_owned(), name.to_owned());
    let uid = object.metadata.uid.clone().unwrap_or_default();
    let me = context.leadership.lease();
    let mark = object.status.as_ref().and_then(|s| s.operator.clone());
    let turn = {
        let mut known = context.neighbours.lock();
        let mut seen = known.get(&uid).copied();
        let turn = decide(&me, mark.as_ref(), &mut seen, (context.clock)());
        if let Some(seen) = seen {
            known.insert(uid.clone(), seen);
        } else {
            known.remove(&uid);
        }
        turn
    };
    match turn {
        Turn::Works => Ok(Whose::Mine(Box::new(object))),
        Turn::Marks(mark) => {
            // A CRD from before there were marks drops or refuses them: that says nothing of others.
            let object = match put(context, object.clone(), mark).await {
                Err(error) if error.is_of_older_crd() => object,
                written => written?,
            };
            let status = object.status.as_ref();
            let seen = match status.is_some_and(|status| status.operator.is_some()) {
                true => Seen::Mine,
                false => Seen::NoMarks,
            };
            context.neighbours.lock().insert(uid, seen);
            Ok(Whose::Mine(Box::new(object)))
        }
        Turn::Asks(mark) => {
            tracing::info!(
                ensemble = name,
                namespace,
                lease = mark.lease,
                "asking whether the operators of another Lease manage this ensemble"
            );
            put(context, object, mark).await?;
            Ok(Whose::Another(seconds(ANSWER_WITHIN_S)))
        }
        Turn::KeepsAway { seconds: s, news } => {
            if news {
                let other = mark.map_or_else(
                    || "an earlier version with another Lease".to_owned(),
                    |mark| format!("the Lease {}", mark.lease),
                );
                let message = format!(
                    "the operator of {other} manages this ensemble, so the operator of {me} does not change \
                     it: give each its own namespaces (watchNamespaces), or uninstall one"
                );
                tracing::warn!(
                    ensemble = name,
                    namespace,
                    reason = REASON,
                    message,
                    "not managing the ensemble"
                );
                context.metrics.refused(REASON);
                events::refused(&context.recorder, &object, REASON, &message).await;
            }
            Ok(Whose::Another(seconds(s)))
        }
    }
}

/// Writes a mark into the status.
async fn put<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    mark: WorkingOperator,
) -> Result<ZkEnsemble, ReconcileError> {
    let (namespace, name) = name_of(&object)?;
    let (namespace, name) = (namespace.to_owned(), name.to_owned());
    let mut status = object.status.clone().unwrap_or_default();
    status.operator = Some(mark);
    write(context, object, &namespace, &name, &status).await
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}
