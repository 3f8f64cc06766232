//! The commands, and jobs that a test runs step by step.

use super::{Graphs, Job};
use crate::testing::Runner;
use crate::{Outcome, Session};
use proto::Mono;
use std::sync::Arc;
use std::task::Waker;
use storage::{Disk, MemDisk};

const LONG_WRITE: &str = "UNWIND range(1, 5000) AS i CREATE ({i: i})";
const LONG_READ: &str = "MATCH (n) UNWIND range(1, 100000) AS i RETURN count(i + id(n))";
const ENDLESS: &str = "UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b RETURN count(a + b)";

/// An engine as a node has it, with one node in the graph `g`.
fn node() -> Runner {
    let mut runner = Runner::hot();
    runner.local.effects.graphs.shared = Some(Arc::new(Graphs::new(Mono::default, false)));
    runner.run("GRAPH.QUERY g CREATE()");
    runner.replayed();
    runner
}

fn query(text: &str) -> [&[u8]; 3] {
    [b"GRAPH.QUERY", b"g", text.as_bytes()]
}

/// One run of a query: its reply, or the job that it leaves.
fn step(runner: &mut Runner, text: &str, job: Option<Box<Job>>) -> Result<String, Box<Job>> {
    let local = &mut runner.local.effects.graphs;
    (local.may_detach, local.job) = (true, job);
    let (outcome, reply) = runner.answer(&query(text));
    let local = &mut runner.local.effects.graphs;
    local.may_detach = false;
    match local.job.take() {
        Some(job) if matches!(outcome, Outcome::Elsewhere) => Err(job),
        _ => Ok(String::from_utf8(reply).unwrap()),
    }
}

/// Lets a job do its work, and runs its command again.
fn go_on(runner: &mut Runner, text: &str, mut job: Box<Job>) -> Result<String, Box<Job>> {
    job.run(&query(text), true, &|| false);
    step(runner, text, Some(job))
}

fn nodes(runner: &mut Runner) -> String {
    let reply = runner.run("GRAPH.RO_QUERY g 'MATCH (n) RETURN count(n)'");
    reply.lines().find_map(|line| line.strip_prefix(':')).unwrap_or(&reply).into()
}

/// What the graph `g` answers a client that has cached no names.
fn schema_version(runner: &mut Runner) -> String {
    let reply = runner.run("GRAPH.RO_QUERY g RETURN(1) version 0");
    assert!(reply.contains("-version mismatch"), "{reply}");
    reply.lines().find_map(|line| line.strip_prefix(':')).unwrap().into()
}

#[test]
fn a_query_for_other_names_than_the_graph_has_does_not_run() {
    let mut runner = node();
    assert!(runner.run("GRAPH.QUERY g CREATE(:A{x:1}) version 0").contains("Nodes created: 1"));
    let first = schema_version(&mut runner);
    assert!(runner.run("GRAPH.QUERY g CREATE(:A{x:2}) version 0").contains("-version mismatch"));
    assert_eq!(nodes(&mut runner), "2");
    assert!(
        runner.run(&format!("GRAPH.QUERY g CREATE(:A{{x:2}}) VERSION {first}")).contains("Nodes created: 1")
    );
    runner.run("GRAPH.COPY g copy");
    assert!(!runner.run(&format!("GRAPH.RO_QUERY copy RETURN(1) version {first}")).contains("mismatch"));

    let mut versions = vec![first];
    for pattern in ["(:x{A:1})", "(:A{y:1})", "(:A:B)", "(:B:A)", "(:AB)", "()-[:AB]->()"] {
        runner.run("DEL g");
        runner.run(&format!("GRAPH.QUERY g CREATE{pattern}"));
        let version = schema_version(&mut runner);
        assert!(!versions.contains(&version), "{pattern}");
        versions.push(version);
    }
}

#[test]
fn a_file_is_read_by_a_job_and_replicas_get_its_changes() {
    let (mut runner, disk) = (node(), Arc::new(MemDisk::default()));
    let load = "LOAD CSV FROM 'file://a.csv' AS row CREATE ({name: row[0]})";
    disk.create("a.csv").unwrap().write(b"Ann\nBea\n").unwrap();
    assert!(step(&mut runner, load, None).ok().unwrap().starts_with("-LOAD CSV is off"));
    let graphs = Graphs::new(Mono::default, false).with_import_folder(Some(disk));
    runner.local.effects.graphs.shared = Some(Arc::new(graphs));
    let job = step(&mut runner, load, None).unwrap_err();
    assert!(go_on(&mut runner, load, job).ok().unwrap().contains("Nodes created: 2"));
    let replayed = format!("{:?}", runner.replayed());
    assert!(replayed.contains("Bea") && !replayed.contains("a.csv"), "{replayed}");
}

