//! The GSSAPI acceptor (server side): authenticates a client by a service ticket that only the KDC can have issued.

use std::time::Duration;

use der::{Decode, Tagged};
use zeroize::Zeroizing;

use crate::context::{Context, Side};
use crate::crypto::{CONFOUNDER_LEN, Enctype, Key};
use crate::error::Refused;
use crate::gss::{Kind, framed, opened};
use crate::kdc::octets;
use crate::keytab::Keytab;
use crate::messages::{
    ApRep, ApReq, Authenticator, Checksum, EncApRepPart, EncTicketPart, Encrypted, Ticket, VERSION,
    decoded, encoded, sealed, tags, usages,
};
use crate::principal::Principal;
use crate::replay::Replays;
use crate::{CLOCK_SKEW, TOKEN_LEN_MAX};

/// The checksum type of an authenticator whose checksum field carries the GSSAPI flags (RFC 4121, section 4.1.1).
pub(crate) const GSS_CHECKSUM: i32 = 0x8003;

/// `GSS_C_MUTUAL_FLAG`: the initiator requests mutual authentication.
pub(crate) const WANTS_PROOF: u32 = 2;

/// The SASL negotiation message for "no security layer", with a maximum buffer size of 0 (RFC 4752).
pub(crate) const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Maximum number of keytab keys that are tried when decrypting a ticket.
const KEYS_MAX: usize = 8;

/// The identity, keys and replay cache of a service that accepts Kerberos logins.
#[derive(Debug, Clone, Copy)]
pub struct Service<'a> {
    /// The service principal whose keys decrypt tickets.
    pub principal: &'a Principal,
    /// The keytab that holds the keys of the service principal.
    pub keytab: &'a Keytab,
    /// Recently accepted authenticators, for detecting replay attacks.
    pub replays: &'a Replays,
}

/// The acceptor's result after processing a token from the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The handshake continues: send this token to the client.
    Token(Vec<u8>),
    /// The handshake is complete and the client is authenticated as this principal. No token is sent.
    Proven(Principal),
}

/// The acceptor's state in a handshake whose ticket and authenticator have been verified.
#[derive(Debug)]
pub struct Accepted {
    client: Principal,
    context: Context,
    /// Whether the SASL security layer offer was sent. Authentication completes only with the client's reply to the
    /// offer.
    offered: bool,
}

/// Verifies a client's first token (AP-REQ), and returns the handshake state and the token to send back.
///
/// `now` is the time since the Unix epoch. `random` must be fresh random bytes.
///
/// # Errors
/// Fails if the token is malformed or replayed, or if its ticket or authenticator is not valid.
pub fn accept(
    token: &[u8],
    service: Service,
    now: Duration,
    random: [u8; CONFOUNDER_LEN],
) -> Result<(Accepted, Vec<u8>), Refused> {
    if token.len() > TOKEN_LEN_MAX {
        return Err(Refused::Damaged("the first token, which is too long,"));
    }
    let message = opened(token, Kind::ApReq)?;
    let request: ApReq = decoded(tags::AP_REQ, message, "the request")?;
    let ticket = ticket_of(&request)?;
    let part = open_ticket(&ticket, service)?;
    let part: EncTicketPart = decoded(tags::ENC_TICKET_PART, &part, "the ticket")?;
    let client = part.client.principal(&part.realm)?;
    judge_times(&part, &client, now)?;
    let session_key = part.key.key("the session")?;
    let sealed = &request.authenticator;
    let plain = sealed.open(&session_key, usages::AUTHENTICATOR, "the authenticator")?;
    let shown: Authenticator = decoded(tags::AUTHENTICATOR, &plain, "the authenticator")?;
    if shown.client.principal(&shown.realm)? != client {
        return Err(Refused::NotTheOwner);
    }
    let made_at = shown.made_at();
    if made_at.abs_diff(now) > CLOCK_SKEW {
        let (client, seconds) = (client.to_string(), made_at.abs_diff(now).as_secs());
        return Err(Refused::Skew { client, seconds });
    }
    let flags = flags_of(shown.checksum.as_ref())?;
    let cipher = sealed.cipher.as_bytes();
    let replays = service.replays;
    replays.note(cipher, made_at, now, || client.to_string())?;
    let key = match &shown.subkey {
        Some(subkey) => subkey.key("the session")?,
        None => session_key.clone(),
    };
    let mut accepted = Accepted {
        client,
        context: Context {
            side: Side::Acceptor,
            key,
            by_subkey: false,
            // Reuse the initiator's sequence number as the acceptor's. Some implementations encode it as signed.
            sequence: unsigned(shown.sequence).into(),
        },
        offered: false,
    };
    let answer = if flags & WANTS_PROOF == 0 {
        accepted.offer()
    } else {
        framed(Kind::ApRep, &proof(&shown, &session_key, random))
    };
    Ok((accepted, answer))
}

impl Accepted {
    fn offer(&mut self) -> Vec<u8> {
        self.offered = true;
        self.context.wrap(&NO_LAYER)
    }

