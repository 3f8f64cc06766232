//! A file as UTF-8. Its first bytes tell its encoding.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};

/// Without the byte order mark. `Err`: the file is no text in UTF-8 or UTF-16.
pub(super) fn decoded(mut file: Box<dyn Read + Send>) -> io::Result<Box<dyn Read>> {
    let mut head = Vec::new();
    file.by_ref().take(4).read_to_end(&mut head)?;
    let (mark_bytes, unit): (usize, Option<Unit>) = match head[..] {
        [0xFF, 0xFE, 0, 0] | [0, 0, 0xFE, 0xFF] => return Err(invalid("it is UTF-32. Save it as UTF-8")),
        [b'P', b'K', 3, 4] | [0xD0, 0xCF, 0x11, 0xE0] => {
            return Err(invalid("it is a workbook or a ZIP archive. Save the sheet as CSV"));
        }
        [0x1F, 0x8B, ..] => return Err(invalid("it is compressed with gzip. Unpack it")),
        [0xEF, 0xBB, 0xBF, ..] => (3, None),
        [0xFF, 0xFE, ..] => (2, Some(u16::from_le_bytes)),
        [0xFE, 0xFF, ..] => (2, Some(u16::from_be_bytes)),
        [1..=0xFF, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, 1..=0xFF, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    let bytes = Cursor::new(head.split_off(mark_bytes)).chain(file);
    Ok(match unit {
        Some(unit) => Box::new(Utf16 { bytes: BufReader::new(bytes), unit, rest: Cursor::default() }),
        None => Box::new(bytes),
    })
}

type Unit = fn([u8; 2]) -> u16;

struct Utf16<R> {
    bytes: BufReader<R>,
    unit: Unit,
    /// Decoded and not yet read.
    rest: Cursor<Vec<u8>>,
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.rest.fill_buf()?.is_empty() {
            self.rest = Cursor::new(self.next_piece()?.into_bytes());
        }
        self.rest.read(into)
    }
}

impl<R: Read> Utf16<R> {
    /// It ends with its line at the latest, so that an error comes with the line that has it.
    fn next_piece(&mut self) -> io::Result<String> {
        let mut piece = String::new();
        while piece.len() < PIECE_BYTES && !piece.ends_with(['\n', '\r']) {
            let Some(first) = self.next_unit()? else { break };
            let second = if (0xD800..0xDC00).contains(&first) { self.next_unit()? } else { None };
            for decoded in char::decode_utf16([first].into_iter().chain(second)) {
                piece.push(decoded.map_err(|_| invalid("the text is not valid UTF-16"))?);
            }
        }
        Ok(piece)
    }

    fn next_unit(&mut self) -> io::Result<Option<u16>> {
        if self.bytes.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut pair = [0; 2];
        match self.bytes.read_exact(&mut pair) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                Err(invalid("the file ends within a character of UTF-16"))
            }
            done => done.map(|()| Some((self.unit)(pair))),
        }
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

const PIECE_BYTES: usize = 4096;
