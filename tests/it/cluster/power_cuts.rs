//! Tests of a power cut of all nodes, after which each disk has a different part of the logs.

use std::io::Write;

use test_support::cluster::Cluster;
use test_support::files::SyncedLogs;
use test_support::programs::tool;
use test_support::records::write_transaction;

use super::lost_disks::start_with_one_controller;
use super::moves::run_ok;
use super::placement::{await_output, create, run_tool};
use super::*;
use crate::broker::hung_disks::make_pipe;

fn synced_logs(cluster: &Cluster, node: i32, topic: &str) -> SyncedLogs {
    SyncedLogs::of(&cluster.dir.path().join(format!("data-{node}")), topic)
}

fn kill_all(cluster: &mut Cluster) {
    let brokers = [1, 2, 3].map(|node| cluster.take(node));
    for broker in &brokers {
        broker.signal(rustix::process::Signal::STOP);
    }
    brokers.into_iter().for_each(Broker::kill);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_most_complete_log_leads_and_health_reports_the_election() {
    // With this minimum all replicas stay eligible, so the election follows the last node's start.
    let mut cluster = Cluster::start_with("min.insync.replicas=3");
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    // Whichever node is the last known leader, it lacks a record of two of the topics.
    let mut unsynced = Vec::new();
    for complete in 1..=3 {
        let topic = format!("complete-on-{complete}");
        create(&cluster, &topic, "1:2:3");
        send(&producer, &topic, 0, "first").await;
        let others = (1..=3).filter(|node| *node != complete);
        unsynced.extend(others.map(|node| synced_logs(&cluster, node, &topic)));
        send(&producer, &topic, 0, "second").await;
    }

    kill_all(&mut cluster);
    unsynced.iter().for_each(SyncedLogs::lose_later_writes);
    cluster.start_nodes(&[1, 2, 3]);

    for complete in 1..=3 {
        let topic = format!("complete-on-{complete}");
        cluster.whole(&topic).await;
        send(&producer, &topic, 0, "third").await;
        let records = run_ok(&cluster, &format!("ottla consume {topic}"));
        assert_eq!(records, "first\nsecond\nthird\n", "{topic}");
    }
    let (is_success, report, _) = run_tool(&cluster, "ottla health --wait --output json");
    assert!(is_success && report.contains("uncleanElection"), "{report}");
}

fn start_fourth_broker(cluster: &Cluster) -> Broker {
    let file = cluster
        .dir
        .path()
        .join("4.properties")
        .display()
        .to_string();
    let third = std::fs::read_to_string(&cluster.nodes[2].properties).expect("read");
    let own = format!(
        "node.id=4\nlisteners=PLAINTEXT://{}\nlog.dirs={}\n",
        free_address(),
        cluster.dir.path().join("data-4").display()
    );
    std::fs::write(&file, third + &own).expect("written");

    tool(
        "kafka-storage",
        &["format", "-t", "Mk3OEYBSD34fcwNTJENDM2", "-c", &file],
    );
    let broker = Broker::start_command(&mut command(&["--config", &file]));
    cluster.sync_metadata();
    broker
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_election_waits_for_a_broker_that_is_recovering_its_logs() {
    let mut cluster =
        start_with_one_controller("min.insync.replicas=1\nbroker.session.timeout.ms=6000");
    let fourth = start_fourth_broker(&cluster);
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    create(&cluster, "t", "3:2");
    create(&cluster, "other", "3:4");
    send(&producer, "t", 0, "first").await;
    let unsynced = synced_logs(&cluster, 3, "t");
    send(&producer, "t", 0, "second").await;

    // Nodes 2 and 4 leave the ISRs first. Node 4 stays down, and 2's recovery blocks on a FIFO.
    let describe = |topic: &str| format!("kafka-topics --describe --topic {topic}");
    cluster.take(2).kill();
    fourth.kill();
    for topic in ["t", "other"] {
        await_output(&cluster, &describe(topic), |said| said.contains("Isr: 3\t"));
    }
    cluster.take(3).kill();
    unsynced.lose_later_writes();
    let epochs = cluster
        .dir
        .path()
        .join("data-2/t-0/leader-epoch-checkpoint");
    let aside = epochs.with_extension("pipe");
    let content = b"0\n1\n0 0\n";
    // The broker may not have written the file yet.
    let _ = std::fs::remove_file(&epochs);
    make_pipe(&epochs);

    let mut command = cluster.nodes[1].command();
    let recovering = std::thread::spawn(move || Broker::start_command(&mut command));
    let pipe = std::fs::File::options().write(true).open(&epochs);
    cluster.start_nodes(&[3]);

    await_output(&cluster, &describe("other"), |said| {
        said.contains("Leader: 3")
    });
    assert!(run_ok(&cluster, &describe("t")).contains("Leader: none"));

    std::fs::rename(&epochs, aside).expect("renamed");
    std::fs::write(&epochs, content).expect("written");
    pipe.and_then(|mut pipe| pipe.write_all(content))
        .expect("written");
    cluster.nodes[1].process = Some(recovering.join().expect("started"));
    await_output(&cluster, &describe("t"), |said| said.contains("Isr: 2,3"));
    assert_eq!(run_ok(&cluster, "ottla consume t"), "first\nsecond\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn transactions_work_again_although_the_coordinator_is_behind() {
    let mut cluster = Cluster::start();
    let servers = cluster.bootstrap();
    let topics = ["1:2:3", "2:3:1", "3:1:2"].map(|replicas| {
        let topic = format!("led-by-{}", &replicas[..1]);
        create(&cluster, &topic, replicas);
        topic
    });
    write_transaction(&servers, "id", &topics[0], "first", Some(false)).await;
    let unsynced = [1, 2, 3].map(|node| synced_logs(&cluster, node, "__transaction_state"));
    for topic in &topics {
        write_transaction(&servers, "id", topic, "before", Some(true)).await;
        write_transaction(&servers, &format!("new-{topic}"), topic, "forgotten", None).await;
    }

    kill_all(&mut cluster);
    unsynced.iter().for_each(SyncedLogs::lose_later_writes);
    for node in &cluster.nodes {
        node.add_properties("transaction.abort.timed.out.transaction.cleanup.interval.ms=200");
    }
    cluster.start_nodes(&[1, 2, 3]);

    for topic in &topics {
        write_transaction(&servers, "id", topic, "after", Some(true)).await;
        let consume = format!("ottla consume {topic} --isolation-level read_committed");
        await_output(&cluster, &consume, |said| said == "before\nafter\n");
    }
    let (is_success, report, _) = run_tool(&cluster, "ottla health --wait");
    assert!(is_success, "{report}");
}

async fn open_transaction(cluster: &Cluster, topics: &[&str]) -> Producer {
    let properties = [
        ("transactional.id", "id"),
        ("transaction.timeout.ms", "900000"),
    ];
    let config = cluster.config(ClientKind::Producer, &properties);
    let producer = Producer::connect(&config).await.expect("connects");
    producer.init_transactions().await.expect("initialized");
    producer.begin_transaction().expect("begun");
    for topic in topics {
        send(&producer, topic, 0, "open").await;
    }
    producer
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_commit_survives_a_crash_of_all_nodes_but_not_the_loss_of_its_records() {
    for loses_power in [false, true] {
        let mut cluster = Cluster::start();
        create(&cluster, "debits", "1:2:3");
        create(&cluster, "credits", "2:3:1");
        let unsynced = [1, 2, 3].map(|node| synced_logs(&cluster, node, "credits"));
        let producer = open_transaction(&cluster, &["debits", "credits"]).await;

        kill_all(&mut cluster);
        if loses_power {
            unsynced.iter().for_each(SyncedLogs::lose_later_writes);
        }
        cluster.start_nodes(&[1, 2, 3]);

        // No broker that has seen the failure is left when the commit arrives.
        for node in 1..=3_u16 {
            cluster.whole("__transaction_state").await;
            assert_eq!(cluster.take(node.into()).terminate(), Some(0));
            cluster.start_nodes(&[node]);
        }
        let committed = producer.commit_transaction().await;
        let is_crash_detected = cfg!(target_os = "linux");
        assert_eq!(
            committed.is_ok(),
            !loses_power && is_crash_detected,
            "{committed:?}"
        );

        let expected = if committed.is_ok() {
            "open\nafter\n"
        } else {
            "after\n"
        };
        for topic in ["debits", "credits"] {
            write_transaction(&cluster.bootstrap(), "id", topic, "after", Some(true)).await;
            let consume = format!("ottla consume {topic} --isolation-level read_committed");
            await_output(&cluster, &consume, |said| said == expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_coordinator_that_kept_running_learns_of_a_loss_from_the_leader() {
    let mut cluster = Cluster::start_with("transaction.state.log.min.isr=1");
    create(&cluster, "__transaction_state", "1");
    create(&cluster, "credits", "2");
    let unsynced = synced_logs(&cluster, 2, "credits");
    let producer = open_transaction(&cluster, &["credits"]).await;

    cluster.take(2).kill();
    unsynced.lose_later_writes();
    cluster.start_nodes(&[2]);
    await_output(
        &cluster,
        "kafka-topics --describe --topic credits",
        |said| said.contains("Leader: 2"),
    );

    // The leader forgets the loss when it restarts, so the abort must not wait for the commit.
    let list = "kafka-transactions list";
    await_output(&cluster, list, |said| said.contains("Empty"));
    assert_eq!(cluster.take(2).terminate(), Some(0));
    cluster.start_nodes(&[2]);
    producer.commit_transaction().await.expect_err("fenced");

    write_transaction(&cluster.bootstrap(), "id", "credits", "after", Some(true)).await;
    let consume = "ottla consume credits --isolation-level read_committed";
    await_output(&cluster, consume, |said| said == "after\n");
}
