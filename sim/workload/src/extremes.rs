//! The workload's commands with extreme arguments: long, deep, repeated, and numbers at their limits. Whatever the engine accepts, a
//! replica must accept too, and DUMP and RESTORE and a snapshot must give the same value.

use crate::commands::ASIDE;
use crate::model::{Dumped, Model};
use crate::shapes::Sizes;
use crate::step::{Freedom, Steps};
use crate::{Command, args_of, command, text_of};
use engine::spec::flag;
use gossip::rng::Rng;
use proto::resp::Value;
use storage::Scale;

const START_MS: i64 = 1_700_000_000_000;
/// Of a command after its edits.
const BYTES_MAX: usize = 1 << 20;
/// Ordinary steps before each extreme one, so that its keys have values.
const ORDINARY_STEPS: usize = 6;

#[rustfmt::skip]
const NUMBERS: [&str; 24] = [
    "0", "-1", "1", "255", "65536", "100000", "-100000", "10000000", "2147483647", "-2147483648", "4294967296", "9007199254740993",
    "9223372036854775807", "-9223372036854775808", "18446744073709551615", "1.7976931348623157e308", "-1.7976931348623157e308",
    "3.4e38", "5e-324", "0.9999999999999999", "-0", "inf", "-inf", "nan",
];
const TIMES: [usize; 6] = [2, 30, 120, 1000, 10_000, 100_000];
/// What stands before and behind a word to nest it.
#[rustfmt::skip]
const NESTS: [(&str, &str); 14] = [
    ("(", ")"), ("[", "]"), ("{\"a\":", "}"), ("-", ""), ("!", ""), ("~", ""), ("-(", ")"), ("abs(", ")"), ("", "..*"), ("", "[?@]"),
    ("", "[0,0]"), ("*?", ""), ("", "+1"), ("", "|m1"),
];

/// Makes what [`LANGUAGES`] ask.
const DOCUMENTS: &str = r#"FT.CREATE hashes FILTER @n>0 SCHEMA m0 TEXT tag TAG n NUMERIC SORTABLE g GEO s GEOSHAPE v VECTOR HNSW 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2
HSET a m0 hello,world tag t1,t2 n 1 g 1,2 v 0123456789abcdef
HSET b m0 yellow,words tag t2 n 2 g 2,1 v fedcba9876543210
JSON.SET j $ {"a":[[1,2,{"a":"text"}],{"a":[1.5,"x"]}],"b":{"a":null}}
FT.CREATE documents ON JSON SCHEMA $..a AS a TAG
VADD w VALUES 2 1 2 e SETATTR {"n":1,"s":"text"}
ARSET r 0 hello world"#;
/// Commands whose arguments are written in a language of their own.
const LANGUAGES: &str = r#"FT.SEARCH hashes (hello|wor*)@tag:{t1|w'*t?'}-@n:[5,9] RETURN 1 m0 HIGHLIGHT SUMMARIZE LEN 3 LIMIT 0 10
FT.SEARCH hashes %helo%|"hello"|*ell*|$p PARAMS 2 p world SORTBY n SLOP 1 DIALECT 2
FT.SEARCH hashes *=>[KNN 2 @v $v] PARAMS 2 v 0123456789abcdef DIALECT 2
FT.SEARCH documents * RETURN 1 $..a DIALECT 3
FT.AGGREGATE hashes * LOAD 2 @m0 @n APPLY format("%s%s",@m0,upper(@m0)) AS m0 APPLY split(@m0) AS p FILTER @n==1||@n+1>2
FT.AGGREGATE hashes * LOAD * APPLY timefmt(@n*2^3,"%c") AS t APPLY substr(@m0,1,3) AS u SORTBY 2 @t ASC MAX 5 LIMIT 0 5
FT.AGGREGATE hashes * GROUPBY 1 @tag REDUCE TOLIST 1 @m0 AS l REDUCE QUANTILE 2 @n 0.5 REDUCE RANDOM_SAMPLE 2 @m0 3 WITHCURSOR COUNT 1
FT.SPELLCHECK hashes helo,wrld DISTANCE 2
FT.CREATE other FILTER @n+1>1&&exists(@m0) STOPWORDS 1 a SCHEMA m0 TEXT WEIGHT 2 tag TAG v VECTOR HNSW 8 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2 M 4
HSET a m0 hello,again tag t3 n 3
JSON.GET j INDENT . NEWLINE . $..a[?(@.a=~"t.*"||@[0]>$.a[0][0])] $.a[0:2:1][0,1]
JSON.SET j $..a [1]
JSON.MERGE j $.b {"a":{"b":1}}
JSON.ARRAPPEND j $..* "x"
JSON.NUMMULTBY j $..* 2
JSON.MGET j j $..*
VSIM w VALUES 2 1 2 FILTER .n+1>1&&!(.s=="x") COUNT 2 EF 10
ARGREP r 0 1 RE (h[[:alpha:]]+){1,2}|w.* GLOB *l*o
KEYS *a*[a-c]?
SCAN 0 MATCH *a*? COUNT 100
HSCAN a 0 MATCH *m?"#;

/// One change to a command. Any bytes make one.
pub type Edit = [u8; 4];

