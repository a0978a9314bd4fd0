//! Tests for argument parsing.

use super::*;

fn sample_command() -> Command {
    with_general_args(
        command("sample", "for tests")
            .args(connection_args())
            .args([
                flag("list", ""),
                flag("execute", ""),
                flag("exact", ""),
                value("topic", "T", ""),
                value("topic-id", "T", ""),
                value("include", "REGEX", ""),
                value("key", "KEY", ""),
                optional_value("state", "S", ""),
                value("shift-by", "N", "").alias("shift"),
                values("property", "NAME=VALUE", ""),
            ]),
    )
}

fn split_words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn rewrite(command: &Command, args: &[String], strict: bool) -> Result<RewrittenArgs, Usage> {
    super::rewrite(command, args, strict, |_| Vec::new())
}

fn rewrite_line(line: &str) -> Result<String, String> {
    rewrite(&sample_command(), &split_words(line), false)
        .map(|rewritten| rewritten.words.join(" "))
        .map_err(|error| error.0)
}

#[test]
fn flags_accept_one_or_two_dashes_and_optional_equals() {
    for line in [
        "--topic t",
        "--topic=t",
        "-topic t",
        "-topic=t",
        "--topic==t",
        "--topic = t",
    ] {
        assert_eq!(rewrite_line(line), Ok("--topic=t".into()), "{line}");
    }
}

#[test]
fn required_value_always_takes_the_next_argument() {
    assert_eq!(
        rewrite_line("--shift-by -5 --topic --list"),
        Ok("--shift-by=-5 --topic=--list".into())
    );
    assert_eq!(
        rewrite_line("--list --topic"),
        Err("--topic needs a value: --topic T".into())
    );
}

#[test]
fn an_optional_value_is_the_next_word_unless_it_is_a_flag() {
    assert_eq!(rewrite_line("--state --list"), Ok("--state --list".into()));
    assert_eq!(
        rewrite_line("--state Empty --list"),
        Ok("--state=Empty --list".into())
    );
    assert_eq!(rewrite_line("--list --state"), Ok("--list --state".into()));
    assert_eq!(rewrite_line("--state -1"), Ok("--state=-1".into()));
}

#[test]
fn a_flag_of_many_values_takes_all_words_up_to_the_next_flag() {
    assert_eq!(
        rewrite_line("--property a=1 b=2 --list c"),
        Ok("--property=a=1 --property=b=2 --list".into())
    );
    assert_eq!(
        rewrite_line("--property=a=1 b=2"),
        Ok("--property=a=1 --property=b=2".into())
    );
    let options = Options::parse(
        sample_command(),
        &split_words("--property a=1 b=-2 --list --property=c"),
        false,
    )
    .unwrap();
    assert_eq!(options.values("property"), ["a=1", "b=-2", "c"]);
}

#[test]
fn flags_are_abbreviated_only_as_in_argparse4j() {
    let flags = [flag("describe", ""), flag("delete", ""), flag("config", "")];
    let jopt = with_general_args(command("tool", "").args(flags));
    let argparse4j = with_abbreviations(jopt.clone());
    let read = |command: &Command, line: &str| {
        rewrite(command, &split_words(line), false)
            .map(|rewritten| rewritten.words.join(" "))
            .map_err(|usage| usage.0)
    };

    assert_eq!(
        read(&jopt, "--desc"),
        Err("unknown option --desc; did you mean --describe?".into())
    );
    assert_eq!(
        read(&argparse4j, "--desc --co"),
        Ok("--describe --config".into())
    );
    assert_eq!(
        read(&argparse4j, "--de"),
        Err("--de is ambiguous; it could be --describe or --delete".into())
    );
}

#[test]
fn a_new_command_takes_full_names_aliases_and_the_common_letters() {
    assert_eq!(
        rewrite_line("-b h:1 -h"),
        Ok("--bootstrap-server=h:1 --help".into())
    );
    assert_eq!(
        rewrite_line("--exe"),
        Err("unknown option --exe; did you mean --execute?".into())
    );
    assert_eq!(rewrite_line("--topic t"), Ok("--topic=t".into()));
    assert_eq!(rewrite_line("--shift 3"), Ok("--shift-by=3".into()));
    assert_eq!(
        rewrite_line("--ex"),
        Err("--ex is ambiguous; it could be --execute or --exact".into())
    );
    assert_eq!(
        rewrite_line("--exekute"),
        Err("unknown option --exekute; did you mean --execute?".into())
    );
}

#[test]
fn value_for_a_boolean_flag_is_rejected() {
    assert_eq!(
        rewrite_line("--execute=false"),
        Err("--execute takes no value; remove '=false'".into())
    );
}

#[test]
fn non_option_arguments_are_collected_separately() {
    let result = rewrite(
        &sample_command(),
        &split_words("one --list two -- --three"),
        false,
    )
    .unwrap();
    assert_eq!(
        (result.words, result.stray),
        (split_words("--list"), split_words("one two --three"))
    );
}

