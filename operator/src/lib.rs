//! The Quorate operator: reconciles `ZkEnsemble` objects into running ensembles, and provisions their tenants.
//!
//! - `ensemble`: the controller and the stages of a reconcile;
//! - `members`: the client that queries and reconfigures servers;
//! - `error`, `api_error`: the errors of a reconcile, and the parser for the API server's error responses;
//! - `key`: the root key from which the operator's passwords are derived;
//! - `quantity`: parsing and comparison of Kubernetes quantities;
//! - `scope`: the namespaces to watch;
//! - `leadership`: leader election among operator replicas;
//! - `calls`, `call_limit`, `read_retry`: names, timeouts and retries of API server requests;
//! - `failpoints`: fault injection, in test builds only;
//! - `health`, `metrics`, `traces`, `log_levels`: probes and observability.
//!
//! Several replicas may run, but only the Lease holder is active. Steps carry preconditions, so two active operators
//! would not corrupt an ensemble, but they could take two disruptive steps at once.

mod api_error;
pub mod call_limit;
mod calls;
pub mod ensemble;
pub mod error;
#[cfg(any(test, feature = "failpoints"))]
pub mod failpoints;
#[cfg(test)]
mod fixtures;
pub mod health;
pub mod key;
#[cfg(test)]
mod label_tests;
pub mod leadership;
pub mod log_levels;
pub mod members;
pub mod metrics;
pub mod quantity;
#[cfg(test)]
mod rbac_tests;
pub mod read_retry;
pub mod scope;
#[cfg(test)]
mod seeded_rng;
pub mod traces;
