use super::leaf::{LEAF_BYTES_MAX, NONE};
use super::tree::HASH_MASK;
use super::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

impl Tree {
    /// Checks every invariant of the tree and of the index.
    fn check(&self) {
        let mut chain = Vec::new();
        let total = self.check_node(self.root, self.height, &mut chain);
        assert_eq!(total, self.len());
        let (mut prev, mut last, mut bytes) = (NONE, None::<(u64, Vec<u8>)>, 0);
        for (n, &id) in chain.iter().enumerate() {
            let leaf = self.leaves.get(id);
            assert_eq!((leaf.prev(), leaf.next()), (prev, chain.get(n + 1).copied().unwrap_or(NONE)));
            assert!(leaf.len() > 0 || self.height == 0);
            prev = id;
            bytes += leaf.heap_bytes();
            for i in 0..leaf.len() {
                let element = (leaf.score(i), leaf.member(i).to_vec());
                assert!(last.as_ref() < Some(&element));
                let found = self.find(self.hash(&element.1), &element.1).expect("it is in the index");
                assert_eq!((found.leaf, found.at, found.score), (id, i, element.0));
                last = Some(element);
            }
        }
        assert_eq!((bytes, self.leaves.live()), (self.leaf_bytes, chain.len()));
    }

    fn check_node(&self, id: u32, level: usize, chain: &mut Vec<u32>) -> usize {
        if level == 0 {
            chain.push(id);
            return self.leaves.get(id).len();
        }
        let children = self.inners.get(id);
        assert!((2..=inner::CHILDREN_MAX).contains(&children.len()));
        let mut sum = 0;
        for (n, child) in (0..children.len()).map(|n| (n, children.child(n))) {
            let from = chain.len();
            assert_eq!(self.check_node(child.id, level - 1, chain), child.count as usize);
            sum += child.count as usize;
            if n > 0 {
                assert!(child.separator <= self.leaves.get(chain[from]).separator());
                let before = self.leaves.get(chain[from - 1]);
                let i = before.len() - 1;
                assert!(key::Separator::of(before.score(i), before.member(i)) <= child.separator);
            }
        }
        sum
    }

    fn fill(&self) -> f64 {
        let (mut leaf, mut bytes) = (Some(self.at(0).0), 0);
        while let Some(id) = leaf {
            bytes += self.leaves.get(id).bytes();
            leaf = self.neighbours(id).1;
        }
        bytes as f64 / (self.leaves.live() * LEAF_BYTES_MAX) as f64
    }
}

fn tree(set: &ZSet) -> &Tree {
    match set.word.view() {
        View::Big(tree) => tree,
        View::Small(_) => panic!("still packed"),
    }
}

fn thresholds(entries: usize) -> Thresholds {
    Thresholds { zset_max_listpack_entries: entries, ..Thresholds::default() }
}

fn mix(n: u64) -> u64 {
    crate::value::hash::seeded::hash(11, &n.to_le_bytes())
}

#[test]
fn leaves_the_packed_form_past_either_threshold() {
    let t = thresholds(2);
    let mut set = ZSet::new();
    set.insert(b"a", 2.0, &t);
    set.insert(&[b'b'; 64], 1.0, &t);
    assert_eq!(set.insert(b"a", 0.5, &t), Some(2.0));
    assert_eq!((set.encoding(), set.rank(b"a")), ("listpack", Some(0)));
    set.insert(b"c", 1.0, &t);
    assert_eq!((set.encoding(), set.rank(b"c"), set.len()), ("skiplist", Some(2), 3));
    let mut set = ZSet::new();
    set.insert(&[b'x'; 65], 0.0, &t);
    assert_eq!(set.encoding(), "skiplist");
}

#[test]
fn a_set_that_is_made_at_once_is_as_one_that_has_grown() {
    let t = thresholds(4);
    // One leaf, two, one inner node, one child more than that has, three levels.
    for n in [0, 4, 5, 60, 2_000, 2_600, 2_700, 120_000] {
        let member = |i: u64| format!("{i}").repeat(if i % 5000 == 7 { 1500 } else { 1 }).into_bytes();
        let mut members: Vec<_> = (0..n).map(|i| (member(i), (mix(i) % 300) as f64 - 9.0)).collect();
        let mut grown = ZSet::new();
        members.iter().for_each(|(member, score)| _ = grown.insert(member, *score, &t));
        let mut made = ZSet::of_unsorted(&mut members, &t).expect("each is there once");
        assert!(made.iter().eq(grown.iter()) && made.iter().rev().eq(grown.iter().rev()), "{n}");
        assert_eq!(made.encoding(), grown.encoding());
        for part in members.chunks(members.len() / 3 + 1).filter(|_| n > 4) {
            tree(&made).check();
            assert!(part.iter().all(|(member, score)| made.remove(member) == Some(*score)));
        }
    }
}

