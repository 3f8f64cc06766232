//! The rows of a CSV file (RFC 4180), as spreadsheets and people save it. As in FalkorDB an empty field is null, and all rows have the
//! same length.
//!
//! Invariant: what could be read in two ways is an error that names its line.

mod encoding;
mod records;

use crate::error::refuse;
use crate::value::{Text, Value};
use crate::work::{Held, Work};
use crate::{Error, Result};
use records::Records;
use std::collections::BTreeSet;
use std::io::{self, Read};

/// The folder that LOAD CSV reads.
#[doc(hidden)]
pub trait Folder: Send + Sync {
    /// `name` is relative, and has no `..`. A link that leads out of the folder is an error.
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>>;
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Dialect {
    pub has_headers: bool,
    /// `None`: the query names none.
    pub separator: Option<u8>,
}

pub(crate) struct CsvFile<'w> {
    reader: csv::Reader<Records<'w>>,
    record: csv::StringRecord,
    dialect: Dialect,
    /// The line of the first row, and the number of its fields.
    first: Option<(u64, usize)>,
    headers: Vec<Text>,
    headers_held: Held<'w>,
    work: &'w Work<'w>,
}

impl<'w> CsvFile<'w> {
    pub fn open(
        folder: Option<&dyn Folder>,
        uri: &str,
        dialect: Dialect,
        work: &'w Work<'w>,
    ) -> Result<Self> {
        let Some(folder) = folder else {
            refuse!("LOAD CSV is off: start the server with graph-import-folder, and put the file there")
        };
        work.spend(OPEN_NS + uri.len())?;
        let failed = |error: io::Error| Error::new(format!("Error opening CSV URI: {uri}: {error}"));
        let text = folder.open(file_name(uri)?).and_then(encoding::decoded).map_err(failed)?;
        let records = Records::new(text, dialect.separator, work)?;
        let reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(records.separator())
            .from_reader(records);
        let (record, headers, headers_held) = (csv::StringRecord::new(), Vec::new(), work.held());
        let mut file = CsvFile { reader, record, dialect, first: None, headers, headers_held, work };
        if dialect.has_headers {
            file.read_headers()?;
        }
        Ok(file)
    }

    /// A list, or with headers a map without the empty fields.
    pub fn next_row(&mut self) -> Result<Option<Value>> {
        if !self.read_record()? {
            return Ok(None);
        }
        if !self.dialect.has_headers {
            let value = |field: &str| if field.is_empty() { Value::Null } else { Value::text(field) };
            return Value::list(self.record.iter().map(value).collect()).map(Some);
        }
        let mut entries = Vec::with_capacity(self.headers.len());
        for (at, field) in self.record.iter().enumerate().filter(|(_, field)| !field.is_empty()) {
            // Data frames save the numbers of their rows in a first column without a name.
            if at > 0 && self.headers[at].is_empty() {
                let column = at + 1;
                return Err(self.fault(&format!("the header has no name for column {column}. {NO_TITLE}")));
            }
            entries.push((self.headers[at].clone(), Value::text(field)));
        }
        Value::map(entries).map(Some)
    }

    /// Where the last row begins, from 1.
    fn line(&self) -> u64 {
        self.reader.get_ref().first_line()
    }

    fn read_headers(&mut self) -> Result<()> {
        if !self.read_record()? {
            refuse!("Failed reading CSV header row: the file is empty");
        }
        self.headers_held.add(self.record_bytes())?;
        let mut seen = BTreeSet::new();
        if let Some(name) = self.record.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            return Err(self.fault(&format!("the header has the name '{name:.100}' twice")));
        }
        self.headers = self.record.iter().map(Text::new).collect();
        Ok(())
    }

    /// Passes over rows whose fields are all empty, which is how a spreadsheet saves an empty row.
    fn read_record(&mut self) -> Result<bool> {
        loop {
            match self.reader.read_record(&mut self.record) {
                Ok(false) => return Ok(false),
                Ok(true) if self.record.as_slice().is_empty() => {}
                Ok(true) => break,
                Err(error) if matches!(error.kind(), csv::ErrorKind::Utf8 { .. }) => {
                    return Err(self.fault("the text is not UTF-8. Save the file as UTF-8 or UTF-16"));
                }
                Err(error) => {
                    let own = self.reader.get_mut().take_error();
                    return Err(own.unwrap_or_else(|| self.fault(&error.to_string())));
                }
            }
        }
        self.work.prepare(self.record_bytes())?;
        self.work.spend(FIELD_NS * self.record.len())?;
        self.check_length().map(|()| true)
    }

    fn record_bytes(&self) -> usize {
        self.record.as_slice().len() + self.record.len() * size_of::<(Text, Value)>()
    }

    fn check_length(&mut self) -> Result<()> {
        let fields = self.record.len();
        let Some((first_line, wanted)) = self.first else {
            self.first = Some((self.line(), fields));
            return self.check_separator();
        };
        if fields == wanted {
            return Ok(());
        }
        let advice = if wanted == 1 { NO_TITLE } else { "Put a field that contains the separator in quotes" };
        Err(self
            .fault(&format!("the number of fields is {fields}, but {wanted} in line {first_line}. {advice}")))
    }

    /// A file with another separator would be read as one column, or be split at its decimal commas.
    fn check_separator(&self) -> Result<()> {
        let is_digit = |c: char| c.is_ascii_digit();
        let mut commas = self.record.iter().zip(self.record.iter().skip(1));
        let are_decimal =
            commas.all(|(before, after)| before.ends_with(is_digit) && after.starts_with(is_digit));
        match self.reader.get_ref().other_separator() {
            Some(other) if are_decimal => Err(self.fault(&other)),
            _ => Ok(()),
        }
    }

    fn fault(&self, why: &str) -> Error {
        bad_line(self.line(), why)
    }
}

/// `file://a.csv` and `file:///a.csv` name the same file in the folder.
fn file_name(uri: &str) -> Result<&str> {
    let Some(name) = uri.strip_prefix("file://") else {
        refuse!(
            "Unsupported URI: LOAD CSV reads only files in graph-import-folder, such as 'file://people.csv'"
        )
    };
    if name.split('/').any(|part| part == "..") {
        refuse!("Error opening CSV URI: {uri}: a name cannot contain '..'");
    }
    Ok(name.trim_start_matches('/'))
}

fn bad_line(line: u64, why: &str) -> Error {
    Error::new(format!("Error in line {line} of the CSV file: {why}"))
}

const NO_TITLE: &str = "If the file begins with a title or a comment, remove that";
/// Choice: a read from a disk. It is more than a query may do on a worker.
const OPEN_NS: usize = 1_000_000;
const FIELD_NS: usize = 60;
