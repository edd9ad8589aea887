//! The workloads of the overload test. At scale 10, requests have their maximum legal size.

use std::iter::repeat_n;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_testkit::peers::client::flags::{EPHEMERAL, PERSISTENT};
use quorate_testkit::peers::{Client, wait_for};
use zk_wire::client::keeper::{Batch, KeeperRead, ReadKind};
use zk_wire::client::request::{CreateOp, CreateRequest, PersistentWatches, ReconfigRequest};
use zk_wire::client::{ErrorCode, MultiOp, MultiResult, ReadOp, Request, SetWatchesRequest};
use zk_wire::{Acl, Id, Zxid};

use super::requests::{LONGEST, ROOT, Run, all, connect, create_op, login, multis, node, refused};
use super::watchers::herd_watchers;

/// A named workload of the overload test.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) run: fn(&mut Run) -> Result<()>,
    /// Maximum allowed peak memory of each server since its start, in bytes. The cgroup's memory limit applies as well.
    pub(super) peak_max: u64,
}

const fn case(name: &'static str, run: fn(&mut Run) -> Result<()>) -> Case {
    Case {
        name,
        run,
        peak_max: u64::MAX,
    }
}

pub(super) const CASES: &[Case] = &[
    Case {
        // Allow 32 MiB for an idle server, plus the server's memory limits for one request and for its results, 64 MiB each.
        peak_max: (32 + 64 + 64) << 20,
        ..case("keeper-multi-read", keeper_multi_read)
    },
    case("large-nodes", large_nodes),
    case("many-nodes", many_nodes),
    case("long-names", long_names),
    case("deep-paths", deep_paths),
    case("multi-under-large-parent", multi_under_large_parent),
    case("long-acls", long_acls),
    case("identities", identities),
    case("quotas", quotas),
    case("herd-get-data", herd_get_data),
    case("herd-get-children", herd_get_children),
    case("herd-watchers", herd_watchers),
    case("multi-read", multi_read),
    case("watches", watches),
    case("notifications", notifications),
    case("small-requests", small_requests),
    case("mass-expiry", mass_expiry),
    case("million-ephemerals", million_ephemerals),
];

fn root() -> String {
    ROOT.to_owned()
}

fn children(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{ROOT}/{n:07}")).collect()
}

/// Returns a znode value whose size grows with the scale, up to [`LONGEST`].
fn data(run: &Run) -> Bytes {
    vec![b'x'; LONGEST * run.scale / 10].into()
}

fn set(path: String, data: &Bytes) -> Request {
    let data = Some(data.clone());
    Request::SetData {
        path,
        data,
        version: -1,
    }
}

fn set_acl(acl: Vec<Acl>) -> Request {
    Request::SetAcl {
        path: root(),
        acl: Some(acl),
        version: -1,
    }
}

fn wait_until_empty(client: &mut Client) -> Result<()> {
    wait_for("the end of the ephemerals", Duration::from_secs(60), || {
        let (_, stat) = client.get(ROOT, false)?;
        ensure!(stat.num_children == 0, "{} are left", stat.num_children);
        Ok(())
    })
}

/// Pipelines all forms of create, and then setData, with large values.
fn large_nodes(run: &mut Run) -> Result<()> {
    let (data, paths) = (data(run), children(40));
    let forms = [
        (CreateOp::Create, 0),
        (CreateOp::Create2, 0),
        (CreateOp::Container, 4),
        (CreateOp::Ttl, 5),
    ];
    let creates = paths
        .iter()
        .zip(forms.into_iter().cycle())
        .map(|(path, (op, flags))| {
            let mut create = node(path.clone(), &data, flags);
            create.ttl_ms = if op == CreateOp::Ttl {
                3_600_000
            } else {
                create.ttl_ms
            };
            Request::Create { create, op }
        });
    all(&mut run.client, creates)?;
    all(
        &mut run.client,
        paths
            .iter()
            .cycle()
            .take(400)
            .map(|path| set(path.clone(), &data)),
    )?;
    run.created.extend(paths);
    Ok(())
}

