//! Loading: the base, then the increments in order, each handed out in parts: RDB, and units of commands.
//!
//! What is handed out stands in the reader's memory, so that nothing is allocated for a command or a short string.

use super::AofError;
use super::manifest::Manifest;
use super::parse::{Command, Piece, piece};
use super::units::{Found, Units};
use crate::Disk;
use crate::rdb::{Decoder, Event, LoadOptions, Packed};
use std::io::Read;

/// How to load.
#[derive(Clone, Debug)]
pub struct AofOptions {
    pub rdb: LoadOptions,
    /// `aof-load-truncated`: whether the last file may end inside a unit, which is then cut off.
    pub load_truncated: bool,
    /// How many bytes at the end of the last file may be no commands at all and still be cut off, as a power failure
    /// leaves them (Redis 8's `aof-load-corrupt-tail-max-size`). 0 refuses, as Redis 7.0 does.
    pub corrupt_tail_max: u64,
}

impl Default for AofOptions {
    fn default() -> AofOptions {
        AofOptions { rdb: LoadOptions::default(), load_truncated: true, corrupt_tail_max: 0 }
    }
}

/// What a file holds, in order.
pub enum Part<'a> {
    /// More of an RDB base or preamble. What is not read of it is left out.
    Rdb(RdbPart<'a>),
    /// Some units of commands: 32 at most, or as many as [`load_batches`] was told.
    Units(&'a Units<'a>),
    /// So many bytes more of the files were read.
    Read(u64),
}

/// What has come of an RDB file and was not read yet.
pub struct RdbPart<'a> {
    decoder: &'a mut Decoder,
    path: &'a str,
    is_last: bool,
}

impl RdbPart<'_> {
    /// The decoder, the path of its file, and whether it has all bytes of that.
    pub fn parts(&mut self) -> (&mut Decoder, &str, bool) {
        (self.decoder, self.path, self.is_last)
    }
    /// As [`Decoder::allow_thin`].
    pub fn allow_thin(&mut self) {
        self.decoder.allow_thin();
    }
    /// As [`Decoder::next_packed`].
    pub fn next_packed(&mut self, bytes: &mut Vec<u8>) -> Result<Option<Packed>, AofError> {
        if self.is_last {
            return Ok(self.next()?.map(Packed::Event));
        }
        self.decoder.next_packed(bytes).map_err(|error| AofError::Rdb { file: self.path.into(), error })
    }
    /// As [`Decoder::next`].
    #[expect(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<Event>, AofError> {
        let event = if self.is_last { self.decoder.next_at_end() } else { self.decoder.next() };
        event.map_err(|error| AofError::Rdb { file: self.path.into(), error })
    }
}

/// As [`Part`], each event and each unit by itself.
pub enum Item {
    /// From an RDB base or preamble.
    Rdb(Event),
    /// Commands to be executed all or none: one, or those between MULTI and EXEC (without these two).
    Unit(Vec<Command>),
    /// So many bytes more of the files were read.
    Read(u64),
}

impl Item {
    fn each_of<E: From<AofError>>(
        part: Part<'_>,
        each: &mut dyn FnMut(Item) -> Result<(), E>,
    ) -> Result<(), E> {
        match part {
            Part::Rdb(mut rdb) => {
                while let Some(event) = rdb.next()? {
                    each(Item::Rdb(event))?;
                }
            }
            Part::Units(units) => {
                for unit in units.iter() {
                    let commands = unit.commands().map(|args| args.map(<[u8]>::to_vec).collect());
                    each(Item::Unit(commands.collect()))?;
                }
            }
            Part::Read(bytes) => each(Item::Read(bytes))?,
        }
        Ok(())
    }
}

/// The end of a file that is no whole unit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// Where the last whole unit ends: what is behind may be cut off.
    pub valid: u64,
    /// The file's length.
    pub len: u64,
    /// `None`: the file ends inside a unit. Else what is wrong with its bytes.
    pub corrupt: Option<&'static str>,
}

/// What loading did besides handing out items.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadReport {
    /// The last file and its tail, which was cut off (and the cut synced).
    pub cut: Option<(String, TornTail)>,
    pub units: u64,
}

