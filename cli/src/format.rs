//! Replies as people read them, and as scripts do.

use proto::resp::Value;
use std::borrow::Cow;
use std::fmt::Write;

/// How to print.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Style {
    /// Typed, with quotes and numbers.
    Typed,
    /// Bytes as they are, a line for each element.
    Raw,
    Json,
    /// As `Json`; strings are escaped first, so that bytes which are no text can be told.
    QuotedJson,
    Csv,
}

/// The reply in the given style, with the line's end.
pub fn format(value: &Value, style: Style) -> Vec<u8> {
    match style {
        Style::Typed => {
            let mut out = String::new();
            typed(value, 0, &mut out);
            out.into_bytes()
        }
        Style::Raw => {
            let mut out = Vec::new();
            raw(value, &mut out);
            if !out.ends_with(b"\n") {
                out.push(b'\n');
            }
            out
        }
        Style::Json | Style::QuotedJson => {
            let mut out = String::new();
            json(value, style == Style::QuotedJson, &mut out);
            out.push('\n');
            out.into_bytes()
        }
        Style::Csv => {
            let mut out = String::new();
            csv(value, &mut out);
            out.push('\n');
            out.into_bytes()
        }
    }
}

fn typed(value: &Value, indent: usize, out: &mut String) {
    let _ = match value {
        Value::Null => writeln!(out, "(nil)"),
        Value::Simple(s) => writeln!(out, "{}", harmless(s)),
        Value::Error(s) => writeln!(out, "(error) {}", harmless(s)),
        Value::Int(n) => writeln!(out, "(integer) {n}"),
        Value::Double(d) => writeln!(out, "(double) {}", proto::resp::format_double(*d)),
        Value::Bool(b) => writeln!(out, "({b})"),
        Value::BigNumber(n) => writeln!(out, "{}", harmless(n)),
        Value::Bulk(b) => writeln!(out, "{}", quoted(b)),
        Value::Verbatim(_, b) => {
            writeln!(out, "{}", harmless(String::from_utf8_lossy(b).trim_end_matches('\n')))
        }
        Value::Array(v) | Value::Push(v) => return list(v, ')', "(empty array)", indent, out),
        Value::Set(v) => return list(v, '~', "(empty set)", indent, out),
        Value::Map(pairs) => return map(pairs, indent, out),
    };
}

fn list(values: &[Value], mark: char, empty: &str, indent: usize, out: &mut String) {
    if values.is_empty() {
        let _ = writeln!(out, "{empty}");
    }
    let width = values.len().to_string().len();
    for (i, value) in values.iter().enumerate() {
        if i > 0 {
            out.push_str(&" ".repeat(indent));
        }
        let _ = write!(out, "{:>width$}{mark} ", i + 1);
        typed(value, indent + width + 2, out);
    }
}

fn map(pairs: &[(Value, Value)], indent: usize, out: &mut String) {
    if pairs.is_empty() {
        let _ = writeln!(out, "(empty hash)");
    }
    let width = pairs.len().to_string().len();
    for (i, (key, value)) in pairs.iter().enumerate() {
        if i > 0 {
            out.push_str(&" ".repeat(indent));
        }
        let mut name = String::new();
        typed(key, 0, &mut name);
        let head = format!("{:>width$}# {} => ", i + 1, name.trim_end());
        out.push_str(&head);
        typed(value, indent + head.chars().count(), out);
    }
}

/// A server's text as a terminal may have it: what users wrote, such as a name in an error, moves no cursor and sets no title.
pub fn harmless(text: &str) -> Cow<'_, str> {
    let is_obeyed = |c: char| c.is_control() && !matches!(c, '\n' | '\r' | '\t');
    if !text.contains(is_obeyed) {
        return text.into();
    }
    let shown = |c: char| if is_obeyed(c) { format!("\\x{:02x}", c as u32) } else { c.into() };
    text.chars().map(shown).collect::<String>().into()
}

