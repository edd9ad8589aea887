//! Parses the JAAS file, which holds the DIGEST-MD5 users and passwords and the Kerberos principal and keytab path.
//!
//! The syntax follows `javax.security.auth.login.Configuration`. The semantics follow `DigestLoginModule` and
//! `SaslServerCallbackHandler` of Apache ZooKeeper 3.9, and Java's `Krb5LoginModule`. As in Apache, any module may
//! define users; Kafka's guides name `PlainLoginModule`. Another module that defines none is rejected.
//! `${property}` in a value or in the file's path stands for a system property.
//!
//! ```text
//! Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_super="adminsecret"
//!     user_bob="bobsecret";
//! };
//! QuorumServer {
//!     com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true
//!     keyTab="/etc/zookeeper.keytab"
//!     principal="zkquorum/host.example.com@EXAMPLE.COM";
//! };
//! ```

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::path::{Path, PathBuf};

use zk_wire::Secret;
use zk_wire::text_file::check_text;

use super::auth::JAAS_KEY;
use super::error::ConfigError;
use super::reader::Reader;

const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

const KAFKA_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// Prefix of the JAAS options that define a user, as in `user_bob="password"`.
const USER_PREFIX: &str = "user_";

/// An error at a specific line of the JAAS file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JaasError {
    /// The 1-based line number.
    pub line: usize,
    /// The problem and how to fix it.
    pub reason: String,
}

impl JaasError {
    /// Converts this error into a `ConfigError` for the JAAS file at `path`.
    pub fn into_config_error(self, path: &Path) -> ConfigError {
        ConfigError::line(path, self.line, self.reason)
    }
}

/// The options of a `Krb5LoginModule` entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Krb5Options {
    /// The 1-based line number of the login module entry.
    pub line: usize,
    /// The `useKeyTab` option.
    pub uses_keytab: bool,
    /// The `keyTab` option: the path of the keytab file.
    pub keytab: Option<String>,
    /// The `principal` option: this server's Kerberos principal.
    pub principal: Option<String>,
}

impl Krb5Options {
    /// Builds an error that points to this login module entry.
    pub fn error(&self, reason: String) -> JaasError {
        let line = self.line;
        JaasError { line, reason }
    }
}

/// The credentials defined by one section of the JAAS file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Section {
    /// The accepted DIGEST-MD5 passwords, by user name.
    pub users: BTreeMap<String, Secret>,
    /// The `username` and `password` options, with which a client or a connecting server logs in.
    pub login: Option<(String, Secret)>,
    /// The Kerberos options. As in Apache, Kerberos takes precedence over DIGEST-MD5.
    pub kerberos: Option<Krb5Options>,
}

/// The login module options that Quorate uses, apart from `user_<name>`.
const OPTIONS: [&str; 5] = ["username", "password", "useKeyTab", "keyTab", "principal"];

/// Returns the correct spelling if `option` differs from a known option only in letter case.
fn correct_case(option: &str) -> Option<&'static str> {
    let is = |known: &str| option.eq_ignore_ascii_case(known) && option != known;
    let start = option.get(..USER_PREFIX.len());
    if start.is_some_and(|start| start.eq_ignore_ascii_case(USER_PREFIX) && start != USER_PREFIX) {
        return Some("user_<name>");
    }
    OPTIONS.into_iter().find(|known| is(known))
}

fn wrong_case_error(line: usize, right: &str) -> JaasError {
    let why = format!("names are case-sensitive; write {right}");
    JaasError { line, reason: why }
}

/// The combined options of all login modules in one section.
#[derive(Default)]
struct ModuleOptions {
    /// The error for the first option that has the wrong letter case, or an unknown property in its value.
    error: Option<JaasError>,
    users: BTreeMap<String, Secret>,
    username: Option<String>,
    password: Option<Secret>,
    kerberos: Option<Krb5Options>,
}

const UNKNOWN_PROPERTY: &str =
    "${...} names a system property that is not set; define it with -D, or write the value itself";

/// Replaces each `${name}` by that system property. Returns `None` if one is not set. As in Java, `${{` is plain text.
fn expand(mut text: &str, r: &Reader) -> Option<String> {
    let mut expanded = String::new();
    while let Some((before, rest)) = text.split_once("${")
        && let Some((name, after)) = rest.split_once('}')
    {
        expanded += before;
        expanded += &match name.starts_with('{') {
            true => format!("${{{name}}}"),
            false => r.system_property(name)?,
        };
        text = after;
    }
    Some(expanded + text)
}

