//! PEM files: certificates and a private key as text, the key under a password or not.
//!
//! Source: `PemReader` of Apache ZooKeeper 3.9. `ENCRYPTED PRIVATE KEY` is PKCS#8 with PKCS#5 (RFC 5958, RFC 8018).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::pbes1;

const BEGIN: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
const END: &str = "-----END ENCRYPTED PRIVATE KEY-----";

/// Header of a key that OpenSSL encrypted in its own way, which it did up to version 1.
const OLD_ENCRYPTION: &str = "Proc-Type: 4,ENCRYPTED";

/// Whether a text has anything in this form.
pub(super) fn is_pem(text: &str) -> bool {
    text.contains("-----BEGIN ")
}

/// All certificates, at least one; on failure says why.
pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.map_err(|e| format!("it is not a PEM file: {e}"))?;
    if all.is_empty() {
        return Err("it has no certificate in PEM form".into());
    }
    Ok(all)
}

/// The private key, decrypted; on failure says why. `family` is what the settings of the file begin with.
pub(super) fn key(
    text: &str,
    password: Option<&str>,
    family: &str,
) -> Result<PrivateKeyDer<'static>, String> {
    if let Some(encrypted) = encrypted_key(text) {
        let password = password.ok_or_else(|| {
            format!("the private key is encrypted; set {family}.password or {family}.passwordPath")
        })?;
        return decrypt(&encrypted, password);
    }
    if text.contains(OLD_ENCRYPTION) {
        let why = "the private key is encrypted in an old format of OpenSSL; convert it: openssl pkcs8 -topk8 \
                   -in OLD -out NEW";
        return Err(why.into());
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes())
        .map_err(|e| format!("it has no private key in PEM form: {e}"))
}

/// The encrypted key in a PEM file; `None` when it has none.
fn encrypted_key(text: &str) -> Option<Vec<u8>> {
    let (_, rest) = text.split_once(BEGIN)?;
    let (body, _) = rest.split_once(END)?;
    let body: String = body.split_whitespace().collect();
    // Base64 that is none leaves a key that does not decode, which is then said.
    Some(STANDARD.decode(body).unwrap_or_default())
}

/// Decrypts a key; on failure says why.
fn decrypt(der: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, String> {
    if let Some(old) = pbes1::Encrypted::parse(der) {
        let key = old
            .decrypt(password)
            .map_err(|why| format!("cannot decrypt the private key: {why}"))?;
        return Ok(PrivatePkcs8KeyDer::from(key).into());
    }
    let info = EncryptedPrivateKeyInfoRef::try_from(der)
        .map_err(|e| format!("cannot read the encrypted private key: {e}"))?;
    let key = info.decrypt(password).map_err(|e| {
        format!(
            "cannot decrypt the private key: the password is wrong, or its encryption is not supported ({e})"
        )
    })?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

#[cfg(test)]
mod tests {
    use rustls::crypto::aws_lc_rs::sign::any_supported_type;

    use super::*;

    /// Made by OpenSSL 3: `pkcs8 -topk8 -v2 aes-256-cbc`, with the password `secret`.
    const KEY: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----\n\
        MIHsMFcGCSqGSIb3DQEFDTBKMCkGCSqGSIb3DQEFDDAcBAjJievTJ6BwvAICCAAw\n\
        DAYIKoZIhvcNAgkFADAdBglghkgBZQMEASoEEB48eb7fkk6a9UlJdZ6A9/kEgZDN\n\
        WoYT/HrzuMSzts7OvZ5F62AQIG6g/0MFkmyzI18kcKsIvCrSgIIA3pWj/w4Py1Yb\n\
        yucR6qu4b01PFd1MNP0dIu3affCwwvkf6SydQrZBfenqTgEhxt3Wbr4gXfSa0rh5\n\
        8JDc56DtSprsnvNdBM14ZzvXEuBnoZijq7QSaVSmDEO5lakxu+AhxaP5Kow1cyQ=\n\
        -----END ENCRYPTED PRIVATE KEY-----\n";

    #[test]
    fn a_key_of_openssl_is_decrypted_and_used() {
        let encrypted = encrypted_key(&format!("of a certificate\n{KEY}")).unwrap();
        any_supported_type(&decrypt(&encrypted, "secret").unwrap()).unwrap();
        let why = decrypt(&encrypted, "wrong").unwrap_err();
        assert!(why.contains("the password is wrong"), "{why}");
        assert!(
            !why.contains("secret") && !why.contains("\"wrong\""),
            "{why}"
        );
    }

    #[test]
    fn what_is_no_key_is_said_to_be_none() {
        assert_eq!(encrypted_key("-----BEGIN PRIVATE KEY-----"), None);
        let broken = format!("{BEGIN}\n!!!\n{END}");
        let why = decrypt(&encrypted_key(&broken).unwrap(), "secret").unwrap_err();
        assert!(
            why.contains("cannot read the encrypted private key"),
            "{why}"
        );
    }
}
