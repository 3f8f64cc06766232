use super::*;
use crate::Table;

fn table() -> Table {
    Table::new(crate::commands::all())
}

fn words(text: &str) -> Vec<&[u8]> {
    text.split('|').flat_map(|w| w.split(' ')).map(|w| w.as_bytes()).collect()
}

fn user(table: &Table, text: &str) -> User {
    let rules = Rules { table, has_all_channels: false };
    let mut user = rules.new_user(b"u");
    let words: Vec<&[u8]> = text.split(' ').map(|w| w.as_bytes()).collect();
    rules.apply_all(&mut user, &words).unwrap();
    user
}

/// Reads what [`User::describe`] wrote.
fn read(rules: &Rules, text: &[u8]) -> User {
    let mut user = rules.new_user(b"u");
    let words: Vec<&[u8]> = text.split(|c| *c == b' ').collect();
    rules.apply_all(&mut user, &words).unwrap();
    user
}

fn denied(text: &str, command: &str) -> Option<Reason> {
    let table = table();
    let user = user(&table, text);
    let args = words(command);
    user.check(table.find(&args).unwrap(), &args).err().map(|d| d.reason)
}

fn described(text: &str) -> String {
    let table = table();
    String::from_utf8(user(&table, text).describe(&table)).unwrap()
}

fn wrong(text: &str) -> String {
    let table = table();
    let rules = Rules { table: &table, has_all_channels: false };
    rules.apply_all(&mut rules.new_user(b"u"), &[text.as_bytes()]).unwrap_err()
}

#[test]
fn a_new_user_may_do_nothing() {
    assert_eq!(denied("on", "GET k"), Some(Reason::Command));
    assert_eq!(described(""), "off sanitize-payload resetchannels -@all");
}

#[test]
fn commands_by_name_category_and_subcommand() {
    assert_eq!(denied("+get ~*", "GET k"), None);
    assert_eq!(denied("+@read ~*", "GET k"), None);
    assert_eq!(denied("+@all -@string ~*", "GET k"), Some(Reason::Command));
    assert_eq!(denied("+xinfo|stream ~*", "XINFO STREAM k"), None);
    assert_eq!(denied("+xinfo|stream ~*", "XINFO GROUPS k"), Some(Reason::Command));
    assert_eq!(denied("+xinfo -xinfo|groups ~*", "XINFO GROUPS k"), Some(Reason::Command));
}

#[test]
fn a_first_argument_may_be_allowed_alone() {
    assert_eq!(denied("+get|a ~*", "GET A"), None);
    assert_eq!(denied("+get|a ~*", "GET b"), Some(Reason::Command));
    assert_eq!(described("+get|a +get|b"), "off sanitize-payload resetchannels -@all +get|a +get|b");
    assert!(wrong("+xinfo|stream|k").ends_with("Allowing first-arg of a subcommand is not supported"));
    assert!(wrong("+xinfo|nonsense").ends_with("Unknown command or category name in ACL"));
    assert!(wrong("-get|a").ends_with("Unknown command or category name in ACL"));
}

#[test]
fn keys_by_pattern_and_access() {
    assert_eq!(denied("+@all ~a*", "GET ab"), None);
    assert_eq!(denied("+@all ~a*", "GET b"), Some(Reason::Key));
    assert_eq!(denied("+@all %R~r* %W~w*", "COPY r w"), None);
    assert_eq!(denied("+@all %R~r* %W~w*", "COPY w r"), Some(Reason::Key));
    assert_eq!(denied("+@all %W~w*", "SET w v"), None);
    assert_eq!(denied("+@all %W~w*", "SET w v GET"), Some(Reason::Key));
    assert_eq!(denied("+@all %R~r*", "SET r v"), Some(Reason::Key));
    // Whether a key is there may be asked by users who may do anything with it.
    assert_eq!(denied("+@all %W~w*", "EXISTS w"), None);
    assert_eq!(denied("+@all %W~w*", "EXISTS x"), Some(Reason::Key));
}

#[test]
fn arguments_that_fit_no_key_spec_name_no_key() {
    assert_eq!(denied("+@all ~a", "EVAL x 3 b"), None);
    assert_eq!(denied("+@all ~a", "EVAL x 1 b"), Some(Reason::Key));
}

#[test]
fn one_selector_allows_all_of_it() {
    const RULES: &str = "(%R~r* +@all) (%W~w* +@all)";
    assert_eq!(denied(RULES, "GET r"), None);
    assert_eq!(denied(RULES, "LPUSH w v"), None);
    assert_eq!(denied(RULES, "COPY r w"), Some(Reason::Key));
}

#[test]
fn the_last_key_that_no_selector_allows_is_told() {
    let table = table();
    let user = user(&table, "+mget ~key (+mget ~key ~other)");
    let args = words("MGET key other third");
    assert_eq!(user.check(table.find(&args).unwrap(), &args), Err(Denied { reason: Reason::Key, place: 3 }));
}

