//! DIGEST-MD5 (RFC 2831) as ZooKeeper uses it: one realm, no security layer, no subsequent authentication. Mirrors
//! Java's `com.sun.security.sasl.digest`.
//!
//! The server side authenticates ZooKeeper clients. Authentication between servers uses both sides.
//!
//! ```text
//! client                         server
//!   (anything) ------------------->
//!          <----------------- challenge: realm, nonce
//!   name, response --------------->
//!          <----------------- rspauth: the server knows the password too
//! ```

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use md5::{Digest, Md5};

use crate::Secret;

/// Number of random bytes in a DIGEST-MD5 nonce.
pub const NONCE_LEN: usize = 30;

/// The realm and digest URI for one kind of connection. Client and quorum connections use different values, so that a
/// response cannot be relayed from one kind to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Service {
    realm: &'static str,
    /// The `digest-uri` directive, which binds a response to this service.
    digest_uri: &'static str,
}

impl Service {
    /// The service for connections from ZooKeeper clients.
    pub const CLIENTS: Self = Self {
        realm: "zk-sasl-md5",
        digest_uri: "zookeeper/zk-sasl-md5",
    };
    /// The service for connections between servers.
    pub const QUORUM: Self = Self {
        realm: "zk-quorum-sasl-md5",
        digest_uri: "zookeeper-quorum/zk-quorum-sasl-md5",
    };
}

/// Maximum size of a response or challenge, in bytes.
const RESPONSE_MAX: usize = 4096;

/// The reason why a DIGEST-MD5 exchange failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("SASL: {0}")]
pub struct SaslError(&'static str);

/// The result of a successful step on the server side of a DIGEST-MD5 exchange.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The exchange continues: send this challenge to the client.
    Challenge(Bytes),
    /// The client has authenticated.
    Authenticated {
        /// The authenticated user name.
        user: String,
        /// The `rspauth` token for the client, which proves that the server knows the password too.
        final_token: Bytes,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Fresh,
    Challenged,
    /// The exchange has succeeded or failed. A connection gets no second attempt.
    Over,
}

/// The server side of one DIGEST-MD5 exchange.
#[derive(Debug)]
pub struct DigestMd5 {
    service: Service,
    nonce: String,
    state: State,
}

impl DigestMd5 {
    /// Creates an exchange. `random` becomes the nonce, and must never be reused.
    #[must_use]
    pub fn new(service: Service, random: [u8; NONCE_LEN]) -> Self {
        Self {
            service,
            nonce: STANDARD.encode(random),
            state: State::Fresh,
        }
    }

    /// Processes the client's next token.
    ///
    /// # Errors
    /// Fails if the response is malformed or wrong, or if the exchange has already ended. A failure is final.
    pub fn step(
        &mut self,
        token: &[u8],
        users: &BTreeMap<String, Secret>,
    ) -> Result<Step, SaslError> {
        self.step_with_verifiers(token, Some(users), |_| None)
    }

    /// Like [`DigestMd5::step`], but a user for whom `verifiers` returns a list must match one of its entries instead
    /// of a password in `users`. [`client_verifier`] computes the entries.
    ///
    /// # Errors
    /// As [`DigestMd5::step`].
    pub fn step_with_verifiers(
        &mut self,
        token: &[u8],
        users: Option<&BTreeMap<String, Secret>>,
        verifiers: impl Fn(&str) -> Option<Vec<String>>,
    ) -> Result<Step, SaslError> {
        let realm = self.service.realm;
        let secrets = |user: &str| match verifiers(user) {
            Some(list) => list.iter().flat_map(|text| STANDARD.decode(text)).collect(),
            None => {
                let password = users.and_then(|users| users.get(user));
                Vec::from_iter(password.map(|password| user_secret(user, realm, &password.0)))
            }
        };
        match std::mem::replace(&mut self.state, State::Over) {
            State::Fresh => {
                self.state = State::Challenged;
                let challenge = format!(
                    "realm=\"{}\",nonce=\"{}\",charset=utf-8,algorithm=md5-sess",
                    self.service.realm, self.nonce
                );
                Ok(Step::Challenge(challenge.into()))
            }
            State::Challenged => verify(self.service, &self.nonce, token, secrets),
            State::Over => Err(SaslError("the login has already ended")),
        }
    }
}

/// The inputs to the response hash other than the user's secret.
struct DigestParams<'a> {
    nonce: &'a str,
    cnonce: &'a [u8],
    authzid: Option<&'a [u8]>,
    digest_uri: &'a str,
}

