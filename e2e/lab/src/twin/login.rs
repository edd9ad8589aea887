//! The client side of a DIGEST-MD5 SASL negotiation (RFC 2831).

use md5::{Digest, Md5};

use super::script::Login;

const CNONCE: &str = "c2l4dGVlbiBieXRlcyE=";
const COUNT: &str = "00000001";
const URI: &str = "zookeeper/zk-sasl-md5";

/// The client's response to a DIGEST-MD5 challenge, and the reply expected from the server.
#[derive(Debug)]
pub struct DigestResponse {
    /// The digest response that the client sends.
    pub token: Vec<u8>,
    /// The `rspauth` token that the server must return.
    pub proof: String,
}

/// Computes the response to a DIGEST-MD5 challenge. Returns `None` if the challenge has no nonce.
#[must_use]
pub fn answer(login: &Login, challenge: &[u8]) -> Option<DigestResponse> {
    let challenge = std::str::from_utf8(challenge).ok()?;
    let nonce = value(challenge, "nonce")?;
    let realm = login.realm.as_deref().unwrap_or("zk-sasl-md5");
    let uri = login.uri.as_deref().unwrap_or(URI);
    let user = &login.user;
    let secret = Md5::digest(format!("{user}:{realm}:{}", login.password));
    let mut key = secret.to_vec();
    key.extend_from_slice(format!(":{nonce}:{CNONCE}").as_bytes());
    let key = hex::encode(Md5::digest(key));
    let proof = |method: &str| {
        let target = hex::encode(Md5::digest(format!("{method}:{uri}")));
        hex::encode(Md5::digest(format!(
            "{key}:{nonce}:{COUNT}:{CNONCE}:auth:{target}"
        )))
    };
    let response = proof("AUTHENTICATE");
    let token = format!(
        "charset=utf-8,username=\"{user}\",realm=\"{realm}\",nonce=\"{nonce}\",nc={COUNT},\
         cnonce=\"{CNONCE}\",digest-uri=\"{uri}\",maxbuf=65536,response={response},qop=auth"
    );
    Some(DigestResponse {
        token: token.into_bytes(),
        proof: format!("rspauth={}", proof("")),
    })
}

/// Formats a SASL token with its random part (the nonce or `rspauth`) replaced by its length, so that tokens can be compared.
#[must_use]
pub fn shape(token: &[u8]) -> String {
    let text = token.escape_ascii().to_string();
    for name in ["nonce=\\\"", "rspauth="] {
        if let Some((front, rest)) = text.split_once(name) {
            let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"+/=".contains(c));
            let (word, back) = rest.split_at(end.unwrap_or(rest.len()));
            return format!("{front}{name}<{} characters>{back}", word.len());
        }
    }
    text
}

fn value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("{name}=\""))?;
    rest.split_once('"').map(|(value, _)| value)
}
