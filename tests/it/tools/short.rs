//! Tests the short commands: each verb, its usage errors, and equivalence to Kafka's form.
//!
//! Every command gets an explicit broker address, so tests never use the default port.

use std::process::Stdio;

use test_support::broker::Broker;
use test_support::call::{Call, call};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::run_ok;
use super::terminal::on_terminal;

const AUTHORIZER: [&str; 5] = [
    "--ephemeral",
    "--override",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "--override",
    "super.users=User:ANONYMOUS",
];

fn ottla(broker: &Broker, words: &str) -> Call {
    call(&format!("ottla {words}")).variable("KAFKA_BOOTSTRAP_SERVERS", &broker.address.to_string())
}

async fn run_stdout(broker: &Broker, words: &str) -> String {
    run_ok(ottla(broker, words)).await
}

async fn fails(mut call: Call, words: &str) {
    let output = call.output().await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.lines().next().is_some_and(|line| line.contains(words)),
        "{}: {said}",
        call.line
    );
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

fn commands_after(help: &str, heading: &str) -> Vec<String> {
    let part = help
        .split_once(heading)
        .expect(heading)
        .1
        .replace("\\\n", "");
    part.lines()
        .filter(|line| line.starts_with("  "))
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn every_example_does_the_same_in_both_forms() {
    let brokers = [
        Broker::start_with(&AUTHORIZER),
        Broker::start_with(&AUTHORIZER),
    ];
    let ids =
        regex::Regex::new(r"TopicId: \S+|localhost:\d+ *|127\.0\.0\.1:\d+ *").expect("a pattern");

    let on_both = async |lines: [&str; 2]| {
        let run = async |at: usize| {
            let line = lines[at]
                .replace(" --bootstrap-server localhost:9092", "")
                .replace('\'', "");
            let call =
                call(&line).variable("KAFKA_BOOTSTRAP_SERVERS", &brokers[at].address.to_string());
            ids.replace_all(&run_ok(call.input(b"k:a\nk:b\n")).await, "")
                .into_owned()
        };
        let (short, long) = tokio::join!(run(0), run(1));
        assert_eq!(sorted(&short), sorted(&long), "{}", lines[0]);
    };

    let mut names = Vec::new();
    for tool in [
        "topics",
        "console-producer",
        "console-consumer",
        "consumer-groups",
        "groups",
        "configs",
        "acls",
    ] {
        for usage in commands_after(
            &run_ok(call(&format!("ottla {tool} --help"))).await,
            "\nShort forms",
        ) {
            let name = usage
                .split(|letter: char| letter.is_uppercase() || letter == '[')
                .next()
                .expect("a name")
                .trim()
                .to_owned();
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }

    assert_eq!(names.len(), 23, "{names:?}");

    // Kafka's tools have no equivalent of these.
    names.retain(|name| !["ottla topics export", "ottla topics apply"].contains(&name.as_str()));

    for name in names {
        let help = run_ok(call(&name.replace("ottla", "ottla help"))).await;
        assert!(
            help.split_once("\nExamples")
                .expect("examples")
                .1
                .lines()
                .all(|line| line.len() <= 80),
            "{help}"
        );

        let examples = commands_after(&help, "\nExamples");
        assert!(
            examples.len() >= 2 && examples[0].starts_with(&name),
            "{help}"
        );

        // Skip the follow and watch examples, which never exit, and those without an equivalent.
        for pair in examples
            .windows(2)
            .filter(|pair| pair[1].starts_with("kafka-"))
            .filter(|pair| !pair[0].ends_with(" -f") && !pair[0].ends_with(" --watch"))
        {
            on_both([&pair[0], &pair[1]]).await;
        }

        if name == "ottla produce" {
            on_both(["kafka-console-producer --topic orders --partition 0"; 2]).await;
        }
    }

    for state in [
        "kafka-topics --describe --topic orders",
        "kafka-console-consumer --topic orders --from-beginning --exit-at-end --format \
         %p,%k,%s,%h\\n",
        "kafka-consumer-groups --describe --all-groups",
        "kafka-configs --describe --client-defaults",
        "kafka-acls --list",
    ] {
        on_both([state; 2]).await;
    }
}

#[tokio::test]
async fn topic_arguments_are_literal_names_and_not_patterns() {
    let broker = Broker::start();
    assert_eq!(
        run_stdout(&broker, "topics create a-b list -p 2 -- -x").await,
        "Created topic a-b.\nCreated topic list.\nCreated topic -x.\n"
    );

    for verb in ["delete", "describe", "alter -p 3"] {
        fails(
            ottla(&broker, &format!("topics {verb} a.b")),
            "topic 'a.b' does not exist",
        )
        .await;
        fails(
            ottla(&broker, &format!("topics {verb} a.*")),
            "is not a valid topic name; for a pattern use '--include REGEX'",
        )
        .await;
    }

    fails(
        ottla(&broker, "topics delete a.b").variable("KAFKA_CLI_COMPAT", "4.3"),
        "topic 'a.b' does not exist",
    )
    .await;
    fails(
        ottla(&broker, "topics delete a-b gone"),
        "topic 'gone' does not exist",
    )
    .await;
    run_stdout(&broker, "topics delete a-b --dry-run").await;
    run_stdout(&broker, "topics alter a-b -p 3 -c retention.ms=1h").await;

    let described = run_stdout(&broker, "topic describe a-b --output json").await;
    assert!(
        described.contains("\"partitionCount\":3")
            && described.contains("\"retention.ms\":\"3600000\""),
        "{described}"
    );
    assert_eq!(run_stdout(&broker, "topics").await, "-x\na-b\nlist\n");

    run_stdout(&broker, "topic rm list -- -x").await;
    assert_eq!(run_stdout(&broker, "topics ls").await, "a-b\n");
}

#[tokio::test]
async fn errors_use_the_command_syntax_that_was_typed() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (line, words) in [
        (
            "topics craete u -p 3",
            "ottla topics: unknown command 'craete'; did you mean 'create'?",
        ),
        (
            "topics orders",
            "unknown command 'orders'; choose list, create, describe, alter, delete, purge, export \
             or apply",
        ),
        ("topics create", "ottla topics create: TOPIC is missing"),
        ("topics delete ", "TOPIC is empty; is a variable unset?"),
        (
            "topics create -xy",
            "unknown option -x; put '--' before a name that starts with '-'",
        ),
        (
            "topics -q create u -p 3 --frobnicate",
            "ottla topics create: unknown option --frobnicate",
        ),
        (
            "topics create t --delete",
            "--delete cannot be used with 'create'",
        ),
        (
            "topics delete t --partitions 2",
            "--partitions cannot be used with 'delete'; it is an option of 'ottla topics create'",
        ),
        (
            "topics alter t",
            "ottla topics alter: name something to change",
        ),
        (
            "produce t hello",
            "expected one topic; send a file with --file",
        ),
        (
            "produce t -p 4",
            "add partitions with 'ottla topics alter t --partitions 5 --bootstrap-server ",
        ),
        (
            "consume t -f --exit-at-end",
            "--follow and --exit-at-end cannot be used together",
        ),
        (
            "consume t -o 1 --tail 1",
            "--offset and --tail cannot be used together",
        ),
        ("groups reset g", "a reset needs one of --to-offset"),
        (
            "groups reset g --to-datetime -1d 12h --execute",
            "unexpected argument '12h'",
        ),
        ("groups delete", "GROUP is missing"),
        (
            "configs get topik t",
            "unknown type 'topik'; did you mean 'topic'?",
        ),
        (
            "configs set user producer_byte_rate=1 consumer_byte_rate=1",
            "the name of the user is missing before producer_byte_rate",
        ),
        ("configs set topic t", "CONFIG=VALUE is missing"),
        (
            "configs set user u SCRAM-SHA-256=password=two words",
            "expected CONFIG=VALUE",
        ),
        (
            "topics describe --topic-id x",
            "is not a topic id; 'ottla topics describe TOPIC",
        ),
        (
            "configs unset user u producer_byte_rate",
            "only what 'ottla configs get",
        ),
        (
            "configs set user u SCRAM-SHA-256=password=p --password-file f --quiet",
            "given twice: after the mechanism and in --password-file",
        ),
        (
            "acls allow alice produce transactional-id x",
            "'produce' needs a topic, as in 'topic orders'",
        ),
        (
            "acls allow alice produce,read topic t",
            "'produce' and single operations cannot be used together",
        ),
        ("acls allow alice topic t", "OPERATIONS is missing"),
        (
            "acls allow alice read",
            "RESOURCE, such as 'topic orders', is missing",
        ),
        (
            "acls allow alice consume topic t",
            "'consume' needs a topic and a group",
        ),
        (
            "acls deny alice read topic shop-*",
            "use 'shop-' with --prefixed",
        ),
    ] {
        fails(ottla(&broker, line).input(b"a\n"), words).await;
    }

    assert_eq!(run_stdout(&broker, "topics").await, "t\n");
    assert_eq!(run_stdout(&broker, "consume t").await, "");
}

#[tokio::test]
async fn a_verb_beside_kafkas_action_is_ignored_only_like_kafka() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for compat in ["", "4.3"] {
        for line in [
            "topics delete t --list",
            "topics create u --describe",
            "groups delete g --list",
            "configs set --describe --topic t",
        ] {
            let output = async |program: &str| {
                let mut call = call(&format!(
                    "{program}{line} --bootstrap-server {}",
                    broker.address
                ))
                .variable("KAFKA_CLI_COMPAT", compat);
                let output = call.output().await;
                (output.status.success(), output.stdout)
            };
            let (ours, kafkas) = tokio::join!(output("ottla "), output("kafka-"));
            let expected = match compat {
                "" => (false, Vec::new()),
                _ => kafkas.clone(),
            };
            assert!(kafkas.0 && ours == expected, "{line}");
        }
    }

    fails(
        call("kafka-topics --list"),
        "--bootstrap-server must be specified",
    )
    .await;
    assert!(
        !call(&format!(
            "kafka-topics delete t --bootstrap-server {}",
            broker.address
        ))
        .output()
        .await
        .status
        .success()
    );
    assert_eq!(run_stdout(&broker, "topics").await, "t\n");
}

