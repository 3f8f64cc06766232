use super::*;
use proptest::prelude::*;

fn json(text: &str) -> Json {
    Json::parse(text.as_bytes()).expect(text)
}
fn text(json: &Json) -> String {
    let mut out = Vec::new();
    json.root().write_text(&Style::default(), 0, &mut out);
    String::from_utf8(out).expect("UTF-8")
}

#[test]
fn text_is_that_of_redisjson() {
    for (given, expected) in [
        (
            r#" { "a" : [1, 2.50, "x", null, true] , "b":{} , "c":[] } "#,
            r#"{"a":[1,2.5,"x",null,true],"b":{},"c":[]}"#,
        ),
        (
            "[1.10,1E5,0.1,1e-7,123456789012345678,12345678901234567890,100000000000000000000000,-0,0.0,5e-324]",
            "[1.1,100000.0,0.1,1e-7,123456789012345678,12345678901234567890,1e23,-0.0,0.0,5e-324]",
        ),
        (r#"{"a":1,"b":2,"a":3}"#, r#"{"a":3,"b":2}"#),
        (
            r#""a\u00e9\u0001\u001f\n\t\"\\\/b\b\f\u007f😀""#,
            "\"aé\\u0001\\u001f\\n\\t\\\"\\\\/b\\b\\f\u{7f}😀\"",
        ),
        (
            "[-33,-32,-1,127,128,-9223372036854775808,9223372036854775807]",
            "[-33,-32,-1,127,128,-9223372036854775808,9223372036854775807]",
        ),
    ] {
        assert_eq!(text(&json(given)), expected);
    }
}

#[test]
fn what_is_wrong_is_said() {
    for (given, expected) in [
        ("{bad", "key must be a string at line 1 column 2"),
        ("", "EOF while parsing a value at line 1 column 0"),
        ("1e400", "number out of range at line 1 column 5"),
        (r#"{"a":1} x"#, "trailing characters at line 1 column 9"),
    ] {
        assert_eq!(Json::parse(given.as_bytes()).err().as_deref(), Some(expected));
    }
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    assert_eq!(json(&nested(DEPTH_MAX)).root().depth(), DEPTH_MAX);
    let error = Json::parse(nested(DEPTH_MAX + 1).as_bytes()).err().expect("too deep");
    assert!(error.starts_with("recursion limit exceeded"), "{error}");
}

#[test]
fn lines_and_indents() {
    let style = Style { indent: b"--", newline: b"N", space: b"_" };
    let mut out = Vec::new();
    json(r#"{"a":[1,{}],"b":[]}"#).root().write_text(&style, 0, &mut out);
    assert_eq!(String::from_utf8(out).unwrap(), r#"{N--"a":_[N----1,N----{}N--],N--"b":_[]N}"#);
}

#[test]
fn a_price_is_small() {
    for (text, bytes) in
        [("19.99", 4), ("0.5", 3), ("3.0", 3), ("0.1234567890123", 9), ("\"short\"", 6), ("7", 1)]
    {
        assert_eq!(json(text).bytes(), bytes, "{text}");
    }
}

/// Changes the values that a path of names and places in arrays leads to.
fn changed(json: &Json, paths: &[&[&str]], change: impl FnMut(usize, Item<'_>) -> Change) -> Option<Json> {
    let at = |path: &&[&str]| {
        let mut item = json.root();
        for step in *path {
            item = match item.view() {
                View::Array(members) => members.items().nth(step.parse().unwrap()).unwrap(),
                View::Object(members) => members.get(step.as_bytes()).unwrap(),
                _ => panic!("{step}"),
            };
        }
        item.at()
    };
    edit(json, &paths.iter().map(at).collect::<Vec<_>>(), change)
}

#[test]
fn values_are_replaced_and_removed() {
    let doc = json(r#"{"a":[1,2,3],"b":{"c":{"d":1}},"e":"x"}"#);
    let by = |number: usize, _: Item<'_>| match number {
        0 => Change::Remove,
        1 => Change::Replace(json(r#"["new"]"#).root().as_bytes().to_vec()),
        _ => Change::Keep,
    };
    let new = changed(&doc, &[&["b", "c", "d"], &["a", "1"], &["e"]], by).expect("flat enough");
    assert_eq!(text(&new), r#"{"a":[1,["new"],3],"b":{"c":{}},"e":"x"}"#);
    // What is within comes first, and a place that is named twice is changed twice.
    let wrap = |_: usize, item: Item<'_>| {
        let mut writer = Writer::default();
        let mark = writer.begin();
        writer.item(item);
        writer.end(mark, false, 1);
        Change::Replace(writer.into_bytes())
    };
    let new = changed(&doc, &[&["b"], &["b", "c"], &["e"], &["e"]], wrap).expect("flat enough");
    assert_eq!(text(&new), r#"{"a":[1,2,3],"b":[{"c":[{"d":1}]}],"e":[["x"]]}"#);
    let deep = json(&("[".repeat(DEPTH_MAX) + "0" + &"]".repeat(DEPTH_MAX)));
    assert!(changed(&deep, &[&["0"; DEPTH_MAX]], wrap).is_none());
}

fn any_value() -> impl Strategy<Value = serde_json::Value> {
    use serde_json::Value;
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<i8>().prop_map(Value::from),
        prop::num::f64::NORMAL.prop_map(Value::from),
        (any::<i32>(), 0..6i32)
            .prop_map(|(digits, power)| Value::from(f64::from(digits) / 10f64.powi(power))),
        ".*".prop_map(Value::from),
        "[a-z]{40,200}".prop_map(Value::from),
    ];
    leaf.prop_recursive(6, 200, 20, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..20).prop_map(Value::from),
            prop::collection::btree_map(".{0,20}", inner, 0..20)
                .prop_map(|m| Value::Object(m.into_iter().collect())),
        ]
    })
}

/// All values of a document.
fn all(item: Item<'_>) -> Vec<Item<'_>> {
    match item.view() {
        View::Array(members) | View::Object(members) => members.items().flat_map(all).chain([item]).collect(),
        _ => vec![item],
    }
}

#[test]
fn names_that_are_no_data_take_one_byte() {
    let names = Arc::default();
    let saved = |given: &str| {
        json(given).bytes() - Json::parse_among(given.as_bytes(), Some(&names)).unwrap().bytes()
    };
    assert_eq!(saved(r#"{"price":1,"more":[{"price":2}]}"#), 14);
    assert_eq!(saved(r#"{"user:1234":1}"#), 0);
    // More than the table holds.
    let name = |i: u32| i.to_string().bytes().map(|digit| char::from(digit + 49)).collect::<String>();
    let given = format!("[{}0]", (0..5000).map(|i| format!(r#"{{"{}":{i}}},"#, name(i))).collect::<String>());
    assert_eq!(text(&Json::parse_among(given.as_bytes(), Some(&names)).unwrap()), given);
}

#[test]
fn names_in_any_order_and_twice_are_read_as_without_numbers() {
    const MEMBERS: [&str; 6] =
        [r#""a":1"#, r#""ab":{"a":2}"#, r#""b" :3"#, r#""b":4"#, r#""\u0061":5"#, r#""c":6"#];
    let names = Arc::default();
    for order in 0..MEMBERS.len().pow(4) {
        let members = [0, 1, 2, 3].map(|at| MEMBERS[order / MEMBERS.len().pow(at) % MEMBERS.len()]);
        let given = format!("{{{}}}", members.join(","));
        let expected = parse::parse(given.as_bytes()).unwrap().root().to_text();
        assert_eq!(Json::parse_among(given.as_bytes(), Some(&names)).unwrap().to_text(), expected, "{given}");
    }
    let many: String = (0..100).map(|i| format!(r#""m{i}":0,"#)).collect();
    let twice = Json::parse_among(format!(r#"{{{many}"m1":1}}"#).as_bytes(), Some(&names)).unwrap();
    assert_eq!(text(&twice), format!("{{{}}}", many.replace(r#""m1":0"#, r#""m1":1"#).trim_end_matches(',')));
}

#[test]
fn a_change_is_slow_if_it_copies_or_moves_much() {
    let is_quick = |doc: &Json, at: usize, new: &str| {
        let View::Array(elements) = doc.root().view() else { panic!() };
        let change = Change::Replace(json(new).root().as_bytes().to_vec());
        doc.is_quick(&doc.patch(elements.items().nth(at).unwrap().at(), change).unwrap())
    };
    let string = |len: usize| format!(r#""{}""#, "x".repeat(len));
    let [small, large] = [1000, 900_000].map(|len| json(&format!("[1,{},1]", string(len))));
    assert!(is_quick(&large, 0, "2") && is_quick(&large, 2, "2000") && is_quick(&small, 0, "2000"));
    assert!(!is_quick(&large, 0, "2000"), "all moves");
    assert!(!is_quick(&large, 2, &string(200_000)), "it outgrows its memory");
    assert_eq!([small.clone(), large.clone()].map(|shared| is_quick(&shared, 0, "2")), [true, false]);
}

#[test]
fn a_document_that_grows_at_its_end_is_seldom_copied() {
    let (mut doc, element, mut copied) = (json(r#"{"list":[]}"#), json(r#""some twenty letters""#), 0);
    for count in 0..5000 {
        let View::Object(members) = doc.root().view() else { panic!() };
        let list = members.get(b"list").unwrap();
        let View::Array(elements) = list.view() else { panic!() };
        let patch =
            doc.patch(list.at(), elements.splice(count..count, [(&b""[..], element.root())].into_iter()));
        let before = doc.0.bytes().as_ptr();
        doc.apply(patch.unwrap());
        copied += if doc.0.bytes().as_ptr() == before { 0 } else { doc.bytes() };
    }
    assert!(copied < 10 * doc.bytes(), "{copied}");
    assert_eq!(all(doc.root()).len(), 5002);
}

proptest! {
    #[test]
    fn a_patch_does_what_an_edit_does(value in any_value(), new in any_value(), [place, from, to, kind] in any::<[usize; 4]>()) {
        let (mut doc, new) = (json(&value.to_string()), json(&new.to_string()));
        let before = text(&doc);
        doc.share_names(&Arc::default());
        let change = |item: Item<'_>| match (kind % 3, item.view()) {
            (0, _) => Change::Remove,
            (1, View::Array(members) | View::Object(members)) => {
                let to = to % (members.len() + 1);
                members.splice(from % (to + 1)..to, [(&b"a name that is not drawn"[..], new.root())].into_iter())
            }
            _ => Change::Replace(new.root().as_bytes().to_vec()),
        };
        let items = all(doc.root());
        let item = items[place % items.len()];
        let edited = edit(&doc, &[item.at()], |_, item| change(item)).unwrap();
        let (patch, other_owner) = (doc.patch(item.at(), change(item)).unwrap(), (kind % 2 == 0).then(|| doc.clone()));
        doc.apply(patch);
        prop_assert_eq!(doc.0.bytes(), edited.0.bytes());
        prop_assert!(doc.root() == json(&text(&doc)).root());
        prop_assert!(other_owner.is_none_or(|doc| text(&doc) == before));
    }

    #[test]
    fn both_readers_write_the_same(value in any_value(), number in r"-?(0|[1-9][0-9]{0,20})(\.0{0,7}[0-9]{1,8})?([eE][-+]?[0-9]{1,2})?") {
        let given = format!("[{value:#}, {number}]");
        prop_assert_eq!(scan::scan(given.as_bytes(), None).unwrap().out, parse::parse(given.as_bytes()).unwrap().out);
    }

    #[test]
    fn a_decimal_has_the_text_of_its_number(digits in prop_oneof![-200..200i32, any::<i32>()], power in 0..8u8) {
        let (value, mut writer) = (decimal(digits.into(), power), Writer::default());
        writer.float(value);
        prop_assert_eq!(writer.root().to_text(), ryu::Buffer::new().format(value).as_bytes().to_vec());
    }

    #[test]
    fn any_document_comes_back(value in any_value()) {
        let found = text(&json(&value.to_string()));
        prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&found).expect(&found), value);
    }

    #[test]
    fn any_text_is_read_as_by_serde(given in r#"[\[\]{}",:0-9a.eE+\\ tru-]{0,30}"#) {
        let expected = serde_json::from_str::<serde_json::Value>(&given);
        let found = Json::parse(given.as_bytes());
        let again = found.as_ref().ok().map(|doc| serde_json::from_str::<serde_json::Value>(&text(doc)).expect("JSON"));
        prop_assert_eq!(again.as_ref(), expected.as_ref().ok());
        prop_assert_eq!(found.err(), expected.err().map(|e| e.to_string()));
    }
}
