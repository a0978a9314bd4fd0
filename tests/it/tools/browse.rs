//! Tests the display and key bindings of `ottla browse` on a pseudo-terminal.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};
use ottla_wire::protocol::api_key::ApiKey;
use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::call;
use test_support::programs::{self};

use super::screen::{CLEAR, DOWN, ESC, Screen, UP, is_normal, text};
use super::{assert_fails, call_at, produce, run_ok};
use crate::client::proxy::{Proxy, ProxyMode};

/// 2026-01-01T00:00:00Z.
const NEW_YEAR: i64 = 1_767_225_600_000;
/// Disables retention, which would delete the test's old records.
const UNLIMITED_RETENTION: &[(&str, &str)] = &[("retention.ms", "-1")];

/// Writes records that are given as the console producer's JSON lines.
async fn write(broker: &Broker, topic: &str, records: impl IntoIterator<Item = Value>) {
    let lines: String = records
        .into_iter()
        .map(|record| format!("{record}\n"))
        .collect();
    run_ok(
        call_at(
            broker,
            &format!("kafka-console-producer|--topic|{topic}|--input|json"),
        )
        .input(lines.as_bytes()),
    )
    .await;
}

/// Creates `orders` with a record for each second. Order `n` has the key `kn`, and partition 3
/// stays empty. The others get their records at different rates.
async fn orders(broker: &Broker, count: i64) {
    broker
        .connect()
        .create_topic_with("orders", 4, UNLIMITED_RETENTION);
    let order = |n: i64| {
        let partition = [0, 1, 0, 2, 0, 0, 1][n as usize % 7];
        let value = json!({"n": n, "item": if n % 100 == 42 { "Tea" } else { "milk" }});
        json!({"partition": partition, "timestamp": NEW_YEAR + n * 1000, "key": format!("k{n}"), "value": value})
    };
    write(broker, "orders", (0..count).map(order)).await;
}

async fn exported(broker: &Broker, topic: &str) -> Vec<String> {
    let all = run_ok(call_at(
        broker,
        &format!(
            "kafka-console-consumer|--topic|{topic}|--from-beginning|--exit-at-end|--output|json"
        ),
    ))
    .await;
    sorted_lines(&all.replace(&format!("\"topic\":\"{topic}\""), ""))
}

