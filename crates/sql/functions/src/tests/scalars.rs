//! Edge-case tests of the scalar and table functions.

use ottla_sql_language::parse_expression;

use super::{check, compiler, run, text};
use crate::{Meter, Settings};

#[test]
fn numeric_function_edge_cases() {
    check(
        "ROUND(-25e-1) ==> -2
        ROUND(49999999999999994e-17) ==> 0
        ROUND(-2.5) ==> -2
        ROUND(1.255, 2) ==> 1.260
        ROUND(1255e-3, 2) ==> 1.26
        ROUND(1250e0, -2) ==> 1300.0
        ROUND(1.5, -2147483648) ==> 0.0
        ROUND(1.5, 2147483647) ==> 1.5
        TRUNC(-1.99, 1) ==> -1.90
        TRUNC(-19e-1) ==> -1
        CEIL(-1.50) ==> -1.00
        FLOOR(-0.01) ==> -1.00
        ABS(-2147483648) ==> -2147483648
        SIGN(-0e0) ==> 0
        LOG(2, 8) ==> 3.0
        LOG(1, 8) ==> NaN
        LEAST(I, 4, 2) ==> 2
        GREATEST(1.5, 0.25) ==> 1.5
        ARRAY_DISTINCT(ARRAY[LEAST(1.5, 2.00), LEAST(2.0, 1.50)]) ==> [1.50]
        ROUND(GEO_DISTANCE(0, 0, 0, 1, ' Miles ')) ==> 69
        GEO_DISTANCE(91, 0, 0, 0) ==> null !latitude
        GEO_DISTANCE(D, 0, 0, 0) ==> null !lat1 is NULL
        RANDOM() < 1 ==> true",
    );
}

#[test]
fn strings_are_counted_in_utf16() {
    check(
        "LEN('é😀') ==> 3
        SUBSTRING('é😀x', 2, 2) ==> 😀
        SUBSTRING('é😀x', 3) ==> ?x
        SUBSTRING('abc', -2, 2147483647) ==> bc
        SUBSTRING('abc', 0, 1) ==> a
        INSTR('😀aaa', 'aa', 1, 2) ==> 4
        INSTR('abcabc', 'bc', -1) ==> 5
        INSTR('abcabc', 'bc', -3) ==> 2
        INSTR(S, 'a') ==> 0
        LPAD('ab', 5, 'xy') ==> xyxab
        LPAD('abc', 2, 'x') ==> ab
        RPAD('ab', 3, '') ==> null
        INITCAP(' ßa  éB') ==> SSa  Éb
        MASK('Éa٣ _') ==> Xxn--
        MASK_KEEP_RIGHT('Ab-12', 1, 'U', NULL, '9', NULL) ==> Ub-92
        MASK_LEFT('ab', 5) ==> xx
        MASK_RIGHT('ab', -1) ==> null !negative
        REPLACE('ab', '', '-') ==> -a-b-
        SPLIT('.a..', '.') ==> [, a, , ]
        SPLIT('ab', '') ==> [a, b]
        SPLIT_TO_MAP('a=1=2,b,a=3', ',', '=') ==> {a=3}
        CONCAT_WS('-', 'a', S, 'b') ==> a-b
        CONCAT(S, S) IS NULL ==> false
        ELT(3, 'a', 'b') ==> null
        FIELD('b', 'a', S, 'b') ==> 3
        CHR('\\ud83d\\ude00') ==> 😀
        CHR(-1) ==> null",
    );
}

#[test]
fn bytes_function_edge_cases() {
    check(
        "FROM_BYTES(TO_BYTES('w6k', 'base64'), 'HEX') ==> C3A9
        FROM_BYTES(LPAD(TO_BYTES('01', 'hex'), 3, TO_BYTES('ff', 'hex')), 'hex') ==> FFFF01
        ARRAY_LENGTH(SPLIT(TO_BYTES('a--b--', 'ascii'), TO_BYTES('--', 'ascii'))) ==> 3
        TO_BYTES('abc', 'hex') ==> null !pairs
        ENCODE('0x141', 'hex', 'base64') ==> AUE=
        ENCODE('é', 'ascii', 'hex') ==> 3f
        INT_FROM_BYTES(TO_BYTES('01000000', 'hex'), 'little_endian') ==> 1
        BIGINT_FROM_BYTES(TO_BYTES('01', 'hex')) ==> null !must be equal to 8
        DOUBLE_FROM_BYTES(TO_BYTES('3ff8000000000000', 'hex')) ==> 1.5
        UUID(TO_BYTES('000102030405060708090a0b0c0d0e0f', 'hex')) ==> 00010203-0405-0607-0809-0a0b0c0d0e0f
        UUID() LIKE '________-____-4___-____-____________' ==> true
        MD5('a') ==> 0cc175b9c0f1b6a831c399e269772661",
    );
}

