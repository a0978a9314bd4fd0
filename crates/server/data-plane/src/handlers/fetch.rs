//! Fetch, versions 4-18: returns records of any number of partitions, and waits for new records if
//! there are not enough. Sources: `KafkaApis.handleFetchRequest`, `ReplicaManager.fetchMessages`,
//! `DelayedFetch`, KIP-74 (limits), KIP-227 (sessions), KIP-320 and KIP-595 (epochs), KIP-951.
//!
//! - The broker responds immediately if `min_bytes` are available, a partition has an error, the
//!   reader's log has diverged, the records come from an older segment than the log's end, or
//!   `max_wait_ms` is 0. Otherwise it waits up to `max_wait_ms`.
//! - The first batch of the first non-empty partition is returned even if it exceeds the limits, so
//!   that the reader can make progress.
//! - Since version 13, topics are identified by id.
//! - Since version 11, consumers can fetch from followers. If `replica.selector.class` is set, the
//!   leader returns a preferred replica in the consumer's rack (KIP-392).
//! - A follower reads up to the log end offset and is exempt from client quotas. The first read of
//!   each request records its fetch offset.
//! - A consumer waits for records that are not in the page cache, even beyond `max_wait_ms`. A
//!   follower gets them with a later response, so that catching up does not delay `acks=all`
//!   writes.
//! - Records that `min_bytes` or a quota holds back are neither loaded nor verified. Such a read is
//!   planned from the batches' positions, and repeated once the response is due.
//! - Offsets that exist only in remote storage are handled by [`remote`].
//! - In a session, a partition where the reader has caught up is skipped until it changes.
//!   Partitions with errors or unsent records are read every time.
//!
//! Differs: a follower without CLUSTER_ACTION cannot evict client sessions.
//!
//! Differs: topic metrics leave out the debugging replica if it has CLUSTER_ACTION, because brokers
//! use that id to measure lag and to repair logs.
//!
//! Differs: a follower fetch with a newer leader epoch than this broker's waits briefly instead of
//! failing. An error would make the follower back off, which delays `acks=all` writes.

pub mod remote;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_log::metadata::image::{MetadataImage, TopicImage};
use ottla_log::storage::log::cold_reads::ReadScope;
use ottla_log::storage::log::{FetchIsolation, ReadInfo};
use ottla_replication::leader::{FollowerFetch, Reader};
use ottla_replication::leader_session::DEBUGGING_REPLICA;
use ottla_replication::partition::{FetchOutcome, FetchParams, Partition};
use ottla_replication::waiters::Waiter;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::{ClusterAction, Read};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData,
};
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};
use ottla_wire::protocol::records::Records;

use crate::access::{Access, Resource};
use crate::cold_reads::{ColdReads, MAX_DISK_WAITS};
use crate::context::Broker;
use crate::fetch_session::{
    FetchContext, PartitionFetch, ReaderProperties, SessionParams, TopicKey,
};
use crate::leader_endpoints;
use crate::respond::{ReplyFuture, respond};

/// The only `replica.selector.class` that does not always choose the leader.
pub const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// How long a follower's fetch waits for this broker to learn a newer leader epoch. Metadata
/// normally reaches all brokers within milliseconds.
pub const LEADER_EPOCH_WAIT_MS: u32 = 50;

/// A consumer that has waited for the disk this often gets the records that are ready, if any.
const MAX_DISK_WAITS_WITH_RECORDS: usize = 3;

/// The result of reading all partitions of a request once.
pub struct ReadPass {
    results: Vec<(TopicKey, PartitionData)>,
    /// The size of the records in `results`.
    bytes: usize,
    /// The bytes that count towards `min_bytes`. Unlike `bytes`, they include planned reads, and
    /// first batches that are left out because they exceed a limit.
    available_bytes: usize,
    /// The part of `bytes` that counts towards the replication quota.
    throttled_bytes: usize,
    /// Whether to respond at once, because a partition has an error or a backlog in an older
    /// segment, or the reader's log diverged.
    is_urgent: bool,
    /// Whether the follower has newer partition metadata than this broker.
    is_follower_ahead: bool,
    /// The session partitions where the reader has caught up, as (index in the request, wake-up
    /// count before the read).
    caught_up: Vec<(usize, u64)>,
    /// The loads that this pass has started for records that are not in the page cache.
    cold: ColdReads,
}

/// A partition of a request, or the reason why it cannot be read.
pub type PartitionLookup = Result<Arc<Partition>, ErrorCode>;

