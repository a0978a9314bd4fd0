//! Tests of several instances in one streams group, and of topology changes.

use ottla::streams::prelude::*;
use ottla::streams::{RunningStreams, StreamsState, TaskRole};
use ottla_client_core::admin::ListGroupsFilter;
use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};
use test_support::wait::wait_until_async;

use crate::fixture::{
    CHANGELOG, COUNTS, Fixture, WORDS, assert_contains, run_until_error, start_and_wait, word_count,
};

/// The word count without a repartition, so that it has one task for each partition.
pub(crate) fn count_by_key(app: &Topology) {
    app.stream(Topic::<String, String>::new("words"))
        .group_by_key()
        .count("counts")
        .to(COUNTS);
}

fn count_tasks_with_role(app: &RunningStreams, role: TaskRole) -> usize {
    app.tasks().iter().filter(|task| task.role == role).count()
}

#[tokio::test]
async fn two_instances_tell_where_a_key_is_and_a_standby_takes_over() {
    let kafka = Fixture::new(2).await;
    let instance = |port: u16| {
        kafka
            .streams(count_by_key)
            .property("application.server", format!("host:{port}"))
            .property("num.standby.replicas", 1)
    };
    let first = start_and_wait(instance(1)).await;
    kafka.say("a d a").await;
    wait_until_async("a commit", async || first.counters().processed == 3).await;
    let whole = first
        .store::<String, i64>("counts")
        .expect("all partitions");
    assert_eq!(whole.get(&"a".into()), Ok(Some(2)));

    let pair = [first, start_and_wait(instance(2)).await];
    wait_until_async("a task and a standby each", async || {
        pair.iter().all(|app| {
            count_tasks_with_role(app, TaskRole::Active)
                * count_tasks_with_role(app, TaskRole::Standby)
                == 1
        })
    })
    .await;
    assert!(
        matches!(
            whole.all().expect("rows").collect::<Result<Vec<_>, _>>(),
            Err(StreamsError::Unavailable(_))
        ),
        "an old reader"
    );
    assert_contains(
        &pair[0]
            .store::<String, i64>("counts")
            .err()
            .expect("not all here")
            .to_string(),
        "is not in this process",
    );
    for (word, count) in [("a".to_owned(), 2), ("d".to_owned(), 1)] {
        let owners = || {
            pair.each_ref().map(|app| {
                app.owner_of::<String, i64>("counts", &word)
                    .expect("an owner")
            })
        };
        wait_until_async("the endpoints", async || {
            owners()
                .iter()
                .all(|owner| owner.active.is_some() && owner.standbys.len() == 1)
        })
        .await;
        let [owner, other] = owners();
        assert_eq!(
            (&owner.active, owner.is_local),
            (&other.active, !other.is_local)
        );
        let there = &pair[usize::from(owner.active.expect("an endpoint").port) - 1];
        assert_eq!(
            there
                .store_in::<String, i64>("counts", &[owner.partition])
                .expect("here")
                .get(&word),
            Ok(Some(count))
        );
    }

    kafka.say("a d").await;
    kafka.counts(5).await;
    let [first, second] = pair;
    wait_until_async("the standby", async || {
        second
            .tasks()
            .iter()
            .all(|task| task.lag() == 0 && task.inputs[0].offset > 1)
    })
    .await;
    first.stop().await.expect("stopped");
    kafka.say("a d").await;
    assert_eq!(kafka.counts(7).await, "a1 a2 a3 a4 d1 d2 d3");
}

