//! Where the title of the process stands that tools such as ps show.
//!
//! The kernel shows the memory in which the process found its arguments, and goes on into the environment behind them if
//! the last byte of the arguments is not 0. So a title is written there, as setproctitle of the BSDs, and of Redis, does;
//! the environment moves to the heap before.

use std::ops::Range;

/// The memory that the kernel shows as the process's arguments.
pub struct Place {
    arguments: Range<usize>,
    /// Behind the environment, if that follows at once; else that of the arguments.
    end: usize,
}

impl Place {
    /// Finds it and moves the environment out of it. `None`: the kernel does not tell.
    ///
    /// # Safety
    /// No other thread runs, and nothing uses the process's arguments in place afterwards.
    pub unsafe fn claim() -> Option<Place> {
        let place = Place::of(crate::os::arguments_and_environment()?)?;
        // A name such as `=C:` cannot be set again. The server reads no such variable.
        for (name, value) in std::env::vars_os()
            .filter(|(name, _)| !name.is_empty() && !name.as_encoded_bytes().contains(&b'='))
        {
            // SAFETY: this is the only thread, says the caller. The C library puts what is set onto the heap.
            unsafe { std::env::set_var(name, value) };
        }
        Some(place)
    }

    fn of([arg_start, arg_end, env_start, env_end]: [usize; 4]) -> Option<Place> {
        let end = if env_start == arg_end { env_end.max(arg_end) } else { arg_end };
        (arg_start > 0 && arg_start < arg_end).then_some(Place { arguments: arg_start..arg_end, end })
    }

    /// Writes as much of a title as there is room for.
    pub fn write(&mut self, title: &str) {
        // SAFETY: the kernel said that this memory holds the arguments and the environment, which `claim` moved away;
        // nothing else reads or writes it.
        let memory = unsafe {
            std::slice::from_raw_parts_mut(self.arguments.start as *mut u8, self.end - self.arguments.start)
        };
        fill(memory, self.arguments.len(), title.as_bytes());
    }
}

/// `arguments`: bytes of `memory` that held them. While the last of these is 0 the kernel shows all of them, with the zeros
/// behind a shorter title.
fn fill(memory: &mut [u8], arguments: usize, title: &[u8]) {
    memory.fill(0);
    let len = title.len().min(memory.len() - 1);
    memory[..len].copy_from_slice(&title[..len]);
    if len < arguments - 1 {
        memory[arguments - 1] = b'.';
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_stops_behind_the_title() {
        // As the kernel reads it: all arguments if the last byte is 0, else up to the first 0.
        let shown = |title: &str| {
            let mut memory = *b"prog\0arg\0A=1\0B=2\0";
            fill(&mut memory, 9, title.as_bytes());
            let end = if memory[8] == 0 { 9 } else { memory.iter().position(|b| *b == 0).unwrap() };
            String::from_utf8(memory[..end].to_vec()).unwrap()
        };
        assert_eq!(shown("1234"), "1234");
        assert_eq!(shown("1234567"), "1234567");
        assert_eq!(shown("12345678"), "12345678\0");
        assert_eq!(shown("123456789"), "123456789");
        assert_eq!(shown(&"x".repeat(99)), "x".repeat(16));
    }

    #[test]
    fn the_place_includes_the_environment_if_that_follows_at_once() {
        let place = Place::of([100, 200, 200, 300]).unwrap();
        assert_eq!((place.arguments, place.end), (100..200, 300));
        assert_eq!(Place::of([100, 200, 208, 300]).unwrap().end, 200);
        assert!(Place::of([0; 4]).is_none());
    }
}
