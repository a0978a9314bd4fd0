//! Tests `-h`, `--help`, the man page and the description as JSON of every command.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use regex::Regex;
use serde_json::Value;
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::programs;

use super::terminal::on_terminal;
use super::{call_at, run_ok};

const PAGES: &str = include_str!("../../../crates/tools/cli/src/help/pages.txt");

/// Maps each command name to its man page, with roff escapes removed.
async fn man_pages() -> BTreeMap<String, String> {
    let dir = tempfile::tempdir().expect("a directory");
    run_ok(call("ottla install-man .").within(dir.path())).await;
    let mut pages = BTreeMap::new();
    for entry in fs::read_dir(dir.path().join("man1")).expect("a directory") {
        let page = fs::read_to_string(entry.expect("an entry").path()).expect("a page");
        let page = page
            .replace(r"\-", "-")
            .replace(r"\(aq", "'")
            .replace(r"\(ti", "~")
            .replace(r"\e", r"\");
        let program = section(&page, "SYNOPSIS")
            .split(r"\f")
            .nth(1)
            .expect("a name in bold")[1..]
            .to_owned();
        pages.insert(program, page);
    }
    assert!(pages.len() > 90, "{:?}", pages.keys());
    pages
}

fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    page.split(".SH ")
        .find_map(|section| section.strip_prefix(&format!("\"{heading}\"\n")))
        .unwrap_or_default()
}

async fn terminal_output(line: &str, columns: u16) -> String {
    on_terminal(call(line).variable("NO_COLOR", "1").command, columns, "").await
}

fn captured<'a>(pattern: &Regex, text: &'a str) -> BTreeSet<&'a str> {
    pattern
        .captures_iter(text)
        .filter_map(|found| found.get(1))
        .map(|found| found.as_str())
        .collect()
}

async fn described(line: &str) -> Value {
    serde_json::from_str(&run_ok(call(line)).await).expect("JSON")
}

fn items<'a>(object: &'a Value, key: &str) -> &'a [Value] {
    object[key].as_array().expect(key)
}

pub(super) fn program(command: &Value) -> &str {
    command["command"].as_str().expect("a command")
}

fn flag<'a>(command: &'a Value, name: &str) -> Option<&'a Value> {
    items(command, "flags")
        .iter()
        .find(|flag| flag["name"] == name)
}

/// Returns the description of every command and subcommand that takes `--output json`.
pub(super) async fn commands_with_json() -> Vec<Value> {
    let all = described("ottla help --output json").await;
    let has_json = |command: &&Value| {
        flag(command, "--output")
            .is_some_and(|flag| items(flag, "choices").contains(&"json".into()))
    };

    let commands: Vec<Value> = items(&all, "commands")
        .iter()
        .flat_map(|command| [command].into_iter().chain(items(command, "subcommands")))
        .filter(has_json)
        .cloned()
        .collect();
    assert!(commands.len() > 130, "{}", commands.len());
    commands
}

#[tokio::test]
async fn every_command_and_subcommand_takes_o_json_and_shows_the_flags_that_are_described() {
    let in_help = Regex::new(r"(?m)^ {2,6}(?:-\w, )?(--[\w.-]*\w)").expect("a pattern");

    for command in commands_with_json().await {
        let program = program(&command);
        let help = run_ok(call(&format!("{program} -o json --help"))).await;
        assert!(help.contains(&format!("\nUsage: {program}")), "{help}");

        let listed = items(&command, "flags")
            .iter()
            .filter(|flag| flag["hidden"] == false)
            .filter_map(|flag| flag["name"].as_str());
        let (flags, _) = help.split_once("\nExit status:").expect(program);
        assert_eq!(
            captured(&in_help, flags),
            BTreeSet::from_iter(listed),
            "{program}"
        );
    }
}