const CHUNK: usize = 1 << 20;
/// Units that are handed out together at most. Choice: as many keys as a worker looks up together.
pub const UNITS_MAX: usize = 32;

/// As [`load_parts`], each event and each unit by itself.
pub fn load_manifest<E: From<AofError>>(
    disk: &dyn Disk,
    dir: &str,
    manifest: &Manifest,
    options: &AofOptions,
    each: &mut dyn FnMut(Item) -> Result<(), E>,
) -> Result<LoadReport, E> {
    load_parts(disk, dir, manifest, options, &mut |part| Item::each_of(part, each))
}

/// Loads the set of files of `manifest` in the folder `dir`. None is loaded if one is missing: each was there before the
/// manifest named it. Whatever `each` returns as an error stops loading.
pub fn load_parts<E: From<AofError>>(
    disk: &dyn Disk,
    dir: &str,
    manifest: &Manifest,
    options: &AofOptions,
    each: &mut dyn FnMut(Part<'_>) -> Result<(), E>,
) -> Result<LoadReport, E> {
    load_batches(disk, dir, manifest, options, UNITS_MAX, each)
}

/// As [`load_parts`], with up to `units_max` units in a part.
pub fn load_batches<E: From<AofError>>(
    disk: &dyn Disk,
    dir: &str,
    manifest: &Manifest,
    options: &AofOptions,
    units_max: usize,
    each: &mut dyn FnMut(Part<'_>) -> Result<(), E>,
) -> Result<LoadReport, E> {
    let io = |file: &str, error| AofError::Io { file: file.into(), error };
    let mut report = LoadReport::default();
    let files: Vec<String> =
        manifest.base.iter().chain(&manifest.increments).map(|f| format!("{dir}/{}", f.name)).collect();
    for path in &files {
        if !disk.exists(path).map_err(|e| io(path, e))? {
            return Err(AofError::Missing { file: path.clone() }.into());
        }
    }
    let count = files.len();
    for (i, path) in files.into_iter().enumerate() {
        let tail = load_file_parts(disk, &path, options, units_max, &mut report.units, each)?;
        let Some(tail) = tail else { continue };
        let may_cut = match tail.corrupt {
            None => options.load_truncated,
            Some(_) => options.load_truncated && tail.len - tail.valid <= options.corrupt_tail_max,
        };
        if i + 1 < count || !may_cut {
            return Err(match tail.corrupt {
                None => AofError::Truncated { file: path, offset: tail.valid },
                Some(what) => AofError::Corrupt { file: path, offset: tail.valid, what },
            }
            .into());
        }
        disk.truncate(&path, tail.valid).map_err(|e| io(&path, e))?;
        report.cut = Some((path, tail));
    }
    Ok(report)
}

/// Loads one file: RDB, commands, or RDB followed by commands. Counts units into `units`. `Some`: the file's end is
/// torn; nothing behind `valid` was handed out.
pub fn load_file<E: From<AofError>>(
    disk: &dyn Disk,
    path: &str,
    options: &AofOptions,
    units: &mut u64,
    each: &mut dyn FnMut(Item) -> Result<(), E>,
) -> Result<Option<TornTail>, E> {
    load_file_parts(disk, path, options, UNITS_MAX, units, &mut |part| Item::each_of(part, each))
}

fn load_file_parts<E: From<AofError>>(
    disk: &dyn Disk,
    path: &str,
    options: &AofOptions,
    units_max: usize,
    units: &mut u64,
    each: &mut dyn FnMut(Part<'_>) -> Result<(), E>,
) -> Result<Option<TornTail>, E> {
    let io = |error| AofError::Io { file: path.into(), error };
    let mut source = Source { read: disk.open_read(path).map_err(io)?, path, done: false };
    let mut buffer = Vec::new();
    while buffer.len() < 6 && source.fill(&mut buffer, each)? {}
    let mut before = 0;
    if buffer.starts_with(b"REDIS") || buffer.starts_with(b"VALKEY") {
        let mut decoder = Decoder::new(options.rdb.clone());
        while !decoder.is_ended() {
            decoder.push(&buffer);
            each(Part::Rdb(RdbPart { decoder: &mut decoder, path, is_last: source.done }))?;
            let mut left = RdbPart { decoder: &mut decoder, path, is_last: source.done };
            while left.next()?.is_some() {}
            buffer.clear();
            if !decoder.is_ended() {
                source.fill(&mut buffer, each)?;
            }
        }
        before = decoder.offset();
        buffer = decoder.rest().to_vec();
    }
    Commands { source, buffer, at: 0, before, valid: before, found: Found::default(), units_max }
        .run(units, each)
}

struct Source<'a> {
    read: Box<dyn Read + Send>,
    path: &'a str,
    done: bool,
}

impl Source<'_> {
    /// Appends the next chunk; `false` at the end of the file.
    fn fill<E: From<AofError>>(
        &mut self,
        buffer: &mut Vec<u8>,
        each: &mut dyn FnMut(Part<'_>) -> Result<(), E>,
    ) -> Result<bool, E> {
        let read = (&mut self.read).take(CHUNK as u64).read_to_end(buffer);
        let n = read.map_err(|error| AofError::Io { file: self.path.into(), error })?;
        each(Part::Read(n as u64))?;
        self.done = n == 0;
        Ok(n > 0)
    }
}

/// The part of a file that holds commands.
struct Commands<'a> {
    source: Source<'a>,
    /// From the begin of the first unit that was not handed out.
    buffer: Vec<u8>,
    at: usize,
    /// Offset of the buffer's begin in the file.
    before: u64,
    /// Offset behind the last whole unit.
    valid: u64,
    found: Found,
    units_max: usize,
}

impl Commands<'_> {
    fn run<E: From<AofError>>(
        mut self,
        units: &mut u64,
        each: &mut dyn FnMut(Part<'_>) -> Result<(), E>,
    ) -> Result<Option<TornTail>, E> {
        let mut need = 1;
        loop {
            while self.buffer.len() - self.at < need {
                self.hand_out(units, each)?;
                self.cut();
                if !self.source.fill(&mut self.buffer, each)? {
                    return Ok(self.end());
                }
            }
            match self.next() {
                Ok(None) => need = 1,
                Ok(Some(more)) => need = more,
                Err(what) => {
                    self.hand_out(units, each)?;
                    return Ok(Some(self.corrupt(what, each)?));
                }
            }
            if self.found.len() >= self.units_max {
                self.hand_out(units, each)?;
            }
        }
    }

    /// Reads a command or an annotation. `Some`: it is not whole; worth trying again with this many bytes.
    fn next(&mut self) -> Result<Option<usize>, &'static str> {
        match piece(&self.buffer, self.at, self.found.args())? {
            Piece::More(n) => return Ok(Some(n)),
            Piece::Note(n) => self.at += n,
            Piece::Command(n) => {
                self.found.take(&self.buffer, self.at..self.at + n)?;
                self.at += n;
            }
        }
        if !self.found.is_open() {
            self.valid = self.before + self.at as u64;
        }
        Ok(None)
    }

    fn hand_out<E: From<AofError>>(
        &mut self,
        units: &mut u64,
        each: &mut dyn FnMut(Part<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.found.len() > 0 {
            *units += self.found.len() as u64;
            each(Part::Units(&self.found.units(&self.buffer)))?;
            self.found.forget_units(0);
        }
        Ok(())
    }

    /// Drops the bytes of units that were handed out.
    fn cut(&mut self) {
        let cut = (self.valid - self.before) as usize;
        self.found.forget_units(cut);
        self.buffer.drain(..cut);
        self.before += cut as u64;
        self.at -= cut;
    }

    fn end(&self) -> Option<TornTail> {
        let len = self.before + self.buffer.len() as u64;
        (len > self.valid).then_some(TornTail { valid: self.valid, len, corrupt: None })
    }

    fn corrupt<E: From<AofError>>(
        mut self,
        what: &'static str,
        each: &mut dyn FnMut(Part<'_>) -> Result<(), E>,
    ) -> Result<TornTail, E> {
        // The length is needed to tell a torn tail from damage in the middle.
        loop {
            self.before += self.buffer.len() as u64;
            self.buffer.clear();
            if !self.source.fill(&mut self.buffer, each)? {
                return Ok(TornTail { valid: self.valid, len: self.before, corrupt: Some(what) });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::aof::encode_command;
    use crate::rdb::{Access, Format, RdbWriter, write_record};
    use crate::{MemDisk, ValueRef};

    fn commands(lines: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        for line in lines {
            encode_command(&mut out, &line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
        out
    }
    fn rdb() -> Vec<u8> {
        let (mut writer, mut out, mut record) = (RdbWriter::new(Format::default()), Vec::new(), Vec::new());
        writer.header(&[(b"aof-base", b"1")], &mut out);
        write_record(&mut record, &Format::default(), b"key", ValueRef::Str(b"rdb"), None, Access::None);
        writer.records(0, &record, &mut out);
        writer.finish(&mut out);
        out
    }
    fn put(disk: &MemDisk, path: &str, bytes: &[u8]) {
        disk.create(path).unwrap().write(bytes).unwrap();
    }
    /// Keys and units as text, one string each.
    fn load(
        disk: &MemDisk,
        manifest: &str,
        options: &AofOptions,
    ) -> (Vec<String>, Result<LoadReport, AofError>) {
        let manifest = Manifest::parse(manifest.as_bytes()).unwrap();
        let mut seen = Vec::new();
        let report = load_manifest(disk, "d", &manifest, options, &mut |item| {
            match item {
                Item::Rdb(Event::Key(r)) => seen.push(format!("key {}", String::from_utf8_lossy(&r.key))),
                Item::Rdb(_) | Item::Read(_) => {}
                Item::Unit(unit) => {
                    let text = |c: &Command| String::from_utf8(c.join(&b' ')).unwrap();
                    seen.push(unit.iter().map(text).collect::<Vec<_>>().join("; "));
                }
            }
            Ok(())
        });
        (seen, report)
    }
    fn disk() -> MemDisk {
        let disk = MemDisk::new();
        disk.create_dir("d").unwrap();
        disk
    }
    const TWO: &str = "file b seq 1 type b\nfile i seq 1 type i\n";

    #[test]
    fn base_and_increments_in_order() {
        let disk = disk();
        put(&disk, "d/b", &rdb());
        let mut first = commands(&["SELECT 0", "SET a 1"]);
        first.extend_from_slice(b"#TS:1700000000\r\n");
        first.extend(commands(&["MULTI", "SET b 2", "SET c 3", "EXEC", "DEL a"]));
        put(&disk, "d/i", &first);
        put(&disk, "d/j", b"");
        let manifest = "file b seq 1 type b\nfile i seq 1 type i\nfile j seq 2 type i\n";
        let (seen, report) = load(&disk, manifest, &AofOptions::default());
        assert_eq!(seen, ["key key", "SELECT 0", "SET a 1", "SET b 2; SET c 3", "DEL a"]);
        assert_eq!(report.unwrap(), LoadReport { cut: None, units: 4 });
    }

    #[test]
    fn a_missing_increment_is_named_before_anything_is_loaded() {
        let disk = disk();
        put(&disk, "d/b", &rdb());
        let (seen, report) = load(&disk, TWO, &AofOptions::default());
        assert!(seen.is_empty() && matches!(&report, Err(AofError::Missing { file }) if file == "d/i"));
        let (_, report) = load(&disk, "file i seq 1 type i", &AofOptions::default());
        assert!(report.unwrap_err().to_string().contains("d/i is missing"));
    }

    #[test]
    fn the_old_single_file_has_a_preamble() {
        let disk = disk();
        put(&disk, "d/b", &[rdb(), commands(&["SET a 1"])].concat());
        let (seen, report) = load(&disk, "file b seq 1 type b", &AofOptions::default());
        assert_eq!((seen, report.unwrap().units), (vec!["key key".into(), "SET a 1".into()], 1));
    }

    #[test]
    fn a_file_cut_anywhere_gives_the_whole_units_before_the_cut() {
        let whole = commands(&["SET a 1", "MULTI", "SET b 2", "EXEC", "SET c 3"]);
        let ends = [commands(&["SET a 1"]).len(), whole.len() - commands(&["SET c 3"]).len(), whole.len()];
        for cut in 0..=whole.len() {
            let disk = disk();
            put(&disk, "d/b", &rdb());
            put(&disk, "d/i", &whole[..cut]);
            let (seen, report) = load(&disk, TWO, &AofOptions::default());
            let units = ends.iter().filter(|&&end| end <= cut).count();
            let valid = if units == 0 { 0 } else { ends[units - 1] };
            assert_eq!(seen.len(), 1 + units, "cut at {cut}");
            let torn = TornTail { valid: valid as u64, len: cut as u64, corrupt: None };
            assert_eq!(report.unwrap().cut, (valid < cut).then(|| ("d/i".into(), torn)));
            assert_eq!(disk.len("d/i").unwrap(), valid as u64);
            // What is left loads cleanly, and strictly.
            let strict = AofOptions { load_truncated: false, ..AofOptions::default() };
            assert_eq!(load(&disk, TWO, &strict).1.unwrap().cut, None);
        }
    }

    #[test]
    fn damage_is_refused_but_for_an_allowed_tail() {
        let disk = disk();
        put(&disk, "d/b", &rdb());
        put(&disk, "d/i", &[commands(&["SET a 1"]), vec![0; 100]].concat());
        let (seen, report) = load(&disk, TWO, &AofOptions::default());
        assert_eq!(seen, ["key key", "SET a 1"]);
        assert!(matches!(report, Err(AofError::Corrupt { offset: 27, .. })), "{report:?}");
        let lenient = AofOptions { corrupt_tail_max: 100, ..AofOptions::default() };
        assert!(load(&disk, TWO, &lenient).1.unwrap().cut.is_some());
        assert_eq!(disk.len("d/i").unwrap(), 27);
        // A torn file that is not the last is never cut.
        put(&disk, "d/i", b"*1\r\n$4\r\nPI");
        put(&disk, "d/j", b"");
        let (_, report) = load(&disk, &format!("{TWO}file j seq 2 type i"), &lenient);
        assert!(matches!(report, Err(AofError::Truncated { offset: 0, .. })), "{report:?}");
        put(&disk, "d/b", &rdb()[..20]);
        assert!(matches!(load(&disk, TWO, &lenient).1, Err(AofError::Rdb { .. })));
        disk.remove("d/b").unwrap();
        assert!(matches!(load(&disk, TWO, &lenient).1, Err(AofError::Missing { file }) if file == "d/b"));
        assert!(EXEC_ALONE.iter().all(|lines| {
            put(&disk, "d/b", &commands(lines));
            matches!(
                load(&disk, "file b seq 1 type b", &AofOptions::default()).1,
                Err(AofError::Corrupt { .. })
            )
        }));
    }
    const EXEC_ALONE: [&[&str]; 2] = [&["EXEC"], &["MULTI", "MULTI", "EXEC"]];

    #[test]
    fn a_transaction_longer_than_a_chunk() {
        let disk = disk();
        let long = "v".repeat(CHUNK / 2);
        let sets: Vec<String> = (0..5).map(|i| format!("SET k{i} {long}")).collect();
        let mut lines = vec!["SET a 1", "SET b 1", "MULTI"];
        lines.extend(sets.iter().map(String::as_str));
        lines.extend(["EXEC", "MULTI", "EXEC", "SET c 1"]);
        put(&disk, "d/b", &commands(&lines));
        let (seen, report) = load(&disk, "file b seq 1 type b", &AofOptions::default());
        assert!(seen == ["SET a 1", "SET b 1", &sets.join("; "), "", "SET c 1"]);
        assert_eq!(report.unwrap().units, 5);
    }

    #[test]
    fn commands_larger_than_a_chunk() {
        let disk = disk();
        let mut file = Vec::new();
        encode_command(&mut file, &[b"SET", b"k", &vec![b'v'; 3 * CHUNK]]);
        encode_command(&mut file, &[b"GET", b"k"]);
        put(&disk, "d/b", &file);
        let (seen, _) = load(&disk, "file b seq 1 type b", &AofOptions::default());
        assert_eq!((seen.len(), seen[0].len(), &seen[1][..]), (2, 6 + 3 * CHUNK, "GET k"));
    }
}
