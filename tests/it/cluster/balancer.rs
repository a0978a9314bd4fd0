//! End-to-end tests of the controller's balancer. The `balance` crate tests planning and guards
//! against a model, and the controller's tests cover which state a step may overwrite.

use std::collections::BTreeSet;

use ottla_wire::common::topic_partition::TopicPartition;
use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::cluster::Cluster;
use test_support::wait::wait_until;

use super::moves::{assert_fails, fill, run_ok};
use super::placement::{await_output, create, run_tool};
use super::probes::enable_metrics;
use super::rebalance::throttles;
use crate::broker::metrics::get;

const SET: &str = "kafka-configs --alter --entity-type brokers --entity-default --add-config";
const STATUS: &str = "ottla cluster balancer status --output json";

fn wait_for_status(cluster: &Cluster, holds: impl Fn(&Value) -> bool) -> Value {
    let found = std::cell::RefCell::new(Value::Null);
    await_output(cluster, STATUS, |said| {
        found.replace(serde_json::from_str(said).unwrap_or_default());
        holds(&found.borrow())
    });
    found.take()
}

fn set(cluster: &Cluster, configs: &str) {
    run_ok(cluster, &format!("{SET} {configs}"));
}

fn await_no_throttles(cluster: &Cluster, topic: &str) {
    await_output(
        cluster,
        &format!("kafka-configs --describe --topic {topic}"),
        |said| !said.is_empty() && throttles(said).is_empty(),
    );
}

