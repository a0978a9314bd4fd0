//! Tests `kafka-streams-application-reset` against a broker.

use test_support::broker::Broker;
use test_support::records::batch;

use super::session;

#[tokio::test]
async fn offsets_are_reset_and_internal_topics_deleted() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("in", 1);
    connection.create_topic("app-store-changelog", 1);
    connection.create_topic("app-out", 1);
    assert_eq!(
        connection.produce("in", 0, batch(&["x"; 4]), -1).error_code,
        0
    );

    let reset = "kafka-streams-application-reset --application-id app";
    let lines = [
        "kafka-consumer-groups --reset-offsets --group app --topic in --to-offset 3 --execute \
         --quiet"
            .to_owned(),
        format!("{reset} --input-topics in --shift-by -2 --dry-run"),
        "kafka-topics --list".to_owned(),
        format!("{reset} --input-topics in --internal-topics app-out"),
        format!("{reset} --input-topics in,inn"),
        "kafka-topics --list --exclude-internal".to_owned(),
        "kafka-consumer-groups --describe --group app --quiet".to_owned(),
        format!("{reset} --input-topics in --to-latest --to-earliest"),
    ];

    let shown = session(&broker, &lines.each_ref().map(String::as_str)).await;
    let expected = [
        "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\napp             in              0          3\n",
        "----Dry run displays the actions which will be performed when running Streams Reset \
         Tool----\n\
         Reset-offsets for input topics [in]\n\
         Following input topics offsets will be reset to (for consumer group app)\n\
         Topic: in Partition: 0 Offset: 1\n\
         Done.\n\
         Deleting inferred internal topics [app-store-changelog]\n\
         Done.\n",
        "__consumer_offsets\napp-out\napp-store-changelog\nin\n",
        "! kafka-streams-application-reset: 'app-out' is not an internal topic of application \
         'app'; it has app-store-changelog\nexit code 1\n",
        "Reset-offsets for input topics [in, inn]\n\
         Following input topics are not found, skipping them\n\
         Topic: inn\n\
         Following input topics offsets will be reset to (for consumer group app)\n\
         Topic: in Partition: 0 Offset: 0\n\
         Done.\n\
         Deleting inferred internal topics [app-store-changelog]\n\
         Done.\n\
         ! kafka-streams-application-reset: topic 'inn' does not exist; did you mean 'in'?\nexit \
         code 1\n",
        "app-out\nin\n",
        "\nGROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG             CONSUMER-ID     HOST            CLIENT-ID\n\
         app             in              0          0               4               4               -               -               -\n",
        "! kafka-streams-application-reset: --to-earliest and --to-latest cannot be used together\n\
         ! Try 'kafka-streams-application-reset --help' for the options.\nexit code 1\n",
    ];

    let expected: String = lines
        .iter()
        .zip(expected)
        .map(|(line, output)| format!("$ {line}\n{output}"))
        .collect();
    assert_eq!(shown, expected);
}