#[tokio::test]
async fn records_go_only_to_topics_that_exist() {
    let broker = Broker::start();
    broker.connect().create_topic("orders", 1);

    for compat in ["", "4.3"] {
        for line in [
            "produce oders",
            "consume oders",
            "consume oders -g g",
            "consume orders oders",
        ] {
            let call = ottla(&broker, line).variable("KAFKA_CLI_COMPAT", compat);
            fails(
                call.input(b"a\n"),
                "topic 'oders' does not exist; did you mean 'orders'?",
            )
            .await;
        }
    }

    fails(
        ottla(&broker, "produce --input json").input(br#"{"topic":"oders","value":"a"}"#),
        "topic 'oders' does not exist",
    )
    .await;
    assert_eq!(run_stdout(&broker, "topics").await, "orders\n");

    run_ok(ottla(&broker, "produce new --create -k 17 -H a=b -H c:d").input(b"v\n")).await;
    run_ok(ottla(&broker, "produce new -k 18").input(b"w\n")).await;
    assert_eq!(
        run_stdout(&broker, "consume new -k 17 --format %k,%s,%h").await,
        "17,v,a=b,c=d"
    );
}

#[tokio::test]
async fn consume_reads_as_cat_does() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    for (topic, lines) in [("a.b", "1\n2\n3\n"), ("a-b", "other\n"), ("c", "4\n")] {
        run_ok(ottla(&broker, &format!("produce {topic} --create")).input(lines.as_bytes())).await;
    }
    for (flags, expected) in [
        ("-q", "1\n2\n3\n"),
        ("-n 2", "1\n2\n"),
        ("-p 0 -o 1", "2\n3\n"),
        ("-o -1", "3\n"),
        ("-o end", ""),
        ("-o 2", "3\n"),
        ("-o ..2", "1\n2\n"),
        ("-o 1..2", "2\n"),
        ("--where .>2", "3\n"),
        ("--tail 2", "2\n3\n"),
    ] {
        assert_eq!(
            run_stdout(&broker, &format!("consume a.b {flags}")).await,
            expected,
            "{flags}"
        );
    }
    assert_eq!(
        sorted(&run_stdout(&broker, "consume a.b c").await),
        ["1", "2", "3", "4"]
    );

    let file = dir.path().join("application.properties");
    std::fs::write(&file, "group.id=application\nauto.offset.reset=latest\n").expect("room");
    assert_eq!(
        run_stdout(
            &broker,
            &format!("consume c --command-config {}", file.display())
        )
        .await,
        "4\n"
    );
    assert_eq!(run_stdout(&broker, "groups --output json").await, "[]\n");

    let mut following = ottla(&broker, "consume c -f")
        .command
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let mut lines = BufReader::new(following.stdout.take().expect("a pipe")).lines();
    assert_eq!(
        lines.next_line().await.expect("a line").as_deref(),
        Some("4")
    );
    run_ok(ottla(&broker, "produce c").input(b"5\n")).await;
    assert_eq!(
        lines.next_line().await.expect("a line").as_deref(),
        Some("5")
    );
}

