//! The transaction coordinator on this broker. It passes each request to a shard that keeps its
//! state in one partition of `__transaction_state`. Source: `TransactionCoordinator`.
//!
//! The coordinator learns from the metadata which partitions this broker leads, as the group
//! coordinator does. It must be registered after [`Replicas`] and the group coordinator.
//!
//! Invariant: every marker's result is reported to the requesting shard, unless it was unloaded.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_control_plane::config::BrokerConfig;
use ottla_coordinator::runtime::Runtime;
use ottla_coordinator::transaction::config::TransactionCoordinatorConfig;
use ottla_coordinator::transaction::{
    Effects, EndTransaction, Environment, InitProducerId, MarkersWritten, ProducerIdAndEpoch,
    TransactionFilter, TransactionMarkers, TransactionShard, validate_init_producer_id,
};
use ottla_coordinator::{PartitionProducer, confirm_leadership_on_error, java_hash};
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::features::TRANSACTION_VERSION;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::storage::log_dirs::LastStop;
use ottla_replication::replicas::Replicas;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::tasks::boxed;
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_transactions_response::TransactionState as DescribedTransaction;
use ottla_wire::protocol::messages::list_transactions_response::TransactionState as ListedTransaction;
use tokio::sync::{Notify, mpsc};

use super::group::GroupCoordinator;
use super::log::CoordinatorLog;
use super::loss_check;
use super::markers::MarkerWriter;
use super::producer_ids::ProducerIds;
use super::producer_lookup::{self, LookupAnswer};
use crate::inter_broker::InterBrokerClient;

/// The backoff before marker results are reported again to a shard that is still loading.
const LOADING_BACKOFF: Duration = Duration::from_millis(20);
/// The backoff while a transaction cannot be checked for lost records.
const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

type TransactionRuntime = Runtime<TransactionShard, CoordinatorLog>;

pub struct TransactionCoordinator {
    runtime: Arc<TransactionRuntime>,
    config: TransactionCoordinatorConfig,
    replicas: Arc<Replicas>,
    markers: Arc<MarkerWriter>,
    /// Notified when a transaction is complete.
    completed: Arc<Notify>,
    /// Notified when a partition's leader may have changed.
    elections: Notify,
    brokers: Arc<InterBrokerClient>,
}

impl TransactionCoordinator {
    /// Creates a coordinator; the first metadata update adds its shards. Requires a tokio runtime.
    pub fn new(
        config: &BrokerConfig,
        clock: Arc<dyn Clock>,
        replicas: Arc<Replicas>,
        groups: Arc<GroupCoordinator>,
        producer_ids: Arc<ProducerIds>,
        brokers: Arc<InterBrokerClient>,
    ) -> TransactionCoordinator {
        let transaction_config = transaction_config(config);
        let log = Arc::new(CoordinatorLog {
            topic: topic_name::TRANSACTION_STATE,
            replicas: Arc::clone(&replicas),
            clock: Arc::clone(&clock),
            compression: Compression::None,
            load_buffer_bytes: usize::try_from(
                config.long("transaction.state.log.load.buffer.size"),
            )
            .unwrap_or(1)
            .max(1),
        });

        let append_timeout = Duration::from_millis(transaction_config.append_timeout_ms);
        let markers = Arc::new(MarkerWriter::new(
            Arc::clone(&replicas),
            groups,
            Arc::clone(&clock),
            append_timeout,
            Arc::clone(&brokers),
        ));

        let (outbox, requested) = mpsc::unbounded_channel();
        let environment: Arc<dyn Environment> = Arc::new(BrokerEnvironment {
            producer_ids,
            replicas: Arc::clone(&replicas),
            markers: outbox,
        });

        let new_shard = {
            let config = transaction_config.clone();
            let replicas = Arc::clone(&replicas);
            move |partition| {
                let mut shard = TransactionShard::new(config.clone(), Arc::clone(&environment));
                if let Some(offset) = loss_offset(&replicas, partition) {
                    shard.suspect_loss(offset);
                }
                if replicas.log_dirs().last_stop() != LastStop::Clean {
                    shard.note_crash();
                }
                shard
            }
        };

        let runtime = Arc::new(Runtime::new(
            log,
            clock,
            transaction_config.append_timeout_ms,
            new_shard,
        ));
        let completed = Arc::new(Notify::new());
        let num_partitions = transaction_config.state_log_num_partitions;
        let partition_for = {
            let replicas = Arc::clone(&replicas);
            move |transactional_id: &str| {
                partition_for(&replicas.image(), num_partitions, transactional_id)
            }
        };
        let writer = Arc::clone(&markers);

        let reported_to = Arc::downgrade(&runtime);
        tokio::spawn(boxed(write_requested_markers(
            requested,
            writer,
            reported_to,
            Arc::clone(&completed),
            partition_for,
        )));

        TransactionCoordinator {
            runtime,
            config: transaction_config,
            replicas,
            markers,
            completed,
            elections: Notify::new(),
            brokers,
        }
    }

