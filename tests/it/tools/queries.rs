//! Offline tests of the `--where` and `--select` filters and of human-readable record output.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use ottla_record_tools::query::{AbortReason, Query};
use ottla_record_tools::readable::{self, Layout, TokenKind};
use ottla_record_tools::to_print::{AS_BYTES, PrintableRecord};
use ottla_wire::common::escape;
use ottla_wire::protocol::batch::{RecordHeader, TimestampType};
use proptest::prelude::*;
use proptest::sample::select;

fn record(value: &str) -> PrintableRecord<'_> {
    PrintableRecord {
        topic: "t",
        partition: 2,
        offset: 7,
        leader_epoch: None,
        delivery_count: None,
        timestamp: 1000,
        timestamp_type: TimestampType::CreateTime,
        key: Some(b"k"),
        value: Some(value.as_bytes()),
        headers: &[],
        shown: AS_BYTES,
    }
}

/// Returns the filter's outputs, separated by spaces, followed by its error messages.
fn outputs(filter: &str, record: &PrintableRecord<'_>) -> Result<String, AbortReason> {
    let mut query =
        Query::compile_selection(filter).unwrap_or_else(|error| panic!("{filter}: {error}"));
    let texts = query
        .select(record, false)?
        .into_iter()
        .map(|text| String::from_utf8(text).expect("JSON is text"));
    Ok(texts
        .chain(
            query
                .notices("!")
                .into_iter()
                .filter(|notice| notice.contains("skipped")),
        )
        .collect::<Vec<_>>()
        .join(" "))
}

#[test]
fn filters_give_what_jq_gives_and_numbers_stay_exact() {
    let value = r#"{"id":18446744073709551615,"low":-9223372036854775808,"price":1.10,"tags":["é,","b\"c"],"a":1,"\u0061":2}"#;
    let headers = [RecordHeader {
        key: "trace".into(),
        value: Some(b"\xff"[..].into()),
    }];

    for (filter, expected) in [
        (
            ".id, .id - 1, .low, (.low | length)",
            "18446744073709551615 18446744073709551614 -9223372036854775808 9223372036854775808",
        ),
        (
            ".id > 18446744073709551614, .id == 18446744073709551614, .low < -9223372036854775807",
            "true false true",
        ),
        (
            "{price, a}, .price == 1.1, .a / 2, nan",
            r#"{"price":1.10,"a":2} true 1 null"#,
        ),
        (
            "del(.id, .tags) | .a += 1",
            r#"{"low":-9223372036854775808,"price":1.10,"a":3}"#,
        ),
        (
            "[0, 1, 2, 3] | del(.[0, 1]), del(.[-1, 3, 9, -9]), del(.[1:3], .[2]), del(.[2:][0, \
             -3, 5])",
            "[2,3] [0,1,2] [0,3] [0,1,3]",
        ),
        (
            "{a, b: [null, {c: null}]} | del(.missing.b, .b), del(.. | nulls), del(.)",
            r#"{"a":2} {"a":2,"b":[{}]} null"#,
        ),
        (
            "[{a}] | INDEX(.a), leaf_paths, tostream",
            r#"{"2":{"a":2}} [0,"a"] [[0,"a"],2] [[0,"a"]] [[0]]"#,
        ),
        (
            "[$key, $topic, $partition, $offset, $timestamp], $headers",
            r#"["k","t",2,7,1000] {"trace":{"base64":"/w=="}}"#,
        ),
        (
            r#".tags | has(1), has(2), contains(["b"]), index("é,"), (.[0] | length, index(","), test("^é"))"#,
            "true false true 0 2 1 true",
        ),
        (
            r#"[.tags[], 1, null, false] | @csv, @tsv"#,
            r#""\"é,\",\"b\"\"c\",1,,false" "é,\tb\"c\t1\t\tfalse""#,
        ),
        (
            r#"(.a | IN(1, 2)), IN(.a; 3), ("12" | tonumber), (.tags | tojson | fromjson | .[1] | gsub("\""; "-"))"#,
            r#"true false 12 "b-c""#,
        ),
        (
            r#""ébab" | [match("(?:(a)|(b))+").captures[].offset], test("^É"; "i"), [splits("b")], capture("(?<n>\\w)")"#,
            r#"[2,3] true ["é","a",""] {"n":"é"}"#,
        ),
        (
            r#"([1, null, "a"], [] | join("-")), .missing[1:], (try ([{}] | @csv) catch 0)"#,
            r#""1--a" "" null 0"#,
        ),
        (
            r#""007", "-01.50", "+3", "0", "0.5", 4 | tonumber"#,
            "7 -1.50 3 0 0.5 4",
        ),
        (
            r#"[{name: "a", value: false}, {Key: "b", Value: 2}] | from_entries"#,
            r#"{"a":false,"b":2}"#,
        ),
        (
            r#""b" | scan("(a)?(b)"), scan("b"), capture("(?<x>a)?b")"#,
            r#"[null,"b"] "b" {"x":null}"#,
        ),
        (
            "try (.tags[] |= error(1)) catch ., (label $out | .tags[] |= break $out)",
            "1",
        ),
        (
            ".a, .a.b",
            r#"! failed on and skipped 1 record, at offset 7 of t-2: cannot index 2 with "b""#,
        ),
    ] {
        assert_eq!(
            outputs(
                filter,
                &PrintableRecord {
                    headers: &headers,
                    ..record(value)
                }
            )
            .as_deref(),
            Ok(expected),
            "{filter}"
        );
    }

    assert_eq!(
        outputs(".a", &record("\u{feff}{\"a\":1}")).as_deref(),
        Ok("1")
    );
    assert_eq!(
        outputs("$key", &record("text")).as_deref(),
        Ok("\"k\""),
        "a value that is not read need not be JSON"
    );
    assert_eq!(
        outputs(
            ".",
            &PrintableRecord {
                value: None,
                ..record("")
            }
        )
        .as_deref(),
        Ok("null")
    );
}

