//! Tests the export of generated trees, including names, values and ACLs that only other server implementations would store.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{self, Poll, Wake};

use bytes::Bytes;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use tokio::sync::Notify;
use zk_wire::data::perms::ALL;
use zk_wire::{Acl, Id, Stat};

use super::walk::Tree;
use super::*;
use crate::commands::export_file::Nodes;
use crate::commands::subtree::BATCH_BYTES;
use crate::output::Events;

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The value, the ACL and the names of the children.
type FakeNode = (Option<Bytes>, Vec<Acl>, Vec<String>);

/// A fake server's tree, with a client connection on which round trips are counted.
#[derive(Default)]
struct FakeTree {
    nodes: BTreeMap<String, FakeNode>,
    bytes_read: Cell<usize>,
    replies: Notify,
    round_trips: Cell<usize>,
}

impl FakeTree {
    fn add(&mut self, parent: &str, name: &str, data: Option<Bytes>, acl: Vec<Acl>) -> String {
        let path = below(parent, &format!("/{name}"));
        if let Some((_, _, names)) = self.nodes.get_mut(parent) {
            names.push(name.to_owned());
        }
        self.nodes
            .entry(path.clone())
            .or_insert((data, acl, Vec::new()));
        path
    }

    fn add_open(&mut self, parent: &str, name: &str, data: Option<Bytes>) -> String {
        self.add(parent, name, data, vec![Acl::world(ALL)])
    }

    /// Polls `work` to completion. Whenever it is blocked, answers all of its pending requests and counts one round trip.
    fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let (mut work, woken) = (pin!(work), Arc::<Woken>::default());
        let waker = woken.clone().into();
        loop {
            if let Poll::Ready(outcome) = work.as_mut().poll(&mut task::Context::from_waker(&waker))
            {
                return outcome;
            }
            if !woken.0.swap(false, Ordering::Relaxed) {
                self.round_trips.update(|count| count + 1);
                self.replies.notify_waiters();
            }
        }
    }

    fn export(&self) -> (Vec<u8>, Counts) {
        let mut out = Output::new(true, Events::new(Box::new(drop), true, false));
        let mut file = Vec::new();
        let counts = self
            .run(write_file(Walk::new(self, "/"), true, &mut out, &mut file))
            .unwrap();
        (file, counts)
    }
}

impl Tree for FakeTree {
    async fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
        Ok((self.nodes[path].1.clone(), self.children(path).await?.1))
    }

    async fn data(&self, path: &str) -> Result<Option<Bytes>, ClientError> {
        self.replies.notified().await;
        let data = self.nodes[path].0.clone();
        self.bytes_read
            .update(|bytes| bytes + data.as_ref().map_or(0, Bytes::len));
        Ok(data)
    }

    async fn children(&self, path: &str) -> Result<(Vec<String>, Stat), ClientError> {
        self.replies.notified().await;
        let (data, _, names) = &self.nodes[path];
        let stat = Stat {
            num_children: i32::try_from(names.len()).unwrap(),
            data_length: i32::try_from(data.as_ref().map_or(0, Bytes::len)).unwrap(),
            ..Stat::default()
        };
        Ok((names.clone(), stat))
    }
}

fn pick<T: Clone>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[rng.next_u32() as usize % choices.len()].clone()
}

fn text(rng: &mut ChaCha8Rng) -> String {
    let parts = [
        "a",
        "a",
        "a",
        "b",
        "-",
        "-",
        ".",
        " ",
        ":",
        ",",
        "\"",
        "\\",
        "ä",
        "/",
        "\n",
        "\r",
        "\0",
        "\u{1a}",
        "\u{85}",
        "\u{feff}",
        "\u{2028}",
        "\u{e000}",
        "\u{fffd}",
        "\u{1f980}",
        "0000000001",
    ];
    (0..rng.next_u32() % 4).map(|_| pick(rng, &parts)).collect()
}

fn generated_tree(seed: u64) -> FakeTree {
    let (mut rng, mut tree) = (ChaCha8Rng::seed_from_u64(seed), FakeTree::default());
    let mut paths = vec![tree.add_open("/", "", None)];
    for _ in 0..40 {
        let data = match rng.next_u32() % 3 {
            0 => None,
            1 => Some(text(&mut rng).into()),
            _ => Some(rng.next_u32().to_be_bytes().to_vec().into()),
        };
        let (other_scheme, other_id) = (text(&mut rng), text(&mut rng));
        let scheme = pick(
            &mut rng,
            &[
                Some("world"),
                Some("digest"),
                Some("auth"),
                Some(&other_scheme),
                None,
            ],
        );
        let id = pick(&mut rng, &[Some("anyone"), Some(&other_id), None]);
        let odd = Acl {
            perms: pick(&mut rng, &[0, 1, ALL, 63, -1]),
            id: Id {
                scheme: scheme.map(str::to_owned),
                id: id.map(str::to_owned),
            },
        };
        let acl = pick(
            &mut rng,
            &[
                vec![Acl::world(ALL)],
                vec![Acl::world(1), odd.clone()],
                vec![odd],
            ],
        );
        let (parent, name) = (pick(&mut rng, &paths), text(&mut rng));
        paths.push(tree.add(&parent, &name, data, acl));
    }
    tree
}

#[test]
fn import_reads_every_export_and_gets_the_same_values() {
    let (mut exported, mut skipped) = (0, 0);
    for seed in 0..300 {
        let tree = generated_tree(seed);
        let (file, counts) = tree.export();
        let mut nodes = Nodes::new(file.as_slice()).unwrap();
        let mut read = 0;
        while let Some(node) = nodes
            .next()
            .unwrap_or_else(|why| panic!("seed {seed}: {why}"))
        {
            let (data, acl, _) = &tree.nodes[&node.path];
            let meaning = |acl: &[Acl]| -> Vec<_> {
                let parts =
                    |id: &Id| [&id.scheme, &id.id].map(|part| part.clone().unwrap_or_default());
                acl.iter()
                    .map(|entry| (entry.perms & ALL, parts(&entry.id)))
                    .collect()
            };
            assert_eq!(
                (&node.data, meaning(&node.acl)),
                (data, meaning(acl)),
                "seed {seed}"
            );
            read += 1;
        }
        assert_eq!(read, counts.exported, "seed {seed}");
        (exported, skipped) = (exported + read, skipped + counts.skipped);
    }
    assert!(
        exported > 1000 && skipped > 100,
        "{exported} exported, {skipped} skipped"
    );
}

#[test]
fn tree_with_one_child_for_each_parent_takes_few_round_trips() {
    let mut tree = FakeTree::default();
    tree.add_open("/", "", None);
    for topic in 0..2500 {
        let names = [&topic.to_string(), "partitions", "0", "state"];
        names.iter().fold("/".to_owned(), |parent, name| {
            tree.add_open(&parent, name, None)
        });
    }
    assert_eq!(tree.export().1.exported, 10_001);
    assert!(tree.round_trips.get() < 40, "{:?}", tree.round_trips);
}

#[test]
fn walk_reads_a_bounded_size_of_values_ahead() {
    let mut tree = FakeTree::default();
    tree.add_open("/", "", None);
    let value = Bytes::from(vec![b'x'; 1 << 20]);
    for name in 0..200 {
        tree.add_open("/", &name.to_string(), Some(value.clone()));
    }
    let mut walk = Walk::new(&tree, "/");
    for _ in ["root", "first child"] {
        tree.run(walk.next()).unwrap().unwrap();
    }
    assert_eq!(tree.bytes_read.get(), BATCH_BYTES);
}
