//! The scripts and functions that a thread has run. It finds them again without a lock or a count of references that other threads
//! write too.
//!
//! Invariant: it forgets all when the node's cache has dropped a script, or its libraries have changed.

use super::Scripts;
use super::cache::{Script, ScriptFlags, Sha};
use super::library::Library;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Names of functions that are kept, in any letter case. Choice: more than an application has.
const NAMES_MAX: usize = 4096;

/// Where a script's text is.
pub(super) enum Source {
    Script(Arc<Script>),
    Library(Arc<Library>),
}

impl Source {
    pub fn needs_gate(&self) -> &AtomicBool {
        match self {
            Source::Script(script) => &script.needs_gate,
            Source::Library(library) => &library.needs_gate,
        }
    }
    /// Its text has a loop that may have no end.
    pub fn may_loop(&self) -> bool {
        match self {
            Source::Script(script) => script.may_loop,
            Source::Library(library) => library.may_loop,
        }
    }
}

/// A script or a function.
pub(super) struct Known {
    pub source: Source,
    /// SHA-1 of a script, or a function's name: this thread's own copy.
    pub name: Arc<str>,
    pub flags: ScriptFlags,
}

/// See the module's head.
#[derive(Default)]
pub(super) struct KnownScripts {
    scripts: BTreeMap<Sha, Rc<Known>>,
    functions: BTreeMap<Vec<u8>, Rc<Known>>,
    /// Drops of the cache and changes of the libraries.
    seen: (u64, u64),
}

impl KnownScripts {
    fn renew(&mut self, shared: &Scripts) {
        let seen = (shared.cache.drops(), shared.libraries.changes());
        if seen != self.seen || self.functions.len() >= NAMES_MAX {
            *self = KnownScripts { seen, ..KnownScripts::default() };
        }
    }
    pub fn script(&mut self, shared: &Scripts, sha: &Sha) -> Option<Rc<Known>> {
        self.renew(shared);
        self.scripts.get(sha).cloned()
    }
    /// Keeps a script that the node's cache has had since [`KnownScripts::script`] did not find it.
    pub fn add_script(&mut self, script: Arc<Script>) -> Rc<Known> {
        let (sha, name, flags) = (script.sha, Arc::from(&*script.name), script.flags);
        let known = Rc::new(Known { source: Source::Script(script), name, flags });
        self.scripts.insert(sha, known.clone());
        known
    }
    /// `None`: the node has no such function.
    pub fn function(&mut self, shared: &Scripts, name: &[u8]) -> Option<Rc<Known>> {
        self.renew(shared);
        if let Some(known) = self.functions.get(name) {
            return Some(known.clone());
        }
        let set = shared.libraries.set();
        let (library, function) = set.function(name)?;
        let source = Source::Library(library.clone());
        let known = Rc::new(Known { source, name: function.name.as_str().into(), flags: function.flags });
        self.functions.insert(name.to_vec(), known.clone());
        Some(known)
    }
}
