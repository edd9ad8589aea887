//! Wrappers for Linux-only system calls. On other platforms they return an error, so that the crate still compiles
//! there for the documentation checks.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

pub use calls::{
    delay_packets, detach, enter_network_namespace, limit_open_files, unmount, use_precise_timers,
};

#[cfg(target_os = "linux")]
#[expect(
    clippy::missing_errors_doc,
    reason = "each returns the error of its system call"
)]
mod calls {
    use std::collections::VecDeque;
    use std::os::fd::AsFd;
    use std::sync::atomic::Ordering;
    use std::thread;
    use std::time::Instant;

    use rustix::mount::UnmountFlags;
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    use super::{AtomicBool, Duration, File, Path, io};

    /// Polling interval of a netfilter queue, and so the jitter of its delay.
    const QUEUE_POLL_INTERVAL: Duration = Duration::from_millis(1);

    /// Accepts each packet of the netfilter queue `number` after `delay`, until `stop` is set. The kernel limits the
    /// queue to 1024 packets, and lets further ones pass.
    pub fn delay_packets(number: u16, delay: Duration, stop: &AtomicBool) -> io::Result<()> {
        let mut queue = nfq::Queue::open()?;
        queue.bind(number)?;
        queue.set_copy_range(number, 0)?;
        queue.set_recv_gso(number, true)?;
        queue.set_fail_open(number, true)?;
        queue.set_nonblocking(true);
        let mut held = VecDeque::new();
        while !stop.load(Ordering::Relaxed) {
            match queue.recv() {
                Ok(packet) => held.push_back((Instant::now() + delay, packet)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    thread::sleep(QUEUE_POLL_INTERVAL);
                }
                // The packet that we accepted is no longer queued: the kernel drops the queued packets of a downed
                // interface.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
            while held.front().is_some_and(|(due, _)| *due <= Instant::now())
                && let Some((_, mut packet)) = held.pop_front()
            {
                packet.set_verdict(nfq::Verdict::Accept);
                queue.verdict(packet)?;
            }
        }
        Ok(())
    }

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

    /// Makes the calling thread's timers expire on time. By default Linux may delay them by 50 µs.
    pub fn use_precise_timers() -> io::Result<()> {
        let slack = Some(std::num::NonZeroU64::MIN);
        Ok(rustix::thread::set_current_timer_slack(slack)?)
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
    use super::{AtomicBool, Duration, File, Path, io};

    fn unsupported() -> io::Result<()> {
        Err(io::Error::other("this test runs only on Linux"))
    }

    pub fn delay_packets(_: u16, _: Duration, _: &AtomicBool) -> io::Result<()> {
        unsupported()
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

    pub fn use_precise_timers() -> io::Result<()> {
        unsupported()
    }

    pub fn limit_open_files(_: i32, _: u64) -> io::Result<()> {
        unsupported()
    }
}
