//! Tests of the quarantine on running nodes: its listing, expiry and purge.

use serde_json::Value;
use test_support::cluster::Cluster;
use test_support::wait::wait_until;

use super::damage::overwrite;
use super::moves::{assert_fails, fill, run_ok};
use super::placement::{await_output, create};

/// Returns `TOPIC KIND: NOTE` for each entry.
fn entries(cluster: &Cluster) -> Vec<String> {
    let all: Vec<Value> =
        serde_json::from_str(&run_ok(cluster, "ottla cluster quarantine --output json"))
            .expect("JSON");
    all.iter()
        .map(|entry| {
            assert!(entry["nodeId"].is_i64(), "{entry}");
            format!("{} {}: {}", entry["topic"], entry["kind"], entry["note"]).replace('"', "")
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_expire_with_their_topic_and_the_others_are_purged_on_request() {
    let mut cluster = Cluster::new_unformatted();
    cluster.nodes[2]
        .add_properties("log.initial.task.delay.ms=0\nlog.retention.check.interval.ms=100");
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2, 3]);

    let data = cluster.dir.path().join("data-3");
    for topic in ["compacted", "deleted", "endless", "t", "u"] {
        create(&cluster, topic, "1:3");
        fill(&cluster, topic, 1).await;
        overwrite(
            &data.join(format!("{topic}-0/00000000000000000000.log")),
            1000,
            b"y",
        );
    }

    run_ok(&cluster, "ottla cluster scrub --id 3");

    // Apache Kafka and earlier releases leave no marker.
    let old = format!("t-0.{}-stray", "0".repeat(32));
    std::fs::create_dir(data.join(&old)).expect("created");
    std::fs::File::create(data.join(&old).join("0.index"))
        .and_then(|sparse| sparse.set_len(10 << 20))
        .expect("created");
    await_output(&cluster, "ottla health", |said| {
        said.contains("quarantine       ok       2.39 MiB in 6 logs")
    });

    // The subdirectory determines the kind of an entry.
    let mut paths = std::fs::read_dir(&data).expect("listed").flatten();
    let truncated = paths
        .find(|entry| entry.file_name().to_string_lossy().starts_with("u-0."))
        .expect("an entry")
        .path();
    std::fs::rename(truncated.join("damaged"), truncated.join("cut")).expect("renamed");
    await_output(&cluster, "ottla health", |said| {
        said.contains("1 partition had committed records truncated: u-0")
    });

    run_ok(&cluster, "kafka-topics --delete --topic deleted");

    for (topic, configs) in [
        ("compacted", "1,cleanup.policy=compact"),
        ("endless", "-1"),
        ("u", "1"),
        ("t", "1"),
    ] {
        run_ok(
            &cluster,
            &format!("kafka-configs --alter --topic {topic} --add-config retention.ms={configs}"),
        );
    }

    let kept = [
        "compacted damaged: compacted topic",
        "deleted damaged: ",
        "endless damaged: unlimited retention",
        "t stray: unknown age",
        "u truncated: may be the last copy",
    ];
    wait_until("one entry has expired", || entries(&cluster) == kept);

    assert_fails(&cluster, "ottla cluster quarantine purge", "--yes");
    assert_fails(
        &cluster,
        &format!("ottla cluster quarantine purge --yes --name {old} --name t-0"),
        "matches --name 't-0'",
    );

    let table = run_ok(&cluster, "ottla cluster quarantine list --output table");
    assert!(
        table.contains("PARTITION") && table.lines().any(|line| line.ends_with(&old)),
        "{table}"
    );

    for (selection, remaining) in [
        ("--dry-run", 5),
        ("--id 1,2", 5),
        ("--topic u", 4),
        (&format!("--name {old}"), 3),
        ("--topic endless", 2),
        ("--id 3", 0),
    ] {
        run_ok(
            &cluster,
            &format!("ottla cluster quarantine purge --yes {selection}"),
        );
        assert_eq!(entries(&cluster), kept[..remaining], "{selection}");
    }

    wait_until("the files are gone", || {
        std::fs::read_dir(&data)
            .expect("listed")
            .flatten()
            .all(|entry| !entry.path().join("damaged").exists())
    });
}
