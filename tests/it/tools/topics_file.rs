//! Tests `ottla topics export`, `ottla topics apply` and `ottla serve --topics`.

use std::path::Path;

use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::cluster::Cluster;

use super::terminal::on_terminal;
use super::{assert_fails, run_ok};
use crate::broker::metrics;

fn topics(broker: &Broker, words: &str) -> Call {
    call(&format!("ottla topics {words}"))
        .variable("KAFKA_BOOTSTRAP_SERVERS", &broker.address.to_string())
}

fn apply(broker: &Broker, flags: &str, entries: &str) -> Call {
    topics(broker, format!("apply - {flags}").trim_end())
        .input(format!("topics:\n{entries}").as_bytes())
}

fn write(dir: &Path, entries: &str) -> String {
    let path = dir.join("topics.yaml");
    std::fs::write(&path, format!("topics:\n{entries}")).expect("written");
    path.display().to_string()
}

#[tokio::test]
async fn apply_previews_checks_and_executes() {
    let broker = Broker::start();
    run_ok(topics(
        &broker,
        "create old kept unlisted -c segment.ms=1h -c leader.replication.throttled.replicas=*",
    ))
    .await;

    let file = "- {name: new, partitions: 2}\n- {name: old, partitions: 3, configs: {retention.ms: \
                30d}}\n- name: kept";
    let diff = "+ new\n    partitions: 2\n~ old\n    partitions: 1 -> 3  # keys will map to different partitions\n    \
                retention.ms: default (7d) -> 30d\n    segment.ms: 1h -> default (7d)\n1 to create, 1 to alter, 1 unchanged.\n";
    assert_eq!(run_ok(apply(&broker, "--yes", file)).await, diff);
    assert!(
        apply(&broker, "--check", file)
            .transcript()
            .await
            .ends_with(&format!("{diff}exit code 1\n"))
    );
    assert_eq!(
        apply(&broker, "--check", "- {")
            .output()
            .await
            .status
            .code(),
        Some(3)
    );

    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    assert_eq!(
        apply(&broker, "--check", file)
            .command
            .stdout(writer)
            .status()
            .await
            .expect("it runs")
            .code(),
        Some(1)
    );
    assert_eq!(
        run_ok(apply(&broker, "--execute", file)).await,
        format!("{diff}Created 1 topic and altered 1.\n")
    );
    assert_eq!(
        run_ok(apply(&broker, "--check", file)).await,
        "0 to create, 0 to alter, 3 unchanged.\n"
    );
    assert_eq!(
        run_ok(topics(&broker, "list")).await,
        "kept\nnew\nold\nunlisted\n"
    );
    assert!(
        !run_ok(topics(&broker, "export"))
            .await
            .contains("throttled")
    );
}

#[tokio::test]
async fn scalars_stay_text_and_an_export_applies_without_changes() {
    let broker = Broker::start();
    let names = ["010", "1e3", "2024", "_schemas", "no", "null"];
    let file = names
        .map(|name| {
            format!(
                "- {{name: {name}, configs: {{segment.ms: 010, \
                                         min.cleanable.dirty.ratio: 0.50}}}}\n"
            )
        })
        .concat();
    run_ok(apply(&broker, "--execute", &file)).await;
    run_ok(apply(&broker, "--check", &file)).await;
    assert_eq!(
        run_ok(topics(&broker, "list")).await,
        names.join("\n") + "\n"
    );

    let yaml = run_ok(topics(&broker, "export")).await;
    let json = run_ok(topics(&broker, "export --output json")).await;
    let configs = json!({"min.cleanable.dirty.ratio": "0.5", "segment.ms": "10"});
    let first = json!({"name": "010", "partitions": 1, "replicationFactor": 1, "configs": configs});
    assert_eq!(
        serde_json::from_str::<Value>(&json).expect("JSON")["topics"][0],
        first
    );

    let utf16 = format!("\u{feff}{}", yaml.replace('\n', " \r\n"))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for file in [yaml.into_bytes(), json.into_bytes(), utf16] {
        assert_eq!(
            run_ok(topics(&broker, "apply - --check").input(&file)).await,
            "0 to create, 0 to alter, 5 unchanged.\n"
        );
    }

    let latin1 = b"topics:\n# caf\xe9\n- name: new\n";
    assert_fails(
        topics(&broker, "apply -").input(latin1),
        "line 2 is not UTF-8; save the file as UTF-8, or name its encoding with --encoding",
    )
    .await;
    let named = run_ok(topics(&broker, "apply - --encoding latin1").input(latin1)).await;
    assert!(named.starts_with("+ new\n"), "{named}");
}

