//! Parses and prints a request as one line: the operation name, and the fields that differ from their defaults.

use std::fmt;
use std::mem::discriminant;
use std::sync::LazyLock;

use anyhow::{Context, Result, bail, ensure};

use super::arguments::{Arguments, Value, print, print_hex};
use crate::twin::ops::{self, OPEN};
use crate::twin::request::{Acls, Data, Field, Paths, Request, Text};

/// The only positional field of a request line. It has no default.
const PATH: &str = "path";

/// The text syntax of an operation: its name, field names and default values.
struct Operation {
    /// The name in Apache's `ZooDefs.OpCode`.
    name: &'static str,
    /// The field names, separated by spaces.
    fields: &'static str,
    defaults: Request,
}

static OPERATIONS: LazyLock<Vec<Operation>> = LazyLock::new(|| {
    let create = "path data acl flags";
    let watch = "path watch";
    #[rustfmt::skip]
    let all = [
        // A generic request without a body, whose operation code is given with `op=`.
        ("request", "", ops::unknown(0)),
        ("create", create, ops::create("", b"", OPEN, 0)),
        ("create2", create, ops::create2("", b"", OPEN, 0)),
        ("createContainer", create, ops::create_container("", b"", OPEN, 4)),
        ("createTTL", "path data acl flags ttl", ops::create_ttl("", b"", OPEN, 5, 0)),
        ("delete", "path version", ops::delete("", -1)),
        ("deleteContainer", PATH, ops::delete_container("")),
        ("setData", "path data version", ops::set("", b"", -1)),
        ("setACL", "path acl version", ops::set_acl("", OPEN, -1)),
        ("check", "path version", ops::check("", -1)),
        ("exists", watch, ops::exists("", false)),
        ("getData", watch, ops::get("", false)),
        ("getChildren", watch, ops::children("", false)),
        ("getChildren2", watch, ops::children2("", false)),
        ("getACL", PATH, ops::get_acl("")),
        ("getEphemerals", PATH, ops::ephemerals("")),
        ("getAllChildrenNumber", PATH, ops::count("")),
        ("sync", PATH, ops::sync("")),
        ("multi", "operations", ops::multi(Vec::new())),
        ("multiRead", "operations", ops::multi_read(Vec::new())),
        ("addWatch", "path mode", ops::add_watch("", 0)),
        ("checkWatches", "path type", ops::check_watches("", 3)),
        ("removeWatches", "path type", ops::remove_watches("", 3)),
        ("setWatches", "zxid data exist child", ops::set_watches(0, [], [], [])),
        ("setWatches2", "zxid data exist child persistent recursive", ops::set_watches2(0, [], [], [], [], [])),
        ("reconfig", "joining leaving members version", ops::reconfig((), (), (), -1)),
        ("auth", "type scheme data", ops::auth("digest", b"")),
        ("sasl", "token", ops::sasl(b"")),
        ("whoAmI", "", ops::who_am_i()),
        ("ping", "", ops::ping()),
        ("closeSession", "", ops::close()),
    ];
    let operation = |(name, fields, defaults)| Operation {
        name,
        fields,
        defaults,
    };
    all.map(operation).into()
});

/// Returns the name of an operation code.
#[must_use]
pub fn name(op: i32) -> Option<&'static str> {
    let found = OPERATIONS.iter().find(|known| known.defaults.op == op);
    found.map(|operation| operation.name)
}

/// Parses a request line. `inner` has the requests that are indented below it, which are the operations of a multi.
pub(super) fn parse(mut arguments: Arguments, mut inner: Vec<Request>) -> Result<Request> {
    let name = arguments.positional("operation")?.text()?;
    let operation = OPERATIONS.iter().find(|known| known.name == name);
    let operation = operation.with_context(|| {
        let names: Vec<&str> = OPERATIONS.iter().map(|known| known.name).collect();
        format!("no operation {name:?}; there are {}", names.join(", "))
    })?;
    let mut request = operation.defaults.clone();
    for (name, field) in operation.fields.split(' ').zip(&mut request.fields) {
        if let Field::Ops(operations) = field {
            operations.append(&mut inner);
        } else if let Field::Bool(is_set) = field {
            *is_set = arguments.flag(name);
        } else if name == PATH {
            set(field, arguments.positional(PATH)?)?;
        } else if let Some(value) = arguments.named(name) {
            set(field, value).with_context(|| name.to_owned())?;
        }
    }
    ensure!(inner.is_empty(), "only a multi has requests below it");
    if let Some(extra) = arguments.named("extra") {
        request = request.and(&extra.bytes()?);
    }
    request.op = arguments.number("op")?.unwrap_or(request.op);
    request.xid = arguments.number("xid")?.or(request.xid);
    request.cut = arguments.number("cut")?;
    arguments.finish()?;
    Ok(request)
}