#[tokio::test]
async fn a_restore_waits_for_an_open_transaction_refuses_queries_and_can_be_revoked() {
    let kafka = Fixture::new(2).await;
    let app = start_and_wait(kafka.streams(count_by_key)).await;
    kafka.say("a d").await;
    kafka.counts(2).await;
    app.stop().await.expect("stopped");

    // Simulate a zombie: a former task owner that is still running.
    let config = ClientConfig::builder(ClientKind::Producer)
        .property("bootstrap.servers", kafka.broker.address());
    let zombie = Producer::connect(
        &config
            .property("transactional.id", "zombie")
            .build()
            .expect("valid"),
    )
    .await
    .expect("connected");
    zombie.init_transactions().await.expect("started");
    zombie.begin_transaction().expect("begun");

    for key in [b"a", b"d"] {
        let record = ProducerRecord {
            topic: CHANGELOG,
            key: Some(key),
            value: Some(&[0, 0, 0, 0, 0, 0, 0, 99]),
            ..Default::default()
        };
        zombie
            .send(record)
            .await
            .expect("accepted")
            .wait()
            .await
            .expect("delivered");
    }

    kafka.say("a d").await;

    let first = kafka.streams(count_by_key).start().await.expect("started");
    wait_until_async("two restores", async || {
        count_tasks_with_role(&first, TaskRole::Restoring) == 2
    })
    .await;
    assert_eq!(first.state(), StreamsState::Restoring);
    assert_contains(
        &first
            .store::<String, i64>("counts")
            .err()
            .expect("no rows yet")
            .to_string(),
        "is being restored",
    );

    let second = kafka.streams(count_by_key).start().await.expect("started");
    wait_until_async("one restore each", async || {
        [&first, &second]
            .iter()
            .all(|app| count_tasks_with_role(app, TaskRole::Restoring) == 1)
    })
    .await;
    zombie.abort_transaction().await.expect("aborted");
    assert_eq!(kafka.counts(4).await, "a1 a2 d1 d2");
}

fn with_lengths(app: &Topology) {
    let words = app.stream(WORDS);
    words.group_by(|word| word.len() as i32).count("lengths");
    words
        .group_by(|word| word.clone())
        .count("counts")
        .to(COUNTS);
}

async fn groups(kafka: &Fixture) -> Vec<String> {
    kafka
        .admin
        .list_groups(&ListGroupsFilter::default())
        .await
        .expect("listed")
        .groups
        .into_iter()
        .map(|group| group.group_id)
        .collect()
}

#[tokio::test]
async fn another_topology_is_refused_while_the_first_runs_and_then_keeps_its_offsets() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(kafka.streams(word_count)).await;
    kafka.say("a").await;
    kafka.counts(1).await;
    assert_contains(
        &run_until_error(kafka.streams(with_lengths)).await,
        "has a member with another topology",
    );
    kafka.say("a").await;
    kafka.counts(2).await;
    app.stop().await.expect("stopped");

    let _app = start_and_wait(
        kafka
            .streams(with_lengths)
            .property("num.stream.threads", 3),
    )
    .await;
    kafka.say("a").await;
    assert_eq!(kafka.counts(3).await, "a1 a2 a3");
    assert_eq!(kafka.read("app-lengths-changelog", 1).await.len(), 1);
    wait_until_async("the end of the spare group", async || {
        groups(&kafka).await == ["app"]
    })
    .await;
}

#[tokio::test]
async fn a_change_of_topology_that_was_killed_after_deleting_the_group_loses_no_offset() {
    let kafka = Fixture::new(1).await;
    let app = start_and_wait(kafka.streams(word_count)).await;
    kafka.say("a a").await;
    kafka.counts(2).await;
    app.stop().await.expect("stopped");
    let offsets = kafka.committed().await;
    kafka
        .admin
        .alter_group_offsets("app-topology-change", &offsets)
        .await
        .into_values()
        .for_each(|copied| copied.expect("copied"));
    kafka
        .admin
        .delete_groups(&["app".to_owned()])
        .await
        .into_values()
        .for_each(|deleted| deleted.expect("deleted"));

    let _app = start_and_wait(
        kafka
            .streams(with_lengths)
            .property("repartition.purge.interval.ms", 20),
    )
    .await;
    wait_until_async("the end of the spare group", async || {
        groups(&kafka).await == ["app"]
    })
    .await;
    kafka.say("b").await;
    assert_eq!(kafka.counts(3).await, "a1 a2 b1");
}
