use super::{MissingGroup, Regex, TooSlow};

fn find_matches<'a>(regex: &'a Regex, text: &'a str) -> Vec<&'a str> {
    regex
        .places(text.as_bytes())
        .map(|place| &text[place.unwrap()])
        .collect()
}

/// tests/golden/regex/Cases.java writes the table, and explains it.
#[test]
fn matches_and_replacements_are_those_of_java() {
    for line in include_str!("../../../../../../../tests/golden/regex/cases.jsonl").lines() {
        let (expression, text, matches, replacement, first, all): (
            String,
            String,
            bool,
            String,
            String,
            String,
        ) = serde_json::from_str(line).unwrap();

        let regex = Regex::new(&expression).unwrap_or_else(|error| panic!("{line}: {error}"));
        let replacement = regex
            .replacement(&replacement, MissingGroup::Refused)
            .unwrap();
        assert_eq!(regex.matches(&text), Ok(matches), "{line}");
        assert_eq!(regex.is_found_in(&text), Ok(first != text), "{line}");
        assert_eq!(
            regex.replace(&text, &replacement, false),
            Ok(first),
            "{line}"
        );
        assert_eq!(regex.replace(&text, &replacement, true), Ok(all), "{line}");
    }
}

#[test]
fn unsupported_syntax_is_named_in_the_error() {
    for (expression, reason) in [
        ("[a", "unclosed character class"),
        ("[]", "unclosed character class"),
        ("(a", "unclosed group"),
        ("a)|(b", "unopened group"),
        ("*a", "* has nothing to repeat"),
        ("a**", "* has nothing to repeat"),
        ("a{2,1}", "invalid repetition count"),
        ("a{99999999999}", "invalid repetition count"),
        ("[b-a]", "invalid range in a character class"),
        (r"[\w--\d]", "invalid range in a character class"),
        ("[a&&]", "&& in a character class needs a set on each side"),
        (
            "orders-[[:digit:]]+",
            r"Java has no class [:digit:]; write \p{Digit}",
        ),
        (
            "[a[:^xdigit:]]",
            r"Java has no class [:xdigit:]; write \P{XDigit}",
        ),
        ("[[:word:]]", r"Java has no class [:word:]; write \w"),
        ("a\\", "the expression ends with a backslash"),
        (r"\y", r"invalid escape sequence \y"),
        (r"\08", r"invalid escape sequence \0"),
        (r"\x{110000}", r"invalid escape sequence \x"),
        (r"\p{InNowhere}", "unknown character property InNowhere"),
        (r"\p{L\}", r"unknown character property L\\"),
        (r"(a)\2", "there is no group 2 to refer to"),
        (r"\k<n>", "there is no group n to refer to"),
        ("(?<n>a)(?<n>b)", "two groups have the name n"),
        (
            r"\N{DIGIT ONE}",
            r"\N{…} is not supported: write the character or its \x{…}",
        ),
        (r"\b{g}", r"\b{g} is not supported"),
        ("(?c)a", "(?c is not supported"),
        ("(?(a)b)", "a condition must be the number of a group"),
        (r"(a)\g<1>", r"invalid escape sequence \g"),
        (
            r"(?i)(a)\1(?u)\1",
            "back-references under both (?i) and (?iu) are not supported",
        ),
        ("a{99999999}", "the expression is too large"),
        (&r"\X".repeat(501), "the expression is too large"),
        (
            &"(".repeat(100_000),
            "groups or classes are nested too deeply",
        ),
        (
            &"[".repeat(100_000),
            "groups or classes are nested too deeply",
        ),
    ] {
        assert_eq!(Regex::new(expression).unwrap_err().to_string(), reason);
    }
}

