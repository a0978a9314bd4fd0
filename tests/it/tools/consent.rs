//! Tests which changes need `--yes` without a terminal, and that access ends when it is removed.

use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::{assert_fails, produce, run_ok};

const REFUSAL: &str = "confirmation required; add --yes";

/// Returns a call. The text after ` < ` is its input.
fn at(broker: &Broker, line: &str) -> Call {
    let (line, input) = line.split_once(" < ").unwrap_or((line, ""));
    call(line)
        .variable("KAFKA_BOOTSTRAP_SERVERS", &broker.address.to_string())
        .input(input.as_bytes())
}

/// Returns the line with a flag before its input.
fn with(line: &str, flag: &str) -> String {
    match line.split_once(" < ") {
        Some((command, input)) => format!("{command} {flag} < {input}"),
        None => format!("{line} {flag}"),
    }
}

/// Returns all that the changes of this file can alter.
async fn state(broker: &Broker) -> [String; 3] {
    let (topics, brokers, offsets) = tokio::join!(
        run_ok(at(broker, "kafka-topics --describe")),
        run_ok(at(broker, "ottla configs get broker")),
        run_ok(at(broker, "kafka-get-offsets --time earliest")),
    );
    [topics, brokers, offsets]
}

/// Checks that a change is announced and refused without `--yes`, and is made with it.
async fn assert_needs_consent(broker: &Broker, line: &str) {
    let before = state(broker).await;

    let preview = with(&line.replace(" --execute", ""), "--dry-run");
    let said = at(broker, &preview).transcript().await;
    assert!(
        said.contains("--yes") && !said.contains("exit code"),
        "{said}"
    );

    assert_fails(at(broker, line), REFUSAL).await;
    assert_eq!(state(broker).await, before, "{line}");

    run_ok(at(broker, &with(line, "--yes"))).await;
    assert_ne!(state(broker).await, before, "{line}");
}

async fn assert_runs_silently(broker: &Broker, line: &str) {
    let output = at(broker, line).output().await;
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{line}: {output:?}"
    );
}

/// Creates a topic with these flags, and produces one record with those flags, if any.
async fn create(broker: &Broker, topic: &str, (configs, record): (&str, Option<&str>)) {
    run_ok(at(broker, &format!("ottla topics create {topic}{configs}"))).await;
    if let Some(flags) = record {
        run_ok(at(broker, &format!("ottla produce {topic}{flags} < x\n"))).await;
    }
}

const EMPTY: (&str, Option<&str>) = ("", None);
const KEYLESS: (&str, Option<&str>) = ("", Some(""));
const KEYED: (&str, Option<&str>) = ("", Some(" -k key"));
const TABLE: (&str, Option<&str>) = (" -c cleanup.policy=compact", Some(" -k key"));
const KEPT_LONG: (&str, Option<&str>) = (" -c retention.ms=30d", Some(""));
const KEPT_BRIEFLY: (&str, Option<&str>) = (" -c retention.ms=1d", Some(""));

#[tokio::test]
async fn a_change_that_loses_data_needs_consent_by_every_route() {
    let broker = Broker::start();
    let cases = [
        (KEYLESS, "configs set topic @ retention.ms=1h"),
        (KEYLESS, "configs set topic @ retention.bytes=1g"),
        (KEYED, "configs set topic @ cleanup.policy=compact"),
        (
            TABLE,
            "configs set topic @ --append-config cleanup.policy=delete",
        ),
        (TABLE, "configs unset topic @ cleanup.policy"),
        (KEPT_LONG, "configs unset topic @ retention.ms"),
        (
            KEYLESS,
            "configs --alter --topic @ --add-config retention.ms=1h",
        ),
        (KEYLESS, "topics alter @ -c retention.ms=1h"),
        (KEYED, "topics alter @ -p 2"),
        (TABLE, "topics --alter --topic @ --partitions 2"),
        (
            KEPT_LONG,
            "topics apply - --execute < topics: [{name: @, configs: {}}]",
        ),
        (
            KEYED,
            "topics apply - --execute < topics: [{name: @, partitions: 2}]",
        ),
        (KEYLESS, "topics purge @"),
        (EMPTY, "topics alter --include @ -p 2"),
        (EMPTY, "topics delete --include @"),
        (EMPTY, "topics --delete --topic @.*"),
    ];

    for (letter, (topic, change)) in ('a'..='z').zip(cases) {
        let name = format!("topic-{letter}");
        create(&broker, &name, topic).await;
        assert_needs_consent(&broker, &format!("ottla {}", change.replace('@', &name))).await;
    }
}

