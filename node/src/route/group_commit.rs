//! Writes that span shards gather while one transaction of their worker is under way, and then run as the next. So they share its
//! round trips, its links and its decision. Reads that need holds form groups of their own.
//!
//! Invariant: a group runs whole or not at all. In the second case each of its members runs separately, and gets its own error.

use super::answer::To;
use super::holding::Holding;
use super::link::{End, Link};
use super::shares::Shares;
use super::spanning::Spanning;
use super::transaction::{Across, Stop};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::Worker;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Of the commands of a group. Choice: an owner runs its share in about a millisecond.
pub(crate) const BYTES_MAX: usize = 128 << 10;
/// A group waits so long for its holds, and the next group for it. Choice: far above a round trip, and short for the clients of other shards
/// when one is silent.
const PATIENCE: Duration = Duration::from_millis(100);

/// The commands that wait for the next group: at most one entry for each client.
pub(super) struct Groups<E: Env> {
    waiting: RefCell<Vec<Spanning<E>>>,
    is_running: Cell<bool>,
}

impl<E: Env> Default for Groups<E> {
    fn default() -> Self {
        Groups { waiting: RefCell::default(), is_running: Cell::new(false) }
    }
}

impl<E: Env> Worker<E> {
    pub(super) fn commit_in_group(self: &Rc<Self>, spanning: Spanning<E>) {
        if spanning.count == 1 && (spanning.answer.is_own || spanning.raw.len() > BYTES_MAX) {
            return self.run_separately(spanning);
        }
        self.router.groups.waiting.borrow_mut().push(spanning);
        if !self.router.groups.is_running.replace(true) {
            spawn_local(self.clone().run_groups_in_turn());
        }
    }

    async fn run_groups_in_turn(self: Rc<Self>) {
        while let Some(group) = self.next_group() {
            _ = timeout(PATIENCE, spawn_local(self.clone().commit_group(group))).await;
        }
        self.router.groups.is_running.set(false);
    }

    /// The first that waits, and those with its user, database and protocol.
    fn next_group(&self) -> Option<Vec<Spanning<E>>> {
        let mut waiting = self.router.groups.waiting.borrow_mut();
        let (first, mut bytes) = (waiting.first()?.answer.connection.clone(), 0);
        let (first, is_read) = (first.session.borrow(), waiting[0].answer.is_read);
        let is_member = |spanning: &mut Spanning<E>| {
            let session = spanning.answer.connection.session.borrow();
            let is_alike = spanning.answer.is_read == is_read
                && (session.db, session.is_resp3) == (first.db, first.is_resp3)
                && session.user().map(Arc::as_ptr) == first.user().map(Arc::as_ptr);
            bytes += if is_alike { spanning.raw.len() } else { 0 };
            is_alike && bytes <= BYTES_MAX
        };
        Some(waiting.extract_if(.., is_member).collect())
    }

    async fn commit_group(self: Rc<Self>, group: Vec<Spanning<E>>) {
        let mut across = Across::new(Vec::new(), false, Vec::new(), group[0].answer.like(To::Watched));
        across.is_of_group = true;
        let mut links = Vec::new();
        let outcome = self.attempt_group(&across, &group, &mut links).await;
        self.end_attempt(&across, &links, outcome.is_ok());
        match outcome {
            Ok(all) => {
                for (spanning, replies) in group.into_iter().zip(all) {
                    self.answer_spanning(spanning, replies);
                }
            }
            Err(Stop::Lost) if !across.answer.is_read => {
                for spanning in group {
                    self.disconnect(&spanning.answer.connection);
                }
            }
            Err(_) => {
                for spanning in group {
                    self.run_separately(spanning);
                }
            }
        }
    }

    /// Returns the replies for each member.
    async fn attempt_group(
        self: &Rc<Self>,
        across: &Across<E>,
        group: &[Spanning<E>],
        links: &mut Vec<Rc<Link<E>>>,
    ) -> Result<Vec<Vec<u8>>, Stop> {
        let again = || Stop::Again(Vec::new());
        let view = self
            .shared
            .view
            .load_full()
            .filter(|_| !across.answer.connection.is_closed())
            .ok_or_else(again)?;
        let (mut shares, mut members) = (Shares::default(), Vec::new());
        for spanning in group {
            members.push(shares.add_pipeline(&self.shared.engine, &view, &spanning.raw).ok_or_else(again)?);
        }
        links.extend(shares.nodes().map(|node| across.link_to(self, node)));
        let holding = Holding::new(self, across, links);
        let Ok(held) = timeout(PATIENCE, self.hold_shares(&holding, &shares, true)).await else {
            for link in links.iter().filter(|link| !link.is_idle()) {
                link.close(End::Unrun);
            }
            return Err(again());
        };
        held?;
        let of_shards = holding.commit(&view, &[], &shares.may_write()).await?;
        for (spanning, commands) in group.iter().zip(&members) {
            for node in shares.writers(commands.clone()) {
                spanning.answer.connection.routed().writes_at(&view, node);
            }
        }
        let replies = shares.replies_to_exec(&of_shards).ok_or(Stop::Lost)?;
        let is_resp3 = across.answer.connection.is_resp3();
        Ok(members.into_iter().map(|commands| replies.to(commands, 0, is_resp3)).collect())
    }
}
