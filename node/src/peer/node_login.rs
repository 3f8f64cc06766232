//! H9: a node logs in at another with a proof that names the cluster and the intended node. Its key is `cluster-secret`, which may be empty.
//!
//! The password of its AUTH is [`PREFIX`], the proof, and `masterauth`. Like any password it is secret only under TLS.
//!
//! Invariant: a proof of a secret gives no more than the rights of the receiver's own `masteruser`. One without a secret gives none.

use super::target::{PREFIX, PREFIX_WITHOUT_LOGIN, Target, node_user, without_prefix};
use crate::config::bytes::to_bytes;
use crate::env::Env;
use crate::shared::Shared;
use engine::Error;
use engine::acl::User;
use gossip::topology::ClusterId;
use hmac::{Hmac, KeyInit, Mac};
use proto::{FeatureLevel, NodeId};
use sha2::Sha256;
use std::sync::Arc;

const PROOF_BYTES: usize = 32;
/// Routers try again after this code: the member may get its address back.
pub(crate) const NOT_MEANT: Error =
    Error::text("CLUSTERDOWN The login is for another node, or its cluster-secret differs");

impl Target {
    /// Adds the proof for this member to the login, if the member can read it.
    pub(crate) fn with_proof<E: Env>(self, shared: &Shared<E>, member: NodeId) -> Target {
        let (settings, topology) = (shared.settings(), shared.topology.load());
        let Some(topology) = topology.as_ref() else {
            return self;
        };
        // A member without a level may not have been heard yet. An older one takes any password if it needs none.
        if !shared
            .lowest_level([member])
            .map_or(settings.masterauth.is_empty(), |level| level >= FeatureLevel::BEST_COPY)
        {
            return self;
        }
        let proof = proof(&settings.cluster_secret, topology.cluster, member).finalize().into_bytes();
        if settings.cluster_secret.is_empty() && self.login.is_empty() {
            return Target {
                login: vec![b"default".to_vec(), [PREFIX_WITHOUT_LOGIN, &proof].concat()],
                ..self
            };
        }
        let password = [PREFIX, &proof, &to_bytes(&settings.masterauth)].concat();
        // A replica without `masteruser` names no user, as in Redis.
        let has_user = self.login.len() > 1 || !settings.cluster_secret.is_empty();
        let user = has_user.then(|| to_bytes(node_user(&settings)));
        Target { login: user.into_iter().chain([password]).collect(), ..self }
    }
}

/// What AUTH comes to, for clients and nodes alike.
pub(crate) enum Login {
    As(Arc<User>),
    /// The connection keeps its user.
    Unchanged,
    WrongPassword,
    /// The proof is for another node, or of another secret.
    NotMeant,
    /// This node does not know its ids yet.
    Loading,
}

pub(crate) fn authenticate<E: Env>(shared: &Shared<E>, name: &[u8], given: &[u8]) -> Login {
    let by_password =
        |password| shared.users.authenticate(name, password).map_or(Login::WrongPassword, Login::As);
    let Some((shown, password)) = without_prefix(given).and_then(|rest| rest.split_at_checked(PROOF_BYTES))
    else {
        return by_password(given);
    };
    let (settings, topology, view) = (shared.settings(), shared.topology.load(), shared.view.load());
    let Some((topology, view)) = topology.as_ref().zip(view.as_ref()) else {
        return if settings.is_cluster { Login::Loading } else { Login::NotMeant };
    };
    let fits = |secret: &str| proof(secret, topology.cluster, view.myself).verify_slice(shown).is_ok();
    let knows_secret = [&settings.cluster_secret, &settings.cluster_secret_also]
        .iter()
        .any(|secret| !secret.is_empty() && fits(secret));
    if !knows_secret && !fits("") {
        Login::NotMeant
    } else if given.starts_with(PREFIX_WITHOUT_LOGIN) {
        Login::Unchanged
    } else if knows_secret && name == to_bytes(node_user(&settings)) {
        shared.users.get(name).filter(|user| user.is_enabled).map_or(Login::WrongPassword, Login::As)
    } else {
        by_password(password)
    }
}

fn proof(secret: &str, cluster: ClusterId, member: NodeId) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length");
    mac.chain_update(PREFIX).chain_update(cluster.0).chain_update(member.0)
}
