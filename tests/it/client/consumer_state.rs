//! Tests of the consumer's errors, its stored offsets, and its use in a `select!` or as a stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use ottla_client_core::consumer::{
    ConsumerEvent, OffsetAndMetadata, RebalanceEvent, RebalanceHook,
};
use ottla_client_core::share_consumer::ShareConsumer;
use ottla_client_core::{
    ClientConfig, ClientError, ClientKind, Consumer, ConsumerError, ErrorCode, Producer,
    TopicPartition,
};
use ottla_wire::protocol::messages::{HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest};
use test_support::wait::wait_until_async;
use tokio::time::timeout;

use super::consumer::{
    LONG_TIMEOUT, broker_with_log, consumer, coordinator, partition, read, rebalancing_heartbeats,
};
use super::fake_broker::FakeBroker;

const SHORT_WAIT: Duration = Duration::from_millis(5);

/// Returns a member that has read all five records of its partition. Once the flag is set, `later`
/// answers its heartbeats. It has no partition after a rebalance.
async fn member(
    properties: &[(&str, &str)],
    mut later: impl FnMut(&HeartbeatRequest) -> ErrorCode + Send + 'static,
) -> (FakeBroker, Consumer, Arc<AtomicBool>) {
    let flag = Arc::new(AtomicBool::new(false));
    let is_set = Arc::clone(&flag);
    let heartbeat = move |request: &HeartbeatRequest| match is_set.load(Ordering::SeqCst) {
        true => later(request),
        false => ErrorCode::None,
    };
    let broker = coordinator(vec![vec![0], vec![]], heartbeat).await.start();

    let common = [
        ("group.id", "g"),
        ("auto.offset.reset", "earliest"),
        ("heartbeat.interval.ms", "5"),
    ];
    let consumer = consumer(&broker, &[&common[..], properties].concat()).await;
    consumer.subscribe(["t"]).expect("a group");
    read(&consumer, 5).await;
    (broker, consumer, flag)
}

fn commits(broker: &FakeBroker) -> Vec<i64> {
    let requests = broker.requests::<OffsetCommitRequest>();
    let offsets = requests
        .iter()
        .map(|(_, request)| request.topics[0].partitions[0].committed_offset);
    offsets.collect()
}

async fn assert_all_calls_fail(consumer: &Consumer, error: &ConsumerError) {
    assert!(consumer.is_fatal(error));
    let outcomes = [
        consumer.poll(Duration::ZERO).await.err(),
        consumer.poll(LONG_TIMEOUT).await.err(),
        consumer.poll_visit(LONG_TIMEOUT, |_| {}).await.err(),
        consumer.poll_event(LONG_TIMEOUT).await.err(),
        consumer.recv().await.err(),
        consumer.commit_sync().await.err(),
        consumer.commit_async().await.expect("no panic").err(),
        consumer.position(&partition()).await.err(),
        consumer.committed(&[partition()]).await.err(),
        consumer.seek(&partition(), 0).err(),
        consumer.seek_to_end(&[]).err(),
        consumer.subscribe(["t"]).err(),
    ];

    for (call, outcome) in outcomes.iter().enumerate() {
        assert_eq!(outcome.as_ref(), Some(error), "call {call}");
    }

    let streamed: Vec<_> = consumer.stream().collect().await;
    assert_eq!(streamed, [Err(error.clone())]);
}

#[tokio::test]
async fn a_fenced_member_fails_every_call() {
    let properties = [("group.instance.id", "one")];
    let (_broker, consumer, flag) = member(&properties, |_| ErrorCode::FencedInstanceId).await;
    flag.store(true, Ordering::SeqCst);

    let error = consumer.poll(LONG_TIMEOUT).await.expect_err("fenced");
    assert_eq!(error.code(), Some(ErrorCode::FencedInstanceId));
    assert_all_calls_fail(&consumer, &error).await;
    assert_eq!(consumer.close(LONG_TIMEOUT).await, Ok(()));
}

#[tokio::test]
async fn closing_ends_a_waiting_poll_and_fails_every_call() {
    let (_broker, consumer, _) = member(&[], |_| ErrorCode::None).await;
    let (polled, closed) = tokio::join!(consumer.poll(LONG_TIMEOUT), consumer.close(LONG_TIMEOUT));

    let error = ConsumerError::from(ClientError::Closed("consumer"));
    assert_eq!((polled, closed), (Err(error.clone()), Ok(())));
    assert_all_calls_fail(&consumer, &error).await;
}

#[tokio::test]
async fn a_consumer_whose_group_task_has_panicked_fails() {
    let (_broker, consumer, flag) = member(&[], rebalancing_heartbeats(1)).await;
    consumer.set_rebalance_listener(Box::new(|_| panic!("a bug in the listener")));
    flag.store(true, Ordering::SeqCst);

    let error = consumer.poll(LONG_TIMEOUT).await.expect_err("stopped");
    assert!(consumer.is_fatal(&error), "{error}");
}