/// The limits of a request, from its fields and the broker's configs.
pub struct FetchLimits {
    max_bytes: usize,
    min_bytes: usize,
    /// Whether the client has a bandwidth quota.
    has_quota: bool,
    /// The maximum time to wait for new records. 0 means respond immediately.
    max_wait_ms: u32,
    isolation: FetchIsolation,
    /// The follower's broker id and broker epoch, or `None` for a consumer.
    follower: Option<(i32, i64)>,
    /// Whether the reader is a follower with CLUSTER_ACTION permission.
    is_privileged: bool,
    /// Whether the reader is a broker repairing a log. Needs CLUSTER_ACTION.
    is_peer: bool,
    /// Whether topic ACLs and client quotas apply: the reader is not a follower or peer broker.
    is_client: bool,
    /// Whether the reader is a broker that does not replicate, so that no topic metric counts it.
    is_internal: bool,
    /// The client can read from followers.
    reads_followers: bool,
    /// The rack and listener of a client that wants to read from a replica in its rack.
    rack_and_listener: Option<(String, Arc<str>)>,
}

/// The entry point for the API table. [`crate::handlers`] explains why it is not async.
pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

/// Not an `async fn`, whose future would hold the whole request: thousands may wait at once.
fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: FetchRequest,
) -> impl Future<Output = FetchResponse> + Send {
    let opened = open_fetch_context(broker, ctx, &request);
    async move {
        match opened {
            Ok((mut context, limits)) => serve_fetch(broker, ctx, &mut context, &limits).await,
            Err(error) => FetchResponse {
                error_code: error.code(),
                ..Default::default()
            },
        }
    }
}

/// Returns the partitions to read: those in the request, and the session's awake partitions.
pub fn open_fetch_context(
    broker: &Broker,
    ctx: &RequestContext,
    request: &FetchRequest,
) -> Result<(FetchContext, FetchLimits), ErrorCode> {
    let by_id = ctx.api_version >= 13;
    let forgotten = forgotten_partitions(request, by_id);
    let requested = requested_partitions(request, by_id);

    let now_ms = broker.clock.monotonic_ms();
    let (replica_id, broker_epoch) = if ctx.api_version >= 15 {
        let state = &request.replica_state;
        (state.replica_id, state.replica_epoch)
    } else {
        (request.replica_id, -1)
    };
    let follower = (replica_id >= 0).then_some((replica_id, broker_epoch));
    ctx.connection.set_fetches_as_follower(follower.is_some());

    let is_privileged =
        follower.is_some() && broker.access(ctx).may(ClusterAction, Resource::CLUSTER);
    let is_internal = replica_id == DEBUGGING_REPLICA
        && broker
            .access(ctx)
            .without_denial_log()
            .may(ClusterAction, Resource::CLUSTER);
    let is_peer = is_internal && broker_epoch >= 0;
    let is_client = follower.is_none() && !is_peer;
    if is_privileged || is_peer {
        ctx.exempt_from_quotas();
    }

    let owner = broker
        .access(ctx)
        .is_restricted()
        .then(|| Arc::clone(&ctx.principal));
    // Followers have ids from 0 up. Isolation level 1 is `read_committed`.
    let isolation = match (replica_id, request.isolation_level) {
        (0.., _) => FetchIsolation::LogEnd,
        (_, 1) => FetchIsolation::TransactionCommitted,
        _ => FetchIsolation::HighWatermark,
    };
    let reads_followers = ctx.api_version >= 11 || replica_id == DEBUGGING_REPLICA;
    let rack_and_listener =
        (follower.is_none() && !request.rack_id.is_empty() && has_rack_aware_selector(broker))
            .then(|| (request.rack_id.clone(), Arc::clone(&ctx.listener_name)));

    let reader = ReaderProperties {
        isolation,
        follower,
        registered_epoch: follower.and_then(|(id, _)| registered_epoch(broker, id)),
        reads_followers,
        place: rack_and_listener.clone(),
        rights: broker.access(ctx).basis(),
    };
    let session_params = SessionParams {
        uses_topic_ids: by_id,
        is_privileged,
        owner,
        reader,
    };
    let context = broker.fetch_sessions.open(
        request.session_id,
        request.session_epoch,
        session_params,
        requested,
        &forgotten,
        now_ms,
    )?;

    let max_bytes =
        usize::try_from(request.max_bytes.min(broker.config().fetch_max_bytes)).unwrap_or(0);
    let quota_max_bytes = if is_client {
        broker.quotas.max_fetch_burst_bytes(ctx)
    } else {
        None
    };
    let max_bytes = max_bytes.min(quota_max_bytes.unwrap_or(usize::MAX));

    let limits = FetchLimits {
        max_bytes,
        min_bytes: usize::try_from(request.min_bytes)
            .unwrap_or(0)
            .min(max_bytes),
        has_quota: quota_max_bytes.is_some(),
        max_wait_ms: u32::try_from(request.max_wait_ms).unwrap_or(0),
        isolation,
        follower,
        is_privileged,
        is_peer,
        is_client,
        is_internal,
        reads_followers,
        rack_and_listener,
    };
    Ok((context, limits))
}

