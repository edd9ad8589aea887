//! Waits for many sockets and for a moment at once: epoll and a timer of the kernel, which is exact to some
//! microseconds where the time-out of epoll counts in milliseconds.

use std::fmt;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use anyhow::Result;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

/// Most sockets that are reported at once: whichever is reported last waits for the others.
const EVENTS_MAX: usize = 32;

/// The key of the timer.
const TIMER: u64 = u64::MAX;

/// A wait that is longer is left to the time-out of epoll, down to this rest.
const EXACT: Duration = Duration::from_millis(10);

/// The sockets and the timer.
pub struct Poller {
    epoll: OwnedFd,
    timer: OwnedFd,
    armed: bool,
    events: Vec<epoll::Event>,
}

impl fmt::Debug for Poller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Poller").finish_non_exhaustive()
    }
}

/// A socket that can be read or written.
#[derive(Debug, Clone, Copy)]
pub struct Ready {
    /// Index of the node.
    pub key: usize,
    /// Whether there is something to read, or an error to fetch.
    pub read: bool,
    /// Whether there is room to write.
    pub write: bool,
}

impl Poller {
    /// Waits for nothing yet.
    ///
    /// # Errors
    /// As the system's.
    pub fn new() -> Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        epoll::add(&epoll, &timer, EventData::new_u64(TIMER), EventFlags::IN)?;
        Ok(Self {
            epoll,
            timer,
            armed: false,
            events: Vec::with_capacity(EVENTS_MAX),
        })
    }

    /// Tells of this socket, under this key, when it can be read.
    ///
    /// # Errors
    /// As the system's.
    pub fn add(&self, socket: impl AsFd, key: usize) -> Result<()> {
        let key = EventData::new_u64(u64::try_from(key)?);
        Ok(epoll::add(&self.epoll, socket, key, EventFlags::IN)?)
    }

    /// Tells of it also when it can be written, or not any more.
    ///
    /// # Errors
    /// As the system's.
    pub fn watch_room(&self, socket: impl AsFd, key: usize, watch: bool) -> Result<()> {
        let key = EventData::new_u64(u64::try_from(key)?);
        let room = if watch {
            EventFlags::OUT
        } else {
            EventFlags::empty()
        };
        let flags = EventFlags::IN | room;
        Ok(epoll::modify(&self.epoll, socket, key, flags)?)
    }

    /// Waits for at most `limit`, perhaps less, and puts into `ready` what can be used.
    ///
    /// # Errors
    /// As the system's.
    pub fn wait(&mut self, limit: Duration, ready: &mut Vec<Ready>) -> Result<()> {
        let exact = limit < EXACT && !limit.is_zero();
        if exact || self.armed {
            // What is set anew has not fired: so nobody needs to read the timer.
            self.set_timer(if exact { limit } else { Duration::ZERO })?;
        }
        let coarse = Timespec::try_from(limit.saturating_sub(EXACT / 2))?;
        let timeout = Some(coarse).filter(|_| !exact);
        self.events.clear();
        match epoll::wait(
            &self.epoll,
            spare_capacity(&mut self.events),
            timeout.as_ref(),
        ) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        ready.clear();
        for event in &self.events {
            let (flags, data) = (event.flags, event.data);
            if data.u64() != TIMER {
                ready.push(Ready {
                    key: usize::try_from(data.u64())?,
                    read: flags.intersects(EventFlags::IN | EventFlags::ERR | EventFlags::HUP),
                    write: flags.contains(EventFlags::OUT),
                });
            }
        }
        Ok(())
    }

    /// Lets the timer fire after `delay`, or never if that is nothing.
    fn set_timer(&mut self, delay: Duration) -> Result<()> {
        let time = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec::try_from(delay)?,
        };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &time)?;
        self.armed = !delay.is_zero();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_wait_ends_with_its_limit_or_with_a_socket() {
        let mut poller = Poller::new().unwrap();
        let (mut near, far) = UnixStream::pair().unwrap();
        poller.add(&far, 7).unwrap();
        let mut ready = Vec::new();
        let began = Instant::now();
        poller.wait(Duration::from_micros(300), &mut ready).unwrap();
        assert!(ready.is_empty() && began.elapsed() >= Duration::from_micros(300));
        near.write_all(b"x").unwrap();
        poller.wait(Duration::from_secs(60), &mut ready).unwrap();
        assert!(matches!(
            ready[..],
            [Ready {
                key: 7,
                read: true,
                write: false
            }]
        ));
        poller.watch_room(&far, 7, true).unwrap();
        poller.wait(Duration::from_secs(60), &mut ready).unwrap();
        assert!(matches!(
            ready[..],
            [Ready {
                read: true,
                write: true,
                ..
            }]
        ));
    }
}
