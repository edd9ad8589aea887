//! Renders a `View` as text: a tree of zones and members, the conditions, the current operation and the next steps.
//! Does no I/O.

mod capacity;
mod fleet;
mod sites;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::Display;

use anstyle::{AnsiColor, Style};
use quorate_crd::condition_type;

pub use self::fleet::draw_all;
use crate::advice::next_steps;
use crate::text::{WIDTH_MIN, display_width, pad, wrap};
use crate::view::{Backup, Condition, Member, Site, View};

const STRONG: Style = Style::new().bold();
const GOOD: Style = AnsiColor::Green.on_default();
const BAD: Style = AnsiColor::Red.on_default();
const WARNING: Style = AnsiColor::Yellow.on_default();
const DIMMED: Style = Style::new().dimmed();

/// Minimum number of columns for a message next to its condition. With less room, the message goes on the lines below.
const MESSAGE_WIDTH_MIN: usize = 40;

/// Width that disables wrapping, used when stdout is not a terminal.
const WIDTH_UNBOUNDED: usize = usize::MAX;

/// Renders an ensemble with ANSI styles. `width` is the terminal's width, or `None` to disable wrapping.
#[must_use]
pub fn draw(view: &View, width: Option<usize>) -> String {
    let width = width.map_or(WIDTH_UNBOUNDED, |width| width.max(WIDTH_MIN));
    let mut out = Lines::default();
    header(&mut out, view, width);
    table::draw(&mut out, &by_zone(view), width);
    out.line("");
    if let Some(site) = &view.site {
        sites::draw(&mut out, site, width);
    }
    conditions(&mut out, view, width);
    out.line("");
    // A connect string is never wrapped, so that it can be copied.
    section(
        &mut out,
        "Connect",
        view.connect_string.as_slice(),
        WIDTH_UNBOUNDED,
    );
    section(
        &mut out,
        "With TLS",
        view.tls_connect_string.as_slice(),
        WIDTH_UNBOUNDED,
    );
    section(&mut out, "Open", view.open.as_slice(), width);
    section(&mut out, "Capacity", &capacity::lines(view), width);
    let backup = view.backup.as_ref().map(backup);
    section(&mut out, "Backup", backup.as_slice(), width);
    let upgrade = view
        .upgrade
        .as_ref()
        .filter(|upgrade| !upgrade.message.is_empty());
    let upgrade =
        upgrade.map(|found| format!("to {}: {:?}: {}", found.image, found.state, found.message));
    section(&mut out, "Upgrade", upgrade.as_slice(), width);
    section(&mut out, "Doing", &[current_activity(view)], width);
    section(&mut out, "Next", &next_steps(view), width);
    section(&mut out, "Not seen", &view.remarks, width);
    out.0
}

/// An output buffer that trims trailing whitespace from each line.
#[derive(Debug, Default)]
struct Lines(String);

impl Lines {
    fn line(&mut self, line: impl Display) {
        let line = line.to_string();
        self.0.push_str(line.trim_end());
        self.0.push('\n');
    }
}

fn paint(style: Style, text: impl Display) -> String {
    format!("{style}{text}{style:#}")
}

/// Returns the branch for item `at` of `count`, and the prefix of the lines below that item.
fn branches(at: usize, count: usize) -> (&'static str, &'static str) {
    if at + 1 == count {
        ("└─ ", "   ")
    } else {
        ("├─ ", "│  ")
    }
}

/// Groups the members by zone, sorted by zone name. Members with an unknown zone come last.
fn by_zone(view: &View) -> Vec<(String, Vec<&Member>)> {
    let mut zones: BTreeMap<(bool, &str), Vec<&Member>> = BTreeMap::new();
    for member in &view.members {
        let zone = member.zone.as_deref();
        let key = (zone.is_none(), zone.unwrap_or_default());
        zones.entry(key).or_default().push(member);
    }
    let title = |(unknown, zone): (bool, &str)| {
        if unknown {
            "unknown zone".to_owned()
        } else {
            format!("zone {zone}")
        }
    };
    let zones = zones.into_iter();
    zones.map(|(key, members)| (title(key), members)).collect()
}

