//! A port that passes connections on to a server, as a long line would: with a delay, and not at all while it is cut.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle, Scope};
use std::time::{Duration, Instant};

/// Reads on their way in one direction; then the sender waits.
const READS_MAX: usize = 256;

/// It ends with its owner.
pub struct Relay {
    pub port: u16,
    /// The port of the server.
    pub target: u16,
    line: Arc<Mutex<Line>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Line {
    is_cut: bool,
    is_over: bool,
    /// See [`Relay::break_at`].
    breaks_at: &'static [u8],
    breaks_left: usize,
    /// Both ends of each connection since the last cut.
    sockets: Vec<Arc<TcpStream>>,
}

impl Line {
    fn breaks(&mut self, read: &[u8]) -> bool {
        let breaks =
            self.breaks_left > 0 && read.windows(self.breaks_at.len()).any(|bytes| bytes == self.breaks_at);
        self.breaks_left -= usize::from(breaks);
        breaks
    }
}

impl Relay {
    /// `delay`: in each direction.
    pub fn start(target: u16, delay: Duration) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("it listens").port();
        let line = Arc::<Mutex<Line>>::default();
        let shared = line.clone();
        let thread =
            thread::spawn(move || thread::scope(|scope| serve(scope, &listener, target, delay, &shared)));
        Relay { port, target, line, thread: Some(thread) }
    }

    /// Ends all connections, and new ones at once. What is on its way is lost.
    pub fn cut(&self) {
        let mut line = self.line.lock().expect("no thread panics");
        line.is_cut = true;
        line.sockets.drain(..).for_each(|socket| _ = socket.shutdown(Shutdown::Both));
    }

    /// Ends the next `count` connections on which one read has these bytes. They do not arrive.
    pub fn break_at(&self, bytes: &'static [u8], count: usize) {
        let mut line = self.line.lock().expect("no thread panics");
        (line.breaks_at, line.breaks_left) = (bytes, count);
    }

    pub fn heal(&self) {
        self.line.lock().expect("no thread panics").is_cut = false;
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.cut();
        self.line.lock().expect("no thread panics").is_over = true;
        // Its thread waits for a connection.
        if TcpStream::connect(("127.0.0.1", self.port)).is_ok() {
            let _ = self.thread.take().map(JoinHandle::join);
        }
    }
}

fn serve<'s>(
    scope: &'s Scope<'s, '_>,
    listener: &TcpListener,
    target: u16,
    delay: Duration,
    shared: &'s Mutex<Line>,
) {
    for client in listener.incoming().flatten() {
        let mut line = shared.lock().expect("no thread panics");
        if line.is_over {
            return;
        }
        let server = (!line.is_cut).then(|| TcpStream::connect(("127.0.0.1", target)));
        if let Some(Ok(server)) = server {
            let [client, server] = [client, server].map(Arc::new);
            line.sockets.extend([client.clone(), server.clone()]);
            pass_on(scope, client.clone(), server.clone(), delay, shared);
            pass_on(scope, server, client, delay, shared);
        }
    }
}

/// One direction. One thread goes on reading while the other holds earlier bytes back.
fn pass_on<'s>(
    scope: &'s Scope<'s, '_>,
    from: Arc<TcpStream>,
    to: Arc<TcpStream>,
    delay: Duration,
    line: &'s Mutex<Line>,
) {
    let (queue, waiting) = sync_channel(READS_MAX);
    let _ = to.set_nodelay(true);
    scope.spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(len @ 1..) = (&*from).read(&mut buffer) {
            if line.lock().expect("no thread panics").breaks(&buffer[..len]) {
                break;
            }
            if queue.send((Instant::now() + delay, buffer[..len].to_vec())).is_err() {
                break;
            }
        }
    });
    scope.spawn(move || {
        let _: io::Result<()> = waiting.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            (&*to).write_all(&bytes)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
}
