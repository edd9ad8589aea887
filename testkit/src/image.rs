//! Writes a docker-archive: a tar file with `manifest.json`, the image config and the layers.
//!
//! The layout is the "Combined Image JSON + Filesystem Changeset Format" of Docker's image specification v1.2, which
//! `ctr images import`, `docker load` and `kind load image-archive` all read. The output is reproducible: it does not
//! depend on timestamps, file owners or directory order.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::shell;

/// The unprivileged uid and gid that images run as. The number is the convention of distroless images.
pub const USER: &str = "65532:65532";

/// An image to be written.
#[derive(Debug, Clone)]
pub struct Image {
    /// The binary. It is copied to the image's root directory under the same file name. A dynamically linked binary,
    /// as `cargo build` makes it, is accompanied by this machine's loader and libraries.
    pub binary: PathBuf,
    /// Name and tag, as pods refer to it.
    pub reference: String,
    /// The entrypoint. If empty, the binary runs without arguments.
    pub entrypoint: Vec<String>,
}

/// Writes `image` to `out` and returns the digest of its config, which is the image id.
///
/// # Errors
/// Fails if the binary or a library cannot be read, the reference has no tag, or `out` cannot be written.
pub fn write(image: &Image, out: &Path) -> Result<String> {
    if !image
        .reference
        .rsplit('/')
        .next()
        .is_some_and(|name| name.contains(':'))
    {
        bail!(
            "image reference {:?} has no tag; write NAME:TAG",
            image.reference
        );
    }
    let name = file_name(&image.binary)?;
    let binary = read(&image.binary)?;
    let libraries = match has_interpreter(&binary) {
        true => shared_libraries(&image.binary)?,
        false => Vec::new(),
    };
    let mut files = vec![(name, 0o755, binary.as_slice())];
    for (path, content) in &libraries {
        files.push((path.trim_start_matches('/'), 0o755, content));
    }
    let layer = tar(&files)?;
    let entrypoint = match image.entrypoint.as_slice() {
        [] => vec![format!("/{name}")],
        given => given.to_vec(),
    };
    let settings = json!({ "User": USER, "Entrypoint": entrypoint, "WorkingDir": "/" });
    let architecture = architecture(&binary).unwrap_or("unknown");
    write_layers(&image.reference, architecture, &settings, &[&layer], out)
}

/// Writes an image archive from uncompressed `layers`, with `settings` as the container config. Returns the image id.
///
/// # Errors
/// Fails if `out` cannot be written.
pub fn write_layers(
    reference: &str,
    architecture: &str,
    settings: &Value,
    layers: &[&[u8]],
    out: &Path,
) -> Result<String> {
    let created = json!({ "created": "1970-01-01T00:00:00Z" });
    let digests: Vec<String> = layers.iter().map(|layer| hex(layer)).collect();
    let diff_ids: Vec<String> = digests.iter().map(|hex| format!("sha256:{hex}")).collect();
    let names: Vec<String> = digests.iter().map(|hex| format!("{hex}.tar")).collect();
    let config = serde_json::to_vec(&json!({
        "architecture": architecture,
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": settings,
        "rootfs": { "type": "layers", "diff_ids": diff_ids },
        "history": vec![created; layers.len()],
    }))?;
    let id = hex(&config);
    let config_name = format!("{id}.json");
    let manifest = serde_json::to_vec(&json!([{
        "Config": config_name,
        "RepoTags": [reference],
        "Layers": names,
    }]))?;
    let mut files = vec![
        ("manifest.json", 0o644, manifest.as_slice()),
        (&config_name, 0o644, &config),
    ];
    let layers = names.iter().zip(layers);
    files.extend(layers.map(|(name, layer)| (name.as_str(), 0o644, *layer)));
    let archive = tar(&files)?;
    let mut file =
        fs::File::create(out).with_context(|| format!("cannot write {}", out.display()))?;
    file.write_all(&archive)?;
    Ok(id)
}

/// The absolute paths and the contents of the loader and the shared libraries that `binary` needs.
fn shared_libraries(binary: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    // Remove the `LD_LIBRARY_PATH` that Cargo sets, so that `ldd` prints the paths at which the image's loader will look.
    let mut ldd = Command::new("ldd");
    let listing = shell::run(ldd.arg(binary).env_remove("LD_LIBRARY_PATH"))?;
    let paths = listing
        .split_whitespace()
        .filter(|word| word.starts_with('/'));
    paths
        .map(|path| Ok((path.to_owned(), read(Path::new(path))?)))
        .collect()
}

