//! What the audit log has of the admin port: requests that do more than look, and logins that are refused.
//!
//! Apache ZooKeeper tells neither. Who transfers the leadership or takes the whole state away is worth knowing.

use std::net::SocketAddr;

use axum::http::{HeaderMap, StatusCode, header};

use crate::observability::audit::{AUTHENTICATE, Asked, Audit, Outcome};

/// What a header says of who asks; never the password.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Login {
    scheme: Option<String>,
    user: Option<String>,
}

/// Tells of a request that was answered with `status`; `operation` is what it does beside looking.
pub(super) fn tell(
    audit: &Audit,
    from: SocketAddr,
    login: Option<Login>,
    operation: Option<&'static str>,
    status: StatusCode,
) {
    let is_refused = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
    let operation = operation.or((login.is_some() && is_refused).then_some(AUTHENTICATE));
    if let Some(operation) = operation {
        let Login { scheme, user } = login.unwrap_or_default();
        let asked = || Asked {
            ip: from.ip().to_canonical(),
            user,
            operation,
            scheme,
        };
        audit.asked(asked, outcome(status));
    }
}

fn outcome(status: StatusCode) -> Outcome {
    if status.is_success() {
        Outcome::Success
    } else if status == StatusCode::GATEWAY_TIMEOUT {
        Outcome::Invoked
    } else {
        Outcome::Failure
    }
}

/// Who asks, as the header says.
pub(super) fn login(headers: &HeaderMap) -> Option<Login> {
    let text = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    // What has no space, or no colon, may be a password alone; and where the scheme was forgotten, what
    // stands in its place is a user with the beginning of one.
    let is_scheme = |word: &str| word.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let parts = text.split_once(' ').filter(|(scheme, _)| is_scheme(scheme));
    let user = parts.and_then(|(_, credential)| credential.split_once(':'));
    Some(Login {
        scheme: parts.map(|(scheme, _)| scheme.to_owned()),
        user: user.map(|(user, _)| user.trim().to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_reported() {
        let of = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::AUTHORIZATION, text.parse().unwrap());
            let Login { scheme, user } = login(&headers).unwrap();
            [scheme, user].map(Option::unwrap_or_default)
        };
        assert_eq!(of("digest me:secret"), ["digest", "me"]);
        assert_eq!(of("digest secret"), ["digest", ""]);
        assert_eq!(of("secret"), ["", ""]);
        assert_eq!(of("me:my secret: x"), ["", ""]);
    }
}
