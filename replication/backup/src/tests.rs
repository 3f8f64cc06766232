//! Names stand for the objects. A line is `SHARD TERM STAMP KIND NUMBERS`.

use crate::catalogue::{Catalogue, Span};
use crate::log::{Entry, LogReader};
use crate::mark::{Base, Mark, Saved};
use crate::moment::Moment;
use crate::name::{Fork, Home, Kind, Name, Owner, OwnerId, Term};
use crate::object::Keys;
use crate::plan::Backup;
use crate::slots::SlotTable;
use crate::store::{Address, Bucket};
use crate::{Error, retention};
use proto::resp::encode_command;
use proto::{ShardId, SlotRange};

fn shard(letter: &str) -> ShardId {
    ShardId([letter.as_bytes()[0]; 20])
}

/// The numbers of `slots` are the version and words such as `0-99=a` or `7>b`.
fn backup(lines: &[&str]) -> Backup {
    let (mut names, mut tables) = (Vec::new(), std::collections::BTreeMap::new());
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| words[at].parse::<u64>().unwrap();
        let kind = match words[3] {
            "term" => {
                Kind::Begin((words.len() > 4).then(|| Fork { parent: Term(number(4)), offset: number(5) }))
            }
            "ready" => Kind::Ready,
            "base" => Kind::BaseEnd { offset: number(4) },
            "piece" => Kind::Piece { offset: number(4), number: 0 },
            "log" => Kind::Log { from: number(4), to: number(5), has_flush: false },
            _ => Kind::Slots { offset: 0 },
        };
        let name = Name {
            home: Home { number: 1, shard: shard(words[0]) },
            term: Term(number(1)),
            stamp: number(2),
            kind,
        };
        assert_eq!(Name::parse(&name.to_string()), Some(name));
        names.push(name);
        if words[3] == "slots" {
            let long = |word: &&str| format!("{}{}", &word[..word.len() - 1], shard(&word[word.len() - 1..]));
            let text = format!("0 {} {}", words[4], Vec::from_iter(words[5..].iter().map(long)).join(" "));
            tables.insert(name, SlotTable::parse(text.as_bytes()).unwrap());
        }
    }
    Backup { shards: Catalogue::of_all(names), tables, ..Backup::default() }
}

fn windows(backup: &Backup) -> Vec<(u64, u64)> {
    backup.windows().iter().map(|Span { from, to }| (*from, *to)).collect()
}

/// Each part as `SHARD@MOMENT SLOTS`, with the terms of its log.
fn plan(backup: &Backup, moment: Moment, allows_gaps: bool) -> Result<Vec<String>, Error> {
    let parts = backup.plan(moment, allows_gaps)?.parts;
    let text = |part: &crate::plan::Part| {
        let terms: String = part.replay.logs.iter().map(|log| log.term.0.to_string()).collect();
        let (shard, strays) = (part.replay.base.home.shard.0[0] as char, "+".repeat(part.strays.len()));
        format!(
            "{shard}{strays}@{} {} {terms}",
            part.replay.until,
            SlotRange::list(&part.slots).replace(' ', ",")
        )
    };
    Ok(parts.iter().map(text).collect())
}

const ALONE: [&str; 7] = [
    "a 1 90 term",
    "a 1 100 slots 1 0-16383=a",
    "a 1 100 base 5",
    "a 1 100 ready",
    "a 1 199 log 0 10",
    "a 1 299 log 10 20",
    "a 1 399 log 20 30",
];

fn alone_and(more: &[&str]) -> Backup {
    backup(&[&ALONE, more].concat())
}

fn alone_without(line: usize) -> Backup {
    backup(&[&ALONE[..line], &ALONE[line + 1..]].concat())
}

