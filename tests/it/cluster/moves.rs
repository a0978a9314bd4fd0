//! Tests adding, draining and decommissioning brokers, and writes during a throttled reassignment.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use ottla_client_core::config::ClientKind;
use ottla_client_core::{Producer, ProducerRecord};
use serde_json::{Value, json};
use test_support::call::call;
use test_support::cluster::Cluster;
use test_support::ports::free_address;
use test_support::process::Process;
use test_support::programs::{program, tool};
use test_support::wait::TIMEOUT;

use super::placement::{await_output, create, run_tool};
use super::send;

/// Writes 3 MB to each partition. A 1 KiB/s throttle lets about a third through at once.
pub(super) async fn fill(cluster: &Cluster, topic: &str, partitions: i32) {
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    for partition in 0..partitions {
        for _ in 0..6 {
            send(&producer, topic, partition, &"x".repeat(500_000)).await;
        }
    }
}

pub(super) fn run_ok(cluster: &Cluster, line: &str) -> String {
    let said = run_tool(cluster, line);
    assert!(said.0, "{line}: {said:?}");
    said.1
}

pub(super) fn assert_fails(cluster: &Cluster, line: &str, words: &str) {
    let said = run_tool(cluster, line);
    assert!(!said.0 && said.2.contains(words), "{line}: {said:?}");
}

pub(super) struct BackgroundCommand(Process);

impl BackgroundCommand {
    pub(super) fn start(cluster: &Cluster, line: &str) -> BackgroundCommand {
        let mut command = program("ottla");
        command
            .arg("cluster")
            .args(line.split(' '))
            .args(["--bootstrap-server", &cluster.bootstrap()]);
        BackgroundCommand(Process::spawn(
            command.stdout(Stdio::null()).stderr(Stdio::piped()),
        ))
    }

