//! Tests of shell completion, also in a real bash. `tests/interop/tools/completion.py` has other shells.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::Stdio;

use ottla_tools::words_in_each_shell;
use ottla_wire::common::escape;
use proptest::prelude::*;
use tempfile::TempDir;
use test_support::broker::Broker;
use test_support::call::call;
use test_support::programs::{self};
use tokio::process::Command;

use super::session;

const CASES: &str = include_str!("../../golden/completion.json");

pub(super) fn installed_shells(shells: &[&'static str]) -> Vec<&'static str> {
    let is_installed = |shell: &&str| {
        let runs = std::process::Command::new(shell)
            .arg("--version")
            .stdout(Stdio::null())
            .status()
            .is_ok();
        if !runs {
            // Write to stderr directly, because the test harness captures `eprintln!`.
            let _ = writeln!(std::io::stderr(), "skipped: {shell} is not installed");
        }
        runs
    };
    shells.iter().copied().filter(is_installed).collect()
}

fn golden<T: serde::de::DeserializeOwned>(key: &str) -> T {
    serde_json::from_value(
        serde_json::from_str::<serde_json::Value>(CASES).expect("JSON")[key].take(),
    )
    .expect("of this type")
}

/// A broker with the topic `orders` and the groups of [`CASES`], and a home configured for it.
struct User {
    broker: Broker,
    home: TempDir,
}

impl User {
    async fn new() -> User {
        let user = User {
            broker: Broker::start(),
            home: tempfile::tempdir().expect("a directory"),
        };
        user.broker.connect().create_topic("orders", 1);

        let address = &user.broker.address;
        let reset = call(&format!(
            "kafka-consumer-groups --bootstrap-server {address} --topic orders --reset-offsets \
             --to-earliest --execute"
        ));
        let output = golden::<Vec<String>>("groups")
            .iter()
            .fold(reset, |call, group| {
                call.argument(&format!("--group={group}"))
            })
            .output()
            .await;
        assert!(output.status.success(), "{output:?}");

        for name in ["client.properties", "with blank.properties"] {
            std::fs::write(
                user.home.path().join(name),
                format!("bootstrap.servers={address}\n"),
            )
            .expect("written");
        }

        std::fs::create_dir(user.home.path().join("folder")).expect("a directory");
        let create = [
            "profile",
            "create",
            "production",
            "--bootstrap-server",
            &address.to_string(),
        ];
        assert!(
            user.program("ottla")
                .args(create)
                .output()
                .await
                .expect("runs")
                .status
                .success()
        );

        user
    }

    fn program(&self, name: &str) -> Command {
        let programs = programs::path("ottla")
            .parent()
            .expect("a directory")
            .display()
            .to_string();
        let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new(name);
        command
            .env_clear()
            .env("PATH", path)
            .env("HOME", self.home.path())
            .env("LC_ALL", "C.UTF-8")
            .current_dir(self.home.path());
        command
    }

    /// Returns the completions listed by a double Tab. The test broker is the default cluster.
    async fn listed(&self, line: &str) -> String {
        let mut command = self.program("ottla");
        command
            .args(["complete", "bash"])
            .env("OTTLA_COMPLETE_LINE", line)
            .env("OTTLA_COMPLETE_TYPE", "63");

        let output = command
            .env("KAFKA_BOOTSTRAP_SERVERS", self.broker.address.to_string())
            .output()
            .await
            .expect("runs");
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{line}: {output:?}"
        );

        let answer = String::from_utf8(output.stdout).expect("text");
        answer
            .lines()
            .filter(|line| !["names", "open"].contains(line))
            .collect::<Vec<_>>()
            .join(" ")
    }

    async fn expect(&self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            let mut listed = self.listed(line).await;
            // Retry, because completion can time out on a busy machine.
            for _ in 0..10 {
                if listed.is_empty() && !expected.is_empty() {
                    listed = self.listed(line).await;
                }
            }
            assert_eq!(listed, *expected, "{line}");
        }
    }

    fn has_executed_injection(&self) -> bool {
        self.home.path().join("ran").exists()
    }
}

