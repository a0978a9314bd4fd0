//! Function tests. See the operator tests for the notation.

use std::collections::BTreeSet;

use proptest::test_runner::TestRunner;
use regex::Regex;

use super::{definitions, names};
use crate::expression::Kind;
use crate::operators::tests::{Binder, check, outcome};

#[test]
fn conditionals_take_values_of_different_types() {
    check(
        "COALESCE(CAST(NULL AS BIGINT), 0) ==> 0 :: BIGINT
        COALESCE(1, 1 / COL(0)) ==> 1
        NVL(ISO(NULL), 'never') ==> never
        COALESCE(COL('a'), 0) ==> REFUSED no common type
        NULLIF(COL(0.00), 0) ==> NULL
        NULLIF(1.50, 0.125) ==> 1.50
        NULLIF(1, NULL) ==> 1
        IF(COL(NULL), 1, 2.5) ==> 2.5
        GREATEST(1, NULL, 2.5) ==> 2.5
        LEAST(ISO('2024-01-01T09:00Z'), '2024-01-01T10:00+02') ==> 2024-01-01T10:00+02
        TYPEOF(COL(1.5)) ==> DECIMAL(2, 1)",
    );
}

#[test]
fn numbers_are_rounded_as_the_standard_says() {
    check(
        "ROUND(-2.5) ==> -3
        ROUND(-2.5e0) ==> -3
        ROUND(1e20) ==> 100000000000000000000
        ROUND(COL(3.14159e0) * 100) / 100 ==> 3.14
        ROUND(-1.005e0, 2) ==> -1.01 :: DOUBLE
        ROUND(1.2345, 2) ==> 1.2300 :: DECIMAL(5, 4)
        ROUND(COL(1234) / 100.0, 1) ==> 12.300000
        ROUND(100.0 * COL(1) / COL(3), 1) ==> 33.3
        ROUND(COL(100) / 60.0, 2) ==> 1.67
        ROUND(-1250, -2) ==> -1300 :: BIGINT
        ROUND(1.5, -9000000000) ==> 0.0
        ROUND(0.04, 1) ==> 0.00
        TRUNC(-1.99e0) ==> -1
        TRUNC(1.99, 1) ==> 1.90
        CEIL(0.01) ==> 1.00
        FLOOR(-0.01) ==> -1.00
        FLOOR(-1.5e0) ==> -2.0
        ABS(-2147483647 - 1) ==> FATAL range of INT
        SIGN(-0.5) ==> -1 :: INTEGER
        MOD(-7, 2) ==> -1
        POW(2, 10) ==> 1024.0
        POWER(-8, 0.5) ==> WARNS
        SQRT(-1) ==> WARNS
        LN(0) ==> WARNS
        LOG(EXP(1)) ==> 1.0
        LOG(10, 1000) ==> 3.0
        LOG10(1000) ==> 3.0
        SQRT(COL('4')) ==> REFUSED Argument 1 of SQRT must be a number
        SQRT(1, 2) ==> REFUSED SQRT takes 1 argument, not 2",
    );
}

#[test]
fn string_functions_count_characters() {
    check(
        "LEN('a😀') ==> 2
        OCTET_LENGTH('a😀') ==> 5
        `||`('a', 1.50) ==> a1.50
        `||`('a', NULL) ==> NULL
        `||`(ARRAY[1], ARRAY[2.5]) ==> [1.0, 2.5]
        CONCAT('a', NULL, 1, true) ==> a1true
        CONCAT_WS('-', 'a', NULL, 'b') ==> a-b
        FROM_BYTES(CONCAT(TO_BYTES('a', 'utf8'), TO_BYTES('b', 'utf8')), 'utf8') ==> ab
        SUBSTRING('h😀llo', 0, 3) ==> h😀
        SUBSTRING('hello', -2) ==> lo
        SUBSTR('hello', -2, 5) ==> he
        SUBSTR('hello', 2, 9223372036854775807) ==> ello
        SUBSTR('hello', 2, -1) ==> WARNS
        FROM_BYTES(SUBSTRING(TO_BYTES('hello', 'utf8'), 2, 2), 'utf8') ==> el
        LEFT('héllo', -2) ==> hél
        RIGHT('héllo', -1) ==> éllo
        RIGHT('héllo', NUMERIC(2)) ==> lo
        RIGHT('héllo', NUMERIC(3) / 2) ==> WARNS
        STRPOS('héllo', 'l') ==> 3
        INSTR(NULL, 'l') ==> NULL
        INSTR('hello', 'l', -1) ==> 4
        INSTR(COL(NULL), 'l', 1) ==> NULL
        LEN(TRIM(CONCAT(' a', CHR(10), ' '))) ==> 2
        LTRIM('xyax', 'yx') ==> ax
        LPAD('é', 4, 'xy') ==> xyxé
        RPAD('hello', 2, '') ==> he
        LPAD('a', -1, 'x') ==>
        LPAD('a', 9000000000, 'x') ==> FATAL 16 MiB
        REPLACE('ab', '', 'x') ==> ab
        TRANSLATE('hello', 'elh', 'ip') ==> ippo
        REVERSE('hé') ==> éh
        REPEAT('ab', -1) ==>
        ASCII('é') ==> 233
        SPLIT_PART('a,b,c', ',', -1) ==> c
        SPLIT_PART('a,b,c', ',', 4) ==>
        STRING_SPLIT('a,,b', ',') ==> [a, , b]
        CARDINALITY(STRING_TO_ARRAY('', ',')) ==> 0
        STARTS_WITH(ISO('2024-01-01'), '2024') ==> true
        CONTAINS('hello', 'll') ==> true
        MD5('a') ==> 0cc175b9c0f1b6a831c399e269772661",
    );
}