/// Returns the path of the JAAS file, which Java also takes as a `file:` URL and behind a second `=`.
///
/// # Errors
/// Fails if the path has an unknown property, or is relative and names no file.
pub fn path(r: &Reader) -> Result<Option<PathBuf>, ConfigError> {
    let Some(value) = r.text(JAAS_KEY) else {
        return Ok(None);
    };
    let value = expand(value.strip_prefix('=').unwrap_or(value), r);
    let value = value.ok_or_else(|| r.invalid(JAAS_KEY, UNKNOWN_PROPERTY))?;
    let in_url = value
        .strip_prefix("file://localhost")
        .or_else(|| value.strip_prefix("file://"))
        .or_else(|| value.strip_prefix("file:"));
    let found = r.find_file(in_url.unwrap_or(&value));
    found.map(Some).map_err(|why| r.invalid(JAAS_KEY, why))
}

/// Parses the JAAS file `text` and returns the named section, or `None` if there is no such section.
///
/// # Errors
/// Fails on a syntax error, on a name in the wrong letter case, or if the section uses an unsupported login module.
pub fn section(r: &Reader, text: &str, section: &str) -> Result<Option<Section>, JaasError> {
    let mut tokens = Tokens::new(text);
    let (mut found, mut resembling) = (None, None);
    while let Some(name) = tokens.next()? {
        if name != section && name.eq_ignore_ascii_case(section) {
            resembling.get_or_insert(wrong_case_error(tokens.line, section));
        }
        tokens.expect("{")?;
        let mut options = ModuleOptions::default();
        let mut other_module = None;
        loop {
            let module = tokens.word("a login module, or }")?;
            if module == "}" {
                break;
            }
            let line = tokens.line;
            if module == KERBEROS_MODULE {
                options.kerberos.get_or_insert_default().line = line;
            }
            tokens.word("required, requisite, sufficient or optional")?;
            let has_passwords = module_options(r, &mut tokens, &mut options)?;
            if !has_passwords
                && ![DIGEST_MODULE, KAFKA_MODULE, KERBEROS_MODULE].contains(&module.as_str())
            {
                other_module.get_or_insert((line, module));
            }
        }
        tokens.expect(";")?;
        if name == section {
            if let Some((line, module)) = other_module {
                // Print the token only if it looks like a module name: after a punctuation mistake it could be a
                // password.
                let module = Some(module).filter(|name| name.ends_with("LoginModule"));
                let module = module.as_deref().unwrap_or("its login module");
                let why = format!(
                    "{module} is not supported; write {DIGEST_MODULE} required user_<name>=\"<password>\"; \
                     for DIGEST-MD5, or {KERBEROS_MODULE} for Kerberos"
                );
                return Err(JaasError { line, reason: why });
            }
            if let Some(error) = options.error {
                return Err(error);
            }
            found.get_or_insert(Section {
                users: options.users,
                login: options.username.zip(options.password),
                kerberos: options.kerberos,
            });
        }
    }
    match resembling {
        Some(resembling) if found.is_none() => Err(resembling),
        _ => Ok(found),
    }
}

/// Reads the options of one login module. Returns whether they define a password.
fn module_options(
    r: &Reader,
    tokens: &mut Tokens<'_>,
    into: &mut ModuleOptions,
) -> Result<bool, JaasError> {
    let mut has_passwords = false;
    loop {
        let option = tokens.word("an option, or ;")?;
        if option == ";" {
            return Ok(has_passwords);
        }
        has_passwords |= option.starts_with(USER_PREFIX) || option == "password";
        let line = tokens.line;
        tokens.expect("=")?;
        let Some(value) = expand(&tokens.word("a value")?, r) else {
            into.error.get_or_insert(tokens.error(UNKNOWN_PROPERTY));
            continue;
        };
        if let Some(right) = correct_case(&option) {
            into.error.get_or_insert(wrong_case_error(line, right));
        }
        if let Some(user) = option.strip_prefix(USER_PREFIX) {
            into.users.insert(user.to_owned(), Secret(value));
        } else if option == "username" {
            into.username = Some(value);
        } else if option == "password" {
            into.password = Some(Secret(value));
        } else if let Some(kerberos) = &mut into.kerberos {
            match option.as_str() {
                "useKeyTab" => kerberos.uses_keytab = value.eq_ignore_ascii_case("true"),
                "keyTab" => kerberos.keytab = Some(value),
                "principal" => kerberos.principal = Some(value),
                _ => {}
            }
        }
    }
}