#[tokio::test]
async fn groups_are_shown_reset_and_deleted() {
    let broker = Broker::start();
    run_ok(ottla(&broker, "produce t --create").input(b"a\nb\nc\n")).await;
    assert_eq!(run_stdout(&broker, "consume t -g one -n 1").await, "a\n");
    run_stdout(&broker, "groups reset two -t t --to-latest --execute").await;

    let lags = async |words: &str| {
        let shown = run_stdout(&broker, words).await;
        let rows = shown
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>())
            .filter(|row| row.get(1) == Some(&"t"));
        rows.map(|row| format!("{}={}", row[0], row[5]))
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(lags("lag").await, "one=2 two=0");

    run_stdout(&broker, "groups reset two --to-earliest").await;
    assert_eq!(lags("lag two").await, "two=0");
    run_stdout(&broker, "groups reset two --to-earliest --execute").await;
    assert_eq!(lags("group describe two").await, "two=3");

    run_stdout(&broker, "groups delete-offsets two -t t").await;
    assert_eq!(lags("lag").await, "one=2");
    fails(
        ottla(&broker, "groups delete o.e"),
        "group 'o.e' does not exist",
    )
    .await;
    fails(
        ottla(&broker, "groups delete one t"),
        "group 't' does not exist",
    )
    .await;
    fails(
        ottla(&broker, "groups reset o.e --to-earliest --execute"),
        "group 'o.e' does not exist",
    )
    .await;
    assert!(run_stdout(&broker, "groups").await.contains("one"));

    run_stdout(&broker, "groups rm one").await;
    assert!(!run_stdout(&broker, "groups list").await.contains("one"));
}