fn file_name(path: &Path) -> Result<&str> {
    let name = path.file_name().and_then(|name| name.to_str());
    name.with_context(|| format!("{} has no file name", path.display()))
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Returns the architecture of a 64-bit ELF file under its OCI name: `amd64` or `arm64`.
pub fn architecture(file: &[u8]) -> Option<&'static str> {
    if !file.starts_with(b"\x7fELF\x02") {
        return None;
    }
    match file.get(18..20)? {
        [62, 0] => Some("amd64"),
        [183, 0] => Some("arm64"),
        _ => None,
    }
}

fn tar(files: &[(&str, u32, &[u8])]) -> Result<Vec<u8>> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, mode, content) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(u64::try_from(content.len())?);
        header.set_mode(*mode);
        header.set_mtime(0);
        builder.append_data(&mut header, name, *content)?;
    }
    Ok(builder.into_inner()?)
}

/// The SHA-256 digest in hexadecimal.
pub fn hex(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

/// Whether `file` is a dynamically linked 64-bit ELF file, which means that it has a `PT_INTERP` program header.
pub fn has_interpreter(file: &[u8]) -> bool {
    const PT_INTERP: u64 = 3;
    let number = |at: usize, len: usize| -> Option<u64> {
        let bytes = file.get(at..at.checked_add(len)?)?;
        Some(
            bytes
                .iter()
                .rev()
                .fold(0, |value, byte| value << 8 | u64::from(*byte)),
        )
    };
    let headers = || -> Option<bool> {
        let table = usize::try_from(number(32, 8)?).ok()?;
        let size = usize::try_from(number(54, 2)?).ok()?;
        let count = usize::try_from(number(56, 2)?).ok()?;
        Some((0..count).any(|index| {
            index
                .checked_mul(size)
                .and_then(|offset| offset.checked_add(table))
                .and_then(|at| number(at, 4))
                == Some(PT_INTERP)
        }))
    };
    file.starts_with(b"\x7fELF\x02") && headers().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn image(directory: &Path, reference: &str) -> Image {
        let binary = directory.join("hello");
        fs::write(&binary, b"not really a program").unwrap();
        Image {
            binary,
            reference: reference.to_owned(),
            entrypoint: Vec::new(),
        }
    }

    /// Returns the files in a tar archive, by name.
    fn files_in(archive: &[u8]) -> std::collections::BTreeMap<String, Vec<u8>> {
        let mut files = std::collections::BTreeMap::new();
        for entry in tar::Archive::new(archive).entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            files.insert(entry.path().unwrap().display().to_string(), content);
        }
        files
    }

    fn first_layer(files: &std::collections::BTreeMap<String, Vec<u8>>) -> &[u8] {
        let manifest: Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        &files[manifest[0]["Layers"][0].as_str().unwrap()]
    }

    #[test]
    fn archive_is_reproducible_and_manifest_references_config_and_layer() {
        let directory = tempfile::tempdir().unwrap();
        let image = image(directory.path(), "example.org/hello:1");
        let out = directory.path().join("image.tar");
        let id = write(&image, &out).unwrap();
        let first = fs::read(&out).unwrap();
        assert_eq!(write(&image, &out).unwrap(), id);
        assert_eq!(fs::read(&out).unwrap(), first);

        let files = files_in(&first);
        let config_name = format!("{id}.json");
        let manifest: serde_json::Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        assert_eq!(manifest[0]["Config"], config_name);
        assert_eq!(manifest[0]["RepoTags"][0], "example.org/hello:1");
        let config: serde_json::Value = serde_json::from_slice(&files[&config_name]).unwrap();
        assert_eq!(config["config"]["User"], USER);
        assert_eq!(config["config"]["Entrypoint"][0], "/hello");
        let layer = first_layer(&files);
        assert_eq!(
            config["rootfs"]["diff_ids"][0],
            format!("sha256:{}", hex(layer))
        );
    }

    #[test]
    fn name_without_tag_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("image.tar");
        assert!(write(&image(directory.path(), "host:5000/hello"), &out).is_err());
        assert!(!out.exists());
    }

    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[test]
    fn dynamically_linked_binary_is_accompanied_by_its_loader_and_libc() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("image.tar");
        let shell = Image {
            binary: "/bin/sh".into(),
            ..image(directory.path(), "hello:1")
        };
        write(&shell, &out).unwrap();
        let files = files_in(&fs::read(&out).unwrap());
        let names: Vec<_> = files_in(first_layer(&files)).into_keys().collect();
        for part in ["/ld-linux", "/libc.so"] {
            assert!(names.iter().any(|name| name.contains(part)), "{names:?}");
        }
    }
}
