//! Tests of moving replicas between log directories while clients are active.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_wire::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_wire::protocol::messages::{
    AlterReplicaLogDirsRequest, CreatePartitionsRequest, DescribeLogDirsRequest,
};
use test_support::broker::{Broker, command};
use test_support::connection::Connection;
use test_support::files::data_dir;
use test_support::records::{batch, values};
use test_support::wait::wait_until;

pub(super) fn move_to(
    connection: &mut Connection,
    path: &str,
    partitions: &[i32],
) -> Vec<ErrorCode> {
    let topics = vec![AlterReplicaLogDirTopic {
        name: "t".to_owned(),
        partitions: partitions.to_vec(),
        ..Default::default()
    }];
    let dirs = vec![AlterReplicaLogDir {
        path: path.to_owned(),
        topics,
        ..Default::default()
    }];
    let response = connection.call(
        &AlterReplicaLogDirsRequest {
            dirs,
            ..Default::default()
        },
        2,
    );

    response.results[0]
        .partitions
        .iter()
        .map(|partition| ErrorCode::from_code(partition.error_code))
        .collect()
}

/// Returns (directory, partition, is future replica) for each replica.
pub(super) fn replica_locations(connection: &mut Connection) -> Vec<(String, i32, bool)> {
    let response = connection.call(
        &DescribeLogDirsRequest {
            topics: None,
            ..Default::default()
        },
        4,
    );
    let mut found = Vec::new();
    for dir in response.results {
        for topic in dir.topics.iter().filter(|topic| topic.name == "t") {
            found.extend(topic.partitions.iter().map(|partition| {
                (
                    dir.log_dir.clone(),
                    partition.partition_index,
                    partition.is_future_key,
                )
            }));
        }
    }
    found
}

#[test]
fn a_replica_moves_while_clients_produce_and_stays_there_after_a_restart() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let dirs: Vec<String> = ["a", "b"]
        .iter()
        .map(|name| root.path().join(name).display().to_string())
        .collect();
    let option = format!("log.dirs={}", dirs.join(","));
    let broker = Broker::start_with(&["--override", &option]);
    let mut connection = broker.connect();
    connection.create_topic("t", 1);

    // Enough data that the copy takes several steps.
    let long = "x".repeat(700);
    connection.produce("t", 0, batch(&vec![long.as_str(); 900]), -1);
    connection.produce("t", 0, batch(&vec![long.as_str(); 1150]), -1);
    for n in 0..50 {
        connection.produce("t", 0, batch(&[&format!("value {n}")]), -1);
    }

    let (from, false) = (
        replica_locations(&mut connection)[0].0.clone(),
        replica_locations(&mut connection)[0].2,
    ) else {
        panic!("no move has begun")
    };

    let to = dirs
        .iter()
        .find(|dir| **dir != from)
        .expect("the other one")
        .clone();
    assert_eq!(
        move_to(&mut connection, "/nowhere", &[0]),
        [ErrorCode::LogDirNotFound]
    );
    assert_eq!(
        move_to(&mut connection, &to, &[0, 7]),
        [ErrorCode::None, ErrorCode::UnknownTopicOrPartition]
    );

    let mut produced = 2100;
    while replica_locations(&mut connection) != [(to.clone(), 0, false)] {
        connection.produce("t", 0, batch(&[&format!("value {produced}")]), -1);
        produced += 1;
    }

    connection.produce("t", 0, batch(&["the last"]), -1);
    let all = connection.everything("t");
    assert_eq!(all.len(), produced + 1);
    assert!(
        all.iter()
            .enumerate()
            .all(|(n, (offset, _))| *offset == n as i64)
    );

    broker.kill();
    let broker = Broker::start_with(&["--override", &option]);
    let mut connection = broker.connect();
    assert_eq!(replica_locations(&mut connection), [(to.clone(), 0, false)]);
    assert_eq!(connection.everything("t"), all);
}

#[test]
fn a_new_replica_uses_the_log_dir_requested_in_advance() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let dirs: Vec<String> = ["a", "b"]
        .iter()
        .map(|name| root.path().join(name).display().to_string())
        .collect();
    let broker = Broker::start_with(&["--override", &format!("log.dirs={}", dirs.join(","))]);
    let mut connection = broker.connect();
    connection.create_topic("t", 1);

    let here = replica_locations(&mut connection)[0].0.clone();

    // Set the preferred directory, or new partitions would alternate between the two.
    assert_eq!(
        move_to(&mut connection, &here, &[1, 3]),
        [ErrorCode::UnknownTopicOrPartition; 2]
    );

    let topics = vec![CreatePartitionsTopic {
        name: "t".to_owned(),
        count: 4,
        assignments: None,
        ..Default::default()
    }];
    let request = CreatePartitionsRequest {
        topics,
        timeout_ms: 30_000,
        ..Default::default()
    };
    assert_eq!(connection.call(&request, 3).results[0].error_code, 0);

    let there = dirs
        .iter()
        .find(|dir| **dir != here)
        .expect("the other one")
        .clone();
    let mut found = replica_locations(&mut connection);
    found.sort_by_key(|(_, partition, _)| *partition);
    assert_eq!(
        found,
        [
            (here.clone(), 0, false),
            (here.clone(), 1, false),
            (there, 2, false),
            (here, 3, false)
        ]
    );
}

