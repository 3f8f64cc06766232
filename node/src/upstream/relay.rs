//! One client, and the server that it speaks with.

use super::compare::Compare;
use super::conversation::{Conversation, Fate};
use super::guard::Guard;
use super::subscriptions::{Subscriber, Subscribers};
use crate::config::NodeSettings;
use crate::env::Env;
use crate::peer::target::own_host;
use crate::peer::{self, Target};
use crate::shared::Shared;
use engine::spec::{Handler, ScriptCommand};
use proto::resp::{Partial, ReplyEnd, Request, Span, parse_request};
use std::future::pending;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};
use tokio::sync::watch;
use tokio::time::timeout;

/// Bytes that may wait for one side before the other is read no more.
const WAITING_MAX: usize = 1 << 20;
const READ_BYTES: usize = 16 * 1024;
/// A client whose server takes no connection in this time is disconnected.
const CONNECT_TIME: Duration = Duration::from_secs(30);
/// Longest time that other clients wait for the subscribers to change sides.
const SUBSCRIBERS_TIME: Duration = Duration::from_millis(500);
/// How often it is looked whether a silent client was killed.
const KILLED_LOOK: Duration = Duration::from_millis(500);

/// Both directions of a connection, and what is on its way.
struct Side<S> {
    reader: ReadHalf<S>,
    writer: WriteHalf<S>,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl<S: tokio::io::AsyncRead + tokio::io::AsyncWrite> Side<S> {
    fn new(stream: S) -> Side<S> {
        let (reader, writer) = split(stream);
        Side { reader, writer, input: Vec::new(), output: Vec::new() }
    }
}

async fn read<S: tokio::io::AsyncRead>(reader: &mut ReadHalf<S>, input: &mut Vec<u8>) -> io::Result<()> {
    input.reserve(READ_BYTES);
    match reader.read_buf(input).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}

async fn write<S: tokio::io::AsyncWrite>(writer: &mut WriteHalf<S>, output: &mut Vec<u8>) -> io::Result<()> {
    if output.is_empty() {
        return pending().await;
    }
    let written = writer.write(output).await?;
    output.drain(..written);
    Ok(())
}

/// Serves a client until one side has gone.
pub async fn serve<E: Env>(
    shared: &Arc<Shared<E>>,
    client: E::Stream,
    mut guard: Guard<E>,
    mut roles: watch::Receiver<bool>,
    (compare, subscribers): (&Compare, Rc<Subscribers>),
) -> io::Result<()> {
    let mut client = Side::new(client);
    // Where the client's server is, and where the primary is.
    let mut is_here = *roles.borrow_and_update();
    let mut is_primary = is_here;
    let mut server = Side::new(connect(shared, is_here).await?);
    let mut relay = Relay {
        conversation: Conversation::default(),
        partial: None,
        end: ReplyEnd::default(),
        subscribers,
        subscriber: None,
    };
    let mut look = tokio::time::interval(KILLED_LOOK);
    loop {
        // What the former primary has not answered it will answer, or refuse.
        if is_primary != is_here && relay.conversation.sent.is_empty() {
            server = relay.go_on_at(shared, is_primary).await?;
            is_here = is_primary;
        }
        relay.count_subscriber(is_here);
        guard.set_registered(!is_here);
        guard.check(client.input.len(), client.output.len())?;
        let takes_commands = server.output.len() < WAITING_MAX && is_primary == is_here;
        tokio::select! {
            biased;
            changed = roles.changed() => {
                changed.map_err(io::Error::other)?;
                is_primary = *roles.borrow_and_update();
            }
            done = write(&mut client.writer, &mut client.output) => done?,
            done = write(&mut server.writer, &mut server.output) => done?,
            done = read(&mut server.reader, &mut server.input), if client.output.len() < WAITING_MAX => {
                done?;
                // A refusal may be here sooner than the news.
                is_primary = super::is_primary(shared);
                if !relay.hear(&mut server.input, &mut client.output, is_primary != is_here, compare)? {
                    if is_primary == is_here {
                        // Clients that wait for keys hear of the change before it is done.
                        let hold = Duration::from_millis(shared.settings().router_hold_ms);
                        let _ = timeout(hold, roles.wait_for(|now| *now != is_here)).await;
                        is_primary = super::is_primary(shared);
                    }
                    server = relay.go_on_at(shared, is_primary).await?;
                    is_here = is_primary;
                }
            }
            done = read(&mut client.reader, &mut client.input), if takes_commands => {
                done?;
                guard.check(client.input.len(), client.output.len())?;
                relay.send(shared, &mut guard, &mut client.input, &mut server.output)?;
            }
            _ = look.tick() => {}
        }
    }
}

async fn connect<E: Env>(shared: &Arc<Shared<E>>, is_here: bool) -> io::Result<E::Stream> {
    let target = server(&shared.settings(), is_here).ok_or(io::ErrorKind::NotConnected)?;
    let connection = peer::connect(shared, &target, CONNECT_TIME).await;
    Ok(connection.map_err(|end| io::Error::other(end.to_string()))?.into_parts().0)
}

/// This node's `port` or else its `tls-port`; or `router-upstream` if there is one. Clients log in there by themselves.
pub fn server(settings: &NodeSettings, is_here: bool) -> Option<Target> {
    match is_here {
        true if settings.port == 0 => Some(Target::new(own_host(settings), settings.tls_port, true)),
        true => Some(Target::new(own_host(settings), settings.port, false)),
        false => {
            settings.upstream.as_ref().map(|(host, port)| Target::new(host, *port, settings.is_upstream_tls))
        }
    }
}

struct Relay {
    conversation: Conversation,
    partial: Option<Box<Partial>>,
    end: ReplyEnd,
    subscribers: Rc<Subscribers>,
    /// The client counts among them, on the side that has confirmed its subscriptions last.
    subscriber: Option<Subscriber>,
}

/// Has this node know the scripts that clients load at the other server, so that EVALSHA works when it takes over.
fn keep_script<E: Env>(shared: &Shared<E>, args: &[&[u8]]) {
    let text =
        match (shared.engine.table.resolve(args).map(|spec| (spec.command.run, &*spec.full_name)), args) {
            (Ok((Handler::Script(ScriptCommand::Eval { is_sha: false, .. }), _)), [_, text, ..]) => text,
            (Ok((_, "script|load")), [_, _, text]) => text,
            _ => return,
        };
    engine::script::run::keep(&shared.engine, text);
}

impl Relay {
    fn count_subscriber(&mut self, is_here: bool) {
        let side = self.conversation.is_subscribed().then_some(is_here);
        if !self.conversation.is_replaying()
            && side != self.subscriber.as_ref().map(|subscriber| subscriber.is_here)
        {
            self.subscriber = side.map(|is_here| self.subscribers.add(is_here));
        }
    }

