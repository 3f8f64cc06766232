//! A subscriber and two caching clients speak RESP3 with the routers, while a writer publishes numbers and sets keys of all shards.
//!
//! They hear all of it, once and in order (M1). Only a fault that nobody has planned may disconnect them, and who stays connected has
//! missed no change of a key (M3).

use super::client::PATIENCE;
use super::run::{ROUTER_PORT, Stage};
use gossip::rng::Rng;
use proto::resp::{Value, decode, encode_command};
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use turmoil::net::TcpStream;

/// Messages of a round, and keys.
const STEPS: usize = 12;
const PAUSE: Duration = Duration::from_millis(100);
/// Until a router listens to the other nodes.
const WARM_UP: Duration = Duration::from_millis(500);
/// How long news may take while the cluster is whole. A router notices a silent node after 2 s.
pub(super) const NEWS_MS_MAX: u64 = 3000;

pub(super) async fn work(ips: Vec<IpAddr>, stage: &Stage, seed: u64) {
    let mut rng = Rng::new(seed ^ 0x4EA2);
    for number in 0.. {
        sleep(PAUSE).await;
        let strikes = stage.strikes.get();
        if stage.is_over.get() {
            return;
        }
        if strikes % 2 == 1 {
            continue;
        }
        let routers = [(); 4].map(|()| ips[rng.below(ips.len() as u64) as usize]);
        let round = Round { name: format!("news-{number}"), stage, strikes };
        stage.note(&format!("{} at {routers:?}", round.name));
        if let Some(Err(fault)) = round.run(routers).await {
            stage.fail(format!("{}: {fault}", round.name));
        }
    }
}

struct Round<'a> {
    /// Its channel, and the start of its keys.
    name: String,
    stage: &'a Stage,
    /// At its start.
    strikes: u64,
}

impl Round<'_> {
    /// `None`: it could not begin.
    async fn run(&self, [first, second, third, fourth]: [IpAddr; 4]) -> Option<Result<(), String>> {
        let (name, mut writer) = (&self.name, Client::connect(first).await?);
        let keys = Vec::from_iter((0..STEPS).map(|step| format!("{name}:{step}")));
        let mut subscriber = Client::connect(second).await?;
        subscriber.send(&format!("SUBSCRIBE {name}")).await?;
        subscriber.send(&format!("PSUBSCRIBE __keyspace@0__:{name}:*")).await?;
        subscriber.call("PING").await?;
        let mut caches = [Client::connect(third).await?, Client::connect(fourth).await?];
        for cache in &mut caches {
            cache.call("CLIENT TRACKING ON").await?;
        }
        sleep(WARM_UP).await;
        for cache in &mut caches {
            cache.call("PING").await?;
            cache.pushes.clear();
            cache.call(&format!("MGET {}", keys.join(" "))).await?;
        }
        let mut done = 0;
        while done < STEPS
            && writer.call(&format!("PUBLISH {name} {done}")).await.is_some()
            && writer.call(&format!("SET {} 1", keys[done])).await.is_some()
        {
            done += 1;
        }
        let written = &keys[..done];
        let verdict = async {
            self.listen(&mut subscriber, |client| self.unheard(client, written)).await?;
            self.check_order(&subscriber, &keys)?;
            for cache in &mut caches {
                self.listen(cache, |client| stale(client, written)).await?;
            }
            self.stage.coverage.borrow_mut().news += done as u64;
            Ok(())
        };
        Some(verdict.await)
    }

    fn is_struck(&self) -> bool {
        self.stage.strikes.get() != self.strikes
    }

    /// Until the client lacks nothing, or is disconnected.
    async fn listen(
        &self,
        client: &mut Client,
        lacks: impl Fn(&Client) -> Option<String>,
    ) -> Result<(), String> {
        let mut looks = 0;
        loop {
            if client.call("PING").await.is_none() {
                return if self.is_struck() { Ok(()) } else { Err("a listener is disconnected".into()) };
            }
            let Some(lack) = lacks(client) else { return Ok(()) };
            looks += u64::from(self.stage.strikes.get().is_multiple_of(2));
            if looks * PAUSE.as_millis() as u64 > NEWS_MS_MAX {
                return Err(lack);
            }
            sleep(PAUSE).await;
        }
    }

    fn unheard(&self, subscriber: &Client, written: &[String]) -> Option<String> {
        // A node that crashes takes its last messages along.
        let count = subscriber.pushed("message").count();
        if count < written.len() && !self.is_struck() {
            return Some(format!("{count} of {} messages have come", written.len()));
        }
        written
            .iter()
            .find(|key| events(subscriber, key) == 0)
            .map(|key| format!("no event of {key} has come"))
    }

    fn check_order(&self, subscriber: &Client, keys: &[String]) -> Result<(), String> {
        let numbers = Vec::from_iter(subscriber.pushed("message").filter_map(|parts| parts[1].as_int()));
        if !numbers.iter().copied().eq(0..numbers.len() as i64) {
            return Err(format!("the messages are {numbers:?}"));
        }
        let doubled = keys.iter().find(|key| events(subscriber, key) > 1);
        doubled.map_or(Ok(()), |key| Err(format!("the event of {key} has come twice")))
    }
}

fn events(subscriber: &Client, key: &str) -> usize {
    let channel = format!("__keyspace@0__:{key}");
    subscriber.pushed("pmessage").filter(|parts| parts[1].as_text() == Some(&channel)).count()
}

fn stale(cache: &Client, written: &[String]) -> Option<String> {
    let is_dropped = |key: &str| {
        let names_it = |keys: &[Value]| keys.iter().any(|named| named.as_text() == Some(key));
        cache
            .pushed("invalidate")
            .any(|parts| parts[0] == Value::Null || parts[0].as_list().is_some_and(names_it))
    };
    written.iter().find(|key| !is_dropped(key)).map(|key| format!("a cache still has {key}"))
}

/// A connection in RESP3. Its functions give `None` after an error, or without an answer.
struct Client {
    stream: TcpStream,
    input: Vec<u8>,
    pushes: Vec<Vec<Value>>,
}

impl Client {
    async fn connect(router: IpAddr) -> Option<Client> {
        let stream = timeout(PATIENCE, TcpStream::connect((router, ROUTER_PORT))).await.ok()?.ok()?;
        let mut client = Client { stream, input: Vec::new(), pushes: Vec::new() };
        client.call("HELLO 3").await.map(|()| client)
    }

    async fn send(&mut self, line: &str) -> Option<()> {
        let mut bytes = Vec::new();
        encode_command(&Vec::from_iter(line.split(' ')), &mut bytes);
        timeout(PATIENCE, self.stream.write_all(&bytes)).await.ok()?.ok()
    }

    async fn call(&mut self, line: &str) -> Option<()> {
        self.send(line).await?;
        loop {
            let Some((value, len)) = decode(&self.input).ok()? else {
                let read = timeout(PATIENCE * 2, self.stream.read_buf(&mut self.input)).await;
                read.ok()?.ok().filter(|len| *len > 0)?;
                continue;
            };
            self.input.drain(..len);
            match value {
                Value::Push(parts) => self.pushes.push(parts),
                reply => return (!reply.is_error()).then_some(()),
            }
        }
    }

    /// What follows the kind, in each push of this kind.
    fn pushed(&self, kind: &str) -> impl Iterator<Item = &[Value]> {
        self.pushes.iter().filter(move |parts| parts[0].as_text() == Some(kind)).map(|parts| &parts[1..])
    }
}
