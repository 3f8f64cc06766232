//! LOAD CSV.

use super::{Flow, Reader, Row, Sink};
use crate::Error;
use crate::check::program::LoadCsv;
use crate::csv_file::CsvFile;
use crate::value::Value;

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub(super) fn load_csv(&self, load: &'q LoadCsv, row: &mut Row, sink: Sink) -> Flow {
        let Value::Text(uri) = self.value(&load.uri, row)? else {
            return Err(Error::new("URI to CSV must be a string").into());
        };
        let (folder, mut held) = (self.cx.run.folder.as_deref(), self.cx.work.held());
        let mut file = Box::new(CsvFile::open(folder, &uri, load.dialect, self.cx.work)?);
        while let Some(fields) = file.next_row()? {
            held.set(fields.bytes())?;
            row[load.place] = fields;
            sink(row)?;
        }
        row[load.place] = Value::Null;
        Ok(())
    }
}
