//! The transaction log: a sequence of files, each named after the zxid of its first record.

pub(crate) mod format;
pub(crate) mod reader;
pub(crate) mod recover;
pub(crate) mod writer;
