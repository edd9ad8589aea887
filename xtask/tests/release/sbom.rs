//! Checks that each binary's SBOM lists every crate whose source paths appear in the binary.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::Value;

/// Returns the registry crates whose source paths appear in `binary`, as the locations of panics do.
fn in_binary(binary: &[u8]) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(binary);
    let paths = text.split("/registry/src/").skip(1);
    let names = paths.filter_map(|path| path.split('/').nth(1));
    names.map(str::to_owned).collect()
}

/// Checks each binary against its SBOM. `images` contains the unpacked images, and `downloads` the plugin and the SBOMs.
pub(crate) fn bills_name_the_crates_of_the_binaries(images: &Path, downloads: &Path) {
    for (path, binary) in [
        (images.join("quorate"), "quorate"),
        (images.join("quorate-operator"), "quorate-operator"),
        (
            downloads.join("kubectl-quorate-linux-amd64"),
            "kubectl-quorate",
        ),
    ] {
        let bill = fs::read_to_string(downloads.join(format!("{binary}.cdx.json"))).unwrap();
        let bill: Value = serde_json::from_str(&bill).unwrap();
        assert_eq!(bill["bomFormat"], "CycloneDX");
        let components = bill["components"].as_array().unwrap();
        let named: BTreeSet<String> = components
            .iter()
            .map(|component| {
                let licence = &component["licenses"][0]["expression"];
                assert!(licence.is_string(), "{component} has no licence");
                let text = |key: &str| component[key].as_str().unwrap().to_owned();
                format!("{}-{}", text("name"), text("version"))
            })
            .collect();
        let found = in_binary(&fs::read(path).unwrap());
        assert!(found.len() > 20, "{binary} names its crates: {found:?}");
        let missing: Vec<_> = found.difference(&named).collect();
        assert!(
            missing.is_empty(),
            "in {binary} and not in its bill: {missing:?}"
        );
    }
}
