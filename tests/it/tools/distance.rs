//! The tools with a distant cluster: their results, their round trips, and brokers that lag.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_wire::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_wire::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_wire::protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_wire::protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, JoinGroupRequest, ListOffsetsRequest,
    ListOffsetsResponse, MetadataRequest, MetadataResponse, SyncGroupRequest,
};
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::cluster::Cluster;
use test_support::ports::free_address;
use test_support::process::Process;
use test_support::programs::ottla;
use test_support::proxy::DelayingProxy;
use test_support::wait::{TIMEOUT, eventually, wait_until_async};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::terminal::{on_terminal, pseudo_terminal};
use crate::client::fake_broker::{Action, FakeBrokerBuilder, closed_port, metadata, metadata_for};

const ROUND_TRIP: Duration = Duration::from_millis(200);
const HOST: &str = "127.0.0.1";
/// An empty subscription or assignment of a classic consumer.
const NO_TOPICS: &[u8] = &[0; 10];
const QUICK_GROUPS: &[&str] = &[
    "offsets.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "group.consumer.min.heartbeat.interval.ms=1000",
    "group.consumer.heartbeat.interval.ms=1000",
];

/// Parses `COMMAND [< INPUT]`, as in `tools/distance.txt`.
fn command(server: &str, line: &str) -> Call {
    let (line, input) = line.split_once(" < ").unwrap_or((line, ""));
    let mut call = call(line).input(input.replace(';', "\n").as_bytes());
    call.command
        .env("KAFKA_BOOTSTRAP_SERVERS", server)
        .kill_on_drop(true);
    call
}

/// Runs and checks a line in the format of `tools/distance.txt`, and returns its output.
async fn step(server: &str, line: &str) -> String {
    let (line, expected) = line.split_once(" => ").unwrap_or((line, ""));
    let transcript = command(server, line).transcript().await;
    let (_, output) = transcript.split_once('\n').expect("a command line");
    let is_expected = match expected.strip_prefix("prints") {
        Some(lines) => {
            let printed = output.lines().filter(|line| !line.starts_with("! "));
            Vec::from_iter(printed).join(";") == lines.trim()
        }
        None => output.contains(expected),
    };
    assert!(is_expected, "expected '{expected}': {transcript}");
    assert_eq!(
        output.contains("exit code"),
        expected.ends_with("does not exist"),
        "{transcript}"
    );
    output.to_owned()
}

