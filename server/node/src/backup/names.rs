//! Names of stores, resolved as everywhere in this program.

use quorate_backup::{DnsFuture, DnsResolver};

/// The resolver.
#[derive(Debug)]
pub(super) struct Names;

impl DnsResolver for Names {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        Box::pin(async move {
            // The port is that of the address.
            let found = quorate_dns::addresses(&host, 0).await?;
            Ok(found.iter().map(std::net::SocketAddr::ip).collect())
        })
    }
}
