//! Hands published messages and keyspace events to this node's subscribers, to other nodes and to other regions.

use super::{Shared, throttle};
use crate::client::inbox::ClientMessage;
use crate::client::pubsub::{PubSub, Publisher, Space, TooSlow};
use crate::client::registry::{Client, Door};
use crate::cluster::messages::state::Outbox;
use crate::env::Env;
use engine::execute::exec_context::{Published, PublishedBy};
use engine::text::glob;
use proto::resp::encode_command;
use proto::{NodeId, lock};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Of the messages that wait for one region. Choice: the hard output limit of a subscriber.
const REGION_BYTES_MAX: usize = 32 << 20;

impl<E: Env> Shared<E> {
    /// Sends the messages of one write, with no other between them.
    pub(crate) fn publish_together(self: &Arc<Self>, messages: &[Published], is_cluster: bool) {
        let mut publisher = self.pubsub.publisher();
        for Published { by, channel, text, .. } in messages {
            // Routers that listen here get published messages by themselves.
            let is_meant = |client: &Client| *by == PublishedBy::KeyspaceEvent || !client.is_listener();
            self.publish_anyway(&mut publisher, &is_meant, space_of(*by), channel, text);
        }
        drop(publisher);
        for message in messages.iter().filter(|message| message.by != PublishedBy::KeyspaceEvent) {
            self.throttle_for_messages(self.forward(message.by, &message.channel, &message.text, is_cluster));
        }
    }

    /// Queues a client's message for other regions and nodes. Returns the bytes that wait for nodes.
    pub(crate) fn forward(&self, by: PublishedBy, channel: &[u8], text: &[u8], is_cluster: bool) -> usize {
        // What is published at a single server's replica does not even reach its primary.
        if by == PublishedBy::Publish && (is_cluster || !self.state.is_replica.load(Ordering::Relaxed)) {
            offer_to_regions(self, channel, text);
        }
        if is_cluster { self.control.outbox.add(space_of(by), channel, text) } else { 0 }
    }

    /// As [`Shared::forward`] for PUBLISH at a router. The result is how many subscribers of other nodes have got the message.
    pub(crate) fn forward_counted(
        &self,
        channel: &[u8],
        text: &[u8],
    ) -> impl Future<Output = usize> + use<E> {
        offer_to_regions(self, channel, text);
        self.control.outbox.add_counted(channel, text)
    }

    /// A script or transaction cannot wait for room at other nodes, so later writes do.
    pub(crate) fn throttle_for_messages(self: &Arc<Self>, backlog: usize) {
        if Outbox::is_overfull(backlog) {
            self.state.set_throttle(throttle::MESSAGES, true);
            let node = self.clone();
            self.control.outbox.when_room(move || node.state.set_throttle(throttle::MESSAGES, false));
        }
    }