#[tokio::test]
async fn an_error_names_its_line_and_nothing_is_changed() {
    let broker = Broker::start();
    run_ok(topics(&broker, "create t -p 2")).await;

    for (rest, error) in [
        ("  partition: 3", "line 4: unknown field `partition`"),
        ("  name: u", "line 4: duplicate mapping key `name`"),
        (
            "- name: t",
            "line 4: topic 't' is already defined on line 3",
        ),
        ("- orders", "line 4: expected a key"),
        ("- name: a b", "line 4: invalid topic name 'a b'"),
        ("  partitions:", "line 4: partitions must be an integer"),
        (
            "  configs:\n    cleanup.policy:",
            "line 5: cleanup.policy has no value",
        ),
        (
            "  configs:\n    preallocate: no",
            "line 5: topic 't': Invalid value no for",
        ),
        (
            "  configs:\n    segment.ms: 1e3",
            "line 5: topic 't': Invalid value 1e3 for",
        ),
        (
            "  configs:\n    retention.sm: 1",
            "line 5: topic 't': Unknown topic config name: retention.sm; did you mean \
             'retention.ms'?",
        ),
        (
            "  partitions: 1",
            "line 3: topic 't': cannot reduce partitions from 2 to 1; set 'partitions: 2'",
        ),
        (
            "  replicationFactor: 2",
            "line 3: topic 't': cannot change the replication factor from 1 to 2; set",
        ),
        (
            "- {name: u, replicationFactor: 2}",
            "line 4: topic 'u': Unable to replicate",
        ),
    ] {
        for flags in ["", "--execute"] {
            assert_fails(
                apply(
                    &broker,
                    flags,
                    &format!("- name: valid\n- name: t\n{rest}\n"),
                ),
                error,
            )
            .await;
        }
    }

    assert_fails(
        topics(&broker, "apply - --execute").input(br#"{"topics": [{"name": null}]}"#),
        "null is not allowed",
    )
    .await;
    assert_fails(
        topics(&broker, "apply - --execute").input(b"topics:\n- name: t\n  configs:\n"),
        "has no value",
    )
    .await;
    assert_eq!(run_ok(topics(&broker, "list")).await, "t\n");
}

#[tokio::test]
#[ignore = "slow"]
async fn only_changes_that_drop_records_need_confirmation() {
    let dir = tempfile::tempdir().expect("a directory");
    let bucket = dir.path().join("bucket").display().to_string();
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--remote",
        &bucket,
        "--override",
        "log.retention.hours=48",
    ]);

    let cases = [
        ("", "retention.ms: 1d", true),
        ("", "retention.bytes: 1g", true),
        ("retention.ms: 3d", "", true),
        ("retention.ms: 1d, retention.bytes: 1g", "", false),
        (
            "remote.storage.enable: false",
            "cleanup.policy: compact",
            true,
        ),
        ("cleanup.policy: compact", "", true),
        ("cleanup.policy: delete", "", false),
        (
            "cleanup.policy: compact",
            "cleanup.policy: compact, retention.ms: 1h",
            false,
        ),
        (
            "",
            "remote.storage.enable: false, remote.log.delete.on.disable: true",
            true,
        ),
    ];

    for (index, (before, after, drops_records)) in cases.into_iter().enumerate() {
        let [before, after] =
            [before, after].map(|configs| format!("- {{name: t{index}, configs: {{{configs}}}}}"));
        run_ok(apply(&broker, "--execute", &before)).await;
        let produce = format!("ottla produce t{index} -k key -b {}", broker.address);
        run_ok(call(&produce).input(b"x\n")).await;
        if drops_records {
            assert_fails(apply(&broker, "--execute", &after), "--yes").await;
        }

        run_ok(apply(&broker, "--check", &before)).await;
        run_ok(apply(
            &broker,
            if drops_records {
                "--execute --yes"
            } else {
                "--execute"
            },
            &after,
        ))
        .await;
        run_ok(apply(&broker, "--check", &after)).await;
    }

    let execute = format!(
        "apply {} --execute",
        write(dir.path(), "- {name: t0, configs: {retention.ms: 1h}}")
    );
    for (answer, is_applied) in [("n\n", false), ("y\n", true)] {
        let shown = on_terminal(topics(&broker, &execute).command, 80, answer).await;
        assert!(
            shown.contains("may delete records") && shown.contains("altered 1.") == is_applied,
            "{shown}"
        );
    }
}

