//! Tests of the console consumer's search by field, key and offset, and of its terminal output.

use bytes::Bytes;
use ottla_client_core::producer::partition_for_key;
use ottla_wire::protocol::batch::{BatchBuilder, RecordHeader};
use ottla_wire::protocol::compression::Compression;
use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::terminal::on_terminal;
use super::{assert_fails, call_at, produce, run_ok};

const ALL: &str = "kafka-console-consumer --from-beginning --exit-at-end --quiet";

fn consume(broker: &Broker, flags: &str) -> Call {
    call_at(broker, &format!("kafka-console-consumer|--quiet|{flags}"))
}

async fn stdout_and_stderr(mut call: Call) -> (String, String) {
    let output = call.output().await;
    assert!(output.status.success(), "{output:?}");
    let [out, err] = [output.stdout, output.stderr]
        .map(|bytes| String::from_utf8_lossy(&bytes).replace("kafka-console-consumer: ", ""));
    (out, err)
}

fn batch(records: &[(&[u8], &[u8])]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    let headers = [RecordHeader {
        key: "h".into(),
        value: Some(Bytes::from_static(b"\0\xff")),
    }];
    for (key, value) in records {
        builder
            .append(1_700_000_000_000, Some(key), Some(value), &headers)
            .expect("a small record");
    }
    builder.finish().expect("a batch")
}

const ORDERS: &str = "{\"id\":1,\"amount\":50}\n{\"id\":2,\"amount\":150.10}\nhello\n[1]\n{\"id\":3,\"amount\":\"7\"}\n";

#[tokio::test]
async fn where_filters_records_and_reports_those_that_it_cannot_evaluate() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", ORDERS).await;
    let search = |flags: &str| {
        consume(
            &broker,
            &format!("--topic|t|--from-beginning|--exit-at-end|{flags}"),
        )
    };
    for flags in [
        "--where|.id",
        "--select|.id",
        "--where|$offset > 2|--select|.id",
    ] {
        assert_fails(search(flags), "could not read every record").await;
    }

    let accepting = "--skip-message-on-error|--where|.amount > 100|--select|{amount, $offset}";
    let (out, err) = stdout_and_stderr(search(accepting)).await;
    assert_eq!(
        out,
        "{\"amount\":150.10,\"offset\":1}\n{\"amount\":\"7\",\"offset\":4}\n"
    );
    assert_eq!(
        err,
        "--where skipped values that are not JSON: 1 record, at offset 2 of t-0\n\
         --where failed on and skipped 1 record, at offset 3 of t-0: cannot index [1] with \
         \"amount\"\n\
         --where compared a string with a number in 1 record, at offset 4 of t-0; jq sorts strings \
         after numbers, so convert it with tonumber\n"
    );

    let (out, err) =
        stdout_and_stderr(search("--skip-message-on-error|--where|.amout > 100")).await;
    assert!(
        out.is_empty()
            && err.ends_with("--where: no record had the field .amout; did you mean .amount?\n"),
        "{err}"
    );
    assert_eq!(
        run_ok(search("--where|$offset > 0|--where|$offset < 3")).await,
        "{\"id\":2,\"amount\":150.10}\nhello\n"
    );
    assert_eq!(
        run_ok(search(
            "--select|\"#\\(.id)\", .id|--raw-output|--max-messages|1|--format|%o=%s;"
        ))
        .await,
        "0=#1;0=1;"
    );
    assert_eq!(
        run_ok(consume(
            &broker,
            "--topic|t|--tail|1|--exit-at-end|--skip-message-on-error|--where|.id < 3|--select|.id"
        ))
        .await,
        "2\n"
    );

    let (_, err) = stdout_and_stderr(consume(
        &broker,
        "--topic|t|--tail|1|--exit-at-end|--where|.amount > 100",
    ))
    .await;
    assert!(err.contains("a string with a number in 1 record,"), "{err}");

    let before_text = consume(
        &broker,
        "--topic|t|--tail|1|--offset|..2|--where|.id > 0|--select|.id",
    );
    assert_eq!(
        stdout_and_stderr(before_text).await,
        ("2\n".to_owned(), String::new())
    );

    let skipping = "--topic|t|--tail|2|--exit-at-end|--skip-message-on-error|--select|def f: f + \
                    1; if $offset == 3 then f else $offset end";
    let (out, err) = stdout_and_stderr(consume(&broker, skipping)).await;
    assert!(
        out == "4\n" && err.starts_with("skipped: the record at offset 3"),
        "{out}{err}"
    );
    assert_fails(
        search("--where|def f: f + 1; f"),
        "offset 0 of t-0 cannot be printed: --where was stopped, because",
    )
    .await;
    assert_fails(
        call("kafka-console-consumer --topic t --where .a>"),
        "--where: value expected at the end",
    )
    .await;
}

