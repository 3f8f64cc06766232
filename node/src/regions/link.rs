//! One link: this primary sends a primary of another region the changes of the slots that both have.
//!
//! It asks for the positions of these slots (`handshake.rs`), and then works in *rounds*. A round takes one batch from each slot that has news. Slots that
//! have only something to report join a round twice a second, or take turns (`reports.rs`).
//! Any error ends the link, and the next one asks for the positions again.

use super::directory::{is_serving, own_slots};
use super::handshake::Handshake;
use super::older::{mend, upgrade};
use super::reports::Reports;
use super::state::beats::{Answer, Cache};
use super::{SILENCE, caches, clock, fill, hello, positions, status, takeover};
use crate::env::Env;
use crate::peer::{Connection, LinkEnd};
use crate::persist::slot_copy::RESTORED_BYTES_PER_S;
use crate::replica::survive::{Copies, Instant, NOT_SERVING, survive};
use crate::shared::Shared;
use engine::regions::resync::{self, Next, Outcome};
use engine::regions::send::{Hindrance, Progress, write_batch};
use engine::regions::{ApplyEncoder, NO_REGION, SlotSet, definitions};
use proto::resp::{Value, encode_command};
use proto::{FeatureLevel, Mono, Slot, SlotRange};
use regions::{Region, RegionSet, WIRE_VERSION, WrittenBatch};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{GateReader, KeyAhead, prefetch_from};
use tokio::sync::oneshot;

/// Between two signs of life, and two rounds with reports. The cut is about three times as old, unless slots take turns.
const BEAT: Duration = Duration::from_millis(500);
/// Bytes that are sent at a time, about.
const CHUNK_BYTES: usize = 256 * 1024;
/// Slots that are looked at before other links have their turn.
const SLOTS_PER_TURN: usize = 1024;
/// Slots whose memory is asked for at a time.
const SLOTS_AHEAD: usize = 16;

/// What a link is for.
#[derive(Clone, PartialEq, Eq)]
pub struct Route {
    pub to: Region,
    pub address: String,
    pub slots: SlotSet,
    /// All slots of this node. The link ends when they change.
    pub own: Vec<SlotRange>,
    /// It also ends when another survey begins (`older/mend.rs`).
    pub survey: u64,
}

/// Runs a link. Returns why it has ended.
pub async fn run<E: Env>(shared: Arc<Shared<E>>, route: Route) -> String {
    let Err(why) = async { Link::open(shared, route).await?.run().await }.await;
    why
}

/// The replies that are to come, in order.
enum Awaited {
    Batches {
        count: usize,
        bytes: usize,
    },
    /// No reply: all before it were the last of a round that began then, and left nothing but stopped slots.
    RoundEnd {
        began: Mono,
        has_stopped: bool,
    },
    Beat(Mono),
    Positions(SlotSet),
    /// The commands of resyncs. The last of each has its slot.
    Resyncs {
        commands: VecDeque<Option<Slot>>,
        bytes: usize,
    },
}

struct Link<E: Env> {
    shared: Arc<Shared<E>>,
    route: Route,
    connection: Connection<E::Stream>,
    /// `region-compression`, as it was when the link began.
    wants_compression: bool,
    /// Of the receiver.
    level: Option<FeatureLevel>,
    is_surveyed: bool,
    gate: GateReader,
    /// Of the receiver's region, of this one, and of this connection.
    receiver_id: [u8; 8],
    me: Region,
    number: u64,
    /// By slot. `None`: it is not of this link, or its positions are not known.
    slots: Vec<Option<Box<SlotState>>>,
    /// Slots that send no batches yet, and those among them that the last answer has called not filled.
    waiting: SlotSet,
    unfilled: SlotSet,
    /// `None`: the slots have no writers.
    handshake: Option<Handshake>,
    /// Slots that wait for an operator, at the last beat.
    stopped: usize,
    /// Tells how the filling has ended that this node has begun.
    filling: Option<oneshot::Receiver<Result<(), String>>>,
    /// Slots that are to be looked at.
    due: SlotSet,
    reports: Reports,
    /// Slots were written since the last beat.
    has_written: bool,
    chunk: Chunk,
    /// The regions that the receiver does not hear of, and those that are lost.
    detours: RegionSet,
    lost: RegionSet,
    /// The registry and the definitions of indexes, as they were sent last.
    told: String,
    definitions: Vec<Vec<u8>>,
    awaited: VecDeque<Awaited>,
    unacked_bytes: usize,
    /// When the last reply came, or the first question was asked.
    heard_at: Mono,
}

