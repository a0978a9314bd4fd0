//! Tests that names cannot inject terminal escapes, shell syntax or spreadsheet formulas.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;

use ottla_wire::common::escape;
use test_support::broker::{Broker, command};
use test_support::call::{Call, call};
use test_support::records::batch;

use super::terminal::on_terminal;
use crate::client::share_consumer::set_reset_to_earliest;

/// Sets the title, clears the screen, hides, colours (C1) and reverses text, and forges lines.
const MALICIOUS_NAME: &str = "h\x1b]0;title\x07\x1b[2J\x1b[8m\u{9b}31m\u{202e}\rover\nforged";
const CONTROL_CODES: [&str; 7] = [
    "\x1b]", "\x07", "\x1b[2J", "\x1b[8m", "\u{9b}", "\u{202e}", "\rover",
];

/// Commands that print the malicious name. The placeholders are `NAME`, `BROKER` (the address
/// option) and `DATA` (the data directory).
const NAMES: &[&str] = &[
    "kafka-acls BROKER --add --allow-principal User:NAME --operation Read --group NAME",
    "kafka-acls BROKER --list",
    "kafka-acls BROKER --explain --principal User:NAME --operation Delete --group NAME",
    "kafka-acls BROKER --remove --group NAME --dry-run",
    "kafka-acls BROKER --remove --group NAME",
    "kafka-client-metrics BROKER --alter --name NAME --interval 30s",
    "kafka-client-metrics BROKER --list",
    "kafka-client-metrics BROKER --describe",
    "kafka-client-metrics BROKER --delete --name NAME",
    "kafka-configs BROKER --alter --user NAME --add-config producer_byte_rate=1000",
    "kafka-configs BROKER --alter --client NAME --add-config producer_byte_rate=1000",
    "kafka-configs BROKER --alter --group NAME --add-config consumer.session.timeout.ms=50000",
    "kafka-configs BROKER --describe --entity-type users",
    "kafka-configs BROKER --describe --entity-type clients",
    "kafka-configs BROKER --describe --entity-type groups",
    "kafka-consumer-groups BROKER --group NAME --topic t --reset-offsets --to-earliest --execute",
    "kafka-consumer-groups BROKER --list",
    "kafka-consumer-groups BROKER --list --output json",
    "kafka-consumer-groups BROKER --describe --all-groups",
    "kafka-consumer-groups BROKER --describe --all-groups --state",
    "kafka-consumer-groups BROKER --all-groups --topic t --reset-offsets --to-earliest --execute",
    "kafka-consumer-groups BROKER --all-groups --topic t --reset-offsets --to-earliest --dry-run \
     --export",
    "kafka-consumer-groups BROKER --delete --all-groups --dry-run",
    "kafka-consumer-groups BROKER --delete --all-groups",
    "kafka-groups BROKER --list",
    "kafka-metadata-shell --snapshot DATA find /image/clientQuotas",
    "kafka-share-groups BROKER --describe --group NAME",
    "kafka-streams-groups BROKER --describe --group NAME",
    "kafka-topics BROKER --create --topic NAME",
    "kafka-transactions BROKER describe --transactional-id NAME",
    "kafka-consumer-groups BROKER --delete --group NAME --yes",
];

/// Commands that print the name in a record or in Kafka's layout, where line breaks are kept.
const RECORDS: &[&str] = &[
    "kafka-console-consumer BROKER --topic t --from-beginning --exit-at-end",
    "kafka-console-consumer BROKER --topic t --from-beginning --exit-at-end --output json",
    "kafka-console-consumer BROKER --topic t --from-beginning --exit-at-end --format %h%k%s",
    "kafka-console-share-consumer BROKER --topic t --group workers --max-messages 1 --release",
    "kafka-dump-log --print-data-log --files DATA/t-0/00000000000000000000.log",
    "kafka-configs BROKER --describe --entity-type users --output plain",
    "kafka-metadata-shell --snapshot DATA tree /image",
];

fn with_name(line: &str, name: &str) -> Call {
    let mut words = line.split(' ');
    let program = call(words.next().expect("a program"));
    words.fold(program, |call, word| {
        call.argument(&word.replace("NAME", name))
    })
}

/// Returns an error description if the malicious name reached the terminal improperly escaped.
fn find_escaping_error(line: &str, shown: &str, is_one_line: bool) -> Option<String> {
    let obeyed = CONTROL_CODES
        .iter()
        .chain(is_one_line.then_some(&"\nforged"))
        .find(|code| shown.contains(**code));
    match obeyed {
        Some(code) => Some(format!("{line}: the terminal got {code:?} in {shown:?}")),
        None => (!shown.contains("]0;title"))
            .then(|| format!("{line}: the name is missing in {shown:?}")),
    }
}

