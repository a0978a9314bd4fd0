//! Tests `kafka-client-compatibility` against a broker.

use test_support::broker::Broker;

use super::session;

#[tokio::test]
async fn each_client_operation_passes_or_is_reported() {
    let broker = Broker::start();
    let lines = [
        "kafka-client-compatibility --topic a --num-cluster-nodes 1",
        "kafka-client-compatibility --topic b --num-cluster-nodes 0",
        "kafka-client-compatibility --topic b --describe-configs-supported false",
        "kafka-client-compatibility --topic b --num-cluster-nodes 0 --output json",
    ];
    let expected = [
        "SUCCESS.\n",
        "FAILED: Caught exception Expected to see 0 nodes, but saw 1\n\nexit code 1\n",
        "FAILED: Caught exception Did not expect describeConfigsSupported to be supported, but it \
         was.\n\nexit code 1\n",
        "{\"success\":false,\"error\":\"Expected to see 0 nodes, but saw 1\"}\nexit code 1\n",
    ];

    let expected: String = lines
        .iter()
        .zip(expected)
        .map(|(line, printed)| format!("$ {line}\n{printed}"))
        .collect();
    assert_eq!(session(&broker, &lines).await, expected);
}
