//! Tests `kafka-broker-api-versions` against a broker.

use test_support::broker::Broker;
use test_support::call::call;

#[tokio::test]
async fn each_api_is_listed_with_its_versions() {
    let broker = Broker::start();
    let line = format!(
        "kafka-broker-api-versions --bootstrap-server {}",
        broker.address
    );
    let output = call(&line).output().await;
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let begin = format!(
        "{} (id: 1 rack: null isFenced: false) -> (\n\tProduce(0): 0 to 13 [usable: \
         13],\n\tFetch(1): ",
        broker.address
    );
    assert!(text.starts_with(&begin), "{text}");
    assert!(text.ends_with("]\n)\n"), "{text}");

    let json = call(&format!("{line} --output json")).output().await.stdout;
    let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    let metadata = &json[0]["apis"][3];
    let lines = text.lines().count();
    assert_eq!(
        (metadata["name"].as_str(), metadata["maxVersion"].as_i64()),
        (Some("Metadata"), Some(13))
    );
    assert_eq!(json[0]["apis"].as_array().map(Vec::len), Some(lines - 2));
}

#[tokio::test]
async fn the_compatible_output_knows_only_kafka_4_3() {
    let broker = Broker::start();
    let line = format!(
        "kafka-broker-api-versions --bootstrap-server {}",
        broker.address
    );
    let text = String::from_utf8(call(&line).output().await.stdout).expect("UTF-8");
    assert!(
        text.contains("ApiVersions(18): 0 to 5 [usable: 5]")
            && text.contains("UnregisterController(94)"),
        "{text}"
    );

    let text = String::from_utf8(
        call(&line)
            .variable("KAFKA_CLI_COMPAT", "4.3")
            .output()
            .await
            .stdout,
    )
    .expect("UTF-8");
    assert!(
        text.contains("ApiVersions(18): 0 to 5 [usable: 4]")
            && !text.contains("UnregisterController"),
        "{text}"
    );
}
