//! What must hold for any bytes that somebody sends or that stand in a file. `cargo test` runs the inputs under `corpus/`, and
//! changed ones. `tests/fuzz/run` has libFuzzer look for inputs that reach further.

use arbitrary::{Arbitrary, Unstructured};

macro_rules! targets {
    ($($name:ident),* $(,)?) => {
        $(mod $name;)*

        /// Each panics if something does not hold for its input.
        pub const TARGETS: &[(&str, fn(&[u8]))] = &[$((stringify!($name), $name::run)),*];

        #[cfg(test)]
        mod tests {
            $(
                #[test]
                fn $name() {
                    crate::changed::check(stringify!($name), super::$name::run);
                }
            )*
        }
    };
}
targets!(
    acl,
    backup,
    bus,
    changes,
    commands,
    cypher,
    extremes,
    file,
    glob,
    graph_bulk,
    graph_effects,
    json,
    payload,
    regions,
    request,
    script,
    search,
    series
);

#[cfg(test)]
mod changed;
mod graphs;
mod memory;

/// An input as libFuzzer's own macro makes it of the bytes.
fn taken<'a, T: Arbitrary<'a>>(input: &'a [u8]) -> Option<T> {
    T::arbitrary_take_rest(Unstructured::new(input)).ok()
}
