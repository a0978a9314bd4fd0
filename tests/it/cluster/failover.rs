//! Failover under load: acknowledged records must be on every replica, once and in order.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use ottla_client_core::consumer::Consumer;
use ottla_wire::common::topic_partition::TopicPartition;
use test_support::cluster::Cluster;
use test_support::connection::fetch_request;
use test_support::programs::run;
use test_support::wait::{TIMEOUT, wait_until};

use super::*;

const PARTITIONS: i32 = 3;

/// Produces numbers to every partition until `is_over`. Returns the count per partition.
async fn write(cluster: &Cluster, topic: &str, written: &AtomicU32, is_over: &AtomicBool) -> u32 {
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[("linger.ms", "0")]))
        .await
        .expect("connects");
    let mut number = 0;
    while !is_over.load(Ordering::SeqCst) {
        for partition in 0..PARTITIONS {
            send(&producer, topic, partition, &number.to_string()).await;
        }
        number += 1;
        written.store(number, Ordering::SeqCst);
    }
    number
}

async fn wait_for_count(written: &AtomicU32, rounds: u32) {
    let end = Instant::now() + TIMEOUT;
    let wanted = written.load(Ordering::SeqCst) + rounds;
    while written.load(Ordering::SeqCst) < wanted {
        assert!(Instant::now() < end, "the producer does not get on");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn values(cluster: &Cluster, topic: &str, partition: i32, count: u32) -> Vec<String> {
    let consumer = Consumer::new(&cluster.config(ClientKind::Consumer, &[]))
        .await
        .expect("connects");
    let partition = TopicPartition::new(topic, partition);
    consumer.assign([partition.clone()]);
    consumer.seek_to_beginning(&[partition]).expect("assigned");
    let mut found = Vec::new();
    let end = Instant::now() + TIMEOUT;
    while found.len() < count as usize {
        assert!(Instant::now() < end, "{} of {count} records", found.len());
        for record in consumer
            .poll(Duration::from_millis(200))
            .await
            .expect("records")
        {
            found.push(String::from_utf8(record.value.expect("a value").to_vec()).expect("text"));
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn nothing_is_lost_when_a_leader_is_killed_and_comes_back() {
    let mut cluster = Cluster::start();
    cluster.create("t", PARTITIONS).await;
    let leaders = cluster.whole("t").await;
    assert_eq!(
        leaders.values().collect::<BTreeSet<_>>().len(),
        3,
        "the partitions are spread: {leaders:?}"
    );

    let written = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    let victim = leaders[&0];
    let process = cluster.take(victim);
    let (count, ()) = tokio::join!(write(&cluster, "t", &written, &is_over), async {
        wait_for_count(&written, 20).await;
        process.kill();
        wait_for_count(&written, 20).await;
        is_over.store(true, Ordering::SeqCst);
    });
    cluster.start_nodes(&[u16::try_from(victim).expect("a small id")]);
    cluster.whole("t").await;

    let expected: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    for partition in 0..PARTITIONS {
        assert_eq!(
            values(&cluster, "t", partition, count).await,
            expected,
            "partition {partition}"
        );
    }
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_rolling_restart_loses_nothing() {
    let mut cluster = Cluster::start();
    cluster.create("t", PARTITIONS).await;
    cluster.whole("t").await;

    let written = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    let mut total = 0;
    for id in 1..=3 {
        let process = cluster.take(id);
        is_over.store(false, Ordering::SeqCst);
        let topic = format!("round-{id}");
        cluster.create(&topic, PARTITIONS).await;

        let (count, ()) = tokio::join!(write(&cluster, &topic, &written, &is_over), async {
            wait_for_count(&written, 10).await;
            assert_eq!(
                tokio::task::spawn_blocking(|| process.terminate())
                    .await
                    .expect("ended"),
                Some(0)
            );
            wait_for_count(&written, 10).await;
            is_over.store(true, Ordering::SeqCst);
        });

        cluster.start_nodes(&[u16::try_from(id).expect("a small id")]);
        cluster.whole(&topic).await;

        for partition in 0..PARTITIONS {
            assert_eq!(
                values(&cluster, &topic, partition, count).await.len(),
                count as usize
            );
        }
        total += count;
    }

    assert!(total >= 60);
    cluster.stop_and_compare(&["t", "round-1", "round-2", "round-3"]);
}

/// Produces numbers to these partitions of `t` concurrently until `is_over` is set.
async fn write_concurrently(
    config: &ClientConfig,
    partitions: &[i32],
    written: &AtomicU32,
    is_over: &AtomicBool,
) {
    let producer = Producer::connect(config).await.expect("connects");
    while !is_over.load(Ordering::SeqCst) {
        let text = written.load(Ordering::SeqCst).to_string();
        let mut deliveries = Vec::new();
        for &partition in partitions {
            let record = ProducerRecord {
                topic: "t",
                partition: Some(partition),
                value: Some(text.as_bytes()),
                ..Default::default()
            };
            deliveries.push(producer.send(record).await.expect("accepted"));
        }
        for delivery in deliveries {
            delivery.wait().await.expect("delivered");
        }
        written.fetch_add(1, Ordering::SeqCst);
    }
}

/// With this many partitions, leadership moves in batches and followers interrupt long polls.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_rolling_restart_with_many_partitions_loses_nothing() {
    const MANY_PARTITIONS: i32 = 450;

    let mut cluster = Cluster::start();
    cluster.create("t", MANY_PARTITIONS).await;
    cluster.whole("t").await;
    let busy: Vec<i32> = (0..MANY_PARTITIONS).step_by(20).collect();
    let written = Arc::new(AtomicU32::new(0));
    let is_over = Arc::new(AtomicBool::new(false));

    // Write from a separate thread, because stopping or starting a node blocks this thread.
    let writer = {
        let runtime = tokio::runtime::Handle::current();
        let config = cluster.config(ClientKind::Producer, &[]);
        let busy = busy.clone();
        let written = Arc::clone(&written);
        let is_over = Arc::clone(&is_over);
        std::thread::spawn(move || {
            runtime.block_on(write_concurrently(&config, &busy, &written, &is_over))
        })
    };

    wait_for_count(&written, 2).await;
    for id in 1..=3_u16 {
        assert_eq!(
            cluster.take(i32::from(id)).terminate(),
            Some(0),
            "node {id}"
        );
        wait_for_count(&written, 2).await;
        cluster.start_nodes(&[id]);
        cluster.whole("t").await;
    }

    is_over.store(true, Ordering::SeqCst);
    writer.join().expect("all records were delivered");
    cluster.whole("t").await;

    let expected: Vec<String> = (0..written.load(Ordering::SeqCst))
        .map(|number| number.to_string())
        .collect();
    let partitions: Vec<TopicPartition> = busy
        .iter()
        .map(|&partition| TopicPartition::new("t", partition))
        .collect();
    let consumer = Consumer::new(&cluster.config(ClientKind::Consumer, &[]))
        .await
        .expect("connects");
    consumer.assign(partitions.clone());

    consumer.seek_to_beginning(&partitions).expect("assigned");
    let mut found: BTreeMap<i32, Vec<String>> = busy
        .iter()
        .map(|&partition| (partition, Vec::new()))
        .collect();
    let end = Instant::now() + TIMEOUT;

    while found.values().any(|texts| texts.len() < expected.len()) {
        assert!(
            Instant::now() < end,
            "not all have {} records: {found:?}",
            expected.len()
        );
        for record in consumer
            .poll(Duration::from_millis(200))
            .await
            .expect("records")
        {
            let text = String::from_utf8(record.value.expect("a value").to_vec()).expect("text");
            found.entry(record.partition).or_default().push(text);
        }
    }

    for (partition, texts) in found {
        assert_eq!(texts, expected, "partition {partition}");
    }
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_disk_can_lead_again() {
    let mut cluster = Cluster::start();
    cluster.create("t", PARTITIONS).await;
    cluster.whole("t").await;
    cluster.take(1).kill();
    std::fs::remove_dir_all(cluster.dir.path().join("data-1")).expect("removed");
    cluster.format(1);
    cluster.start_nodes(&[1]);

    let end = Instant::now() + TIMEOUT;
    while !cluster.whole("t").await.values().any(|&leader| leader == 1) {
        assert!(Instant::now() < end, "node 1 leads nothing");
        // Fails until the controller knows the new directory.
        run(
            "kafka-leader-election",
            &[
                "--bootstrap-server",
                &cluster.bootstrap(),
                "--election-type",
                "preferred",
                "--all-topic-partitions",
            ],
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// librdkafka may crash if a response has the leader -1 with an epoch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_response_names_only_the_leaders_that_exist() {
    let mut cluster = Cluster::start();
    let new = NewTopic {
        name: "t".to_owned(),
        replicas_assignments: [(0, vec![2]), (1, vec![3])].into(),
        ..Default::default()
    };
    let admin = cluster.admin().await;
    let topic_id = admin
        .create_topics(&[new], false)
        .await
        .remove("t")
        .expect("an outcome")
        .expect("created")
        .topic_id;
    assert_eq!(cluster.take(3).terminate(), Some(0));

    let mut request = fetch_request("", 0, 0);
    request.topics[0].topic_id = topic_id;
    request.topics[0]
        .partitions
        .append(&mut fetch_request("", 1, 0).topics[0].partitions);

    let mut connection = cluster.nodes[0]
        .process
        .as_ref()
        .expect("it runs")
        .connect();
    let mut leaders = Vec::new();

    wait_until("broker 1 knows that only partition 0 has a leader", || {
        let partitions = connection
            .call(&request, 16)
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions);
        leaders = partitions
            .map(|partition| {
                (
                    partition.current_leader.leader_id,
                    partition.current_leader.leader_epoch,
                )
            })
            .collect();
        matches!(leaders[..], [(2, _), (-1, _)])
    });
    assert_eq!(leaders[1], (-1, -1));
}
