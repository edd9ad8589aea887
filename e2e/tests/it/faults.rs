//! Servers treated badly.

mod abuse;
mod disks;
#[cfg(target_os = "linux")]
mod full_disk;
mod histories;
mod limits;
mod overload;
mod refusals;