#[tokio::test]
async fn configs_are_set_shown_and_unset() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (entity, pair) in [
        ("topic t", "cleanup.policy=compact,delete"),
        ("broker 1", "log.cleaner.backoff.ms=1000"),
        ("broker-defaults", "log.retention.ms=1000000"),
        ("group g", "share.auto.offset.reset=earliest"),
        ("user alice", "producer_byte_rate=1000"),
        ("client app", "consumer_byte_rate=1000"),
    ] {
        run_stdout(&broker, &format!("configs set {entity} {pair}")).await;
        assert!(
            run_stdout(&broker, &format!("configs get {entity}"))
                .await
                .contains(pair),
            "{entity}"
        );

        run_stdout(
            &broker,
            &format!(
                "configs unset {entity} {}",
                pair.split('=').next().expect("a name")
            ),
        )
        .await;

        let left = ottla(&broker, &format!("configs get {entity}"))
            .output()
            .await
            .stdout;
        assert!(!String::from_utf8_lossy(&left).contains(pair), "{entity}");
    }
}

#[tokio::test]
async fn removing_an_allow_acl_keeps_a_deny_acl() {
    let broker = Broker::start_with(&AUTHORIZER);
    run_stdout(&broker, "acls allow alice read topic t").await;
    run_stdout(&broker, "acls deny alice read topic t").await;
    run_stdout(&broker, "acls allow bob write topic t --host 127.0.0.1").await;
    run_stdout(&broker, "acls remove alice read topic t --yes").await;
    let left = run_stdout(&broker, "acls list alice").await;
    assert!(
        left.contains("(principal=User:alice, host=*, operation=READ, permissionType=DENY)")
            && !left.contains("ALLOW"),
        "{left}"
    );
    run_stdout(&broker, "acls remove alice read topic t --deny --yes").await;
    let left = run_stdout(&broker, "acls").await;
    assert!(
        left.contains(
            "(principal=User:bob, host=127.0.0.1, operation=WRITE, permissionType=ALLOW)"
        ) && !left.contains("alice"),
        "{left}"
    );
}