async fn run_scenarios(round_trip: Duration) -> BTreeSet<String> {
    let (proxy, _broker) = DelayingProxy::with_broker(HOST, round_trip, QUICK_GROUPS);
    let mut scenarios = JoinSet::new();
    for scenario in include_str!("../../interop/tools/distance.txt")
        .split("\n\n# ")
        .skip(1)
    {
        let (name, lines) = scenario.split_once('\n').expect("a heading");
        let server = proxy.address.to_string();
        scenarios.spawn(async move {
            let mut output = String::new();
            for line in lines.replace("NAME", name).lines() {
                // Standard error also has notices about slow steps.
                output.extend(
                    step(&server, line)
                        .await
                        .split_inclusive('\n')
                        .filter(|line| !line.starts_with("! ")),
                );
            }
            output
        });
    }

    let topic_ids = regex::Regex::new(r"TopicId: \S+").expect("a pattern");
    scenarios
        .join_all()
        .await
        .iter()
        .map(|output| topic_ids.replace_all(output, "").into_owned())
        .collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn results_do_not_depend_on_network_latency() {
    let near = run_scenarios(Duration::ZERO).await;
    assert!(!near.is_empty());
    assert_eq!(near, run_scenarios(ROUND_TRIP).await);
}

#[tokio::test]
async fn short_timeouts_allow_for_network_latency() {
    let (proxy, _broker) = DelayingProxy::with_broker(HOST, 2 * ROUND_TRIP, QUICK_GROUPS);
    let server = &proxy.address.to_string();
    step(server, "kafka-console-producer --topic t < a;b").await;
    step(
        server,
        "kafka-console-consumer --topic t --group g --from-beginning --max-messages 1 --timeout-ms \
         3000 => total of 1 ",
    )
    .await;

    let screen = on_terminal(command(server, "ottla topics describe t").command, 120, "").await;
    assert!(
        screen.contains("g: Empty, lag 1") && screen.contains("behind"),
        "{screen}"
    );
}

/// Joins groups in which another member, which commits nothing, has all partitions.
async fn consume_beside_another_member(properties: &'static str) {
    let (proxy, _broker) = DelayingProxy::with_broker(HOST, ROUND_TRIP, QUICK_GROUPS);
    let server = &proxy.address.to_string();
    let join = async |topic: &str, partitions: usize| {
        step(
            server,
            &format!("ottla topics create {topic} -p {partitions}"),
        )
        .await;
        for partition in 0..partitions {
            step(
                server,
                &format!("ottla produce {topic} -p {partition} < record"),
            )
            .await;
        }

        // The range assignor sorts the members by their ids, which start with the client id.
        let line = format!("consume {topic} -g {topic} -b {server} {properties}");
        let other =
            format!("{line} -f --from-beginning -X enable.auto.commit=false -X client.id=a");
        let output = tempfile::NamedTempFile::new().expect("a file");
        let mut other = ottla(&other.split(' ').collect::<Vec<_>>());
        let _other = Process::spawn(
            other
                .stdout(output.reopen().expect("opens"))
                .stderr(Stdio::null()),
        );
        wait_until_async("the other member reads", async || {
            output.as_file().metadata().expect("a file").len() > 0
        })
        .await;
        step(server, &format!("ottla {line} --yes")).await
    };

    let (with_share, without_share) = tokio::join!(join("two", 2), join("one", 1));
    assert!(
        with_share.starts_with("record\n") && !with_share.contains("nothing to read"),
        "{with_share}"
    );
    assert!(
        without_share.contains("has 2 members for 1 partition: nothing to read here"),
        "{without_share}"
    );
}

#[tokio::test]
async fn eager_member_waits_for_its_assignment() {
    consume_beside_another_member("-X heartbeat.interval.ms=1000").await;
}

#[tokio::test]
async fn cooperative_member_waits_for_the_second_rebalance() {
    let properties = "-X partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
    consume_beside_another_member(properties).await;
}

#[tokio::test]
async fn consumer_protocol_member_waits_for_reconciliation() {
    consume_beside_another_member("-X group.protocol=consumer").await;
}

#[test]
#[ignore = "slow"]
fn a_terminal_is_told_of_a_slow_rebalance() {
    let broker = Broker::with_properties(&[
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=120000",
    ]);
    broker.connect().create_topic("t", 1);

    let (terminal, inside) = pseudo_terminal(200, 50);
    let _consumer = Process::spawn(
        ottla(&["consume", "t", "-g", "g", "-b", &broker.address.to_string()])
            .stdout(inside.try_clone().expect("another descriptor"))
            .stderr(inside),
    );

    let mut lines = BufReader::new(terminal).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("waiting for group 'g' to assign partitions")));
}

/// Consumes in a group whose leader assigns nothing to the tool, and `own_assignment` to itself.
async fn consume_with_custom_leader(own_assignment: &'static [u8]) -> String {
    let broker = Broker::with_properties(QUICK_GROUPS);
    let mut leader = broker.connect();
    leader.create_topic("t", 1);
    leader.await_coordinator(0, "g");

    let mut join = JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata: NO_TOPICS.into(),
            ..Default::default()
        }],
        ..Default::default()
    };

    join.member_id = eventually("the coordinator has loaded", || {
        Some(leader.call(&join, 3)).filter(|joined| joined.error_code == 0)
    })
    .member_id;

    let consuming = tokio::spawn(
        command(
            &broker.address.to_string(),
            "ottla consume t -g g --yes -X default.api.timeout.ms=8000",
        )
        .transcript(),
    );

    wait_until_async("the tool joins", async || {
        leader.call(&join, 3).members.len() == 2
    })
    .await;

    let joined = leader.call(&join, 3);
    let assignments = joined.members.into_iter().map(|member| {
        let assignment = if member.member_id == join.member_id {
            own_assignment
        } else {
            NO_TOPICS
        };
        SyncGroupRequestAssignment {
            member_id: member.member_id,
            assignment: assignment.into(),
            ..Default::default()
        }
    });

    let sync = SyncGroupRequest {
        assignments: assignments.collect(),
        group_id: join.group_id,
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        ..Default::default()
    };
    assert_eq!(leader.call(&sync, 2).error_code, 0);

    consuming.await.expect("no panic")
}

