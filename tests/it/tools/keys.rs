//! Tests the console tools with other clients' keys: partitioners, tombstones and serializers, and
//! the offsets that the producer prints.

use std::collections::BTreeSet;
use std::process::Stdio;

use serde_json::Value;
use test_support::broker::Broker;
use test_support::call::Call;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::{assert_fails, call_at, run_ok};

/// The partitions, out of 6, that librdkafka's `consistent_random` and Sarama choose.
const CRC32: [(&str, i32); 4] = [("a", 3), ("u1", 2), ("foobar", 5), ("123456789", 2)];
const FNV1A: [(&str, i32); 4] = [("a", 0), ("u1", 3), ("foobar", 0), ("123456789", 0)];
const KEYS: &str = "a\nu1\nfoobar\n123456789\n";

fn produce(broker: &Broker, arguments: &str, input: &str) -> Call {
    call_at(broker, &format!("ottla produce {arguments}")).input(input.as_bytes())
}

async fn consume(broker: &Broker, arguments: &str) -> String {
    run_ok(call_at(broker, &format!("ottla consume {arguments}"))).await
}

async fn stderr(mut call: Call) -> String {
    let output = call.output().await;
    assert!(output.status.success(), "{}: {output:?}", call.line);
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Creates a topic with 6 partitions, and writes the value `v` for each key to its partition.
async fn create_with_keys(broker: &Broker, topic: &str, keys: &[(&str, i32)]) {
    broker.connect().create_topic(topic, 6);
    let lines: Vec<String> = keys
        .iter()
        .map(|(key, partition)| format!("{partition},{key},v\n"))
        .collect();
    run_ok(produce(
        broker,
        &format!("{topic} -f %p,%k,%s"),
        &lines.concat(),
    ))
    .await;
}

/// Returns the partitions of the records that these flags send.
async fn partitions(broker: &Broker, arguments: &str, input: &str) -> String {
    let arguments = format!("{arguments} --print-offsets");
    let printed = run_ok(produce(broker, &arguments, input)).await;
    let partitions = printed.lines().filter_map(|line| line.split(':').nth(1));
    partitions.collect()
}

#[tokio::test]
async fn keys_follow_the_partitioner_that_fits_the_topic() {
    let broker = Broker::start();
    for (name, keys) in [("crc32", CRC32), ("fnv1a", FNV1A)] {
        // The other keys are new to the topic.
        create_with_keys(&broker, name, &keys[..1]).await;
        let expected = String::from_iter(keys.map(|(_, partition)| partition.to_string()));

        let parsed = "--reader-property parse.key=true --reader-property key.separator=,";
        for flags in ["-f %k,%s", parsed] {
            let lines = KEYS.replace('\n', ",w\n");
            run_ok(produce(&broker, &format!("{name} {flags}"), &lines)).await;
        }
        let tombstones = partitions(&broker, &format!("{name} --tombstone"), KEYS).await;
        assert_eq!(tombstones, expected);

        let placed = consume(&broker, &format!("{name} --format %k,%p\\n")).await;
        assert_eq!(BTreeSet::from_iter(placed.lines()).len(), 4, "{placed}");
    }

    // Java's partitioner puts this key in partition 4.
    create_with_keys(&broker, "t", &CRC32).await;
    let chosen = partitions(&broker, "t -k a --partitioner murmur2", "v").await;
    assert_eq!(chosen, "4");
    let kafkas = "kafka-console-producer --topic t --key a --print-offsets";
    assert_eq!(
        run_ok(call_at(&broker, kafkas).input(b"v")).await,
        "t:4:1\n"
    );
}

#[tokio::test]
async fn latest_reports_tombstones_that_have_missed() {
    let broker = Broker::start();
    create_with_keys(&broker, "t", &CRC32).await;
    let latest = || call_at(&broker, "ottla consume t --latest");

    let misplaced = produce(&broker, "t --tombstone --partitioner murmur2", "a\nu1\n");
    run_ok(misplaced).await;
    assert_eq!(run_ok(latest()).await.lines().count(), 4);
    assert!(stderr(latest()).await.contains("some keys are not deleted"));

    assert_eq!(stderr(produce(&broker, "t --tombstone", KEYS)).await, "");
    assert_eq!(run_ok(latest()).await, "");
    assert_eq!(stderr(latest()).await, "");
}

#[tokio::test]
async fn a_tombstone_is_sent_once_if_that_is_known_to_suffice() {
    let broker = Broker::start();
    for (topic, partitions) in [("empty", 6), ("one", 1), ("java", 6), ("keyless", 6)] {
        broker.connect().create_topic(topic, partitions);
    }
    run_ok(produce(
        &broker,
        "one -f %k,%s --partitioner fnv1a",
        "a,v\nb,v\n",
    ))
    .await;
    run_ok(produce(&broker, "keyless", "v\n")).await;
    create_with_keys(&broker, "crc32", &CRC32).await;

    // Empty keys and deleted records may be anywhere. The latter share a batch with a live one.
    run_ok(produce(
        &broker,
        "java -f %p,%k,%s",
        "0,a,v\n0,foobar,v\n1,,v\n4,u1,v\n",
    ))
    .await;
    run_ok(call_at(
        &broker,
        "kafka-delete-records --topic java --partitions 0 --before-offset 1 --yes",
    ))
    .await;

    for arguments in [
        "empty",
        "one",
        "java",
        "keyless",
        "crc32 -p 3",
        "crc32 -X partitioner=consistent_random",
        "new --create",
    ] {
        let sent = partitions(&broker, &format!("{arguments} --tombstone -k a"), "").await;
        assert_eq!(sent.len(), 1, "{arguments}");
    }
}

#[tokio::test]
async fn no_old_value_survives_after_partitions_were_added() {
    let broker = Broker::start();
    for (topic, policy, count) in [
        ("events", "delete", 500),
        ("small", "compact", 20),
        ("large", "compact", 500),
    ] {
        broker
            .connect()
            .create_topic_with(topic, 2, &[("cleanup.policy", policy)]);
        let send = |flags: &str| {
            produce(
                &broker,
                &format!("{topic} -f %k:%s{flags}"),
                &keyed_lines(0, count),
            )
        };
        run_ok(send("")).await;
        let alter = format!("kafka-topics --alter --topic {topic} --partitions 5 --yes");
        run_ok(call_at(&broker, &alter)).await;

        let shown = consume(&broker, &format!("{topic} --verbose --key k7")).await;
        assert!(shown.contains("key: k7\nv\n"), "{shown}");

        // Only a sample of the whole topic shows where each key is.
        let keys = format!("{topic} --format %k,%p\\n");
        if topic == "large" {
            assert_fails(send(""), "(nothing was sent); delete the keys with").await;
        } else {
            assert_eq!(stderr(send("")).await, "");
            let places = consume(&broker, &keys).await;
            let is_split = BTreeSet::from_iter(places.lines()).len() > count;
            assert_eq!(is_split, topic == "events");
        }

        let delete = format!("kafka-console-producer --topic {topic} --tombstone --key k7");
        let printed = run_ok(call_at(&broker, &format!("{delete} --print-offsets"))).await;
        assert_eq!(printed.lines().count(), 5, "{topic}");
        run_ok(send(" --partitioner murmur2")).await;
    }
}

#[tokio::test]
async fn a_topic_that_is_larger_than_the_sample_gets_tombstones_everywhere() {
    let broker = Broker::start();
    export_of(&broker, "t", 3, "", &keyed_lines(0, 1000)).await;
    assert_eq!(partitions(&broker, "t --tombstone", "k0").await, "012");

    // The copies of a tombstone are no reason to refuse an import with the same partitions.
    let export = consume(&broker, "t --output json").await;
    run_ok(produce(&broker, "t --input json", &export)).await;
}

#[tokio::test]
async fn repartitioning_puts_no_record_after_a_newer_one_of_its_key() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 3);
    let value = r#"{"key":"k","partition":0,"timestamp":2,"value":"back"}"#;
    let tombstone = r#"{"key":"k","partition":1,"timestamp":1,"value":null}"#;
    let import = |lines: [&str; 2]| {
        let flags = "t --input json --repartition --allow-cleanup";
        produce(&broker, flags, &lines.join("\n"))
    };

    assert_fails(import([value, tombstone]), "(nothing was sent); sort").await;
    run_ok(import([tombstone, value])).await;
}