    pub(super) fn says(&mut self, words: &str) {
        let mut said = Vec::new();
        for line in BufReader::new(self.0.stderr.as_mut().expect("a pipe"))
            .lines()
            .map_while(Result::ok)
        {
            if line.contains(words) {
                return;
            }
            said.push(line);
        }
        panic!("not '{words}': {said:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_broker_is_added_drained_and_decommissioned() {
    let mut cluster = Cluster::start();
    create(&cluster, "large", "1:2,2:1,1:2");
    fill(&cluster, "large", 3).await;
    // Set throttles manually, as an operator would, rather than through the tool.
    run_ok(
        &cluster,
        "kafka-configs --alter --topic large --add-config \
         follower.replication.throttled.replicas=0:9",
    );
    run_ok(
        &cluster,
        "kafka-configs --alter --broker 1 --add-config leader.replication.throttled.rate=1g",
    );
    await_output(&cluster, "kafka-configs --describe --broker 1", |said| {
        said.contains("throttled.rate")
    });

    let shown = run_ok(
        &cluster,
        "kafka-cluster add-broker --id 3 --throttle 1m --dry-run --output json",
    );
    let plan = &serde_json::from_str::<Value>(&shown).expect("JSON")["plan"];
    assert_eq!(
        (
            plan["bytes"].as_u64().map(|bytes| bytes / 100_000),
            &plan["estimatedSeconds"]
        ),
        (Some(60), &json!(6)),
        "{shown}"
    );
    for broker in plan["brokers"].as_array().expect("brokers") {
        assert_eq!(
            [&broker["after"]["replicas"], &broker["after"]["leaders"]],
            [2, 1],
            "{shown}"
        );
    }
    assert!(
        !run_tool(&cluster, "kafka-cluster add-broker --id 3 --dry-run")
            .2
            .contains("acks=all"),
        "two replicas are enough"
    );
    assert_fails(&cluster, "kafka-cluster add-broker --id 3", "add --yes");
    assert_fails(
        &cluster,
        "kafka-cluster add-broker --id 4 --yes",
        "the cluster has no broker 4",
    );
    let home = cluster.dir.path().display().to_string();
    let create_profile = format!(
        "ottla profile create prod --bootstrap-server {} --read-only",
        cluster.bootstrap()
    );
    assert!(
        call(&create_profile)
            .variable("XDG_CONFIG_HOME", &home)
            .output()
            .await
            .status
            .success()
    );
    for command in ["add-broker --id 3", "drain --id 2", "decommission --id 2"] {
        let said = call(&format!("kafka-cluster {command} --yes --profile prod"))
            .variable("XDG_CONFIG_HOME", &home)
            .output()
            .await;
        assert!(
            !said.status.success()
                && String::from_utf8_lossy(&said.stderr).contains("is read-only"),
            "{command}: {said:?}"
        );
    }

    // The first run is killed while it copies, and the second one finishes its work.
    let mut first = BackgroundCommand::start(&cluster, "add-broker --id 3 --throttle 1k --yes");
    first.says(": 0 of ");
    drop(first);
    assert!(run_ok(&cluster, "kafka-reassign-partitions --list").contains("adding: 3"));
    await_output(&cluster, "kafka-configs --describe --broker 3", |said| {
        said.contains("follower.replication.throttled.rate=1024 ")
    });
    assert_eq!(
        run_ok(
            &cluster,
            "kafka-cluster add-broker --id 3 --throttle 1g --yes"
        ),
        "Broker 3 has its share of the replicas.\n"
    );
    let throttles = |said: &str| -> Vec<String> {
        said.split_whitespace()
            .filter(|word| word.contains("throttled") && !word.contains("CONFIG:"))
            .map(str::to_owned)
            .collect()
    };
    await_output(&cluster, "kafka-configs --describe --topic large", |said| {
        throttles(said) == ["follower.replication.throttled.replicas=0:9"]
    });
    await_output(
        &cluster,
        "kafka-configs --describe --broker 1 --broker 2 --broker 3",
        |said| throttles(said) == ["leader.replication.throttled.rate=1073741824"],
    );
    await_output(&cluster, "kafka-topics --describe --topic large", |said| {
        (1..=3).all(|id| said.contains(&format!("Leader: {id}")))
    });
    assert_eq!(
        run_ok(&cluster, "kafka-cluster add-broker --id 3 --dry-run"),
        "Nothing would change.\n"
    );

    let said = run_tool(&cluster, "kafka-cluster unregister --id 3 --dry-run");
    assert!(
        said.0 && said.2.contains("broker 3 still holds 2 replicas"),
        "{said:?}"
    );
    assert_fails(
        &cluster,
        "kafka-cluster drain --id 2,3 --yes",
        "cannot have 2 replicas: not enough brokers (1 available)",
    );
    assert_eq!(
        run_ok(&cluster, "kafka-cluster drain --id 3 --yes"),
        "Broker 3 holds no replicas.\n"
    );
    await_output(
        &cluster,
        "kafka-cluster add-broker --id 3 --dry-run",
        |said| said.contains("Would uncordon broker 3."),
    );
    assert_fails(
        &cluster,
        "kafka-cluster drain --id 2 --yes",
        "broker 3 is cordoned",
    );
    assert_fails(
        &cluster,
        "kafka-topics --create --topic wide --replication-factor 3",
        "uncordons one",
    );

    let mut last = BackgroundCommand::start(&cluster, "decommission --id 3 --yes");
    last.says("broker 3 is empty; stop it now");
    assert_eq!(cluster.take(3).terminate(), Some(0));
    let said = std::io::read_to_string(last.0.stderr.take().expect("a pipe")).expect("text");
    assert!(last.0.wait().expect("ends").success(), "{said}");
    await_output(
        &cluster,
        "kafka-cluster list-endpoints --include-fenced-brokers",
        |said| said.lines().count() == 3,
    );

    // The next broker with this id is not cordoned.
    cluster.start_nodes(&[3]);
    await_output(
        &cluster,
        "kafka-cluster add-broker --id 3 --dry-run",
        |said| said.contains("Would reassign") && !said.contains("uncordon"),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_broker_is_decommissioned_unless_it_has_the_last_replica() {
    let mut cluster = Cluster::start();
    create(&cluster, "kept", "3:1");
    create(&cluster, "lost", "3");
    cluster.take(3).kill();
    await_output(&cluster, "kafka-cluster list-endpoints", |said| {
        said.lines().count() == 3
    });
    assert_fails(
        &cluster,
        "kafka-cluster unregister --id 3",
        "no other broker is in sync for lost-0",
    );
    assert_fails(
        &cluster,
        "kafka-cluster decommission --id 3 --yes",
        "lost-0 has no leader",
    );

    run_ok(&cluster, "kafka-topics --delete --topic lost");
    await_output(&cluster, "kafka-topics --list", |said| said == "kept\n");
    assert_eq!(
        run_ok(
            &cluster,
            "kafka-cluster decommission --id 3 --throttle 10m --yes"
        ),
        "Broker 3 is no longer registered.\n"
    );

    await_output(&cluster, "kafka-topics --describe --topic kept", |said| {
        !said.is_empty() && !said.contains("throttled")
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn no_throttled_replicas_stay_if_the_broker_dies_while_it_is_decommissioned() {
    let mut cluster = Cluster::start();
    create(&cluster, "large", "1:3");
    fill(&cluster, "large", 1).await;
    let mut first = BackgroundCommand::start(&cluster, "decommission --id 3 --throttle 1k --yes");
    first.says(": 0 of ");
    drop(first);
    await_output(&cluster, "kafka-configs --describe --topic large", |said| {
        said.contains("00:03")
    });
    cluster.take(3).kill();
    await_output(&cluster, "kafka-cluster list-endpoints", |said| {
        said.lines().count() == 3
    });

    let said = run_tool(
        &cluster,
        "kafka-cluster decommission --id 3 --throttle 1g --yes",
    );
    assert!(
        said.0
            && said
                .2
                .contains("its throttle rate remains but has no effect")
            && !said.2.contains("again when"),
        "{said:?}"
    );

    let has_no_throttle = |said: &str| !said.is_empty() && !said.contains("throttled");
    await_output(
        &cluster,
        "kafka-configs --describe --topic large",
        has_no_throttle,
    );
    await_output(
        &cluster,
        "kafka-configs --describe --broker 1 --broker 2",
        has_no_throttle,
    );

    // Simulate the throttle that a run leaves for a broker that is down. The next run removes it.
    await_output(
        &cluster,
        "kafka-cluster list-endpoints --include-fenced-brokers",
        |said| said.lines().count() == 3,
    );
    assert_fails(
        &cluster,
        "kafka-cluster decommission --id 3 --yes",
        "the cluster has no broker 3",
    );

    run_ok(
        &cluster,
        "kafka-configs --alter --topic large --add-config \
         leader.replication.throttled.replicas=00:01",
    );

    for id in [1, 2] {
        let describe = [
            "--describe",
            "--topic",
            "large",
            "--bootstrap-server",
            &format!("127.0.0.1:{}", cluster.nodes[id - 1].port),
        ];

        let end = Instant::now() + TIMEOUT;
        while !tool("kafka-configs", &describe).contains("00:01") {
            assert!(
                Instant::now() < end,
                "broker {id} does not learn of the throttle"
            );
        }
    }

    run_ok(&cluster, "kafka-cluster decommission --id 3 --yes");
    await_output(
        &cluster,
        "kafka-configs --describe --topic large",
        has_no_throttle,
    );
}

/// Starts a cluster, applying `edit` to the properties of the nodes in `ids`.
fn start_with(ids: &[u16], edit: &dyn Fn(String) -> String) -> Cluster {
    let mut cluster = Cluster::new_unformatted();
    for node in &cluster.nodes {
        if ids.contains(&node.id) {
            let text = std::fs::read_to_string(&node.properties).expect("text");
            std::fs::write(&node.properties, edit(text)).expect("written");
        }
        let file = node.properties.display().to_string();
        tool(
            "kafka-storage",
            &["format", "-t", "Mk3OEYBSD34fcwNTJENDM2", "-c", &file],
        );
    }
    cluster.start_nodes(&[1, 2, 3]);
    cluster
}

#[test]
fn a_broker_without_the_listener_is_not_treated_as_gone() {
    let outside = free_address().to_string();
    let cluster = start_with(&[1], &|text: String| {
        let text = text.replace("\nlisteners=", &format!("\nlisteners=OUTSIDE://{outside},"));
        format!(
            "{text}listener.security.protocol.map=OUTSIDE:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n"
        )
    });
    create(&cluster, "t", "1:2");

    let end = Instant::now() + TIMEOUT;
    while tool("kafka-topics", &["--list", "--bootstrap-server", &outside]) != "t\n" {
        assert!(Instant::now() < end, "broker 1 does not learn of the topic");
    }

    for (command, id) in [("add-broker", "1"), ("decommission", "2")] {
        let said = test_support::programs::run(
            "kafka-cluster",
            &[
                command,
                "--id",
                id,
                "--dry-run",
                "--bootstrap-server",
                &outside,
            ],
        );

        let words = "broker 2 is in sync for t-0, but has no address on this listener";
        assert!(
            !said.status.success() && String::from_utf8_lossy(&said.stderr).contains(words),
            "{command}: {said:?}"
        );
    }

    let words = [
        "--execute",
        "--topic",
        "t",
        "--replication-factor",
        "1",
        "--dry-run",
        "--bootstrap-server",
        &outside,
    ];

    let said = test_support::programs::run("kafka-reassign-partitions", &words);
    assert!(
        String::from_utf8_lossy(&said.stderr).contains("has no address on this listener"),
        "{said:?}"
    );
}

#[test]
fn a_dead_broker_does_not_count_as_empty_if_topics_are_hidden() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true\n";

    // Without a super user, the voters would deny each other's requests until the ACLs are loaded.
    let mut cluster = start_with(&[1, 2, 3], &|text: String| {
        let first = |key: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(key)?.split(',').next())
                .expect("a value")
                .to_owned()
        };
        let role = if first("node.id=") == "1" {
            String::new()
        } else {
            format!("process.roles=broker\nlisteners={}\n", first("listeners="))
        };
        format!(
            "{text}{authorizer}{role}controller.quorum.voters={}\n",
            first("controller.quorum.voters=")
        )
    });
    create(&cluster, "hidden", "3");

    run_ok(
        &cluster,
        "kafka-acls --add --allow-principal User:other --operation Describe --topic *",
    );
    cluster.take(3).kill();

    // Metadata is applied in order, so a broker that sees the fencing also has the ACL.
    for node in &cluster.nodes[..2] {
        let server = format!("127.0.0.1:{}", node.port);
        let end = Instant::now() + TIMEOUT;
        while tool(
            "kafka-cluster",
            &["list-endpoints", "--bootstrap-server", &server],
        )
        .lines()
        .count()
            != 3
        {
            assert!(Instant::now() < end, "broker 3 is not fenced");
        }
    }

    assert_fails(
        &cluster,
        "kafka-cluster decommission --id 3 --yes",
        "broker 3 does not report its replicas",
    );

    let said = run_tool(&cluster, "kafka-cluster unregister --id 3 --dry-run");
    assert!(
        said.0 && said.2.contains("no permission to describe all topics"),
        "{said:?}"
    );
}

#[test]
fn the_active_controller_unregisters_its_own_former_broker() {
    let mut cluster = Cluster::new_unformatted();
    let file = cluster.nodes[0].properties.display().to_string();
    let text = std::fs::read_to_string(&file).expect("text");
    let voter = text
        .lines()
        .find_map(|line| {
            line.strip_prefix("controller.quorum.voters=1@")?
                .split(',')
                .next()
        })
        .expect("a voter");

    let combined = format!("{text}controller.quorum.voters=1@{voter}\n");
    std::fs::write(&file, &combined).expect("written");
    cluster.format(1);
    cluster.start_nodes(&[1]);
    run_ok(
        &cluster,
        "kafka-topics --create --topic t --replica-assignment 1",
    );
    assert_eq!(cluster.take(1).terminate(), Some(0));

    let combined = combined.replace("inter.broker.listener.name=PLAINTEXT\n", "");
    std::fs::write(
        &file,
        format!("{combined}process.roles=controller\nlisteners=CONTROLLER://{voter}\n"),
    )
    .expect("written");

    let checked = test_support::programs::run("ottla", &["check", "--config", &file]);
    assert!(
        String::from_utf8_lossy(&checked.stdout)
            .contains("problem: settings: process.roles lacks broker"),
        "{checked:?}"
    );

    cluster.start_nodes(&[1]);
    let said = tool(
        "kafka-cluster",
        &[
            "unregister",
            "--id",
            "1",
            "--yes",
            "--bootstrap-controller",
            voter,
        ],
    );
    assert_eq!(said, "Broker 1 is no longer registered.\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn in_sync_replicas_are_not_throttled() {
    let cluster = Cluster::start();
    create(&cluster, "busy", "1:2:3");
    create(&cluster, "large", "1");
    fill(&cluster, "large", 1).await;
    run_ok(
        &cluster,
        "kafka-configs --alter --topic busy --add-config follower.replication.throttled.replicas=*",
    );

    let said = run_tool(
        &cluster,
        "kafka-reassign-partitions --execute --topic large --to-brokers 2 --dry-run",
    );
    assert!(
        said.0 && said.2.contains("large-0 will reject acks=all"),
        "{said:?}"
    );

    run_ok(
        &cluster,
        "kafka-reassign-partitions --execute --topic large --to-brokers 2 --throttle 1k --yes",
    );

    // Broker 2's first fetch exhausts its throttle for longer than replica.lag.time.max.ms.
    let admin = cluster.admin().await;
    let end = Instant::now() + TIMEOUT;
    loop {
        let directories = admin
            .describe_log_dirs(&[2], None)
            .await
            .remove(&2)
            .expect("an outcome")
            .expect("described");

        if directories
            .values()
            .flat_map(|directory| directory.replicas.values())
            .any(|replica| replica.size > 0)
        {
            break;
        }

        assert!(Instant::now() < end, "nothing is copied");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    // The reassignment bumps the leader epoch. If broker 2 were throttled now, it would leave the
    // ISR.
    run_ok(
        &cluster,
        "kafka-reassign-partitions --execute --topic busy --remove-broker 3 --replication-factor 2 \
         --additional --yes",
    );
    await_output(&cluster, "kafka-topics --describe --topic busy", |said| {
        said.contains("Replicas: 1,2\t")
    });

    let once = [
        ("acks", "all"),
        ("retries", "0"),
        ("enable.idempotence", "false"),
    ];
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &once))
        .await
        .expect("connects");
    for _ in 0..10 {
        send(&producer, "busy", 0, "in the ISR").await;
    }

    // As in Kafka, the replica that is being added counts towards min.insync.replicas.
    let record = ProducerRecord {
        topic: "large",
        partition: Some(0),
        value: Some("one replica".as_bytes()),
        ..Default::default()
    };
    assert!(
        producer
            .send(record)
            .await
            .expect("accepted")
            .wait()
            .await
            .is_err(),
        "one of two replicas has acknowledged a write"
    );
    assert!(
        run_ok(&cluster, "kafka-reassign-partitions --list").contains("large-0"),
        "the move is still throttled"
    );

    // A partition that is added during the move gets the topic's replication factor.
    run_ok(
        &cluster,
        "kafka-topics --alter --topic large --partitions 2",
    );
    await_output(&cluster, "kafka-topics --describe --topic large", |said| {
        said.lines()
            .any(|line| line.contains("Partition: 1") && !line.contains(','))
    });
}