#[test]
fn the_metadata_log_may_have_a_directory_of_its_own() {
    let (_keep, dir) = data_dir();
    std::fs::create_dir_all(&dir).expect("a directory");
    let path = |name: &str| dir.join(name).display().to_string();
    let logs = format!("log.dirs={},{}", path("a"), path("b"));
    let metadata = format!("metadata.log.dir={}", path("m"));
    let options = ["--override", &logs, "--override", &metadata];
    let broker = Broker::start_with(&options);
    let mut connection = broker.connect();
    connection.create_topic("kept", 3);
    connection.produce("kept", 0, batch(&["x"]), -1);

    let taken = command(&options)
        .args(["--listen", "127.0.0.1:0"])
        .output()
        .expect("it runs");
    assert!(
        String::from_utf8_lossy(&taken.stderr).contains("another process"),
        "{taken:?}"
    );

    broker.terminate();
    assert!(
        dir.join("m/__cluster_metadata-0").is_dir() && !dir.join("a/__cluster_metadata-0").exists()
    );
    assert!(!dir.join("m/kept-0").exists());

    let broker = Broker::start_with(&options);
    assert_eq!(
        values(&broker.connect().fetch("kept", 0, 0)),
        [(0, "x".to_owned())]
    );

    broker.kill();
    let foreign = dir.join("m/meta.properties");
    let content = std::fs::read_to_string(&foreign)
        .expect("read")
        .replace("node.id=1", "node.id=2");
    std::fs::write(&foreign, content).expect("written");

    let refused = command(&options)
        .args(["--listen", "127.0.0.1:0"])
        .output()
        .expect("it runs");
    assert!(
        String::from_utf8_lossy(&refused.stderr)
            .contains("stored node id 2 doesn't match node.id 1"),
        "{refused:?}"
    );
}

#[test]
fn a_node_starts_beside_a_disk_that_returns_only_errors() {
    let dir = tempfile::tempdir().expect("a directory");
    let [sound, dead] = ["a", "b"].map(|name| dir.path().join(name));
    let dirs = format!("log.dirs={},{}", sound.display(), dead.display());
    let start = || {
        Broker::start_command(&mut command(&[
            "--listen",
            "127.0.0.1:0",
            "--override",
            &dirs,
        ]))
    };
    assert_eq!(start().terminate(), Some(0));
    std::fs::remove_dir_all(&dead).expect("removed");
    // A symlink loop makes every access fail with an error other than "no such file".
    std::os::unix::fs::symlink(&dead, &dead).expect("linked");
    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic_with("t", 1, &[]);
    assert_eq!(connection.produce("t", 0, batch(&["a"]), -1).error_code, 0);
}

#[test]
fn the_move_throttle_applies_to_large_records() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let dirs: Vec<String> = ["a", "b"]
        .iter()
        .map(|name| root.path().join(name).display().to_string())
        .collect();
    let broker = Broker::start_with(&["--override", &format!("log.dirs={}", dirs.join(","))]);
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    (0..3).for_each(|_| drop(connection.produce("t", 0, batch(&[&"x".repeat(700_000)]), -1)));

    let limit = "replica.alter.log.dirs.io.max.bytes.per.second=1024";
    let server = broker.address.to_string();
    test_support::programs::tool(
        "kafka-configs",
        &[
            "--bootstrap-server",
            &server,
            "--alter",
            "--broker",
            "1",
            "--add-config",
            limit,
        ],
    );

    let to = dirs
        .iter()
        .find(|dir| **dir != replica_locations(&mut connection)[0].0)
        .expect("the other one");
    assert_eq!(move_to(&mut connection, to, &[0]), [ErrorCode::None]);

    wait_until("the first batch is copied", || {
        let response = connection.call(
            &DescribeLogDirsRequest {
                topics: None,
                ..Default::default()
            },
            4,
        );
        response
            .results
            .iter()
            .filter(|dir| dir.log_dir == *to)
            .flat_map(|dir| &dir.topics)
            .any(|topic| topic.partitions[0].partition_size > 0)
    });

    // The controller handles requests in order, so it would know the new directory by now.
    ["u", "v", "w"]
        .into_iter()
        .for_each(|topic| connection.create_topic(topic, 1));
    assert!(replica_locations(&mut connection).contains(&(to.clone(), 0, true)));
}