#[tokio::test]
async fn requests_are_batched_within_the_controllers_limit() {
    let (broker, endpoint) = metrics::start_with(&["--override", "num.partitions=9"]);

    // The total time is counted after the response is sent, so a scrape may lack the last request.
    let requests = |api: &str| {
        metrics::value(
            &endpoint,
            &format!("kafka_network_requestmetrics_localtimems_count{{request=\"{api}\"}}"),
        )
    };
    let file = |count: usize, rest: &str| {
        (0..count)
            .map(|index| format!("- {{name: t{index}, {rest}}}\n"))
            .collect::<Vec<_>>()
            .concat()
    };

    // One request with these 18,000 partitions would be rejected.
    run_ok(apply(&broker, "", &file(2000, ""))).await;
    assert_eq!(
        ["CreateTopics", "DescribeTopicPartitions"].map(requests),
        [9.0, 4.0]
    );

    run_ok(apply(&broker, "--execute", &file(20, "partitions: 1"))).await;
    run_ok(apply(
        &broker,
        "--execute",
        &file(20, "partitions: 2, configs: {segment.ms: 1h}"),
    ))
    .await;
    assert_eq!(
        [
            "DescribeConfigs",
            "IncrementalAlterConfigs",
            "CreatePartitions"
        ]
        .map(requests),
        [2.0, 2.0, 2.0],
        "topics are described before and after the change"
    );
}

#[tokio::test]
async fn serve_validates_the_file_first_and_creates_only_missing_topics() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data").display().to_string();
    let invalid = "configs: {retention.ms: soon}";
    for (entry, nodes, error) in [
        (invalid, "", "line 2: Invalid value soon"),
        (invalid, " --nodes 2", "line 2: Invalid value soon"),
        ("replicationFactor: 3", " --nodes 2", "needs 3 brokers"),
    ] {
        let file = write(dir.path(), &format!("- {{name: a, {entry}}}"));
        assert_fails(
            call(&format!(
                "ottla serve --listen 127.0.0.1:0 --data {data} --topics {file}{nodes}"
            )),
            error,
        )
        .await;
    }

    assert!(!Path::new(&data).exists());
    let start = |entries: &str| {
        Broker::start_with(&["--data", &data, "--topics", &write(dir.path(), entries)])
    };
    let first = "- {name: a, partitions: 2, configs: {retention.ms: 1d}}";
    start(first).terminate();
    let broker = start("- {name: a, partitions: 5, configs: {}}\n- name: b");
    run_ok(apply(&broker, "--check", &format!("{first}\n- name: b"))).await;
}

#[tokio::test]
async fn a_single_node_reads_a_mounted_directory_of_production_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let put = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect("room");

    // The layout of a ConfigMap volume, and the files that editors leave.
    let documents = "---\ntopics: [{name: a, replicationFactor: 3}]\n---\n# None.\n---\ntopics:\n- \
                     {name: b, configs: {min.insync.replicas: 2}}\n---\n";
    std::fs::create_dir(dir.path().join("..data")).expect("room");
    put("..data/first.yaml", documents);
    std::os::unix::fs::symlink("..data/first.yaml", dir.path().join("first.yaml")).expect("a link");
    for ignored in ["first.yaml~", ".#first.yaml", "first.yaml.bak", "README.md"] {
        put(ignored, documents);
    }
    put("empty.yml", "# Nothing yet.\n");
    put("second.json", r#"{"topics": [{"name": "c"}]}"#);

    let path = dir.path().display().to_string();
    let broker = Broker::start_with(&["--ephemeral", "--topics", &path]);
    let lowered = "- {name: a, replicationFactor: 1}\n- {name: b, configs: {min.insync.replicas: \
                   1}}\n- name: c";
    run_ok(apply(&broker, "--check", lowered)).await;

    put("third.yaml", "topics:\n- name: b");
    let twice = format!(
        "{path}/third.yaml: line 2: topic 'b' is already defined on line 7 of {path}/first.yaml"
    );
    assert_fails(topics(&broker, &format!("apply {path}")), &twice).await;

    let empty = tempfile::tempdir().expect("a directory");
    let line = format!("apply {}", empty.path().display());
    assert_fails(topics(&broker, &line), "has no .yaml").await;
}

