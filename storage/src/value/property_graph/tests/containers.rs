use super::super::account::Account;
use super::super::adjacency::Adjacency;
use super::super::ids::IdsFrom;
use super::super::ordered::Ordered;
use super::super::range_index::{sortable, with_id};
use super::super::runs::{RUN_BYTES_MAX, Runs};
use super::*;
use std::collections::BTreeMap;
use std::collections::BTreeSet;

/// Adds and removes drawn items, then removes all. Versions are kept on the way, and each is compared at the end.
fn against_a_set<C: Clone + Default, T: Ord + Clone>(
    steps: usize,
    draw: impl Fn(&mut Draws) -> T,
    set: impl Fn(&mut C, &T, bool, &mut Account),
    recount: fn(&C) -> usize,
    compare: impl Fn(&C, &BTreeSet<T>, &mut Draws),
) {
    let (mut draws, mut account, mut kept) = (Draws(7), Account::default(), Vec::new());
    let (mut container, mut model) = (C::default(), BTreeSet::<T>::new());
    for step in 0.. {
        let mut item = draw(&mut draws);
        let is_added = step < steps && (model.is_empty() || draws.below(8) > 0);
        if !is_added {
            let Some(present) = model.range(&item..).next().or(model.first()) else { break };
            item = present.clone();
        }
        if if is_added { model.insert(item.clone()) } else { model.remove(&item) } {
            set(&mut container, &item, is_added, &mut account);
        }
        if step % (steps / 5) == 40 {
            kept.push((container.clone(), model.clone(), account.bytes));
        }
    }
    assert_eq!(account.bytes, 0);
    for (container, model, bytes) in kept.into_iter().chain([(container, model, 0)]) {
        assert_eq!(recount(&container), bytes);
        compare(&container, &model, &mut draws);
    }
}

/// Mostly below `dense`.
fn id(draws: &mut Draws, dense: u32) -> u32 {
    match draws.below(50) {
        0 => u32::MAX - 1 - draws.below(100),
        1 => draws.below(1 << 18),
        _ => draws.below(dense),
    }
}

#[test]
fn ordered_keys() {
    let key = |draws: &mut Draws| {
        let (start, len) = ([0, 3, 150][draws.below(3) as usize], draws.below(100));
        std::iter::repeat_n(1, start).chain((0..len).map(|_| draws.below(3) as u8)).collect::<Vec<u8>>()
    };
    let set = |all: &mut Ordered, key: &Vec<u8>, is_added: bool, account: &mut Account| {
        // The second time changes nothing.
        (0..2).for_each(|_| if is_added { all.insert(key, true, account) } else { all.remove(key, account) });
    };
    against_a_set(10_000, key, set, Ordered::recount, |all, model, draws| {
        let sorted = Vec::from_iter(model.iter().cloned());
        assert_eq!(all.len(), sorted.len() as u64);
        assert!(all.skip(0).map(|key| [key.0, key.1].concat()).eq(model.iter().cloned()));
        for probe in (0..200).map(|_| key(draws)) {
            let (mut cursor, rank) = (all.seek(&probe), sorted.partition_point(|key| *key < probe));
            assert_eq!(cursor.rank(), rank as u64);
            assert_eq!(cursor.next().map(|key| [key.0, key.1].concat()).as_ref(), sorted.get(rank));
        }
    });
}

#[test]
fn sets_of_ids() {
    let set = |ids: &mut Ids, id: &u32, _, account: &mut Account| ids.toggle(*id, account);
    against_a_set(
        20_000,
        |draws| id(draws, 5000),
        set,
        Ids::recount,
        |ids, model, draws| {
            assert_eq!(ids.len() as usize, model.len());
            assert!(IdsFrom::new(Some(ids), 0).eq(model.iter().copied()));
            for id in (0..500).map(|_| id(draws, 9000)) {
                assert_eq!(ids.has(id), model.contains(&id));
                assert!(IdsFrom::new(Some(ids), id).take(3).eq(model.range(id..).take(3).copied()));
                assert_eq!(Some(ids.first_missing(id)), (id..=u32::MAX).find(|id| !model.contains(id)));
            }
        },
    );
    let (mut full, mut account) = (Ids::default(), Account::default());
    (0..9000).for_each(|id| full.toggle(id, &mut account));
    assert_eq!(full.first_missing(7), 9000);
}