    /// Sends a message to all subscribers of this node.
    pub fn publish(&self, space: Space, channel: &[u8], message: &[u8]) -> usize {
        self.publish_to(|_| true, space, channel, message)
    }
    /// As [`Shared::publish`], to those of some ports alone.
    pub fn publish_to(
        &self,
        is_meant: impl Fn(Door) -> bool,
        space: Space,
        channel: &[u8],
        message: &[u8],
    ) -> usize {
        self.publish_anyway(
            &mut self.pubsub.publisher(),
            &|client| is_meant(client.door),
            space,
            channel,
            message,
        )
    }
    /// As [`Shared::publish`], for what a client of another node has published. The routers of all nodes get that by themselves.
    pub fn pass_on(&self, space: Space, channel: &[u8], message: &[u8]) -> usize {
        self.publish_anyway(
            &mut self.pubsub.publisher(),
            &|client| !client.is_listener(),
            space,
            channel,
            message,
        )
    }
    /// Sends a keyspace event that this node's router has heard at another node.
    pub(crate) fn pass_on_event(&self, channel: &[u8], message: &[u8]) {
        self.publish_anyway(
            &mut self.pubsub.publisher(),
            &Client::hears_all_nodes,
            Space::Channel,
            channel,
            message,
        );
    }
    /// Sends the keyspace event of a write that has run at another node before. Clients of routers have heard it from there.
    pub(crate) fn repeat_event(&self, channel: &[u8], message: &[u8]) {
        let is_cluster = self.settings().is_cluster;
        let is_meant = |client: &Client| !is_cluster || !client.door.is_routed() && !client.is_listener();
        self.publish_anyway(&mut self.pubsub.publisher(), &is_meant, Space::Channel, channel, message);
    }
    /// As [`Shared::publish`], for a client that can be refused. `Err`: nobody has got the message.
    pub fn try_publish(&self, space: Space, channel: &[u8], message: &[u8]) -> Result<usize, engine::Error> {
        self.deliver(&mut self.pubsub.publisher(), &|client| !client.is_listener(), space, channel, message)
            .map_err(|slow| slow.error)
    }
    /// As [`Shared::publish`], to those who came by this port.
    pub fn publish_at(&self, door: Door, space: Space, channel: &[u8], message: &[u8]) -> usize {
        self.publish_anyway(&mut self.pubsub_at(door).publisher(), &|_| true, space, channel, message)
    }
    /// A subscriber whose pattern takes too long is disconnected, and so knows that it may have missed a message.
    fn publish_anyway(
        &self,
        publisher: &mut Publisher,
        is_meant: &dyn Fn(&Client) -> bool,
        space: Space,
        channel: &[u8],
        message: &[u8],
    ) -> usize {
        loop {
            let slow = match self.deliver(publisher, is_meant, space, channel, message) {
                Ok(count) => return count,
                Err(slow) => slow,
            };
            for client in slow.undecided.iter().filter(|client| client.kill()) {
                let (id, bytes) = (client.id, channel.len());
                tracing::warn!(
                    "Client id={id} is disconnected: its pattern takes too long for a channel of {bytes} bytes"
                );
                self.tell(client, ClientMessage::Kill { is_soft: false });
            }
        }
    }
    fn deliver(
        &self,
        publisher: &mut Publisher,
        is_meant: &dyn Fn(&Client) -> bool,
        space: Space,
        channel: &[u8],
        message: &[u8],
    ) -> Result<usize, TooSlow> {
        let budget = engine::keys::Budget::in_place();
        let mut count = 0;
        publisher.publish(space, channel, message, &self.messages, &budget, &mut |group, message| {
            let clients = group.iter().map(|receiver| &*receiver.client);
            count += self.push_to_all(clients.filter(|client| is_meant(client)), message);
        })?;
        Ok(count)
    }

    /// Disconnects the subscribers that may have missed a message of another node, so that they know it (M3).
    pub(crate) fn disconnect_subscribers(
        &self,
        node: NodeId,
        is_meant: impl Fn(&Client, Space, &[u8]) -> bool,
    ) {
        let mut clients = Vec::new();
        for space in [Space::Channel, Space::Pattern, Space::Sharded] {
            self.pubsub.for_each(space, |name, receivers| {
                let all = receivers.values().map(|receiver| &receiver.client);
                let meant = all.filter(|client| !client.is_listener() && is_meant(client, space, name));
                clients.extend(meant.filter(|client| client.kill()).cloned());
            });
        }
        if !clients.is_empty() {
            tracing::warn!(%node, count = clients.len(), "Subscribers are disconnected: they may have missed messages of a node");
        }
        self.control.outbox.disconnected.fetch_add(clients.len() as u64, Ordering::Relaxed);
        clients.iter().for_each(|client| self.tell(client, ClientMessage::Kill { is_soft: false }));
    }

    /// The subscriptions of those who came by this port.
    pub fn pubsub_at(&self, door: Door) -> &PubSub {
        if door == Door::Sentinel { &self.sentinel.pubsub } else { &self.pubsub }
    }
}

fn space_of(by: PublishedBy) -> Space {
    if by == PublishedBy::Spublish { Space::Sharded } else { Space::Channel }
}

/// For a message that a client of this region has published.
fn offer_to_regions<E: Env>(shared: &Shared<E>, channel: &[u8], message: &[u8]) {
    let regions = Some(&shared.regions.data).filter(|regions| regions.is_on());
    let Some(registry) = regions.and_then(|regions| regions.registry()).filter(|own| own.exchanges()) else {
        return;
    };
    let patterns = shared.config().get("region-channels").to_string();
    if !patterns.split_whitespace().any(|pattern| glob::matches(pattern.as_bytes(), channel, false)) {
        return;
    }
    let (messages, mut command) = (&shared.regions.messages, Vec::new());
    encode_command(&[b"PUBLISH", channel, message], &mut command);
    let (command, mut queues) = (Arc::<[u8]>::from(command), lock(&messages.queues));
    for region in registry.members().others.iter() {
        let queue = queues.entry(region).or_default();
        if queue.bytes >= REGION_BYTES_MAX || registry.paused.contains(region) {
            messages.dropped.fetch_add(1, Ordering::Relaxed);
        } else {
            queue.bytes += command.len();
            queue.commands.push_back((shared.env.now().mono, command.clone()));
        }
    }
    messages.added.notify_waiters();
}