#[tokio::test]
async fn keys_need_no_permission_to_read() {
    let broker = Broker::with_properties(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    create_with_keys(&broker, "t", &CRC32).await;
    run_ok(call_at(
        &broker,
        "kafka-acls --add --allow-principal User:* --operation Write --topic t",
    ))
    .await;

    assert_fails(call_at(&broker, "ottla consume t"), "uthoriz").await;
    assert_eq!(stderr(produce(&broker, "t -k a", "v")).await, "");
    assert_eq!(partitions(&broker, "t --tombstone", "a").await, "012345");
}

#[tokio::test]
async fn a_key_is_found_whichever_partitioner_placed_it() {
    let broker = Broker::start();
    create_with_keys(
        &broker,
        "t",
        &[("a", 4), ("a", 3), ("a", 0), ("a", 1), ("", 5)],
    )
    .await;

    for (flags, partitions) in [
        ("-k a", "0134"),
        ("-k a --partitioner crc32", "3"),
        ("-k a --partitioner fnv1a", "0"),
        ("-k a -p 1,3", "13"),
        ("--key=", "5"),
    ] {
        let found = consume(&broker, &format!("t --format %p {flags}")).await;
        let sorted: BTreeSet<char> = found.chars().collect();
        assert_eq!(String::from_iter(sorted), partitions, "{flags}");
    }
}

#[tokio::test]
async fn the_random_partitioner_spreads_one_key() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 2);
    let call = produce(
        &broker,
        "t -k a -X partitioner=random --print-offsets",
        &"v\n".repeat(100),
    );

    let printed = run_ok(call).await;
    assert!(
        printed.contains("t:0:0") && printed.contains("t:1:0"),
        "{printed}"
    );
}