fn sorted_lines(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[tokio::test]
async fn navigates_from_the_topic_list_to_a_record() {
    let broker = Broker::start();
    orders(&broker, 50).await;
    broker.connect().create_topic("audit", 1);
    let headers = json!([{"key": "trace", "value": "abc"}, {"key": "none", "value": null}]);
    let big = format!("{}the end", "line\n".repeat(100_000));
    let records = [
        json!({"value": big}),
        json!({"value": {"base64": "AP9LYWZrYQ=="}}),
        json!({"headers": headers, "value": {"a": [1, "x"]}}),
    ];
    write(&broker, "audit", records).await;

    let mut screen = Screen::start(call_at(&broker, "ottla browse").variable("KAFKA_LOG", "trace"));
    screen
        .shows(&[
            &broker.address.to_string(),
            " orders 4 50 ",
            " audit 1 3 ",
            "KiB",
            "2 topics",
            "? help",
        ])
        .await;

    screen
        .keys("s")
        .shows(&["by records"])
        .await
        .selects("orders")
        .await;
    screen
        .keys("?")
        .shows(&["jump to a time", "records at its offset"])
        .await
        .keys("x")
        .lacks("jump to a time")
        .await;

    screen
        .keys("/AUD")
        .lacks("orders")
        .await
        .keys("\r")
        .shows(&["3 records in 1 partition"])
        .await
        .selects(r#"{"a":[1,"x"]}"#)
        .await;

    screen
        .keys("\r")
        .shows(&[
            " Offset 2 of partition 0 ",
            " trace: abc \n none: null \n",
            " { \n \"a\": [ \n 1, \n \"x\" \n ] \n } \n",
        ])
        .await;

    let has_color = |screen: &vt100::Screen| {
        (0..24).any(|row| {
            screen
                .cell(row, 5)
                .is_some_and(|cell| cell.fgcolor() != vt100::Color::Default)
        })
    };
    screen.until("colours", has_color).await;
    screen
        .keys("J")
        .shows(&[" 00000000 00 ff 4b 61 66 6b 61 ..Kafka "])
        .await;
    screen
        .keys("J")
        .shows(&["Lines 1 to 21 of 100,"])
        .await
        .keys("G")
        .shows(&[" line \n the end \n"])
        .await;

    screen
        .keys("h")
        .shows(&["VALUE"])
        .await
        .keys("h")
        .shows(&["1 of 2 topics with 'AUD'"])
        .await
        .keys("q");
    assert_eq!(screen.ends().await, Some(0));

    screen
        .until("only the notice", |screen| {
            text(screen).contains("KAFKA_LOG has no effect") && !text(screen).contains("DEBUG")
        })
        .await;
}

/// Waits until the screen is idle and shows consecutive orders from `newest` down.
async fn wait_for_page(screen: &Screen, newest: i64) {
    let keys = |screen: &vt100::Screen| -> Vec<i64> {
        text(screen)
            .split(' ')
            .filter_map(|word| word.strip_prefix('k')?.parse().ok())
            .collect()
    };
    screen
        .until(&format!("the page from k{newest}"), |screen| {
            keys(screen).into_iter().eq((newest - 19..=newest).rev())
                && !text(screen).contains("Reading")
        })
        .await;
}

#[tokio::test]
async fn paging_both_ways_neither_skips_nor_repeats_a_record() {
    // More records than `ottla browse` keeps in memory.
    const COUNT: i64 = 2400;

    let broker = Broker::start();
    orders(&broker, COUNT).await;

    let screen = Screen::start(call_at(&broker, "ottla browse|orders"));
    for page in (1..COUNT / 20).rev() {
        wait_for_page(&screen, page * 20 + 19).await;
        screen.keys(" ");
    }

    for page in 0..COUNT / 20 {
        wait_for_page(&screen, page * 20 + 19).await;
        screen.keys("b");
    }

    screen
        .keys("G")
        .selects(" k0 ")
        .await
        .keys(UP)
        .selects(" k1 ")
        .await;

    screen
        .keys("t2026-01-01T00:20:00\r")
        .selects(" k1200 ")
        .await
        .shows(&[" k1201 ", " k1199 "])
        .await;

    screen
        .keys("tsoon\r")
        .shows(&["'soon' is not a time"])
        .await
        .keys(ESC)
        .lacks("soon")
        .await
        .selects(" k1200 ")
        .await;

    screen
        .keys("o9:1\r")
        .shows(&["the last partition is 3"])
        .await;
    screen
        .keys(CLEAR)
        .keys("2:1\r")
        .selects(" 2 1 k10 ")
        .await
        .shows(&["partition 2", " 2 0 k3 ", " 2 2 k17 "])
        .await;

    screen
        .lacks("No record at")
        .await
        .keys("o9999\r")
        .shows(&["No record at offset 9999"])
        .await
        .selects(" k2397 ")
        .await;

    screen.keys(DOWN).lacks("No record at").await;
    screen
        .keys("p")
        .keys(CLEAR)
        .keys("3\r")
        .shows(&["There are no records"])
        .await;
    screen
        .keys("p")
        .keys(CLEAR)
        .keys("\r")
        .selects(" k2399 ")
        .await;
}

#[tokio::test]
async fn transactions_are_shown_by_the_isolation_level() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", broker.address.to_string());
    let producer = Producer::connect(&config.flag("transactional.id", "x").build().expect("valid"))
        .await
        .expect("connects");
    producer.init_transactions().await.expect("ready");

    for value in ["first", "aborted", "last"] {
        producer.begin_transaction().expect("begins");
        let record = ProducerRecord {
            topic: "t",
            value: Some(value.as_bytes()),
            ..Default::default()
        };
        producer
            .send(record)
            .await
            .expect("sent")
            .wait()
            .await
            .expect("stored");

        if value == "aborted" {
            producer.abort_transaction().await
        } else {
            producer.commit_transaction().await
        }
        .expect("ends");
    }

    Screen::start(call_at(
        &broker,
        "ottla browse|t|--isolation-level|read_uncommitted",
    ))
    .shows(&[" 0 4 - last ", " 0 2 - aborted ", " 0 0 - first "])
    .await;

    // Follow mode waits for the last marker, which is written after the EndTxn response.
    let screen = Screen::start(call_at(&broker, "ottla browse|t"));

    screen
        .shows(&["VALUE"])
        .await
        .keys("f")
        .shows(&[" last ", " first "])
        .await
        .lacks("aborted")
        .await;

    producer.begin_transaction().expect("begins");
    let record = ProducerRecord {
        topic: "t",
        ..Default::default()
    };
    let delivery = producer.send(record).await.expect("sent");
    delivery.wait().await.expect("stored");
    Screen::start(call_at(&broker, "ottla browse|t"))
        .shows(&["An open transaction hides newer records"])
        .await;
}

#[tokio::test]
async fn searching_and_following() {
    let broker = Broker::start();
    orders(&broker, 1000).await;

    let screen = Screen::start(call_at(&broker, "ottla browse|orders"));
    screen
        .selects(" k999 ")
        .await
        .keys("/tea\r")
        .shows(&["10 found in 1,000 records", " k42 "])
        .await
        .selects(" k942 ")
        .await;

    screen
        .keys("/")
        .keys(CLEAR)
        .keys("TEA\r")
        .shows(&["Nothing was found"])
        .await;
    screen.keys("w.n >\r").shows(&["Where: .n >"]).await;
    screen
        .keys(" 990 and $partition == 0\r")
        .shows(&["6 found in", " k991 "])
        .await
        .selects(" k999 ")
        .await;
    screen.keys("f").shows(&["Following"]).await;
    write(
        &broker,
        "orders",
        [(0, 5000), (1, 5001)]
            .map(|(partition, n)| json!({"partition": partition, "value": {"n": n}})),
    )
    .await;

    screen
        .shows(&["7 found in 1,002 records"])
        .await
        .selects("5000")
        .await;
    screen
        .keys("w")
        .keys(CLEAR)
        .keys("last(repeat(1))\r")
        .shows(&["the condition was stopped"])
        .await;
    screen
        .keys("w")
        .keys(CLEAR)
        .keys("\r")
        .shows(&["Following", "5001"])
        .await;

    // One refresh cannot show the whole burst. Scrolling loads the rest.
    let burst = |n: i64| json!({"partition": 3, "key": format!("k{n}"), "value": "burst"});
    write(&broker, "orders", (10_000..10_300).map(burst)).await;

    for page in (0..15).rev() {
        wait_for_page(&screen, 10_000 + page * 20 + 19).await;
        screen.keys(" ");
    }

    screen
        .shows(&["5001", "5000", " k999 "])
        .await
        .lacks("Following")
        .await;
}

#[tokio::test]
async fn an_export_reads_back_and_replaces_a_file_only_on_request() {
    let broker = Broker::start();
    orders(&broker, 300).await;
    let odd = json!({"partition": 3, "key": {"base64": "/w=="}, "headers": [{"key": "h", "value": null}], "value": null});
    write(&broker, "orders", [odd]).await;
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("orders.jsonl");
    let read = || std::fs::read_to_string(&file).expect("the file");
    let screen = Screen::start(call_at(&broker, "ottla browse|orders").within(dir.path()));
    screen
        .selects("0xff null")
        .await
        .keys("e\r")
        .shows(&["Exported 301 records to orders.jsonl"])
        .await;
    let permissions = file.metadata().expect("the file").permissions();
    assert_eq!(permissions.mode() & 0o777, 0o600);

    broker
        .connect()
        .create_topic_with("again", 4, UNLIMITED_RETENTION);

    run_ok(
        call_at(&broker, "kafka-console-producer|--topic|again|--input|json")
            .input(read().as_bytes()),
    )
    .await;
    assert_eq!(
        exported(&broker, "again").await,
        exported(&broker, "orders").await
    );

    screen
        .keys("/Tea\r")
        .shows(&["3 found in"])
        .await
        .keys("e\r")
        .shows(&["Replace it?"])
        .await
        .keys("\r")
        .lacks("Replace it?")
        .await;

    screen
        .keys("e")
        .keys(CLEAR)
        .keys("no/such\r")
        .shows(&["cannot write there: No such file"])
        .await;

    screen
        .keys(CLEAR)
        .keys(".\r")
        .shows(&["is not a plain file"])
        .await
        .keys(ESC)
        .lacks("Export to")
        .await;

    screen
        .keys("/x\r")
        .shows(&["Nothing was found"])
        .await
        .keys("e\ry\r")
        .shows(&["was not written: there is no record"])
        .await;
    assert_eq!(read().lines().count(), 301);

    screen
        .keys("/\x7f\r")
        .shows(&["3 found in"])
        .await
        .keys("e\ry\r")
        .shows(&["Exported 3 records"])
        .await;
    assert_eq!(read().lines().count(), 3);

    screen
        .keys("\re")
        .keys(CLEAR)
        .keys("orders.jsonl\ry\r")
        .shows(&["Exported 1 record "])
        .await;
    assert!(
        read().lines().count() == 1 && read().contains("k242"),
        "{}",
        read()
    );
    assert_eq!(
        std::fs::read_dir(dir.path())
            .expect("the directory")
            .count(),
        1
    );
}

#[tokio::test]
async fn groups_show_their_lag_and_lead_to_the_next_record() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", "a\nb\nc\nd\ne\n").await;
    run_ok(call_at(
        &broker,
        "kafka-consumer-groups|--group|slow|--topic|t|--reset-offsets|--to-offset|2|--execute",
    ))
    .await;

    let mut member = call_at(
        &broker,
        "kafka-console-consumer|--topic|t|--group|live|--command-property|client.id=reader",
    )
    .command;
    let _member = member
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let screen = Screen::start(call_at(&broker, "ottla browse"));
    screen
        .shows(&["TOPIC"])
        .await
        .keys("\t")
        .shows(&[" slow Empty 3 █"])
        .await;

    produce(&broker, "t", "f\ng\nh\n").await;
    screen
        .shows(&[" slow Empty 6 ▅", "▅█", " live Stable "])
        .await;
    screen
        .keys("\rm")
        .selects(" reader ")
        .await
        .shows(&["Stable, 1 member, 1 partition"])
        .await;

    screen
        .keys("h")
        .keys(DOWN)
        .keys("\r")
        .selects(" t 0 2 8 6 ")
        .await
        .keys("\r")
        .selects(" 0 2 - c ")
        .await
        .shows(&["slow › t"])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn it_only_reads_and_recovers_from_an_outage() {
    let (proxy, broker) = Proxy::with_broker(&[]).await;
    broker.connect().create_topic("orders", 1);
    produce(&broker, "orders", "before\n").await;
    run_ok(call_at(
        &broker,
        "kafka-consumer-groups|--group|g|--topic|orders|--reset-offsets|--to-earliest|--execute",
    ))
    .await;
    proxy.turn(ProxyMode::Record);
    let line = format!("ottla browse --bootstrap-server {}", proxy.address);
    let mut misspelt = Screen::start(call(&line).argument("order"));
    assert_eq!(misspelt.ends().await, Some(1));
    misspelt
        .shows(&["topic 'order' does not exist; did you mean 'orders'?"])
        .await;

    let screen = Screen::start(call(&line));
    screen
        .shows(&[" orders 1 1 "])
        .await
        .keys("\t")
        .shows(&[" g Empty 1 "])
        .await
        .keys("\t/ord\r")
        .selects("before")
        .await;
    screen.keys("f").shows(&["Following"]).await;
    proxy.turn(ProxyMode::Close);
    screen
        .shows(&["trying again", "before"])
        .await
        .keys("?")
        .shows(&["jump to a time"])
        .await
        .keys("?");
    proxy.turn(ProxyMode::Record);
    screen.lacks("trying again").await;

    use ApiKey::*;
    let reading = [
        ApiVersions,
        Metadata,
        ListOffsets,
        Fetch,
        DescribeLogDirs,
        DescribeTopicPartitions,
    ];
    let of_groups = [
        ListGroups,
        FindCoordinator,
        ConsumerGroupDescribe,
        DescribeGroups,
        OffsetFetch,
    ];
    let sent: BTreeSet<i16> = proxy
        .take_requests()
        .iter()
        .map(|request| request.api_key)
        .collect();
    let allowed: Vec<i16> = reading
        .iter()
        .chain(&of_groups)
        .map(|api| api.code())
        .collect();
    assert!(
        sent.contains(&Fetch.code()) && sent.iter().all(|api| allowed.contains(api)),
        "{sent:?}"
    );
    produce(&broker, "orders", "after\n").await;
    screen.selects("after").await;
    assert_eq!(
        run_ok(call_at(&broker, "kafka-topics|--list|--exclude-internal")).await,
        "orders\n"
    );
}

#[tokio::test]
async fn a_topic_that_was_created_again_does_not_continue_the_old_one() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", "earlier\n").await;
    let screen = Screen::start(call_at(&broker, "ottla browse|t"));
    screen.selects("earlier").await;
    run_ok(call_at(&broker, "kafka-topics|--delete|--topic|t")).await;
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", "first\nsecond\n").await;
    screen
        .keys(UP)
        .shows(&[" 0 1 - second ", " 0 0 - first "])
        .await
        .lacks("earlier")
        .await;
}

