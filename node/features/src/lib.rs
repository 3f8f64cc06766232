//! This crate has no code. Its manifest gives the libraries that both programs and the tests share the same features in every build,
//! so that Cargo compiles each of them once. `tests/tests/builds.rs` names a feature that is missing there.
