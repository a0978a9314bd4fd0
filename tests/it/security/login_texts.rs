//! Property tests for the parsers of commands, AWS files and responses, and `NO_PROXY`.

use std::collections::BTreeMap;

use ottla_security::aws::{AwsCredentials, parse_aws_profiles, region_of_host, xml_text};
use ottla_security::command::split_command;
use ottla_security::http::is_no_proxy_host;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

proptest! {
    #[test]
    fn quoted_words_round_trip(arguments in vec("[ -~\té]{0,8}", 0..5), style in 0..3) {
        let quoted = |word: &String| match style {
            0 => format!("'{}'", word.replace('\'', r"'\''")),
            1 => format!("\"{}\"", word.replace('\\', r"\\").replace('"', "\\\"")),
            _ => word.chars().map(|c| format!("\\{c}")).collect::<String>() + "''",
        };
        let line = arguments.iter().map(quoted).fold("program".to_owned(), |line, word| line + " \t" + &word);
        prop_assert_eq!(&split_command(&line).expect("valid")[1..], arguments);
    }

    #[test]
    fn aws_profiles_parse_in_any_layout(
        profiles in btree_map("[a-z-]{1,8}", btree_map("[a-z_]{1,8}", "[a-zA-Z0-9/+=][!-~]{0,12}", 0..4), 0..4),
        indent in " {0,3}",
        end in "( #[ -~]{0,5})?\r?\n(\n|; x\n)?",
        is_config: bool,
    ) {
        let section = |(name, settings): (&String, &BTreeMap<String, String>)| {
            let lines: String = settings.iter().map(|(key, value)| format!("{indent}{key} = {value}{end}{indent}  inner = 1\n")).collect();
            format!("[{}{name}]{end}{lines}", if is_config { "profile " } else { "" })
        };
        prop_assert_eq!(parse_aws_profiles(&profiles.iter().map(section).collect::<String>(), is_config), Ok(profiles));
    }

    #[test]
    fn credential_and_proxy_parsers_do_not_panic_on_any_text(text in r#"([ -~\n\x00é]|<A>|\[profile |us-east-|::1|10\.0\.0\.1/|\{"Version":1,)*"#, host in "[a-c.:01é]{0,9}") {
        prop_assert!(split_command(&text).ok().is_none_or(|words| !words[0].is_empty() && !words.concat().contains('\0')));
        let _ = (parse_aws_profiles(&text, true), AwsCredentials::from_process_output(&text), xml_text(&text, "A"), region_of_host(&text));
        let _ = (is_no_proxy_host(&text, &host, 1), is_no_proxy_host(&text, "10.0.0.1", 1));
    }
}
