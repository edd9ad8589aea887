//! Wrappers for Linux-only system calls. On other platforms they return an error, so that the crate still compiles
//! there for the documentation checks.

use std::fs::File;
use std::io;
use std::path::Path;

pub use calls::{detach, enter_network_namespace, limit_open_files, unmount};

#[cfg(target_os = "linux")]
#[expect(
    clippy::missing_errors_doc,
    reason = "each returns the error of its system call"
)]
mod calls {
    use std::os::fd::AsFd;

    use rustix::mount::UnmountFlags;
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    use super::{File, Path, io};

    /// Unmounts a file system that is not in use.
    pub fn unmount(path: &Path) -> io::Result<()> {
        Ok(rustix::mount::unmount(path, UnmountFlags::empty())?)
    }

    /// Unmounts a file system lazily: it is released when its last user ends.
    pub fn detach(path: &Path) -> io::Result<()> {
        Ok(rustix::mount::unmount(path, UnmountFlags::DETACH)?)
    }

    /// Moves the calling thread into a network namespace.
    pub fn enter_network_namespace(namespace: &File) -> io::Result<()> {
        let kind = Some(LinkNameSpaceType::Network);
        Ok(move_into_link_name_space(namespace.as_fd(), kind)?)
    }

    /// Sets the soft and the hard limit of open files of another process.
    pub fn limit_open_files(pid: i32, max: u64) -> io::Result<()> {
        let (current, maximum) = (Some(max), Some(max));
        prlimit(
            Pid::from_raw(pid),
            Resource::Nofile,
            Rlimit { current, maximum },
        )?;
        Ok(())
    }
}

#[cfg(not(target_os = "linux"))]
#[expect(missing_docs, reason = "documented in the Linux variant")]
mod calls {
    use super::{File, Path, io};

    fn unsupported() -> io::Result<()> {
        Err(io::Error::other("this test runs only on Linux"))
    }

    pub fn unmount(_: &Path) -> io::Result<()> {
        unsupported()
    }

    pub fn detach(_: &Path) -> io::Result<()> {
        unsupported()
    }

    pub fn enter_network_namespace(_: &File) -> io::Result<()> {
        unsupported()
    }

    pub fn limit_open_files(_: i32, _: u64) -> io::Result<()> {
        unsupported()
    }
}
