//! What `shoal-cli` does without a server. With this file `cargo test --workspace` builds the binary, which the tests of whole
//! processes use.

use std::io::Read;
use std::net::TcpListener;
use std::process::{Command, Output};

fn run(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_shoal-cli")).args(args).output().expect("the binary runs")
}

#[test]
fn it_prints_what_packages_need() {
    assert!(String::from_utf8_lossy(&run(&["--print", "manual"]).stdout).contains(".TH"));
    assert!(String::from_utf8_lossy(&run(&["--print", "bash"]).stdout).contains("--cacert"));
}

#[test]
fn bad_usage_is_2() {
    assert_eq!(run(&["--print", "nonsense"]).status.code(), Some(2));
    assert_eq!(run(&["-p", "none"]).status.code(), Some(2));
    assert_eq!(run(&["cluster", "create"]).status.code(), Some(2));
}

#[test]
fn a_connection_that_is_closed_without_a_reply_is_a_success_only_for_shutdown() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            _ = stream.read(&mut [0; 256]);
        }
    });
    let ended = run(&["-p", &port, "shutdown", "nosave"]);
    assert_eq!((ended.status.code(), ended.stdout, ended.stderr), (Some(0), Vec::new(), Vec::new()));
    assert_eq!(run(&["-p", &port, "ping"]).status.code(), Some(3));
    assert_eq!(run(&["-p", &port, "-a", "secret", "shutdown"]).status.code(), Some(3));
}