#[test]
fn any_key_may_be_read_where_a_star_says_so() {
    let table = table();
    let args = words("GET k");
    let spec = table.find(&args).unwrap();
    let may = |text| user(&table, text).may_use_any_key(spec, &args, crate::spec::key::ACCESS);
    assert!(may("+get ~*") && may("+get ~k %R~*"));
    assert!(!may("+get ~k %W~*") && !may("+get ~k (+set ~*)"));
}

#[test]
fn passwords_come_and_go() {
    let table = table();
    let with = user(&table, ">one >two >one");
    assert_eq!(with.passwords().len(), 2);
    assert!(with.is_password(b"one") && with.is_password(b"two") && !with.is_password(b"three"));
    assert!(!user(&table, ">one <one").is_password(b"one"));
    assert!(user(&table, "nopass").is_password(b"whatever"));
    assert!(wrong("<one").ends_with("The password you are trying to remove from the user does not exist"));
    assert!(wrong("#12").contains("must be exactly 64 characters"));
    assert_eq!(
        &hash_password(b"passwd4")[..],
        b"34344e4d60c2b6d639b7bd22e18f2b0b91bc34bf0ac5f9952744435093cfb4e6"
    );
}

#[test]
fn refusals_name_the_user_and_no_keys() {
    let table = table();
    let user = user(&table, "+get ~a");
    let told = |command: &str| {
        let args = words(command);
        let spec = table.find(&args).unwrap();
        let denied = user.check(spec, &args).unwrap_err();
        let explained = String::from_utf8(denied.explain(&user, spec, &args)).unwrap();
        let texts = [denied.error(&user, spec), denied.error_in_script(&user, spec)].map(|e| e.to_string());
        (explained, texts)
    };
    let (explained, texts) = told("SET a 1");
    assert_eq!(explained, "User u has no permissions to run the 'set' command");
    assert_eq!(texts[0], format!("NOPERM {explained}"));
    assert_eq!(texts[1], format!("ERR ACL failure in script: {explained}"));
    let (explained, texts) = told("GET b");
    assert_eq!(explained, "User u has no permissions to access the 'b' key");
    assert_eq!(texts[0], "NOPERM No permissions to access a key");
}

#[test]
fn what_is_wrong_is_told() {
    assert_eq!(wrong("%~"), "Error in ACL SETUSER modifier '%~': Syntax error");
    assert_eq!(wrong("%"), "Error in ACL SETUSER modifier '%': Syntax error");
    assert_eq!(wrong("("), "Unmatched parenthesis in acl selector starting at '('.");
    assert!(wrong(" () ").ends_with("Syntax error") && wrong(")").ends_with("Syntax error"));
    assert!(wrong("(&* &a)").contains("Adding a pattern after the *"));
}

#[test]
fn selectors_may_come_as_several_words() {
    assert_eq!(
        described("( ~k +get ) (~l".replace("(~l", "(~l +get)").as_str()),
        "off sanitize-payload resetchannels -@all (~k resetchannels -@all +get) (~l resetchannels -@all +get)"
    );
}

#[test]
fn rights_of_reading_and_writing_add_up() {
    assert_eq!(described("%R~a %W~a %RW~b"), "off sanitize-payload ~a ~b resetchannels -@all");
}

#[test]
fn rules_are_told_in_their_order() {
    let commands = |text: &str| {
        let table = table();
        user(&table, text).root().describe_commands(&table)
    };
    for same in
        ["+@all -get", "+@all -@dangerous +keys -sort", "-@all +@write -@read", "-@all +xinfo -xinfo|stream"]
    {
        assert_eq!(commands(same), same);
    }
    // A rule goes when a later one makes it void.
    for (rules, told) in [
        ("+get +set -GET", "-@all +set -get"),
        ("+@string +@list -@String", "-@all +@list -@string"),
        ("+xinfo|stream +get|a -xinfo -get", "-@all -xinfo -get"),
        ("+get|a +get|B +get|A", "-@all +get|b +get|a"),
        ("+@read +@all", "+@all"),
        ("+@all -set -@all", "-@all"),
    ] {
        assert_eq!(commands(rules), told, "{rules}");
    }
}

#[test]
fn what_is_told_makes_the_same_user() {
    let table = table();
    let rules = Rules { table: &table, has_all_channels: false };
    let mut rng = crate::Rng::new(7);
    let names: Vec<&str> = crate::spec::acl::NAMES.iter().map(|(_, n)| *n).collect();
    for _ in 0..200 {
        let mut text = String::from("on >p ~a %R~b &c");
        for _ in 0..rng.below(12) {
            let sign = if rng.below(2) == 0 { '+' } else { '-' };
            text += &match rng.below(3) {
                0 => format!(" {sign}@{}", names[rng.below(names.len() as u64) as usize]),
                1 => {
                    let specs = table.specs();
                    format!(" {sign}{}", specs[rng.below(specs.len() as u64) as usize].full_name)
                }
                _ => format!(" {sign}@all"),
            };
        }
        let made = user(&table, &text);
        let told = made.describe(&table);
        let again = read(&rules, &told);
        assert_eq!(again.selectors, made.selectors, "{text}: {}", String::from_utf8_lossy(&told));
    }
}

