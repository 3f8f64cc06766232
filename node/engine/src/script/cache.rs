//! Scripts by their SHA-1, for all workers of a node.
//!
//! Invariant: what SCRIPT LOAD put in stays until SCRIPT FLUSH; of scripts that only EVAL brought, the oldest go when
//! there are too many, as from Redis 7.4 on.

use super::reach::Plan;
use crate::spec::flag;
use proto::resp::split_inline;
use regex::bytes::Regex;
use sha1::{Digest, Sha1};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Scripts that EVAL brought and that are kept. Choice: more than an application has, less than generated ones fill.
const EVALUATED_MAX: usize = 5000;
const EVALUATED_BYTES_MAX: usize = 64 << 20;

pub type Sha = [u8; 20];

pub fn hex(sha: &Sha) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digit = |n: u8| DIGITS[usize::from(n)] as char;
    sha.iter().flat_map(|b| [digit(b >> 4), digit(b & 0xF)]).collect()
}

/// Reads the 40 digits of a SHA-1, in either case.
pub fn parse_sha(text: &[u8]) -> Option<Sha> {
    // Without a branch, so that all digits are read at once.
    let value = |c: u8| match c {
        b'0'..=b'9' => c - b'0',
        _ => (c | 0x20).wrapping_sub(b'a').saturating_add(10),
    };
    let mut digits: [u8; 40] = text.try_into().ok()?;
    digits.iter_mut().for_each(|digit| *digit = value(*digit));
    let is_hex = digits.iter().fold(0, |all, digit| all | digit) < 16;
    is_hex.then(|| std::array::from_fn(|at| digits[2 * at] << 4 | digits[2 * at + 1]))
}

pub fn sha_of(body: &[u8]) -> Sha {
    Sha1::digest(body).into()
}

/// What a script or a function says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScriptFlags(u32);

impl ScriptFlags {
    pub const NO_WRITES: u32 = 1 << 0;
    pub const ALLOW_OOM: u32 = 1 << 1;
    pub const ALLOW_STALE: u32 = 1 << 2;
    pub const NO_CLUSTER: u32 = 1 << 3;
    pub const ALLOW_CROSS_SLOT: u32 = 1 << 4;
    /// It says nothing: what it does is judged command by command.
    pub const COMPAT: u32 = 1 << 5;
    pub const NAMES: [(u32, &str); 5] = [
        (Self::NO_WRITES, "no-writes"),
        (Self::ALLOW_OOM, "allow-oom"),
        (Self::ALLOW_STALE, "allow-stale"),
        (Self::NO_CLUSTER, "no-cluster"),
        (Self::ALLOW_CROSS_SLOT, "allow-cross-slot-keys"),
    ];

    pub fn has(self, flags: u32) -> bool {
        self.0 & flags != 0
    }
    pub fn add(&mut self, flags: u32) {
        self.0 |= flags;
    }
    pub fn by_name(name: &[u8], ignore_case: bool) -> Option<u32> {
        let is = |n: &str| match ignore_case {
            true => n.as_bytes().eq_ignore_ascii_case(name),
            false => n.as_bytes() == name,
        };
        Self::NAMES.iter().find(|(_, n)| is(n)).map(|(flag, _)| *flag)
    }
    pub fn names(self) -> Vec<&'static str> {
        Self::NAMES.iter().filter(|(flag, _)| self.has(*flag)).map(|(_, name)| *name).collect()
    }
    /// The flags of the command that runs the script, from the command's own.
    pub fn command_flags(self, command: u64) -> u64 {
        if self.has(Self::COMPAT) {
            return command;
        }
        let mut flags = command & !(flag::STALE | flag::DENYOOM | flag::WRITE | flag::MAY_REPLICATE);
        if !self.has(Self::ALLOW_OOM | Self::NO_WRITES) {
            flags |= flag::DENYOOM;
        }
        if !self.has(Self::NO_WRITES) {
            flags |= flag::WRITE;
        }
        if self.has(Self::ALLOW_STALE) {
            flags |= flag::STALE;
        }
        flags
    }
}

