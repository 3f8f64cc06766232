//! Keeps this primary's links to one other region: one to each of its primaries that has some of the same slots.

use super::directory::{each_slot, own_slots};
use super::link::{self, Route};
use super::older::mend;
use super::state::{Directory, LinkState};
use super::{Task, compare, hello};
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::SlotSet;
use proto::SlotRange;
use regions::Region;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Between two looks at the links.
const LOOK: Duration = Duration::from_millis(20);
/// Before the next attempt, at first and at most.
const RETRY_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(1);

struct Links<E: Env> {
    shared: Arc<Shared<E>>,
    to: Region,
    /// By address.
    running: BTreeMap<String, (Route, Task<String>)>,
}

/// Runs until it is dropped.
pub async fn keep<E: Env>(shared: Arc<Shared<E>>, to: Region) {
    let (mut retry, mut answering) = (RETRY_MIN, Vec::new());
    let mut links = Links { shared: shared.clone(), to, running: BTreeMap::new() };
    let _comparison = Task::spawn(compare::run(shared.clone(), to));
    let addresses =
        || shared.regions.data.registry().and_then(|own| Some(own.regions.get(&to)?.addresses.clone()));
    let mut known = addresses();
    loop {
        let own = own_slots(&shared);
        if std::mem::replace(&mut known, addresses()) != known {
            // Another process may speak for that region now, while the former still answers.
            answering.splice(0..0, known.iter().flatten().take(1).cloned());
        }
        let is_covered = match hello::discover(&shared, to, &answering).await {
            Ok(directory) => {
                answering = directory.iter().map(|(address, _)| address.clone()).collect();
                links.start(&own, directory)
            }
            Err(why) => {
                links.note_failure(why);
                false
            }
        };
        let began = shared.env.now().mono;
        while !links.take_ended().await && is_covered && own_slots(&shared) == own && addresses() == known {
            tokio::time::sleep(LOOK).await;
        }
        // Those that work are asked first: one that does not answer takes long to say so.
        answering.sort_by_key(|address| !links.running.contains_key(address));
        retry =
            if shared.env.now().mono.since(began) > RETRY_MAX { RETRY_MIN } else { RETRY_MAX.min(2 * retry) };
        links.pause(retry).await;
    }
}

impl<E: Env> Links<E> {
    /// Starts the links that are missing, and ends those that have other slots now. False: some slots have no primary there.
    fn start(&mut self, own: &[SlotRange], directory: Directory) -> bool {
        let mut left: SlotSet = each_slot(own).collect();
        let mut before = std::mem::take(&mut self.running);
        let mut states = BTreeMap::new();
        self.shared.regions.with_peer(self.to, |peer| peer.directory.clone_from(&directory));
        for (address, ranges) in directory {
            let slots: SlotSet = each_slot(&ranges).filter(|slot| left.contains(*slot)).collect();
            if slots.is_empty() || self.running.contains_key(&address) {
                continue;
            }
            slots.iter().for_each(|slot| left.remove(slot));
            let route = Route {
                to: self.to,
                address: address.clone(),
                slots,
                own: own.to_vec(),
                survey: mend::survey_number(&self.shared),
            };
            let kept = before.remove(&address).filter(|(known, _)| *known == route);
            let state = self.shared.regions.with_peer(self.to, |peer| peer.links.get(&address).copied());
            states.insert(address.clone(), state.filter(|_| kept.is_some()).unwrap_or_default());
            if kept.is_none() {
                proto::lock(&self.shared.regions.survey).told.remove(&(self.to, address.clone()));
            }
            let link =
                kept.unwrap_or_else(|| (route.clone(), Task::spawn(link::run(self.shared.clone(), route))));
            self.running.insert(address, link);
        }
        self.shared
            .regions
            .with_peer(self.to, |peer| (peer.links, peer.is_covered) = (states, left.is_empty()));
        if !left.is_empty() {
            self.note_failure(format!("{} slots have no primary there", left.len()));
        }
        left.is_empty()
    }

    /// A region that calls after a silence has just come back, and holds its writes until this link is up.
    async fn pause(&self, time: Duration) {
        let heard = || self.shared.regions.with_peer(self.to, |peer| peer.last_heard);
        let (began, before) = (self.shared.env.now().mono, heard());
        let is_silent = before.is_none_or(|at| began.since(at) > RETRY_MAX);
        while self.shared.env.now().mono.since(began) < time && !(is_silent && heard() != before) {
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Whether a link has ended.
    async fn take_ended(&mut self) -> bool {
        let ended: Vec<_> = self.running.extract_if(.., |_, (_, task)| task.0.is_finished()).collect();
        let has_ended = !ended.is_empty();
        for (address, (_, mut task)) in ended {
            proto::lock(&self.shared.regions.survey).told.remove(&(self.to, address.clone()));
            self.shared.regions.with_peer(self.to, |peer| peer.links.insert(address, LinkState::default()));
            self.note_failure((&mut task.0).await.unwrap_or_else(|error| error.to_string()));
        }
        has_ended
    }

    fn note_failure(&self, why: String) {
        let regions = &self.shared.regions;
        let is_new =
            regions.with_peer(self.to, |peer| std::mem::replace(&mut peer.error, why.clone()) != why);
        if let Some(registry) = regions.data.registry().filter(|_| is_new && !why.ends_with(hello::JOINING)) {
            tracing::warn!("Link to region {}: {}", registry.name(self.to), why.escape_debug());
        }
    }
}

impl<E: Env> Drop for Links<E> {
    fn drop(&mut self) {
        self.shared
            .regions
            .with_peer(self.to, |peer| (peer.links, peer.is_covered) = (BTreeMap::new(), false));
    }
}