/// Returns the partitions that the request adds to its session or changes in it.
fn requested_partitions(request: &FetchRequest, by_id: bool) -> Vec<PartitionFetch> {
    let count = request
        .topics
        .iter()
        .map(|topic| topic.partitions.len())
        .sum();
    let mut requested = Vec::with_capacity(count);

    for topic in &request.topics {
        let key = topic_key(&topic.topic, topic.topic_id, by_id);
        requested.extend(topic.partitions.iter().map(|partition| PartitionFetch {
            topic: key.clone(),
            partition: partition.partition,
            current_leader_epoch: partition.current_leader_epoch,
            fetch_offset: partition.fetch_offset,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start_offset: partition.log_start_offset,
            max_bytes: partition.partition_max_bytes,
            session_index: 0,
        }));
    }
    requested
}

/// Returns the partitions that the request removes from its session.
fn forgotten_partitions(request: &FetchRequest, by_id: bool) -> Vec<(TopicKey, i32)> {
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let key = topic_key(&topic.topic, topic.topic_id, by_id);
        forgotten.extend(std::iter::repeat(key).zip(topic.partitions.iter().copied()));
    }
    forgotten
}

fn topic_key(name: &str, id: Uuid, by_id: bool) -> TopicKey {
    if by_id {
        TopicKey::Id(id)
    } else {
        TopicKey::Name(name.into())
    }
}

/// Returns the broker epoch of `broker_id`, or `None` if it is fenced or not registered.
pub fn registered_epoch(broker: &Broker, broker_id: i32) -> Option<i64> {
    let image = broker.replicas.host().image();
    image
        .cluster
        .broker(broker_id)
        .filter(|registered| !registered.fenced)
        .map(|registered| registered.epoch)
}

pub fn has_rack_aware_selector(broker: &Broker) -> bool {
    broker.config().value("replica.selector.class").as_str() == Some(RACK_AWARE_SELECTOR)
}

/// Reads the partitions, applies the fetch quota, updates the session, and builds the response.
pub async fn serve_fetch(
    broker: &Broker,
    ctx: &RequestContext,
    context: &mut FetchContext,
    limits: &FetchLimits,
) -> FetchResponse {
    let (mut pass, mut partitions) = read_or_wait(broker, ctx, context, limits).await;
    if pass.is_urgent && remote::needs_remote_read(&pass) {
        // Boxed, so that the remote path does not enlarge the future of every fetch.
        Box::pin(remote::complete_fetch(
            broker,
            ctx,
            context,
            limits,
            &mut pass,
            &mut partitions,
        ))
        .await;
    }

    if ctx.account.is_some() && limits.is_client {
        let throttle_ms = broker.quotas.charge_fetch(ctx, response_bytes(&pass));
        if throttle_ms > 0 {
            // The session is unchanged, so the client fetches the same records again.
            return FetchResponse {
                session_id: context.session_id(),
                ..Default::default()
            };
        }
    }

    let now_ms = broker.clock.monotonic_ms();
    if pass.throttled_bytes > 0 {
        let throttle = &broker.replicas.host().leader_throttle;
        throttle.record(pass.throttled_bytes, now_ms);
    }

    let (session_id, results) = broker.fetch_sessions.close(context, pass.results, now_ms);
    for (index, wake_ups) in pass.caught_up {
        if let Ok(partition) = &partitions[index] {
            mark_idle(context, &context.wanted[index], partition, limits, wake_ups);
        }
    }

    let image = broker.image();
    match limits.follower {
        None if limits.is_internal => {}
        None => record_fetch_metrics(broker, &image, &results),
        Some((follower, _)) => record_replicated_bytes(broker, follower, &results),
    }
    build_response(broker, &image, ctx, session_id, results)
}

