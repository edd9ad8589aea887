//! `quorate ensemble`: asks every member of an ensemble for its status, and prints one table.

mod table;

use std::collections::BTreeMap;
use std::io;

use futures::future::join_all;
use quorate_admin::client::Call;
use quorate_admin::remote;
use quorate_admin::status::StatusPage;
use quorate_zkcli::terminal::{self, Shape};
use serde::Deserialize;
use serde_json::Value;
use zk_wire::membership::{HostPort, Membership};

use table::{Ensemble, Member};

/// The fields of a member in `/v1/overview` that `/v1/status` lacks.
#[derive(Debug, Clone, Default, Deserialize)]
struct Listed {
    id: i64,
    zone: Option<String>,
    admin: Option<String>,
    page: Option<String>,
}

/// Prints the ensemble of the server whose admin port is `admin`.
///
/// # Errors
/// Fails if that server does not report its status, or if no member knows a serving leader.
pub fn print(admin: &str) -> io::Result<()> {
    let (_, ensemble) = remote::block_on(survey(admin))?;
    for line in ensemble.lines() {
        terminal::write_line(
            &mut io::stdout(),
            &terminal::escaped(&line, Shape::Line),
            Shape::Line,
        );
    }
    let why = "the ensemble has no leader; start the missing voters, or see their logs";
    ensemble
        .leader()
        .map(drop)
        .ok_or_else(|| io::Error::other(why))
}

/// Returns the status of the server at `admin`, and those of all members that answer. The others are asked after it.
pub(crate) fn statuses(admin: &str) -> io::Result<(StatusPage, Vec<StatusPage>)> {
    let (first, ensemble) = remote::block_on(survey(admin))?;
    Ok((first, ensemble.into_answers()))
}

async fn survey(admin: &str) -> io::Result<(StatusPage, Ensemble)> {
    let first = status_of(admin).await.map_err(io::Error::other)?;
    let listed = listed_members(admin).await?;
    let (host, port) = remote::host_and_port(admin).map_err(io::Error::other)?;
    let own = HostPort { host, port };
    let mut addresses = default_addresses(&first, own.port)?;
    addresses.extend(
        listed
            .values()
            .filter_map(|member| Some((member.id, member.admin.clone()?))),
    );
    addresses.insert(first.server_id, own.to_string());
    let members = addresses.into_iter().map(async |(id, admin)| Member {
        id,
        zone: listed.get(&id).and_then(|member| member.zone.clone()),
        status: match id == first.server_id {
            true => Ok(first.clone()),
            false => status_of_member(id, &admin).await,
        },
        page: (listed.get(&id).and_then(|member| member.page.clone()))
            .or_else(|| Some(format!("http://{admin}/ui"))),
    });
    let ensemble = Ensemble::new(join_all(members).await, first.config.clone());
    Ok((first, ensemble))
}

/// Returns the admin address of each member on the assumption that all use `port`.
fn default_addresses(status: &StatusPage, port: u16) -> io::Result<BTreeMap<i64, String>> {
    let config = Membership::parse(&status.config.members.join("\n")).map_err(io::Error::other)?;
    let servers = config.servers.into_iter();
    Ok(servers
        .map(|(sid, spec)| {
            (
                sid.0,
                HostPort {
                    host: spec.host,
                    port,
                }
                .to_string(),
            )
        })
        .collect())
}

/// Returns the members of the overview by id; none if the overview requires a login.
async fn listed_members(admin: &str) -> io::Result<BTreeMap<i64, Listed>> {
    let overview = remote::request(admin, Call::get("/v1/overview"), None, remote::TIMEOUT).await;
    let members = overview
        .map_err(io::Error::other)?
        .get_mut("members")
        .map(Value::take);
    let members: Vec<Listed> = members.map_or(Ok(Vec::new()), serde_json::from_value)?;
    Ok(members
        .into_iter()
        .map(|member| (member.id, member))
        .collect())
}

async fn status_of(admin: &str) -> Result<StatusPage, String> {
    let answer = remote::status(admin).await.map_err(|e| e.to_string())?;
    if let Some(why) = answer.get("error").and_then(Value::as_str) {
        return Err(format!("{admin}: {}", terminal::escaped(why, Shape::Line)));
    }
    serde_json::from_value(answer)
        .map_err(|e| format!("{admin}: not the status of a Quorate server of 0.4.0 or newer: {e}"))
}

async fn status_of_member(id: i64, admin: &str) -> Result<StatusPage, String> {
    let status = status_of(admin).await?;
    match status.server_id {
        found if found == id => Ok(status),
        found => Err(format!(
            "{admin} is the admin port of server {found}; set quorate.site.adminPort.{id} on all servers"
        )),
    }
}
