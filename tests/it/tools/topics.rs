//! Tests `kafka-topics` against a broker.

use test_support::broker::Broker;
use test_support::cluster::Cluster;

use super::terminal::on_terminal;
use super::{assert_fails, call_at, produce, run_ok, session};

#[tokio::test]
async fn the_tutorial_works_as_typed() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic=test --partitions=3",
                "kafka-topics --list",
                "kafka-topics --describe --topic=test",
                "kafka-topics --alter --topic test --partitions 4",
                "kafka-topics -describe -topic test --at-min-isr-partitions",
                "kafka-topics --delete --topic test",
                "kafka-topics --list",
            ]
        )
        .await,
        "$ kafka-topics --create --topic=test --partitions=3\n\
         Created topic test.\n\
         $ kafka-topics --list\n\
         test\n\
         $ kafka-topics --describe --topic=test\n\
         Topic: test\tTopicId: ID\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: \
         min.insync.replicas=1\n\
         \tTopic: test\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
         \tTopic: test\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
         \tTopic: test\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
         $ kafka-topics --alter --topic test --partitions 4\n\
         $ kafka-topics -describe -topic test --at-min-isr-partitions\n\
         \tTopic: test\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
         \tTopic: test\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
         \tTopic: test\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
         \tTopic: test\tPartition: 3\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
         $ kafka-topics --delete --topic test\n\
         $ kafka-topics --list\n\
         \n"
    );
}

#[tokio::test]
async fn partial_failures_are_reported_and_the_rest_succeeds() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic orders --topic a/b --config retention.ms=1000",
                "kafka-topics --create --topic orders",
                "kafka-topics --create --topic orders --if-not-exists",
                "kafka-topics --create --topic x --config retention.ms=soon",
                "kafka-topics --create --topic x --replica-assignment 7",
                "kafka-topics --alter --topic orders --partitions 1",
                "kafka-topics --describe --topic oders",
                "kafka-topics --describe --topic oders --if-exists",
                "kafka-topics --describe --topic orders,nothing.* --topic none --output table",
                "kafka-topics --list --topic [a",
            ]
        )
        .await,
        "$ kafka-topics --create --topic orders --topic a/b --config retention.ms=1000\n\
         Created topic orders.\n\
         ! kafka-topics: a/b: Topic name is invalid: 'a/b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'\n\
         exit code 1\n\
         $ kafka-topics --create --topic orders\n\
         ! kafka-topics: Topic 'orders' already exists.\n\
         exit code 1\n\
         $ kafka-topics --create --topic orders --if-not-exists\n\
         $ kafka-topics --create --topic x --config retention.ms=soon\n\
         ! kafka-topics: Invalid value soon for configuration retention.ms: Not a number of type LONG; expected a whole number\n\
         exit code 1\n\
         $ kafka-topics --create --topic x --replica-assignment 7\n\
         ! kafka-topics: The manual partition assignment includes broker 7, but no such broker is registered.\n\
         exit code 1\n\
         $ kafka-topics --alter --topic orders --partitions 1\n\
         ! kafka-topics: Topic already has 1 partition(s).\n\
         exit code 1\n\
         $ kafka-topics --describe --topic oders\n\
         ! kafka-topics: topic 'oders' does not exist; did you mean 'orders'?\n\
         exit code 1\n\
         $ kafka-topics --describe --topic oders --if-exists\n\
         $ kafka-topics --describe --topic orders,nothing.* --topic none --output table\n\
         orders: 1 partition, replication factor 1, id ID\n\
         \x20 min.insync.replicas=1\n\
         \x20 retention.ms=1000 (1s)\n\
         PARTITION  LEADER  REPLICAS  ISR  FIRST  END  SIZE  LAST-WRITE  STATE\n\
         \x20       0       1  1         1        0    0   0 B           -  ok\n\
         Total: no records, 0 B\n\
         Consumer groups: none found\n\
         ! kafka-topics: topic 'none' does not exist\n\
         exit code 1\n\
         $ kafka-topics --list --topic [a\n\
         ! kafka-topics: '[a' is not a valid regular expression; unclosed character class\n\
         exit code 1\n"
    );
}

