//! The error type of all decoders in this crate.

use thiserror::Error;

/// Failure to decode a record from bytes or text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The input ended inside a field.
    #[error("input ends inside a field")]
    UnexpectedEnd,
    /// A length or count is negative (other than -1 for null) or exceeds its limit.
    #[error("unreasonable length {0}")]
    UnreasonableLength(i64),
    /// The named field is null but must have a value.
    #[error("{0} is null")]
    Null(&'static str),
    /// A type number or enum value is unknown.
    #[error("unknown {what} type {number}")]
    UnknownType {
        /// The kind of item whose type is unknown, such as `"event"` or `"transaction"`.
        what: &'static str,
        /// The unknown number as read from the wire.
        number: i64,
    },
    /// A value is invalid; the message names the value and the reason.
    #[error("{0}")]
    Invalid(String),
}
