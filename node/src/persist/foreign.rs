//! Snapshots of other servers, which may hold what Shoal cannot apply.
//!
//! Invariant: such a snapshot is refused with the name of what is in the way, unless `rdb-skip-unknown` allows to leave that out.

use super::load::{LoadError, load_options};
use crate::env::Env;
use crate::shared::Shared;
use storage::rdb::{Decoder, Event, LoadOptions, ModuleData, RdbError};

/// Indexes and dictionaries in the form of RediSearch.
#[derive(Default)]
pub(super) struct Indexes {
    pub definitions: Vec<Vec<u8>>,
    /// Why others are not among them.
    pub left_out: Vec<String>,
}

impl Indexes {
    /// `offset`: how far the file is read.
    pub fn read<E: Env>(shared: &Shared<E>, data: &ModuleData, offset: u64) -> Result<Indexes, LoadError> {
        let (mut indexes, settings) = (Indexes::default(), shared.settings());
        match search::files::definitions_of(data) {
            Ok(all) if settings.is_cluster && !all.is_empty() => indexes.left_out.push(
                "search indexes or dictionaries, which a node of a cluster takes only by shoal-cli cluster restore".into(),
            ),
            Ok(all) => all.into_iter().for_each(|definition| indexes.add(definition)),
            Err(error) => indexes.left_out.push(format!("search indexes that cannot be read: {error}")),
        }
        match indexes.left_out.first() {
            Some(what) if !settings.is_unknown_skipped => {
                let what = format!("it has {what}. To load the rest, set 'rdb-skip-unknown yes'");
                Err(RdbError::Unsupported { offset, what }.into())
            }
            _ => Ok(indexes),
        }
    }

    fn add(&mut self, definition: Vec<u8>) {
        let Err(error) = search::Catalogue::default().load(&definition, 0, 0) else {
            return self.definitions.push(definition);
        };
        let command = proto::resp::decode(&definition).ok().flatten();
        let name = command.as_ref().and_then(|(command, _)| command.as_list()?.get(1)?.as_bytes());
        let name = String::from_utf8_lossy(name.unwrap_or_default());
        self.left_out
            .push(format!("the search index '{}', which cannot be made: {error}", name.escape_debug()));
    }
}

/// Reads a snapshot as loading would, and keeps nothing of it. A replica does so before it drops its data.
pub(crate) struct TrialLoad<'a, E: Env> {
    shared: &'a Shared<E>,
    decoder: Decoder,
}

impl<'a, E: Env> TrialLoad<'a, E> {
    pub fn new(shared: &'a Shared<E>) -> Self {
        TrialLoad {
            shared,
            decoder: Decoder::new(LoadOptions { verify_checksum: true, ..load_options(shared) }),
        }
    }

    /// Takes the next bytes. `is_last`: no more will come.
    pub fn push(&mut self, bytes: &[u8], is_last: bool) -> Result<(), LoadError> {
        self.decoder.push(bytes);
        while let Some(event) = if is_last { self.decoder.next_at_end()? } else { self.decoder.next()? } {
            match event {
                Event::Key(record) if record.db >= self.shared.engine.keyspace.databases().into() => {
                    return Err(LoadError::Database(record.db));
                }
                Event::Search(data) => _ = Indexes::read(self.shared, &data, self.decoder.offset())?,
                Event::Function(text) => {
                    let loaded = engine::script::library::Libraries::default().load(&text, false);
                    loaded.map_err(|error| LoadError::Library(error.to_string()))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}
