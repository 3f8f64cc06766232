//! Directives of Redis 8.10 to 8.12 and Valkey 9.2 that Shoal lacks. A file may have them, unless their value asks for a feature or a
//! protection. CONFIG GET and CONFIG SET do not know them.

use super::Config;

/// Each name, with the value that asks for nothing. `None`: no value changes what clients see.
const NEWER: &[(&str, Option<&str>)] = &[
    ("backup-sealed-ttl", None),
    ("backupdirname", None),
    ("bgsave-default-method", None),
    ("bitmap-default-roaring", Some("no")),
    ("cluster-bus-port-protected-mode", Some("no")),
    ("forkless-infrastructure-enabled", None),
    ("hash-max-template-entries", None),
    ("hash-min-template-entries", None),
    ("hash-rdb-load-max-template-entries", None),
    ("hash-rdb-load-min-template-entries", None),
    ("hash-rdb-load-template-disassembly-threshold", None),
    ("hotkeys-top-k", None),
    ("json-auto-create-deep-paths", Some("no")),
    ("preload-file", Some("")),
    ("repl-compression", None),
    ("tls-expected-peer-name", Some("")),
    ("tls-groups", Some("")),
];

/// Takes a line of a file. `None`: it is of no such directive.
pub(super) fn accept(config: &mut Config, name: &str, words: &[String]) -> Option<Result<(), String>> {
    let (_, neutral) = NEWER.iter().find(|(known, _)| *known == name)?;
    Some(match neutral {
        _ if words.is_empty() => Err("wrong number of arguments".into()),
        Some(neutral) if !words.join(" ").eq_ignore_ascii_case(neutral) => {
            Err(format!("Shoal lacks what {name} asks for. Remove the line, or set it to \"{neutral}\""))
        }
        _ => {
            config
                .notes
                .insert(name.into(), format!("{name} has no effect here. Shoal has no such setting."));
            Ok(())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tuning_is_accepted_and_a_missing_protection_is_refused() {
        let mut config = Config::default();
        let mut accepts =
            |name, value: &str| accept(&mut config, name, &[value.into()]).map(|result| result.is_ok());
        assert_eq!(accepts("hash-min-template-entries", "4"), Some(true));
        assert_eq!(accepts("cluster-bus-port-protected-mode", "NO"), Some(true));
        assert_eq!(accepts("tls-expected-peer-name", "redis.example"), Some(false));
        assert_eq!(accepts("port", "1"), None);
        assert_eq!(config.without_effect().count(), 2);
        assert!(NEWER.iter().all(|(name, _)| Config::directive(name).is_none()));
    }
}
