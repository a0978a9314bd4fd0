//! Tests that the console producer reads the console consumer's output without loss.

use test_support::broker::Broker;

use super::{assert_fails, call_at, run_ok};

const READ: &str = "kafka-console-consumer --from-beginning --exit-at-end --quiet";

#[tokio::test]
async fn a_copy_keeps_its_records_as_long_as_the_original() {
    let broker = Broker::start();
    broker.connect().create_topic_with(
        "customers",
        1,
        &[
            ("cleanup.policy", "compact"),
            ("confluent.value.schema.validation", "false"),
        ],
    );

    broker.connect().create_topic("week", 1);
    run_ok(
        call_at(
            &broker,
            "kafka-console-producer --topic customers --format %k:%s --timestamp -30d",
        )
        .input(b"a:1\nb:2\n"),
    )
    .await;

    let records = run_ok(call_at(
        &broker,
        &format!("{READ} --topic customers --output json"),
    ))
    .await;
    let copy = |topic: &str| {
        call_at(
            &broker,
            &format!("kafka-console-producer --input json --topic {topic}"),
        )
        .input(records.as_bytes())
    };

    let said = copy("copy").transcript().await;
    assert!(
        said.ends_with("new topic 'copy' has the configs of 'customers': cleanup.policy\n"),
        "{said}"
    );
    assert!(
        run_ok(call_at(&broker, "kafka-topics --describe --topic copy"))
            .await
            .contains("cleanup.policy=compact")
    );

    assert_fails(copy("week"), "older than its retention.ms").await;
}

#[tokio::test]
async fn a_template_keeps_nulls_with_a_marker() {
    let broker = Broker::start();
    let lines = "a:-:n=-\n-::n=NULL\n";
    let saved = format!("\u{feff}{lines}\n");
    run_ok(
        call_at(
            &broker,
            "kafka-console-producer --topic t --format %k:%s:%h --reader-property null.marker=-",
        )
        .input(saved.as_bytes()),
    )
    .await;

    let print = |rest: &str| call_at(&broker, &format!("{READ} --topic t --format {rest}"));
    assert_eq!(
        run_ok(print("%K,%S,%h\\n")).await,
        "1,-1,n=NULL\n-1,0,n=NULL\n"
    );
    assert_eq!(
        run_ok(print("%k:%s:%h\\n --formatter-property null.literal=-")).await,
        lines
    );

    let said = call_at(
        &broker,
        "kafka-console-consumer --topic t --from-beginning --exit-at-end --format %s\\n",
    )
    .transcript()
    .await;
    assert!(
        said.contains("a tombstone is printed like an empty value"),
        "{said}"
    );
}

#[tokio::test]
async fn json_input_accepts_kcats_format_and_iso_timestamps() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("retention.ms", "-1")]);
    let send = |text: &str| {
        call_at(&broker, "kafka-console-producer --topic t --input json").input(text.as_bytes())
    };
    run_ok(send(
        r#"{"topic":"t","partition":0,"offset":3,"tstype":"create","ts":1769848200000,"broker":1,"headers":["a","1"],"payload":"v"}"#,
    ))
    .await;
    run_ok(send(
        r#"{"timestamp":"2026-01-31T08:30:00Z","headers":{"a":"1"},"value":"v"}"#,
    ))
    .await;
    assert_fails(
        send(r#"{"key":"k","value":"v","value":null}"#),
        "value: the field appears twice",
    )
    .await;
    assert_eq!(
        run_ok(call_at(
            &broker,
            &format!("{READ} --topic t --format %T,%h,%s;")
        ))
        .await,
        "1769848200000,a=1,v;".repeat(2)
    );
}

#[tokio::test]
async fn a_huge_line_is_skipped_and_never_quoted_whole() {
    let broker = Broker::start();
    let huge = "x".repeat(1 << 20);

    let send = |rest: &str, text: String| {
        call_at(
            &broker,
            &format!(
                "kafka-console-producer --command-property max.request.size=20000 --topic {rest}"
            ),
        )
        .piped_input(text.as_bytes())
    };

    let reason = "line 2 was not delivered: the record is larger than max.request.size";
    assert_fails(send("lines", format!("a\n{huge}\nb\n")), reason).await;
    assert_fails(
        send(
            "json --input json",
            format!("{{\"value\":\"a\"}}\n{{\"value\":\"{huge}\"}}\n{{\"value\":\"b\"}}\n"),
        ),
        reason,
    )
    .await;

    for topic in ["lines", "json"] {
        assert_eq!(
            run_ok(call_at(&broker, &format!("{READ} --topic {topic}"))).await,
            "a\nb\n"
        );
    }

    let record = format!("{{\"value\":\"{}\"}}", &huge[..5000]);
    run_ok(send(
        "list --input json",
        format!("[{}]\n", vec![record; 200].join(",")),
    ))
    .await;
    assert_eq!(
        run_ok(call_at(&broker, &format!("{READ} --topic list")))
            .await
            .lines()
            .count(),
        200
    );

    for rest in ["t --format %k:%s", "t --reader-property parse.key=true"] {
        assert_fails(send(rest, huge[..10_000].to_owned()), "xx…").await;
    }
}
