//! The users of a node: who there is, and what they are told to be by configuration, file and ACL SETUSER.
//!
//! A change puts a new [`User`] in the place of the old one and counts the epoch up; workers look at the epoch once per
//! batch, and connections that took their user from an earlier one take it again. Who loses its user, or a channel that
//! it listens to, is disconnected.
//!
//! Invariant: when ACL SETUSER has answered, no command that is sent thereafter runs with older rights.

use crate::acl::state::Renewed;
use crate::client::inbox::{ClientMessage, WorkerMessage};
use crate::client::pubsub::Space;
use crate::client::registry::{Client, Door};
use crate::config::bytes::{to_bytes, to_path};
use crate::env::Env;
use crate::shared::Shared;
use engine::Session;
use engine::acl::{DEFAULT, Rules, User, has_spaces};
use engine::keys::waiters::Waiter;
use proto::file_text::plain;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Rules as they are read with the settings in force.
pub fn rules<'a, E: Env>(shared: &'a Shared<E>) -> Rules<'a> {
    Rules { table: &shared.engine.table, has_all_channels: shared.settings().has_all_channels_by_default }
}

/// Gives the session of a command that is in progress its user as it is now. Whose user is gone may do nothing any more.
#[cold]
pub fn renew_running<E: Env>(shared: &Shared<E>, session: &mut Session) {
    let name = session.user().map(|user| user.name.clone()).unwrap_or_default();
    if let Renewed::Gone = shared.users.renew(session) {
        session.set_user(Some(Arc::new(rules(shared).new_user(&name))), true);
    }
}

/// ACL SETUSER: all rules or none. A client that listens to what its user may not any more is disconnected.
pub fn set<E: Env>(shared: &Shared<E>, name: &[u8], words: &[&[u8]]) -> Result<(), String> {
    let rules = rules(shared);
    let users = &shared.users;
    let mut table = users.lock();
    let old = table.by_name.get(name).cloned();
    let mut user = old.as_ref().map_or_else(|| rules.new_user(name), |old| User::clone(old));
    rules.apply_all(&mut user, words)?;
    table.put(user);
    let new = table.by_name[name].clone();
    drop(table);
    users.changed();
    if let Some(old) = old {
        disconnect_listeners(shared, &old, &new);
    }
    recheck_waiting(shared);
    Ok(())
}

/// ACL DELUSER for one name. False: there is none.
pub fn delete<E: Env>(shared: &Shared<E>, name: &[u8]) -> bool {
    assert_ne!(name, DEFAULT, "the default user stays");
    let removed = shared.users.lock().by_name.remove(name);
    let Some(user) = removed else { return false };
    shared.users.changed();
    disconnect(shared, &BTreeSet::from([user.id]), None);
    true
}

/// Makes these the only users; the default user is among them. Users that stay keep their connections, and so does the client `spared`.
pub(crate) fn replace_all<E: Env>(shared: &Shared<E>, users: &[User], spared: Option<u64>) {
    let names: BTreeSet<&[u8]> = users.iter().map(|user| &user.name[..]).collect();
    let mut table = shared.users.lock();
    let mut old = table.by_name.clone();
    table.by_name.retain(|name, _| name == DEFAULT || names.contains(&name[..]));
    users.iter().for_each(|user| table.put(user.clone()));
    drop(table);
    shared.users.changed();
    for new in users {
        old.remove(&new.name).iter().for_each(|old| disconnect_listeners(shared, old, new));
    }
    disconnect(shared, &old.values().map(|user| user.id).collect(), spared);
    recheck_waiting(shared);
}

/// Ends the connection that [`replace_all`] has spared.
pub(crate) fn disconnect_if_gone<E: Env>(shared: &Shared<E>, user: &User) {
    if shared.users.get(&user.name).is_none_or(|now| now.id != user.id) {
        disconnect(shared, &BTreeSet::from([user.id]), None);
    }
}