#[test]
fn regular_expressions_match_java() {
    check(
        r"REGEXP_EXTRACT('(a)|(b)', 'b', 1) ==> null
        REGEXP_EXTRACT('\d+', '٣45') ==> 45
        REGEXP_EXTRACT_ALL('(?<=,)\w', 'a,b,c') ==> [b, c]
        REGEXP_EXTRACT_ALL('a', 'a', 1) ==> null
        REGEXP_REPLACE('ab', '.*', 'x') ==> xx
        REGEXP_REPLACE('ab', '(?<first>a)(b)', '$2\$${first}') ==> b$a
        REGEXP_REPLACE('ab', 'a', '$1') ==> null !must name a group
        REGEXP_SPLIT_TO_ARRAY('1a2b', '[a-z]') ==> [1, 2, ]
        REGEXP_SPLIT_TO_ARRAY('abc', '') ==> [a, b, c]
        REGEXP_EXTRACT('(', 'a') ==> null !Invalid regular expression",
    );

    for line in include_str!("../../../../../tests/golden/regex/cases.jsonl").lines() {
        let (regex, input, _, replacement, _, all): (String, String, bool, String, String, String) =
            serde_json::from_str(line).unwrap();
        assert_eq!(
            run(&format!(
                "REGEXP_REPLACE('{input}', '{regex}', '{replacement}')"
            )),
            all,
            "{line}"
        );
    }
}

#[test]
fn json_keeps_the_digits_of_numbers() {
    for line in include_str!("../../../../../tests/golden/json/cases.jsonl").lines() {
        let [text, needs, exact, ..]: [String; 5] = serde_json::from_str(line).unwrap();
        let text = text.replace('\'', "''");
        assert_eq!(
            run(&format!("IS_JSON_STRING('{text}')")),
            ["", "digits", "rest"].contains(&&*needs).to_string(),
            "{line}"
        );
        assert!(
            !needs.is_empty()
                || run(&format!("EXTRACTJSONFIELD('[{text}]', '$')")) == format!("[{exact}]"),
            "{line}"
        );
    }

    check(
        r#"EXTRACTJSONFIELD('{"a":[1,{"b c":1.10}]}', '$.a[1]["b c"]') ==> 1.10
        EXTRACTJSONFIELD('{"a": {"n": 12345678901234567890123, "s": "\u001f"}}', '$.a') ==> {"n":12345678901234567890123,"s":"\u001F"}
        EXTRACTJSONFIELD('{"a":null}', '$.a') IS NULL ==> false
        EXTRACTJSONFIELD('{}', 'a') ==> null !Invalid JSON path
        IS_JSON_STRING('[1,]') ==> false
        IS_JSON_STRING('01') ==> false
        IS_JSON_STRING('') ==> false
        JSON_ARRAY_CONTAINS('[1.0, [2]]', 1) ==> false
        JSON_ARRAY_CONTAINS('[1, null]', S) ==> true
        JSON_ARRAY_LENGTH('{}') ==> null
        JSON_CONCAT('{"a":1,"b":2}', '{"a":1e2}') ==> {"a":100,"b":2}
        JSON_CONCAT('[1]', '{}', '2') ==> [1,{},2]
        JSON_ITEMS('["a", null]') ==> ["a", null]
        JSON_KEYS('{"z":1,"a":2}') ==> [z, a]
        JSON_RECORDS('{"a":"x"}') ==> {a=x}
        TO_JSON_STRING(STRUCT(Z := FROM_DAYS(0), Y := MAP('k' := ARRAY[1.50, NULL]))) ==> {"Y":{"k":[1.50,null]},"Z":"1970-01-01"}
        TO_JSON_STRING(0e0 / 0) ==> "NaN""#,
    );
}

#[test]
fn urls_are_read_as_by_java() {
    check(
        "URL_EXTRACT_HOST('https://ann:pw@[::1]:8443/') ==> [::1]
        URL_EXTRACT_PORT('https://example.com:8443') ==> 8443
        URL_EXTRACT_HOST('http://under_score:80/') ==> null
        URL_EXTRACT_PATH('http://h/a%20b+c?q') ==> /a b+c
        URL_EXTRACT_PATH('mailto:ann@example.com') ==> null
        URL_EXTRACT_PROTOCOL('/a:b') ==> null
        URL_EXTRACT_QUERY('//h?a=%3F#f') ==> a=?
        URL_EXTRACT_FRAGMENT('a#b%21') ==> b!
        URL_EXTRACT_PARAMETER('?x&y=a%26b', 'y') ==> a&b
        URL_EXTRACT_HOST('http://h/a b') ==> null !invalid syntax
        URL_ENCODE_PARAM('a é~*') ==> a+%C3%A9%7E*
        URL_DECODE_PARAM('a+%C3%A9') ==> a é
        URL_DECODE_PARAM('100%') ==> null !hexadecimal",
    );
}

