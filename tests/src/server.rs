//! Server processes, ours and Redis's, each with a folder of its own.

use crate::{Client, DEADLINE, Value, eventually, eventually_or, wait_for};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant, SystemTime};

pub use crate::ports::{free_port, free_ports};

/// A server that ends with its owner; so does its folder.
pub struct Server {
    binary: PathBuf,
    child: Option<Child>,
    pub port: u16,
    pub dir: PathBuf,
    owns_dir: bool,
    /// Those of its last start.
    args: Vec<String>,
    /// How many files the process may have open, and to what it may raise that itself.
    open_files: Option<(u64, u64)>,
}

impl Server {
    /// Starts a server with these arguments in an empty folder.
    pub fn start(args: &[&str]) -> Server {
        Server::start_binary(shoal_binary(), args)
    }

    /// As [`Server::start`], with two workers unless the arguments say otherwise.
    pub fn shoal(args: &[&str]) -> Server {
        Server::start(&[&["--workers", "2"], args].concat())
    }

    /// A stock Redis that saves nothing by itself. `None`: see [`crate::installed`].
    pub fn redis(args: &[&str]) -> Option<Server> {
        Some(Server::start_binary(redis_binary()?, &[&["--save", ""], args].concat()))
    }

    /// As [`Server::start`], for a process that may have `soft` files open, and raise that to `hard` itself.
    pub fn start_with_open_files(soft: u64, hard: u64, args: &[&str]) -> Server {
        let mut server = Server::stopped();
        server.open_files = Some((soft, hard));
        server.restart(args);
        server
    }

    /// Starts a server of ours or Redis's with these arguments in an empty folder.
    pub fn start_binary(binary: &Path, args: &[&str]) -> Server {
        let mut server = Server::new(binary.to_path_buf(), fresh_dir(), true);
        server.restart(args);
        server
    }

    /// Starts another server, ours or Redis's, on the files of this one, which must have ended.
    pub fn follow(&self, binary: &Path, args: &[&str]) -> Server {
        assert!(self.child.is_none(), "two servers on the same files");
        let mut server = Server::new(binary.to_path_buf(), self.dir.clone(), false);
        server.restart(args);
        server
    }

    /// An empty folder and a port, for [`Server::restart`].
    pub fn stopped() -> Server {
        Server::new(shoal_binary().to_path_buf(), fresh_dir(), true)
    }

    fn new(binary: PathBuf, dir: PathBuf, owns_dir: bool) -> Server {
        Server { binary, child: None, port: free_port(), dir, owns_dir, args: Vec::new(), open_files: None }
    }

    /// Starts again on the same files, and waits until it serves.
    pub fn restart(&mut self, args: &[&str]) {
        self.spawn(None, args);
        self.wait_until_it_serves();
    }

    /// As [`Server::restart`], with the arguments of its last start.
    pub fn start_again(&mut self) {
        let args = self.args.clone();
        self.restart(&args.iter().map(String::as_str).collect::<Vec<_>>());
    }

    /// As [`Server::restart_to_load`], with the arguments of its last start and `more`.
    pub fn launch_again(&mut self, more: &[&str]) {
        let args = self.args.clone();
        self.restart_to_load(&Vec::from_iter(args.iter().map(String::as_str).chain(more.iter().copied())));
    }

    /// As [`Server::restart`], with another program from now on.
    pub fn restart_as(&mut self, binary: &Path, args: &[&str]) {
        self.binary = binary.to_path_buf();
        self.restart(args);
    }

    /// Saves, ends and starts again as it was.
    pub fn save_and_restart(&mut self) {
        eventually("nothing is being written", || self.info("aof_rewrite_in_progress") == "0");
        self.shut_down("SAVE");
        self.start_again();
    }

    /// As [`Server::restart`], with a configuration file, which may demand a password.
    pub fn restart_with_file(&mut self, file: &Path, args: &[&str]) {
        self.spawn(Some(file), args);
        self.wait_until_it_serves();
    }

    fn wait_until_it_serves(&mut self) {
        wait_for("the server to serve", || {
            let child = self.child.as_mut().expect("just spawned");
            if let Some(status) = child.try_wait().expect("a child can be waited for") {
                panic!("the server ended with {status}: {}", self.log());
            }
            let mut client = Client::connect(self.port).ok()?;
            let answer = client.try_call(&["PING"]).ok()?;
            let is_served = !matches!(answer, Value::Error(text) if text.starts_with("LOADING"));
            // Who only closes its connection stands in the list of clients for a moment longer.
            client.try_call(&["QUIT"]).ok()?;
            is_served.then_some(())
        });
    }

