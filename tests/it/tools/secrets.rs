//! Tests that secrets on the command line cause a warning, and are never echoed in messages.

use test_support::broker::Broker;

use super::session;

async fn printed(broker: &Broker, line: &str) -> String {
    session(broker, &[line])
        .await
        .split_once('\n')
        .expect("the command line")
        .1
        .to_owned()
}

#[tokio::test]
async fn no_message_repeats_a_secret() {
    let broker = Broker::start();
    for (line, expected) in [
        (
            "kafka-console-producer --topic t --command-property ssl.key.password=aHVudGVy",
            "put it in a --command-config file",
        ),
        (
            "kafka-console-producer --topic t --command-property my.pasword=aHVudGVy",
            "ps shows the secret",
        ),
        (
            "kafka-console-producer --topic t --command-property ssl.key.pasword=aHVudGVy",
            "did you mean ssl.key.password?",
        ),
        (
            "kafka-topics --list password=\"aHVudGVy\";",
            "unexpected argument 'password=[hidden]'",
        ),
        (
            "kafka-configs --alter --user u --add-config SCRAM-SHA-256=[password=aHVudGVy] \
             --dry-run",
            "--password-file",
        ),
        (
            "kafka-configs --alter --broker-defaults --add-config ssl.key.password=aHVudGVy \
             --dry-run",
            "--add-config-file",
        ),
        (
            "kafka-configs --alter --broker-defaults --add-config \
             ssl.key.password=aHVudGVy,aHVudGVy",
            "needs brackets",
        ),
        (
            "kafka-delegation-tokens --renew --hmac aHVudGVy --output json",
            "use --hmac @FILE",
        ),
        (
            "kafka-delegation-tokens --renew --hmac aHVudGVy --hmac aHVudGVy",
            "takes one value",
        ),
    ] {
        let printed = printed(&broker, line).await;
        assert!(
            printed.contains(expected) && !printed.contains("aHVudGVy"),
            "{line}\n{printed}"
        );
    }
}

#[tokio::test]
async fn a_reference_to_a_secret_gets_no_warning() {
    let broker = Broker::start();
    for line in [
        "kafka-console-producer --topic t --command-property ssl.key.password=${env:KEY}",
        "kafka-delegation-tokens --renew --hmac @missing",
        "kafka-delegation-tokens --renew --hmac aGk= --quiet",
    ] {
        assert!(!printed(&broker, line).await.contains("ps shows"), "{line}");
    }
}
