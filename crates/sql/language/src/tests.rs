//! Parser and formatter round-trip tests.

use proptest::prelude::*;

use crate::ast::{Expr, Statement};
use crate::*;

fn formatted(text: &str) -> String {
    parse_statement(text, &NoTypes)
        .unwrap_or_else(|error| panic!("{text}: {error}"))
        .to_string()
}

fn parse_error(text: &str) -> SqlError {
    parse(text, &NoTypes).expect_err(text)
}

fn error_span_text(text: &str) -> &str {
    let place = parse_error(text).place.expect(text);
    &text[place.start as usize..place.end as usize]
}

fn depth(expression: &Expr) -> usize {
    1 + expression
        .children()
        .into_iter()
        .map(depth)
        .max()
        .unwrap_or(0)
}

#[test]
fn every_statement_kind_round_trips() {
    for text in [
        "CREATE OR REPLACE SOURCE TABLE IF NOT EXISTS `t` (ID DECIMAL(4, 2) PRIMARY KEY, H BYTES \
         HEADER('it''s')) WITH (A='x', B=1)",
        "CREATE STREAM S (`SIZE` MAP<STRING, ARRAY<STRUCT<`a b` DATE>>> KEY, E STRUCT< >)",
        "CREATE TABLE T AS SELECT\n  A,\n  COUNT(*) N\nFROM S S\nWINDOW SESSION ( 5 SECONDS , \
         GRACE PERIOD 0 DAYS ) \nGROUP BY A\nEMIT FINAL",
        "INSERT INTO S WITH (QUERY_ID='q') SELECT L.*\nFROM A L\nFULL OUTER JOIN B R WITHIN (1 \
         HOURS, 1 DAYS) ON ((L.A = B.A))\nEMIT CHANGES",
        "SELECT A->B->*\nFROM T T\nWHERE (A IN (1, 2.50, 3E0))\nLIMIT 3",
        "INSERT INTO S (A, B) VALUES (-1, STRUCT(X:=ARRAY[null]))",
        "DROP TABLE IF EXISTS T DELETE TOPIC",
        "ALTER STREAM S\nADD COLUMN A INTEGER,\nADD COLUMN COLUMN BYTES",
        "CREATE TYPE IF NOT EXISTS P AS STRUCT<X DOUBLE>",
        "DROP TYPE P",
        "CREATE SINK CONNECTOR `c` WITH ('connector.class'='File')",
        "DROP CONNECTOR IF EXISTS C",
        "TERMINATE ALL",
        "PAUSE Q_1",
        "RESUME Q_1",
        "SHOW ALL TOPICS EXTENDED",
        "SHOW SINK CONNECTORS",
        "SHOW CONNECTOR PLUGINS",
        "DESCRIBE TABLES",
        "DESCRIBE `TABLES` EXTENDED",
        "DESCRIBE FUNCTION",
        "DESCRIBE FUNCTION ABS",
        "EXPLAIN \nQ_1",
        "EXPLAIN \nSHOW TYPES",
        "PRINT 'a-b' FROM BEGINNING INTERVAL 2 LIMIT 1",
        "SET 'a'='b'",
        "ALTER SYSTEM 'a'='b'",
        "DEFINE topic='b'",
        "ASSERT NOT EXISTS TOPIC 'a' WITH (PARTITIONS=1) TIMEOUT 1 SECONDS",
        "ASSERT SCHEMA SUBJECT 's' ID 3",
        "ASSERT NULL VALUES T (ID) KEY (1)",
        "ASSERT STREAM S (A INTEGER)",
        "RUN SCRIPT 'a.sql'",
    ] {
        assert_eq!(formatted(text), text);
    }
}

