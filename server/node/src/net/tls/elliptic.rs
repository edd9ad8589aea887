//! Keys on elliptic curves as Java writes them: without the public half, which others want to find in them.
//!
//! Source: `ECPrivateKeyImpl` of OpenJDK, which also cut zeros off the front of the number up to Java 8; RFC 5915.
//! The public half is in the certificate. Whether it is that of the key is checked by who takes the key into use.

use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

use super::der::{OCTET_STRING, SEQUENCE, expect, next};

/// Tag of the public half in a private key.
const PUBLIC: u8 = 0xa1;

/// 1.2.840.10045.2.1, a key on an elliptic curve, as an element of DER.
const ELLIPTIC: [u8; 9] = [6, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];

/// The key with its public half, taken from the public key of its certificate where it lacks it.
pub(super) fn completed(key: PrivateKeyDer<'static>, public_key: &[u8]) -> PrivateKeyDer<'static> {
    let PrivateKeyDer::Pkcs8(pkcs8) = &key else {
        return key;
    };
    let whole = with_public_half(pkcs8.secret_pkcs8_der(), public_key);
    whole.map_or(key, |whole| PrivatePkcs8KeyDer::from(whole).into())
}

/// `None`: it has its public half, or is of another kind than the certificate.
fn with_public_half(key: &[u8], public_key: &[u8]) -> Option<Vec<u8>> {
    let (info, _) = expect(SEQUENCE, key)?;
    let (version, rest) = next(info)?;
    let (algorithm, rest) = next(rest)?;
    let (inner, _) = expect(OCTET_STRING, rest)?;
    let (fields, _) = expect(SEQUENCE, inner)?;
    let (one, rest) = next(fields)?;
    let (number, mut rest) = expect(OCTET_STRING, rest)?;
    while let Some((field, behind)) = next(rest) {
        if field.tag == PUBLIC {
            return None;
        }
        rest = behind;
    }
    let (certified, _) = expect(SEQUENCE, public_key)?;
    let (of_certificate, bits) = next(certified)?;
    if !algorithm.content.starts_with(&ELLIPTIC) || of_certificate != algorithm {
        return None;
    }
    let (bits, _) = next(bits)?;
    // Unused bits, the form of the point, and its two numbers, each as long as the private one must be.
    let len = bits.content.len().checked_sub(2)? / 2;
    let zeros = vec![0_u8; len.saturating_sub(number.len())];
    let number = element(OCTET_STRING, &[&zeros, number]);
    let public = element(PUBLIC, &[bits.raw]);
    let inner = element(SEQUENCE, &[one.raw, &number, &public]);
    let inner = element(OCTET_STRING, &[&inner]);
    Some(element(SEQUENCE, &[version.raw, algorithm.raw, &inner]))
}

/// An element of DER with this content.
fn element(tag: u8, content: &[&[u8]]) -> Vec<u8> {
    let content = content.concat();
    let len = content.len().to_be_bytes();
    let digits = len.iter().position(|byte| *byte != 0).unwrap_or(len.len());
    let digits = len.get(digits..).unwrap_or_default();
    let mut out = vec![tag];
    match digits {
        [] => out.push(0),
        [short] if *short < 0x80 => out.push(*short),
        long => {
            out.push(0x80 | u8::try_from(long.len()).unwrap_or_default());
            out.extend(long);
        }
    }
    out.extend(content);
    out
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_with;

    use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384};
    use rustls::crypto::ring::sign::any_supported_type;

    use super::super::certificate::Certificate;
    use super::*;

    /// A key as old versions of Java write it, and the public key of its certificate.
    fn java(key: &KeyPair) -> (Vec<u8>, Vec<u8>) {
        let certificate = CertificateParams::default().self_signed(key).unwrap();
        let public = Certificate::parse(certificate.der())
            .unwrap()
            .public_key
            .to_vec();
        let der = key.serialize_der();
        let (info, _) = expect(SEQUENCE, &der).unwrap();
        let (version, rest) = next(info).unwrap();
        let (algorithm, rest) = next(rest).unwrap();
        let (inner, _) = expect(OCTET_STRING, rest).unwrap();
        let (fields, _) = expect(SEQUENCE, inner).unwrap();
        let (one, rest) = next(fields).unwrap();
        let (number, _) = expect(OCTET_STRING, rest).unwrap();
        let zeros = number.iter().take_while(|byte| **byte == 0).count();
        let number = element(OCTET_STRING, &[number.get(zeros..).unwrap()]);
        let inner = element(SEQUENCE, &[one.raw, &number]);
        let inner = element(OCTET_STRING, &[&inner]);
        (
            element(SEQUENCE, &[version.raw, algorithm.raw, &inner]),
            public,
        )
    }

    #[test]
    fn the_public_half_comes_from_the_certificate() {
        let load = |key: &[u8], public: &[u8]| {
            let key = PrivatePkcs8KeyDer::from(key.to_vec()).into();
            any_supported_type(&completed(key, public))
        };
        // One of 256 numbers begins with a zero, which Java 8 leaves out.
        let begins_with_zero =
            |pair: &KeyPair| pair.serialize_der().windows(3).any(|at| at == [4, 32, 0]);
        let short = repeat_with(|| KeyPair::generate().unwrap()).find(begins_with_zero);
        for pair in [
            KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap(),
            KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).unwrap(),
            short.unwrap(),
        ] {
            let (key, public) = java(&pair);
            let bare = PrivatePkcs8KeyDer::from(key.clone()).into();
            assert!(any_supported_type(&bare).is_err(), "nothing to complete");
            load(&key, &public).unwrap();
            let other = KeyPair::generate_for(pair.algorithm()).unwrap();
            assert!(
                load(&key, &java(&other).1).is_err(),
                "of another certificate"
            );
        }
    }

    #[test]
    fn whole_keys_stay_as_they_are() {
        let pair = KeyPair::generate().unwrap();
        let (_, public) = java(&pair);
        assert_eq!(with_public_half(&pair.serialize_der(), &public), None);
        let edwards = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        assert_eq!(with_public_half(&edwards.serialize_der(), &public), None);
    }
}
