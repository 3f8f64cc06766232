use super::*;
use crate::tests::{Store, vectors};
use storage::rdb::ModuleItem;

/// Items as words: numbers, doubles with a point, and texts.
fn items(words: &str) -> Vec<ModuleItem> {
    let item = |word: &str| match (word.parse(), word.parse()) {
        (Ok(number), _) => ModuleItem::Number(number),
        (_, Ok(number)) => ModuleItem::Double(number),
        _ => ModuleItem::Bytes([word.as_bytes(), b"\0"].concat()),
    };
    words.split_whitespace().map(item).collect()
}

#[test]
fn each_layout_of_a_graph_is_read() {
    for (version, field, index_all) in [
        (20, "1 0 4 2 1024 8 50 7", ""),
        (23, "2 1 1024 0 4 2 0 1024 8 50 7", ""),
        (24, "2 1 1024 0 4 2 0 1024 8 50 7", "0"),
        (25, "2 1 1024 0 4 2 0 8 50 7 0.01", "0"),
        (27, "2 1 1024 0 4 2 0 8 50 7 0.01 1", "1"),
        (27, "2 3 1024 0 4 2 0 0 16 50 0 7 0.01", "0"),
        (28, "2 1 1024 0 4 2 0 8 50 7 0.01 1 10240 1", "0"),
        (28, "2 3 1024 0 4 2 0 0 16 50 0 7 0.01", "0"),
    ] {
        let items =
            items(&format!("1 1 i 83 1 v 0 16 0 0 16 {field} HASH 1 d: 0 0 0 0 1.0 9 {index_all} 0 1 other"));
        let all = definitions_of(&ModuleData { name: ModuleData::INDEXES, version, items }).unwrap();
        let text = String::from_utf8(all.concat()).unwrap();
        assert_eq!(
            text.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" "),
            "FT.CREATE i ON HASH PREFIX 1 d: SCORE 1 LANGUAGE german SCHEMA v VECTOR HNSW 12 TYPE FLOAT32 DIM 4 DISTANCE_METRIC \
             COSINE M 8 EF_CONSTRUCTION 50 EF_RUNTIME 7 FT.ALIASADD other i"
        );
    }
}

#[test]
fn what_is_written_for_redisearch_is_read_again_unless_it_is_damaged() {
    let (one, other) = (Catalogue::default(), Catalogue::default());
    assert!(one.saved(true).for_redisearch.is_empty());
    for command in [
        "FT.CREATE a PREFIX 2 x y FILTER @n>1 SCORE_FIELD s NOFREQS STOPWORDS 1 so TEMPORARY 9 SCHEMA t TEXT NOSTEM SORTABLE UNF n NUMERIC",
        "FT.CREATE b ON JSON SCHEMA $.g AS g TAG INDEXEMPTY $.s GEOSHAPE FLAT $.v VECTOR FLAT 6 TYPE FLOAT16 DIM 2 DISTANCE_METRIC IP",
        "FT.SYNUPDATE a group x y",
        "FT.DICTADD words x y",
    ] {
        one.carry_out(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>(), 1, 0, false).unwrap();
    }
    let written = one.saved(true).for_redisearch;
    written
        .iter()
        .flat_map(|data| definitions_of(data).unwrap())
        .for_each(|text| other.load(&text, 1, 0).unwrap());
    assert_eq!((written.len(), &other.saved(true).for_redisearch), (2, &written));
    for at in 2..written[0].items.len() {
        let mut damaged = written[0].clone();
        damaged.items[at - 1] = ModuleItem::Number(u64::MAX);
        damaged.items.truncate(at);
        assert!(definitions_of(&damaged).is_err(), "{at}");
    }
}

#[test]
fn saved_links_spare_the_search_for_neighbours() {
    let all = vectors(2400, 8);
    let mut before = Store::of_vectors("HNSW", "L2", &all[..2200]);
    assert_eq!(before.link(usize::MAX), 2200);
    let pieces: Vec<Vec<u8>> = before.catalogue.saved(false).graphs.collect();
    let in_cluster = Catalogue::default();
    pieces.iter().for_each(|piece| in_cluster.load(piece, 1, 0).unwrap());
    in_cluster.become_defined(&before.catalogue.defined(), 1, 0);
    assert!(
        in_cluster.all()[0].current().graph(0).unwrap().restoring().is_some(),
        "they wait for their index"
    );
    let mut damaged = pieces.clone();
    damaged[1].iter_mut().skip(100).step_by(50).for_each(|byte| *byte ^= 0x55);
    // Some vectors are gone, some are new, and all come in another order.
    let now: Vec<_> = all[100..2300].iter().rev().cloned().collect();
    for (pieces, steps_max) in [(pieces, 300), (damaged, 2400)] {
        let mut after = Store::of_vectors("HNSW", "L2", &now);
        pieces.iter().for_each(|piece| after.catalogue.load(piece, 1, 0).unwrap());
        let steps = after.link(usize::MAX);
        let recall = after.recall(
            &mut Store::of_vectors("FLAT", "L2", &now),
            "*=>[KNN 10 @v $b EF_RUNTIME 30]",
            &all[2280..2320],
        );
        assert!(steps < steps_max && recall > 0.97, "{steps} {recall}");
    }
}