/// A script.
#[derive(Debug)]
pub struct Script {
    pub sha: Sha,
    /// The SHA-1 in hexadecimal digits.
    pub name: Arc<str>,
    pub body: Vec<u8>,
    pub flags: ScriptFlags,
    /// Bytes of `body` before its first line's end, if that is a shebang.
    pub shebang: usize,
    /// It needs more than the slots of its declared keys: it runs under the exclusive global lock.
    pub needs_gate: AtomicBool,
    /// It has a loop, which may have no end.
    pub may_loop: bool,
    is_kept: AtomicBool,
    /// Made when it first runs.
    pub(super) plan: OnceLock<Plan>,
}

impl Script {
    /// Reads the first line. `Err`: what is wrong with it.
    pub fn new(body: &[u8], names_whole_db: impl Fn(&[u8]) -> bool) -> Result<Script, String> {
        let (flags, shebang) = parse_shebang(body)?;
        let sha = sha_of(body);
        Ok(Script {
            sha,
            name: hex(&sha).into(),
            body: body.to_vec(),
            flags,
            shebang,
            needs_gate: AtomicBool::new(quoted_words(body).any(names_whole_db)),
            may_loop: may_loop(body),
            is_kept: AtomicBool::new(false),
            plan: OnceLock::new(),
        })
    }
    pub fn code(&self) -> &[u8] {
        &self.body[self.shebang..]
    }
}

/// The head of a `for` that goes through a table, or counts to its length or to a small number. It takes as long as its data, as a
/// command does.
static BOUNDED_FOR: LazyLock<Regex> = LazyLock::new(|| {
    let (bound, call) = (r"\s*(?:\d{1,3}|#\w+)\s*", r"\((?:[^()]|\([^()]*\))*\)");
    let counting = format!(r"\w+\s*={bound},{bound}(?:,\s*-?[1-9]\s*)?");
    Regex::new(&format!(r"(?-u)^for\s+(?:{counting}|[\w\s,]+\sin\s+i?pairs\s*{call}\s*)do\b"))
        .expect("it is well-formed")
});
/// The table that such a head names, or the name in the head of a function.
static NAME_IN_HEAD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)^(?:for[^(]*\(\s*([\w.]+)\s*(?:[\[)]|or\b)|function\s+([\w.:]+))")
        .expect("it is well-formed")
});
/// Bytes of such a head at most.
const HEAD_BYTES_MAX: usize = 256;
/// Blocks inside one another that are followed. Choice: more than people write.
const DEPTH_MAX: usize = 64;

/// A part of Lua code that `end` closes.
#[derive(Default)]
struct Block<'a> {
    is_loop: bool,
    /// The table that a loop goes through, which it could make grow; or the name of a function, which could call itself.
    name: Option<&'a [u8]>,
}

/// Whether a text has a loop that may have no end, or loops inside one another, or a function that names itself. The word of a loop in a
/// string counts, since it may be loaded; in a comment it does not. What goes by a second name is not followed.
pub fn may_loop(text: &[u8]) -> bool {
    let is_word = |c: &u8| c.is_ascii_alphanumeric() || *c == b'_';
    let (mut at, mut blocks, mut coming) = (0, Vec::<Block>::new(), Block::default());
    while at < text.len() {
        let (before, rest) = text.split_at(at);
        let token = &rest[..token_len(rest, is_word).min(rest.len())];
        let head = &rest[..rest.len().min(HEAD_BYTES_MAX)];
        let name_in = |head| NAME_IN_HEAD.captures(head).and_then(|found| found.get(1).or(found.get(2)));
        let is_field = before.ends_with(b".") && !before.ends_with(b"..");
        let is_here = |name: &[u8]| rest.starts_with(name) && !rest.get(name.len()).is_some_and(is_word);
        let mut words = token.split(|c| !is_word(c));
        let mut len = token.len();
        match token {
            b"for" => {
                let Some(head) = BOUNDED_FOR.find(head).filter(|_| !blocks.iter().any(|b| b.is_loop)) else {
                    return true;
                };
                coming = Block { is_loop: true, name: name_in(head.as_bytes()).map(|name| name.as_bytes()) };
            }
            b"function" => {
                let name = name_in(head);
                len = name.map_or(len, |name| name.end());
                blocks.push(Block { is_loop: false, name: name.map(|name| name.as_bytes()) });
            }
            b"do" | b"if" => blocks.push(std::mem::take(&mut coming)),
            b"end" => _ = blocks.pop(),
            [b'-', b'-', ..] => {}
            _ if words.any(|word| matches!(word, b"while" | b"repeat" | b"for")) => return true,
            _ if !is_field && blocks.iter().filter_map(|block| block.name).any(is_here) => return true,
            _ => {}
        }
        if blocks.len() > DEPTH_MAX {
            return true;
        }
        at += len;
    }
    false
}

