//! What single drawn commands do not show: the order in a pipeline, WATCH, blocking commands, subscriptions and tracking. A seed draws a dialogue, which is held with each
//! server. The two transcripts must be equal.

use super::draw::Rng;
use crate::{Client, Value, eventually};
use proto::resp::encode_command;

/// Two clients, and what they were told.
pub struct Dialogue {
    clients: [Client; 2],
    rng: Rng,
    /// The beginning of the names of its keys and channels.
    prefix: String,
    pub transcript: Vec<String>,
}

/// Its kinds. The first ones may be held while primaries change, whichever the way in.
pub const KINDS: [fn(&mut Dialogue); 6] = [
    Dialogue::pipeline,
    Dialogue::watch,
    Dialogue::pop,
    Dialogue::script,
    Dialogue::subscribe,
    Dialogue::track,
];
pub const KINDS_WITHOUT_MESSAGES: usize = 4;

impl Dialogue {
    pub fn new(ports: [u16; 2], seed: u64) -> Dialogue {
        let clients = ports.map(|port| Client::connect(port).expect("the server listens"));
        Dialogue { clients, rng: Rng(seed), prefix: format!("d{seed}:"), transcript: Vec::new() }
    }

    fn say(&mut self, who: usize, line: &str) -> Value {
        let reply = self.clients[who].call(line);
        self.transcript.push(format!("{who}: {line} -> {reply:?}"));
        reply
    }
    fn hear(&mut self, who: usize) {
        let heard = self.clients[who].receive();
        self.transcript.push(format!("{who} hears {heard:?}"));
    }
    /// One to four names, some of which may be equal.
    fn names(&mut self) -> Vec<String> {
        (0..1 + self.rng.below(4)).map(|_| format!("{}{}", self.prefix, self.rng.below(8))).collect()
    }
    fn one_of(&mut self, names: &[String]) -> String {
        names[self.rng.below(names.len())].clone()
    }

    /// Many commands on few keys, of which hardly any fails or waits for those before it. One that overtakes another changes a reply.
    fn pipeline(&mut self) {
        for _ in 0..10 {
            let lines: Vec<String> = (0..100).map(|number| self.pipelined(number)).collect();
            let lines: Vec<&str> = lines.iter().flat_map(|lines| lines.lines()).collect();
            let mut bytes = Vec::new();
            lines.iter().for_each(|line| encode_command(&line.split(' ').collect::<Vec<_>>(), &mut bytes));
            self.clients[0].send_raw(&bytes).expect("sent");
            for line in lines {
                let reply = self.clients[0].receive();
                self.transcript.push(format!("0: {line} -> {reply:?}"));
            }
        }
    }
    fn pipelined(&mut self, number: usize) -> String {
        let keys = self.names();
        let (all, key) = (keys.join(" "), &keys[0]);
        let last = &keys[keys.len() - 1];
        match self.rng.below(60) {
            50 => format!("RENAME {key} {last}"),
            51 => format!("RENAMENX {key} {last}"),
            52 => format!("MULTI\nAPPEND {key} {number}\nMGET {all}\nEXEC"),
            53 => format!("EVAL return(redis.call('getset',KEYS[1],#KEYS)) 2 {key} {last}"),
            54 => format!("LMPOP 2 {0}list {0}other LEFT", self.prefix),
            55 => format!("RPUSH {}list {number}", self.prefix),
            0 => format!("EVAL return(redis.call('append',KEYS[1],{number})) 1 {key}"),
            1 => format!("MSETNX {} 0", keys.join(" 0 ")),
            2..8 => format!("DEL {all}"),
            8..14 => format!("MSET {} {number}", keys.join(&format!(" {number} "))),
            14..20 => format!("MGET {all}"),
            20..24 => format!("EXISTS {all}"),
            24..30 => format!("SET {key} {number} GET"),
            30..36 => format!("GET {key}"),
            _ => format!("APPEND {key} {number}"),
        }
    }

    fn watch(&mut self) {
        let (watched, more, written, changed) = (self.names(), self.names(), self.names(), self.names());
        let is_changed = watched.contains(&changed[0]) || more.contains(&changed[0]);
        let is_between = self.rng.percent(30);
        for attempt in 0.. {
            let begun = self.transcript.len();
            self.say(0, &format!("WATCH {}", watched.join(" ")));
            self.say(0, &format!("WATCH {}", more.join(" ")));
            self.say(1, &format!("SET {} other", changed[0]));
            if is_between {
                // The router makes transactions of its own for these.
                self.say(0, &format!("MSETNX {0}x{attempt} 1 {0}y{attempt} 1", self.prefix));
                self.transcript.pop();
            }
            self.say(0, "MULTI");
            written.iter().for_each(|key| _ = self.say(0, &format!("APPEND {key} +")));
            self.say(0, &format!("MGET {}", watched.join(" ")));
            if self.say(0, "EXEC") != Value::Null || is_changed {
                return;
            }
            // A router may answer nil when a slot has moved or a primary has changed.
            assert!(attempt < 1000, "the watched keys have not changed, and EXEC answers nil each time");
            self.transcript.truncate(begun);
        }
    }