#[test]
fn patterns_match_as_in_postgresql() {
    check(
        r"LIKE('a%', 'a!%', '!') ==> true
        LIKE('ab', 'a!%', '!') ==> false
        LIKE('a\b', 'a\b') ==> true
        LIKE('a', 'a!', '!') ==> REFUSED ends with its escape character
        LIKE('aba', COL('ab%ba')) ==> false
        ILIKE('Été', 'é_É') ==> true
        LIKE(REPEAT('a', 100000), CONCAT(REPEAT('%a', 50), '%b%')) ==> false
        REGEXP_LIKE('Hello', '^h[[:alpha:]]+$', 'i') ==> true
        REGEXP_MATCHES('hello', 'L') ==> false
        REGEXP_LIKE('a', '(') ==> REFUSED unclosed group
        REGEXP_LIKE('a', COL('(')) ==> WARNS
        REGEXP_SUBSTR('a12b', '\d+') ==> 12
        REGEXP_REPLACE('aXbX', '(X)', '<$1>') ==> a<X>b<X>
        REGEXP_REPLACE('aXbX', '(X)', '<\1>') ==> a<X>bX
        REGEXP_EXTRACT('[0-9]+', COL('a12')) ==> 12
        REGEXP_EXTRACT(COL('a12'), '[0-9]+') ==> REFUSED takes the pattern first
        REGEXP_REPLACE('aXbX', '(x)', '<\1\\>', 'i') ==> a<X\>bX
        REGEXP_REPLACE('aXbX', 'X', '\&\&', 'g') ==> aXXbXX",
    );
}

#[test]
fn like_agrees_with_its_definition() {
    fn is_like(text: &[char], pattern: &[char]) -> bool {
        match pattern {
            [] => text.is_empty(),
            ['%', rest @ ..] => (0..=text.len()).any(|skipped| is_like(&text[skipped..], rest)),
            [first, rest @ ..] => {
                text.first()
                    .is_some_and(|own| *first == '_' || own == first)
                    && is_like(&text[1..], rest)
            }
        }
    }

    let run = TestRunner::deterministic().run(
        &("[aé\n]{0,5}", "[aé%]{0,5}|[a.%_]{0,4}"),
        |(text, pattern)| {
            let expected = is_like(
                &text.chars().collect::<Vec<_>>(),
                &pattern.chars().collect::<Vec<_>>(),
            );
            assert_eq!(
                outcome(&format!("LIKE('{text}', '{pattern}')")).0,
                expected.to_string()
            );
            Ok(())
        },
    );
    run.unwrap();
}