#[test]
fn errors_are_those_of_falkordb() {
    let mut runner = node();
    runner.run("SET s 1");
    runner.settings.graph.timeout_max_ms = 100;
    for (line, error) in [
        ("QUERY s RETURN(1)", "WRONGTYPE"),
        ("RO_QUERY none CREATE()", "ERR Invalid graph operation on empty key"),
        ("RO_QUERY g CREATE()", "graph.RO_QUERY is to be executed only on read-only queries"),
        ("QUERY g RETURN(1) TIMEOUT -1", "Failed to parse query timeout value"),
        ("QUERY g RETURN(1) version 4294967296", "Failed to parse graph version value"),
        ("QUERY g RETURN(1) version", "Failed to parse graph version value"),
        ("QUERY g RETURN(1) timeout 101", "The query TIMEOUT parameter value cannot exceed"),
        ("DELETE s", "ERR Invalid graph operation on empty key"),
        ("COPY none s", "destination key already exists"),
        ("BULK g BEGIN 0 0 0 0", "Graph with name 'g' cannot be created"),
        ("BULK none 0 0 0 0", "ERR Invalid graph operation on empty key"),
        ("CONSTRAINT CREATE g UNIQUE NODE P PROPERTIES 1 n", "missing supporting exact-match index"),
        ("CONSTRAINT CREATE g UNIQUE NODE P PROPERTIES 2 n n", "Properties cannot contain duplicates"),
        ("CONSTRAINT CREATE g UNIQUE NODE P PROPERTIES 2 n", "Number of properties doesn't match"),
        ("MEMORY USAGE g SAMPLES x", "SAMPLES must be a non-negative integer"),
        ("SLOWLOG g x", "Unknown subcommand"),
    ] {
        let reply = runner.run(&format!("GRAPH.{line}"));
        assert!(reply.starts_with(&format!("-{error}")), "{line}: {reply}");
    }
    assert!(
        runner
            .eval("return redis.call('GRAPH.RO_QUERY', 'g', 'RETURN 1')")
            .contains("not allowed from script")
    );
    assert_eq!(runner.run("GRAPH.LIST"), "*1\r\n$1\r\ng\r\n");
}

#[test]
fn only_changes_are_replayed_watched_and_told() {
    let (mut runner, mut watcher) = (node(), Session::new(2));
    runner.settings.notify_keyspace_events = crate::settings::notify::parse("KA").unwrap();
    for (line, replayed) in [
        ("QUERY g 'MATCH (n:None) DELETE n'", None),
        ("QUERY g 'UNWIND [1, 0] AS i CREATE ({i: 1 / i})'", None),
        ("QUERY new 'RETURN 1 / 0'", None),
        ("EXPLAIN g CREATE()", None),
        ("APPLY g 77", None),
        ("QUERY new 'RETURN 1'", Some("GRAPH.APPLY new 0")),
        ("PROFILE g 'CREATE ({r: rand()})'", Some("GRAPH.APPLY g ")),
        ("DELETE g", Some("DEL g")),
    ] {
        runner.run_as(&mut watcher, "WATCH g new");
        runner.run(&format!("GRAPH.{line}"));
        assert_eq!(
            runner.replayed().first().map(|unit| &unit[..replayed.map_or(0, str::len)]),
            replayed,
            "{line}"
        );
        assert_eq!(runner.published().len(), usize::from(replayed.is_some()), "{line}");
        let [_, exec] = ["MULTI", "EXEC"].map(|line| runner.run_as(&mut watcher, line));
        assert_eq!(exec == "*-1\r\n", replayed.is_some(), "{line}");
    }
}

#[test]
fn a_full_server_reads_and_deletes_and_adds_nothing() {
    let mut runner = node();
    let job = step(&mut runner, LONG_WRITE, None).unwrap_err();
    runner.settings.maxmemory = 1;
    assert!(go_on(&mut runner, LONG_WRITE, job).is_ok_and(|reply| reply.starts_with("-OOM")));
    assert!(runner.run("GRAPH.QUERY g CREATE()").starts_with("-OOM"));
    assert_eq!(runner.all(&["GRAPH.QUERY new RETURN(1)", "EXISTS new"]), ":0\r\n");
    assert!(runner.run("GRAPH.QUERY g 'MATCH (n) DELETE n'").contains("Nodes deleted: 1\r"));
}

