//! Test helpers that build keytabs and issue arbitrary tickets in place of a KDC. Other crates enable them with the
//! feature `made-up`.

use std::time::Duration;

use der::asn1::{AnyRef, BitStringRef};
use der::{Encode, Tag};

use crate::crypto::{CONFOUNDER_LEN, Enctype, Key};
use crate::initiator;
use crate::kdc::{Credential, kerberos_time, octets};
use crate::messages::{
    EncTicketPart, Encrypted, EncryptionKey, KerberosString, Name, Ticket, VERSION,
    encode_encrypted, tags, usages,
};
use crate::principal::Principal;

/// A test service with its keytab, and a client's ticket for that service.
#[derive(Debug)]
pub struct KerberosFixture {
    /// The service principal that the ticket is for.
    pub service: Principal,
    /// The contents of a keytab file with the service's key.
    pub keytab: Vec<u8>,
    /// The client's ticket and session key.
    pub ticket: Credential,
}

impl KerberosFixture {
    /// Creates a fixture whose ticket is valid at `now`, the time since the Unix epoch.
    #[must_use]
    pub fn at(now: Duration) -> Self {
        let spec = TicketSpec::new(Enctype::Aes256Sha1, now);
        let service = Principal {
            parts: vec!["zookeeper".to_owned(), "h".to_owned()],
            realm: "R".to_owned(),
        };
        let key = vec![spec.service_key; spec.enctype.key_len()];
        Self {
            keytab: keytab(&[keytab_entry(&service, 3, 18, &key)]),
            service,
            ticket: issue_ticket(&spec),
        }
    }

    /// Returns a valid plaintext authenticator for the fixture's client.
    #[must_use]
    pub fn authenticator(&self, now: Duration) -> Vec<u8> {
        initiator::authenticator(&self.ticket.client, now, 1)
    }

    /// Builds an AP-REQ token around an arbitrary, possibly malformed, plaintext authenticator.
    #[must_use]
    pub fn first_token(&self, authenticator: &[u8]) -> Vec<u8> {
        initiator::request(&self.ticket, authenticator, [2; CONFOUNDER_LEN])
    }
}

/// Decodes a hex string, ignoring whitespace.
#[cfg(test)]
pub(crate) fn hex(text: &str) -> Vec<u8> {
    hex::decode(text.replace(char::is_whitespace, "")).unwrap()
}

const SHORT: &str = "tests write short ones";

fn length_prefixed(text: &[u8]) -> Vec<u8> {
    let len = u16::try_from(text.len()).expect(SHORT);
    [&len.to_be_bytes(), text].concat()
}

/// Encodes a keytab entry without its length prefix.
#[must_use]
pub fn keytab_entry(principal: &Principal, kvno: u32, enctype: u16, key: &[u8]) -> Vec<u8> {
    let count = u16::try_from(principal.parts.len()).expect(SHORT);
    let mut out = count.to_be_bytes().to_vec();
    out.extend(length_prefixed(principal.realm.as_bytes()));
    for part in &principal.parts {
        out.extend(length_prefixed(part.as_bytes()));
    }
    out.extend([0, 0, 0, 1, 0, 0, 0, 0]);
    out.push(kvno.to_be_bytes()[3]);
    out.extend(enctype.to_be_bytes());
    out.extend(length_prefixed(key));
    out.extend(kvno.to_be_bytes());
    out
}

/// Builds a keytab file from entries that [`keytab_entry`] encoded.
#[must_use]
pub fn keytab(entries: &[Vec<u8>]) -> Vec<u8> {
    let mut out = vec![5, 2];
    for entry in entries {
        out.extend(i32::try_from(entry.len()).expect(SHORT).to_be_bytes());
        out.extend(entry);
    }
    out
}

/// The parameters of a ticket to issue in a test.
pub(crate) struct TicketSpec {
    pub(crate) client: Principal,
    pub(crate) enctype: Enctype,
    /// The encryption type number written into the ticket, which may differ from the type actually used.
    pub(crate) claimed_enctype: i32,
    /// The byte that is repeated to form the service's key.
    pub(crate) service_key: u8,
    pub(crate) begins: Duration,
    pub(crate) ends: Duration,
    pub(crate) is_invalid: bool,
}

impl TicketSpec {
    /// Returns the parameters of a ticket for `bob@R` that is valid at `now`.
    pub(crate) fn new(enctype: Enctype, now: Duration) -> Self {
        Self {
            client: "bob@R".parse().expect("a name"),
            enctype,
            claimed_enctype: enctype.number(),
            service_key: 1,
            begins: now - Duration::from_secs(600),
            ends: now + Duration::from_secs(3600),
            is_invalid: false,
        }
    }
}

/// Issues a ticket for `zookeeper/h@R`, as a KDC would.
pub(crate) fn issue_ticket(spec: &TicketSpec) -> Credential {
    let key = |byte| {
        let bytes = vec![byte; spec.enctype.key_len()];
        Key::new(spec.enctype, &bytes).expect("it has the length of one")
    };
    let number = spec.enctype.number();
    let session = key(5);
    let names = |parts: &[&str]| Name {
        kind: 1,
        parts: parts
            .iter()
            .map(|part| KerberosString((*part).to_owned()))
            .collect(),
    };
    let flags = [u8::from(spec.is_invalid), 0, 0, 0];
    let client: Vec<&str> = spec.client.parts.iter().map(String::as_str).collect();
    let part = EncTicketPart {
        flags: BitStringRef::from_bytes(&flags).expect(SHORT),
        key: EncryptionKey {
            enctype: number,
            bytes: octets(session.bytes()),
        },
        realm: KerberosString(spec.client.realm.clone()),
        client: names(&client),
        transited: AnyRef::new(Tag::Sequence, b"").expect(SHORT),
        auth_time: kerberos_time(spec.begins),
        start_time: None,
        end_time: kerberos_time(spec.ends),
        renew_till: None,
        addresses: None,
        authorization: None,
    };
    let tag = tags::ENC_TICKET_PART;
    let cipher = encode_encrypted(&key(spec.service_key), usages::TICKET, tag, &part, [4; 16]);
    let ticket = Ticket {
        version: VERSION,
        realm: KerberosString("R".to_owned()),
        service: names(&["zookeeper", "h"]),
        part: Encrypted {
            enctype: spec.claimed_enctype,
            kvno: Some(3),
            cipher: octets(&cipher),
        },
    };
    Credential {
        client: spec.client.clone(),
        ticket: ticket.to_der().expect(SHORT),
        key: session,
        expires: spec.ends,
    }
}