#[tokio::test]
async fn stale_numbers_are_flagged_before_the_request_fails() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let screen = Screen::start(call_at(&broker, "ottla browse|--timeout|10m"));
    screen.shows(&[" t 1 0 "]).await;
    broker.signal(Signal::STOP);
    screen.shows(&["no answer for 3 s"]).await;
    broker.signal(Signal::CONT);
    screen.lacks("no answer").await;
}

#[tokio::test]
async fn a_lost_broker_does_not_hide_other_trouble() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", "1\n").await;
    let screen = Screen::start(call_at(&broker, "ottla browse|t"));
    screen
        .shows(&["1 record in"])
        .await
        .keys("wlast(repeat(1))\r")
        .shows(&["the condition was stopped"])
        .await;
    broker.terminate();
    screen.shows(&[" lost ", "the condition was stopped"]).await;
}

#[tokio::test]
async fn a_partition_dropped_from_the_lag_does_not_count_as_progress() {
    let broker = Broker::start();
    for (topic, lines) in [("a", "1\n2\n3\n4\n5\n"), ("b", "1\n")] {
        broker.connect().create_topic(topic, 1);
        produce(&broker, topic, lines).await;
    }
    run_ok(call_at(&broker, "kafka-consumer-groups|--group|g|--topic|a|--topic|b|--reset-offsets|--to-earliest|--execute")).await;
    let screen = Screen::start(call_at(&broker, "ottla browse"));
    screen
        .shows(&["TOPIC"])
        .await
        .keys("\t")
        .shows(&[" g Empty 6 █"])
        .await;
    run_ok(call_at(
        &broker,
        "kafka-consumer-groups|--group|g|--topic|a|--delete-offsets",
    ))
    .await;
    screen.shows(&[" g Empty 1 █"]).await.lacks("▂").await;
}

