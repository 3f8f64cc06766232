//! Keeps git inside of this source tree when `main.rs` asks it for the commit: a repository around the tree is not Shoal's.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let manifest = std::path::PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"));
    if let Some(around) = manifest.ancestors().nth(2) {
        println!("cargo:rustc-env=GIT_CEILING_DIRECTORIES={}", around.display());
    }
}