/// For a node that has had these users for too long: ends connections that may have logged in with what was no longer valid.
pub(crate) fn disconnect_outdated<E: Env>(shared: &Shared<E>, before: &[Arc<User>]) {
    let is_outdated =
        |old: &&Arc<User>| shared.users.get(&old.name).is_some_and(|new| has_lost_login(old, &new));
    disconnect(shared, &before.iter().filter(is_outdated).map(|user| user.id).collect(), None);
}

/// Whether some login is accepted for `old` and not for `new`.
pub(crate) fn has_lost_login(old: &User, new: &User) -> bool {
    let keeps_passwords = !old.is_nopass && old.passwords().iter().all(|hash| new.passwords().contains(hash));
    old.is_enabled && !(new.is_enabled && (new.is_nopass || keeps_passwords))
}

/// Ends the connections of these users.
fn disconnect<E: Env>(shared: &Shared<E>, ids: &BTreeSet<u64>, spared: Option<u64>) {
    let mut clients = shared.clients.all();
    clients
        .retain(|client| ids.contains(&client.user_id.load(Ordering::Relaxed)) && spared != Some(client.id));
    clients.iter().for_each(|client| _ = client.kill());
    // Now, so that none of them takes an element that is pushed after the reply.
    for (link, waiter) in shared.clients.shared_waits.with_links() {
        if shared.clients.get(link).is_some_and(|link| link.is_killed()) {
            shared.give_back_shared_wait(waiter.session);
        }
    }
    clients.iter().for_each(|client| shared.tell(client, ClientMessage::Kill { is_soft: true }));
}

/// Ends the connections of a user that listen to what it may not any more.
fn disconnect_listeners<E: Env>(shared: &Shared<E>, old: &User, new: &User) {
    let Some(channels) = new.channels() else { return };
    let is_superset = old.channels().is_some_and(|old| old.iter().all(|channel| channels.contains(channel)));
    if is_superset {
        return;
    }
    let mut lost = BTreeSet::new();
    let at = |door| [Space::Channel, Space::Pattern, Space::Sharded].map(|space| (door, space));
    for (door, space) in [Door::Node, Door::Sentinel].into_iter().flat_map(at) {
        shared.pubsub_at(door).for_each(space, |name, receivers| {
            if !new.may_subscribe(name, space == Space::Pattern) {
                lost.extend(receivers.keys().copied());
            }
        });
    }
    for client in lost.iter().filter_map(|id| shared.clients.get(*id)) {
        if client.user_id.load(Ordering::Relaxed) == old.id {
            client.kill();
            shared.tell(&client, ClientMessage::Kill { is_soft: false });
        }
    }
}

/// Clients that wait may have lost the right to what they wait for. Waits for keys of this node end now, since a transaction may push next.
/// The workers look after the others.
fn recheck_waiting<E: Env>(shared: &Shared<E>) {
    if shared.counters.blocked.load(Ordering::Relaxed) > 0 {
        end_denied_waits(shared);
    }
    shared.inboxes.iter().for_each(|m| m.post(WorkerMessage::UsersChanged));
}

fn end_denied_waits<E: Env>(shared: &Shared<E>) {
    let users = BTreeMap::from_iter(shared.users.all().into_iter().map(|user| (user.id, user)));
    let is_denied = |client: &Client, waiter: &Waiter| {
        let args = Vec::from_iter(waiter.args().iter().map(Vec::as_slice));
        let user = users.get(&client.user_id.load(Ordering::Relaxed));
        user.is_some_and(|user| user.check_in(Some(waiter.db), waiter.spec, &args).is_err())
    };
    for client in shared.clients.all() {
        if client.waits_for().is_some_and(|waiter| is_denied(&client, &waiter) && waiter.claim()) {
            client.is_retry_claimed.store(true, Ordering::Relaxed);
            shared.tell(&client, ClientMessage::Retry);
        }
    }
    for (link, waiter) in shared.clients.shared_waits.with_links() {
        if shared.clients.get(link).is_some_and(|link| is_denied(&link, &waiter)) {
            shared.give_back_shared_wait(waiter.session);
        }
    }
}

