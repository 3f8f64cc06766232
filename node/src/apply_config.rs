//! What follows from a changed configuration: limits, the backlog, the password of the default user, the process title.

use crate::client::reserve::Reserve;
use crate::config::{Config, NodeSettings};
use crate::env::Env;
use crate::memory::process::limit_bytes;
use crate::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl<E: Env> Shared<E> {
    /// Makes the typed settings follow the table.
    pub fn publish_config(&self, config: &Config) {
        let mut settings = NodeSettings::from(config);
        settings.engine.thresholds.hash_seed = self.settings().engine.thresholds.hash_seed;
        self.engine.rdb_version.store(settings.rdb_version as u16, Ordering::Relaxed);
        self.publish_limits(config, &settings);
        self.evict_clients();
        crate::regions::takeover::note_change(self, &settings);
        self.settings.store(Arc::new(settings));
        self.renew_observe();
    }

    /// Gives the directives that are not read from the settings to what they limit.
    pub(crate) fn publish_limits(&self, config: &Config, settings: &NodeSettings) {
        self.clients.bytes_max.store(settings.clients_bytes_max, Ordering::Relaxed);
        let is_per_shard = config.get("router-consistency") == "per-shard";
        self.state.is_routed_per_shard.store(is_per_shard, Ordering::Relaxed);
        self.engine.search.set_defaults(crate::config::search::defaults(config));
        let style = ::search::reply_style::ReplyStyle::named(config.get("search-replies"));
        self.engine.search.set_reply_style(style.expect("checked when it was set"));
        self.engine.keyspace.query_share().set_max(crate::memory::queries::bytes_max(config));
        let reserved = config.get("maxclients-reserved").parse().expect("checked when it was set");
        *self.clients.reserve() =
            Reserve::new(config.get("priority-subnets"), reserved).expect("checked when it was set");
        let spared = config.get("maxmemory-except").split_whitespace().map(crate::config::bytes::to_bytes);
        self.engine.keyspace.spare_from_eviction(spared.collect());
        let buffer_bytes = config.get("change-buffer").parse().expect("checked when it was set");
        self.changes.feeds.define(crate::config::changes::definitions(config), buffer_bytes);
    }

    /// Puts a changed configuration in force.
    pub fn replace_config(&self, mut next: Config) {
        next.set_memory_limit(limit_bytes(&self.env));
        let mut config = self.config();
        if config.get("loglevel") != next.get("loglevel") {
            crate::observe::log_format::set_level(next.get("loglevel"));
        }
        crate::observe::log_format::set_style(&next);
        let said: Vec<String> = config.without_effect().collect();
        next.without_effect().filter(|text| !said.contains(text)).for_each(|text| tracing::info!("{text}"));
        let is_room_less = config.get("maxmemory") != next.get("maxmemory");
        let password = next.get("requirepass").to_string();
        let is_password_new = config.get("requirepass") != password;
        *config = next;
        self.publish_config(&config);
        drop(config);
        if is_password_new {
            let password = crate::config::bytes::to_bytes(&password);
            self.users.set_default_password(&crate::acl::change::rules(self), &password);
        }
        if is_room_less {
            // Soon, and not with the next cron run: the client that lowered the limit looks at what went.
            self.inboxes[0].post_cron();
        }
        self.persist.request(crate::persist::state::PersistRequest::ConfigChanged);
        self.apply_config();
    }

    /// Keeps `maxmemory` at its share when the container is resized.
    pub(crate) fn follow_memory_limit(&self) {
        if self.settings().engine.maxmemory == 0 {
            return;
        }
        let limit = limit_bytes(&self.env);
        self.room.limit.store(limit, Ordering::Relaxed);
        let mut config = self.config();
        if config.has_memory_share() && config.set_memory_limit(limit) {
            tracing::info!(
                "The memory limit is {limit} bytes now, so maxmemory is {}",
                config.get("maxmemory")
            );
            self.publish_config(&config);
            drop(config);
            self.apply_config();
        }
    }

    /// Gives the process its title, where it is this node's.
    pub fn renew_title(&self) {
        let config = self.config();
        self.env.set_title(&|program| crate::config::title::of(&config, program));
    }

    /// Carries out what follows from the settings in force.
    pub fn apply_config(&self) {
        let settings = self.settings();
        self.renew_title();
        if settings.engine.maxmemory > 0 {
            self.room.limit.store(limit_bytes(&self.env), Ordering::Relaxed);
        }
        crate::memory::usage::renew(self);
        crate::shared::invalidate::trim(self);
        crate::replica::recount(self);
        self.feed.set_backlog_bytes(settings.backlog_bytes);
        // From the reply to CONFIG SET on, not from when the log's task comes to it.
        self.renew_log_gate();
        self.persist.tail.has_times.store(settings.has_aof_times, Ordering::Relaxed);
        self.mirror.queue.set_bytes_max(settings.mirror.queue_bytes);
        self.mirror.changed.send_modify(|_| {});
        let has_backup = !self.config().get("backup-to").is_empty();
        crate::backup::switch(self, has_backup);
        if !settings.appendonly {
            self.persist.status().is_log_complete = false;
        }
    }
}
