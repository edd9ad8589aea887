//! The kinds of watches. Mirrors Apache's `WatcherMode`, `WatchStats` and `Watcher.WatcherType`.

/// Distinguishes watches on a node's data from watches on its children, like Apache's two watch managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Registry {
    /// Watches on a node's existence and data, set by exists, getData and addWatch.
    Data,
    /// Watches on a node's list of children, set by getChildren and non-recursive addWatch.
    Child,
}

/// The lifetime and scope of a watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// A one-shot watch, removed by its first event.
    Standard,
    /// A watch on one path that stays registered after it fires.
    Persistent,
    /// A persistent watch on a path and all of its descendants.
    Recursive,
}

impl Mode {
    /// Decodes the mode of an addWatch request. One-shot watches have no wire value.
    pub(crate) fn from_wire(number: i32) -> Option<Self> {
        match number {
            0 => Some(Self::Persistent),
            1 => Some(Self::Recursive),
            _ => None,
        }
    }

    fn bit(self) -> u8 {
        match self {
            Self::Standard => 1,
            Self::Persistent => 2,
            Self::Recursive => 4,
        }
    }
}

/// A bit set of the watch modes that one connection has on one path, for either data or child watches. The modes are
/// independent of each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Modes(u8);

impl Modes {
    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn has(self, mode: Mode) -> bool {
        self.0 & mode.bit() != 0
    }

    pub(super) fn with(self, mode: Mode) -> Self {
        Self(self.0 | mode.bit())
    }

    pub(super) fn without(self, mode: Mode) -> Self {
        Self(self.0 & !mode.bit())
    }
}

/// The type of watch that a checkWatches or removeWatches request selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatcherType {
    /// One-shot watches on a node's children.
    Children,
    /// One-shot watches on a node's existence and data.
    Data,
    /// Watches of any type.
    Any,
    /// Persistent watches that are not recursive.
    Persistent,
    /// Persistent recursive watches.
    Recursive,
}

impl WatcherType {
    /// Decodes the watcher type of a checkWatches or removeWatches request.
    pub(crate) fn from_wire(number: i32) -> Option<Self> {
        match number {
            1 => Some(Self::Children),
            2 => Some(Self::Data),
            3 => Some(Self::Any),
            4 => Some(Self::Persistent),
            5 => Some(Self::Recursive),
            _ => None,
        }
    }
}
