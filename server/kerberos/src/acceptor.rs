//! The GSSAPI acceptor (server side): authenticates a client by a service ticket that only the KDC can have issued.

use std::time::Duration;

use der::{Decode, Tagged};
use zeroize::Zeroizing;

use crate::context::{Context, Side};
use crate::crypto::{CONFOUNDER_LEN, Enctype, Key};
use crate::error::KerberosError;
use crate::gss::{TokenId, decode_token, encode_token};
use crate::kdc::octets;
use crate::keytab::Keytab;
use crate::messages::{
    ApRep, ApReq, Authenticator, Checksum, EncApRepPart, EncTicketPart, Encrypted, Ticket, VERSION,
    decode_message, encode_encrypted, encode_message, tags, usages,
};
use crate::principal::Principal;
use crate::replay::ReplayCache;
use crate::{CLOCK_SKEW, TOKEN_LEN_MAX};

/// The checksum type of an authenticator whose checksum field carries the GSSAPI flags (RFC 4121, section 4.1.1).
pub(crate) const GSS_CHECKSUM: i32 = 0x8003;

/// `GSS_C_MUTUAL_FLAG`: the initiator requests mutual authentication.
pub(crate) const GSS_MUTUAL_FLAG: u32 = 2;

/// The SASL negotiation message for "no security layer", with a maximum buffer size of 0 (RFC 4752).
pub(crate) const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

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
    pub replays: &'a ReplayCache,
}

/// The acceptor's result after processing a token from the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcceptStep {
    /// The handshake continues: send this token to the client.
    Token(Vec<u8>),
    /// The handshake is complete and the client is authenticated as this principal. No token is sent.
    Authenticated(Principal),
}

/// The acceptor's state in a handshake whose ticket and authenticator have been verified.
#[derive(Debug)]
pub struct Accepted {
    client: Principal,
    context: Context,
    /// Whether the SASL security layer offer was sent. Authentication completes only with the client's reply to the
    /// offer.
    layers_offered: bool,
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
) -> Result<(Accepted, Vec<u8>), KerberosError> {
    if token.len() > TOKEN_LEN_MAX {
        return Err(KerberosError::Malformed(
            "the first token, which is too long,",
        ));
    }
    let message = decode_token(token, TokenId::ApReq)?;
    let request: ApReq = decode_message(tags::AP_REQ, message, "the request")?;
    let ticket = ticket_of(&request)?;
    let part = decrypt_ticket(&ticket, service)?;
    let part: EncTicketPart = decode_message(tags::ENC_TICKET_PART, &part, "the ticket")?;
    let client = part.client.principal(&part.realm)?;
    check_validity(&part, &client, now)?;
    let session_key = part.key.key("the session")?;
    let sealed = &request.authenticator;
    let plain = sealed.decrypt(&session_key, usages::AUTHENTICATOR, "the authenticator")?;
    let authenticator: Authenticator =
        decode_message(tags::AUTHENTICATOR, &plain, "the authenticator")?;
    if authenticator.client.principal(&authenticator.realm)? != client {
        return Err(KerberosError::ClientMismatch);
    }
    let made_at = authenticator.timestamp();
    if made_at.abs_diff(now) > CLOCK_SKEW {
        let (client, seconds) = (client.to_string(), made_at.abs_diff(now).as_secs());
        return Err(KerberosError::Skew { client, seconds });
    }
    let flags = flags_of(authenticator.checksum.as_ref())?;
    let cipher = sealed.cipher.as_bytes();
    let replays = service.replays;
    replays.check_and_insert(cipher, made_at, now, || client.to_string())?;
    let key = match &authenticator.subkey {
        Some(subkey) => subkey.key("the session")?,
        None => session_key.clone(),
    };
    let mut accepted = Accepted {
        client,
        context: Context {
            side: Side::Acceptor,
            key,
            uses_acceptor_subkey: false,
            // Reuse the initiator's sequence number as the acceptor's. Some implementations encode it as signed.
            sequence: unsigned(authenticator.sequence).into(),
        },
        layers_offered: false,
    };
    let answer = if flags & GSS_MUTUAL_FLAG == 0 {
        accepted.offer_layers()
    } else {
        encode_token(
            TokenId::ApRep,
            &build_ap_rep(&authenticator, &session_key, random),
        )
    };
    Ok((accepted, answer))
}

impl Accepted {
    fn offer_layers(&mut self) -> Vec<u8> {
        self.layers_offered = true;
        self.context.wrap(&NO_SECURITY_LAYER)
    }

