//! Tests `ottla serve --remote` with a directory as the remote store.

use std::path::Path;
use std::process::{Command, Stdio};

use test_support::broker::{Broker, command};
use test_support::programs::{program, tool};
use test_support::records::batch;
use test_support::wait::wait_until;

use super::fixture::files;

fn serve(dir: &Path, options: &str) -> Command {
    let mut node = command(&["--listen", "127.0.0.1:0", "--until-stdin-ends"]);
    node.args(options.split(' ')).current_dir(dir);
    node
}

fn start(dir: &Path, options: &str) -> Broker {
    Broker::start_command(serve(dir, options).stdin(Stdio::piped()))
}

fn assert_refuses(dir: &Path, options: &str, words: &str) {
    let output = serve(dir, options).output().unwrap();
    assert!(
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(words),
        "{options}: {output:?}"
    );
}

fn uploads_and_stays_with_its_store(data: &str) {
    let dir = tempfile::tempdir().unwrap();
    let (dir, store) = (
        dir.path(),
        dir.path()
            .canonicalize()
            .unwrap()
            .join("store")
            .display()
            .to_string(),
    );

    let node = start(dir, &format!("{data} --remote store"));
    let address = node.address.to_string();
    tool(
        "kafka-topics",
        &[
            "--bootstrap-server",
            &address,
            "--create",
            "--topic",
            "t",
            "--config",
            "segment.bytes=1048576",
        ],
    );

    let records = [
        "--num-records",
        "3",
        "--record-size",
        "600000",
        "--throughput",
        "-1",
    ];

    tool(
        "kafka-producer-perf-test",
        &[
            ["--bootstrap-server", &address, "--topic", "t"].as_slice(),
            &records,
        ]
        .concat(),
    );

    wait_until("the store has two records", || {
        let read = program("ottla")
            .args(["consume", "--remote", &store, "t"])
            .output()
            .unwrap();
        read.stdout.len() >= 1_200_000
    });
    assert_eq!(node.terminate(), Some(0));

    assert_refuses(dir, data, &format!("start it with --remote {store}"));
    assert_refuses(dir, &format!("{data} --remote other"), "in another store");
    assert_refuses(
        dir,
        &format!("{data}-new --remote store"),
        &format!("ottla restore --from {store}"),
    );

    // A missing store does not block startup, and is not replaced by an empty one.
    std::fs::rename(&store, dir.join("away")).unwrap();
    assert_eq!(
        start(dir, &format!("{data} --remote file://{store}/")).terminate(),
        Some(0)
    );
    assert!(!Path::new(&store).exists());
}

#[test]
fn a_single_node_uploads_without_further_settings() {
    uploads_and_stays_with_its_store("--data data");
}

#[test]
fn the_nodes_of_a_cluster_share_the_store() {
    uploads_and_stays_with_its_store("--nodes 2 --data data");
}

#[test]
fn new_topics_are_tiered_unless_they_say_otherwise_or_are_compacted() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(
        dir.path(),
        "--data data --remote store --override log.local.retention.ms=3600000",
    );

    for (topic, config) in [
        ("usual", ("retention.ms", "1")),
        ("off", ("remote.storage.enable", "false")),
        ("table", ("cleanup.policy", "compact")),
    ] {
        node.connect().create_topic_with(topic, 1, &[config]);
        let described = tool(
            "kafka-configs",
            &[
                "--bootstrap-server",
                &node.address.to_string(),
                "--describe",
                "--all",
                "--topic",
                topic,
            ],
        );
        assert_eq!(
            described.contains(" remote.storage.enable=true"),
            topic == "usual",
            "{described}"
        );
    }

    wait_until("a backup", || {
        dir.path().join("store/ottla/backup").exists()
    });
}

#[test]
fn remote_storage_can_be_added_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    assert_refuses(
        dir.path(),
        "--data data --remote data/store",
        "inside the data directory",
    );
    assert_refuses(
        dir.path(),
        "--data data --remote s3:/bucket",
        "expected s3://BUCKET/PREFIX",
    );
    assert_refuses(
        dir.path(),
        "--data data --remote store --override rsm.config.storage.url=other",
        "would have no effect",
    );

    for options in [
        "",
        " --remote store",
        " --override remote.log.storage.system.enable=false",
        "",
    ] {
        assert_eq!(
            start(dir.path(), &format!("--data data{options}")).terminate(),
            Some(0)
        );
    }
}

