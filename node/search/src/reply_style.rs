//! `search-replies`: which server's search module the replies look like, where these differ.

use proto::resp::Reply;

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum ReplyStyle {
    #[default]
    Redis,
    /// FT.PROFILE has the shape of RediSearch 2.10.
    RedisStack,
    /// Replies have the shape of RESP2 in RESP3 too.
    Valkey,
}

impl ReplyStyle {
    /// In the order of the variants.
    pub const NAMES: &[&str] = &["redis", "redis-stack", "valkey"];

    pub fn named(name: &str) -> Option<ReplyStyle> {
        let place = ReplyStyle::NAMES.iter().position(|known| *known == name)?;
        Some([ReplyStyle::Redis, ReplyStyle::RedisStack, ReplyStyle::Valkey][place])
    }

    /// For the commands that Valkey's module has too: lets `write` write in the protocol of this style.
    pub fn write<R>(self, out: &mut Reply, write: impl FnOnce(&mut Reply) -> R) -> R {
        let is_resp3 = out.is_resp3();
        out.set_resp3(is_resp3 && self != ReplyStyle::Valkey);
        let result = write(out);
        out.set_resp3(is_resp3);
        result
    }
}

/// What a reply in RESP3 says beside its results.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Warnings {
    /// A pattern means more words than `search-max-prefix-expansions`.
    pub has_cut_pattern: bool,
}

impl Warnings {
    pub(crate) fn texts(self) -> &'static [&'static str] {
        if self.has_cut_pattern { &["Max prefix expansions limit was reached"] } else { &[] }
    }
    pub(crate) fn reply(self, out: &mut Reply) {
        out.bulk(b"warning");
        out.array(self.texts().len());
        for text in self.texts() {
            out.simple(text);
        }
    }
}
