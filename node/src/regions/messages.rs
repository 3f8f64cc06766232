//! Published messages for other regions: those on channels that match `region-channels`.
//!
//! The node where a message is published sends it to one node of each other region, as a PUBLISH. Messages of one node keep their order.
//! They are not kept for a region that is out of reach.
//!
//! Invariant: a message that has come from another region goes no further.

use super::hello;
use super::state::messages::Messages;
use crate::env::Env;
use crate::peer::Connection;
use crate::shared::Shared;
use proto::{Mono, lock};
use regions::Region;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// A message waits at most so long for its region.
const AGE_MAX: Duration = Duration::from_secs(10);
/// And so long for the changes that were made before it.
const CHANGES_WAIT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);

impl Messages {
    /// Takes those for a region that were published up to a time. Returns their commands and their number.
    fn take(&self, to: Region, until: Mono) -> (Vec<u8>, usize) {
        let (mut queues, mut bytes, mut count) = (lock(&self.queues), Vec::new(), 0);
        let queue = queues.entry(to).or_default();
        while let Some((_, command)) = queue.commands.pop_front_if(|(at, _)| *at <= until) {
            bytes.extend_from_slice(&command);
            count += 1;
        }
        queue.bytes -= bytes.len();
        (bytes, count)
    }
    fn newest(&self, to: Region) -> Option<Mono> {
        lock(&self.queues).get(&to)?.commands.back().map(|(at, _)| *at)
    }
}

/// Sends one region its messages, until it is dropped.
pub(super) async fn send<E: Env>(shared: Arc<Shared<E>>, to: Region) {
    let (messages, mut connection, mut last_error) = (&shared.regions.messages, None, String::new());
    loop {
        let mut added = std::pin::pin!(messages.added.notified());
        added.as_mut().enable();
        let Some(newest) = messages.newest(to) else {
            added.await;
            continue;
        };
        // Who gets a message expects to find what it tells of.
        super::wait::until_region_has(&shared, to, newest, CHANGES_WAIT).await;
        if let Err(why) = send_until(&shared, to, newest, &mut connection).await {
            if std::mem::replace(&mut last_error, why) != last_error {
                tracing::warn!(
                    "Published messages do not reach another region: {}",
                    last_error.escape_debug()
                );
            }
            let too_old = Mono(shared.env.now().mono.0.saturating_sub(AGE_MAX.as_micros() as u64));
            messages.dropped.fetch_add(messages.take(to, too_old).1 as u64, Relaxed);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// `kept`: a connection that has worked.
async fn send_until<E: Env>(
    shared: &Arc<Shared<E>>,
    to: Region,
    until: Mono,
    kept: &mut Option<Connection<E::Stream>>,
) -> Result<(), String> {
    let mut connection = match kept.take().and_then(super::home::if_open) {
        Some(connection) => connection,
        None => hello::open(shared, to, &hello::discover(shared, to, &[]).await?[0].0).await?.0,
    };
    let (commands, mut unsure) = shared.regions.messages.take(to, until);
    let mut sent = connection.send(&commands).await;
    while unsure > 0 && sent.is_ok() {
        sent = connection.reply().await.map(|_| unsure -= 1);
    }
    shared.regions.messages.dropped.fetch_add(unsure as u64, Relaxed);
    sent.map(|()| *kept = Some(connection)).map_err(|end| end.to_string())
}