#[test]
#[ignore = "slow"]
fn the_balancer_moves_replicas_only_when_enabled_and_not_paused() {
    let mut cluster = Cluster::start();
    create(&cluster, "all", "1:2:3");
    create(&cluster, "two", "3:1");
    cluster.take(3).kill();
    wait_for_status(&cluster, |status| {
        status["state"] == "waiting" && status["mode"] == "advise"
    });
    set(&cluster, "balancer.broker.failure.ms=1000");
    let advised = wait_for_status(&cluster, |status| status["state"] == "advising");
    assert_eq!(
        (
            &advised["planned"][0]["topic"],
            &advised["planned"][0]["reason"]
        ),
        (&json!("two"), &json!("brokerDown")),
        "{advised}"
    );

    assert!(run_ok(&cluster, "ottla cluster balancer pause").starts_with("The balancer is paused"));
    set(&cluster, "balancer.mode=heal");
    wait_for_status(&cluster, |status| {
        status["state"] == "paused" && status["mode"] == "heal" && status["plannedMoves"] != 0
    });
    assert!(run_ok(&cluster, "kafka-topics --describe --topic two").contains("Replicas: 3,1\t"));

    run_ok(&cluster, "ottla cluster balancer resume");
    wait_for_status(&cluster, |status| {
        status["state"] == "blocked" && status["moving"] == json!([])
    });
    await_output(&cluster, "kafka-topics --describe --topic two", |said| {
        said.contains("Replicas: 2,1\t")
    });
    await_no_throttles(&cluster, "two");
    await_output(&cluster, "ottla cluster balancer", |said| {
        said.contains("because no other broker can take a replica (all-0); add a broker")
    });
    await_output(&cluster, "ottla health --output json", |said| {
        said.contains("balancerBlocked")
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_next_controller_finishes_its_moves_and_leaves_the_operators_throttles() {
    let mut cluster = Cluster::new_unformatted();
    let endpoints: Vec<String> = cluster.nodes.iter().map(enable_metrics).collect();
    // The throttle allows a fetch every ten seconds, so one batch per fetch takes minutes.
    cluster.nodes[2].add_properties("replica.fetch.max.bytes=1024");
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2, 3]);
    create(&cluster, "large", "1:2,1:2,1:2");
    create(&cluster, "pinned", "1:2,1:2,1:2");
    for _ in 0..4 {
        fill(&cluster, "large", 3).await;
    }
    run_ok(
        &cluster,
        "kafka-configs --alter --topic large --add-config \
         follower.replication.throttled.replicas=0:9",
    );
    run_ok(
        &cluster,
        "kafka-configs --alter --broker 1 --add-config leader.replication.throttled.rate=1g",
    );
    set(
        &cluster,
        "balancer.mode=balance,balancer.skew.ms=1000,balancer.throttle.bytes.per.second=1024,balancer.exclude.topics=[x,pin.*]",
    );

    let copies = |status: &Value| {
        status["moving"]
            .as_array()
            .is_some_and(|moves| moves.iter().any(|entry| entry["bytes"] != 0))
    };
    let moving = wait_for_status(&cluster, |status| {
        copies(status) && status["notes"] != json!([])
    });
    assert!(
        moving["notes"][0]
            .as_str()
            .is_some_and(|note| note.starts_with("broker 1 has its own leader.")),
        "{moving}"
    );
    await_output(&cluster, "kafka-configs --describe --broker 3", |said| {
        said.contains("follower.replication.throttled.rate=0001024")
    });
    wait_until("a controller has the move in its metrics", || {
        endpoints.iter().any(|endpoint| {
            get(endpoint, "GET /metrics")
                .1
                .contains("ottla_balancer_move_bytes{topic=\"large\"")
        })
    });

    let id = moving["controllerId"].as_i64().expect("an id");
    cluster.take(id as i32).kill();
    cluster.start_nodes(&[id as u16]);
    set(&cluster, "balancer.throttle.bytes.per.second=1000000000");
    await_output(
        &cluster,
        "ottla cluster rebalance --dry-run --output json",
        |said| {
            serde_json::from_str::<Value>(said).is_ok_and(|preview| {
                preview["plan"]["brokers"][2]["before"]["bytes"].as_u64() > Some(20_000_000)
            })
        },
    );
    await_output(&cluster, "kafka-configs --describe --topic large", |said| {
        throttles(said) == ["follower.replication.throttled.replicas=0:9"]
    });
    await_output(
        &cluster,
        "kafka-configs --describe --broker 1 --broker 2 --broker 3",
        |said| throttles(said) == ["leader.replication.throttled.rate=1073741824"],
    );
    await_output(&cluster, "kafka-topics --describe --topic pinned", |said| {
        said.matches("Replicas: 1,2\t").count() == 3
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn health_names_the_partitions_whose_replicas_it_replaces() {
    let mut cluster = Cluster::new_unformatted();
    // With one batch in each fetch, the throttle makes the copy take minutes.
    cluster.nodes[1].add_properties("replica.fetch.max.bytes=1024");
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2, 3]);
    create(&cluster, "slow", "1:3");
    for _ in 0..4 {
        fill(&cluster, "slow", 1).await;
    }
    set(
        &cluster,
        "balancer.mode=heal,balancer.broker.failure.ms=1000,balancer.throttle.bytes.per.second=1024",
    );
    cluster.take(3).kill();
    await_output(&cluster, "ottla health", |said| {
        said.contains("1 partition being copied to replace lost replicas: slow-0")
    });
}

#[test]
#[ignore = "slow"]
fn an_unusable_balancer_setting_is_rejected() {
    let cluster = Cluster::start();
    for (config, words) in [
        ("balancer.mode=on", "expected off, advise, heal or balance"),
        ("balancer.paused=yes", "expected true or false"),
        (
            "balancer.delete.strays=1",
            "balancer.delete.strays=1: expected true or false",
        ),
        ("balancer.broker.failure.ms=15", "at least 1000"),
        ("balancer.disk.max.percent=100", "from 10 to 90"),
        ("balancer.max.moves=0", "from 1 to 100"),
        ("balancer.exclude.topics=*", "balancer.exclude.topics=*"),
    ] {
        assert_fails(&cluster, &format!("{SET} {config}"), words);
    }

    assert_fails(
        &cluster,
        "kafka-configs --alter --broker 1 --add-config balancer.mode=heal",
        "set it with --entity-default",
    );
    assert_fails(
        &cluster,
        "ottla cluster balancer stop",
        "balancer takes status, pause or resume",
    );

    set(&cluster, "balancer.mode=off");
    await_output(
        &cluster,
        "kafka-configs --describe --entity-type brokers --entity-default",
        |said| said.contains("balancer.mode=off"),
    );
    await_output(&cluster, "ottla cluster balancer", |said| {
        said == "The balancer is off.\n"
    });
    set(&cluster, "balancer.exclude.topic=a");
    await_output(&cluster, "ottla cluster balancer", |said| {
        said.contains("is unknown, and probably means balancer.exclude.topics")
    });
    assert!(
        run_tool(&cluster, "ottla cluster --help")
            .1
            .contains("\n  balancer status        Show what")
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn strays_are_deleted_only_if_enabled_and_never_the_last_copy() {
    let mut cluster = Cluster::new_unformatted();

    // Keep the high watermark checkpoints stale, so that they are useless after the crash.
    cluster.nodes[2].add_properties("replica.high.watermark.checkpoint.interval.ms=3600000");
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2, 3]);
    create(&cluster, "lost", "3:2");
    create(&cluster, "trimmed", "3:2");

    let long = "l".repeat(230);
    for topic in ["beheaded", "healed", &long] {
        create(&cluster, topic, "3:1");
        fill(&cluster, topic, 1).await;
    }

    cluster.take(2).kill();

    // Make broker 3 the only broker that has these records.
    for topic in ["lost", "trimmed"] {
        run_ok(
            &cluster,
            &format!(
                "kafka-configs --alter --topic {topic} --add-config \
                 min.insync.replicas=1,unclean.leader.election.enable=true"
            ),
        );
        await_output(
            &cluster,
            &format!("kafka-topics --describe --topic {topic}"),
            |said| said.contains("Isr: 3\t"),
        );
        fill(&cluster, topic, 1).await;
    }

    cluster.take(3).kill();
    cluster.start_nodes(&[2]);
    set(
        &cluster,
        "balancer.mode=heal,balancer.broker.failure.ms=1000",
    );

    for topic in ["beheaded", "healed", &long, "lost", "trimmed"] {
        await_output(
            &cluster,
            &format!("kafka-topics --describe --topic {topic}"),
            |said| said.contains("Replicas: 1,2\t") || said.contains("Replicas: 2,1\t"),
        );
    }

    fill(&cluster, "trimmed", 1).await;
    let deleted = cluster
        .admin()
        .await
        .delete_records(
            &[
                (TopicPartition::new("trimmed", 0), 6),
                (TopicPartition::new("beheaded", 0), 2),
            ]
            .into(),
        )
        .await;
    assert!(deleted.values().all(Result::is_ok), "{deleted:?}");

    cluster.start_nodes(&[3]);
    let strays = || {
        let names = std::fs::read_dir(cluster.dir.path().join("data-3"))
            .expect("listed")
            .flatten()
            .map(|entry| entry.file_name());
        let names = names
            .map(|name| name.to_string_lossy().into_owned())
            .filter(|name| name.ends_with("-stray"));
        names
            .map(|name| name.split('-').next().unwrap_or_default().to_owned())
            .collect::<BTreeSet<_>>()
    };

    // The status note counts only the strays that are kept.
    let all = |note: &str| {
        note.starts_with("broker 3 has 14.") && note.ends_with("see balancer.delete.strays")
    };
    wait_for_status(&cluster, |status| {
        status["notes"][0].as_str().is_some_and(all)
    });
    assert_eq!(strays().len(), 5);

    set(&cluster, "balancer.delete.strays=true");
    wait_for_status(&cluster, |status| {
        status["notes"][0]
            .as_str()
            .is_some_and(|note| note.starts_with("broker 3 has 5."))
    });
    wait_until("only the last copies are left", || {
        strays() == ["lost", "trimmed"].map(str::to_owned).into()
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_frozen_broker_keeps_the_last_copy_of_what_was_replaced_after_an_unclean_election() {
    let mut cluster = Cluster::start();
    create(&cluster, "lost", "3:2");
    run_ok(
        &cluster,
        "kafka-configs --alter --topic lost --add-config \
         min.insync.replicas=1,unclean.leader.election.enable=true",
    );
    cluster.take(2).kill();
    await_output(&cluster, "kafka-topics --describe --topic lost", |said| {
        said.contains("Isr: 3\t")
    });
    fill(&cluster, "lost", 1).await;
    set(&cluster, "balancer.mode=heal");

    let frozen = cluster.take(3);
    frozen.signal(Signal::STOP);

    // Keep the tools from contacting the frozen broker.
    cluster.nodes.pop();
    cluster.start_nodes(&[2]);
    await_output(&cluster, "kafka-topics --describe --topic lost", |said| {
        said.contains("Leader: 2\t")
    });
    set(&cluster, "balancer.broker.failure.ms=1000");
    await_output(&cluster, "kafka-topics --describe --topic lost", |said| {
        said.contains("Replicas: 1,2\t") || said.contains("Replicas: 2,1\t")
    });
    frozen.signal(Signal::CONT);
    wait_for_status(&cluster, |status| {
        status["notes"][0]
            .as_str()
            .is_some_and(|note| note.starts_with("broker 3 has 2."))
    });
}