#[test]
fn a_window_reaches_from_the_base_to_the_last_log() {
    let backup = alone_and(&[]);
    assert_eq!(windows(&backup), [(100, 399)]);
    assert_eq!(plan(&backup, Moment::At(200), false).unwrap(), ["a@200 0-16383 11"]);
    assert_eq!(plan(&backup, Moment::Latest, false).unwrap(), ["a@399 0-16383 111"]);
    for at in [99, 400] {
        assert!(matches!(plan(&backup, Moment::At(at), false), Err(Error::Outside(_))), "{at}");
    }
}

#[test]
fn a_missing_object_fails_the_latest_moment() {
    for (line, place) in [(2, "base/"), (4, "log/"), (5, "log/")] {
        let error = plan(&alone_without(line), Moment::Latest, false).unwrap_err();
        assert!(matches!(&error, Error::Damaged(text) if text.contains(place)), "{line}: {error}");
    }
    assert_eq!(plan(&alone_without(5), Moment::At(150), false).unwrap(), ["a@150 0-16383 1"]);
    assert!(matches!(plan(&alone_without(5), Moment::At(350), false), Err(Error::Damaged(_))));
    assert_eq!(plan(&alone_without(5), Moment::At(350), true).unwrap(), ["a@199 0-16383 1"]);
}

#[test]
fn a_damaged_table_takes_away_only_the_moments_up_to_the_next_one() {
    let why = Error::Damaged("rotten".into());
    let damaged = |stamp| {
        let mut backup = alone_and(&["a 1 250 slots 1 0-16383=a", "a 1 250 base 15"]);
        let name = *backup.tables.keys().find(|name| name.stamp == stamp).unwrap();
        backup.tables.remove(&name);
        backup.damaged_tables.insert(name, why.clone());
        backup
    };
    let (old, new) = (damaged(100), damaged(250));
    assert_eq!((windows(&old), windows(&new)), (vec![(250, 399)], vec![(100, 249)]));
    assert_eq!(plan(&old, Moment::Latest, false).unwrap(), ["a@399 0-16383 11"]);
    assert_eq!(plan(&new, Moment::At(150), false).unwrap(), ["a@150 0-16383 1"]);
    for (backup, moment) in
        [(&old, Moment::At(150)), (&new, Moment::At(300)), (&new, Moment::Latest), (&new, Moment::End)]
    {
        for allows_gaps in [false, true] {
            assert_eq!(plan(backup, moment, allows_gaps), Err(why.clone()));
        }
    }
    assert_eq!(old.check_all(), Err(why));
}

#[test]
fn a_successor_goes_on_from_its_fork_and_the_lost_writes_stay_before_it() {
    let backup = alone_and(&["a 2 450 term 1 20", "a 2 499 log 20 25"]);
    assert_eq!(windows(&backup), [(100, 499)]);
    assert_eq!(plan(&backup, Moment::At(350), false).unwrap(), ["a@350 0-16383 111"]);
    assert_eq!(plan(&backup, Moment::At(420), false).unwrap(), ["a@420 0-16383 112"]);
}

#[test]
fn a_former_primary_that_goes_on_writing_does_not_count() {
    let backup = alone_and(&["a 2 450 term 1 20", "a 2 499 log 20 25", "a 1 899 log 30 30"]);
    assert_eq!(plan(&backup, Moment::Latest, false).unwrap(), ["a@499 0-16383 112"]);
}

#[test]
fn a_restart_leaves_a_gap_and_an_unfinished_base_is_no_damage() {
    let begun = ["a 2 500 term", "a 2 599 log 0 7", "a 2 510 piece 0"];
    assert_eq!(plan(&alone_and(&begun), Moment::Latest, false).unwrap(), ["a@399 0-16383 111"]);
    let backup = alone_and(&[&begun[..], &["a 2 510 base 0"]].concat());
    assert_eq!(windows(&backup), [(100, 399), (510, 599)]);
    assert!(matches!(plan(&backup, Moment::At(505), false), Err(Error::Outside(_))));
}

