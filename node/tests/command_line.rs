//! What `shoal-server` prints without serving. With this file `cargo test --workspace` builds the binary, which the tests of
//! whole processes start.

use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command, Output};
use std::time::Duration;

fn run(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_shoal-server")).args(args).output().expect("the binary runs")
}

/// A server that ends with the test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn it_tells_its_version_and_how_it_is_called() {
    let version = String::from_utf8(run(&["--version"]).stdout).unwrap();
    assert!(version.starts_with("Redis server v=8.8.0 sha="), "{version}");
    assert!(version.contains(&format!("(Shoal {})", env!("CARGO_PKG_VERSION"))), "{version}");
    assert!(version.contains(" commit=") && version.ends_with(" feature-level=10\n"), "{version}");
    let help = String::from_utf8(run(&["--help"]).stdout).unwrap();
    let (usage, options) = help.split_once("\nOptions:").unwrap();
    assert!(usage.starts_with("Usage: shoal-server"));
    for option in usage.split([' ', '[', '\n']).filter(|word| word.starts_with("--")) {
        assert!(["--directive", "--port"].contains(&option) || options.contains(option), "{option}");
    }
}

#[test]
fn it_prints_what_packages_need() {
    let sample = String::from_utf8(run(&["--print", "config"]).stdout).unwrap();
    assert!(sample.contains("\n# port 6379\n"), "{sample}");
    assert!(run(&["--print", "manual"]).stdout.starts_with(b".TH"));
    assert!(!run(&["--print", "nonsense"]).status.success());
}

#[test]
fn a_wrong_directive_ends_the_start() {
    let output = run(&["--no-such-directive", "1"]);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("no-such-directive"));
}

#[test]
fn a_configuration_is_checked_without_a_start() {
    let folder = std::env::temp_dir().join(format!("shoal-check-{}", std::process::id()));
    std::fs::create_dir(&folder).unwrap();
    let (file, taken) = (folder.join("shoal.conf"), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let check = |lines: &str| {
        let port = taken.local_addr().unwrap().port();
        std::fs::write(&file, format!("dir {}\nport {port}\n{lines}", folder.display())).unwrap();
        run(&["--check-config", file.to_str().unwrap(), "--pidfile", "pid"])
    };
    let valid = check("cluster-enabled yes\nappendonly yes\nlogfile log\nuser reader on >secret +@read");
    assert_eq!((valid.status.code(), &valid.stdout[..]), (Some(0), &b"The configuration is valid.\n"[..]));
    assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 1, "it has written a file");
    for (lines, cause) in [
        ("maxmemroy 1gb", "maxmemroy"),
        ("user reader on +@nonsense", "nonsense"),
        ("cold-dir .", "needs maxmemory"),
        ("http-port 1\nrouter-port 1", "where http-port does"),
        ("cluster-enabled yes\ndurability in-sync-fsync", "needs appendonly"),
        ("aclfile missing.acl", "missing.acl"),
        ("tls-port 1\ntls-cert-file missing.crt\ntls-key-file missing.key\ntls-auth-clients no", "missing."),
    ] {
        let wrong = check(lines);
        let said = String::from_utf8_lossy(&wrong.stderr);
        assert!(wrong.status.code() == Some(1) && said.contains(cause), "{lines}: {said}");
    }
    std::fs::remove_dir_all(&folder).unwrap();
}

#[test]
fn a_service_manager_is_told_when_the_server_is_ready_and_when_it_ends() {
    let folder = std::env::temp_dir().join(format!("shoal-service-{}", std::process::id()));
    std::fs::create_dir(&folder).unwrap();
    let manager = UnixDatagram::bind(folder.join("notify")).unwrap();
    manager.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let heard = || {
        let mut buf = [0; 100];
        let n = manager.recv(&mut buf).expect("the server tells");
        String::from_utf8_lossy(&buf[..n]).into_owned()
    };

    let started = Command::new(env!("CARGO_BIN_EXE_shoal-server"))
        .args(["--port", "0", "--unixsocket", "clients", "--supervised", "systemd", "--dir"])
        .arg(&folder)
        .env("NOTIFY_SOCKET", folder.join("notify"))
        .spawn();
    let mut server = Server(started.unwrap());
    assert!(heard().contains("READY=1"));
    let told = Command::new("sh").args(["-c", &format!("kill {}", server.0.id())]).status();
    assert!(told.unwrap().success());
    assert!(heard().contains("STOPPING=1"));
    assert!(server.0.wait().unwrap().success());
    std::fs::remove_dir_all(&folder).unwrap();
}