#[tokio::test]
async fn json_is_one_document() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic t --config cleanup.policy=compact",
                "kafka-topics --list --output json",
                "kafka-topics --describe --output json",
            ]
        )
        .await,
        "$ kafka-topics --create --topic t --config cleanup.policy=compact\n\
         Created topic t.\n\
         $ kafka-topics --list --output json\n\
         [{\"topic\":\"t\",\"topicId\":\"ID\",\"partitionCount\":1,\"replicationFactor\":1,\"internal\":false,\"records\":0,\"sizeBytes\":0}]\n\
         $ kafka-topics --describe --output json\n\
         [{\"topic\":\"t\",\"topicId\":\"ID\",\"partitionCount\":1,\"replicationFactor\":1,\
         \"configs\":{\"cleanup.policy\":\"compact\",\"min.insync.replicas\":\"1\"},\
         \"records\":0,\"sizeBytes\":0,\"groups\":[],\
         \"partitions\":[{\"partition\":0,\"leader\":1,\"replicas\":[1],\"isr\":[1],\"elr\":[],\"lastKnownElr\":[],\
         \"firstOffset\":0,\"endOffset\":0,\"sizeBytes\":0,\"lastWriteAgeMs\":null}]}]\n"
    );
}

#[tokio::test]
async fn shell_completion_fetches_and_caches_topic_names() {
    let broker = Broker::start();
    let cache = tempfile::tempdir().expect("a directory");
    session(&broker, &["kafka-topics --create --topic one --topic two"]).await;
    let names = async |line: &str| super::completion::completed_names(line, cache.path()).await;

    let line = format!(
        "kafka-topics --bootstrap-server={} --describe --topic ",
        broker.address
    );
    assert_eq!(names(&line).await, ["one", "two"]);

    drop(broker);

    // The cluster is down now, so the names come from the cache.
    assert_eq!(names(&line).await, ["one", "two"]);
    let elsewhere = "kafka-topics --bootstrap-server 127.0.0.1:1 --topic ";
    assert!(names(elsewhere).await.is_empty());
    assert!(names("kafka-topics --topic ").await.is_empty());
}

#[tokio::test]
async fn configs_are_altered_and_taken_back() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic t --config retention.ms=1000",
                "kafka-topics --alter --topic t --config retention.ms=2000 --config \
                 segment.ms=3000 --dry-run",
                "kafka-topics --alter --topic t --config retention.ms=2000 --config \
                 segment.ms=3000",
                "kafka-topics --alter --topic t --delete-config retention.ms --partitions 2 \
                 --output json",
                "kafka-topics --list --topic (?!__).*",
                "kafka-topics --describe --topic t --topics-with-overrides",
                "kafka-topics --alter --topic t --delete-config retention.ms",
                "kafka-topics --alter --topic t --config retention.sm=1",
                "kafka-topics --create --topic u --config retention.sm=1",
                "kafka-topics --alter --topic t --config retention.ms=7d",
                "kafka-topics --create --topic u --replication-factor 3",
                "kafka-topics --alter --topic t",
            ]
        )
        .await,
        "$ kafka-topics --create --topic t --config retention.ms=1000\n\
         Created topic t.\n\
         $ kafka-topics --alter --topic t --config retention.ms=2000 --config segment.ms=3000 \
         --dry-run\n\
         Topic t: retention.ms can be 2000, segment.ms can be 3000.\n\
         $ kafka-topics --alter --topic t --config retention.ms=2000 --config segment.ms=3000\n\
         Topic t: retention.ms is now 2000, segment.ms is now 3000.\n\
         $ kafka-topics --alter --topic t --delete-config retention.ms --partitions 2 --output \
         json\n\
         [{\"topic\":\"t\",\"change\":\"altered\",\"dryRun\":false,\"configs\":{\"retention.ms\":null}},\
         {\"topic\":\"t\",\"change\":\"altered\",\"dryRun\":false,\"partitions\":2}]\n\
         $ kafka-topics --list --topic (?!__).*\n\
         t\n\
         $ kafka-topics --describe --topic t --topics-with-overrides\n\
         Topic: t\tTopicId: ID\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: \
         min.insync.replicas=1,segment.ms=3000\n\
         $ kafka-topics --alter --topic t --delete-config retention.ms\n\
         ! kafka-topics: topic 't' does not override retention.ms; describe the topic to see its \
         overrides\n\
         exit code 1\n\
         $ kafka-topics --alter --topic t --config retention.sm=1\n\
         ! kafka-topics: Unknown topic config name: retention.sm; did you mean 'retention.ms'?\n\
         exit code 1\n\
         $ kafka-topics --create --topic u --config retention.sm=1\n\
         ! kafka-topics: Unknown topic config name: retention.sm; did you mean 'retention.ms'?\n\
         exit code 1\n\
         $ kafka-topics --alter --topic t --config retention.ms=7d\n\
         Topic t: retention.ms is now 604800000.\n\
         $ kafka-topics --create --topic u --replication-factor 3\n\
         ! kafka-topics: Unable to replicate the partition 3 time(s): The target replication \
         factor of 3 cannot be reached because only 1 broker(s) are registered or some brokers \
         have all their log directories cordoned; there is 1 broker: use --replication-factor 1\n\
         exit code 1\n\
         $ kafka-topics --alter --topic t\n\
         ! kafka-topics: --alter needs something to change: --partitions N, --config NAME=VALUE or \
         --delete-config NAME\n\
         ! Try 'kafka-topics --help' for the options.\n\
         exit code 1\n"
    );
}

