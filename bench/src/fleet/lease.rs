//! Lets consecutive scenarios use the same servers, so that Apache's JVMs stay warm.

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

use super::Fleet;

/// Holds a running fleet between two scenarios. All scenarios that share a slot must use the same implementation,
/// ensemble size and conditions.
#[derive(Debug, Clone, Default)]
pub struct FleetSlot(Rc<RefCell<Option<Fleet>>>);

impl FleetSlot {
    pub(super) fn take(&self) -> Option<Fleet> {
        self.0.take()
    }
}

/// A scenario's exclusive use of a fleet. On drop, the fleet returns to its slot, or stops if it has none.
#[derive(Debug)]
pub struct FleetLease {
    /// `None` only during the drop.
    fleet: Option<Fleet>,
    slot: Option<FleetSlot>,
}

impl FleetLease {
    pub(super) fn new(fleet: Fleet, slot: Option<&FleetSlot>) -> Self {
        Self {
            fleet: Some(fleet),
            slot: slot.cloned(),
        }
    }
}

impl Deref for FleetLease {
    type Target = Fleet;

    fn deref(&self) -> &Fleet {
        self.fleet.as_ref().expect("a lease has its fleet")
    }
}

impl DerefMut for FleetLease {
    fn deref_mut(&mut self) -> &mut Fleet {
        self.fleet.as_mut().expect("a lease has its fleet")
    }
}

impl Drop for FleetLease {
    fn drop(&mut self) {
        if let Some(slot) = &self.slot {
            slot.0.replace(self.fleet.take());
        }
    }
}