fn header(out: &mut Lines, view: &View, width: usize) {
    let servers = if view.site.as_ref().is_some_and(Site::is_standby) {
        "standby servers"
    } else {
        "voters"
    };
    let voters = format!("{}/{} {servers}", view.voters.serving, view.voters.wanted);
    let observers = view.observers.map_or_else(String::new, |counts| {
        format!(", {}/{} observers", counts.serving, counts.wanted)
    });
    let title = format!(
        "{} in {}: {voters}{observers} serve clients",
        view.name, view.namespace
    );
    for line in wrap(&title, width) {
        out.line(paint(STRONG, line));
    }
    let leader = view.leader.map(|id| view.server_name(id));
    let leader = view.old_leader.clone().or(leader);
    let leader = leader.map_or_else(|| "no leader".to_owned(), |pod| format!("{pod} leads"));
    let epoch = view.epoch.map(|epoch| format!("epoch {epoch}"));
    let config = view.config_version.as_ref().map(|version| {
        let count = view.config_voters.len();
        let change = if view.config_proposed {
            ", a change in progress"
        } else {
            ""
        };
        format!("config {version} with {count} voters{change}")
    });
    let facts: Vec<String> = [Some(leader), epoch, config]
        .into_iter()
        .flatten()
        .collect();
    let style = if view.leader.is_some() {
        Style::new()
    } else {
        BAD
    };
    for line in wrap(&facts.join(", "), width) {
        out.line(paint(style, line));
    }
}

fn conditions(out: &mut Lines, view: &View, width: usize) {
    if view.conditions.is_empty() {
        out.line(paint(WARNING, "no conditions yet"));
        return;
    }
    let widest = |of: fn(&Condition) -> &str| {
        let lens = view
            .conditions
            .iter()
            .map(|condition| display_width(of(condition)));
        lens.max().unwrap_or(0)
    };
    let kinds = widest(|condition| &condition.kind);
    let reasons = widest(|condition| &condition.reason);
    let indent = kinds + 2 + "Unknown".len() + 2;
    for condition in &view.conditions {
        let kind = pad(&condition.kind, kinds);
        let status = paint(style_of(condition), pad(&condition.status, "Unknown".len()));
        let reason = pad(&condition.reason, reasons);
        let room = width.saturating_sub(indent + reasons + 2);
        if room >= MESSAGE_WIDTH_MIN {
            let mut lines = wrap(&condition.message, room).into_iter();
            let first = lines.next().unwrap_or_default();
            out.line(format!("{kind}  {status}  {reason}  {first}"));
            for line in lines {
                out.line(format!("{}{line}", " ".repeat(indent + reasons + 2)));
            }
        } else {
            out.line(format!("{kind}  {status}  {reason}"));
            for line in wrap(&condition.message, width.saturating_sub(4)) {
                out.line(format!("    {line}"));
            }
        }
    }
}

/// Chooses the color of a condition's status: green if healthy, yellow if unknown, red otherwise. `Progressing` has no
/// color.
fn style_of(condition: &Condition) -> Style {
    let good = match condition.kind.as_str() {
        condition_type::PROGRESSING => return Style::new(),
        condition_type::DEGRADED => "False",
        _ => "True",
    };
    match condition.status.as_str() {
        status if status == good => GOOD,
        "Unknown" => WARNING,
        _ => BAD,
    }
}

/// Describes the operator's current operation, or why it is idle.
fn current_activity(view: &View) -> String {
    if let Some(why) = &view.no_operator {
        return format!("nothing, because no operator is active: {why}");
    }
    if view.suspended {
        return "nothing: spec.suspend is true".to_owned();
    }
    if let Some(doing) = &view.operation {
        return format!("{}: {}", doing.kind, doing.step);
    }
    let progressing = view.condition(condition_type::PROGRESSING);
    match progressing.filter(|progressing| progressing.status == "True") {
        Some(progressing) => format!("{}: {}", progressing.reason, progressing.message),
        None => "nothing".to_owned(),
    }
}

/// Describes the backup: its URL, its recovery point, and its last verification.
fn backup(backup: &Backup) -> String {
    let Backup {
        url,
        archived_until,
        proven_at,
    } = backup;
    let archived = archived_until.as_ref().map_or_else(
        || "nothing is uploaded yet".to_owned(),
        |time| format!("up to date until at least {time}"),
    );
    let verified = proven_at.as_ref();
    let verified = verified.map_or_else(String::new, |time| format!(", last verified {time}"));
    format!("{url}: {archived}{verified}")
}

fn section(out: &mut Lines, title: &str, items: &[String], width: usize) {
    let indent = 10;
    for (at, item) in items.iter().enumerate() {
        let mut title = if at == 0 { title } else { "" };
        for line in wrap(item, width.saturating_sub(indent)) {
            out.line(format!("{}{line}", paint(STRONG, pad(title, indent))));
            title = "";
        }
    }
}
