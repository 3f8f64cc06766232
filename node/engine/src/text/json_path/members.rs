//! Paths of nothing but names of members, such as `$.size.width`. Most are, and they are followed as they are written, without steps.

use super::parse::is_literal;
use storage::value::json::{Item, View};

/// One name or more, with dots between them.
#[derive(Clone, Copy)]
pub struct MemberPath<'t>(&'t [u8]);

impl<'t> MemberPath<'t> {
    /// `None`: it is another path, or none.
    #[inline]
    pub fn of(text: &'t [u8]) -> Option<MemberPath<'t>> {
        let path = match text {
            [b'$'] => return None,
            [b'$', b'.', names @ ..] | [b'.', names @ ..] | names => MemberPath(names),
        };
        path.names().all(|name| !name.is_empty() && name.iter().copied().all(is_literal)).then_some(path)
    }

    /// The value that it leads to.
    pub fn find<'a>(self, root: Item<'a>) -> Option<Item<'a>> {
        self.names().try_fold(root, member)
    }
    /// The value that the names before the last lead to.
    pub fn parent<'a>(self, root: Item<'a>) -> Option<Item<'a>> {
        self.names().take(self.names().count() - 1).try_fold(root, member)
    }
    pub fn last(self) -> &'t [u8] {
        self.names().next_back().expect("there is one at least")
    }

    fn names(self) -> impl DoubleEndedIterator<Item = &'t [u8]> {
        self.0.split(|byte| *byte == b'.')
    }
}

fn member<'a>(of: Item<'a>, name: &[u8]) -> Option<Item<'a>> {
    if let View::Object(members) = of.view() { members.get(name) } else { None }
}
