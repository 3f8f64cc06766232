//! Text files as editors save them: with a byte order mark, in UTF-16, with the line ends of other systems.

use std::borrow::Cow;

const UTF8_MARK: &[u8] = b"\xEF\xBB\xBF";

/// The same text in UTF-8, without a byte order mark, with `\n` as line end. Bytes that are not UTF-8 stay what they are.
pub fn plain(bytes: &[u8]) -> Cow<'_, [u8]> {
    let text = match bytes {
        [0xFF, 0xFE, rest @ ..] => Cow::Owned(from_utf16(rest, u16::from_le_bytes)),
        [0xFE, 0xFF, rest @ ..] => Cow::Owned(from_utf16(rest, u16::from_be_bytes)),
        // Without a mark: no file that begins with ASCII has a zero byte beside it.
        [1..0x80, 0, ..] => Cow::Owned(from_utf16(bytes, u16::from_le_bytes)),
        [0, 1..0x80, ..] => Cow::Owned(from_utf16(bytes, u16::from_be_bytes)),
        _ => Cow::Borrowed(bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes)),
    };
    if text.contains(&b'\r') { Cow::Owned(with_line_feeds(&text)) } else { text }
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Vec<u8> {
    let units = bytes.as_chunks::<2>().0.iter().map(|pair| unit([pair[0], pair[1]]));
    let text: String = char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect();
    text.into_bytes()
}

fn with_line_feeds(text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let mut rest = text.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        match byte {
            b'\r' => {
                rest.next_if_eq(&b'\n');
                plain.push(b'\n');
            }
            _ => plain.push(byte),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_text_in_the_forms_that_editors_save() {
        let text = "# M\u{fc}ller \u{1F41F}\nport 7000\n\nsave \"\"\n";
        let in_utf16 =
            |to_bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>();
        let (little, big) = (in_utf16(u16::to_le_bytes), in_utf16(u16::to_be_bytes));
        for form in [
            text.into(),
            [UTF8_MARK, text.as_bytes()].concat(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            [b"\xFF\xFE", little.as_slice()].concat(),
            [b"\xFE\xFF", big.as_slice()].concat(),
            little,
            big,
        ] {
            assert_eq!(plain(&form), text.as_bytes(), "{}", form.escape_ascii());
        }
    }

    #[test]
    fn other_bytes_stay_what_they_are() {
        for bytes in [&b""[..], b"\0", b"a", b"\0\0", b"M\xFCller \xFE\xFF\n", b"\xFF", b"\xEF\xBB"] {
            assert_eq!(plain(bytes), bytes);
        }
    }
}
