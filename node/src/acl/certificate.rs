//! `tls-auth-clients-user`: a client is logged in as the user that its certificate names.

use super::log::Entry;
use crate::client::registry::Client;
use crate::env::Env;
use crate::shared::Shared;
use engine::Session;
use engine::acl::{Context, Reason};

/// For a new session whose certificate is trusted. If that names no enabled user, the session stays that of the default user.
pub fn log_in<E: Env>(shared: &Shared<E>, client: &Client, session: &mut Session, certificate: &[u8]) {
    let settings = shared.settings();
    let Some(kind) = settings.certificate_user else { return };
    let names = trust::identity::names(certificate, kind);
    if let Some(user) = names.iter().filter_map(|name| shared.users.get(name)).find(|user| user.is_enabled) {
        session.set_user(Some(user), true);
    } else if let Some(name) = names.first() {
        let now_ms = shared.env.now().wall.0;
        let line = client.full_line(&shared.engine.table, now_ms, None);
        let entry = Entry::new(Reason::Certificate, Context::Toplevel, b"", name, now_ms, line);
        shared.users.log.add(entry, settings.acl_log_max);
    }
}
