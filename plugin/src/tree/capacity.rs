//! Summarizes the use of the servers' capacity.

use quorate_admin::capacity::{CapacityPage, Usage, format_bytes};

use crate::view::View;

/// Returns a line for the fullest server of each resource, and one for each full log and for files that were set aside.
pub(super) fn lines(view: &View) -> Vec<String> {
    let fullest = |title: &str, of: fn(&CapacityPage) -> Option<Usage>| {
        let usages = view
            .capacities()
            .filter_map(|(pod, capacity)| Some((pod, of(capacity)?)));
        let (pod, usage) = usages.max_by_key(|(_, usage)| usage.percent())?;
        Some(format!("{title}: {usage} ({pod})"))
    };
    let mut lines = Vec::new();
    lines.extend(fullest("data in memory", |capacity| Some(capacity.memory)));
    lines.extend(fullest("data on disk", |capacity| Some(capacity.disk)));
    lines.extend(fullest("process memory", |capacity| capacity.process));
    for (pod, capacity) in view.capacities() {
        if capacity.log_full {
            lines.push(format!("the log is full ({pod})"));
        }
        if capacity.set_aside_bytes > 0 {
            lines.push(format!(
                "files set aside: {} ({pod})",
                format_bytes(capacity.set_aside_bytes)
            ));
        }
    }
    lines
}
