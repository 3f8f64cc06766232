//! Commands that span shards and take effect at one moment, although their client has sent no MULTI (F16): one that is split, such as MSET,
//! or a stretch of a pipeline.
//!
//! Reads are tried without holds ([`super::snapshot_read`]), and writes together with those of other clients ([`super::group_commit`]).
//! Where that fails, a command runs as a transaction of its own, and a pipeline goes from node to node ([`super::pipeline`]).

use super::answer::{Answer, To};
use super::transaction::Across;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::Spec;
use engine::execute::away::Plan;
use proto::{ClusterView, FeatureLevel};
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// Commands of one client, with one place for all their replies.
pub(super) struct Spanning<E: Env> {
    /// As the client has sent them.
    pub raw: Vec<u8>,
    pub count: usize,
    pub answer: Answer<E>,
}

impl<E: Env> Worker<E> {
    /// `router-consistency strict`
    pub(crate) fn is_strict(&self) -> bool {
        !self.shared.state.is_routed_per_shard.load(Ordering::Relaxed) && !self.shared.env.lacks_rule("F16")
    }

    /// Whether a command is split, and its parts are to run at one moment. Those of WATCH need not: a write between them fails EXEC.
    pub(super) fn is_spanning(&self, view: &ClusterView, spec: &Spec, plan: &Plan) -> bool {
        let Plan::Parts(parts, _) = plan else { return false };
        let owners = parts.iter().filter_map(|part| Some(view.owner(part.slot)?.id));
        let targets = view.hints.iter().map(|hint| hint.to);
        self.is_strict()
            && !super::send::is_watch(spec)
            && !view.is_any_below(FeatureLevel::ONE_SERVER, owners.chain(targets))
    }

    /// Sends `count` commands of a pipeline. `spec`: one of them, which is a write if there is any.
    pub(crate) fn send_stretch(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        spec: &Spec,
        raw: Vec<u8>,
        count: usize,
    ) {
        let answer = self.expect_answer(connection, spec, To::Watched).under_way(raw.len());
        self.await_answers(connection, false);
        self.send_spanning(Spanning { raw, count, answer });
    }

    pub(super) fn send_spanning(self: &Rc<Self>, spanning: Spanning<E>) {
        if spanning.answer.is_read {
            spawn_local(self.clone().read_snapshot(spanning));
        } else {
            self.commit_in_group(spanning);
        }
    }

    /// `replies`: to all its commands.
    pub(super) fn answer_spanning(self: &Rc<Self>, spanning: Spanning<E>, replies: Vec<u8>) {
        let Spanning { count, answer, .. } = spanning;
        answer.connection.routed().note_answers(count, replies.len());
        if count > 1 {
            answer.connection.client.saw(count, self.shared.env.now());
        }
        let mut answered = Vec::new();
        self.answered(answer, replies, &mut answered);
        self.send_answers(answered);
    }

    /// For commands that have changed nothing yet.
    pub(super) fn run_separately(self: &Rc<Self>, Spanning { raw, count, answer }: Spanning<E>) {
        if count == 1 {
            let across = Across::new(self.commands_of(&raw), true, Vec::new(), answer);
            spawn_local(self.clone().run_across(across));
        } else {
            answer.connection.put_back(raw);
            answer.connection.routed().pipeline.begin_steps(count);
            self.answer_later(answer, b"");
        }
    }
}