fn verify(
    service: Service,
    nonce: &str,
    token: &[u8],
    secrets: impl Fn(&str) -> Vec<Vec<u8>>,
) -> Result<Step, SaslError> {
    if token.len() > RESPONSE_MAX {
        return Err(SaslError("the response is too long"));
    }
    let directives = parse(token)?;
    let get = |name: &str| directives.get(name).map(Vec::as_slice);
    let require = |name: &str, value: &[u8], otherwise: &'static str| {
        if get(name) == Some(value) {
            Ok(())
        } else {
            Err(SaslError(otherwise))
        }
    };
    if get("charset").is_some() {
        require("charset", b"utf-8", "the charset is not utf-8")?;
    }
    let name = get("username").ok_or(SaslError("the username is missing"))?;
    require("realm", service.realm.as_bytes(), "the realm is wrong")?;
    require("nonce", nonce.as_bytes(), "the nonce is wrong")?;
    let cnonce = get("cnonce").ok_or(SaslError("the cnonce is missing"))?;
    if get("nc").is_some_and(|nc| !is_hex_one(nc)) {
        return Err(SaslError("the nonce was used before"));
    }
    if get("qop").is_some() {
        require(
            "qop",
            b"auth",
            "it asks for a protection layer, which is not supported",
        )?;
    }
    let uri = service.digest_uri;
    require("digest-uri", uri.as_bytes(), "the service is wrong")?;
    let response = get("response").ok_or(SaslError("the response is missing"))?;
    let user = String::from_utf8_lossy(name).into_owned();
    let secrets = secrets(&user);
    if secrets.is_empty() {
        return Err(SaslError("unknown user"));
    }
    let claim = DigestParams {
        nonce,
        cnonce,
        authzid: get("authzid"),
        digest_uri: uri,
    };
    let is_proven = |secret: &&Vec<u8>| {
        constant_time_eq(claim.response(secret, "AUTHENTICATE").as_bytes(), response)
    };
    let secret = secrets.iter().find(is_proven);
    let secret = secret.ok_or(SaslError("wrong response"))?;
    let answer = format!("rspauth={}", claim.response(secret, ""));
    Ok(Step::Authenticated {
        user,
        final_token: answer.into(),
    })
}

/// The client side of one DIGEST-MD5 exchange.
#[derive(Debug)]
pub struct Client {
    expected: String,
    token: Bytes,
}

impl Client {
    /// Computes the response to a server's challenge. `random` becomes the client nonce, and must never be reused.
    ///
    /// # Errors
    /// Fails if the challenge is malformed or too long, or if the user name or nonce contains a quote or backslash.
    pub fn from_challenge(
        service: Service,
        user: &str,
        password: &Secret,
        challenge: &[u8],
        random: [u8; NONCE_LEN],
    ) -> Result<Self, SaslError> {
        if challenge.len() > RESPONSE_MAX {
            return Err(SaslError("the challenge is too long"));
        }
        let offered = parse(challenge)?;
        let nonce = offered
            .get("nonce")
            .ok_or(SaslError("the nonce is missing"))?;
        let nonce = std::str::from_utf8(nonce).map_err(|_| SaslError("the nonce is not text"))?;
        if nonce.contains(['"', '\\']) || user.contains(['"', '\\']) {
            return Err(SaslError("there is a quote in a name or nonce"));
        }
        let cnonce = STANDARD.encode(random);
        let claim = DigestParams {
            nonce,
            cnonce: cnonce.as_bytes(),
            authzid: None,
            digest_uri: service.digest_uri,
        };
        let secret = user_secret(user, service.realm, &password.0);
        let response = claim.response(&secret, "AUTHENTICATE");
        let Service { realm, digest_uri } = service;
        let token = format!(
            "charset=utf-8,username=\"{user}\",realm=\"{realm}\",nonce=\"{nonce}\",nc=00000001,\
             cnonce=\"{cnonce}\",digest-uri=\"{digest_uri}\",maxbuf=65536,response={response},qop=auth"
        );
        Ok(Self {
            expected: claim.response(&secret, ""),
            token: token.into(),
        })
    }

