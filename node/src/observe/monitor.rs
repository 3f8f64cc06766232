//! MONITOR: clients that see each command as it runs.

use crate::client::inbox::{ClientMessage, WorkerMessage};
use crate::client::message::Audience;
use crate::client::registry::Client;
use crate::env::Env;
use crate::shared::Shared;
use engine::Ran;

/// MONITOR: the client is told of every command from now on.
pub fn begin_monitoring<E: Env>(shared: &Shared<E>, client: &Client) {
    shared.observe.monitors().push((client.id, client.worker()));
    shared.renew_observe();
}

/// A client looks on no more, if it did.
pub fn end_monitoring<E: Env>(shared: &Shared<E>, client: u64) {
    shared.observe.monitors().retain(|(id, _)| *id != client);
    shared.renew_observe();
}

/// Shows a command to the clients that monitor.
pub fn show<E: Env>(shared: &Shared<E>, client: &Client, ran: &Ran) {
    let monitors = shared.observe.monitors();
    if monitors.is_empty() {
        return;
    }
    let now = shared.env.now();
    let (s, us) =
        (now.wall.0.div_euclid(1000), now.wall.0.rem_euclid(1000) * 1000 + (now.mono.0 % 1000) as i64);
    let from = if ran.is_script { "lua".to_string() } else { client.peer.to_string() };
    let mut line = format!("+{s}.{us:06} [{} {from}]", ran.db).into_bytes();
    for arg in super::redact::redacted(ran.spec, ran.args) {
        line.push(b' ');
        super::slow_log::quote(arg, &mut line);
    }
    line.extend_from_slice(b"\r\n");
    let line = shared.messages.make_for(Audience::Monitor, line);
    for (client, worker) in monitors.iter() {
        shared.inboxes[*worker].post(WorkerMessage::Client(*client, ClientMessage::Push(line.clone())));
    }
}
