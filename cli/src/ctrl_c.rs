//! Ctrl-C while the prompt waits for the server: it closes the connection, which ends a subscription, MONITOR or a blocked command.

use std::io;
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::signal::unix::{SignalKind, signal};

/// The exit code of a process that Ctrl-C has ended, as shells have it.
const INTERRUPTED: i32 = 130;

#[derive(Clone, Default)]
pub(crate) struct CtrlC(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// A second handle of the connection.
    socket: Option<OwnedFd>,
    was_pressed: bool,
}

impl CtrlC {
    /// Takes SIGINT from now on. Without a connection to close, it ends the process.
    pub fn watch() -> io::Result<CtrlC> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let mut presses = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
        let ctrl_c = CtrlC::default();
        let own = ctrl_c.clone();
        // Ends with the process.
        std::thread::spawn(move || {
            while runtime.block_on(presses.recv()).is_some() {
                own.press();
            }
        });
        Ok(ctrl_c)
    }

    /// Names the connection to close.
    pub fn aim_at(&self, socket: Option<OwnedFd>) {
        self.state().socket = socket;
    }

    /// Whether it has closed a connection since the last call.
    pub fn take_press(&self) -> bool {
        std::mem::take(&mut self.state().was_pressed)
    }

    fn press(&self) {
        let mut state = self.state();
        state.was_pressed = true;
        // The system call is the same for all kinds of socket.
        if state.socket.take().is_none_or(|socket| UnixStream::from(socket).shutdown(Shutdown::Both).is_err())
        {
            std::process::exit(INTERRUPTED);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