#[tokio::test]
async fn describe_adds_statistics_on_a_terminal_as_far_as_acls_allow() {
    let broker = Broker::with_properties(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    run_ok(call_at(
        &broker,
        "ottla topics create t -c retention.ms=36h -c segment.bytes=64m",
    ))
    .await;
    produce(&broker, "t", "1\n2\n3\n").await;
    run_ok(call_at(&broker, "ottla consume t -g billing -n 1")).await;

    let shows = async |patterns: &[&str]| {
        let shown = on_terminal(
            call_at(&broker, "ottla topics describe --color never").command,
            80,
            "",
        )
        .await;

        for pattern in patterns {
            assert!(
                regex::Regex::new(pattern)
                    .expect("a pattern")
                    .is_match(&shown),
                "{pattern}: {shown}"
            );
        }
    };

    shows(&[
        r"=129600000 \(1d 12h\)",
        r"\(64 MiB\)",
        r" 0 +3 +\d+ B +\w+ ago +ok",
        r"up to 3 records, \d+ B, last write",
    ])
    .await;

    shows(&[r"Consumer groups:\n  billing: .*lag 2"]).await;

    // Once the cluster has an ACL, all other users are denied DescribeLogDirs.
    run_ok(call_at(&broker, "ottla acls allow admin all cluster")).await;
    shows(&[r" 0 +3 +- +\w+ ago +ok", "up to 3 records, last write"]).await;
    (0..50).for_each(|index| broker.connect().create_topic(&format!("t{index}"), 1));
    shows(&["ISR  STATE", "describe at most 50 topics"]).await;
}

#[tokio::test]
async fn describe_shows_no_total_while_a_partition_is_offline() {
    let mut cluster = Cluster::start();
    let broker = cluster.take(1);
    run_ok(call_at(
        &broker,
        "ottla topics create t --replica-assignment 1,3",
    ))
    .await;
    cluster.take(3).terminate();

    let shown = on_terminal(
        call_at(&broker, "ottla topics describe t --color never").command,
        200,
        "",
    )
    .await;
    assert!(
        regex::Regex::new(r" 0 +0 +0 B .*\n.* - +- +- +- .*\nTotal: unknown\n")
            .expect("a pattern")
            .is_match(&shown),
        "{shown}"
    );
}

#[tokio::test]
async fn purge_deletes_records_only_after_a_confirmation() {
    let broker = Broker::start();
    let home = tempfile::tempdir().expect("a directory");
    let ottla = |words: &str| {
        call_at(&broker, &format!("ottla {words}"))
            .variable("XDG_CONFIG_HOME", &home.path().to_string_lossy())
    };
    run_ok(ottla("topics create t")).await;
    run_ok(ottla("topics create table -c cleanup.policy=compact")).await;
    produce(&broker, "t", "1\n2\n").await;
    assert_fails(ottla("topics purge t"), "--yes").await;
    assert_fails(ottla("topics purge t table --yes"), "'table' is compacted").await;

    run_ok(ottla("topics purge t --dry-run --yes")).await;
    for (answer, left) in [("n\n", "1\n2\n"), ("y\n", "")] {
        assert!(
            on_terminal(ottla("topics purge t").command, 80, answer)
                .await
                .contains("Delete 2 records at")
        );
        assert_eq!(run_ok(ottla("consume t")).await, left);
    }

    run_ok(ottla("profile create prod --read-only")).await;
    assert_fails(ottla("topics purge t --yes --profile prod"), "is read-only").await;
    assert_fails(
        ottla("topics apply - --execute --profile prod").input(b"topics: [{name: new}]"),
        "is read-only",
    )
    .await;
}
