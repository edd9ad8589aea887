//! Tests that an upgrade from the previous release changes the versions of the charts and their images.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use quorate_testkit::{docs, released};
use serde_json::Value;

/// Returns `version` and `appVersion` of a chart in the sources at `root`.
fn chart_versions(root: &Path, chart: &str) -> Result<[Value; 2]> {
    let text = fs::read_to_string(root.join("charts").join(chart).join("Chart.yaml"))?;
    let metadata: Value = serde_saphyr::from_str(&text)?;
    let field = |key| metadata.get(key).cloned().context(key);
    Ok([field("version")?, field("appVersion")?])
}

/// `appVersion` is the default image tag. If it equaled that of the previous release, `helm upgrade` from that
/// release would replace no pod.
#[test]
fn charts_and_their_default_images_have_other_versions_than_in_the_previous_release() -> Result<()>
{
    for chart in ["quorate-operator", "quorate-ensemble"] {
        let [version, tag] = chart_versions(&docs::root(), chart)?;
        assert_eq!(tag, env!("CARGO_PKG_VERSION"), "{chart}");
        let [old_version, old_tag] = chart_versions(&released::directory()?, chart)?;
        assert_ne!(version, old_version, "{chart}");
        assert_ne!(tag, old_tag, "{chart}");
    }
    Ok(())
}
