//! A server of its own for one snapshot file: on this machine, with a random password, for as long as the file is read.

use crate::client::{Address, Client, ClientError, Login};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Becomes the server. What stays beside it waits for the end of the standard input, which comes with the end of this process,
/// however that ends. Then it ends the server, unless a word has come that it has ended already, and removes its folder. `$1` is
/// the program, `$2` the folder.
const SCRIPT: &str = r#"exec 3<&0
{ [ "$(cat <&3)" ] || kill -9 $$; rm -rf "$2"; } > /dev/null 2>&1 &
exec "$1" shoal.conf 3<&- < /dev/null > log 2>&1"#;

const LOOK: Duration = Duration::from_millis(10);

pub struct RdbServer {
    pub address: Address,
    pub login: Login,
    /// Ends the server when it is dropped.
    pub process: Process,
}

pub struct Process {
    child: Child,
    folder: PathBuf,
}

impl RdbServer {
    /// Returns when the file is in memory. `Err`: why it cannot be read.
    pub fn start(file: &Path) -> Result<RdbServer, String> {
        let password = random_word().map_err(|e| format!("no random numbers: {e}"))?;
        let port = free_port().map_err(|e| format!("no free port: {e}"))?;
        let process = Process::start(file, port, &password)?;
        let address = Address { host: "127.0.0.1".into(), port };
        let login = Login { password: Some(password), ..Login::default() };
        RdbServer::wait(process, address, login)
    }

    /// Loading takes as long as it takes. If the server cannot read the file, it ends.
    fn wait(mut process: Process, address: Address, login: Login) -> Result<RdbServer, String> {
        loop {
            if !matches!(process.child.try_wait(), Ok(None)) {
                return Err(process.last_words());
            }
            match Client::connect(&address, &login).and_then(|mut client| client.call(&["PING"])) {
                Ok(answer) if !answer.is_error() => {
                    return Ok(RdbServer { address, login, process });
                }
                Ok(_) | Err(ClientError::Connect(..) | ClientError::Broken(..)) => std::thread::sleep(LOOK),
                Err(error) => return Err(error.to_string()),
            }
        }
    }
}

impl Process {
    fn start(file: &Path, port: u16, password: &str) -> Result<Process, String> {
        let fail = |e: std::io::Error| e.to_string();
        let file = file.canonicalize().map_err(fail)?;
        fs::File::open(&file).map_err(fail)?;
        let folder = std::env::temp_dir().join(format!("shoal-restore-{}-{port}", std::process::id()));
        fs::DirBuilder::new().mode(0o700).create(&folder).map_err(fail)?;
        // It takes no writes, or it would add the waiting entries of change feeds to streams of its own.
        let settings = format!(
            "bind 127.0.0.1\nport {port}\nrequirepass {password}\nsave \"\"\nappendonly no\ndbfilename dump.rdb\nmin-replicas-to-write 1\n"
        );
        fs::write(folder.join("shoal.conf"), settings).map_err(fail)?;
        // The snapshot of a region would otherwise take the place of that region.
        fs::write(folder.join(format!("region-{port}.conf")), "detached from any region\n").map_err(fail)?;
        std::os::unix::fs::symlink(file, folder.join("dump.rdb")).map_err(fail)?;
        let child = Command::new("sh")
            .args(["-c", SCRIPT, "sh"])
            .args([&server_program(), &folder])
            .current_dir(&folder)
            .stdin(Stdio::piped())
            // Ctrl-C is for this process alone.
            .process_group(0)
            .spawn();
        Ok(Process { child: child.map_err(|e| format!("sh cannot be run: {e}"))?, folder })
    }

    /// What the server has said before it ended by itself.
    fn last_words(&mut self) -> String {
        // Its id may belong to another process by now.
        let _ = self.child.stdin.as_mut().map(|stdin| stdin.write_all(b"ended"));
        self.log().lines().last().unwrap_or("shoal-server does not start").to_string()
    }

    /// What the server has said that it leaves out of the file, such as the data of a module.
    pub fn omissions(&self) -> Vec<String> {
        let log = self.log();
        let lines = log.lines().filter(|line| line.contains(" left out"));
        // Behind the process id, the time and the level.
        lines.map(|line| line.split_once(" # ").map_or(line, |(_, text)| text).to_string()).collect()
    }

    fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.join("log")).unwrap_or_default()).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Closes the standard input first.
        let _ = self.child.wait();
    }
}

/// The one beside this program, or else that of the PATH.
pub fn server_program() -> PathBuf {
    let own = std::env::current_exe().ok().map(|own| own.with_file_name("shoal-server"));
    own.filter(|path| path.exists()).unwrap_or_else(|| "shoal-server".into())
}

fn free_port() -> std::io::Result<u16> {
    Ok(TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port())
}

fn random_word() -> std::io::Result<String> {
    let mut bytes = [0u8; 16];
    fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes.iter().map(|b| format!("{b:02x}")).collect())
}
