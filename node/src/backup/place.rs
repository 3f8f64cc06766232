//! The objects of a place, for tasks. Calls of the store, compression and encryption run on threads that may block.

use crate::env::Env;
use crate::env::store::Access;
use backup::catalogue::Catalogue;
use backup::name::{self, Home, Kind, Name, Owner};
use backup::object::{self, Keys};
use backup::plan::Backup;
use backup::slots::SlotTable;
use backup::store::Store;
use backup::{Error, Result};
use futures_util::{Stream, StreamExt, stream};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Small objects that are read at a time. Choice: a day of a quiet shard's log takes a minute at 30 ms for each.
pub const READS_MAX: usize = 8;
/// The same for tables of slots, which are smaller still. A busy shard has 10,000 in a week.
const TABLE_READS_MAX: usize = 32;
/// Damage that so many listings show is real.
const SURVEYS_MAX: usize = 3;
/// A call that takes longer shows why its request is repeated.
pub(super) const TROUBLE_LOOK: Duration = Duration::from_secs(1);
/// Of what a store has answered.
const ERROR_CHARS_MAX: usize = 500;

#[derive(Clone)]
pub struct Place<E> {
    pub env: E,
    store: Arc<dyn Store>,
    keys: Arc<Keys>,
    /// A directory that is not there counts as empty, since the node will make it.
    may_be_missing: bool,
    /// `Some`: a read that the store refuses is repeated without end. It is told why, and says how long to wait.
    on_failure: Option<Arc<dyn Fn(&Error) -> Duration + Send + Sync>>,
}

impl<E: Env> Place<E> {
    pub async fn open(env: &E, access: &Access, may_be_missing: bool) -> Result<Place<E>> {
        let (own, access) = (env.clone(), access.clone());
        let (store, keys) = env.blocking(move || own.open_store(&access)).await.map_err(Error::Local)?;
        Ok(Place { env: env.clone(), store, keys: Arc::new(keys), may_be_missing, on_failure: None })
    }

    /// The same place for a restore that waits for the store, and then goes on where it was.
    pub(crate) fn waiting(self, on_failure: impl Fn(&Error) -> Duration + Send + Sync + 'static) -> Place<E> {
        Place { on_failure: Some(Arc::new(on_failure)), ..self }
    }

    /// Why a call that is under way repeats its request.
    pub(crate) fn trouble(&self) -> Option<Error> {
        Some(failed("A request to the store is repeated", &io::Error::other(self.store.trouble()?)))
    }

    pub fn clock_ahead_ms(&self) -> Option<i64> {
        self.store.clock_ahead_ms()
    }

