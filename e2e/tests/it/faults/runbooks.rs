//! Tests that common ZooKeeper administration procedures have the same results on Quorate as on Apache.

use anyhow::Result;
use quorate_lab::runbooks::{self, Plan};
use quorate_testkit::peers::Kind;

#[test]
fn standalone_runbooks_and_first_ensembles_work() -> Result<()> {
    runbooks::run(&Plan {
        kinds: vec![Kind::Quorate],
        only: vec!["standalone".into()],
    })
}

#[test]
fn all_runbooks_work_as_they_do_on_apache() -> Result<()> {
    runbooks::run(&Plan::default())
}
