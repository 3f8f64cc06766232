//! `shoal-server --local-cluster` ends when it is told to, whatever it waits for.

use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tests::server::{free_ports, shoal_binary};
use tests::wait_for;

fn send(id: u32, signal: i32) {
    // SAFETY: kill has no preconditions. The ids are of a child, and of its children, none of which was waited for.
    assert_eq!(unsafe { libc::kill(id as libc::pid_t, signal) }, 0);
}

/// The processes that this one has started.
fn children(id: u32) -> Vec<u32> {
    let text = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
    text.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// Whether a client of this port waits for the reply to what nobody has read yet.
fn is_unheard(port: u16) -> bool {
    let sockets = std::fs::read_to_string("/proc/net/tcp").expect("the kernel shows them");
    sockets.lines().skip(1).any(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let is_established = words[3] == "01";
        is_established && words[1].ends_with(&format!(":{port:04X}")) && !words[4].ends_with(":00000000")
    })
}

#[test]
fn it_ends_while_it_waits_for_a_node_that_hangs() {
    // The launcher waits this long for a reply.
    const REPLY: Duration = Duration::from_secs(15);
    let folder = std::env::temp_dir().join(format!("shoal-hanging-{}", std::process::id()));
    std::fs::create_dir(&folder).expect("the folder for temporary files is ours");
    let log = folder.join("log");
    let output = std::fs::File::create(&log).expect("it is ours");
    let [port, _, _] = free_ports();
    let mut launcher = Command::new(shoal_binary())
        .args(["--local-cluster", "3", "--port", &port.to_string(), "--dir"])
        .arg(&folder)
        .stdin(Stdio::null())
        .stdout(output)
        .spawn()
        .expect("the binary is there");
    let node = wait_for("the first node", || children(launcher.id()).first().copied());
    wait_for("it to listen", || TcpStream::connect(("127.0.0.1", port)).ok());
    send(node, libc::SIGSTOP);
    wait_for("the launcher to ask it", || is_unheard(port).then_some(()));
    let told = Instant::now();
    send(launcher.id(), libc::SIGTERM);
    let text = || std::fs::read_to_string(&log).unwrap_or_default();
    wait_for("the launcher to obey", || text().contains("Stopping 3 nodes").then_some(()));
    assert!(told.elapsed() < REPLY, "{:?}", told.elapsed());
    send(node, libc::SIGCONT);
    assert!(launcher.wait().expect("it is ours").success(), "{}", text());
    let _ = std::fs::remove_dir_all(&folder);
}