#[test]
fn a_mistake_in_a_filter_is_named_with_its_place() {
    for (filter, expected) in [
        (".a > ", "value expected at the end"),
        (".ä", "unexpected character at character 2 (ä)"),
        (
            ".a > 1 && .b",
            "unexpected character at character 8 (&& .b); write and",
        ),
        (".a == 'x'", "use double quotes for strings"),
        (".a = 1", "compare with =="),
        ("amount > 1", "the field .amount"),
        (".a | startwith(\"x\")", "did you mean startswith?"),
        (
            "$value",
            "unknown variable at character 1 ($value); use . for the value",
        ),
        ("import \"a\" as $a; $a", "cannot import"),
        ("include \"a\"; .", "cannot import"),
        ("def f(g): f(g); f(.)", "cannot call itself"),
        (&".a".repeat(5000), "a path is limited to 128 parts"),
        (&"(".repeat(16_000), "closing parenthesis expected"),
    ] {
        let error = Query::compile_condition(filter).err().unwrap_or_default();
        assert!(error.contains(expected), "{filter:.40}: {error}");
    }

    for outside in [
        "env",
        "$ENV",
        "input",
        "inputs",
        "halt",
        "halt_error",
        "input_filename",
        "debug",
        "stderr",
    ] {
        assert!(Query::compile_condition(outside).is_err(), "{outside}");
    }
}

#[test]
#[ignore = "slow"]
fn filters_are_limited_in_stack_memory_and_time() {
    for (filter, excess) in [
        ("def f: f; try f catch 1", AbortReason::Steps),
        ("last(range(1e18))", AbortReason::Steps),
        ("def f: 1 + f; f", AbortReason::Stack),
        (&format!("{}1", "-".repeat(16_000)), AbortReason::Stack),
        ("\"x\" * 1000000000000", AbortReason::Memory),
        (
            "\"x\" | last(repeat(1) as $_ | recurse(. + .))",
            AbortReason::Memory,
        ),
        ("\"x\" * 1000000 | repeat(.)", AbortReason::Memory),
        ("3 | last(recurse(. * .))", AbortReason::Memory),
        (
            "reduce range(100) as $i (\"x\" * 10000; [., .]) | tojson",
            AbortReason::Memory,
        ),
        ("last(recurse([.]))", AbortReason::Depth),
        ("{} | last(recurse(.a = .))", AbortReason::Depth),
    ] {
        assert_eq!(outputs(filter, &record("1")), Err(excess), "{filter:.40}");
    }

    let nested = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
    assert_eq!(
        outputs("walk(.) == ., ([.. | 1] | length)", &record(&nested(128))).as_deref(),
        Ok("true 128")
    );
    assert!(
        outputs(".", &record(&nested(200_000)))
            .expect("no excess")
            .ends_with("the value has more than 128 levels")
    );
    assert!(render(nested(200_000).as_bytes(), Layout::Indented).len() < 410_000);

    let mut query = Query::compile_condition("true").expect("a filter");
    query.set_interrupt(Arc::new(AtomicBool::new(true)));
    assert_eq!(query.test(&record("1")), Err(AbortReason::Interrupted));
}

