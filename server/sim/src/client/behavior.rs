//! The requests of the applications on slow links. Sizes are scaled down like the server's memory budgets.

use bytes::Bytes;
use zk_wire::client::request::CreateRequest;
use zk_wire::client::{MultiOp, ReadOp, Request};

use super::{EPHEMERAL, Library};
use crate::dice::Dice;
use crate::queue::Us;
use crate::workload::create_persistent;

/// The number of large znodes. Together they exceed the smaller limit for slow clients.
const VALUES: usize = 64;

/// The size of a large znode: big enough that the server treats a read as expensive, and that the reply shares the value
/// with the tree instead of copying it.
const VALUE_BYTES: usize = 80_000;

/// The size of a znode whose value is copied into each reply.
const ITEM_BYTES: usize = 4_000;

/// The size of a slow or stalled upload.
const UPLOAD_BYTES: usize = 140_000;

/// The most values that a stalled reader requests in one multiRead.
const COPIES_MAX: usize = 8;

/// The mode of addWatch for a persistent recursive watch.
const RECURSIVE: i32 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behavior {
    /// Creates the znodes that the other applications use.
    Setup,
    /// An application that overwrites all large znodes once, and triggers a burst of watch notifications.
    Owner,
    /// An application that alternates between reading a large znode and sending a pipeline of small requests.
    Light,
    /// Alternates between a large multiRead and a large write.
    Heavy,
    /// An application that reads a znode whenever it gets a watch event for it, like `CuratorCache`.
    Cache,
    /// An application that only reads its watch events, apart from a read and a write every second. Its write must take
    /// effect without waiting for those events.
    Watcher,
    /// An application that keeps writing large values over a slow link.
    SlowUpload,
    /// An application that requests all large znodes at once.
    Export,
    /// An application that sends many reads and then large writes before it reads any reply from its socket, like kazoo.
    Batch,
    /// An application that requests large replies and never reads them. It only sends pings from then on.
    StalledReader,
    /// An application that sends the beginning of a large write request and never completes it.
    StalledUpload,
}

fn value(n: usize) -> String {
    format!("/value-{}", n % VALUES)
}

/// Returns the path of the znode that the caches watch. The path is long, so that each notification is large.
fn service() -> String {
    format!("/services/{}", "x".repeat(450))
}

fn get(path: String) -> Request {
    Request::GetData { path, watch: false }
}

fn set(path: String, len: usize) -> Request {
    let (data, version) = (Some(Bytes::from(vec![b'x'; len])), -1);
    Request::SetData {
        path,
        data,
        version,
    }
}

pub(super) fn take_lock(id: u8) -> Request {
    let mut request = create_persistent(&format!("/lock-{id}"));
    if let Request::Create {
        create: CreateRequest { flags, .. },
        ..
    } = &mut request
    {
        *flags = EPHEMERAL;
    }
    request
}

impl Behavior {
    pub(super) fn library(self) -> Library {
        match self.blocks_in_writes() {
            true => Library::Kazoo,
            false => Library::Java,
        }
    }

    pub(crate) fn timeout_ms(self) -> i32 {
        match self {
            Self::Cache | Self::Export | Self::Watcher | Self::Heavy => 6_000,
            Self::Setup
            | Self::SlowUpload
            | Self::Owner
            | Self::Light
            | Self::Batch
            | Self::StalledReader
            | Self::StalledUpload => 15_000,
        }
    }

    pub(super) fn blocks_in_writes(self) -> bool {
        self == Self::Batch
    }

    pub(super) fn stalls(self) -> bool {
        matches!(self, Self::StalledReader | Self::StalledUpload)
    }

    pub(crate) fn has_slow_link(self) -> bool {
        matches!(
            self,
            Self::Cache | Self::Export | Self::Watcher | Self::SlowUpload
        )
    }

    /// Returns the request with which each connection begins.
    pub(super) fn subscription(self) -> Option<Request> {
        matches!(self, Self::Cache | Self::Watcher).then(|| Request::AddWatch {
            path: "/services".into(),
            mode: RECURSIVE,
        })
    }

    /// Returns the requests of one round, and the minimum pause before the next. A round starts once the previous one is answered.
    pub(super) fn act(self, round: u64, dice: &mut Dice) -> (Vec<Request>, Us) {
        let values = (0..VALUES).map(value);
        let any = value(dice.below(VALUES));
        let item = || "/item".to_owned();
        match self {
            Self::Setup => {
                let paths = ["/services".to_owned(), service(), item()]
                    .into_iter()
                    .chain(values.clone());
                let fill = values
                    .map(|path| set(path, VALUE_BYTES))
                    .chain([set(item(), ITEM_BYTES)]);
                (
                    paths
                        .map(|path| create_persistent(&path))
                        .chain(fill)
                        .collect(),
                    Us::MAX,
                )
            }
            Self::Owner if round == 0 => {
                let change = MultiOp::SetData {
                    path: service(),
                    data: None,
                    version: -1,
                };
                (
                    vec![Request::Multi(vec![change; 100]); 10 + dice.below(8)],
                    0,
                )
            }
            Self::Owner => (values.map(|path| set(path, VALUE_BYTES)).collect(), Us::MAX),
            Self::Light | Self::Heavy => {
                let requests = match (self == Self::Heavy, round.is_multiple_of(2)) {
                    (false, true) => vec![get(any)],
                    (false, false) => (0..20)
                        .flat_map(|_| [set(item(), ITEM_BYTES), get(item())])
                        .collect(),
                    (true, true) => {
                        vec![Request::MultiRead(vec![ReadOp::GetData { path: any }; 2])]
                    }
                    (true, false) => vec![set(any, VALUE_BYTES)],
                };
                (requests, dice.between(200_000, 1_000_000))
            }
            Self::Cache => (Vec::new(), Us::MAX),
            Self::Watcher => {
                let exists = Request::Exists {
                    path: item(),
                    watch: false,
                };
                (vec![exists, set("/".to_owned(), 0)], 1_000_000)
            }
            Self::Export => (values.map(get).collect(), Us::MAX),
            Self::Batch => {
                let mut requests = vec![set(item(), ITEM_BYTES)];
                requests.resize(300 + dice.below(150), get(item()));
                requests.extend(vec![set(any, VALUE_BYTES); 4 + dice.below(28)]);
                (requests, Us::MAX)
            }
            Self::StalledReader => {
                let copies = Request::MultiRead(vec![
                    ReadOp::GetData { path: any };
                    1 + dice.below(COPIES_MAX)
                ]);
                (vec![copies; 20], 0)
            }
            Self::SlowUpload | Self::StalledUpload => (vec![set(any, UPLOAD_BYTES)], 0),
        }
    }
}
