use proptest::prelude::*;

use super::mapping_rules::MappingRules;
use super::name::{Name, sanitize_for_log};

fn map(rules: &str, subject: &str) -> Result<String, String> {
    MappingRules::parse(rules)?.apply(subject)
}

#[test]
#[ignore = "slow"]
fn subject_names_and_principals_match_java() {
    for line in include_str!("../../../../../tests/golden/tls/names.jsonl").lines() {
        let (hex, subject, rules, user): (String, String, String, Option<String>) =
            serde_json::from_str(line).unwrap();
        let der: Vec<u8> = (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect();
        assert_eq!(Name::from_der(&der).unwrap().text(), subject, "{line}");
        assert_eq!(
            map(&rules, &subject).ok(),
            user.filter(|user| !user.is_empty() || subject.is_empty()),
            "{line}"
        );
    }
}

#[test]
fn mapping_rule_regexes_match_java() {
    for line in include_str!("../../../../../tests/golden/regex/cases.jsonl").lines() {
        let (regex, subject, matches, replacement, _, all): (
            String,
            String,
            bool,
            String,
            String,
            String,
        ) = serde_json::from_str(line).unwrap();
        let rules = MappingRules::parse(&format!("RULE:{regex}/{replacement}/")).unwrap();
        assert_eq!(rules.apply(&subject).ok(), matches.then_some(all), "{line}");
    }
}

#[test]
fn an_empty_subject_is_mapped_like_any_other() {
    assert_eq!(map("DEFAULT", "").as_deref(), Ok(""));
    assert_eq!(map("RULE:CN=(.*)/$1/,DEFAULT", "").as_deref(), Ok(""));
    assert_eq!(map("RULE:^$/node/", "").as_deref(), Ok("node"));
    assert!(map("RULE:CN=(.*)/$1/", "").is_err());
}

#[test]
fn failed_principal_mapping_reports_its_reason() {
    for (rules, error) in [
        (
            "RULE:CN=(.*)//",
            "ssl.principal.mapping.rules gives an empty name to \"CN=a\"",
        ),
        (
            "RULE:CN/x/",
            "ssl.principal.mapping.rules has no rule for \"CN=a\"",
        ),
        (
            "RULE:CN=.*/$1/,DEFAULT",
            "RULE:CN=.*/$1/: a $ in the replacement must name a group of the pattern",
        ),
        (
            "DEFAULT,RULE:(.*)/$1",
            "RULE:(.*)/$1 is neither DEFAULT nor RULE:pattern/replacement/[LU]",
        ),
    ] {
        assert_eq!(map(rules, "CN=a").unwrap_err(), error);
    }
}

#[test]
fn a_name_cannot_forge_or_flood_the_log() {
    assert_eq!(sanitize_for_log("a\nb\x1b"), "a\u{fffd}b\u{fffd}");
    assert_eq!(sanitize_for_log(&"ä".repeat(9000)), "ä".repeat(300) + "…");
}

proptest! {
    #[test]
    fn no_rule_panics(rules in r"RULE:[aä.*?()|\[\]\\QEKp{}]{0,6}/[ä$01{}\\]{0,4}/[LU, ]{0,2}", subject in "[aä]{0,3}") {
        let _ = map(&rules, &subject);
    }
}