#[tokio::test]
async fn a_partitions_error_lasts_until_a_seek_and_not_while_it_is_paused() {
    let broker = broker_with_log().await.start();
    let consumer = consumer(&broker, &[("auto.offset.reset", "none")]).await;
    consumer.assign([partition()]);
    let no_offset = ConsumerError::NoOffsetForPartition(vec![partition()]);
    let out_of_range = ConsumerError::OffsetOutOfRange {
        partition: partition(),
        offset: 99,
    };

    for (error, next) in [(no_offset, 99), (out_of_range, 0)] {
        for limit in [LONG_TIMEOUT, Duration::ZERO, LONG_TIMEOUT] {
            assert_eq!(consumer.poll(limit).await, Err(error.clone()));
        }
        assert!(!consumer.is_fatal(&error));

        consumer.pause(&[partition()]).expect("assigned");
        wait_until_async("a paused partition fails no poll", async || {
            consumer.poll(SHORT_WAIT).await.is_ok()
        })
        .await;
        consumer.resume(&[partition()]).expect("assigned");
        assert_eq!(consumer.poll(Duration::ZERO).await, Err(error));
        consumer.seek(&partition(), next).expect("assigned");
    }
    assert_eq!(read(&consumer, 5).await.len(), 5);
}

#[tokio::test]
async fn a_partition_without_an_offset_does_not_block_the_others() {
    let broker = coordinator(Vec::new(), |_| ErrorCode::None).await.start();
    let consumer = consumer(&broker, &[("auto.offset.reset", "none")]).await;
    let others = vec![TopicPartition::new("t", 1), TopicPartition::new("t", 2)];
    consumer.assign(others.iter().cloned().chain([partition()]));
    consumer.seek(&partition(), 0).expect("assigned");

    let error = ConsumerError::NoOffsetForPartition(others);
    assert_eq!(consumer.poll(LONG_TIMEOUT).await, Err(error));
    wait_until_async("the first partition is read", async || {
        let polled = consumer.poll(LONG_TIMEOUT).await;
        polled.is_ok_and(|records| !records.is_empty())
    })
    .await;
}

#[tokio::test]
async fn only_stored_offsets_of_assigned_partitions_are_committed() {
    let properties = [
        ("enable.auto.offset.store", "false"),
        ("auto.commit.interval.ms", "600000"),
    ];
    let (broker, consumer, flag) = member(&properties, rebalancing_heartbeats(1)).await;
    consumer.commit_sync().await.expect("nothing to commit");

    // The second offset is behind the first, and the third is ahead of the position.
    for next in [2, 1, 6] {
        consumer.store_offset(&partition(), next).expect("assigned");
    }
    consumer.commit_sync().await.expect("committed");
    let explicit = BTreeMap::from([(partition(), OffsetAndMetadata::from(3))]);
    consumer.commit_sync_offsets(&explicit).await.expect("done");
    consumer.commit_sync().await.expect("committed");
    assert_eq!(commits(&broker), [2, 3, 3]);

    consumer.store_offset(&partition(), 4).expect("assigned");
    flag.store(true, Ordering::SeqCst);
    wait_until_async("the partition is revoked", async || {
        consumer.poll(SHORT_WAIT).await.expect("no error");
        consumer.assignment().is_empty()
    })
    .await;
    assert_eq!(
        consumer.store_offset(&partition(), 5),
        Err(ConsumerError::NotAssigned(partition()))
    );
    consumer.close(LONG_TIMEOUT).await.expect("closed");
    assert_eq!(commits(&broker), [2, 3, 3, 4]);
}

