//! Which lines hold passwords: they are kept out of the history.

/// Whether a line may hold a password, so that it does not belong into a history file.
pub fn is_in(words: &[Vec<u8>]) -> bool {
    // `5 AUTH x` runs it five times.
    let is_count = words.first().is_some_and(|word| word.iter().all(u8::is_ascii_digit));
    proto::secrets::is_in(&words.iter().skip(usize::from(is_count)).map(Vec::as_slice).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_with_passwords() {
        let is_in =
            |line: &str| is_in(&line.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>());
        for line in [
            "AUTH x",
            "5 auth x",
            "hello 3 AUTH u x",
            "acl setuser u >x",
            "config set port 1 requirepass x",
            "config set tls-key-file-pass x",
            "config set cluster-secret x",
            "sentinel set m auth-pass x",
            "sentinel config set sentinel-pass x",
            "acl dryrun u auth x",
            "migrate h 1 k 0 9 AUTH2 u x",
        ] {
            assert!(is_in(line), "{line}");
        }
        for line in ["get auth", "hello 3", "acl list", "config set port 1", "config get requirepass", "5"] {
            assert!(!is_in(line), "{line}");
        }
    }
}
