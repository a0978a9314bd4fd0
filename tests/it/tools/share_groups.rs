//! Tests `kafka-share-groups` against a broker.

use test_support::records::batch;

use super::{call_at, run_ok, session};
use crate::client::share_consumer::{set_reset_to_earliest, start};

#[tokio::test]
async fn groups_are_described_reset_and_deleted() {
    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    assert_eq!(
        connection
            .produce("t", 0, batch(&["a", "b", "c"]), -1)
            .error_code,
        0
    );

    set_reset_to_earliest(&broker, "workers").await;
    let shown = session(
        &broker,
        &[
            "kafka-console-share-consumer --topic t --group workers --max-messages 3 \
             --command-property max.poll.records=3 --quiet",
            "kafka-share-groups --list --state",
            "kafka-share-groups --list --state stable",
            "kafka-share-groups --describe --group workers --output json",
            "kafka-share-groups --describe --group workers --members",
            "kafka-share-groups --reset-offsets --group workers --topic t --to-earliest --dry-run",
            "kafka-share-groups --describe --group workers",
            "kafka-share-groups --reset-offsets --group workers --all-topics --to-earliest \
             --execute",
            "kafka-share-groups --describe --group workers --group none --output table",
            "kafka-share-groups --delete-offsets --group workers --topic t --dry-run",
            "kafka-share-groups --delete-offsets --group workers --topic t",
            "kafka-share-groups --describe --group workers",
            "kafka-share-groups --delete --group workers --dry-run",
            "kafka-share-groups --delete --group worker",
            "kafka-share-groups --delete --group workers",
            "kafka-share-groups --list",
        ],
    )
    .await;

    assert_eq!(
        shown,
        "$ kafka-console-share-consumer --topic t --group workers --max-messages 3 --command-property max.poll.records=3 --quiet\n\
         a\nb\nc\n\
         $ kafka-share-groups --list --state\n\
         GROUP           STATE\n\
         workers         Empty\n\
         $ kafka-share-groups --list --state stable\n\
         GROUP           STATE\n\
         $ kafka-share-groups --describe --group workers --output json\n\
         [{\"group\":\"workers\",\"state\":\"Empty\",\"totalLag\":0,\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"leaderEpoch\":0,\
         \"startOffset\":0,\"lag\":0}]}]\n\
         $ kafka-share-groups --describe --group workers --members\n\
         ! kafka-share-groups: Share group 'workers' has no active members.\n\
         $ kafka-share-groups --reset-offsets --group workers --topic t --to-earliest --dry-run\n\
         \n\
         GROUP           TOPIC           PARTITION  NEW-OFFSET\n\
         workers         t               0          0\n\
         $ kafka-share-groups --describe --group workers\n\
         \n\
         GROUP           TOPIC           PARTITION  START-OFFSET  LAG\n\
         workers         t               0          0             0\n\
         $ kafka-share-groups --reset-offsets --group workers --all-topics --to-earliest --execute\n\
         \n\
         GROUP           TOPIC           PARTITION  NEW-OFFSET\n\
         workers         t               0          0\n\
         $ kafka-share-groups --describe --group workers --group none --output table\n\
         workers: Empty, lag 3\n\
         TOPIC  PARTITION  START-OFFSET  LAG\n\
         t              0             0    3\n\
         ! kafka-share-groups: group 'none' does not exist\n\
         exit code 1\n\
         $ kafka-share-groups --delete-offsets --group workers --topic t --dry-run\n\
         The offsets of topic 't' would be deleted from group 'workers'.\n\
         $ kafka-share-groups --delete-offsets --group workers --topic t\n\
         \n\
         TOPIC           STATUS\n\
         t               Successful\n\
         $ kafka-share-groups --describe --group workers\n\
         \n\
         Share group 'workers' has no offset information.\n\
         $ kafka-share-groups --delete --group workers --dry-run\n\
         Group 'workers' would be deleted.\n\
         $ kafka-share-groups --delete --group worker\n\
         ! kafka-share-groups: group 'worker' does not exist; did you mean 'workers'?\n\
         exit code 1\n\
         $ kafka-share-groups --delete --group workers\n\
         Deletion of requested share groups ('workers') was successful.\n\
         $ kafka-share-groups --list\n"
    );
}

#[tokio::test]
async fn a_group_of_another_kind_is_left_alone() {
    let broker = start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic t",
                "kafka-consumer-groups --reset-offsets --group readers --topic t --to-earliest \
                 --execute",
                "kafka-share-groups --delete --group readers",
                "kafka-streams-groups --delete --group readers",
                "kafka-consumer-groups --list",
            ]
        )
        .await,
        "$ kafka-topics --create --topic t\n\
         Created topic t.\n\
         $ kafka-consumer-groups --reset-offsets --group readers --topic t --to-earliest --execute\n\
         \n\
         GROUP           TOPIC           PARTITION  NEW-OFFSET\n\
         readers         t               0          0\n\
         $ kafka-share-groups --delete --group readers\n\
         ! kafka-share-groups: group 'readers' is a consumer group; use kafka-consumer-groups\n\
         exit code 1\n\
         $ kafka-streams-groups --delete --group readers\n\
         ! kafka-streams-groups: group 'readers' is a consumer group; use kafka-consumer-groups\n\
         exit code 1\n\
         $ kafka-consumer-groups --list\n\
         readers\n"
    );
}

#[tokio::test]
async fn a_share_group_starts_from_a_consumer_groups_offsets() {
    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    assert_eq!(
        connection
            .produce("t", 0, batch(&["a", "b", "c"]), -1)
            .error_code,
        0
    );

    let reset = |words: &str| {
        run_ok(call_at(
            &broker,
            &format!("kafka-share-groups|--reset-offsets|--group|workers|--export|{words}"),
        ))
    };
    assert_eq!(reset("--topic|t|--to-current|--dry-run").await, "t,0,3\n\n");

    let exported =
        run_ok(call_at(&broker, "kafka-consumer-groups|--reset-offsets|--group|old|--topic|t|--to-offset|2|--execute|--export")).await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, exported).expect("written");
    assert_eq!(
        reset(&format!("--from-file|{}|--execute", file.path().display())).await,
        "t,0,2\n\n"
    );
    assert_eq!(
        reset("--topic|t|--to-offset|1|--dry-run").await,
        "t,0,1\n\n"
    );
    assert_eq!(
        reset("--all-topics|--to-current|--dry-run").await,
        "t,0,2\n\n"
    );
}
