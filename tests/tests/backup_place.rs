//! A directory as the place of a continuous backup, for the tests with real processes.

use crate::backup::Folder;
use serde_json::Value as Json;
use std::path::{Path, PathBuf};
use tests::cli::{self, text};
use tests::{Client, Server, eventually_or};

pub struct Place {
    folder: Folder,
    pub url: String,
}

impl Place {
    pub fn new() -> Place {
        Place::at(Folder::new())
    }
    /// Before a planned failover a primary waits only one second for the store. An fsync on a busy disk can take longer.
    pub fn in_memory() -> Place {
        Place::at(Folder::below(Path::new("/dev/shm")))
    }
    fn at(folder: Folder) -> Place {
        Place { url: format!("file://{}/place", folder.text()), folder }
    }
    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.text())
    }
    /// The directives of a server that writes there.
    pub fn args<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        [&["--save", "", "--backup-to", &self.url, "--backup-interval-ms", "50"], more].concat()
    }

    pub fn tool(&self, command: &str, more: &[&str]) -> std::process::Output {
        cli::backup(&[&[command, &self.url], more].concat()).output().expect("it runs")
    }
    pub fn json(&self, command: &str, more: &[&str]) -> Json {
        let ended = self.tool(command, &[more, &["--json"]].concat());
        assert!(ended.status.success(), "{}", text(&ended));
        serde_json::from_slice(&ended.stdout).expect("it is JSON")
    }
    pub fn fails(&self, command: &str, more: &[&str]) -> String {
        let ended = self.tool(command, more);
        assert_eq!(ended.status.code(), Some(1), "{}", text(&ended));
        text(&ended)
    }
    /// Waits until all that the server has answered can be restored, and returns such a moment.
    pub fn reaches(&self, mut client: Client, more: &[&str]) -> String {
        let now_ms = |client: &mut Client| {
            client
                .run("TIME")
                .split(' ')
                .zip([1_000_000, 1])
                .map(|(n, unit)| n.parse::<u64>().unwrap() * unit)
                .sum::<u64>()
                / 1000
        };
        let (moment, list) = (now_ms(&mut client) + 20, || self.tool("list", &[more, &["--json"]].concat()));
        let has_it = || {
            let list: Json = serde_json::from_slice(&list().stdout).unwrap_or_default();
            let end = list["windows"]
                .as_array()
                .and_then(|windows| windows.last())
                .and_then(|window| window["to_ms"].as_u64());
            end > Some(moment) && now_ms(&mut client) > moment
        };
        eventually_or("the backup has the moment", has_it, || text(&list()));
        moment.to_string()
    }
    pub fn restored(&self, more: &[&str]) -> Server {
        Server::shoal(&[&["--save", "", "--restore-from", &self.url], more].concat())
    }
    pub fn objects(&self, kind: &str) -> Vec<PathBuf> {
        fn below(path: &Path) -> Vec<PathBuf> {
            let entries = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
            entries.flat_map(|path| if path.is_dir() { below(&path) } else { vec![path] }).collect()
        }
        let mut all = below(Path::new(&self.path("place")));
        all.retain(|path| path.to_str().unwrap().contains(kind) && path.extension().is_none());
        all.sort();
        all
    }
}

pub fn waits_for_state(server: &Server, state: &str) {
    eventually_or(state, || server.info("backup_state") == state, || server.log());
}

pub fn sending(place: &Place, more: &[&str]) -> Server {
    let server = Server::shoal(&place.args(more));
    waits_for_state(&server, "ok");
    server
}

pub fn run_all(mut client: Client, lines: &[&str]) {
    lines.iter().for_each(|line| _ = client.ok(line));
}