#[tokio::test]
async fn a_change_that_loses_nothing_does_not_ask() {
    let broker = Broker::start();
    let cases = [
        (KEYLESS, "ottla configs set topic @ retention.ms=30d"),
        (
            KEYLESS,
            "ottla configs set topic @ retention.ms=7d segment.ms=1h",
        ),
        (KEYLESS, "ottla configs set topic @ delete.retention.ms=1h"),
        (TABLE, "ottla configs set topic @ retention.ms=1h"),
        (KEPT_BRIEFLY, "ottla configs unset topic @ retention.ms"),
        (
            EMPTY,
            "ottla topics alter @ -p 2 -c retention.ms=1h -c cleanup.policy=compact",
        ),
        (KEYLESS, "ottla topics alter @ -p 2"),
        (
            KEYLESS,
            "ottla topics apply - --execute < topics: [{name: @, partitions: 2}]",
        ),
        (KEYED, "ottla topics delete @"),
        (
            KEYED,
            "kafka-configs --alter --topic @ --add-config retention.ms=1h",
        ),
        (KEYED, "kafka-topics --alter --topic @ --partitions 2"),
    ];

    for (letter, (topic, change)) in ('a'..='z').zip(cases) {
        let name = format!("topic-{letter}");
        create(&broker, &name, topic).await;
        assert_runs_silently(&broker, &change.replace('@', &name)).await;
    }
}

#[tokio::test]
async fn a_default_needs_consent_if_a_topic_with_records_inherits_it() {
    let broker = Broker::start();
    create(&broker, "empty", EMPTY).await;
    create(&broker, "table", TABLE).await;
    create(&broker, "own", KEPT_LONG).await;
    let configs = |words: &str| format!("ottla configs {words}");
    assert_runs_silently(&broker, &configs("set broker-defaults log.retention.ms=3d")).await;

    create(&broker, "heir", KEYLESS).await;
    for (words, needs_consent) in [
        ("unset broker-defaults log.retention.ms", false),
        ("set broker-defaults log.retention.ms=14d", false),
        ("unset broker-defaults log.retention.ms", true),
        ("set broker 1 log.retention.ms=2d", true),
        ("set broker-defaults log.retention.ms=1d", false),
        ("unset broker 1 log.retention.ms", true),
        ("set broker-defaults log.cleanup.policy=compact", true),
    ] {
        if needs_consent {
            assert_needs_consent(&broker, &configs(words)).await;
        } else {
            assert_runs_silently(&broker, &configs(words)).await;
        }
    }
}

#[tokio::test]
async fn every_change_to_a_services_topic_needs_consent() {
    let broker = Broker::start();
    run_ok(at(&broker, "ottla topics create _schemas other")).await;
    produce(&broker, "_schemas", "x\n").await;

    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("offsets.json");
    let offsets = r#"{"partitions": [{"topic": "_schemas", "partition": 0, "offset": -1}]}"#;
    std::fs::write(&file, offsets).expect("written");

    let purge = format!("delete-records --offset-json-file {}", file.display());
    for change in [
        purge.as_str(),
        "topics alter _schemas -c cleanup.policy=delete",
        "topics apply - --execute < topics: [{name: _schemas, configs: {segment.ms: 1h}}]",
        "topics delete _schemas",
    ] {
        assert_needs_consent(&broker, &format!("ottla {change}")).await;
    }
}

#[tokio::test]
async fn removed_access_ends_or_the_command_fails() {
    let broker = Broker::with_properties(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ]);
    let acls = |words: &str| at(&broker, &format!("ottla acls {words}"));
    run_ok(acls("allow bob all topic orders")).await;
    run_ok(acls("allow bob produce,consume topic shop group readers")).await;

    let still_allowed = "still allowed by ALLOW User:bob ALL on TOPIC LITERAL orders";
    for flag in ["--dry-run", "--yes"] {
        assert_fails(
            acls(&format!("remove bob read topic orders {flag}")),
            still_allowed,
        )
        .await;
    }
    run_ok(acls("remove bob produce topic shop --yes")).await;

    for words in [
        "deny user:bob read topic orders",
        "remove user:bob all topic orders --yes",
    ] {
        let said = acls(words).transcript().await;
        assert!(
            said.contains("use User:bob") && said.ends_with("exit code 2\n"),
            "{said}"
        );
    }

    run_ok(acls("deny bob read topic salaries")).await;
    run_ok(acls("allow * read topic shop")).await;
    assert_fails(
        acls("remove bob read topic shop --yes"),
        "were removed, but the access is still allowed by ALLOW User:* READ",
    )
    .await;
    let said = at(&broker, "ottla users remove * --yes").transcript().await;
    assert!(said.contains("'*' is not a user"), "{said}");
    run_ok(acls("remove * read topic shop --yes")).await;

    // Bob has no password, so only his ACLs would go.
    let said = at(&broker, "ottla users remove bob").transcript().await;
    assert!(
        said.contains("User:bob ALL on TOPIC LITERAL orders") && said.contains(REFUSAL),
        "{said}"
    );
    run_ok(at(&broker, "ottla users remove bob --yes")).await;
    let left = run_ok(acls("list")).await;
    assert!(left.contains("DENY") && !left.contains("ALLOW"), "{left}");
}
