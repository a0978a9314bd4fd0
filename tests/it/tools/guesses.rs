//! Tests that destructive commands reject ambiguous times, names and files.

use std::path::Path;

use test_support::broker::Broker;

use super::{assert_fails, call_at, produce, run_ok};

/// The commands that delete records or move offsets by time. The time is appended.
const BY_TIME: [&str; 5] = [
    "kafka-delete-records --topic t --yes|--before-time",
    "kafka-consumer-groups --group g --topic t --reset-offsets --execute|--to-datetime",
    "kafka-share-groups --group s --topic t --reset-offsets --execute|--to-datetime",
    "kafka-streams-groups --group g --input-topic t --reset-offsets --execute|--to-datetime",
    "kafka-streams-application-reset --application-id g --input-topics t|--to-datetime",
];

/// All other commands that accept a time.
const WITH_TIME: [&str; 3] = [
    "kafka-console-consumer --topic t --exit-at-end|--from",
    "kafka-console-consumer --topic t --exit-at-end|--to",
    "kafka-console-producer --topic t|--timestamp",
];

/// All commands that accept an offsets file for group `g`.
const BY_OFFSETS: [&str; 3] = [
    "kafka-consumer-groups --group g --reset-offsets --execute|--from-file",
    "kafka-streams-groups --group g --reset-offsets --execute|--from-file",
    "kafka-streams-application-reset --application-id g --input-topics t|--from-file",
];

fn file(dir: &Path, text: &str) -> String {
    let path = dir.join("file");
    std::fs::write(&path, text).expect("room");
    path.display().to_string()
}

#[tokio::test]
#[ignore = "slow"]
async fn an_ambiguous_time_is_rejected() {
    let broker = Broker::start();
    for age in ["-3h", "-1h", "-1m"] {
        run_ok(
            call_at(
                &broker,
                &format!("kafka-console-producer --topic t --timestamp={age}"),
            )
            .input(age.as_bytes()),
        )
        .await;
    }

    for line in BY_TIME.iter().chain(&WITH_TIME) {
        for (time, meant) in [
            ("-2h ago", "did you mean -2h"),
            ("--2h", "did you mean -2h"),
            ("+2h ago", "did you mean -2h"),
            ("1769848200", "looks like seconds"),
            ("1769848200000000", "looks like microseconds"),
            ("1769848200000000000", "looks like nanoseconds"),
            ("20260131083000", "did you mean 2026-01-31T08:30:00?"),
            ("202601310830", "did you mean 2026-01-31T08:30:00?"),
        ] {
            assert_fails(call_at(&broker, &format!("{line}|{time}")), meant).await;
        }
    }

    for line in BY_TIME {
        assert_fails(
            call_at(&broker, &format!("{line}|2200-01-01T00:00:00.000")),
            "is in the future",
        )
        .await;
        assert_fails(
            call_at(&broker, &format!("{line}|-1d|12h")),
            "quote values that contain spaces",
        )
        .await;
    }

    for line in [BY_TIME[1], BY_TIME[3], BY_TIME[4]] {
        for length in ["-90m", "-PT1H", "PT-1H", "-90m ago"] {
            let line = line.replace("--to-datetime", "--by-duration");
            assert_fails(call_at(&broker, &format!("{line}|{length}")), "duration").await;
        }
    }

    for line in [
        "kafka-topics --alter --topic t|--config",
        "kafka-configs --alter --topic t|--add-config",
    ] {
        assert_fails(
            call_at(&broker, &format!("{line}|retention.ms=500us")),
            "not a whole number",
        )
        .await;
        assert_fails(
            call_at(&broker, &format!("{line}|retention.ms=1ms ago")),
            "negative duration",
        )
        .await;
    }

    assert_fails(
        call_at(
            &broker,
            "kafka-topics --alter --topic t --config retention.ms=1,000h",
        ),
        "can mean 1000h or 1.000h",
    )
    .await;

    let said = call_at(
        &broker,
        "kafka-configs --alter --add-config retention.ms=7d,retention.ms=-1 --topic t| ",
    )
    .transcript()
    .await;
    assert!(said.contains("using the last value"), "{said}");
    assert!(
        run_ok(call_at(&broker, "kafka-configs --describe --topic t"))
            .await
            .contains("retention.ms=-1 ")
    );
    assert_fails(
        call_at(
            &broker,
            "kafka-delete-records --topic t --yes --before-offset -1",
        ),
        "use --all",
    )
    .await;

    let reset = "kafka-consumer-groups --group g --topic t --reset-offsets --dry-run \
                 --export|--by-duration|90m ago";
    assert_eq!(run_ok(call_at(&broker, reset)).await, "t,0,1\n\n");
    run_ok(call_at(
        &broker,
        &format!("{}|1969-12-31T23:59:59.999", BY_TIME[0]),
    ))
    .await;
    run_ok(call_at(&broker, &format!("{}|2h ago", BY_TIME[0]))).await;

    let read = call_at(
        &broker,
        "kafka-console-consumer --topic t --exit-at-end --from 2001-01-01T13:58Z",
    )
    .transcript()
    .await;
    assert!(read.contains("\n-1h\n-1m\n! Processed"), "{read}");
    assert!(!read.contains("-3h"), "{read}");
}

