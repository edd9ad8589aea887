//! The messages between the servers of sites, and their signatures.
//!
//! A message travels as JSON text beside its HMAC-SHA256 under the shared secret. A request contains a nonce, and the
//! signature of the reply also covers that of the request, so a reply cannot be replayed or reflected. A request can be
//! replayed. That repeats an earlier statement of the caller, or a test of its ports.
//!
//! A refusal carries the callee's statement without a signature, so that two sides of a fork notice each other even if
//! their secrets differ. It has nothing that `/v1/status` does not show.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use quorate_admin::status::StatusPage;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use thiserror::Error;

use super::known::RegisteredServer;
use super::statement::ServerState;

/// The route on which servers of sites call each other.
pub const PEER_PATH: &str = "/v1/site/peer";

/// A request to another server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) nonce: String,
    pub(super) from: ServerState,
    pub(super) question: Question,
}

/// The part of a reply that a caller needs in addition to the callee's [`ServerState`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Question {
    /// Nothing else.
    Config,
    /// The status page and the registered servers.
    Status,
    /// The result of connecting to the caller's election port and quorum port.
    PortTest,
}

/// The answer to a [`Call`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reply {
    pub(super) from: ServerState,
    /// `None` unless it was asked for and the callee has loaded its data directory.
    pub(super) status: Option<StatusPage>,
    pub(super) registered: Vec<RegisteredServer>,
    /// The connections to the caller that failed; `None` unless a test was asked for.
    pub(super) unreachable: Option<Vec<String>>,
}

/// The reason why a message is not accepted. The text describes the other server to the one that reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Refusal {
    /// The callee has no `quorate.site.secretFile`.
    #[error(
        "the server belongs to no site, and has no site secret; set quorate.site.secretFile there"
    )]
    NoSite,
    /// The callee cannot read its secret.
    #[error("the server's site secret is missing or empty; give all sites the same secret")]
    NoSecret,
    /// The signature is wrong.
    #[error("the server has a different site secret; give all sites the same secret")]
    OtherSecret,
    /// The message cannot be decoded.
    #[error("the message is not one of a site; run compatible releases in all sites")]
    Malformed,
}

/// The unsigned body of a response that refuses a call. `error` is for people.
#[derive(Debug, Serialize, Deserialize)]
pub struct RefusalBody {
    error: String,
    /// The reason for the refusal.
    pub refusal: Refusal,
    /// `None` if the callee belongs to no site or cannot read the call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) from: Option<Box<ServerState>>,
}

impl Refusal {
    /// Returns the body of the response.
    #[must_use]
    pub fn body(self) -> RefusalBody {
        RefusalBody {
            error: self.to_string(),
            refusal: self,
            from: None,
        }
    }
}

/// A message with its signature.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Signed {
    message: String,
    signature: String,
}

impl Signed {
    /// Signs a request, or the reply to `request`.
    pub(super) fn seal(message: &impl Serialize, secret: &[u8], request: Option<&Self>) -> Self {
        let message = serde_json::to_string(message).expect("messages have only text keys");
        let signature = STANDARD.encode(mac(&message, secret, request).finalize().into_bytes());
        Self { message, signature }
    }

    /// Verifies the signature of a request, or of the reply to `request`, and then decodes the message.
    pub(super) fn open<T: DeserializeOwned>(
        &self,
        secret: &[u8],
        request: Option<&Self>,
    ) -> Result<T, Refusal> {
        let signature = STANDARD
            .decode(&self.signature)
            .map_err(|_| Refusal::Malformed)?;
        let verified = mac(&self.message, secret, request).verify_slice(&signature);
        verified.map_err(|_| Refusal::OtherSecret)?;
        serde_json::from_str(&self.message).map_err(|_| Refusal::Malformed)
    }
}

fn mac(message: &str, secret: &[u8], request: Option<&Signed>) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
    let context = match request {
        None => "quorate site request\n".to_owned(),
        Some(request) => format!("quorate site reply to {}\n", request.signature),
    };
    mac.update(context.as_bytes());
    mac.update(message.as_bytes());
    mac
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::statement::tests::state;

    fn call(nonce: &str, config: &str) -> Call {
        let from = state(config);
        Call {
            nonce: nonce.into(),
            from,
            question: Question::Status,
        }
    }

    #[test]
    fn signed_request_verifies_only_if_unmodified_and_secret_matches() {
        for config in ["", "server.1=a:1:2;3\nversion=100000005"] {
            let mut signed = Signed::seal(&call("n", config), b"secret", None);
            assert_eq!(signed.open(b"secret", None), Ok(call("n", config)));
            assert_eq!(
                signed.open::<Call>(b"other", None),
                Err(Refusal::OtherSecret)
            );
            signed.message = signed.message.replace("version=", "version=1");
            assert_eq!(
                signed.open::<Call>(b"secret", None),
                Err(Refusal::OtherSecret)
            );
        }
    }

    #[test]
    fn signed_reply_verifies_only_against_request_it_answers() {
        let [first, second] = ["a", "b"].map(|nonce| Signed::seal(&call(nonce, ""), b"s", None));
        let reply = Signed::seal(&7, b"s", Some(&first));
        assert_eq!(reply.open(b"s", Some(&first)), Ok(7));
        for request in [Some(&second), None] {
            assert_eq!(reply.open::<u8>(b"s", request), Err(Refusal::OtherSecret));
        }
        assert_eq!(
            first.open::<Call>(b"s", Some(&first)),
            Err(Refusal::OtherSecret)
        );
    }
}