#[tokio::test]
async fn each_file_below_a_directory_is_read_once() {
    let broker = Broker::start();
    run_ok(topics(&broker, "create audit")).await;

    let dir = tempfile::tempdir().expect("a directory");
    for name in ["all/payments/eu", "all/docs", "all/.git", "mount/..1/eu"] {
        std::fs::create_dir_all(dir.path().join(name)).expect("room");
    }
    write(&dir.path().join("all"), "- name: audit");
    write(&dir.path().join("all/payments/eu"), "- name: refunds");
    write(&dir.path().join("all/.git"), "- name: hidden");
    write(&dir.path().join("mount/..1"), "- name: audit");
    write(&dir.path().join("mount/..1/eu"), "- name: refunds");
    for (link, target) in [
        ("all/payments/cycle", ".."),
        ("all/parent", ".."),
        ("all/docs/same.yaml", "../topics.yaml"),
        // Kubernetes mounts a ConfigMap in this way.
        ("mount/..data", "..1"),
        ("mount/topics.yaml", "..data/topics.yaml"),
        ("mount/eu", "..data/eu"),
    ] {
        std::os::unix::fs::symlink(target, dir.path().join(link)).expect("a link");
    }
    let check = |words: &str| {
        topics(&broker, &format!("apply {words} --check"))
            .within(dir.path())
            .transcript()
    };

    for words in [
        "all/",
        "mount",
        "all ./all/payments/eu",
        "all/topics.yaml all/payments/eu/topics.yaml",
    ] {
        let both = check(words).await;
        assert!(
            both.ends_with("+ refunds\n1 to create, 0 to alter, 1 unchanged.\nexit code 1\n"),
            "{both}"
        );
    }
}

#[tokio::test]
async fn the_values_of_a_diff_apply_without_changes() {
    let broker = Broker::start();
    let configs = "{retention.ms: 9223372036854775807, retention.bytes: -1, segment.ms: 1y, \
                   flush.ms: 90061001, delete.retention.ms: 9223372036854775807, segment.bytes: 2097152}";
    let diff = run_ok(apply(
        &broker,
        "--execute",
        &format!("- {{name: t, configs: {configs}}}"),
    ))
    .await;

    let printed: Vec<&str> = diff
        .lines()
        .filter(|line| line.starts_with("    "))
        .collect();
    assert_eq!(printed.len(), 6, "{diff}");
    let file = format!("- name: t\n  configs:\n{}", printed.join("\n"));
    run_ok(apply(&broker, "--check", &file)).await;
}

#[tokio::test]
async fn the_files_of_other_tools_point_to_export() {
    for file in [
        "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaTopic\nmetadata: {name: t}",
        "meta: {name: t, cluster: local}\nspec: {partitions: 9}",
        "apiVersion: kafka.jikkou.io/v1beta2\nkind: KafkaTopicList\nitems: []",
        "topics:\n  t:\n    partitions: 6\n    replication: 3",
        "context: company\nprojects: [{name: p, topics: [{name: t}]}]",
        "topic: events\nservices: {producers: [getsentry/sentry]}",
    ] {
        let advice = "apply it with that tool and run 'ottla topics export";
        assert_fails(call("ottla topics apply -").input(file.as_bytes()), advice).await;
    }
}

#[tokio::test]
async fn brokers_that_start_together_share_a_file() {
    let mut cluster = Cluster::new_unformatted();
    let entries = "- {name: a, partitions: 3, replicationFactor: 3}";
    let file = write(cluster.dir.path(), entries);
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes_with(&[1, 2, 3], |node| {
        let mut command = node.command();
        command.args(["--topics", &file]);
        command
    });
    run_ok(apply(&cluster.take(1), "--check", entries)).await;
}
