//! The side that is connected to: proves who connects by a ticket that only the KDC can have made.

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

/// The kind of checksum that holds what GSSAPI is asked for (RFC 4121, section 4.1.1).
pub(crate) const GSS_CHECKSUM: i32 = 0x8003;

/// The other side wants proof, too.
pub(crate) const WANTS_PROOF: u32 = 2;

/// No protection layer, and so no room for messages under one.
pub(crate) const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Keys that are tried on a ticket at most.
const KEYS_MAX: usize = 8;

/// Who accepts, and with what.
#[derive(Debug, Clone, Copy)]
pub struct Service<'a> {
    /// Whose keys open tickets.
    pub principal: &'a Principal,
    /// Where they are.
    pub keytab: &'a Keytab,
    /// Logins that were there.
    pub replays: &'a Replays,
}

/// What the other side gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The exchange goes on with this.
    Token(Vec<u8>),
    /// It is complete; there is nothing to say.
    Proven(Principal),
}

/// A login whose ticket is good.
#[derive(Debug)]
pub struct Accepted {
    client: Principal,
    context: Context,
    /// Whether the protection layers were named; without that no name is proven.
    offered: bool,
}

/// Takes the first token, at a time since 1970; the random bytes must never have been used before.
///
/// # Errors
/// The other side has not proven a name.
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
            // The other side's number is as good as one of our own. Some write it with a sign.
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

    /// Takes a further token.
    ///
    /// # Errors
    /// The other side has not proven a name.
    pub fn step(&mut self, token: &[u8]) -> Result<Answer, Refused> {
        if !self.offered {
            return if token.is_empty() {
                Ok(Answer::Token(self.offer()))
            } else {
                Err(Refused::Damaged("the second token"))
            };
        }
        let chosen = self.context.unwrap(token)?;
        // Behind it stands the name that the other side would like to have; it gets its own.
        if chosen.first() != NO_LAYER.first() || chosen.len() < NO_LAYER.len() {
            return Err(Refused::Layer);
        }
        Ok(Answer::Proven(self.client.clone()))
    }
}

/// A number of 32 bits, which some write with a sign; 0 where there is none.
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

/// Whom a ticket is for, as it says before it is opened: anybody's text.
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

/// What GSSAPI is asked for: behind 16 bytes that bind the login to a channel, which nobody does here.
fn flags_of(checksum: Option<&Checksum>) -> Result<u32, Refused> {
    let bytes = checksum.filter(|checksum| checksum.kind == GSS_CHECKSUM);
    let bytes = bytes.and_then(|checksum| checksum.bytes.as_bytes().strip_prefix(&[16, 0, 0, 0]));
    let flags = bytes.and_then(|bytes| bytes.get(16..)?.first_chunk());
    let flags = flags.ok_or(Refused::Damaged("the checksum of the authenticator"))?;
    Ok(u32::from_le_bytes(*flags))
}

/// That this side could open the ticket.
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
