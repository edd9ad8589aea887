//! ASN.1 definitions of the Kerberos messages that this crate needs (RFC 4120, section 5 and appendix A).

use std::time::Duration;

use der::asn1::{AnyRef, ApplicationRef, BitStringRef, GeneralizedTime, OctetStringRef};
use der::{Decode, DecodeValue, Encode, EncodeValue, FixedTag, Header, Length, Reader, Sequence};
use der::{SliceReader, Tag, TagMode, TagNumber, Writer};
use zeroize::Zeroizing;

use crate::crypto::{CONFOUNDER_LEN, Enctype, Key};
use crate::error::KerberosError;
use crate::principal::Principal;

/// The Kerberos protocol version number (`pvno`).
pub(crate) const VERSION: i32 = 5;

/// The ASN.1 application tag of each Kerberos message. A message's `msg-type` field has the same number.
pub(crate) mod tags {
    use der::TagNumber;

    pub(crate) const TICKET: TagNumber = TagNumber(1);
    pub(crate) const AUTHENTICATOR: TagNumber = TagNumber(2);
    pub(crate) const ENC_TICKET_PART: TagNumber = TagNumber(3);
    pub(crate) const AS_REQ: TagNumber = TagNumber(10);
    pub(crate) const AS_REP: TagNumber = TagNumber(11);
    pub(crate) const AP_REQ: TagNumber = TagNumber(14);
    pub(crate) const AP_REP: TagNumber = TagNumber(15);
    pub(crate) const ENC_AS_REP_PART: TagNumber = TagNumber(25);
    pub(crate) const ENC_TGS_REP_PART: TagNumber = TagNumber(26);
    pub(crate) const ENC_AP_REP_PART: TagNumber = TagNumber(27);
    pub(crate) const KRB_ERROR: TagNumber = TagNumber(30);

    /// Converts an application tag to the value of the `msg-type` field.
    pub(crate) fn number(tag: TagNumber) -> i32 {
        i32::try_from(tag.value()).expect("tags are small")
    }
}

/// Key usage numbers (RFC 4120, section 7.5.1).
pub(crate) mod usages {
    pub(crate) const TIME: u32 = 1;
    pub(crate) const TICKET: u32 = 2;
    pub(crate) const AS_REP: u32 = 3;
    pub(crate) const AUTHENTICATOR: u32 = 11;
    pub(crate) const AP_REP: u32 = 12;
}

/// A `KerberosString`: a name component or realm. It is tagged `GeneralString`, but read as UTF-8 without that type's
/// character set rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KerberosString(pub(crate) String);

impl FixedTag for KerberosString {
    const TAG: Tag = Tag::GeneralString;
}

impl<'a> DecodeValue<'a> for KerberosString {
    type Error = der::Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> der::Result<Self> {
        let text = std::str::from_utf8(reader.read_slice(header.length())?);
        let text = text.map_err(|_| Self::TAG.value_error())?;
        Ok(Self(text.to_owned()))
    }
}

impl EncodeValue for KerberosString {
    fn value_len(&self) -> der::Result<Length> {
        self.0.len().try_into()
    }

    fn encode_value(&self, writer: &mut impl Writer) -> der::Result<()> {
        writer.write(self.0.as_bytes())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct Name {
    #[asn1(context_specific = "0")]
    pub(crate) kind: i32,
    #[asn1(context_specific = "1")]
    pub(crate) parts: Vec<KerberosString>,
}

impl Name {
    /// Combines this name with `realm` into a validated principal.
    pub(crate) fn principal(&self, realm: &KerberosString) -> Result<Principal, KerberosError> {
        let parts = self.parts.iter().map(|part| part.0.clone()).collect();
        Principal::checked(parts, realm.0.clone())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct Encrypted<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) enctype: i32,
    #[asn1(context_specific = "1", optional = "true")]
    pub(crate) kvno: Option<i64>,
    #[asn1(context_specific = "2")]
    pub(crate) cipher: &'a OctetStringRef,
}

impl Encrypted<'_> {
    /// Decrypts the ciphertext with `key`, which must have the same encryption type. `what` names the message part in
    /// errors.
    pub(crate) fn decrypt(
        &self,
        key: &Key,
        usage: u32,
        what: &'static str,
    ) -> Result<Zeroizing<Vec<u8>>, KerberosError> {
        let plain = Some(key).filter(|key| key.enctype().number() == self.enctype);
        let plain = plain.and_then(|key| key.decrypt(usage, self.cipher.as_bytes()));
        plain.ok_or(KerberosError::Malformed(what))
    }
}

/// DER-encodes a message under its application tag and returns the ciphertext.
pub(crate) fn encode_encrypted<T: EncodeValue + FixedTag>(
    key: &Key,
    usage: u32,
    tag: TagNumber,
    message: &T,
    confounder: [u8; CONFOUNDER_LEN],
) -> Vec<u8> {
    key.encrypt(usage, &encode_message(tag, message), confounder)
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct EncryptionKey<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) enctype: i32,
    #[asn1(context_specific = "1")]
    pub(crate) bytes: &'a OctetStringRef,
}