#[tokio::test]
async fn a_subcommand_has_only_its_own_flags() {
    for (name, own, other) in [
        ("connect restart", "--only-failed", "--listeners"),
        ("schemas check", "--against", "--permanent"),
        ("cluster drain", "--throttle", "--leaders-only"),
        ("cluster init", "--with", "--profile"),
        ("users list", "--profile", "--password-file"),
        ("profile use", "--none", "--read-only"),
        ("sql test", "--filter", "--execute"),
        ("storage format", "--standalone", "--profile"),
        ("topics create", "--partitions", "--delete-config"),
    ] {
        let command = described(&format!("ottla help {name} -o json")).await;
        assert!(
            flag(&command, own).is_some() && flag(&command, other).is_none(),
            "{command}"
        );

        let help = run_ok(call(&format!("ottla help {name}"))).await;
        assert!(
            help.contains(&format!("\nUsage: ottla {name} ")) && help.contains("\nExamples"),
            "{help}"
        );
    }

    let register = run_ok(call("ottla schemas register --help")).await;
    assert!(!register.contains("verdict"), "{register}");

    let snapshot = described("ottla help connect snapshot --output json").await;
    assert_eq!(snapshot["operands"][1]["name"], "TABLE");
    assert_eq!(snapshot["operands"][1]["repeatable"], true);
}