#[test]
fn operators_bind_as_in_ksqldb() {
    for (text, tree) in [
        ("a or not b and c", "(A OR ((NOT B) AND C))"),
        ("1 + 2 * 3 - 4 || x", "CONCAT(((1 + (2 * 3)) - 4), X)"),
        ("a -1 - - b[1]->c", "((A - 1) - -B[1]->C)"),
        (
            "a not between 1 and 2 and b is not distinct from c",
            "((NOT (A BETWEEN 1 AND 2)) AND (NOT (B IS DISTINCT FROM C)))",
        ),
        (
            "f(hours, hour, (x, y) => x + z)",
            "F(HOURS, HOUR, (X, Y) => (X + Z))",
        ),
        (
            "case \"a\" when 1 then 'x' end like '!%' escape '!'",
            "((CASE a WHEN 1 THEN 'x' END) LIKE '!%' ESCAPE '!')",
        ),
    ] {
        assert_eq!(parse_expression(text).unwrap().to_string(), tree);
    }
}

#[test]
fn a_number_gets_the_narrowest_type() {
    for (text, value) in [
        ("-2147483648", Value::Integer(i32::MIN)),
        ("2147483648", Value::BigInt(1 << 31)),
        ("1e0", Value::Double(1.0)),
    ] {
        assert_eq!(parse_expression(text).unwrap(), Expr::literal(value));
    }
    assert_ne!(
        parse_expression("1.50").unwrap(),
        parse_expression("1.5").unwrap()
    );
    assert_eq!(parse_expression("-.5").unwrap().to_string(), "-0.5");
}

#[test]
fn words_that_are_not_reserved_can_be_names() {
    assert_eq!(
        formatted("select key emit from source emit emit changes"),
        "SELECT KEY EMIT\nFROM SOURCE EMIT\nEMIT CHANGES"
    );
    assert_eq!(
        formatted("select * from s partition by (a, b)"),
        "SELECT *\nFROM S S\nPARTITION BY A, B"
    );
    assert_eq!(
        formatted("select * from s group by (a + 1) * 2"),
        "SELECT *\nFROM S S\nGROUP BY ((A + 1) * 2)"
    );
}

#[test]
fn an_error_points_at_the_word() {
    for (text, word, message) in [
        (
            "SHOW TYPES;\nselct 1;",
            "selct",
            "line 2:1: Syntax Error\nUnknown statement 'selct'\nDid you mean 'SELECT'?\nStatement: \
             selct 1;",
        ),
        ("CREATE STREAM s (size INT);", "size", "write `SIZE`"),
        (
            "CREATE STREAM s (a INT, b WORD);",
            "WORD",
            "Cannot resolve unknown type: WORD",
        ),
        (
            "CREATE STREAM s (a INT, A INT);",
            "A",
            "Duplicate column names: `A`",
        ),
        ("CREATE TABLE s (é INT KEY);", "é", "line 1:17"),
        (
            "CREATE TABLE s (k INT KEY);",
            "k",
            "use 'PRIMARY KEY' for tables",
        ),
        (
            "SELECT x.a FROM s y;",
            "x",
            "'X' is not a valid stream/table name or alias.",
        ),
        ("SELECT a FROM s LIMIT 1 WHERE a;", "WHERE", "in this order"),
        ("SELECT a FROM s EMIT CHANGE;", "CHANGE", "'CHANGES'"),
        ("SELECT 'a FROM s;", "'a FROM s;", "no partner"),
        ("SELECT a\u{a0}FROM s;", "\u{a0}", "is a no-break space"),
        (
            "SET \u{2018}a\u{2019}='b';",
            "\u{2018}",
            "is a typographic quote",
        ),
        ("SELECT ${a} FROM s;", "${a}", "not defined"),
        (
            "SELECT 99999999999999999999 FROM s t u;",
            "u",
            "Syntax Error",
        ),
        (
            "SELECT a FROM s WINDOW SESSION (9223372036854775807 DAYS);",
            "9223372036854775807 DAYS",
            "must fit",
        ),
        ("ASSERT STREAM s;", "STREAM", "at or near 'STREAM'"),
    ] {
        assert_eq!(error_span_text(text), word);
        assert!(
            parse_error(text).message.contains(message),
            "{}",
            parse_error(text)
        );
    }
}

