//! Copies the keys with a prefix from one RDB file into a new one.

use std::error::Error;
use std::fs::File;
use std::io::{BufWriter, Write};
use storage::rdb::{self, Access, Event, Format, LoadOptions, RdbWriter, write_record};

pub fn run(from: &str, to: &str, prefix: &str) -> Result<(), Box<dyn Error>> {
    let mut source = File::open(from)?;
    let mut target = BufWriter::new(File::create_new(to)?);
    let format = Format::default();
    let mut writer = RdbWriter::new(format);
    // The writer does no I/O. It appends to a buffer, which the caller may empty at any time.
    let mut out = Vec::new();
    writer.header(&[], &mut out);
    rdb::load::<Box<dyn Error>>(&mut source, LoadOptions::default(), &mut |event| {
        if let Event::Key(found) = event
            && found.key.starts_with(prefix.as_bytes())
        {
            let mut record = Vec::new();
            write_record(
                &mut record,
                &format,
                &found.key,
                found.value.as_ref(),
                found.expire_ms,
                Access::None,
            );
            writer.records(u16::try_from(found.db)?, &record, &mut out);
            target.write_all(&out)?;
            out.clear();
        }
        Ok(())
    })?;
    writer.finish(&mut out);
    target.write_all(&out)?;
    Ok(target.flush()?)
}