/// Pipelines many individual creates and deletes.
fn many_nodes(run: &mut Run) -> Result<()> {
    let paths = children(10_000 * run.scale);
    let creates = paths.iter().map(|path| Request::Create {
        create: node(path.clone(), &Bytes::new(), PERSISTENT),
        op: CreateOp::Create,
    });
    all(&mut run.client, creates)?;
    all(
        &mut run.client,
        paths
            .into_iter()
            .map(|path| Request::Delete { path, version: -1 }),
    )
}

/// Creates children with long, nearly identical names in descending order, and lists them. At scale 10 the listing
/// exceeds the reply size limit.
fn long_names(run: &mut Run) -> Result<()> {
    for (count, len) in [(1_000 * run.scale, 2_500), (45, LONGEST * run.scale / 10)] {
        let name = |n: usize| format!("{ROOT}/{len}-{:05}{}{n:05}", n / 6, "x".repeat(len));
        run.create_all((0..count).rev().map(name).collect())?;
    }
    let list = Request::GetChildren {
        path: root(),
        watch: false,
    };
    match run.scale {
        1 => Ok(run.client.call(&list).map(drop)?),
        _ => refused(&mut run.client, &list, ErrorCode::MarshallingError),
    }
}

/// Creates a deep chain of znodes while a recursive watch exists. The total length of the paths is quadratic in the depth.
fn deep_paths(run: &mut Run) -> Result<()> {
    run.client.call(&Request::AddWatch {
        path: "/elsewhere".to_owned(),
        mode: 1,
    })?;
    let depth = (1_000_000 * run.scale).isqrt();
    run.create_all((1..=depth).map(|n| root() + &"/d".repeat(n)).collect())?;
    all(
        &mut run.client,
        repeat_n(Request::GetAllChildrenNumber { path: root() }, 1_000),
    )
}

fn multi_under_large_parent(run: &mut Run) -> Result<()> {
    let data = data(run);
    run.client.call(&set(root(), &data))?;
    let paths = children(1_000 * run.scale);
    let deletions = paths.iter().map(|path| MultiOp::Delete {
        path: path.clone(),
        version: -1,
    });
    let creations = paths.iter().map(|path| create_op(path.clone(), PERSISTENT));
    all(
        &mut run.client,
        repeat_n(Request::Multi(creations.chain(deletions).collect()), 20),
    )
}

/// Sets and reads an ACL that fills a whole request, and sends multis that check this ACL for each operation.
fn long_acls(run: &mut Run) -> Result<()> {
    let entry = |n: usize| Acl {
        perms: 31,
        id: Id::new("ip", &format!("10.0.{}.{}", n / 256, n % 256)),
    };
    let acl: Vec<Acl> = (0..3_800 * run.scale)
        .map(entry)
        .chain([Acl::world(31)])
        .collect();
    all(&mut run.client, repeat_n(set_acl(acl), 10))?;
    all(
        &mut run.client,
        repeat_n(Request::GetAcl { path: root() }, 10),
    )?;
    all(
        &mut run.client,
        repeat_n(
            Request::Exists {
                path: root(),
                watch: false,
            },
            100,
        ),
    )?;
    let check = MultiOp::Check {
        path: root(),
        version: -1,
    };
    let results = run.client.multi(vec![check; 50_000])?;
    ensure!(
        results.contains(&MultiResult::Error(ErrorCode::BadArguments.to_wire())),
        "the multi was not refused"
    );
    let read = ReadOp::GetData { path: root() };
    Ok(run
        .client
        .call(&Request::MultiRead(vec![read; 50_000]))
        .map(drop)?)
}

