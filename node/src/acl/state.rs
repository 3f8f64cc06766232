//! The users that all threads see.

use engine::Session;
use engine::acl::{DEFAULT, Rules, User};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// See the module's head.
pub struct Users {
    pub(super) table: Mutex<Table>,
    pub(super) epoch: AtomicU64,
    /// Held while the ACL file is written, so that the later of two saves stays.
    pub(super) file: Mutex<()>,
    pub log: super::log::AclLog,
}

pub(super) struct Table {
    pub(super) by_name: BTreeMap<Vec<u8>, Arc<User>>,
    last_id: u64,
}

impl Table {
    /// Puts a user in the place of one of the same name, as whom it counts.
    pub(super) fn put(&mut self, mut user: User) {
        user.id = match self.by_name.get(&user.name) {
            Some(old) => old.id,
            None => {
                self.last_id += 1;
                self.last_id
            }
        };
        self.by_name.insert(user.name.clone(), Arc::new(user));
    }
    pub(super) fn default_user(&self) -> &Arc<User> {
        self.by_name.get(DEFAULT).expect("the default user is never removed")
    }
}

/// What became of a connection's user.
pub enum Renewed {
    /// It is there, perhaps with other rights.
    Same,
    /// It was removed: the connection must end.
    Gone,
}

impl Users {
    /// With the default user alone, who may do everything.
    pub fn new(table: &engine::Table) -> Users {
        let mut users = Table { by_name: BTreeMap::new(), last_id: 0 };
        users.put(Rules { table, has_all_channels: true }.default_user());
        Users {
            table: Mutex::new(users),
            epoch: AtomicU64::new(1),
            log: Default::default(),
            file: Mutex::default(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Counts changes of users.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }
    pub(super) fn changed(&self) {
        self.epoch.fetch_add(1, Ordering::AcqRel);
    }

    pub fn get(&self, name: &[u8]) -> Option<Arc<User>> {
        self.lock().by_name.get(name).cloned()
    }
    pub fn default_user(&self) -> Arc<User> {
        self.lock().default_user().clone()
    }
    /// In order of name.
    pub fn all(&self) -> Vec<Arc<User>> {
        self.lock().by_name.values().cloned().collect()
    }

    /// Whether all users and their rules are described in some ten microseconds.
    pub(crate) fn are_few(&self) -> bool {
        const BYTES_MAX: usize = 16 * 1024;
        /// A word takes as long as so many more bytes.
        const WORD_BYTES: usize = 64;
        let table = self.lock();
        let mut lens = table.by_name.values().flat_map(|user| user.word_lens());
        lens.try_fold(BYTES_MAX, |left, len| left.checked_sub(len + WORD_BYTES)).is_some()
    }

    /// The user, if the password is right and it may log in.
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<User>> {
        self.get(name).filter(|user| user.is_enabled && user.is_password(password))
    }

    /// Makes a new session that of the default user.
    pub fn begin(&self, session: &mut Session) {
        session.users_epoch = self.epoch();
        let user = self.default_user();
        let is_open = user.is_open();
        session.set_user(Some(user), is_open);
    }

    /// Gives a session its user as it is now.
    pub fn renew(&self, session: &mut Session) -> Renewed {
        // Before the table: a change after this is seen next time.
        session.users_epoch = self.epoch();
        let Some(user) = session.user() else { return Renewed::Same };
        let table = self.lock();
        match table.by_name.get(&user.name) {
            Some(now) if now.id == user.id => {
                let is_authenticated =
                    session.is_authenticated() || now.name == DEFAULT && table.default_user().is_open();
                let now = user.limits().map_or(now.clone(), |limits| now.within(limits.clone()));
                session.set_user(Some(now), is_authenticated);
                Renewed::Same
            }
            _ => {
                session.set_user(Some(table.default_user().clone()), false);
                Renewed::Gone
            }
        }
    }

    /// `requirepass`: the password of the default user; empty: it needs none.
    pub fn set_default_password(&self, rules: &Rules, password: &[u8]) {
        let mut table = self.lock();
        let mut user = User::clone(table.default_user());
        password_rules(password).iter().for_each(|w| rules.apply(&mut user, w).expect("a known rule"));
        table.put(user);
        drop(table);
        self.changed();
    }
}

/// The rules that make this a user's only password; empty: it needs none.
pub(crate) fn password_rules(password: &[u8]) -> [Vec<u8>; 2] {
    [b"resetpass".to_vec(), if password.is_empty() { b"nopass".to_vec() } else { [b">", password].concat() }]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_takes_up_changes_and_notices_that_its_user_is_gone() {
        let table = crate::commands::table();
        let rules = Rules { table: &table, has_all_channels: false };
        let users = Users::new(&table);
        let mut session = Session::new(1);
        users.begin(&mut session);
        assert!(session.is_free());
        users.set_default_password(&rules, b"secret");
        assert_ne!(session.users_epoch, users.epoch());
        assert!(matches!(users.renew(&mut session), Renewed::Same));
        assert!(session.is_authenticated(), "who is in stays in");
        assert!(users.authenticate(DEFAULT, b"wrong").is_none());
        assert!(users.authenticate(DEFAULT, b"secret").is_some());

        let mut user = rules.new_user(b"u");
        rules.apply_all(&mut user, &[b"on", b"nopass", b"+get"]).unwrap();
        users.lock().put(user.clone());
        let logged_in = users.authenticate(b"u", b"").unwrap();
        session.set_user(Some(logged_in), true);
        assert!(!session.is_free());
        users.lock().by_name.remove(b"u".as_slice());
        users.lock().put(user);
        assert!(matches!(users.renew(&mut session), Renewed::Gone), "another user of the same name");
        assert!(!session.is_authenticated());
    }

    #[test]
    fn users_are_few_until_they_are_many_or_long() {
        let table = crate::commands::renamed(&[]).unwrap();
        let are_few = |count: usize, name_bytes: usize| {
            let users = Users::new(&table);
            for i in 0..count {
                let mut user = User::clone(&users.default_user());
                user.name = format!("{i:name_bytes$}").into_bytes();
                users.lock().put(user);
            }
            users.are_few()
        };
        assert_eq!([are_few(20, 10), are_few(200, 10), are_few(1, 20_000)], [true, false, false]);
    }
}