const SHORT_INTERVALS: &str =
    "--override remote.backup.interval.ms=100 --override log.remote.upload.interval.ms=1000";

/// Returns a tool's stdout and stderr, with white space collapsed.
fn tool_output(dir: &Path, line: &str) -> String {
    let output = program("ottla")
        .args(line.split(' '))
        .current_dir(dir)
        .output()
        .unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

fn await_dry_run(dir: &Path, words: &str) {
    wait_until(words, || {
        tool_output(dir, "restore --from store --dry-run").contains(words)
    });
}

#[test]
fn a_backup_that_vanishes_is_stored_again() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = start(
        dir,
        &format!(
            "--data data --remote store {SHORT_INTERVALS} --override \
             remote.log.sweep.interval.ms=500"
        ),
    );

    node.connect().create_topic_with(
        "table",
        1,
        &[
            ("remote.storage.enable", "false"),
            ("min.compaction.lag.ms", "9000000000000"),
        ],
    );

    node.connect().produce("table", 0, batch(&["a"]), -1);
    tool_output(
        dir,
        &format!(
            "configs --bootstrap-server {} --alter --topic table --add-config \
             cleanup.policy=compact --yes",
            node.address
        ),
    );

    await_dry_run(dir, "table 0 0 1 0 backup");
    std::fs::rename(dir.join("store/ottla/backup"), dir.join("expired")).unwrap();
    await_dry_run(dir, "table 0 0 1 0 backup");
}

#[test]
fn neither_a_long_name_nor_a_stray_file_stops_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = start(
        dir,
        &format!("--data data --remote store {SHORT_INTERVALS}"),
    );
    node.connect().create_topic(&"x".repeat(249), 1);
    node.connect()
        .produce(&"x".repeat(249), 0, batch(&["a"]), -1);
    await_dry_run(dir, " 1 none");
    node.kill();

    let before = tool_output(dir, "restore --from store --dry-run");
    for file in files(&dir.join("store/ottla/backup")) {
        for folder in file.ancestors().skip(1).take(3) {
            [".DS_Store", "Thumbs.db"]
                .iter()
                .for_each(|name| std::fs::write(folder.join(name), "x").unwrap());
        }
    }
    assert_eq!(tool_output(dir, "restore --from store --dry-run"), before);
}

#[test]
fn a_restored_cluster_does_not_claim_a_mistyped_store() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = start(
        dir,
        &format!("--data data --remote store {SHORT_INTERVALS}"),
    );
    await_dry_run(dir, "Would restore");
    node.kill();
    assert!(
        tool_output(dir, "restore --from store --data new --yes")
            .ends_with("ottla serve --data new --remote store")
    );
    let node = start(dir, &format!("--data new --remote stor {SHORT_INTERVALS}"));
    wait_until("it is refused", || {
        tool_output(dir, &format!("health --bootstrap-server {}", node.address))
            .contains("restored from another")
    });
    assert!(!dir.join("stor/ottla").exists());
}

#[test]
fn a_restore_does_not_advise_to_open_a_secured_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let node = start(
        dir,
        &format!("--data data --secure --remote store {SHORT_INTERVALS}"),
    );
    await_dry_run(dir, "lets everybody in");
    node.kill();
    assert!(
        tool_output(dir, "restore --from store --data new --yes")
            .ends_with("ottla serve --data new --remote store --secure")
    );
}

#[test]
fn adding_a_store_backs_up_the_existing_topics() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), "--data data");
    for (topic, config) in [
        ("old", ("retention.ms", "-1")),
        ("off", ("remote.storage.enable", "false")),
        ("table", ("cleanup.policy", "compact")),
    ] {
        node.connect().create_topic_with(topic, 1, &[config]);
    }
    node.connect().produce("old", 0, batch(&["kept"]), -1);
    assert_eq!(node.terminate(), Some(0));

    let options = format!("--data data --remote store {SHORT_INTERVALS}");
    let node = start(dir.path(), &options);
    await_dry_run(dir.path(), "old 0 0 1 0 tiered");
    assert_eq!(node.connect().everything("old"), [(0, "kept".to_owned())]);

    for (topic, is_tiered) in [("old", true), ("off", false), ("table", false)] {
        let line = format!(
            "configs --describe --all --topic {topic} -b {}",
            node.address
        );
        let described = tool_output(dir.path(), &line);
        let expected = format!(" remote.storage.enable={is_tiered} ");
        assert!(described.contains(&expected), "{described}");
    }
}
