//! A client's conversation with a server: what is unanswered, and what the connection has left behind there. So another server can
//! take it over at any moment.
//!
//! Invariant: a command that may have run is never sent again.

use engine::spec::{FlowCommand, Handler, flag};
use engine::{Args, Error, Spec, Table};
use proto::resp::{Reply, encode_command};
use std::collections::VecDeque;

/// A command that was sent.
pub struct Sent {
    pub bytes: Vec<u8>,
    /// `None`: there is no such command here.
    pub spec: Option<&'static Spec>,
    /// Selected when it was sent.
    pub db: u16,
    pub is_in_multi: bool,
    /// It stands in the place of an EXEC whose watched keys nobody has watched all the time.
    is_lost_exec: bool,
    /// It stands in the place of a command that this node has refused with this reply.
    denial: Option<Vec<u8>>,
}

/// What becomes of something that the server says.
pub enum Fate {
    /// The client gets it. It answers this command, or is a message.
    Pass(Option<Sent>),
    /// The client has it already.
    Drop,
    /// The client gets this instead.
    Instead(&'static [u8]),
    /// The client gets this error of this node instead.
    Denied(Vec<u8>),
    /// The server runs neither this command nor a write behind it: it has become a replica.
    Refused,
}

/// See the module's head.
#[derive(Default)]
pub struct Conversation {
    pub sent: VecDeque<Sent>,
    /// What a new connection needs: each kind of command once, in order.
    setup: Vec<(String, Vec<u8>)>,
    /// SUBSCRIBE and its kin.
    subscriptions: Vec<Vec<u8>>,
    /// What is queued since MULTI, which is the first.
    queue: Vec<Vec<u8>>,
    is_in_multi: bool,
    is_watching: bool,
    has_lost_watch: bool,
    is_resp3: bool,
    db: u16,
    /// Replies that the client had from the server before.
    known: usize,
    /// Nobody knows which replies are for what, so no other server can take over.
    pub is_bound: bool,
}

fn is_flow(spec: Option<&Spec>, wanted: FlowCommand) -> bool {
    spec.is_some_and(|spec| matches!(spec.command.run, Handler::Flow(command) if command == wanted))
}

/// Follows Redis 7.0: what a server says to writes when it has become a replica.
fn is_refusal(reply: &[u8]) -> bool {
    const BEGINNINGS: [&[u8]; 2] = [b"-READONLY ", b"-EXECABORT Transaction discarded because of: READONLY "];
    BEGINNINGS.iter().any(|beginning| reply.starts_with(beginning))
}

/// Follows Redis 7.0: what it says to clients that wait for keys, when it begins to become one.
fn is_end_of_wait(reply: &[u8]) -> bool {
    reply.starts_with(b"-UNBLOCKED force unblock from blocking operation, instance state changed")
}

/// What comes unasked, or is counted by channels: messages and confirmations of subscriptions.
fn is_message(reply: &[u8]) -> bool {
    let is_list = reply.first() == Some(&b'*');
    let word = reply.splitn(4, |c| *c == b'\n').nth(2).unwrap_or_default();
    const WORDS: [&[u8]; 5] = [b"message\r", b"pmessage\r", b"smessage\r", b"subscribe\r", b"unsubscribe\r"];
    reply.first() == Some(&b'>')
        || is_list && WORDS.iter().any(|known| word == *known || word.get(1..) == Some(known))
}

fn is_confirmation(reply: &[u8]) -> bool {
    is_message(reply)
        && reply.splitn(4, |c| *c == b'\n').nth(2).is_some_and(|word| word.ends_with(b"subscribe\r"))
}

impl Conversation {
    /// Notes a command, and writes it for the server.
    pub fn send(&mut self, table: &Table, args: Args, out: &mut Vec<u8>) {
        let spec = table.resolve(args).ok();
        let mut sent = Sent {
            bytes: Vec::new(),
            spec,
            db: self.db,
            is_in_multi: self.is_in_multi,
            is_lost_exec: is_flow(spec, FlowCommand::Exec) && std::mem::take(&mut self.has_lost_watch),
            denial: None,
        };
        match sent.is_lost_exec {
            true => encode_command(&[b"DISCARD"], &mut sent.bytes),
            false => encode_command(args, &mut sent.bytes),
        }
        if is_flow(spec, FlowCommand::Multi) {
            self.is_in_multi = true;
        } else if [FlowCommand::Exec, FlowCommand::Discard].iter().any(|flow| is_flow(spec, *flow)) {
            self.is_in_multi = false;
        }
        let name = String::from_utf8_lossy(args[0]).to_ascii_uppercase();
        self.is_bound |= match &name[..] {
            "MONITOR" | "SYNC" | "PSYNC" => true,
            "CLIENT" => args.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"REPLY")),
            _ => false,
        };
        out.extend_from_slice(&sent.bytes);
        match spec.is_some_and(|spec| spec.has(flag::SUBSCRIBED) && spec.has(flag::PUBSUB)) {
            // Its confirmations are messages.
            true => self.subscriptions.push(sent.bytes),
            false => self.sent.push_back(sent),
        }
    }

    /// Has the client told of an error in its turn. The server gets a command that it does not know, which fails a transaction too.
    pub fn refuse(&mut self, error: &Error, out: &mut Vec<u8>) {
        self.deny(None, "REFUSED-BY-SHOAL", &error.to_string(), out);
    }

    /// As [`Conversation::refuse`], for any command. A refused EXEC ends its transaction, as in Redis.
    pub fn refuse_command(&mut self, table: &Table, args: Args, error: &Error, out: &mut Vec<u8>) {
        let spec = table.resolve(args).ok();
        if !self.is_in_multi || !is_flow(spec, FlowCommand::Exec) {
            return self.refuse(error, out);
        }
        self.deny(spec, "DISCARD", &format!("EXECABORT Transaction discarded because of: {error}"), out);
        (self.is_in_multi, self.has_lost_watch) = (false, false);
    }

    fn deny(&mut self, spec: Option<&'static Spec>, instead: &str, error: &str, out: &mut Vec<u8>) {
        let (mut bytes, mut denial) = (Vec::new(), Reply::new(false));
        encode_command(&[instead], &mut bytes);
        out.extend_from_slice(&bytes);
        denial.error(error);
        self.sent.push_back(Sent {
            bytes,
            spec,
            db: self.db,
            is_in_multi: self.is_in_multi,
            is_lost_exec: false,
            denial: Some(denial.take()),
        });
    }

    /// Takes what the server says. `has_moved`: another server is the primary now.
    pub fn hear(&mut self, reply: &[u8], has_moved: bool) -> Fate {
        if is_message(reply) && (reply[0] == b'>' || !self.subscriptions.is_empty()) {
            return match is_confirmation(reply) && self.known > 0 {
                true => {
                    self.known -= 1;
                    Fate::Drop
                }
                false => Fate::Pass(None),
            };
        }
        if self.known > 0 {
            self.known -= 1;
            return Fate::Drop;
        }
        if has_moved && is_refusal(reply) || is_end_of_wait(reply) {
            return Fate::Refused;
        }
        let Some(sent) = self.sent.pop_front() else { return Fate::Pass(None) };
        if reply.first() != Some(&b'-') {
            self.learn(&sent, reply);
        }
        if let Some(denial) = sent.denial {
            return Fate::Denied(denial);
        }
        match sent.is_lost_exec {
            true if self.is_resp3 => Fate::Instead(b"_\r\n"),
            true => Fate::Instead(b"*-1\r\n"),
            false => Fate::Pass(Some(sent)),
        }
    }

    /// A command has succeeded: what it leaves behind at the server.
    fn learn(&mut self, sent: &Sent, reply: &[u8]) {
        let is = |flow| is_flow(sent.spec, flow);
        if is(FlowCommand::Exec) || is(FlowCommand::Discard) {
            (self.is_watching, self.queue) = (false, Vec::new());
        } else if is(FlowCommand::Multi) || sent.is_in_multi && reply.starts_with(b"+QUEUED") {
            self.queue.push(sent.bytes.clone());
        } else if is(FlowCommand::Watch) {
            self.is_watching = true;
        } else if is(FlowCommand::Unwatch) {
            self.is_watching = false;
        }
        let words = proto::resp::decode(&sent.bytes).ok().flatten().map(|(value, _)| value);
        let words: Vec<String> = words
            .iter()
            .flat_map(|value| value.as_list().unwrap_or_default())
            .map(|word| String::from_utf8_lossy(word.as_bytes().unwrap_or_default()).to_ascii_uppercase())
            .collect();
        let kind = match words.first().map(String::as_str) {
            Some("SELECT") => {
                self.db = words.get(1).and_then(|number| number.parse().ok()).unwrap_or(0);
                "SELECT".to_string()
            }
            Some("HELLO") if words.len() > 1 => {
                self.is_resp3 = words[1] == "3";
                "HELLO".to_string()
            }
            Some("AUTH") => "AUTH".to_string(),
            Some("CLIENT") => match words.get(1).map(String::as_str) {
                Some("SETINFO") => words[..3].join(" "),
                Some("SETNAME" | "TRACKING" | "NO-EVICT" | "NO-TOUCH" | "MAINT_NOTIFICATIONS") => {
                    words[..2].join(" ")
                }
                _ => return,
            },
            Some("RESET") => {
                *self = Conversation { sent: std::mem::take(&mut self.sent), ..Conversation::default() };
                return;
            }
            _ => return,
        };
        self.setup.retain(|(known, _)| *known != kind);
        self.setup.push((kind, sent.bytes.clone()));
    }

    /// What a new server is told so that it goes on where the old one was: what the client had answers to, and then everything that
    /// has not run.
    pub fn begin_again(&mut self) -> Vec<u8> {
        if std::mem::take(&mut self.is_watching) {
            // Keys may have changed while nobody watched them.
            let exec = self.sent.iter_mut().find(|sent| is_flow(sent.spec, FlowCommand::Exec));
            match exec {
                Some(exec) => {
                    (exec.is_lost_exec, exec.bytes) = (true, Vec::new());
                    encode_command(&[b"DISCARD"], &mut exec.bytes);
                }
                None => self.has_lost_watch = true,
            }
        }
        let mut out = Vec::new();
        for (_, bytes) in &self.setup {
            out.extend_from_slice(bytes);
        }
        self.known = self.setup.len() + self.queue.len();
        for bytes in &self.subscriptions {
            out.extend_from_slice(bytes);
            let words = proto::resp::decode(bytes).ok().flatten();
            let channels = words.iter().flat_map(|(value, _)| value.as_list()).map(|words| words.len() - 1);
            self.known += channels.sum::<usize>().max(1);
        }
        self.queue.iter().for_each(|bytes| out.extend_from_slice(bytes));
        self.sent.iter().for_each(|sent| out.extend_from_slice(&sent.bytes));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Client {
        conversation: Conversation,
        table: Table,
    }

    impl Client {
        fn new() -> Client {
            Client { conversation: Conversation::default(), table: crate::commands::table() }
        }
        fn send(&mut self, line: &str) -> String {
            let (args, mut out) = (line.split(' ').map(str::as_bytes).collect::<Vec<_>>(), Vec::new());
            self.conversation.send(&self.table, &args, &mut out);
            text(&out)
        }
        /// Whether the client hears it.
        fn hear(&mut self, reply: &str, has_moved: bool) -> &'static str {
            match self.conversation.hear(format!("{reply}\r\n").as_bytes(), has_moved) {
                Fate::Pass(_) => "pass",
                Fate::Drop => "drop",
                Fate::Instead(_) | Fate::Denied(_) => "instead",
                Fate::Refused => "refused",
            }
        }
        fn done(&mut self, line: &str) {
            self.send(line);
            assert_eq!(self.hear("+OK", false), "pass");
        }
        fn begin_again(&mut self) -> String {
            text(&self.conversation.begin_again())
        }
    }

    /// Commands, joined by `; `.
    fn text(mut bytes: &[u8]) -> String {
        let mut lines = Vec::new();
        while let Ok(Some((value, len))) = proto::resp::decode(bytes) {
            let words: Vec<&str> =
                value.as_list().expect("a command").iter().filter_map(|w| w.as_text()).collect();
            lines.push(words.join(" "));
            bytes = &bytes[len..];
        }
        lines.join("; ")
    }

    #[test]
    fn what_was_refused_goes_to_the_new_primary_in_order() {
        let mut client = Client::new();
        client.done("AUTH secret");
        client.done("SELECT 2");
        client.done("SELECT 3");
        client.done("SET a 1");
        for line in ["SET a 2", "GET a", "SET a 3"] {
            client.send(line);
        }
        assert_eq!(client.hear("-READONLY You can't write against a read only replica.", true), "refused");
        assert_eq!(client.begin_again(), "AUTH secret; SELECT 3; SET a 2; GET a; SET a 3");
        assert_eq!(
            ["+OK"; 5].map(|reply| client.hear(reply, true)),
            ["drop", "drop", "pass", "pass", "pass"]
        );
    }

    #[test]
    fn a_refusal_of_the_server_itself_is_the_clients() {
        let mut client = Client::new();
        client.send("SET a 1");
        assert_eq!(client.hear("-READONLY You can't write against a read only replica.", false), "pass");
        client.send("BLPOP a 0");
        assert_eq!(client.hear("-UNBLOCKED client unblocked via CLIENT UNBLOCK", true), "pass");
    }

    #[test]
    fn a_transaction_goes_on_where_it_was() {
        let mut client = Client::new();
        client.done("MULTI");
        client.send("SET a 1");
        client.hear("+QUEUED", false);
        client.send("EXEC");
        let refusal = "-EXECABORT Transaction discarded because of: READONLY You can't write against a read only replica.";
        assert_eq!(client.hear(refusal, true), "refused");
        assert_eq!(client.begin_again(), "MULTI; SET a 1; EXEC");
        assert_eq!(["+OK", "+QUEUED", "*0"].map(|reply| client.hear(reply, true)), ["drop", "drop", "pass"]);
    }

    #[test]
    fn keys_that_nobody_watched_count_as_changed() {
        let mut client = Client::new();
        client.done("WATCH a");
        client.done("MULTI");
        assert_eq!(client.begin_again(), "MULTI");
        assert_eq!(client.hear("+OK", true), "drop");
        assert_eq!(client.send("EXEC"), "DISCARD");
        assert_eq!(client.hear("+OK", true), "instead");
        assert_eq!(client.send("EXEC"), "EXEC");
    }

    #[test]
    fn subscriptions_go_on() {
        let mut client = Client::new();
        client.send("SUBSCRIBE a b");
        let confirmation = "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1";
        assert_eq!([confirmation; 2].map(|reply| client.hear(reply, false)), ["pass"; 2]);
        assert_eq!(client.begin_again(), "SUBSCRIBE a b");
        let message = "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx";
        let replies = [confirmation, message, confirmation, message];
        assert_eq!(replies.map(|reply| client.hear(reply, true)), ["drop", "pass", "drop", "pass"]);
    }
}
