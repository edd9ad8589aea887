//! The formats of files that hold one password, such as the keys of a mounted Kubernetes Secret.

use thiserror::Error;
use zk_wire::text_file::{NotUtf8, check_text, decode_text};

/// Maximum number of entries in the users directory. Kept low because all files are re-read every second.
pub const USERS_MAX: usize = 1000;

/// Maximum size of a password file or a site secret, in bytes.
pub const FILE_LEN_MAX: u64 = 4096;

/// A malformed password file. The message continues a sentence that begins with the file's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum PasswordError {
    /// The file is too long, or is not a regular file.
    #[error("is not a file of at most {FILE_LEN_MAX} bytes; it must hold one password")]
    NotASmallFile,
    /// The file has nothing but line breaks.
    #[error("is empty; write a password into it")]
    Empty,
    /// The password contains a line break.
    #[error("has several lines; write only the password")]
    SeveralLines,
    /// The password is in another encoding.
    #[error("has an invalid password in line 1: {0}")]
    Encoding(#[from] NotUtf8),
}

/// A malformed site secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum SiteSecretError {
    /// The file is longer than [`FILE_LEN_MAX`].
    #[error("it has more than {FILE_LEN_MAX} bytes")]
    TooLong,
    /// The file has nothing but whitespace.
    #[error("it is empty")]
    Empty,
}

/// Whether an entry of the users directory defines a user. Hidden entries, such as the kubelet's `..data`, do not.
pub fn is_user(file_name: &str) -> bool {
    !file_name.starts_with('.')
}

/// Parses a password file. Strips trailing line breaks, which editors and `echo` add.
///
/// # Errors
/// Fails unless the file is small and has exactly one line.
pub fn parse_password(raw: &[u8]) -> Result<String, PasswordError> {
    if raw.len() as u64 > FILE_LEN_MAX {
        return Err(PasswordError::NotASmallFile);
    }
    let text = decode_text(raw);
    check_text(&text)?;
    match text.trim_end_matches('\n') {
        "" => Err(PasswordError::Empty),
        text if text.contains('\n') => Err(PasswordError::SeveralLines),
        text => Ok(text.to_owned()),
    }
}

/// Parses the secret that sites share, which may be binary. Strips trailing whitespace.
///
/// # Errors
/// Fails if the secret is empty or too long.
pub fn parse_site_secret(raw: &[u8]) -> Result<&[u8], SiteSecretError> {
    match raw.trim_ascii_end() {
        _ if raw.len() as u64 > FILE_LEN_MAX => Err(SiteSecretError::TooLong),
        [] => Err(SiteSecretError::Empty),
        secret => Ok(secret),
    }
}