#[tokio::test]
async fn numbers_and_bytes_can_be_typed_searched_and_deleted() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 6);
    let serializers = "--key-serializer long --value-serializer base64";
    run_ok(produce(
        &broker,
        &format!("t -f %k,%s {serializers}"),
        "17,AP8=\n-1,\n",
    ))
    .await;

    let search = "t --key-deserializer long --value-deserializer hex --format %p,%K,%s -k 17";
    assert_eq!(consume(&broker, search).await, "5,8,00ff");

    // An import reverses the deserializers of an export.
    let export = "t --key-deserializer long --value-deserializer base64 --output json";
    let decoded = consume(&broker, export).await;
    let import = format!("copy --create --input json {serializers}");
    run_ok(produce(&broker, &import, &decoded)).await;
    let found = consume(&broker, &search.replacen('t', "copy", 1)).await;
    assert_eq!(found, "5,8,00ff");

    run_ok(produce(
        &broker,
        "t --tombstone --key-serializer long -k 17",
        "",
    ))
    .await;
    run_ok(produce(
        &broker,
        "t --tombstone --key-serializer hex",
        "ffffffffffffffff\n",
    ))
    .await;
    assert_eq!(consume(&broker, "t --latest").await, "");

    for (flags, message) in [
        (
            "--key-serializer long -k x",
            "--key 'x' cannot be read as long",
        ),
        (
            "--value-serializer integer",
            "line 2: the value 'x' cannot be read as integer",
        ),
        ("--value-serializer avro", "use one of hex, base64"),
        (
            "--value-serializer hex --value-schema a.avsc",
            "both a serializer and a schema",
        ),
    ] {
        let output = produce(&broker, &format!("t {flags}"), "1\nx\n")
            .output()
            .await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && said.contains(message),
            "{flags}: {said}"
        );
    }
}

#[tokio::test]
async fn the_size_limit_applies_to_the_serialized_value() {
    let broker = Broker::start();
    let hex = "ab".repeat(700_000);
    run_ok(produce(&broker, "t --create --value-serializer hex", &hex)).await;
    run_ok(produce(&broker, "t --value-serializer hex --file -", &hex)).await;
    assert_eq!(consume(&broker, "t --format %S,").await, "700000,700000,");
}