#[test]
fn typographic_dashes_and_quotes_are_normalized() {
    for line in [
        "—-list",
        "–list",
        "—list",
        "−−list",
        "-‑list",
        "\u{a0}--list",
        "--list\u{a0}",
    ] {
        assert_eq!(rewrite_line(line), Ok("--list".into()), "{line}");
    }

    assert_eq!(
        rewrite_line("--bootstrap‑server h:1 ––topic=t"),
        Ok("--bootstrap-server=h:1 --topic=t".into())
    );
    assert_eq!(
        rewrite_line("--topic\u{a0}t\u{a0}--list"),
        Ok("--topic=t --list".into())
    );
    assert_eq!(
        rewrite_line("--topic “t” --include ‘a|b’ --property “a=b”"),
        Ok("--topic=t --include=a|b --property=a=b".into())
    );

    // Free-form values are not normalized.
    assert_eq!(
        rewrite_line("--key “–k” --property a=\u{a0}"),
        Ok("--key=“–k” --property=a=\u{a0}".into())
    );
    assert_eq!(
        rewrite_line("--key==k --include==k"),
        Ok("--key==k --include==k".into())
    );
    assert!(
        rewrite(&sample_command(), &split_words("–list"), true)
            .unwrap()
            .words
            .is_empty()
    );
}

#[test]
fn flags_of_earlier_releases_name_their_successors() {
    let read = |line: &str| {
        rewrite(&sample_command(), &split_words(line), false)
            .map(|rewritten| (rewritten.words.join(" "), rewritten.notices.join("; ")))
    };
    let renamed = "--broker-list is now called --bootstrap-server";
    assert_eq!(
        read("--broker-list h:1"),
        Ok(("--bootstrap-server=h:1".into(), renamed.into()))
    );

    let unneeded = "--new-consumer has no effect: the old consumer was removed";
    assert_eq!(
        read("--new-consumer --list"),
        Ok(("--list".into(), unneeded.into()))
    );
    assert_eq!(read("--threads 5 --list").unwrap().0, "--list");
    assert_eq!(read("--threads=5 --list").unwrap().0, "--list");
    assert_eq!(
        rewrite_line("--list --zookeeper localhost:2181"),
        Err(
            "Kafka no longer uses ZooKeeper; replace --zookeeper with --bootstrap-server \
             localhost:9092"
                .into()
        )
    );
    assert!(
        rewrite_line("--zookeeper=zk1:2181,zk2:2181/kafka")
            .unwrap_err()
            .ends_with("--bootstrap-server HOST:9092")
    );
    assert!(
        rewrite_line("--blacklist t")
            .unwrap_err()
            .starts_with("--blacklist no longer exists: use --include")
    );

    for former in ["--broker-list", "--zookeeper", "--whitelist"] {
        assert!(
            rewrite(
                &sample_command(),
                &split_words(&format!("{former} x")),
                true
            )
            .unwrap_err()
            .0
            .ends_with(" is not a recognized option")
        );
    }
}

#[test]
fn values_are_read_by_name() {
    let line = split_words("--topic a --topic b --shift-by x --state");
    let options = Options::parse(sample_command(), &line, false).unwrap();
    assert_eq!(options.values("topic"), ["a", "b"]);
    assert_eq!(
        options.value("topic"),
        Err(Usage(
            "--topic takes one value, but was given 'a' and 'b'".into()
        ))
    );
    assert_eq!(options.value("state"), Ok(Some("")));
    assert_eq!(
        options.parsed::<i64>("shift-by"),
        Err(Usage("--shift-by takes a number, not 'x'".into()))
    );
    assert!(!options.has("list"));
    assert_eq!(options.value("topic-id"), Ok(None));

    let strict = Options::parse(sample_command(), &line, true).unwrap();
    assert_eq!(
        strict.value("topic"),
        Err(Usage(
            "Found multiple arguments for option topic, but you asked for only one".into()
        ))
    );
    assert_eq!(
        strict.parsed::<i64>("shift-by"),
        Err(Usage("Cannot parse argument 'x' of option shift-by".into()))
    );
}

#[test]
fn missing_flag_error_suggests_the_positional_value() {
    let missing = |line| {
        Options::parse(sample_command(), &split_words(line), false)
            .unwrap()
            .require("topic")
            .unwrap_err()
            .0
    };
    assert_eq!(missing("--list"), "--topic is missing");
    assert_eq!(
        missing("--list orders"),
        "--topic is missing; did you mean --topic orders?"
    );
}

#[test]
fn invalid_choice_lists_the_valid_ones() {
    let error = Options::parse(sample_command(), &split_words("--output xml"), false).unwrap_err();
    assert_eq!(error.0, "--output takes plain, table or json, not 'xml'");
}