    /// Returns the response token to send to the server.
    #[must_use]
    pub fn token(&self) -> Bytes {
        self.token.clone()
    }

    /// Verifies that the server's final token proves that the server knows the password too.
    ///
    /// # Errors
    /// Fails if the token is malformed, or its `rspauth` is missing or wrong.
    pub fn verify_server(&self, final_token: &[u8]) -> Result<(), SaslError> {
        let said = parse(final_token)?;
        let proof = said
            .get("rspauth")
            .ok_or(SaslError("the server did not prove its identity"))?;
        if constant_time_eq(self.expected.as_bytes(), proof) {
            Ok(())
        } else {
            Err(SaslError("the server does not know the password"))
        }
    }
}

impl DigestParams<'_> {
    /// Computes the response value of RFC 2831. `method` is `AUTHENTICATE` for the client's response, and empty for the
    /// server's `rspauth`.
    fn response(&self, secret: &[u8], method: &str) -> String {
        let mut a1 = Md5::new();
        a1.update(secret);
        for part in [self.nonce.as_bytes(), self.cnonce]
            .into_iter()
            .chain(self.authzid)
        {
            a1.update(b":");
            a1.update(part);
        }
        let ha1 = hex::encode(a1.finalize());
        let ha2 = hex::encode(Md5::digest(format!("{method}:{}", self.digest_uri)));
        let mut all = Md5::new();
        for part in [
            ha1.as_bytes(),
            self.nonce.as_bytes(),
            b"00000001",
            self.cnonce,
            b"auth",
        ] {
            all.update(part);
            all.update(b":");
        }
        all.update(ha2.as_bytes());
        hex::encode(all.finalize())
    }
}

/// Returns the hash with which a server verifies a client's login, in base64. It suffices to log in, so it is a secret.
#[must_use]
pub fn client_verifier(user: &str, password: &str) -> String {
    STANDARD.encode(user_secret(user, Service::CLIENTS.realm, password))
}

/// Returns the MD5 of `user:realm:password`. Each part is encoded as ISO 8859-1 if possible, otherwise as UTF-8.
fn user_secret(user: &str, realm: &str, password: &str) -> Vec<u8> {
    let latin = |text: &str| {
        let chars = text.chars().map(|c| u8::try_from(u32::from(c)));
        let bytes: Result<Vec<u8>, _> = chars.collect();
        bytes.unwrap_or_else(|_| text.as_bytes().to_vec())
    };
    let all = [latin(user), latin(realm), latin(password)].join(&b':');
    Md5::digest(all).to_vec()
}

fn is_hex_one(text: &[u8]) -> bool {
    let text = std::str::from_utf8(text).unwrap_or_default();
    i32::from_str_radix(text, 16) == Ok(1)
}

/// Compares in constant time, so that timing does not reveal the position of a difference.
fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |diff, (x, y)| diff | (x ^ y)) == 0
}