#[tokio::test]
async fn every_argument_has_its_completion() {
    let output = call("ottla complete kinds").output().await;
    let table = String::from_utf8(output.stdout).expect("text");
    let rows: Vec<Vec<&str>> = table.lines().map(|row| row.split('\t').collect()).collect();
    let commands: BTreeSet<&str> = rows.iter().map(|row| row[0]).collect();
    assert!(
        [
            "kafka-topics",
            "ottla serve",
            "ottla topics create",
            "ottla consume"
        ]
        .iter()
        .all(|command| commands.contains(command)),
        "{commands:?}"
    );

    let undecided: Vec<String> = rows
        .iter()
        .filter(|row| row[2] == "?")
        .map(|row| row[..2].join(" "))
        .collect();
    assert!(
        undecided.is_empty(),
        "say in crates/tools/commands/src/completion/kinds.rs what these take: {undecided:#?}"
    );

    // Test one flag for each completion kind that needs no other arguments.
    let user = User::new().await;

    let needs_more = [
        "Free",
        "Cluster",
        "Partitions",
        "Subjects",
        "Versions",
        "References",
        "Certified",
        "Entities",
        "Addresses",
    ];

    let tried = rows.iter().filter(|row| {
        row[1].starts_with("--") && !needs_more.iter().any(|kind| row[2].starts_with(kind))
    });
    user.expect(&[("ottla consume or", "orders")]).await;

    for (kind, line) in tried
        .map(|row| (row[2], format!("{} {} ", row[0], row[1])))
        .collect::<BTreeMap<_, _>>()
    {
        assert_ne!(user.listed(&line).await, "", "{line}: {kind}");
    }
}

#[tokio::test]
async fn flags_and_operands_complete_to_names_of_the_right_kind() {
    let user = User::new().await;
    let setup = [
        "kafka-topics --create --topic payments --partitions 3",
        "kafka-configs --alter --user alice --add-config producer_byte_rate=1",
        "kafka-configs --alter --client shop --add-config producer_byte_rate=1",
        "kafka-client-metrics --alter --name all --interval 60000",
    ];
    session(&user.broker, &setup).await;

    user.expect(&[
        ("kafka-topics --describe --topic ", "orders payments"),
        (
            "/opt/bin/kafka-topics.sh --describe -topic __c",
            "__consumer_offsets",
        ),
        (
            "kafka-run-class kafka.tools.GetOffsetShell --topic p",
            "payments",
        ),
        ("kafka-log-dirs --topic-list orders,", "payments"),
        ("kafka-log-dirs --broker-list ", "1"),
        ("kafka-get-offsets --topic payments --partitions 1,", "0 2"),
        (
            "kafka-get-offsets --topic-partitions orders:0,payments:",
            "0 1 2",
        ),
        ("kafka-consumer-groups --topic payments:0,", "0 1 2"),
        ("kafka-share-groups --group ni", ""),
        ("kafka-streams-groups --list --state N", "NotReady"),
        ("kafka-acls --allow-principal ", "User:alice"),
        ("kafka-client-metrics --name ", "all"),
        ("kafka-metadata-quorum remove-controller -i ", "1"),
        (
            "kafka-configs --entity-type users --entity-name alice --entity-type clients \
             --entity-name ",
            "shop",
        ),
        (
            "kafka-configs --topic t --add-config cleanup.policy=[compact,d",
            "delete",
        ),
        (
            "kafka-configs --topic t --add-config cleanup.policy=[compact,delete],preal",
            "preallocate=",
        ),
        ("kafka-configs --broker-logger 1 --add-config roo", "root="),
        (
            "kafka-configs --broker-logger 1 --add-config root=D",
            "DEBUG",
        ),
        ("kafka-features upgrade --feature group.version=", "0 1"),
        ("kafka-features disable --feature group", "group.version"),
        ("kafka-console-producer --property parse.k", "parse.key="),
        ("kafka-console-producer --command-property acks=a", "all"),
        ("kafka-console-consumer --command-property ack", ""),
        ("kafka-console-consumer --key-deserializer lo", "long"),
        ("kafka-dump-log --files a.log,fo", "folder/"),
        (
            "ottla serve --override auto.create.topics.enable=",
            "true false",
        ),
        ("ottla help topics cr", "create"),
    ])
    .await;

    user.expect(&[
        ("ottla topics d", "describe delete"),
        ("ottla topic rm orders p", "payments"),
        ("ottla topics create o", ""),
        ("ottla topics create orders --p", "--partitions --profile"),
        (
            "ottla topics --list --under-r",
            "--under-replicated-partitions",
        ),
        ("ottla consume payments -fp ", "0 1 2"),
        ("ottla produce orders < cl", "files"),
        ("ottla produce 2> log or", "orders"),
        ("ottla lag --watch ni", "night shift"),
        ("ottla groups delete -- --a", "--all-groups"),
        ("ottla configs set to", "topic"),
        ("ottla configs set topic ", "orders payments"),
        (
            "ottla configs set topic orders retention.ms=1 cleanup.policy=compact,d",
            "delete",
        ),
        (
            "ottla configs unset ip-defaults ",
            "connection_creation_rate",
        ),
        ("ottla configs get user ", "alice"),
        ("ottla acls allow ", "alice"),
        ("ottla acls allow alice read,w", "write"),
        ("ottla acls allow alice consume topic orders gr", "group"),
        (
            "ottla acls allow alice consume topic orders group ni",
            "night shift",
        ),
        ("ottla acls list topic p", "payments"),
    ])
    .await;

    assert!(
        !user
            .listed("ottla groups delete ")
            .await
            .contains("--all-groups"),
        "the command would take this group for its flag"
    );
}