/// Marks a partition idle in the session until its wake-up count exceeds `wake_ups`.
pub fn mark_idle(
    context: &FetchContext,
    wanted: &PartitionFetch,
    partition: &Partition,
    limits: &FetchLimits,
    wake_ups: u64,
) {
    let watch = match limits.follower {
        None => context.rest(wanted),
        Some((replica_id, broker_epoch)) => {
            let follower = FollowerFetch {
                replica_id,
                broker_epoch,
                log_start_offset: wanted.log_start_offset,
            };
            partition.mark_follower_idle(&follower, wanted.fetch_offset, || context.rest(wanted))
        }
    };

    if let Some(watch) = watch {
        partition
            .waiters(limits.follower.is_some())
            .watch(watch, wake_ups);
    }
}

/// Reads until `min_bytes` are available or the wait times out. Session partitions that change
/// during the wait are added to the request.
pub async fn read_or_wait(
    broker: &Broker,
    ctx: &RequestContext,
    context: &mut FetchContext,
    limits: &FetchLimits,
) -> (ReadPass, Vec<PartitionLookup>) {
    let mut partitions = look_up_partitions(broker, broker.access(ctx), &context.wanted, limits);
    let is_follower = limits.follower.is_some();
    let mut is_last_read =
        limits.max_wait_ms == 0 || (context.wanted.is_empty() && !context.is_incremental());
    // Created on the first wait, because many requests are answered without one.
    let mut waiting = None;
    // The number of partitions with which the waiter is already registered.
    let mut registered = 0;
    // Stays true while the follower's epoch is ahead, as its fetch offset is not yet recorded.
    let mut must_record_offsets = true;
    let mut must_respond = false;
    // Set for the one read that follows a plan, which sizes records without verifying them.
    let mut must_read_planned = false;

    loop {
        let wake_ups_before_read = count_wake_ups(&partitions[registered..], is_follower);
        let plan_below_bytes = if std::mem::take(&mut must_read_planned) {
            0
        } else if limits.has_quota {
            usize::MAX
        } else {
            limits.min_bytes
        };
        let mut pass = read_partitions(
            broker,
            context,
            &partitions,
            limits,
            must_record_offsets,
            plan_below_bytes,
        );

        // A consumer waits for records that are not in the page cache. A follower does so only if
        // it would otherwise get an empty response at once.
        if !pass.cold.is_empty() && (!is_follower || (limits.max_wait_ms == 0 && pass.bytes == 0)) {
            pass = Box::pin(wait_for_disk(ctx, limits, pass, || {
                read_partitions(broker, context, &partitions, limits, false, 0)
            }))
            .await;
            is_last_read |= !pass.cold.is_empty();
        }

        must_record_offsets = pass.is_follower_ahead;
        let responds_now = is_last_read
            || pass.is_urgent
            || pass.available_bytes >= limits.min_bytes
            || (must_respond && !pass.is_follower_ahead);
        if responds_now {
            // A throttled client gets no records, so a plan is enough to charge it.
            must_read_planned = pass.cold.planned_bytes > 0
                && !(limits.has_quota
                    && broker
                        .quotas
                        .would_throttle_fetch(ctx, response_bytes(&pass)));
            if must_read_planned {
                continue;
            }
            return (pass, partitions);
        }

        let max_wait_ms = if pass.is_follower_ahead {
            limits.max_wait_ms.min(LEADER_EPOCH_WAIT_MS)
        } else {
            limits.max_wait_ms
        };
        let cold = std::mem::take(&mut pass.cold);
        // Free the results before waiting, because thousands of requests may wait at once.
        drop(pass);

        let (waiter, wait_started, registrations) = waiting.get_or_insert_with(|| {
            let waiter = Waiter::for_fetch();
            context.wake_on_change(&waiter);
            (
                waiter,
                tokio::time::Instant::now(),
                Vec::with_capacity(partitions.len()),
            )
        });
        for partition in partitions[registered..].iter().flatten() {
            registrations.push(partition.waiters(is_follower).register(waiter));
        }

        // Wait only if nothing was appended before the waiter was registered; otherwise read again.
        if count_wake_ups(&partitions[registered..], is_follower) == wake_ups_before_read {
            let started = Instant::now();
            let _waiting = broker.metrics.requests.waits(ctx.api);
            let woken = async {
                tokio::select! {
                    biased;
                    () = waiter.woken() => {}
                    () = cold.first_finished() => {}
                }
            };
            is_last_read = tokio::time::timeout_at(
                *wait_started + Duration::from_millis(max_wait_ms.into()),
                woken,
            )
            .await
            .is_err();
            ctx.waited.add(started.elapsed());
        }

        // Add the session partitions that changed during the wait.
        registered = partitions.len();
        must_respond |= context.take_changed();
        if context.wanted.len() > registered {
            partitions.extend(look_up_partitions(
                broker,
                broker.access(ctx),
                &context.wanted[registered..],
                limits,
            ));
        }
    }
}