#[test]
fn collections_and_lambdas() {
    check(
        "ARRAY_SORT(ARRAY[2, NULL, 3], 'desc') ==> [3, 2, null]
        ARRAY_SORT(ARRAY[ARRAY[1], ARRAY[2]]) ==> null !no order
        ARRAY_EXCEPT(ARRAY[1, 1, NULL, 2], ARRAY[2]) ==> [1, null]
        ARRAY_INTERSECT(ARRAY[2, 1, 2], ARRAY[1, 2]) ==> [2, 1]
        ARRAY_UNION(ARRAY[1], A) ==> null
        ARRAY_CONCAT(ARRAY[1], A) ==> [1]
        ARRAY_REMOVE(ARRAY[1, NULL], I) ==> [1]
        ARRAY_CONTAINS(A, 1) ==> false
        ARRAY_JOIN(ARRAY[1e10, NULL], '|') ==> 1.0E10|null
        ARRAY_MAX(ARRAY[1e0, 0e0 / 0]) ==> NaN
        SLICE(ARRAY[1, 2, 3], 2, I) ==> [2, 3]
        SLICE(ARRAY[1], 1, 2) ==> null
        GENERATE_SERIES(5, 0, -2) ==> [5, 3, 1]
        GENERATE_SERIES(-2147483648, 2147483647, 2147483647) ==> [-2147483648, -1, 2147483646]
        GENERATE_SERIES(0, 1, -1) ==> null !wrong sign
        AS_MAP(ARRAY['a', 'b'], ARRAY[1])['b'] ==> null
        ENTRIES(MAP('b' := 1, 'a' := 2), TRUE) ==> [Struct{K=a,V=2}, Struct{K=b,V=1}]
        MAP_KEYS(MAP('c' := 1, 'a' := 2, 'b' := 3)) ==> [a, b, c]
        MAP_UNION(MAP('a' := 1), MAP('a' := 2)) ==> {a=2}
        NULLIF(1, 1) ==> null
        TRANSFORM(ARRAY[1, 2], X => REDUCE(ARRAY[10, 20], X, (SUM, Y) => SUM + X * Y)) ==> [31, 62]
        TRANSFORM(MAP('a' := 1), (K, V) => UCASE(K), (K, V) => V * 2) ==> {A=2}
        TRANSFORM(MAP('a' := 1, 'b' := 1), (K, V) => V, (K, V) => K) ==> null !same key
        FILTER(MAP('a' := 1, 'b' := 2), (K, V) => V > 1) ==> {b=2}
        REDUCE(A, 7, (X, Y) => X + Y) ==> 7",
    );
}

#[test]
fn table_functions_give_their_rows_in_order() {
    let rows = |sql: &str| {
        let function = compiler(&Settings::default())
            .table_function(&parse_expression(sql).unwrap())
            .unwrap();
        let mut texts = Vec::new();
        let values = function
            .apply(&[], &mut Meter::default(), &mut |failure| {
                texts.push(failure.to_string())
            })
            .unwrap();
        texts.extend(values.iter().map(|value| text(value, function.sql_type())));
        texts.join(" ")
    };
    assert_eq!(rows("EXPLODE(ARRAY[1.5, NULL])"), "1.5 null");
    assert_eq!(rows("CUBE_EXPLODE(A)"), "");
    assert_eq!(
        rows("CUBE_EXPLODE(ARRAY[1, NULL, 3])"),
        "[null, null, null] [null, null, 3] [1, null, null] [1, null, 3]"
    );
    assert!(rows("CUBE_EXPLODE(GENERATE_SERIES(1, 1000))").ends_with("limit of 16 MiB"));
}

#[test]
fn a_pattern_may_change_from_row_to_row() {
    let sql = "ARRAY_JOIN(ARRAY_DISTINCT(TRANSFORM(GENERATE_SERIES(1, 40), X => \
               LEN(REGEXP_EXTRACT(LPAD('', X, '.'), LPAD('', 50, 'a'))) - X)))";
    assert_eq!(run(sql), "0");
}
