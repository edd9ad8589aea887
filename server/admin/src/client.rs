//! The client of the admin port and of the backup agent's port.
//!
//! A [`Call`] describes a request and is independent of the transport: the operator sends it to a pod's address, the
//! plugin over a port-forward, and the command-line tools to a host name (see the module `remote`).

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, InvalidHeaderValue};
use hyper::{Method, Request, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::commands::{
    BOOTSTRAP_PATH, BootstrapRequest, MIGRATION_PATH, MembershipChange, RECONFIG_PATH,
    TRANSFER_PATH, TransferRequest, VoteRequest,
};
use crate::http::{ExchangeError, exchange, send_request};
use crate::session_protection::{PROTECTION_PATH, ProtectionRequest};
use crate::status::STATUS_PATH;
use crate::tenant::{RootClaim, TENANTS_PATH};

/// Maximum size of a response body; a status is below 4 KiB, and a survey has one for each server.
const RESPONSE_LEN_MAX: usize = 1024 * 1024;

/// One HTTP request.
#[derive(Debug, Clone)]
pub struct Call {
    method: Method,
    /// The path with its query.
    pub(crate) target: String,
    pub(crate) body: Bytes,
    authorization: Option<HeaderValue>,
}

impl Call {
    /// A `GET` of `target`, which is a path with an optional query.
    pub fn get(target: impl Into<String>) -> Self {
        Self {
            method: Method::GET,
            target: target.into(),
            body: Bytes::new(),
            authorization: None,
        }
    }

    /// A `POST` without a body.
    pub fn post(target: impl Into<String>) -> Self {
        Self {
            method: Method::POST,
            ..Self::get(target)
        }
    }

    /// A `POST` with a JSON body.
    ///
    /// # Panics
    /// Panics if `body` has no JSON form, which depends only on its type.
    pub fn post_json(path: &str, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("request bodies have a JSON form");
        Self {
            body: body.into(),
            ..Self::post(path)
        }
    }

    fn post_query(path: &str, query: &impl Serialize) -> Self {
        let query = serde_urlencoded::to_string(query).expect("queries have only scalar fields");
        Self::post(format!("{path}?{query}"))
    }

    /// Requests a server's [`StatusPage`](crate::status::StatusPage).
    #[must_use]
    pub fn status() -> Self {
        Self::get(STATUS_PATH)
    }

    /// Asks for the version of the registry of tenants, and the user name for `claim`.
    #[must_use]
    pub fn tenant_registry(claim: &RootClaim) -> Self {
        Self {
            method: Method::GET,
            ..Self::post_query(TENANTS_PATH, claim)
        }
    }

    /// Allows an empty server to vote.
    #[must_use]
    pub fn bootstrap(request: &BootstrapRequest) -> Self {
        Self::post_query(BOOTSTRAP_PATH, request)
    }

    /// Moves a vote between an old and a new server.
    #[must_use]
    pub fn move_vote(request: &VoteRequest) -> Self {
        Self::post_query(MIGRATION_PATH, request)
    }

    /// Changes the members of the ensemble.
    #[must_use]
    pub fn reconfig(change: &MembershipChange<impl Serialize>) -> Self {
        Self::post_json(RECONFIG_PATH, change)
    }

    /// Transfers the leadership.
    #[must_use]
    pub fn transfer(request: TransferRequest) -> Self {
        Self::post_query(TRANSFER_PATH, &request)
    }

    /// Turns the protection of new sessions on or off.
    #[must_use]
    pub fn protect_sessions(enabled: bool) -> Self {
        Self::post_query(PROTECTION_PATH, &ProtectionRequest { enabled })
    }

    /// Sets the `Authorization` header.
    #[must_use]
    pub fn with_authorization(mut self, value: HeaderValue) -> Self {
        self.authorization = Some(value);
        self
    }

    /// Authenticates with a server's admin token, if there is one.
    ///
    /// # Errors
    /// Fails if the token is not a valid header value.
    pub fn with_token(self, token: Option<&str>) -> Result<Self, InvalidHeaderValue> {
        let Some(token) = token else { return Ok(self) };
        let mut value = HeaderValue::try_from(format!("Bearer {token}"))?;
        value.set_sensitive(true);
        Ok(self.with_authorization(value))
    }

    /// Sends the request on a new connection to `address`. `timeout` includes the time to connect.
    ///
    /// # Errors
    /// Fails if no complete response arrives in time. An error status is not a failure.
    pub async fn send_to(
        &self,
        address: SocketAddr,
        timeout: Duration,
    ) -> Result<Reply, ExchangeError> {
        let request = self.request(&address.to_string())?;
        let (status, body) = exchange(address, request, timeout, RESPONSE_LEN_MAX).await?;
        Ok(Reply { status, body })
    }

    /// Sends the request over an open connection. The admin port accepts `localhost` and any IP address as `host`.
    ///
    /// # Errors
    /// Fails if no complete response arrives within `timeout`. An error status is not a failure.
    pub async fn send_over(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        host: &str,
        timeout: Duration,
    ) -> Result<Reply, ExchangeError> {
        let response = send_request(stream, self.request(host)?.map(Full::new), RESPONSE_LEN_MAX);
        let response = tokio::time::timeout(timeout, response).await;
        let (status, body) = response.map_err(|_| ExchangeError::Timeout(timeout))??;
        Ok(Reply { status, body })
    }

    fn request(&self, host: &str) -> Result<Request<Bytes>, ExchangeError> {
        let mut request = Request::builder()
            .method(&self.method)
            .uri(&self.target)
            .header(HOST, host)
            .header(CONTENT_TYPE, "application/json");
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        request
            .body(self.body.clone())
            .map_err(ExchangeError::Request)
    }
}

/// The response to a [`Call`].
#[derive(Debug, Clone)]
pub struct Reply {
    /// The HTTP status.
    pub status: StatusCode,
    /// The complete body.
    pub body: Bytes,
}

impl Reply {
    /// Parses the body, whatever the status.
    ///
    /// # Errors
    /// Fails if the body is not the JSON form of a `T`.
    pub fn json<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        serde_json::from_slice(&self.body)
    }

    /// Returns the body as untrusted text, without surrounding whitespace.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).trim().to_owned()
    }
}
