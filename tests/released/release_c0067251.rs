//! Tests that the data of release c0067251 still loads.
//! `tests/released/c0067251/make` says what the samples hold.
//!
//! Nothing expires. Records, offsets and the quarantine are retained for at least a thousand years,
//! and `--secure` renews the node's certificate and its revocation list at each start.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::call;
use test_support::records::values;
use test_support::wait::wait_until;

use super::node::Node;
use super::release_14e39628::{assert_has, await_output, on, serve};
use super::{OPENINGS, copy_of, output_of, read, stored};

#[test]
fn the_topic_files_that_c0067251_exported_declare_the_same_topics() {
    // The node starts with topics.yaml.
    let (_keep, folder) = copy_of("c0067251/inputs");
    let node = Node::start(&folder);

    let exported = node.run("ottla topics export customers events orders spread --output json");

    let parse = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    assert_eq!(parse(&exported), parse(&read(&folder.join("topics.json"))));
    node.run("ottla topics apply topics.json --check");
    node.stop();
}

async fn json_of(line: &str) -> Value {
    serde_json::from_str(&output_of(&format!("{line} --output json")).await).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_c0067251_restores_what_only_its_checkpoint_has() {
    let (_keep, folder) = copy_of("c0067251/backup");
    let store = folder.join("store").display().to_string();
    output_of(&format!("ottla check --remote {store}")).await;

    let report = json_of(&format!(
        "ottla restore --from {store} --data {}/data --yes",
        folder.display()
    ))
    .await;
    let partitions = report["partitions"].as_array().expect("a list").iter();
    let rows = Value::from_iter(partitions.map(|row| {
        json!([
            row["topic"],
            row["startOffset"],
            row["endOffset"],
            row["lostOffsets"]
        ])
    }));
    assert_eq!(rows, json!([["archive", 5, 20, 0], ["state", 0, 8, 0]]));
    assert!(
        !report["warnings"]
            .to_string()
            .contains("lacks the retention"),
        "{report}"
    );

    let overrides = "--override offsets.retention.minutes=2147483647 --override rlmm.config.remote.log.metadata.topic.num.partitions=1";
    for _ in 0..OPENINGS {
        let node = serve(&folder, &format!("--data data --remote store {overrides}"));
        await_output(
            &on(&node, "configs --describe --topic archive --all"),
            |text| text.contains(" retention.ms=-1 "),
        )
        .await;
        assert_has(&node, "archive", 5..20).await;
        assert_has(&node, "state", 0..8).await;

        let group = output_of(&on(&node, "consumer-groups --describe --group readers")).await;
        assert!(
            group.lines().any(|line| line
                .split_whitespace()
                .take(5)
                .eq(["readers", "archive", "0", "12", "20"])),
            "{group}"
        );
        assert_eq!(node.terminate(), Some(0));
    }
}

/// Returns the entries of broker 2 by their kinds.
async fn quarantine(cluster: &Broker) -> BTreeMap<String, Value> {
    let entries = json_of(&on(cluster, "cluster quarantine list --id 2")).await;
    entries
        .as_array()
        .expect("a list")
        .iter()
        .map(|entry| {
            (
                entry["kind"].as_str().expect("a kind").to_owned(),
                entry.clone(),
            )
        })
        .collect()
}

/// Returns the values in a segment of a quarantine entry.
async fn quarantined_values(entry: &Value, segment: &str) -> Vec<i32> {
    let dump = output_of(&format!(
        "kafka-dump-log --print-data-log --files {}/{segment}",
        entry["path"].as_str().expect("a path")
    ))
    .await;
    dump.lines()
        .filter_map(|line| line.split_once(" payload: ")?.1.parse().ok())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quarantine_of_c0067251_keeps_its_entries_until_they_are_purged() {
    let (_keep, folder) = copy_of("c0067251/quarantine");
    for opening in 1..=OPENINGS {
        let cluster = serve(
            &folder,
            "--nodes 3 --data . --override log.retention.hours=8760000 --override \
             log.initial.task.delay.ms=0",
        );
        assert_has(&cluster, "stray", 0..5).await;
        assert_has(&cluster, "damaged", 0..11).await;
        assert_has(&cluster, "truncated", (0..5).chain([10])).await;

        // An entry has an expiry only if its marker file was understood.
        let entries = quarantine(&cluster).await;
        let rows =
            Value::from_iter(entries.values().map(|entry| {
                json!([entry["kind"], entry["topic"], entry["expiresAtMs"].is_i64()])
            }));
        assert_eq!(
            rows,
            json!([
                ["damaged", "damaged", true],
                ["stray", "stray", true],
                ["truncated", "truncated", false]
            ])
        );
        assert!(
            entries["damaged"]["bytes"].as_u64() > Some(5000),
            "{entries:?}"
        );
        assert_eq!(
            quarantined_values(&entries["stray"], "00000000000000000000.log").await,
            [0, 1, 2, 3, 4]
        );
        assert_eq!(
            quarantined_values(&entries["truncated"], "cut/00000000000000000000.log").await,
            [5, 6, 7, 8, 9]
        );

        if opening == OPENINGS {
            output_of(&on(&cluster, "cluster quarantine purge --id 2 --yes")).await;
            assert_eq!(quarantine(&cluster).await, BTreeMap::new());
        }
        assert_eq!(cluster.terminate(), Some(0));
    }
}

/// The topics of the compacted sample, and the offsets of their records, which are the values too.
///
/// The segments 0, 1 and 4 of `plain` hold only an empty batch. The first segment of `idempotent`
/// has the empty batches of two producers, at the offsets 1 to 5 and 7 to 10.
const COMPACTED: [(&str, &[i32]); 2] = [("plain", &[3, 6, 7]), ("idempotent", &[11, 12])];

#[tokio::test(flavor = "multi_thread")]
async fn the_compacted_logs_of_c0067251_are_readable_from_every_offset() {
    let (_keep, folder) = copy_of("c0067251/compacted");
    for _ in 0..OPENINGS {
        output_of(&format!("ottla check {}/data", folder.display())).await;
        let node = serve(&folder, "server.properties --data data");
        for (topic, offsets) in COMPACTED {
            for start in 0..=offsets[offsets.len() - 1] {
                let expected = offsets.iter().copied().filter(|offset| *offset >= start);
                assert_has(
                    &node,
                    &format!("{topic} --partition 0 --offset {start}"),
                    expected,
                )
                .await;

                // KafkaJS and kafka-go repeat a fetch forever if it returns no record.
                assert!(
                    !values(&node.connect().fetch(topic, 0, start.into())).is_empty(),
                    "{topic} at {start}"
                );
            }
        }
        assert_eq!(node.terminate(), Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_compacted_logs_of_c0067251_can_be_compacted_again() {
    let (_keep, folder) = copy_of("c0067251/compacted");
    let node = serve(
        &folder,
        "server.properties --data data --override log.cleaner.min.cleanable.ratio=0.01",
    );
    for (topic, offsets) in COMPACTED {
        // This record is much newer than the active segment, so it starts another one.
        let next = offsets[offsets.len() - 1] + 1;
        let produced = call(&on(&node, &format!("produce {topic} --key new")))
            .input(format!("{next}\n").as_bytes())
            .output()
            .await;
        assert!(produced.status.success(), "{produced:?}");

        let checkpoint = || {
            std::fs::read_to_string(folder.join("data/cleaner-offset-checkpoint")).expect("text")
        };
        wait_until(format!("{topic} is compacted"), || {
            checkpoint().contains(&format!("{topic} 0 {next}\n"))
        });
        assert_has(&node, topic, offsets.iter().copied().chain([next])).await;
    }
    assert_eq!(node.terminate(), Some(0));
    output_of(&format!("ottla check {}/data", folder.display())).await;
}

/// Writes the stored profiles and client files into `folder`, with its path and the node's ports.
fn relocate_client_files(folder: &Path, node: &Node<'_>) {
    for part in ["config", "handed-out"] {
        for file in std::fs::read_dir(stored("c0067251/secure").join(part)).expect("a directory") {
            let file = file.expect("an entry");
            let mut text = std::fs::read_to_string(file.path())
                .expect("text")
                .replace("/srv/secure", &folder.to_string_lossy());
            for (name, port) in [
                ("ottla", 26140),
                ("schema-registry", 26145),
                ("connect", 26146),
                ("sql", 26147),
            ] {
                text = text.replace(
                    &format!("127.0.0.1:{port}"),
                    node.urls[name].trim_start_matches("https://"),
                );
            }
            std::fs::write(folder.join(part).join(file.file_name()), text).expect("written");
        }
    }
}

async fn assert_only_current_passwords_work(folder: &Path, node: &Node<'_>) {
    let list_topics = async |file: &str| {
        let line = format!(
            "kafka-topics --list --bootstrap-server {} --command-config \
             handed-out/{file}.properties",
            node.urls["ottla"]
        );
        call(&line).within(folder).output().await
    };

    for file in ["alice-new", "carol", "dave-new"] {
        let output = list_topics(file).await;
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "shop-orders\n",
            "{file}: {output:?}"
        );
    }
    for file in ["alice", "bob", "dave", "erin"] {
        let output = list_topics(file).await;
        let error = String::from_utf8_lossy(&output.stderr).to_lowercase();
        assert!(
            !output.status.success() && error.contains("authentication failed"),
            "{file}: {output:?}"
        );
    }
}

async fn assert_profiles_reach_the_services(folder: &Path) {
    let run = async |line: &str, last_argument: &str| {
        let config = folder.join("config");
        let output = call(line)
            .argument(last_argument)
            .variable("KAFKA_CONFIG_DIR", &config.to_string_lossy())
            .output()
            .await;
        assert!(
            output.status.success(),
            "{line} {last_argument}: {output:?}"
        );
        String::from_utf8(output.stdout).expect("text")
    };

    // The current profile is admin's.
    assert_eq!(run("ottla", "users").await, "admin\nalice\ncarol\ndave\n");
    for profile in ["admin", "carol", "flags"] {
        assert_eq!(
            run("ottla schemas list --profile", profile).await,
            "shop-orders-value\n"
        );
        assert!(
            run("ottla connect status --profile", profile)
                .await
                .contains("audit")
        );
        // Only the SQL server knows this stream.
        let rows = run(
            &format!("ottla sql --profile {profile} --output json"),
            "SELECT item FROM orders",
        )
        .await;
        assert_eq!(rows, "{\"ITEM\":\"lamp\"}\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_secured_node_of_c0067251_keeps_its_users_and_its_profiles_reach_the_services() {
    let (_keep, folder) = copy_of("c0067251/secure");
    for _ in 0..OPENINGS {
        let node = Node::start(&folder);
        relocate_client_files(&folder, &node);
        assert_only_current_passwords_work(&folder, &node).await;
        assert_profiles_reach_the_services(&folder).await;
        node.stop();
    }
}
