//! Ctrl-C, for commands that have something to say or to finish before they end.

use super::{AdminError, Result};
use std::io::Write;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The exit code of a process that Ctrl-C has ended, as shells have it.
const INTERRUPTED: i32 = 130;

/// Takes SIGINT and SIGTERM from now on: only the second one ends the process.
pub struct Interrupt(Receiver<()>);

impl Interrupt {
    pub fn watch() -> Result<Interrupt> {
        Interrupt::watch_and_restore("")
    }

    /// As [`Interrupt::watch`]. What the terminal needs to be as before is written if the process ends here.
    pub fn watch_and_restore(terminal: &'static str) -> Result<Interrupt> {
        let (sender, receiver) = channel();
        let fail = |error: std::io::Error| {
            AdminError::Refused(format!("Signal handlers cannot be installed: {error}"))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().map_err(fail)?;
        let (mut int, mut term) = {
            let _entered = runtime.enter();
            (signal(SignalKind::interrupt()).map_err(fail)?, signal(SignalKind::terminate()).map_err(fail)?)
        };
        // Ends with the process.
        std::thread::spawn(move || {
            runtime.block_on(async {
                for count in 0.. {
                    tokio::select! {
                        biased;
                        _ = int.recv() => {}
                        _ = term.recv() => {}
                    }
                    // Who asks twice does not want to wait for an end in order.
                    if count > 0 || sender.send(()).is_err() {
                        let _ = std::io::stdout().write_all(terminal.as_bytes());
                        std::process::exit(INTERRUPTED);
                    }
                }
            });
        });
        Ok(Interrupt(receiver))
    }

    /// Waits for so long at most. Whether the user wants an end.
    pub fn wait(&self, time: Duration) -> bool {
        !matches!(self.0.recv_timeout(time), Err(RecvTimeoutError::Timeout))
    }
}
