//! Which keys of a running server change: it says so to a client that asked for it (CLIENT TRACKING in broadcast mode, from Redis
//! 6 on).
//!
//! The messages name no database, and none comes for SWAPDB or for a change to the consumer groups of a stream.
//!
//! Invariant: [`Changes::take`] has given every key of which the server told before the call.

use super::copy::servers::{Attempt, demand};
use super::nodes::connect;
use super::{AdminError, Result};
use crate::client::{Address, Client, ClientError, Login, is_late};
use proto::resp::Value;
use std::collections::HashSet;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How long the reader waits for a message before it looks whether something is asked of it.
const LOOK: Duration = Duration::from_millis(20);
/// Servers close connections that are silent for longer than `timeout`.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Longest time until the server answers a PING.
const PATIENCE: Duration = Duration::from_secs(20);
/// Names that are kept. With more the reader waits, and the server holds the messages.
const KEYS_MAX: usize = 4_000_000;

#[derive(Default)]
struct State {
    keys: HashSet<Vec<u8>>,
    /// All keys were deleted at once. No names tell of that.
    is_flushed: bool,
    /// PINGs that were asked for, and their answers.
    asked: u64,
    answered: u64,
    is_over: bool,
    error: Option<ClientError>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    answered: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct Taken {
    pub keys: Vec<Vec<u8>>,
    /// A database was emptied at once.
    pub is_flushed: bool,
}

pub struct Changes {
    address: Address,
    shared: Arc<Shared>,
    reader: Option<JoinHandle<()>>,
}

impl Changes {
    /// From the return on all changes are noticed. `Err(Lasting)`: the server does not tell.
    pub fn follow(address: &Address, login: &Login) -> Attempt<Changes> {
        let mut client = connect(address, &Login { is_resp3: true, ..login.clone() })?;
        demand(&mut client, &["CLIENT", "TRACKING", "ON", "BCAST"])?;
        client.set_timeout(Some(LOOK));
        let shared = Arc::new(Shared::default());
        let reader = std::thread::spawn({
            let shared = shared.clone();
            move || {
                let error = read(client, &shared).err();
                shared.lock().error = error;
                shared.answered.notify_all();
            }
        });
        Ok(Changes { address: address.clone(), shared, reader: Some(reader) })
    }

    pub fn count(&self) -> usize {
        self.shared.lock().keys.len()
    }

    /// The keys that have changed since the last call.
    pub fn take(&self) -> Result<Taken> {
        let mut keys = Vec::new();
        let mut state = self.shared.lock();
        // Redis sends what a round of its event loop has changed at the end of that round, behind the answer to a PING of the same
        // round. So a second PING must follow, and the first of these three may be under way already.
        let wanted = state.asked + 3;
        state.asked = wanted;
        let mut deadline = Instant::now() + PATIENCE;
        while state.answered < wanted {
            if let Some(error) = state.error.take() {
                return Err(error.into());
            }
            let Some(left) = deadline.checked_duration_since(Instant::now()) else {
                return Err(AdminError::Timeout(format!("{} to say which keys change", self.address)));
            };
            // The reader waits for room.
            if state.keys.len() >= KEYS_MAX {
                keys.extend(state.keys.drain());
                deadline = Instant::now() + PATIENCE;
            }
            state = self.shared.answered.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        keys.extend(state.keys.drain());
        Ok(Taken { keys, is_flushed: std::mem::take(&mut state.is_flushed) })
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.shared.lock().is_over = true;
        let _ = self.reader.take().map(JoinHandle::join);
    }
}

fn read(mut client: Client, shared: &Shared) -> std::result::Result<(), ClientError> {
    let (mut sent, mut last) = (0, Instant::now());
    loop {
        let (is_over, is_full, is_due) = {
            let state = shared.lock();
            // One after the other: see `take`.
            let is_due = sent == state.answered && (sent < state.asked || last.elapsed() > SILENCE_MAX);
            (state.is_over, state.keys.len() >= KEYS_MAX, is_due)
        };
        if is_over {
            return Ok(());
        }
        if is_due {
            client.send(&["PING"])?;
            (sent, last) = (sent + 1, Instant::now());
        }
        if is_full {
            shared.answered.notify_all();
            std::thread::sleep(LOOK);
            continue;
        }
        match client.receive() {
            Ok(message) => {
                let mut state = shared.lock();
                note(message, &mut state);
                shared.answered.notify_all();
            }
            Err(ClientError::Broken(_, error)) if is_late(&error) => {}
            Err(error) => return Err(error),
        }
    }
}

fn note(message: Value, state: &mut State) {
    let Value::Push(parts) = message else {
        state.answered += 1;
        // A PING against silence is one that nobody asked for.
        state.asked = state.asked.max(state.answered);
        return;
    };
    let mut parts = parts.into_iter();
    if parts.next().as_ref().and_then(Value::as_text) != Some("invalidate") {
        return;
    }
    match parts.next() {
        Some(Value::Array(keys)) => {
            state.keys.extend(keys.into_iter().filter_map(|key| match key {
                Value::Bulk(key) => Some(key),
                _ => None,
            }));
        }
        _ => state.is_flushed = true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_keys_or_all_of_them() {
        let push = |keys| Value::Push(vec![Value::Bulk(b"invalidate".to_vec()), keys]);
        let mut state = State::default();
        note(push(Value::Array(vec![Value::Bulk(b"a".to_vec()), Value::Bulk(b"b".to_vec())])), &mut state);
        note(push(Value::Array(vec![Value::Bulk(b"a".to_vec())])), &mut state);
        note(Value::Simple("PONG".into()), &mut state);
        assert_eq!((state.keys.len(), state.answered, state.is_flushed), (2, 1, false));
        note(push(Value::Null), &mut state);
        assert!(state.is_flushed);
    }
}