    /// Starts again on the same files, and waits until it takes connections, whether it has loaded or not.
    pub fn restart_to_load(&mut self, args: &[&str]) {
        self.spawn(None, args);
        wait_for("the server to listen", || Client::connect(self.port).ok());
    }

    /// Starts on the same files and waits for its end, which must come.
    pub fn restart_to_fail(&mut self, args: &[&str]) -> (ExitStatus, String) {
        self.spawn(None, args);
        (self.wait(), self.log())
    }

    fn spawn(&mut self, file: Option<&Path>, args: &[&str]) {
        assert!(self.child.is_none(), "it runs already");
        let log = fs::File::create(self.dir.join("log")).expect("the folder is ours");
        let port = self.port.to_string();
        let mut command = Command::new(&self.binary);
        if let Some((rlim_cur, rlim_max)) = self.open_files {
            let limit = libc::rlimit { rlim_cur, rlim_max };
            let set = move || match unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } {
                0 => Ok(()),
                _ => Err(std::io::Error::last_os_error()),
            };
            // SAFETY: between fork and exec it makes one system call, and allocates nothing.
            unsafe { command.pre_exec(set) };
        }
        if let Some([_, folder]) = args.array_windows().find(|[name, _]| *name == "--cold-dir") {
            fs::create_dir_all(self.dir.join(folder)).expect("the folder is ours");
        }
        let child = command
            .args(file)
            .args(["--port", &port, "--dir", self.dir.to_str().expect("a path of ASCII")])
            .args(["--enable-debug-command", "yes", "--enable-protected-configs", "yes"])
            .args(args)
            .stdin(Stdio::null())
            .stderr(log.try_clone().expect("a file can be duplicated"))
            .stdout(log)
            .spawn()
            .expect("the binary is there");
        self.child = Some(child);
        self.args = args.iter().map(|arg| arg.to_string()).collect();
    }

    pub fn client(&self) -> Client {
        Client::connect(self.port).expect("the server serves")
    }
    /// [`Client::run`] on a new connection.
    pub fn run(&self, command: &str) -> String {
        self.client().run(command)
    }
    pub fn replicate(&self, primary: &Server) {
        assert_eq!(self.run(&format!("REPLICAOF 127.0.0.1 {}", primary.port)), "OK");
    }
    /// A field of INFO; empty if it is not there.
    pub fn info(&self, field: &str) -> String {
        let text = self.run("INFO everything");
        let line = text.lines().find_map(|l| l.strip_prefix(field)?.strip_prefix(':'));
        line.unwrap_or_default().trim().to_string()
    }
    /// Names of what is in the server's folder.
    pub fn files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.dir).expect("the server has a folder");
        entries.map(|e| e.expect("a readable folder").file_name().to_string_lossy().into_owned()).collect()
    }
    /// Waits until this replica has everything of its primary.
    pub fn catch_up(&self, primary: &Server) {
        let what = || {
            let (up, mine) = (self.info("master_link_status"), self.info("master_repl_offset"));
            up == "up" && mine == primary.info("master_repl_offset")
        };
        eventually_or("the replica has everything", what, || {
            format!("{}\n---\n{}", primary.log(), self.log())
        });
    }
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    /// SIGKILL, and waits for the end.
    pub fn kill(&mut self) {
        let mut child = self.child.take().expect("it runs");
        child.kill().expect("it is ours");
        child.wait().expect("it is ours");
    }

    pub fn signal(&self, signal: i32) {
        let id = self.child.as_ref().expect("it runs").id();
        // SAFETY: kill has no preconditions; the id is of a child that was not waited for, so it is ours.
        assert_eq!(unsafe { libc::kill(id as libc::pid_t, signal) }, 0);
    }

    /// SIGSTOP; no thread does anything any more when this returns. SIGCONT ends it.
    pub fn freeze(&self) {
        self.signal(libc::SIGSTOP);
        let id = self.child.as_ref().expect("it runs").id();
        let is_stopped = |task: fs::DirEntry| {
            let stat = fs::read_to_string(task.path().join("stat")).unwrap_or_default();
            stat.rsplit(") ").next().is_some_and(|rest| rest.starts_with('T'))
        };
        wait_for("all threads to stop", || {
            let mut tasks =
                fs::read_dir(format!("/proc/{id}/task")).expect("it is ours").filter_map(|t| t.ok());
            tasks.all(is_stopped).then_some(())
        });
    }

    /// SHUTDOWN with these words, and waits for the end.
    pub fn shut_down(&mut self, words: &str) {
        let mut client = self.client();
        client.send(&format!("SHUTDOWN {words}").split_whitespace().collect::<Vec<_>>()).expect("it serves");
        let status = self.wait();
        assert!(status.success(), "{status}: {}", self.log());
    }

    /// Waits for its end.
    pub fn wait(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("it runs");
        let started = Instant::now();
        loop {
            if let Some(status) = child.try_wait().expect("it is ours") {
                return status;
            }
            if started.elapsed() > DEADLINE {
                let _ = child.kill();
                panic!("the server does not end: {}", self.log());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// The one file of the log's folder whose name ends so.
    pub fn log_file(&self, ending: &str) -> PathBuf {
        let folder = fs::read_dir(self.dir.join("appendonlydir")).expect("there is a log");
        let paths = folder.map(|e| e.expect("readable").path());
        let mut found: Vec<PathBuf> = paths.filter(|p| p.to_string_lossy().ends_with(ending)).collect();
        assert_eq!(found.len(), 1, "{ending}: {found:?}");
        found.remove(0)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            println!("port {}, {}:\n{}", self.port, self.dir.display(), self.log());
        }
        if self.owns_dir && !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

fn fresh_dir() -> PathBuf {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let dir = std::env::temp_dir().join(format!("shoal-test-{}-{number}", std::process::id()));
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).expect("the folder for temporary files is ours");
    dir
}

/// Our server, built as this test was.
pub fn shoal_binary() -> &'static Path {
    const SOURCES: [&str; 5] = ["node", "storage", "proto", "gossip", "replication"];
    BINARY.get_or_init(|| built("node", "shoal-server", &SOURCES))
}

static BINARY: OnceLock<PathBuf> = OnceLock::new();

/// Has all servers that are started from now on be this program. To be called before the first one.
pub fn use_shoal_binary(path: &Path) {
    BINARY.set(path.to_path_buf()).expect("no server was started yet");
}

/// Our command line client, built as this test was.
pub fn shoal_cli_binary() -> PathBuf {
    built("cli", "shoal-cli", &["cli", "proto", "node/trust"])
}

/// A binary of this build. `cargo test --workspace` has just made it; for a test alone it is built here if any of its
/// `sources` is younger: always asking cargo would compile much again, since a package by itself has other features.
fn built(package: &str, name: &str, sources: &[&str]) -> PathBuf {
    let test = std::env::current_exe().expect("the kernel knows it");
    // How deep a test lies in target/PROFILE depends on the release of cargo.
    let profile =
        test.ancestors().find(|folder| folder.join(".cargo-lock").exists()).expect("cargo's folders");
    let binary = profile.join(name);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let newest = sources.iter().filter_map(|folder| last_change(&root.join(folder))).max();
    if fs::metadata(&binary).and_then(|m| m.modified()).is_ok_and(|made| Some(made) > newest) {
        return binary;
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "-q", "-p", package, "--bin", name]).current_dir(root);
    if profile.file_name().is_some_and(|n| n == "release") {
        cargo.arg("--release");
    }
    assert!(cargo.status().expect("cargo is there").success(), "{name} does not build");
    binary
}

/// When a source file under this folder was last changed.
fn last_change(folder: &Path) -> Option<SystemTime> {
    let entries = fs::read_dir(folder).ok()?.filter_map(|e| e.ok());
    let of = |path: PathBuf| match path.is_dir() {
        true => last_change(&path),
        false if path.extension().is_some_and(|e| e == "rs") => fs::metadata(path).ok()?.modified().ok(),
        false => None,
    };
    entries.filter_map(|e| of(e.path())).max()
}

/// Redis's own server. `None`: see [`crate::installed`].
pub fn redis_binary() -> Option<&'static Path> {
    static BINARY: OnceLock<Option<PathBuf>> = OnceLock::new();
    let found = BINARY.get_or_init(|| crate::peers::find("redis-server")).as_deref();
    found.or_else(|| crate::skip("redis-server is not installed"))
}
