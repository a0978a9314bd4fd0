//! Shell tests that need no cluster.

use ottla_sql_language::{NoTypes, SqlError, parse_statement};
use ottla_sql_topics::with_quoted_topics;
use proptest::prelude::*;
use unicode_width::UnicodeWidthStr;

use crate::cell;
use crate::diagnostic::{format_error, parse_error_span};
use crate::grid::{Grid, Overflow, ksql_heading, ksql_row};
use crate::history::strip_url_credentials;
use crate::prompt::completions;
use crate::script::{Step, is_complete, split_steps};

#[test]
fn a_command_ends_with_its_line_and_a_statement_with_its_semicolon() {
    let script = "spool 'a;b.txt'\n-- x;\nSELECT ';',\n  output FROM s; run script x.sql; SET CLI \
                  wrap off\nSET 'a'='b'";

    let expected = [
        (1, Step::Command("SPOOL", "a;b.txt".to_owned())),
        (
            3,
            Step::Statement {
                text: "SELECT ';',\n  output FROM s;",
                is_terminated: true,
            },
        ),
        (4, Step::Command("RUN SCRIPT", "x.sql".to_owned())),
        (4, Step::Command("SET CLI", "wrap off".to_owned())),
        (
            5,
            Step::Statement {
                text: "SET 'a'='b'",
                is_terminated: false,
            },
        ),
    ];

    assert_eq!(split_steps(script), expected);
    assert_eq!(
        ["", "exit", "SELECT 1; -- done", "SELECT ';", "SELECT 1"].map(is_complete),
        [true, true, true, false, false]
    );
}

#[test]
fn result_cell_keeps_numeric_precision() {
    let json = r#"{"A":[9007199254740993,1.10,1.0E-7],"B":{"C":null,"D":"x\"y"}}"#;
    let cell = cell::parse(json).unwrap();
    assert_eq!(cell::format_json(&cell, None), json);
    assert_eq!(
        cell::format_json(&cell::Cell::String("\x1b".into()), None),
        r#""\u001b""#
    );
    assert_eq!(
        cell::text(&cell),
        r#"{A=[9007199254740993, 1.10, 1.0E-7], B={C=null, D=x"y}}"#
    );
    assert_eq!(
        cell::format_json(&cell["B"], Some(0)),
        "{\n  \"C\" : null,\n  \"D\" : \"x\\\"y\"\n}"
    );

    for line in include_str!("../../../../tests/golden/json/cases.jsonl").lines() {
        let [_, _, exact, ..]: [String; 5] = serde_json::from_str(line).unwrap();
        assert!(
            exact.is_empty()
                || exact.len() > 1_000
                || cell::parse(&exact).unwrap().to_string() == exact,
            "{line}"
        );
    }
}

#[test]
fn ksqldb_style_rows_wrap_or_truncate() {
    let cells = ["abcdefg".to_owned(), String::new()];
    assert_eq!(
        ksql_heading(&cells, 5, Overflow::Wrap),
        "+-----+-----+\n|abcde|     |\n|fg   |     |\n+-----+-----+\n"
    );
    assert_eq!(ksql_row(&cells, 5, Overflow::Truncate), "|ab...|     |\n");
}

#[test]
fn an_error_points_at_its_word_and_shows_no_secret() {
    let refuse = |message: &str, statement: &str| {
        format_error(
            &SqlError {
                message: message.to_owned(),
                place: parse_error_span(message, statement),
            },
            statement,
        )
    };
    assert_eq!(
        refuse("line 2:6: no", "SELECT\n'日',\tnope;"),
        "line 2:6: no\n  '日', nope;\n        ^^^^\n"
    );
    assert_eq!(
        refuse("Line: 1, Col: 1: no", "SET 'password' = 'x';"),
        "Line: 1, Col: 1: no\n"
    );
    assert_eq!(
        strip_url_credentials("server https://ann:p@w@host/a@b 'x@y'"),
        "server https://host/a@b 'x@y'"
    );
}

#[test]
fn a_syntax_error_keeps_its_explanation() {
    let statement = "SELECT a FROM s ORDER BY a;";
    let shown = format_error(
        &parse_statement(statement, &NoTypes).unwrap_err(),
        statement,
    );
    assert!(
        shown.starts_with("line 1:")
            && shown.contains("Syntax Error\nThe query cannot go on")
            && !shown.contains("Statement:"),
        "{shown}"
    );
}

#[test]
fn completion_offers_sources_in_source_positions() {
    let sources = [
        ("app.orders", ["PRICE", "unit price"]),
        ("USERS", ["PRIDE", "\x1b"]),
    ];
    let sources =
        sources.map(|(name, columns)| (name.to_owned(), columns.map(str::to_owned).to_vec()));
    let offers =
        |line: &str| completions(&line.replace('|', ""), line.find('|').unwrap(), &sources).1;
    assert_eq!(offers("select * from app.o|"), ["app.orders"]);
    assert_eq!(
        offers("select | from app.orders"),
        ["PRICE", "`unit price`"]
    );
    assert_eq!(offers("select | from users"), ["PRIDE"]);
    assert_eq!(offers("select ucas|"), ["ucase("]);
    assert_eq!(offers("select a from users inters|"), ["intersect"]);
    assert_eq!(offers("select date_tr|"), ["date_trunc("]);
}

proptest! {
    #[test]
    fn a_table_fits_and_loses_no_character(rows in proptest::collection::vec(proptest::array::uniform4("[x日]{0,50}"), 1..4), width in 20..120_usize) {
        let rows: Vec<Vec<String>> = rows.iter().map(|row| row.to_vec()).collect();
        let drawn = Grid::new(["A", "BB", "C", "D"].map(|name| (name.to_owned(), false))).draw(&rows, Some(width), false);
        prop_assert!(drawn.lines().all(|line| line.width() <= width), "{}", drawn);
        prop_assert_eq!(drawn.matches(['x', '日']).count(), rows.concat().concat().chars().count());
    }

    #[test]
    fn arbitrary_input_never_panics(words in proptest::collection::vec("FROM|spool|run script|[ ;'`\n.é-]|a", 0..12)) {
        let text = words.concat();
        split_steps(&text);
        with_quoted_topics(&text);
        completions(&text, text.len(), &[]);
    }
}