/// Parses `name=value` and `name="value"` directives, separated by commas or white space. Names are converted to
/// lowercase.
fn parse(token: &[u8]) -> Result<BTreeMap<String, Vec<u8>>, SaslError> {
    let malformed = SaslError("the response is malformed");
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
    let mut out = BTreeMap::new();
    let mut bytes = token.iter().copied().peekable();
    loop {
        while bytes.next_if(|b| *b == b',' || is_space(b)).is_some() {}
        if bytes.peek().is_none() {
            return Ok(out);
        }
        let mut name = String::new();
        while let Some(byte) = bytes.next_if(|b| *b != b'=' && *b != b',') {
            name.push(char::from(byte.to_ascii_lowercase()));
        }
        if bytes.next() != Some(b'=') {
            return Err(malformed);
        }
        while bytes.next_if(is_space).is_some() {}
        let mut value = Vec::new();
        if bytes.next_if_eq(&b'"').is_some() {
            loop {
                match bytes.next().ok_or(malformed)? {
                    b'"' => break,
                    b'\\' => value.push(bytes.next().ok_or(malformed)?),
                    byte => value.push(byte),
                }
            }
        } else {
            while let Some(byte) = bytes.next_if(|b| *b != b',' && !is_space(b)) {
                value.push(byte);
            }
        }
        if out.insert(name.trim().to_owned(), value).is_some() {
            return Err(SaslError("a directive occurs twice"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REALM: &str = Service::CLIENTS.realm;
    const DIGEST_URI: &str = Service::CLIENTS.digest_uri;

    #[test]
    fn quorum_client_and_server_authenticate_each_other() {
        let mut server = DigestMd5::new(Service::QUORUM, [1; NONCE_LEN]);
        let Ok(Step::Challenge(challenge)) = server.step(b"", &users()) else {
            panic!("no challenge");
        };
        let secret = |word: &str| Secret(word.to_owned());
        let answer = |password: &str| {
            let password = secret(password);
            Client::from_challenge(
                Service::QUORUM,
                "bob",
                &password,
                &challenge,
                [2; NONCE_LEN],
            )
            .unwrap()
        };
        let client = answer("bobsecret");
        let Ok(Step::Authenticated {
            user,
            final_token: last,
        }) = server.step(&client.token(), &users())
        else {
            panic!("not proven");
        };
        assert_eq!(user, "bob");
        assert!(client.verify_server(&last).is_ok());
        assert!(answer("other").verify_server(&last).is_err());
        let mut other = DigestMd5::new(Service::CLIENTS, [1; NONCE_LEN]);
        assert!(other.step(b"", &users()).is_ok());
        assert!(other.step(&client.token(), &users()).is_err());
    }

    fn users() -> BTreeMap<String, Secret> {
        let users = [("bob", "bobsecret"), ("super", "adminsecret")];
        users
            .map(|(n, p)| (n.to_owned(), Secret(p.to_owned())))
            .into()
    }

    /// Checks the response and `rspauth` against the example in RFC 2831, section 4.
    #[test]
    fn response_and_rspauth_match_rfc_2831_example() {
        let claim = DigestParams {
            nonce: "OA6MG9tEQGm2hh",
            cnonce: b"OA6MHXh6VqTrRk",
            authzid: None,
            digest_uri: "imap/elwood.innosoft.com",
        };
        let secret = user_secret("chris", "elwood.innosoft.com", "secret");
        let response = claim.response(&secret, "AUTHENTICATE");
        assert_eq!(response, "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(
            claim.response(&secret, ""),
            "ea40f60335c427b5527b84dbabcdfffd"
        );
    }

    /// Builds the response of the user bob to `challenge`, with the directives in `changed` overridden.
    fn answer(challenge: &[u8], password: &str, changed: &[(&str, &str)]) -> Vec<u8> {
        let offered = parse(challenge).unwrap();
        let nonce = String::from_utf8(offered["nonce"].clone()).unwrap();
        assert_eq!(nonce.len(), 40);
        let mut directives = BTreeMap::from([
            ("username", "\"bob\"".to_owned()),
            ("realm", format!("\"{REALM}\"")),
            ("nonce", format!("\"{nonce}\"")),
            ("nc", "00000001".to_owned()),
            ("cnonce", "\"abc\"".to_owned()),
            ("digest-uri", format!("\"{DIGEST_URI}\"")),
            ("maxbuf", "65536".to_owned()),
            ("qop", "auth".to_owned()),
            ("charset", "utf-8".to_owned()),
        ]);
        let wanted = changed.iter().find(|(name, _)| *name == "authzid");
        let claim = DigestParams {
            nonce: &nonce,
            cnonce: b"abc",
            authzid: wanted.map(|(_, value)| value.as_bytes()),
            digest_uri: DIGEST_URI,
        };
        let secret = user_secret("bob", REALM, password);
        directives.insert("response", claim.response(&secret, "AUTHENTICATE"));
        for (name, value) in changed {
            directives.insert(name, (*value).to_owned());
        }
        let pairs = directives
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        pairs.collect::<Vec<_>>().join(", ").into_bytes()
    }

    fn challenged() -> (DigestMd5, Bytes) {
        let mut exchange = DigestMd5::new(Service::CLIENTS, [7; NONCE_LEN]);
        let Ok(Step::Challenge(challenge)) = exchange.step(b"", &users()) else {
            panic!("no challenge");
        };
        (exchange, challenge)
    }

    #[test]
    fn authzid_does_not_change_authenticated_user() {
        let (mut exchange, challenge) = challenged();
        let token = answer(&challenge, "bobsecret", &[("authzid", "super")]);
        let step = exchange.step(&token, &users());
        assert!(matches!(step, Ok(Step::Authenticated { user, .. }) if user == "bob"));
    }

    #[test]
    fn correct_password_authenticates_and_replay_is_rejected() {
        let (mut exchange, challenge) = challenged();
        assert!(challenge.starts_with(b"realm=\"zk-sasl-md5\",nonce=\"BwcH"));
        let token = answer(&challenge, "bobsecret", &[]);
        let Ok(Step::Authenticated {
            user,
            final_token: answer,
        }) = exchange.step(&token, &users())
        else {
            panic!("not proven");
        };
        assert_eq!(user, "bob");
        assert!(answer.starts_with(b"rspauth=") && answer.len() == 8 + 32);
        assert!(exchange.step(&token, &users()).is_err());
    }

    #[test]
    fn wrong_password_or_altered_directive_fails_and_allows_no_retry() {
        for (password, changed) in [
            ("wrong", [].as_slice()),
            ("bobsecret", &[("realm", "\"\"")]),
            ("bobsecret", &[("nonce", "\"other\"")]),
            ("bobsecret", &[("nc", "00000002")]),
            ("bobsecret", &[("digest-uri", "\"zookeeper/other\"")]),
            ("bobsecret", &[("qop", "auth-conf")]),
            ("bobsecret", &[("username", "\"eve\"")]),
            ("bobsecret", &[("response", "00")]),
            ("bobsecret", &[("charset", "\"latin-1")]),
        ] {
            let (mut exchange, challenge) = challenged();
            let token = answer(&challenge, password, changed);
            assert!(exchange.step(&token, &users()).is_err(), "{changed:?}");
            let good = answer(&challenge, "bobsecret", &[]);
            assert!(exchange.step(&good, &users()).is_err(), "one attempt only");
        }
        for token in ["", "x", "=", "a=b,a=b", "username=\"bo\\"] {
            let (mut exchange, _) = challenged();
            assert!(
                exchange.step(token.as_bytes(), &users()).is_err(),
                "{token}"
            );
        }
    }

    #[test]
    fn response_with_two_swapped_digits_is_rejected() {
        let (mut exchange, challenge) = challenged();
        let token = answer(&challenge, "bobsecret", &[]);
        let mut swapped = String::from_utf8(token).unwrap();
        let response = swapped.find("response=").unwrap() + "response=".len();
        let letters: Vec<char> = swapped[response..].chars().take(32).collect();
        let at = letters.windows(2).position(|two| two[0] != two[1]).unwrap();
        let other = format!("{}{}", letters[at + 1], letters[at]);
        swapped.replace_range(response + at..response + at + 2, &other);
        assert!(exchange.step(swapped.as_bytes(), &users()).is_err());
    }

    #[test]
    fn challenge_and_response_are_limited_to_4096_bytes() {
        let padded = |text: &[u8], len: usize| [text, &vec![b' '; len - text.len()]].concat();
        for (len, fits) in [(4095, true), (4096, true), (4097, false)] {
            let (mut exchange, challenge) = challenged();
            let token = padded(&answer(&challenge, "bobsecret", &[]), len);
            assert_eq!(exchange.step(&token, &users()).is_ok(), fits, "{len}");
            let challenge = padded(&challenge, len);
            assert_eq!(client("bob", &challenge).is_ok(), fits, "{len}");
        }
    }

    fn client(user: &str, challenge: &[u8]) -> Result<Client, SaslError> {
        let password = Secret("bobsecret".to_owned());
        Client::from_challenge(Service::CLIENTS, user, &password, challenge, [2; NONCE_LEN])
    }

    /// A quote in the user name or nonce would end the quoted value, and inject the rest as directives.
    #[test]
    fn client_rejects_user_name_or_nonce_containing_quote() {
        for (user, nonce, fits) in [
            ("bob", "abc", true),
            ("bo\"b", "abc", false),
            ("bob", "a\\\"bc", false),
        ] {
            let challenge = format!("realm=\"x\",nonce=\"{nonce}\"");
            let answered = client(user, challenge.as_bytes());
            assert_eq!(answered.is_ok(), fits, "{user} {nonce}");
        }
    }

    #[test]
    fn a_backslash_escapes_the_next_byte_of_a_quoted_value() {
        let fields = parse(br#"a="x\"y\\",b=z"#).unwrap();
        assert_eq!(fields["a"], br#"x"y\"#);
        assert_eq!(fields["b"], b"z");
    }
}
