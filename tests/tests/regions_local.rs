//! `shoal-server --local-cluster 1+1`: two regions, the lag between them, and a second start in the same folder.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tests::regions::wait_for_others;
use tests::server::{free_ports, shoal_binary};
use tests::{Client, cli, eventually_or};

const LAG: Duration = Duration::from_millis(80);

/// It ends with its owner, and its nodes end with it.
struct Launcher {
    process: Child,
    log: PathBuf,
}

impl Launcher {
    /// Waits until it has said how to reach the regions.
    fn start(folder: &Path, port: u16) -> Launcher {
        let log = folder.join("log");
        let output = std::fs::File::create(&log).expect("it is ours");
        let process = Command::new(shoal_binary())
            .args(["--local-cluster", "1+1", "--local-region-lag", &LAG.as_millis().to_string()])
            .args(["--port", &port.to_string(), "--http-port", "0", "--requirepass", "secret", "--dir"])
            .arg(folder)
            .stdin(Stdio::null())
            .stderr(output.try_clone().expect("a file can be duplicated"))
            .stdout(output)
            .spawn()
            .expect("the binary is there");
        let launcher = Launcher { process, log };
        eventually_or("it serves", || launcher.text().contains("Ctrl-C"), || launcher.text());
        launcher
    }

    fn text(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        // SAFETY: kill has no preconditions. The id is of a child that was not waited for.
        unsafe { libc::kill(self.process.id() as libc::pid_t, libc::SIGTERM) };
        let _ = self.process.wait();
    }
}

#[test]
fn two_local_regions_lag_and_resume() {
    let folder = std::env::temp_dir().join(format!("shoal-regions-{}", std::process::id()));
    std::fs::create_dir(&folder).expect("the folder for temporary files is ours");
    let ports = free_ports::<2>();
    for sum in ["10", "20"] {
        let launcher = Launcher::start(&folder, ports[0]);
        for (name, port) in ["eu", "us"].iter().zip(ports) {
            let announced = format!(
                "Region {name}\nA cluster of 1 primaries and 0 replicas serves on 127.0.0.1, ports {port}."
            );
            assert!(launcher.text().contains(&announced), "{}", launcher.text());
        }
        let mut clients = ports.map(|port| Client::connect(port).expect("it serves"));
        for (client, step) in clients.iter_mut().zip([7, 3]) {
            client.ok("AUTH secret");
            let begun = Instant::now();
            client.ok(&format!("INCRBY count {step}"));
            wait_for_others(client, 1);
            assert!(begun.elapsed() >= 2 * LAG, "there and back in {:?}", begun.elapsed());
        }
        assert_eq!(clients.map(|mut client| client.run("GET count")), [sum, sum]);
        let checked =
            cli::succeeds(cli::region(&["-a", "secret"], &["check", &format!("127.0.0.1:{}", ports[1])]));
        assert!(checked.contains("No difference between us, eu. Keys: 1."), "{checked}");
    }
    let _ = std::fs::remove_dir_all(&folder);
}
