//! Fuzz targets for Kerberos: the acceptor and initiator sides of a login, and keytab files.

use std::time::Duration;

use bytes::Bytes;
use zk_kerberos::testing::KerberosFixture;
use zk_kerberos::{
    AcceptStep, Accepted, BadKeytab, CONFOUNDER_LEN, KerberosError, Keytab, ReplayCache, Service,
    TicketRequest, accept, connect,
};

use super::{joined, pieces};
use crate::Target;

/// The fixed current time, against which ticket lifetimes are checked.
const NOW: Duration = Duration::from_secs(1_800_000_000);

/// Maximum number of a keytab's principals that the target looks up.
const PRINCIPALS_MAX: usize = 10;

/// Fuzzes the keytab parser.
pub(crate) const KEYTAB: Target = Target {
    name: "keytab",
    run: keytab,
    seeds: || vec![KerberosFixture::at(NOW).keytab],
};

/// Fuzzes the acceptor with a client's tokens. The first token is tried both raw and as the plaintext authenticator of
/// a valid ticket, because random input never passes decryption.
pub(crate) const LOGIN: Target = Target {
    name: "kerberos-login",
    run: login,
    seeds: login_seeds,
};

/// Fuzzes the replies that a server receives when it logs in: first from the KDC, then from the other server.
pub(crate) const ANSWERS: Target = Target {
    name: "kerberos-answers",
    run: answers,
    seeds: answers_seeds,
};

fn keytab(data: &[u8]) {
    let Ok(keytab) = Keytab::read(data) else {
        return;
    };
    for principal in keytab.principals().take(PRINCIPALS_MAX) {
        let found = keytab.check(principal);
        let is_there = !matches!(found, Err(BadKeytab::PrincipalNotFound { .. }));
        assert!(is_there, "{principal} is in the file");
    }
}

/// Accepts a client's first GSSAPI token as the fixture's service.
fn accept_first_token(
    fixture: &KerberosFixture,
    token: &[u8],
) -> Result<(Accepted, Vec<u8>), KerberosError> {
    let keytab = Keytab::read(&fixture.keytab).expect("a keytab of our own is read");
    let service = Service {
        principal: &fixture.service,
        keytab: &keytab,
        replays: &ReplayCache::default(),
    };
    accept(token, service, NOW, [7; CONFOUNDER_LEN])
}

fn login(data: &[u8]) {
    let fixture = KerberosFixture::at(NOW);
    let tokens = pieces(data);
    let Some((first, further)) = tokens.split_first() else {
        return;
    };
    for first in [first.to_vec(), fixture.first_token(first)] {
        let Ok((mut login, answer)) = accept_first_token(&fixture, &first) else {
            continue;
        };
        assert!(!answer.is_empty(), "there is always something to say");
        for token in further {
            if !matches!(login.step(token), Ok(AcceptStep::Token(_))) {
                break;
            }
        }
    }
}

fn login_seeds() -> Vec<Vec<u8>> {
    let fixture = KerberosFixture::at(NOW);
    let authenticator = fixture.authenticator(NOW);
    let whole = fixture.first_token(&authenticator);
    let with_more = |first: Vec<u8>| joined(&[first.into(), Bytes::new(), whole.clone().into()]);
    vec![with_more(authenticator), with_more(whole.clone())]
}

fn answers(data: &[u8]) {
    let fixture = KerberosFixture::at(NOW);
    let answers = pieces(data);
    let Some((of_kdc, of_server)) = answers.split_first() else {
        return;
    };
    if let Err(why) =
        with_ticket_request(&fixture, |question| question.parse_reply(of_kdc).map(drop))
    {
        assert!(!why.to_string().is_empty(), "a refusal says why");
    }
    let (mut login, _) = connect(&fixture.ticket, NOW, [2; CONFOUNDER_LEN], [9; 4]);
    for answer in of_server {
        if login.step(answer).is_err() {
            break;
        }
    }
}

/// Builds a ticket request to the KDC, and passes it to `act`.
fn with_ticket_request<T>(fixture: &KerberosFixture, act: impl FnOnce(&TicketRequest) -> T) -> T {
    let keytab = Keytab::read(&fixture.keytab).expect("a keytab of our own is read");
    let own = &fixture.service;
    let question = TicketRequest::new(own, own, &keytab, NOW, [1; CONFOUNDER_LEN], [2; 4]);
    act(&question.expect("the keytab has the key"))
}

fn answers_seeds() -> Vec<Vec<u8>> {
    let fixture = KerberosFixture::at(NOW);
    let (mut login, token) = connect(&fixture.ticket, NOW, [2; CONFOUNDER_LEN], [9; 4]);
    let (mut accepted, proof) =
        accept_first_token(&fixture, &token).expect("a good ticket is taken");
    let mut answers = vec![
        with_ticket_request(&fixture, |question| question.message.clone()),
        proof,
    ];
    let next = answers.last().map(|proof| login.step(proof));
    if let Some(Ok(next)) = next
        && let Ok(AcceptStep::Token(layers)) = accepted.step(&next)
    {
        answers.push(layers);
    }
    assert_eq!(answers.len(), 3, "both sides have had their say");
    let answers: Vec<Bytes> = answers.into_iter().map(Bytes::from).collect();
    vec![joined(&answers)]
}