pub(super) fn tools() -> BTreeSet<String> {
    let programs = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src/bin"))
        .expect("the programs");
    programs
        .map(|entry| {
            entry
                .expect("readable")
                .path()
                .file_stem()
                .expect("a name")
                .to_string_lossy()
                .into_owned()
        })
        .collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn names_and_records_cannot_inject_terminal_escapes() {
    let data = tempfile::tempdir().expect("a directory");
    let data = data.path().display().to_string();
    let overrides = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];

    let broker = Broker::start_with(&[
        "--data",
        &data,
        "--override",
        overrides[0],
        "--override",
        overrides[1],
    ]);

    // Disable retention: the record is years old, and the test may outlast the first check.
    broker
        .connect()
        .create_topic_with("t", 1, &[("retention.ms", "-1")]);
    assert_eq!(
        broker
            .connect()
            .produce("t", 0, batch(&[MALICIOUS_NAME]), -1)
            .error_code,
        0
    );

    set_reset_to_earliest(&broker, "workers").await;
    let calls = NAMES.iter().map(|line| (line, true, "")).chain(
        RECORDS
            .iter()
            .flat_map(|line| [(line, false, ""), (line, false, "4.3")]),
    );
    let mut wrong = Vec::new();

    // `KAFKA_CLI_COMPAT` disables ottla-only options, so skip the commands that use them.
    for (line, is_one_line, compat) in
        calls.filter(|(line, _, compat)| compat.is_empty() || !line.contains("--exit-at-end"))
    {
        let typed = line
            .replace("BROKER", &format!("--bootstrap-server {}", broker.address))
            .replace("DATA", &data);
        let shown = on_terminal(
            with_name(&typed, MALICIOUS_NAME)
                .variable("KAFKA_CLI_COMPAT", compat)
                .command,
            400,
            "n\n",
        )
        .await;
        wrong.extend(find_escaping_error(line, &shown, is_one_line));
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
#[ignore = "slow"]
async fn the_errors_of_every_tool_are_one_harmless_line() {
    for tool in tools() {
        let line = format!("{tool} --NAME");
        assert_eq!(
            find_escaping_error(
                &line,
                &on_terminal(with_name(&line, MALICIOUS_NAME).command, 80, "").await,
                true
            ),
            None
        );
        assert_eq!(
            find_escaping_error(
                &line,
                &String::from_utf8_lossy(&with_name(&line, MALICIOUS_NAME).output().await.stderr),
                true
            ),
            None
        );
    }
}

/// A tool that opened a standard stream itself would bypass the session's escaping.
#[test]
fn tools_write_only_to_the_streams_of_their_session() {
    const CHECKED: [&str; 9] = [
        // Exempt: the stuck task holds the session, and the message has no user input.
        "cli/src/signals.rs",
        "connect/waiting.rs",
        "session.rs",
        "lost_brokers.rs",
        "consent.rs",
        "console_consumer/stop.rs",
        "console_producer/prompt/mod.rs",
        "src/screen.rs",
        // Clients call it from their own tasks, and it escapes the cause itself.
        "retry_notices.rs",
    ];

    let mut folders = Vec::from(
        [
            "crates/tools/admin-tools/src",
            "crates/tools/cli/src",
            "crates/tools/record-tools/src",
            "crates/tools/commands/src",
        ]
        .map(|folder| Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)),
    );

    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder)
            .expect("a folder")
            .map(|entry| entry.expect("readable").path())
        {
            if path.is_dir() {
                folders.push(path);
            } else if !CHECKED.iter().any(|checked| path.ends_with(checked)) {
                let text = std::fs::read_to_string(&path).expect("text");
                let code = text
                    .split("#[cfg(test)]\nmod tests {")
                    .next()
                    .unwrap_or_default();
                let found = ["io::stdout()", "io::stderr()", "println!", "print!("]
                    .into_iter()
                    .find(|call| code.contains(call));
                assert_eq!(
                    found,
                    None,
                    "{} must write to `session.out` or `session.err`",
                    path.display()
                );
            }
        }
    }
}

#[tokio::test]
async fn escape_sequences_in_records_are_raw_in_a_pipe_and_escaped_on_a_terminal() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let to = format!("--bootstrap-server {} --topic t", broker.address);
    call(&format!("kafka-console-producer {to}"))
        .input(b"\x1b[31m\xff\x9b\xc2\x9b\tok\n")
        .output()
        .await;

    let read = |more: &str| {
        call(&format!(
            "kafka-console-consumer {to} --from-beginning --exit-at-end --quiet{more}"
        ))
    };
    assert_eq!(
        read("")
            .variable("CLICOLOR_FORCE", "1")
            .output()
            .await
            .stdout,
        b"\x1b[31m\xff\x9b\xc2\x9b\tok\n"
    );

    let shown = on_terminal(read(r" --format \033[1m%s\033[0m\n").command, 80, "").await;
    assert!(
        shown.ends_with("\x1b[1m\\u001b[31m\\xff\\x9b\\u009b\tok\x1b[0m\n"),
        "{shown:?}"
    );

    let shown = on_terminal(
        call(&format!("kafka-topics {to} --describe")).command,
        80,
        "",
    )
    .await;
    assert!(
        shown.contains("\x1b[1mt\x1b[0m: 1 partition") && shown.contains("\n\x1b[1mPARTITION"),
        "{shown:?}"
    );
}

