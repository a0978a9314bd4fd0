//! Tests `kafka-delete-records` against a broker.

use test_support::broker::Broker;
use test_support::call::call;

use super::{produce, session};

#[tokio::test]
async fn records_are_deleted_by_file_and_by_flags() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t"]).await;
    produce(&broker, "t", "1\n2\n3\n4\n").await;
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("offsets.json");

    // With a byte order mark and CRLF, as PowerShell saves it.
    let text =
        "\u{feff}{\"Partitions\":[\r\n{\"topic\":\"t\",\"partition\":\"0\",\"offset\":1}]}\r\n";
    std::fs::write(
        &file,
        text.encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<u8>>(),
    )
    .expect("room");

    let by_file = format!("kafka-delete-records --offset-json-file {}", file.display());
    let transcript = session(
        &broker,
        &[
            &by_file,
            "kafka-delete-records --topic t --before-offset 3 --dry-run",
            "kafka-delete-records --topic t --before-offset 3",
            "kafka-get-offsets --topic t --time earliest",
            "kafka-delete-records --topic t:0 --before-offset 3 --yes --output json",
            "kafka-delete-records --topic t --before-time now --yes --quiet",
            "kafka-get-offsets --topic t --time earliest",
        ],
    )
    .await;
    assert_eq!(
        transcript.replace(&file.display().to_string(), "FILE"),
        "$ kafka-delete-records --offset-json-file FILE\n\
         Executing records delete operation\n\
         Records delete operation completed:\n\
         partition: t-0\tlow_watermark: 1\n\
         $ kafka-delete-records --topic t --before-offset 3 --dry-run\n\
         2 records of t-0 before offset 3 would be deleted.\n\
         $ kafka-delete-records --topic t --before-offset 3\n\
         ! TOPIC  PARTITION  FIRST-OFFSET  NEW-FIRST-OFFSET  DELETED-RECORDS\n\
         ! t              0             1                 3                2\n\
         ! kafka-delete-records: confirmation required; add --yes to proceed\n\
         exit code 1\n\
         $ kafka-get-offsets --topic t --time earliest\n\
         t:0:1\n\
         $ kafka-delete-records --topic t:0 --before-offset 3 --yes --output json\n\
         [{\"topic\":\"t\",\"partition\":0,\"lowWatermark\":3,\"error\":null}]\n\
         ! TOPIC  PARTITION  FIRST-OFFSET  NEW-FIRST-OFFSET  DELETED-RECORDS\n\
         ! t              0             1                 3                2\n\
         $ kafka-delete-records --topic t --before-time now --yes --quiet\n\
         Executing records delete operation\n\
         Records delete operation completed:\n\
         partition: t-0\tlow_watermark: 4\n\
         $ kafka-get-offsets --topic t --time earliest\n\
         t:0:4\n"
    );
}

#[tokio::test]
async fn a_mistake_in_one_partition_deletes_nothing() {
    let broker = Broker::start();
    session(
        &broker,
        &[
            "kafka-topics --create --topic t",
            "kafka-topics --create --topic log --config cleanup.policy=compact",
        ],
    )
    .await;

    produce(&broker, "t", "1\n2\n").await;
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("offsets.json");
    let text = r#"{"partitions":[{"topic":"t","partition":0,"offset":1},{"topic":"T","partition":0,"offset":900},{"topic":"t","partition":1,"offset":1},{"topic":"log","partition":0,"offset":-1}],"version":1}"#;
    std::fs::write(&file, text).expect("room");

    let by_file = format!("kafka-delete-records --offset-json-file {}", file.display());
    let transcript = session(
        &broker,
        &[&by_file, "kafka-get-offsets --topic t --time earliest"],
    )
    .await;
    assert_eq!(
        transcript.replace(&file.display().to_string(), "FILE"),
        "$ kafka-delete-records --offset-json-file FILE\n\
         ! kafka-delete-records: topic 't' has no partition 1; the last partition is 0\n\
         ! kafka-delete-records: topic 'T' does not exist; did you mean 't'?\n\
         ! kafka-delete-records: topic 'log' is compacted, so its records cannot be deleted; first \
         run 'ottla topics alter log -c cleanup.policy=compact,delete -c retention.ms=-1 -c \
         retention.bytes=-1', and afterwards 'ottla topics alter log -c cleanup.policy=compact \
         --delete-config retention.ms --delete-config retention.bytes'\n\
         ! kafka-delete-records: nothing was deleted\n\
         exit code 1\n\
         $ kafka-get-offsets --topic t --time earliest\n\
         t:0:0\n"
    );

    // Kafka's tool reports success even if only some deletions succeed.
    let as_kafka = call(&format!("{by_file} --bootstrap-server {}", broker.address))
        .variable("KAFKA_CLI_COMPAT", "4.3");
    let transcript = as_kafka.transcript().await;
    assert!(
        transcript.contains("partition: t-0\tlow_watermark: 1\n"),
        "{transcript}"
    );
    assert!(!transcript.contains("exit code"), "{transcript}");
}