/// The length of the comment, string, word or other character with which Lua code begins. It may be more than the text has.
fn token_len(text: &[u8], is_word: impl Fn(&u8) -> bool) -> usize {
    match text {
        [b'-', b'-', rest @ ..] => {
            2 + long_bracket_len(rest).or_else(|| memchr::memchr2(b'\n', b'\r', rest)).unwrap_or(rest.len())
        }
        [quote @ (b'"' | b'\''), ..] => {
            let mut at = 1;
            while text.get(at).is_some_and(|c| c != quote) {
                at += if text[at] == b'\\' { 2 } else { 1 };
            }
            at + 1
        }
        _ => long_bracket_len(text).unwrap_or_else(|| text.iter().take_while(|c| is_word(c)).count().max(1)),
    }
}

/// The length of `[[...]]` or `[==[...]==]`, if the text begins with that.
fn long_bracket_len(text: &[u8]) -> Option<usize> {
    let level = text.strip_prefix(b"[")?.iter().take_while(|c| **c == b'=').count();
    let body = text[1 + level..].strip_prefix(b"[")?;
    let end = [b"]", &text[1..1 + level], b"]"].concat();
    Some(memchr::memmem::find(body, &end).map_or(text.len(), |at| at + 2 * end.len()))
}

/// Words between quotes of one kind: among them are the commands that a script names.
fn quoted_words(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    const WORD_BYTES_MAX: usize = 20;
    let quote = |i: usize| matches!(body[i], b'"' | b'\'');
    (0..body.len()).filter(move |i| quote(*i)).filter_map(move |i| {
        let rest = &body[i + 1..body.len().min(i + 2 + WORD_BYTES_MAX)];
        let len = rest.iter().position(|c| *c == body[i])?;
        let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_');
        (len > 0 && rest[..len].iter().all(is_part)).then_some(&rest[..len])
    })
}

fn parse_shebang(body: &[u8]) -> Result<(ScriptFlags, usize), String> {
    if !body.starts_with(b"#!") {
        return Ok((ScriptFlags(ScriptFlags::COMPAT), 0));
    }
    let end = memchr::memchr(b'\n', body).ok_or("Invalid script shebang")?;
    let parts = split_inline(&body[..end]).filter(|p| !p.is_empty());
    let parts = parts.ok_or("Invalid engine in script shebang")?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if parts[0] != b"#!lua" {
        return Err(format!("Unexpected engine in script shebang: {}", text(&parts[0])));
    }
    let mut flags = ScriptFlags::default();
    for part in &parts[1..] {
        let Some(names) = part.strip_prefix(b"flags=") else {
            return Err(format!("Unknown lua shebang option: {}", text(part)));
        };
        for name in names.split(|c| *c == b',').filter(|_| !names.is_empty()) {
            match ScriptFlags::by_name(name, false) {
                Some(flag) => flags.add(flag),
                None => return Err(format!("Unexpected flag in script shebang: {}", text(name))),
            }
        }
    }
    Ok((flags, end))
}

#[derive(Default, Debug)]
struct Scripts {
    by_sha: BTreeMap<Sha, Arc<Script>>,
    /// Those that only EVAL brought, the oldest first. May name scripts that are kept by now.
    evaluated: VecDeque<Sha>,
    evaluated_bytes: usize,
    bytes: usize,
}

/// See the module's head.
#[derive(Default, Debug)]
pub struct Cache {
    scripts: RwLock<Scripts>,
    flushes: AtomicU64,
    drops: AtomicU64,
    /// By how much the texts that EVAL brought stay below [`EVALUATED_BYTES_MAX`].
    lowered: AtomicUsize,
    /// Scripts that had to make room for others.
    pub evicted: AtomicU64,
}