struct SlotState {
    /// The key that stands for it.
    tag: [u8; 6],
    progress: Progress,
}

/// Commands that are made and not sent.
#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    count: usize,
    batch: WrittenBatch,
    /// Room for [`prefetch`].
    keys: Vec<KeyAhead>,
}

impl<E: Env> Link<E> {
    async fn open(shared: Arc<Shared<E>>, route: Route) -> Result<Link<E>, String> {
        let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
        let told = hello::told(&shared, &registry);
        let wants_compression = shared.settings().regions.is_compressed;
        let (connection, level) =
            hello::open_for_data(&shared, route.to, &route.address, wants_compression).await?;
        upgrade::finish_if_due(&shared).await?;
        Ok(Link {
            connection,
            wants_compression,
            level,
            is_surveyed: false,
            gate: shared.engine.keyspace.gate().register(),
            receiver_id: registry.regions.get(&route.to).map_or(0, |member| member.id).to_be_bytes(),
            me: registry.me,
            number: shared.env.rand(),
            slots: Slot::all().map(|_| None).collect(),
            waiting: route.slots.clone(),
            unfilled: SlotSet::default(),
            handshake: shared.regions.data.has_writers().then(|| Handshake::new(&route.slots)),
            stopped: 0,
            filling: None,
            due: SlotSet::default(),
            reports: Reports::default(),
            has_written: false,
            chunk: Chunk::default(),
            detours: RegionSet::default(),
            lost: registry.forgotten,
            told,
            definitions: Vec::new(),
            awaited: VecDeque::new(),
            unacked_bytes: 0,
            heard_at: shared.env.now().mono,
            route,
            shared,
        })
    }

    async fn run(&mut self) -> Result<Infallible, String> {
        let mut beat_at = Mono::default();
        loop {
            let now = self.shared.env.now().mono;
            let (pause, window) =
                (self.shared.settings().regions.batch, self.shared.settings().regions.window_bytes);
            if self.handshake.is_none() && self.shared.regions.data.has_writers() && self.questions() == 0 {
                self.begin_handshake();
            }
            if now >= beat_at {
                beat_at = now + BEAT;
                self.beat(now).await?;
            }
            check_slots(&self.shared, &self.route)?;
            if !self.waiting.is_empty() {
                self.shake_hands(window).await?;
            }
            self.is_surveyed =
                self.is_surveyed || self.handshake.is_some() || mend::is_surveyed(&self.shared);
            let has_room = self.is_surveyed && self.unacked_bytes < window;
            let has_more = has_room && self.round(now, window).await?;
            self.listen(if has_more { now } else { now + pause }).await?;
        }
    }

