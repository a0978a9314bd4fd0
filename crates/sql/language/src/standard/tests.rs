//! Tests of the ad-hoc query parser. Most compare a query with a more explicit equivalent.

use proptest::prelude::*;

use super::*;
use crate::{MAX_DEPTH, NoTypes, SqlError, SqlType, TypeRegistry, Value, lexer, parse_statement};

fn parsed(text: &str) -> Query {
    parse_query(text, &NoTypes).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn parse_error(text: &str) -> SqlError {
    parse_query(text, &NoTypes).map(drop).expect_err(text)
}

fn ast_without_spans(text: &str) -> String {
    let tree = format!("{:?}", parsed(text));
    let mut parts = tree.split("Span {");
    parts
        .next()
        .into_iter()
        .chain(parts.map(|part| part.split_once('}').unwrap().1))
        .collect()
}

fn assert_same(start: &str, pairs: &[(&str, &str)]) {
    for (text, spelled_out) in pairs {
        assert_eq!(
            ast_without_spans(&format!("{start} {text}")),
            ast_without_spans(&format!("{start} {spelled_out}")),
            "{text}"
        );
    }
}

fn select(text: &str) -> Select {
    let Body::Select(select) = parsed(text).body else {
        panic!("{text}")
    };
    *select
}

fn expression(text: &str) -> Expr {
    let SelectItem::Single {
        expression,
        alias: None,
    } = select(&format!("SELECT {text}")).items.remove(0)
    else {
        panic!("{text}")
    };
    expression
}

fn tables(text: &str) -> Vec<String> {
    parsed(text)
        .tables()
        .iter()
        .map(|table| table.name.to_string())
        .collect()
}

#[test]
fn query_is_detected_by_its_first_keyword() {
    assert_eq!(
        [
            "/* a */ select",
            "WITH",
            "values",
            "(",
            "SHOW",
            "",
            "selected"
        ]
        .map(is_query),
        [true, true, true, true, false, false, false]
    );
}

#[test]
fn operators_bind_as_in_postgresql() {
    assert_same(
        "SELECT",
        &[
            ("a OR NOT b AND c", "a OR ((NOT b) AND c)"),
            ("NOT a = b IS NULL", "NOT ((a = b) IS NULL)"),
            (
                "a = b LIKE c || d + e * f ^ g",
                "a = (b LIKE (c || (d + (e * (f ^ g)))))",
            ),
            ("a - b - c ^ d ^ e", "(a - b) - ((c ^ d) ^ e)"),
            ("-a ^ b", "(-a) ^ b"),
            ("-a[1]->b::INT", "-CAST(((a[1])->b) AS INT)"),
            ("a BETWEEN b AND c AND d", "(a BETWEEN b AND c) AND d"),
            ("a + b AT TIME ZONE c", "a + TIMEZONE(c, b)"),
            ("a -1", "a - (1)"),
            ("((SELECT 1) + 2)", "(SELECT 1) + 2"),
        ],
    );
    assert!(
        matches!(expression("a OR b OR c").kind, ExprKind::Logical { operands, .. } if operands.len() == 3)
    );
}

#[test]
fn special_syntax_desugars_as_documented() {
    assert_same(
        "SELECT",
        &[
            ("a || b, a ^ b, a == b", "`||`(a, b), POWER(a, b), a = b"),
            (
                "a NOT ILIKE b ESCAPE '!', a LIKE b",
                "NOT `ilike`(a, b, '!'), `like`(a, b)",
            ),
            (
                "a ~ b, a!~*b",
                "REGEXP_LIKE(a, b), NOT REGEXP_LIKE(a, b, 'i')",
            ),
            (
                "a = ANY(b), a <> ALL(b)",
                "`= ANY`(a, b), NOT `= ANY`(a, b)",
            ),
            ("a NOT IN (SELECT 1)", "NOT a = SOME (SELECT 1)"),
            (
                "a IS NOT NULL, a IS TRUE, a IS NOT FALSE",
                "NOT a IS NULL, a IS NOT DISTINCT FROM TRUE, a IS DISTINCT FROM FALSE",
            ),
            ("extract(year FROM o.date)", "DATE_PART('YEAR', o.date)"),
            (
                "substring(a FROM b FOR c), substring(a FOR c)",
                "SUBSTR(a, b, c), SUBSTR(a, 1, c)",
            ),
            ("position(a IN b)", "STRPOS(b, a)"),
            (
                "trim(LEADING a FROM b), trim(a FROM b), trim(TRAILING FROM b)",
                "LTRIM(b, a), BTRIM(b, a), RTRIM(b)",
            ),
            ("trim(t.from)", "trim((t.`FROM`))"),
            (
                "INTERVAL '1 day', INTERVAL '3' months, INTERVAL (n) DAY",
                "INTERVAL('1 day'), INTERVAL('3', 'MONTH'), INTERVAL(n, 'DAY')",
            ),
            (
                "INTERVAL -3 DAY, INTERVAL '90' DAY (3)",
                "INTERVAL(-3, 'DAY'), INTERVAL('90', 'DAY')",
            ),
            (
                "INTERVAL '1 day'::TEXT",
                "CAST(INTERVAL('1 day') AS STRING)",
            ),
            (
                "current_date, CURRENT_TIMESTAMP",
                "CURRENT_DATE(), CURRENT_TIMESTAMP()",
            ),
            (
                "dateadd(days, days, d), sum(days), datediff(day, d)",
                "DATEADD('DAYS', `DAYS`, d), SUM(`DAYS`), DATEDIFF(`DAY`, d)",
            ),
            (
                "DATE '2024-01-31', TIMESTAMP WITH TIME ZONE 'x'",
                "CAST('2024-01-31' AS DATE), 'x'::TIMESTAMPTZ",
            ),
            (
                "[1, .5], count(*), count(ALL a), (a).*",
                "ARRAY[1, 0.5], COUNT(), COUNT(a), a->*",
            ),
            ("a, b, FROM t", "ALL a, b FROM t"),
            (
                "* EXCLUDE a, t.* EXCEPT (a, b) FROM t",
                "* EXCLUDE (a), t.* EXCLUDE (a, b) FROM t",
            ),
            ("1 GROUP BY (a, b), (), (c) + 1", "1 GROUP BY a, b, c + 1"),
            (
                "1 OFFSET 2 ROWS FETCH FIRST ROW ONLY",
                "1 LIMIT 1 OFFSET 2;",
            ),
            ("1 LIMIT ALL", "1"),
        ],
    );

    assert!(
        matches!(expression("x'cafe'").kind, ExprKind::Literal(Value::Bytes(bytes)) if bytes[..] == [0xca, 0xfe])
    );
    assert!(matches!(
        expression("9223372036854775808").kind,
        ExprKind::Literal(Value::Decimal(_))
    ));
    assert!(matches!(expression("a.b.c").kind, ExprKind::Path(parts) if parts.len() == 3));
    assert!(matches!(
        expression("TRY_CAST(a AS NUMERIC)").kind,
        ExprKind::Cast {
            to: CastType::AnyDecimal,
            is_try: true,
            ..
        }
    ));
    assert!(matches!(
        select("SELECT a GROUP BY ALL").group_by,
        GroupBy::All
    ));
}

#[test]
fn span_covers_the_whole_node() {
    let place = expression("(a + b) * c::INT").place;
    assert_eq!((place.start, place.end), (7, 23));
    let place = parsed("SELECT * FROM shop.orders-v1 o").tables()[0].place;
    assert_eq!((place.start, place.end), (14, 28));
}

#[test]
fn types_have_the_names_of_other_databases() {
    assert_same(
        "SELECT",
        &[
            (
                "a::VARCHAR(3), CAST(a AS CHAR(3))",
                "LEFT(a::STRING, 3), LEFT(a::STRING, 3)",
            ),
            (
                "a::TEXT, a::CHARACTER VARYING, a::VARCHAR(STRING)",
                "a::STRING, a::STRING, a::STRING",
            ),
            (
                "a::SMALLINT, a::INT8, a::NUMERIC(4), a::HUGEINT",
                "a::INT, a::BIGINT, a::DECIMAL(4, 0), a::DECIMAL(39, 0)",
            ),
            (
                "a::DOUBLE PRECISION, a::REAL, a::BOOL, a::BYTEA",
                "a::DOUBLE, a::DOUBLE, a::BOOLEAN, a::BYTES",
            ),
            (
                "a::TIMESTAMP(6) WITHOUT TIME ZONE, a::TIMESTAMPTZ",
                "a::TIMESTAMP, a::TIMESTAMP(6) WITH TIME ZONE",
            ),
            (
                "a::TEXT[][], a::STRUCT<size FLOAT[]>",
                "a::ARRAY<ARRAY<STRING>>, a::STRUCT<`SIZE` ARRAY<DOUBLE>>",
            ),
        ],
    );

    struct CatchAllTypes;
    impl TypeRegistry for CatchAllTypes {
        fn resolve(&self, _: &str) -> Option<SqlType> {
            Some(SqlType::Bytes)
        }
    }

    let tree = format!(
        "{:?}",
        parse_query(
            "SELECT a::mine, a::TEXT, a::NUMERIC, a::INT",
            &CatchAllTypes
        )
        .unwrap()
    );
    assert_eq!(
        (
            tree.matches("Sql(Bytes)").count(),
            tree.matches("Sql(Integer)").count()
        ),
        (3, 1)
    );
}

#[test]
fn joins_and_set_operations_nest_as_in_postgresql() {
    assert_same(
        "SELECT * FROM",
        &[
            (
                "a, b JOIN c USING (k), d",
                "(a CROSS JOIN (b INNER JOIN c USING (k))) CROSS JOIN d",
            ),
            (
                "a LEFT JOIN b CROSS JOIN c ON x",
                "a LEFT OUTER JOIN (b CROSS JOIN c) ON x",
            ),
            (
                "a NATURAL JOIN b OUTER JOIN c ON x",
                "(a NATURAL INNER JOIN b) FULL JOIN c ON x",
            ),
            ("a CROSS JOIN b ON x", "a JOIN b ON x"),
            ("((SELECT 1) s JOIN b ON x)", "(SELECT 1) AS s JOIN b ON x"),
            (
                "a, LATERAL unnest(a.l) WITH ORDINALITY u (v, n)",
                "a CROSS JOIN UNNEST(a.l) WITH ORDINALITY AS u (v, n)",
            ),
        ],
    );

    let query = parsed(
        "SELECT 1 UNION ALL SELECT 2 INTERSECT VALUES (3) EXCEPT (SELECT 4 LIMIT 1) ORDER BY 1 \
         DESC NULLS LAST LIMIT 2",
    );
    assert!(
        matches!(
            query.order_by[..],
            [OrderItem {
                is_descending: true,
                nulls_first: Some(false),
                ..
            }]
        ) && query.limit == Some(2)
    );

    let Body::Set {
        operator: SetOperator::Except,
        is_all: false,
        left,
        ..
    } = query.body
    else {
        panic!()
    };

    let Body::Set {
        operator: SetOperator::Union,
        is_all: true,
        right,
        ..
    } = *left
    else {
        panic!()
    };

    assert!(matches!(
        *right,
        Body::Set {
            operator: SetOperator::Intersect,
            ..
        }
    ));
    assert!(matches!(
        expression("((SELECT 1) UNION SELECT 2)").kind,
        ExprKind::Subquery(_)
    ));
}

#[test]
fn named_window_is_inlined() {
    assert_same(
        "SELECT",
        &[
            (
                "f() OVER w, f() OVER (v ROWS 1 PRECEDING) FROM t WINDOW w AS (PARTITION BY a), v \
                 AS (w ORDER BY b) ORDER BY f() OVER w",
                "f() OVER (PARTITION BY a), f() OVER (PARTITION BY a ORDER BY b ROWS BETWEEN 1 \
                 PRECEDING AND CURRENT ROW) FROM t ORDER BY f() OVER (PARTITION BY a)",
            ),
            (
                "(SELECT f() OVER w WINDOW w AS (ORDER BY a)), f() OVER w WINDOW w AS () UNION \
                 SELECT f() OVER w WINDOW w AS (ORDER BY b)",
                "(SELECT f() OVER (ORDER BY a)), f() OVER () UNION SELECT f() OVER (ORDER BY b)",
            ),
        ],
    );

    let doubling: Vec<_> = (1..25)
        .map(|n| format!("w{n} AS (ORDER BY f() OVER w{0}, f() OVER w{0})", n - 1))
        .collect();
    assert!(
        parse_error(&format!(
            "SELECT 1 WINDOW w0 AS (), {}",
            doubling.join(", ")
        ))
        .message
        .contains("windows written out")
    );
}

#[test]
fn a_call_keeps_its_clauses() {
    let text = "f(DISTINCT a, (x, y) => x ORDER BY b) WITHIN GROUP (ORDER BY c, d) FILTER (WHERE \
                e) OVER (GROUPS UNBOUNDED PRECEDING)";
    let ExprKind::Call(call) = expression(text).kind else {
        panic!()
    };

    assert_eq!(
        (
            call.is_distinct,
            call.order_by.len(),
            call.within_group.len(),
            call.filter.is_some()
        ),
        (true, 1, 2, true)
    );
    assert!(matches!(call.arguments[1].kind, ExprKind::Lambda { .. }));
    assert!(matches!(
        call.over.unwrap().frame,
        Some(Frame {
            unit: FrameUnit::Groups,
            start: FrameBound::UnboundedPreceding,
            ..
        })
    ));
}

#[test]
fn the_clauses_of_ksqldb_are_read() {
    let text = "SELECT MAP('a' := STRUCT(b := 1)) FROM a JOIN b WITHIN 1 HOUR GRACE PERIOD 2 DAYS \
                ON x WINDOW HOPPING (SIZE 2 MINUTES, ADVANCE BY 1 MINUTE) WHERE y PARTITION BY (c, \
                d) EMIT FINAL LIMIT 1";
    let select = select(text);
    assert!(
        select.window.is_some()
            && select.partition_by.len() == 2
            && parsed(text).emit == Some(crate::ast::Emit::Final)
    );
    assert!(
        matches!(select.from, Some(Relation::Join(join)) if join.within.is_some_and(|within| within.grace.is_some()))
    );
}

#[test]
fn a_topic_keeps_its_case_if_it_has_dots_or_hyphens() {
    let text = "SELECT a IS DISTINCT FROM b-1 FROM shop.Orders-v1, 2024.1e-5, \"a.b\", `c_d-e` \
                JOIN users--all\nON x, 2nd, 7, in.from, 'x.y'";
    assert_eq!(
        tables(text),
        [
            "shop_Orders-v1",
            "2024_1e-5",
            "a_b",
            "c_d-e",
            "USERS",
            "2ND",
            "7",
            "in_from",
            "x_y"
        ]
    );
}

#[test]
fn tables_excludes_cte_names() {
    assert_eq!(
        tables("WITH orders AS (SELECT * FROM orders) SELECT * FROM orders"),
        ["ORDERS"]
    );
    assert_eq!(
        tables(
            "WITH a AS (SELECT * FROM b), b AS MATERIALIZED (SELECT * FROM a) SELECT * FROM a, b"
        ),
        ["B"]
    );
    assert_eq!(
        tables(
            "WITH RECURSIVE a (n) AS (SELECT * FROM b, a), b AS (SELECT * FROM c) SELECT * FROM a"
        ),
        ["C"]
    );
    assert_eq!(
        tables("SELECT * FROM (WITH a AS (SELECT 1) SELECT * FROM a), a"),
        ["A"]
    );

    let text = "SELECT (SELECT 1 FROM a) FROM b JOIN a ON EXISTS (SELECT 1 FROM c) ORDER BY f() \
                OVER (ORDER BY x IN (SELECT 1 FROM d))";
    assert_eq!(tables(text), ["A", "B", "C", "D"]);
}

#[test]
fn names_collects_paths_fields_and_using_columns() {
    let names = parsed(
        "SELECT DISTINCT ON (a) f(b.c->d) FILTER (WHERE e) x FROM t JOIN UNNEST(g) u USING (h) \
         QUALIFY i ORDER BY j",
    )
    .names();
    assert_eq!(
        names.iter().map(|name| &**name).collect::<String>(),
        "ABCDEGHIJ"
    );
}

#[rustfmt::skip]
const NAMES: &[&str] = &[
    "order", "user", "size", "time", "date", "day", "days", "end", "offset", "count", "value", "key", "topic", "left", "interval", "union",
    "filter", "over", "cross", "using", "natural", "except", "intersect", "fetch", "qualify", "ilike", "escape", "top", "rows", "nulls",
    "desc", "lateral", "recursive", "exclude", "any", "array", "map", "partition", "emit", "group", "limit", "window", "values", "to",
    "table", "cast", "exists", "semi", "rollup", "for", "collate", "x", "extract", "trim", "row", "pivot", "first",
];

#[test]
fn most_keywords_are_also_names() {
    let columns = [
        "SELECT #, # + 1, f(#), (#), # - 1, -#, t.#, a->#, 1 AS #, # FROM # WHERE # = 1 AND # IN \
         (#) GROUP BY # ORDER BY # DESC, # LIMIT 1",
        "SELECT CASE WHEN # THEN # ELSE # END, count(*) #, a LIKE b #, # # FROM # AS # JOIN # ON \
         #.a = # UNION SELECT # FROM #, #",
        "WITH # AS (SELECT sum(#) OVER (PARTITION BY # ORDER BY # ROWS 1 PRECEDING) FROM #) SELECT \
         #.* FROM # ORDER BY # OFFSET 1",
    ];

    let aliases = [
        "SELECT #.a FROM t # JOIN u # ON #.a = 1",
        "SELECT a FROM t # WHERE a",
        "SELECT a FROM t # EMIT CHANGES",
        "SELECT a FROM t #",
    ];

    for name in NAMES {
        let is_alias_in_ksqldb =
            |text: &&str| parse_statement(&text.replace('#', name), &NoTypes).is_ok();
        for text in columns
            .into_iter()
            .chain(aliases.into_iter().filter(is_alias_in_ksqldb))
        {
            assert_same(
                "",
                &[(
                    &text.replace('#', name),
                    &text.replace('#', &format!("`{}`", name.to_uppercase())),
                )],
            );
        }
    }

    assert_same(
        "SELECT",
        &[(
            "t.from, a->select AS where, interval - 1 day FROM t",
            "t.`FROM`, a->`SELECT` `WHERE`, `INTERVAL` - 1 AS day FROM t",
        )],
    );
}

#[test]
fn an_error_has_one_line_that_points_at_the_word_and_names_the_cause() {
    for (text, word, message) in [
        (
            "SELECT a +",
            "",
            "Syntax error at line 1:11: expected an expression, found the end of the query.",
        ),
        (
            "SELECT a FORM t",
            "t",
            "expected ',' or FROM, found 't'. Did you mean FROM instead of 'FORM'?",
        ),
        ("SELECT a FROM t WHER a", "a", "Did you mean WHERE"),
        ("SELECT a FROM t LEFT JION u", "JION", "Did you mean JOIN"),
        ("SELECT a FROM t ORDER a", "a", "Did you mean ORDER BY?"),
        (
            "SELECT a FROM t GROUP\u{a0}BY a",
            "\u{a0}",
            "found U+00A0. The character at line 1:22 is a no-break space",
        ),
        (
            "SELECT \u{2018}a\u{2019}",
            "\u{2018}",
            "is a typographic quote",
        ),
        (
            "SELECT 'a, 'b' FROM\nt",
            "' FROM\nt",
            "The quote ' at line 1:14 is not closed",
        ),
        (
            "SELECT f(a FROM t",
            "FROM",
            "The '(' at line 1:9 is not closed",
        ),
        ("SELECT a)", ")", "No bracket is open"),
        ("SELECT a LIKE \"b%\"", "\"b%\"", "single quotes"),
        ("SELECT a || \" \"", "\" \"", "single quotes"),
        (
            "SELECT 1 WHERE a > DATE \"2024-01-31\"",
            "\"2024-01-31\"",
            "single quotes",
        ),
        ("SELECT a AS 'b\nc'", "'b\nc'", "found the text 'b c'"),
        ("SELECT a, from, b FROM t", "from", "write `FROM`"),
        ("SELECT a AS `b\n`", "`b\n`", "not trimmed"),
        ("SELECT a AS FROM t", "FROM", "a name after AS"),
        ("SELECT a FROM t LIMIT 1 WHERE a", "WHERE", "The order is"),
        ("SELECT a FROM t JOIN u", "", "expected ON or USING"),
        (
            "SELECT a FROM t WINDOW TUMBLING (1 DAY)",
            "1",
            "expected 'SIZE', found '1'",
        ),
        (
            "SELECT * FROM (SELECT a FROM t EMIT CHANGES)",
            "EMIT",
            "outermost",
        ),
        ("SELECT a < b < c", "<", "Put AND between"),
        ("SELECT 1; SELECT 2", "SELECT", "one query at a time"),
        ("SELECT 1 LIMIT -1", "-", "negative"),
        ("SELECT ${a}", "${a}", "not defined"),
        ("SELECT a::WORD", "WORD", "unknown type: WORD"),
        ("SELECT f() OVER w", "w", "WINDOW name AS"),
        (
            "SELECT f() OVER (ROWS 1 FOLLOWING)",
            "1 FOLLOWING",
            "ends before it starts",
        ),
        ("SELECT 1 WINDOW w AS (), w AS ()", "w", "twice"),
        (
            "WITH a AS (SELECT 1), A AS (SELECT 2) SELECT 1",
            "A",
            "twice",
        ),
        ("VALUES (1), (1, 2)", "(1, 2)", "as many values"),
    ] {
        let error = parse_error(text);
        let place = error.place.expect(text);
        assert_eq!(
            &text[place.start as usize..place.end as usize],
            word,
            "{text}: {error}"
        );
        assert!(
            error.message.contains(message) && !error.message.contains('\n'),
            "{text}: {error}"
        );
    }
}

#[test]
fn unsupported_syntax_is_rejected_by_name() {
    for (text, name) in [
        ("a @> b", "The operator @>"),
        ("lag(a) IGNORE NULLS OVER ()", "IGNORE NULLS"),
        ("lag(a IGNORE NULLS) OVER ()", "IGNORE NULLS"),
        (
            "f() OVER (ROWS 1 PRECEDING EXCLUDE TIES)",
            "EXCLUDE in a frame",
        ),
        ("a SIMILAR TO 'b'", "SIMILAR TO"),
        ("a NOT SIMILAR TO 'b'", "SIMILAR TO"),
        ("TOP 3 a FROM t", "TOP"),
        ("a COLLATE \"C\" FROM t", "COLLATE"),
        ("a FROM t FOR UPDATE", "FOR UPDATE"),
        ("a FROM t ANTI JOIN u ON x", "ANTI JOIN"),
        ("a FROM t LEFT SEMI JOIN u ON x", "SEMI JOIN"),
        ("a FROM t PIVOT (sum(a) FOR b IN (1))", "PIVOT"),
        ("a FROM t ORDER BY ALL", "ORDER BY ALL"),
        ("a FROM t FETCH FIRST 1 ROW WITH TIES", "WITH TIES"),
        ("a FROM t LIMIT 1, 2", "LIMIT with two numbers"),
        ("a FROM t UNION ALL BY NAME SELECT 1", "UNION BY NAME"),
        ("a[1:2]", "A slice in brackets"),
        ("a::ARRAY<CHAR(3)>", "A text type with a length"),
        ("E'a'", "A text with escapes"),
    ] {
        let error = parse_error(&format!("SELECT {text}"));
        assert!(
            error
                .message
                .contains(&format!(": {name} is not supported. ")),
            "{text}: {error}"
        );
    }
}

#[test]
fn the_deepest_queries_need_little_stack_and_deeper_ones_are_refused() {
    // Each case: prefix, text repeated before and after a name, and depth per repetition.
    let shapes = [
        ("SELECT ", "", " + a", 1),
        ("SELECT ", "", " || a", 1),
        ("SELECT ", "", "[1]", 1),
        ("SELECT ", "", "::INT", 1),
        ("SELECT a.", "", ".a", 1),
        ("SELECT ", "NOT ", "", 1),
        ("SELECT ", "- ", "", 1),
        ("SELECT ", "f(", ")", 1),
        ("SELECT ", "(f(", "))", 1),
        ("SELECT ", "f(x => ", ")", 2),
        ("SELECT ", "trim(FROM ", ")", 1),
        ("SELECT ", "f() FILTER (WHERE ", ")", 1),
        ("SELECT ", "f() OVER (ORDER BY ", ")", 2),
        ("SELECT ", "a NOT IN (", ")", 2),
        ("SELECT ", "a AND (", ")", 1),
        ("SELECT ", "MAP(1 := ", ")", 1),
        ("SELECT ", "CASE WHEN a THEN ", " END", 1),
        ("SELECT ", "(SELECT ", ")", 3),
        ("SELECT ", "(SELECT 1 GROUP BY ", ")", 3),
        ("SELECT ", "", " UNION SELECT a", 1),
        ("SELECT 1 FROM ", "", ", a", 1),
        ("SELECT 1 FROM ", "", " JOIN a ON a", 1),
        ("SELECT 1 FROM ", "a JOIN ", " ON a", 1),
        ("SELECT 1 FROM ", "(a CROSS JOIN ", ")", 1),
        ("SELECT 1 FROM ", "(SELECT 1 FROM ", ")", 3),
    ];

    let check = move || {
        for (start, before, after, levels) in shapes {
            let nested =
                |count: usize| format!("{start}{}a{}", before.repeat(count), after.repeat(count));
            let deepest = parsed(&nested((MAX_DEPTH - 1) / levels));
            assert_eq!(deepest.clone().names(), deepest.names());
            for count in [MAX_DEPTH + 1, 5_000] {
                assert!(
                    parse_error(&nested(count))
                        .message
                        .contains("too large to parse"),
                    "{before}{after}"
                );
            }
        }

        for (start, repeated) in [
            ("", "("),
            ("", "WITH a AS ("),
            ("SELECT ", "("),
            ("SELECT 1 FROM ", "("),
            ("SELECT a::", "ARRAY<"),
        ] {
            assert!(
                parse_error(&format!("{start}{}", repeated.repeat(5_000)))
                    .message
                    .contains("too large to parse"),
                "{start}{repeated}"
            );
        }

        // The depths of an operator chain and its nested operand add up.
        assert!(
            parse_error(&format!(
                "SELECT {}a{}{}",
                "f(".repeat(60),
                ")".repeat(60),
                " + a".repeat(60)
            ))
            .message
            .contains("too large")
        );
        parsed(&format!("SELECT a{}", " OR a".repeat(5_000)));
    };

    std::thread::Builder::new()
        .stack_size(1 << 20)
        .spawn(check)
        .unwrap()
        .join()
        .unwrap();
}

/// The operators that associate to the left, with their precedence in PostgreSQL's manual.
const OPERATORS: &[(&str, u8)] = &[
    ("||", 1),
    ("~", 1),
    ("+", 2),
    ("-", 2),
    ("*", 3),
    ("/", 3),
    ("%", 3),
    ("^", 4),
    ("AT TIME ZONE", 5),
];

/// Builds an expression from `operators`, with every operation parenthesized.
fn fully_parenthesize(operators: &[(&str, u8)]) -> String {
    match (0..operators.len())
        .rev()
        .min_by_key(|index| operators[*index].1)
    {
        Some(top) => {
            format!(
                "({} {} {})",
                fully_parenthesize(&operators[..top]),
                operators[top].0,
                fully_parenthesize(&operators[top + 1..])
            )
        }
        None => "a".to_owned(),
    }
}

fn words() -> impl Strategy<Value = &'static str> {
    #[rustfmt::skip]
    let frequent = [
        "(", ")", "(", ")", "[", "]", ",", ".", "a", "1", "'x'", "\"", "\n", "*", "-", "::", "~", "->", "=>", "=", "é", "\u{a0}", "AS", "SELECT",
        "FROM", "BY", "OVER", "w",
    ];
    proptest::sample::select([lexer::KEYWORDS, NAMES, &frequent.repeat(12)].concat())
}

proptest! {
    #[test]
    fn a_chain_of_operators_reads_as_with_all_parentheses(operators in proptest::collection::vec(proptest::sample::select(OPERATORS), 1..10)) {
        let chain: String = operators.iter().map(|(operator, _)| format!(" {operator} a")).collect();
        prop_assert_eq!(ast_without_spans(&format!("SELECT a{chain}")), ast_without_spans(&format!("SELECT {}", fully_parenthesize(&operators))));
    }

    #[test]
    fn random_tokens_parse_or_give_a_one_line_error_with_a_span(
        start in proptest::sample::select(vec!["", "SELECT ", "SELECT a FROM ", "SELECT a FROM t ", "SELECT f() OVER ", "SELECT a::", "WITH "]),
        words in proptest::collection::vec((words(), proptest::sample::select(vec![" ", " ", ""])), 0..12),
    ) {
        let text: String = [start].into_iter().chain(words.into_iter().flat_map(|(word, space)| [word, space])).collect();
        if let Err(error) = parse_query(&text, &NoTypes) {
            prop_assert!(error.place.is_some_and(|place| text.get(place.start as usize..place.end as usize).is_some()), "{error}");
            prop_assert!(!error.message.contains('\n'), "{error}");
        }
    }
}
