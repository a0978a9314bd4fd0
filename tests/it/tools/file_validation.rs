//! Tests that the producer validates a file before sending it, and that `--dry-run` only prints.

use std::io::{Seek, SeekFrom, Write};
use std::process::Stdio;

use test_support::broker::Broker;
use tokio::io::AsyncWriteExt;

use super::{assert_fails, call_at, run_ok};

fn broker() -> Broker {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    broker
}

async fn values(broker: &Broker) -> String {
    run_ok(call_at(broker, "ottla consume t")).await
}

#[tokio::test]
async fn nothing_is_sent_from_a_file_with_an_invalid_record() {
    let broker = broker();
    let large = format!("a,b\n1,2\n3,{}\n", "x".repeat(2000));
    let second = |record: &str| format!("{{\"topic\":\"t\",\"value\":\"a\"}}\n{record}\n");

    for (flags, input, error) in [
        ("t --input csv", "a,b\n1,2\n3,4,5\n", "line 3 has 3 columns"),
        ("t --input csv -X max.request.size=1000", &large, "line 3: "),
        ("t --input values", "1\n2\n{", "line 3 is incomplete"),
        ("t --key-field a", "{\"a\":1}\n{}\n", "line 2: the key"),
        ("t -f %k:%s", "a:1\nb\n", "line 2 is not %k:%s"),
        ("t -f %p:%s", "0:a\n1:b\n", "line 2 names partition 1"),
        ("t --input json", "[{\"value\":\"a\"},", "has no ]"),
        (
            "--input json",
            &second(r#"{"topic":"u","value":"b"}"#),
            "topic 'u' does not exist",
        ),
        (
            "--input json",
            &second(r#"{"topic":"t","partition":4,"value":"b"}"#),
            "partitions up to 4",
        ),
    ] {
        let call = call_at(&broker, &format!("ottla produce {flags}"));
        assert_fails(call.input(input.as_bytes()), error).await;
    }
    assert_eq!(values(&broker).await, "");
}

#[tokio::test]
async fn a_pipe_is_sent_up_to_its_first_invalid_record() {
    let broker = broker();
    let mut call = call_at(&broker, "ottla produce t --input csv");
    let command = call.command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin
        .write_all(b"a,b\n1,2\n3,4,5\n")
        .await
        .expect("written");
    drop(stdin);

    let output = child.wait_with_output().await.expect("ends");
    let messages = String::from_utf8_lossy(&output.stderr);
    assert!(
        messages.starts_with("Sent 1 record to t before the error."),
        "{messages}"
    );
    assert_eq!(values(&broker).await, "{\"a\":\"1\",\"b\":\"2\"}\n");
}

#[tokio::test]
async fn standard_input_is_sent_from_its_position() {
    let broker = broker();
    let mut file = tempfile::tempfile().expect("a file");
    file.write_all(b"1\n2\n3\n").expect("written");
    file.seek(SeekFrom::Start(2)).expect("a position");

    let mut call = call_at(&broker, "ottla produce t --input values");
    call.command.stdin(file);
    run_ok(call).await;
    assert_eq!(values(&broker).await, "2\n3\n");
}

#[tokio::test]
async fn a_dry_run_prints_the_records_and_changes_nothing() {
    let broker = broker();
    let produce = |flags: &str, input: &[u8]| {
        call_at(&broker, &format!("ottla produce {flags}")).input(input)
    };

    let flags = "t --dry-run -f %k:%s -H h=1 -p 0";
    assert_eq!(
        run_ok(produce(flags, b"k:v\nl:\xff\n")).await,
        "Partition:0\th:1\tk\tv\nPartition:0\th:1\tl\t0xff\n"
    );
    assert_eq!(
        run_ok(produce("t --dry-run --tombstone", b"k\n")).await,
        "k\tnull\n"
    );
    assert_fails(produce("t --dry-run -p 1", b"a\n"), "has 1 partition").await;
    assert_fails(produce("new --dry-run", b"a\n"), "does not exist").await;

    let output = produce("new --create --dry-run", b"a\nb\n").output().await;
    assert_eq!(output.stdout, b"a\nb\n");
    assert_eq!(
        String::from_utf8_lossy(&output.stderr),
        "ottla produce: would create topic 'new', if the brokers allow it\n"
    );
    assert_eq!(run_ok(call_at(&broker, "kafka-topics --list")).await, "t\n");
    assert_eq!(values(&broker).await, "");

    let json = run_ok(produce("t --dry-run --output json", b"a\n")).await;
    assert_eq!(
        json.trim_end(),
        r#"{"topic":"t","partition":null,"timestamp":null,"headers":[],"key":null,"value":"a"}"#
    );
    run_ok(produce("--input json", json.as_bytes())).await;
    assert_eq!(values(&broker).await, "a\n");
}