/// Waits for the loads that `pass` has started, and reads again.
async fn wait_for_disk(
    ctx: &RequestContext,
    limits: &FetchLimits,
    mut pass: ReadPass,
    read: impl Fn() -> ReadPass,
) -> ReadPass {
    // The finished loads are kept until the last read is done.
    let mut awaited = Vec::new();

    // A peer would conclude from an empty response that this replica lacks the records.
    while !pass.cold.is_empty() && (awaited.len() < MAX_DISK_WAITS || limits.is_peer) {
        ctx.connection
            .loaded_bytes
            .lock()
            .append(&mut pass.cold.permits);

        let started = Instant::now();
        let is_loaded = pass.cold.wait().await;
        ctx.waited.add(started.elapsed());

        awaited.push(pass.cold);
        pass = read();
        if pass.bytes > 0 && (!is_loaded || awaited.len() >= MAX_DISK_WAITS_WITH_RECORDS) {
            break;
        }
    }
    pass
}

pub fn count_wake_ups(partitions: &[PartitionLookup], is_follower: bool) -> u64 {
    partitions
        .iter()
        .flatten()
        .map(|partition| partition.waiters(is_follower).wake_ups())
        .sum()
}

/// Returns the partitions of a request in its order, with an error for each that cannot be read.
pub fn look_up_partitions(
    broker: &Broker,
    access: Access<'_>,
    wanted: &[PartitionFetch],
    limits: &FetchLimits,
) -> Vec<PartitionLookup> {
    if limits.follower.is_some() && !limits.is_privileged {
        return vec![Err(ErrorCode::TopicAuthorizationFailed); wanted.len()];
    }

    // The replica manager's image has a new topic slightly before the published image.
    let image = if limits.follower.is_some() {
        broker.replicas.image()
    } else {
        broker.image()
    };

    let mut partitions: Vec<_> = wanted
        .iter()
        .map(|wanted| match &wanted.topic {
            TopicKey::Name(name) => broker.replicas.partition(name, wanted.partition),
            TopicKey::Id(id) => {
                let topic = image
                    .topics
                    .topic_by_id(*id)
                    .ok_or(ErrorCode::UnknownTopicId)?;
                let partition = broker.replicas.partition(&topic.name, wanted.partition)?;
                if partition.topic_id() == *id {
                    Ok(partition)
                } else {
                    Err(ErrorCode::InconsistentTopicId)
                }
            }
        })
        .collect();

    if access.is_restricted() && limits.is_client {
        deny_unreadable(access, &image, wanted, &mut partitions);
    }

    partitions
}

/// Sets an authorization error on the partitions that the client may not read. This includes cached
/// session partitions, so a revoked permission takes effect with the next request.
pub fn deny_unreadable(
    access: Access<'_>,
    image: &MetadataImage,
    wanted: &[PartitionFetch],
    partitions: &mut [PartitionLookup],
) {
    let mut start = 0;
    for same_topic in wanted.chunk_by(|a, b| a.topic == b.topic) {
        let name = match &same_topic[0].topic {
            TopicKey::Name(name) => Ok(&**name),
            TopicKey::Id(id) => image
                .topics
                .topic_by_id(*id)
                .map(|topic| topic.name.as_str())
                .ok_or(ErrorCode::UnknownTopicId),
        };
        let allowed = name.and_then(|name| {
            access
                .for_partitions(same_topic.len())
                .check(Read, Resource::topic(name))
        });

        if let Err(error) = allowed {
            partitions[start..][..same_topic.len()].fill(Err(error));
        }
        start += same_topic.len();
    }
}

