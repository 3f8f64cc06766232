//! What the voters decide beside members and slots, and every node takes from the topology. All kinds share its
//! [`SETTINGS_MAX`] settings, with those that the cluster keeps for itself: guests, and nodes that are ill or drained.
//!
//! A new kind needs a file here and a variant of [`Kind`].
//! What does not fit the settings is decided by its digest, as in `sharing/`.

pub mod directives;
pub mod indexes;
pub mod regions;
pub(crate) mod sharing;
pub(crate) mod state;
mod voters;

pub use voters::ask_voters;
pub(crate) use voters::decide;

use crate::env::Env;
use crate::shared::Shared;
use gossip::Topology;
use gossip::topology::SETTINGS_MAX;

#[derive(Clone, Copy)]
enum Kind {
    Directive,
    /// An index, an alias or a dictionary.
    Search,
    Region,
}

impl Kind {
    const ALL: [Kind; 3] = [Kind::Directive, Kind::Search, Kind::Region];

    /// Of a setting, by its name.
    fn of(name: &str) -> Kind {
        match name {
            _ if Topology::is_definition(name) => Kind::Search,
            _ if name.starts_with(::regions::SETTING_PREFIX) => Kind::Region,
            _ => Kind::Directive,
        }
    }

    /// What a client is told when there is no room for another.
    fn too_many(self) -> String {
        match self {
            Kind::Directive | Kind::Region => format!(
                "ERR The cluster has no room for another setting: it has {SETTINGS_MAX}. Drop indexes, aliases or dictionaries"
            ),
            Kind::Search => "ERR The cluster has no room for another index, alias or dictionary".into(),
        }
    }
}

/// Puts in force what a new topology says.
pub fn take_up<E: Env>(shared: &Shared<E>, topology: &Topology) {
    for kind in Kind::ALL {
        match kind {
            Kind::Directive => directives::take_up(shared, topology),
            Kind::Search => indexes::take_up(shared, topology),
            Kind::Region => regions::take_up(shared, topology),
        }
    }
}

/// Puts in force what [`take_up`] has had to leave, as soon as the global lock is to be had.
pub(crate) async fn take_up_pending<E: Env>(shared: std::sync::Arc<Shared<E>>) {
    type TakeUp<E> = for<'s> fn(&'s Shared<E>, &Topology, Option<storage::GateClosed<'s>>);
    let follow = async |pending: &state::Pending, take_up: TakeUp<E>| loop {
        let closed = shared.close_gate_in_turn(pending.next().await).await;
        if let Some(topology) = shared.topology.load_full() {
            take_up(&shared, &topology, Some(closed));
        }
        pending.end();
    };
    futures_util::future::join3(
        follow(&shared.state.pending_indexes, indexes::take_up_with),
        follow(&shared.state.pending_regions, regions::take_up_with),
        follow(&shared.state.pending_libraries, |shared, _, closed| {
            sharing::install::write_libraries(shared, closed)
        }),
    )
    .await;
}
