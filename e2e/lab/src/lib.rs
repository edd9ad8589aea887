//! The lab: fault and compatibility tests of local Quorate and Apache ZooKeeper ensembles. They need no Kubernetes.
//!
//! The binary `quorate-e2e` has a subcommand for each, and the `interop` tests run their short forms.

pub mod browser;
pub mod certificates;
pub mod differential;
pub mod disk_faults;
pub mod faults;
pub mod fill;
pub mod gray;
pub mod histories;
pub mod kill_loop;
pub mod lab;
pub mod limits;
pub mod lost_data;
pub mod migrate;
pub mod mixed;
pub mod overload;
pub mod reconfig;
pub mod runbooks;
pub mod screenshots;
pub mod slow_links;
pub mod soak;
pub mod suites;
pub mod transfers;
pub mod twin;

/// The values selected on the command line. An empty list selects all.
fn or_all<T: clap::ValueEnum>(selected: &[T]) -> &[T] {
    match selected {
        [] => T::value_variants(),
        _ => selected,
    }
}