#[tokio::test]
async fn profile_restrictions_apply_to_every_mutating_command() {
    let broker = Broker::start_with(&AUTHORIZER);
    let home = tempfile::tempdir().expect("a directory");
    broker.connect().create_topic("t", 1);
    run_stdout(&broker, "groups reset g -t t --to-latest --execute").await;
    let at_home = |line: &str| {
        ottla(&broker, line).variable("XDG_CONFIG_HOME", &home.path().to_string_lossy())
    };
    run_ok(at_home(&format!(
        "profile create prod --bootstrap-server {} --read-only",
        broker.address
    )))
    .await;

    for line in [
        "topics create u",
        "topics alter t -p 2",
        "topics delete t",
        "produce t",
        "consume t -g g",
        "groups reset g --to-earliest --execute",
        "groups delete g",
        "configs set topic t retention.ms=1d",
        "acls allow alice read topic t",
    ] {
        fails(at_home(line).input(b"a\n"), "profile 'prod' is read-only").await;
    }
    assert_eq!(run_ok(at_home("topics --exclude-internal")).await, "t\n");
}

#[tokio::test]
async fn a_key_may_have_the_name_of_a_deserializer() {
    let broker = Broker::start();
    run_stdout(&broker, "topics create t").await;
    for key in ["long", "short"] {
        run_ok(
            ottla(&broker, &format!("produce t -k {key}")).input(format!("{key} one\n").as_bytes()),
        )
        .await;
    }
    assert_eq!(run_stdout(&broker, "consume t -k long").await, "long one\n");
}

#[tokio::test]
async fn destructive_commands_prompt_on_a_terminal() {
    let broker = Broker::start_with(&["--ephemeral"]);
    let typed =
        async |words: &str, keys: &str| on_terminal(ottla(&broker, words).command, 200, keys).await;
    run_stdout(&broker, "topics create orders _schemas connect-configs").await;
    run_stdout(
        &broker,
        "topics create users -c cleanup.policy=compact -c retention.ms=-1",
    )
    .await;
    for topic in ["orders", "users"] {
        run_ok(ottla(&broker, &format!("produce {topic} -k key")).input(b"x\n")).await;
    }

    let state = async || {
        [
            run_stdout(&broker, "topics describe").await,
            run_stdout(&broker, "configs get broker").await,
        ]
    };
    let before = state().await;

    for (words, warning) in [
        (
            "configs set topic orders retention.ms=7",
            "7 is in milliseconds, and 7d would be in days",
        ),
        (
            "configs set topic orders retention.bytes=1m",
            "retention.bytes the brokers may delete",
        ),
        (
            "configs set topic users cleanup.policy=delete retention.ms=1d",
            "has cleanup.policy=compact",
        ),
        (
            "configs set topic orders --append-config cleanup.policy=compact",
            "may delete",
        ),
        (
            "configs --alter --topic orders --add-config retention.ms=3d",
            "and up to 1 record",
        ),
        (
            "configs set broker 1 log.retention.ms=1h",
            "Change broker 1?",
        ),
        (
            "configs set broker-defaults log.cleanup.policy=compact",
            "Change all brokers?",
        ),
        (
            "configs set topic _schemas segment.ms=1d",
            "schema registry keeps",
        ),
        (
            "topics alter orders users -c retention.ms=1h",
            "Change topic 'orders' and topic 'users'?",
        ),
        (
            "topics alter users --delete-config cleanup.policy --delete-config retention.ms",
            "may delete",
        ),
        ("topics alter connect-configs -p 2", "Kafka Connect keeps"),
        ("topics delete _schemas", "can no longer be decoded"),
        ("topics delete connect-configs", "connectors vanish"),
    ] {
        let shown = typed(words, "n\n").await;
        assert!(
            shown.contains(warning)
                && shown.contains("[y/N]")
                && shown.contains("Nothing was changed"),
            "{words}: {shown}"
        );
    }

    assert_eq!(state().await, before);
    for words in [
        "configs set topic orders retention.ms=30d",
        "configs set topic orders retention.ms=4d --yes",
    ] {
        let shown = typed(words, "").await;
        assert!(
            !shown.contains("[y/N]") && !shown.contains("may delete") && shown.contains("orders"),
            "{words}: {shown}"
        );
    }

    assert!(
        typed("configs set topic orders retention.ms=1d", "y\n")
            .await
            .contains("Completed updating")
    );
}