const TWO: [&str; 8] = [
    "a 1 90 term",
    "a 1 100 base 0",
    "a 1 100 slots 1 0-99=a 100-16383=b",
    "a 1 999 log 0 10",
    "b 2 90 term",
    "b 2 110 base 0",
    "b 2 110 slots 1 0-99=a 100-16383=b",
    "b 2 799 log 0 10",
];

#[test]
fn a_window_needs_all_shards_and_the_end_takes_each_as_far_as_it_goes() {
    let backup = backup(&TWO);
    assert_eq!(windows(&backup), [(110, 799)]);
    assert_eq!(plan(&backup, Moment::End, false).unwrap(), ["a@999 0-99 1", "b@799 100-16383 2"]);
}

#[test]
fn a_slot_is_taken_from_its_new_owner_once_either_side_says_so() {
    let (gives, takes) = ("slots 2 0-49=a 50-16383=b", "slots 2 0-49=a 50-16383=b");
    for (a, b) in [(300, 400), (400, 300)] {
        let backup =
            backup(&[&TWO[..], &[&format!("a 1 {a} {gives}"), &format!("b 2 {b} {takes}")]].concat());
        assert_eq!(windows(&backup), [(110, 799)]);
        assert_eq!(plan(&backup, Moment::At(299), false).unwrap(), ["a@299 0-99 1", "b@299 100-16383 2"]);
        assert_eq!(plan(&backup, Moment::At(300), false).unwrap(), ["a@300 0-49 1", "b@300 50-16383 2"]);
    }
}

#[test]
fn a_slot_that_moves_key_by_key_is_taken_from_both_sides() {
    let backup = backup(&[&TWO[..], &["a 1 300 slots 2 0-99=a 100-16383=b 7>b"]].concat());
    assert_eq!(plan(&backup, Moment::At(300), false).unwrap(), ["a+@300 0-99 1", "b@300 100-16383 2"]);
}

#[test]
fn a_shard_that_has_given_its_slots_away_may_end() {
    let backup = backup(&[&TWO[..], &["a 1 500 slots 2 0-16383=a"]].concat());
    assert_eq!(plan(&backup, Moment::Latest, false).unwrap(), ["a@999 0-16383 1"]);
}

#[test]
fn retention_keeps_two_bases_and_all_moments_from_the_horizon_on() {
    let more = [
        "a 1 100 piece 5",
        "a 1 250 base 15",
        "a 1 250 slots 1 0-16383=a",
        // The successor has not heard of this base.
        "a 1 390 base 28",
        "a 2 450 term 1 20",
        "a 2 499 log 20 25",
        "a 2 550 base 26",
        "a 2 599 log 25 40",
    ];
    let whole = alone_and(&more);
    let shard = whole.shards.values().next().unwrap();
    assert_eq!([1000, 300, 1].map(|keep_ms| retention::horizon(shard, keep_ms)), [0, 299, 390].map(Some));
    for horizon in [0, 299, 390, 500, 560] {
        let gone = retention::obsolete(shard, horizon);
        let tables = whole
            .tables
            .iter()
            .filter(|(name, _)| !gone.contains(name))
            .map(|(name, table)| (*name, table.clone()));
        let shards = Catalogue::of_all(shard.names().copied().filter(|name| !gone.contains(name)));
        let rest = Backup { shards, tables: tables.collect(), ..Backup::default() };
        assert_eq!(rest.shards.values().next().unwrap().check_all(), Ok(()), "{horizon}");
        assert_eq!(gone.is_empty(), horizon == 0);
        for at in horizon.max(100)..600 {
            let [before, after] =
                [&whole, &rest].map(|backup| backup.shards.values().next().unwrap().replay(at).unwrap());
            assert_eq!((before.base, before.logs), (after.base, after.logs), "{horizon} {at}");
        }
    }
}

