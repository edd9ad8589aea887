//! Whether who connects comes from a host that is in the certificate shown: `ssl.clientHostnameVerification`.
//!
//! Source: `ZKTrustManager.performHostVerification` of Apache ZooKeeper 3.9: first the address, then the names that
//! name servers have for it. A name counts only if it leads back to the address, as with Java's `getHostName`.

use std::net::IpAddr;
use std::time::Duration;

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use tokio::time::timeout;

use crate::config::ClientHosts;

/// Bound of all questions to name servers. Whoever waits for the answer is no client yet.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// Names that are tried.
const NAMES_MAX: usize = 8;

/// Checks the certificate that who connects from `address` shows. On failure says why.
pub(super) async fn check(
    certificate: &CertificateDer<'_>,
    address: IpAddr,
    hosts: ClientHosts,
) -> Result<(), String> {
    if hosts == ClientHosts::Unchecked {
        return Ok(());
    }
    let address = address.to_canonical();
    let refused = |why: &str| {
        let setting = "clientHostnameVerification requires it";
        Err(format!(
            "the client's certificate is not valid for its address {address}, and {setting}{why}"
        ))
    };
    // Those of version 1 have no names of hosts.
    let Ok(certificate) = ParsedCertificate::try_from(certificate) else {
        return refused("");
    };
    if verify_server_name(&certificate, &ServerName::IpAddress(address.into())).is_ok() {
        return Ok(());
    }
    if hosts == ClientHosts::ByAddress {
        return refused("; allowReverseDnsLookup=true also accepts a host name of this address");
    }
    match timeout(LOOKUP_MAX, has_a_name_of(&certificate, address)).await {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => {
            refused(", nor is it valid for a host name of this address in the DNS")
        }
    }
}

async fn has_a_name_of(certificate: &ParsedCertificate<'_>, address: IpAddr) -> bool {
    for name in quorate_dns::names(address)
        .await
        .into_iter()
        .take(NAMES_MAX)
    {
        let fits = ServerName::try_from(name.as_str())
            .is_ok_and(|name| verify_server_name(certificate, &name).is_ok());
        if fits && leads_to(&name, address).await {
            return true;
        }
    }
    false
}

/// Whoever owns an address decides what it is called, but not where that name leads.
async fn leads_to(name: &str, address: IpAddr) -> bool {
    let found = quorate_dns::addresses(name, 0).await;
    found.is_ok_and(|found| found.iter().any(|at| at.ip().to_canonical() == address))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    fn certificate(host: &str) -> CertificateDer<'static> {
        let params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        signed.der().clone()
    }

    #[tokio::test]
    async fn a_certificate_is_for_the_address_that_it_comes_from() {
        let from = "127.0.0.1".parse().unwrap();
        let mapped = "::ffff:127.0.0.1".parse().unwrap();
        for hosts in [ClientHosts::ByAddress, ClientHosts::ByName] {
            for from in [from, mapped] {
                check(&certificate("127.0.0.1"), from, hosts).await.unwrap();
                let why = check(&certificate("127.0.0.2"), from, hosts).await;
                let why = why.unwrap_err();
                assert!(why.contains("not valid for its address 127.0.0.1"), "{why}");
            }
        }
        let localhost = certificate("localhost");
        let by_address = check(&localhost, from, ClientHosts::ByAddress).await;
        assert!(
            by_address
                .unwrap_err()
                .contains("allowReverseDnsLookup=true")
        );
        check(&localhost, from, ClientHosts::Unchecked)
            .await
            .unwrap();
        // Every machine's /etc/hosts has it.
        check(&localhost, from, ClientHosts::ByName).await.unwrap();
        let other = check(&certificate("other"), from, ClientHosts::ByName).await;
        assert!(
            other
                .unwrap_err()
                .contains("nor is it valid for a host name")
        );
    }
}