#[tokio::test]
async fn offsets_are_printed_in_input_order() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 3);
    let send = |flags: &str, input: &str| {
        produce(
            &broker,
            &format!("t -f %p,%s --print-offsets {flags}"),
            input,
        )
    };

    let (input, expected): (String, String) = (0..3000)
        .map(|n| {
            (
                format!("{},v\n", 2 - n % 3),
                format!("t:{}:{}\n", 2 - n % 3, n / 3),
            )
        })
        .collect();
    assert_eq!(run_ok(send("--batch-size 500", &input)).await, expected);
    assert_eq!(
        run_ok(send("--sync", "1,v\n0,v\n")).await,
        "t:1:1000\nt:0:1000\n"
    );

    // The record that is too large has no line.
    let input = format!("2,v\n2,{}\n2,v\n", "x".repeat(500));
    let output = send(
        "--output json --timestamp 5 --allow-cleanup -X max.request.size=300",
        "",
    )
    .piped_input(input.as_bytes())
    .output()
    .await;
    let objects: Vec<Value> = serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .map(|object| object.expect("JSON"))
        .collect();
    let object = |line, offset| serde_json::json!({"line": line, "topic": "t", "partition": 2, "offset": offset, "timestamp": 5});
    let (error, stored) = objects.split_last().expect("objects");
    assert_eq!(stored, [object(1, 1000), object(3, 1001)]);
    assert_eq!(error["error"]["code"], "MESSAGE_TOO_LARGE");
    assert_eq!(output.status.code(), Some(1));

    assert_eq!(run_ok(send("-X acks=0", "0,v\n")).await, "t:0:-\n");
}

#[tokio::test]
async fn an_offset_is_printed_while_the_input_is_still_open() {
    let broker = Broker::start();
    let mut command = call_at(&broker, "ottla produce t --create --print-offsets").command;
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = piped.kill_on_drop(true).spawn().expect("starts");

    let mut stdin = child.stdin.take().expect("piped");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    for expected in ["t:0:0", "t:0:1"] {
        stdin.write_all(b"v\n").await.expect("written");
        assert_eq!(
            lines.next_line().await.expect("read").as_deref(),
            Some(expected)
        );
    }

    // A closed output does not stop the sending.
    drop(lines);
    stdin.write_all(b"v\nv\n").await.expect("written");
    drop(stdin);
    assert!(child.wait().await.expect("ends").success());
    assert_eq!(consume(&broker, "t").await, "v\n".repeat(4));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_prompt_shows_each_offset_below_its_line() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let call = call_at(&broker, "ottla produce t --print-offsets");
    let screen = super::screen::Screen::start(call);

    screen.shows(&[">"]).await;
    screen
        .keys("one\rtwo\r")
        .shows(&[">one \n t:0:0 \n >two \n t:0:1 \n >"])
        .await;
}

/// Returns `count` lines of the form `KEY:v`, whose keys are numbered from `first`.
fn keyed_lines(first: usize, count: usize) -> String {
    (first..first + count)
        .map(|key| format!("k{key}:v\n"))
        .collect()
}

/// Creates a topic, sends lines to it with these flags, and returns its export.
async fn export_of(
    broker: &Broker,
    topic: &str,
    partitions: i32,
    flags: &str,
    lines: &str,
) -> String {
    broker.connect().create_topic(topic, partitions);
    run_ok(produce(broker, &format!("{topic} -f %k:%s{flags}"), lines)).await;
    consume(broker, &format!("{topic} --output json")).await
}

#[tokio::test]
async fn an_import_that_would_split_keys_sends_nothing_and_its_advice_works() {
    let broker = Broker::start();
    // The sample of a large topic lacks these keys, but shows the topic's partitioner.
    let letters = export_of(&broker, "letters", 1, "", &keyed_lines(1000, 20)).await;

    for (topic, first, count, flags) in [
        ("small", 1000, 20, ""),
        ("large", 0, 2000, ""),
        ("crc", 1000, 20, " --partitioner crc32"),
    ] {
        let before = export_of(&broker, topic, 4, flags, &keyed_lines(first, count)).await;
        let import =
            |more: &str| produce(&broker, &format!("{topic} --input json{more}"), &letters);

        let advice = "(nothing was sent); add --repartition to let keys choose the partitions, or \
                      --keep-partitions";
        assert_fails(import(""), advice).await;
        assert_fails(import("").piped_input(letters.as_bytes()), advice).await;
        assert_fails(import(" --dry-run"), advice).await;
        assert_eq!(
            consume(&broker, topic).await.lines().count(),
            before.lines().count()
        );

        assert_eq!(stderr(import(" --repartition")).await, "");
        let placed = consume(&broker, &format!("{topic} --format %k,%p\\n")).await;
        assert_eq!(placed.lines().count(), count + 20);
        assert_eq!(BTreeSet::from_iter(placed.lines()).len(), count);

        assert_eq!(stderr(import(" --keep-partitions")).await, "");
        assert_eq!(stderr(import(" -p 1")).await, "");
    }
}