#[test]
fn a_half_deleted_shard_that_has_left_is_no_damage() {
    let rest = ["a 1 250 base 15", "b 2 10 term", "b 2 20 ready", "b 2 50 log 0 10"];
    assert_eq!(alone_and(&rest).check_all(), Ok(()));
    // Retention would not delete it: it is too young, or has slots.
    for line in ["b 2 150 log 10 20", "a 1 250 slots 2 0-99=b 100-16383=a"] {
        assert!(alone_and(&[&rest[..], &[line]].concat()).check_all().is_err(), "{line}");
    }
}

const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

#[test]
fn any_changed_byte_and_any_other_name_is_noticed() {
    for keys in [Keys::default(), Keys::parse(KEY.as_bytes()).unwrap()] {
        let sealed = keys.seal("name", b"content", [7; 16]);
        assert_eq!(keys.open("name", sealed.clone()).unwrap(), b"content");
        assert!(keys.open("other", sealed.clone()).is_err());
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(
                keys.open("name", changed).is_err() && keys.open("name", sealed[..at].to_vec()).is_err(),
                "{at}"
            );
        }
    }
}

#[test]
fn the_first_key_seals_and_all_open() {
    let (old, new) = (Keys::parse(KEY.as_bytes()).unwrap(), Keys::parse("f".repeat(64).as_bytes()).unwrap());
    let both =
        Keys::parse(format!("\u{feff}# keys\r\n{} \r\n\r\n{}", "F".repeat(64), KEY).as_bytes()).unwrap();
    let sealed = old.seal("name", b"secret", [0; 16]);
    assert!(!sealed.windows(6).any(|part| part == b"secret"));
    assert_eq!(both.open("name", sealed.clone()).unwrap(), b"secret");
    assert_eq!(new.open("name", both.seal("name", b"x", [0; 16])).unwrap(), b"x");
    assert!(
        new.open("name", sealed.clone())
            .unwrap_err()
            .to_string()
            .contains("a key that the key file does not have")
    );
    assert!(Keys::default().open("name", sealed).unwrap_err().to_string().contains("no key file"));
    assert!(
        Keys::parse(format!("{KEY}\n{}", &KEY[1..]).as_bytes()).is_err_and(|why| why.starts_with("line 2"))
    );
}

#[test]
fn marks_are_read_as_they_were_written() {
    let (owner, base) = (
        Owner { number: 3, id: OwnerId::from_hex(&[b'a'; 40]).unwrap() },
        Base { stamp: 4, offset: 5, bytes: 6 },
    );
    assert_eq!(Owner::parse(&owner.to_string()), Some(owner));
    for mark in [
        Mark::Time(1),
        Mark::Label(2),
        Mark::Flush(3),
        Mark::Slots(4, SlotTable::of_single_server()),
        Mark::Indexes(vec![b"a b\r\n".to_vec(), Vec::new()]),
        Mark::Saved(Saved { owner, shard: shard("s"), term: Term(u64::MAX), offset: 7, stamp: 8, base }),
    ] {
        assert_eq!(Mark::of_command(&[b"PING", &mark.argument()]), Some(mark));
    }
}

#[test]
fn a_transaction_counts_at_its_label_however_the_stream_is_cut() {
    let mut stream = Vec::new();
    for line in
        ["SET a", "20", "PING", "SET b", "30", "MULTI", "SET c", "L21", "EXEC", "SET d", "MULTI", "SET never"]
    {
        match (line.parse(), line.strip_prefix('L')) {
            (Ok(stamp), _) => stream.extend(Mark::Time(stamp).command()),
            (_, Some(label)) => stream.extend(Mark::Label(label.parse().unwrap()).command()),
            _ => encode_command(&Vec::from_iter(line.split(' ')), &mut stream),
        }
    }
    for len in 1..=stream.len() {
        let (mut reader, mut seen) = (LogReader::new(10), Vec::new());
        let mut note = |stamp, entry: Entry<'_>| {
            let Entry::Command { args, .. } = entry else { panic!("no other mark is there") };
            seen.push(format!("{stamp} {}", args.last().unwrap().escape_ascii()));
        };
        stream.chunks(len).for_each(|piece| reader.push(piece, &mut note).unwrap());
        assert_eq!(seen, ["10 a", "20 b", "21 MULTI", "21 c", "21 EXEC", "30 d"], "{len}");
    }
}

