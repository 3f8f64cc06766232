//! The interactive mode: history, completion, hints from COMMAND DOCS, redirects of a cluster.

use crate::client::{Address, Client, ClientError, Login, redirect};
use crate::ctrl_c::CtrlC;
use crate::docs::Docs;
use crate::format::{Style, format};
use crate::password;
use proto::resp::{Value, split_inline};
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{
    Cmd, ConditionalEventHandler, Config, Context, Editor, Event, EventContext, EventHandler, Helper,
    KeyEvent, RepeatCount,
};
use std::borrow::Cow;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

const HISTORY_MAX: usize = 10_000;
/// A command that takes longer has its time printed. As in redis-cli.
const SLOW: Duration = Duration::from_millis(500);

/// A session: a connection, or several to a cluster of which one is current.
pub struct Session {
    login: Login,
    follows_redirects: bool,
    client: Option<Client>,
    address: Address,
    db: u32,
    in_multi: bool,
    /// Only at the prompt.
    ctrl_c: Option<CtrlC>,
}

impl Session {
    pub fn new(address: Address, login: Login, follows_redirects: bool) -> Session {
        Session {
            db: login.db,
            login,
            follows_redirects,
            client: None,
            address,
            in_multi: false,
            ctrl_c: None,
        }
    }

    pub fn connect(&mut self) -> Result<&mut Client, ClientError> {
        if self.client.is_none() {
            let login = Login { db: self.db, ..self.login.clone() };
            let client = Client::connect(&self.address, &login)?;
            self.aim_ctrl_c(&client)?;
            self.client = Some(client);
            self.in_multi = false;
        }
        Ok(self.client.as_mut().expect("just connected"))
    }

    fn aim_ctrl_c(&self, client: &Client) -> Result<(), ClientError> {
        if let Some(ctrl_c) = &self.ctrl_c {
            let handle = client.link().handle().map_err(|e| ClientError::Connect(self.address.clone(), e))?;
            ctrl_c.aim_at(Some(handle));
        }
        Ok(())
    }

    fn disconnect(&mut self) {
        self.client = None;
        self.ctrl_c.iter().for_each(|ctrl_c| ctrl_c.aim_at(None));
    }

    /// Says why a connection has ended. After Ctrl-C there is a new one.
    fn recover(&mut self, error: &ClientError) {
        self.disconnect();
        if !self.ctrl_c.as_ref().is_some_and(CtrlC::take_press) {
            return eprintln!("{error}");
        }
        println!();
        if let Err(error) = self.connect() {
            eprintln!("{error}");
        }
    }

    /// Runs a command; follows redirects where that was asked for. `say` hears about them.
    pub fn call<A: AsRef<[u8]>>(
        &mut self,
        args: &[A],
        say: &mut dyn FnMut(String),
    ) -> Result<Value, ClientError> {
        const REDIRECTS_MAX: usize = 16;
        let mut is_ask = false;
        for _ in 0..REDIRECTS_MAX {
            let client = self.connect()?;
            if is_ask {
                client.call(&["ASKING"])?;
            }
            // In RESP3 a subscription is confirmed by a pushed message.
            let reply = match begins_stream(args) {
                true => client.send(args).and_then(|()| client.receive()),
                false => client.call(args),
            };
            let value = match reply {
                Ok(value) => value,
                Err(error) => {
                    self.disconnect();
                    return Err(error);
                }
            };
            match redirect(&value, &self.address).filter(|_| self.follows_redirects) {
                Some((slot, to, ask)) => {
                    say(format!("-> Redirected to slot [{slot}] located at {to}"));
                    self.address = to;
                    self.disconnect();
                    is_ask = ask;
                }
                None => {
                    self.note(args, &value);
                    return Ok(value);
                }
            }
        }
        Ok(Value::Error("ERR too many redirects".into()))
    }

    /// Whether messages follow this reply to this command.
    pub(crate) fn is_streaming(&self, args: &[Vec<u8>], reply: &Value) -> bool {
        begins_stream(args) && !reply.is_error() && !self.in_multi
    }

    /// Prints the messages of a subscription or of MONITOR. `Ok`: nobody reads the output any more.
    pub(crate) fn print_stream(&mut self, style: Style) -> Result<(), ClientError> {
        let (client, mut output) = (self.connect()?, std::io::stdout());
        while output.write_all(&format(&client.receive()?, style)).and_then(|()| output.flush()).is_ok() {}
        Ok(())
    }