#[test]
fn date_truncation_and_extraction() {
    check(
        "DATE_TRUNC('week', NOW()) ==> 2024-03-04T00:00:00.000
        DATE_TRUNC('QUARTER', '2024-06-30') ==> 2024-04-01T00:00:00.000
        DATE_TRUNC('decade', '1999-06-30') ==> 1990-01-01T00:00:00.000
        DATE_TRUNC('century', '2000-06-30') ==> 1901-01-01T00:00:00.000
        DATE_TRUNC('hour', ISO('1969-12-31T23:59:59.9999Z')) ==> 1969-12-31T23:00:00.000
        DATE_TRUNC('day', COL(5000000000)) ==> REFUSED FROM_UNIXTIME
        DATE_TRUNC('fortnight', NOW()) ==> REFUSED does not know the unit
        DATE_PART('SECOND', NOW()) ==> 30.456
        DATE_PART('hours', NOW()) / 4 ==> 2.5
        DATE_PART('epoch', NOW() - '2024-03-07') ==> 37230.456
        DATE_PART('epoch', INTERVAL('14 months')) ==> 36741600
        DATE_PART('minute', CAST('10:20' AS TIME)) ==> 20
        DATE_PART('year', CAST('10:20' AS TIME)) ==> REFUSED finds no year
        ARRAY[WEEK('2021-01-03'), ISOYEAR('2021-01-03'), DAYOFWEEK('2021-01-03'), ISODOW('2021-01-03')] ==> [53, 2020, 0, 7]
        ARRAY[YEAR(NOW()), QUARTER(NOW()), `DAY`(NOW()), DAYOFYEAR(NOW()), `SECOND`(NOW())] ==> [2024, 1, 7, 67, 30]
        LAST_DAY('2024-02-03') ==> 2024-02-29
        DATE_DIFF('hour', '1969-12-31 23:30', '1970-01-01 00:10') ==> 1
        DATE_DIFF('week', '2024-01-09', '2024-01-01') ==> -1
        DATE_DIFF('quarter', '2024-03-31', '2024-04-01') ==> 1
        DATEDIFF('2024-03-01', '2024-02-01') ==> 29
        DATE_BIN('15 minutes', NOW(), '2001-01-01 00:02') ==> 2024-03-07T10:17:00.000
        TIME_BUCKET(INTERVAL('2 weeks'), NOW()) ==> 2024-02-26T00:00:00.000
        TIME_BUCKET(INTERVAL('5 months'), CURRENT_DATE()) ==> 2024-03-01 :: DATE
        TIME_BUCKET(INTERVAL('0'), NOW()) ==> WARNS",
    );
}

#[test]
fn times_are_made_shifted_printed_and_read() {
    check(
        r#"MAKE_DATE(2024, 2, 30) ==> WARNS
        MAKE_TIMESTAMP(2024, 2, 29, 1, 2, 3.5) ==> 2024-02-29T01:02:03.500
        TO_TIMESTAMP(1.5) ==> 1970-01-01T00:00:01.500
        EPOCH_MS(EPOCH_MS(1500)) ==> 1500
        UNIX_TIMESTAMP() ==> 1709806830456
        UNIX_DATE(ISO('1970-01-03T10:00')) ==> 2
        TIMEZONE('-02:00', NOW()) ==> 2024-03-07T08:20:30.456
        TIMEZONE('Atlantis', NOW()) ==> REFUSED Unknown time zone
        DATEADD(HOURS, -1, '1970-01-01') ==> 1969-12-31 :: DATE
        DATEADD(HOURS, 5, ISO('2024-01-29T04:24:40')) ==> 2024-01-29T09:24:40.000
        DATEADD(DAYS, 5, ISO('2024-01-29')) ==> 2024-02-03
        DATEADD('month', 1, NOW()) ==> 2024-04-07T10:20:30.456
        TIMESTAMPADD(HOURS, COL(CAST(36 AS BIGINT)), '2026-03-07') ==> 2026-03-08T12:00:00.000
        TIMESUB(MINUTES, 30, '00:10') ==> 23:40
        FORMAT_TIMESTAMP(ISO('2024-03-07 10:20:30.456789Z'), 'HH:mm') ==> 10:20
        STRFTIME(NOW(), '%c.%g|%f|%-d %b %%f') ==> 2024-03-07 10:20:30.456|456000|7 Mar %f
        STRFTIME('%Y', NOW()) ==> 2024
        STRFTIME(NOW(), '%J') ==> REFUSED Cannot use '%J'
        STRPTIME('3/2024', '%m/%Y') ==> 2024-03-01T00:00:00.000
        STRPTIME('10:30:01.25 +0100', '%H:%M:%S.%f %z') ==> 1900-01-01T09:30:01.250
        STRPTIME('x', '%Y') ==> WARNS
        TO_CHAR(NOW(), 'YYYY-MM-DD"T"HH24:MI:SS.MS') ==> 2024-03-07T10:20:30.456
        TO_CHAR(NOW(), 'FMDay, FMDD MON|month|hh12 am 5%') ==> Thursday, 7 MAR|march    |10 am 5%
        TO_CHAR(NOW(), 'FMDDth D W WW') ==> 7th 5 1 10
        TO_CHAR(NOW(), 'J') ==> REFUSED Unknown pattern at 'J'
        TO_CHAR(CURRENT_TIME(), 'HH24:MI') ==> 10:20
        TO_CHAR(CURRENT_TIME(), 'DD') ==> REFUSED has no date
        TO_CHAR(-1234.567, '$99,999.99') ==> $ -1,234.57
        TO_CHAR(0.5, 'FM990.09') ==> 0.5
        TO_CHAR(1000, 'FM999') ==> ###
        TO_NUMBER('$1,234.56-', 'L9G999D9S') ==> -1234.5
        TO_NUMBER('12345', '999') ==> WARNS
        AGE('2001-04-10', '1957-06-13') ==> 43 years 9 mons 27 days
        TO_DATE('05 Dec 2000', 'DD Mon YYYY') ==> 2000-12-05
        TO_TIMESTAMP('2000-12-05 03:04 PM', 'YYYY-MM-DD HH:MI AM') ==> 2000-12-05T15:04:00.000
        DAYNAME(NOW()) ==> Thursday"#,
    );
}

