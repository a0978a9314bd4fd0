//! Fetches from one broker and handles the response.
//!
//! The leader may return a preferred read replica for the consumer's rack instead of records. The
//! consumer fetches from that replica until an error occurs or `metadata.max.age.ms` expires.
//!
//! Source: `AbstractFetch`, `FetchCollector`; KIP-392.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Driver, PartitionRequest};
use crate::admin::IsolationLevel;
use crate::consumer::fetch_session::{FetchParams, FetchSession, ResponseKind};
use crate::consumer::fetched::CompletedFetch;
use crate::consumer::settings::OffsetReset;
use crate::consumer::state::State;
use crate::consumer::{ConsumerError, Shared};
use crate::error::{ApiError, ClientError};
use crate::metadata::Broker;
use crate::pool::Use;
use crate::retry::{Recovery, recovery};

/// The last version of Fetch that identifies topics by name.
const MAX_TOPIC_NAME_VERSION: i16 = 12;

impl Driver {
    /// Buffers the records of a Fetch response, or handles its errors, and wakes the caller.
    pub(super) fn finish_fetch(
        &mut self,
        asked: Vec<PartitionRequest>,
        session: &mut FetchSession,
        result: Result<FetchResponse, ClientError>,
    ) {
        let response = match result {
            Ok(response) => response,
            Err(error) => {
                session.failed();
                self.fetch_failed(&asked, &error);
                if !error.recovery().is_retriable() {
                    self.shared.fail(error.into());
                }
                return;
            }
        };

        match session.answered(&response) {
            ResponseKind::Full | ResponseKind::Incremental => {}
            ResponseKind::Throttled => return,
            ResponseKind::Evicted => {
                tracing::debug!("the broker has evicted the fetch session");
                return;
            }
            ResponseKind::Mismatched => {
                return self.fetch_failed(&asked, &ErrorCode::UnknownTopicId.into());
            }
            ResponseKind::Refused(code) => {
                // Any top-level error may be transient.
                tracing::warn!(error = code.name(), "the broker rejected a fetch; retrying");
                return self.fetch_failed(&asked, &code.into());
            }
        }

        for node in response.node_endpoints {
            self.shared.cluster.update_broker(Broker {
                id: node.node_id,
                host: node.host,
                port: node.port,
                rack: node.rack,
            });
        }

        let mut by_partition: BTreeMap<TopicPartition, PartitionData> = BTreeMap::new();
        for topic in response.responses {
            let name = session
                .topic(topic.topic_id)
                .map_or(topic.topic, str::to_owned);
            for data in topic.partitions {
                let partition = TopicPartition::new(name.clone(), data.partition_index);
                by_partition.insert(partition, data);
            }
        }

        let shared = Arc::clone(&self.shared);
        // Publish all partitions of a response atomically, under one lock.
        let mut state = shared.state();
        let now = Instant::now();
        for asked in asked {
            // An incremental fetch response omits unchanged partitions.
            let data = by_partition.remove(&asked.partition);
            if let Some(assigned) = state.current(&asked.partition, asked.serial) {
                let is_confirmed = data.as_ref().is_none_or(|data| data.error_code == 0);
                assigned.answered_at = is_confirmed.then_some(now);
                if is_confirmed {
                    assigned.error = None;
                }
            }

            if let Some(data) = data
                && let Err(error) = handle_partition(&shared, &mut state, &asked, data)
                && let Some(assigned) = state.current(&asked.partition, asked.serial)
            {
                assigned.fail(error);
            }
        }
        drop(state);

        shared.ready.notify_waiters();
    }

    /// Backs off all partitions of a fetch that failed as a whole.
    fn fetch_failed(&self, asked: &[PartitionRequest], error: &ClientError) {
        tracing::debug!(%error, "a fetch failed");
        let mut topics = BTreeSet::new();
        {
            let mut state = self.shared.state();
            for asked in asked {
                topics.insert(asked.partition.topic.as_str());
                if let Some(assigned) = state.current(&asked.partition, asked.serial) {
                    assigned.read_replica = None;
                    assigned.answered_at = None;
                    assigned.retry_timer.failed(error);
                    assigned.back_off(self.shared.cluster.backoff().pause(assigned.failures));
                }
            }
        }

        for topic in topics {
            self.recover(error, Some(topic));
        }
    }
}