    async fn call<T: Send + 'static>(&self, call: impl FnOnce(&dyn Store) -> T + Send + 'static) -> T {
        let store = self.store.clone();
        self.env.store_delay().await;
        let mut answer = std::pin::pin!(self.env.blocking(move || call(&*store)));
        let Some(on_failure) = &self.on_failure else { return answer.await };
        loop {
            if let Ok(answer) = tokio::time::timeout(TROUBLE_LOOK, &mut answer).await {
                return answer;
            }
            if let Some(trouble) = self.trouble() {
                on_failure(&trouble);
            }
        }
    }

    async fn list<T: Send + 'static>(&self, prefix: &str, parse: fn(&str) -> Option<T>) -> Result<Vec<T>> {
        let own = prefix.to_string();
        match self
            .call(move |store| Ok(store.list(&own)?.iter().filter_map(|name| parse(name)).collect()))
            .await
        {
            Err::<_, io::Error>(error) if error.kind() == io::ErrorKind::NotFound && self.may_be_missing => {
                Ok(Vec::new())
            }
            names => names.map_err(|error| failed("The objects cannot be listed", &error)),
        }
    }
    pub async fn names(&self, prefix: &str) -> Result<Vec<Name>> {
        self.list(prefix, Name::parse).await
    }
    /// In ascending order.
    pub async fn owners(&self) -> Result<Vec<Owner>> {
        let mut owners = self.list(name::OWNERS, Owner::parse).await?;
        owners.sort_unstable();
        Ok(owners)
    }

    /// Lists everything, and reads who has had which slots. Objects come and go during a listing, so one that shows damage is repeated.
    pub async fn survey(&self) -> Result<Backup> {
        for _ in 1..SURVEYS_MAX {
            match self.survey_once().await {
                Ok(backup) if backup.check_all().is_err() => {}
                result => return result,
            }
        }
        self.survey_once().await
    }

    async fn survey_once(&self) -> Result<Backup> {
        let shards = Catalogue::of_all(self.names(name::ROOT).await?);
        let reads = stream::iter(Backup::slot_objects(&shards))
            .map(|name| async move { (name, self.table(name).await) });
        let mut reads = std::pin::pin!(reads.buffered(TABLE_READS_MAX));
        let mut backup = Backup { shards, ..Backup::default() };
        while let Some((name, table)) = reads.next().await {
            match table {
                Ok(table) => _ = backup.tables.insert(name, table),
                Err(why @ Error::Damaged(_)) => _ = backup.damaged_tables.insert(name, why),
                Err(error) => return Err(error),
            }
        }
        Ok(backup)
    }

    async fn table(&self, name: Name) -> Result<SlotTable> {
        SlotTable::parse(&self.read(name).await?)
            .ok_or_else(|| Error::Damaged(format!("{name} is no table of slots")))
    }

    pub async fn has(&self, name: Name) -> Result<bool> {
        match self.call(move |store| store.find(&name.to_string())).await {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(failed("An object cannot be looked up", &error)),
        }
    }

    /// Fails if this node lacks the key of the shard's last writer. A new shard goes by the other shards.
    pub async fn check_encryption(&self, home: Home) -> Result<()> {
        let mut names = self.names(&format!("{home}term/")).await?;
        // The object of a term may be old enough for the store to have archived it.
        names.extend(self.names(&format!("{home}base/")).await?);
        if names.is_empty() {
            names = self.names(name::ROOT).await?;
            // A new owner may have a new key. Without any key it would write in the clear beside encrypted objects.
            names.retain(|name| name.home.number == home.number || self.keys.is_empty());
        }
        names.retain(|name| matches!(name.kind, Kind::Begin(_) | Kind::BaseEnd { .. }));
        match names.into_iter().max_by_key(|name| (name.home.number, name.stamp)) {
            Some(newest) => self.check_key(newest).await,
            None => Ok(()),
        }
    }

    /// Fails if an object cannot be fetched, or is encrypted with a key that this node lacks.
    pub(crate) async fn check_key(&self, name: Name) -> Result<()> {
        let bytes = self.call(move |store| store.get(&name.to_string())).await;
        let unknown = format!("Make {name} readable, or set another backup-to. The store says");
        if self.keys.has_key_of(&bytes.map_err(|error| failed(&unknown, &error))?) {
            return Ok(());
        }
        Err(Error::Local(match self.keys.is_empty() {
            true => "The backup is encrypted, and this node has no key. Set backup-key-file, or give it another backup-to".into(),
            false => "The backup is encrypted with a key that this node lacks. Add it to backup-key-file, or give the node another backup-to".into(),
        }))
    }

    /// The content of an object, checked. A heartbeat is not fetched: its name says all, and its writer may have deleted it since.
    pub async fn read(&self, name: Name) -> Result<Vec<u8>> {
        if name.is_heartbeat() {
            return Ok(object::log_head(&[]));
        }
        loop {
            match (self.read_named(name.to_string()).await, &self.on_failure) {
                (Err(error @ Error::Store(_)), Some(on_failure)) => {
                    tokio::time::sleep(on_failure(&error)).await
                }
                (result, _) => return result,
            }
        }
    }

    pub(crate) async fn read_named(&self, name: String) -> Result<Vec<u8>> {
        let keys = self.keys.clone();
        let read = move |store: &dyn Store| match store.get(&name) {
            Ok(bytes) => keys.open(&name, bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(Error::Damaged(format!("{name} is missing")))
            }
            Err(error) => Err(failed(&format!("{name} cannot be read"), &error)),
        };
        self.call(read).await
    }
    /// In their order, so many at a time.
    pub fn read_all<I: IntoIterator<Item = Name>>(
        &self,
        names: I,
        count: usize,
    ) -> impl Stream<Item = Result<(Name, Vec<u8>)>> + Unpin {
        Box::pin(
            stream::iter(names)
                .map(move |name| async move { Ok((name, self.read(name).await?)) })
                .buffered(count),
        )
    }

    /// The bytes that every attempt to write this object sends (B7).
    pub async fn seal(&self, name: String, content: Vec<u8>) -> Sealed {
        let (keys, salt) =
            (self.keys.clone(), u128::from(self.env.rand()) << 64 | u128::from(self.env.rand()));
        Sealed(
            self.env.blocking(move || Arc::new((keys.seal(&name, &content, salt.to_le_bytes()), name))).await,
        )
    }
    pub async fn put(&self, object: &Sealed) -> Result<()> {
        let own = object.0.clone();
        self.call(move |store| store.put(&own.1, &own.0))
            .await
            .map_err(|error| failed("An object cannot be written", &error))
    }
    pub(crate) async fn put_probe(&self) -> Result<()> {
        self.put(&Sealed(Arc::new((Vec::new(), name::PROBE.into())))).await
    }
    pub async fn delete(&self, name: String) -> Result<()> {
        self.call(move |store| store.delete(&name))
            .await
            .map_err(|error| failed("An object cannot be deleted", &error))
    }
}

