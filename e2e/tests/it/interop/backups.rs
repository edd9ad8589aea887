//! Tests backup and restore with real servers and real object stores.

mod full_rate;
mod histories;
mod link;
mod stores;

use quorate_lab::lab::backup::{Backup, served};
