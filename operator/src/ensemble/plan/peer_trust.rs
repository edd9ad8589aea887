//! Changes the CA of TLS between servers with an overlap, in three rolling restarts: servers first trust the new CA, then
//! present its certificate, and then stop trusting the old one.
//!
//! The CA changes with a site's password, when an ensemble becomes a site, and with `tls.peer.mode` or the source of a
//! provided certificate. No progress is recorded. It follows from the pods and templates that exist, and from the
//! records of the other sites.
//!
//! Invariant: every server trusts the CA of every other server, in all sites.

use std::collections::BTreeSet;

use quorate_admin::site::PeerCas;
use quorate_crd::{EXTERNAL_SITE, PeerTlsMode, PeerTlsPhase};

use super::directory::Directory;
use crate::ensemble::observe::{Observed, PeerSetup};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::peer_trust::{PeerTrust, Signer, shared_id};

/// The CAs that the servers of all sites use, and the one that this ensemble's spec asks for.
pub(super) struct TrustView<'a> {
    ensemble: &'a ValidatedEnsemble,
    /// `None` if TLS is to be off, or the site's password is unusable.
    target: Option<Signer>,
    setups: Vec<PeerSetup>,
    /// The other sites by name, and the external members. Those whose CAs are unknown may need any, and may trust none.
    others: Vec<(String, Option<&'a PeerCas>)>,
}

impl<'a> TrustView<'a> {
    pub(super) fn new(ensemble: &'a ValidatedEnsemble, observed: &'a Observed) -> Self {
        let target = match ensemble.tls.peer {
            Some(PeerTlsMode::Disabled) => None,
            Some(PeerTlsMode::Require) => Some(Signer::Provided(ensemble.tls_secret_name())),
            None if ensemble.site.is_some() => observed.peer_keys.site_signer(),
            None => Some(Signer::local()),
        };
        let cas_of = |name: &str| {
            let record = observed.site.registry.as_ref()?.registry.sites.get(name)?;
            record.peer_cas.as_ref()
        };
        let directory = Directory::read(ensemble, observed);
        let external = directory.has_external(ensemble).then_some(EXTERNAL_SITE);
        let names = directory
            .others()
            .iter()
            .map(|site| site.name.as_str())
            .chain(external);
        Self {
            ensemble,
            target,
            setups: observed.peer_setups(),
            others: names.map(|name| (name.to_owned(), cas_of(name))).collect(),
        }
    }

    fn trusts(&self) -> impl Iterator<Item = &PeerTrust> {
        self.setups.iter().filter_map(|setup| setup.trust.as_ref())
    }

    fn signers(&self) -> BTreeSet<&Signer> {
        self.trusts().map(|trust| &trust.signer).collect()
    }

    /// Returns another site that does not list the CA of `signer` in the `part` of its record. A CA that is in use here
    /// needs no agreement any more.
    fn site_without(
        &self,
        signer: &Signer,
        part: fn(&PeerCas) -> &BTreeSet<String>,
    ) -> Option<&str> {
        let ca = signer.shared_ca();
        if self.signers().iter().any(|own| own.shared_ca() == ca) {
            return None;
        }
        let mut others = self.others.iter();
        let (name, _) = others.find(|(_, cas)| cas.is_none_or(|cas| !part(cas).contains(&ca)))?;
        Some(name)
    }

    /// Returns another site whose servers may present a certificate of the CA `id`.
    fn site_that_needs(&self, id: &str) -> Option<&str> {
        let needs = |cas: &PeerCas| cas.needed.contains(shared_id(id));
        let (name, _) = self.others.iter().find(|(_, cas)| cas.is_none_or(needs))?;
        Some(name)
    }

