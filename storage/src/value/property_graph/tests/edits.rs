use super::super::stored::Reader;
use super::*;
use std::collections::BTreeMap;

/// Labels, and the bytes of each property.
type Plain = BTreeMap<(Entity, u32), (Vec<u16>, BTreeMap<u16, Vec<u8>>)>;

fn plain_record(record: Record<'_>) -> (Vec<u16>, BTreeMap<u16, Vec<u8>>) {
    assert!(record.properties().step_by(7).all(|(key, value)| record.get(key) == Some(value)));
    (record.labels().collect(), record.properties().map(|(key, value)| (key, value.to_bytes())).collect())
}

/// No bytes: the property is removed.
fn value(draws: &mut Draws) -> Vec<u8> {
    let mut list = ListWriter::default();
    (0..draws.below(50)).for_each(|item| list.push(Stored::Int(item.into())));
    match draws.below(8) {
        0 => Vec::new(),
        1 => Stored::Int(draws.next() as i64 >> draws.below(64)).to_bytes(),
        2 => Stored::Float(draws.below(3).into()).to_bytes(),
        3 | 4 => Stored::Text(&vec![b'a'; 150 + draws.below(15) as usize]).to_bytes(),
        5 => list.list().to_bytes(),
        _ => Stored::Vector(&draws.vector(2).into()).to_bytes(),
    }
}

fn change(editor: &mut Editor, plain: &mut Plain, draws: &mut Draws) -> Result<(), Fault> {
    let keys = if draws.below(40) == 0 { 0..150 } else { draws.below(2) as u16..draws.below(4) as u16 };
    let values: Vec<_> = keys.map(|key| (key, value(draws))).collect();
    let changes: Vec<_> = values.iter().map(|(key, bytes)| (*key, Reader(bytes).value())).collect();
    let labels: Vec<u16> = (0..3).filter(|_| draws.below(2) == 0).collect();
    let (entity, label) = (Entity::ALL[draws.below(2) as usize], draws.below(3) as u16);
    let graph = editor.graph();
    let any = [entity, Node, Node]
        .map(|entity| graph.ids_from(entity, None, draws.below(graph.id_end(entity) + 1)).next());
    let (changed, labels) = match (draws.below(20), any) {
        (0, _) => {
            let (kind, options) = [(IndexKind::Range, IndexOptions::Range), (IndexKind::Vector, VECTORS)]
                [draws.below(2) as usize]
                .clone();
            let on = Indexed { entity, label, key: draws.below(2) as u16, kind };
            return if graph.index(on).is_some() {
                editor.drop_index(on)
            } else {
                editor.create_index(on, &options)
            };
        }
        (1..4, [Some(id), ..]) => {
            let links =
                [Direction::Out, Direction::In].into_iter().flat_map(|way| graph.links(id, way, None));
            let edges: Vec<_> = links.filter(|_| entity == Node).map(|link| (Edge, link.edge)).collect();
            for (entity, id) in edges.into_iter().chain([(entity, id)]) {
                if let Some(was) = plain.remove(&(entity, id)) {
                    editor.remove(entity, id)?;
                    assert_eq!(editor.removed().record(entity, id).map(plain_record), Some(was));
                }
            }
            return Ok(());
        }
        (4..6, [_, Some(node), _]) => {
            plain.get_mut(&(Node, node)).unwrap().0.clone_from(&labels);
            return editor.set_labels(node, &labels);
        }
        (6..11, [Some(id), ..]) => {
            (editor.set_properties(entity, id, &changes).map(|()| (entity, id))?, labels)
        }
        (11..17, [_, Some(from), Some(to)]) => {
            ((Edge, editor.create_edge(Ends { from, to, label }, &changes)?), vec![label])
        }
        _ => ((Node, editor.create_node(&labels, &changes)?), labels),
    };
    let properties = &mut plain.entry(changed).or_insert((labels, BTreeMap::new())).1;
    properties.extend(values);
    properties.retain(|_, bytes| !bytes.is_empty());
    Ok(())
}

