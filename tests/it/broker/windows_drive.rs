//! Tests a broker whose data is on a Windows drive, as under WSL. `windows_drive.c` adds the rule.

use std::path::{Path, PathBuf};
use std::process::Command;

use ottla_wire::protocol::messages::DeleteTopicsRequest;
use test_support::broker::{Broker, command};
use test_support::connection::{Connection, fetch_request};
use test_support::records::batch;
use test_support::wait::wait_until;

use super::log_dirs::{move_to, replica_locations};

fn compile_rule(dir: &Path) -> PathBuf {
    let source = dir.join("rule.c");
    let library = dir.join("rule.so");
    std::fs::write(&source, include_str!("windows_drive.c")).expect("written");

    let mut compiler = Command::new("cc");
    compiler
        .args(["-shared", "-fPIC", "-o"])
        .args([&library, &source])
        .arg("-ldl");
    assert!(compiler.status().expect("a C compiler").success());
    library
}

/// Asks for more than the socket's buffers hold and reads none of it, so that a segment stays open.
fn stalled_consumer(broker: &Broker) -> Connection {
    let mut connection = broker.connect();
    for _ in 0..100 {
        connection.send(&fetch_request("t", 0, 0), 12);
    }
    connection
}

#[test]
fn a_topic_is_moved_deleted_and_created_again_while_consumers_keep_its_files_open() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let rule = compile_rule(root.path());
    let dirs = ["a", "b"].map(|name| root.path().join(name).display().to_string());
    let option = format!("log.dirs={}", dirs.join(","));
    let start = || {
        let mut serve = command(&["--listen", "127.0.0.1:0", "--override", &option]);
        serve
            .env("LD_PRELOAD", &rule)
            .env("DENIAL_MARK", root.path().join("denied"));
        Broker::start_command(&mut serve)
    };

    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    let long = "x".repeat(900_000);
    connection.produce("t", 0, batch(&[&long]), -1);

    let mut consumers = Vec::new();
    for dir in dirs.iter().chain(&dirs) {
        consumers.push(stalled_consumer(&broker));
        move_to(&mut connection, dir, &[0]);
        wait_until("the replica has moved", || {
            replica_locations(&mut connection) == [(dir.clone(), 0, false)]
        });
    }
    assert_eq!(connection.everything("t"), [(0, long)]);

    consumers.push(stalled_consumer(&broker));
    let delete = DeleteTopicsRequest {
        topic_names: vec!["t".to_owned()],
        timeout_ms: 60_000,
        ..Default::default()
    };
    assert_eq!(connection.call(&delete, 5).responses[0].error_code, 0);
    connection.create_topic("t", 1);
    assert_eq!(
        connection.produce("t", 0, batch(&["new"]), -1).error_code,
        0
    );

    broker.kill();
    let broker = start();
    assert_eq!(broker.connect().everything("t"), [(0, "new".to_owned())]);
    assert!(
        root.path().join("denied").exists(),
        "the rule had no effect"
    );
}
