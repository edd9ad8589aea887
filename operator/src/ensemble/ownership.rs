//! Reads and writes the ownership claim in `status.operator`, to determine whether this operator manages an ensemble.
//! The decision logic is in `neighbours.rs`.

use std::time::Duration;

use quorate_crd::{WorkingOperator, ZkEnsemble};

use super::context::{Context, name_of, write};
use super::error::ReconcileError;
use super::events;
use super::neighbours::{ANSWER_WITHIN_S, Seen, Turn, decide};
use crate::members::Members;

/// Reason used in Events, logs and metrics when another operator manages the ensemble.
const REASON: &str = "AnotherOperator";

/// Whether this operator or another installation manages an ensemble.
pub(super) enum Whose {
    /// This operator manages the ensemble. Holds the object as of the latest status write.
    Mine(Box<ZkEnsemble>),
    /// Another operator manages the ensemble. Holds the delay until the next check.
    Another(Duration),
}

/// Determines which operator manages the ensemble, writing a claim or a challenge to its status if needed.
///
/// # Errors
///
/// Fails if the status write fails, for example because another operator wrote first.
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
            // An older CRD drops or rejects `status.operator`, which does not indicate another operator.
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

/// Writes `claim` to `status.operator` and returns the updated object.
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
