//! Lets the caller act before partitions are revoked, and before new ones are read.
//!
//! Source: `ConsumerRebalanceListener`.

use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::Instant;

use super::state::State;
use super::{Consumer, ConsumerError, ConsumerRecord, RebalanceEvent};
use crate::error::ApiError;

const CANCELLED_HOOK: &str = "the rebalance hook never finishes, because poll_with_hook keeps \
                              being cancelled; in a select!, use poll_event";

/// The result of [`Consumer::poll_event`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// Empty if the poll has timed out.
    Records(Vec<ConsumerRecord>),
    Rebalance(RebalanceEvent),
}

/// Handles rebalances inside [`Consumer::poll_with_hook`], with both group protocols.
///
/// The methods run on the caller's task and may use the consumer, except to poll. The rebalance
/// waits for them while heartbeats continue; like the work on records, they have to finish within
/// `max.poll.interval.ms`. Only the list of assigned partitions may be empty.
///
/// If a method fails or the poll's future is dropped, the next poll calls the method again, unless
/// the partitions are lost by then. So a hook that wants the rebalance to continue after an error
/// handles the error itself. If calls are dropped three times in a row and for three seconds, the
/// consumer warns, releases the partitions that the group waits for, and reports them as lost. The
/// calls for assigned and lost partitions cannot be skipped, so then the poll fails too. In a
/// `select!`, use [`Consumer::poll_event`] instead.
///
/// [`Consumer::close`] and [`Consumer::unsubscribe`] call no hook: flush and commit before them.
///
/// # Example
/// A program whose transactions span several polls commits the open one before it gives partitions
/// up. Its consumer has `enable.auto.commit=false`.
///
/// ```no_run
/// # use ottla_client_core as ottla_client;
/// use std::collections::BTreeMap;
/// use std::time::Duration;
///
/// use ottla_client::consumer::{Consumer, ConsumerError, OffsetAndMetadata, RebalanceHook};
/// use ottla_client::{Producer, ProducerRecord, TopicPartition};
///
/// struct Copier {
///     producer: Producer,
///     /// The offsets of the open transaction; empty if there is none.
///     offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
/// }
///
/// impl Copier {
///     async fn commit(&mut self, consumer: &Consumer) -> Result<(), ConsumerError> {
///         if !self.offsets.is_empty() {
///             let group = consumer.group_metadata()?;
///             self.producer.send_offsets_to_transaction(&self.offsets, &group).await?;
///             self.producer.commit_transaction().await?;
///             self.offsets.clear();
///         }
///         Ok(())
///     }
/// }
///
/// impl RebalanceHook for Copier {
///     type Error = ConsumerError;
///
///     async fn on_partitions_revoked(
///         &mut self,
///         consumer: &Consumer,
///         _: &[TopicPartition],
///     ) -> Result<(), ConsumerError> {
///         self.commit(consumer).await
///     }
///
///     async fn on_partitions_lost(
///         &mut self,
///         _: &Consumer,
///         _: &[TopicPartition],
///     ) -> Result<(), ConsumerError> {
///         if !self.offsets.is_empty() {
///             self.producer.abort_transaction().await?;
///             self.offsets.clear();
///         }
///         Ok(())
///     }
/// }
///
/// async fn copy(consumer: &Consumer, copier: &mut Copier) -> Result<(), ConsumerError> {
///     loop {
///         for _ in 0..10 {
///             let records = consumer.poll_with_hook(Duration::from_millis(100), copier).await?;
///             for record in records {
///                 if copier.offsets.is_empty() {
///                     copier.producer.begin_transaction()?;
///                 }
///                 let value = record.value.as_deref();
///                 let copy = ProducerRecord { topic: "copy", value, ..Default::default() };
///                 // The commit fails if the record does.
///                 drop(copier.producer.send(copy).await?);
///                 let partition = TopicPartition::new(&*record.topic, record.partition);
///                 let mut next = OffsetAndMetadata::from(record.offset + 1);
///                 next.leader_epoch = record.leader_epoch;
///                 copier.offsets.insert(partition, next);
///             }
///         }
///         copier.commit(consumer).await?;
///     }
/// }
/// ```
pub trait RebalanceHook {
    /// The error of the methods, and of a poll with this hook.
    type Error: From<ConsumerError>;