/// Bytes and name.
pub struct Sealed(Arc<(Vec<u8>, String)>);

impl Sealed {
    pub fn bytes(&self) -> u64 {
        self.0.0.len() as u64
    }
}

fn failed(what: &str, error: &io::Error) -> Error {
    let text = error.to_string();
    let shown = text.chars().take(ERROR_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
    Error::Store(format!("{what}: {}", String::from_iter(shown)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Real;
    use backup::name::{SINGLE, Term};
    use std::sync::Mutex;

    /// Each listing gives the next of these. No object can be read.
    struct Listings(Mutex<Vec<Vec<Kind>>>);

    impl Store for Listings {
        fn list(&self, _: &str) -> io::Result<Vec<String>> {
            let name =
                |kind| Name { home: Home { number: 1, shard: SINGLE }, stamp: 10, term: Term(1), kind };
            Ok(proto::lock(&self.0).remove(0).into_iter().map(|kind| name(kind).to_string()).collect())
        }
        fn get(&self, _: &str) -> io::Result<Vec<u8>> {
            Err(io::ErrorKind::NotFound.into())
        }
        fn put(&self, _: &str, _: &[u8]) -> io::Result<()> {
            unreachable!()
        }
        fn delete(&self, _: &str) -> io::Result<()> {
            unreachable!()
        }
    }

    fn place_with(listings: Vec<Vec<Kind>>) -> Place<Real> {
        let (env, store) = (Real::new(Arc::new(storage::MemDisk::new())), Listings(listings.into()));
        Place { env, store: Arc::new(store), keys: Arc::default(), may_be_missing: false, on_failure: None }
    }

    async fn survey(listings: Vec<Vec<Kind>>) -> Result<Backup> {
        place_with(listings).survey().await
    }

    #[tokio::test]
    async fn a_writer_is_noticed_however_old_the_first_listing_is() {
        let logs = [0, 1, 2].map(|from| Kind::Log { from, to: from + 1, has_flush: false });
        for first in [&logs[..1], &[]] {
            let place = place_with(vec![first.to_vec(), first.to_vec(), logs.to_vec()]);
            // Its stamps are of 1970.
            let known = place.names(name::ROOT).await.unwrap();
            for has_grown in [false, true] {
                let is_written =
                    crate::backup::owner::is_written(&place, name::ROOT, &known, std::time::Duration::ZERO);
                assert_eq!(is_written.await.unwrap(), has_grown);
            }
        }
    }

    #[tokio::test]
    async fn earlier_objects_that_arrive_late_show_no_writer() {
        let logs = [0, 1, 2].map(|from| Kind::Log { from, to: from + 1, has_flush: false });
        let place = place_with(vec![logs[2..].to_vec(), logs.to_vec()]);
        let known = place.names(name::ROOT).await.unwrap();
        assert!(!crate::backup::owner::is_written(&place, name::ROOT, &known, Duration::ZERO).await.unwrap());
    }

    #[tokio::test]
    async fn objects_that_come_or_go_during_a_listing_are_no_damage() {
        let log = |from, to| Kind::Log { from, to, has_flush: false };
        let whole = vec![Kind::Begin(None), Kind::BaseEnd { offset: 0 }, log(0, 5)];
        let [with_hole, with_deleted] =
            [log(7, 9), Kind::Slots { offset: 0 }].map(|more| [&whole[..], &[more]].concat());
        let found = survey(vec![with_hole, with_deleted.clone(), whole]).await.unwrap();
        assert_eq!(Vec::from_iter(found.shards.values().map(|shard| shard.names().count())), [3]);
        let lasting = survey(vec![with_deleted; SURVEYS_MAX]).await.unwrap().check_all();
        assert!(lasting.is_err_and(|error| error.to_string().contains("is missing")));
    }
}
