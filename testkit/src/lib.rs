//! The shared fixtures of the tests, the benchmarks and the release tools.
//!
//! | subject | modules |
//! |---|---|
//! | local servers, and clients for them | [`peers`], [`client_program`], [`load`], [`plain_http`] |
//! | Kafka and Solr | [`applications`] |
//! | fault injection | [`disk`], [`network`], [`delay`], [`relay`], [`random`] |
//! | certificates | [`pki`], [`tls_files`] |
//! | a Kubernetes cluster on one Linux machine | [`cluster`], [`image`] |
//! | external programs | [`shell`], [`tools`], [`cache`], [`linux`], [`progress`] |
//! | the build of the previous release | [`released`] |
//! | the commands in the documentation | [`docs`] |
//!
//! The crate contains no tests of the product, and depends on neither a Kubernetes client nor a browser driver.

pub mod applications;
pub mod cache;
pub mod client_program;
pub mod cluster;
pub mod delay;
pub mod disk;
pub mod docs;
pub mod image;
pub mod linux;
pub mod load;
pub mod network;
pub mod peers;
pub mod pki;
pub mod plain_http;
pub mod progress;
pub mod random;
pub mod relay;
pub mod released;
pub mod shell;
pub mod tls_files;
pub mod tools;