#[test]
fn unambiguous_non_java_syntax_is_accepted() {
    for (expression, text, expected) in [
        (r#"{"id":\d+}"#, r#"[{"id":7}]"#, r#"{"id":7}"#),
        ("ba{,2}", "baaa", "baa"),
        ("(?P<n>a)(?P=n)", "aa", "aa"),
        (r"(?<a_b>a)(?'c'b)\k<a_b>\k'c'\k<1>", "ababa", "ababa"),
        ("a(?#note)b", "ab", "ab"),
        (r"\p{Greek}\p{Letter}\p{alpha}\p{^L}", "aαéé1", "αéé1"),
        (r"\u{e9}\U0001F600[\b]", "é😀\x08", "é😀\x08"),
        (r"(<)?a(?(1)>|\N)", "<a>", "<a>"),
        (r"(<)?a(?(1)>|\N)", "a\na\r", "a\r"),
        (r"a\Kb", "ab", "b"),
        (r"\b{start}a.\b{end}", "bab ac", "ac"),
        ("(?<=(?:ab)+)c", "ababc", "c"),
    ] {
        assert_eq!(
            find_matches(&Regex::new(expression).unwrap(), text),
            [expected],
            "{expression}"
        );
    }
}

/// Each of these inputs would exceed the backtracking limit.
#[test]
fn anchors_need_no_backtracking() {
    let word = "a".repeat(100);
    for (expression, text) in [
        ("^(a|aa)+$", format!("{word}!")),
        ("^(a|aa)+$", format!("{word}!\n")),
        (r"\b(a|aa)+\bx", format!("é {word}!")),
        ("(?m)^(a|aa)+$", format!("é\r\n{word}!\n")),
        (r"(a|aa)+\R", word.clone()),
        ("(a*)*b", word.clone()),
    ] {
        let regex = Regex::new(expression).unwrap();
        assert_eq!(
            (regex.is_found_in(&text), find_matches(&regex, &text)),
            (Ok(false), Vec::new()),
            "{expression}"
        );
    }

    assert_eq!(
        Regex::new(r"(a|aa)+\1b").unwrap().matches(&word),
        Err(TooSlow)
    );
}

#[test]
fn a_long_text_does_not_count_as_backtracking() {
    let text = " ".repeat(1_100_000) + "❤\u{fe0f}error\n";
    for expression in [r"\berror\b", "error$|warning$"] {
        assert_eq!(
            Regex::new(expression).unwrap().is_found_in(&text),
            Ok(true),
            "{expression}"
        );
    }
}

#[test]
fn bytes_that_are_not_utf8_are_searched() {
    for (expression, text) in [
        ("b", &b"\xffb"[..]),
        ("b$|c$", b"\xf0b\n"),
        (r"\bb\b", b"\xcc\x81\xffb\xf0"),
        ("(?m)^b", b"\xf0\nb"),
    ] {
        assert_eq!(
            Regex::new(expression).unwrap().is_found_in(text),
            Ok(true),
            "{expression}"
        );
    }

    assert_eq!(
        Regex::new("")
            .unwrap()
            .places(b"\xf0a\xc3\xa9")
            .map(|place| place.unwrap().start)
            .collect::<Vec<_>>(),
        [0, 1, 2, 4]
    );
}

/// The exact translation is compiled lazily, so a bug in it would only surface on rare inputs.
#[test]
#[ignore = "slow"]
fn every_accepted_pattern_can_be_matched() {
    let tokens: Vec<&str> =
        r"a é . ^ $ | ( ( ) ) ) (?: (?= (?<! (?> (?m) (?iu) (?x) [ ] - && * + ? {2} {0} { \ \1 \B \G \R \Q \E \W #".split(' ').collect();
    let mut state = 1u64;
    let mut token = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        tokens[(state >> 33) as usize % tokens.len()]
    };

    for round in 0..1500 {
        let expression: String = (0..=round % 7).map(|_| token()).collect();
        let Ok(regex) = Regex::new(&expression) else {
            continue;
        };

        for text in ["", "aé", "a\u{301}\u{2028}a\r\n"] {
            let places: Vec<_> = regex
                .find_all(text)
                .map(|found| found.expect(&expression).place)
                .collect();
            assert!(
                places.iter().all(|place| text.get(place.clone()).is_some()),
                "{expression} in {text:?}"
            );
            assert_eq!(
                regex.is_found_in(text),
                Ok(!places.is_empty()),
                "{expression} in {text:?}"
            );
            assert!(
                !regex.matches(text).expect(&expression) || !places.is_empty(),
                "{expression} in {text:?}"
            );
        }
    }
}