#[test]
fn secrets_are_hidden_even_if_the_statement_is_broken() {
    let good = "CREATE SOURCE CONNECTOR c WITH ('connector.class'='Pg', 'pass'='hunter2', \
                \"pin\"=271828);";
    let masked = "CREATE SOURCE CONNECTOR c WITH ('connector.class'='Pg', 'pass'='[string]', \
                  \"pin\"='[string]');";
    assert_eq!(
        mask_secrets(&format!("{good} SELECT 'a' FROM s;")),
        format!("{masked} SELECT 'a' FROM s;")
    );
    assert!(!formatted(good).contains("hunter2"));

    for broken in [
        good.replace("'pass'=", "'pass' "),
        good.replace("2',", "2,"),
        good.replace("'hunter2'", "hunter2"),
        good.replace("CONNECTOR", "CONECTOR"),
    ] {
        assert!(
            !parse_error(&broken).message.contains("hunter2"),
            "{}",
            parse_error(&broken)
        );
    }

    assert_eq!(
        mask_secrets("SET 'ssl.key.password'='x';"),
        "SET 'ssl.key.password'='[string]';"
    );
}

#[test]
fn a_script_is_cut_at_semicolons_outside_quotes_and_comments() {
    let pieces =
        split("\u{feff}--@Test: one: two\r\nSET 'a'=';' /* ; */ ;;\n-- ;\nSHOW TYPES -- no end");
    let seen: Vec<_> = pieces
        .iter()
        .map(|piece| (piece.text, piece.place.line, piece.terminated))
        .collect();
    assert_eq!(
        seen,
        [("SET 'a'=';' /* ; */ ;", 2, true), ("SHOW TYPES", 4, false)]
    );
    assert_eq!(
        (
            &*pieces[0].directives[0].name,
            &*pieces[0].directives[0].value
        ),
        ("test", "one: two")
    );
    assert!(is_complete("a; -- b") && !is_complete("a ';"));
}

#[test]
fn variables_cannot_inject_sql() {
    let mut variables = Variables::new();
    for (name, value) in [
        ("Name", "s"),
        ("n", "-1"),
        ("quote", "it's"),
        ("text", "'a' OR 'b'"),
        ("more", "a; DROP TABLE t"),
        ("all", "ALL"),
    ] {
        variables.define(name, value);
    }

    let filled = substitute(
        "SELECT 1-${n}, '${quote} $${n} ${none}', ${text} FROM ${NAME};",
        &variables,
    )
    .unwrap();
    assert_eq!(
        filled,
        "SELECT 1- -1, 'it''s ${n} ${none}', 'a'' OR ''b' FROM s;"
    );

    for text in ["${more}", "${all}", "${quote}", "${none}"] {
        assert!(
            substitute(text, &variables)
                .unwrap_err()
                .message
                .starts_with("Illegal argument at Line: 1, Col: 1.")
        );
    }

    variables.define("big", "x".repeat(100_000));
    assert!(
        substitute(&format!("'{}'", "${big}".repeat(100_000)), &variables)
            .unwrap_err()
            .message
            .contains("too large")
    );
}