    /// Whether the calls are cancelled on purpose, to defer the rebalance to a later poll.
    const DEFERS: bool = false;

    /// Called before these partitions go to other members. They are still assigned and return no
    /// more records. The member's generation is still valid, so commits succeed, also in a
    /// transaction. An automatic commit follows this call.
    fn on_partitions_revoked(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Called with all of the member's partitions after it drops out of the group, before it
    /// rejoins. Other members may already own them, so uncommitted work must be discarded.
    fn on_partitions_lost(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Called at the end of each rebalance with the new partitions (possibly none), before they are
    /// fetched. Unless the hook seeks, they start at their committed offsets. Does nothing by
    /// default.
    fn on_partitions_assigned(
        &mut self,
        _consumer: &Consumer,
        _partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        async { Ok(()) }
    }
}

impl Consumer {
    /// As [`Consumer::poll`], and lets `hook` handle the rebalances that are due. `timeout` does
    /// not interrupt the hook.
    ///
    /// Pass the hook to every poll: a poll without it lets rebalances proceed unhandled.
    pub async fn poll_with_hook<H: RebalanceHook>(
        &self,
        timeout: Duration,
        hook: &mut H,
    ) -> Result<Vec<ConsumerRecord>, H::Error> {
        let deadline = Instant::now().checked_add(timeout);
        loop {
            // The hook runs outside the poll, so that its time counts towards the poll interval.
            let event = match self.next_event(deadline).await? {
                ConsumerEvent::Records(records) => {
                    self.shared.state().unfinished_hooks = None;
                    return Ok(records);
                }
                ConsumerEvent::Rebalance(event) => event,
            };

            let may_run = H::DEFERS || self.shared.state().begin_hook(Instant::now());
            if !may_run {
                tracing::warn!(?event, "{CANCELLED_HOOK}");
                if matches!(event, RebalanceEvent::Revoked(_)) {
                    continue;
                }

                // Reading without the hook could be wrong, and waiting for it would look idle.
                let message = Some(CANCELLED_HOOK.to_owned());
                let error = ApiError::new(ErrorCode::RebalanceInProgress, message);
                return Err(ConsumerError::Client(error.into()).into());
            }

            let outcome = match &event {
                RebalanceEvent::Revoked(partitions) => {
                    hook.on_partitions_revoked(self, partitions).await
                }
                RebalanceEvent::Lost(partitions) => hook.on_partitions_lost(self, partitions).await,
                RebalanceEvent::Assigned(partitions) => {
                    hook.on_partitions_assigned(self, partitions).await
                }
            };
            self.shared.state().unfinished_hooks = None;
            outcome?;

            // The next loop iteration wakes both tasks.
            self.shared.state().hook_succeeded(&event);
        }
    }

    /// As [`Consumer::poll`], but also returns each step of a rebalance, at the times at which a
    /// [`RebalanceHook`] is called. The rebalance waits until the next poll begins, so the caller
    /// can flush, commit or seek first. Unlike a hook, this work is not cancelled with the poll,
    /// which makes this the method for a `select!`.
    pub async fn poll_event(&self, timeout: Duration) -> Result<ConsumerEvent, ConsumerError> {
        let polled = self.next_event(Instant::now().checked_add(timeout)).await?;
        if let ConsumerEvent::Rebalance(event) = &polled {
            self.shared.state().returned_event = Some(event.clone());
        }
        Ok(polled)
    }

    async fn next_event(&self, deadline: Option<Instant>) -> Result<ConsumerEvent, ConsumerError> {
        let take = |state: &mut State, max| match state.next_hook_event() {
            Some(event) => Ok((Some(event), Vec::new())),
            None => state.take(max).map(|records| (None, records)),
        };
        let is_nothing = |(event, records): &(Option<RebalanceEvent>, Vec<ConsumerRecord>)| {
            event.is_none() && records.is_empty()
        };

        let (event, records) = self.poll_until(deadline, true, take, is_nothing).await?;
        Ok(event.map_or(ConsumerEvent::Records(records), ConsumerEvent::Rebalance))
    }
}
