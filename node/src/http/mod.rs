//! The HTTP port, for people, Prometheus and balancers.
//!
//! `listen` accepts connections, and a thread of its own serves them: making a page holds up neither workers nor the control
//! thread, which has leases to keep. The thread also keeps the history of the charts. hyper speaks HTTP/1.1. Each connection
//! carries one request.
//!
//! Invariant: a page shows what a command answers, to users who may run that command.

mod access;
mod api;
mod charts;
mod connections;
mod io;
mod json;
mod metrics;
pub(crate) mod metrics_reference;
mod pages;
mod peers;
mod ready;
mod roster;
mod sample;
mod site;
pub mod state;
mod sums;

use crate::env::Env;
use crate::shared::Shared;
use api::Kept;
use connections::Connections;
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use io::Io;
use pages::Page;
use sample::Sampler;
use state::{HttpInbox, Message, Visit};
use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Bytes of a request's first line and headers.
const HEADERS_BYTES_MAX: usize = 16 * 1024;
/// Time for them to come.
const HEADERS_TIME: Duration = Duration::from_secs(5);
/// Time for the answer to be made and read.
const ANSWER_TIME: Duration = Duration::from_secs(10);
/// Time for the other side to close, after the answer.
const CLOSE_TIME: Duration = Duration::from_secs(1);

/// Starts the thread, unless it runs.
pub fn start<E: Env>(shared: &Arc<Shared<E>>) {
    let Some(inbox) = shared.http.inbox() else { return };
    let shared_ = shared.clone();
    shared.env.spawn_thread("http", Box::new(move || Box::pin(run(shared_, inbox))));
}

async fn run<E: Env>(shared: Arc<Shared<E>>, mut inbox: HttpInbox<E::Socket>) {
    shared.env.step_back();
    let (kept, mut connections) = (Rc::new(Kept::default()), Connections::default());
    let (mut sampler, mut next_sample) = (Sampler::default(), Instant::now());
    // The connections end with the thread.
    loop {
        tokio::select! {
            biased;
            () = sleep_until(next_sample) => {
                sampler.take(&shared);
                kept.note(&shared);
                next_sample = Instant::now() + sample::pause(shared.env.now());
            }
            message = inbox.recv() => match message {
                Some(Message::Visit(visit)) => {
                    if visit.is_over_limit {
                        connections.close_one();
                    }
                    connections.spawn(|is_asked| serve(shared.clone(), kept.clone(), visit, is_asked));
                    // It may have its request already, and then the next one does not close it.
                    tokio::task::yield_now().await;
                }
                Some(Message::Work(work)) => work(),
                Some(Message::Stop) | None => return,
            }
        }
    }
}

/// Answers one request. `is_asked` is set when it has come.
async fn serve<E: Env>(
    shared: Arc<Shared<E>>,
    kept: Rc<Kept>,
    visit: Visit<E::Socket>,
    is_asked: Rc<Cell<bool>>,
) {
    let Visit { socket, peer, place: _place, .. } = visit;
    let Ok(mut stream) = shared.env.adopt(socket) else { return };
    let Ok(Ok(is_certified)) = timeout(HEADERS_TIME, shared.env.is_peer_certified(&mut stream)).await else {
        return;
    };
    let origin = access::Origin { peer, is_tls: shared.env.is_secure(&stream), is_certified };
    let (shared, kept) = (&shared, &kept);
    let service = service_fn(|request: hyper::Request<Incoming>| {
        is_asked.set(true);
        Box::pin(async move {
            let page = pages::answer(shared, kept, origin, &request).await;
            Ok::<_, Infallible>(page.into_response())
        })
    });
    let mut connection = http1::Builder::new()
        .keep_alive(false)
        .header_read_timeout(None)
        .max_buf_size(HEADERS_BYTES_MAX)
        .serve_connection(Io { stream, is_asked: &is_asked }, service);
    let mut deadline = pin!(sleep(HEADERS_TIME));
    let mut is_answering = false;
    let end = poll_fn(|cx| {
        if let Poll::Ready(end) = connection.poll_without_shutdown(cx) {
            return Poll::Ready(Some(end));
        }
        if is_asked.get() && !is_answering {
            is_answering = true;
            deadline.as_mut().reset(Instant::now() + ANSWER_TIME);
        }
        deadline.as_mut().poll(cx).map(|()| None)
    })
    .await;
    let stream = connection.into_parts().io.stream;
    let refusal = if is_asked.get() { None } else { refusal(&end) };
    // Whoever has left, or does not read the answer, is told nothing more.
    if refusal.is_some() || matches!(end, Some(Ok(()))) {
        let _ = timeout(CLOSE_TIME, close(stream, refusal)).await;
    }
}

/// What is said where no whole request has come. `end`: why not; `None`: it took too long.
fn refusal(end: &Option<hyper::Result<()>>) -> Option<Page> {
    let (status, text) = match end {
        None => (StatusCode::REQUEST_TIMEOUT, "The request did not come within 5 seconds."),
        Some(Err(error)) if error.is_parse_too_large() => {
            (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "The request is longer than 16 KiB.")
        }
        Some(Err(error)) if error.is_parse() => {
            (StatusCode::BAD_REQUEST, "This is not a request of HTTP/1.1.")
        }
        Some(_) => return None,
    };
    Some(Page::sentence(status, text))
}

async fn close(mut stream: impl AsyncRead + AsyncWrite + Unpin, last: Option<Page>) -> std::io::Result<()> {
    if let Some(page) = last {
        stream.write_all(&page.into_bytes()).await?;
    }
    stream.shutdown().await?;
    // Where bytes of a client are left unread, the kernel ends the connection at once, and the answer may be lost.
    let mut rest = [0; 4096];
    while stream.read(&mut rest).await? > 0 {}
    Ok(())
}
