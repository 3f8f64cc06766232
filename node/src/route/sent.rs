//! The commands on one link that are not answered yet, as they were sent: to know whose the next answer is, and to send them again.
//!
//! Invariant: answers come in the order of the commands.

use std::collections::VecDeque;

/// Room that is given back when nothing is under way.
const KEPT_BYTES: usize = 64 * 1024;

/// See the module's head. `T`: who waits for an answer.
pub struct Unanswered<T> {
    bytes: Vec<u8>,
    /// Where the first command that is not answered begins, and how far they were written.
    first: usize,
    written: usize,
    commands: VecDeque<Sent<T>>,
}

/// A command on its way.
pub struct Sent<T> {
    pub answer: T,
    len: usize,
    /// A transaction has one for each of its commands, of which the last counts.
    pub replies: usize,
    /// Those that have come. They come again if the command is sent again.
    pub seen: usize,
    /// The first error among those.
    pub error: Option<Box<[u8]>>,
    /// Not 0: all its replies count, unless they have more bytes than this.
    pub kept_bytes_max: usize,
}

impl<T> Default for Unanswered<T> {
    fn default() -> Self {
        Unanswered { bytes: Vec::new(), first: 0, written: 0, commands: VecDeque::new() }
    }
}

impl<T> Unanswered<T> {
    pub fn push(&mut self, bytes: &[u8], replies: usize, answer: T) {
        self.bytes.extend_from_slice(bytes);
        self.commands.push_back(Sent {
            answer,
            len: bytes.len(),
            replies,
            seen: 0,
            error: None,
            kept_bytes_max: 0,
        });
    }
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }
    /// Nothing that was written waits for its answer.
    pub fn is_quiet(&self) -> bool {
        self.written <= self.first
    }
    /// What is to be written next.
    pub fn unwritten(&self) -> &[u8] {
        &self.bytes[self.written..]
    }
    pub fn wrote(&mut self, bytes: usize) {
        self.written += bytes;
    }
    /// The command that the next reply belongs to.
    pub fn front(&mut self) -> Option<&mut Sent<T>> {
        self.commands.front_mut()
    }
    pub fn last(&mut self) -> Option<&mut Sent<T>> {
        self.commands.back_mut()
    }
    /// Takes the first command, and looks at what it was, and at whether some of it was written.
    pub fn pop<R>(&mut self, look: impl FnOnce(T, &[u8], bool) -> R) -> Option<R> {
        let is_written = !self.is_quiet();
        let Sent { answer, len, .. } = self.commands.pop_front()?;
        let result = look(answer, &self.bytes[self.first..self.first + len], is_written);
        self.first += len;
        self.written = self.written.max(self.first);
        if self.commands.is_empty() {
            self.bytes.clear();
            self.bytes.shrink_to(KEPT_BYTES);
            (self.first, self.written) = (0, 0);
        } else if self.first > KEPT_BYTES && self.first * 2 > self.bytes.len() {
            self.bytes.drain(..self.first);
            (self.first, self.written) = (0, self.written - self.first);
        }
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_leave_in_order_with_what_was_sent() {
        let mut all = Unanswered::default();
        let command = |i: usize| vec![i as u8; 1 + i % 7 * 1000];
        (0..200).for_each(|i| all.push(&command(i), 1, i));
        let mut written = 0;
        for i in 0..200 {
            let part = all.unwritten().len().min(2_500);
            written += part;
            all.wrote(part);
            assert_eq!(all.pop(|answer, bytes, _| (answer, bytes.to_vec())), Some((i, command(i))));
        }
        assert!(all.is_empty() && written > 0 && all.unwritten().is_empty());
        assert!(all.pop(|_, _, _| ()).is_none());
    }
}
