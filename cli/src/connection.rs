//! The options that say which server to reach, and how. They stand before a tool's name or anywhere behind it.
//!
//! Invariant: an option means the same in both places. If it stands in both, the one behind counts.

use crate::client::{self, Address, Login};
use crate::cluster::{AdminError, Result};
use crate::tls::{Tls, TlsOptions};
use crate::uri::Uri;
use clap::{ArgAction, Args};
use std::path::PathBuf;
use std::time::Duration;

pub(crate) const HOST_DEFAULT: &str = "127.0.0.1";
pub(crate) const PORT_DEFAULT: u16 = 6379;

// These structs have no doc comment: clap would take it for the text of the command that includes them.
#[derive(Args, Clone, Default, PartialEq, Debug)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectionOptions {
    /// Server's host [default: 127.0.0.1].
    #[arg(short = 'h', global = true)]
    pub host: Option<String>,
    /// Server's port [default: 6379].
    #[arg(short = 'p', global = true)]
    pub port: Option<u16>,
    #[command(flatten)]
    pub transport: Transport,
    /// Server, login and database in one: redis://user:password@host:port/db, or rediss:// for TLS.
    #[arg(short = 'u', global = true, value_parser = Uri::parse)]
    pub uri: Option<Uri>,
    /// Password. Better: the environment variable REDISCLI_AUTH.
    #[arg(short = 'a', long = "pass", global = true)]
    pub password: Option<String>,
    /// User for the password.
    #[arg(long, global = true)]
    pub user: Option<String>,
    /// Ask for the password on the terminal.
    #[arg(long, global = true, conflicts_with = "password")]
    pub askpass: bool,
    /// Has no effect, since shoal-cli does not warn of a password on the command line.
    #[arg(long, global = true)]
    pub no_auth_warning: bool,
    /// Database number [default: 0].
    #[arg(short = 'n', global = true)]
    pub db: Option<u32>,
    /// Speak RESP3.
    #[arg(short = '3', global = true)]
    pub is_resp3: bool,
    /// Speak TLS.
    #[arg(long, global = true)]
    pub tls: bool,
    /// Name to ask the server for; otherwise the host.
    #[arg(long, global = true)]
    pub sni: Option<String>,
    /// File with the CA certificates to trust; otherwise those of the system.
    #[arg(long, global = true)]
    pub cacert: Option<PathBuf>,
    /// Directory with the CA certificates to trust.
    #[arg(long, global = true)]
    pub cacertdir: Option<PathBuf>,
    /// Do not check the server's certificate.
    #[arg(long, global = true)]
    pub insecure: bool,
    /// Certificate to show to the server.
    #[arg(long, global = true)]
    pub cert: Option<PathBuf>,
    /// Key of that certificate.
    #[arg(long, global = true)]
    pub key: Option<PathBuf>,
}

// The options for the connection that `Options` has no fields for.
#[derive(Args, Clone, Default, PartialEq, Debug)]
pub(crate) struct Transport {
    /// Server's Unix socket, in place of host and port.
    #[arg(short = 's', global = true)]
    socket: Option<String>,
    /// Seconds to wait for a connection, with decimals; 0: no limit [default: 5].
    #[arg(short = 't', global = true, value_name = "SECONDS", value_parser = seconds)]
    connect_timeout: Option<Duration>,
}

// clap's own option for help would take `-h`.
#[derive(Args)]
pub(crate) struct Help {
    /// List the options and commands.
    #[arg(long, global = true, action = ArgAction::Help)]
    help: Option<bool>,
}

/// A server, and how to log in there.
pub(crate) struct Target {
    pub server: Address,
    pub login: Login,
}

/// What is known of the connection before a tool reads its own words.
pub(crate) enum Before<'a> {
    /// The options of the command line so far.
    Options(Box<ConnectionOptions>),
    /// A program that uses the library has chosen. The tool's words cannot change that.
    Chosen { server: Option<&'a Address>, login: &'a Login },
}

impl<'a> Before<'a> {
    /// Adds the options that stand behind the tool's name.
    pub fn and(self, behind: ConnectionOptions) -> Result<Before<'a>> {
        match self {
            Before::Options(before) => Ok(Before::Options(Box::new(behind.or(*before)))),
            chosen if behind == ConnectionOptions::default() => Ok(chosen),
            _ => Err(AdminError::Usage("The options for the connection cannot be given here".into())),
        }
    }

    pub fn target(self) -> Result<Target> {
        match self {
            Before::Options(options) => options.target().map_err(AdminError::Usage),
            Before::Chosen { server, login } => {
                let server = server.cloned().unwrap_or_else(|| ConnectionOptions::default().address());
                Ok(Target { server, login: login.clone() })
            }
        }
    }
}

impl ConnectionOptions {
    /// Asks for the password if that is wanted, and lets `-t` take effect. `Err`: what to tell the user.
    pub fn target(&self) -> std::result::Result<Target, String> {
        if let Some(time) = self.transport.connect_timeout {
            client::choose_connect_timeout(if time.is_zero() { Duration::MAX } else { time });
        }
        Ok(Target { server: self.address(), login: self.login()? })
    }