#[tokio::test]
async fn a_jump_keeps_the_order_of_equal_times() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 2, UNLIMITED_RETENTION);
    write(
        &broker,
        "t",
        [0, 1]
            .map(|partition| json!({"partition": partition, "timestamp": NEW_YEAR, "value": "x"})),
    )
    .await;

    let rows = " 1 0 - x \n 2026-01-01 00:00:00 0 0 - x ";
    let screen = Screen::start(call_at(&broker, "ottla browse|t"));
    screen
        .shows(&[rows])
        .await
        .keys("t2026-01-01\r")
        .selects(" 0 0 - x ")
        .await
        .shows(&[rows])
        .await;
}

#[tokio::test]
async fn a_denied_topic_shows_an_error_until_it_is_allowed() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        authorizer,
        "--override",
        "allow.everyone.if.no.acl.found=true",
    ]);
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", "secret\n").await;

    let allow = |operation: &str| {
        call_at(
            &broker,
            &format!(
                "kafka-acls|--add|--allow-principal|User:ANONYMOUS|--topic|t|--operation|{operation}"
            ),
        )
    };
    run_ok(allow("Describe")).await;

    let screen = Screen::start(call_at(&broker, "ottla browse|t"));
    screen
        .shows(&["the ACLs do not let you read topic 't'"])
        .await;

    // The search cannot finish, so the test can reliably stop and resume it.
    screen
        .keys("/sec\r")
        .shows(&["0% 0 found"])
        .await
        .keys(ESC)
        .shows(&["Stopped"])
        .await
        .lacks("ACLs")
        .await;

    screen.keys(DOWN).shows(&["0% 0 found", "ACLs"]).await;
    run_ok(allow("Read")).await;
    screen.selects("secret").await.lacks("ACLs").await;
}

