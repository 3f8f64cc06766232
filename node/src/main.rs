//! The server's binary: reads its configuration as redis-server does, and runs a node.

use node::Real;
use node::config::bytes::from_bytes;
use node::config::manual;
use node::env::allocator::Jemalloc;
use node::env::open_files::{Needs, make_room_beside};
use node::env::process_title::Place;
use node::load_config::{load_args, read_files};
use node::observe::log_format;
use proto::Release;
use proto::file_text::plain;
use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;
use std::sync::Arc;
use storage::RealDisk;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The commit of this build; empty if it is not known. Only this file asks for it, so that a new commit does not compile the library again.
const COMMIT: &str = match option_env!("SHOAL_COMMIT") {
    Some(commit) if !commit.is_empty() => commit,
    _ => git_version::git_version!(args = ["--always", "--abbrev=8", "--exclude=*"], fallback = ""),
};

fn main() -> ExitCode {
    let mut args = std::env::args_os().map(|arg| from_bytes(arg.as_bytes()));
    let program = args.next().unwrap_or_default();
    let args: Vec<String> = args.collect();
    let release = Release::of_commit(COMMIT);
    match args.first().map(String::as_str) {
        Some("-v" | "--version") => {
            // The form and the first number are Redis's: tools look there for what the server can do.
            println!(
                "Redis server v={} sha={}:0 malloc=jemalloc bits=64 build=shoal (Shoal {}) commit={} feature-level={}",
                node::config::REDIS_VERSION,
                release.redis_git_sha1(),
                release.version(),
                release.commit(),
                release.level()
            );
            return ExitCode::SUCCESS;
        }
        Some("-h" | "--help") => {
            println!("{}", manual::help());
            return ExitCode::SUCCESS;
        }
        Some("--print") => return print(args.get(1).map_or("", String::as_str)),
        Some("--backup-tool") => {
            let has_succeeded = node::restore::tool::run(args.get(1).map_or("", String::as_str));
            return if has_succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE };
        }
        Some("--local-cluster") => return local_cluster(&args[1..]),
        _ => {}
    }
    let mut stdin = || {
        let mut text = Vec::new();
        std::io::stdin().read_to_end(&mut text).map(|_| from_bytes(&plain(&text)))
    };
    let is_check = args.first().is_some_and(|first| first == "--check-config");
    let config = match load_args(&args[usize::from(is_check)..], &read_files, &mut stdin) {
        Ok(config) => config.with_release(release),
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    };
    let dir = config.get("dir");
    if let Err(error) = std::env::set_current_dir(dir) {
        eprintln!("Can't chdir to '{dir}': {error}");
        return ExitCode::FAILURE;
    }
    if is_check {
        return check(config);
    }
    let is_titled = config.get("set-proc-title") == "yes";
    // SAFETY: there is no other thread yet, and the arguments have been read.
    let title = if is_titled { unsafe { Place::claim() } } else { None };
    serve(config, program, title)
}

