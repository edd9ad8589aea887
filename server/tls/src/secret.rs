//! Turns the file `quorate.secretFile` into this server's certificate and the CAs that it trusts.
//!
//! Each line is a secret. The first one signs this server's certificate and all are trusted, so that a secret can be
//! replaced without a moment in which two servers refuse each other.

use quorate_x509::PeerCa;
use rustls::pki_types::CertificateDer;
use zk_wire::text_file::{check_text, decode_text};

use super::pem;
use super::stores::Identity;

/// Minimum length of a secret in characters. Anyone who can connect sees a certificate, and can test guesses offline.
const SECRET_LEN_MIN: usize = 16;

/// Maximum number of secrets in the file.
const SECRETS_MAX: usize = 8;

const REMEDY: &str =
    "create a secret with `head -c 32 /dev/urandom | base64`, and give all servers the same one";

/// Derives the CA of each secret, in the order of the lines. Error messages never quote a secret.
fn authorities(raw: &[u8]) -> Result<Vec<PeerCa>, String> {
    let text = decode_text(raw);
    let lines = (1..).zip(text.lines().map(str::trim));
    let mut authorities = Vec::new();
    for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
        let refuse = |why: &str| format!("line {number}: {why}; {REMEDY}");
        check_text(line).map_err(|error| refuse(&error.to_string()))?;
        if line.starts_with('#') || !line.chars().all(|c| c.is_ascii_graphic()) {
            return Err(refuse(
                "a secret consists of ASCII characters without spaces, and the file has no comments",
            ));
        }
        if line.len() < SECRET_LEN_MIN {
            let why = format!("a secret needs at least {SECRET_LEN_MIN} characters");
            return Err(refuse(&why));
        }
        if authorities.len() == SECRETS_MAX {
            return Err(refuse(&format!("the limit is {SECRETS_MAX} secrets")));
        }
        authorities.push(PeerCa::derive(line.as_bytes()).map_err(|e| e.to_string())?);
    }
    Ok(authorities)
}

/// Issues this server's certificate. It names no host, because only servers can have it.
pub(super) fn identity(raw: &[u8]) -> Result<Identity, String> {
    let authorities = authorities(raw)?;
    let signer = (authorities.first()).ok_or_else(|| format!("the file is empty; {REMEDY}"))?;
    let issued = signer.issue(Vec::new()).map_err(|e| e.to_string())?;
    Ok(Identity {
        chain: pem::certificates(&issued.certificate)?,
        key: pem::key(&issued.key, None, "quorate.secretFile")?,
    })
}

/// Returns the certificates of the trusted CAs.
pub(super) fn trusted(raw: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let bundle: String = authorities(raw)?.iter().map(PeerCa::certificate).collect();
    match bundle.is_empty() {
        true => Err(format!("the file is empty; {REMEDY}")),
        false => pem::certificates(&bundle),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef";

    #[test]
    fn line_endings_and_byte_order_mark_do_not_change_the_secret() {
        let clean = trusted(SECRET.as_bytes()).unwrap();
        for text in [format!("\u{feff}{SECRET}\r\n"), format!("\n {SECRET} \n\n")] {
            assert_eq!(trusted(text.as_bytes()).unwrap(), clean, "{text:?}");
        }
    }

    #[test]
    fn guessable_line_is_refused_without_being_quoted() {
        for (line, part) in [
            ("changeme", "line 2: a secret needs at least 16"),
            ("the secret of production", "without spaces"),
            ("####################", "no comments"),
        ] {
            let why = trusted(format!("{SECRET}\n{line}").as_bytes()).unwrap_err();
            assert!(why.contains(part) && !why.contains(line), "{why}");
        }
        assert!(trusted(b"\n").unwrap_err().contains("is empty"));
    }
}
