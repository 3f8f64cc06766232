//! `--rdb` and `--functions-rdb`: a snapshot of the server, as a replica gets it.
//!
//! Invariant: a file gets its name only when it is whole and on the disk. Until then an older one stays as it is.

use super::{Result, refusal};
use crate::client::Client;
use crate::cluster::AdminError;
use crate::cluster::backup::snapshot::Snapshot;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    All,
    Functions,
}

pub(super) fn run(client: Client, path: &Path, content: Content) -> Result<()> {
    let fail =
        |error: io::Error| AdminError::Refused(format!("'{}' cannot be written: {error}", path.display()));
    // Before the server begins a snapshot in vain.
    let mut output = Output::open(path).map_err(fail)?;
    let snapshot = ask(client, content)?;
    let announced = snapshot.announced_len();
    let amount =
        announced.map_or("bytes of bulk transfer until EOF marker".into(), |len| format!("{len} bytes"));
    eprintln!("SYNC sent to master, writing {amount} to '{}'", path.display());
    let len = snapshot.save(&mut output.writer(), &fail)?;
    output.finish().map_err(fail)?;
    match announced {
        Some(_) => eprintln!("Transfer finished with success."),
        None => eprintln!("Transfer finished with success after {len} bytes"),
    }
    Ok(())
}

fn ask(mut client: Client, content: Content) -> Result<Snapshot> {
    Snapshot::prepare(&mut client)?;
    if content == Content::Functions {
        let reply = client.call(&["REPLCONF", "rdb-filter-only", "functions"])?;
        if reply.is_error() {
            return Err(refusal("REPLCONF rdb-filter-only", &reply));
        }
    }
    // Not PSYNC: users that were made for redis-cli have the right to SYNC.
    client.send(&["SYNC"])?;
    Ok(Snapshot::receive(client)?)
}

enum Output {
    /// The standard output, a device or a named pipe.
    Stream(Box<dyn Write>),
    File(Draft),
}

impl Output {
    fn open(path: &Path) -> io::Result<Output> {
        if path == Path::new("-") {
            return Ok(Output::Stream(Box::new(io::stdout())));
        }
        match fs::metadata(path) {
            Ok(old) if old.is_file() => {
                // A link stays one, and who could not read the old file cannot read the new one.
                let draft = Draft::create(fs::canonicalize(path)?)?;
                draft.file.set_permissions(old.permissions())?;
                Ok(Output::File(draft))
            }
            Ok(_) => Ok(Output::Stream(Box::new(File::options().write(true).open(path)?))),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Draft::create(std::path::absolute(path)?).map(Output::File)
            }
            Err(error) => Err(error),
        }
    }

    fn writer(&mut self) -> &mut dyn Write {
        match self {
            Output::Stream(stream) => stream,
            Output::File(draft) => &mut draft.file,
        }
    }

    fn finish(self) -> io::Result<()> {
        match self {
            Output::Stream(mut stream) => stream.flush(),
            Output::File(draft) => draft.publish(),
        }
    }
}

/// A file under a temporary name, beside its goal. It is removed unless it is published; only a signal leaves it behind.
struct Draft {
    file: File,
    path: PathBuf,
    goal: PathBuf,
}

impl Draft {
    /// `goal` is absolute.
    fn create(goal: PathBuf) -> io::Result<Draft> {
        let mut path = goal.clone().into_os_string();
        // Not the id of the process: in a container each run has the same.
        path.push(format!(".{}.partial", jiff::Timestamp::now().as_nanosecond()));
        Ok(Draft { file: File::create_new(&path)?, path: path.into(), goal })
    }

    fn publish(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, &self.goal)?;
        self.goal.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                eprintln!("'{}' cannot be removed: {error}", self.path.display());
            }
            _ => {}
        }
    }
}
