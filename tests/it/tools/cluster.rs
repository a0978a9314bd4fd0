//! Tests `kafka-cluster` against a combined broker and controller.

use test_support::broker::Broker;
use test_support::call::call;

use super::{assert_fails, call_at, session};
use crate::broker::controller_listener::node;

#[tokio::test]
async fn brokers_and_controllers_are_listed() {
    let (_dir, broker, controller) = node();
    let listed = call(&format!(
        "kafka-cluster list-endpoints -b {}",
        broker.address
    ))
    .transcript()
    .await;
    let broker_port = broker.address.port();
    let lines = format!(
        "ID         HOST      PORT       RACK       STATE      ENDPOINT_TYPE  \n\
         1          127.0.0.1 {broker_port:<10} null       unfenced   broker         \n"
    );
    assert!(listed.ends_with(&lines), "{listed}");

    let listed = call(&format!(
        "kafka-cluster list-endpoints -C {controller} --output json"
    ))
    .transcript()
    .await;
    let json = format!(
        "[{{\"nodeId\":1,\"host\":\"127.0.0.1\",\"port\":{},\"rack\":null,\"endpointType\":\"controller\"}}]\n",
        controller.port()
    );
    assert!(listed.ends_with(&json), "{listed}");

    let mistaken = call(&format!(
        "kafka-cluster cluster-id --bootstrap-controller {}",
        broker.address
    ))
    .transcript()
    .await;
    assert!(
        mistaken.contains("; a broker listens there: use --bootstrap-server for it\n"),
        "{mistaken}"
    );

    let mistaken = call(&format!(
        "kafka-cluster cluster-id --bootstrap-server {controller}"
    ))
    .transcript()
    .await;
    assert!(
        mistaken.contains("; this may be a controller; use a broker's port, often 9092\n"),
        "{mistaken}"
    );
}

#[tokio::test]
async fn an_unknown_broker_cannot_be_unregistered() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-cluster unregister --id 7",
                "kafka-cluster unregister --id 7 --dry-run",
                "kafka-cluster unregister --id 1 --dry-run",
                "kafka-cluster unregister",
                "kafka-cluster cluster-id --id 7",
            ]
        )
        .await,
        "$ kafka-cluster unregister --id 7\n\
         ! kafka-cluster: Broker ID 7 is not currently registered; run 'list-endpoints \
         --include-fenced-brokers' to see the registered brokers\n\
         exit code 1\n\
         $ kafka-cluster unregister --id 7 --dry-run\n\
         ! kafka-cluster: broker 7 is not registered\n\
         exit code 1\n\
         $ kafka-cluster unregister --id 1 --dry-run\n\
         Broker 1 (BROKER, running) would be unregistered.\n\
         $ kafka-cluster unregister\n\
         ! kafka-cluster: --id is missing\n\
         ! Try 'kafka-cluster --help' for the options.\n\
         exit code 1\n\
         $ kafka-cluster cluster-id --id 7\n\
         ! kafka-cluster: cluster-id does not take --id\n\
         ! Try 'kafka-cluster --help' for the options.\n\
         exit code 1\n"
    );
}

#[tokio::test]
async fn the_last_replica_is_given_up_only_by_force() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t"]).await;

    let holds = "broker 1 still holds 1 replica, and no other broker is in sync for t-0";
    for (line, words) in [
        ("unregister|--id|1", holds),
        (
            "unregister|--id|1|--dry-run",
            "use 'decommission --id 1' to move them first, or --force to unregister it anyway",
        ),
        (
            "drain|--id|1|--yes",
            "t-0 cannot have 1 replicas: not enough brokers (0 available)",
        ),
        (
            "decommission|--id|1|--dry-run",
            "t-0 cannot have 1 replicas: not enough brokers (0 available)",
        ),
        ("drain", "--id is missing"),
        ("drain|--id|1,x", "--id takes a number, not 'x'"),
        ("drain|--id|1|--force", "drain does not take --force"),
        (
            "add-broker|--id|1|--throttle|0",
            "--throttle must be above 0",
        ),
        ("rebalance|--id|1", "rebalance does not take --id"),
        ("rebalance|--throttle|0", "--throttle must be above 0"),
        (
            "rebalance|--continuous|--dry-run",
            "--continuous and --dry-run cannot be used together",
        ),
        (
            "rebalance|--heal-after|1m",
            "--heal-after works only with --continuous",
        ),
        (
            "rebalance|--continuous|--even-after|soon",
            "--even-after: 'soon' is not a duration",
        ),
        ("rebalance|--continuous", "add --yes"),
        (
            "add-broker|--id|1|--throttle|fast",
            "--throttle takes bytes per second",
        ),
        (
            "add-broker|--id|1|--throttle|10MB",
            "can mean 10000000 or 10485760",
        ),
    ] {
        assert_fails(call_at(&broker, &format!("kafka-cluster|{line}")), words).await;
    }

    assert_eq!(
        session(
            &broker,
            &["kafka-cluster unregister --id 1 --force --dry-run"]
        )
        .await,
        format!(
            "$ kafka-cluster unregister --id 1 --force --dry-run\nBroker 1 (BROKER, running) would \
             be unregistered.\n! kafka-cluster: {holds}\n"
        )
    );

    let kafkas = |line: &str| {
        call(&format!(
            "kafka-cluster {line} --id 1 -b {}",
            broker.address
        ))
        .variable("KAFKA_CLI_COMPAT", "4.3")
    };
    assert_fails(kafkas("drain"), "invalid choice: 'drain'").await;

    // Kafka's tool sends the request without checking. Only a single-node cluster rejects it.
    let said = kafkas("unregister").transcript().await;
    assert!(
        said.ends_with("exit code 1\n") && !said.contains("still holds"),
        "{said}"
    );
}
