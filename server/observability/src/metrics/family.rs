//! The value of one exported metric family, independent of the text format.

use std::sync::Arc;

use super::histogram::Buckets;
use super::{Counter, Summary};

/// Selects the quantiles that a summary exports, like Apache's `DetailLevel`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// The Prometheus output has only the median.
    Basic,
    /// The output includes high quantiles such as p99, in addition to the median.
    Advanced,
}

/// One time series of a labelled metric: its labels and its value.
pub(super) struct Series {
    pub(super) labels: Vec<(&'static str, String)>,
    /// The value, already formatted for output.
    pub(super) value: String,
}

impl Series {
    pub(super) fn new(labels: &[(&'static str, &str)], value: impl ToString) -> Self {
        let labels = labels.iter();
        Self {
            labels: labels.map(|(name, v)| (*name, (*v).to_owned())).collect(),
            value: value.to_string(),
        }
    }
}

/// One exported metric family: its name and its values.
pub(super) enum Sample<'a> {
    Gauge(&'static str, i64),
    /// A gauge whose value is already formatted.
    Text(&'static str, String),
    Counter(&'static str, &'a Counter),
    /// A counter family with one label: the metric name, the label name, and a counter for each label value.
    Counters(&'static str, &'static str, Vec<(&'static str, &'a Counter)>),
    /// A time counter that is given in ms and exported in seconds.
    Seconds(&'static str, u64),
    /// A gauge family with zero or more labelled series.
    Gauges(&'static str, Vec<Series>),
    Histogram(&'static str, Buckets),
    /// A counter that is always 0.
    Zero(&'static str),
    Summary(&'static str, Detail, Option<&'a Summary>),
    /// An Apache `GaugeSet`: one gauge per key.
    GaugeSet(&'static str, Vec<(String, i64)>),
    /// An Apache `CounterSet`: one counter per key.
    CounterSet(&'static str, Vec<(Arc<str>, Arc<Counter>)>),
    /// An Apache `SummarySet`: one summary per key, with the median as its only quantile.
    SummarySet(&'static str, Vec<(Arc<str>, Arc<Summary>)>),
}

impl Sample<'_> {
    /// Resets the underlying counters and summaries to zero. Gauges and histograms are not affected.
    pub(super) fn reset(&self) {
        match self {
            Self::Counter(_, counter) => counter.reset(),
            Self::Counters(_, _, kinds) => kinds.iter().for_each(|(_, counter)| counter.reset()),
            Self::Summary(_, _, Some(summary)) => summary.reset(),
            Self::CounterSet(_, set) => set.iter().for_each(|(_, counter)| counter.reset()),
            Self::SummarySet(_, set) => set.iter().for_each(|(_, summary)| summary.reset()),
            // Histograms and time counters are meant for Prometheus, which expects them never to decrease.
            Self::Histogram(..) | Self::Seconds(..) => {}
            Self::Gauges(..)
            | Self::GaugeSet(..)
            | Self::Gauge(..)
            | Self::Text(..)
            | Self::Zero(_)
            | Self::Summary(_, _, None) => {}
        }
    }
}

pub(super) fn gauge(name: &'static str, value: u64) -> Sample<'static> {
    Sample::Gauge(name, i64::try_from(value).unwrap_or(i64::MAX))
}
