//! The twin test, a differential test: it sends the same requests to live Apache ZooKeeper and Quorate servers, and
//! compares every byte of every reply and event.
//!
//! `reply` normalizes values that cannot be equal: timestamps, session ids, passwords, ports and the order of unordered
//! lists. For intentional differences (`docs/reference/differences.md`), the test asserts the difference itself.
//!
//! `scenarios` reads the scripts in `e2e/twin/`, using the syntax of `text`. `random` generates scripts from a seed,
//! and `shrink` minimizes a script that shows a difference.

pub mod job;
pub mod link;
pub mod login;
pub mod ops;
pub mod pair;
pub mod random;
pub mod reply;
pub mod request;
pub mod scenarios;
pub mod script;
pub mod shrink;
pub mod side;
mod snapshot;
pub mod text;
pub mod transcript;
