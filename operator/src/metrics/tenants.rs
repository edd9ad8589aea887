//! The `zkt_*` metrics of tenants. `namespace` and `ensemble` name the ensemble, as in the `zke_*` metrics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts};

/// The name and help text of each family, in the order of [`TenantGauges::values`].
const FAMILIES: [(&str, &str); 6] = [
    (
        "zkt_ready",
        "1 if the tenant has its root, login, quota and Secret",
    ),
    (
        "zkt_isolated",
        "1 if the ACLs keep other clients from changing the tenant's znodes",
    ),
    ("zkt_nodes", "Znodes of the tenant, including its root"),
    ("zkt_nodes_limit", "Hard quota on the znodes of the tenant"),
    ("zkt_bytes", "Bytes of data in the znodes of the tenant"),
    ("zkt_bytes_limit", "Hard quota on the bytes of the tenant"),
];

/// The state of one tenant. `None` omits a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TenantGauges {
    pub(crate) is_ready: bool,
    pub(crate) is_isolated: Option<bool>,
    /// The use and the limit.
    pub(crate) nodes: (Option<i64>, Option<i64>),
    pub(crate) bytes: (Option<i64>, Option<i64>),
}

impl TenantGauges {
    fn values(self) -> [Option<i64>; 6] {
        let (is_ready, is_isolated) = (Some(self.is_ready.into()), self.is_isolated.map(i64::from));
        [
            is_ready,
            is_isolated,
            self.nodes.0,
            self.nodes.1,
            self.bytes.0,
            self.bytes.1,
        ]
    }
}

/// The labels and the state of each tenant, by `NAMESPACE/NAME`.
type Samples = BTreeMap<String, ([String; 3], TenantGauges)>;

/// Collects the metrics of all tenants. Gauges are rebuilt on every scrape, so no stale series remain.
#[derive(Clone, Debug)]
pub(crate) struct TenantCollector {
    samples: Arc<Mutex<Samples>>,
    gauges: Vec<IntGaugeVec>,
}

impl TenantCollector {
    pub(super) fn new() -> Result<Self, prometheus::Error> {
        let gauge = |(name, help)| {
            IntGaugeVec::new(Opts::new(name, help), &["namespace", "ensemble", "tenant"])
        };
        Ok(Self {
            samples: Arc::default(),
            gauges: FAMILIES.into_iter().map(gauge).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn update(&self, labels @ [_, _, tenant]: [&str; 3], gauges: TenantGauges) {
        self.lock()
            .insert(tenant.to_owned(), (labels.map(str::to_owned), gauges));
    }

    /// Reports a tenant that has series as not ready.
    pub(crate) fn mark_unready(&self, tenant: &str) {
        if let Some((_, gauges)) = self.lock().get_mut(tenant) {
            gauges.is_ready = false;
        }
    }

    pub(crate) fn forget(&self, tenant: &str) {
        self.lock().remove(tenant);
    }

    pub(super) fn forget_all(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, Samples> {
        // Ignore poisoning: entries are only ever replaced as a whole.
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collector for TenantCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // The lock also keeps concurrent scrapes apart.
        let samples = self.lock();
        self.gauges.iter().for_each(IntGaugeVec::reset);
        for (labels, tenant) in samples.values() {
            for (gauge, value) in self.gauges.iter().zip(tenant.values()) {
                if let Some(value) = value {
                    gauge.with_label_values(labels).set(value);
                }
            }
        }
        self.gauges.iter().flat_map(Collector::collect).collect()
    }
}
