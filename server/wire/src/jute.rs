//! Jute, the serialization format of all ZooKeeper records: big-endian fields in order, without tags or padding.

mod reader;
mod writer;

pub use reader::Reader;
pub(crate) use reader::decode_utf8_lossy;
pub use writer::Writer;