#[test]
fn lists_of_links_with_hubs() {
    let draw = |draws: &mut Draws| {
        let node = if draws.below(2) == 0 { 1 } else { id(draws, 40) };
        (
            node,
            Link {
                label: [0, 1, 300, u16::MAX - 1][draws.below(4) as usize],
                other: id(draws, 9),
                edge: id(draws, 9999),
            },
        )
    };
    let set = |lists: &mut Adjacency, &(node, link): &(u32, Link), is_added: bool, account: &mut Account| {
        if is_added { lists.add(node, link, account) } else { lists.remove(node, link, account) }
    };
    against_a_set(10_000, draw, set, Adjacency::recount, |lists, model, draws| {
        for (node, probe) in (0..20).map(|_| draw(draws)) {
            let own: Vec<Link> = model.iter().filter(|own| own.0 == node).map(|own| own.1).collect();
            for label in [None, Some(probe.label), Some(u16::MAX)] {
                let wanted = own.iter().copied().filter(|link| label.is_none_or(|label| label == link.label));
                assert!(lists.list(node).links(label).eq(wanted.clone()));
                assert_eq!(lists.list(node).links(label).size_hint().0, wanted.clone().count());
                assert!(
                    lists
                        .list(node)
                        .links_to(label, probe.other)
                        .eq(wanted.filter(|link| link.other == probe.other))
                );
                assert_eq!(lists.list(node).links_to(label, u32::MAX).next(), None);
            }
        }
    });
}

#[test]
fn runs_of_bytes() {
    let (mut draws, mut account, mut kept) = (Draws(3), Account::default(), Vec::new());
    let (mut runs, mut model) = (Runs::default(), BTreeMap::new());
    for step in 0..3000 {
        let (id, len) =
            if step < 40 { (step, RUN_BYTES_MAX) } else { (id(&mut draws, 600), draws.below(40) as usize) };
        model.insert(id, vec![step as u8; len]);
        runs.set(id, &model[&id], &mut account);
        if step % 200 == 39 {
            kept.push((runs.clone(), model.clone(), account.bytes));
        }
    }
    model.keys().for_each(|&id| runs.set(id, &[], &mut account));
    assert_eq!(account.bytes, 0);
    for (runs, then, bytes) in kept {
        assert!(model.keys().all(|id| runs.get(*id) == then.get(id).map_or(&[][..], |run| run)));
        assert_eq!(runs.recount(), bytes);
    }
}

#[test]
fn a_range_index_has_the_order_of_its_values() {
    use Probe::{Bool, Float, Int, Text};
    let [full, long, longer] = ["", "a", "b"].map(|end| "x".repeat(64) + end);
    let numbers = [
        Float(f64::NEG_INFINITY),
        Int(i64::MIN),
        Int(i64::MIN + 1),
        Float(-0.5),
        Int(0),
        Int(1),
        Float(1.5),
        Int((1 << 53) - 1),
        Int(1 << 53),
        Int((1 << 53) + 1),
        Int(i64::MAX),
        Float(i64::MAX as f64),
    ];
    let texts = ["", "\0", "a", "a\0", "ab", &full, &long, "\u{10FFFF}"].map(Text);
    let classes: [&[Probe]; 3] = [&[Bool(false), Bool(true)], &numbers, &texts];
    let (mut index, mut account) = (RangeIndex::default(), Account::default());
    for (probe, id) in classes.concat().into_iter().zip(0..) {
        index.0.insert(&with_id(sortable(probe.stored()), id), true, &mut account);
    }
    let find = |lookup| {
        assert_eq!(index.count(lookup), index.find(lookup).count() as u64);
        index.find(lookup).collect::<Vec<_>>()
    };
    for (class, first) in classes.into_iter().zip([0, 2, 14]) {
        for (&probe, id) in class.iter().zip(first..) {
            assert_eq!(find(Lookup::Equal(probe)), [id]);
            assert_eq!(find(Lookup::Between(None, Some(probe))), Vec::from_iter(first..=id));
            // The long text is cut, and so also finds the one before it.
            let from = id - u32::from(id == 20);
            assert_eq!(
                find(Lookup::Between(Some(probe), None)),
                Vec::from_iter(from..first + class.len() as u32)
            );
        }
    }
    assert_eq!(
        [-0.0, 1.0, (1u64 << 53) as f64].map(|number| find(Lookup::Equal(Float(number)))),
        [[6], [7], [10]]
    );
    assert_eq!(find(Lookup::Prefix("a")), [16, 17, 18]);
    assert!(find(Lookup::Equal(Text(&longer))).is_empty());
    assert!(find(Lookup::Between(Some(Text("a")), Some(Int(0)))).is_empty());
}
