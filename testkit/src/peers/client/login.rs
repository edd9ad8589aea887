//! Logins and ACLs for the blocking client.

use bytes::Bytes;
use zk_wire::client::Request;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::data::perms;
use zk_wire::digest_md5::{self, NONCE_LEN, Service};
use zk_wire::{Acl, DecodeError, Id, Secret};

use super::{Client, Failure};

/// Returns `CREATOR_ALL_ACL`, which grants everything to the identities of the client that sets it.
fn creator_acl() -> Option<Vec<Acl>> {
    Some(vec![Acl {
        perms: perms::ALL,
        id: Id::new("auth", ""),
    }])
}

impl Client {
    /// Logs in with the scheme `sasl` (DIGEST-MD5) or `digest`.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn log_in(&mut self, scheme: &str, user: &str, password: &str) -> Result<(), Failure> {
        if scheme != "sasl" {
            let (scheme, auth) = (
                Some(scheme.to_owned()),
                Some(format!("{user}:{password}").into()),
            );
            return self.call(&Request::Auth { scheme, auth }).map(drop);
        }
        let challenge = self
            .call(&Request::Sasl {
                token: Bytes::new(),
            })?
            .buffer()?
            .unwrap_or_default();
        let password = Secret(password.to_owned());
        let response = digest_md5::Client::from_challenge(
            Service::CLIENTS,
            user,
            &password,
            &challenge,
            [7; NONCE_LEN],
        );
        let token = response
            .map_err(|error| DecodeError::Invalid(error.to_string()))?
            .token();
        self.call(&Request::Sasl { token }).map(drop)
    }

    /// Creates a persistent znode that only this client's identities may use.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn create_private(&mut self, path: &str) -> Result<(), Failure> {
        let create = CreateRequest {
            path: path.to_owned(),
            data: None,
            acl: creator_acl(),
            flags: 0,
            ttl_ms: NO_TTL,
        };
        self.call(&Request::Create {
            create,
            op: CreateOp::Create,
        })
        .map(drop)
    }

    /// Replaces the ACL of a znode, so that only this client's identities may use it.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn make_private(&mut self, path: &str) -> Result<(), Failure> {
        self.call(&Request::SetAcl {
            path: path.to_owned(),
            acl: creator_acl(),
            version: -1,
        })
        .map(drop)
    }
}
