//! The CEL rules that relate `spec.site` to other fields of a `ZkEnsemble`.
//!
//! A rule that reads `oldSelf` applies only to updates.

use kube::core::Rule;

/// Only the votes of all sites together need to be an odd number.
pub(super) fn odd_voters() -> Rule {
    Rule::new("has(self.spec.site) || self.spec.voters.replicas in [1, 3, 5, 7]").message(
        "voters.replicas must be 1, 3, 5 or 7 without site, because an even number survives no more failures than \
         the odd number below it; use 3 (survives one failure) or 5 (survives two)",
    )
}

/// Without `site`, the operator would treat all members as its own.
pub(super) fn not_removed() -> Rule {
    Rule::new("has(self.spec.site) || !has(oldSelf.spec.site)").message(
        "site cannot be removed, because the ensemble may have members elsewhere; keep it, and set site.role to \
         Standby to give up the votes",
    )
}

/// Existing pods and volumes keep their ids.
pub(super) fn added_with_existing_ids() -> Rule {
    Rule::new(
        "!has(self.spec.site) || has(oldSelf.spec.site) || (self.spec.site.firstId == 1 && \
         (!has(oldSelf.status) || !has(oldSelf.status.membership) || \
         oldSelf.status.membership.voters.all(id, id <= 7)))",
    )
    .message(
        "site can be added to an existing ensemble only with firstId 1, and while no voter has an id above 7: remove \
         site.firstId, and wait until no voter is being replaced",
    )
}

/// A site gets its data from the other members, and must not bring a history of its own. A new object may have both
/// fields, because its volumes may be from a finished bootstrap. The operator refuses it if they are not.
pub(super) fn no_pending_bootstrap() -> Rule {
    Rule::new(
        "!has(self.spec.site) || has(oldSelf.spec.site) || !has(self.spec.bootstrap) || \
         (has(oldSelf.status) && has(oldSelf.status.formation) && oldSelf.status.formation.complete)",
    )
    .message(
        "site cannot be added during a bootstrap: wait until the ensemble is ready. A restored ensemble cannot rejoin \
         the sites of the original; to rejoin them, create the site without bootstrap",
    )
}

/// Zones take consecutive blocks of 32 ids.
pub(super) fn observer_ids() -> Rule {
    let first = "(has(self.spec.site.firstObserverId) ? self.spec.site.firstObserverId : 32)";
    let end = format!("{first} + 32 * size(self.spec.observers.zones)");
    Rule::new(format!(
        "!has(self.spec.site) || !has(self.spec.observers) || !has(self.spec.observers.zones) || ({end} <= 256 && \
         (self.spec.site.firstId + 7 < {first} || self.spec.site.firstId >= {end}))"
    ))
    .message(
        "each zone in observers.zones takes 32 server ids from site.firstObserverId on, which must end at 255 and \
         cannot include the eight ids from site.firstId: remove zones, or change site.firstObserverId",
    )
}

/// Returns an expression that is true if servers use the certificate of `spec.tls` between them.
fn requires_peer_tls(spec: &str) -> String {
    format!(
        "(has({spec}.tls) && has({spec}.tls.peer) && has({spec}.tls.peer.mode) && {spec}.tls.peer.mode != 'Disabled')"
    )
}

/// Refuses an update after which a site would use a new CA of its own between servers. A new object may do so, because
/// its volumes may be from a site that did. The operator refuses it if they are not.
pub(super) fn shared_ca() -> Rule {
    let [new, old] = ["self.spec", "oldSelf.spec"].map(requires_peer_tls);
    Rule::new(format!(
        "!has(self.spec.site) || !{new} || has(self.spec.site.caSecretName) || has(self.spec.tls.secretName) || \
         has(self.spec.tls.issuerRef) || ({old} && !(has(oldSelf.spec.site) && has(oldSelf.spec.site.caSecretName)))"
    ))
    .message(
        "tls.peer.mode Require in a site needs a CA that they share: remove tls.peer, or set site.caSecretName, \
         tls.secretName or tls.issuerRef",
    )
}

/// Sites do not learn the CAs of each other's provided certificates, so they cannot overlap a change of them.
pub(super) fn same_certificate_source() -> Rule {
    let [new, old] = ["self.spec", "oldSelf.spec"].map(requires_peer_tls);
    Rule::new(format!(
        "!has(oldSelf.spec.site) || !{new} || !{old} || has(oldSelf.spec.site.caSecretName) || \
         (has(self.spec.site) && has(self.spec.site.caSecretName)) || \
         (has(oldSelf.status) && has(oldSelf.status.peerTls) && oldSelf.status.peerTls == 'Disabled') || \
         ((has(self.spec.tls.secretName) ? self.spec.tls.secretName : '') == \
         (has(oldSelf.spec.tls.secretName) ? oldSelf.spec.tls.secretName : '') && \
         has(self.spec.tls.issuerRef) == has(oldSelf.spec.tls.issuerRef) && \
         (!has(self.spec.tls.issuerRef) || self.spec.tls.issuerRef == oldSelf.spec.tls.issuerRef))"
    ))
    .message(
        "tls.secretName and tls.issuerRef of a site cannot be changed while peer.mode is Require, because the other \
         sites would refuse a new CA; set them back to their old values, and replace the content of the Secret, with \
         both CAs in ca.crt for some time",
    )
}

/// Only the operator signs with `site.caSecretName`.
pub(super) fn one_certificate_source() -> Rule {
    Rule::new(
        "!has(self.spec.site) || !has(self.spec.site.caSecretName) || \
         (has(self.spec.tls) && !has(self.spec.tls.secretName) && !has(self.spec.tls.issuerRef))",
    )
    .message(
        "site.caSecretName needs tls, without tls.secretName and tls.issuerRef: set the TLS modes, and keep one of \
         the three fields",
    )
}

/// A policy without `sitesFrom` would cut the site off.
pub(super) fn policy_admits_sites() -> Rule {
    Rule::new(
        "!has(self.spec.networkPolicy) || !self.spec.networkPolicy.enabled || has(self.spec.site) == \
         (has(self.spec.networkPolicy.sitesFrom) && size(self.spec.networkPolicy.sitesFrom) > 0)",
    )
    .message(
        "if the policy is enabled, networkPolicy.sitesFrom is required with site, and has no effect without it: list the \
         namespaces or address ranges of the other members in sitesFrom, or remove it if there is no site",
    )
}

/// Each key of the users' Secret is a user.
pub(super) fn own_secret() -> Rule {
    Rule::new(
        "!has(self.spec.site) || !has(self.spec.auth) || !has(self.spec.auth.usersSecretName) || \
         self.spec.auth.usersSecretName != self.spec.site.secretName",
    )
    .message(
        "site.secretName cannot be the Secret of auth.usersSecretName, because its password would be that of a user: \
         create a second Secret",
    )
}
