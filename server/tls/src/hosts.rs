//! Host name verification, as in Java's `HostnameChecker` and in `ZKTrustManager` of Apache ZooKeeper 3.9.
//!
//! For an outgoing connection, the certificate must name the dialed host. For an incoming connection, it must contain
//! the source address, or a reverse DNS name that resolves back to that address.

use std::net::IpAddr;
use std::time::Duration;

use quorate_settings::ClientHostVerification;
use rustls::pki_types::CertificateDer;
use tokio::time::timeout;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Version};
use zk_core::hosts::is_valid_for;

use super::name::for_log;
use super::trust_store::TrustStore;

/// Total timeout for the DNS lookups of one host name verification.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of reverse DNS names that are tried for one address.
const NAMES_MAX: usize = 8;

/// The DNS names and IP addresses that a certificate is valid for.
#[derive(Debug, Default)]
pub(super) struct CertificateHosts {
    /// DNS names, which may contain a wildcard in the first label.
    names: Vec<String>,
    addresses: Vec<IpAddr>,
    /// Whether the certificate is X.509 version 1, which cannot have subject alternative names.
    pub(super) is_version_one: bool,
    /// Whether the certificate comes from a CA that signs only servers.
    pub(super) is_of_peer_ca: bool,
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(X509Certificate::from_der(der).ok()?.1)
}

