//! Commands of every family with long, deep and repeated arguments: see [`workload::extremes`]. Each has the stack of a worker and a cap
//! on its memory. libFuzzer caps its time.

use crate::memory::peak_of;

/// What a command may build, doubled by a growing buffer, with the client's copy of the reply and the decoded form of that.
const BYTES_MAX: usize = 6 * (256 << 20);
const COMMANDS_MAX: usize = 24;

pub fn run(input: &[u8]) {
    let Some((seed, rest)) = input.split_first_chunk() else { return };
    // The first byte says how many of the three edits count.
    let edits = |bytes: &[u8; 13]| bytes[1..].as_chunks().0[..1 + usize::from(bytes[0] % 3)].to_vec();
    let edits: Vec<_> = rest.as_chunks().0.iter().take(COMMANDS_MAX).map(edits).collect();
    let is_loud = std::env::var_os("FUZZ_SHOW").is_some();
    let watch = |text: &str, run: &mut dyn FnMut()| {
        if is_loud {
            eprintln!("{text}");
        }
        let bytes = peak_of(run);
        assert!(bytes <= BYTES_MAX, "{} MiB for {text}", bytes >> 20);
    };
    // A new thread has the stack that workers have.
    std::thread::scope(|scope| _ = scope.spawn(|| workload::extremes::check(u64::from_le_bytes(*seed), &edits, watch)));
}
