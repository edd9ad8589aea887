//! Tests how `StdFs` and the file helpers handle errors from the real operating system.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::txnlog::reader::fill;
use crate::{Fs, FsFile, StdFs, durable};

#[test]
fn only_enoent_counts_as_a_missing_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    std::fs::write(&file, b"four").unwrap();
    std::fs::create_dir(dir.path().join("directory")).unwrap();
    let missing = dir.path().join("missing");
    assert_eq!(StdFs.len(&file).unwrap(), Some(4));
    assert_eq!(StdFs.len(&missing).unwrap(), None);
    assert!(StdFs.is_dir(dir.path()).unwrap());
    assert!(!StdFs.is_dir(&file).unwrap() && !StdFs.is_dir(&missing).unwrap());
    // A path that cannot be inspected must be an error, and must not be reported as missing.
    let below = file.join("below");
    assert!(StdFs.len(&below).is_err() && StdFs.is_dir(&below).is_err());
    assert_eq!(StdFs.list(dir.path()).unwrap(), ["file"]);
}

#[test]
fn os_errors_are_propagated_except_not_found_on_remove_and_read() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("missing");
    assert!(StdFs.check_writable(dir.path()).is_ok());
    assert!(StdFs.check_writable(&missing).is_err());
    assert!(StdFs.sync_dir(dir.path()).is_ok());
    assert!(StdFs.sync_dir(&missing).is_err());
    let file = dir.path().join("file");
    std::fs::write(&file, b"").unwrap();
    assert!(durable::remove(&StdFs, &file).is_ok() && !file.exists());
    assert!(durable::remove(&StdFs, &missing).is_ok());
    assert!(durable::remove(&StdFs, dir.path()).is_err());
    // A file that cannot be opened must be an error, and must not be reported as missing.
    let below = Path::new("/dev/null/below");
    assert!(durable::read_bytes(&StdFs, below, 9).is_err());
    assert_eq!(durable::read_bytes(&StdFs, &missing, 9).unwrap(), None);
    // An fsync of `/dev/null` fails, and the error must be propagated.
    let mut nowhere = File::open("/dev/null").unwrap();
    assert!(FsFile::sync(&mut nowhere).is_err());
}

/// A reader that returns the given results in order, and then end of file.
struct ScriptedReader(Vec<io::Result<&'static [u8]>>);

impl Read for ScriptedReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let bytes: &[u8] = if self.0.is_empty() {
            &[]
        } else {
            self.0.remove(0)?
        };
        out[..bytes.len()].copy_from_slice(bytes);
        Ok(bytes.len())
    }
}

#[test]
fn fill_retries_interrupted_reads_and_returns_other_errors() {
    let mut out = [0; 6];
    let interrupted = Err(ErrorKind::Interrupted.into());
    let mut input = ScriptedReader(vec![
        Ok(&b"one"[..]),
        interrupted,
        Ok(&b"two"[..]),
        Ok(&b"more"[..]),
    ]);
    assert_eq!(fill(&mut input, &mut out).unwrap(), 6);
    assert_eq!(&out, b"onetwo");
    let mut fails = ScriptedReader(vec![
        Ok(&b"one"[..]),
        Err(io::Error::other("no")),
        Ok(&b"two"[..]),
    ]);
    assert!(fill(&mut fails, &mut out).is_err());
}

/// Uses a regular file instead of a read-only directory, to which root could still write.
#[test]
fn check_writable_on_a_regular_file_fails_with_permission_denied() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let refused = StdFs.check_writable(file.path()).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::PermissionDenied);
}