    pub(super) fn config(&self) -> &TransactionCoordinatorConfig {
        &self.config
    }

    /// Returns a transactional id's `__transaction_state` partition. Uses the configured partition
    /// count until the topic exists.
    pub(crate) fn partition_for(&self, transactional_id: &str) -> i32 {
        partition_for(
            &self.replicas.image(),
            self.config.state_log_num_partitions,
            transactional_id,
        )
    }

    /// Handles InitProducerId with a transactional id. The error is COORDINATOR_LOAD_IN_PROGRESS if
    /// it needs a producer id and none is left, because a shard cannot wait for one.
    pub async fn init_producer_id(
        &self,
        request: InitProducerId,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        validate_init_producer_id(&self.config, &request)?;
        let partition = self.partition_for(&request.transactional_id);
        let init = move |shard: &mut TransactionShard, now| shard.init_producer_id(now, &request);
        self.runtime.write(partition, init).await?
    }

    /// Returns whether nothing is left to do about the records that this broker may have lost: its
    /// replicas are in sync, and the log has the fencing of their producers. Blocks.
    pub fn has_recovered(&self) -> bool {
        let partitions = self.replicas.partitions();
        if partitions
            .iter()
            .any(|it| it.is_stalled() || it.may_lack_records())
        {
            return false;
        }

        let is_done = |shard: &TransactionShard| shard.fenced_ids().next().is_none();
        self.runtime.partitions().into_iter().all(|partition| {
            let read = self.runtime.read(partition, is_done);
            tokio::runtime::Handle::current().block_on(read) == Ok(true)
        })
    }

    /// Returns the partitions that all coordinators list for these producers, if all have answered.
    pub(super) async fn look_up(&self, producer_ids: &[i64]) -> Option<Vec<PartitionProducer>> {
        let image = self.replicas.image();
        let answer_locally = || self.answer_lookup(producer_ids.to_vec());
        producer_lookup::ask_coordinators(&self.brokers, &image, producer_ids, answer_locally).await
    }

    /// Returns the partitions that this coordinator lists for these producers.
    pub async fn answer_lookup(&self, producer_ids: Vec<i64>) -> LookupAnswer {
        let producer_ids = Arc::new(BTreeSet::from_iter(producer_ids));
        let mut answer = LookupAnswer::default();
        for partition in self.runtime.partitions() {
            let wanted = Arc::clone(&producer_ids);
            // Uncommitted state will do: a partition leaves it only after it has its marker.
            let read = self.runtime.run_now(partition, move |shard, _| {
                shard.tracked_partitions(|id| wanted.contains(&id))
            });
            if let Ok((tracked, leader_epoch)) = read.await {
                answer.found.extend(tracked);
                answer
                    .coverage
                    .add(topic_name::TRANSACTION_STATE, partition, leader_epoch);
            }
        }
        answer
    }