fn print(what: &str) -> ExitCode {
    let text = match what {
        "commands" => Some(node::commands::reference::page()),
        "metrics" => Some(node::node::metrics_reference()),
        _ => manual::printed(what),
    };
    let Some(text) = text else {
        eprintln!("{}", manual::USAGE);
        return ExitCode::FAILURE;
    };
    // A reader that closes the pipe early has what it wanted.
    let _ = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

fn check(config: node::Config) -> ExitCode {
    match node::node::check(Real::new(Arc::new(RealDisk::new("."))), config) {
        Ok(warnings) => {
            warnings.iter().for_each(|text| eprintln!("Warning: {text}"));
            println!("The configuration is valid.");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn local_cluster(args: &[String]) -> ExitCode {
    match node::local_cluster::run_with(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("The local cluster could not be formed: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(mut config: node::Config, program: String, title: Option<Place>) -> ExitCode {
    let is_supervised = ["systemd", "auto"].contains(&config.get("supervised"));
    let supervisor = std::env::var_os("NOTIFY_SOCKET").filter(|_| is_supervised);
    if config.get("daemonize") == "yes"
        && supervisor.is_none()
        // SAFETY: there is no other thread yet.
        && let Err(error) = unsafe { node::env::into_background() }
    {
        eprintln!("Can't run in the background: {error}");
        return ExitCode::FAILURE;
    }
    log_format::set_style(&config);
    let system_log = (config.get("syslog-enabled") == "yes").then(|| log_format::SystemLog {
        ident: config.get("syslog-ident"),
        facility: config.get("syslog-facility"),
    });
    if let Err(error) = log_format::start_with(config.get("loglevel"), config.get("logfile"), system_log) {
        eprintln!("Can't open the log file: {error}");
        return ExitCode::FAILURE;
    }
    if let Err(error) = fit_clients(&mut config) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    let runtime = node::env::threads::event_loop().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("Can't start the event loop: {error}");
            return ExitCode::FAILURE;
        }
    };
    // SAFETY: no pointers. Above `ulimit -f` a write fails then, where the signal would end the process.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
    announce(&config);
    let pid_file = config.get("pidfile").to_string();
    if !pid_file.is_empty()
        && let Err(error) = std::fs::write(&pid_file, format!("{}\n", std::process::id()))
    {
        tracing::warn!("Failed to write PID file: {error}");
    }
    let env = Real::new(Arc::new(RealDisk::new(".")))
        .with_pid_file(&pid_file)
        .with_jemalloc()
        .with_backlog(config.get("tcp-backlog").parse().unwrap_or(i32::MAX))
        .with_title(program, title)
        .with_supervisor(supervisor);
    let (sender, signals) = tokio::sync::mpsc::unbounded_channel();
    let node = async move {
        node::env::threads::has_blocking_thread();
        tokio::task::spawn_local(listen_to_signals(sender));
        node::node::run_real(env, config, signals).await
    };
    match tokio::task::LocalSet::new().block_on(&runtime, node) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", node::observe::user_data::without_keys(&error));
            ExitCode::FAILURE
        }
    }
}

/// Each client takes one of the files that the process may have open.
fn fit_clients(config: &mut node::Config) -> std::io::Result<()> {
    let wanted: u64 = config.get("maxclients").parse().expect("checked when it was set");
    let workers = node::node::worker_count(config.get("workers").parse().expect("checked when it was set"));
    let fit = make_room_beside(wanted, Needs::of(config, workers))?;
    if fit < wanted {
        tracing::warn!(
            "maxclients has been reduced to {fit} to compensate for low ulimit. If you need higher maxclients increase 'ulimit -n'."
        );
        config.set("maxclients", &[fit.to_string()], true).expect("less than what was taken");
    }
    Ok(())
}

/// Says what starts, in the lines that supervisors and tests look for.
fn announce(config: &node::Config) {
    let (version, pid) = (env!("CARGO_PKG_VERSION"), std::process::id());
    let mode = if config.get("cluster-enabled") == "yes" { "cluster" } else { "standalone" };
    let port = if config.get("port") == "0" { config.get("tls-port") } else { config.get("port") };
    tracing::warn!(
        "Shoal version={version}, Redis version={}, bits=64, commit={}, pid={pid}, just started",
        node::config::REDIS_VERSION,
        Release::of_commit(COMMIT).commit()
    );
    match &config.path {
        Some(_) => tracing::warn!("Configuration loaded"),
        None => tracing::warn!("Warning: no config file specified, using the default config."),
    }
    if config.get("always-show-logo") == "yes" {
        LOGO.lines().for_each(|line| tracing::info!("{line}"));
        tracing::info!("    Shoal {version}    Running in {mode} mode    Port: {port}    PID: {pid}");
    } else {
        tracing::info!("Running mode={mode}, port={port}.");
    }
}

const LOGO: &str = r"
      ><>    ><>         ><>
   ><>    ><>     ><>   ><>     ><>
      ><>     ><>    ><>    ><>
          ><>     ><>    ><>";

/// Hands SIGTERM and SIGINT to the node. A second SIGINT ends the process at once, and SIGHUP nothing, as in Redis: who was
/// started from a terminal outlives it.
async fn listen_to_signals(node: tokio::sync::mpsc::UnboundedSender<node::node::EndSignal>) {
    use tokio::signal::unix::{SignalKind, signal};
    let [term, int, hangup] =
        [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()].map(signal);
    let (Ok(mut term), Ok(mut int), Ok(_ignored)) = (term, int, hangup) else {
        return tracing::warn!("Signal handlers cannot be installed");
    };
    let mut has_interrupted = false;
    loop {
        let directive = tokio::select! {
            biased;
            _ = term.recv() => "shutdown-on-sigterm",
            _ = int.recv() => "shutdown-on-sigint",
        };
        let is_int = directive == "shutdown-on-sigint";
        if is_int && has_interrupted {
            tracing::warn!("You insist... exiting now.");
            std::process::exit(1);
        }
        has_interrupted |= is_int;
        tracing::warn!("Received {} scheduling shutdown...", if is_int { "SIGINT" } else { "SIGTERM" });
        let _ = node.send(node::node::EndSignal { directive });
    }
}
