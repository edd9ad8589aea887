//! `spec.updates`: maintenance windows and pausing for rolling restarts.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Restricts when healthy servers may be restarted, whether for a spec change or on request. Restarts of failed servers
/// and changes that need no restart are not restricted.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Updates {
    /// If true, pauses all restarts of healthy servers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,

    /// Maintenance windows in which healthy servers may be restarted. If empty, restarts may happen at any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub windows: Vec<Window>,
}

/// A weekly maintenance window, in UTC.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    /// Days of the week on which the window starts. If empty, it starts every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub days: Vec<Day>,

    /// Start time of the window as `HH:MM` in UTC, e.g. `02:30`.
    #[schemars(length(max = 5))]
    #[x_kube(
        validation = Rule::new("self.matches('^([01][0-9]|2[0-3]):[0-5][0-9]$')").message(
            "start must be a time from 00:00 to 23:59 UTC: write for example 02:30"
        )
    )]
    pub start: String,

    /// Length of the window, e.g. `2h`. The window may extend into the next day.
    #[schemars(
        length(min = 2, max = 16),
        regex(pattern = "^([0-9]+h)?([0-9]+m)?([0-9]+s)?$")
    )]
    #[x_kube(
        validation = Rule::new(
            "duration(self) >= duration('10m') && duration(self) <= duration('24h')"
        ).message(
            "duration must be from 10m to 24h, because a restart takes about a minute for each server; write \
             for example 2h"
        )
    )]
    pub duration: String,
}

/// A day of the week.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Day {
    /// Monday.
    Monday,
    /// Tuesday.
    Tuesday,
    /// Wednesday.
    Wednesday,
    /// Thursday.
    Thursday,
    /// Friday.
    Friday,
    /// Saturday.
    Saturday,
    /// Sunday.
    Sunday,
}
