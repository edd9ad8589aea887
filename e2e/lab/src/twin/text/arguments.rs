//! Parses and prints the positional and named arguments of a script line.

use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};

/// Minimum length at which a run of one letter is printed as `x*LENGTH`.
const RUN_MIN: usize = 10;

/// An argument value: a bare word, a quoted string or a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Bare(String),
    Quoted(Vec<u8>),
    List(Vec<Value>),
}

impl Value {
    pub(super) fn is(&self, word: &str) -> bool {
        matches!(self, Self::Bare(bare) if bare == word)
    }

    /// Returns `None` if the value is the bare word `null`.
    pub(super) fn nullable(self) -> Option<Self> {
        (!self.is("null")).then_some(self)
    }

    pub(super) fn bytes(self) -> Result<Vec<u8>> {
        let bare = match self {
            Self::Bare(bare) => bare,
            Self::Quoted(bytes) => return Ok(bytes),
            Self::List(_) => bail!("a list does not fit here"),
        };
        if let Some(digits) = bare.strip_prefix("0x") {
            return hex::decode(digits.replace('_', ""))
                .with_context(|| format!("{bare} is not pairs of hex digits"));
        }
        Ok(match bare.split_once('*') {
            Some((run, times)) => run.repeat(number(times)?).into_bytes(),
            None => bare.into_bytes(),
        })
    }

    pub(super) fn text(self) -> Result<String> {
        Ok(String::from_utf8(self.bytes()?)?)
    }

    pub(super) fn number<T: FromStr>(self) -> Result<T> {
        number(&self.text()?)
    }
}

fn number<T: FromStr>(text: &str) -> Result<T> {
    let number = text.parse().ok();
    number.with_context(|| format!("{text:?} is not a number, or too large"))
}

/// The arguments of a line that have not been consumed yet.
#[derive(Debug)]
pub(super) struct Arguments(Vec<(Option<String>, Value)>);

impl Arguments {
    pub(super) fn parse(line: &str) -> Result<Self> {
        let (mut rest, mut all) = (line.trim(), Vec::new());
        while !rest.is_empty() {
            let named = rest.split_once('=');
            let named = named.filter(|(name, _)| name.chars().all(|c| c.is_ascii_alphabetic()));
            if let Some((_, behind)) = named {
                rest = behind;
            }
            let name = named.map(|(name, _)| name.to_owned());
            all.push((name, value(&mut rest)?));
            rest = rest.trim_start();
        }
        Ok(Self(all))
    }

    fn take(&mut self, is_it: impl Fn(Option<&str>, &Value) -> bool) -> Option<Value> {
        let mut all = self.0.iter();
        let at = all.position(|(name, value)| is_it(name.as_deref(), value))?;
        Some(self.0.remove(at).1)
    }

    /// Removes and returns the next positional argument. `what` names it in the error if it is missing.
    pub(super) fn positional(&mut self, what: &str) -> Result<Value> {
        let value = self.take(|name, _| name.is_none());
        value.with_context(|| format!("the {what} is missing"))
    }

    pub(super) fn named(&mut self, wanted: &str) -> Option<Value> {
        self.take(|name, _| name == Some(wanted))
    }

    pub(super) fn number<T: FromStr>(&mut self, name: &str) -> Result<Option<T>> {
        self.named(name).map(Value::number).transpose()
    }

    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>> {
        self.named(name).map(Value::text).transpose()
    }

    /// Removes the positional argument `word`, and returns whether it was present.
    pub(super) fn flag(&mut self, word: &str) -> bool {
        let found = self.take(|name, value| name.is_none() && value.is(word));
        found.is_some()
    }

    /// Fails if any argument has not been consumed.
    pub(super) fn finish(self) -> Result<()> {
        ensure!(self.0.is_empty(), "unexpected arguments: {:?}", self.0);
        Ok(())
    }
}

/// Parses one value from the start of `rest`, and advances `rest` past it.
fn value(rest: &mut &str) -> Result<Value> {
    if let Some(inside) = rest.strip_prefix('"') {
        *rest = inside;
        return quoted(rest).map(Value::Quoted);
    }
    if let Some(inside) = rest.strip_prefix('[') {
        let mut items = Vec::new();
        *rest = inside;
        loop {
            *rest = rest.trim_start();
            if let Some(behind) = rest.strip_prefix(']') {
                *rest = behind;
                return Ok(Value::List(items));
            }
            ensure!(!rest.is_empty(), "a list has no closing bracket");
            items.push(value(rest)?);
        }
    }
    let end = rest.find([' ', ']']).unwrap_or(rest.len());
    let (bare, behind) = rest.split_at(end);
    ensure!(!bare.is_empty(), "a value is missing; an empty one is \"\"");
    *rest = behind;
    Ok(Value::Bare(bare.to_owned()))
}

/// Parses a quoted string whose opening quote is already consumed, and advances `rest` past the closing quote.
fn quoted(rest: &mut &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let end = rest
            .find(['"', '\\'])
            .context("there is no closing quote")?;
        let (plain, behind) = rest.split_at(end);
        bytes.extend_from_slice(plain.as_bytes());
        if let Some(behind) = behind.strip_prefix('"') {
            *rest = behind;
            return Ok(bytes);
        }
        *rest =
            escape(behind, &mut bytes).with_context(|| format!("unknown escape at {behind}"))?;
    }
}

/// Decodes the escape sequence at the start of `text` into `bytes`, and returns the remaining text.
fn escape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Option<&'a str> {
    if let Some(behind) = text.strip_prefix("\\u{") {
        let (digits, behind) = behind.split_once('}')?;
        let character = char::from_u32(u32::from_str_radix(digits, 16).ok()?)?;
        bytes.extend_from_slice(character.to_string().as_bytes());
        return Some(behind);
    }
    let (byte, len) = match text.get(1..2)? {
        "x" => (u8::from_str_radix(text.get(2..4)?, 16).ok()?, 4),
        "r" => (b'\r', 2),
        "n" => (b'\n', 2),
        "t" => (b'\t', 2),
        "\\" => (b'\\', 2),
        "'" => (b'\'', 2),
        "\"" => (b'"', 2),
        _ => return None,
    };
    bytes.push(byte);
    text.get(len..)
}

/// Formats bytes as an argument value: a bare word, a run such as `x*20`, or a quoted string.
pub(super) fn print(bytes: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"@/_.:-".contains(byte);
    let text = bytes.escape_ascii().to_string();
    match bytes {
        [first, ..] if bytes.iter().all(is_plain) && text != "null" && !text.starts_with("0x") => {
            match bytes.len() >= RUN_MIN && bytes.iter().all(|byte| byte == first) {
                true => format!("{}*{}", char::from(*first), bytes.len()),
                false => text,
            }
        }
        _ => format!("\"{text}\""),
    }
}

/// Formats binary data as a hexadecimal argument value.
pub(super) fn print_hex(bytes: &[u8]) -> String {
    let words: Vec<String> = bytes.chunks(4).map(hex::encode).collect();
    format!("0x{}", words.join("_"))
}