fn json() -> impl Strategy<Value = String> {
    let scalar = select(vec![
        "null",
        "true",
        "0",
        "-0",
        "1.50",
        "18446744073709551615",
        "\"a\"",
        "\"\\ud800\"",
        "\" ,:\\\"]\\\\\"",
    ]);

    let names = || select(vec!["a", "b", "c", "\\u0061", "\\ud800"]);
    let object = move |member: BoxedStrategy<String>| {
        let member = (names(), member).prop_map(|(name, value)| format!("\"{name}\" :\n{value}"));
        prop::collection::vec(member, 0..5)
            .prop_map(|members| format!("{{ {}}}", members.join(" , ")))
    };

    let any = scalar
        .prop_map(str::to_owned)
        .prop_recursive(3, 12, 3, move |inner| {
            prop_oneof![
                object(inner.clone()),
                prop::collection::vec(inner, 0..3)
                    .prop_map(|items| format!("[{} ]", items.join(",")))
            ]
        });
    let any = any.boxed();
    prop_oneof![4 => object(any.clone()), 1 => any]
}

/// Generates each filter form that field projection distinguishes. `L` and `R` are subfilters.
fn filter() -> impl Strategy<Value = String> {
    let fields = select(vec![
        ".a",
        ".b",
        ".a.b",
        ".c?",
        ".[\"b\"]",
        ".a[]?",
        "{a}",
        "{\"c\"}",
        "has(\"b\")",
        "\"a\"",
        "null",
        "{$key}",
    ]);

    let whole = select(vec![".", "..", ".[]", "keys", "length", "@json", "not"]);
    let forms = "(L | R)#(L, R)#(L // R)#(L and R)#(L == R)#(L + R)#[L]#{x: (L)}#{(L | tojson): \
                 (R)}#{\"\\(L)\"}#\"\\(L)\"#@json \"\\(L)\"#\
                 (L)[R]#.a[L]#.[L]#.b[(L):(R)]#(L).a#has(L)#(L as $x | R)#(L as {a: $x} | [$x, \
                 R])#(try (L) catch (R))#(L)?#-(L)#\
                 if L then R end#if L then R else .b end#select(L)#any(L; \
                 R)#first(L)#isempty(L)#(.a = (L))#\
                 (def null: L; null)#reduce (L) as $x (R; .)";

    let forms: Vec<&str> = forms.split('#').collect();
    prop_oneof![6 => fields, 1 => whole]
        .prop_map(str::to_owned)
        .prop_recursive(3, 8, 2, move |inner| {
            (select(forms.clone()), inner.clone(), inner)
                .prop_map(|(form, left, right)| form.replace('L', &left).replace('R', &right))
        })
}

fn render(bytes: &[u8], layout: Layout) -> String {
    let mut all = String::new();
    readable::render_tokens(bytes, layout, &mut |kind, text| {
        assert!(
            !text.contains(escape::is_terminal_control)
                || (layout == Layout::Indented
                    && matches!(kind, TokenKind::Break | TokenKind::Tab)),
            "{text:?}"
        );
        all.push_str(text);
    });
    all
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Compares with a filter that starts with a bare `.`, which disables projection. Both filters
    /// always read a field, because an unread value is not required to be JSON.
    #[test]
    #[ignore = "slow"]
    fn field_projection_does_not_change_filter_results(filter in filter(), values in prop::collection::vec((json(), any::<prop::sample::Index>()), 8)) {
        let mut queries = [format!("(.z | empty), {filter}"), format!(". | (.z | empty), {filter}")].map(|filter| Query::compile_selection(&filter).expect("a filter"));
        for (value, place) in values {
            let mut damaged = value.clone();
            damaged.remove(place.index(value.len()));
            for value in [value, damaged] {
                let [some, all] = queries.each_mut().map(|query| {
                    query.restart();
                    let outputs = query.select(&record(&value), false);
                    (outputs, query.notices("").into_iter().filter(|notice| !notice.contains("no record had")).collect::<Vec<_>>())
                });
                prop_assert_eq!(some, all, "{}", value);
            }
        }
    }

    #[test]
    #[ignore = "slow"]
    fn showing_json_changes_only_its_blanks_and_needless_escapes(value in json()) {
        let without_blanks = |text: &str| text.replace([' ', '\n'], "");
        let (line, lines) = (render(value.as_bytes(), Layout::OneLine), render(value.as_bytes(), Layout::Indented));
        prop_assert_eq!(without_blanks(&lines), without_blanks(&value).replace("\\u0061", "a"));
        prop_assert_eq!(render(lines.as_bytes(), Layout::OneLine), line.clone());
        prop_assert_eq!(outputs(".", &record(&line)), outputs(".", &record(&value)));
    }

    #[test]
    fn rendered_text_has_no_control_characters(bytes: Vec<u8>, text in "[a\n\t\r\u{1b}\u{7f}\u{9b}\u{202e}]{0,6}") {
        for bytes in [bytes, format!("[\"{text}\"]").into_bytes(), text.into_bytes()] {
            render(&bytes, Layout::OneLine);
            render(&bytes, Layout::Indented);
        }
    }
}
