//! A port that passes connections on to a node, and delays their bytes in both directions.

use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

const READ_BYTES: usize = 64 << 10;
/// Reads on their way in one direction; then the sender waits. Choice: up to 64 MiB, or one read each millisecond of the longest lag.
const READS_MAX: usize = 1024;
/// After a connection could not be taken, as when no more files can be opened.
const REST: Duration = Duration::from_millis(100);

/// It ends with its owner, and so do its connections.
pub struct Relay {
    pub port: u16,
    /// The port of the node.
    pub target: u16,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Relay {
    pub fn start(target: u16, lag: Duration) -> io::Result<Relay> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let port = listener.local_addr()?.port();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .spawn(move || runtime.block_on(serve(listener, target, lag, stopped)))?;
        Ok(Relay { port, target, running: Some((stop, thread)) })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

async fn serve(listener: TcpListener, target: u16, lag: Duration, mut stopped: oneshot::Receiver<()>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            _ = &mut stopped => return connections.shutdown().await,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((client, _)) => _ = connections.spawn(pass_on(client, target, lag)),
                Err(_) => sleep(REST).await,
            },
        }
    }
}

async fn pass_on(mut client: TcpStream, target: u16, lag: Duration) -> io::Result<()> {
    let mut node = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let ((from_client, to_client), (from_node, to_node)) = (client.split(), node.split());
    tokio::try_join!(delay(from_client, to_node, lag), delay(from_node, to_client, lag)).map(drop)
}

/// Reading goes on while earlier bytes wait, so the lag does not limit the throughput.
async fn delay(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, lag: Duration) -> io::Result<()> {
    let (queue, mut waiting) = mpsc::channel(READS_MAX);
    let read = async move {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(len @ 1..) = from.read(&mut buffer).await {
            queue
                .send((Instant::now() + lag, buffer[..len].to_vec()))
                .await
                .or(Err(ErrorKind::BrokenPipe))?;
        }
        Ok(())
    };
    let write = async move {
        while let Some((due, bytes)) = waiting.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}
