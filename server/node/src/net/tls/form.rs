//! What a file of keys or certificates is, by what is in it.
//!
//! Names do not tell: keytool of Java 9 and later writes PKCS#12 into `keystore.jks`, and Java reads either under
//! both names.

use std::path::Path;

use super::certificate::Certificate;
use super::der::{INTEGER, SEQUENCE, expect, next};
use super::jks;
use crate::config::of_bouncy_castle;

/// First bytes of a store of type JCEKS.
const JCEKS: [u8; 4] = [0xce; 4];

/// Version 3, with which each PKCS#12 store begins.
const PKCS12_VERSION: &[u8] = &[3];

/// Length in the form of BER that DER does without.
const INDEFINITE: u8 = 0x80;

/// A form that is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Text, whatever it says.
    Pem,
    /// Java's own.
    Jks,
    /// RFC 7292.
    Pkcs12,
}

/// The form of the file at `path`; or what it is otherwise, and what to do.
pub(super) fn of(raw: &[u8], path: &Path) -> Result<Form, String> {
    let at = path.display();
    if raw.starts_with(&jks::MAGIC) {
        return Ok(Form::Jks);
    }
    if raw.starts_with(&JCEKS) {
        return Err(format!(
            "JCEKS stores are not supported; convert it: keytool -importkeystore -srckeystore {at} \
             -srcstoretype JCEKS -destkeystore store.p12 -deststoretype PKCS12"
        ));
    }
    // DER of this size has the length of its length first, and no text has such a character there.
    let length = match raw {
        [SEQUENCE, length, ..] if *length >= INDEFINITE => *length,
        _ => return Ok(Form::Pem),
    };
    if length == INDEFINITE {
        return Err(format!(
            "it is encoded in BER, and only DER is supported; convert it: keytool -importkeystore \
             -srckeystore {at} -destkeystore store.p12 -deststoretype PKCS12"
        ));
    }
    let Some((whole, _)) = next(raw) else {
        return Err("it is damaged or incomplete".into());
    };
    match expect(INTEGER, whole.content) {
        Some((PKCS12_VERSION, _)) => Ok(Form::Pkcs12),
        Some(_) => Err(format!(
            "it is a private key in DER form; convert it to PEM: openssl pkey -inform der -in {at} -out \
             key.pem"
        )),
        None if Certificate::parse(raw).is_some() => Err(format!(
            "it is a certificate in DER form; convert it to PEM: openssl x509 -inform der -in {at} -out \
             certificate.pem"
        )),
        None => Err(of_bouncy_castle(path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn refused(raw: &[u8], part: &str) {
        let why = of(raw, Path::new("/s")).unwrap_err();
        assert!(why.contains(part), "{why}");
    }

    #[test]
    fn the_content_tells_what_a_file_is() {
        let form = |raw: &[u8]| of(raw, Path::new("/s")).unwrap();
        assert_eq!(form(b"-----BEGIN CERTIFICATE-----"), Form::Pem);
        assert_eq!(form(b"0 lines of a comment"), Form::Pem);
        assert_eq!(form(b""), Form::Pem);
        assert_eq!(form(&[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2]), Form::Jks);
        assert_eq!(form(&[0x30, 0x81, 3, 2, 1, 3]), Form::Pkcs12);
        refused(
            &[0xce, 0xce, 0xce, 0xce, 0, 0, 0, 2],
            "JCEKS stores are not supported",
        );
        refused(&[0x30, 0x80, 2, 1, 3], "in BER");
        refused(&[0x30, 0x82, 9, 9, 2, 1, 3], "incomplete");
        refused(&[0x30, 0x81, 3, 2, 1, 0], "a private key in DER form");
        refused(&[0x30, 0x81, 4, 0x30, 2, 0x30, 0], "-srcstoretype BCFKS");
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::default()
            .self_signed(&key)
            .unwrap();
        refused(certificate.der(), "a certificate in DER form");
    }
}