/// The users that the node begins with. `Err`: it must not begin.
pub fn load_at_start<E: Env>(shared: &Shared<E>) -> Result<(), String> {
    let (lines, password, file) = {
        let config = shared.config();
        (config.users.clone(), config.get("requirepass").to_string(), config.get("aclfile").to_string())
    };
    if !password.is_empty() {
        shared.users.set_default_password(&rules(shared), &to_bytes(&password));
    }
    if !file.is_empty() && !lines.is_empty() {
        return Err("Configuring Shoal with users in its configuration and at the same time with an ACL file is invalid. Please define either an ACL file or users in the configuration, but not both.".into());
    }
    load_lines(shared, &lines)?;
    match file.is_empty() {
        true => Ok(()),
        false => load_file(shared).map_err(|e| format!("Aborting startup because of ACL errors: {e}")),
    }
}

fn load_lines<E: Env>(shared: &Shared<E>, lines: &[Vec<String>]) -> Result<(), String> {
    let rules = rules(shared);
    for line in lines {
        let line: Vec<Vec<u8>> = line.iter().map(|word| to_bytes(word)).collect();
        let (name, words) = line.split_first().expect("a name was demanded");
        if has_spaces(name) {
            return Err("Spaces not allowed in ACL usernames".into());
        }
        let mut user = rules.new_user(name);
        let name = String::from_utf8_lossy(name);
        if user.name == DEFAULT {
            user = User::clone(&shared.users.default_user());
            rules.apply(&mut user, b"reset").expect("a known rule");
        }
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        rules
            .apply_all(&mut user, &words)
            .map_err(|error| format!("Error loading ACL rules for the user named '{name}': {error}"))?;
        if !user.is_enabled {
            tracing::info!(
                "The user '{name}' is disabled (there is no 'on' modifier in the user description). Make sure this is not a configuration error."
            );
        }
        shared.users.lock().put(user);
    }
    shared.users.changed();
    Ok(())
}

/// The users of the ACL file, with the default user.
pub(crate) fn users_of_file<E: Env>(shared: &Shared<E>) -> Result<Vec<User>, String> {
    let path = shared.config().get("aclfile").to_string();
    let text = std::fs::read(to_path(&path))
        .map_err(|e| format!("Error loading ACLs, opening file '{path}': {}", os_text(&e)))?;
    let rules = rules(shared);
    let mut loaded = read_file(&rules, &path, &plain(&text))?;
    if !loaded.iter().any(|u| u.name == DEFAULT) {
        loaded.push(rules.default_user());
    }
    Ok(loaded)
}

/// ACL LOAD: takes the users of the file, all or none. Connections of users that are gone, disabled or have lost a password
/// are closed, but for those of the default user.
pub fn load_file<E: Env>(shared: &Shared<E>) -> Result<(), String> {
    let loaded = users_of_file(shared)?;
    let mut before = shared.users.all();
    before.retain(|user| user.name != DEFAULT);
    replace_all(shared, &loaded, None);
    disconnect_outdated(shared, &before);
    Ok(())
}

/// What the system says, without its number.
fn os_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_string()
}

/// The users of a file's text. `Err` names all that is wrong.
fn read_file(rules: &Rules, path: &str, text: &[u8]) -> Result<Vec<User>, String> {
    let mut users: Vec<User> = Vec::new();
    let mut errors = String::new();
    for (i, line) in text.split(|c| *c == b'\n').enumerate() {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        match read_line(rules, line, &users) {
            Ok(user) => users.push(user),
            Err(LineError::Duplicate(name)) => {
                errors += &format!("WARNING: Duplicate user '{name}' found on line {}. ", i + 1);
            }
            Err(LineError::Other(error)) => errors += &format!("{path}:{}: {error}. ", i + 1),
        }
    }
    if errors.is_empty() {
        return Ok(users);
    }
    Err(errors + "WARNING: ACL errors detected, no change to the previously active ACL rules was performed")
}