    /// Gives a sign of life, asks for the positions that are missing, and makes the slots due that have something to report.
    async fn beat(&mut self, now: Mono) -> Result<(), String> {
        // A new connection would restart the copy for a joining region, so the change waits until that copy is complete.
        if self.shared.settings().regions.is_compressed != self.wants_compression && self.filling.is_none() {
            return Err("region-compression has changed".into());
        }
        let regions = &self.shared.regions.data;
        regions.take_received(self.route.to, &self.route.slots, &mut self.due);
        // Changes that go by way of this region do not wait for a turn.
        let reportable = if self.detours.is_empty() { &mut self.reports.waiting } else { &mut self.due };
        regions.take_reportable(self.route.to, &self.route.slots, reportable);
        let received = regions.received_records.load(Ordering::Relaxed);
        self.reports.take_turn(received, std::mem::take(&mut self.has_written), &mut self.due);
        match self.filling.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Ok(result)) => self.filling = result.map(|()| None)?,
            Some(Err(oneshot::error::TryRecvError::Closed)) => return Err("the node ends".into()),
            Some(Err(oneshot::error::TryRecvError::Empty)) | None => {}
        }
        if let Some(handshake) = &mut self.handshake {
            let is_retry_due = handshake.is_retry_due();
            for slot in self.waiting.iter() {
                let is_due = if self.unfilled.contains(slot) { self.filling.is_none() } else { is_retry_due };
                if is_due {
                    handshake.ask(slot);
                }
            }
            self.log_stop();
        } else if !self.waiting.is_empty() && self.filling.is_none() && self.questions() == 0 {
            self.ask(b"POSITIONS", Awaited::Positions(self.waiting.clone())).await?;
        }
        self.send_registry().await?;
        self.send_definitions().await?;
        self.ask(b"BEAT", Awaited::Beat(now)).await
    }

    fn questions(&self) -> usize {
        self.awaited.iter().filter(|awaited| matches!(awaited, Awaited::Positions(_))).count()
    }

    fn log_stop(&mut self) {
        let stopped = self.shared.regions.data.stopped_slots(self.route.to, &self.route.slots).len();
        if std::mem::replace(&mut self.stopped, stopped) == 0
            && stopped > 0
            && let Some(registry) = self.shared.regions.data.registry()
        {
            let text = status::stop_text(&registry, self.route.to, stopped);
            tracing::error!("Link to region {}: {text}", registry.name(self.route.to));
        }
    }

    /// The slots have just got writers.
    fn begin_handshake(&mut self) {
        self.slots.fill_with(|| None);
        (self.waiting, self.handshake) = (self.route.slots.clone(), Some(Handshake::new(&self.route.slots)));
    }

    /// Acts on the positions that have come, and asks for those that are due.
    async fn shake_hands(&mut self, window: usize) -> Result<(), String> {
        let mut left = self.handshake.as_ref().map_or(0, Handshake::answers);
        while left > 0 && self.unacked_bytes < window {
            let (term, mut bytes) = (self.shared.released().term, Vec::new());
            let commands = self.take_answers(&mut left, &mut bytes)?;
            if !commands.is_empty() {
                survive(&self.shared, Instant { term, end: self.shared.feed.end() }, Copies::Online).await?;
                self.unacked_bytes += bytes.len();
                self.send(&bytes, Awaited::Resyncs { commands, bytes: bytes.len() }).await?;
            }
            self.shared.env.end_piece().await;
            tokio::task::yield_now().await;
        }
        check_slots(&self.shared, &self.route)?;
        let (regions, to) = (self.shared.regions.data.clone(), self.route.to);
        while let Some(slots) = self.handshake.as_mut().and_then(|own| own.question(&regions, to)) {
            self.ask(b"POSITIONS", Awaited::Positions(slots)).await?;
        }
        Ok(())
    }

    /// Takes some of the `left` answers, and writes the commands that they call for. Returns what [`Awaited::Resyncs`] needs of those.
    fn take_answers(
        &mut self,
        left: &mut usize,
        bytes: &mut Vec<u8>,
    ) -> Result<VecDeque<Option<Slot>>, String> {
        let Link { shared, route, gate, slots, waiting, due, handshake, .. } = self;
        let (engine, regions, _inside) = (&shared.engine, &shared.regions.data, gate.enter_wait());
        check_slots(shared, route)?;
        let (handshake, mut commands) = (handshake.as_mut().expect("it has answers"), VecDeque::new());
        let encoder =
            resync::Encoder { receiver_id: self.receiver_id, sender: self.me, scale: shared.env.scale() };
        for _ in 0..SLOTS_PER_TURN.min(*left) {
            let (slot, mark, theirs) = handshake.next_answer().expect("it was counted");
            *left -= 1;
            let next = |guard| {
                resync::next(engine, regions, &guard, (route.to, mark, &theirs), !shared.state.holds_writes())
            };
            match engine.keyspace.lock(slot).map_or(Ok(Next::Later), next).map_err(hindered)? {
                Next::Later => handshake.push_answer(slot, theirs),
                Next::Resync(resync) => {
                    let parts = encoder.resync(slot, &resync, bytes);
                    commands.extend(std::iter::repeat_n(None, parts - 1).chain([Some(slot)]));
                }
                Next::Stop => {
                    encoder.stop(slot, bytes);
                    commands.push_back(Some(slot));
                }
                Next::Send(progress) => {
                    handshake.end(slot);
                    slots[slot.index()] = Some(Box::new(SlotState { tag: slot.tag(), progress }));
                    waiting.remove(slot);
                    due.insert(slot);
                }
                Next::Ask => {
                    handshake.end(slot);
                    handshake.ask(slot);
                }
                Next::Wait => handshake.end(slot),
            }
            if bytes.len() >= CHUNK_BYTES || engine.keyspace.gate().is_closed() {
                break;
            }
        }
        Ok(commands)
    }

    fn take_outcome(&mut self, slot: Slot, reply: &Value) {
        let handshake = self.handshake.as_mut().expect("it has sent a resync");
        handshake.end(slot);
        if reply.as_int() == Some(Outcome::Merged as i64) {
            handshake.ask(slot);
        } else if reply.as_int() == Some(Outcome::Undecided as i64) {
            self.shared.regions.data.note_undecided(slot, self.route.to);
        }
    }

    /// Says HELLO again if the regions have changed, or the addresses of this one.
    async fn send_registry(&mut self) -> Result<(), String> {
        let registry = self.shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
        let told = hello::told(&self.shared, &registry);
        if told == self.told {
            return Ok(());
        }
        let (version, mut bytes) = (WIRE_VERSION.to_string(), Vec::new());
        encode_command(&["REGION", "HELLO", &version, &told], &mut bytes);
        self.told = told;
        self.send(&bytes, Awaited::Batches { count: 1, bytes: 0 }).await
    }

    /// Sends the definitions of indexes if they have changed, and their slot is of this link.
    async fn send_definitions(&mut self) -> Result<(), String> {
        let Some(state) = &self.slots[definitions::SLOT.index()] else { return Ok(()) };
        let all = definitions::shared(&self.shared.regions.data);
        if all == self.definitions || all.is_empty() {
            return Ok(());
        }
        let (head, mut bytes) = ([&b"REGION"[..], b"DEFINE", &state.tag, &self.receiver_id], Vec::new());
        encode_command(&Vec::from_iter(head.into_iter().chain(all.iter().map(Vec::as_slice))), &mut bytes);
        self.definitions = all;
        self.send(&bytes, Awaited::Batches { count: 1, bytes: 0 }).await
    }

    async fn ask(&mut self, word: &[u8], awaited: Awaited) -> Result<(), String> {
        let (mut bytes, me) = (Vec::new(), self.me.number().to_string());
        let lag_ms =
            self.shared.regions.with_peer(self.route.to, |peer| peer.lag_ms(self.shared.env.now().mono));
        let (slots, lag_ms) = (self.route.slots.len().to_string(), lag_ms.to_string());
        let level = FeatureLevel::CURRENT.to_string();
        let ranges = match &awaited {
            Awaited::Positions(slots) => positions::pack(slots.iter()),
            _ => positions::pack(self.route.slots.iter()),
        };
        let words = [
            b"REGION",
            word,
            &self.receiver_id,
            me.as_bytes(),
            slots.as_bytes(),
            lag_ms.as_bytes(),
            level.as_bytes(),
            &ranges,
        ];
        let count = match self.handshake {
            Some(_) => words.len(),
            None if self.level >= Some(FeatureLevel::MENDING_REGIONS) => 7,
            None => 4,
        };
        encode_command(&words[..count], &mut bytes);
        self.send(&bytes, awaited).await
    }

    async fn send(&mut self, bytes: &[u8], awaited: Awaited) -> Result<(), String> {
        let sent = self.connection.send_counted(bytes).await.map_err(|end| self.ended(&end))?;
        // A long command has taken its time.
        if self.awaited.is_empty() || bytes.len() > CHUNK_BYTES {
            self.heard_at = self.shared.env.now().mono;
        }
        self.awaited.push_back(awaited);
        self.shared.regions.with_peer(self.route.to, |peer| peer.sent_bytes += sent as u64);
        Ok(())
    }

    fn ended(&self, end: &LinkEnd) -> String {
        format!("{}: {end}", self.route.address)
    }

    /// Sends a batch of each slot that is due. Returns whether some have more.
    async fn round(&mut self, began: Mono, window: usize) -> Result<bool, String> {
        // The changes of a lost region go along in this very round, since REGION LEAVE counts on its end.
        let lost = self.shared.regions.data.registry().map_or(self.lost, |registry| registry.forgotten);
        if std::mem::replace(&mut self.lost, lost) != lost {
            self.due.add_all(&self.route.slots);
        }
        let mut written = SlotSet::default();
        self.shared.regions.data.take_written(self.route.to, &self.route.slots, &mut written);
        self.has_written |= !written.is_empty();
        self.due.add_all(&written);
        let (due, mut has_more) = (Vec::from_iter(self.due.iter()), false);
        let mut rest = &due[..];
        while !rest.is_empty() && self.unacked_bytes < window {
            let (term, mut chunk) = (self.shared.released().term, std::mem::take(&mut self.chunk));
            has_more |= self.make_chunk(&mut rest, &mut chunk)?;
            if chunk.count > 0 {
                survive(&self.shared, Instant { term, end: self.shared.feed.end() }, Copies::Online).await?;
                self.unacked_bytes += chunk.bytes.len();
                self.send(&chunk.bytes, Awaited::Batches { count: chunk.count, bytes: chunk.bytes.len() })
                    .await?;
            }
            // A large value does not leave its room behind.
            if chunk.bytes.len() <= 2 * CHUNK_BYTES {
                chunk.bytes.clear();
                self.chunk = Chunk { count: 0, ..chunk };
            }
            if !rest.is_empty() {
                self.shared.env.end_piece().await;
                tokio::task::yield_now().await;
            }
        }
        check_slots(&self.shared, &self.route)?;
        let (regions, has_stopped) = (&self.shared.regions.data, !self.waiting.is_empty());
        let has_ended =
            self.due.is_empty() && (!has_stopped || regions.are_all_stopped(self.route.to, &self.waiting));
        if has_ended && regions.losses.is_empty() {
            self.awaited.pop_back_if(|last| matches!(last, Awaited::RoundEnd { .. }));
            self.awaited.push_back(Awaited::RoundEnd { began, has_stopped });
        }
        Ok(has_more)
    }

    /// Takes slots from the front of `rest` until the chunk is full. Returns whether one of them has more.
    fn make_chunk(&mut self, rest: &mut &[Slot], chunk: &mut Chunk) -> Result<bool, String> {
        let Link {
            shared,
            route,
            gate,
            slots,
            due,
            reports,
            number,
            detours,
            receiver_id,
            waiting,
            handshake,
            ..
        } = self;
        let (engine, _inside, mut has_more) = (&shared.engine, gate.enter_wait(), false);
        // Keys of a slot that has left are deleted only after the global lock has been free.
        check_slots(shared, route)?;
        // With `region-causal` all that this region has seen goes along, so nothing arrives before it.
        let causes = shared.regions.data.registry().filter(|_| shared.settings().regions.is_causal);
        let detours = causes.map_or(*detours, |registry| registry.members().others.without(route.to));
        let encoder = ApplyEncoder::new(*receiver_id);
        for number_in_turn in 0..SLOTS_PER_TURN {
            if number_in_turn % SLOTS_AHEAD == 0 {
                prefetch(shared, slots, rest, number_in_turn == 0, &mut chunk.keys);
            }
            let Some(&slot) = rest.split_off_first() else { break };
            let Some(state) = &mut slots[slot.index()] else {
                if let Some(handshake) = handshake {
                    handshake.ask_if_changed(&shared.regions.data, slot, route.to);
                }
                due.remove(slot);
                continue;
            };
            // A slot that a long command holds stays due.
            let Some(guard) = engine.keyspace.lock(slot) else { continue };
            let Chunk { bytes, batch, .. } = chunk;
            let written = write_batch(
                engine,
                &shared.regions.data,
                &guard,
                &mut state.progress,
                *number,
                detours,
                batch,
            );
            drop(guard);
            if written == Err(Hindrance::Behind) && (handshake.is_some() || shared.regions.data.has_writers())
            {
                // It stays due, and is asked for in the next round.
                slots[slot.index()] = None;
                waiting.insert(slot);
                continue;
            }
            let has_news = written.map_err(hindered)?;
            match !has_news || batch.is_last() {
                true => [&mut *due, &mut reports.waiting].into_iter().for_each(|slots| slots.remove(slot)),
                false => has_more = true,
            }
            if has_news {
                encoder.encode(state.tag, batch.bytes(), bytes);
                chunk.count += 1;
            }
            if chunk.bytes.len() >= CHUNK_BYTES || engine.keyspace.gate().is_closed() {
                break;
            }
        }
        Ok(has_more)
    }

    /// Takes the replies that come until a time.
    async fn listen(&mut self, until: Mono) -> Result<(), String> {
        let mut pause = std::pin::pin!(tokio::time::sleep(until.since(self.shared.env.now().mono)));
        loop {
            self.take_replies()?;
            tokio::select! {
                biased;
                read = self.connection.fill() => read.map(drop).map_err(|end| self.ended(&end))?,
                () = &mut pause => break,
            }
        }
        // The receiver is silent while it builds a large value, such as a graph.
        let building = Duration::from_secs((self.first_awaited_bytes() / RESTORED_BYTES_PER_S) as u64);
        match !self.awaited.is_empty() && self.shared.env.now().mono.since(self.heard_at) > SILENCE + building
        {
            true => Err(self.ended(&LinkEnd::TimedOut)),
            false => Ok(()),
        }
    }

    fn first_awaited_bytes(&self) -> usize {
        match self.awaited.front() {
            Some(Awaited::Batches { bytes, .. }) => *bytes,
            // A merge of all items takes far longer than to build a value from its payload.
            Some(Awaited::Resyncs { bytes, .. }) => 16 * *bytes,
            _ => 0,
        }
    }

    fn take_replies(&mut self) -> Result<(), String> {
        let (now, mut acked_until, mut rtt) = (self.shared.env.now().mono, None, None);
        while let Some(awaited) = self.awaited.front_mut() {
            if let Awaited::RoundEnd { began, has_stopped } = *awaited {
                match has_stopped {
                    true => self.shared.regions.note_round_without_stopped(
                        self.route.to,
                        &self.route.address,
                        began,
                    ),
                    false => acked_until = Some(began),
                }
                self.awaited.pop_front();
                continue;
            }
            if let Awaited::Batches { count: count @ 2.., .. } = awaited
                && let skipped @ 1.. = self.connection.skip_oks(*count - 1)
            {
                (*count, self.heard_at) = (*count - skipped, now);
            }
            let reply = match self.connection.arrived() {
                Ok(None) => break,
                Ok(Some(Value::Error(text))) => return Err(self.ended(&LinkEnd::Refused(text))),
                Ok(Some(reply)) => reply,
                Err(end) => return Err(self.ended(&end)),
            };
            self.heard_at = now;
            match awaited {
                Awaited::Batches { count: count @ 2.., .. } => {
                    *count -= 1;
                    continue;
                }
                Awaited::Batches { bytes, .. } => self.unacked_bytes -= *bytes,
                Awaited::Beat(sent) => {
                    rtt = Some(now.since(*sent));
                    let round_trip = now.since(*sent);
                    self.take_beat(&reply, round_trip);
                }
                Awaited::Resyncs { commands, bytes } => {
                    let (slot, bytes) =
                        (commands.pop_front().flatten(), commands.is_empty().then_some(*bytes));
                    if let Some(slot) = slot {
                        self.take_outcome(slot, &reply);
                    }
                    let Some(bytes) = bytes else { continue };
                    self.unacked_bytes -= bytes;
                }
                Awaited::Positions(asked) => {
                    let asked = std::mem::take(asked);
                    self.take_positions(&asked, &reply)?;
                }
                Awaited::RoundEnd { .. } => unreachable!("it has no reply"),
            }
            self.awaited.pop_front();
        }
        self.publish(now, acked_until, rtt);
        Ok(())
    }

    fn publish(&self, now: Mono, acked_until: Option<Mono>, rtt: Option<Duration>) {
        if acked_until.is_none() && rtt.is_none() {
            return;
        }
        self.shared.regions.with_peer(self.route.to, |peer| {
            if let Some(rtt) = rtt {
                (peer.rtt, peer.last_seen) = (rtt, Some(now));
            }
            if let Some(link) = peer.links.get_mut(&self.route.address) {
                (link.is_up, link.is_filling) = (true, !self.waiting.is_empty());
                link.is_compressed = self.connection.is_compressed();
                link.acked_until = acked_until.unwrap_or(link.acked_until);
            }
            if peer.is_covered && peer.links.values().all(|link| link.acked_until > Mono::default()) {
                peer.error.clear();
            }
            peer.renew_acked();
        });
        self.shared.regions.acknowledged.notify_waiters();
    }

    /// The reply names the regions that the receiver does not hear of, its `region-home`, its time, its room for keys, and its slots that
    /// wait for a resync.
    fn take_beat(&mut self, reply: &Value, round_trip: Duration) {
        let Some([silent, homes, numbers @ ..]) = reply.as_list() else { return };
        let (time, cache) = numbers.split_at(numbers.len().min(3));
        if let Some(handshake) = &mut self.handshake
            && let Some(awaiting) = cache.get(3).and_then(Value::as_bytes).and_then(positions::unpack)
        {
            for slot in awaiting.iter().filter(|slot| self.route.slots.contains(*slot)) {
                self.slots[slot.index()] = None;
                self.waiting.insert(slot);
                handshake.ask(slot);
            }
        }
        clock::measure(&self.shared, self.route.to, time, round_trip);
        let differs = homes.as_bytes() != Some(self.shared.settings().regions.homes.as_bytes());
        let is_new = self.shared.regions.with_peer(self.route.to, |peer| {
            std::mem::replace(&mut peer.has_other_homes, differs) != differs
        });
        if let Some(homes) = homes.as_text().filter(|_| differs) {
            takeover::note_difference(&self.shared, self.route.to, homes);
        }
        if differs && is_new {
            tracing::warn!(
                "The node at {} of another region has another region-home than this one",
                self.route.address
            );
        }
        let bits = silent.as_int().and_then(|bits| bits.try_into().ok()).unwrap_or_default();
        let detours = RegionSet::from_bits(bits).without(self.route.to);
        let answer = Answer {
            silent: detours,
            cache: Cache::read(cache),
            evicted_keys: cache.get(2).and_then(Value::as_int).unwrap_or(0),
        };
        self.shared.regions.note_answer(self.route.to, &self.route.address, answer);
        if !std::mem::replace(&mut self.detours, detours).contains_all(detours) {
            self.due.add_all(&self.route.slots);
        }
    }

    fn take_positions(&mut self, asked: &SlotSet, reply: &Value) -> Result<(), String> {
        check_slots(&self.shared, &self.route)?;
        let address = &self.route.address;
        let mut told = positions::read(reply)
            .ok_or_else(|| format!("{address} names its positions in an unknown form"))?;
        for slot in asked.iter() {
            let own = told
                .slots
                .remove(&slot)
                .ok_or_else(|| format!("{address} does not serve slot {slot} any more"))?;
            self.unfilled.remove(slot);
            match (&mut self.handshake, own) {
                (Some(handshake), Some(own)) => handshake.push_answer(slot, own),
                (Some(handshake), None) => {
                    handshake.end(slot);
                    self.unfilled.insert(slot);
                }
                (None, own) => match own
                    .and_then(|own| mend::look_at(&self.shared, &self.route, self.level, (slot, own), reply))
                {
                    Some(progress) => {
                        self.slots[slot.index()] = Some(Box::new(SlotState { tag: slot.tag(), progress }));
                        self.waiting.remove(slot);
                        self.due.insert(slot);
                    }
                    None => self.unfilled.insert(slot),
                },
            }
        }
        if self.questions() > 1 {
            return Ok(());
        }
        proto::lock(&self.shared.regions.survey).told.insert((self.route.to, address.to_string()));
        let wanted = positions::wanted(reply);
        let slots: SlotSet = self
            .unfilled
            .iter()
            .filter(|slot| told.source == Some(self.me) || wanted.contains(*slot))
            .take(caches::slots_per_fill(&self.shared, self.route.to, address))
            .collect();
        if !slots.is_empty() && self.filling.is_none() {
            let route = Route { slots, ..self.route.clone() };
            self.filling =
                Some(fill::start(&self.shared, route, self.receiver_id, told.source == Some(self.me)));
        }
        Ok(())
    }
}