    fn pop(&mut self) {
        let keys = self.names();
        let (all, count, key) = (keys.join(" "), keys.len(), self.one_of(&keys));
        let (wait, push, left) = match self.rng.below(5) {
            0 => (format!("BLPOP {all} 0"), format!("RPUSH {key} a b"), "LLEN"),
            1 => (format!("BLMPOP 30 {count} {all} RIGHT COUNT 2"), format!("RPUSH {key} a b c"), "LLEN"),
            2 => (format!("BZPOPMIN {all} 30"), format!("ZADD {key} 1 a 2 b"), "ZCARD"),
            3 => (format!("BZMPOP 0 {count} {all} MAX"), format!("ZADD {key} 1 a 2 b"), "ZCARD"),
            _ => (
                format!("XREAD BLOCK 0 STREAMS {all}{}", " 0".repeat(count)),
                format!("XADD {key} 1-1 f v"),
                "XLEN",
            ),
        };
        // With a key twice, XREAD that has waited answers otherwise than one that has not.
        let is_waiting = self.rng.percent(70)
            && (left != "XLEN" || keys.iter().filter(|other| **other == key).count() == 1);
        if !is_waiting {
            self.say(1, &push);
        }
        self.clients[0].send(&wait.split(' ').collect::<Vec<_>>()).expect("sent");
        if is_waiting {
            (0..self.rng.below(4)).for_each(|_| _ = self.say(1, &format!("EXISTS {all}")));
            self.say(1, &push);
        }
        self.hear(0);
        keys.iter().for_each(|key| _ = self.say(1, &format!("{left} {key}")));
    }

    fn script(&mut self) {
        let keys = self.names();
        let text = format!(
            "redis.call('incr',KEYS[#KEYS])return(redis.error_reply('TRYAGAIN-{}'..redis.call('incr',KEYS[1])))",
            self.prefix
        );
        let text = text.replace(
            "TRYAGAIN-",
            &format!("{}\\32", self.rng.pick(&["TRYAGAIN", "MOVED", "LOADING", "NOSCRIPT"])),
        );
        let sha = self.say(0, &format!("SCRIPT LOAD {text}"));
        let (call, is_queued) = (
            format!("EVALSHA {} {} {}", sha.as_text().unwrap_or("none"), keys.len(), keys.join(" ")),
            self.rng.percent(40),
        );
        let lines = if is_queued { vec!["MULTI", &call, "EXEC"] } else { vec![&*call] };
        lines.into_iter().for_each(|line| _ = self.say(0, line));
        self.say(1, &format!("MGET {}", keys.join(" ")));
    }

    fn subscribe(&mut self) {
        let (channel, pattern) = (format!("{}news", self.prefix), format!("{}*", self.prefix));
        let has_pattern = self.rng.percent(50);
        self.say(0, &format!("SUBSCRIBE {channel}"));
        if has_pattern {
            self.say(0, &format!("PSUBSCRIBE {pattern}"));
        }
        self.say(1, &format!("PUBSUB NUMSUB {channel} nobody"));
        self.say(1, &format!("PUBSUB CHANNELS {pattern}"));
        for number in 0..3 {
            self.say(1, &format!("PUBLISH {channel} {number}"));
            (0..1 + usize::from(has_pattern)).for_each(|_| self.hear(0));
        }
        // Nothing has come twice.
        self.say(0, "PING");
    }

    fn track(&mut self) {
        let keys = self.names();
        let (key, is_queued) = (self.one_of(&keys), self.rng.percent(50));
        self.clients[0].ok("HELLO 3");
        self.say(0, "CLIENT TRACKING ON");
        let read = format!("MGET {}", keys.join(" "));
        // A router tells of all keys when it begins to listen to a node. The cache is empty then.
        for line in if is_queued { vec!["MULTI", &read, "EXEC"] } else { vec![&*read] } {
            self.clients[0].send(&line.split(' ').collect::<Vec<_>>()).expect("sent");
            while matches!(self.clients[0].receive().expect("an answer"), Value::Push(_)) {}
        }
        self.say(1, &format!("SET {key} new"));
        eventually("the cache is told", || match self.clients[0].receive().expect("an invalidation") {
            Value::Push(parts) => {
                parts[1] == Value::Null
                    || parts[1].as_list().is_some_and(|keys| keys[0].as_text() == Some(&key))
            }
            other => panic!("{other:?}"),
        });
    }
}
