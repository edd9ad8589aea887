//! The options and the request of the commands that need the rights of an administrator.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_admin::client::Call;
use quorate_admin::{remote, token};
use quorate_zkcli::terminal::{self, Shape};
use serde::de::DeserializeOwned;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct LocalAdmin {
    /// URL of the admin port of a server on this machine
    #[arg(long, env = "QUORATE_ADMIN", default_value = "http://127.0.0.1:8080")]
    pub(crate) admin: String,
    /// Data directory of the server, for its admin token; needed on macOS, and if the server does not trust loopback
    #[arg(long)]
    data_dir: Option<PathBuf>,
}

impl LocalAdmin {
    /// Returns the server's answer, or fails with its refusal.
    pub(crate) fn request<T: DeserializeOwned>(&self, call: Call) -> io::Result<T> {
        let answer = self.send(call)?;
        match answer.get("error").and_then(Value::as_str) {
            Some(why) => Err(io::Error::other(
                terminal::escaped(why, Shape::Line).into_owned(),
            )),
            None => Ok(serde_json::from_value(answer)?),
        }
    }

    /// Returns the server's answer, which has the field `error` if the server refuses.
    pub(crate) fn send(&self, call: Call) -> io::Result<Value> {
        let token = self
            .data_dir
            .as_deref()
            .map_or(Ok(None), token::read_if_present)?;
        remote::block_on(remote::request(
            &self.admin,
            call,
            token.as_deref(),
            TIMEOUT,
        ))
        .map_err(io::Error::other)
    }
}