#[tokio::test]
async fn a_record_from_before_a_reset_or_with_another_topic_is_not_stored() {
    let properties = [
        ("enable.auto.offset.store", "false"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
        ("group.id", "g"),
    ];
    let broker = coordinator(Vec::new(), |_| ErrorCode::None).await.start();
    let consumer = consumer(&broker, &properties).await;
    consumer.assign([partition()]);
    let old = consumer.recv().await.expect("a record");
    consumer.seek_to_beginning(&[]).expect("assigned");
    let new = consumer.recv().await.expect("a record");
    assert_eq!(old, new);

    let mut changed = new.clone();
    changed.topic = "t".into();
    assert_eq!(
        consumer.store_offset_from_record(&changed),
        Err(ConsumerError::UnknownRecord(partition()))
    );

    for (record, expected) in [(old, vec![]), (new, vec![1])] {
        consumer
            .store_offset_from_record(&record)
            .expect("assigned");
        consumer.commit_sync().await.expect("committed");
        assert_eq!(commits(&broker), expected);
    }
}

#[tokio::test]
async fn stored_offsets_are_committed_without_a_poll() {
    let properties = [
        ("enable.auto.offset.store", "false"),
        ("auto.commit.interval.ms", "1"),
    ];
    let (broker, consumer, _) = member(&properties, |_| ErrorCode::None).await;
    consumer.store_offset(&partition(), 2).expect("assigned");
    broker.wait_for::<OffsetCommitRequest>(1).await;
    assert_eq!(commits(&broker)[0], 2);
}

#[tokio::test]
async fn a_rebalance_event_is_handled_when_the_next_poll_begins() {
    let (broker, consumer, flag) = member(&[], rebalancing_heartbeats(1)).await;
    let idle = consumer.poll_event(Duration::ZERO).await;
    assert_eq!(idle, Ok(ConsumerEvent::Records(Vec::new())));
    let joins = broker.requests::<JoinGroupRequest>().len();
    flag.store(true, Ordering::SeqCst);

    let revoked = ConsumerEvent::Rebalance(RebalanceEvent::Revoked(vec![partition()]));
    assert_eq!(consumer.poll_event(LONG_TIMEOUT).await, Ok(revoked));
    let heartbeats = broker.requests::<HeartbeatRequest>().len();
    broker.wait_for::<HeartbeatRequest>(heartbeats + 3).await;
    assert_eq!(broker.requests::<JoinGroupRequest>().len(), joins);
    assert_eq!(consumer.assignment(), [partition()]);

    let assigned = ConsumerEvent::Rebalance(RebalanceEvent::Assigned(Vec::new()));
    assert_eq!(consumer.poll_event(LONG_TIMEOUT).await, Ok(assigned));
}

/// A hook that never finishes a revocation, and optionally never finishes handling a loss.
#[derive(Default)]
struct StuckHook {
    is_stuck_on_loss: bool,
    lost: Vec<TopicPartition>,
}

impl RebalanceHook for StuckHook {
    type Error = ConsumerError;

    async fn on_partitions_revoked(
        &mut self,
        _: &Consumer,
        _: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        std::future::pending().await
    }

    async fn on_partitions_lost(
        &mut self,
        _: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        if self.is_stuck_on_loss {
            std::future::pending::<()>().await;
        }
        self.lost.extend_from_slice(partitions);
        Ok(())
    }
}

#[tokio::test]
async fn a_rebalance_completes_although_the_hook_is_always_cancelled() {
    let (broker, consumer, flag) = member(&[], rebalancing_heartbeats(1)).await;
    let joins = broker.requests::<JoinGroupRequest>().len();
    let mut hook = StuckHook::default();
    let polled = consumer.poll_with_hook(Duration::ZERO, &mut hook).await;
    assert_eq!(polled, Ok(Vec::new()));
    flag.store(true, Ordering::SeqCst);

    wait_until_async("the member joins again", async || {
        let poll = consumer.poll_with_hook(LONG_TIMEOUT, &mut hook);
        assert!(timeout(SHORT_WAIT, poll).await.is_err());
        broker.requests::<JoinGroupRequest>().len() > joins
    })
    .await;
    assert_eq!(hook.lost, [partition()]);
}

#[tokio::test]
async fn a_poll_fails_if_a_hook_that_cannot_be_skipped_is_always_cancelled() {
    let (_broker, consumer, flag) = member(&[], |_| ErrorCode::IllegalGeneration).await;
    let mut hook = StuckHook {
        is_stuck_on_loss: true,
        ..StuckHook::default()
    };
    let polled = consumer.poll_with_hook(Duration::ZERO, &mut hook).await;
    assert_eq!(polled, Ok(Vec::new()));
    flag.store(true, Ordering::SeqCst);

    wait_until_async("a poll fails", async || {
        let poll = consumer.poll_with_hook(LONG_TIMEOUT, &mut hook);
        let polled = timeout(SHORT_WAIT, poll).await;
        matches!(polled, Ok(Err(error)) if error.to_string().contains("use poll_event"))
    })
    .await;
}

#[tokio::test]
async fn dropping_a_stream_loses_no_records() {
    let broker = broker_with_log().await.start();
    let consumer = consumer(&broker, &[("auto.offset.reset", "earliest")]).await;
    consumer.assign([partition()]);

    for offset in 0..5 {
        let record = consumer.stream().next().await.expect("no end");
        assert_eq!(record.expect("a record").offset, offset);
        assert_eq!(consumer.position(&partition()).await, Ok(offset + 1));
    }
}

#[tokio::test]
async fn a_config_of_another_kind_is_an_error() {
    let config = |kind| ClientConfig::with_servers(kind, "127.0.0.1:1").expect("valid");
    let of_producer = config(ClientKind::Producer);
    let of_consumer = config(ClientKind::Consumer);
    let messages = [
        Consumer::new(&of_producer)
            .await
            .err()
            .map(|error| error.to_string()),
        ShareConsumer::new(&of_producer)
            .await
            .err()
            .map(|error| error.to_string()),
        Producer::connect(&of_consumer)
            .await
            .err()
            .map(|error| error.to_string()),
    ];

    for message in messages {
        let message = message.expect("refused");
        assert!(message.contains("needs ClientKind::"), "{message}");
    }
}