    /// Adds partitions to a transaction. `client_version` is the client's transaction.version.
    pub(crate) async fn add_partitions(
        &self,
        transactional_id: String,
        producer: ProducerIdAndEpoch,
        partitions: BTreeSet<TopicPartition>,
        client_version: i16,
    ) -> Result<(), ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let partition = self.partition_for(&transactional_id);
        let add = move |shard: &mut TransactionShard, now| {
            let outcome = shard.add_partitions(
                now,
                &transactional_id,
                producer,
                &partitions,
                client_version,
            );
            confirm_leadership_on_error(shard, &transactional_id, producer, outcome)
        };
        self.runtime.write(partition, add).await?
    }

    /// Returns for each partition whether it is in the transaction, as an error code.
    pub(crate) async fn verify_partitions(
        &self,
        transactional_id: String,
        producer: ProducerIdAndEpoch,
        partitions: BTreeSet<TopicPartition>,
    ) -> Vec<(TopicPartition, ErrorCode)> {
        let all: Vec<TopicPartition> = partitions.iter().cloned().collect();
        let partition = self.partition_for(&transactional_id);
        let verified = self.runtime.read_committed(partition, move |view| {
            // Verifying against stale state could let records into a transaction that is already
            // ending.
            view.stable(|shard| shard.verify_partitions(&transactional_id, producer, &partitions))
        });
        verified.await.unwrap_or_else(|error| {
            all.into_iter()
                .map(|partition| (partition, error))
                .collect()
        })
    }

    /// Commits or aborts a transaction. Returns the producer id and epoch for the next transaction
    /// only with transaction.version 2.
    pub(crate) async fn end_transaction(
        &self,
        request: EndTransaction,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        if request.transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let partition = self.partition_for(&request.transactional_id);
        let request = Arc::new(request);
        let end = |shard: &mut TransactionShard, now, request: &EndTransaction| {
            let outcome = shard.end_transaction(now, request);
            confirm_leadership_on_error(shard, &request.transactional_id, request.producer, outcome)
        };

        let unchecked = Arc::clone(&request);
        let end_unless_suspect = move |shard: &mut TransactionShard, now| {
            Ok(match shard.loss_check(now, &unchecked) {
                Some(check) => (Err(check), Effects::default()),
                None => {
                    end(shard, now, &unchecked).map(|(answer, effects)| (Ok(answer), effects))?
                }
            })
        };
        let check = match self.runtime.write(partition, end_unless_suspect).await? {
            Ok(answer) => return answer,
            Err(check) => check,
        };

        // A commit need not wait for the broker of a single replica that has synced its records.
        let image = self.replicas.image();
        let is_synced = |topic: &str, partition: &PartitionRegistration| {
            partition.replicas.len() == 1 && self.replicas.syncs_sole_replicas(&image, topic)
        };
        let lost = loss_check::find_loss(&self.brokers, &self.replicas, &check, is_synced);
        let lost = Box::pin(lost).await?;

        let end_checked = move |shard: &mut TransactionShard, now| {
            if let Some(partition) = lost {
                shard.fail_check(now, &check, &partition);
            }
            end(shard, now, &request)
        };
        self.runtime.write(partition, end_checked).await?
    }

    /// Checks the open transactions after each election. Their commit may be too late for that,
    /// because only the elected leader knows of a loss, and only until it stops. Never returns.
    pub async fn check_after_elections(&self) {
        loop {
            self.elections.notified().await;

            for failures in 0.. {
                let checks = run_concurrently(self.runtime.partitions(), |partition| {
                    self.check_shard(partition)
                });
                if checks.await.iter().all(Result::is_ok) {
                    break;
                }
                let delay = CHECK_BACKOFF.exact(failures);
                let _ = tokio::time::timeout(delay, self.elections.notified()).await;
            }
        }
    }

    /// Fences the producers in a shard whose partitions may have lost records. Fails if the shard
    /// or a leader cannot tell yet.
    async fn check_shard(&self, partition: i32) -> Result<(), ErrorCode> {
        let list = |shard: &mut TransactionShard, now| shard.loss_checks(now);
        let checks = self.runtime.run_now(partition, list).await?;

        let outcomes = run_concurrently(checks, |check| async move {
            let lost = loss_check::find_loss(&self.brokers, &self.replicas, &check, |_, _| false);
            let Some(lost) = lost.await? else {
                return Ok(());
            };
            let fence = move |shard: &mut TransactionShard, now| {
                shard.fail_check(now, &check, &lost);
                Ok(((), Effects::default()))
            };
            self.runtime.write(partition, fence).await
        });
        outcomes.await.into_iter().collect()
    }

    pub async fn list_transactions(
        &self,
        filter: TransactionFilter,
        now_ms: i64,
    ) -> Result<Vec<ListedTransaction>, ErrorCode> {
        let filter = Arc::new(filter);
        let of_partitions = run_concurrently(self.runtime.partitions(), |partition| {
            let filter = Arc::clone(&filter);
            self.runtime.read_committed(partition, move |view| {
                Some(view.committed.list_transactions(&filter, now_ms))
            })
        });
        let mut listed = Vec::new();
        for of_partition in of_partitions.await {
            match of_partition {
                Ok(transactions) => listed.extend(transactions),
                // Another broker leads this partition now, and lists its transactions.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    pub async fn describe_transaction(&self, transactional_id: String) -> DescribedTransaction {
        let failed = |transactional_id: String, error: ErrorCode| DescribedTransaction {
            transactional_id,
            error_code: error.code(),
            ..DescribedTransaction::default()
        };
        if transactional_id.is_empty() {
            return failed(transactional_id, ErrorCode::InvalidRequest);
        }
        let partition = self.partition_for(&transactional_id);
        let id = transactional_id.clone();
        let described = self
            .runtime
            .read_committed(partition, move |view| {
                Some(view.committed.describe_transaction(&id))
            })
            .await;
        described.unwrap_or_else(|error| failed(transactional_id, error))
    }

    pub(crate) fn markers(&self) -> &MarkerWriter {
        &self.markers
    }

    /// Returns a signal that fires when any transaction completes. Waiters must check which one.
    pub(crate) fn completions(&self) -> &Notify {
        &self.completed
    }
}

impl Publisher for TransactionCoordinator {
    fn name(&self) -> &str {
        "TransactionCoordinator"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        for topic in delta
            .deleted_topics()
            .filter(|topic| topic.name == topic_name::TRANSACTION_STATE)
        {
            topic
                .partitions
                .keys()
                .for_each(|&partition| self.runtime.unload(partition));
        }

        for (topic, changes) in delta
            .changed_topics()
            .filter(|(topic, _)| topic.name == topic_name::TRANSACTION_STATE)
        {
            for &partition in &changes.partitions {
                match topic.partition(partition) {
                    Some(registration) if registration.leader == self.replicas.broker_id() => {
                        self.runtime.load(partition, registration.leader_epoch);
                    }
                    _ => self.runtime.unload(partition),
                }
            }
        }

        if delta.changed_topics().next().is_some() {
            let image = Arc::clone(image);
            self.runtime.tell_all(move |shard, now| {
                // Every election that can lose records leaves its winner alone in the ISR.
                shard.suspect_partitions(|name| {
                    let registration = image.topics.partition(&name.topic, name.partition);
                    registration.is_some_and(|registration| registration.isr.len() <= 1)
                });
                shard.end_backoffs(now);
                Effects::default()
            });
            self.elections.notify_one();
        }
    }
}

fn partition_for(
    image: &MetadataImage,
    state_log_num_partitions: i32,
    transactional_id: &str,
) -> i32 {
    let count = image
        .topics
        .topic(topic_name::TRANSACTION_STATE)
        .map(|topic| topic.partition_count());
    let count = count
        .and_then(|count| i32::try_from(count).ok())
        .unwrap_or(state_log_num_partitions);
    java_hash::partition_for(transactional_id, count)
}

/// Returns where a partition of the topic continued after an election that may have lost records.
fn loss_offset(replicas: &Replicas, partition: i32) -> Option<i64> {
    let partition = replicas
        .partition(topic_name::TRANSACTION_STATE, partition)
        .ok()?;
    // A shard waits for a stalled disk, and is then created again.
    partition.check_disk().ok()?;

    let loss = partition.last_loss()?;
    let earlier_end = partition
        .log()
        .ok()?
        .end_offset_for_epoch(loss.leader_epoch - 1);
    Some(earlier_end.map_or(i64::MAX, |(_, offset)| offset))
}

fn transaction_config(config: &BrokerConfig) -> TransactionCoordinatorConfig {
    TransactionCoordinatorConfig {
        max_timeout_ms: config.transaction_max_timeout_ms,
        transactional_id_expiration_ms: i64::from(config.transactional_id_expiration_ms),
        abort_timed_out_interval_ms: config
            .long("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
        remove_expired_interval_ms: config
            .long("transaction.remove.expired.transaction.cleanup.interval.ms"),
        two_phase_commit_enable: config
            .value("transaction.two.phase.commit.enable")
            .as_bool()
            .unwrap_or(false),
        state_log_num_partitions: config.transaction_state_log_num_partitions,
        append_timeout_ms: u64::try_from(config.request_timeout_ms).unwrap_or(0),
    }
}

struct BrokerEnvironment {
    producer_ids: Arc<ProducerIds>,
    replicas: Arc<Replicas>,
    markers: mpsc::UnboundedSender<TransactionMarkers>,
}

impl Environment for BrokerEnvironment {
    fn next_producer_id(&self) -> Result<i64, ErrorCode> {
        self.producer_ids.take()
    }

    fn transaction_version(&self) -> i16 {
        self.replicas.image().features.level(TRANSACTION_VERSION)
    }

    fn write_markers(&self, markers: TransactionMarkers) {
        // Fails only if the coordinator and its shards have been dropped.
        let _ = self.markers.send(markers);
    }
}

/// Writes the markers that shards request, concurrently across transactions, and reports the
/// results. Returns when the shards are dropped.
async fn write_requested_markers(
    mut requested: mpsc::UnboundedReceiver<TransactionMarkers>,
    writer: Arc<MarkerWriter>,
    runtime: Weak<TransactionRuntime>,
    completed: Arc<Notify>,
    partition_for: impl Fn(&str) -> i32,
) {
    while let Some(TransactionMarkers {
        transactional_id,
        marker,
        partitions,
    }) = requested.recv().await
    {
        let writer = Arc::clone(&writer);
        let runtime = Weak::clone(&runtime);
        let completed = Arc::clone(&completed);
        let partition = partition_for(&transactional_id);
        tokio::spawn(boxed(async move {
            let results = writer.write(marker, partitions).await;
            report_marker_results(
                &runtime,
                partition,
                MarkersWritten {
                    transactional_id,
                    marker,
                    results,
                },
            )
            .await;
            completed.notify_waiters();
        }));
    }
}

/// Passes the results of a transaction's markers to its shard, waiting while the shard loads.
async fn report_marker_results(
    runtime: &Weak<TransactionRuntime>,
    partition: i32,
    report: MarkersWritten,
) {
    let report = Arc::new(report);
    loop {
        let Some(runtime) = runtime.upgrade() else {
            return;
        };

        let told = Arc::clone(&report);
        let answer = runtime
            .write(partition, move |shard, now| {
                Ok(((), shard.markers_written(now, &told)))
            })
            .await;
        drop(runtime);

        match answer {
            // The shard requested the markers during its load, which has not finished.
            Err(ErrorCode::CoordinatorLoadInProgress) => tokio::time::sleep(LOADING_BACKOFF).await,
            Err(error) => {
                tracing::debug!(
                    transactional_id = report.transactional_id,
                    %error,
                    "transaction marker results were not delivered to the coordinator, or were \
                     ignored"
                );
                return;
            }
            Ok(()) => return,
        }
    }
}