/// Asks the CPU for what the next slots will read, in three stages: their cells, then their ledgers, then their keys. Each stage is one
/// group of slots ahead of the next. `is_first`: no stage has run yet.
fn prefetch<E: Env>(
    shared: &Shared<E>,
    states: &[Option<Box<SlotState>>],
    rest: &[Slot],
    is_first: bool,
    keys: &mut Vec<KeyAhead>,
) {
    let (keyspace, regions) = (&shared.engine.keyspace, &shared.regions.data);
    let group = |ahead: usize| {
        let start = if is_first { 0 } else { ahead * SLOTS_AHEAD };
        &rest[start.min(rest.len())..((ahead + 1) * SLOTS_AHEAD).min(rest.len())]
    };
    let with_states =
        |ahead| group(ahead).iter().filter_map(|slot| Some((*slot, states[slot.index()].as_deref()?)));
    regions.prefetch_cells(group(3));
    for (slot, state) in with_states(2) {
        keyspace.prefetch_slot(slot);
        prefetch_from(std::ptr::from_ref(state).cast(), size_of::<SlotState>());
    }
    regions.prefetch(group(2), false);
    keys.clear();
    with_states(1).for_each(|(slot, state)| state.progress.keys_ahead(keyspace, regions, slot, keys));
    keyspace.prefetch(0, keys);
}

/// `Err`: this node is not the primary of exactly the slots that it had, or is to send nothing.
pub fn check_slots<E: Env>(shared: &Shared<E>, route: &Route) -> Result<(), String> {
    let is_paused = shared.regions.data.registry().is_none_or(|registry| registry.paused.contains(route.to));
    match () {
        () if !is_serving(shared) => Err(NOT_SERVING.into()),
        () if is_paused => Err("it is paused".into()),
        () if own_slots(shared) != route.own => Err("the slots of this node have changed".into()),
        () if mend::survey_number(shared) != route.survey => {
            Err("this node has lost data, and asks for the positions again".into())
        }
        () => Ok(()),
    }
}

pub fn hindered(hindrance: Hindrance) -> String {
    match hindrance {
        Hindrance::Behind => {
            "it has changes of this region that this node has lost, or lacks some that this node has dropped"
                .into()
        }
        Hindrance::Unreadable(key) => {
            format!(
                "the value of '{}' cannot be read from cold-dir: write or delete that key",
                key.escape_ascii()
            )
        }
    }
}