    /// Processes a client token that follows the AP-REQ, to negotiate the SASL security layer.
    ///
    /// # Errors
    /// Fails if the token is malformed or wrongly signed, or if the client selects a security layer.
    pub fn step(&mut self, token: &[u8]) -> Result<Answer, Refused> {
        if !self.offered {
            return if token.is_empty() {
                Ok(Answer::Token(self.offer()))
            } else {
                Err(Refused::Damaged("the second token"))
            };
        }
        let chosen = self.context.unwrap(token)?;
        // The client's requested authorization id follows these four bytes. It is ignored in favor of the ticket's
        // principal.
        if chosen.first() != NO_LAYER.first() || chosen.len() < NO_LAYER.len() {
            return Err(Refused::Layer);
        }
        Ok(Answer::Proven(self.client.clone()))
    }
}

/// Reads a 32-bit field as unsigned, because some implementations encode it as signed. An absent field gives 0.
fn unsigned(number: Option<i64>) -> u32 {
    let bytes = number.unwrap_or(0).to_be_bytes();
    bytes.last_chunk().copied().map_or(0, u32::from_be_bytes)
}

fn ticket_of<'a>(request: &ApReq<'a>) -> Result<Ticket<'a>, Refused> {
    let what = "the ticket";
    let tag = request.ticket.tag();
    let is_ticket = tag.is_application() && tag.number() == tags::TICKET;
    let ticket = Ticket::from_der(request.ticket.value()).ok();
    let ticket = ticket.filter(|_| is_ticket && request.version == VERSION);
    ticket.ok_or(Refused::Damaged(what))
}

fn open_ticket(ticket: &Ticket, service: Service) -> Result<Zeroizing<Vec<u8>>, Refused> {
    let sealed = &ticket.part;
    let (what, number) = ("the ticket", sealed.enctype);
    let enctype = Enctype::from_number(number).ok_or(Refused::Enctype { what, number })?;
    let kvno = unsigned(sealed.kvno);
    let keys = service.keytab.keys(service.principal, enctype, kvno);
    let mut opened = keys.iter().take(KEYS_MAX).filter_map(|key| {
        let plain = sealed.open(key, usages::TICKET, what);
        plain.ok()
    });
    opened.next().ok_or_else(|| Refused::NoKey {
        service: named(ticket),
        principal: service.principal.to_string(),
        enctype,
        kvno,
    })
}

/// Returns the service name from the cleartext part of a ticket, for error messages. The name is untrusted input, so it
/// is truncated.
fn named(ticket: &Ticket) -> String {
    let name = ticket.service.principal(&ticket.realm);
    let name = name.map_or_else(|_| "nobody".to_owned(), |name| name.to_string());
    name.chars().take(200).collect()
}

fn judge_times(part: &EncTicketPart, client: &Principal, now: Duration) -> Result<(), Refused> {
    let client = || client.to_string();
    let begins = part.start_time.unwrap_or(part.auth_time);
    if part.is_invalid() || begins.to_unix_duration() > now + CLOCK_SKEW {
        return Err(Refused::NotYet { client: client() });
    }
    let over = now.saturating_sub(part.end_time.to_unix_duration());
    if over > CLOCK_SKEW {
        return Err(Refused::Expired {
            client: client(),
            seconds: over.as_secs(),
        });
    }
    Ok(())
}

/// Extracts the GSSAPI flags from an authenticator's checksum. The 16 bytes of channel bindings before them are
/// ignored.
fn flags_of(checksum: Option<&Checksum>) -> Result<u32, Refused> {
    let bytes = checksum.filter(|checksum| checksum.kind == GSS_CHECKSUM);
    let bytes = bytes.and_then(|checksum| checksum.bytes.as_bytes().strip_prefix(&[16, 0, 0, 0]));
    let flags = bytes.and_then(|bytes| bytes.get(16..)?.first_chunk());
    let flags = flags.ok_or(Refused::Damaged("the checksum of the authenticator"))?;
    Ok(u32::from_le_bytes(*flags))
}

/// Builds the AP-REP for mutual authentication, which proves that the acceptor could decrypt the ticket.
fn proof(shown: &Authenticator, session_key: &Key, random: [u8; CONFOUNDER_LEN]) -> Vec<u8> {
    let part = EncApRepPart {
        time: shown.time,
        micros: shown.micros,
        subkey: None,
        sequence: Some(unsigned(shown.sequence).into()),
    };
    let tag = tags::ENC_AP_REP_PART;
    let cipher = sealed(session_key, usages::AP_REP, tag, &part, random);
    let reply = ApRep {
        version: VERSION,
        kind: tags::number(tags::AP_REP),
        part: Encrypted {
            enctype: session_key.enctype().number(),
            kvno: None,
            cipher: octets(&cipher),
        },
    };
    encoded(tags::AP_REP, &reply)
}

#[cfg(test)]
mod tests;
