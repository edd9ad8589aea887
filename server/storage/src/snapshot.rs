//! Snapshot files. Each holds a full copy of the tree and is named after its last zxid.

pub(crate) mod compressed;
pub(crate) mod format;
pub(crate) mod pristine;
pub(crate) mod reader;
pub(crate) mod writer;