    /// Hands commands on that have come whole.
    fn send<E: Env>(
        &mut self,
        shared: &Shared<E>,
        guard: &mut Guard<E>,
        input: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let (mut at, mut spans) = (0, Vec::<Span>::new());
        loop {
            spans.clear();
            let parsed = parse_request(input, at, &guard.limits(), &mut spans, &mut self.partial);
            let mut send = |args: &[&[u8]]| match guard.admit(args) {
                Ok(()) => {
                    keep_script(shared, args);
                    self.conversation.send(&shared.engine.table, args, out);
                }
                Err(error) => self.conversation.refuse_command(&shared.engine.table, args, &error, out),
            };
            match parsed.map_err(|error| io::Error::other(error.0))? {
                Request::Command { end } => {
                    let args: Vec<&[u8]> = spans.iter().map(|span| span.of(input)).collect();
                    if !args.is_empty() {
                        send(&args);
                    }
                    at = end;
                }
                Request::Inline { args, end } => {
                    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                    if !args.is_empty() {
                        send(&args);
                    }
                    at = end;
                }
                Request::Incomplete => break,
            }
        }
        input.drain(..at);
        Ok(())
    }

    /// Hands answers on. False: the server refuses what comes next, since it is the primary no more.
    fn hear(
        &mut self,
        input: &mut Vec<u8>,
        out: &mut Vec<u8>,
        has_moved: bool,
        compare: &Compare,
    ) -> io::Result<bool> {
        let mut at = 0;
        let mut goes_on = true;
        while let Some(len) = self.end.find(&input[at..]).map_err(|error| io::Error::other(error.0))? {
            let reply = &input[at..at + len];
            match self.conversation.hear(reply, has_moved) {
                Fate::Pass(sent) => {
                    out.extend_from_slice(reply);
                    sent.into_iter().for_each(|sent| compare.add(sent, reply));
                }
                Fate::Drop => {}
                Fate::Instead(other) => out.extend_from_slice(other),
                Fate::Denied(text) => out.extend_from_slice(&text),
                Fate::Failed => {
                    let text = String::from_utf8_lossy(reply);
                    tracing::warn!(
                        "A client of router-port is disconnected: the new primary refuses its setup: {}",
                        crate::observe::user_data::shown(text.trim())
                    );
                    return Err(io::Error::other("it can't be taken over"));
                }
                Fate::Refused => {
                    goes_on = false;
                    break;
                }
            }
            at += len;
        }
        input.drain(..at);
        Ok(goes_on)
    }

    /// Lets another server go on with the client: this node if it `is_here`.
    async fn go_on_at<E: Env>(
        &mut self,
        shared: &Arc<Shared<E>>,
        is_here: bool,
    ) -> io::Result<Side<E::Stream>> {
        if self.conversation.is_bound {
            return Err(io::Error::other("it can't be taken over"));
        }
        // Subscribers go first, so that they hear what the others publish there.
        let deadline = tokio::time::Instant::now() + SUBSCRIBERS_TIME;
        while self.subscriber.is_none()
            && self.subscribers.is_any_at(!is_here)
            && tokio::time::Instant::now() < deadline
        {
            tokio::time::sleep(super::LOOK).await;
        }
        let mut server = Side::new(connect(shared, is_here).await?);
        server.output = self.conversation.begin_again();
        self.end = ReplyEnd::default();
        Ok(server)
    }
}
