//! Three programs that use Shoal's crates as libraries, see docs/library.md. They share an executable to save the time of linking.

mod ask;
mod extract;
mod serve;

use std::error::Error;
use std::process::ExitCode;

const USAGE: &str = "usage: library serve [--DIRECTIVE VALUE]...
       library ask HOST:PORT COMMAND [ARGUMENT]...
       library extract FROM.rdb TO.rdb PREFIX";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match run(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &[String]) -> Result<(), Box<dyn Error>> {
    match args {
        [name, directives @ ..] if name == "serve" => serve::run(directives),
        [name, address, command @ ..] if name == "ask" && !command.is_empty() => ask::run(address, command),
        [name, from, to, prefix] if name == "extract" => extract::run(from, to, prefix),
        _ => Err(USAGE.into()),
    }
}