/// Reads all partitions once. With `is_first`, also records a follower's fetch offsets. Records
/// that need verification are only planned unless they bring the response to `plan_below_bytes`.
pub fn read_partitions(
    broker: &Broker,
    context: &FetchContext,
    partitions: &[PartitionLookup],
    limits: &FetchLimits,
    is_first: bool,
    plan_below_bytes: usize,
) -> ReadPass {
    let mut pass = ReadPass {
        results: Vec::with_capacity(partitions.len()),
        bytes: 0,
        available_bytes: 0,
        throttled_bytes: 0,
        is_urgent: false,
        is_follower_ahead: false,
        caught_up: Vec::new(),
        // Clients must not slow down replication, so only `max_bytes` limits a broker's loads.
        cold: ColdReads::new(if limits.is_client {
            limits.min_bytes
        } else {
            usize::MAX
        }),
    };

    for (wanted, partition) in context.wanted.iter().zip(partitions) {
        let wake_ups = count_wake_ups(std::slice::from_ref(partition), limits.follower.is_some());

        // Redirect a consumer to a replica in its rack, instead of returning records.
        if let (Ok(partition), Some((rack, listener))) = (partition, &limits.rack_and_listener)
            && let Some(replica) = partition.preferred_replica(&Reader {
                rack,
                listener,
                fetch_offset: wanted.fetch_offset,
            })
            && let Ok(log) = partition.log()
        {
            pass.is_urgent = true;
            let data = PartitionData {
                partition_index: wanted.partition,
                high_watermark: log.high_watermark(),
                last_stable_offset: log.last_stable_offset(),
                log_start_offset: log.log_start_offset(),
                preferred_read_replica: replica,
                records: Some(Records::default()),
                ..Default::default()
            };
            pass.results.push((wanted.topic.clone(), data));
            continue;
        }

        // After one planned read the pass is repeated, so it need not verify anything else.
        let planned_before = pass.cold.planned_bytes;
        let scope = ReadScope {
            plan_below_bytes: match planned_before {
                0 => plan_below_bytes.saturating_sub(pass.available_bytes),
                _ => usize::MAX,
            },
            last_offset: None,
        };

        let outcome = partition
            .as_ref()
            .map_err(|error| *error)
            .and_then(|partition| {
                // Loads for other partitions must not leave an in-sync follower without room.
                let is_in_sync = || {
                    limits.follower.is_some_and(|(replica_id, _)| {
                        partition.check_disk().is_ok() && partition.waits_for(replica_id)
                    })
                };
                let reserved_bytes = if pass.cold.is_empty() || is_in_sync() {
                    0
                } else {
                    pass.cold.reserved_bytes
                };
                let params =
                    fetch_params(wanted, limits, pass.bytes + planned_before + reserved_bytes);

                pass.cold
                    .read(partition, scope, pass.bytes, params.max_bytes, || {
                        let Some((replica_id, broker_epoch)) = limits.follower else {
                            return read_as_client_or_peer(partition, &params, limits);
                        };
                        let follower = FollowerFetch {
                            replica_id,
                            broker_epoch,
                            log_start_offset: wanted.log_start_offset,
                        };
                        read_as_follower(
                            broker,
                            partition,
                            &params,
                            &follower,
                            is_first,
                            &mut pass.throttled_bytes,
                        )
                    })
            });

        let data = match outcome {
            Ok(FetchOutcome::Data(info)) => {
                if context.is_incremental()
                    && is_caught_up(&info, wanted.fetch_offset, limits.isolation)
                {
                    pass.caught_up.push((pass.results.len(), wake_ups));
                }

                // A cold partition keeps its share of the limit, so there may be nothing to send
                // yet.
                if pass.bytes + planned_before > 0 || !info.first_entry_incomplete {
                    let bytes = info.records.len() + pass.cold.planned_bytes - planned_before;
                    pass.available_bytes += bytes;
                    if pass.available_bytes < limits.min_bytes
                        && let Ok(partition) = partition
                    {
                        pass.is_urgent |=
                            partition.has_backlog(bytes, wanted.fetch_offset, limits.isolation);
                    }
                }
                to_partition_data(wanted.partition, info, &mut pass.bytes)
            }
            Ok(FetchOutcome::Diverging {
                epoch,
                end_offset,
                high_watermark,
                log_start_offset,
                last_stable_offset,
            }) => {
                pass.is_urgent = true;
                PartitionData {
                    partition_index: wanted.partition,
                    high_watermark,
                    last_stable_offset,
                    log_start_offset,
                    diverging_epoch: EpochEndOffset {
                        epoch,
                        end_offset,
                        ..Default::default()
                    },
                    aborted_transactions: None,
                    records: Some(Records::default()),
                    ..Default::default()
                }
            }
            Err(error) => {
                let is_follower_ahead =
                    error == ErrorCode::UnknownLeaderEpoch && limits.follower.is_some();
                pass.is_follower_ahead |= is_follower_ahead;
                pass.is_urgent |= !is_follower_ahead;

                PartitionData {
                    partition_index: wanted.partition,
                    error_code: error.code(),
                    high_watermark: -1,
                    // As in Kafka: null for an existing partition, empty for an unknown one.
                    aborted_transactions: partition.is_err().then(Vec::new),
                    records: Some(Records::default()),
                    ..Default::default()
                }
            }
        };

        pass.results.push((wanted.topic.clone(), data));
    }

    pass
}