    /// What the prompt shows changes with some commands.
    fn note<A: AsRef<[u8]>>(&mut self, args: &[A], value: &Value) {
        let is = |i: usize, word: &str| {
            args.get(i).is_some_and(|a| a.as_ref().eq_ignore_ascii_case(word.as_bytes()))
        };
        if value.is_error() {
            return;
        }
        if is(0, "SELECT") {
            let number =
                args.get(1).and_then(|a| std::str::from_utf8(a.as_ref()).ok()).and_then(|t| t.parse().ok());
            self.db = number.unwrap_or(self.db);
        }
        self.in_multi =
            (self.in_multi || is(0, "MULTI")) && !is(0, "EXEC") && !is(0, "DISCARD") && !is(0, "RESET");
    }

    fn prompt(&self) -> String {
        if self.client.is_none() {
            return "not connected> ".into();
        }
        let db = if self.db == 0 { String::new() } else { format!("[{}]", self.db) };
        let multi = if self.in_multi { "(TX)" } else { "" };
        format!("{}{db}{multi}> ", self.address)
    }
}

struct Hints {
    docs: Rc<Docs>,
}

impl Helper for Hints {}
impl Validator for Hints {}
impl Highlighter for Hints {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("\x1b[90m{hint}\x1b[0m"))
    }
}
impl Hinter for Hints {
    type Hint = String;
    fn hint(&self, line: &str, at: usize, _: &Context<'_>) -> Option<String> {
        (at == line.len()).then(|| self.docs.hint(line)).flatten()
    }
}
impl Completer for Hints {
    type Candidate = Pair;
    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let names = self.docs.complete(&line[..at]);
        Ok((0, names.iter().map(|n| Pair { display: n.to_string(), replacement: format!("{n} ") }).collect()))
    }
}

/// Ctrl-C on an empty line leaves. On any other it drops the line.
struct LeaveIfEmpty;

impl ConditionalEventHandler for LeaveIfEmpty {
    fn handle(&self, _: &Event, _: RepeatCount, _: bool, context: &EventContext) -> Option<Cmd> {
        context.line().is_empty().then_some(Cmd::EndOfFile)
    }
}

/// Reads lines until the user leaves. Returns the exit code. From now on the process takes SIGINT.
pub fn run(mut session: Session, style: Style) -> i32 {
    match CtrlC::watch() {
        Ok(ctrl_c) => session.ctrl_c = Some(ctrl_c),
        Err(error) => {
            eprintln!("Ctrl-C will stop the program, since signal handlers cannot be installed: {error}")
        }
    }
    let aimed = session.client.as_ref().map_or(Ok(()), |client| session.aim_ctrl_c(client));
    let docs = aimed.and_then(|()| load_docs(&mut session)).unwrap_or_else(|error| {
        session.recover(&error);
        Docs::default()
    });
    let config = Config::builder().max_history_size(HISTORY_MAX).map(|b| b.auto_add_history(false).build());
    let editor = config.and_then(Editor::<Hints, DefaultHistory>::with_config);
    let mut editor = match editor {
        Ok(editor) => editor,
        Err(error) => {
            eprintln!("The terminal cannot be used: {error}");
            return 2;
        }
    };
    editor.set_helper(Some(Hints { docs: Rc::new(docs) }));
    editor.bind_sequence(KeyEvent::ctrl('C'), EventHandler::Conditional(Box::new(LeaveIfEmpty)));
    let history = history_path();
    if let Some(path) = &history {
        let _ = editor.load_history(path);
    }
    read_lines(&mut editor, &mut session, style, history.as_deref())
}

fn load_docs(session: &mut Session) -> Result<Docs, ClientError> {
    Ok(Docs::parse(&session.connect()?.call(&["COMMAND", "DOCS"])?))
}

/// Another server, or another user, may have other commands.
fn reload_docs(editor: &mut Editor<Hints, DefaultHistory>, session: &mut Session) {
    match load_docs(session) {
        Ok(docs) => editor.set_helper(Some(Hints { docs: Rc::new(docs) })),
        Err(error) => session.recover(&error),
    }
}