#[tokio::test]
async fn mutating_commands_treat_names_literally() {
    let broker = Broker::start();
    broker.connect().create_topic("pay-v1", 1);

    for line in [
        "kafka-topics --delete",
        "kafka-topics --alter --partitions 2",
        "kafka-reassign-partitions --execute --yes --to-brokers 1",
    ] {
        for name in ["pay.v1", "pay.v1,other", "pay.v1,tmp-.*", "\"pay.v1\""] {
            assert_fails(
                call_at(&broker, &format!("{line} --topic {name}")),
                "does not exist",
            )
            .await;
        }
    }

    run_ok(call_at(
        &broker,
        "kafka-topics --delete --if-exists --topic pay.v1",
    ))
    .await;
    assert_fails(
        call_at(&broker, "kafka-topics --delete --topic pay-v1 old"),
        "quote values that contain spaces",
    )
    .await;
    assert_eq!(
        run_ok(call_at(&broker, "kafka-topics --list")).await,
        "pay-v1\n"
    );

    run_ok(call_at(&broker, "kafka-topics --delete --topic pay.*")).await;
    assert_eq!(run_ok(call_at(&broker, "kafka-topics --list")).await, "\n");

    produce(&broker, "shop-v2-counts-changelog", "a\n").await;
    run_ok(call_at(
        &broker,
        "kafka-consumer-groups --group shop-v2 --topic shop-v2-counts-changelog --reset-offsets \
         --to-latest --execute",
    ))
    .await;
    assert_fails(
        call_at(
            &broker,
            "kafka-streams-application-reset --application-id shop --yes",
        ),
        "may belong to application 'shop-v2'",
    )
    .await;
}