impl Cache {
    fn read(&self) -> RwLockReadGuard<'_, Scripts> {
        self.scripts.read().unwrap_or_else(PoisonError::into_inner)
    }
    fn write(&self) -> RwLockWriteGuard<'_, Scripts> {
        self.scripts.write().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn get(&self, sha: &Sha) -> Option<Arc<Script>> {
        self.read().by_sha.get(sha).cloned()
    }
    /// The scripts that came with SCRIPT LOAD.
    pub fn kept(&self) -> Vec<Arc<Script>> {
        self.read().by_sha.values().filter(|script| script.is_kept.load(Ordering::Relaxed)).cloned().collect()
    }
    pub fn len(&self) -> usize {
        self.read().by_sha.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Bytes of the scripts' texts.
    pub fn bytes(&self) -> usize {
        self.read().bytes
    }
    /// Of these, the scripts that only EVAL brought.
    #[doc(hidden)]
    pub fn evaluated_bytes(&self) -> usize {
        self.read().evaluated_bytes
    }
    pub(super) fn limit_evaluated(&self, bytes: usize) {
        self.lowered.store(EVALUATED_BYTES_MAX.saturating_sub(bytes), Ordering::Relaxed);
    }
    /// Changes whenever all scripts are forgotten.
    pub fn flushes(&self) -> u64 {
        self.flushes.load(Ordering::Acquire)
    }
    /// Changes whenever a script is forgotten.
    pub(super) fn drops(&self) -> u64 {
        self.drops.load(Ordering::Acquire)
    }

    /// Puts a script in that compiles. `is_kept`: it came with SCRIPT LOAD.
    pub fn insert(&self, script: Arc<Script>, is_kept: bool) -> Arc<Script> {
        let mut scripts = self.write();
        if let Some(known) = scripts.by_sha.get(&script.sha) {
            let known = known.clone();
            if is_kept && !known.is_kept.swap(true, Ordering::Relaxed) {
                scripts.evaluated_bytes -= known.body.len();
            }
            return known;
        }
        script.is_kept.store(is_kept, Ordering::Relaxed);
        scripts.bytes += script.body.len();
        scripts.by_sha.insert(script.sha, script.clone());
        if !is_kept {
            scripts.evaluated.push_back(script.sha);
            scripts.evaluated_bytes += script.body.len();
            let len = scripts.by_sha.len();
            scripts.make_room(EVALUATED_BYTES_MAX - self.lowered.load(Ordering::Relaxed));
            self.evicted.fetch_add((len - scripts.by_sha.len()) as u64, Ordering::Relaxed);
            self.drops.fetch_add((len - scripts.by_sha.len()) as u64, Ordering::AcqRel);
        }
        script
    }

    pub fn flush(&self) {
        *self.write() = Scripts::default();
        self.drops.fetch_add(1, Ordering::AcqRel);
        self.flushes.fetch_add(1, Ordering::AcqRel);
    }
}