#[test]
fn places_and_moments_are_read_as_people_write_them() {
    let (endpoint, region) = (Some("http://minio:9000".into()), Some("eu-1".into()));
    let options = vec![("server_side_encryption", "AES256".into())];
    let s3 = Address::S3(Bucket { name: "b".into(), prefix: "x/y".into(), endpoint, region, options });
    assert!(s3.is_same_place(&Address::parse("s3://b/x/y?endpoint=http://minio:9000").unwrap()));
    assert!(!s3.is_same_place(&Address::parse("s3://b/x/y").unwrap()));
    let text = "S3://b/x/y/?endpoint=http://minio:9000/&region=eu-1&server_side_encryption=aes256";
    assert_eq!(Address::parse(text), Ok(s3));
    assert_eq!(Address::parse("file:///mnt/a b/"), Ok(Address::Directory("/mnt/a b".into())));
    for wrong in [
        "/mnt",
        "file://",
        "s3://",
        "s3://id:secret@b/x",
        "s3://b?secret=1",
        "s3://b?server_side_encryption=secret",
        "s3://b?endpoint=http://id:secret@h",
    ] {
        assert!(Address::parse(wrong).is_err_and(|why| !why.contains("secret")), "{wrong}");
    }
    for text in ["1970-01-01T00:00:01.5Z", "1970-01-01 01:00:01.500+01:00", "1500"] {
        assert_eq!(Moment::parse(text), Ok(Moment::At(1500)), "{text}");
    }
    assert!(Moment::parse("2026-01-01T10:00:00").is_err());
    assert_eq!(crate::moment::text(1500), "1970-01-01T00:00:01.500Z");
}

#[test]
fn a_place_that_has_lost_a_folder_is_not_empty() {
    let whole =
        ["a 1 90 term", "a 1 100 slots 1 0-16383=a", "a 1 100 base 5", "a 1 200 log 0 9", "a 1 100 ready"];
    let latest = |lines: &[&str]| plan(&backup(lines), Moment::Latest, false);
    for lost in ["slots", "base", "log"] {
        let rest = Vec::from_iter(whole.into_iter().filter(|line| !line.contains(lost)));
        assert!(
            matches!(latest(&rest), Err(Error::Damaged(text)) if text.contains(&format!("/{lost}/"))),
            "{lost}"
        );
    }
    let half =
        whole.map(|line| if line.contains("slots") { "a 1 100 slots 1 0-9=a 10-16383=b" } else { line });
    assert!(
        matches!(latest(&half), Err(Error::Damaged(text)) if text.contains(&format!("{}/ are missing", shard("b"))))
    );
    let later = ["b 2 900 term", "b 2 900 slots 1 0-9=a 10-16383=b", "b 2 900 base 5", "b 2 950 log 0 9"];
    let apart = backup(&[&half[..], &later].concat());
    assert_eq!(plan(&apart, Moment::End, false).unwrap(), ["a@200 0-9 1", "b@950 10-16383 2"]);
    assert_eq!(latest(&whole[..3]), Err(Error::Empty));
}

#[test]
fn what_retention_leaves_of_a_branch_that_a_failover_has_lost_is_no_damage() {
    let lost = ["a 1 410 base 30", "a 1 450 log 30 35", "a 1 500 log 35 40"];
    let successor = ["a 2 600 term 1 10", "a 2 610 base 15", "a 2 900 log 10 20"];
    let whole = alone_and(&[lost, successor].concat());
    let shard = whole.shards.values().next().unwrap();
    for horizon in [460, 550, 700] {
        let gone = retention::obsolete(shard, horizon);
        for count in 0..=gone.len() {
            let rest = shard.names().copied().filter(|name| !gone[..count].contains(name));
            assert_eq!(Catalogue::of(rest.collect()).check_all(), Ok(()), "{horizon}: {:?}", &gone[..count]);
        }
    }
}

