//! Prints the items of a file of rustdoc's JSON as `cargo public-api` does, each behind its id and that of its parent.
//!
//! That program prints no ids, and takes minutes to build because it downloads crates with libcurl. This uses its library.

fn main() -> Result<(), public_api::Error> {
    let file = std::env::args_os().nth(1).expect("usage: lister FILE");
    let api = public_api::Builder::from_rustdoc_json(file).omit_blanket_impls(true).sorted(false).build()?;
    for item in api.items() {
        if let Some(parent) = item.parent_id() {
            println!("{}\t{}\t{item}", item.id().0, parent.0);
        }
    }
    Ok(())
}