/// A string in quotes, with what cannot be printed escaped.
pub fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from("\"");
    for &c in bytes {
        match c {
            b'"' | b'\\' => out.extend(['\\', c as char]),
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            7 => out.push_str("\\a"),
            8 => out.push_str("\\b"),
            c if c.is_ascii_graphic() || c == b' ' => out.push(c as char),
            c => {
                let _ = write!(out, "\\x{c:02x}");
            }
        }
    }
    out.push('"');
    out
}

/// As [`quoted`], without the quotes.
pub fn escaped(bytes: &[u8]) -> String {
    let text = quoted(bytes);
    text[1..text.len() - 1].to_string()
}

fn raw(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => {}
        Value::Simple(s) | Value::Error(s) | Value::BigNumber(s) => out.extend_from_slice(s.as_bytes()),
        Value::Int(n) => out.extend_from_slice(n.to_string().as_bytes()),
        Value::Double(d) => out.extend_from_slice(proto::resp::format_double(*d).as_bytes()),
        Value::Bool(b) => out.extend_from_slice(if *b { b"1" } else { b"0" }),
        Value::Bulk(b) | Value::Verbatim(_, b) => out.extend_from_slice(b),
        Value::Array(v) | Value::Push(v) | Value::Set(v) => {
            for (i, value) in v.iter().enumerate() {
                if i > 0 {
                    out.push(b'\n');
                }
                raw(value, out);
            }
        }
        Value::Map(pairs) => {
            for (i, (key, value)) in pairs.iter().enumerate() {
                if i > 0 {
                    out.push(b'\n');
                }
                raw(key, out);
                out.push(b'\n');
                raw(value, out);
            }
        }
    }
}

/// Follows redis-cli's `cliFormatReplyCSV`: a line for each reply, without structure.
fn csv(value: &Value, out: &mut String) {
    match value {
        Value::Null => out.push_str("NULL"),
        Value::Error(s) => out.push_str(&format!("ERROR,{}", quoted(s.as_bytes()))),
        Value::Simple(s) | Value::BigNumber(s) => out.push_str(&quoted(s.as_bytes())),
        Value::Int(n) => out.push_str(&n.to_string()),
        Value::Double(d) => out.push_str(&proto::resp::format_double(*d)),
        Value::Bool(b) => out.push_str(if *b { "true" } else { "false" }),
        Value::Bulk(b) | Value::Verbatim(_, b) => out.push_str(&quoted(b)),
        Value::Array(v) | Value::Push(v) | Value::Set(v) => fields(v.iter(), out),
        Value::Map(pairs) => fields(pairs.iter().flat_map(|(key, value)| [key, value]), out),
    }
}

fn fields<'a>(values: impl Iterator<Item = &'a Value>, out: &mut String) {
    for (i, value) in values.enumerate() {
        if i > 0 {
            out.push(',');
        }
        csv(value, out);
    }
}

fn json(value: &Value, is_quoted: bool, out: &mut String) {
    let json_text = |bytes: &[u8], out: &mut String| match is_quoted {
        true => {
            let shown = quoted(bytes);
            json_text(&shown.as_bytes()[1..shown.len() - 1], out)
        }
        false => json_text(bytes, out),
    };
    match value {
        Value::Null => out.push_str("null"),
        Value::Simple(s) | Value::Error(s) | Value::BigNumber(s) => json_text(s.as_bytes(), out),
        Value::Int(n) => out.push_str(&n.to_string()),
        Value::Double(d) if d.is_finite() => out.push_str(&proto::resp::format_double(*d)),
        Value::Double(d) => json_text(proto::resp::format_double(*d).as_bytes(), out),
        Value::Bool(b) => out.push_str(if *b { "true" } else { "false" }),
        Value::Bulk(b) | Value::Verbatim(_, b) => json_text(b, out),
        Value::Array(v) | Value::Push(v) | Value::Set(v) => {
            out.push('[');
            for (i, value) in v.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                json(value, is_quoted, out);
            }
            out.push(']');
        }
        Value::Map(pairs) => {
            out.push('{');
            for (i, (key, value)) in pairs.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                let mut name = Vec::new();
                raw(key, &mut name);
                json_text(&name, out);
                out.push(':');
                json(value, is_quoted, out);
            }
            out.push('}');
        }
    }
}

