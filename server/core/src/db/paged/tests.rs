//! Tests `PagedMap` against a `BTreeMap` model, the isolation of its copy-on-write clones, and its page usage.

use std::collections::BTreeMap;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};

use super::*;

type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<Bytes>)>;

/// Generates random keys and values from a seed.
struct Generator(ChaCha8Rng);

impl Generator {
    fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    fn below(&mut self, end: u64) -> u64 {
        self.0.next_u64() % end
    }

    fn bytes(&mut self, len_max: u64) -> Vec<u8> {
        let len = self.below(len_max + 1);
        let byte = self.below(256).to_le_bytes()[0];
        vec![byte; usize::try_from(len).unwrap()]
    }

    /// Returns a key with a shared prefix, a sequential key, or a long key.
    fn key(&mut self, next: &mut u64) -> Vec<u8> {
        match self.below(4) {
            0 => format!("/a/{}", self.below(500)).into_bytes(),
            1 => format!("/queue/item-{:010}", self.below(*next + 1)).into_bytes(),
            2 => {
                *next += 1;
                format!("/queue/item-{:010}", *next).into_bytes()
            }
            _ => [b"/long/".as_slice(), &self.bytes(300), &[0x30]].concat(),
        }
    }
}

fn is_accounted(tree: &Subtree) -> bool {
    match tree {
        Subtree::Leaf(page) => page.is_accounted(),
        Subtree::Inner(inner) => inner.children.iter().all(|part| is_accounted(&part.tree)),
    }
}

fn assert_same(map: &PagedMap, model: &Model) {
    assert_eq!(map.memory(), map.root.total_bytes());
    assert!(is_accounted(&map.root));
    assert_eq!(map.len(), model.len() as u64);
    let mut key = Vec::new();
    let mut entries = map.iter();
    for (expected, (value, attached)) in model {
        let entry = entries.next().unwrap();
        entry.key_into(&mut key);
        assert_eq!(&key, expected);
        assert_eq!(
            (entry.value, entry.attached),
            (value.as_slice(), attached.as_ref())
        );
    }
    assert!(entries.next().is_none());
}

fn change(map: &mut PagedMap, model: &mut Model, dice: &mut Generator, next: &mut u64) {
    let key = dice.key(next);
    match dice.below(10) {
        0..=5 => {
            let value = dice.bytes(400);
            let attached = (dice.below(9) == 0).then(|| Bytes::from(dice.bytes(20)));
            let is_new = !model.contains_key(&key);
            assert_eq!(map.insert(&key, &value, attached.clone()), is_new);
            if is_new {
                model.insert(key, (value, attached));
            }
        }
        6..=7 => {
            if let Some((value, _)) = model.get_mut(&key) {
                let old_len = usize::try_from(dice.below(value.len() as u64 + 1)).unwrap();
                let head = dice.bytes(60);
                let new = head.clone();
                map.update(&key, |entry| entry.replace_start(old_len, [&new]));
                value.splice(..old_len, head);
            }
        }
        _ => assert_eq!(map.remove(&key), model.remove(&key).is_some()),
    }
}

#[test]
fn random_operations_match_a_model_map_and_leave_clones_unchanged() {
    for seed in 0..20 {
        let mut dice = Generator::new(seed);
        let (mut map, mut model, mut next) = (PagedMap::default(), Model::new(), 0);
        let mut copies = Vec::new();
        for n in 0..3_000 {
            change(&mut map, &mut model, &mut dice, &mut next);
            if n % 500 == 0 {
                copies.push((map.clone(), model.clone()));
            }
        }
        for _ in 0..100 {
            let key = dice.key(&mut next);
            let found = map.get(&key).map(|entry| entry.value.to_vec());
            assert_eq!(found, model.get(&key).map(|(value, _)| value.clone()));
            assert_eq!(map.rank(&key), model.range(..key.clone()).count() as u64);
            let rest = map.iter_from(&key).count();
            assert_eq!(rest, model.range(key..).count());
        }
        let queued = map.iter_prefix("/queue/item-").count();
        let expected = model.keys().filter(|key| key.starts_with(b"/queue/item-"));
        assert_eq!(queued, expected.count());
        copies.push((map, model));
        for (copy, model) in &copies {
            assert_same(copy, model);
        }
    }
}

