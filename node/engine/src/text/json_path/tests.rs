use super::*;
use storage::value::json::{Json, Style};

const SHOP: &str = r#"{"b":[{"p":8.95,"c":"x"},{"p":12,"c":"y"},{"p":9,"c":"x","t":true,"n":null},{"q":[1,2]}],"e":10,"x y":1,"a.b":2,"l":[0,1,2,3,4,5,6,7,8,9],"$d":4,"é":5}"#;

/// What a path finds, as JSON texts.
fn found(json: &str, path: &str) -> String {
    let json = Json::parse(json.as_bytes()).expect(json);
    let path = Path::parse(path.as_bytes()).expect(path);
    let mut out = Vec::new();
    for item in path.find(json.root()).expect("few ways") {
        out.push(b' ');
        item.write_text(&Style::default(), 0, &mut out);
    }
    String::from_utf8(out).expect("UTF-8")
}

/// The answers are those of RedisJSON 2.8.3.
#[test]
fn paths_find_what_they_find_in_redisjson() {
    for (path, expected) in [
        ("$.b[0].p", " 8.95"),
        ("$.b[*].p", " 8.95 12 9"),
        ("$..p", " 8.95 12 9"),
        ("$.b[?(@.p<$.e)].p", " 8.95 9"),
        ("$.b[?(@.p>10||@.t==true)].p", " 12 9"),
        (r#"$.b[?(@.c=="x" && (@.p>8.9 || @.t))].p"#, " 8.95 9"),
        ("$.b[?@.p>9].p", " 12"),
        ("$.b[?(@.n==null)].p", " 9"),
        (r#"$.b[?(@.c=~"(?i)X")].p"#, " 8.95 9"),
        (r#"$.b[?(@.c=~"X")].p"#, ""),
        ("$.b[?(@.q[0]==1)].q", " [1,2]"),
        ("$.b[?(@.p==9.0)].p", " 9"),
        (r#"$.b[?("x"==@.c)].p"#, " 8.95 9"),
        ("$.b[?(@.zz!=1)].p", " 8.95 12 9"),
        ("$.b[?(@.zz==@.yy)].p", ""),
        ("$.l[1:3]", " 1 2"),
        ("$.l[-2:]", " 8 9"),
        ("$.l[:-7]", " 0 1 2"),
        ("$.l[1 : 8:2]", " 1 3 5 7"),
        ("$.l[0,0,2]", " 0 0 2"),
        ("$.l[-1]", " 9"),
        ("$.l[-100]", " 0"),
        ("$.l[5:2]", ""),
        ("$.l[-100:2]", " 0 1"),
        (r#"$["e","x y"]"#, " 10 1"),
        (r#"["a.b"]"#, " 2"),
        ("$d", " 4"),
        ("$.$d", " 4"),
        (r#"$["é"]"#, " 5"),
        ("$.l[?(@>5)]", " 6 7 8 9"),
        ("$.e[?(@==10)]", " 10"),
        ("$.l.0", ""),
        ("$..b..p", " 8.95 12 9"),
        ("$.e ", " 10"),
        ("b[1].p", " 12"),
        ("..q..[0]", " 1"),
    ] {
        assert_eq!(found(SHOP, path), expected, "{path}");
    }
    let all = found(r#"{"a":{"b":[1,{"c":2}]},"d":3}"#, "$..*");
    assert_eq!(all, r#" {"b":[1,{"c":2}]} 3 [1,{"c":2}] 1 {"c":2} 2"#);
}

/// By the grammar and the rules of Redis 8.10.
#[test]
fn filters_have_lists_and_functions() {
    for (path, expected) in [
        ("$.b[?(@.p in [9, 12.0, 'x'])].p", " 12 9"),
        (r#"$.b[?(@.c nin ["y"])].p"#, " 8.95 9"),
        ("$.b[?(2 in @.q)].q", " [1,2]"),
        ("$.l[?(@ in $.b[*].p)]", " 9"),
        ("$.l[?(@ in 3)]", ""),
        ("$.b[?(@.q == [1,2])].q", " [1,2]"),
        ("$.b[?(@ == {'p':12, 'c':'y'})].p", " 12"),
        ("$.b[?(2 in @.q[*])].q", " [1,2]"),
        ("$.b[?match(@.c, 'x)|(y')].p", ""),
        ("$.b[?(length(@) > 2)].p", " 9"),
        ("$.b[?(@.q.length() == 2)].q", " [1,2]"),
        ("$.b[?(length(@.p) == 1)]", ""),
        ("$.e[?(length('né') == 2)]", " 10"),
        ("$.b[?(count(@.*) == 1)].q", " [1,2]"),
        ("$.b[?match(@.c, 'x|z')].p", " 8.95 9"),
        ("$.e[?(match('abc', 'b') || !search('abc', 'b'))]", ""),
    ] {
        assert_eq!(found(SHOP, path), expected, "{path}");
    }
    for path in
        ["$.l.length()", "$.l[?(@ in [1,)]", "$.l[?(@ in [1 2])]", "$.l[?(abs(@) > 1)]", "$.l[?(@ + 1 > 2)]"]
    {
        assert!(Path::parse(path.as_bytes()).is_err(), "{path}");
    }
}

#[test]
fn what_is_no_path_is_refused() {
    for (path, begin) in [
        ("", "Error occurred on position 2, \"$. <<<<----\""),
        ("$[", "Error occurred on position 2, \"$[ <<<<----\""),
        ("$.a..", "Error occurred on position 5, \"$.a.. <<<<----\""),
        ("$[a]", "Error occurred on position 2, \"$[ ---->>>> a]\""),
        ("$[1,\"a\"]", "Error occurred on position 4, \"$[1, ---->>>> \"a\"]\""),
        ("$[?(@.a=1)]", "Error occurred on position 7, \"$[?(@.a ---->>>> =1)]\""),
        ("$.l[1:2:0]", "Error occurred on position 9"),
        ("x y", "Error occurred on position 4, \"$.x  ---->>>> y\""),
        ("$[?(@.a=~\"x)]", "Error occurred on position 9"),
        ("$[99999999999999999999]", "Error occurred on position 2"),
    ] {
        let error = Path::parse(path.as_bytes()).err().expect(path);
        assert!(error.starts_with(begin), "{path}: {error}");
    }
    assert!(Path::parse(format!("$[?{}1", "(".repeat(100_000)).as_bytes()).is_err());
    assert!(Path::parse(format!("$[?{}", "@[?".repeat(100_000)).as_bytes()).is_err());
}

#[test]
fn ways_without_end_are_given_up() {
    let json = Json::parse(("[".repeat(120) + &"]".repeat(120)).as_bytes()).expect("JSON");
    let path = "$".to_string() + &"..*".repeat(20);
    assert!(Path::parse(path.as_bytes()).expect("a path").find(json.root()).is_none());
}

proptest::proptest! {
    #[test]
    fn no_text_is_too_odd(path in r#"[$@.\[\]()?*:,"'<=!~&|\\ a0-]{0,40}"#) {
        if let Ok(path) = Path::parse(path.as_bytes()) {
            let json = Json::parse(SHOP.as_bytes()).expect("JSON");
            path.find(json.root());
            path.parent(json.root());
        }
    }
}

#[test]
fn names_alone_lead_where_their_steps_lead() {
    let json = Json::parse(br#"{"a":{"a":{"a":1,"$":2},"$":[3]},"$":{"a":4},"$a":5,"aa":6,"":7}"#).unwrap();
    let outcome = |path: &Path<'_>| {
        let parent = path.parent(json.root()).map(|(parent, new)| {
            (parent.map(Item::at), if let New::Member(name) = new { name.to_vec() } else { Vec::new() })
        });
        (path.find(json.root()).unwrap().into_iter().map(Item::at).collect::<Vec<_>>(), parent)
    };
    let mut of_names = 0;
    // All texts of up to six of these letters.
    for (len, number) in (0..=6).flat_map(|len| (0..1usize << (2 * len)).map(move |number| (len, number))) {
        let text: Vec<u8> = (0..len).map(|at| b"$.a "[number >> (2 * at) & 3]).collect();
        if let Ok(path @ Path { way: Way::Members(_), .. }) = Path::parse(&text) {
            let by_steps = Path { way: Way::Steps(parse::steps(&path.full_text()).unwrap()), ..path };
            assert_eq!(outcome(&path), outcome(&by_steps), "{}", text.escape_ascii());
            of_names += 1;
        }
    }
    assert!(of_names > 300, "{of_names}");
}