impl EncryptionKey<'_> {
    pub(crate) fn key(&self, what: &'static str) -> Result<Key, KerberosError> {
        let number = self.enctype;
        let enctype = Enctype::from_number(number)
            .ok_or(KerberosError::UnsupportedEnctype { what, number })?;
        Key::new(enctype, self.bytes.as_bytes()).ok_or(KerberosError::Malformed(what))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct Ticket<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) version: i32,
    #[asn1(context_specific = "1")]
    pub(crate) realm: KerberosString,
    #[asn1(context_specific = "2")]
    pub(crate) service: Name,
    #[asn1(context_specific = "3")]
    pub(crate) part: Encrypted<'a>,
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct EncTicketPart<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) flags: BitStringRef<'a>,
    #[asn1(context_specific = "1")]
    pub(crate) key: EncryptionKey<'a>,
    #[asn1(context_specific = "2")]
    pub(crate) realm: KerberosString,
    #[asn1(context_specific = "3")]
    pub(crate) client: Name,
    #[asn1(context_specific = "4")]
    pub(crate) transited: AnyRef<'a>,
    #[asn1(context_specific = "5")]
    pub(crate) auth_time: GeneralizedTime,
    #[asn1(context_specific = "6", optional = "true")]
    pub(crate) start_time: Option<GeneralizedTime>,
    #[asn1(context_specific = "7")]
    pub(crate) end_time: GeneralizedTime,
    #[asn1(context_specific = "8", optional = "true")]
    pub(crate) renew_till: Option<GeneralizedTime>,
    #[asn1(context_specific = "9", optional = "true")]
    pub(crate) addresses: Option<AnyRef<'a>>,
    #[asn1(context_specific = "10", optional = "true")]
    pub(crate) authorization: Option<AnyRef<'a>>,
}

impl EncTicketPart<'_> {
    /// Whether the ticket's INVALID flag (bit 7) is set, meaning that the KDC must validate the ticket before use.
    pub(crate) fn is_invalid(&self) -> bool {
        let first = self.flags.raw_bytes().first();
        first.is_some_and(|byte| byte & 1 != 0)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct ApReq<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) version: i32,
    #[asn1(context_specific = "1")]
    pub(crate) kind: i32,
    #[asn1(context_specific = "2")]
    pub(crate) options: BitStringRef<'a>,
    /// The ticket, still wrapped in its `[APPLICATION 1]` tag.
    #[asn1(context_specific = "3")]
    pub(crate) ticket: AnyRef<'a>,
    #[asn1(context_specific = "4")]
    pub(crate) authenticator: Encrypted<'a>,
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct Checksum<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) kind: i32,
    #[asn1(context_specific = "1")]
    pub(crate) bytes: &'a OctetStringRef,
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct Authenticator<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) version: i32,
    #[asn1(context_specific = "1")]
    pub(crate) realm: KerberosString,
    #[asn1(context_specific = "2")]
    pub(crate) client: Name,
    #[asn1(context_specific = "3", optional = "true")]
    pub(crate) checksum: Option<Checksum<'a>>,
    #[asn1(context_specific = "4")]
    pub(crate) micros: i32,
    #[asn1(context_specific = "5")]
    pub(crate) time: GeneralizedTime,
    #[asn1(context_specific = "6", optional = "true")]
    pub(crate) subkey: Option<EncryptionKey<'a>>,
    #[asn1(context_specific = "7", optional = "true")]
    pub(crate) sequence: Option<i64>,
    #[asn1(context_specific = "8", optional = "true")]
    pub(crate) authorization: Option<AnyRef<'a>>,
}

impl Authenticator<'_> {
    /// Returns the authenticator's timestamp as the time since the Unix epoch.
    pub(crate) fn timestamp(&self) -> Duration {
        let micros = u64::try_from(self.micros).unwrap_or(0);
        self.time.to_unix_duration() + Duration::from_micros(micros)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct ApRep<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) version: i32,
    #[asn1(context_specific = "1")]
    pub(crate) kind: i32,
    #[asn1(context_specific = "2")]
    pub(crate) part: Encrypted<'a>,
}

#[derive(Debug, Clone, PartialEq, Eq, Sequence)]
pub(crate) struct EncApRepPart<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) time: GeneralizedTime,
    #[asn1(context_specific = "1")]
    pub(crate) micros: i32,
    #[asn1(context_specific = "2", optional = "true")]
    pub(crate) subkey: Option<EncryptionKey<'a>>,
    #[asn1(context_specific = "3", optional = "true")]
    pub(crate) sequence: Option<i64>,
}

/// DER-decodes a message with the given application tag. Trailing bytes are an error.
pub(crate) fn decode_message<'a, T: Decode<'a, Error = der::Error>>(
    tag: TagNumber,
    bytes: &'a [u8],
    what: &'static str,
) -> Result<T, KerberosError> {
    let read = || {
        let mut reader = SliceReader::new(bytes)?;
        let found = der::asn1::Application::<T>::decode_explicit(&mut reader, tag)?;
        reader.finish()?;
        Ok::<_, der::Error>(found)
    };
    let found = read()
        .ok()
        .flatten()
        .ok_or(KerberosError::Malformed(what))?;
    Ok(found.value)
}

/// DER-encodes a message under the given application tag.
pub(crate) fn encode_message<T: EncodeValue + FixedTag>(tag: TagNumber, message: &T) -> Vec<u8> {
    let message = ApplicationRef {
        tag_number: tag,
        tag_mode: TagMode::Explicit,
        value: message,
    };
    message.to_der().expect("messages are short")
}