impl Scripts {
    fn make_room(&mut self, bytes_max: usize) {
        while self.evaluated.len() > EVALUATED_MAX
            || self.evaluated_bytes > bytes_max && self.evaluated.len() > 1
        {
            let Some(sha) = self.evaluated.pop_front() else { return };
            let is_kept = |s: &Arc<Script>| s.is_kept.load(Ordering::Relaxed);
            if self.by_sha.get(&sha).is_none_or(is_kept) {
                continue;
            }
            if let Some(script) = self.by_sha.remove(&sha) {
                self.evaluated_bytes -= script.body.len();
                self.bytes -= script.body.len();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(text: String) -> Arc<Script> {
        Arc::new(Script::new(text.as_bytes(), |_| false).unwrap())
    }

    #[test]
    fn evaluated_scripts_make_room_for_new_ones() {
        let cache = Cache::default();
        let loaded = cache.insert(script("return 'loaded'".into()), true);
        let first = cache.insert(script("return 0".into()), false);
        let second = cache.insert(script("return 1".into()), false);
        cache.insert(second.clone(), true);
        for i in 2..EVALUATED_MAX + 2 {
            cache.insert(script(format!("return {i}")), false);
        }
        assert!(cache.get(&first.sha).is_none());
        assert!(cache.get(&loaded.sha).is_some() && cache.get(&second.sha).is_some());
        cache.flush();
        assert_eq!((cache.len(), cache.bytes(), cache.flushes()), (0, 0, 1));
    }

    #[test]
    fn a_shebang_names_engine_and_flags() {
        let parse = |text: &str| parse_shebang(text.as_bytes()).map(|(f, len)| (f.names(), len));
        assert_eq!(parse("return 1"), Ok((vec![], 0)));
        assert_eq!(parse("#!lua\n"), Ok((vec![], 5)));
        let both = vec!["no-writes", "allow-stale"];
        assert_eq!(parse("#!lua flags=allow-stale,no-writes\nreturn 1"), Ok((both, 33)));
        assert_eq!(parse("#!lua"), Err("Invalid script shebang".into()));
        assert_eq!(parse("#!not-lua\n"), Err("Unexpected engine in script shebang: #!not-lua".into()));
        assert_eq!(parse("#!lua flags=x\n"), Err("Unexpected flag in script shebang: x".into()));
        assert_eq!(parse("#!lua name=x\n"), Err("Unknown lua shebang option: name=x".into()));
    }

    #[test]
    fn commands_for_the_whole_database_are_seen_in_the_text() {
        let whole = |word: &[u8]| word.eq_ignore_ascii_case(b"flushall");
        let needs = |text: &str| Script::new(text.as_bytes(), whole).unwrap().needs_gate.into_inner();
        assert!(needs("redis.call('FlushAll')"));
        assert!(needs("redis.call(\"flushall\", 'async')"));
        assert!(!needs("redis.call('get', KEYS[1])"));
        assert!(!needs("return 'flushall, and more"));
    }

    #[test]
    fn a_loop_counts_unless_it_is_bounded_or_in_a_comment() {
        for text in [
            "-- for",
            "--[[\nwhile]] return 1",
            "--[=[ ]] for ]=]",
            "local before = 1 -- it's for you",
            "x = '\\",
            "for i = 1, 3 do end for i=#KEYS,1,-1 do end",
            "for _, id in ipairs(redis.call('lrange', KEYS[1], 0, 9)) do redis.call('ping') end",
            "for _, v in ipairs(t) do if v then t2[#t2 + 1] = v.t end end return t",
            "for i = 1, 3 do end local t = f(t) for k in pairs(t) do end",
            "local function call(...) return redis.call('call', ...) end return call()",
            "",
        ] {
            assert!(!may_loop(text.as_bytes()), "{text}");
        }
        for text in [
            "--\rfor",
            "--[[]]for",
            "x = '--' for",
            "x = '\\'--' for",
            "x = [[--]] for",
            "loadstring('for')",
            "--[\nfor",
            "for i = 1, 1e9 do end",
            "for i = 1, 2, 0 do end",
            "for i = 1, ARGV[1] do end",
            "for i = 1, #t ^ 99 do end",
            "for k in pairs(t) and f do end",
            "for i = 1, 999 do for j = 1, 999 do end end",
            "for i = 1, #t do if i then end for k in pairs(u) do end end",
            "for i, v in ipairs(t) do t[i + 1] = v end",
            "for _, v in ipairs(job.queue or {}) do if v then end table.insert(job.queue, v) end",
            "local function f(n) return f(n) end",
            "function m.f(n) return n..m.f(n) end",
        ] {
            assert!(may_loop(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn a_digest_has_forty_hexadecimal_digits() {
        let sha = sha_of(b"return 1");
        assert_eq!(parse_sha(hex(&sha).to_uppercase().as_bytes()), Some(sha));
        assert_eq!(parse_sha(&hex(&sha).as_bytes()[1..]), None);
        for byte in 0..=u8::MAX {
            let expected = char::from(byte).to_digit(16).map(|digit| [digit as u8 * 0x11; 20]);
            assert_eq!(parse_sha(&[byte; 40]), expected, "{byte}");
        }
    }
}
