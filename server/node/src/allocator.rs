//! Selects the global allocator, and makes it return free memory to the operating system while the server is idle.

use std::hint::black_box;
use std::thread;
use std::time::Duration;

/// A burst of clients leaves the heap fragmented. glibc's allocator never releases such memory, so the server would
/// hold several times what it needs; mimalloc returns it to the operating system.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Interval at which the allocator is prompted to release free memory.
const PERIOD: Duration = Duration::from_secs(10);

/// Starts a thread that periodically makes mimalloc release memory that has been free for a second. mimalloc does so
/// only when a thread requests more memory or exits, and neither happens in an idle server.
pub(crate) fn spawn_purge_thread() {
    let begun = thread::Builder::new()
        .name("quorate-memory".into())
        .spawn(|| {
            loop {
                thread::sleep(PERIOD);
                // The exit of a thread triggers a mimalloc purge only if that thread has allocated, so allocate one
                // byte.
                let end = thread::Builder::new().spawn(|| drop(black_box(Box::new(0_u8))));
                if let Ok(thread) = end {
                    let _ended = thread.join();
                }
            }
        });
    if let Err(e) = begun {
        tracing::warn!(
            "cannot start the thread that returns unused memory to the system: {e}; the server may \
                        use more memory than it needs"
        );
    }
}
