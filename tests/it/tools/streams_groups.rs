//! Tests `kafka-streams-groups` against a broker with an application.

use ottla_wire::protocol::messages::StreamsGroupTopologyDescriptionUpdateRequest;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo};
use ottla_wire::protocol::messages::streams_group_topology_description_update_request::{
    TopologyDescriptionGlobalStore, TopologyDescriptionNode, TopologyDescriptionSubtopology,
};
use test_support::broker::Broker;
use test_support::files::data_dir;
use test_support::records::batch;

use super::json_samples::assert_matches_sample;
use super::{call_at, run_ok, session};
use crate::streams;

#[tokio::test]
async fn an_application_is_described_reset_and_deleted() {
    let (_keep, dir) = data_dir();
    let broker = streams::start_in(&dir);
    let mut connection = streams::connect(&broker);
    connection.create_topic("in", 2);
    let epoch = streams::join(&mut connection).member_epoch;
    assert_eq!(
        connection
            .produce("in", 1, batch(&["x"; 10]), -1)
            .error_code,
        0
    );
    assert_eq!(streams::commit(&mut connection, epoch), 0);

    let running = session(
        &broker,
        &[
            "kafka-streams-groups --list --state",
            "kafka-streams-groups --describe --group app",
            "kafka-streams-groups --describe --group app --output table",
            "kafka-streams-groups --describe --group app --members --output table",
            "kafka-streams-groups --delete --group app",
            "kafka-streams-groups --reset-offsets --group app --all-input-topics --to-earliest \
             --execute",
        ],
    )
    .await;
    assert_eq!(
        running,
        "$ kafka-streams-groups --list --state\n\
         GROUP           STATE\n\
         app             Stable\n\
         $ kafka-streams-groups --describe --group app\n\
         GROUP           TOPIC           PARTITION  OFFSET-LAG\n\
         app             in              0          0\n\
         app             in              1          3\n\
         $ kafka-streams-groups --describe --group app --output table\n\
         app: Stable, lag 3\n\
         TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG\n\
         in             0               -               0    0\n\
         in             1               7              10    3\n\
         TOTAL                                               3\n\
         $ kafka-streams-groups --describe --group app --members --output table\n\
         GROUP  MEMBER  HOST        CLIENT  TASKS  ASSIGNMENT\n\
         app    m       /127.0.0.1  test        2  ACTIVE: 0:[0,1]\n\
         $ kafka-streams-groups --delete --group app\n\
         ! kafka-streams-groups: group 'app' is not empty; stop its member first\n\
         exit code 1\n\
         $ kafka-streams-groups --reset-offsets --group app --all-input-topics --to-earliest --execute\n\
         \n\
         ! kafka-streams-groups: Assignments can only be reset if the group 'app' is inactive, but the current state is Stable; \
         stop its member first\n\
         exit code 1\n"
    );

    let described = call_at(
        &broker,
        "kafka-streams-groups|--describe|--group|app|--output|json",
    );
    assert_matches_sample("kafka-streams-groups", &run_ok(described).await);

    streams::leave(&mut connection);
    let stopped = session(
        &broker,
        &[
            "kafka-streams-groups --describe --group app",
            "kafka-streams-groups --reset-offsets --group app --all-input-topics --to-earliest \
             --dry-run",
            "kafka-streams-groups --reset-offsets --group app --input-topic in:1 --shift-by -2 \
             --execute",
            "kafka-streams-groups --describe --group app --output json",
            "kafka-streams-groups --delete-offsets --group app --input-topic in:1",
            "kafka-streams-groups --delete --group app --delete-all-internal-topics --dry-run",
            "kafka-streams-groups --delete --group app --delete-all-internal-topics",
            "kafka-topics --list --exclude-internal",
            "kafka-streams-groups --list",
        ],
    )
    .await;

    assert_eq!(
        stopped,
        "$ kafka-streams-groups --describe --group app\n\
         ! kafka-streams-groups: Streams group 'app' has no active members.\n\
         $ kafka-streams-groups --reset-offsets --group app --all-input-topics --to-earliest --dry-run\n\
         \n\
         GROUP                          TOPIC                          PARTITION  NEW-OFFSET     \n\
         app                            in                             1          0              \n\
         $ kafka-streams-groups --reset-offsets --group app --input-topic in:1 --shift-by -2 --execute\n\
         \n\
         GROUP                          TOPIC                          PARTITION  NEW-OFFSET     \n\
         app                            in                             1          5              \n\
         $ kafka-streams-groups --describe --group app --output json\n\
         [{\"group\":\"app\",\"state\":\"Empty\",\"totalLag\":5,\"partitions\":[{\"topic\":\"in\",\"partition\":1,\"currentOffset\":5,\
         \"leaderEpoch\":null,\"logEndOffset\":10,\"lag\":5}]}]\n\
         $ kafka-streams-groups --delete-offsets --group app --input-topic in:1\n\
         Request succeeded for deleting offsets from group app.\n\
         \n\
         TOPIC           PARTITION  STATUS         \n\
         in              1          Successful     \n\
         $ kafka-streams-groups --delete --group app --delete-all-internal-topics --dry-run\n\
         Group 'app' would be deleted.\n\
         Topic 'app-store-changelog' would be deleted.\n\
         $ kafka-streams-groups --delete --group app --delete-all-internal-topics\n\
         Deletion of requested streams groups ('app') was successful.\n\
         Deletion of associated internal topics of the streams groups ('app') was successful.\n\
         ! These topics will be deleted too (1):\n\
         !   app-store-changelog\n\
         $ kafka-topics --list --exclude-internal\n\
         in\n\
         $ kafka-streams-groups --list\n"
    );
}