#[test]
fn bases_that_the_log_has_not_reached_make_nothing_obsolete() {
    let lines = ["a 1 90 term", "a 1 100 base 5", "a 1 200 log 0 9", "a 1 800 base 50", "a 1 900 base 60"];
    let whole = backup(&lines);
    let shard = whole.shards.values().next().unwrap();
    assert_eq!(retention::obsolete(shard, retention::horizon(shard, 10).unwrap()), []);
}

#[test]
fn only_a_term_without_a_base_of_its_own_needs_its_first_object() {
    assert_eq!(plan(&alone_without(0), Moment::Latest, false).unwrap(), ["a@399 0-16383 111"]);
    let error = plan(&alone_and(&["a 2 499 log 30 35"]), Moment::Latest, false).unwrap_err();
    assert!(matches!(&error, Error::Damaged(text) if text.contains("term/")), "{error}");
}

#[test]
fn an_older_base_stands_in_for_a_damaged_one() {
    let whole = alone_and(&["a 1 250 base 15"]);
    let shard = whole.shards.values().next().unwrap();
    let newest = shard.replay(399).unwrap().base;
    let older = shard.replay_without(399, &[newest]).unwrap();
    assert_eq!((newest.stamp, older.base.stamp, older.logs.len()), (250, 100, 3));
    assert_eq!(shard.replay_without(399, &[newest, older.base]), None);
}

#[test]
fn a_gap_ages_nothing() {
    let ahead = ["a 2 900000 term", "a 2 900000 base 0", "a 2 900010 base 5", "a 2 900050 log 0 9"];
    let whole = alone_and(&ahead);
    let shard = whole.shards.values().next().unwrap();
    assert_eq!([150, 1000].map(|keep_ms| retention::horizon(shard, keep_ms)), [Some(299), Some(0)]);
    assert_eq!(retention::obsolete(shard, 299), []);
}

/// Work that grows with the product of bases and logs would not end here.
#[test]
fn a_busy_week_is_listed() {
    let home = Home { number: 1, shard: crate::name::SINGLE };
    let name = |stamp, kind| Name { home, stamp, term: Term(1), kind };
    let (mut names, mut tables) = (vec![name(0, Kind::Begin(None))], std::collections::BTreeMap::new());
    let table = SlotTable::of_single_server();
    for second in 0..604_800 {
        names.push(name(second * 1000 + 999, Kind::Log { from: second, to: second + 1, has_flush: false }));
        if second % 60 == 0 {
            names.push(name(second * 1000, Kind::BaseEnd { offset: second }));
            tables.insert(name(second * 1000, Kind::Slots { offset: second }), table.clone());
        }
    }
    let week = Backup { shards: Catalogue::of_all(names), tables, ..Backup::default() };
    assert_eq!((windows(&week), week.check_all()), (vec![(0, 604_799_999)], Ok(())));
    assert_eq!(week.shards[&home].stretches().len(), 10_080);
}

#[test]
fn a_snapshot_is_older_than_the_backup_by_its_term_and_offset() {
    let forked = alone_and(&["a 2 450 term 1 20", "a 2 499 log 20 25", "a 3 600 term"]);
    let restarted = alone_and(&["a 2 500 term", "a 2 510 base 0", "a 2 599 log 0 7"]);
    let is_beyond = |backup: &Backup, (term, offset)| {
        backup.shards.values().next().unwrap().is_beyond(Term(term), offset)
    };
    assert_eq!(
        [(1, 24), (2, 24), (9, 99), (2, 25), (3, 0)].map(|at| is_beyond(&forked, at)),
        [true, true, true, false, false]
    );
    assert_eq!([(1, 99), (2, 6), (2, 7)].map(|at| is_beyond(&restarted, at)), [true, true, false]);
}