#[tokio::test]
async fn a_tombstone_is_not_an_unreadable_record() {
    let broker = Broker::start();
    let records = br#"[{"key": "a", "value": {"n": "x"}}, {"key": "a", "value": null}]"#;
    run_ok(call_at(&broker, "kafka-console-producer --topic t --input json").input(records)).await;

    for (flags, expected) in [
        ("--where=.n|test(\"x\")", r#"9:{"n":"x"};"#),
        ("--select=.n|ascii_upcase", r#"3:"X";"#),
        ("--select=.", r#"9:{"n":"x"};-1:;"#),
    ] {
        let search = call_at(&broker, &format!("{ALL} --topic t --format %S:%s;"));
        let printed = stdout_and_stderr(search.argument(flags)).await;
        assert_eq!(printed, (expected.to_owned(), String::new()), "{flags}");
    }
}

#[tokio::test]
async fn a_group_loses_no_record_to_a_search() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    produce(&broker, "t", "1\n2\n3\n").await;

    let member = |flags: &str| call_at(&broker, &format!("{ALL} --topic t --group g{flags}"));
    for flags in [" --where .>1", " --select .", " --key k"] {
        assert_fails(member(flags), "the group would never get the records").await;
    }

    assert_fails(
        call_at(
            &broker,
            "kafka-console-share-consumer --topic t --where .>1",
        ),
        "would use up the delivery attempts",
    )
    .await;
    assert_eq!(
        run_ok(member(
            " --where .>1 --command-property enable.auto.commit=false"
        ))
        .await,
        "2\n3\n"
    );
    assert_fails(
        member(" --yes").argument("--where=def f: f + 1; . > 1 and f"),
        "offset 1 of t-0",
    )
    .await;
    assert_eq!(
        run_ok(member("")).await,
        "2\n3\n",
        "the record at which a filter was stopped is not committed"
    );
}

#[tokio::test]
async fn numbers_with_a_schema_are_compared_as_numbers() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let avro =
        r#"{"type":"record","name":"R","fields":[{"name":"amount","type":["null","int","long"]}]}"#;
    let proto = "syntax = \"proto3\";\nmessage R { uint64 amount = 1; }\n";
    let json = r#"{"type":"object"}"#;

    for (name, schema, small, large, number) in [
        (
            "r.avsc",
            avro,
            r#"{"amount":{"long":5}}"#,
            r#"{"amount":9007199254740993}"#,
            "9007199254740993",
        ),
        (
            "r.proto",
            proto,
            r#"{"amount":"5"}"#,
            r#"{"amount":"18446744073709551615"}"#,
            "18446744073709551615",
        ),
        (
            "r.json",
            json,
            r#"{"amount":5}"#,
            r#"{"amount":100.50}"#,
            "100.50",
        ),
    ] {
        let file = dir.path().join(name);
        std::fs::write(&file, schema).expect("written");
        let flags = format!("--topic {name} --value-schema {}", file.display());
        let producer = call_at(
            &broker,
            &format!("kafka-console-producer {flags} --value-schema-id 7"),
        );
        run_ok(producer.input(format!("{small}\n{large}\n").as_bytes())).await;

        let search =
            |more: &str| call_at(&broker, &format!("{ALL} {flags} --where .amount>100{more}"));
        assert_eq!(
            stdout_and_stderr(search("")).await,
            (format!("{large}\n"), String::new()),
            "{name} is printed as without the condition"
        );
        assert_eq!(
            run_ok(search(" --select .amount")).await,
            format!("{number}\n")
        );

        let undecoded = call_at(
            &broker,
            &format!("{ALL} --topic {name} --where .amount>100"),
        );
        assert_fails(undecoded, "it may have a schema").await;
    }
}

#[tokio::test]
async fn a_key_is_looked_for_in_all_partitions_unless_a_flag_narrows_them() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("t", 5);

    let number = 17i64.to_be_bytes();
    for key in [&b"eu"[..], &number, b"long"] {
        connection.produce(
            "t",
            partition_for_key(key, 5),
            batch(&[(b"other", b"no"), (key, b"home")]),
            -1,
        );
    }

    let elsewhere = |key: &[u8]| (partition_for_key(key, 5) + 1) % 5;
    for key in [&b"eu"[..], b"us"] {
        connection.produce("t", elsewhere(key), batch(&[(key, b"away")]), -1);
    }

    let search = |flags: &str| call_at(&broker, &format!("{ALL} --topic t {flags}"));
    for flags in [
        "eu --partitioner murmur2",
        "17 --key-deserializer long",
        "0x0000000000000011 --key-deserializer hex",
        "long --key-deserializer string",
        // A key that looks like the name of a deserializer is still a key.
        "long",
    ] {
        assert_eq!(
            stdout_and_stderr(search(&format!("--key {flags}"))).await,
            ("home\n".to_owned(), String::new()),
            "{flags}"
        );
    }

    let (out, err) = stdout_and_stderr(search("--key us --partitioner murmur2")).await;
    let place = format!(
        "found no record with the key us in t-{}; ",
        partition_for_key(b"us", 5)
    );
    assert!(
        out.is_empty() && err.starts_with(&place) && err.contains("omit --partitioner"),
        "{err}"
    );
    assert_eq!(run_ok(search("--key us")).await, "away\n");
    assert_eq!(
        run_ok(search(&format!(
            "--key eu --partition {}",
            elsewhere(b"eu")
        )))
        .await,
        "away\n"
    );
    assert!(
        stdout_and_stderr(search("--key 17"))
            .await
            .1
            .contains("--key-deserializer long")
    );

    connection.create_topic("numbers", 1);
    connection.produce("numbers", 0, batch(&[(&b"k"[..], &number[..])]), -1);
    let selected =
        format!("{ALL} --topic numbers --value-deserializer long --filter-value ^17 --select .+1");
    assert_eq!(run_ok(call_at(&broker, &selected)).await, "18\n");
    assert_fails(
        search("--key x --key-deserializer long"),
        "is not a valid value for LongDeserializer",
    )
    .await;

    assert_eq!(
        run_ok(search("--key eu --partitioner murmur2").variable("KAFKA_CLI_COMPAT", "4.3")).await,
        "home\n"
    );
}

