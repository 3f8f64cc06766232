//! A query for all primaries, which are asked again until none lacks the [`Figures`] of the others.

use super::ask::{Question, ask_all};
use crate::env::Env;
use crate::peer::older;
use crate::shared::Shared;
use crate::worker::host::HostCx;
use search::parts::codec::BROKEN;
use search::parts::{FIGURES_MARK, Figures};
use search::reply_style::Warnings;
use search::settings::Defaults;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// So long no figures are asked for after a node has refused them: each refusal costs the connections.
const PLAIN_US: u64 = 1_000_000;

/// What each primary has found, and what holds for all of them.
pub type Parts = (Vec<Vec<u8>>, Warnings);

/// FT.SEARCH, FT.AGGREGATE or FT.HYBRID of a client.
pub struct Query {
    user: Vec<u8>,
    name: &'static str,
    /// From the index on.
    args: Vec<Vec<u8>>,
    settings: Defaults,
}

impl Query {
    /// The command has an index and a query.
    pub fn of<E: Env>(cx: &HostCx<E>, settings: Defaults) -> Query {
        Query::named(cx, &cx.spec.full_name, &cx.args[1..], settings)
    }
    /// Another command than the client's, with its rights. `args` begin with the index.
    pub fn named<E: Env>(cx: &HostCx<E>, name: &'static str, args: &[&[u8]], settings: Defaults) -> Query {
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        Query { user: Question::user(cx).to_vec(), name, args, settings }
    }

    /// The parts of all primaries. `Err`: the text for the client.
    pub async fn ask_all<E: Env>(self, shared: Arc<Shared<E>>) -> Result<Parts, String> {
        let (plain_until, now) = (&shared.state.plain_searches_until, shared.env.now().mono.0);
        let level = shared.lowest_level_of_primaries();
        if level.is_some() || now >= plain_until.load(Ordering::Relaxed) {
            match self.ask_in_rounds(&shared).await {
                Err(text) if older::lacks_search_rounds(level, &text, &self.args) => {
                    plain_until.store(now + PLAIN_US, Ordering::Relaxed)
                }
                result => return result,
            }
        }
        // A node runs an earlier release, so each scores by its own documents. A DIALECT of the client stands behind this one.
        let dialect: &[&[u8]] = &[b"DIALECT", &[b'0' + self.settings.dialect]];
        let question = self.question(2, if self.name == "ft.hybrid" { &[] } else { dialect });
        Ok((ask_all(&shared, &question).await?, Warnings::default()))
    }

    /// Each round but the last brings counts, the best score or the ends of patterns. So there are at most four.
    async fn ask_in_rounds<E: Env>(&self, shared: &Arc<Shared<E>>) -> Result<Parts, String> {
        let mut of_all = Figures::default();
        loop {
            let question =
                self.question(self.args.len(), &[FIGURES_MARK.as_bytes(), &of_all.question(&self.settings)]);
            let answers = ask_all(shared, &question).await?;
            let answers: search::Result<(Vec<_>, Vec<_>)> =
                answers.into_iter().map(|answer| Figures::of_answer(&answer)).collect();
            let (told, parts) = answers.map_err(|error| error.to_string())?;
            if !of_all.learn(&told, self.settings.expansions_max) {
                let parts = parts.into_iter().collect::<Option<_>>().ok_or_else(|| BROKEN.to_string())?;
                return Ok((parts, of_all.warnings()));
            }
        }
    }

    /// With more arguments behind the first `count`.
    fn question(&self, count: usize, more: &[&[u8]]) -> Question {
        let args: Vec<&[u8]> = self.args.iter().map(Vec::as_slice).collect();
        Question::new(&self.user, &[&[self.name.as_bytes()], &args[..count], more, &args[count..]].concat())
    }
}