#[tokio::test]
async fn a_group_that_does_not_exist_is_an_error() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-streams-groups --describe --group none",
                "kafka-streams-groups --list --state asleep"
            ]
        )
        .await,
        "$ kafka-streams-groups --describe --group none\n\
         ! kafka-streams-groups: group 'none' does not exist\n\
         exit code 1\n\
         $ kafka-streams-groups --list --state asleep\n\
         ! kafka-streams-groups: Invalid state list 'asleep'. Valid states are: Stable, Dead, \
         Empty, Assigning, Reconciling, NotReady\n\
         ! Try 'kafka-streams-groups --help' for the options.\n\
         exit code 1\n"
    );
}

fn description() -> StreamsGroupTopologyDescriptionUpdateRequest {
    let node = |name: &str, node_type, successors: &[&str]| TopologyDescriptionNode {
        name: name.to_owned(),
        node_type,
        source_topics: vec!["in".to_owned()],
        stores: vec!["store".to_owned()],
        successors: successors.iter().map(ToString::to_string).collect(),
        ..Default::default()
    };

    let mut update = StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: "app".to_owned(),
        member_id: "m".to_owned(),
        topology_epoch: 1,
        ..Default::default()
    };
    let nodes = vec![
        node("read", 1, &["write", "count"]),
        node("count", 2, &["write"]),
        node("write", 3, &[]),
    ];
    let topology = &mut update.topology_description;
    topology.subtopologies.push(TopologyDescriptionSubtopology {
        subtopology_id: "0".to_owned(),
        nodes,
        ..Default::default()
    });

    let source = node("all", 1, &["keep"]);
    let processor = node("keep", 2, &[]);
    topology.global_stores.push(TopologyDescriptionGlobalStore {
        source,
        processor,
        ..Default::default()
    });
    update
}

