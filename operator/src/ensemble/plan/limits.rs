//! Refuses to lower a limit of the servers below what their data needs.
//!
//! A limit is compared with the one on which the servers have run, so an ensemble that is already too full can be
//! restarted. The status keeps the size of the data, so a refusal lasts through an election, a restart or a stop.

use k8s_openapi::api::core::v1::{PodSpec, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_admin::capacity::data_share;
use quorate_crd::{DataSize, Reason};

use crate::ensemble::build::StoredTemplate;
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::{DATA_VOLUME, SERVER_CONTAINER, ValidatedEnsemble};
use crate::quantity::Size;

/// A message names a multiple of this many MiB.
const STEP_MIB: u64 = 16;

/// A limit of the spec, and the data that has to fit into it.
struct Limit<'a> {
    field: &'static str,
    wanted: Option<&'a Quantity>,
    /// The limit on which the servers run, or `None` within if they have none.
    running: Option<Option<&'a Quantity>>,
    used_mib: u32,
    /// Returns the capacity for data under a limit.
    share: fn(u64) -> u64,
}

/// Returns the largest size that a serving server reports, or else the recorded one; `None` if the servers do not enforce
/// their capacity.
pub(in crate::ensemble) fn data_size(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<DataSize> {
    let pages = || {
        let reports = observed
            .servers()
            .filter_map(|(_, pod)| pod.report.as_ref());
        reports
            .filter(|report| report.serving)
            .filter_map(|report| report.capacity.as_ref())
    };
    if pages().next().is_none() {
        return ensemble.recorded_size;
    }
    let enforcing = || pages().filter(|page| page.memory.limit_bytes.is_some());
    Some(DataSize {
        memory_mib: rounded_mib(enforcing().map(|page| page.memory.used_bytes).max()?),
        snapshot_mib: rounded_mib(enforcing().map(|page| page.disk.used_bytes).max()?),
    })
}

/// Converts to MiB, and rounds up by at most an eighth or 4 MiB.
fn rounded_mib(bytes: u64) -> u32 {
    let mib = bytes.div_ceil(1 << 20).max(1);
    let step = (mib.next_power_of_two() / 16).max(4);
    u32::try_from(mib.next_multiple_of(step)).unwrap_or(u32::MAX)
}

/// Checks the limits of the voters and the observers. `proven` is the last template on which a voter ran stably.
pub(super) fn check(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    proven: Option<&StoredTemplate>,
) -> Result<(), Finding> {
    let Some(size) = data_size(ensemble, observed) else {
        return Ok(());
    };
    let of_set = observed
        .voter_set
        .as_ref()
        .and_then(|set| set.template.as_ref());
    let voters = proven.map(|proven| &proven.template).or(of_set);
    let voters = voters.and_then(|template| template.spec.as_ref());
    let observers = ensemble.observers.groups.iter().find_map(|group| {
        let set = observed.observers.get(&group.zone)?.set.as_ref()?;
        set.template.as_ref()?.spec.as_ref()
    });
    let in_memory = |field, wanted, running| Limit {
        field,
        wanted: memory(wanted),
        running,
        used_mib: size.memory_mib,
        share: data_share,
    };
    let limits = [
        in_memory(
            "voters.resources.limits.memory",
            ensemble.resources.as_ref(),
            voters.map(server_memory),
        ),
        in_memory(
            "observers.resources.limits.memory",
            ensemble.observers.resources.as_ref(),
            observers.map(server_memory),
        ),
        Limit {
            field: "observers.storage.ephemeral.sizeLimit",
            wanted: ensemble.observers.size_limit.as_ref(),
            running: observers.map(size_limit),
            used_mib: size.snapshot_mib,
            // A server leaves the rest of a volume to the next snapshot and the log, but cannot see this limit.
            share: |bytes| bytes / 10 * 3,
        },
    ];
    limits.iter().find_map(Limit::refusal).map_or(Ok(()), Err)
}

impl Limit<'_> {
    fn refusal(&self) -> Option<Finding> {
        let (wanted, used) = (bytes(self.wanted)?, u64::from(self.used_mib) << 20);
        let is_lowered = bytes(self.running?).is_none_or(|running| wanted < running);
        if !is_lowered || used <= (self.share)(wanted) {
            return None;
        }
        let steps = (used >> 20) / STEP_MIB..u64::MAX >> 24;
        let needed = steps
            .map(|steps| steps * STEP_MIB)
            .find(|mib| used <= (self.share)(mib << 20))?;
        let message = format!(
            "{} is {}, but the data needs at least {needed}Mi, and more to grow, so no server gets the new spec; \
             raise the limit, or delete znodes",
            self.field, self.wanted?.0
        );
        Some(Finding::new(Reason::InvalidSpec, message))
    }
}

