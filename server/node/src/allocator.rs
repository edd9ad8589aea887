//! The allocator, and memory that goes back to the system although nothing else happens.

use std::hint::black_box;
use std::thread;
use std::time::Duration;

/// What many clients held at once is in small pieces between those that stay. glibc keeps such memory for good and a
/// server then has several times what it needs; this one gives it back.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How often it is seen to.
const PERIOD: Duration = Duration::from_secs(10);

/// Starts a thread that lets the allocator give back what has been free for a second. It does so by itself when a
/// thread fetches more or ends, and a server whose clients are gone does neither.
pub(crate) fn give_back() {
    let begun = thread::Builder::new()
        .name("quorate-memory".into())
        .spawn(|| {
            loop {
                thread::sleep(PERIOD);
                // Only threads that have had memory count.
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
