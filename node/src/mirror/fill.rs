//! Brings slots into the mirror and takes them out of it: what `mirror-percent` says, as far as the slots are this node's.

use super::owners::{Settling, is_serving};
use super::slots::chosen;
use super::state::{CopyRequest, Phase};
use super::target::{ENDED, Target};
use crate::env::Env;
use crate::shared::Shared;
use engine::keys::SLOT_MIRRORED;
use proto::resp::{Value, decode};
use proto::view::Role;
use proto::{Mono, Slot};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// How often it is looked whether the slots are still the right ones.
const LOOK: Duration = Duration::from_millis(100);
/// Pause before slots that were given up are copied anew, and what it grows to while that happens again and again.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Data of one copy, about. While they are sent, the writes behind them wait in the queue.
const COPY_BYTES: u64 = 16 << 20;

/// Marks a slot, so that its commands come by the mirror, or takes the mark back. False: a script holds it.
fn mark<E: Env>(shared: &Shared<E>, slot: Slot, is_mirrored: bool) -> bool {
    let Some(mut guard) = shared.engine.keyspace.lock_soon(slot) else { return false };
    let flags = &mut guard.state_mut().flags;
    *flags = if is_mirrored { *flags | SLOT_MIRRORED } else { *flags & !SLOT_MIRRORED };
    true
}

/// Takes the marks from all slots, so that their commands cost what they did before.
pub async fn unmark_all<E: Env>(shared: &Shared<E>) {
    let mut left: Vec<Slot> = Slot::all().collect();
    while !left.is_empty() {
        left.retain(|slot| !mark(shared, *slot, false));
        tokio::time::sleep(LOOK).await;
    }
}

/// See the module's head.
pub struct Fill<'a, E: Env> {
    shared: &'a Arc<Shared<E>>,
    target: &'a Target,
    /// By slot.
    is_marked: Box<[bool]>,
    /// A share of the slots, and which they are.
    chosen: (u8, Box<[bool]>),
    /// When slots may be copied next, and the pause after that.
    next: Mono,
    pause: Duration,
    settling: Settling,
}

