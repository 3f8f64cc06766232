//! The workload of everything against real processes with several workers. `SHOAL_TEST_SEED` names another seed.

use crate::verify::{assert_equal, formed};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tests::cluster_node::ClusterNode;
use tests::relay::Relay;
use tests::server::free_port;
use tests::{Server, regions};
use tokio::task::{JoinHandle, LocalSet};
use workload::client::{self, Role};
use workload::operator::Operator;
use workload::rounds::{self, Story};
use workload::{Node, Scale, Setup, Stream, Trouble, Workload};

/// With flash, to which all values go that may.
const FLASH: [&str; 8] =
    ["--cold-dir", "flash", "--maxmemory", "256mb", "--cold-from", "1", "--cold-value-min", "16"];

/// The arguments of a server for the clients of the workload, with these.
fn for_clients(more: &[&'static str]) -> Vec<&'static str> {
    client::DIRECTIVES.split(' ').chain(more.iter().copied()).collect()
}

fn local(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn setup(nodes: Vec<Node>, is_cluster: bool) -> Setup {
    let is_told = std::env::var_os("SHOAL_TEST_TELL").is_some();
    Setup {
        seed: std::env::var("SHOAL_TEST_SEED").map_or(1, |seed| seed.parse().expect("a number")),
        nodes,
        is_cluster,
        needs_wait: is_cluster,
        moves_keys: is_cluster,
        scale: Scale::FULL,
        bytes_max: 1 << 20,
        patience: tests::DEADLINE,
        pause: Duration::ZERO,
        burst: 20_000,
        connect: |to| {
            Box::pin(async move {
                let stream = tokio::net::TcpStream::connect(to).await?;
                stream.set_nodelay(true)?;
                Ok(Box::new(stream) as Box<dyn Stream>)
            })
        },
        now_ms: || SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as i64,
        note: Box::new(move |what| {
            if is_told {
                println!("{what}")
            }
        }),
    }
}

fn add_clients(tasks: &LocalSet, workload: &Rc<Workload>, is_cluster: bool) -> Vec<JoinHandle<()>> {
    let clients = (0..6).map(|number| {
        let (workload, role) =
            (workload.clone(), Role { is_routed: is_cluster && number % 2 == 1, is_waiting: number >= 4 });
        tasks.spawn_local(async move { client::run(&workload, number, role).await })
    });
    clients.collect()
}

fn with_router(node: &ClusterNode) -> Node {
    let port = free_port();
    node.client().ok(&format!("CONFIG SET router-port {port}"));
    Node { address: local(node.server.port), router: Some(local(port)) }
}

/// Runs six clients and the rounds of these stories while `plan` does its work, and checks everything at its end.
fn run(
    setup: Setup,
    stories: &[Story],
    plan: impl AsyncFnOnce(&Workload, &mut Operator<'_>) -> Result<(), String>,
) {
    let (seed, is_cluster) = (setup.seed, setup.is_cluster);
    let (workload, tasks) = (Rc::new(Workload::new(setup)), LocalSet::new());
    let mut clients = add_clients(&tasks, &workload, is_cluster);
    for story in stories.iter().copied() {
        let workload = workload.clone();
        clients.push(tasks.spawn_local(async move { rounds::run(&workload, story).await }));
    }
    let aside = workload.clone();
    tasks.spawn_local(async move { client::run_aside(&aside).await });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let result = tasks.block_on(&runtime, async {
        let mut operator = Operator::new(&workload);
        operator.create_indexes().await?;
        workload.resume();
        plan(&workload, &mut operator).await?;
        operator.check(None).await;
        Ok::<(), String>(())
    });
    assert!(!clients.iter().any(|client| client.is_finished()), "seed {seed}: a client has panicked");
    assert_eq!((workload.failures(), result), (vec![], Ok(())), "seed {seed}");
    assert!(workload.counts().compared > 0, "{:?}", workload.counts());
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_single_server_and_its_replica_keep_everything() {
    let common = [
        &for_clients(&FLASH)[..],
        &["--workers", "4", "--workers-active", "4", "--repl-backlog-size", "16kb"],
    ]
    .concat();
    let logged = [&common[..], &["--save", "", "--appendonly", "yes", "--cold-base", "thin"]].concat();
    let mut primary = Server::start(&logged);
    let port = primary.port.to_string();
    let following = [&common[..], &["--save", "3600 1", "--replicaof", "127.0.0.1", &port]].concat();
    let mut replica = Server::start(&following);
    let nodes = [&primary, &replica].map(|server| Node { address: local(server.port), router: None });
    run(setup(nodes.into(), false), &[], async |workload, operator| {
        workload.wait_for_steps(1000).await?;
        operator.save().await;
        workload.wait_for_steps(500).await?;
        // Its last save is loaded, and then replaced by a full sync.
        replica.shut_down("");
        workload.wait_for_steps(300).await?;
        replica.restart(&following);
        workload.wait_for_steps(500).await?;
        primary.kill();
        primary.restart(&logged);
        workload.wait_for_steps(500).await
    });
}

#[test]
fn a_cluster_keeps_everything_while_slots_move_and_primaries_change() {
    let args =
        [&for_clients(&FLASH)[..], &["--workers", "2", "--workers-active", "2", "--appendonly", "yes"]]
            .concat();
    let mut nodes = formed(3, &args);
    run(setup(nodes.iter().map(with_router).collect(), true), &[], async |workload, operator| {
        for _ in 0..2 {
            workload.wait_for_steps(400).await?;
            let mv = operator.begin_move().await?;
            operator.save().await;
            operator.end_move(&mv).await?;
        }
        operator.move_keys().await?;
        workload.wait_for_steps(200).await?;
        operator.hand_over_all().await?;
        workload.wait_for_steps(200).await?;
        // One that began as a primary, and is a replica now.
        nodes[0].restart();
        workload.wait_for_steps(200).await
    });
    assert_equal(&nodes[1]);
}

#[test]
fn listeners_users_and_databases_get_what_one_server_gives_through_a_move_evictions_and_a_crash() {
    let mut args = for_clients(&[
        "--workers",
        "2",
        "--workers-active",
        "2",
        "--durability",
        "in-sync",
        "--appendonly",
        "yes",
    ]);
    args.extend(rounds::DIRECTIVES.split(' '));
    let mut nodes = formed(3, &args);
    let routed = setup(nodes.iter().map(with_router).collect(), true);
    let quiet = Setup { needs_wait: false, bytes_max: 64 << 10, pause: Duration::from_millis(20), ..routed };
    run(quiet, &Story::ALL, async |workload, operator| {
        workload.wait_for_rounds(&Story::ALL, 2).await?;
        let mv = operator.begin_move().await?;
        operator.end_move(&mv).await?;
        operator.evict().await;
        assert!(workload.told(Story::Eviction) == 1 || workload.has_failed());
        operator.hand_over_all().await?;
        workload.wait_for_rounds(&[Story::News], 1).await?;
        workload.begin(Trouble::Crash);
        nodes[0].restart();
        workload.wait_for_steps(100).await
    });
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn three_regions_keep_everything_through_a_cut_a_move_hand_overs_and_a_join() {
    let args = [
        &for_clients(&FLASH)[..],
        &["--workers", "2", "--workers-active", "2", "--region-stream-ids", "any"],
    ]
    .concat();
    let nodes = formed(2, &args);
    let [single, third] = ["zstd", "no"]
        .map(|method| Server::start(&[&args[..], &["--save", "", "--region-compression", method]].concat()));
    let servers = Vec::from_iter(nodes.iter().map(|node| &node.server).chain([&single, &third]));
    let relays =
        Vec::from_iter(servers.iter().map(|server| Relay::start(server.port, Duration::from_millis(10))));
    let map =
        Vec::from_iter(relays.iter().map(|relay| format!("{}={}", local(relay.target), local(relay.port))));
    for server in &servers {
        let reply = server.client().try_call(&["CONFIG", "SET", "region-address-map", &map.join(" ")]);
        assert_eq!(reply.unwrap().as_text(), Some("OK"));
    }
    regions::unite(&[&nodes[0].server, &single]);

    // A move of keys is refused in a region.
    let first = Setup { moves_keys: false, ..setup(nodes.iter().map(with_router).collect(), true) };
    let seeds = [first.seed, first.seed + 1, first.seed + 2];
    let alone = |server: &Server, seed| Setup {
        seed,
        ..setup(vec![Node { address: local(server.port), router: None }], false)
    };
    let [eu, us, asia] = [first, alone(&single, seeds[1]), alone(&third, seeds[2])].map(|setup| {
        let others = seeds.into_iter().filter(|seed| *seed != setup.seed).collect();
        // Without a pause six servers on few cores would send less than their clients write, and never catch up.
        let setup = Setup { bytes_max: 128 << 10, pause: Duration::from_millis(20), ..setup };
        Rc::new(Workload::new(setup).beside(others))
    });
    let tasks = LocalSet::new();
    let clients =
        [add_clients(&tasks, &eu, true), add_clients(&tasks, &us, false), add_clients(&tasks, &asia, false)];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let result = tasks.block_on(&runtime, async {
        let [mut in_eu, mut in_us, mut in_asia] = [&eu, &us, &asia].map(|workload| Operator::new(workload));
        in_eu.create_indexes().await?;
        // The node that has made an index may have it before the others.
        let decided = tests::wait_for("all nodes have the indexes", || {
            let lists = Vec::from_iter(nodes.iter().map(|node| node.server.run("FT._LIST")));
            lists.iter().all(|list| *list == lists[0]).then(|| lists[0].clone())
        });
        tests::eventually("both regions have the indexes", || single.run("FT._LIST") == decided);
        [&eu, &us].into_iter().for_each(|workload| workload.resume());
        eu.wait_for_steps(300).await?;
        relays.iter().for_each(Relay::cut);
        let mv = in_eu.begin_move().await?;
        in_eu.end_move(&mv).await?;
        us.wait_for_steps(300).await?;
        relays.iter().for_each(Relay::heal);
        third.client().ok(&format!("REGION JOIN asia 127.0.0.1 {}", single.port));
        in_eu.hand_over_all().await?;
        eu.wait_for_steps(100).await?;
        eu.drain().await;
        us.drain().await;
        let is_filled = || regions::status(&third, "state") == "online" && third.run("FT._LIST") == decided;
        tests::eventually("the third region is filled", is_filled);
        [&eu, &us, &asia].into_iter().for_each(|workload| workload.resume());
        asia.wait_for_steps(150).await?;
        for workload in [&eu, &us, &asia] {
            workload.drain().await;
        }
        in_eu.compare_with_region(&mut in_us).await?;
        in_us.compare_with_region(&mut in_asia).await?;
        in_asia.check(None).await;
        asia.drain().await;
        in_us.check(None).await;
        us.drain().await;
        in_eu.check(None).await;
        Ok::<(), String>(())
    });
    assert!(!clients.iter().flatten().any(|client| client.is_finished()), "{seeds:?}: a client has panicked");
    assert_eq!(
        ([&eu, &us, &asia].map(|workload| workload.failures()).concat(), result),
        (vec![], Ok(())),
        "{seeds:?}"
    );
    assert!([eu, us, asia].iter().all(|workload| workload.counts().compared > 0));
}
