//! Tests the GSSAPI acceptor: mutual authentication, and the rejection of expired, replayed, forged and corrupted
//! tokens.

use super::*;
use crate::initiator::{authenticator, connect, request};
use crate::kdc::Credential;
use crate::testing::{TicketSpec, issue_ticket, keytab, keytab_entry};

const NOW: Duration = Duration::from_secs(1_800_000_000);

fn name(text: &str) -> Principal {
    text.parse().unwrap()
}

/// A Kerberos service under test, with its keytab and replay cache.
struct Server {
    principal: Principal,
    keytab: Keytab,
    replays: ReplayCache,
}

impl Server {
    fn new(enctype: Enctype) -> Self {
        let principal = name("zookeeper/h@R");
        let number = u16::try_from(enctype.number()).unwrap();
        let entry = keytab_entry(&principal, 3, number, &vec![1; enctype.key_len()]);
        Self {
            keytab: Keytab::read(&keytab(&[entry])).unwrap(),
            principal,
            replays: ReplayCache::default(),
        }
    }

    fn accept(&self, token: &[u8], now: Duration) -> Result<(Accepted, Vec<u8>), KerberosError> {
        let service = Service {
            principal: &self.principal,
            keytab: &self.keytab,
            replays: &self.replays,
        };
        accept(token, service, now, [7; CONFOUNDER_LEN])
    }
}

fn ticket(enctype: Enctype) -> Credential {
    issue_ticket(&TicketSpec::new(enctype, NOW))
}

#[test]
fn mutual_authentication_succeeds_with_every_aes_enctype() {
    for enctype in [17, 18, 19, 20] {
        let enctype = Enctype::from_number(enctype).unwrap();
        let server = Server::new(enctype);
        let (mut client, token) = connect(&ticket(enctype), NOW, [2; 16], [9; 4]);
        let (mut accepted, proof) = server.accept(&token, NOW).unwrap();
        assert!(!client.is_acceptor_authenticated());
        let answer = client.step(&proof).unwrap();
        assert!(client.is_acceptor_authenticated() && answer.is_empty());
        let AcceptStep::Token(layers) = accepted.step(&answer).unwrap() else {
            panic!("nothing was chosen yet");
        };
        let chosen = client.step(&layers).unwrap();
        assert_eq!(
            accepted.step(&chosen),
            Ok(AcceptStep::Authenticated(name("bob@R")))
        );
    }
}

#[track_caller]
fn refused(change: impl FnOnce(&mut TicketSpec), now: Duration, part: &str) {
    let mut wish = TicketSpec::new(Enctype::Aes256Sha1, NOW);
    change(&mut wish);
    let (_, token) = connect(&issue_ticket(&wish), NOW, [2; 16], [9; 4]);
    let server = Server::new(Enctype::Aes256Sha1);
    let why = server.accept(&token, now).unwrap_err().to_string();
    assert!(why.contains(part), "{why}");
}

#[test]
fn expired_premature_skewed_or_undecryptable_tickets_are_rejected() {
    let secs = Duration::from_secs;
    refused(|_| {}, NOW + secs(301), "clock of bob@R differs by 301 s");
    refused(|_| {}, NOW - secs(301), "clock of bob@R differs by 301 s");
    refused(|t| t.ends = NOW - secs(400), NOW, "bob@R expired 400 s ago");
    refused(
        |t| t.begins = NOW + secs(400),
        NOW,
        "bob@R is not valid yet",
    );
    refused(|t| t.is_invalid = true, NOW, "bob@R is not valid yet");
    refused(
        |t| t.service_key = 2,
        NOW,
        "no matching key of zookeeper/h@R",
    );
    refused(
        |t| t.claimed_enctype = 23,
        NOW,
        "encrypted with rc4-hmac, which is not supported",
    );
}

#[test]
fn replayed_authenticator_is_rejected() {
    let server = Server::new(Enctype::Aes256Sha1);
    let (_, token) = connect(&ticket(Enctype::Aes256Sha1), NOW, [2; 16], [9; 4]);
    server.accept(&token, NOW).unwrap();
    let again = server.accept(&token, NOW).unwrap_err();
    assert_eq!(again, KerberosError::Replayed("bob@R".to_owned()));
}

#[test]
fn authenticator_with_other_name_or_realm_than_ticket_is_rejected() {
    let server = Server::new(Enctype::Aes256Sha1);
    for liar in ["super@R", "bob@OTHER"] {
        let shown = authenticator(&name(liar), NOW, 1);
        let token = request(&ticket(Enctype::Aes256Sha1), &shown, [2; 16]);
        let why = server.accept(&token, NOW).unwrap_err();
        assert_eq!(why, KerberosError::ClientMismatch, "{liar}");
    }
}

/// Flips each bit of a login token, and truncates the token at each length.
#[test]
fn corrupt_tokens_never_authenticate_another_client() {
    let server = Server::new(Enctype::Aes256Sha1);
    let (mut client, token) = connect(&ticket(Enctype::Aes256Sha1), NOW, [2; 16], [9; 4]);
    for at in 0..token.len() {
        assert!(server.accept(&token[..at], NOW).is_err(), "{at}");
        for bit in 0..8 {
            let mut damaged = token.clone();
            damaged[at] ^= 1 << bit;
            // Some bits are not checked, such as the ticket's service name and the options, so the login may still succeed.
            if let Ok((accepted, _)) = server.accept(&damaged, NOW) {
                assert_eq!(accepted.client, name("bob@R"), "{at} {bit}");
            }
        }
    }
    let server = Server::new(Enctype::Aes256Sha1);
    let (mut accepted, proof) = server.accept(&token, NOW).unwrap();
    for at in 0..proof.len() {
        let mut damaged = proof.clone();
        damaged[at] ^= 1;
        let answer = client.step(&damaged);
        assert!(
            answer.is_err() || client.is_acceptor_authenticated(),
            "{at}"
        );
    }
    assert!(
        accepted.step(&token).is_err(),
        "something where nothing is due"
    );
    accepted.step(b"").unwrap();
    assert!(accepted.step(b"").is_err(), "nothing where a choice is due");
    assert!(server.accept(&vec![0x60; TOKEN_LEN_MAX + 1], NOW).is_err());
}

/// A client with a valid ticket has the session key, and so can send an arbitrary authenticator.
#[test]
fn corrupt_authenticator_never_authenticates_another_client() {
    let server = Server::new(Enctype::Aes256Sha1);
    let good = authenticator(&name("bob@R"), NOW, 1);
    let accept = |shown: &[u8]| {
        let token = request(&ticket(Enctype::Aes256Sha1), shown, [2; 16]);
        server
            .accept(&token, NOW)
            .map(|(accepted, _)| accepted.client)
    };
    assert_eq!(accept(&good), Ok(name("bob@R")));
    for at in 0..good.len() {
        assert!(accept(&good[..at]).is_err(), "{at}");
        for byte in [0, 0x7f, 0x80, 0xff, good[at] ^ 1] {
            let mut damaged = good.clone();
            damaged[at] = byte;
            let found = accept(&damaged);
            assert!(found.is_err() || found == Ok(name("bob@R")), "{at} {byte}");
        }
    }
}
