//! The open connections of the HTTP port. A new one is never refused: it may be a probe, whose failure restarts the node.

use std::cell::Cell;
use std::rc::Rc;
use tokio::task::{JoinHandle, spawn_local};

struct Connection {
    task: JoinHandle<()>,
    /// Its request has come.
    is_asked: Rc<Cell<bool>>,
}

/// The oldest first.
#[derive(Default)]
pub(super) struct Connections(Vec<Connection>);

impl Connections {
    pub fn spawn<F: Future<Output = ()> + 'static>(&mut self, serve: impl FnOnce(Rc<Cell<bool>>) -> F) {
        self.drop_ended();
        let is_asked = Rc::<Cell<bool>>::default();
        self.0.push(Connection { task: spawn_local(serve(is_asked.clone())), is_asked });
    }

    /// Closes the oldest that has sent no request, or else the oldest.
    pub fn close_one(&mut self) {
        self.drop_ended();
        if !self.0.is_empty() {
            let silent = self.0.iter().position(|connection| !connection.is_asked.get());
            self.0.remove(silent.unwrap_or(0)).task.abort();
        }
    }

    fn drop_ended(&mut self) {
        self.0.retain(|connection| !connection.task.is_finished());
    }
}
