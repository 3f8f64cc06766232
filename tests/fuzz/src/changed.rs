//! Inputs of the corpus, and what becomes of them when a few bytes change.

use engine::Rng;
use std::path::{Path, PathBuf};

/// Choice: some seconds for all targets together.
const INPUTS: u64 = 2_000;
const EDITS_MAX: u64 = 6;
const BYTES_MAX: usize = 4096;

/// Keeps the input that a target panics with.
struct Kept<'a> {
    target: &'a str,
    input: &'a [u8],
}

impl Drop for Kept<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let path = std::env::temp_dir().join(format!("fuzz-{}-{}", self.target, std::process::id()));
            let is_kept = std::fs::write(&path, self.input).is_ok();
            eprintln!(
                "the input is {}",
                if is_kept { path.display().to_string() } else { format!("{:?}", self.input) }
            );
            eprintln!("To have it run always, move it to tests/fuzz/corpus/{}", self.target);
        }
    }
}

fn run(target: &str, run: fn(&[u8]), input: &[u8]) {
    let _kept = Kept { target, input };
    run(input);
}

/// FUZZ_SEED chooses the changes, FUZZ_INPUTS how many there are.
pub fn check(target: &str, function: fn(&[u8])) {
    let number =
        |name: &str, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let mut rng = Rng::new(number("FUZZ_SEED", 1));
    let mut files: Vec<PathBuf> =
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target))
            .expect("a folder for each target")
            .map(|entry| entry.expect("a file").path())
            .collect();
    files.sort();
    let corpus: Vec<Vec<u8>> = files.iter().map(|path| std::fs::read(path).expect("a file")).collect();
    corpus.iter().for_each(|input| run(target, function, input));
    // One input of this target takes as long as thousands of others. `tests/fuzz/run` searches with it.
    let inputs = if target == "extremes" { 0 } else { number("FUZZ_INPUTS", INPUTS) };
    for _ in 0..inputs {
        let mut input = any(&corpus, &mut rng).clone();
        for _ in 0..=rng.below(EDITS_MAX) {
            change(&mut input, any::<Vec<u8>>(&corpus, &mut rng), &mut rng);
        }
        input.truncate(BYTES_MAX);
        run(target, function, &input);
    }
}

fn any<'a, T>(all: &'a [T], rng: &mut Rng) -> &'a T {
    &all[rng.below(all.len() as u64) as usize]
}

/// A part of these bytes, also an empty one.
fn part(length: usize, rng: &mut Rng) -> std::ops::Range<usize> {
    let from = rng.below(length as u64 + 1) as usize;
    let to = from + rng.below((length - from) as u64 + 1) as usize;
    from..to
}

/// One edit. `other`: an input from which bytes may come.
fn change(input: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    const TELLING: &[u8] = &[0, 1, 0x7f, 0x80, 0xff, b'0', b'9', b'-', b'*', b'$', b' ', b'\n', b'"', b'\\'];
    let at = rng.below(input.len() as u64 + 1) as usize;
    match rng.below(6) {
        0 if at < input.len() => input[at] ^= 1 << rng.below(8),
        1 if at < input.len() => input[at] = *any(TELLING, rng),
        2 => input.insert(at, rng.next_u64() as u8),
        3 => drop(input.drain(part(input.len(), rng))),
        4 => {
            let copy = input[part(input.len(), rng)].to_vec();
            input.splice(at..at, copy);
        }
        _ => {
            let copy = other[part(other.len(), rng)].to_vec();
            let end = (at + copy.len()).min(input.len());
            input.splice(at..end, copy);
        }
    }
}
