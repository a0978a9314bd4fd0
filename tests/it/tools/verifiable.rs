//! Tests the events printed by the verifiable clients.

use test_support::broker::Broker;

use super::{call_at, run_ok, session};

/// Runs the commands and returns their events, with times and rates masked as `T` and `R`.
async fn events(broker: &Broker, lines: &[&str]) -> String {
    let times = regex::Regex::new("\"timestamp\":[0-9]{13},").expect("a pattern");
    let rates = regex::Regex::new("\"avg_throughput\":[0-9.E-]+").expect("a pattern");
    let text = session(broker, lines).await;
    let text = times.replace_all(&text, "T ").into_owned();
    rates.replace_all(&text, "R").into_owned()
}

#[tokio::test]
async fn the_producer_reports_acknowledged_records() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let lines = [
        "kafka-verifiable-producer --topic t --max-messages 2 --throughput 1000 --value-prefix 7 \
         --repeating-keys 1",
        "kafka-verifiable-producer --topic t --max-messages 1 --acks 0",
        "kafka-verifiable-producer --topic a/b --max-messages 1",
        "kafka-verifiable-producer --topic t --acks 2",
    ];

    let expected = [
        "{T \"name\":\"startup_complete\"}\n\
         {T \
         \"name\":\"producer_send_success\",\"key\":\"0\",\"value\":\"7.0\",\"offset\":0,\"topic\":\"t\",\"partition\":0}\n\
         {T \
         \"name\":\"producer_send_success\",\"key\":\"0\",\"value\":\"7.1\",\"offset\":1,\"topic\":\"t\",\"partition\":0}\n\
         {T \"name\":\"shutdown_complete\"}\n\
         {T \"name\":\"tool_data\",\"sent\":2,\"acked\":2,\"target_throughput\":1000,R}\n",
        "{T \"name\":\"startup_complete\"}\n\
         {T \
         \"name\":\"producer_send_success\",\"key\":null,\"value\":\"0\",\"offset\":-1,\"topic\":\"t\",\"partition\":0}\n\
         {T \"name\":\"shutdown_complete\"}\n\
         {T \"name\":\"tool_data\",\"sent\":1,\"acked\":1,\"target_throughput\":-1,R}\n",
        "{T \"name\":\"startup_complete\"}\n\
         {T \"name\":\"producer_send_error\",\"topic\":\"a/b\",\"key\":null,\"value\":\"0\",\
         \"exception\":\"class \
         org.apache.kafka.common.errors.InvalidTopicException\",\"message\":\"Invalid topics: \
         [a/b]\"}\n\
         {T \"name\":\"shutdown_complete\"}\n\
         {T \"name\":\"tool_data\",\"sent\":1,\"acked\":0,\"target_throughput\":-1,R}\nexit code \
         1\n",
        "! kafka-verifiable-producer: --acks takes -1, 0 or 1, not 2\n! Try \
         'kafka-verifiable-producer --help' for the options.\nexit code 1\n",
    ];

    let expected: String = lines
        .iter()
        .zip(expected)
        .map(|(line, printed)| format!("$ {line}\n{printed}"))
        .collect();
    assert_eq!(events(&broker, &lines).await, expected);
}

#[tokio::test]
async fn the_consumer_reports_its_lifecycle_events() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    broker.connect().create_topic("t", 1);

    let fill = "kafka-verifiable-producer --topic t --max-messages 3";
    events(&broker, &[fill]).await;

    let place = "{\"topic\":\"t\",\"partition\":0}";
    for protocol in ["classic", "consumer"] {
        let line = format!(
            "kafka-verifiable-consumer --topic t --group-id {protocol} --group-protocol {protocol} \
             --max-messages 2 --verbose --close-timeout 60000"
        );
        let expected = format!(
            "$ {line}\n\
             {{T \"name\":\"startup_complete\"}}\n\
             {{T \"name\":\"partitions_assigned\",\"partitions\":[{place}]}}\n\
             {{T \
             \"name\":\"record_data\",\"key\":null,\"value\":\"0\",\"topic\":\"t\",\"partition\":0,\"offset\":0}}\n\
             {{T \
             \"name\":\"record_data\",\"key\":null,\"value\":\"1\",\"topic\":\"t\",\"partition\":0,\"offset\":1}}\n\
             {{T \"name\":\"records_consumed\",\"count\":3,\"partitions\":\
             [{{\"topic\":\"t\",\"partition\":0,\"count\":2,\"minOffset\":0,\"maxOffset\":1}}]}}\n\
             {{T \
             \"name\":\"offsets_committed\",\"offsets\":[{{\"topic\":\"t\",\"partition\":0,\"offset\":2}}],\"success\":true}}\n\
             {{T \"name\":\"partitions_revoked\",\"partitions\":[{place}]}}\n\
             {{T \"name\":\"shutdown_complete\"}}\n\
             {{T \"name\":\"shutdown_requested\"}}\n"
        );

        assert_eq!(events(&broker, &[&line]).await, expected);
    }
}

#[tokio::test]
async fn a_member_of_a_share_group_tells_what_it_acknowledges() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    events(
        &broker,
        &["kafka-verifiable-producer --topic t --max-messages 2"],
    )
    .await;

    for mode in ["auto", "sync", "async"] {
        let line = format!(
            "kafka-verifiable-share-consumer --topic t --group-id {mode} --acknowledgement-mode \
             {mode} --max-messages 2 --offset-reset-strategy earliest"
        );
        let place = "[{\"topic\":\"t\",\"partition\":0,\"count\":2,\"offsets\":[0,1]}]";

        let expected = format!(
            "$ {line}\n\
             {{T \"name\":\"startup_complete\"}}\n\
             {{T \"name\":\"offset_reset_strategy_set\",\"offsetResetStrategy\":\"earliest\"}}\n\
             {{T \"name\":\"records_consumed\",\"count\":2,\"partitions\":{place}}}\n\
             {{T \
             \"name\":\"offsets_acknowledged\",\"count\":2,\"partitions\":{place},\"success\":true}}\n\
             {{T \"name\":\"shutdown_complete\"}}\n"
        );
        assert_eq!(events(&broker, &[&line]).await, expected);
    }
}

#[tokio::test]
async fn the_config_file_overrides_acks_only_in_compat_mode() {
    let broker = Broker::start();
    let file = tempfile::NamedTempFile::new().expect("a file");
    broker.connect().create_topic("t", 1);
    std::fs::write(file.path(), "acks=0").expect("written");
    let words = format!(
        "kafka-verifiable-producer|--topic|t|--max-messages|1|--acks|1|--command-config|{}",
        file.path().display()
    );
    for (compat, offset) in [("", 0), ("4.3", -1)] {
        let printed = run_ok(call_at(&broker, &words).variable("KAFKA_CLI_COMPAT", compat)).await;
        assert!(
            printed.contains(&format!("\"offset\":{offset},")),
            "{printed}"
        );
    }
}
