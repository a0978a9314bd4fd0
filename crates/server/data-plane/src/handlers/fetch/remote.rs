//! Handles fetch offsets below the local log start offset of tiered partitions. Followers must
//! rebuild their log; other readers get records from remote storage. Source: `DelayedRemoteFetch`.
//!
//! Differs: up to two responses return local records without waiting for a pending remote read.
//! Kafka always waits.

use ottla_replication::waiters::Waiter;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::records::Records;
use tokio::time::{Instant, timeout_at};

use super::{
    FetchLimits, PartitionLookup, ReadPass, fetch_params, look_up_partitions, read_partitions,
    to_partition_data,
};
use crate::context::Broker;
use crate::fetch_session::FetchContext;
use crate::remote_reads::RequestReads;

fn is_remote(data: &PartitionData) -> bool {
    data.error_code == ErrorCode::OffsetMovedToTieredStorage.code()
}

#[cold]
pub(super) fn needs_remote_read(pass: &ReadPass) -> bool {
    pass.results.iter().any(|(_, data)| is_remote(data))
}

/// Finishes a fetch in which at least one offset is only in remote storage.
pub(super) async fn complete_fetch(
    broker: &Broker,
    ctx: &RequestContext,
    context: &mut FetchContext,
    limits: &FetchLimits,
    pass: &mut ReadPass,
    partitions: &mut Vec<PartitionLookup>,
) {
    let Some(remote_reads) = broker
        .remote_reads
        .as_ref()
        .filter(|_| limits.follower.is_none())
    else {
        add_offsets(pass, partitions);
        return;
    };

    let waiter = Waiter::new();
    let mut reads = RequestReads::new(remote_reads, &waiter, limits.max_bytes);
    reads.skips_cache = limits.is_peer;
    let deadline = Instant::now() + reads.max_wait;

    let should_respond = add_remote_records(&mut reads, context, partitions, limits, pass);
    if should_respond && reads.wait_deadline().is_none() {
        return yield_to_other_requests(&reads, ctx).await;
    }

    context.wake_on_change(&waiter);
    let mut registrations = Vec::new();
    let mut registered = 0;
    let mut is_timed_out = false;
    loop {
        registrations.extend(
            partitions[registered..]
                .iter()
                .flatten()
                .map(|partition| partition.register(&waiter)),
        );
        registered = partitions.len();

        *pass = read_partitions(broker, context, partitions, limits, false, 0);
        let should_respond = add_remote_records(&mut reads, context, partitions, limits, pass);
        // A response that is ready still waits for a read that earlier responses skipped.
        let wait_deadline = reads.wait_deadline().filter(|_| should_respond);
        if (should_respond && wait_deadline.is_none()) || is_timed_out {
            return yield_to_other_requests(&reads, ctx).await;
        }

        let started = Instant::now();
        let _waiting = broker.metrics.requests.waits(ctx.api);
        let wake_at = wait_deadline.unwrap_or(deadline).min(deadline);
        is_timed_out =
            timeout_at(wake_at, waiter.woken()).await.is_err() || Instant::now() >= deadline;
        ctx.waited.add(started.elapsed());

        context.take_changed();
        partitions.extend(look_up_partitions(
            broker,
            broker.access(ctx),
            &context.wanted[registered..],
            limits,
        ));
    }
}

async fn yield_to_other_requests(reads: &RequestReads, ctx: &RequestContext) {
    let started = Instant::now();
    reads.give_way().await;
    ctx.waited.add(started.elapsed());
}

/// Adds the log start offset and high watermark, which a follower needs to rebuild its log.
fn add_offsets(pass: &mut ReadPass, partitions: &[PartitionLookup]) {
    for ((_, data), partition) in pass
        .results
        .iter_mut()
        .zip(partitions)
        .filter(|((_, data), _)| is_remote(data))
    {
        if let Ok(log) = partition.clone().and_then(|partition| partition.log()) {
            data.high_watermark = log.high_watermark();
            data.log_start_offset = log.log_start_offset();
        }
    }
}

/// Adds the remote records that have arrived, and returns whether to respond now. Both tiers share
/// the limit in the order of the request, so neither starves the other.
///
/// A failed remote read does not complete the fetch, because the consumer would retry in a loop.
fn add_remote_records(
    reads: &mut RequestReads,
    context: &FetchContext,
    partitions: &[PartitionLookup],
    limits: &FetchLimits,
    pass: &mut ReadPass,
) -> bool {
    let mut should_respond = pass.bytes >= limits.min_bytes.max(1);
    let mut bytes = 0;
    let mut has_remote_records = false;

    for (index, (_, data)) in pass.results.iter_mut().enumerate() {
        let size = |data: &PartitionData| data.records.as_ref().map_or(0, Records::len);
        match &partitions[index] {
            Ok(partition) if is_remote(data) => {
                let params = fetch_params(&context.wanted[index], limits, bytes);
                match reads.fetch(index, partition, &params) {
                    Ok(info) => *data = to_partition_data(data.partition_index, info, &mut bytes),
                    Err(error) => data.error_code = error.code(),
                }
                has_remote_records |= size(data) > 0;
            }
            // Remote records of earlier partitions have used up the room for these local ones.
            _ if has_remote_records
                && size(data) > fetch_params(&context.wanted[index], limits, bytes).max_bytes =>
            {
                data.records = Some(Records::default());
            }
            _ => {
                bytes += size(data);
                should_respond |= data.error_code != 0
                    || data.preferred_read_replica >= 0
                    || data.diverging_epoch.epoch >= 0;
            }
        }
    }

    pass.bytes = bytes;
    should_respond || (has_remote_records && !reads.is_reading())
}
