//! Tests of a hung disk in a cluster. `broker::hung_disks` explains how it is simulated.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{MetadataRequest, ProduceRequest};
use rustix::process::Signal;
use test_support::cluster::Cluster;
use test_support::connection::produce_request;
use test_support::records::batch;
use test_support::wait::wait_until;

use super::placement::create;
use super::*;
use crate::broker::hung_disks::{
    epoch_file, last_log_line, make_pipe, patient_request, read_error_code, unblock_fifo,
};

fn started_with(settings: impl Fn(&Path, u16) -> String) -> Cluster {
    let cluster = Cluster::new_unformatted();
    cluster
        .nodes
        .iter()
        .for_each(|node| node.add_properties(&settings(cluster.dir.path(), node.id)));
    cluster.started()
}

fn leaders_and_isrs(broker: &Broker) -> BTreeMap<i32, (i32, Vec<i32>)> {
    let topics = broker
        .connect()
        .call(
            &MetadataRequest {
                topics: None,
                ..Default::default()
            },
            12,
        )
        .topics;

    let partitions = topics
        .into_iter()
        .filter(|topic| topic.name.as_deref() == Some("t"))
        .flat_map(|topic| topic.partitions);
    let sorted = |isr: Vec<i32>| {
        isr.into_iter()
            .collect::<std::collections::BTreeSet<_>>()
            .into_iter()
            .collect()
    };
    partitions
        .map(|partition| {
            (
                partition.partition_index,
                (partition.leader_id, sorted(partition.isr_nodes)),
            )
        })
        .collect()
}

fn is_acknowledged(leader: &Broker, partition: i32) -> bool {
    let request = ProduceRequest {
        timeout_ms: 2000,
        ..produce_request("t", partition, batch(&["record"]), -1)
    };
    leader.connect().call(&request, 9).responses[0].partition_responses[0].error_code == 0
}

#[test]
#[ignore = "slow"]
fn the_leaders_of_a_hung_disk_move_and_the_other_disk_leads_and_follows() {
    let mut cluster = started_with(|dir, id| {
        // Only the hung disk may shrink the ISR, however slow the machine is.
        let timeouts = "replica.lag.time.max.ms=600000\nbroker.session.timeout.ms=60000\nlog.dir.hang.timeout.ms=15000\n";
        format!(
            "log.dirs={0}/a-{id},{0}/b-{id}\nmetadata.log.dir={0}/metadata-{id}\n{timeouts}",
            dir.display()
        )
    });
    create(&cluster, "t", "1:2:3,1:2:3,2:1:3,2:1:3");

    let [first, second] = [1, 2].map(|id| cluster.take(id));
    let on =
        |disk: &str, partition: i32| cluster.dir.path().join(format!("{disk}-1/t-{partition}"));
    wait_until("the replicas take turns on the disks", || {
        [("a", 0), ("b", 1), ("a", 2), ("b", 3)]
            .iter()
            .all(|place| on(place.0, place.1).exists())
    });
    wait_until("all brokers copy", || {
        is_acknowledged(&first, 1) && is_acknowledged(&second, 3)
    });

    let mut held_up = [(&first, 0), (&second, 2)].map(|(leader, partition)| {
        make_pipe(&epoch_file(&on("a", partition)));
        let mut connection = leader.connect();
        connection.send(
            &ProduceRequest {
                timeout_ms: i32::MAX,
                ..produce_request("t", partition, batch(&["held up"]), -1)
            },
            9,
        );
        connection
    });

    // All replicas must replicate these records, because lag cannot shrink the ISR here.
    wait_until("the sound disk works beside the hung one", || {
        is_acknowledged(&first, 1) && is_acknowledged(&second, 3)
    });
    wait_until("the hung disk is given up", || {
        leaders_and_isrs(&second)[&0] == (2, vec![2, 3])
            && leaders_and_isrs(&second)[&2] == (2, vec![2, 3])
    });
    assert_eq!(
        held_up[1]
            .receive::<ProduceRequest>(9)
            .expect("a response")
            .responses[0]
            .partition_responses[0]
            .error_code,
        0
    );

    wait_until("all partitions work", || {
        is_acknowledged(&first, 1)
            && [0, 2, 3]
                .iter()
                .all(|&partition| is_acknowledged(&second, partition))
    });
    assert_eq!(
        (&leaders_and_isrs(&first)[&1], &leaders_and_isrs(&first)[&3]),
        (&(1, vec![1, 2, 3]), &(2, vec![1, 2, 3]))
    );
    assert_eq!(first.terminate(), Some(0));
}