fn set(field: &mut Field, value: Value) -> Result<()> {
    let bytes = |value: Value| value.nullable().map(Value::bytes).transpose();
    match field {
        Field::Int(number) => *number = value.number()?,
        Field::Long(number) | Field::Zxid(number) => *number = value.number()?,
        Field::Text(Text(text)) | Field::Data(Data(text)) => *text = bytes(value)?,
        Field::Acl(acl) => {
            let text = value.nullable().map(Value::text).transpose()?;
            *acl = text.as_deref().map_or(().into(), Acls::from);
            ensure!(
                acl.text() == text,
                "write \"PERMISSIONS SCHEME:ID\", with \"; \" between entries"
            );
        }
        Field::Paths(Paths(paths)) => {
            *paths = match value.nullable() {
                None => None,
                Some(Value::List(items)) => {
                    let items = items.into_iter().map(|item| bytes(item).map(Text));
                    Some(items.collect::<Result<_>>()?)
                }
                Some(_) => bail!("write a list, such as [@/a @/b]"),
            }
        }
        Field::Bool(_) | Field::Ops(_) | Field::Raw(_) => bail!("it has no value"),
    }
    Ok(())
}

fn value_of(field: &Field) -> String {
    let nullable = |bytes: Option<&[u8]>| bytes.map_or("null".to_owned(), print);
    match field {
        Field::Int(number) => number.to_string(),
        Field::Long(number) | Field::Zxid(number) => number.to_string(),
        Field::Text(Text(bytes)) | Field::Data(Data(bytes)) => nullable(bytes.as_deref()),
        Field::Acl(acl) => nullable(acl.text().as_deref().map(str::as_bytes)),
        Field::Paths(Paths(None)) => nullable(None),
        Field::Paths(Paths(Some(paths))) => {
            let paths = paths.iter().map(|Text(path)| nullable(path.as_deref()));
            format!("[{}]", paths.collect::<Vec<_>>().join(" "))
        }
        Field::Raw(bytes) => print_hex(bytes),
        Field::Bool(_) | Field::Ops(_) => String::new(),
    }
}

/// Finds the syntax in which to print a request: that of its own operation, or else of any operation with the same field types.
fn operation_of(request: &Request, fields: &[Field]) -> Option<&'static Operation> {
    let fitting = OPERATIONS.iter().filter(|Operation { defaults, .. }| {
        let kinds = defaults.fields.iter().map(discriminant);
        kinds.eq(fields.iter().map(discriminant))
            && (defaults.xid.is_none() || request.xid.is_some())
    });
    fitting.min_by_key(|operation| operation.defaults.op != request.op)
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fields, extra) = match self.fields.as_slice() {
            [fields @ .., extra @ Field::Raw(_)] => (fields, Some(extra)),
            fields => (fields, None),
        };
        let Some(operation) = operation_of(self, fields) else {
            return write!(f, "{self:?}");
        };
        let defaults = &operation.defaults;
        f.write_str(operation.name)?;
        let mut inner: &[Request] = &[];
        let names = operation.fields.split(' ');
        for (name, (field, default)) in names.zip(fields.iter().zip(&defaults.fields)) {
            if let Field::Ops(operations) = field {
                inner = operations;
            } else if name == PATH {
                write!(f, " {}", value_of(field))?;
            } else if *field == Field::Bool(true) {
                write!(f, " {name}")?;
            } else if field != default {
                write!(f, " {name}={}", value_of(field))?;
            }
        }
        let options = [
            ("op", (self.op != defaults.op).then(|| self.op.to_string())),
            (
                "xid",
                self.xid
                    .filter(|xid| Some(*xid) != defaults.xid)
                    .map(|xid| xid.to_string()),
            ),
            ("cut", self.cut.map(|cut| cut.to_string())),
            ("extra", extra.map(value_of)),
        ];
        for (name, value) in options {
            if let Some(value) = value {
                write!(f, " {name}={value}")?;
            }
        }
        for request in inner {
            write!(f, "\n  {}", request.to_string().replace('\n', "\n  "))?;
        }
        Ok(())
    }
}
