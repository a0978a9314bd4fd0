//! Tests that the data of release 14e39628 still loads: a tiered node with its bucket and backup,
//! the ledgers of Connect, and a cluster whose balancer was moving replicas.
//! `tests/released/14e39628/make` says what they hold.
//!
//! The records are from 2023, and are retained only because the properties set
//! `log.retention.hours=-1`. That release's backup does not include this setting.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use test_support::broker::{Broker, command};
use test_support::call::call;
use test_support::wait::{TIMEOUT, wait_until_async};

use super::{OPENINGS, copy_of, output_of};

/// Retries a command until it succeeds with output that satisfies `holds`. Returns the output.
pub(super) async fn await_output(line: &str, holds: impl Fn(&str) -> bool) -> String {
    let mut text = None;
    wait_until_async(line, async || {
        let output = call(line).output().await;
        text = Some(String::from_utf8_lossy(&output.stdout).into_owned())
            .filter(|text| output.status.success() && holds(text));
        text.is_some()
    })
    .await;
    text.expect("checked")
}

pub(super) fn on(node: &Broker, words: &str) -> String {
    format!("ottla {words} --bootstrap-server {}", node.address)
}

/// Returns the command that serves on a free port. Paths are relative to `folder`.
fn serve_command(folder: &Path, options: &str) -> Command {
    let mut serve = command(&Vec::from_iter(options.split(' ')));
    serve.args(["--listen", "127.0.0.1:0"]).current_dir(folder);
    serve
}

pub(super) fn serve(folder: &Path, options: &str) -> Broker {
    Broker::start_command(&mut serve_command(folder, options))
}

pub(super) async fn assert_has(node: &Broker, topic: &str, numbers: impl Iterator<Item = i32>) {
    let read = output_of(&on(node, &format!("consume {topic}"))).await;
    assert_eq!(
        Vec::from_iter(
            read.lines()
                .map(|value| value.parse::<i32>().expect("a number"))
        ),
        Vec::from_iter(numbers),
        "{topic}"
    );
}

async fn assert_is_tiered_sample(node: &Broker) {
    assert_has(node, "archive", 5..30).await;
    assert_has(node, "state", 0..5).await;
    let group = output_of(&on(node, "consumer-groups --describe --group readers")).await;
    assert!(
        group.lines().any(|line| line
            .split_whitespace()
            .take(5)
            .eq(["readers", "archive", "0", "12", "30"])),
        "{group}"
    );
}

