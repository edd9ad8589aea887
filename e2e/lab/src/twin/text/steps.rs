//! Parses and prints a script step: an unindented line, followed by indented lines for further requests.

use std::fmt;

use anyhow::{Context, Result, bail, ensure};

use super::arguments::{Arguments, Value, print, print_hex};
use super::requests;
use crate::twin::request::Request;
use crate::twin::script::{
    ConnectParams, ConnectTarget, ExpectedDifference, Line, Login, Session, Step,
};

const TARGETS: [(&str, ConnectTarget); 3] = [
    ("leader", ConnectTarget::Leader),
    ("follower", ConnectTarget::Follower),
    ("other-follower", ConnectTarget::OtherFollower),
];

/// Parses the lines of a script, from which comments and empty lines are already removed.
///
/// # Errors
/// Fails with the first invalid line.
pub fn parse(text: &[&str]) -> Result<Vec<Line>> {
    let mut lines: Vec<Line> = Vec::new();
    for block in text.chunk_by(|_, next| next.starts_with(' ')) {
        let Some((first, below)) = block.split_first() else {
            continue;
        };
        let read = match (first.strip_prefix("differs "), below) {
            (Some(rest), []) => differs(rest, lines.last_mut()),
            _ => step(first, below).map(|step| lines.push(step.into())),
        };
        read.with_context(|| format!("in `{first}`"))?;
    }
    Ok(lines)
}

fn differs(rest: &str, line: Option<&mut Line>) -> Result<()> {
    let mut arguments = Arguments::parse(rest)?;
    let mut text = |name| arguments.text(name)?.context("write apache= and quorate=");
    line.context("there is no step before it")?.differs = Some(ExpectedDifference {
        apache: text("apache")?,
        quorate: text("quorate")?,
    });
    arguments.finish()
}

fn step(first: &str, below: &[&str]) -> Result<Step> {
    let numbered = first.split_once("> ");
    let numbered = numbered.and_then(|(conn, rest)| Some((conn.parse::<u8>().ok()?, rest)));
    let (conn, rest) = numbered.map_or((None, first), |(conn, rest)| (Some(conn), rest));
    let mut arguments = Arguments::parse(rest)?;
    let verb = arguments.positional("step")?.text()?;
    let step = match (conn, verb.as_str()) {
        (None, "word") => {
            let word = arguments.positional("word")?.bytes()?;
            Step::Word(target(&mut arguments)?, word)
        }
        (None, "pause") => Step::Pause(arguments.positional("time")?.number()?),
        (None, "lose-quorum") => Step::LoseQuorum,
        (None, _) => bail!("there is no such step; one of a connection begins like `0> `"),
        (Some(conn), "connect") => {
            Step::Open(conn, target(&mut arguments)?, hello(&mut arguments)?)
        }
        (Some(conn), "tcp") => Step::Tcp(conn, target(&mut arguments)?),
        (Some(conn), "disconnect") => Step::Drop(conn),
        (Some(conn), "raw") => Step::Raw(conn, arguments.positional("data")?.bytes()?),
        (Some(conn), "login") => Step::Login(conn, login(&mut arguments)?),
        (Some(conn), "until") => {
            let error = arguments.positional("error")?.number()?;
            let request = std::mem::replace(&mut arguments, Arguments::parse("")?);
            Step::Until(conn, requests::parse(request, Vec::new())?, error)
        }
        (Some(conn), _) => {
            let first = format!("{}{rest}", " ".repeat(first.len() - rest.len()));
            let all = [&[first.as_str()], below].concat();
            return Ok(Step::Send(conn, burst(&all)?));
        }
    };
    ensure!(below.is_empty(), "only requests continue on the next line");
    arguments.finish()?;
    Ok(step)
}

/// Parses a burst of equally indented requests. Lines that are indented further belong to the request above them.
fn burst(lines: &[&str]) -> Result<Vec<Request>> {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let margin = lines.first().map_or(0, |line| indentation(line));
    let blocks = lines.chunk_by(|_, next| indentation(next) > margin);
    let request = |(first, below): (&&str, &[&str])| {
        let read = || {
            ensure!(indentation(first) == margin, "it is not aligned");
            requests::parse(Arguments::parse(first)?, burst(below)?)
        };
        read().with_context(|| format!("`{}`", first.trim()))
    };
    blocks.filter_map(<[_]>::split_first).map(request).collect()
}

