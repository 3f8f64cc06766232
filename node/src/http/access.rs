//! Who may ask: protected mode, the name that the server is asked by, and users with their rights.

use super::pages::Page;
use crate::acl::log::Entry;
use crate::env::Env;
use crate::shared::Shared;
use base64ct::{Base64, Encoding};
use engine::acl::{Context, DEFAULT, Reason, User};
use hyper::header::{AUTHORIZATION, HOST, HeaderMap};
use hyper::{Request, StatusCode, Version};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Where a request comes from.
#[derive(Clone, Copy)]
pub struct Origin {
    pub peer: SocketAddr,
    pub is_tls: bool,
    /// The client has shown a trusted certificate.
    pub is_certified: bool,
}

/// What holds for all pages. `Err`: the answer. Probes may have any name: balancers send their own, and learn no secret.
pub fn admit<E: Env, B>(
    shared: &Shared<E>,
    origin: Origin,
    request: &Request<B>,
    is_probe: bool,
) -> Result<(), Page> {
    // /live tells no more than the open port does. /ready stays refused, since clients from there are too.
    if shared.is_protected_from(origin.peer) && request.uri().path() != "/live" {
        return Err(Page::sentence(
            StatusCode::FORBIDDEN,
            "Protected mode is on: give the default user a password, or set protected-mode to no.",
        ));
    }
    let mut hosts = request.headers().get_all(HOST).iter();
    let host = match (request.uri().authority(), hosts.next()) {
        (Some(authority), _) => Some(authority.as_str()),
        (None, Some(host)) => Some(host.to_str().unwrap_or_default()),
        (None, None) => None,
    };
    if hosts.next().is_some() || host.is_none() && request.version() != Version::HTTP_10 {
        return Err(Page::sentence(StatusCode::BAD_REQUEST, "The request needs one Host header."));
    }
    // Over TLS the browser has compared the name with the certificate.
    match is_probe || origin.is_tls || host.is_none_or(|host| is_own_name(shared, host)) {
        true => Ok(()),
        false => Err(Page::sentence(
            StatusCode::MISDIRECTED_REQUEST,
            "The Host header must be an address, localhost or the name in cluster-announce-hostname.",
        )),
    }
}

/// A page of another site can have its own name lead here. The browser then lets it read what this server answers, and only
/// the name in the request tells it from a page of ours.
fn is_own_name<E: Env>(shared: &Shared<E>, host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|c| c.is_ascii_digit()) => name,
        _ => host,
    };
    let is_address = |text: &str| text.parse::<IpAddr>().is_ok();
    if is_address(name) || name.strip_prefix('[').and_then(|n| n.strip_suffix(']')).is_some_and(is_address) {
        return true;
    }
    let settings = shared.settings();
    let announced = [&settings.announce_hostname, &settings.announce_ip, &settings.replica_announce_ip];
    let announced = announced.into_iter().map(String::as_str).filter(|name| !name.is_empty());
    announced.chain(["localhost"]).any(|own| name.eq_ignore_ascii_case(own))
}

/// Name and password, as other nodes get them. `None`: the default user needs none.
pub type Login = Option<(Vec<u8>, Vec<u8>)>;

/// Who asks for a page.
pub struct Visitor {
    pub user: Arc<User>,
    pub login: Login,
}

/// Logs the client in, and looks whether the user may run this command. `Err`: the answer.
pub fn check<E: Env>(
    shared: &Shared<E>,
    Origin { peer, is_tls, is_certified }: Origin,
    headers: &HeaderMap,
    command: &str,
) -> Result<Visitor, Page> {
    if is_tls && !is_certified && shared.config().get("tls-auth-clients") == "yes" {
        return Err(Page::sentence(
            StatusCode::FORBIDDEN,
            "This page needs a client certificate, because tls-auth-clients is yes.",
        ));
    }
    let visitor = log_in(shared, peer, headers)?;
    let user = &visitor.user;
    let spec = shared.engine.table.declared(command.as_bytes()).expect("a command of ours");
    let words: Vec<&[u8]> = command.split('|').map(str::as_bytes).collect();
    if user.is_unrestricted() {
        return Ok(visitor);
    }
    let Err(denied) = user.check(spec, &words) else { return Ok(visitor) };
    log_denied(shared, peer, Reason::Command, command, &user.name);
    Err(Page::sentence(StatusCode::FORBIDDEN, &format!("{}.", denied.reason_for(user, spec))))
}

fn log_in<E: Env>(shared: &Shared<E>, peer: SocketAddr, headers: &HeaderMap) -> Result<Visitor, Page> {
    let Some(header) = headers.get(AUTHORIZATION) else {
        let user = shared.users.default_user();
        return match user.is_open() {
            true => Ok(Visitor { user, login: None }),
            false => Err(Page::unauthorized("Log in with the name and password of a user.")),
        };
    };
    let Some((name, password)) = credentials(header.as_bytes()) else {
        return Err(Page::unauthorized("The Authorization header must be of the type Basic."));
    };
    match shared.users.authenticate(&name, &password) {
        Some(user) => Ok(Visitor { user, login: Some((name, password)) }),
        None => {
            log_denied(shared, peer, Reason::Auth, "AUTH", &name);
            Err(Page::unauthorized("Invalid username-password pair or user is disabled."))
        }
    }
}

/// Name and password of RFC 7617. Without a name it is the default user, as with AUTH.
fn credentials(header: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (scheme, encoded) = std::str::from_utf8(header).ok()?.split_once(' ')?;
    let decoded = scheme.eq_ignore_ascii_case("basic").then(|| Base64::decode_vec(encoded.trim()).ok())??;
    let at = decoded.iter().position(|c| *c == b':')?;
    let name = if at == 0 { DEFAULT } else { &decoded[..at] };
    Some((name.to_vec(), decoded[at + 1..].to_vec()))
}

/// Says so in ACL LOG.
fn log_denied<E: Env>(shared: &Shared<E>, peer: SocketAddr, reason: Reason, object: &str, user: &[u8]) {
    let now_ms = shared.env.now().wall.0;
    let client = format!("addr={peer} cmd=http");
    let entry = Entry::new(reason, Context::Toplevel, object.as_bytes(), user, now_ms, client);
    shared.users.log.add(entry, shared.settings().acl_log_max);
}