#[tokio::test]
async fn logs_show_a_name_on_one_harmless_line() {
    for format in ["text", "json"] {
        let log = tempfile::NamedTempFile::new().expect("a file");
        let mut serve = command(&[
            "--ephemeral",
            "--listen",
            "127.0.0.1:0",
            "--log-format",
            format,
        ]);

        let broker = Broker::start_command(
            serve
                .env("KAFKA_LOG", "debug")
                .stderr(Stdio::from(log.reopen().expect("it opens"))),
        );
        broker.connect().create_topic("t", 1);
        assert_eq!(
            broker
                .connect()
                .produce("t", 0, batch(&[MALICIOUS_NAME]), -1)
                .error_code,
            0
        );

        let line = format!(
            "kafka-console-consumer --bootstrap-server {} --topic t --group NAME --from-beginning \
             --max-messages 1",
            broker.address
        );
        let output = with_name(
            &format!("{line} --formatter LoggingMessageFormatter"),
            MALICIOUS_NAME,
        )
        .variable("KAFKA_LOG", "debug")
        .output()
        .await;

        broker.terminate();
        assert_eq!(
            find_escaping_error("the client", &String::from_utf8_lossy(&output.stderr), true),
            None
        );
        assert_eq!(
            find_escaping_error(
                format,
                &std::fs::read_to_string(log.path()).expect("a log"),
                true
            ),
            None
        );
    }
}

#[tokio::test]
async fn an_export_has_no_formula_and_reads_back() {
    let broker = Broker::start();
    broker.connect().create_topic("-t", 1);
    assert_eq!(
        broker
            .connect()
            .produce("-t", 0, batch(&["a", "b"]), -1)
            .error_code,
        0
    );

    let names = [
        "=1+1",
        "+1",
        "-1",
        "@SUM(A1)",
        "\t=1",
        " =1",
        "'=1",
        "a;=1",
        "'a",
        r"'\n",
        "two\nlines",
        "end ",
        "a,\"b\"",
        "sep=;",
        MALICIOUS_NAME,
    ];

    let reset = |more: &str| {
        let call = call(&format!(
            "kafka-consumer-groups --bootstrap-server {} --reset-offsets --dry-run {more}",
            broker.address
        ));
        names
            .iter()
            .fold(call, |call, name| call.argument("--group").argument(name))
    };

    let export = String::from_utf8(
        reset("--topic -t --to-latest --export")
            .output()
            .await
            .stdout,
    )
    .expect("text");
    assert_eq!(export.trim_end().lines().count(), names.len(), "{export}");

    for row in export.trim_end().lines() {
        assert!(
            !row.trim_start_matches('"')
                .trim_start()
                .starts_with(['=', '+', '-', '@'])
                && row.ends_with(",'-t,0,2"),
            "{row}"
        );
    }

    assert!(
        export.contains("\n\"a;=1\",") && export.contains("\n'a,"),
        "{export}"
    );

    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, &export).expect("written");
    let output = reset(&format!(
        "--from-file {} --output json",
        file.path().display()
    ))
    .output()
    .await;
    let rows: Vec<serde_json::Value> =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert!(
        rows.iter()
            .all(|row| row["topic"] == "-t" && row["newOffset"] == 2),
        "{rows:?}"
    );
    assert_eq!(
        rows.iter()
            .filter_map(|row| row["group"].as_str())
            .collect::<BTreeSet<_>>(),
        BTreeSet::from(names)
    );

    let kafkas = reset("--topic -t --to-latest --export")
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .output()
        .await
        .stdout;
    let kafkas = String::from_utf8(kafkas).expect("text");
    assert!(
        [
            "\n\"=1+1\",-t,0,2\n",
            "\n-1,-t,0,2\n",
            "\n\"two\nlines\",-t,0,2\n"
        ]
        .iter()
        .all(|row| kafkas.contains(row)),
        "{kafkas}"
    );
}

#[test]
fn suggested_commands_quote_names_for_the_shell() {
    for shell in super::completion::installed_shells(&["bash", "zsh", "fish"]) {
        // Fish does not support the quoting that control characters need.
        let hostile = (shell != "fish").then_some(MALICIOUS_NAME);
        for name in [
            "a b",
            "$(echo x)",
            "`echo x`",
            "it's",
            r"\'; echo x; '",
            r"a\\b\",
            "=ls",
            "*",
            "~",
            "",
            "{a,b}",
        ]
        .into_iter()
        .chain(hostile)
        {
            let output = std::process::Command::new(shell)
                .arg("-c")
                .arg(format!("printf '<%s>' {}", escape::shell_word(name)))
                .output();
            assert_eq!(
                String::from_utf8_lossy(&output.expect("runs").stdout),
                format!("<{name}>"),
                "{shell}"
            );
        }
    }
}
