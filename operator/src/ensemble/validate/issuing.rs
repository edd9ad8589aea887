//! Allowlists for cert-manager issuers and host names. A ClusterIssuer may sign any name for any requester, so
//! administrators can restrict the issuers and names that ensembles use. By default all are allowed.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use quorate_crd::Reason;
use quorate_crd::{IssuerRef, Listener};

use super::tls::TlsSpec;

/// The API group of an issuer rule that does not name one.
const GROUP: &str = "cert-manager.io";

/// The administrator's allowlists for certificates from cert-manager. An empty list allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssuingRules {
    /// The issuers that `tls.issuerRef` may name.
    pub issuers: Vec<AllowedIssuer>,
    /// The names allowed in `listeners.hostNames` and `site.host` when an issuer signs the certificate.
    pub host_names: Vec<AllowedHostName>,
}

/// An issuer allowlist entry: `KIND/NAME`, or `KIND.GROUP/NAME` for external issuers. The name `*` matches any issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedIssuer {
    kind: String,
    group: String,
    name: String,
}

/// A host name allowlist entry: a DNS name, or `*.DOMAIN` for all names below a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedHostName(String);

/// A syntax error in an issuer or host name allowlist entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// The text is not a valid issuer entry.
    #[error(
        "{0:?} is not an issuer: write for example ClusterIssuer/corp, or Issuer/* for any issuer of that \
         kind"
    )]
    Issuer(String),
    /// The text is not a valid host name entry.
    #[error(
        "{0:?} is not a host name: write for example zk.example.com, or *.example.com for all names below it"
    )]
    HostName(String),
}

/// A violation of the issuing rules. Each variant holds the rejected value and the allowed alternatives.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IssuingViolation {
    /// `tls.issuerRef` names an issuer that is not on the allowlist.
    #[error(
        "tls.issuerRef names {0}, which the configuration of the operator does not allow; use one of {1}, or \
         remove tls.issuerRef to use the operator's certificates"
    )]
    Issuer(String, String),
    /// A listener has a host name that is not on the allowlist.
    #[error(
        "listeners.hostNames has {0}, which the configuration of the operator does not allow in certificates \
         of an issuer; remove it, or use names of {1}"
    )]
    HostName(String, String),
    /// A site advertises a name that is not on the allowlist.
    #[error(
        "the site advertises the name {0}, which the configuration of the operator does not allow in certificates \
         of an issuer; set site.host to names of {1}"
    )]
    AdvertisedName(String, String),
}

impl IssuingViolation {
    /// Returns the reason for the status condition.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Issuer(..) => Reason::IssuerNotAllowed,
            Self::HostName(..) | Self::AdvertisedName(..) => Reason::HostNameNotAllowed,
        }
    }
}

impl IssuingRules {
    /// Returns the first violation by the ensemble's issuer or its listeners' host names. The DNS names of its own
    /// Services and pods are always allowed.
    pub fn check(&self, tls: &TlsSpec, listeners: &[Listener]) -> Option<IssuingViolation> {
        let issuer = tls.issuer().filter(|_| tls.is_on())?;
        if !self.issuers.is_empty() && !self.issuers.iter().any(|rule| rule.allows(issuer)) {
            let IssuerRef { name, kind, group } = issuer;
            let wanted = AllowedIssuer {
                kind: kind.clone(),
                group: group.clone(),
                name: name.clone(),
            };
            return Some(IssuingViolation::Issuer(
                wanted.to_string(),
                listed(&self.issuers),
            ));
        }
        let mut names = listeners.iter().flat_map(|listener| &listener.host_names);
        let bad = names.find(|name| !self.allows_host_name(name))?.clone();
        Some(IssuingViolation::HostName(bad, listed(&self.host_names)))
    }

    /// Returns the first violation by the names that a site advertises.
    pub(super) fn check_advertised(
        &self,
        tls: &TlsSpec,
        names: &BTreeSet<String>,
    ) -> Option<IssuingViolation> {
        tls.issuer().filter(|_| tls.is_on())?;
        let bad = names
            .iter()
            .find(|name| !self.allows_host_name(name))?
            .clone();
        Some(IssuingViolation::AdvertisedName(
            bad,
            listed(&self.host_names),
        ))
    }

    fn allows_host_name(&self, name: &str) -> bool {
        self.host_names.is_empty() || self.host_names.iter().any(|rule| rule.allows(name))
    }
}

fn listed(rules: &[impl ToString]) -> String {
    let rules = rules.iter().map(ToString::to_string);
    rules.collect::<Vec<_>>().join(", ")
}

impl AllowedIssuer {
    fn allows(&self, issuer: &IssuerRef) -> bool {
        self.kind == issuer.kind
            && self.group == issuer.group
            && (self.name == "*" || self.name == issuer.name)
    }
}