#[test]
fn removing_a_key_range_across_pages_matches_a_model_map_and_does_not_change_clones() {
    let mut dice = Generator::new(1);
    let (mut map, mut model, mut next) = (PagedMap::default(), Model::new(), 0);
    for _ in 0..20_000 {
        change(&mut map, &mut model, &mut dice, &mut next);
    }
    let before = (map.clone(), model.clone());
    for count in (0..40).chain([500, 2_000]) {
        let from = dice.key(&mut next);
        map.remove_run(&from, count);
        let run = model.range(from..).take(count).map(|(key, _)| key.clone());
        for key in run.collect::<Vec<_>>() {
            model.remove(&key);
        }
        assert_same(&map, &model);
        assert_eq!(map.rank(&[u8::MAX]), map.len());
    }
    map.remove_run(&[], usize::MAX);
    assert_eq!((map.len(), pages(&map.root)), (0, 1));
    assert_same(&before.0, &before.1);
}

#[test]
fn removing_all_keys_shrinks_the_map_to_one_page() {
    let (mut map, mut dice) = (PagedMap::default(), Generator::new(1));
    let key = |n: u64| format!("/{:08}", n.wrapping_mul(7_919) % 100_000).into_bytes();
    for n in 0..50_000 {
        assert!(map.insert(&key(n), &dice.bytes(50), None));
    }
    for n in 0..50_000 {
        assert!(map.remove(&key(n)));
    }
    assert_eq!((map.len(), pages(&map.root)), (0, 1));
}

fn replace(map: &mut PagedMap, key: &[u8], old_len: usize, new: impl Into<Vec<u8>>) {
    let new = new.into();
    map.update(key, |entry| entry.replace_start(old_len, [&new]));
}

fn pages(tree: &Subtree) -> usize {
    match tree {
        Subtree::Leaf(_) => 1,
        Subtree::Inner(inner) => {
            1 + inner
                .children
                .iter()
                .map(|part| pages(&part.tree))
                .sum::<usize>()
        }
    }
}

/// Returns the average fill level of the map's leaf pages, in percent.
fn filled(map: &PagedMap) -> usize {
    fn traverse(tree: &Subtree, sizes: &mut Vec<usize>) {
        match tree {
            Subtree::Leaf(page) => sizes.push(page.size()),
            Subtree::Inner(inner) => inner
                .children
                .iter()
                .for_each(|part| traverse(&part.tree, sizes)),
        }
    }
    let mut sizes = Vec::new();
    traverse(&map.root, &mut sizes);
    sizes.iter().sum::<usize>() * 100 / (sizes.len() * 4096)
}

#[test]
fn sequential_inserts_and_updates_keep_pages_over_75_percent_full() {
    let mut map = PagedMap::default();
    // Insert the sequential keys between other keys, as happens with the children of one znode.
    for n in 0..20_000 {
        assert!(map.insert(
            format!("/a/{:05}", n * 7_919 % 20_000).as_bytes(),
            &[7; 100],
            None
        ));
        assert!(map.insert(format!("/b/{n:010}").as_bytes(), &[7; 100], None));
    }
    for n in 0..20_000 {
        replace(&mut map, format!("/b/{n:010}").as_bytes(), 2, [8; 8]);
    }
    assert!(filled(&map) > 75, "{}", filled(&map));
}

#[test]
fn write_after_clone_copies_only_the_pages_on_its_path() {
    let mut map = PagedMap::default();
    for n in 0..200_000_u32 {
        assert!(map.insert(&n.to_be_bytes(), &[0; 50], None));
    }
    let copy = map.clone();
    replace(&mut map, &7_u32.to_be_bytes(), 1, [1]);
    let mut shared = (0, 0);
    count_shared(&map.root, &copy.root, &mut shared);
    let (same, other) = shared;
    assert!(
        other <= 4 && same > 20,
        "{same} pages are shared and {other} are not"
    );
}

fn count_shared(a: &Arc<Subtree>, b: &Arc<Subtree>, shared: &mut (usize, usize)) {
    if Arc::ptr_eq(a, b) {
        shared.0 += 1;
        return;
    }
    shared.1 += 1;
    if let (Subtree::Inner(a), Subtree::Inner(b)) = (&**a, &**b) {
        for (a, b) in a.children.iter().zip(&b.children) {
            count_shared(&a.tree, &b.tree, shared);
        }
    }
}