/// Reads for a consumer, or for a broker that is not a follower of the partition.
#[inline]
fn read_as_client_or_peer(
    partition: &Partition,
    params: &FetchParams,
    limits: &FetchLimits,
) -> Result<FetchOutcome, ErrorCode> {
    if partition.is_stalled() {
        return if limits.is_client {
            partition.fetch_while_stalled()
        } else {
            // A repair would mistake a storage error for damage on this replica.
            Err(ErrorCode::ReplicaNotAvailable)
        };
    }

    if !limits.is_client {
        return partition.fetch_from_replica(params);
    }
    if partition.check_not_deposed().is_err() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    partition.fetch_as_consumer(params, limits.reads_followers)
}

/// Returns a partition's read parameters, given that the response already holds `bytes` of records.
#[inline(always)]
pub fn fetch_params(wanted: &PartitionFetch, limits: &FetchLimits, bytes: usize) -> FetchParams {
    FetchParams {
        fetch_offset: wanted.fetch_offset,
        current_leader_epoch: wanted.current_leader_epoch,
        last_fetched_epoch: wanted.last_fetched_epoch,
        max_bytes: usize::try_from(wanted.max_bytes)
            .unwrap_or(0)
            .min(limits.max_bytes.saturating_sub(bytes)),
        min_one_message: bytes == 0,
        isolation: limits.isolation,
    }
}

/// Returns a partition's part of the response, and adds the size of its records to `bytes`.
#[inline(always)]
pub fn to_partition_data(partition_index: i32, info: ReadInfo, bytes: &mut usize) -> PartitionData {
    // A partial batch is useless to the reader, so return no records (KIP-74).
    let records = if info.first_entry_incomplete {
        Records::default()
    } else {
        info.records
    };
    *bytes += records.len();

    PartitionData {
        partition_index,
        high_watermark: info.high_watermark,
        last_stable_offset: info.last_stable_offset,
        log_start_offset: info.log_start_offset,
        aborted_transactions: info.aborted_transactions.map(|aborted| {
            aborted
                .into_iter()
                .map(|transaction| AbortedTransaction {
                    producer_id: transaction.producer_id,
                    first_offset: transaction.first_offset,
                    ..Default::default()
                })
                .collect()
        }),
        records: Some(records),
        ..Default::default()
    }
}

/// Returns whether the reader has caught up, so that nothing changes until the next wake-up.
pub fn is_caught_up(info: &ReadInfo, fetch_offset: i64, isolation: FetchIsolation) -> bool {
    match isolation {
        // High watermark changes do not wake followers, so the high watermark must be at the log
        // end too.
        FetchIsolation::LogEnd => {
            fetch_offset == info.log_end_offset && fetch_offset == info.high_watermark
        }
        FetchIsolation::HighWatermark => fetch_offset >= info.high_watermark,
        FetchIsolation::TransactionCommitted => fetch_offset >= info.last_stable_offset,
    }
}

/// Reads for a follower, but no records if it is not in sync and the replication quota is exceeded
/// (KIP-73). Adds the records that count towards that quota to `throttled_bytes`.
/// Source: `ReplicaManager.shouldLeaderThrottle`.
/// `is_first` is set for a request's first read, which records the follower's progress.
#[inline]
fn read_as_follower(
    broker: &Broker,
    partition: &Partition,
    params: &FetchParams,
    follower: &FollowerFetch,
    mut is_first: bool,
    throttled_bytes: &mut usize,
) -> Result<FetchOutcome, ErrorCode> {
    if partition.is_stalled() {
        return partition.fetch_as_follower_while_stalled(params, follower.replica_id);
    }

    let host = broker.replicas.host();
    let throttle = &host.leader_throttle;
    let is_throttled = || {
        throttle.is_set()
            && !partition.waits_for(follower.replica_id)
            && throttle.applies_to(&host.image(), host.broker_id, partition.topic_partition())
    };

    if is_throttled() && throttle.is_exceeded_with(*throttled_bytes, broker.clock.monotonic_ms()) {
        let without_records = FetchParams {
            max_bytes: 0,
            min_one_message: false,
            ..*params
        };
        let outcome = partition.fetch_as_follower(&without_records, follower, is_first)?;

        // The fetch offset may have shown that the follower has caught up.
        if !partition.waits_for(follower.replica_id) {
            return Ok(outcome);
        }
        is_first = false;
    }

    let outcome = partition.fetch_as_follower(params, follower, is_first)?;
    if let FetchOutcome::Data(info) = &outcome
        && !info.first_entry_incomplete
        && is_throttled()
    {
        *throttled_bytes += info.records.len();
    }
    Ok(outcome)
}

