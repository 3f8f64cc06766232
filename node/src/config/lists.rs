//! Directives whose lines add up, so that a file can have a line for each application. An empty line clears. CONFIG SET replaces all.

use super::changes;

const PATTERNS: [&str; 3] = ["cold-except", "maxmemory-except", "region-channels"];

/// The next value of a directive that gets `text`. Those that are no such lists take it as it is.
pub(super) fn next_value(name: &str, old: &str, text: String, at_start: bool) -> Result<String, String> {
    let is_feeds = name == changes::DIRECTIVE;
    if !is_feeds && !PATTERNS.contains(&name) {
        return Ok(text);
    }
    if text.split(' ').any(|word| word == "#") {
        return Err("a comment needs a line of its own".into());
    }
    if is_feeds {
        changes::check(&text)?;
    }
    if !at_start || old.is_empty() || text.is_empty() {
        return Ok(text);
    }
    // After CONFIG REWRITE the main file repeats the patterns of an included one.
    let added = text.split(' ').filter(|word| is_feeds || !old.split(' ').any(|known| known == *word));
    let all = Vec::from_iter([old].into_iter().chain(added)).join(" ");
    if is_feeds {
        changes::check(&all)?;
    }
    Ok(all)
}

/// A sentence for the log, if a value looks like a list with commas.
pub(super) fn note_on_commas(name: &str, text: &str) -> Option<String> {
    let word = text.split(' ').find(|word| word.ends_with(',')).filter(|_| PATTERNS.contains(&name))?;
    Some(format!("{name}: the comma is part of the pattern {word:?}. Separate patterns with spaces alone."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_a_file_add_up() {
        for (name, old, text, at_start, next) in [
            ("change-feeds", "stream a", "stream b", true, "stream a stream b"),
            ("change-feeds", "stream a", "stream b", false, "stream b"),
            ("change-feeds", "stream a", "", true, ""),
            ("maxmemory-except", "bull:* a", "a lock:*", true, "bull:* a lock:*"),
            ("maxmemory-except", "bull:*", "lock:*", false, "lock:*"),
            ("bind", "::1", "127.0.0.1", true, "127.0.0.1"),
        ] {
            assert_eq!(next_value(name, old, text.into(), at_start).unwrap(), next);
        }
    }

    #[test]
    fn comments_and_commas_are_noticed() {
        assert!(next_value("cold-except", "", "a:* # jobs".into(), true).is_err());
        assert!(
            note_on_commas("cold-except", "a:*, b:*").is_some()
                && note_on_commas("cold-except", "a,b").is_none()
        );
    }
}
