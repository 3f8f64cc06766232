//! `--local-cluster N`: a cluster of N separate processes on this machine, for trying things out. Half of them (at least
//! one) are primaries, the others their replicas. Ends with all of them. `--local-cluster N+M` starts such a cluster for each
//! number, and makes them regions.
//!
//! Options go to every node. Of those that only one node can have, `--port`, `--http-port`, `--router-port` and
//! `--sentinel-port` are those of the first node, and `--dir` is the folder in which each node has one of its own.

mod launcher;
mod plan;
mod processes;
mod regions;
mod relay;

use launcher::{LOOK, Launcher};
use plan::{Plan, REGIONS, free_ports};
use processes::{Node, start_all, stop_all};
use regions::Delays;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Folders of launchers that were killed.
const LEFT_BEHIND_MAX: usize = 10_000;

/// As [`run_with`], for one cluster. `args` are options of the nodes.
pub fn run(nodes: usize, args: &[String]) -> Result<(), String> {
    run_with(&[&[nodes.to_string()], args].concat())
}

/// Forms the clusters and stays until it is told to end. `args`: the numbers of nodes, then options of the nodes. `Err`: why they
/// could not be formed.
pub fn run_with(args: &[String]) -> Result<(), String> {
    let plan = Plan::of(args)?;
    // Signals are caught before there is anything to leave behind.
    let is_over = catch_signals().map_err(|e| e.to_string())?;
    let dir = match &plan.dir {
        Some(dir) => dir.clone(),
        None => fresh_dir().map_err(|e| format!("no directory for temporary files: {e}"))?,
    };
    let launcher = Launcher { password: plan.password().map(String::from), is_over };
    let result = serve(&launcher, &plan, &dir);
    if plan.dir.is_none() {
        let _ = std::fs::remove_dir_all(&dir);
    }
    if launcher.is_over() { Ok(()) } else { result }
}

fn serve(launcher: &Launcher, plan: &Plan, dir: &Path) -> Result<(), String> {
    let ports = free_ports(plan)?;
    let regions = plan.by_cluster(&ports);
    let delays = Delays::start(&regions, plan.lag).map_err(|e| format!("no relay for the lag: {e}"))?;
    let mut nodes = start_all(&ports, plan, dir, |port| delays.options(port))?;
    let result =
        form(launcher, plan, &mut nodes).and_then(|()| regions::unite(launcher, &regions)).map(|()| {
            announce(plan, &nodes, dir);
            while !launcher.is_over() {
                std::thread::sleep(LOOK);
            }
        });
    println!("Stopping {} nodes", nodes.len());
    stop_all(&mut nodes);
    result
}

fn form(launcher: &Launcher, plan: &Plan, mut nodes: &mut [Node]) -> Result<(), String> {
    plan.sizes
        .iter()
        .try_for_each(|size| launcher.form(nodes.split_off_mut(..*size).expect("all were started")))
}

/// A temporary folder. One with the id of this process may be there already: in a container ids begin anew.
fn fresh_dir() -> std::io::Result<PathBuf> {
    for number in 0..LEFT_BEHIND_MAX {
        let dir = std::env::temp_dir().join(format!("shoal-local-{}-{number}", std::process::id()));
        match std::fs::create_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            result => return result.map(|()| dir),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

/// What is returned becomes true when the process is told to end.
fn catch_signals() -> std::io::Result<Arc<AtomicBool>> {
    use tokio::signal::unix::{SignalKind, signal};
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let [mut interrupt, mut terminate] = {
        let _entered = runtime.enter();
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]
    };
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = is_over.clone();
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        flag.store(true, Ordering::Relaxed);
    });
    Ok(is_over)
}

fn announce(plan: &Plan, nodes: &[Node], dir: &Path) {
    for (cluster, name) in plan.by_cluster(nodes).into_iter().zip(REGIONS) {
        if plan.has_regions() {
            println!("Region {name}");
        }
        announce_cluster(cluster);
        if plan.has_regions() {
            println!("Regions:   shoal-cli -p {} region status\n", cluster[0].port);
        }
    }
    if !plan.lag.is_zero() {
        println!("Lag:       {} ms each way between regions", plan.lag.as_millis());
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    if !std::env::split_paths(&path).any(|folder| folder.join("shoal-cli").is_file()) {
        println!(
            "Tool:      shoal-cli is not in PATH. In the repository, this installs it: cargo install --locked --path cli"
        );
    }
    println!("Files:     {}", dir.display());
    println!("Ctrl-C stops all nodes{}.", if plan.dir.is_none() { " and removes their files" } else { "" });
}

fn announce_cluster(cluster: &[Node]) {
    let ports: Vec<String> = cluster.iter().map(|n| n.port.to_string()).collect();
    let primaries = (cluster.len() / 2).max(1);
    println!(
        "A cluster of {primaries} primaries and {} replicas serves on 127.0.0.1, ports {}.",
        cluster.len() - primaries,
        ports.join(" ")
    );
    println!("Connect:   redis-cli -c -p {}     or     shoal-cli -p {}", ports[0], ports[0]);
    for (which, name) in ["Routers:  ", "Sentinels:"].into_iter().enumerate() {
        let ports = cluster.iter().map(|node| node.other_ports[which]).filter(|port| *port != 0);
        let ports: Vec<String> = ports.map(|port| port.to_string()).collect();
        if !ports.is_empty() {
            println!("{name} ports {}", ports.join(" "));
        }
    }
    println!("Look:      shoal-cli cluster check 127.0.0.1:{}", ports[0]);
    if cluster[0].http_port != 0 {
        println!("Page:      http://127.0.0.1:{}/", cluster[0].http_port);
        println!("Metrics:   http://127.0.0.1:{}/metrics", cluster[0].http_port);
    }
}
