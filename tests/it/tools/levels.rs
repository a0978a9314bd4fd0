//! Tests how a cluster enables Kafka 4.4's feature levels, and their effects.

use std::net::SocketAddr;
use std::path::Path;

use ottla_wire::protocol::messages::{ControllerRegistrationRequest, UnregisterControllerRequest};
use test_support::broker::{Broker, command};
use test_support::call::{Call, call};
use test_support::connection::Connection;
use test_support::files::copy_dir;
use test_support::ports::free_address;

use super::{assert_fails, call_at, run_ok};
use crate::broker::controller_listener;

fn call_on(broker: &Broker, line: &str) -> Call {
    call_at(broker, &line.replace(' ', "|"))
}

/// Returns metadata.version and share.version.
async fn levels(broker: &Broker) -> [i64; 2] {
    let all: Vec<serde_json::Value> = serde_json::from_str(
        &run_ok(call_on(broker, "kafka-features describe --output json")).await,
    )
    .expect("JSON");
    let level = |name: &str| {
        all.iter().find(|row| row["feature"] == name)?["finalizedVersionLevel"].as_i64()
    };
    ["metadata.version", "share.version"].map(|name| level(name).expect("a level"))
}

/// Returns a folder with the `server.properties` of a node, and the address of its controller.
fn write_node_config(more: &str) -> (tempfile::TempDir, SocketAddr) {
    let dir = tempfile::tempdir().expect("a directory");
    let controller = free_address();
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\nlog.dirs=data\n\
         listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}\ncontroller.listener.names=CONTROLLER\n{more}"
    );
    std::fs::write(dir.path().join("server.properties"), text).expect("written");
    (dir, controller)
}

fn start(dir: &Path) -> Broker {
    Broker::start_command(command(&["--config", "server.properties"]).current_dir(dir))
}

#[tokio::test]
async fn a_cluster_has_the_levels_of_4_3_until_they_are_raised() {
    let broker = Broker::start();
    assert_eq!(levels(&broker).await, [30, 1]);
    run_ok(call_on(
        &broker,
        "kafka-features upgrade --release-version 4.4-IV0",
    ))
    .await;
    assert_eq!(levels(&broker).await, [31, 2]);

    run_ok(call_on(
        &broker,
        "kafka-features downgrade --release-version 4.3",
    ))
    .await;
    assert_eq!(levels(&broker).await, [30, 1]);
    assert_fails(
        call_on(&broker, "kafka-features upgrade --release-version 4.4")
            .variable("KAFKA_CLI_COMPAT", "4.3"),
        "Unknown metadata.version '4.4'",
    )
    .await;

    for level in [32, 33] {
        run_ok(call_on(
            &broker,
            &format!("kafka-features upgrade --feature metadata.version={level}"),
        ))
        .await;
        assert_fails(
            call_on(
                &broker,
                &format!(
                    "kafka-features downgrade --feature metadata.version={}",
                    level - 1
                ),
            ),
            "might delete metadata",
        )
        .await;
    }
}

/// The directory is from Kafka 4.4.0's `kafka-storage format --add-scram`, for a static quorum.
#[tokio::test]
async fn a_directory_that_kafka_4_4_has_formatted_starts_with_its_levels_and_users() {
    let (dir, _) = write_node_config("");
    copy_dir(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/formatted_by_4_4"),
        &dir.path().join("data"),
    );

    let users = "kafka-configs --describe --entity-type users";
    let broker = start(dir.path());
    assert_eq!(levels(&broker).await, [33, 2]);
    assert!(run_ok(call_on(&broker, users)).await.contains("alice"));

    run_ok(call_on(
        &broker,
        "kafka-configs --alter --user alice --delete-config SCRAM-SHA-256",
    ))
    .await;
    broker.kill();
    assert!(
        !run_ok(call_on(&start(dir.path()), users))
            .await
            .contains("alice")
    );
}

#[tokio::test]
async fn an_unregistered_controller_stays_forgotten() {
    let unregister = |broker: &Broker, controller_id| {
        broker
            .connect()
            .call(
                &UnregisterControllerRequest {
                    controller_id,
                    ..Default::default()
                },
                0,
            )
            .error_code
    };
    assert_eq!(unregister(&Broker::start(), 7), 35, "UNSUPPORTED_VERSION");

    let (dir, controller) = write_node_config("");
    let here = |line: &str| run_ok(call(line).within(dir.path()));
    here(
        "kafka-storage format -t Mk3OEYBSD34fcwNTJENDM2 -c server.properties --release-version 4.4",
    )
    .await;
    let broker = start(dir.path());
    for controller_id in [7, 8] {
        let registration = ControllerRegistrationRequest {
            controller_id,
            ..Default::default()
        };
        assert_eq!(
            Connection::open(controller)
                .call(&registration, 0)
                .error_code,
            0
        );
    }
    assert_eq!(unregister(&broker, 1), 42, "INVALID_REQUEST");
    let line = "kafka-cluster unregister-controller --id 7";
    assert_eq!(
        run_ok(call_on(&broker, line).argument("--dry-run")).await,
        "Controller 7 would be unregistered.\n"
    );
    assert_eq!(
        run_ok(call_on(&broker, line)).await,
        "Controller 7 is no longer registered.\n"
    );
    assert_fails(
        call_on(&broker, line),
        "Controller ID 7 is not currently registered",
    )
    .await;
    assert_fails(call_on(&broker, line), "ControllerIdNotRegisteredException").await;
    broker.kill();

    let log = here("kafka-dump-log --cluster-metadata-decoder --files data/__cluster_metadata-0/00000000000000000000.log").await;
    assert!(
        log.contains(
            r#"{"type":"UNREGISTER_CONTROLLER_RECORD","version":0,"data":{"controllerId":7}}"#
        ),
        "{log}"
    );
    assert_eq!(
        here("kafka-metadata-shell --snapshot data ls /image/cluster/controllers").await,
        "1\n8\n"
    );
    let broker = start(dir.path());
    assert_eq!([7, 8].map(|id| unregister(&broker, id)), [136, 0]);
}