    /// Processes a client token that follows the AP-REQ, to negotiate the SASL security layer.
    ///
    /// # Errors
    /// Fails if the token is malformed or wrongly signed, or if the client selects a security layer.
    pub fn step(&mut self, token: &[u8]) -> Result<AcceptStep, KerberosError> {
        if !self.layers_offered {
            return if token.is_empty() {
                Ok(AcceptStep::Token(self.offer_layers()))
            } else {
                Err(KerberosError::Malformed("the second token"))
            };
        }
        let chosen = self.context.unwrap(token)?;
        // The client's requested authorization id follows the four bytes that select the security layer. The id is
        // ignored in favor of the ticket's principal.
        if chosen.first() != NO_SECURITY_LAYER.first() || chosen.len() < NO_SECURITY_LAYER.len() {
            return Err(KerberosError::UnsupportedLayer);
        }
        Ok(AcceptStep::Authenticated(self.client.clone()))
    }
}

/// Reads a 32-bit field as unsigned, because some implementations encode it as signed. An absent field gives 0.
fn unsigned(number: Option<i64>) -> u32 {
    let bytes = number.unwrap_or(0).to_be_bytes();
    bytes.last_chunk().copied().map_or(0, u32::from_be_bytes)
}

fn ticket_of<'a>(request: &ApReq<'a>) -> Result<Ticket<'a>, KerberosError> {
    let what = "the ticket";
    let tag = request.ticket.tag();
    let is_ticket = tag.is_application() && tag.number() == tags::TICKET;
    let ticket = Ticket::from_der(request.ticket.value()).ok();
    let ticket = ticket.filter(|_| is_ticket && request.version == VERSION);
    ticket.ok_or(KerberosError::Malformed(what))
}

fn decrypt_ticket(ticket: &Ticket, service: Service) -> Result<Zeroizing<Vec<u8>>, KerberosError> {
    let sealed = &ticket.part;
    let (what, number) = ("the ticket", sealed.enctype);
    let enctype =
        Enctype::from_number(number).ok_or(KerberosError::UnsupportedEnctype { what, number })?;
    let kvno = unsigned(sealed.kvno);
    let keys = service.keytab.keys(service.principal, enctype, kvno);
    let mut opened = keys.iter().take(KEYS_MAX).filter_map(|key| {
        let plain = sealed.decrypt(key, usages::TICKET, what);
        plain.ok()
    });
    opened.next().ok_or_else(|| KerberosError::NoKey {
        service: claimed_service(ticket),
        principal: service.principal.to_string(),
        enctype,
        kvno,
    })
}

/// Returns the service name from the cleartext part of a ticket, for error messages. The name is untrusted input, so it
/// is truncated.
fn claimed_service(ticket: &Ticket) -> String {
    let name = ticket.service.principal(&ticket.realm);
    let name = name.map_or_else(|_| "nobody".to_owned(), |name| name.to_string());
    name.chars().take(200).collect()
}

fn check_validity(
    part: &EncTicketPart,
    client: &Principal,
    now: Duration,
) -> Result<(), KerberosError> {
    let client = || client.to_string();
    let begins = part.start_time.unwrap_or(part.auth_time);
    if part.is_invalid() || begins.to_unix_duration() > now + CLOCK_SKEW {
        return Err(KerberosError::NotYetValid { client: client() });
    }
    let over = now.saturating_sub(part.end_time.to_unix_duration());
    if over > CLOCK_SKEW {
        return Err(KerberosError::Expired {
            client: client(),
            seconds: over.as_secs(),
        });
    }
    Ok(())
}

/// Extracts the GSSAPI flags from an authenticator's checksum. The 16 bytes of channel bindings before them are
/// ignored.
fn flags_of(checksum: Option<&Checksum>) -> Result<u32, KerberosError> {
    let bytes = checksum.filter(|checksum| checksum.kind == GSS_CHECKSUM);
    let bytes = bytes.and_then(|checksum| checksum.bytes.as_bytes().strip_prefix(&[16, 0, 0, 0]));
    let flags = bytes.and_then(|bytes| bytes.get(16..)?.first_chunk());
    let flags = flags.ok_or(KerberosError::Malformed(
        "the checksum of the authenticator",
    ))?;
    Ok(u32::from_le_bytes(*flags))
}

/// Builds the AP-REP for mutual authentication, which proves that the acceptor could decrypt the ticket.
fn build_ap_rep(
    authenticator: &Authenticator,
    session_key: &Key,
    random: [u8; CONFOUNDER_LEN],
) -> Vec<u8> {
    let part = EncApRepPart {
        time: authenticator.time,
        micros: authenticator.micros,
        subkey: None,
        sequence: Some(unsigned(authenticator.sequence).into()),
    };
    let tag = tags::ENC_AP_REP_PART;
    let cipher = encode_encrypted(session_key, usages::AP_REP, tag, &part, random);
    let reply = ApRep {
        version: VERSION,
        kind: tags::number(tags::AP_REP),
        part: Encrypted {
            enctype: session_key.enctype().number(),
            kvno: None,
            cipher: octets(&cipher),
        },
    };
    encode_message(tags::AP_REP, &reply)
}

#[cfg(test)]
mod tests;