#[tokio::test]
async fn member_fails_unless_it_knows_that_others_read_the_rest() {
    let output = consume_with_custom_leader(NO_TOPICS).await;
    assert!(
        output.contains("has assigned t-0 to no member") && output.ends_with("exit code 1\n"),
        "{output}"
    );

    let output = consume_with_custom_leader(b"malformed").await;
    assert!(
        output.contains("cannot check that other members") && output.ends_with("exit code 1\n"),
        "{output}"
    );
}

#[tokio::test]
async fn common_commands_take_only_these_round_trips() {
    use ApiKey::*;

    // The client treats this spelling like the name of any other host, and not as a loopback
    // address.
    let (proxy, _broker) = DelayingProxy::with_broker("LocalHost", Duration::ZERO, QUICK_GROUPS);
    let server = &format!("LocalHost:{}", proxy.address.port());
    // The first producer and the first group of a broker need retries.
    step(server, "kafka-console-producer --topic first < a").await;
    step(
        server,
        "ottla consume first -g first -f --from-beginning -n 1",
    )
    .await;

    let check = async |line: &str, after_bootstrap: &[&[ApiKey]]| {
        let bootstrap: &[&[ApiKey]] = &[&[ApiVersions], &[Metadata]];
        let rounds = proxy.expect_rounds(&[bootstrap, after_bootstrap].concat());
        let output = timeout(TIMEOUT, command(server, line).output()).await;
        rounds.assert_complete(line);
        assert!(
            output.as_ref().is_ok_and(|output| output.status.success()),
            "{line}: {output:?}"
        );
    };
    check(
        "ottla topics create t",
        &[&[CreateTopics], &[DescribeTopicPartitions]],
    )
    .await;
    for line in ["ottla topics", "kafka-topics --list"] {
        check(line, &[&[Metadata]]).await;
    }
    for line in [
        "ottla topics describe t",
        "kafka-topics --describe --topic t",
    ] {
        check(
            line,
            &[
                &[Metadata],
                &[DescribeTopicPartitions, DescribeConfigs],
                &[ListPartitionReassignments],
            ],
        )
        .await;
    }
    for line in [
        "ottla produce t < a",
        "kafka-console-producer --topic t < b",
    ] {
        check(line, &[&[Metadata, InitProducerId], &[Produce]]).await;
    }

    // A further connection sends ApiVersions twice, the second time to check the broker's identity.
    check(
        "ottla consume t",
        &[
            &[Metadata],
            &[ListOffsets, ListOffsets, ListOffsets, ApiVersions],
            &[ApiVersions],
            &[Fetch],
        ],
    )
    .await;
    let connect: &[&[ApiKey]] = &[
        &[Metadata],
        &[ListOffsets, ListOffsets, FindCoordinator, ApiVersions],
        &[ConsumerGroupDescribe, ApiVersions],
        &[DescribeGroups],
        &[Metadata, ApiVersions],
        &[ApiVersions],
    ];
    let join: &[&[ApiKey]] = &[&[JoinGroup], &[JoinGroup], &[Metadata], &[SyncGroup]];
    let read: &[&[ApiKey]] = &[
        &[OffsetFetch],
        &[ListOffsets],
        &[Fetch],
        &[OffsetCommit],
        &[LeaveGroup],
    ];
    check(
        "ottla consume t -g g -X auto.commit.interval.ms=600000",
        &[connect, join, read].concat(),
    )
    .await;

    check("ottla groups", &[&[Metadata], &[ListGroups]]).await;
    let describe: &[&[ApiKey]] = &[
        &[FindCoordinator],
        &[ConsumerGroupDescribe],
        &[DescribeGroups],
        &[OffsetFetch],
        &[DescribeTopicPartitions, Metadata],
    ];
    check(
        "kafka-consumer-groups --describe --group g",
        &[describe, &[&[ListOffsets]]].concat(),
    )
    .await;
    check(
        "ottla lag g",
        &[describe, &[&[ListOffsets, ListOffsets]]].concat(),
    )
    .await;
    check(
        "ottla topics delete t",
        &[&[Metadata], &[DeleteTopics], &[DescribeTopicPartitions]],
    )
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn changes_wait_for_a_broker_whose_metadata_lags() {
    let mut cluster = Cluster::new_unformatted();
    let [first, lagging] = [0, 1].map(|index| format!("{HOST}:{}", cluster.nodes[index].port));
    let controller = free_address();
    let proxy = DelayingProxy::start(controller, 2 * ROUND_TRIP);
    let shared = format!(
        "default.replication.factor=1\nmin.insync.replicas=1\nbroker.session.timeout.ms=600000\nsuper.users=User:ANONYMOUS\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\ncontroller.quorum.voters=1@{}\n",
        proxy.address
    );
    let listeners = format!("listeners=PLAINTEXT://{first},CONTROLLER://");
    cluster.nodes[0].add_properties(&format!(
        "{shared}{listeners}{controller}\nadvertised.{listeners}{}\n",
        proxy.address
    ));
    cluster.nodes[1].add_properties(&format!(
        "{shared}listeners=PLAINTEXT://{lagging}\nprocess.roles=broker\n"
    ));

    (1..=2).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2]);

    let file = "topics: [{name: t, partitions: 3, configs: {retention.ms: 9999999999}}, {name: u}]";
    let describe = "kafka-topics --describe --topic t =>";
    for (change, check) in [
        ("ottla topics create t", "ottla produce t < a"),
        (
            "ottla topics alter t -p 2",
            &format!("{describe} PartitionCount: 2"),
        ),
        (
            "ottla topics alter t -c min.cleanable.dirty.ratio=0.250 -c preallocate=FALSE",
            &format!("{describe} ratio=0.25"),
        ),
        (
            "kafka-configs --alter --topic t --append-config cleanup.policy=compact",
            &format!("{describe} compact"),
        ),
        (
            "kafka-configs --alter --topic t --subtract-config cleanup.policy=delete",
            &format!("{describe} policy=compact"),
        ),
        (
            &format!("ottla topics apply - --execute --yes < {file}"),
            &format!("ottla topics apply - --check < {file}"),
        ),
        (
            "ottla topics delete t",
            &format!("{describe} does not exist"),
        ),
        ("ottla users add alice", "ottla users => alice"),
        (
            "kafka-acls --add --topic u --allow-principal User:alice --producer",
            "kafka-acls --list => alice",
        ),
        (
            "kafka-acls --remove --topic u --force",
            "kafka-acls --list --output json => []",
        ),
    ] {
        let output = step(&first, change).await;
        assert!(!output.contains("not show it yet"), "{change}: {output}");
        step(&lagging, check).await;
    }
}

