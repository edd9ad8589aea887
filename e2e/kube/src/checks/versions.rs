//! Installs the chart of the previous release in place of the current one, for the checks that upgrade from it.

use anyhow::{Context, Result};
use quorate_testkit::released;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::backups::delete;
use super::{CheckContext, reset_ensemble};
use crate::images::{self, Images};
use crate::install::{CHART, again, remove, values, wait_for_old_operators};
use crate::repository_file;

/// The images of the release to upgrade from, and of the current checkout.
pub(super) struct Versions {
    pub(super) old: Images,
    pub(super) new: Images,
    /// The chart's values for the new images.
    values: NamedTempFile,
}

impl Versions {
    /// Installs the current chart and operator, with `changes` to their values.
    pub(super) fn install_current(
        &self,
        context: &CheckContext<'_>,
        changes: &Value,
    ) -> Result<()> {
        let kubectl = context.zke.kubectl;
        again(
            kubectl,
            &repository_file(CHART),
            self.values.path(),
            changes,
        )?;
        wait_for_old_operators(context.progress, kubectl)
    }
}

/// Runs `work` with the chart, the CRDs and the operator of the previous release, and then installs the current ones again.
pub(super) fn with_release(
    context: &CheckContext<'_>,
    work: impl FnOnce(&Versions) -> Result<String>,
) -> Result<String> {
    let kubectl = context.zke.kubectl;
    let versions = Versions {
        old: images::load_from(context.progress, context.layout, &released::directory()?)?,
        new: images::load(context.progress, context.layout)?,
        values: NamedTempFile::new()?,
    };
    std::fs::write(&versions.values, values(kubectl)?.to_string())?;
    delete(&context.zke)?;
    remove(kubectl)?;
    let Images { server, operator } = &versions.old;
    let images = json!({ "image": image_value(operator)?, "serverImage": image_value(server)? });
    let chart = released::directory()?.join(CHART);
    let done =
        again(kubectl, &chart, versions.values.path(), &images).and_then(|()| work(&versions));
    versions.install_current(context, &json!({}))?;
    reset_ensemble(context)?;
    done
}

/// The chart's value for an image reference.
pub(super) fn image_value(reference: &str) -> Result<Value> {
    let (repository, tag) = reference
        .rsplit_once(':')
        .context("an image without a tag")?;
    Ok(json!({ "repository": repository, "tag": tag }))
}