#[tokio::test]
async fn browse_and_copy_get_the_names_of_the_cluster_that_they_belong_to() {
    let user = User::new().await;
    let other = Broker::start();
    other.connect().create_topic("archive", 1);
    let to = format!("--to-bootstrap-server {}", other.address);
    user.expect(&[
        ("ottla browse ", "orders"),
        ("ottla copy --from-group ni", "night shift"),
        ("ottla copy orders --to-profile ", "production"),
        (
            "ottla copy orders --group x --config cleanup.policy=c",
            "compact",
        ),
        (&format!("ottla copy {to} "), "orders"),
        (&format!("ottla copy {to} orders "), "archive"),
        (&format!("ottla copy {to} --from-file f "), "archive"),
    ])
    .await;
}

#[tokio::test]
async fn an_address_that_is_not_known_gets_no_names_of_another_cluster() {
    let user = User::new().await;
    assert!(
        user.program("mkfifo")
            .arg("pipe")
            .status()
            .await
            .expect("runs")
            .success()
    );

    // A server that accepts connections but never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let to_silent = format!(
        "ottla consume -b {} ",
        silent.local_addr().expect("an address")
    );

    // Test this case first, because cached completions would skip authentication.
    let login = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=a -X \
                 'sasl.password.command=touch ran'";
    user.expect(&[(&format!("ottla consume {login} "), "")])
        .await;

    user.expect(&[
        ("ottla consume ", "orders"),
        ("ottla consume -b ${UNSET:-$OTHER} ", ""),
        ("ottla consume -b $UNSET ", ""),
        ("ottla consume -b $(touch ran) ", ""),
        ("ottla consume -b \"`touch ran`\" ", ""),
        ("ottla consume --command-config <(touch ran) ", ""),
        ("ottla consume --command-config pipe ", ""),
        ("ottla consume --profile unknown ", ""),
        ("KAFKA_PROFILE=unknown ottla consume ", ""),
        (&to_silent, ""),
        ("ottla consume missing -p ", ""),
    ])
    .await;
    assert!(
        !user.has_executed_injection(),
        "a completion has run a command of the line"
    );
    assert!(
        !session(&user.broker, &["kafka-topics --list"])
            .await
            .contains("missing"),
        "a completion has created a topic"
    );
}