#[tokio::test]
async fn consumer_waits_for_a_leader_that_is_still_creating_its_logs() {
    let builder = FakeBrokerBuilder::new().await;
    let cluster = metadata(&[(1, builder.port())], &[("t", &[1])], 0);
    let mut errors = std::iter::repeat_n(ErrorCode::NotLeaderOrFollower.code(), 9);
    let broker = builder
        .on(move |request: MetadataRequest, _| metadata_for(&request, cluster.clone()))
        .on(move |_: ListOffsetsRequest, _| {
            let partition = ListOffsetsPartitionResponse {
                error_code: errors.next().unwrap_or(0),
                offset: 0,
                ..Default::default()
            };
            let topic = ListOffsetsTopicResponse {
                name: "t".to_owned(),
                partitions: vec![partition],
                ..Default::default()
            };
            Action::Answer(ListOffsetsResponse {
                topics: vec![topic],
                ..Default::default()
            })
        })
        .start();

    step(
        &broker.servers(),
        "kafka-console-consumer --topic t --tail 1 --exit-at-end => a total of 0 messages",
    )
    .await;
}

/// Creates a topic in a cluster whose second broker listens on `port`, and returns the output.
async fn create_with_second_broker(port: i32) -> String {
    let builder = FakeBrokerBuilder::new().await;
    let cluster = MetadataResponse {
        controller_id: 1,
        ..metadata(&[(1, builder.port()), (2, port)], &[("t", &[1])], 0)
    };
    let created = CreatableTopicResult {
        name: "t".to_owned(),
        ..Default::default()
    };

    let broker = builder
        .on(move |request: MetadataRequest, _| metadata_for(&request, cluster.clone()))
        .on(move |_: CreateTopicsRequest, _| {
            Action::Answer(CreateTopicsResponse {
                topics: vec![created.clone()],
                ..Default::default()
            })
        })
        .start();

    step(
        &broker.servers(),
        "ottla topics create t => Created topic t.",
    )
    .await
}

#[tokio::test]
async fn change_succeeds_although_a_broker_is_down_or_hangs() {
    let output = create_with_second_broker(closed_port().await).await;
    assert!(!output.contains("not show"), "{output}");

    let never_started = FakeBrokerBuilder::new().await;
    let output = create_with_second_broker(never_started.port()).await;
    assert!(output.contains("broker 2 does not show it yet"), "{output}");
}
