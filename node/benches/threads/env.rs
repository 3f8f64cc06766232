//! The real machine, but for its network: connections are [`Peer`]s in memory.

use crate::peers::Peer;
use node::env::{ThreadMain, allocator};
use node::{Env, Real};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use storage::Disk;
use tokio::sync::mpsc::UnboundedReceiver;

#[derive(Clone)]
pub struct WithoutSockets {
    pub real: Real,
    /// Those that connect to the node.
    pub incoming: Arc<tokio::sync::Mutex<UnboundedReceiver<Peer>>>,
    /// The one that the node connects to.
    pub primary: Arc<Mutex<Option<Peer>>>,
    /// Is told when the node has loaded its data.
    pub started: mpsc::Sender<()>,
}

impl Env for WithoutSockets {
    type Stream = Peer;
    type Socket = Peer;
    type Listener = ();

    async fn listen(&self, _host: &str, _port: u16) -> io::Result<()> {
        Ok(())
    }
    async fn accept(&self, (): &()) -> io::Result<(Peer, SocketAddr, SocketAddr)> {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let Some(peer) = self.incoming.lock().await.recv().await else { return std::future::pending().await };
        Ok((peer, address, address))
    }
    fn adopt(&self, socket: Peer) -> io::Result<Peer> {
        Ok(socket)
    }
    fn release(&self, stream: Peer) -> io::Result<Peer> {
        Ok(stream)
    }
    async fn connect(&self, _host: &str, _port: u16) -> io::Result<Peer> {
        Ok(self.primary.lock().expect("nobody has panicked").take().expect("the link to the primary holds"))
    }
    fn local_addr(&self, _stream: &Peer) -> Option<SocketAddr> {
        None
    }
    fn second_sender(&self, stream: &Peer) -> Option<Box<dyn io::Write + Send>> {
        stream.second_sender()
    }
    fn has_started(&self) {
        self.started.send(()).expect("the benchmark waits for it");
    }

    fn now(&self) -> proto::Now {
        self.real.now()
    }
    fn rand(&self) -> u64 {
        self.real.rand()
    }
    fn spawn_thread(&self, name: &str, main: ThreadMain) {
        self.real.spawn_thread(name, main);
    }
    fn has_side_threads(&self) -> bool {
        true
    }
    fn step_forward(&self) {
        self.real.step_forward();
    }
    fn step_back(&self) {
        self.real.step_back();
    }
    fn busy_us(&self) -> u64 {
        self.real.busy_us()
    }
    fn disk(&self) -> Arc<dyn Disk> {
        self.real.disk()
    }
    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.real.blocking(work).await
    }
    fn stall(&self, time: Duration) {
        self.real.stall(time);
    }
    fn ticks(&self) -> fn() -> u64 {
        self.real.ticks()
    }
    fn is_memory_sparse(&self) -> bool {
        self.real.is_memory_sparse()
    }
    fn allocator(&self) -> Option<(&'static str, allocator::Memory)> {
        self.real.allocator()
    }
    fn exit(&self, code: i32) {
        panic!("the node has ended with {code}");
    }
}