#[test]
fn drawn_changes_give_the_same_graph_on_a_replica_and_leave_old_versions_alone() {
    for seed in 1..=3 {
        let (mut draws, mut plain, mut kept) = (Draws(seed), Plain::new(), Vec::new());
        let (mut graph, mut replica) = (named(150), named(150));
        for round in 0..60 {
            let done = edited(&graph, |editor| {
                (0..draws.below(50)).try_for_each(|_| change(editor, &mut plain, &mut draws))
            })
            .unwrap();
            (graph, replica) = (done.version, applied(&replica, &done.effects.concat()).unwrap());
            if round % 10 == 9 {
                assert_eq!(digest(&graph), digest(&replica), "seed {seed}");
                assert!(
                    dumped(&graph) == dumped(&replica),
                    "seed {seed}: the links of vectors are equal too"
                );
                kept.extend([graph.clone(), replica].map(|version| (version, plain.clone())));
                replica = restored(&dumped(&graph));
            }
        }
        for (graph, plain) in kept {
            let ids = Entity::ALL
                .into_iter()
                .flat_map(|entity| graph.ids(entity, None).map(move |id| (entity, id)));
            assert!(
                ids.map(|own| (own, plain_record(graph.record(own.0, own.1).unwrap()))).eq(plain),
                "seed {seed}"
            );
            check(&graph);
        }
    }
}

/// Nodes with a label, two numbers and two strings. Edges with one number.
pub fn people(nodes: u32, edges: u32) -> Arc<Version> {
    let (mut editor, mut draws) = (editor(&named(5)), Draws(1));
    editor.create_index(on(0, IndexKind::Range), &IndexOptions::Range).unwrap();
    for id in 0..nodes {
        let values = [
            Stored::Int(50_000 + i64::from(id)),
            Stored::Text(b"person-0000001"),
            Stored::Int(40),
            Stored::Text(b"city-123"),
        ];
        editor.create_node(&[0], &Vec::from_iter((0..).zip(values.map(Some)))).unwrap();
    }
    for _ in 0..edges {
        let ends = Ends { from: draws.below(nodes), to: draws.below(nodes), label: 0 };
        editor.create_edge(ends, &[(4, Some(Stored::Int(2010)))]).unwrap();
    }
    editor.finish().unwrap().version
}

#[test]
fn graphs_are_small_and_a_change_copies_little() {
    assert!(people(20, 10).heap_bytes() < 4500, "{:?}", people(20, 10).memory());
    let graph = people(2000, 20_000);
    let memory @ Memory { nodes, labels, edges, links, indexes, .. } = graph.memory();
    // A page of these nodes is just above a class of the allocator, which is the worst case.
    assert!(nodes + labels < 50 * 2000 && indexes < 17 * 2000 && edges + links < 44 * 20_000, "{memory:?}");
    let done =
        edited(&graph, |editor| editor.set_properties(Node, 7, &[(2, Some(Stored::Int(41)))])).unwrap();
    assert!((1000..3000).contains(&done.released_bytes), "{}", done.released_bytes);
    let mut pauses = 0;
    crate::free_in_pieces(100, || pauses += 1, move || drop((graph, done)));
    assert!(pauses >= 6, "{pauses}");
}

#[test]
fn a_new_entity_gets_the_lowest_id_that_was_free_when_the_editor_began() {
    let mut graph = people(5, 0);
    for (removed, wanted) in [(1, [5, 6]), (6, [1, 7]), (0, [6, 8]), (8, [0, 9])] {
        let mut editor = editor(&graph);
        editor.remove(Node, removed).unwrap();
        assert_eq!([(); 2].map(|()| editor.create_node(&[], &[]).unwrap()), wanted);
        graph = editor.finish().unwrap().version;
    }
}

#[test]
fn effects_have_the_last_value_only_and_come_in_pieces() {
    let (graph, long) = (people(1, 0), vec![b'x'; 5 << 19]);
    let set = |values: &[Option<Stored>]| {
        edited(&graph, |editor| {
            values.iter().try_for_each(|&value| editor.set_properties(Node, 0, &[(2, value)]))
        })
        .unwrap()
    };
    assert!(set(&[Some(Stored::Text(&long)), Some(Stored::Int(40))]).effects.is_empty());
    assert!(!set(&[None]).has_grown);
    let done = set(&[None, Some(Stored::Text(&long))]);
    assert!(
        done.has_grown && done.effects.len() == 3 && done.effects.iter().all(|piece| piece.len() <= 1 << 20)
    );
    assert_eq!(digest(&applied(&graph, &done.effects.concat()).unwrap()), digest(&done.version));
    assert_ne!(digest(&set(&[None]).version), digest(&done.version));
}

#[test]
fn a_table_of_names_has_an_end() {
    let mut editor = editor(&named(u16::MAX));
    assert_eq!(editor.key("65534"), Ok(65534));
    assert_eq!(editor.key("more"), Err(Fault::refused("A graph can have 65535 property keys at most")));
}