impl<'a, E: Env> Fill<'a, E> {
    /// No slot may be marked.
    pub fn new(shared: &'a Arc<Shared<E>>, target: &'a Target) -> Fill<'a, E> {
        let (is_marked, chosen) = (vec![false; Slot::COUNT].into(), (0, chosen(0)));
        let (next, settling) = (shared.env.now().mono, Settling::default());
        Fill { shared, target, is_marked, chosen, next, pause: PAUSE, settling }
    }

    /// Follows the configuration for as long as the connection lasts. Ends with the reason why that is not possible.
    pub async fn run(mut self) -> String {
        loop {
            let missing = self.look();
            if !missing.is_empty() && self.shared.env.now().mono >= self.next {
                match self.copy_settled(&missing).await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(reason) => return reason,
                }
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// By slot, whether its commands are to be mirrored.
    fn wanted(&mut self, percent: u8) -> Box<[bool]> {
        let shared = self.shared;
        let percent = if is_serving(shared) { percent } else { 0 };
        if self.chosen.0 != percent {
            self.chosen = (percent, chosen(percent));
        }
        let mut wanted = self.chosen.1.clone();
        if let Some(view) = shared.view.load_full() {
            let me = view.me();
            let is_mine =
                |slot: Slot| me.role == Role::Primary && me.slots.iter().any(|range| range.contains(slot));
            Slot::all().for_each(|slot| wanted[slot.index()] &= is_mine(slot));
        }
        wanted
    }

    /// Takes out of the mirror what does not belong there any more. Returns the slots that are to come.
    fn look(&mut self) -> Vec<Slot> {
        let settings = self.shared.settings().mirror.clone();
        let wanted = self.wanted(settings.percent);
        let queue = &self.shared.mirror.queue;
        let surplus: Vec<Slot> =
            Slot::all().filter(|slot| queue.is_followed(*slot) && !wanted[slot.index()]).collect();
        self.shared.mirror.lose(&surplus, self.shared.env.now().mono);
        if self.shared.mirror.is_reset.swap(false, Ordering::Relaxed) {
            (self.next, self.pause) = (self.shared.env.now().mono, PAUSE);
        }
        if queue.take_lost() > surplus.len() {
            self.rest();
        } else if self.shared.env.now().mono.since(self.next) > PAUSE_MAX {
            self.pause = PAUSE;
        }
        for slot in Slot::all().filter(|slot| !queue.is_followed(*slot)) {
            let is_marked = &mut self.is_marked[slot.index()];
            *is_marked = *is_marked && !mark(self.shared, slot, false);
        }
        let missing: Vec<Slot> =
            Slot::all().filter(|slot| wanted[slot.index()] && !queue.is_followed(*slot)).collect();
        let phase = match missing.is_empty() {
            true if queue.followed() == 0 => Phase::Off,
            true => Phase::Mirroring,
            false => Phase::Copying,
        };
        self.shared.mirror.set_phase(phase, &settings);
        missing
    }

    fn rest(&mut self) {
        self.next = self.shared.env.now().mono + self.pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
    }

    /// Copies slots once nothing of their former owners can arrive any more. False: not yet, or not all of them. `Err`: the
    /// connection has ended.
    async fn copy_settled(&mut self, slots: &[Slot]) -> Result<bool, String> {
        if !self.settling.is_over(self.shared, self.target).await? {
            return Ok(false);
        }
        let is_copied = self.copy(slots).await?;
        if !is_copied {
            self.rest();
        }
        Ok(is_copied)
    }

    /// False: not all could be copied. `Err`: the connection has ended.
    async fn copy(&mut self, slots: &[Slot]) -> Result<bool, String> {
        let shared = self.shared;
        clean(shared, self.target, slots).await?;
        let average = shared.engine.keyspace.used_bytes() / Slot::COUNT as u64;
        let count = (COPY_BYTES / average.max(1)).clamp(16, Slot::COUNT as u64) as usize;
        for part in slots.chunks(count) {
            let part: Vec<Slot> = part.iter().copied().filter(|slot| mark(shared, *slot, true)).collect();
            part.iter().for_each(|slot| self.is_marked[slot.index()] = true);
            let ((done, copied), (sent, all_sent)) = (oneshot::channel(), oneshot::channel());
            let payload_version = self.target.payload_version;
            let request = CopyRequest { slots: part.clone(), payload_version, done, sent };
            let ended = "the node ends";
            shared.mirror.copies.send(request).map_err(|_| ended)?;
            if let Err(reason) = copied.await.map_err(|_| ended)? {
                shared.mirror.set_error(&format!("copying: {reason}"));
                shared.mirror.queue.give_up(&part);
                return Ok(false);
            }
            all_sent.await.map_err(|_| ended)?;
        }
        self.target.answers(shared.env.now().mono).await?;
        Ok(true)
    }
}

/// Deletes what the second system has in these slots: keys that are gone here would stay there.
async fn clean<E: Env>(shared: &Arc<Shared<E>>, target: &Target, slots: &[Slot]) -> Result<(), String> {
    let mut is_cleaned = vec![false; Slot::COUNT];
    slots.iter().for_each(|slot| is_cleaned[slot.index()] = true);
    let now = || shared.env.now().mono;
    for link in &target.links {
        let info = link.ask(now(), 0, &[b"INFO", b"keyspace"]).await.ok_or(ENDED)?;
        let text = String::from_utf8_lossy(&info).into_owned();
        let dbs = text.lines().filter_map(|line| line.strip_prefix("db")?.split(':').next()?.parse().ok());
        // A router says what its own node has.
        for db in dbs.filter(|db| *db != 0).chain([0]) {
            let mut cursor = b"0".to_vec();
            loop {
                let page = link.ask(now(), db, &[b"SCAN", &cursor, b"COUNT", b"1000"]).await.ok_or(ENDED)?;
                let Ok(Some((Value::Array(page), _))) = decode(&page) else {
                    return Err(format!("SCAN: {}", String::from_utf8_lossy(&page).trim_end()));
                };
                let [Value::Bulk(next), Value::Array(keys)] = &page[..] else {
                    return Err("SCAN is odd".into());
                };
                let keys = keys.iter().filter_map(Value::as_bytes);
                for key in keys.filter(|key| is_cleaned[Slot::of_key(key).index()]) {
                    link.ask_nothing(now(), db, &[b"DEL", key]);
                }
                link.room().await;
                cursor.clone_from(next);
                if cursor == b"0" {
                    break;
                }
            }
        }
    }
    Ok(())
}
