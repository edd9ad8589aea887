//! Jute, the serialization format of all ZooKeeper records: big-endian fields in order, without tags or padding.

mod reader;
mod writer;

pub use reader::Reader;
pub use writer::Writer;
