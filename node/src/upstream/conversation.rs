//! A client's conversation with a server: what is unanswered, and what the connection has left behind there. So another server can
//! take it over at any moment.
//!
//! Invariant: a command that may have run is never sent again, but for a PUBLISH that the former primary has answered as a replica.

use super::subscriptions::Subscriptions;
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
    /// The new server refuses a step without which the client's commands would mean something else.
    Failed,
}

/// See the module's head.
#[derive(Default)]
pub struct Conversation {
    pub sent: VecDeque<Sent>,
    /// What a new connection needs: each kind of command once, in order.
    setup: Vec<(String, Vec<u8>)>,
    subscriptions: Subscriptions,
    /// Confirmations that the first command in `sent` has yet to get, if it has had one.
    unconfirmed: usize,
    /// PUBLISH commands that ran at the former primary when the subscribers may have left.
    unheard: Vec<Vec<u8>>,
    /// What is queued since MULTI, which is the first.
    queue: Vec<Vec<u8>>,
    is_in_multi: bool,
    is_watching: bool,
    has_lost_watch: bool,
    is_resp3: bool,
    db: u16,
    /// For each reply that the client had from the server before: whether it must be no error.
    known: VecDeque<bool>,
    /// Nobody knows which replies are for what, so no other server can take over.
    pub is_bound: bool,
}

fn is_flow(spec: Option<&Spec>, wanted: FlowCommand) -> bool {
    spec.is_some_and(|spec| matches!(spec.command.run, Handler::Flow(command) if command == wanted))
}

