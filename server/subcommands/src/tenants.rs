//! `quorate tenants`: lists the roots in the registry of tenants, and revokes the login of one.

use std::io;

use clap::Args;
use quorate_admin::client::Call;
use quorate_admin::tenant::{Registry, TENANTS_PATH, TenantAction, TenantReply, TenantRequest};
use quorate_zkcli::terminal::{self, Shape};
use serde_json::Value;

use crate::local_admin::LocalAdmin;

/// Number of attempts to revoke a login while the operator changes other tenants.
const ATTEMPTS_MAX: usize = 10;

/// The arguments of `quorate tenants`.
#[derive(Debug, Args)]
pub struct TenantsArguments {
    /// Revoke the login of this root in all sites and remove its quota. The data stays
    #[arg(long, value_name = "ROOT")]
    revoke: Option<String>,
    #[command(flatten)]
    server: LocalAdmin,
}

/// Revokes a login if that is requested, and prints the registry as JSON.
///
/// # Errors
/// Fails if the server is unreachable or refuses the request, or the root is not registered.
pub fn run(arguments: &TenantsArguments) -> io::Result<()> {
    if let Some(root) = &arguments.revoke {
        revoke(arguments, root)?;
    }
    let registry: Value = arguments.server.request(Call::get(TENANTS_PATH))?;
    let text = terminal::escaped(&format!("{registry:#}"), Shape::Json).to_string();
    terminal::write_line(&mut io::stdout(), &text, Shape::Json);
    Ok(())
}

fn revoke(arguments: &TenantsArguments, root: &str) -> io::Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let registry: Registry = arguments.server.request(Call::get(TENANTS_PATH))?;
        let found = registry.roots.into_iter().find(|entry| entry.root == root);
        let entry =
            found.ok_or_else(|| io::Error::other(format!("no tenant has the root {root:?}")))?;
        let request = TenantRequest {
            from_version: registry.version,
            tenant: entry.tenant,
            root: entry.root,
            // A caller without a site owns the records of all sites.
            site: String::new(),
            removed_sites: Vec::new(),
            action: TenantAction::Release,
        };
        match arguments
            .server
            .request(Call::post_json(TENANTS_PATH, &request))?
        {
            TenantReply::Released => return Ok(()),
            TenantReply::Refused(refusal) => return Err(io::Error::other(refusal.message)),
            TenantReply::Repeat | TenantReply::Provisioned(_) => {}
        }
    }
    Err(io::Error::other(
        "the registry of tenants keeps changing; try again",
    ))
}
