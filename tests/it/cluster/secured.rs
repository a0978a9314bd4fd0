//! Tests of TLS and authentication between nodes.

use ottla_security::certificates::{Authority, Validity};
use test_support::cluster::Cluster;
use test_support::programs::tool;

use super::*;

/// Starts a cluster with inter-broker SCRAM over TLS. Only the nodes' principals are authorized.
fn start(controllers: &str) -> Cluster {
    start_with(controllers, |_| String::new())
}

/// Like `start`, but also writes the result of `renewal` to `renewal.pem`.
fn start_with(controllers: &str, renewal: impl FnOnce(&Authority) -> String) -> Cluster {
    let mut cluster = Cluster::new_unformatted();
    let authority = Authority::new("CN=ca", Validity::days(1)).expect("an authority");
    let keystore = authority
        .issue("CN=node", &["127.0.0.1"], Validity::days(1))
        .expect("issued")
        .keystore();
    let write = |name: &str, text: &str| {
        std::fs::write(cluster.dir.path().join(name), text).expect("written");
        cluster.dir.path().join(name).display().to_string()
    };
    write("renewal.pem", &renewal(&authority));

    let trust = format!(
        "ssl.truststore.type=PEM\nssl.truststore.location={}",
        write("ca.pem", authority.certificate())
    );
    let jaas = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"node\" password=\"p\";";

    let more = format!(
        "listener.security.protocol.map=BROKER:SASL_SSL,CONTROLLER:{controllers}\n{trust}\nssl.keystore.type=PEM\n\
         ssl.keystore.location={}\nssl.client.auth=required\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
         sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
         listener.name.broker.scram-sha-256.{jaas}\nlistener.name.controller.scram-sha-256.{jaas}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:node;User:CN=node\n",
        write("node.pem", &keystore)
    );

    for node in &cluster.nodes {
        let plain = std::fs::read_to_string(&node.properties).expect("read");
        std::fs::write(
            &node.properties,
            plain.replace("PLAINTEXT", "BROKER") + &more,
        )
        .expect("written");

        let file = node.properties.display().to_string();
        tool(
            "kafka-storage",
            &[
                "format",
                "-t",
                "Mk3OEYBSD34fcwNTJENDM2",
                "-c",
                &file,
                "--add-scram",
                "SCRAM-SHA-256=[name=node,password=p]",
            ],
        );
    }

    let client =
        format!("security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n{trust}\n{jaas}");
    cluster.credentials = ottla_wire::common::properties::parse(&client).expect("properties");
    cluster.start_nodes(&[1, 2, 3]);
    cluster
}

async fn assert_replicates(cluster: &Cluster) {
    cluster.whole("t").await;
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    for partition in 0..3 {
        send(&producer, "t", partition, "x").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn controllers_know_each_other_by_their_certificates() {
    let mut cluster = start("SSL");
    cluster.create("t", 3).await;
    assert_replicates(&cluster).await;
    cluster.take(1).kill();
    cluster.start_nodes(&[1]);
    assert_replicates(&cluster).await;
    cluster.stop_and_compare(&[]);
}

#[tokio::test]
#[ignore = "slow"]
async fn controllers_log_in_by_scram_before_they_have_a_leader() {
    let mut cluster = start("SASL_SSL");
    cluster.create("t", 3).await;
    assert_replicates(&cluster).await;
    (1..=3).for_each(|id| cluster.take(id).kill());
    cluster.start_nodes(&[1, 2, 3]);
    assert_replicates(&cluster).await;
}

#[tokio::test]
async fn a_renewed_certificate_with_another_name_is_not_used_between_nodes() {
    let mut cluster = start_with("SSL", |authority| {
        authority
            .issue("CN=stranger", &["127.0.0.1"], Validity::days(1))
            .expect("issued")
            .keystore()
    });
    let [file, renewal, old] =
        ["node.pem", "renewal.pem", "old.pem"].map(|name| cluster.dir.path().join(name));

    // Give the node that will restart its own copy of the old certificate.
    std::fs::copy(&file, &old).expect("copied");
    let properties = std::fs::read_to_string(&cluster.nodes[0].properties).expect("read");
    std::fs::write(
        &cluster.nodes[0].properties,
        properties.replace("node.pem", "old.pem"),
    )
    .expect("written");
    std::fs::rename(renewal, file).expect("renamed");

    // Wait longer than the certificate reload interval. Too short a wait cannot fail the test.
    tokio::time::sleep(Duration::from_secs(6)).await;
    cluster.take(1).kill();
    cluster.start_nodes(&[1]);

    // After this kill, a majority requires the restarted node and its new connections.
    cluster.take(2).kill();

    let topic = NewTopic {
        name: "t".to_owned(),
        num_partitions: Some(1),
        replication_factor: Some(1),
        ..Default::default()
    };
    cluster
        .admin()
        .await
        .create_topics(&[topic], false)
        .await
        .remove("t")
        .expect("an outcome")
        .expect("created");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_new_leader_sends_waiting_dead_letters_to_another_broker() {
    let mut cluster = start("SSL");
    let file = cluster.dir.path().join("client.properties");
    let lines: Vec<String> = cluster
        .credentials
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    std::fs::write(&file, lines.join("\n")).expect("written");

    let connection = format!(
        "--bootstrap-server {} --command-config {}",
        cluster.bootstrap(),
        file.display()
    );

    let run = |name: &str, words: &str| {
        tool(
            name,
            &format!("{connection} {words}")
                .split(' ')
                .collect::<Vec<_>>(),
        )
    };
    run("kafka-features", "upgrade --feature share.version=2");

    let queue =
        "errors.deadletterqueue.topic.name=dlq.g,errors.deadletterqueue.copy.record.enable=true";
    run(
        "kafka-configs",
        &format!("--alter --group g --add-config share.auto.offset.reset=earliest,{queue}"),
    );
    run(
        "kafka-topics",
        "--create --topic t --replica-assignment 1:2:3",
    );

    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    send(&producer, "t", 0, "first").await;
    let reject = "--topic t --group g --reject --max-messages 1 --timeout-ms 60000";
    assert_eq!(run("kafka-console-share-consumer", reject), "first\n");

    cluster.take(1).kill();
    send(&producer, "t", 0, "second").await;
    run(
        "kafka-topics",
        "--create --topic dlq.g --replica-assignment 3:2 --config \
         errors.deadletterqueue.group.enable=true",
    );
    assert_eq!(run("kafka-console-share-consumer", reject), "second\n");

    let letters = run(
        "kafka-console-consumer",
        "--topic dlq.g --partition 0 --offset 0 --max-messages 2 --timeout-ms 60000",
    );
    assert_eq!(letters, "first\nsecond\n");
}