/// Handles one partition's part of a Fetch response.
fn handle_partition(
    shared: &Shared,
    state: &mut State,
    asked: &PartitionRequest,
    data: PartitionData,
) -> Result<(), ConsumerError> {
    let settings = &shared.settings;

    // Ignore the data if the position, the leader or the topic has changed since the request.
    let Some(assigned) = state
        .current(&asked.partition, asked.serial)
        .filter(|assigned| assigned.fetch_offset == asked.offset)
    else {
        return Ok(());
    };
    if asked.is_superseded(assigned) {
        return Ok(());
    }

    let pause = shared.cluster.backoff().pause(assigned.failures);
    let code = ErrorCode::from_code(data.error_code);
    let observe = |data: &PartitionData| {
        if let Some(observer) = shared.fetch_observer.get() {
            observer(&asked.partition, asked.offset, data);
        }
    };

    match code {
        ErrorCode::None => {
            observe(&data);
            assigned.succeeded();
            assigned.is_sought = false;
            assigned.checked_epoch = assigned
                .checked_epoch
                .or((asked.leader_epoch >= 0).then_some(asked.leader_epoch));
            assigned.high_watermark = match settings.reading.isolation_level {
                IsolationLevel::ReadCommitted => Some(data.last_stable_offset),
                IsolationLevel::ReadUncommitted => Some(data.high_watermark),
            };
            assigned.log_start_offset = Some(data.log_start_offset);

            if data.preferred_read_replica >= 0 {
                tracing::debug!(
                    partition = %asked.partition,
                    replica = data.preferred_read_replica,
                    "reading from a closer replica"
                );
                assigned.read_from(
                    data.preferred_read_replica,
                    Instant::now() + settings.metadata_max_age,
                );
            }

            let bytes = data
                .records
                .as_ref()
                .and_then(|records| records.as_bytes())
                .cloned()
                .unwrap_or_default();
            let aborted = data.aborted_transactions.unwrap_or_default();
            let size = bytes.len();
            let fetched = CompletedFetch::new(
                asked.partition.clone(),
                asked.serial,
                asked.offset,
                bytes,
                aborted,
                settings.reading,
            );

            if size > 0 && fetched.end().is_none() {
                // The first batch is incomplete or invalid; the reader reports the cause.
                assigned.back_off(pause);
                let error = fetched.first_error();
                return Err(ConsumerError::Corrupt {
                    partition: asked.partition.clone(),
                    offset: asked.offset,
                    error,
                });
            }

            state.push(fetched);
            Ok(())
        }
        ErrorCode::OffsetOutOfRange => {
            if assigned.buffered > 0 {
                // Deliver the buffered records first; the next fetch will return this error again.
                assigned.back_off(pause);
                return Ok(());
            }
            if assigned.read_replica.take().is_some() || asked.is_for_follower {
                // A follower's log offsets may lag, so trust only the leader's response.
                return Ok(());
            }

            if settings.auto_offset_reset == OffsetReset::None {
                assigned.back_off(pause.max(Duration::from_secs(1)));
                return Err(ConsumerError::OffsetOutOfRange {
                    partition: asked.partition.clone(),
                    offset: asked.offset,
                });
            }

            tracing::info!(
                partition = %asked.partition,
                offset = asked.offset,
                "the fetch position is out of range"
            );
            observe(&data);
            let need = assigned.need_out_of_range(settings.avoids_skipping);
            state.clear_position(&asked.partition, need);
            Ok(())
        }
        code => {
            assigned.read_replica = None;
            assigned.retry_timer.failed(&code.into());
            assigned.back_off(pause);
            tracing::debug!(
                partition = %asked.partition,
                error = code.name(),
                "a fetch was refused"
            );

            let leader = &data.current_leader;
            let hint_applied = shared.cluster.apply_leader_hint(
                &asked.partition,
                asked.topic_id,
                leader.leader_id,
                leader.leader_epoch,
            );
            match recovery(code) {
                Recovery::RefreshMetadata if !hint_applied => {
                    shared.cluster.expire_topic(&asked.partition.topic)
                }
                // The response named the new leader, so fetch from it without a backoff.
                Recovery::RefreshMetadata => assigned.retry_at = None,
                _ if code == ErrorCode::CorruptMessage => {
                    let error = ApiError::damaged_batch(&asked.partition, Some(asked.offset));
                    return Err(ConsumerError::Client(error.into()));
                }
                // A broker-side error that may be transient, so retry.
                Recovery::Retry => {}
                _ if code == ErrorCode::UnknownServerError => {}
                _ => return Err(ConsumerError::Client(code.into())),
            }
            Ok(())
        }
    }
}

/// Sends a fetch with a maximum wait of `wait`. Returns `None` if it is interrupted.
pub(super) async fn fetch(
    shared: &Shared,
    broker: i32,
    asked: &[PartitionRequest],
    session: &mut FetchSession,
    wait: Duration,
    interrupt: &Notify,
) -> Result<Option<FetchResponse>, ClientError> {
    let connection = shared.cluster.connection(broker, Use::Fetch).await?;

    let wanted = asked.iter().map(|asked| {
        let wanted = FetchParams {
            topic_id: asked.topic_id,
            offset: asked.offset,
            leader_epoch: asked.leader_epoch,
            max_bytes: shared.settings.max_partition_fetch_bytes,
        };
        (asked.partition.clone(), wanted)
    });
    let wanted: BTreeMap<TopicPartition, FetchParams> = wanted.collect();
    let by_name = wanted.values().any(|wanted| wanted.topic_id.is_zero());
    let max_version = if by_name {
        MAX_TOPIC_NAME_VERSION
    } else {
        i16::MAX
    };
    let version = connection.version_up_to::<FetchRequest>(max_version)?;

    let mut request = FetchRequest {
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: shared.settings.fetch_min_bytes,
        max_bytes: shared.settings.fetch_max_bytes,
        isolation_level: shared.settings.reading.isolation_level as i8,
        rack_id: shared.settings.client_rack.clone(),
        ..Default::default()
    };
    session.plan(wanted, version > MAX_TOPIC_NAME_VERSION, &mut request);

    // The broker may hold the fetch for `wait`, so the timeout has to be longer.
    let limit = shared
        .cluster
        .request_timeout()
        .max(wait + Duration::from_secs(5));
    let pending = connection.start_at(&request, version, limit, true)?;
    tokio::select! {
        biased;
        response = pending.long_poll(wait).answer() => Ok(Some(response?)),
        () = interrupt.notified() => {
            // Close the connection, or the next fetch would queue behind the interrupted fetch.
            connection.close();
            Ok(None)
        }
    }
}