#[tokio::test]
async fn a_file_of_offsets_is_applied_whole_or_not_at_all() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    broker.connect().create_topic("t", 2);
    run_ok(call_at(&broker, "kafka-console-producer --topic t --partition 0").input(b"a\nb\nc\n"))
        .await;

    let with =
        |line: &str, text: &str| call_at(&broker, &format!("{line}|{}", file(dir.path(), text)));
    for line in BY_OFFSETS {
        for (text, reason) in [
            (
                "t,0,1,500\nt,1,20\n",
                "the file begins with 4 columns, and this row has 3",
            ),
            (
                "t,1,20\nt,0,1,500\n",
                "the file begins with 3 columns, and this row has 4",
            ),
            (
                "topic,partition,offset,note\nt,0,1,500,\n",
                "the file begins with 4 columns, and this row has 5",
            ),
            ("t,0,1\nt,0,2\n", "a second offset for t-0"),
            ("t,0,-1\n", "'-1' is not an offset"),
            ("g,t,0,1\nG,t,1,0\n", "did you mean 'g'?"),
            (
                "topic,partition,current-offset,log-end-offset\nt,0,1,3\n",
                "several columns could be the offset",
            ),
            (&"x".repeat(100_000), "xx…"),
        ] {
            assert_fails(with(line, text), reason).await;
        }
    }

    assert_fails(
        with(
            "kafka-consumer-groups --group g --topic t:1 --reset-offsets --execute|--from-file",
            "t,0,1\n",
        ),
        "does not name",
    )
    .await;

    let both = "kafka-consumer-groups --group g --group h --reset-offsets --execute|--from-file";
    assert_fails(with(both, "g,t,0,1\nh,t,7,1\n"), "has no partition 7").await;
    assert_eq!(
        run_ok(call_at(&broker, "kafka-consumer-groups --list"))
            .await
            .trim(),
        ""
    );

    let export = "kafka-consumer-groups --group g --reset-offsets --dry-run --export|--from-file";
    assert_eq!(
        run_ok(with(export, "sep=;\nOffset;Note;Partition;Topic\n2;;0;t\n")).await,
        "t,0,2\n\n"
    );
    assert_eq!(run_ok(with(export, "t,0,2\nt,0,2\n")).await, "t,0,2\n\n");
    assert_eq!(
        run_ok(with(export, "g,t,0,2\ng2,t,1,0\n")).await,
        "t,0,2\n\n"
    );

    // A similar name counts as a typo only if no such group exists.
    assert_fails(with(export, "g,t,0,2\ngb,t,1,0\n"), "did you mean 'g'?").await;
    run_ok(call_at(
        &broker,
        "kafka-consumer-groups --group gb --topic t:1 --reset-offsets --to-earliest --execute",
    ))
    .await;
    assert_eq!(
        run_ok(with(export, "g,t,0,2\ngb,t,1,0\n")).await,
        "t,0,2\n\n"
    );

    let said = with(export, "g,t,0,1\nh,t,0,2\nh,t,1,0\n")
        .transcript()
        .await;
    assert!(
        said.ends_with(
            "\nt,0,1\n\n! kafka-consumer-groups: 2 rows of the file are for other groups, such as \
             'h', and not used\n"
        ),
        "{said}"
    );
}

#[tokio::test]
async fn every_json_file_is_read_by_the_same_rules() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    produce(&broker, "orders", "a\n").await;

    let with =
        |line: &str, text: &str| call_at(&broker, &format!("{line}|{}", file(dir.path(), text)));
    let partitions =
        r#"{"Partitions":[{"TOPIC":"orders","partition":"0","offset":0,"replicas":[1]}]}"#;
    for (line, text) in [
        ("kafka-delete-records|--offset-json-file", partitions),
        (
            "kafka-leader-election --election-type preferred|--path-to-json-file",
            partitions,
        ),
        (
            "kafka-reassign-partitions --verify|--reassignment-json-file",
            partitions,
        ),
        (
            "kafka-reassign-partitions --generate --broker-list 1|--topics-to-move-json-file",
            r#"{"topics":[{"TOPIC":"orders"}]}"#,
        ),
    ] {
        run_ok(with(line, text)).await;
        for (text, reason) in [
            (
                text.replace("\"TOPIC\"", "\"TOPIC\":\"other\",\"TOPIC\""),
                "'TOPIC' is there twice",
            ),
            (
                text.replace("\"TOPIC\"", "\"topic\":\"other\",\"TOPIC\""),
                "'TOPIC' is there twice",
            ),
            (text.replace("TOPIC", "topik"), "did you mean 'topic'?"),
            (text.replace("orders", "oders"), "did you mean 'orders'?"),
            (
                text.replace("orders", "my orders"),
                "\"my orders\" is not a valid topic name",
            ),
            (format!("// plan\n{text}"), "remove the comment"),
            (format!("```json\n{text}\n```"), "remove the lines with ```"),
        ] {
            assert_fails(with(line, &text), reason).await;
        }
    }
}