/// Reads the characters after a backslash in a quoted string, and returns the character that they stand for, as
/// Java's `StreamTokenizer` does.
fn unescape(chars: &mut Peekable<impl Iterator<Item = (usize, char)>>) -> Option<char> {
    let (_, first) = chars.next()?;
    if let Some(mut code) = first.to_digit(8) {
        // An octal escape has up to three digits, and is at most 0o377.
        for _ in 0..if code < 4 { 2 } else { 1 } {
            if let Some((_, digit)) = chars.next_if(|(_, c)| c.is_digit(8)) {
                code = code * 8 + digit.to_digit(8)?;
            }
        }
        return char::from_u32(code);
    }
    Some(match first {
        'a' => '\u{7}',
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\u{b}',
        other => other,
    })
}

/// A tokenizer for JAAS files. Yields words, quoted strings and the punctuation `{ } ; =`.
struct Tokens<'a> {
    rest: &'a str,
    line: usize,
}

impl<'a> Tokens<'a> {
    fn new(text: &'a str) -> Self {
        Self {
            rest: text,
            line: 1,
        }
    }

    fn error(&self, why: impl Into<String>) -> JaasError {
        JaasError {
            line: self.line,
            reason: why.into(),
        }
    }

    fn advance(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(len).unwrap_or((self.rest, ""));
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    /// Skips white space and `//`, `/* */` and `#` comments.
    fn skip_blank(&mut self) -> Result<(), JaasError> {
        loop {
            let blank = self.rest.len() - self.rest.trim_start().len();
            self.advance(blank);
            if self.rest.starts_with("//") || self.rest.starts_with('#') {
                let len = self.rest.find('\n').unwrap_or(self.rest.len());
                self.advance(len);
            } else if self.rest.starts_with("/*") {
                let Some(len) = self.rest.find("*/") else {
                    return Err(self.error("a comment is not closed; write */"));
                };
                self.advance(len + 2);
            } else {
                return Ok(());
            }
        }
    }

    fn next(&mut self) -> Result<Option<String>, JaasError> {
        let token = self.next_unchecked()?;
        check_text(token.as_deref().unwrap_or_default())
            .map_err(|error| self.error(error.to_string()))?;
        Ok(token)
    }

    fn next_unchecked(&mut self) -> Result<Option<String>, JaasError> {
        self.skip_blank()?;
        match self.rest.chars().next() {
            None => Ok(None),
            Some(quote @ ('"' | '\'')) => self.quoted(quote).map(Some),
            Some('{' | '}' | ';' | '=') => Ok(Some(self.advance(1).to_owned())),
            Some(_) => {
                let end = |c: char| c.is_whitespace() || "{};=\"'".contains(c);
                let len = self.rest.find(end).unwrap_or(self.rest.len());
                let word = self.rest.get(..len).unwrap_or_default();
                let comment = ["//", "/*"]
                    .into_iter()
                    .filter_map(|start| word.find(start))
                    .min();
                let len = comment.unwrap_or(len);
                Ok(Some(self.advance(len).to_owned()))
            }
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut out = String::new();
        let mut chars = self.rest.char_indices().skip(1).peekable();
        while let Some((at, c)) = chars.next_if(|(_, c)| *c != '\n') {
            if c == quote {
                self.advance(at + 1);
                return Ok(out);
            }
            match c {
                '\\' => out.extend(unescape(&mut chars)),
                _ => out.push(c),
            }
        }
        Err(self.error(format!("a value is not closed; write {quote}")))
    }

    fn word(&mut self, what: &str) -> Result<String, JaasError> {
        match self.next()? {
            Some(word) => Ok(word),
            None => Err(self.error(format!("the file ends too early; expected {what}"))),
        }
    }

    fn expect(&mut self, sign: &str) -> Result<(), JaasError> {
        if self.word(sign)? == sign {
            return Ok(());
        }
        // Leave the unexpected token out of the message, because it may be a password.
        Err(self.error(format!("expected {sign}")))
    }
}

#[cfg(test)]
mod tests;