/// Returns the size of the response, including the records that were only planned.
pub fn response_bytes(pass: &ReadPass) -> usize {
    /// The approximate size of a partition's fields without its records.
    const PARTITION_BYTES: usize = 50;
    pass.results.len() * PARTITION_BYTES + pass.bytes + pass.cold.planned_bytes
}

pub fn find_topic<'a>(image: &'a MetadataImage, topic: &TopicKey) -> Option<&'a Arc<TopicImage>> {
    match topic {
        TopicKey::Name(name) => image.topics.topic(name),
        TopicKey::Id(id) => image.topics.topic_by_id(*id),
    }
}

pub fn record_fetch_metrics(
    broker: &Broker,
    image: &MetadataImage,
    results: &[(TopicKey, PartitionData)],
) {
    for same_topic in results.chunk_by(|a, b| a.0 == b.0) {
        let Some(topic) = find_topic(image, &same_topic[0].0) else {
            continue;
        };

        let counters = broker.metrics.topics.of(&topic.name);
        for (_, data) in same_topic {
            let bytes = data.records.as_ref().map_or(0, Records::len);
            counters.fetched((data.error_code == ErrorCode::None.code()).then_some(bytes));
        }
    }
}

pub fn record_replicated_bytes(
    broker: &Broker,
    follower: i32,
    results: &[(TopicKey, PartitionData)],
) {
    for (topic, data) in results {
        let bytes = data.records.as_ref().map_or(0, Records::len);
        if bytes > 0 {
            // Use the replica host's image: a new replica can fetch before `broker.image()`
            // includes it.
            let image = broker.replicas.host().image();
            let registration =
                find_topic(&image, topic).and_then(|topic| topic.partition(data.partition_index));
            let is_reassignment =
                registration.is_some_and(|partition| partition.adding_replicas.contains(&follower));
            broker
                .replicas
                .host()
                .counters
                .outgoing
                .add(bytes, is_reassignment);
        }
    }
}

/// Groups the results by topic. Since version 16, wrong-leader errors also name the current leader.
pub fn build_response(
    broker: &Broker,
    image: &MetadataImage,
    ctx: &RequestContext,
    session_id: i32,
    results: Vec<(TopicKey, PartitionData)>,
) -> FetchResponse {
    let mut response = FetchResponse {
        session_id,
        ..Default::default()
    };

    let mut leaders = Vec::new();
    let mut current_topic: Option<TopicKey> = None;

    for (topic, mut data) in results {
        let has_stale_leader = [
            ErrorCode::NotLeaderOrFollower.code(),
            ErrorCode::FencedLeaderEpoch.code(),
        ]
        .contains(&data.error_code);
        if ctx.api_version >= 16 && has_stale_leader {
            let leader = find_topic(image, &topic).and_then(|topic| {
                leader_endpoints::leader_of(broker, image, &topic.name, data.partition_index)
            });
            // Differs: Kafka also sends the epoch of a leaderless partition. If another partition
            // has a leader, librdkafka then reads uninitialized memory and may crash.
            if let Some((leader_id @ 0.., leader_epoch)) = leader {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                    ..Default::default()
                };
                leaders.push(leader_id);
            }
        }

        if current_topic.as_ref() != Some(&topic) {
            let (name, topic_id) = match &topic {
                TopicKey::Name(name) => (name.to_string(), Uuid::ZERO),
                TopicKey::Id(id) => (String::new(), *id),
            };
            response.responses.push(FetchableTopicResponse {
                topic: name,
                topic_id,
                ..Default::default()
            });
            current_topic = Some(topic);
        }
        if let Some(last) = response.responses.last_mut() {
            last.partitions.push(data);
        }
    }

    if ctx.api_version >= 16 {
        response.node_endpoints = leader_endpoints::resolve_endpoints(
            image,
            &ctx.listener_name,
            leaders,
            |node_id, host, port, rack| NodeEndpoint {
                node_id,
                host,
                port,
                rack,
                ..Default::default()
            },
        );
    }
    response
}
