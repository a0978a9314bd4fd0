//! Tests `connect-internal-topics`, and a worker that is not allowed to create its topics.

use test_support::broker::Broker;
use test_support::call::call;

use super::session;

const TOPICS: &str = "offset.storage.topic=o\nconfig.storage.topic=c\nstatus.storage.topic=s\n";

fn worker_file(broker: &Broker, properties: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(
        &file,
        format!("bootstrap.servers={}\n{properties}", broker.address),
    )
    .expect("written");
    file
}

async fn create(file: &tempfile::NamedTempFile, format: &str) -> (Option<i32>, String) {
    let output = call(&format!(
        "connect-internal-topics create --output {format} --worker-config {}",
        file.path().display()
    ))
    .output()
    .await;
    (
        output.status.code(),
        String::from_utf8([output.stdout, output.stderr].concat()).expect("text"),
    )
}

#[tokio::test]
async fn the_tool_creates_the_internal_topics_when_automatic_creation_is_disabled() {
    let broker = Broker::start();
    let more = "group.id=g\nlisteners=http://localhost:0\ninternal.topics.automatic.creation.enable=false\n\
                offset.storage.partitions=2\noffset.storage.segment.ms=12345";
    let file = worker_file(&broker, &format!("{TOPICS}{more}"));
    let worker = call(&format!("connect-distributed {}", file.path().display()))
        .transcript()
        .await;
    assert!(
        worker.contains("create it with: connect-internal-topics create")
            && worker.ends_with("exit code 1\n"),
        "{worker}"
    );

    let kafkas = "Parsed arguments and loaded worker properties\nSubcommand: create\n\
                  Running create command for internal topics\nAdmin properties loaded for topic \
                  admin\n\
                  Created internal topic: o\nCreated internal topic: c\nCreated internal topic: \
                  s\nCommand executed successfully\n";
    assert_eq!(create(&file, "plain").await, (Some(0), kafkas.to_owned()));
    let described = session(&broker, &["kafka-topics --describe --topic o"]).await;
    assert!(
        [
            "PartitionCount: 2\t",
            "cleanup.policy=compact",
            "segment.ms=12345"
        ]
        .iter()
        .all(|part| described.contains(part)),
        "{described}"
    );
    let again: serde_json::Value =
        serde_json::from_str(&create(&file, "json").await.1).expect("JSON");
    assert_eq!(
        again[2],
        serde_json::json!({"topic": "s", "created": false})
    );
}

#[tokio::test]
async fn an_invalid_config_file_exits_with_2_and_a_broker_error_with_3() {
    let broker = Broker::start();
    let too_many = format!("{TOPICS}offset.storage.replication.factor=2");
    for (properties, expected, cause) in [
        ("offset.storage.topic=o", 2, "config.storage.topic"),
        ("offset.storage.file.filename=f", 2, "standalone"),
        (
            too_many.as_str(),
            3,
            "lower or remove offset.storage.replication.factor",
        ),
    ] {
        let (code, text) = create(&worker_file(&broker, properties), "plain").await;
        assert!(
            code == Some(expected) && text.contains(cause),
            "{code:?}: {text}"
        );
    }
}
