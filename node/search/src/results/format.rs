//! FORMAT: whether the values of a reply are strings, or have the types of RESP3.

use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::value::Value;
use proto::resp::Reply;

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Format {
    #[default]
    String,
    Expand,
}

impl Format {
    /// Reads what follows FORMAT.
    pub(crate) fn parse(args: &mut Args<'_>) -> Result<Format> {
        let name = args.next().ok_or(Error::text("Need an argument for FORMAT"))?;
        match name.to_ascii_uppercase().as_slice() {
            b"STRING" => Ok(Format::String),
            b"EXPAND" => Ok(Format::Expand),
            _ => Err(Error::new(format!("FORMAT {} is not supported", shown(name)))),
        }
    }

    pub(crate) fn check(self, dialect: u8, is_json: bool) -> Result<()> {
        match self {
            Format::Expand if !is_json => Err(Error::text("EXPAND format is only supported with JSON")),
            Format::Expand if dialect < 3 => Err(Error::text("EXPAND format requires dialect 3 or greater")),
            _ => Ok(()),
        }
    }

    /// Answers with an error if the client's protocol does not have the format.
    pub(crate) fn is_refused(self, out: &mut Reply) -> bool {
        let is_refused = self == Format::Expand && !out.is_resp3();
        if is_refused {
            out.error("EXPAND format is only supported with RESP3");
        }
        is_refused
    }

    /// What stands before the results in RESP3.
    pub(crate) fn reply_head(self, total: usize, results: usize, out: &mut Reply) {
        out.map(5);
        out.bulk(b"attributes");
        out.array(0);
        out.bulk(b"total_results");
        out.int(total as i64);
        out.bulk(b"format");
        out.bulk(if self == Format::Expand { b"EXPAND" } else { b"STRING" });
        out.bulk(b"results");
        out.array(results);
    }

    pub(crate) fn reply_fields(self, fields: &[(Vec<u8>, Value)], out: &mut Reply) {
        for (name, value) in fields {
            out.bulk(name);
            if self == Format::Expand { value.reply_expanded(out) } else { value.reply(out) }
        }
    }
}