/// Converts a limit to bytes. Kubernetes takes 0 as no limit.
fn bytes(limit: Option<&Quantity>) -> Option<u64> {
    Size::parse(limit?)
        .map(|size| size.whole_units())
        .filter(|bytes| *bytes > 0)
}

fn memory(resources: Option<&ResourceRequirements>) -> Option<&Quantity> {
    resources?.limits.as_ref()?.get("memory")
}

fn server_memory(pod: &PodSpec) -> Option<&Quantity> {
    let server = pod.containers.iter().find(|c| c.name == SERVER_CONTAINER)?;
    memory(server.resources.as_ref())
}

fn size_limit(pod: &PodSpec) -> Option<&Quantity> {
    let data = pod
        .volumes
        .as_ref()?
        .iter()
        .find(|v| v.name == DATA_VOLUME)?;
    data.empty_dir.as_ref()?.size_limit.as_ref()
}

#[cfg(test)]
mod tests {
    use quorate_admin::capacity::{CapacityPage, Usage};

    use super::*;
    use crate::ensemble::build::serving_templates;
    use crate::fixtures::{healthy, valid_with_observers};

    /// Returns the refusal of a change of the limit `index` from `running` to `wanted`, with 100 MiB of data.
    fn refusal(index: usize, running: Option<&str>, wanted: Option<&str>) -> Option<String> {
        let with = |limit: Option<&str>| {
            let (mut ensemble, limit) = (
                valid_with_observers(3),
                limit.map(|text| Quantity(text.to_owned())),
            );
            let resources = limit.clone().map(|limit| ResourceRequirements {
                limits: Some([("memory".to_owned(), limit)].into()),
                ..ResourceRequirements::default()
            });
            match index {
                0 => ensemble.resources = resources,
                1 => ensemble.observers.resources = resources,
                _ => ensemble.observers.size_limit = limit,
            }
            ensemble
        };
        let mut observed = healthy(&with(running), 1);
        let mut templates = serving_templates(&with(running));
        observed.observers.get_mut("a")?.set.as_mut()?.template = templates.pop();
        observed.voter_set.as_mut()?.template = templates.pop();
        let usage = Usage {
            used_bytes: 100 << 20,
            limit_bytes: Some(1),
        };
        observed.voter_mut(1).report.as_mut()?.capacity = Some(CapacityPage {
            memory: usage,
            disk: usage,
            ..CapacityPage::default()
        });
        let mut ensemble = with(wanted);
        let checked = check(&ensemble, &observed, None);
        // The verdict must not change while no server serves.
        ensemble.recorded_size = data_size(&ensemble, &observed);
        assert_eq!(check(&ensemble, &observed.leaderless(), None), checked);
        checked.err().map(|refusal| refusal.message)
    }

    #[test]
    fn lower_limit_is_refused_until_it_is_the_one_that_the_message_names() {
        for (index, needed) in [(0, "192Mi"), (1, "192Mi"), (2, "352Mi")] {
            for running in [None, Some("1Gi")] {
                let message = refusal(index, running, Some("128Mi")).unwrap();
                assert!(
                    message.contains(&format!("is 128Mi, but the data needs at least {needed},")),
                    "{message}"
                );
                assert_eq!(refusal(index, running, Some(needed)), None);
            }
        }
    }

    #[test]
    fn limit_that_is_too_low_may_stay_or_rise() {
        for index in 0..3 {
            for wanted in [
                Some("128Mi"),
                Some("0.125Gi"),
                Some("130Mi"),
                Some("0"),
                None,
            ] {
                assert_eq!(refusal(index, Some("128Mi"), wanted), None);
            }
        }
    }
}
