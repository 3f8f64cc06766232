//! H9: with `cluster-secret`, a node logs in at another by a proof of the secret that names the cluster and the intended node.
//!
//! The password of its AUTH is [`PREFIX`], the proof, and `masterauth`. Like any password it is secret only under TLS.
//!
//! Invariant: a proof alone gives no more than the rights of the receiver's own `masteruser`.

use super::target::{Target, node_user};
use crate::config::bytes::to_bytes;
use crate::env::Env;
use crate::shared::Shared;
use engine::Error;
use engine::acl::User;
use gossip::topology::ClusterId;
use hmac::{Hmac, Mac};
use proto::{FeatureLevel, NodeId};
use sha2::Sha256;
use std::sync::Arc;

const PREFIX: &[u8] = b"\0shoal-node 1\0";
const PROOF_BYTES: usize = 32;
/// Routers try again after this code: the member may get its address back.
const NOT_MEANT: Error =
    Error::text("CLUSTERDOWN The login is for another node, or its cluster-secret differs");

impl Target {
    /// Adds the proof for this member to the login, if there is a secret and the member can read it.
    pub(crate) fn with_proof<E: Env>(self, shared: &Shared<E>, member: NodeId) -> Target {
        let (settings, topology) = (shared.settings(), shared.topology.load());
        let Some(topology) = topology.as_ref().filter(|_| !settings.cluster_secret.is_empty()) else {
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
        let password = [PREFIX, &proof, &to_bytes(&settings.masterauth)].concat();
        Target { login: vec![to_bytes(node_user(&settings)), password], ..self }
    }
}

/// The user that AUTH names, for clients and nodes alike. `None`: the password is wrong.
pub(crate) fn authenticate<E: Env>(
    shared: &Shared<E>,
    name: &[u8],
    password: &[u8],
) -> Result<Option<Arc<User>>, Error> {
    let Some((shown, password)) =
        password.strip_prefix(PREFIX).and_then(|rest| rest.split_at_checked(PROOF_BYTES))
    else {
        return Ok(shared.users.authenticate(name, password));
    };
    let (settings, topology, view) = (shared.settings(), shared.topology.load(), shared.view.load());
    let Some((topology, view)) = topology.as_ref().zip(view.as_ref()) else {
        return Err(if settings.is_cluster {
            Error::text("LOADING Redis is loading the dataset in memory")
        } else {
            NOT_MEANT
        });
    };
    let fits = |secret: &str| {
        !secret.is_empty() && proof(secret, topology.cluster, view.myself).verify_slice(shown).is_ok()
    };
    if !fits(&settings.cluster_secret) && !fits(&settings.cluster_secret_also) {
        return Err(NOT_MEANT);
    }
    if name == to_bytes(node_user(&settings)) {
        return Ok(shared.users.get(name).filter(|user| user.is_enabled));
    }
    Ok(shared.users.authenticate(name, password))
}

fn proof(secret: &str, cluster: ClusterId, member: NodeId) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length");
    mac.chain_update(PREFIX).chain_update(cluster.0).chain_update(member.0)
}
