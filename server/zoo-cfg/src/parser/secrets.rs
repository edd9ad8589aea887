//! Redacts secrets from configuration data before it appears in admin commands, four-letter words, logs, `/v1/status`,
//! the web UI or the audit log.
//!
//! A value is classified as secret by the name of its key. Free text is also scanned for embedded secrets: `-D`
//! properties, JAAS options and credentials in URLs.

use zk_wire::properties;

/// The placeholder that replaces a redacted secret.
pub(crate) const HIDDEN: &str = "(hidden)";

/// Substrings that mark a key name as holding a secret.
const SECRET_WORDS: [&str; 5] = ["password", "passwd", "passphrase", "secret", "credential"];

/// Suffixes of keys that hold the location of a secret, not the secret itself, such as `passwordPath`.
const LOCATION_SUFFIXES: [&str; 3] = ["path", "file", "location"];

/// Suffixes of keys that hold a secret, or a hash from which a secret could be brute-forced.
const SECRET_SUFFIXES: [&str; 3] = ["digest", "token", "apikey"];

/// Prefix of the JAAS options `user_<name>`, whose values are passwords.
const JAAS_USER: &str = "user_";

/// Whether the value of `key` must be redacted.
pub(crate) fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let named = SECRET_WORDS.iter().any(|word| key.contains(word));
    let is_location = LOCATION_SUFFIXES.iter().any(|end| key.ends_with(end));
    // `authProvider.NAME` holds a class name, so it is not secret even if `NAME` is `digest`.
    let ends =
        SECRET_SUFFIXES.iter().any(|end| key.ends_with(end)) && !key.contains("authprovider.");
    (named && !is_location) || ends
}

/// Returns `value` for display: fully hidden if `key` is secret, otherwise with embedded secrets masked.
pub fn masked_value(key: &str, value: &str) -> String {
    if is_secret(key) && !value.is_empty() {
        return HIDDEN.to_owned();
    }
    masked(value)
}

/// Redacts secret `key=value` pairs and URL credentials in arbitrary text.
pub(crate) fn masked(text: &str) -> String {
    mask_url_credentials(&mask_secret_values(text))
}

/// Redacts a properties file line by line. A comment that mentions a secret is hidden entirely.
pub fn masked_file(text: &str) -> String {
    let spans = properties::parse_with_end_lines(text);
    let mut secrets = spans.iter().filter(|(p, _)| is_secret(&p.key)).peekable();
    let mut out = Vec::new();
    for (number, line) in (1..).zip(text.split('\n')) {
        // A secret value may span continuation lines, so advance to the next secret only after its last line.
        while secrets.next_if(|(_, last)| *last < number).is_some() {}
        match secrets.peek() {
            Some((property, _)) if property.line == number => {
                out.push(format!(
                    "{}={}",
                    property.key,
                    masked_value(&property.key, &property.value)
                ));
            }
            Some((property, _)) if property.line < number => {}
            _ => out.push(masked_line(line)),
        }
    }
    out.join("\n")
}

fn masked_line(line: &str) -> String {
    let comment = line.trim_start().strip_prefix(['#', '!']);
    let Some(comment) = comment else {
        return masked(line);
    };
    let property = properties::parse(comment.trim_start_matches(['#', '!', ' ', '\t']));
    if is_secret(comment) || property.iter().any(|p| is_secret(&p.key)) {
        return format!("# {HIDDEN}");
    }
    masked(line)
}

/// Redacts the value of each `name=value` pair whose name indicates a secret.
fn mask_secret_values(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('=') {
        out.push_str(before);
        out.push('=');
        rest = after;
        let part_of_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let name = before.trim_end().rsplit(|c| !part_of_name(c)).next();
        if !name.is_some_and(|name| is_secret(name) || name.starts_with(JAAS_USER)) {
            continue;
        }
        let value = after.trim_start_matches([' ', '\t']);
        let (secret, behind) = value.split_at(value_len(value));
        if !secret.is_empty() {
            out.push_str(HIDDEN);
        }
        rest = behind;
    }
    out.push_str(rest);
    out
}

