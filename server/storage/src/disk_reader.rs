//! Reads what the disk holds of a file, past the memory of the system.
//!
//! When a write to the disk fails, fsync says so once, and Linux then takes the pages for clean: whoever
//! reads the file gets what was to be written, until the memory is needed for something else or the
//! machine restarts. Writing the same bytes again does not help either: ext4 forgets that the blocks were
//! never written, and they read as zeros after a restart, though the second fsync succeeded. So what may be
//! promised is read with `O_DIRECT`.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;

use rustix::io::{pread, retry_on_intr};

/// Offsets, lengths and places in memory are multiples of this: enough for every usual disk.
const UNIT: usize = 4096;
/// Bytes of one read.
const CHUNK_LEN: usize = 256 * UNIT;

/// A file that is read from the disk.
#[derive(Debug)]
pub struct DiskReader {
    file: File,
    /// Longer than a chunk, so that an aligned one fits in.
    room: Vec<u8>,
    /// Where the aligned chunk begins in it.
    aligned: usize,
    /// What of it was read and not given out.
    ready: Range<usize>,
    /// Where the next read of the disk begins.
    next: u64,
    ended: bool,
}

impl DiskReader {
    /// Opens a file; `None` where the file system has no such reads, as those in memory.
    pub(crate) fn open(path: &Path, offset: u64) -> io::Result<Option<Self>> {
        match Self::begin(path, offset) {
            Err(e) if has_none(&e) => Ok(None),
            other => other.map(Some),
        }
    }

    fn begin(path: &Path, offset: u64) -> io::Result<Self> {
        let file = open_uncached(path)?;
        let room = vec![0; CHUNK_LEN + UNIT];
        let aligned = room.as_ptr().align_offset(UNIT).min(UNIT);
        let into_unit = offset % UNIT as u64;
        let mut reader = Self {
            file,
            room,
            aligned,
            ready: aligned..aligned,
            next: offset - into_unit,
            ended: false,
        };
        reader.fill()?;
        let before = usize::try_from(into_unit).unwrap_or(0);
        reader.ready.start = (reader.ready.start + before).min(reader.ready.end);
        Ok(reader)
    }

    fn fill(&mut self) -> io::Result<()> {
        let chunk = self.aligned..self.aligned + CHUNK_LEN;
        let chunk = self.room.get_mut(chunk).unwrap_or_default();
        let got = retry_on_intr(|| pread(&self.file, &mut *chunk, self.next))?;
        // Only the end of a file stands inside of a unit.
        self.ended = got == 0 || got % UNIT != 0;
        self.next += got as u64;
        self.ready = self.aligned..self.aligned + got;
        Ok(())
    }
}

#[cfg(target_os = "linux")]
fn open_uncached(path: &Path) -> io::Result<File> {
    use rustix::fs::{Mode, OFlags, open};
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    Ok(retry_on_intr(|| open(path, flags, Mode::empty()))?.into())
}

/// `F_NOCACHE` is the closest that macOS has: it still returns pages that are cached already.
#[cfg(target_os = "macos")]
fn open_uncached(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    rustix::fs::fcntl_nocache(&file, true)?;
    Ok(file)
}

/// How a file system says that it cannot read so.
fn has_none(error: &io::Error) -> bool {
    let known = [rustix::io::Errno::INVAL, rustix::io::Errno::OPNOTSUPP];
    known
        .iter()
        .any(|e| error.raw_os_error() == Some(e.raw_os_error()))
}

impl Read for DiskReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.ready.is_empty() && !self.ended {
            self.fill()?;
        }
        let ready = self.room.get(self.ready.clone()).unwrap_or_default();
        let len = ready.len().min(out.len());
        for (to, from) in out.iter_mut().zip(ready) {
            *to = *from;
        }
        self.ready.start += len;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_part_of_any_length_is_read_as_through_the_memory() {
        // Beside the program of the tests, as /tmp may be in memory, where there is no disk to read.
        let program = std::env::current_exe().unwrap();
        let dir = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
        let path = dir.path().join("file");
        for len in [
            0,
            1,
            UNIT - 1,
            UNIT,
            UNIT + 1,
            CHUNK_LEN,
            2 * CHUNK_LEN + 77,
        ] {
            let content: Vec<u8> = (0..=250).cycle().take(len).collect();
            std::fs::write(&path, &content).unwrap();
            for offset in [0, 1, 511, UNIT, UNIT + 9, CHUNK_LEN - 1, len, len + UNIT] {
                let mut reader = DiskReader::open(&path, offset as u64).unwrap().unwrap();
                // Some file systems would refuse the next, unaligned read.
                assert!(reader.ended || len != UNIT + 1, "from {offset}");
                let mut found = Vec::new();
                reader.read_to_end(&mut found).unwrap();
                let expected = content.get(offset..).unwrap_or_default();
                assert!(found == expected, "{len} bytes from {offset}");
            }
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn what_has_no_disk_is_read_otherwise_and_what_cannot_be_read_is_an_error() {
        let open = |path: &str| DiskReader::open(Path::new(path), 0);
        assert!(open("/proc/self/status").unwrap().is_none());
        assert!(open("/proc/self/missing").is_err());
        let is_none = |e: rustix::io::Errno| has_none(&e.into());
        assert!(is_none(rustix::io::Errno::OPNOTSUPP));
        assert!(!is_none(rustix::io::Errno::IO), "a bad disk");
    }
}