#[tokio::test]
async fn records_with_a_schema_are_decoded_and_searched() {
    let (broker, registry) = crate::registry::start();
    let id = registry.register(
        "t-value",
        "AVRO",
        r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#,
    );
    let with_registry = |words: &str| {
        call_at(
            &broker,
            &format!("{words}|--schema-registry|{}", registry.url),
        )
    };
    broker.connect().create_topic("t", 1);
    run_ok(
        with_registry("kafka-console-producer|--topic|t|--value-subject|t-value")
            .input(b"{\"id\":9007199254740993}\n{\"id\":2}\n"),
    )
    .await;

    let screen = Screen::start(with_registry("ottla browse|t"));
    screen
        .selects(r#"{"id":2}"#)
        .await
        .keys("w.id > 2\r")
        .shows(&["1 found in 2"])
        .await;
    screen
        .keys("\r")
        .shows(&[
            "\"id\": 9007199254740993",
            &format!("decoded by schema {id}"),
        ])
        .await;
    screen.keys("x").shows(&[" 00000000 00 00 00 00 01 "]).await;
}

#[tokio::test]
async fn any_text_stays_text_on_a_screen_of_any_size() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    let obeyed = "\x1b]0;title\x07\u{202e}x\u{9b}2J";
    let headers = json!([{"key": obeyed, "value": obeyed}]);
    write(
        &broker,
        "t",
        [
            json!({"key": "日本", "value": "語e\u{301}|"}),
            json!({"key": "abcd", "value": obeyed, "headers": headers}),
        ],
    )
    .await;

    run_ok(call_at(&broker, &format!("kafka-consumer-groups|--group|{obeyed}|--topic|t|--reset-offsets|--to-earliest|--execute"))).await;
    let mut screen = Screen::start(call_at(&broker, "ottla browse|t").variable("NO_COLOR", "1"));
    screen
        .selects(r"abcd \u001b]0;title\u0007\u202ex\u009b2J")
        .await
        .shows(&[" 日本 語e\u{301}| "])
        .await;

    let column = |screen: &vt100::Screen, row, first: &str| {
        (0..80).find(|at| {
            screen
                .cell(row, *at)
                .is_some_and(|cell| cell.contents() == first)
        })
    };

    screen
        .until("values below each other", |screen| {
            column(screen, 2, "\\") == column(screen, 3, "語")
        })
        .await;

    for (keys, title) in [
        ("", "VALUE"),
        ("\r", "Headers"),
        ("x", "00000000"),
        ("\t", r"\u001b]0"),
        ("\r", "PART"),
        ("?", "Everywhere"),
        ("?\t/", "Filter"),
    ] {
        screen.keys(keys).shows(&[title]).await;
        for (columns, rows) in [(2, 1), (200, 3), (7, 40), (20, 5), (160, 50), (80, 24)] {
            screen.resize(columns, rows).await;
        }
        screen.shows(&[title]).await;
    }

    // Pasted text must not be interpreted as key commands.
    screen
        .keys("\x1b[200~q\n\x1b[201~")
        .shows(&["Filter: q "])
        .await
        .keys("\x03");
    assert_eq!(screen.ends().await, Some(130));

    let all = String::from_utf8(screen.bytes()).expect("UTF-8");
    assert!(
        !["\x1b]", "\x07", "\u{202e}", "\u{9b}", "38;5", "48;5"]
            .iter()
            .any(|code| all.contains(code)),
        "{all:?}"
    );
}