#[tokio::test]
async fn networks_in_acls_match_once_the_level_is_raised() {
    let (dir, _) = write_node_config(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true",
    );
    let broker = start(dir.path());
    let add = |rest: &str| {
        call_on(
            &broker,
            &format!("kafka-acls --add --allow-principal User:* {rest}"),
        )
    };

    for (topic, hosts) in [
        ("denied", "--deny-principal User:* --deny-host 127.0.0.0/8"),
        ("inside", "--allow-host 127.000.0.0/31"),
        ("outside", "--allow-host 127.0.0.2/31 --allow-host ::/0"),
    ] {
        broker.connect().create_topic(topic, 1);
        let added = add(&format!("--topic {topic} {hosts}")).output().await;
        assert!(
            added.status.success()
                && String::from_utf8_lossy(&added.stderr).contains("matches no client until"),
            "{added:?}"
        );
    }

    let short = || {
        call(&format!(
            "ottla acls deny bob read topic t --host 192.0.2.0/24 --bootstrap-server {}",
            broker.address
        ))
    };
    assert_eq!(short().output().await.status.code(), Some(2));

    let check = || run_ok(call("ottla check --config server.properties").within(dir.path()));
    let explain = || {
        run_ok(call_on(
            &broker,
            "kafka-acls --explain --principal User:a --operation Read --topic inside --host \
             127.0.0.1",
        ))
    };
    assert_eq!(
        run_ok(call_on(&broker, "kafka-topics --list")).await,
        "denied\n"
    );
    assert!(check().await.contains("4 ACLs have no effect"));
    assert!(explain().await.starts_with("User:a may not READ"));

    run_ok(call_on(
        &broker,
        "kafka-features upgrade --feature metadata.version=32",
    ))
    .await;
    assert_eq!(
        run_ok(call_on(&broker, "kafka-topics --list")).await,
        "inside\n"
    );
    assert!(!check().await.contains("ACLs have no effect"));
    assert!(explain().await.starts_with("User:a may READ"));

    run_ok(short()).await;
    for host in [
        "10.0.0.0/33",
        "10.0.0/8",
        "256.0.0.0/8",
        "::/129",
        "::ffff:10.0.0.0/104",
        "name/8",
    ] {
        assert_fails(
            add(&format!("--topic t --allow-host {host}")),
            &format!("Invalid CIDR notation '{host}'"),
        )
        .await;
    }
}

#[tokio::test]
async fn api_versions_are_those_of_brokers_or_of_controllers() {
    let (_dir, broker, controller) = controller_listener::node();
    assert_eq!(
        run_ok(call_on(&broker, "kafka-cluster api-versions")).await,
        run_ok(call_on(&broker, "kafka-broker-api-versions")).await
    );
    let said = run_ok(call(&format!(
        "kafka-cluster api-versions --bootstrap-controller {controller}"
    )))
    .await;
    assert!(
        said.contains("Produce(0): UNSUPPORTED")
            && said.contains("UnregisterController(94): 0 [usable: 0]"),
        "{said}"
    );
}

#[tokio::test]
async fn naming_a_queue_that_cannot_take_dead_letters_warns() {
    let broker = Broker::start();
    run_ok(call_on(
        &broker,
        "kafka-features upgrade --feature share.version=2",
    ))
    .await;
    broker.connect().create_topic("dlq.plain", 1);
    broker.connect().create_topic_with(
        "dlq.good",
        1,
        &[("errors.deadletterqueue.group.enable", "true")],
    );

    for (queue, words) in [
        ("jobs-dlq", "begin with 'dlq.'"),
        ("dlq.missing", "does not exist"),
        ("dlq.plain", "it lacks"),
        ("dlq.good", ""),
    ] {
        let line = format!(
            "kafka-configs --alter --group g --add-config errors.deadletterqueue.topic.name={queue}"
        );
        let output = call_on(&broker, &line).output().await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && said.contains(words) && said.is_empty() == words.is_empty(),
            "{queue}: {said}"
        );
    }
}