/// Returns the byte length of the value that starts `text`: through the closing quote, or up to white space or `;` if
/// unquoted.
fn value_len(text: &str) -> usize {
    let quote = text.chars().next().filter(|c| matches!(c, '"' | '\''));
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(usize::from(quote.is_some())) {
        match quote {
            Some(_) if escaped => escaped = false,
            Some(_) if c == '\\' => escaped = true,
            Some(quote) if c == quote => return at + c.len_utf8(),
            None if c.is_whitespace() || c == ';' => return at,
            _ => {}
        }
    }
    text.len()
}

/// Redacts the `user:password` part of each URL in `text`.
fn mask_url_credentials(text: &str) -> String {
    const BEFORE: &str = "://";
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(BEFORE) {
        out.push_str(before);
        out.push_str(BEFORE);
        // Do not stop at `/`, `?` or `#`, which normally end the authority: a password may contain them.
        let end = after.find(|c: char| c.is_whitespace() || "\"'<>".contains(c));
        let (host, behind) = after.split_at(end.unwrap_or(after.len()));
        match host.rsplit_once('@') {
            Some((_, host)) => out.extend([HIDDEN, "@", host]),
            None => out.push_str(host),
        }
        rest = behind;
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys;

    #[test]
    fn exactly_the_password_and_digest_keys_are_secret() {
        let mut secrets: Vec<&str> = keys::all()
            .map(|key| key.name)
            .filter(|name| is_secret(name))
            .collect();
        secrets.sort_unstable();
        assert_eq!(
            secrets,
            [
                "DigestAuthenticationProvider.superDigest",
                "SASLAuthenticationProvider.superPassword",
                "quorate.operatorDigest",
                "ssl.keyStore.password",
                "ssl.quorum.keyStore.password",
                "ssl.quorum.trustStore.password",
                "ssl.trustStore.password",
            ]
        );
        assert!(!is_secret("authProvider.digest") && !is_secret("client.secretFile"));
        assert!(is_secret("zookeeper.my.app.clientSecret"));
    }

    #[test]
    fn passwords_and_url_credentials_are_masked_in_text() {
        for (text, expected) in [
            ("nothing = here", "nothing = here"),
            (
                "-Da=b -Djavax.net.ssl.keyStorePassword=hunter2 -Dc=d",
                "-Da=b -Djavax.net.ssl.keyStorePassword=(hidden) -Dc=d",
            ),
            (
                "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:xQJm=",
                "-Dzookeeper.DigestAuthenticationProvider.superDigest=(hidden)",
            ),
            (
                r#"user_bob="hun\"ter 2" username=me password = 'hunter2';"#,
                "user_bob=(hidden) username=me password =(hidden);",
            ),
            ("password=", "password="),
            (
                "see http://me:hunt/er2@host:1/a and https://host/b",
                "see http://(hidden)@host:1/a and https://host/b",
            ),
            ("password=\"hunter2", "password=(hidden)"),
        ] {
            assert_eq!(masked(text), expected, "{text}");
        }
        assert_eq!(masked_value("a.password", "x"), HIDDEN);
        assert_eq!(masked_value("a.password", ""), "");
        assert_eq!(masked_value("a", "x"), "x");
    }

    #[test]
    fn masked_config_file_hides_secrets_and_keeps_other_lines() {
        let text = "dataDir=/d\n#ssl.keyStore.password=hunter2\n# the password was hunter2\n\
                    ssl.keyStore.password: hunter2 \\\n   hunter2\nssl.keyStore.passwordPath=/p\n\
                    zookeeper.quorate.operatorDigest = op:hunter2=\n# superDigest hunter2\n\
                    ssl.trustStore.password=\nx=http://me:hunter2@h\nlast=1\n";
        let expected = "dataDir=/d\n# (hidden)\n# (hidden)\nssl.keyStore.password=(hidden)\n\
                        ssl.keyStore.passwordPath=/p\nzookeeper.quorate.operatorDigest=(hidden)\n\
                        # (hidden)\nssl.trustStore.password=\nx=http://(hidden)@h\nlast=1\n";
        assert_eq!(masked_file(text), expected);
    }
}
