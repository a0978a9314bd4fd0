//! Tests that a container whose settings name other nodes either joins them or fails to start.

use std::time::{Duration, Instant};

use ottla_wire::protocol::messages::MetadataRequest;

use super::*;

fn start_all(containers: &[Container]) -> Vec<Broker> {
    std::thread::scope(|scope| {
        let starting: Vec<_> = containers
            .iter()
            .map(|container| scope.spawn(|| container.start()))
            .collect();
        starting
            .into_iter()
            .map(|node| node.join().expect("started"))
            .collect()
    })
}

#[test]
fn only_a_single_node_defaults_to_replication_factor_1() {
    for (variables, is_sole) in [
        ("", true),
        (
            "KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093",
            true,
        ),
        (
            "KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093",
            false,
        ),
        (
            "KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093 KAFKA_DEFAULT_REPLICATION_FACTOR=3",
            false,
        ),
        (
            "KAFKA_PROCESS_ROLES=broker KAFKA_CONTROLLER_QUORUM_VOTERS=2@a:9093",
            false,
        ),
        (
            "KAFKA_PROCESS_ROLES=controller KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093",
            false,
        ),
        (
            "KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:9093,b:9093",
            false,
        ),
    ] {
        let properties = Container::new()
            .with(variables)
            .configure()
            .expect("configured");
        let ones = properties
            .lines()
            .filter(|line| line.ends_with("replication.factor=1") || line.ends_with("min.isr=1"));
        assert_eq!(ones.count(), if is_sole { 5 } else { 0 }, "{variables}");
    }
}

#[test]
fn a_container_that_cannot_join_the_cluster_fails_to_start() {
    let other = Container::new().controller;
    let id = "sB2uZnh5TGWkQnRvM7cFWA";
    let old = || Container::new().with("KAFKA_LISTENERS=PLAINTEXT://{clients}");
    let zookeeper = || old().with("KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181");
    let sole_voter =
        || Container::with_roles(1).with("KAFKA_CONTROLLER_QUORUM_VOTERS=1@{controller}");
    let bootstrap = format!("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={other}");
    let initial = format!("KAFKA_INITIAL_CONTROLLERS=2@{other}:{id}");

    for (container, words) in [
        (
            zookeeper().with("KAFKA_BROKER_ID=1 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3"),
            "offsets.topic.replication.factor=3 shows",
        ),
        (
            zookeeper().with("KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=2"),
            "default.replication.factor=2 shows",
        ),
        (
            zookeeper().with("KAFKA_MIN_INSYNC_REPLICAS=2"),
            "min.insync.replicas=2 shows",
        ),
        (
            zookeeper().with("KAFKA_BROKER_ID=2 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"),
            "the id 2 shows",
        ),
        (
            zookeeper().set("KAFKA_BROKER_ID_COMMAND", "echo 1003"),
            "the id 1003 shows",
        ),
        (
            zookeeper().with("KAFKA_ZOOKEEPER_METADATA_MIGRATION_ENABLE=true"),
            "migrate to KRaft",
        ),
        (
            old().with("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3"),
            "their addresses are not configured",
        ),
        (
            old().with(&format!("KAFKA_CONTROLLER_QUORUM_VOTERS=2@{other}")),
            "process.roles is not set",
        ),
        (old().with(&bootstrap), "process.roles is not set"),
        (old().with(&initial), "process.roles is not set"),
        (
            sole_voter().with(&bootstrap),
            "would bootstrap a cluster of its own",
        ),
        (
            sole_voter().with(&initial),
            "would bootstrap a cluster of its own",
        ),
    ] {
        container.refuses(words);
    }
}

