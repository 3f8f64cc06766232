//! Small questions with the answers that Redis Stack 7.4 gives. `tests/questions` draws many more, but needs the peer.

use crate::testing::Runner;
use proto::resp::{Value, decode};

/// Runs lines. One with ` => ` has its reply behind that: arrays in parentheses, and an error with its `-`.
fn check(lines: &str) {
    fn shown(value: &Value) -> String {
        match (value.as_list(), value.as_bytes()) {
            (Some(list), _) => format!("({})", list.iter().map(shown).collect::<Vec<_>>().join(" ")),
            (_, Some(text)) => String::from_utf8_lossy(text).into(),
            _ => value.as_int().map_or("nil".into(), |number| number.to_string()),
        }
    }
    let mut runner = Runner::default();
    for line in lines.lines().map(str::trim) {
        let (command, wanted) = line.split_once(" => ").unwrap_or((line, ""));
        let reply = runner.run(command);
        if reply.starts_with('-') {
            assert_eq!(reply.trim_end(), wanted, "{command}");
        } else if !wanted.is_empty() {
            assert_eq!(shown(&decode(reply.as_bytes()).unwrap().unwrap().0), wanted, "{command}");
        }
    }
}

#[test]
fn a_row_with_lists_is_in_a_group_for_each_value() {
    check(
        "FT.CREATE i SCHEMA g TAG SORTABLE
        HSET a g red,blue
        HSET b g red
        FT.AGGREGATE i * APPLY split(@g) AS t GROUPBY 1 @t REDUCE COUNT 0 AS n SORTBY 1 @n => (2 (t blue n 1) (t red n 2))
        FT.AGGREGATE i * APPLY split(@g) AS t APPLY split(@g) AS u GROUPBY 2 @t @u GROUPBY 0 REDUCE COUNT 0 AS n => (1 (n 4))
        FT.AGGREGATE i * GROUPBY 1 @g REDUCE HLL 1 @g AS h GROUPBY 0 REDUCE HLL_SUM 1 @h AS n => (1 (n 2))",
    );
}

#[test]
fn limit_and_sortby_are_one_step() {
    check(
        "FT.CREATE i SCHEMA n NUMERIC SORTABLE
        HSET a n 1
        HSET b n 2
        HSET c other 3
        FT.AGGREGATE i * LIMIT 0 1 SORTBY 2 @n DESC => (3 (n 2))
        FT.AGGREGATE i * SORTBY 2 @n DESC MAX 1 LIMIT 0 2 => (3 (n 2) (n 1))
        FT.AGGREGATE i * APPLY @n+1 AS n LIMIT 0 2 => (1 (n 2) (n 3))
        FT.AGGREGATE i * GROUPBY 1 @n SORTBY 1 @n => (3 (n nil) (n 1) (n 2))",
    );
}

#[test]
fn json_keeps_its_values() {
    check(
        r#"FT.CREATE i ON JSON SCHEMA $.p AS p NUMERIC $.m AS m TAG SORTABLE $.g[*] AS g TAG SEPARATOR , $.t AS t TEXT INDEXMISSING
        JSON.SET a $ '{"p":4,"m":"Acme","g":["red, blue"],"t":["oak","elm"]}'
        JSON.SET b $ '{"p":30,"m":"Acme","t":null}'
        FT.AGGREGATE i * LOAD 1 @p GROUPBY 1 @m REDUCE SUM 1 @p AS s DIALECT 3 => (1 (m Acme s 34))
        FT.AGGREGATE i * LOAD 1 @p APPLY @p+1 AS q SORTBY 1 @p DIALECT 3 => (2 (p [4] q 5) (p [30] q 31))
        FT.SEARCH i @g:{blue} RETURN 2 p m DIALECT 3 => (1 a (p [4] m Acme))
        FT.SEARCH i 'oak elm' SLOP 98 NOCONTENT => (0)
        FT.SEARCH i 'oak elm' SLOP 99 NOCONTENT => (1 a)
        FT.SEARCH i ismissing(@t) DIALECT 2 => (0)"#,
    );
}

#[test]
fn vectors_of_64_bits_keep_their_digits() {
    check(
        r#"FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT64 DIM 1 DISTANCE_METRIC L2
        HSET a v AAAAAAAA
        HSET b v AABAAAAA
        FT.SEARCH i '*=>[KNN 1 @v $q]' PARAMS 2 q AABAAAAA NOCONTENT DIALECT 2 => (1 b)"#,
    );
}

#[test]
fn a_parameter_stands_wherever_a_word_may() {
    check(
        "FT.CREATE i SCHEMA t TEXT g TAG
        HSET a t walnut g 'new york'
        FT.SEARCH i '$a* *$b %$c% @g:{$d $e}' PARAMS 10 a wal b nut c walnot d new e york NOCONTENT DIALECT 2 => (1 a)
        FT.SEARCH i 'walnut -12' => (0)",
    );
}

