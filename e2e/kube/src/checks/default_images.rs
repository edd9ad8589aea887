//! Tests that the chart never pulls its default images, whose registry host this project does not control.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use quorate_testkit::cluster;
use quorate_testkit::image::{self, Image};
use quorate_testkit::progress::PollResult;

use super::CheckContext;
use crate::install::{CHART, helm};
use crate::{binary, repository_file};

/// Timeout for a kubelet to report an imported image.
const LIMIT: Duration = Duration::from_secs(90);

/// Checks that the chart refuses to install while the nodes lack its default images, and otherwise sets `imagePullPolicy: Never`.
pub(super) fn are_never_pulled(context: &CheckContext<'_>) -> Result<String> {
    // Use a fresh tag, so that the nodes lack the images even if this check has run on the cluster before.
    let tag = format!("check-{}", jiff::Timestamp::now().as_second());
    let install = || {
        helm(context.zke.kubectl, |command| {
            command
                .args(["install", "defaults"])
                .arg(repository_file(CHART));
            command.args(["--namespace", context.zke.namespace, "--dry-run=server"]);
            command.arg(format!(
                "--set=crds.install=false,image.tag={tag},serverImage.tag={tag}"
            ));
        })
    };
    let Err(error) = install() else {
        bail!("the chart was accepted without its images");
    };
    ensure!(error.to_string().contains("image.repository"), "{error}");
    let directory = tempfile::tempdir()?;
    for name in ["quorate", "quorate-operator"] {
        let image = Image {
            binary: binary("QUORATE_OPERATOR_BIN")?,
            reference: format!("quorate.dev/{name}:{tag}"),
            entrypoint: Vec::new(),
        };
        let archive = directory.path().join(name);
        image::write(&image, &archive)?;
        cluster::load_image(context.progress, context.layout, &archive)?;
    }
    let manifest = context
        .progress
        .wait("the images on the nodes", LIMIT, || {
            Ok(install().map_or_else(
                |_| PollResult::Waiting("not reported yet".to_owned()),
                PollResult::Done,
            ))
        })?;
    let policies = manifest.matches("imagePullPolicy: ").count();
    let never = manifest.matches("imagePullPolicy: Never").count();
    ensure!(
        never == policies && never > 0,
        "{never} of {policies} containers never pull"
    );
    Ok("refused without the images, accepted with them".to_owned())
}