#[tokio::test]
async fn only_kafkas_names_list_the_tuning_reader_and_formatter_flags() {
    for (short, tool, name) in [
        ("produce", "console-producer", "--batch-size"),
        ("produce", "console-producer", "--reader-property"),
        ("consume", "console-consumer", "--formatter"),
    ] {
        for (command, is_hidden) in [(short, true), (tool, false)] {
            let command = described(&format!("ottla help {command} -o json")).await;
            assert_eq!(flag(&command, name).expect(name)["hidden"], is_hidden);
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn short_help_fits_in_40_lines_and_has_an_example() {
    let others = [
        "ottla topics",
        "ottla groups",
        "ottla configs",
        "ottla acls",
        "ottla consumer-groups",
        "ottla cluster drain",
    ];

    let subcommands = [
        "ottla connect status",
        "ottla sql server",
        "ottla schemas check",
        "ottla profile create",
        "kafka-storage format",
    ];

    let pages = man_pages().await;
    for program in pages
        .keys()
        .map(String::as_str)
        .filter(|program| *program != "ottla")
        .chain(others)
        .chain(subcommands)
    {
        let help = terminal_output(&format!("{program} -h"), 80).await;
        assert!(
            help.lines().count() <= 40 && help.lines().all(|line| line.chars().count() <= 80),
            "{program}:\n{help}"
        );
        assert!(
            help.contains("\nUsage: ") && help.contains("\nExamples:\n  "),
            "{program}:\n{help}"
        );
    }

    assert!(
        terminal_output("ottla topics -h", 200)
            .await
            .contains("\n  create ")
    );
    assert!(
        terminal_output("ottla consume -h", 1)
            .await
            .contains("--follow")
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn long_help_has_every_flag_and_short_help_has_the_common_ones() {
    let patterns = [
        r"(?m)^ {2,6}(?:-\w, )?--([\w.-]*\w)",
        r"\\fB--([\w.-]+)",
        r"--([\w.-]+)",
    ];
    let [in_help, in_man, anywhere] =
        patterns.map(|pattern| Regex::new(pattern).expect("a pattern"));
    let pages = man_pages().await;

    for (programs, entry) in PAGES
        .split("\n# ")
        .skip(1)
        .filter_map(|entry| entry.split_once('\n'))
    {
        for program in programs.split(", ").filter(|program| *program != "ottla") {
            let page = pages.get(program).unwrap_or_else(|| {
                panic!("pages.txt has an entry for the unknown command {program}")
            });
            let (short, long) = tokio::join!(
                run_ok(call(&format!("{program} -h"))),
                run_ok(call(&format!("{program} --help")))
            );
            let [short, long] = [&short, &long].map(|help| {
                captured(
                    &in_help,
                    help.split("\nExamples").next().unwrap_or_default(),
                )
            });
            assert_eq!(
                long,
                captured(&in_man, section(page, "OPTIONS")),
                "{program}"
            );
            assert!(
                captured(&anywhere, section(page, "SYNOPSIS")).is_subset(&long),
                "{program}: unknown flag in the synopsis"
            );

            for flag in entry
                .lines()
                .filter_map(|line| line.strip_prefix("@flags "))
                .flat_map(|flags| flags.split(' '))
            {
                assert!(
                    short.contains(flag),
                    "{program} -h: --{flag} from pages.txt does not exist or does not fit"
                );
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn man_pages_have_a_description_and_the_real_exit_code_for_invalid_arguments() {
    for (program, page) in man_pages().await {
        assert!(
            section(&page, "DESCRIPTION").len() > 80,
            "describe {program} in long_about or in crates/tools/cli/src/help/pages.txt"
        );
        let code = call(&format!("{program} --no-such-flag"))
            .output()
            .await
            .status
            .code()
            .expect("an exit code");
        assert!(
            section(&page, "EXIT STATUS").contains(&format!("\\fB{code}\\fR\nInvalid arguments")),
            "{program} exits with {code}"
        );
    }
}

/// `--help` can validate an example, because bad flags are rejected before help is printed.
#[tokio::test]
#[ignore = "slow"]
async fn man_page_examples_parse() {
    let pages = man_pages().await;
    let word = Regex::new(r#"(?:'[^']*'|"[^"]*"|\S)+"#).expect("a pattern");
    for (program, page) in &pages {
        let examples = section(page, "EXAMPLES").replace("\\\n", "");
        let mut parsed = 0;
        for example in examples.lines().filter(|line| line.starts_with("  ")) {
            let words: Vec<&str> = word.find_iter(example).map(|word| word.as_str()).collect();
            for command in words
                .split(|word| ["|", "<", ">", "&&"].contains(word))
                .filter(|command| pages.contains_key(command[0]))
            {
                let typed = command[1..].iter().fold(call(command[0]), |call, word| {
                    call.argument(word.trim_matches(['\'', '"']))
                });
                assert!(
                    run_ok(typed.argument("--help")).await.contains("\nUsage: "),
                    "{example}"
                );
                parsed += 1;
            }
        }

        assert!(parsed > 0, "{program} has no example");
    }

    assert!(
        !call("kafka-topics --lst --help")
            .output()
            .await
            .status
            .success()
    );
}

#[tokio::test]
async fn man_pages_are_installed_next_to_the_bin_directory() {
    let prefix = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let program = prefix.path().join("bin/ottla");
    fs::create_dir(prefix.path().join("bin"))
        .and_then(|()| fs::hard_link(programs::path("ottla"), &program))
        .expect("a link");

    for _ in 0..2 {
        run_ok(
            Call {
                command: tokio::process::Command::new(&program),
                line: "ottla".to_owned(),
            }
            .argument("install-man"),
        )
        .await;
    }

    assert!(
        prefix
            .path()
            .join("share/man/man1/kafka-topics.1")
            .is_file()
    );

    let failed = call("ottla install-man bin/ottla")
        .within(prefix.path())
        .transcript()
        .await;
    assert!(
        failed.contains("cannot write to bin/ottla/man1: ") && failed.ends_with("exit code 1\n"),
        "{failed}"
    );
}

#[tokio::test]
async fn short_flags_from_other_tools_work_or_get_a_hint() {
    let broker = Broker::start();
    run_ok(call_at(&broker, "ottla topics create|-t|orders")).await;
    assert_eq!(
        run_ok(call_at(&broker, "ottla topics|-o|json")).await,
        run_ok(call_at(&broker, "ottla topics|--output|json")).await
    );
    assert!(
        run_ok(call_at(
            &broker,
            "ottla groups reset|-g|readers|-t|orders|--to-earliest"
        ))
        .await
        .contains("readers")
    );

    for (line, hint) in [
        (
            "ottla topics list -F kcat.conf",
            "unknown option -F; use --command-config FILE for client properties\n",
        ),
        ("ottla consume t -r", "unknown option -r; use --raw-output"),
        (
            "ottla topics alter t -r 3",
            "unknown option -r; use kafka-reassign-partitions",
        ),
        (
            "ottla groups reset g -e",
            "unknown option -e; did you mean --execute, --export or --encoding?\n",
        ),
        (
            "ottla topics describe -legacy",
            "unknown option -l; put '--' before a name that starts with '-'\n",
        ),
        ("ottla consume t --since 10m", "--since; use --from TIME"),
        ("ottla consume t --grep x", "--grep; use --filter-value"),
        (
            "ottla consume t --key-separator :",
            "use --format '%k:%s\\n'",
        ),
        ("ottla produce t --key-separator :", "use --format '%k:%s'"),
        ("ottla lag -Z", "unknown option -Z\n"),
    ] {
        let transcript = call(line).transcript().await;
        assert!(
            transcript.contains(hint) && transcript.ends_with("exit code 2\n"),
            "{transcript}"
        );
    }
}