#[test]
fn a_long_read_keeps_its_version_which_counts_as_its_memory() {
    let mut runner = node();
    runner.run(&format!("GRAPH.QUERY g \"MATCH (n) SET n.text = '{}'\"", "x".repeat(2 << 20)));
    let (job, graphs) = (
        step(&mut runner, LONG_READ, None).unwrap_err(),
        runner.local.effects.graphs.shared.clone().unwrap(),
    );
    assert!(step(&mut runner, "CREATE ()", None).is_ok() && graphs.count_bytes() < 1 << 20);
    runner.run("SET g text");
    assert!(graphs.count_bytes() > 2 << 20);
    assert!(go_on(&mut runner, LONG_READ, job).is_ok_and(|reply| reply.contains(":100000\r")));
    assert!(graphs.count_bytes() < 64 << 10 && graphs.jobs().is_empty());
}

#[test]
fn cached_plans_are_counted_and_bounded() {
    let mut runner = node();
    let graphs = runner.local.effects.graphs.shared.clone().unwrap();
    let columns = (0..50).map(|column| format!("1 AS a{column}")).collect::<Vec<_>>().join(",");
    for number in 0..100 {
        let text = format!("WITH {columns} {} RETURN {number}", "WITH DISTINCT * ".repeat(100));
        assert!(runner.run(&format!("GRAPH.EXPLAIN g \"{text}\"")).starts_with('*'));
    }
    assert!((3 << 20..=4 << 20).contains(&graphs.left_behind_bytes()), "{}", graphs.left_behind_bytes());
    drop(runner);
    assert_eq!(graphs.left_behind_bytes(), 0);
}

#[test]
fn a_query_is_refused_where_others_have_taken_the_share() {
    const SORTS: &str = "UNWIND range(1, 50000) AS i WITH i ORDER BY -i RETURN count(i)";
    let mut runner = node();
    let share = runner.engine.keyspace.query_share().clone();
    share.set_max(64 << 20);
    for (left_behind, is_refused) in [(64 << 20, true), (0, false)] {
        share.set_left_behind(left_behind);
        let job = step(&mut runner, SORTS, None).unwrap_err();
        let replies =
            [go_on(&mut runner, SORTS, job).ok().unwrap(), runner.run(&format!("GRAPH.QUERY g \"{SORTS}\""))];
        assert_eq!(replies.map(|reply| reply.starts_with("-OOM")), [is_refused; 2]);
        assert!(step(&mut runner, "RETURN 1", None).is_ok_and(|reply| reply.starts_with('*')));
        assert_eq!(share.used(), left_behind);
    }
}

#[test]
fn writes_queue_behind_a_job_in_order_and_reads_pass() {
    let mut runner = node();
    let [long, first, second] =
        [LONG_WRITE, "CREATE ()", "CREATE ()"].map(|text| step(&mut runner, text, None).unwrap_err());
    let is_next = |job: &Job| job.poll_turn(Waker::noop()).is_ready();
    assert!(step(&mut runner, "MATCH (n) RETURN n", None).is_ok() && !is_next(&first));
    assert!(go_on(&mut runner, LONG_WRITE, long).is_ok() && is_next(&first) && !is_next(&second));
    drop(first);
    assert!(is_next(&second) && step(&mut runner, "CREATE ()", Some(second)).is_ok());
    assert_eq!((nodes(&mut runner), runner.replayed().len()), ("5002".into(), 2));
}

#[test]
fn a_write_whose_graph_has_changed_begins_again_and_then_keeps_its_key() {
    let mut runner = node();
    let job = step(&mut runner, LONG_WRITE, None).unwrap_err();
    runner.run("DEL g");
    let job = go_on(&mut runner, LONG_WRITE, job).unwrap_err();
    runner.all(&["MULTI", "GRAPH.QUERY g CREATE(),()", "EXEC"]);
    assert!(go_on(&mut runner, LONG_WRITE, job).is_ok());
    assert_eq!(nodes(&mut runner), "5002");
}

#[test]
fn a_long_text_is_parsed_by_a_job_before_it_takes_the_turn() {
    let (mut runner, text) = (node(), format!("CYPHER text='{}' CREATE ()", "x".repeat(20_000)));
    let job = step(&mut runner, &text, None).unwrap_err();
    assert!(step(&mut runner, "CREATE ()", None).is_ok());
    let job = go_on(&mut runner, &text, job).unwrap_err();
    assert!(step(&mut runner, "CREATE ()", None).is_err() && go_on(&mut runner, &text, job).is_ok());
    assert_eq!(nodes(&mut runner), "3");
}

#[test]
fn a_query_under_locks_has_the_budget_of_a_command() {
    let text = format!("CYPHER text='{}' {}", "x".repeat(100_000), ENDLESS.replace("a + b", "$text + b"));
    assert!(node().run_args(&query(&text)).contains("its limit of 3 seconds of work"));
}