#[tokio::test]
async fn an_import_that_splits_no_key_is_sent() {
    let broker = Broker::start();
    let lines = keyed_lines(0, 50);
    let java = export_of(&broker, "java", 4, "", &lines).await;
    let crc = export_of(&broker, "crc", 4, " --partitioner crc32", &lines).await;
    let custom = export_of(&broker, "custom", 4, " -p 2", &lines).await;
    broker.connect().create_topic("empty", 4);
    let keyless = r#"{"topic":"one","partition":0,"value":"v"}"#;

    for (topic, input) in [
        ("java", &*java),
        ("crc", &crc),
        ("custom", &custom),
        ("empty", &custom),
        ("java", keyless),
        ("java", r#"{"key":"k1","value":"v"}"#),
    ] {
        let call = produce(&broker, &format!("{topic} --input json"), input);
        assert_eq!(stderr(call).await, "", "{topic}");
    }
}

#[tokio::test]
async fn an_import_is_refused_if_later_records_would_split_its_keys() {
    let broker = Broker::start();
    export_of(&broker, "java", 4, "", &keyed_lines(0, 50)).await;
    broker.connect().create_topic("empty", 4);
    let others = export_of(&broker, "one", 1, "", &keyed_lines(100, 20)).await;

    for topic in ["java", "empty"] {
        let import = produce(&broker, &format!("{topic} --input json"), &others);
        assert_fails(import, "(nothing was sent); add --repartition").await;
    }
}

#[tokio::test]
async fn a_template_prints_and_reads_a_time_as_text() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("retention.ms", "-1")]);
    let time = "2026-01-31T10:30:00.250+02:00";
    for token in ["%d", "%T"] {
        run_ok(produce(
            &broker,
            &format!("t -f {token},%s"),
            &format!("{time},v\n"),
        ))
        .await;
    }

    let print = |flags: &str| {
        let line = format!("ottla consume t --format %T,%d\\n{flags}");
        run_ok(call_at(&broker, &line).variable("TZ", "EET-2"))
    };
    assert_eq!(print("").await, format!("1769848200250,{time}\n").repeat(2));
    assert_eq!(
        print(" -n 1 --formatter-property timestamp.format=%H:%M").await,
        "10:30,10:30\n"
    );
}

#[tokio::test]
async fn a_rate_holds_back_the_records_of_any_input() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (flags, input) in [
        ("", "1\n2\n"),
        (" --input values", "[1,2]"),
        (" --input csv", "id,name\n1,a\n2,b\n"),
        (" --input json", "{\"value\":1}\n{\"value\":2}\n"),
    ] {
        let before = consume(&broker, "t").await.lines().count();
        // The second record is due in eleven days.
        let arguments = format!("t --rate 0.000001 --print-offsets{flags}");
        let mut producer = produce(&broker, &arguments, input).command;
        let mut producer = producer
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("starts");

        let mut offsets = BufReader::new(producer.stdout.take().expect("a pipe")).lines();
        let first = offsets.next_line().await.expect("text");
        assert_eq!(first, Some(format!("t:0:{before}")));
        assert_eq!(
            consume(&broker, "t").await.lines().count(),
            before + 1,
            "{flags}"
        );
        producer.kill().await.expect("killed");

        run_ok(produce(&broker, &format!("t --rate 1000{flags}"), input)).await;
        assert_eq!(consume(&broker, "t").await.lines().count(), before + 3);
    }
}
