//! Tests the parser and writer against Jackson and `serde_json`.

use proptest::prelude::*;

use super::*;
use crate::decimal;

/// Formats JSON like Jackson with numbers parsed as `BigDecimal`.
fn exact_text(mut json: Json<'_>) -> String {
    json.edit(&mut |json| {
        if let Json::Number(text) = json {
            *text = decimal::to_java_string(&decimal::parse(text).unwrap()).into();
        }
    });
    json.to_string()
}

/// The test cases are generated and documented by tests/golden/json/Cases.java.
#[test]
fn each_dialect_option_matches_jackson() {
    let dialects = [
        ("", Dialect::STANDARD),
        (
            "comments",
            Dialect {
                has_comments: true,
                ..Dialect::STANDARD
            },
        ),
        (
            "nan",
            Dialect {
                has_nan: true,
                ..Dialect::STANDARD
            },
        ),
        (
            "zeros",
            Dialect {
                has_leading_zeros: true,
                ..Dialect::STANDARD
            },
        ),
        (
            "surrogate",
            Dialect {
                lone_surrogate: Some(char::REPLACEMENT_CHARACTER),
                ..Dialect::STANDARD
            },
        ),
    ];

    for line in include_str!("../../../../../tests/golden/json/cases.jsonl").lines() {
        let [text, needs, exact, _, streamed]: [String; 5] = serde_json::from_str(line).unwrap();
        for (option, dialect) in dialects {
            assert_eq!(
                read(&text, dialect).map(exact_text).ok(),
                ["", option].contains(&&*needs).then(|| exact.clone()),
                "{line}"
            );
        }

        let first = Parser::new(&text, Dialect::STANDARD).first();
        assert_eq!(
            first.map(exact_text).ok(),
            ["", "rest"].contains(&&*needs).then_some(exact),
            "{line}"
        );

        if let Ok(Json::String(content)) = read(&text, Dialect::STANDARD) {
            let mut out = Vec::new();
            stream_string(&mut out, &content);
            assert_eq!(out, streamed.as_bytes(), "{line}");
        }
    }
}

#[test]
fn a_csv_line_is_not_parsed_as_its_first_value() {
    for text in ["true,false", "null,1", "1,2"] {
        assert!(
            Parser::new(text, Dialect::STANDARD).first().is_err(),
            "{text}"
        );
    }
}

#[test]
fn a_syntax_error_reports_cause_and_position() {
    let dialect = Dialect {
        has_comments: true,
        max_depth: 2,
        max_digits: 3,
        max_values: 4,
        ..Dialect::STANDARD
    };

    for (text, reason) in [
        (
            "{\n\"é\":1,}",
            "expected a name in double quotes but found '}' at line 2, column 7",
        ),
        (
            "/*\n*/[1 /* open",
            "expected ',' or ']' but found '/' at line 2, column 6",
        ),
        (
            "\u{feff}1",
            "expected a value but found a byte order mark at line 1, column 1",
        ),
        (
            "\"\\",
            "expected an escape such as \\n, \\\\ or \\u00e9 but the text ends at line 1, column 3",
        ),
        (
            "[[[]]]",
            "arrays and objects nest deeper than the limit of 2 levels at line 1, column 3",
        ),
        (
            "[-1.2e3, 1.2e34]",
            "there are more than 3 digits in the number at line 1, column 10",
        ),
        (
            "[1, [2], 3]",
            "there are more than 4 values at line 1, column 10",
        ),
    ] {
        assert_eq!(&*read(text, dialect).unwrap_err().reason, reason);
    }
}

#[test]
fn the_deepest_value_needs_only_half_of_a_threads_stack() {
    let test = || {
        let deepest = ["{\"a\":".repeat(1_000), "1".to_owned(), "}".repeat(1_000)].concat();
        assert_eq!(
            read(&deepest, Dialect::STANDARD).unwrap().to_string(),
            deepest
        );
        assert!(
            read(&format!("[{deepest}]"), Dialect::STANDARD)
                .unwrap_err()
                .is_too_deep
        );
    };
    std::thread::Builder::new()
        .stack_size(1 << 20)
        .spawn(test)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn float_formatting_rounds_ties_to_even() {
    let mut out = Vec::new();
    real(&mut out, 98_305_499_267.0 + 37.0 / 64.0);
    out.push(b' ');
    real(&mut out, 2_097_152.0_f32 + 0.25);
    out.push(b' ');
    real(&mut out, 1.0_f64 / 3.0);
    assert_eq!(
        String::from_utf8_lossy(&out),
        "9.830549926757812E10 2097152.2 0.3333333333333333"
    );
}

proptest! {
    #[test]
    fn the_parser_agrees_with_serde_json(text in r#"([\[\]{},: ]|"a"|"\\n"|"é|\\|-|0|17|\.5|e2,|true){0,8}"#) {
        let ours = read(&text, Dialect::STANDARD).ok();
        prop_assert_eq!(ours.is_some(), serde_json::from_str::<&serde_json::value::RawValue>(&text).is_ok());
        // `skip` scans bytes, and must not stop inside a character.
        let _ = Parser::new(&text, Dialect::STANDARD).skip();
    }

    #[test]
    fn parsing_and_printing_round_trip(text in r#"[\[\]{}",:/*\\1é\n ]{0,12}"#) {
        if let Ok(json) = read(&text, Dialect { has_comments: true, ..Dialect::STANDARD }) {
            let printed = json.to_string();
            prop_assert_eq!(read(&printed, Dialect::STANDARD), Ok(json));
        }
    }

    #[test]
    fn a_written_string_is_read_back(text in "(?s).*", escapes_surrogates: bool) {
        let mut out = Vec::new();
        let write = if escapes_surrogates { stream_string } else { string };
write(&mut out, &text);
        prop_assert_eq!(read(str::from_utf8(&out).unwrap(), Dialect::STANDARD), Ok(Json::String(text.into())));
    }

    #[test]
    fn a_duplicate_name_keeps_first_position_and_last_value(names in prop::collection::vec("[a-z]", 0..40)) {
        let members: Vec<String> = names.iter().enumerate().map(|(index, name)| format!("\"{name}\":{index}")).collect();
        let text = format!("{{{}}}", members.join(","));
        let theirs: serde_json::Value = serde_json::from_str(&text).unwrap();
        let merged = read(&text, Dialect::STANDARD).unwrap();
        let unmerged = read(&text, Dialect { keeps_repeated_names: true, ..Dialect::STANDARD }).unwrap();
        prop_assert_eq!(merged.to_string(), theirs.to_string());
        for name in &names {
            prop_assert_eq!([&merged, &unmerged].map(|json| json[name].as_long()), [theirs[name].as_i64(); 2]);
        }
    }
}