/// Authenticates one connection with the maximum number of identities, each very long. That is expensive because a follower
/// forwards all identities with each write, and each `auth` ACL entry expands to all of them.
fn identities(run: &mut Run) -> Result<()> {
    let name = |n: usize| format!("{n}{}", "u".repeat(380 * run.scale));
    all(&mut run.client, (0..255).map(|n| login(&name(n))))?;
    all(&mut run.client, repeat_n(Request::WhoAmI, 10))?;
    all(&mut run.client, repeat_n(set(root(), &Bytes::new()), 300))?;
    let entry = |perms| Acl {
        perms,
        id: Id::new("auth", ""),
    };
    let acl = Some((1..=100).map(entry).collect());
    let create = CreateRequest {
        acl,
        ..node(format!("{ROOT}/a"), &Bytes::new(), PERSISTENT)
    };
    let op = CreateOp::Create;
    refused(
        &mut run.client,
        &Request::Create { create, op },
        ErrorCode::BadArguments,
    )?;
    refused(
        &mut run.client,
        &login("one too many"),
        ErrorCode::AuthFailed,
    )?;
    run.client = connect(run.follower)?;
    Ok(())
}

/// Writes below a path with a quota whose `zookeeper_stats` znode is large. Then sends a multi that deletes and recreates that
/// znode many times, each of which makes the server recount a large subtree.
fn quotas(run: &mut Run) -> Result<()> {
    let quota = format!("/zookeeper/quota{ROOT}");
    let (limits, usage) = (
        format!("{quota}/zookeeper_limits"),
        format!("{quota}/zookeeper_stats"),
    );
    run.create_all(vec![quota, limits, usage.clone()])?;
    let figures: Vec<String> = (0..9_000 * run.scale).map(|n| format!("k{n}=1")).collect();
    run.client
        .call(&set(usage.clone(), &figures.join(",").into()))?;
    run.create_all(children(5_000 * run.scale))?;
    let recount = [
        MultiOp::Delete {
            path: usage.clone(),
            version: -1,
        },
        create_op(usage, PERSISTENT),
    ];
    let results = run
        .client
        .multi(recount.into_iter().cycle().take(10_000).collect())?;
    ensure!(
        results.contains(&MultiResult::Error(ErrorCode::BadArguments.to_wire())),
        "the multi was not refused"
    );
    Ok(())
}

fn herd_get_data(run: &mut Run) -> Result<()> {
    let data = data(run);
    run.client.call(&set(root(), &data))?;
    run.client.sync()?;
    for watch in [false, true] {
        run.herd(
            50,
            20,
            &Request::GetData {
                path: root(),
                watch,
            },
        )?;
    }
    Ok(())
}

fn herd_get_children(run: &mut Run) -> Result<()> {
    run.create_all(children(9_000 * run.scale))?;
    run.herd(
        250,
        1,
        &Request::GetChildren {
            path: root(),
            watch: true,
        },
    )?;
    run.herd(
        250,
        1,
        &Request::GetChildren2 {
            path: root(),
            watch: false,
        },
    )
}

/// Sends multiRead requests that each read a large znode, or list a large parent, many thousand times.
fn multi_read(run: &mut Run) -> Result<()> {
    let data = data(run);
    run.client.call(&set(root(), &data))?;
    run.create_all(children(5_000 * run.scale))?;
    for op in [
        ReadOp::GetData { path: root() },
        ReadOp::GetChildren { path: root() },
    ] {
        run.herd(2, 5, &Request::MultiRead(vec![op; 6_500 * run.scale]))?;
    }
    Ok(())
}

/// Sends the largest multi-read in ClickHouse Keeper's protocol dialect that can succeed. It uses short paths to fit in the most
/// reads, and its results reach the server's memory limit for one reply.
fn keeper_multi_read(run: &mut Run) -> Result<()> {
    let mut client = connect(run.follower)?;
    client.get("/keeper/feature_flags", false)?;
    let read = KeeperRead {
        path: root(),
        watch: false,
        kind: ReadKind::GetData,
    };
    let request = Request::KeeperRead(Batch::Multi(vec![read; 34_000 * run.scale]));
    for _ in 0..3 {
        client.call(&request)?;
    }
    Ok(client.close()?)
}