#[test]
fn the_deepest_expressions_need_little_stack_and_deeper_ones_are_refused() {
    let shapes = [
        ("", "+ a"),
        ("", "|| a"),
        ("", "[1]"),
        ("", "->a"),
        ("NOT ", ""),
        ("- ", ""),
        ("a[", "]"),
        ("f(", ")"),
        ("a IN (", ")"),
        ("a AND (", ")"),
        ("MAP(1 := ", ")"),
        ("STRUCT(a := ", ")"),
        ("CAST(", " AS INT)"),
        ("CASE WHEN a THEN ", " END"),
        ("CASE ", " WHEN a THEN a END"),
    ];

    let check = move || {
        for (before, after) in shapes {
            let nested = |levels: usize| {
                parse_expression(&format!(
                    "{}a{}",
                    before.repeat(levels),
                    after.repeat(levels)
                ))
            };

            let deepest = nested(MAX_DEPTH - 1).unwrap();
            assert_eq!(
                parse_expression(&format_expression(&deepest, Quoting::IfNeeded)).unwrap(),
                deepest.clone()
            );

            for levels in [MAX_DEPTH, 5_000] {
                assert!(
                    nested(levels)
                        .unwrap_err()
                        .message
                        .contains("too large to parse"),
                    "{before}{after}"
                );
            }
        }

        for text in [
            "ARRAY<".repeat(5_000),
            format!("INT{}", " ARRAY".repeat(5_000)),
        ] {
            assert!(
                parse_type(&text, &NoTypes)
                    .unwrap_err()
                    .message
                    .contains("too large to parse")
            );
        }

        assert!(
            parse_expression(&"(".repeat(5_000))
                .unwrap_err()
                .message
                .contains("too large to parse")
        );
    };

    std::thread::Builder::new()
        .stack_size(1 << 20)
        .spawn(check)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn a_long_chain_of_or_is_shallow_and_keeps_its_order() {
    let terms: Vec<_> = (0..5_000).map(|number| number.to_string()).collect();
    let chain = parse_expression(&terms.join(" OR ")).unwrap();
    assert_eq!(depth(&chain), 14);
    assert_eq!(
        chain
            .walk()
            .filter(|node| node.children().is_empty())
            .map(Expr::to_string)
            .collect::<Vec<_>>(),
        terms
    );
}

#[test]
fn custom_type_expansion_is_bounded() {
    struct SingleTypeRegistry(SqlType);
    impl TypeRegistry for SingleTypeRegistry {
        fn resolve(&self, _: &str) -> Option<SqlType> {
            Some(self.0.clone())
        }
    }
    let doubled = (0..30).try_fold(SqlType::Integer, |last, _| {
        parse_type("STRUCT<a last, b last>", &SingleTypeRegistry(last))
    });
    assert!(doubled.unwrap_err().message.contains("parts"));
}

#[test]
fn a_schema_reads_back() {
    let text = "`K` STRING KEY, `v` ARRAY<STRUCT<`A` DECIMAL(2, 1)>>, `H` BYTES HEADER('h')";
    assert_eq!(parse_schema(text, &NoTypes).unwrap().to_string(), text);
}

fn expressions() -> impl Strategy<Value = String> {
    let leaves = [
        "a",
        "`b c`",
        "s.`size`",
        "1",
        "-2",
        "3.",
        "0.00000010",
        "1e-3",
        "'it''s'",
        "null",
        "true",
        "count(*)",
        "2x",
    ];

    proptest::sample::select(leaves.to_vec()).prop_map(str::to_owned).prop_recursive(4, 24, 2, |inner| {
        #[rustfmt::skip]
        let shapes = [
            "# + $", "# - $", "# * $", "# || $", "(# < $)", "(# AND NOT $)", "(# OR $)", "- #", "(#)[$]", "(#)->f", "(# NOT IN ($))", "f(#, `x` => $)",
            "CASE WHEN # THEN $ END", "CAST(# AS ARRAY<INT>)", "MAP(# := $)", "STRUCT(`from` := #)", "(# IS NOT NULL)", "(# LIKE $ ESCAPE '''')",
        ];
        (proptest::sample::select(shapes.to_vec()), inner.clone(), inner).prop_map(|(shape, a, b)| shape.replace('#', &a).replace('$', &b))
    })
}

proptest! {
    #[test]
    fn a_formatted_query_reads_back_as_the_same_tree(a in expressions(), b in expressions()) {
        let tree = parse_statement(&format!("SELECT {a} AS x FROM s WHERE {b} GROUP BY {a}"), &NoTypes).unwrap();
        prop_assert!(matches!(tree, Statement::Query(_)));
        prop_assert_eq!(parse_statement(&tree.to_string(), &NoTypes), Ok(tree));
    }

    #[test]
    fn random_tokens_parse_or_give_an_error_with_a_span(
        start in proptest::sample::select(vec!["SELECT", "SELECT a FROM s", "CREATE STREAM s", "INSERT INTO s", "ALTER TABLE t", "ASSERT", ""]),
        words in proptest::collection::vec(proptest::sample::select([lexer::KEYWORDS, &["(", ")", ",", "a", "1", "'", "'x'", "\n", "<", "é"].repeat(12)].concat()), 0..12),
    ) {
        let text = format!("{start} {}", words.join(" "));
        if let Err(error) = parse(&text, &NoTypes) {
            prop_assert!(error.place.is_some_and(|place| text.get(place.start as usize..place.end as usize).is_some()), "{error}");
        }
    }
}