    /// `-s` counts before `-u`, and that before `-h` and `-p`.
    pub fn address(&self) -> Address {
        let of_uri = || self.uri.as_ref()?.address.clone();
        let own = || Address {
            host: self.host.as_deref().unwrap_or(HOST_DEFAULT).into(),
            port: self.port.unwrap_or(PORT_DEFAULT),
        };
        self.transport.socket.as_deref().map(Address::of_socket).or_else(of_uri).unwrap_or_else(own)
    }

    /// `Err`: the password cannot be read, or files of TLS cannot be used.
    pub fn login(&self) -> std::result::Result<Login, String> {
        let uri = self.uri.clone().unwrap_or_default();
        let asked = self.askpass.then(|| rpassword::prompt_password("Please input password: "));
        let asked = asked.transpose().map_err(|e| format!("The password cannot be read: {e}"))?;
        let given = asked.or(uri.password).or_else(|| self.password.clone());
        let password = given.or_else(|| std::env::var("REDISCLI_AUTH").ok());
        let options = || TlsOptions {
            ca_file: self.cacert.clone(),
            ca_dir: self.cacertdir.clone(),
            certificate: self.cert.clone(),
            key: self.key.clone(),
            name: self.sni.clone(),
            is_insecure: self.insecure,
        };
        let tls = (self.tls || uri.is_tls).then(|| Tls::new(&options())).transpose()?;
        let user = uri.user.or_else(|| self.user.clone());
        Ok(Login { user, password, db: uri.db.or(self.db).unwrap_or(0), is_resp3: self.is_resp3, tls })
    }

    /// Whether a word is one of these options, with its value in the next word.
    pub fn takes_next(word: &str) -> bool {
        let declared = ConnectionOptions::augment_args(clap::Command::new("connection"));
        declared.get_arguments().filter(|option| option.get_action().takes_values()).any(|option| {
            option.get_short().is_some_and(|short| word == format!("-{short}"))
                || option.get_long().is_some_and(|long| word == format!("--{long}"))
        })
    }

    /// Each option as it is here, or else as in `other`.
    fn or(self, other: ConnectionOptions) -> ConnectionOptions {
        ConnectionOptions {
            host: self.host.or(other.host),
            port: self.port.or(other.port),
            transport: Transport {
                socket: self.transport.socket.or(other.transport.socket),
                connect_timeout: self.transport.connect_timeout.or(other.transport.connect_timeout),
            },
            uri: self.uri.or(other.uri),
            password: self.password.or(other.password),
            user: self.user.or(other.user),
            askpass: self.askpass || other.askpass,
            no_auth_warning: self.no_auth_warning || other.no_auth_warning,
            db: self.db.or(other.db),
            is_resp3: self.is_resp3 || other.is_resp3,
            tls: self.tls || other.tls,
            sni: self.sni.or(other.sni),
            cacert: self.cacert.or(other.cacert),
            cacertdir: self.cacertdir.or(other.cacertdir),
            insecure: self.insecure || other.insecure,
            cert: self.cert.or(other.cert),
            key: self.key.or(other.key),
        }
    }
}

fn seconds(text: &str) -> std::result::Result<Duration, String> {
    let time = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    time.ok_or_else(|| "it is a number of seconds, 0 or more".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn parse(line: &str) -> ConnectionOptions {
        let command = clap::Command::new("tool").no_binary_name(true).disable_help_flag(true);
        let matches = ConnectionOptions::augment_args(command).get_matches_from(line.split_whitespace());
        ConnectionOptions::from_arg_matches(&matches).expect("they are declared")
    }

    #[test]
    fn an_option_behind_counts_and_the_others_stay() {
        let before = Before::Options(Box::new(parse("-h db -p 1 --user ann -a old")));
        let Target { server, login } = before.and(parse("-p 2 -a new")).unwrap().target().unwrap();
        assert_eq!(server.to_string(), "db:2");
        assert_eq!((login.user.as_deref(), login.password.as_deref()), (Some("ann"), Some("new")));
    }

    #[test]
    fn a_socket_counts_before_a_uri_and_that_before_a_host() {
        assert_eq!(parse("-h db -u redis://other:7").address().to_string(), "other:7");
        assert_eq!(parse("-s /run/s -u redis://other:7").address().to_string(), "/run/s");
    }

    #[test]
    fn a_program_keeps_the_login_that_it_has_chosen() {
        let login = Login::default();
        assert!(Before::Chosen { server: None, login: &login }.and(parse("")).is_ok());
        assert!(Before::Chosen { server: None, login: &login }.and(parse("-a other")).is_err());
    }

    #[test]
    fn a_time_is_a_number_that_is_not_negative() {
        assert_eq!(seconds("0.5"), Ok(Duration::from_millis(500)));
        assert!(["-1", "nan", "inf", "soon"].iter().all(|text| seconds(text).is_err()));
    }
}
