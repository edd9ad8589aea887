//! Operators that know nothing of each other: each has a Lease of its own, and their namespaces overlap. The status
//! of an ensemble names the Lease of the one that works on it, and others keep away.
//!
//! Who finds another name there writes a question beside it. A working operator answers by taking the question
//! out; one that was uninstalled does not, and whoever asked takes over. So nothing is written where there is one
//! operator, and nobody's clock is compared with anybody else's.
//!
//! Operators that know no such mark drop it when they write the status. Where that happens, this one keeps away
//! for a while, too: two that write the same objects restart servers over and over.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use k8s_openapi::jiff::Timestamp;
use quorate_crd::WorkingOperator;

/// How long an answer may take, s: longer than a reconcile, and than it takes until the next of several operators
/// has their Lease.
pub(super) const ANSWER_WITHIN_S: i64 = 90;

/// After so long it is asked again, s.
const ASK_AGAIN_S: i64 = 300;

/// What is known of the marks of ensembles, by their uids. It is lost when the operator ends, and then it is waited
/// for an answer anew.
#[derive(Debug, Default)]
pub struct Neighbours(Mutex<BTreeMap<String, Seen>>);

/// What was seen last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// The mark of this operator.
    Mine,
    /// The question of this operator, since then.
    Asked(Timestamp),
    /// That another one works, then.
    Works(Timestamp),
    /// That the CRD in the cluster has no marks.
    NoMarks,
}

/// What follows from a mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// This operator works.
    Works,
    /// It works when it has written this mark.
    Marks(WorkingOperator),
    /// It keeps away and writes this question.
    Asks(WorkingOperator),
    /// It keeps away for so many seconds; whether that is news.
    KeepsAway { seconds: i64, news: bool },
}

pub(super) fn decide(
    me: &str,
    mark: Option<&WorkingOperator>,
    seen: &mut Option<Seen>,
    now: Timestamp,
) -> Turn {
    let passed = |since: Timestamp| now.as_second() - since.as_second();
    let mine = || WorkingOperator {
        lease: me.to_owned(),
        asked_by: None,
    };
    if let Some(mark) = mark.filter(|mark| mark.lease == me) {
        *seen = Some(Seen::Mine);
        return match mark.asked_by {
            Some(_) => Turn::Marks(mine()),
            None => Turn::Works,
        };
    }
    let asks = mark.and_then(|mark| mark.asked_by.as_deref()) == Some(me);
    match (mark, *seen) {
        (None, Some(Seen::NoMarks)) => Turn::Works,
        (None, None | Some(Seen::Asked(_))) => Turn::Marks(mine()),
        // Somebody works who asks nobody and answers nobody.
        (_, Some(Seen::Works(since))) if passed(since) < ASK_AGAIN_S => Turn::KeepsAway {
            seconds: ASK_AGAIN_S - passed(since),
            news: false,
        },
        (None, Some(Seen::Works(_))) => {
            *seen = None;
            Turn::Marks(mine())
        }
        (Some(_), Some(Seen::Asked(since))) if asks => {
            let left = ANSWER_WITHIN_S - passed(since);
            if left <= 0 {
                return Turn::Marks(mine());
            }
            Turn::KeepsAway {
                seconds: left,
                news: false,
            }
        }
        (Some(_), _) if asks => {
            *seen = Some(Seen::Asked(now));
            Turn::KeepsAway {
                seconds: ANSWER_WITHIN_S,
                news: false,
            }
        }
        // The mark was taken away, or the question was answered.
        (None, Some(Seen::Mine)) | (Some(_), Some(Seen::Asked(_))) => {
            *seen = Some(Seen::Works(now));
            Turn::KeepsAway {
                seconds: ASK_AGAIN_S,
                news: true,
            }
        }
        (Some(mark), None | Some(Seen::Mine | Seen::Works(_) | Seen::NoMarks)) => {
            *seen = Some(Seen::Asked(now));
            Turn::Asks(WorkingOperator {
                lease: mark.lease.clone(),
                asked_by: Some(me.to_owned()),
            })
        }
    }
}

impl Neighbours {
    pub(super) fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Seen>> {
        // A map of marks is whole after any panic.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::seconds_ago;

    /// Both look each ten seconds, and write what they decide.
    struct Pair {
        mark: Option<WorkingOperator>,
        seen: [Option<Seen>; 2],
    }

    impl Pair {
        /// One of them looks; whether it works.
        fn looks(&mut self, who: usize, at: i64) -> bool {
            let me = ["a/x", "b/y"][who];
            let now = seconds_ago(10_000 - at);
            match decide(me, self.mark.as_ref(), &mut self.seen[who], now) {
                Turn::Works => true,
                Turn::Marks(mark) => {
                    self.mark = Some(mark);
                    self.seen[who] = Some(Seen::Mine);
                    true
                }
                Turn::Asks(mark) => {
                    self.mark = Some(mark);
                    false
                }
                Turn::KeepsAway { .. } => false,
            }
        }
    }

    #[test]
    fn one_works_and_the_other_takes_over_when_it_is_gone() {
        let (mark, seen) = (None, [None; 2]);
        let mut pair = Pair { mark, seen };
        for at in (0..3000).step_by(10) {
            assert!(pair.looks(0, at), "{at}");
            assert!(!pair.looks(1, at), "{at}");
        }
        let taken = (3000..9000).step_by(10).find(|at| pair.looks(1, *at));
        let taken = taken.expect("it takes over") - 3000;
        assert!((ANSWER_WITHIN_S..=ASK_AGAIN_S + ANSWER_WITHIN_S + 10).contains(&taken));
        assert!(!pair.looks(0, 9000), "and keeps what it has");
    }

    #[test]
    fn one_keeps_away_from_another_that_knows_no_marks() {
        let (mark, seen) = (None, [None; 2]);
        let mut pair = Pair { mark, seen };
        let mut worked = 0;
        for at in (0..3000).step_by(10) {
            worked += u32::from(pair.looks(0, at));
            pair.mark = None;
        }
        assert!((1..=20).contains(&worked), "{worked} of 300");
    }
}
