//! Runs a server in this process, until a client sends SHUTDOWN.

use node::load_config::{load_args, read_files};
use node::{Config, Real};
use std::error::Error;
use std::io;
use std::sync::Arc;
use storage::RealDisk;

/// `args` are those of `shoal-server`: a configuration file, directives, or both.
pub fn run(args: &[String]) -> Result<(), Box<dyn Error>> {
    let mut stdin = || io::read_to_string(io::stdin());
    let config: Config = load_args(args, &read_files, &mut stdin).map_err(|error| error.to_string())?;
    std::env::set_current_dir(config.get("dir"))?;
    let env = Real::new(Arc::new(RealDisk::new(".")));
    // This thread becomes the control thread. The node starts its workers itself.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(tokio::task::LocalSet::new().block_on(&runtime, node::run(env, config))?)
}
