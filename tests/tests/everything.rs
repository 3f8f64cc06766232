//! The workload of everything against real processes with several workers. `SHOAL_TEST_SEED` names another seed.

use crate::verify::{assert_equal, formed};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tests::Server;
use tests::server::free_port;
use workload::client::{self, Role};
use workload::operator::Operator;
use workload::{Node, Scale, Setup, Stream, Workload};

/// With flash, to which all values go that may.
const FLASH: [&str; 8] =
    ["--cold-dir", "flash", "--maxmemory", "256mb", "--cold-from", "1", "--cold-value-min", "16"];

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

/// Runs six clients while `plan` does its work, and checks everything at its end.
fn run(setup: Setup, plan: impl AsyncFnOnce(&Workload, &mut Operator<'_>) -> Result<(), String>) {
    let (seed, is_cluster) = (setup.seed, setup.is_cluster);
    let (workload, tasks) = (Rc::new(Workload::new(setup)), tokio::task::LocalSet::new());
    let clients = (0..6).map(|number| {
        let (workload, role) =
            (workload.clone(), Role { is_routed: is_cluster && number % 2 == 1, is_waiting: number >= 4 });
        tasks.spawn_local(async move { client::run(&workload, number, role).await })
    });
    let clients: Vec<_> = clients.collect();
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
fn a_single_server_and_its_replica_keep_everything() {
    let common =
        [&FLASH[..], &["--workers", "4", "--workers-active", "4", "--repl-backlog-size", "16kb"]].concat();
    let logged = [&common[..], &["--save", "", "--appendonly", "yes", "--cold-base", "thin"]].concat();
    let mut primary = Server::start(&logged);
    let port = primary.port.to_string();
    let following = [&common[..], &["--save", "3600 1", "--replicaof", "127.0.0.1", &port]].concat();
    let mut replica = Server::start(&following);
    let nodes = [&primary, &replica].map(|server| Node { address: local(server.port), router: None });
    run(setup(nodes.into(), false), async |workload, operator| {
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
    let args = [&FLASH[..], &["--workers", "2", "--workers-active", "2", "--appendonly", "yes"]].concat();
    let mut nodes = formed(3, &args);
    let with_router = |node: &tests::cluster_node::ClusterNode| {
        let port = free_port();
        node.client().ok(&format!("CONFIG SET router-port {port}"));
        Node { address: local(node.server.port), router: Some(local(port)) }
    };
    run(setup(nodes.iter().map(with_router).collect(), true), async |workload, operator| {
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