fn is_subscription(sent: &Sent) -> bool {
    sent.spec.is_some_and(|spec| spec.has(flag::SUBSCRIBED) && spec.has(flag::PUBSUB))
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
        self.sent.push_back(sent);
    }

    pub fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }
    /// A new server has not yet answered all that [`Conversation::begin_again`] repeats.
    pub fn is_replaying(&self) -> bool {
        !self.known.is_empty()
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
        let subscribes = self.sent.front().is_some_and(is_subscription);
        let is_message = is_message(reply) && (reply[0] == b'>' || subscribes || self.is_subscribed());
        if is_message && !is_confirmation(reply) {
            return Fate::Pass(None);
        }
        if let Some(is_needed) = self.known.pop_front() {
            return if is_needed && reply.starts_with(b"-") { Fate::Failed } else { Fate::Drop };
        }
        if is_message {
            if subscribes {
                if self.unconfirmed == 0 {
                    self.unconfirmed = self.subscriptions.confirmations(&self.sent[0].bytes);
                }
                self.unconfirmed -= 1;
                self.sent.drain(..usize::from(self.unconfirmed == 0));
            }
            self.subscriptions.confirm(reply);
            return Fate::Pass(None);
        }
        if has_moved && is_refusal(reply) || is_end_of_wait(reply) {
            return Fate::Refused;
        }
        let Some(sent) = self.sent.pop_front() else { return Fate::Pass(None) };
        if reply.first() != Some(&b'-') || is_flow(sent.spec, FlowCommand::Exec) && sent.is_in_multi {
            self.learn(&sent, reply);
        } else if !self.queue.is_empty() && !sent.spec.is_some_and(|spec| spec.has(flag::NOT_QUEUED)) {
            // The transaction has failed, and must fail at the next server too.
            self.queue.push(b"*1\r\n$16\r\nREFUSED-BY-SHOAL\r\n".to_vec());
        }
        // Redis holds PUBLISH back during FAILOVER as it does a write, and then runs it as a replica.
        if has_moved
            && reply.starts_with(b":")
            && sent.spec.is_some_and(|spec| spec.has(flag::PUBSUB) && spec.has(flag::MAY_REPLICATE))
        {
            self.unheard.push(sent.bytes.clone());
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

    /// A command has succeeded, or has ended a transaction: what it leaves behind at the server.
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
        let value = proto::resp::decode(&sent.bytes).ok().flatten().map(|(value, _)| value);
        let words = value.iter().flat_map(|value| value.as_list().unwrap_or_default());
        self.learn_setup(&words.filter_map(|word| word.as_bytes()).collect::<Vec<_>>());
    }

    fn learn_setup(&mut self, args: &[&[u8]]) {
        let word = |at: usize| {
            args.get(at).map(|word| String::from_utf8_lossy(word).to_ascii_uppercase()).unwrap_or_default()
        };
        let (kind, args) = match (&*word(0), args) {
            ("SELECT", _) => {
                self.db = word(1).parse().unwrap_or(0);
                (word(0), args)
            }
            ("HELLO", [_, _, options @ ..]) => {
                self.is_resp3 = word(1) == "3";
                let mut options = options;
                while let [option, rest @ ..] = options {
                    let is_login = option.eq_ignore_ascii_case(b"AUTH");
                    let (operands, rest) = rest.split_at(rest.len().min(if is_login { 2 } else { 1 }));
                    let name: &[&[u8]] = if is_login { &[b"AUTH"] } else { &[b"CLIENT", b"SETNAME"] };
                    self.learn_setup(&[name, operands].concat());
                    options = rest;
                }
                (word(0), &args[..2])
            }
            ("AUTH", _) => (word(0), args),
            ("CLIENT", _) => match &*word(1) {
                "SETINFO" => (format!("CLIENT SETINFO {}", word(2)), args),
                "SETNAME" | "TRACKING" | "NO-EVICT" | "NO-TOUCH" | "MAINT_NOTIFICATIONS" => {
                    (format!("CLIENT {}", word(1)), args)
                }
                _ => return,
            },
            ("RESET", _) => {
                let (sent, unheard) = (std::mem::take(&mut self.sent), std::mem::take(&mut self.unheard));
                *self = Conversation { sent, unheard, ..Conversation::default() };
                return;
            }
            _ => return,
        };
        let mut bytes = Vec::new();
        encode_command(args, &mut bytes);
        self.setup.retain(|(known, _)| *known != kind);
        // All else needs the login.
        self.setup.insert(if kind == "AUTH" { 0 } else { self.setup.len() }, (kind, bytes));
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
        (self.known, self.unconfirmed) = (VecDeque::new(), 0);
        for (kind, bytes) in &self.setup {
            out.extend_from_slice(bytes);
            // Not all servers know these, and the client's commands do not depend on them.
            self.known.push_back(!kind.starts_with("CLIENT SETINFO") && kind != "CLIENT MAINT_NOTIFICATIONS");
        }
        for bytes in std::mem::take(&mut self.unheard) {
            out.extend_from_slice(&bytes);
            self.known.push_back(false);
        }
        let subscriptions = self.subscriptions.renew(&mut out);
        self.known.extend(std::iter::repeat_n(true, subscriptions));
        // EXEC tells of an error among these.
        self.known.extend(std::iter::repeat_n(false, self.queue.len()));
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
                Fate::Failed => "failed",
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

    fn confirmation(verb: &str, name: &str) -> String {
        format!("*3\r\n${}\r\n{verb}\r\n$1\r\n{name}\r\n:1", verb.len())
    }

    #[test]
    fn subscriptions_go_on() {
        let mut client = Client::new();
        client.send("SUBSCRIBE a b");
        let [a, b] = ["a", "b"].map(|name| confirmation("subscribe", name));
        assert_eq!([&a, &b].map(|reply| client.hear(reply, false)), ["pass"; 2]);
        assert_eq!(client.begin_again(), "subscribe a; subscribe b");
        let message = "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx";
        let replies = [&a, message, &b, message];
        assert_eq!(replies.map(|reply| client.hear(reply, true)), ["drop", "pass", "drop", "pass"]);
        client.send("UNSUBSCRIBE");
        client.send("ECHO one");
        assert_eq!(
            ["a", "b"].map(|name| client.hear(&confirmation("unsubscribe", name), false)),
            ["pass"; 2]
        );
        assert_eq!(client.begin_again(), "ECHO one");
    }

    #[test]
    fn the_last_login_comes_first_and_must_succeed() {
        let mut client = Client::new();
        ["HELLO 3 AUTH app old SETNAME Me", "SELECT 3", "AUTH app new"]
            .iter()
            .for_each(|line| client.done(line));
        assert_eq!(client.begin_again(), "AUTH app new; CLIENT SETNAME Me; HELLO 3; SELECT 3");
        assert_eq!(client.hear("-WRONGPASS invalid username-password pair", false), "failed");
    }

    #[test]
    fn a_message_that_the_former_primary_has_taken_is_published_again() {
        let mut client = Client::new();
        ["PUBLISH news 1", "PUBLISH news 2"].iter().for_each(|line| _ = client.send(line));
        assert_eq!([false, true].map(|has_moved| client.hear(":1", has_moved)), ["pass"; 2]);
        assert_eq!(client.begin_again(), "PUBLISH news 2");
        assert_eq!(client.hear(":1", false), "drop");
    }
}