#[tokio::test]
async fn no_keystroke_is_left_unprocessed() {
    let broker = Broker::start();
    let mut screen = Screen::start(call_at(&broker, "ottla browse"));
    screen
        .shows(&["no topics"])
        .await
        .keys(&format!("{}?", "k".repeat(1500)))
        .shows(&["Everywhere"])
        .await
        .keys("\x03");
    assert_eq!(screen.ends().await, Some(130));
}

#[tokio::test]
async fn the_terminal_is_restored_however_it_ends() {
    let broker = Broker::start();
    for (signal, code) in [(Signal::TERM, 143), (Signal::HUP, 129), (Signal::QUIT, 131)] {
        let mut screen = Screen::start(call_at(&broker, "ottla browse"));
        screen.shows(&["no topics"]).await.signal(signal);
        assert_eq!(screen.ends().await, Some(code));
    }

    let mut shell = std::process::Command::new("sh");
    shell
        .arg("-i")
        .env("PS1", "prompt>")
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .env("OTTLA", programs::path("ottla"))
        .env_remove("ENV");

    let mut screen = Screen::from_command(&shell);
    screen
        .shows(&["prompt>"])
        .await
        .keys(&format!(
            "\"$OTTLA\" browse --bootstrap-server {}\r",
            broker.address
        ))
        .shows(&["no topics"])
        .await;

    let is_at_prompt =
        |text: String| text.contains("Stopped") && text.trim_end().ends_with("prompt>");
    screen
        .keys("\x1a")
        .until("the shell", |screen| {
            is_normal(screen) && is_at_prompt(text(screen))
        })
        .await;
    screen
        .keys("echo $((6 * 7))\r")
        .shows(&["echo $((6 * 7))", " 42 "])
        .await;

    screen
        .keys("fg\r")
        .shows(&["no topics"])
        .await
        .keys("?")
        .shows(&["Everywhere"])
        .await
        .keys("?q")
        .until("the prompt", |screen| {
            text(screen).trim_end().ends_with("prompt>")
        })
        .await;

    screen.keys("exit\r");
    assert_eq!(screen.ends().await, Some(0));
}

#[tokio::test]
async fn without_a_terminal_it_names_the_command_for_scripts() {
    assert_fails(
        call("ottla browse orders"),
        "this needs a terminal; 'ottla consume TOPIC' prints records without one",
    )
    .await;
    for line in ["ottla browse a b", "ottla browse --output json"] {
        assert_eq!(call(line).output().await.status.code(), Some(2), "{line}");
    }
}