#[tokio::test]
async fn a_topology_is_shown_once_a_member_has_sent_it() {
    let (_keep, dir) = data_dir();
    let plugin = "group.streams.topology.description.plugin.class=org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin";
    let prompt = "group.streams.initial.rebalance.delay.ms=0";
    let broker = Broker::start_with(&[
        "--data",
        &dir.display().to_string(),
        "--override",
        plugin,
        "--override",
        prompt,
    ]);
    let mut connection = streams::connect(&broker);
    connection.create_topic("in", 2);
    let epoch = streams::join(&mut connection).member_epoch;
    let command = ["kafka-streams-groups --describe --group app --topology"];
    let missing = session(&broker, &command).await;
    assert!(
        missing.contains("No topology description is stored for streams group 'app'.")
            && missing.ends_with("exit code 1\n"),
        "{missing}"
    );
    assert!(
        connection
            .call(&streams::heartbeat_request(epoch), 1)
            .topology_description_required
    );
    assert_eq!(connection.call(&description(), 0).error_code, 0);
    let expected = "$ kafka-streams-groups --describe --group app --topology
Topologies:
   Sub-topology: 0
    Source: read (topics: [in])
      --> count, write
    Processor: count (stores: [store])
      --> write
      <-- read
    Sink: write (topic: null)
      <-- count, read

   Sub-topology: 1 for global store (will not generate tasks)
    Source: all (topics: [in])
      --> keep
    Processor: keep (stores: [store])
      --> none
      <-- all


";
    assert_eq!(session(&broker, &command).await, expected);
    let json = session(
        &broker,
        &["kafka-streams-groups --describe --group app --topology --output json"],
    )
    .await;
    assert!(
        json.contains(r#"{"name":"write","type":"sink","topics":[],"stores":[],"successors":[],"predecessors":["count","read"]}"#),
        "{json}"
    );
}

#[tokio::test]
async fn a_groups_configs_are_checked_and_reach_its_members() {
    let (_keep, dir) = data_dir();
    let broker = streams::start_in(&dir);
    let mut connection = streams::connect(&broker);
    connection.create_topic("in", 2);
    let epoch = streams::join(&mut connection).member_epoch;

    for (config, outcome) in [
        ("assignor.name=fair", "Registered assignors are: [sticky]"),
        (
            "task.offset.interval.ms=1",
            "greater than or equal to 15000",
        ),
        ("num.warmup.replicas=21", "less than or equal to 20"),
        ("rack.aware.assignment.tags=[a,a]", "duplicate tag keys"),
        ("assignor.name=sticky", "Completed"),
        ("task.offset.interval.ms=20000", "Completed"),
        ("acceptable.recovery.lag=5000000000", "Completed"),
        ("rack.aware.assignment.tags=zone", "Completed"),
    ] {
        let shown = session(
            &broker,
            &[&format!(
                "kafka-configs --alter --group app --add-config streams.{config}"
            )],
        )
        .await;
        assert!(shown.contains(outcome), "{shown}");
    }

    for flag in ["", " --assignor"] {
        let shown = session(
            &broker,
            &[&format!(
                "kafka-streams-groups --describe --group app --state{flag}"
            )],
        )
        .await;
        assert_eq!(shown.contains("sticky"), !flag.is_empty(), "{shown}");
    }

    let response = connection.call(&streams::heartbeat_request(epoch), 1);
    assert_eq!(
        (
            response.task_offset_interval_ms,
            response.acceptable_recovery_lag_v1
        ),
        (20_000, 5_000_000_000)
    );
    assert!(
        response
            .status
            .iter()
            .flatten()
            .any(|status| status.status_code == 6),
        "{response:?}"
    );
    assert!(!response.topology_description_required);
    assert_eq!(
        connection.call(&description(), 0).error_code,
        ottla_wire::protocol::error_code::ErrorCode::UnsupportedVersion.code()
    );
}

#[tokio::test]
async fn more_partitions_cause_a_warning_unless_the_state_is_behind_a_repartition() {
    let (_keep, dir) = data_dir();
    let broker = streams::start_in(&dir);
    let mut connection = streams::connect(&broker);
    connection.create_topic("in", 2);
    connection.create_topic("clicks", 2);
    connection.create_topic("app-store-changelog", 2);

    // Beside the store on `in`, the application groups `clicks` by another key.
    let internal = |name: &str| {
        vec![TopicInfo {
            name: name.to_owned(),
            ..Default::default()
        }]
    };
    let mut request = streams::join_request();
    let topology = request.topology.as_mut().expect("a topology");
    topology.subtopologies.extend([
        Subtopology {
            subtopology_id: "1".to_owned(),
            source_topics: vec!["clicks".to_owned()],
            repartition_sink_topics: vec!["app-page-repartition".to_owned()],
            ..Default::default()
        },
        Subtopology {
            subtopology_id: "2".to_owned(),
            repartition_source_topics: internal("app-page-repartition"),
            state_changelog_topics: internal("app-page-changelog"),
            ..Default::default()
        },
    ]);
    assert_eq!(connection.call(&request, 0).error_code, 0);

    let warns = async |topic: &str| {
        let alter = format!("ottla topics alter|{topic}|-p|4|--dry-run");
        let transcript = call_at(&broker, &alter).transcript().await;
        assert!(!transcript.contains("exit code"), "{transcript}");
        transcript.contains("is the input of 'app'")
    };
    assert!(warns("in").await);
    assert!(!warns("clicks").await);

    // A stopped application keeps its state until its changelog is deleted.
    streams::leave(&mut connection);
    assert!(warns("in").await);
    assert!(!warns("clicks").await);
    run_ok(call_at(&broker, "ottla topics delete|app-store-changelog")).await;
    assert!(!warns("in").await);

    // With the classic protocol, only the names and the committed offsets show the application.
    connection.create_topic("old-store-changelog", 2);
    let commit = "ottla groups reset|old|-t|clicks|--to-earliest|--execute|--yes";
    run_ok(call_at(&broker, commit)).await;
    super::assert_fails(
        call_at(&broker, "ottla topics alter|clicks|-p|4"),
        "is the input of 'old'",
    )
    .await;
}
