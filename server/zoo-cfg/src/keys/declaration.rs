//! The declaration of a key, and the constructors with which the tables are written.

/// The largest Java `int`.
pub(super) const INT_MAX: i64 = i32::MAX as i64;
pub(super) const PORT_MAX: i64 = 65_535;

pub(super) const TEXT: Kind = text("");
pub(super) const PATH: Kind = custom("path", "");
pub(super) const LIST: Kind = custom("list", "");

/// An entry in the catalog of configuration keys.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Key {
    /// The key name without the `zookeeper.` prefix. A trailing `.N` matches any suffix.
    pub name: &'static str,
    /// The sources from which the key is read.
    pub scope: Scope,
    /// Quorate's level of support for the key.
    pub support: Support,
    /// The type of the value, with its default.
    pub kind: Kind,
    /// Describes the default for the manual, if the value in `kind` is a sentinel or depends on other keys.
    pub effective_default: Option<&'static str>,
    /// Describes when a running server applies a change. `None` if a change needs a restart.
    pub reload: Option<&'static str>,
    /// Whether the operator sets the key. Whole prefixes are reserved too: see [`crate::kubernetes::is_owned`].
    pub(crate) reserved: bool,
    /// The value that the operator writes unless `spec.config` has the key.
    pub operator_default: Option<&'static str>,
    /// The description in the manual, as Markdown.
    pub doc: &'static str,
}

/// The sources from which Apache ZooKeeper reads a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Read only from `zoo.cfg`. Apache parses the key into a field of `QuorumPeerConfig`.
    Field,
    /// Read from `zoo.cfg`, falling back to `-Dzookeeper.<key>`.
    Prefixed,
    /// Apache reads only `-D<key>`. Quorate also accepts the key in `zoo.cfg`.
    Bare,
    /// Read from `zoo.cfg`, falling back to `-Dzookeeper.<key>` and then to `-D<key>`.
    Both,
}

/// Quorate's level of support for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// The key is implemented.
    Supported,
    /// The key tunes something that exists only in the Java server.
    NotApplicable,
    /// Quorate has one fixed behavior. Holds the explanation, and the value that matches this behavior and so causes no
    /// warning.
    NotConfigurable(&'static str, &'static str),
    /// The key enables a security feature that Quorate lacks, so values other than `false` are rejected. Holds the
    /// explanation.
    Rejected(&'static str),
}

/// The type of a key's value, with its default.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    /// `true` or `false`, in any letter case.
    Boolean(bool),
    /// A whole number.
    Integer(Integer),
    /// A number from 0 to 1.
    Fraction(f64),
    /// Text that is used verbatim, or that has a parser of its own.
    Text {
        /// The name of the type in the manual.
        format: &'static str,
        /// The default. Empty if there is none, because an empty value counts as unset.
        default: &'static str,
    },
}

/// The default and the valid range of an integer key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Integer {
    /// The value if the key is unset.
    pub default: i64,
    /// The lowest valid value.
    pub min: i64,
    /// The highest valid value.
    pub max: i64,
    /// The handling of all other values.
    pub out_of_range: OutOfRange,
}

/// The handling of an integer outside its range. Quorate replaces the value, with a warning, where Apache does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutOfRange {
    /// The value is an error. Holds a valid example for the message.
    Refuse(&'static str),
    /// A low value is raised to the minimum. A high value overflows the Java type and yields the default.
    Raise,
    /// The default is used.
    Reset,
}

impl Key {
    /// Returns the common prefix of a family of keys, such as `server.` for `server.N`.
    pub fn family(&self) -> Option<&'static str> {
        self.name
            .strip_suffix('N')
            .filter(|rest| rest.ends_with('.'))
    }

    pub(super) const fn effective_default(mut self, description: &'static str) -> Self {
        self.effective_default = Some(description);
        self
    }

    pub(super) const fn reloads(mut self, applies_to: &'static str) -> Self {
        self.reload = Some(applies_to);
        self
    }

    pub(super) const fn reserved(mut self) -> Self {
        self.reserved = true;
        self
    }

    pub(super) const fn operator_default(mut self, value: &'static str) -> Self {
        self.operator_default = Some(value);
        self
    }

    pub(super) const fn doc(mut self, markdown: &'static str) -> Self {
        self.doc = markdown;
        self
    }
}

/// Declares a supported key.
pub(super) const fn key(name: &'static str, scope: Scope, kind: Kind) -> Key {
    Key {
        name,
        scope,
        support: Support::Supported,
        kind,
        effective_default: None,
        reload: None,
        reserved: false,
        operator_default: None,
        doc: "",
    }
}

pub(super) const fn not_applicable(name: &'static str, scope: Scope, why: &'static str) -> Key {
    Key {
        support: Support::NotApplicable,
        ..key(name, scope, TEXT).doc(why)
    }
}

pub(super) const fn not_configurable(
    name: &'static str,
    scope: Scope,
    fixed: &'static str,
    why: &'static str,
) -> Key {
    Key {
        support: Support::NotConfigurable(why, fixed),
        ..key(name, scope, TEXT).doc(why)
    }
}

pub(super) const fn rejected(name: &'static str, scope: Scope, why: &'static str) -> Key {
    Key {
        support: Support::Rejected(why),
        ..key(name, scope, TEXT).doc(why)
    }
}

pub(super) const fn text(default: &'static str) -> Kind {
    custom("text", default)
}

/// Text that the manual lists under the type `format`.
pub(super) const fn custom(format: &'static str, default: &'static str) -> Kind {
    Kind::Text { format, default }
}

/// An integer of any value. `example` appears in messages.
pub(super) const fn integer(default: i64, example: &'static str) -> Kind {
    at_least(default, i64::MIN, example)
}

/// An integer that is refused below `min`.
pub(super) const fn at_least(default: i64, min: i64, example: &'static str) -> Kind {
    within(default, min, i64::MAX, example)
}

/// An integer that is refused outside `min..=max`.
pub(super) const fn within(default: i64, min: i64, max: i64, example: &'static str) -> Kind {
    ranged(default, min, max, OutOfRange::Refuse(example))
}

/// An integer that is raised to `min` if it is lower.
pub(super) const fn raised(default: i64, min: i64, max: i64) -> Kind {
    ranged(default, min, max, OutOfRange::Raise)
}

/// A Java `int` that is replaced by the default unless it is positive.
pub(super) const fn positive(default: i64) -> Kind {
    ranged(default, 1, INT_MAX, OutOfRange::Reset)
}

/// A Java `int` that is replaced by the default if it is negative.
pub(super) const fn non_negative(default: i64) -> Kind {
    ranged(default, 0, INT_MAX, OutOfRange::Reset)
}

const fn ranged(default: i64, min: i64, max: i64, out_of_range: OutOfRange) -> Kind {
    Kind::Integer(Integer {
        default,
        min,
        max,
        out_of_range,
    })
}