#[test]
fn a_member_that_is_there_twice_makes_no_set() {
    for (mask, entries) in [(u64::MAX, 0), (0xc000_0000_0000_0003, 0), (0, 0), (u64::MAX, 1000)] {
        HASH_MASK.set(mask);
        let members: Vec<_> = (0..300).map(|i| (format!("m{i}"), f64::from(i))).collect();
        assert!(ZSet::of_unsorted(&mut members.clone(), &thresholds(entries)).is_some());
        // In its own leaf, and in others.
        for score in [100.0, 100.5, -1.0, 299.5] {
            let mut twice = [&members[..], &[("m100".into(), score)]].concat();
            assert!(ZSet::of_unsorted(&mut twice, &thresholds(entries)).is_none(), "{mask:x} {score}");
        }
    }
    HASH_MASK.set(u64::MAX);
}

#[test]
fn a_tree_of_many_levels_keeps_its_invariants_and_comes_back() {
    let t = thresholds(0);
    let mut set = ZSet::new();
    let n = 60_000;
    for i in 0..n {
        set.insert(format!("m{i}x{}", mix(i) % 1000).as_bytes(), (mix(i) % 1000) as f64, &t);
    }
    tree(&set).check();
    assert!(tree(&set).height >= 2);
    assert!(tree(&set).fill() > 0.75, "fill {}", tree(&set).fill());
    for i in 0..n {
        set.insert(format!("m{i}x{}", mix(i) % 1000).as_bytes(), (mix(i + n) % 1000) as f64, &t);
    }
    tree(&set).check();
    assert!(tree(&set).fill() > 0.7, "fill after moves {}", tree(&set).fill());
    let full = set.heap_bytes();
    for i in 0..n {
        assert!(set.remove(format!("m{i}x{}", mix(i) % 1000).as_bytes()).is_some());
        if i % 9973 == 0 {
            tree(&set).check();
        }
    }
    assert_eq!((set.len(), tree(&set).height), (0, 0));
    assert!(set.heap_bytes() < full / 8, "{} of {full}", set.heap_bytes());
}

#[test]
fn ordered_insertion_fills_its_leaves() {
    for descending in [false, true] {
        let t = thresholds(0);
        let mut set = ZSet::new();
        for i in 0..20_000 {
            let score = if descending { -i } else { i };
            set.insert(format!("member:{i:09}").as_bytes(), f64::from(score), &t);
        }
        tree(&set).check();
        assert!(tree(&set).fill() > 0.8, "fill {}", tree(&set).fill());
        assert_eq!(set.at(19_999).map(|(_, s)| s), Some(if descending { 0.0 } else { 19_999.0 }));
    }
}

#[derive(Clone, Debug)]
enum Op {
    Insert(u16, i8),
    Remove(u16),
    RemoveRange(usize, usize),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        10 => (0..600u16, -3..4i8).prop_map(|(m, s)| Op::Insert(m, s)),
        3 => (0..600u16).prop_map(Op::Remove),
        1 => (any::<usize>(), 0..25usize).prop_map(|(a, n)| Op::RemoveRange(a, n)),
    ];
    prop::collection::vec(op, 1..600)
}

/// Members of mixed sizes; some share long prefixes, some are longer than a leaf.
fn member(n: u16) -> Vec<u8> {
    let mut text = format!("{}{n}", if n.is_multiple_of(3) { "a common prefix:" } else { "" }).into_bytes();
    match n % 97 {
        1 => text.resize(300, b'.'),
        2 => text.resize(3000, b'.'),
        _ => {}
    }
    text
}

