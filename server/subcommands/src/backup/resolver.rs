//! Resolves the host names of object stores with `zk_dns`, like all other host names in the server.

use quorate_backup::{DnsFuture, DnsResolver};

/// Adapts `zk_dns` to the resolver interface of the object store client.
#[derive(Debug)]
pub(super) struct StoreResolver;

impl DnsResolver for StoreResolver {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        Box::pin(async move {
            // Port 0 is a placeholder: only the IP addresses are used, and the port comes from the store's URL.
            let found = zk_dns::resolve(&host, 0).await?;
            Ok(found.iter().map(std::net::SocketAddr::ip).collect())
        })
    }
}
