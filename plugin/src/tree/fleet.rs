//! Renders ensembles as a table with one line each, those with a problem first.

use anstyle::Style;
use quorate_crd::{Reason, UpgradeState, condition_type};

use super::{BAD, DIMMED, Lines, WARNING, paint};
use crate::text::{display_width, pad, truncate};
use crate::view::{Condition, View};

const TITLES: [&str; 6] = ["NAMESPACE", "NAME", "VOTERS", "VERSION", "UPGRADE", "STATE"];

/// Columns that a note gets at least, even if its line then wraps.
const NOTE_WIDTH_MIN: usize = 20;

/// How urgently an ensemble needs attention, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Outage,
    Problem,
    Work,
    Waiting,
    None,
}

/// Renders `views` with ANSI styles. With a terminal's `width`, the notes are truncated.
#[must_use]
pub fn draw_all(views: &[View], width: Option<usize>) -> String {
    let mut rows = Vec::from_iter(views.iter().map(|view| {
        let (urgency, state, note) = summarize(view);
        let version = view.version.as_deref().unwrap_or("-").to_owned();
        let upgrade = (view.upgrade.as_ref())
            .map_or("-".to_owned(), |upgrade| format!("{:?}", upgrade.state));
        let voters = format!("{}/{}", view.voters.serving, view.voters.wanted);
        let cells = [
            view.namespace.clone(),
            view.name.clone(),
            voters,
            version,
            upgrade,
            state,
        ];
        (urgency, cells, note)
    }));
    rows.sort();
    let mut widths = TITLES.map(display_width);
    for (_, cells, _) in &rows {
        for (width, cell) in widths.iter_mut().zip(cells) {
            *width = display_width(cell).max(*width);
        }
    }
    let join = |cells: &[String; 6]| {
        let padded = cells
            .iter()
            .zip(widths)
            .map(|(cell, width)| pad(cell, width + 2));
        padded.collect::<String>()
    };
    let mut out = Lines::default();
    out.line(paint(DIMMED, join(&TITLES.map(str::to_owned)) + "NOTE"));
    for (urgency, cells, note) in &rows {
        let cells = join(cells);
        let room = width.map_or(usize::MAX, |width| {
            width.saturating_sub(display_width(&cells))
        });
        let style = match urgency {
            Urgency::Outage => BAD,
            Urgency::Problem => WARNING,
            Urgency::Work | Urgency::Waiting | Urgency::None => Style::new(),
        };
        out.line(paint(
            style,
            (cells + &truncate(note, room.max(NOTE_WIDTH_MIN))).trim_end(),
        ));
    }
    out.0
}

/// Returns the most urgent fact about an ensemble, as a reason and a message.
fn summarize(view: &View) -> (Urgency, String, String) {
    let find = |kind, status: &str| view.condition(kind).filter(|found| found.status == status);
    let of = |urgency, found: &Condition| (urgency, found.reason.clone(), found.message.clone());
    let fact = |urgency, reason: Reason, note: &str| (urgency, reason.to_string(), note.to_owned());
    let (degraded, unready) = (
        find(condition_type::DEGRADED, "True"),
        find(condition_type::READY, "False"),
    );
    let is_planned = |found: &&Condition| {
        let reasons = [Reason::Stopped, Reason::Forming].map(Reason::as_str);
        reasons.contains(&found.reason.as_str()) && degraded.is_none()
    };
    let upgrade_note = |state| {
        let upgrade = view
            .upgrade
            .as_ref()
            .filter(|upgrade| upgrade.state == state)?;
        Some(upgrade.message.as_str())
    };
    // It holds back all other ensembles, and its remedy is not in this one's spec.
    if let Some(note) = upgrade_note(UpgradeState::Failed) {
        return (Urgency::Outage, "UpgradeFailed".to_owned(), note.to_owned());
    }
    if let Some(planned) = unready.filter(is_planned) {
        return of(Urgency::Waiting, planned);
    }
    if view.leader.is_none() && !view.conditions.is_empty() {
        let seen = || {
            fact(
                Urgency::Outage,
                Reason::NoLeader,
                "no server answers as the leader",
            )
        };
        return degraded.map_or_else(seen, |found| of(Urgency::Outage, found));
    }
    if let Some(why) = &view.no_operator {
        return (Urgency::Problem, "NoOperator".to_owned(), why.clone());
    }
    let backup = find(condition_type::BACKUP_HEALTHY, "False");
    if let Some(found) = degraded.or(backup.filter(|found| found.reason != Reason::BackupStarting))
    {
        return of(Urgency::Problem, found);
    }
    if let Some(found) = unready {
        return of(Urgency::Work, found);
    }
    if let Some(member) = view.members.iter().find(|member| !member.role.is_serving()) {
        let reason = match member.observer {
            true => Reason::ObserversNotServing,
            false => Reason::VotersNotServing,
        };
        let note = format!("{} is {}", member.pod, member.role.as_str());
        return fact(Urgency::Problem, reason, &note);
    }
    let Some(ready) = view
        .condition(condition_type::READY)
        .filter(|_| view.up_to_date)
    else {
        let note = "the operator has not processed this spec yet";
        return (Urgency::Work, "Unprocessed".to_owned(), note.to_owned());
    };
    match upgrade_note(UpgradeState::Skipped).or_else(|| upgrade_note(UpgradeState::Waiting)) {
        Some(note) => (Urgency::Waiting, ready.reason.clone(), note.to_owned()),
        None => (Urgency::None, ready.reason.clone(), String::new()),
    }
}