#[test]
fn results_show_why_they_were_found() {
    check(
        r#"FT.CREATE i PAYLOAD_FIELD note SCHEMA t TEXT g TAG
        HSET a t 'red oak elm' g red note mine
        FT.SEARCH i '@g:{red} (oak|"elm red")' HIGHLIGHT DIALECT 2 => (1 a (t red <b>oak</b> elm g red))
        FT.SEARCH i oak NOCONTENT WITHSCORES EXPLAINSCORE => (1 a (1 (Final TFIDF : words TFIDF 1.00 * document score 1.00 / norm 1 / slop 1 ((TFIDF 1.00 = Weight 1.00 * TF 1 * IDF 1.00)))))
        FT.SPELLCHECK i '@t:oat el*' => ((TERM oat ((1 oak))))
        FT.AGGREGATE i * APPLY 'timefmt(1684900000,"%G-W%V %-m")' AS w => (1 (w 2023-W21 5))"#,
    );
}

#[test]
fn mistakes_are_refused() {
    check(
        "FT.CREATE i ON JSON SCHEMA $.a[0 AS a TEXT => -Invalid JSONPath '$.a[0' in attribute 'a' in index 'i'
        FT.CREATE i SCHEMA g TAG
        HSET a g x
        FT.ALTER i SCHEMA ADD t TEXT INDEXMISSING NOINDEX => -'Field `t` cannot be defined with both `NOINDEX` and `INDEXMISSING`'
        FT.AGGREGATE i * GROUPBY 1 @g REDUCE COUNT 0 AS g => -Property `g` specified more than once
        FT.AGGREGATE i * LOAD * SORTBY 1 @h => -Property `h` not loaded nor in schema
        FT.SEARCH i * SORTBY g SORTBY g => -Multiple SORTBY steps are not allowed",
    );
}

#[test]
fn documents_of_redisearch_1_are_hashes() {
    check(
        "FT.CREATE i SCORE_FIELD rank SCHEMA t TEXT n NUMERIC
        FT.ADD i a 0.5 FIELDS t oak => OK
        FT.ADD i a 1 FIELDS t elm => -Document already exists
        FT.ADD i a 0.5 REPLACE PARTIAL FIELDS n 4 => OK
        FT.SEARCH i oak WITHSCORES => (1 a 0.5 (t oak n 4))
        FT.ADD i a 1 REPLACE IF @n>5 FIELDS n 1 => NOADD
        FT.ADD i a 1 REPLACE FIELDS n 1 => OK
        FT.MGET i a b => ((n 1) nil)
        FT.DEL i a => 1
        FT.GET i a => nil",
    );
}

#[test]
fn the_filter_of_an_index_sees_values_of_all_types() {
    check(
        r#"FT.CREATE active ON JSON FILTER @on==1&&exists(@n) SCHEMA $.on AS on TAG $.n AS n NUMERIC
        JSON.SET a $ '{"on":true,"n":[1]}'
        JSON.SET b $ '{"on":false,"n":[1]}'
        FT.SEARCH active * NOCONTENT => (1 a)
        FT.CREATE typed FILTER "@zip=='01067'" SCHEMA zip TAG
        FT.CREATE untyped FILTER "startswith(@zip,'01')" SCHEMA t TEXT
        HSET c zip 01067
        HSET d zip 1067
        FT.SEARCH typed * NOCONTENT => (1 c)
        FT.SEARCH untyped * NOCONTENT => (1 c)"#,
    );
}

#[test]
fn a_summary_has_the_parts_with_the_most_words_of_the_query() {
    check(
        "FT.CREATE i SCHEMA t TEXT
        HSET a t 'aa bb cc dd ee oak ff gg hh ii jj kk ll mm nn oo pp qq oak of the elm rr ss tt uu vv ww xx'
        FT.SEARCH i oak SUMMARIZE LEN 4 => (1 a (t cc dd ee oak ff gg hh ii... oo pp qq oak of the elm... ))
        FT.SEARCH i oak|elm SUMMARIZE LEN 4 FRAGS 1 => (1 a (t oo pp qq oak of the elm rr ss tt uu... ))
        HSET a t 'oak bb cc dd elm'
        FT.SEARCH i oak|elm SUMMARIZE LEN 2 => (1 a (t oak bb cc dd elm... ))",
    );
}

#[test]
fn an_empty_list_of_fields_means_all() {
    check(
        "FT.CREATE i SCHEMA t TEXT
        HSET a t oak
        FT.SEARCH i oak INFIELDS 0 NOCONTENT => (1 a)",
    );
}

#[test]
fn a_vector_lowers_tfidf_in_a_search_but_not_in_ft_hybrid() {
    let mut runner = Runner::default();
    runner.run("FT.CREATE i SCHEMA t TEXT v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2");
    runner.run("HSET a t oak v a");
    assert!(runner.run("FT.SEARCH i oak WITHSCORES NOCONTENT").ends_with("\r\n0.5\r\n"));
    let reply = runner
        .run("FT.HYBRID i SEARCH oak SCORER TFIDF VSIM @v $v COMBINE LINEAR 4 ALPHA 1 BETA 0 PARAMS 2 v a");
    assert!(reply.contains("__score\r\n$1\r\n1\r\n"), "{reply}");
}