#[test]
#[ignore = "slow"]
fn a_stalled_leader_hands_over_only_to_working_disks_and_rejoins() {
    let mut cluster = started_with(|dir, id| {
        format!(
            "log.dirs={0}/a-{id}\nmetadata.log.dir={0}/metadata-{id}\nmin.insync.replicas=1\nbroker.session.timeout.ms=60000\n",
            dir.display()
        )
    });
    create(&cluster, "t", "1:2,1:3");

    let first = cluster.take(1);
    let path = |name: &str| cluster.dir.path().join(name);
    wait_until("the logs exist", || {
        path("a-1/t-0").exists() && is_acknowledged(&first, 1)
    });

    let pipe = epoch_file(&path("a-1/t-0"));
    make_pipe(&pipe);
    make_pipe(&path("a-3/.write-test"));
    let send = |partition| {
        let mut connection = first.connect();
        connection.send(&patient_request("t", partition, 1), 9);
        connection
    };
    let mut blocked = send(0);
    wait_until("broker 2 takes over", || {
        leaders_and_isrs(&first)[&0] == (2, vec![2])
    });
    assert_eq!(leaders_and_isrs(&first)[&1].0, 1);
    assert_eq!(
        read_error_code(&mut send(0)),
        ErrorCode::NotLeaderOrFollower.code()
    );

    let mut waiting = send(1);
    let _end = unblock_fifo(&pipe);
    assert_eq!(
        [&mut blocked, &mut waiting].map(read_error_code),
        [ErrorCode::NotLeaderOrFollower.code(), 0]
    );

    wait_until("broker 1 rejoins", || {
        leaders_and_isrs(&first)[&0].1 == [1, 2]
    });
}

#[test]
#[ignore = "slow"]
fn a_stalled_leader_stays_until_every_in_sync_follower_has_its_records() {
    // Broker 3 must stay in the ISR while it is paused.
    let timeouts = "replica.lag.time.max.ms=600000\nbroker.session.timeout.ms=600000\n";
    let mut cluster = started_with(|dir, id| {
        format!(
            "log.dirs={0}/a-{id}\nmetadata.log.dir={0}/metadata-{id}\nmin.insync.replicas=1\n{timeouts}",
            dir.display()
        )
    });
    create(&cluster, "t", "1:2:3");
    create(&cluster, "blocked", "1:2");
    let [first, second, third] = [1, 2, 3].map(|id| cluster.take(id));
    let blocking_dir = cluster.dir.path().join("a-1/blocked-0");
    wait_until("all brokers copy", || {
        blocking_dir.exists()
            && is_acknowledged(&first, 0)
            && leaders_and_isrs(&first)[&0].1 == [1, 2, 3]
    });

    // The first record answers a fetch that broker 3 may have sent before its pause.
    third.signal(Signal::STOP);
    let [_, last] =
        ["first", "last"].map(|value| first.connect().produce("t", 0, batch(&[value]), 1));
    assert_eq!(last.error_code, 0);

    make_pipe(&epoch_file(&blocking_dir));
    let mut blocked = first.connect();
    blocked.send(&patient_request("blocked", 0, 1), 9);
    wait_until("the partition without records at risk moves", || {
        second
            .connect()
            .produce("blocked", 0, batch(&["moved"]), 1)
            .error_code
            == 0
    });

    // This is longer than any timeout of a handover.
    std::thread::sleep(Duration::from_secs(45));
    assert_eq!(leaders_and_isrs(&second)[&0], (1, vec![1, 2, 3]));

    third.signal(Signal::CONT);
    wait_until("broker 2 leads, and has committed every record", || {
        second.connect().fetch("t", 0, 0).high_watermark > last.base_offset
            && leaders_and_isrs(&second)[&0].0 == 2
    });
}

fn restart_node_1_with_log(cluster: &mut Cluster) -> (Broker, PathBuf) {
    assert_eq!(cluster.take(1).terminate(), Some(0));
    let log = cluster.dir.path().join("log");
    let mut command = command(&[
        "--config",
        &cluster.nodes[0].properties.display().to_string(),
    ]);
    (
        Broker::start_command(
            command
                .env("KAFKA_LOG", "info")
                .stderr(std::fs::File::create(&log).expect("created")),
        ),
        log,
    )
}

#[test]
#[ignore = "slow"]
fn a_node_exits_when_its_metadata_disk_times_out() {
    let mut cluster = started_with(|dir, id| {
        format!(
            "metadata.log.dir={}/metadata-{id}\nlog.dir.hang.timeout.ms=5000\n",
            dir.display()
        )
    });
    let (first, log) = restart_node_1_with_log(&mut cluster);
    make_pipe(
        &cluster
            .dir
            .path()
            .join("metadata-1/__cluster_metadata-0/quorum-state.tmp"),
    );

    // Force an election, which makes node 1 write the blocked file.
    [2, 3].into_iter().for_each(|id| cluster.take(id).kill());
    cluster.start_nodes(&[2, 3]);
    let line = last_log_line(first, &log);
    assert!(
        line.contains("the metadata log directory")
            && line.ends_with("the disk has not answered for 5000 ms"),
        "{line}"
    );
}

#[test]
fn the_last_node_stops_without_waiting_for_a_controller() {
    let mut cluster = started_with(|dir, id| {
        format!(
            "log.dirs={0}/a-{id},{0}/b-{id}\nbroker.session.timeout.ms=9000\n",
            dir.display()
        )
    });
    create(&cluster, "t", "1,1");

    let (last, log) = restart_node_1_with_log(&mut cluster);
    let says = |words: &str| std::fs::read_to_string(&log).expect("read").contains(words);
    [2, 3].into_iter().for_each(|id| cluster.take(id).kill());

    // Fail a log directory, which the broker must report to the controller.
    std::fs::rename(
        cluster.dir.path().join("b-1"),
        cluster.dir.path().join("elsewhere"),
    )
    .expect("renamed");
    wait_until("the failure is noticed", || {
        says("replicas have gone offline")
    });
    assert_eq!(last.terminate(), Some(0));
    assert!(says("shut down") && !says("is still running"));
}