impl FromStr for AllowedIssuer {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Self, RuleError> {
        let parts = text.trim().split_once('/').and_then(|(kind, name)| {
            let (kind, group) = kind.split_once('.').unwrap_or((kind, GROUP));
            let is_kind = kind.starts_with(|c: char| c.is_ascii_uppercase())
                && kind.bytes().all(|b| b.is_ascii_alphanumeric());
            (is_kind && is_dns_name(group) && (name == "*" || is_dns_name(name))).then(|| Self {
                kind: kind.to_owned(),
                group: group.to_owned(),
                name: name.to_owned(),
            })
        });
        parts.ok_or_else(|| RuleError::Issuer(text.to_owned()))
    }
}

impl fmt::Display for AllowedIssuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, group, name } = self;
        match group.as_str() {
            GROUP => write!(f, "{kind}/{name}"),
            group => write!(f, "{kind}.{group}/{name}"),
        }
    }
}

impl AllowedHostName {
    /// Whether `name`, which may itself be a wildcard, equals this entry or lies below its wildcard domain.
    fn allows(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        match self.0.strip_prefix('*') {
            Some(domain) => name.len() > domain.len() && name.ends_with(domain),
            None => name == self.0,
        }
    }
}

impl FromStr for AllowedHostName {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Self, RuleError> {
        let name = text.trim().to_ascii_lowercase();
        if is_dns_name(name.strip_prefix("*.").unwrap_or(&name)) {
            Ok(Self(name))
        } else {
            Err(RuleError::HostName(text.to_owned()))
        }
    }
}

impl fmt::Display for AllowedHostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn is_dns_name(text: &str) -> bool {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(plain)
    };
    text.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::validate::tls::CertificateSource;
    use crate::fixtures::{issuer, listener};
    use quorate_crd::ClientTlsMode;

    fn rules(issuers: &[&str], host_names: &[&str]) -> IssuingRules {
        IssuingRules {
            issuers: issuers.iter().map(|rule| rule.parse().unwrap()).collect(),
            host_names: host_names
                .iter()
                .map(|rule| rule.parse().unwrap())
                .collect(),
        }
    }

    /// Returns the reason why `rules` reject an ensemble with issuer ClusterIssuer/corp and these listener host names.
    fn reason(rules: &IssuingRules, names: &[&str]) -> Option<&'static str> {
        let listener = Listener {
            host_names: names.iter().map(|name| (*name).to_owned()).collect(),
            ..listener()
        };
        let mut tls = TlsSpec {
            client: ClientTlsMode::Allow,
            source: CertificateSource::Issuer(issuer()),
            ..crate::fixtures::valid(3).tls
        };
        let forbidden = rules.check(&tls, std::slice::from_ref(&listener));
        // The rules do not apply to the operator's own CA, which is trusted only for this ensemble.
        tls.source = CertificateSource::Operator;
        assert_eq!(rules.check(&tls, &[listener]), None);
        forbidden.map(|forbidden| forbidden.reason().as_str())
    }

    #[test]
    fn empty_issuing_rules_allow_any_issuer_and_host_name() {
        assert_eq!(reason(&IssuingRules::default(), &["any.example"]), None);
    }

    #[test]
    fn issuers_are_identified_by_kind_group_and_name() {
        for allowed in [
            "ClusterIssuer/corp",
            "ClusterIssuer/*",
            "ClusterIssuer.cert-manager.io/corp",
        ] {
            assert_eq!(
                reason(&rules(&["Issuer/x", allowed], &[]), &[]),
                None,
                "{allowed}"
            );
        }
        for other in [
            "ClusterIssuer/other",
            "Issuer/*",
            "ClusterIssuer.example.com/corp",
        ] {
            let found = reason(&rules(&[other], &[]), &[]);
            assert_eq!(found, Some("IssuerNotAllowed"), "{other}");
        }
    }

    #[test]
    fn host_name_rules_match_exact_names_and_subdomains_of_a_wildcard() {
        let rules = rules(&[], &["zk.example.com", "*.shop.example.com"]);
        for name in [
            "zk.example.com",
            "a.shop.example.com",
            "*.shop.example.com",
            "a.b.shop.example.com",
        ] {
            assert_eq!(reason(&rules, &[name]), None, "{name}");
        }
        for name in [
            "shop.example.com",
            "a.zk.example.com",
            "ashop.example.com",
            "*.example.com",
        ] {
            let found = reason(&rules, &["zk.example.com", name]);
            assert_eq!(found, Some("HostNameNotAllowed"), "{name}");
        }
    }

    #[test]
    fn malformed_issuer_or_host_name_rule_is_rejected() {
        for bad in [
            "",
            "corp",
            "issuer/corp",
            "Issuer/",
            "Issuer/a_b",
            "Issuer./a",
            "Issuer/a*",
        ] {
            assert_eq!(
                bad.parse::<AllowedIssuer>(),
                Err(RuleError::Issuer(bad.to_owned()))
            );
        }
        for bad in [
            "",
            "*",
            "*.",
            "a..b",
            "a.*.b",
            ".example.com",
            "https://a",
            "a_b",
        ] {
            assert_eq!(
                bad.parse::<AllowedHostName>(),
                Err(RuleError::HostName(bad.to_owned()))
            );
        }
        for good in ["Issuer/*", "AWSPCAIssuer.awspca.cert-manager.io/a"] {
            assert_eq!(good.parse::<AllowedIssuer>().unwrap().to_string(), good);
        }
    }
}
