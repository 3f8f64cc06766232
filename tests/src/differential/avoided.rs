//! Arguments after which the two servers would hold different data, or whose effect depends on the clock. They are replaced.

use super::accepted::has;
use super::draw::Args;

pub(super) fn avoid(args: &mut Args, group: &str) {
    // Shoal takes a start without an end, as Valkey does.
    if args.len() == 3 && args[0].eq_ignore_ascii_case(b"BITCOUNT") {
        args.push("-1".into());
    }
    for at in 1..args.len() {
        let (name, before, arg) = (&args[0][..], args[at - 1].to_ascii_uppercase(), &args[at][..]);
        let is_count = arg.first().is_some_and(u8::is_ascii_digit);
        let is_cursor = matches!((name, at), (b"SCAN", 1) | (b"HSCAN" | b"SSCAN" | b"ZSCAN", 2));
        let other = match (name, &before[..]) {
            // Redis 8 lowers it to the number of entries that were added. Shoal takes it as it is.
            (b"XGROUP", b"ENTRIESREAD") if is_count => "0",
            // Entries are claimed by how long they were idle, and the reply says for how long.
            (b"XREADGROUP", b"CLAIM") if is_count => "-1",
            // Redis 8.8 cuts the index into a small list to 32 bits, and refuses the lowest count.
            (b"LSET" | b"LINDEX" | b"LREM", _) if at == 2 && arg.len() >= 10 => "1000",
            // Redis 7.0 and Shoal take cursors that are empty or have a sign.
            _ if is_cursor && !is_count => "x",
            // Redis reads this as an index.
            _ if group == "array" && arg == b"-0" => "0",
            // In some expressions of ARGREP, Redis takes a zero byte of an element for its end.
            _ if group == "array" && arg.contains(&0) => "a\r\nb\x01\u{ff}",
            // Redis compares a digest of the right length even if it is not hexadecimal. Beside GET it answers a bad one twice.
            // This is the digest of "a".
            (_, b"IFDEQ" | b"IFDNE") if arg.len() == 16 || has(args, "GET") => "e6c632b61e964e1f",
            _ => continue,
        };
        args[at] = other.into();
    }
}