#[tokio::test]
async fn lists_of_partitions_and_ranges_of_offsets_are_read() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    for topic in ["t", "u"] {
        connection.create_topic(topic, 4);
        for partition in 0..4 {
            connection.produce(topic, partition, batch(&[(&b"k"[..], &b"v"[..]); 4]), -1);
        }
    }

    let places = |flags: &str| {
        call_at(
            &broker,
            &format!("kafka-console-consumer --format %t%p@%o\\n --topic {flags}"),
        )
    };

    for (flags, expected) in [
        ("t --partition 0,2-3 --offset 1..2", "t0@1 t2@1 t3@1"),
        ("t --partition 1 --offset 1..=2", "t1@1 t1@2"),
        ("t --offset 3..100", "t0@3 t1@3 t2@3 t3@3"),
        ("t --partition 1 --offset 50..100", ""),
        ("t --partition 0,1 --offset 3 --exit-at-end", "t0@3 t1@3"),
        ("t --partition 1 --offset ..3 --tail 1", "t1@2"),
        (
            "t,u --partition 1 --offset ..1 --from-beginning",
            "t1@0 u1@0",
        ),
    ] {
        let out = run_ok(places(flags)).await;
        let mut lines: Vec<&str> = out.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines.join(" "), expected, "{flags}");
    }

    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(
        &file,
        r#"{"partitions":[{"topic":"t","partition":0,"offset":2}],"version":1}"#,
    )
    .expect("written");

    run_ok(call_at(
        &broker,
        &format!(
            "kafka-delete-records --offset-json-file {} --yes",
            file.path().display()
        ),
    ))
    .await;

    let (out, err) = stdout_and_stderr(places("t --partition 0 --offset 0..3")).await;
    assert!(
        out == "t0@2\n" && err.starts_with("offset 0 is deleted in t-0"),
        "{out}{err}"
    );

    for (flags, words) in [
        ("t --partition 0,9", "topic 't' has no partition 9"),
        ("t --partition 3-1", "write 1-3"),
        ("t --offset 5..5", "is empty"),
        ("t --offset 1..x", "takes a range as in"),
        ("t --offset 1..2 --group g", "does not work in a group"),
        ("t,missing", "topic 'missing' does not exist"),
    ] {
        assert_fails(places(flags), words).await;
    }

    assert_fails(
        places("t --partition 0,1").variable("KAFKA_CLI_COMPAT", "4.3"),
        "Cannot parse argument '0,1'",
    )
    .await;
}

#[tokio::test]
async fn records_are_pretty_printed_on_a_terminal_and_unchanged_in_a_pipe() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    let value = r#"{"a":1.10,"a":[true,"x"],"e":{}}"#;
    connection.produce(
        "t",
        0,
        batch(&[(b"\0\x11", value.as_bytes()), (b"k\n", b"\x1b[2J")]),
        -1,
    );

    let read = |flags: &str| call_at(&broker, &format!("{ALL} --topic t{flags}"));
    let columns =
        read(" --formatter-property print.key=true --formatter-property print.headers=true")
            .variable("NO_COLOR", "1");
    assert_eq!(
        on_terminal(columns.command, 80, "").await,
        "h:0x00ff\t0x0011\t{\n  \"a\": 1.10,\n  \"a\": [\n    true,\n    \"x\"\n  ],\n  \"e\": {}\n}\nh:0x00ff\tk\\n\t\\u001b[2J\n"
    );
    assert!(
        on_terminal(read("").command, 80, "")
            .await
            .starts_with("{\n  \x1b[1m\"a\"\x1b[0m: \x1b[35m1.10\x1b[0m,\n")
    );

    for plain in [
        read(" --output plain"),
        read("").variable("KAFKA_CLI_COMPAT", "4.3"),
    ] {
        assert_eq!(
            on_terminal(plain.command, 80, "").await,
            format!("{value}\n\\u001b[2J\n")
        );
    }

    assert_eq!(
        run_ok(read(" --color always")).await,
        format!("{value}\n\x1b[2J\n")
    );

    let encoded = read(
        " --key-deserializer hex --value-deserializer base64 --headers-deserializer hex --format \
         %k,%s,%h --key 6b0a",
    );
    assert_eq!(run_ok(encoded).await, "6b0a,G1sySg==,h=00ff");
}
