//! Tests that dry runs send no mutating requests, and that changes require confirmation.

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_wire::protocol::messages::describe_topic_partitions_response::{
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use ottla_wire::protocol::messages::find_coordinator_response::Coordinator;
use ottla_wire::protocol::messages::list_groups_response::ListedGroup;
use ottla_wire::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_wire::protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use ottla_wire::protocol::messages::registry::MESSAGES;
use ottla_wire::protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, CreateTopicsRequest,
    CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, DescribeClusterRequest,
    DescribeClusterResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, ListGroupsRequest, ListGroupsResponse,
    ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, OffsetFetchRequest,
    OffsetFetchResponse, create_topics_response, delete_topics_response, describe_cluster_response,
};
use test_support::call::call;
use test_support::records::batch;

use crate::broker::transactions::Producer;
use crate::client::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, metadata, metadata_for};
use crate::client::proxy::{Proxy, ProxyMode, RecordedRequest};
use crate::client::share_consumer::set_reset_to_earliest;
use crate::streams;

/// Starts a fake broker with topics `a.b` and `axb`, and groups `g` and `h` at offset 4 of 10 in
/// `a.b`. Its only mutating APIs are CreateTopics and DeleteTopics, which it just records.
async fn broker() -> FakeBroker {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let topics = move || metadata(&[(1, port)], &[("a.b", &[1]), ("axb", &[1])], 0);
    bound
        .on::<MetadataRequest>(move |request, _| metadata_for(&request, topics()))
        .on::<DescribeClusterRequest>(move |_, _| {
            let broker = describe_cluster_response::DescribeClusterBroker {
                broker_id: 1,
                host: "127.0.0.1".into(),
                port,
                ..Default::default()
            };
            Action::Answer(DescribeClusterResponse {
                cluster_id: "c".into(),
                controller_id: 1,
                brokers: vec![broker],
                ..Default::default()
            })
        })
        .on::<DescribeTopicPartitionsRequest>(|request, _| {
            let partition = DescribeTopicPartitionsResponsePartition {
                leader_id: 1,
                replica_nodes: vec![1],
                isr_nodes: vec![1],
                ..Default::default()
            };

            let topics =
                request
                    .topics
                    .into_iter()
                    .map(|topic| DescribeTopicPartitionsResponseTopic {
                        name: Some(topic.name),
                        partitions: vec![partition.clone()],
                        ..Default::default()
                    });

            Action::Answer(DescribeTopicPartitionsResponse {
                topics: topics.collect(),
                ..Default::default()
            })
        })
        .on::<ListOffsetsRequest>(|request, _| {
            let topics = request.topics.into_iter().map(|topic| {
                let partitions =
                    topic
                        .partitions
                        .iter()
                        .map(|partition| ListOffsetsPartitionResponse {
                            partition_index: partition.partition_index,
                            offset: if partition.timestamp == -2 { 0 } else { 10 },
                            ..Default::default()
                        });

                ListOffsetsTopicResponse {
                    name: topic.name,
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            });

            Action::Answer(ListOffsetsResponse {
                topics: topics.collect(),
                ..Default::default()
            })
        })
        .on::<ListGroupsRequest>(|_, _| {
            let groups = ["g", "h"].map(|group| ListedGroup {
                group_id: group.into(),
                protocol_type: "consumer".into(),
                group_state: "Empty".into(),
                group_type: "Consumer".into(),
                ..Default::default()
            });
            Action::Answer(ListGroupsResponse {
                groups: groups.into(),
                ..Default::default()
            })
        })
        .on::<FindCoordinatorRequest>(move |request, _| {
            let coordinators = request.coordinator_keys.into_iter().map(|key| Coordinator {
                key,
                node_id: 1,
                host: "127.0.0.1".into(),
                port,
                ..Default::default()
            });
            Action::Answer(FindCoordinatorResponse {
                coordinators: coordinators.collect(),
                ..Default::default()
            })
        })
        .on::<ConsumerGroupDescribeRequest>(|request, _| {
            let groups = request
                .group_ids
                .into_iter()
                .map(|group_id| DescribedGroup {
                    group_id,
                    group_state: "Empty".into(),
                    assignor_name: "uniform".into(),
                    ..Default::default()
                });
            Action::Answer(ConsumerGroupDescribeResponse {
                groups: groups.collect(),
                ..Default::default()
            })
        })
        .on::<OffsetFetchRequest>(|request, _| {
            let groups = request.groups.into_iter().map(|group| {
                let partition = OffsetFetchResponsePartitions {
                    committed_offset: 4,
                    ..Default::default()
                };
                let topic = OffsetFetchResponseTopics {
                    name: "a.b".into(),
                    partitions: vec![partition],
                    ..Default::default()
                };
                OffsetFetchResponseGroup {
                    group_id: group.group_id,
                    topics: vec![topic],
                    ..Default::default()
                }
            });

            Action::Answer(OffsetFetchResponse {
                groups: groups.collect(),
                ..Default::default()
            })
        })
        .on::<CreateTopicsRequest>(|request, _| {
            let topics = request.topics.into_iter().map(|topic| {
                create_topics_response::CreatableTopicResult {
                    name: topic.name,
                    ..Default::default()
                }
            });
            Action::Answer(CreateTopicsResponse {
                topics: topics.collect(),
                ..Default::default()
            })
        })
        .on::<DeleteTopicsRequest>(|request, _| {
            let names = request
                .topics
                .into_iter()
                .map(|topic| topic.name)
                .chain(request.topic_names.into_iter().map(Some));
            let responses = names.map(|name| delete_topics_response::DeletableTopicResult {
                name,
                ..Default::default()
            });
            Action::Answer(DeleteTopicsResponse {
                responses: responses.collect(),
                ..Default::default()
            })
        })
        .start()
}

fn was_requested(broker: &FakeBroker, key: ApiKey) -> bool {
    broker.seen().iter().any(|seen| seen.key == key)
}

/// Returns the transcript without its first line, which has the port.
async fn run(broker: &FakeBroker, line: &str) -> String {
    let (program, rest) = line.split_once(' ').expect("arguments");
    let transcript = call(&format!(
        "{program} --bootstrap-server {} {rest}",
        broker.servers()
    ))
    .transcript()
    .await;
    transcript
        .split_once('\n')
        .expect("a line")
        .1
        .replace(&broker.servers(), "BROKER")
}

#[tokio::test]
async fn an_exact_name_takes_precedence_over_a_pattern() {
    let broker = broker().await;
    assert_eq!(run(&broker, "kafka-topics --delete --topic a.b").await, "");
    let deleted: Vec<_> = broker
        .requests::<DeleteTopicsRequest>()
        .into_iter()
        .flat_map(|(_, request)| request.topics.into_iter().filter_map(|topic| topic.name))
        .collect();
    assert_eq!(deleted, ["a.b"]);
}

#[tokio::test]
async fn a_pattern_deletes_nothing_without_a_yes() {
    let broker = broker().await;
    assert_eq!(
        run(&broker, "kafka-topics --delete --topic a.+").await,
        "! These topics match and will be deleted (2):\n!   a.b\n!   axb\n\
         ! kafka-topics: confirmation required; add --yes to proceed\nexit code 1\n"
    );
    assert!(!was_requested(&broker, DeleteTopicsRequest::KEY));
    assert_eq!(
        run(&broker, "kafka-topics --delete --topic a.+ --yes").await,
        "! These topics match and will be deleted (2):\n!   a.b\n!   axb\n"
    );
    assert!(was_requested(&broker, DeleteTopicsRequest::KEY));
}

#[tokio::test]
async fn a_dry_run_changes_nothing() {
    let broker = broker().await;
    for (line, expected) in [
        (
            "kafka-topics --delete --topic a.+ --dry-run",
            "Topic a.b would be deleted.\nTopic axb would be deleted.\n",
        ),
        (
            "kafka-topics --create --topic new --dry-run",
            "Topic new can be created.\n",
        ),
        (
            "kafka-consumer-groups --delete --all-groups --dry-run",
            "Group 'g' would be deleted.\nGroup 'h' would be deleted.\n",
        ),
        (
            "kafka-consumer-groups --delete-offsets --group g --topic a.b --dry-run",
            "The offset 4 of a.b-0 would be deleted from group 'g'.\n",
        ),
        (
            "kafka-consumer-groups --reset-offsets --group g --all-topics --shift-by -9 --dry-run",
            "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\ng               a.b             0          0\n\
             ! kafka-consumer-groups: New offset (-5) is lower than earliest offset for topic partition a.b-0. Value will be set to 0\n",
        ),
        (
            "kafka-consumer-groups --reset-offsets --group g --topic a.b --to-latest",
            "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\ng               a.b             0          10\n\
             ! kafka-consumer-groups: this is a dry run; add --execute to change the offsets\n",
        ),
        (
            "kafka-streams-application-reset --application-id g --input-topics a.b --to-offset 7 \
             --dry-run",
            "----Dry run displays the actions which will be performed when running Streams Reset \
             Tool----\n\
             Reset-offsets for input topics [a.b]\n\
             Following input topics offsets will be reset to (for consumer group g)\n\
             Topic: a.b Partition: 0 Offset: 7\nDone.\nDeleting inferred internal topics \
             []\nDone.\n",
        ),
    ] {
        assert_eq!(run(&broker, line).await, expected, "{line}");
    }

    // Any other mutating request would have made the fake broker panic.
    assert!(!was_requested(&broker, DeleteTopicsRequest::KEY));
    assert!(
        broker
            .requests::<CreateTopicsRequest>()
            .iter()
            .all(|(_, request)| request.validate_only)
    );
}

/// Every command that can change the test cluster, without `--dry-run`.
const MUTATING_COMMANDS: &[&str] = &[
    "kafka-acls --add --allow-principal User:a --operation Read --topic t",
    "kafka-acls --remove --allow-principal User:a --operation Read --topic t",
    "kafka-client-metrics --alter --name m --interval 60000",
    "kafka-client-metrics --delete --name m",
    "kafka-cluster add-broker --id 1 --throttle 1m",
    "kafka-cluster rebalance",
    "kafka-cluster unregister --id 1 --force",
    "kafka-configs --alter --topic t --add-config retention.ms=1",
    "kafka-configs --alter --broker-defaults --add-config log.cleaner.threads=2",
    "kafka-configs --alter --client-metrics m --delete-config interval.ms",
    "kafka-configs --alter --user u --add-config producer_byte_rate=1",
    "kafka-configs --alter --user u --add-config SCRAM-SHA-256=[password=x]",
    "kafka-console-producer --topic t --generate pageviews --count 3",
    "kafka-consumer-groups --delete --group g",
    "kafka-consumer-groups --delete-offsets --group g --topic t",
    "kafka-consumer-groups --reset-offsets --group g --topic t --to-latest",
    "kafka-delete-records --topic t --all",
    "kafka-features upgrade --feature group.version=1",
    "kafka-features downgrade --feature share.version=0",
    "kafka-features disable --feature share.version",
    "kafka-leader-election --election-type preferred --all-topic-partitions",
    "kafka-leader-election --election-type unclean --topic t",
    "kafka-metadata-quorum add-controller --command-config CONTROLLER",
    "kafka-metadata-quorum remove-controller --controller-id 1 --controller-directory-id DIRECTORY \
     --force",
    "kafka-reassign-partitions --execute --topic t --to-brokers 1",
    "kafka-reassign-partitions --execute --reassignment-json-file PLAN",
    "kafka-reassign-partitions --cancel --reassignment-json-file PLAN",
    "kafka-share-groups --delete --group workers",
    "kafka-share-groups --delete-offsets --group workers --topic t",
    "kafka-share-groups --reset-offsets --group workers --topic t --to-latest",
    "kafka-streams-application-reset --application-id g --input-topics t --to-earliest",
    "kafka-streams-groups --delete --group app --delete-all-internal-topics",
    "kafka-streams-groups --reset-offsets --group app --all-input-topics --to-earliest",
    "kafka-topics --alter --topic t --partitions 9",
    "kafka-topics --alter --topic t --config retention.ms=1",
    "kafka-topics --create --topic new",
    "kafka-topics --delete --topic t",
    "kafka-transactions abort --topic t --partition 0 --start-offset 1",
    "kafka-transactions force-terminate --transactional-id x",
    "ottla produce t --generate pageviews --count 3",
    "ottla topics create new",
    "ottla topics alter t -p 2",
    "ottla topics delete t",
    "ottla topics purge t",
    "ottla topics apply TOPICS",
    "ottla groups reset g --to-latest",
    "ottla groups delete g",
    "ottla groups delete-offsets g -t t",
    "ottla configs set topic t retention.ms=1d",
    "ottla configs unset topic t retention.ms",
    "ottla acls allow alice read topic t",
    "ottla acls deny alice read topic t",
    "ottla acls remove alice read topic t",
    "ottla copy t new",
    "ottla copy --from-group g --to-group new",
];

/// Returns whether the request is a mutation. Unknown APIs count as mutations.
fn is_mutation(request: &RecordedRequest) -> bool {
    let api = ApiKey::from_code(request.api_key).expect("a known API");
    let name = api.name();
    let reads =
        name.starts_with("Describe") || name.starts_with("List") || name.ends_with("Describe");
    if reads
        || matches!(
            api,
            ApiKey::ApiVersions
                | ApiKey::Metadata
                | ApiKey::FindCoordinator
                | ApiKey::OffsetFetch
                | ApiKey::Fetch
        )
    {
        return false;
    }

    let entry = MESSAGES
        .iter()
        .find(|entry| entry.name == format!("{name}Request"))
        .expect("a request");
    let request = (entry.decode)(request.body.clone(), request.version)
        .expect("well-formed")
        .to_json(request.version);
    request.get("validateOnly") != Some(&true.into())
}

// The proxy needs its own thread, because the test blocks while waiting for responses.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_tools_dry_run_sends_a_change() {
    let prompt = [
        "group.share.assignment.interval.ms=0",
        "group.streams.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=4",
    ];
    let (proxy, broker) =
        Proxy::with_broker(&prompt.map(|setting| ["--override", setting]).concat()).await;
    let server = format!("--bootstrap-server {}", proxy.address);
    let run = async |line: &str| {
        let (program, rest) = line.split_once(' ').expect("arguments");
        let output = call(&format!("{program} {rest} {server}")).output().await;
        (
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    };

    let mut connection = streams::connect(&broker);
    connection.create_topic("in", 2);
    let epoch = streams::join(&mut connection).member_epoch;
    assert_eq!(streams::commit(&mut connection, epoch), 0);
    streams::leave(&mut connection);
    // Disable retention: the records are years old, and the test may outlast the first check.
    connection.create_topic_with("t", 1, &[("retention.ms", "-1")]);
    assert_eq!(connection.produce("t", 0, batch(&["a"]), -1).error_code, 0);
    set_reset_to_earliest(&broker, "workers").await;
    for line in [
        "kafka-client-metrics --alter --name m --interval 30000",
        "kafka-console-share-consumer --topic t --group workers --max-messages 1",
        "kafka-consumer-groups --reset-offsets --group g --topic t --to-earliest --execute",
    ] {
        let (is_done, output) = run(line).await;
        assert!(is_done, "{line}: {output}");
    }
    assert_eq!(
        Producer::new(&mut connection, "x", true).send("t", 0, "open"),
        ErrorCode::None
    );

    let files = tempfile::tempdir().expect("a directory");
    let file = |name: &str, text: &str| {
        let path = files.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    let plan = file(
        "plan.json",
        r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}"#,
    );
    let topics = file(
        "topics.yaml",
        "topics: [{name: new}, {name: t, partitions: 9, configs: {retention.ms: 1h}}]",
    );
    let directory = "AAAAAAAAAAAAAAAAAAAABw";
    file(
        "meta.properties",
        &format!("version=1\nnode.id=2\ndirectory.id={directory}\n"),
    );
    let controller = format!(
        "process.roles=controller\nnode.id=2\ncontroller.listener.names=CONTROLLER\nlisteners=CONTROLLER://localhost:1\nlog.dirs={}\n",
        files.path().display()
    );
    let controller = file("controller.properties", &controller);
    let (_, quorum) = run("kafka-metadata-quorum describe --status").await;
    let voter = quorum.split_once("\"directoryId\": \"").expect("a voter").1[..22].to_owned();

    proxy.turn(ProxyMode::Record);
    for change in MUTATING_COMMANDS {
        let line = change
            .replace("TOPICS", &topics)
            .replace("PLAN", &plan)
            .replace("CONTROLLER", &controller)
            .replace("DIRECTORY", &voter);
        let (is_done, output) = run(&format!("{line} --dry-run")).await;
        assert!(
            is_done || output.contains("No Authorizer is configured"),
            "{line}: {output}"
        );
        let requests = proxy.take_requests();
        assert!(!requests.is_empty(), "{line} asks the cluster");
        let sent: Vec<&str> = requests
            .iter()
            .filter(|request| is_mutation(request))
            .map(|request| ApiKey::from_code(request.api_key).map_or("", ApiKey::name))
            .collect();
        assert!(sent.is_empty(), "{line} sends {sent:?}");
    }
    assert!(run("kafka-topics --delete --topic t").await.0);
    assert!(
        proxy.take_requests().iter().any(is_mutation),
        "a change is seen"
    );
    let manual = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("man");
    for page in std::fs::read_dir(manual)
        .expect("a directory")
        .map(|page| page.expect("readable").path())
    {
        let tool = page
            .file_stem()
            .and_then(std::ffi::OsStr::to_str)
            .expect("a name");
        let has_dry_run = std::fs::read_to_string(&page)
            .expect("readable")
            .contains("dry\\-run");
        // Skip tools that need a registry, worker or bucket. Their dry runs are tested in
        // tests/it/registry, tests/connect/commands.rs and tests/it/tiered/restore.
        let needs_service = [
            "kafka-avro-console-producer",
            "kafka-json-schema-console-producer",
            "kafka-protobuf-console-producer",
            "ottla-connect",
            "ottla-restore",
            "ottla-schemas",
        ];
        let has_dry_run = has_dry_run && !needs_service.contains(&tool);
        assert!(
            !has_dry_run
                || MUTATING_COMMANDS
                    .iter()
                    .any(|line| line.replace(' ', "-").starts_with(&format!("{tool}-"))),
            "{tool} has --dry-run"
        );
    }
}

#[tokio::test]
async fn all_groups_are_deleted_only_with_a_yes() {
    let broker = broker().await;
    assert_eq!(
        run(&broker, "kafka-consumer-groups --delete --all-groups").await,
        "! These groups will be deleted (2):\n!   g\n!   h\n\
         ! kafka-consumer-groups: confirmation required; add --yes to proceed\nexit code 1\n"
    );
}

#[tokio::test]
async fn missing_topics_are_named_beside_those_that_are_there() {
    let broker = broker().await;
    let line = "kafka-topics --list --topic axb --topic none --output json";
    assert_eq!(
        run(&broker, line).await,
        "[{\"topic\":\"axb\",\"topicId\":null,\"partitionCount\":1,\"replicationFactor\":1,\"internal\":false,\"records\":10,\"sizeBytes\":null}]\n"
    );
    assert_eq!(
        run(&broker, "kafka-topics --delete --topic axc").await,
        "! kafka-topics: topic 'axc' does not exist; did you mean 'axb'?\nexit code 1\n"
    );
}

#[tokio::test]
async fn offsets_are_json_on_request() {
    let broker = broker().await;
    let described = run(
        &broker,
        "kafka-consumer-groups --describe --group g --output json",
    )
    .await;

    // The fields between these depend on the time.
    for fields in [
        "[{\"group\":\"g\",\"topic\":\"a.b\",\"state\":\"Empty\",\"totalLag\":6,",
        "\"unread\":6,\"maxUnread\":6,",
        "\"partitions\":[{\"topic\":\"a.b\",\"partition\":0,\"leaderEpoch\":null,\
         \"currentOffset\":4,\"logEndOffset\":10,\"lag\":6,\"consumerId\":null,\"host\":null,\"clientId\":null,",
    ] {
        assert!(described.contains(fields), "{described}");
    }
    assert_eq!(
        run(&broker, "kafka-consumer-groups --list --output json").await,
        "[{\"group\":\"g\",\"type\":\"Consumer\",\"state\":\"Empty\"},{\"group\":\"h\",\"type\":\"Consumer\",\"state\":\"Empty\"}]\n"
    );
}