#[test]
fn a_single_node_bootstraps_its_cluster() {
    let zookeeper = "KAFKA_LISTENERS=PLAINTEXT://{clients} KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181 KAFKA_BROKER_ID=1";
    for container in [
        Container::new().with(zookeeper),
        Container::new()
            .with(zookeeper)
            .with("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=2"),
        Container::with_roles(1).with("KAFKA_CONTROLLER_QUORUM_VOTERS=1@{controller}"),
        Container::with_roles(1).with("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={controller}"),
    ] {
        let container = container.with("CLUSTER_ID=-k3OEYBSD34fcwNTJENDM2");
        let node = container.start();
        assert!(
            node.ready.contains("-k3OEYBSD34fcwNTJENDM2") && container.is_healthy(),
            "{}",
            node.ready
        );
        assert_eq!(
            container.config("1", "offsets.topic.replication.factor"),
            "1"
        );
    }
}

#[test]
fn without_a_cluster_id_only_a_sole_node_draws_one_and_it_keeps_that() {
    const APACHES_ID: &str = "5L6g3nShT-eMCtK--X86sw";
    let voter = |more: &str| {
        Container::with_roles(1).with(&format!(
            "KAFKA_CONTROLLER_QUORUM_VOTERS=1@{{controller}} {more}"
        ))
    };
    let id_of = |container: &Container| {
        let metadata = container
            .start()
            .connect()
            .call(&MetadataRequest::default(), 12);
        metadata.cluster_id.expect("an id")
    };

    let [first, second] = [(); 2].map(|()| voter("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"));
    let id = id_of(&first);
    assert!(id != APACHES_ID && id != id_of(&second), "{id}");
    assert_eq!(id_of(&first), id);

    // Other brokers will join this node, and they have no other way to agree on an id.
    assert_eq!(
        id_of(&voter("KAFKA_DEFAULT_REPLICATION_FACTOR=3")),
        APACHES_ID
    );
}

#[test]
fn a_dynamic_quorum_begins_with_its_initial_controllers_and_others_join() {
    let [first, second, late] = [1, 2, 3].map(Container::with_roles);
    let servers = format!(
        "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={}",
        first.controller
    );
    let initial = format!(
        "KAFKA_INITIAL_CONTROLLERS=1@{}:sB2uZnh5TGWkQnRvM7cFWA,2@{}:tB2uZnh5TGWkQnRvM7cFWA",
        first.controller, second.controller
    );
    let containers = [first.with(&initial), second.with(&initial), late]
        .map(|container| container.with(&servers));
    let _nodes = start_all(&containers);

    for (id, container) in ["1", "2", "3"].into_iter().zip(&containers) {
        let quorum = tool(
            "kafka-metadata-quorum",
            &[
                "--bootstrap-server",
                &container.clients,
                "describe",
                "--status",
            ],
        );
        assert!(
            quorum.contains("sB2uZnh5TGWkQnRvM7cFWA") && quorum.contains("tB2uZnh5TGWkQnRvM7cFWA"),
            "{quorum}"
        );
        assert_eq!(
            container.config(id, "offsets.topic.replication.factor"),
            if id == "3" { "3" } else { "2" }
        );
    }
}

#[test]
fn internal_replication_factors_follow_the_broker_count_that_the_settings_imply() {
    let [first, second] = [1, 2].map(Container::with_roles);
    let voters = format!(
        "KAFKA_CONTROLLER_QUORUM_VOTERS=1@{},2@{}",
        first.controller, second.controller
    );
    let broker = |id, more| {
        Container::with_roles(id)
            .with("KAFKA_PROCESS_ROLES=broker KAFKA_LISTENERS=PLAINTEXT://{clients}")
            .with(more)
    };
    let containers = [
        first,
        second,
        broker(3, "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"),
        broker(4, "KAFKA_DEFAULT_REPLICATION_FACTOR=1"),
    ];
    let containers = containers.map(|container| container.with(&voters));
    let _nodes = start_all(&containers);

    for ((id, replicas, in_sync), container) in [
        ("1", "2", "1"),
        ("2", "2", "1"),
        ("3", "1", "1"),
        ("4", "3", "2"),
    ]
    .into_iter()
    .zip(&containers)
    {
        assert_eq!(
            container.config(id, "offsets.topic.replication.factor"),
            replicas
        );
        assert_eq!(
            container.config(id, "transaction.state.log.replication.factor"),
            replicas
        );
        assert_eq!(
            container.config(id, "transaction.state.log.min.isr"),
            in_sync
        );
    }
}