#[test]
fn release_before_frees_earlier_pages_of_a_clone_and_keeps_later_keys() {
    let (mut map, mut model) = (PagedMap::default(), Model::new());
    let (mut dice, mut next) = (Generator::new(5), 0);
    for _ in 0..20_000 {
        change(&mut map, &mut model, &mut dice, &mut next);
    }
    let mut copy = map.clone();
    for key in model.keys().step_by(211) {
        copy.release_before(key);
        assert!(copy.rank(key) < 100, "more than a page is left");
        let first = copy.iter().next().unwrap().key();
        assert!(first <= *key);
        assert_same(&copy, &model.clone().split_off(&first));
    }
    assert_same(&map, &model);
}

/// The height and the allocated bytes of a subtree.
fn measure(tree: &Subtree) -> (u32, usize) {
    let (height, bytes) = match tree {
        Subtree::Leaf(page) => (0, page.memory()),
        Subtree::Inner(inner) => {
            let own = inner.separators.memory() + inner.children.capacity() * size_of::<Child>();
            let below = inner.children.iter().map(|part| measure(&part.tree));
            below.fold((0, own), |a, b| (a.0.max(b.0), a.1 + b.1))
        }
    };
    (height + 1, bytes + size_of::<Subtree>())
}

/// Returns the number of the key to insert at `step` of `count`. `order` selects one of several worst-case insertion orders.
fn position(order: u64, step: u64, count: u64, dice: &mut Generator) -> u64 {
    let alternate = |even, odd| if step.is_multiple_of(2) { even } else { odd };
    match order {
        0 => step,
        1 => count - step,
        2 => alternate(step, 2 * count - step),
        3 => alternate(count + step, count - step),
        // Runs of ten ascending keys, with each run below the previous one.
        4 => count - step / 10 * 10 + step % 10,
        _ => dice.below(count),
    }
}

#[test]
fn height_and_memory_stay_bounded_for_any_key_order_and_size() {
    // Every seventh seed is enough to cover each insertion order and each key size.
    let step = std::env::var_os("QUORATE_EXHAUSTIVE").map_or(7, |_| 1);
    for seed in (0..72).step_by(step) {
        let mut dice = Generator::new(seed);
        let len_max = [40, 700, 2_500, 20_000][usize::try_from(seed / 6 % 4).unwrap()];
        let (count, group) = (600, 1 + dice.below(12));
        let (mut map, mut model) = (PagedMap::default(), Model::new());
        for step in 0..count {
            let n = position(seed % 6, step, count, &mut dice);
            // The keys of a group differ only in their last bytes, which forces long separator keys in the B+ tree's inner pages.
            let len = [len_max, len_max, dice.below(len_max)][usize::try_from(seed / 24).unwrap()];
            let padding = "x".repeat(usize::try_from(len).unwrap());
            let key = format!("/{:06}{padding}{n:06}", n / group).into_bytes();
            let value = dice.bytes(1_000);
            if map.insert(&key, &value, None) {
                model.insert(key.clone(), (value, None));
            }
            if seed >= 24 && dice.below(4) == 0 {
                assert!(map.remove(&key) && model.remove(&key).is_some());
            }
        }
        assert_same(&map, &model);
        let data: usize = model.iter().map(|(k, (v, _))| k.len() + v.len()).sum();
        let (height, memory) = measure(&map.root);
        assert!(height <= 2 + count.ilog(4), "seed {seed}: height {height}");
        assert!(memory <= 3 * data, "seed {seed}: {memory} bytes for {data}");
    }
}

#[test]
fn a_key_without_the_common_prefix_does_not_inflate_its_page() {
    let mut map = PagedMap::default();
    let prefix = "x".repeat(100_000);
    for n in 0..200 {
        map.insert(format!("{prefix}{n:03}").as_bytes(), &[], None);
    }
    let (_, before) = measure(&map.root);
    map.insert(b"a", &[], None);
    let (_, after) = measure(&map.root);
    assert!(after < before + 2 * prefix.len(), "{before} to {after}");
}