/// Applies an edit to the words after the first.
pub fn edit(command: &mut Command, [kind, place, detail, times]: Edit) {
    let Some(at) = usize::from(place).checked_rem(command.len() - 1).map(|at| at + 1) else { return };
    let room = BYTES_MAX.saturating_sub(command.iter().map(|word| word.len() + 8).sum());
    let (detail, word) = (usize::from(detail), command[at].clone());
    let times = |bytes: usize| TIMES[usize::from(times) % TIMES.len()].min(room / bytes.max(1));
    match kind % 8 {
        // A byte that is no UTF-8.
        0 if kind >= 192 => command[at].insert(detail % (word.len() + 1), 0xfe),
        0..3 => command[at] = NUMBERS[detail % NUMBERS.len()].into(),
        3 => {
            let (before, behind) = NESTS[detail % NESTS.len()];
            let times = times(before.len() + behind.len());
            command[at] = [before.repeat(times).as_bytes(), &word, behind.repeat(times).as_bytes()].concat();
        }
        4 | 5 => {
            let from = (detail + usize::from(kind / 64) * 256) % (word.len() + 1);
            let part = &word[from..word.len().min(from + 1 + usize::from(kind / 8 % 8) * 2)];
            command[at].splice(from..from, part.repeat(times(part.len())));
        }
        _ => {
            let words = command[at..command.len().min(at + 1 + detail % 4)].to_vec();
            let added = words.len() * times(words.iter().map(|word| word.len() + 8).sum());
            // A number before them may say how many there are.
            let count = std::str::from_utf8(&command[at - 1]).ok().and_then(|text| text.parse::<u16>().ok());
            if let Some(count) = count.filter(|_| kind % 8 == 7) {
                command[at - 1] = (usize::from(count) + added).to_string().into();
            }
            command.splice(at..at, words.into_iter().cycle().take(added));
        }
    }
}

/// Runs one extreme command for each list of edits, among ordinary ones. `watch` is given each, and a function that runs it.
///
/// # Panics
/// If a copy differs.
pub fn check(seed: u64, edits: &[Vec<Edit>], watch: impl Fn(&str, &mut dyn FnMut())) {
    let (mut primary, mut replica, mut rng) = (Model::default(), Model::default(), Rng::new(seed));
    // Values that may be large by right stay small.
    primary.runner.settings.proto_max_bulk_len = 4 << 20;
    primary.runner.settings.maxmemory = 64 << 20;
    primary.runner.settings.graph.query_bytes_max = 64 << 20;
    primary.take_replayed();
    replica.runner.session.is_primary_link = true;
    DOCUMENTS.lines().for_each(|line| assert!(!primary.run(&command(line)).is_error(), "{line}"));
    let freedom = Freedom {
        mixes_slots: true,
        leaves_keys_undeclared: true,
        is_single_server: false,
        is_in_region: false,
    };
    let mut steps =
        Steps::new(seed, 0, Sizes { scale: Scale::halved(8), bytes_max: 4 << 10 }, freedom, &primary);
    let written: Vec<&str> =
        LANGUAGES.lines().chain(ASIDE.lines().filter(|line| line.starts_with("FT."))).collect();
    for edits in edits {
        for _ in 0..ORDINARY_STEPS {
            steps.next(&mut primary, START_MS).run_on(&mut primary);
        }
        let mut commands = match rng.chance(250) {
            true => vec![command(written[rng.below(written.len() as u64) as usize])],
            false => steps.next(&mut primary, START_MS).commands,
        };
        let at = rng.below(commands.len() as u64) as usize;
        edits.iter().for_each(|one| edit(&mut commands[at], *one));
        for command in &commands {
            let text = format!("{} ({} words)", text_of(command), command.len());
            watch(&text, &mut || run(&mut primary, command));
            assert_eq!(primary.replay_on(&mut replica), Ok(()), "after {text}");
            compare(&mut primary, &mut replica, command, &text);
        }
    }
    primary.check_snapshot();
}

fn run(model: &mut Model, one: &Command) {
    // In a transaction no command waits.
    match model.table().find(&args_of(one)).is_ok_and(|spec| spec.has(flag::BLOCKING)) {
        true => [&command("MULTI"), one, &command("EXEC")].into_iter().for_each(|one| drop(model.run(one))),
        false => drop(model.run(one)),
    }
}

/// Compares the first keys of a command.
fn compare(primary: &mut Model, replica: &mut Model, one: &Command, text: &str) {
    let args = args_of(one);
    let spec = primary.table().resolve(&args).ok().filter(|spec| spec.is_write());
    for at in spec.and_then(|spec| spec.key_positions(&args)).unwrap_or_default().into_iter().take(4) {
        // DUMP may have removed a key that had expired.
        assert_eq!(primary.replay_on(replica), Ok(()), "after {text}");
        let state = primary.state(&one[at]);
        assert_eq!(state, replica.state(&one[at]), "a replica after {text}");
        if let (Value::Bulk(payload), Some(state)) =
            (primary.run(&vec!["DUMP".into(), one[at].clone()]), state)
        {
            assert_eq!(
                Dumped { payload, expire_ms: state.expire_ms }.state(0),
                Some(state),
                "a payload after {text}"
            );
        }
    }
}