/// The user of a line of ACL LIST.
pub(crate) fn read_user(rules: &Rules, line: &[u8]) -> Result<User, String> {
    read_line(rules, line, &[]).map_err(|(LineError::Duplicate(text) | LineError::Other(text))| text)
}

enum LineError {
    Duplicate(String),
    Other(String),
}

fn read_line(rules: &Rules, line: &[u8], known: &[User]) -> Result<User, LineError> {
    let shown = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let words: Vec<&[u8]> = line.split(|c| *c == b' ').map(|w| w.trim_ascii()).collect();
    let [b"user", name, words @ ..] = words.as_slice() else {
        return Err(LineError::Other("should start with user keyword followed by the username".into()));
    };
    if has_spaces(name) {
        return Err(LineError::Other(format!("username '{}' contains invalid characters", shown(name))));
    }
    if known.iter().any(|u| u.name == *name) {
        return Err(LineError::Duplicate(shown(name)));
    }
    let mut user = rules.new_user(name);
    let merged = engine::acl::merge_selectors(words)
        .map_err(|_| LineError::Other("Unmatched parenthesis in selector definition".into()))?;
    for word in merged {
        rules.apply(&mut user, &word).map_err(|e| match e {
            // Others might show a password.
            engine::acl::RuleError::Unknown => {
                LineError::Other(format!("Error in applying operation '{}': {e}", shown(&word)))
            }
            _ => LineError::Other(e.to_string()),
        })?;
    }
    Ok(user)
}

/// ACL SAVE: writes all users to the file, whole or not at all.
pub fn save_file<E: Env>(shared: &Shared<E>) -> std::io::Result<()> {
    let path = shared.config().get("aclfile").to_string();
    let _file = shared.users.file.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let mut text = Vec::new();
    for user in shared.users.all() {
        text.extend_from_slice(&user.line(&shared.engine.table));
        text.push(b'\n');
    }
    crate::env::rewritten::rewrite(&to_path(&path), &text, &shared.run_id)
}

/// With `sentinel-login no` a client of `sentinel-port` that has not logged in may ask where the servers are, and listen.
pub fn admit_to_sentinel<E: Env>(shared: &Shared<E>, session: &mut Session) {
    const RIGHTS: &str = "on &* +ping +role +subscribe +psubscribe +unsubscribe +punsubscribe +client|setname +client|setinfo \
        +sentinel|get-master-addr-by-name +sentinel|masters +sentinel|master +sentinel|replicas +sentinel|slaves +sentinel|sentinels";
    let Some(user) = session.user().filter(|_| shared.config().get("sentinel-login") == "no") else { return };
    let rules = rules(shared);
    let mut limits = rules.new_user(&user.name);
    match rules.apply_all(&mut limits, &RIGHTS.split(' ').map(str::as_bytes).collect::<Vec<_>>()) {
        Ok(()) => session.set_user(Some(user.within(limits.into())), true),
        Err(reason) => tracing::warn!("sentinel-login no has no effect: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> engine::Table {
        crate::commands::table()
    }

    fn read(text: &str) -> Result<Vec<User>, String> {
        let table = table();
        read_file(&Rules { table: &table, has_all_channels: false }, "f", text.as_bytes())
    }

    #[test]
    fn a_file_is_taken_whole_or_not_at_all() {
        let users = read("user a on +get ~*\n\n  user b off (+set ~x) \r\n").unwrap();
        assert_eq!(users.iter().map(|u| u.name.as_slice()).collect::<Vec<_>>(), [b"a", b"b"]);
        let error = read("user a on\nuser a off\nfoo\nuser b +nonsense\nuser c (+get\n").err().unwrap();
        assert_eq!(
            error,
            "WARNING: Duplicate user 'a' found on line 2. f:3: should start with user keyword followed by the username. f:4: Error in applying operation '+nonsense': Unknown command or category name in ACL. f:5: Unmatched parenthesis in selector definition. WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
        );
    }
}