#[test]
fn collections_compare_their_elements_by_value() {
    check(
        "`= ANY`(2, COL(ARRAY[1.0, 2.0])) ==> true
        `= ANY`(3, COL(ARRAY[1, NULL])) ==> NULL
        `= ANY`(NULL, ARRAY_REMOVE(ARRAY[1], 1)) ==> false
        `= ANY`('2024-01-01', ARRAY[ISO('2024-01-01T00:00Z')]) ==> true
        ARRAY_CONTAINS(ARRAY[5000000000, 1], 1) ==> true
        ARRAY_CONTAINS(ARRAY[NUMERIC(7) / 2], 3.50) ==> true
        CONTAINS(ARRAY[1, NULL], 2) ==> false
        ARRAY_POSITION(ARRAY[1, NULL], NULL) ==> 2
        ARRAY_TO_STRING(ARRAY[1, NULL, 2], '-') ==> 1-2
        ARRAY_APPEND(NULL, 1) ==> [1]
        CARDINALITY(`||`(`||`(0, ARRAY[1]), COL(2))) ==> 3
        ARRAY_UNION(ARRAY[1], ARRAY[1.0, 2.5]) ==> [1.0, 2.5]
        ARRAY_SORT(ARRAY[1, NULL, 2], 'desc') ==> [2, 1, null]
        ARRAY_MAX(ARRAY_DISTINCT(ARRAY[ISO('2024-01-01T09:00Z'), ISO('2024-01-01T10:00+02')])) ==> 2024-01-01T09:00Z
        ARRAY_LENGTH(ARRAY[1], 1) ==> 1
        MAP_ENTRIES(MAP('a' := 1)) ==> [Struct{KEY=a,VALUE=1}]
        MAP_FROM_ENTRIES(MAP_ENTRIES(MAP(1 := 'a')))[1] ==> a
        MAP_FROM_ENTRIES(ARRAY[STRUCT(K := 1, V := 1), STRUCT(K := 1, V := 2)]) ==> WARNS",
    );
}

#[test]
fn table_functions_give_an_element_for_each_row() {
    check(
        "UNNEST(ARRAY[1, 2]) ==> [1, 2]
        EXPLODE(1) ==> REFUSED must be an ARRAY
        CUBE_EXPLODE(ARRAY[1, 2]) ==> [[null, null], [null, 2], [1, null], [1, 2]]
        CUBE_EXPLODE(COL(NULL)) ==> NULL
        ROWS_GENERATE_SERIES(1, 6, 2) ==> [1, 3, 5]
        ROWS_GENERATE_SERIES(3, 1) ==> []
        GENERATE_SERIES(3, 1) ==> [3, 2, 1]
        ROWS_RANGE(3) ==> [0, 1, 2]
        ROWS_RANGE(3, 1, -1) ==> [3, 2]
        ROWS_GENERATE_SERIES(1, 2, 0) ==> WARNS
        ROWS_GENERATE_SERIES(1, 9223372036854775807) ==> FATAL Take a larger step
        ROWS_GENERATE_SERIES(DATE('2024-01-31'), '2024-03-29', '1 month')[-1] ==> 2024-03-29T00:00:00.000
        CARDINALITY(ROWS_RANGE(DATE('2024-01-01'), '2024-01-03', '1 day')) ==> 2",
    );
}