    /// Returns the trust for new pods. `elsewhere` is the signing CA of the other sites, if this one is cut off from them.
    pub(super) fn next(&self, elsewhere: Option<&str>) -> PeerTrust {
        let signers = self.signers();
        let is_trusted = |target: &&Signer| self.site_without(target, |cas| &cas.trusted).is_none();
        let candidates = (signers.iter().copied()).chain(self.target.iter().filter(is_trusted));
        // All servers trust the chosen CA, unless an operator of 0.4.0 has changed some. Those that serve then prevail.
        let rank = |signer: &&Signer| {
            let ca = signer.ca();
            let trusts = |s: &&PeerSetup| s.trust.as_ref().is_some_and(|t| t.trusted.contains(&ca));
            let trusting = self.setups.iter().filter(trusts);
            let serving = trusting.clone().filter(|setup| setup.serves).count();
            (
                serving,
                trusting.count(),
                Some(*signer) == self.target.as_ref(),
            )
        };
        let mut known = self.target.iter().chain(signers.iter().copied());
        let signer = (known.find(|signer| Some(signer.shared_ca().as_str()) == elsewhere))
            .or_else(|| candidates.max_by_key(rank))
            .or(self.target.as_ref())
            .unwrap_or(&self.ensemble.tls.peer_trust.signer);

        // While passwords differ, the sites cannot query each other, so no restart begins before all have the new one.
        let has_begun = |target: &&Signer| {
            self.site_without(target, |cas| &cas.needed).is_none()
                || self
                    .trusts()
                    .any(|trust| trust.trusted.contains(&target.ca()))
        };
        let own = signers.into_iter().chain([signer]);
        let own = own.chain(self.target.iter().filter(has_begun));
        let mut trusted: BTreeSet<String> = own.map(Signer::ca).collect();
        let shared: BTreeSet<String> = trusted.iter().map(|id| shared_id(id).to_owned()).collect();
        let common = common_cas(self.trusts()).into_iter();
        trusted
            .extend(common.filter(|id| {
                !shared.contains(shared_id(id)) && self.site_that_needs(id).is_some()
            }));
        PeerTrust {
            signer: signer.clone(),
            trusted,
        }
    }

    /// Returns the CAs for this site's record.
    pub(super) fn record(&self) -> Option<PeerCas> {
        let planned = &self.ensemble.tls.peer_trust;
        let trusted = common_cas(self.trusts().chain([planned]));
        let signers = self.signers().into_iter().chain([&planned.signer]);
        (self.ensemble.tls.peer_phase != PeerTlsPhase::Disabled).then(|| PeerCas {
            trusted: trusted.iter().map(|id| shared_id(id).to_owned()).collect(),
            needed: signers.chain(&self.target).map(Signer::shared_ca).collect(),
        })
    }

    /// Whether new pods use only the CA that the spec asks for.
    pub(super) fn is_settled(&self) -> bool {
        let planned = &self.ensemble.tls.peer_trust;
        let target = self.target.as_ref().unwrap_or(&planned.signer);
        *planned == target.clone().into()
    }

    /// Returns another site for which a change of the CA waits.
    pub(super) fn awaited_site(&self) -> Option<&str> {
        let (planned, target) = (&self.ensemble.tls.peer_trust, self.target.as_ref()?);
        if planned.signer != *target {
            return self.site_without(target, |cas| &cas.trusted);
        }
        let former = planned.trusted.iter().map(|id| shared_id(id));
        let mut former = former.filter(|id| *id != target.shared_ca());
        former.find_map(|id| self.site_that_needs(id))
    }

    /// Returns another site that is known to use a different CA.
    pub(super) fn differing_site(&self) -> Option<&str> {
        let own = BTreeSet::from([self.ensemble.tls.peer_trust.signer.shared_ca()]);
        let mut others = self.others.iter();
        let (name, _) = others.find(|(_, cas)| cas.is_some_and(|cas| cas.needed != own))?;
        Some(name)
    }
}

/// Returns the CAs that each of `trusts` has.
fn common_cas<'a>(trusts: impl Iterator<Item = &'a PeerTrust>) -> BTreeSet<String> {
    let sets = trusts.map(|trust| trust.trusted.clone());
    sets.reduce(|a, b| &a & &b).unwrap_or_default()
}