/// The bash of macOS is too old for `source <(…)`.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn bash_completion_inserts_a_name_without_executing_it() {
    let user = User::new().await;

    // Warm the cache, which completion falls back to if it times out on a busy machine.
    user.expect(&[
        ("ottla consume ", "orders"),
        ("ottla lag ni", "night shift"),
        ("ottla consume orders -p ", "0"),
    ])
    .await;

    let cases = golden::<Vec<(String, String)>>("cases");
    for name in installed_shells(&["bash"]) {
        // Stub each program to record its last argument. The variables are not exported.
        let setup = format!(
            "source <(ottla completion bash)\nBROKERS={}\nOPTIONS='--describe --profile \
             production'\n\
             note() {{ printf '%s\\n' \"${{@: -1}}\" >> got; }}\n\
             for tool in topics topics.sh configs consumer-groups console-consumer \
             console-producer; do\n\
             eval \"kafka-$tool() {{ note \\\"\\$@\\\"; }}\"; done\n\
             ottla() {{ if [ $1 = complete ]; then command ottla \"$@\"; else note \"$@\"; fi; }}\n\
             alias kt='kafka-topics --profile production'; complete -F _ottla kt\n",
            user.broker.address
        );
        std::fs::write(user.home.path().join("setup"), setup).expect("written");

        let keys: String = cases
            .iter()
            .map(|(typed, _)| format!("{typed}\t\n"))
            .collect();
        let mut command = user.program(name);
        command.args(["--norc", "+m", "-i"]);

        let shown = super::terminal::on_terminal(
            command,
            200,
            &format!(". ./setup\n{keys}kt --topic o\t\nexit\n"),
        )
        .await;
        let got = std::fs::read_to_string(user.home.path().join("got")).unwrap_or_default();
        let expected: Vec<&str> = cases
            .iter()
            .map(|(_, expected)| expected.as_str())
            .chain(["orders"])
            .collect();
        assert_eq!(got.lines().collect::<Vec<_>>(), expected, "{shown}");
        assert!(!user.has_executed_injection());
    }
}

#[test]
fn each_shell_has_its_own_quotes_and_variables() {
    let variables = [
        ("HOME", "/h"),
        ("B", "b:1"),
        ("TWO", "x y"),
        ("OTTLA_COMPLETE_VARIABLE_LIST", "p q\x1fr"),
    ];
    let variables = variables
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    let read = |line: &str| {
        words_in_each_shell(line, &variables)
            .iter()
            .map(|words| words.join("|"))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        read(r#"$B "${B}x" '$B' $env:B ~/c ${NO:-d} $(a (b)) "#),
        ["b:1|b:1x|$B|b:1|/h/c|d|\0|"; 4]
    );
    assert_eq!(
        read(r#"$TWO "${LIST[@]}""#),
        ["x|y|p q|r", "x y|p q|r", "x y|p q|r", "x y|p q|r"]
    );
    assert_eq!(
        read(r"a\ b 'c\'' d'"),
        [r"a b|c\ d", r"a b|c\ d", "a b|c'|d", r"a\|b|c\' d"]
    );
}

proptest! {
    #[test]
    fn quoted_words_are_read_back(words in prop::collection::vec("[ -~äß]{0,8}", 1..6)) {
        let line = words.iter().map(|word| escape::shell_word(word)).collect::<Vec<_>>().join(" ");
        for read in &words_in_each_shell(&line, &BTreeMap::new())[..3] {
            prop_assert_eq!(read, &words);
        }
    }

    #[test]
    fn every_command_line_splits_into_at_least_one_word(line in r#"[ A$"'`\\(){}<>~:@\[\]&2ä\n-]{0,40}"#) {
        let variables = [("A".to_owned(), line.clone())].into();
        prop_assert!(words_in_each_shell(&line, &variables).iter().all(|words| !words.is_empty()));
    }
}

/// Returns the names that fish gets for the last word of a command line.
pub(super) async fn completed_names(line: &str, cache: &std::path::Path) -> Vec<String> {
    let call = call("ottla complete fish")
        .variable("OTTLA_COMPLETE_LINE", line)
        .variable("XDG_CACHE_HOME", cache.to_str().expect("UTF-8"));

    let answer = super::run_ok(call).await;
    let rows = answer.strip_prefix("names\n").expect("names").lines();
    rows.map(|row| row.split_once('\t').expect("a tab").0.to_owned())
        .collect()
}