#[test]
fn other_names_fall_back_to_ksql_functions() {
    check(
        "MASK_LEFT('Abc', COL(CAST(2 AS BIGINT))) ==> Xxc
        CHR(NUMERIC(65)) ==> A
        CHR(5000000000) ==> FATAL range of INT
        SIN(COL(NULL)) ==> NULL
        FROM_DAYS(COL(CAST(NULL AS INT))) ==> NULL
        TO_JSON_STRING(ARRAY[INTERVAL('1 day')]) ==> [\"1 day\"]
        PARSE_DATE('x', 'yyyy') ==> WARNS
        GENERATE_SERIES(1, 9000000) ==> FATAL 16 MiB
        INITCAP(1) ==> REFUSED does not accept parameters (INTEGER). Valid alternatives are: initcap(VARCHAR str).",
    );
    for text in ["RANDOM()", "UUID()"] {
        assert!(
            matches!(Binder::default().parse(text).unwrap().kind, Kind::Call(function) if function.is_volatile)
        );
    }
}

/// The column must stay in the expression, because a later record may give it a type.
#[test]
fn every_function_accepts_a_null_typed_column() {
    const NEEDS_NO_COLUMN: [&str; 9] = [
        "NOW",
        "CURRENT_TIMESTAMP",
        "LOCALTIMESTAMP",
        "CURRENT_DATE",
        "TODAY",
        "CURRENT_TIME",
        "LOCALTIME",
        "PI",
        "RANDOM",
    ];

    let has_lambda = |name: &str| matches!(name, "FILTER" | "REDUCE" | "TRANSFORM");
    for name in names()
        .into_iter()
        .filter(|name| !NEEDS_NO_COLUMN.contains(name) && !has_lambda(name))
    {
        let calls = ["", "'day', "].into_iter().flat_map(|unit| {
            (1..=6).map(move |count| {
                format!("`{name}`({unit}{})", vec!["COL(NULL)"; count].join(", "))
            })
        });
        let taken = calls
            .into_iter()
            .find_map(|text| Some((Binder::default().parse(&text).ok()?, text)));
        let (call, text) = taken.unwrap_or_else(|| panic!("{name} takes no NULL"));
        assert_eq!(
            call.walk()
                .filter(|part| part.as_column().is_some())
                .count(),
            text.matches("COL(NULL)").count(),
            "{text}"
        );
        assert!(
            !outcome(&text).0.starts_with("FATAL") && outcome(&text).0 != "WARNS",
            "{text}"
        );
    }
}

#[test]
fn the_manual_names_every_function() {
    let read = |page: &str| {
        std::fs::read_to_string(format!(
            "{}/../../../docs/sql/{page}",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    };

    let (ours, of_streams) = (read("standard-functions.md"), read("functions.md"));
    let name = Regex::new(r"`([A-Z][A-Z0-9_]*)[(`]").unwrap();
    let listed = |tables: &str| -> BTreeSet<String> {
        let calls = tables
            .lines()
            .filter_map(|row| row.strip_prefix("| ")?.split(" | ").next());
        calls
            .flat_map(|calls| name.captures_iter(calls).map(|found| found[1].to_owned()))
            .collect()
    };

    let (scalars, aggregates) = ours
        .split_once("\n## Conditions")
        .unwrap()
        .1
        .split_once("\n## Aggregates")
        .unwrap();
    let unlisted: Vec<_> = crate::aggregates::names()
        .into_iter()
        .filter(|name| !listed(aggregates).contains(*name))
        .collect();
    assert!(unlisted.is_empty(), "missing aggregates: {unlisted:?}");

    let ours = listed(scalars);
    let of_streams = listed(&of_streams);
    let is_operator = |name: &str| {
        matches!(
            name,
            "||" | "->" | "->>" | "= ANY" | "LIKE" | "ILIKE" | "INTERVAL"
        )
    };
    let missing: Vec<_> = names()
        .into_iter()
        .filter(|name| !is_operator(name) && !ours.contains(*name) && !of_streams.contains(*name))
        .collect();
    let unknown: Vec<_> = ours
        .iter()
        .filter(|name| !names().contains(&name.as_str()) && !super::is_table_function(name))
        .collect();
    assert!(
        missing.is_empty() && unknown.is_empty(),
        "missing: {missing:?}, unknown: {unknown:?}"
    );

    let own: Vec<_> = definitions().flat_map(|(names, _)| *names).collect();
    assert_eq!(
        own.len(),
        own.iter().collect::<BTreeSet<_>>().len(),
        "a name is defined twice"
    );
}