fn target(arguments: &mut Arguments) -> Result<ConnectTarget> {
    let Some(at) = arguments.named("at") else {
        return Ok(ConnectTarget::Leader);
    };
    let found = TARGETS.into_iter().find(|(name, _)| at.is(name));
    Ok(found
        .context("at= is leader, follower or other-follower")?
        .1)
}

fn hello(arguments: &mut Arguments) -> Result<ConnectParams> {
    let mut hello = ConnectParams::default();
    if let Some(of) = arguments.number("session")? {
        hello.session = Session::Of(of);
    } else if let Some(of) = arguments.number("forged")? {
        hello.session = Session::Forged(of);
    } else if let Some(id) = arguments.number("stranger")? {
        hello.session = Session::Stranger(id);
    }
    if let Some(length) = arguments.named("password") {
        hello.password = length.nullable().map(Value::number).transpose()?;
    }
    if arguments.flag("readOnly") {
        hello.read_only = Some(true);
    } else if arguments.flag("oldClient") {
        hello.read_only = None;
    }
    hello.version = arguments.number("version")?.unwrap_or(hello.version);
    hello.timeout = arguments.number("timeout")?.unwrap_or(hello.timeout);
    hello.seen = arguments.number("seen")?;
    hello.cut = arguments.number("cut")?;
    hello.tls = arguments.text("tls")?;
    Ok(hello)
}

fn login(arguments: &mut Arguments) -> Result<Login> {
    Ok(Login {
        user: arguments.positional("user")?.text()?,
        password: arguments.positional("password")?.text()?,
        realm: arguments.text("realm")?,
        uri: arguments.text("uri")?,
    })
}

/// Formats an optional argument as ` NAME=VALUE`, or as an empty string for `None`.
fn option(name: &str, value: Option<impl fmt::Display>) -> String {
    value.map_or(String::new(), |value| format!(" {name}={value}"))
}

fn text(text: &str) -> String {
    print(text.as_bytes())
}

fn at(target: ConnectTarget) -> String {
    let found = TARGETS.into_iter().find(|(_, known)| *known == target);
    let found = found.filter(|_| target != ConnectTarget::Leader);
    option("at", found.map(|(name, _)| name))
}

impl fmt::Display for ConnectParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = Self::default();
        let password = self.password.map_or("null".to_owned(), |n| n.to_string());
        let options = [
            match self.session {
                Session::New => String::new(),
                Session::Of(of) => format!(" session={of}"),
                Session::Forged(of) => format!(" forged={of}"),
                Session::Stranger(id) => format!(" stranger={id}"),
            },
            option(
                "password",
                (self.password != plain.password).then_some(password),
            ),
            option(
                "version",
                (self.version != plain.version).then_some(self.version),
            ),
            option(
                "timeout",
                (self.timeout != plain.timeout).then_some(self.timeout),
            ),
            option("seen", self.seen),
            option("cut", self.cut),
            option("tls", self.tls.as_deref().map(text)),
        ];
        f.write_str(&options.concat())?;
        match self.read_only {
            Some(false) => Ok(()),
            Some(true) => f.write_str(" readOnly"),
            None => f.write_str(" oldClient"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open(conn, target, hello) => write!(f, "{conn}> connect{}{hello}", at(*target)),
            Self::Tcp(conn, target) => write!(f, "{conn}> tcp{}", at(*target)),
            Self::Send(conn, requests) => {
                let start = format!("{conn}> ");
                let lines: Vec<String> = requests.iter().map(ToString::to_string).collect();
                let indented = format!("\n{}", " ".repeat(start.len()));
                write!(f, "{start}{}", lines.join("\n").replace('\n', &indented))
            }
            Self::Raw(conn, bytes) => write!(f, "{conn}> raw {}", print_hex(bytes)),
            Self::Drop(conn) => write!(f, "{conn}> disconnect"),
            Self::Word(target, word) => write!(f, "word {}{}", print(word), at(*target)),
            Self::Until(conn, request, error) => write!(f, "{conn}> until {error} {request}"),
            Self::Login(conn, login) => write!(
                f,
                "{conn}> login {} {}{}{}",
                text(&login.user),
                text(&login.password),
                option("realm", login.realm.as_deref().map(text)),
                option("uri", login.uri.as_deref().map(text)),
            ),
            Self::Pause(millis) => write!(f, "pause {millis}"),
            Self::LoseQuorum => f.write_str("lose-quorum"),
        }
    }
}
