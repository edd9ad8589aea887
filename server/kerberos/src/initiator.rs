//! The GSSAPI initiator (client side): presents a service ticket and requires mutual authentication.

use std::time::Duration;

use der::asn1::{AnyRef, BitStringRef};

use crate::acceptor::{GSS_CHECKSUM, GSS_MUTUAL_FLAG, NO_SECURITY_LAYER};
use crate::context::{Context, Side};
use crate::crypto::{CONFOUNDER_LEN, Key};
use crate::error::KerberosError;
use crate::gss::{TokenId, decode_token, encode_token};
use crate::kdc::{Credential, TICKET, kerberos_time, octets};
use crate::messages::{
    ApRep, ApReq, Authenticator, Checksum, EncApRepPart, Encrypted, KerberosString, Name, VERSION,
    decode_message, encode_message, tags, usages,
};
use crate::principal::Principal;

/// `GSS_C_INTEG_FLAG`: the initiator requests support for signed messages.
const GSS_INTEG_FLAG: u32 = 32;

/// The AP-REQ options with only `mutual-required` set, which asks the acceptor for an AP-REP.
const MUTUAL_REQUIRED: [u8; 4] = [0x20, 0, 0, 0];

/// The initiator's state in a GSSAPI handshake.
#[derive(Debug)]
pub struct Initiator {
    key: Key,
    made_at: Duration,
    sequence: u32,
    /// The security context; `None` until the acceptor's AP-REP has been verified.
    context: Option<Context>,
}

/// Starts a handshake, and returns its state and the first token (AP-REQ).
///
/// `now` is the time since the Unix epoch. `confounder` and `number`, which seeds the sequence number, must be fresh
/// random bytes.
#[must_use]
pub fn connect(
    credential: &Credential,
    now: Duration,
    confounder: [u8; CONFOUNDER_LEN],
    number: [u8; 4],
) -> (Initiator, Vec<u8>) {
    // Clear the top bits, because some implementations read the sequence number as signed.
    let sequence = u32::from_be_bytes(number) >> 2;
    let plain_authenticator = authenticator(&credential.client, now, sequence);
    let token = request(credential, &plain_authenticator, confounder);
    let connecting = Initiator {
        key: credential.key.clone(),
        made_at: Duration::from_micros(u64::try_from(now.as_micros()).unwrap_or(0)),
        sequence,
        context: None,
    };
    (connecting, token)
}

/// Encodes a plaintext authenticator with the client's name, the current time and the GSSAPI flags.
pub(crate) fn authenticator(shown_by: &Principal, now: Duration, sequence: u32) -> Vec<u8> {
    let flags = (GSS_MUTUAL_FLAG | GSS_INTEG_FLAG).to_le_bytes();
    let checksum = [&[16, 0, 0, 0], &[0; 16][..], &flags].concat();
    let authenticator = Authenticator {
        version: VERSION,
        realm: KerberosString(shown_by.realm.clone()),
        client: Name {
            kind: 1,
            parts: shown_by.parts.iter().cloned().map(KerberosString).collect(),
        },
        checksum: Some(Checksum {
            kind: GSS_CHECKSUM,
            bytes: octets(&checksum),
        }),
        micros: i32::try_from(now.subsec_micros()).unwrap_or(0),
        time: kerberos_time(now),
        subkey: None,
        sequence: Some(sequence.into()),
        authorization: None,
    };
    encode_message(tags::AUTHENTICATOR, &authenticator)
}

/// Builds the AP-REQ token from a ticket and a plaintext authenticator, which is encrypted with the session key.
pub(crate) fn request(
    credential: &Credential,
    authenticator: &[u8],
    confounder: [u8; CONFOUNDER_LEN],
) -> Vec<u8> {
    let key = &credential.key;
    let cipher = key.encrypt(usages::AUTHENTICATOR, authenticator, confounder);
    let request = ApReq {
        version: VERSION,
        kind: tags::number(tags::AP_REQ),
        options: BitStringRef::from_bytes(&MUTUAL_REQUIRED).expect("it is short"),
        ticket: AnyRef::new(TICKET, &credential.ticket).expect("it came in a message"),
        authenticator: Encrypted {
            enctype: key.enctype().number(),
            kvno: None,
            cipher: octets(&cipher),
        },
    };
    encode_token(TokenId::ApReq, &encode_message(tags::AP_REQ, &request))
}

impl Initiator {
    /// Processes a token from the acceptor (the AP-REP, then the security layer offer) and returns the reply.
    ///
    /// # Errors
    /// Fails if a token cannot be verified, or if the acceptor requires a security layer.
    pub fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        if let Some(context) = &mut self.context {
            let offered = context.unwrap(token)?;
            let layers = offered.first().copied().unwrap_or(0);
            let [plain, ..] = NO_SECURITY_LAYER;
            if layers & plain == 0 || offered.len() != NO_SECURITY_LAYER.len() {
                return Err(KerberosError::UnsupportedLayer);
            }
            return Ok(context.wrap(&NO_SECURITY_LAYER));
        }
        const WHAT: &str = "the other side's proof";
        let reply: ApRep =
            decode_message(tags::AP_REP, decode_token(token, TokenId::ApRep)?, WHAT)?;
        let plain = reply.part.decrypt(&self.key, usages::AP_REP, WHAT)?;
        let part: EncApRepPart = decode_message(tags::ENC_AP_REP_PART, &plain, WHAT)?;
        let micros = u64::try_from(part.micros).unwrap_or(0);
        if part.time.to_unix_duration() + Duration::from_micros(micros) != self.made_at {
            return Err(KerberosError::Malformed(WHAT));
        }
        let subkey = part.subkey.as_ref().map(|key| key.key("the session"));
        let subkey = subkey.transpose()?;
        self.context = Some(Context {
            side: Side::Initiator,
            uses_acceptor_subkey: subkey.is_some(),
            key: subkey.unwrap_or_else(|| self.key.clone()),
            sequence: self.sequence.into(),
        });
        Ok(Vec::new())
    }

    /// Whether the acceptor has authenticated itself with a valid AP-REP.
    #[must_use]
    pub fn is_acceptor_authenticated(&self) -> bool {
        self.context.is_some()
    }
}