/// Sends setWatches, setWatches2, addWatch, checkWatches and removeWatches for many paths, and closes a
/// connection that has many watches.
fn watches(run: &mut Run) -> Result<()> {
    let paths = children(7_000 * run.scale);
    let none = SetWatchesRequest {
        relative_zxid: Zxid::ZERO,
        data: Vec::new(),
        exist: Vec::new(),
        child: Vec::new(),
        persistent: None,
        truncated_at_null: false,
    };
    let lasting = PersistentWatches {
        exact: paths.clone(),
        recursive: Vec::new(),
    };
    let carried = [
        SetWatchesRequest {
            data: paths.clone(),
            ..none.clone()
        },
        SetWatchesRequest {
            exist: paths.clone(),
            ..none.clone()
        },
        SetWatchesRequest {
            persistent: Some(lasting),
            ..none
        },
    ];
    for carried in carried {
        run.herd(2, 1, &Request::SetWatches(carried))?;
    }
    let each = paths.into_iter().flat_map(|path| {
        [
            Request::AddWatch {
                path: path.clone(),
                mode: 1,
            },
            Request::CheckWatches {
                path: path.clone(),
                kind: 3,
            },
            Request::RemoveWatches { path, kind: 3 },
        ]
    });
    all(&mut run.client, each)
}

/// Sends a multi of the maximum size that creates znodes in a subtree. Many clients watch that subtree
/// recursively, and never read their events.
fn notifications(run: &mut Run) -> Result<()> {
    let mut watchers = Vec::new();
    for _ in 0..50 * run.scale {
        let mut client = connect(run.leader)?;
        client.call(&Request::AddWatch {
            path: root(),
            mode: 1,
        })?;
        watchers.push(client);
    }
    run.create_all(children(17_000))
}

/// Sends many pings and syncs, syncs and SASL tokens of the maximum size, and a `reconfig` that exceeds the size limit.
fn small_requests(run: &mut Run) -> Result<()> {
    let long = "x".repeat(LONGEST * run.scale / 10);
    run.herd(20 * run.scale, 200, &Request::Ping)?;
    all(
        &mut run.client,
        repeat_n(Request::Sync { path: Some(root()) }, 5_000 * run.scale),
    )?;
    run.herd(
        10,
        5,
        &Request::Sync {
            path: Some(format!("/{long}")),
        },
    )?;
    run.herd(10, 5, &Request::Sasl { token: long.into() })?;
    let line = |id: usize| format!("server.{id}={}:1:2:observer", "h".repeat(4_000));
    let joining = Some((4..200).map(line).collect::<Vec<_>>().join(","));
    let reconfig = ReconfigRequest {
        joining,
        from_config: -1,
        ..ReconfigRequest::default()
    };
    run.client.call(&login("super"))?;
    refused(
        &mut run.client,
        &Request::Reconfig(reconfig),
        ErrorCode::BadArguments,
    )
}

/// Abandons many sessions with ephemeral znodes, so that they expire at about the same time.
fn mass_expiry(run: &mut Run) -> Result<()> {
    for (n, paths) in children(20_000 * run.scale).chunks(100).enumerate() {
        let mut client = Client::connect(run.leader, Duration::from_secs(12))?;
        multis(
            &mut client,
            60,
            paths.iter().map(|path| create_op(path.clone(), EPHEMERAL)),
        )?;
        if n.is_multiple_of(100) {
            run.client.call(&Request::Ping)?;
        }
    }
    wait_until_empty(&mut run.client)
}

/// Creates up to a million ephemeral znodes in one session, and then sends getEphemerals and closeSession.
fn million_ephemerals(run: &mut Run) -> Result<()> {
    let mut owner = connect(run.follower)?;
    let paths = children(100_000 * run.scale).into_iter();
    multis(&mut owner, 58, paths.map(|path| create_op(path, EPHEMERAL)))?;
    owner.call(&Request::GetEphemerals { prefix: None })?;
    run.client.call(&Request::Ping)?;
    owner.close()?;
    wait_until_empty(&mut run.client)
}