impl CertificateHosts {
    /// Extracts the hosts of a chain's leaf certificate from its subject alternative names, falling back to its common
    /// name.
    pub(super) fn from_chain(chain: &[CertificateDer<'_>], trusted: &TrustStore) -> Self {
        let mut hosts = Self::default();
        let Some((der, intermediates)) = chain.split_first() else {
            return hosts;
        };
        let Some(leaf) = parse(der) else {
            return hosts;
        };
        hosts.is_version_one = leaf.version() == X509Version::V1;
        hosts.is_of_peer_ca = quorate_x509::is_issued_by_peer_ca(der);
        let alternatives = leaf.subject_alternative_name().ok().flatten();
        for name in alternatives
            .iter()
            .flat_map(|names| &names.value.general_names)
        {
            if let GeneralName::DNSName(name) = name {
                hosts.names.push((*name).to_owned());
            } else if let GeneralName::IPAddress(bytes) = name {
                hosts
                    .addresses
                    .extend(<[u8; 4]>::try_from(*bytes).map(IpAddr::from));
                hosts
                    .addresses
                    .extend(<[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            }
        }
        // Use the common name only if no issuer has name constraints. Path validation applies those only to alternative
        // names, so a common name would evade them.
        let is_unconstrained =
            |der: &&[u8]| parse(der).is_some_and(|ca| matches!(ca.name_constraints(), Ok(None)));
        let common_name = leaf
            .subject()
            .iter_common_name()
            .last()
            .and_then(|name| name.as_str().ok());
        if let Some(name) = common_name
            && hosts.names.is_empty()
            && !hosts.is_of_peer_ca
            && trusted
                .issuers(der, intermediates)
                .iter()
                .all(is_unconstrained)
        {
            match name.parse() {
                Ok(address) if hosts.addresses.is_empty() => hosts.addresses.push(address),
                Ok(_) => {}
                Err(_) => hosts.names.push(name.to_owned()),
            }
        }
        hosts
    }

    /// Returns the names and the addresses.
    pub(super) fn all(&self) -> Vec<String> {
        let addresses = self.addresses.iter().map(ToString::to_string);
        self.names.iter().cloned().chain(addresses).collect()
    }

    fn has(&self, host: &str) -> bool {
        self.all().iter().any(|name| is_valid_for(name, host))
    }

    /// Checks that the certificate is valid for the dialed `host`. The error text completes a sentence that starts with
    /// "the certificate".
    pub(super) fn check_dialed(&self, host: &str) -> Result<(), String> {
        let all = self.all();
        // A certificate that a server has derived from the secret names no host.
        if self.has(host) || self.is_of_peer_ca && all.is_empty() {
            return Ok(());
        }
        Err(format!(
            "is not valid for the host {host}, only for {}",
            for_log(&all.join(", "))
        ))
    }

    /// Checks that the certificate is valid for an incoming connection's source address. The error text completes a
    /// sentence that starts with "the certificate".
    pub(super) async fn check_source(
        &self,
        address: IpAddr,
        rule: ClientHostVerification,
    ) -> Result<(), String> {
        let address = address.to_canonical();
        let detail = match rule {
            ClientHostVerification::Unchecked => return Ok(()),
            _ if self.is_of_peer_ca || self.addresses.contains(&address) => return Ok(()),
            ClientHostVerification::ByAddress => {
                "; allowReverseDnsLookup=true also accepts a host name of this address"
            }
            ClientHostVerification::ByName => {
                match timeout(LOOKUP_TIMEOUT, self.matches_reverse_dns(address)).await {
                    Ok(true) => return Ok(()),
                    Ok(false) | Err(_) => {
                        ", nor is it valid for a host name of this address in the DNS"
                    }
                }
            }
        };
        Err(format!(
            "is not valid for its address {address}, and clientHostnameVerification requires it{detail}"
        ))
    }

    async fn matches_reverse_dns(&self, address: IpAddr) -> bool {
        for name in zk_dns::reverse_lookup(address)
            .await
            .into_iter()
            .take(NAMES_MAX)
        {
            if self.has(&name) && resolves_to(&name, address).await {
                return true;
            }
        }
        false
    }
}

/// Whether `name` resolves to `address`. This confirms a reverse DNS name, which the owner of an address can set to
/// anything.
async fn resolves_to(name: &str, address: IpAddr) -> bool {
    let found = zk_dns::resolve_fresh(name, 0).await;
    found.is_ok_and(|found| found.iter().any(|at| at.ip().to_canonical() == address))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(names: &[&str], addresses: &[&str]) -> CertificateHosts {
        CertificateHosts {
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            addresses: addresses
                .iter()
                .map(|address| address.parse().unwrap())
                .collect(),
            ..CertificateHosts::default()
        }
    }

    #[test]
    fn certificate_wildcard_matches_only_within_leftmost_dns_label() {
        for (pattern, host, expected) in [
            ("Zk1.example.org", "zk1.EXAMPLE.org.", true),
            ("*.example.org", "zk1.example.org", true),
            ("zk*.example.org", "zk1.example.org", true),
            ("zk*.example.org", "db1.example.org", false),
            ("ab*ba.example.org", "aba.example.org", false),
            ("*.example.org", "a.zk1.example.org", false),
            ("*.example.org", "example.org", false),
            ("zk1.*.org", "zk1.example.org", false),
            ("*", "zk1", false),
            ("*.0.0.1", "127.0.0.1", false),
        ] {
            assert_eq!(
                hosts(&[pattern], &[]).has(host),
                expected,
                "{pattern} for {host}"
            );
        }
    }

    #[tokio::test]
    async fn certificate_must_list_client_ip_or_its_forward_confirmed_reverse_dns_name() {
        let from = "::ffff:127.0.0.1".parse().unwrap();
        for rule in [
            ClientHostVerification::ByAddress,
            ClientHostVerification::ByName,
        ] {
            hosts(&[], &["127.0.0.1"])
                .check_source(from, rule)
                .await
                .unwrap();
            let why = hosts(&["other"], &["127.0.0.2"])
                .check_source(from, rule)
                .await
                .unwrap_err();
            assert!(why.contains("not valid for its address 127.0.0.1"), "{why}");
        }
        // This test relies on `/etc/hosts` mapping 127.0.0.1 to `localhost`.
        let localhost = hosts(&["localhost"], &[]);
        localhost
            .check_source(from, ClientHostVerification::ByName)
            .await
            .unwrap();
        let why = localhost
            .check_source(from, ClientHostVerification::ByAddress)
            .await
            .unwrap_err();
        assert!(why.contains("allowReverseDnsLookup=true"), "{why}");
        assert!(!resolves_to("localhost", "127.0.0.2".parse().unwrap()).await);
    }
}