#[test]
fn rules_are_told_with_the_names_that_commands_were_declared_with() {
    let mut table = table();
    for (from, to) in [("flushall", ""), ("keys", ""), ("get", "fetch"), ("set", "get")] {
        table.rename(from, to).unwrap();
    }
    let rules = Rules { table: &table, has_all_channels: false };
    for text in ["+@all -flushall", "+@read +keys", "+@all -@dangerous", "+get", "+fetch", "-@all +set"] {
        let made = user(&table, text);
        let told = made.describe(&table);
        let again = read(&rules, &told);
        assert_eq!(again.selectors, made.selectors, "{text}: {}", String::from_utf8_lossy(&told));
    }
    // A category has its commands, whether clients may call them or not.
    assert!(!user(&table, "+@all -@dangerous").root().allows(table.declared(b"flushall").unwrap().id));
}

#[test]
fn patterns_and_arguments_add_no_rules() {
    let table = table();
    let rules = Rules { table: &table, has_all_channels: false };
    for text in [r#"(~"a\x29" +get)"#, r#"(~"k\"" &"c'" +get)"#, "~k) +get", "~\"k +get"] {
        let mut made = rules.new_user(b"u");
        rules
            .apply_all(&mut made, &if text.starts_with('(') { vec![text.as_bytes()] } else { words(text) })
            .unwrap();
        let told = made.describe(&table);
        let again = read(&rules, &told);
        assert_eq!(again.selectors, made.selectors, "{text}: {}", String::from_utf8_lossy(&told));
    }
    assert!(wrong("+get|0 +@all").ends_with("Syntax error"));
}

#[test]
fn who_may_only_read_a_key_changes_neither_its_rules_nor_its_log() {
    for line in
        ["TS.CREATERULE raw mine AGGREGATION max 1", "TS.DELETERULE raw mine", "GRAPH.SLOWLOG raw reset"]
    {
        assert_eq!(denied("+@all %R~raw ~mine", line), Some(Reason::Key), "{line}");
        assert_eq!(denied("+@all ~raw ~mine", line), None, "{line}");
    }
    assert_eq!(denied("+@all %R~reset", "GRAPH.SLOWLOG reset"), None);
}

#[test]
fn rules_about_databases_replace_each_other_and_are_read_back() {
    assert!(
        described("DB=3,1,3 (resetdbs) (+get)")
            .contains("db=1,3 -@all (resetchannels resetdbs -@all) (resetchannels -@all +get)")
    );
    assert_eq!(described("db=1 alldbs"), described("db=2 reset"));
    for rule in ["db=", "db=1,", "db=a", "db=-1", "db=1-3"] {
        assert!(wrong(rule).ends_with("Syntax error"), "{rule}");
    }
}

#[test]
fn a_command_needs_each_database_that_it_uses() {
    let table = table();
    let is_denied = |rules: &str, db: u16, line: &str| {
        let (user, args) = (user(&table, rules), words(line));
        let denied = user.check_in(Some(db), table.find(&args).unwrap(), &args).err();
        denied.is_some_and(|denied| denied.database_place().is_some())
    };
    let lines = [
        "GET k",
        "DBSIZE",
        "KEYS *",
        "EVAL x 0",
        "WATCH k",
        "FLUSHDB",
        "MOVE k 2",
        "COPY a b DB 2",
        "TS.MGET FILTER a=b",
    ];
    for line in lines {
        assert_eq!([0, 1].map(|db| is_denied("+@all ~* db=1,2", db, line)), [true, false], "{line}");
    }
    for line in
        ["MOVE k 3", "COPY a b REPLACE DB 3", "COPY a b DB 2 DB 3", "SWAPDB 1 3", "FLUSHALL", "FT.SEARCH i *"]
    {
        assert!(is_denied("+@all ~* db=1,2", 1, line), "{line}");
    }
    assert!(!is_denied("+@all ~* db=1,2", 0, "SWAPDB 1 2") && !is_denied("+@all resetdbs", 0, "MULTI"));
    assert!(is_denied("+@all ~* db=1 (+@all ~* db=2)", 1, "SWAPDB 1 2"));
}

#[test]
fn keys_that_no_argument_names_need_a_selector_of_the_clients_database() {
    let (table, args) = (table(), words("SORT a BY *"));
    let user = user(&table, "+@all ~a db=0 (+@all ~* db=1)");
    let may = |db| user.may_use_any_key_in(db, table.find(&args).unwrap(), &args, crate::spec::key::ACCESS);
    assert_eq!([Some(0), Some(1), None].map(may), [false, true, false]);
}

#[test]
fn a_rule_about_a_command_of_a_newer_redis_is_kept_without_effect() {
    let table = table();
    let user = user(&table, "+@all +backup -BACKUP +himport|set");
    assert_eq!(user.root().describe_commands(&table), "+@all -backup +himport|set");
    let rules = Rules { table: &table, has_all_channels: false };
    assert!(rules.apply_all(&mut rules.new_user(b"u"), &[b"-backups"]).is_err());
}