#[test]
fn a_zookeeper_config_with_any_broker_id_is_accepted_if_its_address_implies_one_broker() {
    for (advertised, is_sole) in [
        ("A://localhost:9092", true),
        ("A://kafka:29092,B://localhost:9093", true),
        ("A://kafka-2:29092,B://localhost:9092", false),
        ("A://localhost:9093", false),
    ] {
        let container =
            Container::new().with("KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181 KAFKA_BROKER_ID=2");
        assert_eq!(
            container
                .set("KAFKA_ADVERTISED_LISTENERS", advertised)
                .configure()
                .is_ok(),
            is_sole,
            "{advertised}"
        );
    }
}

#[test]
fn a_controller_is_healthy_without_the_others() {
    let other = Container::new().controller;
    let container = Container::with_roles(1).with(&format!(
        "KAFKA_CONTROLLER_QUORUM_VOTERS=1@{{controller}},2@{other}"
    ));
    container.configure().expect("configured");
    let mut waiting = container.launch().spawn().expect("started");
    let end = Instant::now() + Duration::from_secs(50);
    let is_healthy = std::iter::repeat_with(|| container.is_healthy())
        .take_while(|_| Instant::now() < end)
        .any(|is_healthy| is_healthy);
    waiting.kill().and_then(|()| waiting.wait()).expect("ended");
    assert!(is_healthy && !container.is_healthy());
}

/// Returns the three containers of a static quorum, each with these variables.
fn three_voters(variables: &str) -> [Container; 3] {
    let containers = [1, 2, 3].map(Container::with_roles);
    let voters: Vec<String> = containers
        .iter()
        .zip(1..)
        .map(|(container, id)| format!("{id}@{}", container.controller))
        .collect();

    containers.map(|container| {
        container
            .set("KAFKA_CONTROLLER_QUORUM_VOTERS", &voters.join(","))
            .with(variables)
    })
}

/// A launched container that is killed when it is dropped.
struct Launched(std::process::Child);

impl Drop for Launched {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
#[ignore = "slow"]
fn containers_that_formatted_themselves_wait_for_the_third_voter_also_after_a_restart() {
    // Without the wait, the registration would time out before the notice.
    let containers = three_voters(
        "KAFKA_LOG=warn KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS=1 KAFKA_BROKER_SESSION_TIMEOUT_MS=4000",
    );
    for _ in 0..2 {
        let launched = [&containers[0], &containers[1]].map(|container| {
            container.configure().expect("configured");
            let log = container.dir.path().join("log");
            let file = std::fs::File::create(&log).expect("created");
            (
                Launched(container.launch().stderr(file).spawn().expect("started")),
                log,
            )
        });

        for (_, log) in &launched {
            wait_until("the notice", || {
                std::fs::read_to_string(log)
                    .expect("read")
                    .contains("this node is empty and waits for node")
            });
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_empty_voter_names_the_silent_one_and_warns_when_it_votes_without_it() {
    let containers =
        three_voters("KAFKA_LOG=warn KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_TIMEOUT_MS=15000");
    drop(start_all(&containers));

    let [survivor, empty, _stopped] = &containers;
    std::fs::remove_dir_all(empty.dir.path().join("data")).expect("removed");
    let log = empty.dir.path().join("log");
    let file = std::fs::File::create(&log).expect("created");
    let _survivor = Launched(survivor.launch().spawn().expect("started"));
    let _empty = Launched(empty.launch().stderr(file).spawn().expect("started"));

    for warning in [
        "waits for node 3, which may have newer metadata than the running voters",
        "may now vote for node 1, although node 3 may have newer metadata",
    ] {
        wait_until(warning, || {
            std::fs::read_to_string(&log)
                .expect("read")
                .contains(warning)
        });
    }
}