async fn await_offset(node: &Broker, topic: &str, time: &str, offset: i64) {
    await_output(
        &on(node, &format!("get-offsets --topic {topic} --time {time}")),
        |text| text == format!("{topic}:0:{offset}\n"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tiered_node_of_14e39628_reads_its_bucket_and_goes_on_uploading() {
    const OPTIONS: &str = "server.properties --data data --remote store";

    let (_keep, folder) = copy_of("14e39628/tiered");
    let mut moved = tokio::process::Command::from(serve_command(&folder, OPTIONS));
    let refused = tokio::time::timeout(TIMEOUT, moved.kill_on_drop(true).output())
        .await
        .expect("it does not serve")
        .expect("it runs");
    assert!(
        String::from_utf8_lossy(&refused.stderr)
            .contains("start it with --remote /srv/tiered/store"),
        "{refused:?}"
    );

    std::fs::remove_file(folder.join("data/served-with-remote")).expect("removed");

    for opening in 0..OPENINGS {
        let node = serve(&folder, OPTIONS);
        assert_is_tiered_sample(&node).await;
        await_offset(&node, "archive", "earliest-local", 30).await;

        if opening == 0 {
            // The data directory has moved, so the node is treated as a clone until it is
            // confirmed.
            output_of(&on(&node, "topics create later")).await;
            assert!(
                call(&on(&node, "produce later"))
                    .input(b"0\n")
                    .output()
                    .await
                    .status
                    .success()
            );

            let mut code = String::new();
            wait_until_async("health names the code of the takeover", async || {
                let health = call(&on(&node, "health --output json")).output().await;
                let health = String::from_utf8_lossy(&health.stdout);
                health
                    .split_once("remote.log.storage.takeover=moved-")
                    .map(|(_, rest)| code = rest[..8].to_owned())
                    .is_some()
            })
            .await;

            output_of(&on(
                &node,
                &format!(
                    "configs --alter --broker-defaults --add-config \
                     remote.log.storage.takeover=moved-{code}"
                ),
            ))
            .await;
        }

        await_offset(&node, "later", "latest-tiered", 0).await;
        assert_eq!(node.terminate(), Some(0));
    }

    let store = folder.join("store").display().to_string();
    output_of(&format!("ottla check --remote {store}")).await;
    let report = output_of(&format!("ottla restore --from {store} --dry-run")).await;
    assert!(
        report.contains("later")
            && report.contains("log.retention.ms=-1")
            && !report.contains("lacks the retention"),
        "{report}"
    );
}

/// Restores the backup, and starts the node with the printed command and short timers.
async fn restore(folder: &Path, options: &str) -> (Value, Broker) {
    std::fs::remove_dir_all(folder.join("data")).expect("removed");
    let line = format!(
        "ottla restore --from {0}/store --data {0}/data --yes --output json{options}",
        folder.display()
    );
    let output = call(&line).output().await;
    let notices = String::from_utf8_lossy(&output.stderr);
    assert!(!notices.contains("has no effect"), "{notices}");

    let (_, printed) = notices
        .split_once("start it with: ottla serve ")
        .unwrap_or_else(|| panic!("{output:?}"));
    let settings = [
        "remote.log.manager.task.interval.ms=200",
        "log.retention.check.interval.ms=200",
        "log.initial.task.delay.ms=0",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    ];

    let node = serve(
        folder,
        &format!(
            "{} --override {}",
            printed.trim(),
            settings.join(" --override ")
        ),
    );
    (serde_json::from_slice(&output.stdout).expect("JSON"), node)
}

/// Runs the command that the restore's warning suggests for applying the configured retention.
async fn follow_advice(node: &Broker, report: &Value) {
    let mut warnings = report["warnings"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(Value::as_str);
    let (_, advice) = warnings
        .find_map(|text| text.split_once("apply it with: "))
        .unwrap_or_else(|| panic!("{report}"));
    output_of(&(advice.replace("HOST:PORT", &node.address.to_string()) + " --yes")).await;
    await_output(&on(node, "configs --describe --broker-defaults"), |text| {
        !text.contains(" log.")
    })
    .await;
}

/// Restores the deleted topic and lets it expire, to prove that retention is running.
async fn restore_and_expire_deleted_topic(node: &Broker, folder: &Path) {
    output_of(&on(
        node,
        &format!("restore --from {}/store --topic deleted", folder.display()),
    ))
    .await;
    assert_has(node, "deleted", 0..30).await;
    output_of(&on(
        node,
        "configs --alter --topic deleted --add-config retention.ms=1 --yes",
    ))
    .await;
    await_offset(node, "deleted", "earliest", 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_14e39628_keeps_its_records_until_retention_is_set_again() {
    let (_keep, folder) = copy_of("14e39628/tiered");
    let (report, node) = restore(&folder, "").await;
    let partitions = report["partitions"].as_array().expect("a list").iter();
    let rows = Value::from_iter(partitions.map(|row| {
        json!([
            row["topic"],
            row["startOffset"],
            row["endOffset"],
            row["lostOffsets"]
        ])
    }));
    assert_eq!(
        (rows, &report["stoppedCleanly"]),
        (
            json!([["archive", 5, 30, 0], ["state", 0, 5, 0]]),
            &json!(true)
        )
    );

    await_output(
        &on(&node, "configs --describe --topic archive --all"),
        |text| text.contains(" retention.ms=-1 "),
    )
    .await;
    assert_is_tiered_sample(&node).await;

    // This node has no properties file, so the default retention of seven days applies.
    follow_advice(&node, &report).await;
    await_offset(&node, "archive", "earliest", 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_14e39628_comes_back_whole_with_the_old_properties() {
    // The stored node was run with --remote, so its properties file configures no store.
    for store in [
        "",
        "remote.log.storage.system.enable=true\nremote.backup.enable=true\nrsm.config.storage.url=store\n",
    ] {
        let (_keep, folder) = copy_of("14e39628/tiered");
        let properties = folder.join("server.properties");
        let text = std::fs::read_to_string(&properties).expect("text");
        std::fs::write(&properties, text + store).expect("written");
        let (report, node) = restore(&folder, &format!(" --config {}", properties.display())).await;
        follow_advice(&node, &report).await;
        restore_and_expire_deleted_topic(&node, &folder).await;
        assert_is_tiered_sample(&node).await;
    }
}

/// A Connect worker process. Dropping it closes its stdin, which stops it.
struct Worker {
    child: Child,
    url: String,
}

impl Worker {
    fn start(node: &Broker, folder: &Path, files: &[&str]) -> Worker {
        let mut worker = test_support::programs::program("ottla");
        worker
            .arg("connect")
            .args(files)
            .args(["--port", "0", "--until-stdin-ends", "--override"]);
        worker
            .arg(format!("bootstrap.servers={}", node.address))
            .env("KAFKA_LOG", "error")
            .current_dir(folder);

        let mut child = worker
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut lines = BufReader::new(child.stdout.as_mut().expect("a pipe"))
            .lines()
            .map_while(Result::ok);

        let url = lines
            .find_map(|line| {
                Some(
                    line.split_once(" ready on ")?
                        .1
                        .split(' ')
                        .next()?
                        .to_owned(),
                )
            })
            .expect("it is ready");
        Worker { child, url }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // `wait` closes stdin first, which stops the worker.
        let _ = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ledgers_of_14e39628_keep_their_entries_and_go_on_counting() {
    let (_keep, folder) = copy_of("14e39628/ledger");
    let row = json!({
        "schema": {"type": "struct", "fields": [{"field": "credit", "type": "int32", "optional": true, "default": 100}]},
        "payload": {"credit": null},
    });

    for opening in 0..OPENINGS {
        let node = serve(&folder, "server.properties --data data");
        let workers = [
            (
                "shared",
                Worker::start(&node, &folder, &["distributed.properties"]),
            ),
            (
                "alone",
                Worker::start(
                    &node,
                    &folder,
                    &["standalone.properties", "alone.properties"],
                ),
            ),
        ];

        for count in [2 + opening, 3 + opening] {
            if count == 3 + opening {
                assert!(
                    call(&on(&node, "produce rows"))
                        .input(format!("{row}\n").as_bytes())
                        .output()
                        .await
                        .status
                        .success()
                );
            }

            let expected = json!([[
                "rows",
                "credit",
                count,
                "rows-0@1",
                format!("rows-0@{count}")
            ]]);

            let fields = |entry: &Value| {
                json!([
                    entry["table"],
                    entry["column"],
                    entry["count"],
                    entry["first"]["offset"],
                    entry["last"]["offset"]
                ])
            };

            let is_expected = |text: &str| {
                serde_json::from_str::<Vec<Value>>(text)
                    .is_ok_and(|all| Value::from_iter(all.iter().map(fields)) == expected)
            };
            for (name, worker) in &workers {
                await_output(
                    &format!(
                        "ottla connect ledger {name} --url {} --output json",
                        worker.url
                    ),
                    is_expected,
                )
                .await;
            }
        }

        drop(workers);
        assert_eq!(node.terminate(), Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_moves_that_the_balancer_of_14e39628_has_begun_complete() {
    let (_keep, folder) = copy_of("14e39628/balancer");
    let size = |node: i32| {
        let segment = format!("cluster/node-{node}/data/moving-2/00000000000000000000.log");
        std::fs::metadata(folder.join(segment))
            .expect("a segment")
            .len()
    };
    let whole = size(1);
    assert!(size(2) < whole, "the copy is unfinished");

    // Partitions 2, 5 and 7 were being moved from broker 1 to broker 2.
    let brokers = [2, 1, 2, 1, 1, 2, 1, 2];
    for opening in 0..OPENINGS {
        let cluster = serve(
            &folder,
            "--nodes 2 --data cluster --override log.retention.hours=-1",
        );
        if opening == 0 {
            output_of(&on(
                &cluster,
                "configs --alter --broker-defaults --add-config \
                 balancer.throttle.bytes.per.second=1000000000",
            ))
            .await;
        }

        wait_until_async("the moves have ended", async || {
            let described = call(&on(&cluster, "topics --describe --topic moving"))
                .output()
                .await;
            let row =
                |(partition, id)| format!("Partition: {partition}\tLeader: {id}\tReplicas: {id}\t");
            brokers
                .into_iter()
                .enumerate()
                .all(|placed| String::from_utf8_lossy(&described.stdout).contains(&row(placed)))
        })
        .await;

        for resource in ["--topic moving", "--broker 1 --broker 2"] {
            await_output(
                &on(&cluster, &format!("configs --describe {resource}")),
                |text| !text.contains("throttled"),
            )
            .await;
        }

        await_output(
            &on(&cluster, "cluster balancer status --output json"),
            |text| {
                serde_json::from_str::<Value>(text).is_ok_and(|status| {
                    status["mode"] == "balance"
                        && status["paused"] == true
                        && status["moving"] == json!([])
                })
            },
        )
        .await;

        for partition in 0..8 {
            assert_has(&cluster, &format!("moving --partition {partition}"), 0..20).await;
        }

        assert_eq!(cluster.terminate(), Some(0));
        assert_eq!(size(2), whole);
    }
}
