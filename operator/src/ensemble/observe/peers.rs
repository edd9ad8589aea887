//! Lists the settings for TLS between servers with which a server runs, or could start.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::PodTemplateSpec;
use quorate_crd::PeerTlsPhase;

use super::Observed;
use crate::ensemble::build::{ConfigFile, mounted_trust};
use crate::ensemble::validate::peer_trust::{PeerTrust, Signer};

/// The settings for TLS between servers of one pod or pod template.
#[derive(Clone, Debug)]
pub(in crate::ensemble) struct PeerSetup {
    /// The phase; `None` if the `zoo.cfg` is lost.
    pub(in crate::ensemble) phase: Option<PeerTlsPhase>,
    /// The certificate and the CAs; `None` without TLS.
    pub(in crate::ensemble) trust: Option<PeerTrust>,
    /// Whether this is a pod whose server has a leader.
    pub(in crate::ensemble) serves: bool,
}

impl Observed {
    /// Returns the setup of each pod, of each StatefulSet's template, and of the proven template.
    pub(in crate::ensemble) fn peer_setups(&self) -> Vec<PeerSetup> {
        // Most pods share their file, and checking it is expensive.
        let mut phases = BTreeMap::new();
        let mut setup = |file: Option<ConfigFile>, trust: Option<PeerTrust>, serves| {
            let phase = file.and_then(|file| {
                let known = phases.entry(file.fingerprint.clone());
                *known.or_insert_with(|| self.phase_in(&file))
            });
            PeerSetup {
                trust: trust.filter(|_| phase != Some(PeerTlsPhase::Disabled)),
                phase,
                serves,
            }
        };
        let pods = self.all_pods().map(|(_, pod)| {
            let serves = pod.report.as_ref().is_some_and(|report| report.serving);
            (pod.config_file(), pod.peer_trust.clone(), serves)
        });
        let of_template = |template: &PodTemplateSpec| {
            let trust = template.spec.as_ref().and_then(mounted_trust);
            (ConfigFile::of(template), trust, false)
        };
        let templates = self.sets().filter_map(|set| set.template.as_ref());
        let templates = templates.chain(self.proven.iter().map(|proven| &proven.template));
        let all = pods.chain(templates.map(of_template));
        all.map(|(file, trust, serves)| setup(file, trust, serves))
            .collect()
    }

    /// Returns the signers of all `peer_setups`.
    pub(in crate::ensemble) fn peer_signers(&self) -> BTreeSet<Signer> {
        let setups = self.peer_setups().into_iter();
        setups.filter_map(|s| Some(s.trust?.signer)).collect()
    }

    fn phase_in(&self, file: &ConfigFile) -> Option<PeerTlsPhase> {
        let maps = [&self.config_files, &self.remembered_files].into_iter();
        let mut copies = maps.filter_map(|files| files.get(&file.key));
        let intact = copies.find(|settings| settings.has_fingerprint(&file.fingerprint))?;
        Some(intact.peer_tls_phase())
    }
}