/// A byte that is no UTF-8 becomes a lone surrogate, as with Python's `surrogateescape`. So different values stay different.
fn json_text(bytes: &[u8], out: &mut String) {
    out.push('"');
    for chunk in bytes.utf8_chunks() {
        json_characters(chunk.valid(), out);
        chunk.invalid().iter().for_each(|byte| _ = write!(out, "\\udc{byte:02x}"));
    }
    out.push('"');
}

fn json_characters(text: &str, out: &mut String) {
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if (c as u32) < 0x20 => {
                let _ = write!(out, "\\u{:04x}", c as u32);
            }
            c => out.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(value: &Value, style: Style) -> String {
        String::from_utf8(format(value, style)).unwrap()
    }
    fn bulk(text: &str) -> Value {
        Value::Bulk(text.as_bytes().to_vec())
    }

    #[test]
    fn json_tells_bytes_apart_that_are_no_text() {
        let value = Value::Bulk(b"a\xff\xfe".to_vec());
        assert_eq!(show(&value, Style::Json).trim_end(), r#""a\udcff\udcfe""#);
    }

    #[test]
    fn typed_as_redis_cli() {
        assert_eq!(show(&Value::Int(1), Style::Typed), "(integer) 1\n");
        assert_eq!(show(&Value::Null, Style::Typed), "(nil)\n");
        assert_eq!(show(&Value::Error("ERR x".into()), Style::Typed), "(error) ERR x\n");
        assert_eq!(show(&bulk("a\"\n\u{1}"), Style::Typed), "\"a\\\"\\n\\x01\"\n");
        let nested = Value::Array(vec![bulk("a"), Value::Array(vec![Value::Int(1), Value::Int(2)])]);
        assert_eq!(show(&nested, Style::Typed), "1) \"a\"\n2) 1) (integer) 1\n   2) (integer) 2\n");
        let map = Value::Map(vec![(bulk("k"), Value::Bool(true))]);
        assert_eq!(show(&map, Style::Typed), "1# \"k\" => (true)\n");
        assert_eq!(show(&Value::Array(vec![]), Style::Typed), "(empty array)\n");
        let error = Value::Error("ERR unknown command '\u{1b}]0;x\u{7}\u{9b}2J'".into());
        assert_eq!(show(&error, Style::Typed), "(error) ERR unknown command '\\x1b]0;x\\x07\\x9b2J'\n");
        let info = Value::Verbatim("txt".into(), b"a:1\r\nb:\x1b[2J\r\n".to_vec());
        assert_eq!(show(&info, Style::Typed), "a:1\r\nb:\\x1b[2J\r\n");
    }

    #[test]
    fn raw_and_json() {
        let value = Value::Array(vec![bulk("a"), Value::Int(2)]);
        assert_eq!(show(&value, Style::Raw), "a\n2\n");
        assert_eq!(show(&value, Style::Json), "[\"a\",2]\n");
        let map = Value::Map(vec![(Value::Int(1), Value::Null)]);
        assert_eq!(show(&map, Style::Json), "{\"1\":null}\n");
        let bytes =
            Value::Array(vec![Value::Bulk(b"a\xff".to_vec()), Value::Null, Value::Error("ERR x".into())]);
        assert_eq!(show(&bytes, Style::QuotedJson), "[\"a\\\\xff\",null,\"ERR x\"]\n");
        assert_eq!(show(&bytes, Style::Csv), "\"a\\xff\",NULL,ERROR,\"ERR x\"\n");
    }
}