/// `None`: no history is kept. Who has turned off that of redis-cli wants none here either.
fn history_path() -> Option<PathBuf> {
    let is_off = |path: &std::ffi::OsString| path == "/dev/null";
    let chosen = std::env::var_os("SHOALCLI_HISTFILE")
        .or_else(|| std::env::var_os("REDISCLI_HISTFILE").filter(is_off));
    match chosen {
        Some(path) => (!is_off(&path)).then(|| path.into()),
        None => std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".shoalcli_history")),
    }
}

fn read_lines(
    editor: &mut Editor<Hints, DefaultHistory>,
    session: &mut Session,
    style: Style,
    history: Option<&Path>,
) -> i32 {
    loop {
        let line = match editor.readline(&session.prompt()) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return 0,
            Err(error) => {
                eprintln!("{error}");
                return 2;
            }
        };
        let Some(words) = split_inline(line.as_bytes()) else {
            eprintln!("Invalid argument(s): a quote is not closed");
            continue;
        };
        let Some(first) = words.first().map(|w| String::from_utf8_lossy(w).to_lowercase()) else { continue };
        if !password::is_in(&words) {
            let _ = editor.add_history_entry(line.trim());
            // At once, since the command may never end. A home that cannot be written, as in a container, stops nothing.
            let _ = history.map(|path| editor.append_history(path));
        }
        match first.as_str() {
            "quit" | "exit" => return 0,
            "clear" => {
                let _ = editor.clear_screen();
            }
            "connect" if words.len() == 3 => {
                let text = |i: usize| String::from_utf8_lossy(&words[i]).into_owned();
                match Address::parse(&format!("{}:{}", text(1), text(2))) {
                    Some(address) => {
                        session.address = address;
                        session.disconnect();
                        reload_docs(editor, session);
                    }
                    None => eprintln!("connect takes a host and a port"),
                }
            }
            "help" | "?" => help(editor, &words),
            "auth" => {
                run_line(session, &words, style);
                if session.client.is_some() && !session.in_multi {
                    reload_docs(editor, session);
                }
            }
            _ => run_line(session, &words, style),
        }
    }
}

fn help(editor: &Editor<Hints, DefaultHistory>, words: &[Vec<u8>]) {
    let names: Vec<String> = words[1..].iter().map(|w| String::from_utf8_lossy(w).into_owned()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    match editor.helper().and_then(|h| h.docs.find(&names).map(|(n, doc)| (n, doc.clone()))) {
        Some((n, doc)) => {
            println!(
                "\n  {} {}\n  {}\n",
                names[..n].join(" ").to_uppercase(),
                doc.args.join(" "),
                doc.summary
            );
        }
        None => {
            println!("Type: help COMMAND, a command, `connect HOST PORT`, `clear`, or `quit`. Tab completes.")
        }
    }
}

/// How often to run which command: `5 PING` runs PING five times, as in redis-cli.
pub(crate) fn repeated(words: &[Vec<u8>]) -> (u64, &[Vec<u8>]) {
    let count = words.first().and_then(|word| std::str::from_utf8(word).ok()?.parse().ok());
    match count {
        Some(count @ 1..) if words.len() > 1 => (count, &words[1..]),
        _ => (1, words),
    }
}

fn run_line(session: &mut Session, words: &[Vec<u8>], style: Style) {
    let (repeat, words) = repeated(words);
    let start = Instant::now();
    for _ in 0..repeat {
        let value = match session.call(words, &mut |text| println!("{text}")) {
            Ok(value) => value,
            Err(error) => return session.recover(&error),
        };
        let _ = std::io::stdout().write_all(&format(&value, style));
        if session.is_streaming(words, &value) {
            println!("Reading messages... (press Ctrl-C to quit)");
            return session.print_stream(style).unwrap_or_else(|error| session.recover(&error));
        }
    }
    if style == Style::Typed && start.elapsed() >= SLOW {
        println!("({:.2}s)", start.elapsed().as_secs_f64());
    }
}

fn begins_stream<A: AsRef<[u8]>>(args: &[A]) -> bool {
    let is_named =
        |name: &&str| args.first().is_some_and(|first| first.as_ref().eq_ignore_ascii_case(name.as_bytes()));
    ["subscribe", "psubscribe", "ssubscribe", "monitor"].iter().any(is_named)
}