fn check_against(set: &ZSet, model: &BTreeSet<(i8, Vec<u8>)>) {
    let all: Vec<(f64, &[u8])> = model.iter().map(|(s, m)| (f64::from(*s), &m[..])).collect();
    assert!(set.iter().map(|(m, s)| (s, m)).eq(all.iter().copied()));
    assert!(set.iter().rev().map(|(m, s)| (s, m)).eq(all.iter().rev().copied()));
    for s in -4..5i8 {
        let score = f64::from(s);
        assert_eq!(set.rank_of_score(score, false), all.iter().filter(|e| e.0 < score).count());
        assert_eq!(set.rank_of_score(score, true), all.iter().filter(|e| e.0 <= score).count());
    }
    for rank in (0..all.len()).step_by(17) {
        assert_eq!(set.at(rank), Some((all[rank].1, all[rank].0)));
        assert_eq!((set.rank(all[rank].1), set.score(all[rank].1)), (Some(rank), Some(all[rank].0)));
        let end = (rank + 40).min(all.len());
        assert!(set.range(rank, rank + 40).map(|(m, s)| (s, m)).eq(all[rank..end].iter().copied()));
    }
    let (mut seen, mut cursor) = (BTreeMap::new(), 0);
    loop {
        cursor = set.scan(cursor, 7, &mut |m, s| assert_eq!(seen.insert(m.to_vec(), s), None));
        if cursor == 0 {
            break;
        }
    }
    assert_eq!(seen, all.iter().map(|(s, m)| (m.to_vec(), *s)).collect());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn behaves_as_an_ordered_set(entries in prop_oneof![Just(0usize), Just(20), Just(10_000)], mask in prop_oneof![Just(u64::MAX), Just(0xc000_0000_0000_0003), Just(0)], ops in ops()) {
        HASH_MASK.set(mask);
        let t = Thresholds { zset_max_listpack_value: 100_000, ..thresholds(entries) };
        let (mut set, mut model, mut scores) = (ZSet::new(), BTreeSet::new(), BTreeMap::new());
        for (n, op) in ops.into_iter().enumerate() {
            match op {
                Op::Insert(m, s) => {
                    let old = scores.insert(member(m), s);
                    prop_assert_eq!(set.insert(&member(m), f64::from(s), &t), old.map(f64::from));
                    if let Some(old) = old { model.remove(&(old, member(m))); }
                    model.insert((s, member(m)));
                }
                Op::Remove(m) => {
                    let old = scores.remove(&member(m));
                    prop_assert_eq!(set.remove(&member(m)), old.map(f64::from));
                    if let Some(old) = old { model.remove(&(old, member(m))); }
                }
                Op::RemoveRange(start, count) => {
                    let start = start % (model.len() + 1);
                    let gone: Vec<_> = model.iter().skip(start).take(count).cloned().collect();
                    let mut told = Vec::new();
                    set.remove_range(start, start + count, &mut |m, s| told.push((s as i8, m.to_vec())));
                    prop_assert_eq!(&told, &gone);
                    for e in gone { scores.remove(&e.1); model.remove(&e); }
                }
            }
            if let View::Big(tree) = set.word.view() && n % 8 == 0 { tree.check(); }
        }
        if let View::Big(tree) = set.word.view() { tree.check(); }
        check_against(&set, &model);
        check_against(&set.clone(), &model);
        HASH_MASK.set(u64::MAX);
    }

    #[test]
    fn members_of_equal_score_are_ranked_by_bytes(members in prop::collection::btree_set(prop::collection::vec(0..3u8, 0..14), 1..400), entries in prop_oneof![Just(0usize), Just(1000)]) {
        let t = thresholds(entries);
        let mut set = ZSet::new();
        members.iter().for_each(|m| _ = set.insert(m, 7.0, &t));
        for m in &members {
            for probe in [m.clone(), [&m[..], b"\x01"].concat(), m[..m.len() / 2].to_vec()] {
                prop_assert_eq!(set.rank_of_member(&probe, false), members.iter().filter(|m| **m < probe).count());
                prop_assert_eq!(set.rank_of_member(&probe, true), members.iter().filter(|m| **m <= probe).count());
            }
        }
    }
}

/// Run by hand, in release: bytes and time per element at a million 17-byte members.
#[test]
#[ignore = "a measurement"]
fn measure_a_million() {
    let t = Thresholds::default();
    for order in ["random", "ascending"] {
        let n = 1_000_000u64;
        let mut set = ZSet::new();
        let start = std::time::Instant::now();
        for i in 0..n {
            let score = if order == "random" { mix(i) % n } else { i };
            set.insert(format!("member:{i:010}").as_bytes(), score as f64, &t);
        }
        let insert = start.elapsed().as_nanos() as u64 / n;
        let start = std::time::Instant::now();
        for i in 0..n {
            assert!(set.score(format!("member:{:010}", mix(i) % n).as_bytes()).is_some());
        }
        let score = start.elapsed().as_nanos() as u64 / n;
        let start = std::time::Instant::now();
        for i in 0..n {
            assert!(set.rank(format!("member:{:010}", mix(i) % n).as_bytes()).is_some());
        }
        let rank = start.elapsed().as_nanos() as u64 / n;
        let (bytes, fill) = (set.heap_bytes() as f64 / n as f64, tree(&set).fill());
        println!(
            "{order}: {bytes:.1} B/element, fill {fill:.2}, insert {insert} ns, score {score} ns, rank {rank} ns"
        );
        let start = std::time::Instant::now();
        for i in 0..n {
            set.insert(format!("member:{:010}", mix(i) % n).as_bytes(), (mix(i + n) % n) as f64, &t);
        }
        let (bytes, moves) = (set.heap_bytes() as f64 / n as f64, start.elapsed().as_nanos() as u64 / n);
        println!(
            "  after a million moves: {bytes:.1} B/element, move {moves} ns, fill {:.2}",
            tree(&set).fill()
        );
    }
}
