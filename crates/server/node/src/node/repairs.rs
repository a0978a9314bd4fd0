//! Repairs corrupt local logs from other replicas, on both leaders and followers; see
//! `storage::damage` in `ottla-log`. Kafka has no equivalent.
//!
//! Most repairs take one fetch. If one takes longer, a leader steps down if that helps readers.

pub(super) mod backfill;
pub(super) mod holes;
mod peer;
mod remote_source;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_data_plane::context::Broker;
use ottla_log::storage::damage::Damage;
use ottla_log::storage::log::Log;
use ottla_log::storage::{RepairError, Source, damage, is_any_stalled};
use ottla_log::workers::run_unless_stalled;
use ottla_replication::partition::Partition;
use ottla_server_common::tasks::{boxed, is_stopping, spawn_blocking};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tracing::{error, info, warn};

use peer::Peer;

const MAX_CONCURRENT_REPAIRS: usize = 4;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
/// The delay before a failed repair is reported, as metadata or peers may not be available yet.
const FAILURE_REPORT_DELAY: Duration = Duration::from_millis(500);
const LEADER_HANDOVER_DELAY: Duration = Duration::from_secs(3);
/// The minimum interval between hand-overs, so leadership does not cycle among damaged replicas.
const HANDOVER_RETRY_DELAY: Duration = Duration::from_secs(60);
/// How long to wait for a restarting replica before combining two damaged, compacted logs.
const MERGE_DAMAGED_LOGS_DELAY: Duration = Duration::from_secs(20);
/// After this long without a source for the batches, readers get a non-retriable error.
const DECLARE_LOST_DELAY: Duration = Duration::from_secs(30);
const ABANDON_HOLES_DELAY: Duration = Duration::from_secs(3);
const UPLOADED_SEGMENT_ADVICE: &str =
    "the damaged segment is uploaded, and leaves the disk once the store confirms that";

enum Outcome {
    NoDamage,
    /// All known damage is repaired, but more may have been found meanwhile.
    Repaired,
}

/// Why a log repair failed.
struct Failure {
    advice: String,
    /// Whether no other replica appears able to serve the corrupt offsets.
    has_no_source: bool,
}

impl Failure {
    /// Returns a failure that a later attempt may overcome.
    fn temporary(advice: impl Into<String>) -> Failure {
        Failure {
            advice: advice.into(),
            has_no_source: false,
        }
    }

    fn without_source(advice: String) -> Failure {
        Failure {
            advice,
            has_no_source: true,
        }
    }
}

/// Starts a repair of each log in which damage is found, until the broker stops.
pub(super) async fn run(broker: Arc<Broker>) {
    let mut shutdown = broker.shutdown_signal();
    let mut discoveries = damage::subscribe_to_damage();
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_REPAIRS));
    let mut tasks = JoinSet::new();
    let mut running = BTreeSet::new();
    let mut due = BTreeSet::new();
    // Loading the logs may already have found damage.
    discoveries.mark_changed();
    let log_dirs = Arc::clone(broker.replicas.log_dirs());
    spawn_blocking(move || log_dirs.verify_checkpointed_damage());

    loop {
        tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => break,
            _ = discoveries.changed() => {
                let logs = broker.replicas.log_dirs().logs();
                let damaged = logs.iter().filter(|log| log.has_damage());
                due.extend(damaged.map(|log| log.topic_partition().clone()));
            }
            Some(Ok(ended)) = tasks.join_next() => {
                running.remove(&ended);
            }
        }

        // Keep a partition queued while its repair task runs, because that task may miss new
        // corruption.
        for topic_partition in due.extract_if(.., |name| running.insert(name.clone())) {
            let broker = Arc::clone(&broker);
            let permits = Arc::clone(&permits);
            tasks.spawn(boxed(async move {
                repair_with_retries(&broker, &topic_partition, &permits).await;
                topic_partition
            }));
        }
    }

    // Wait for running repairs, so that none modifies a log after the broker closes it.
    while tasks.join_next().await.is_some() {}
}

/// Repairs a log until it has no damage or the broker stops. `permits` limits concurrent repairs.
async fn repair_with_retries(
    broker: &Arc<Broker>,
    topic_partition: &TopicPartition,
    permits: &Semaphore,
) {
    let mut shutdown = broker.shutdown_signal();
    let repairs = &broker.replicas.host().repairs;
    let mut failures = 0;
    let mut failing_since = None;
    let mut hand_over_at = Instant::now() + LEADER_HANDOVER_DELAY;

    loop {
        let may_mix =
            failing_since.is_some_and(|since: Instant| since.elapsed() >= MERGE_DAMAGED_LOGS_DELAY);

        // Back off re-reads exponentially, because a bad sector can block the disk for seconds.
        let retries_reads = failures == 0 || u32::is_power_of_two(failures);
        let mut attempt = std::pin::pin!(async {
            // Stop waiting for a permit if a disk stalls, because repairs stuck on it may hold them
            // all.
            let _permit = run_unless_stalled(is_any_stalled, permits.acquire()).await;
            let broker = Arc::clone(broker);
            let topic_partition = topic_partition.clone();
            spawn_blocking(move || repair(&broker, &topic_partition, may_mix, retries_reads)).await
        });

        let outcome = match timeout(LEADER_HANDOVER_DELAY, &mut attempt).await {
            Ok(outcome) => outcome,
            Err(_) => {
                transfer_leadership(broker, topic_partition, &mut hand_over_at).await;
                attempt.await
            }
        };

        let failure = match outcome {
            Ok(Ok(Outcome::NoDamage)) => return,
            Ok(Ok(Outcome::Repaired)) => {
                failures = 0;
                failing_since = None;
                continue;
            }
            Ok(Err(failure)) => failure,
            Err(panic) => Failure::temporary(format!("the repair failed: {panic}")),
        };

        if failing_since.is_none() {
            let broker = Arc::clone(broker);
            let topic_partition = topic_partition.clone();
            spawn_blocking(move || {
                broker
                    .replicas
                    .log_dirs()
                    .checkpoint_damage(&topic_partition)
            });
        }

        let failing_for = failing_since.get_or_insert_with(Instant::now).elapsed();
        if broker.is_stopping() {
            return;
        }

        let is_lost = failure.has_no_source && failing_for >= DECLARE_LOST_DELAY;
        if failing_for >= FAILURE_REPORT_DELAY
            && repairs.advise(topic_partition, &failure.advice, is_lost)
        {
            error!("{topic_partition} is still damaged: {}", failure.advice);
        }

        transfer_leadership(broker, topic_partition, &mut hand_over_at).await;
        if failing_for >= ABANDON_HOLES_DELAY {
            let broker = Arc::clone(broker);
            let name = topic_partition.clone();
            let has_no_source = failure.has_no_source;
            let _ =
                spawn_blocking(move || holes::abandon_repair(&broker, &name, has_no_source)).await;
        }

        let pause = RETRY_BACKOFF.exact(failures);
        if timeout(pause, shutdown.wait_for(is_stopping)).await.is_ok() {
            return;
        }
        failures += 1;
    }
}

/// Gives up leadership, no earlier than `not_before`. The replica then rejoins as a follower.
async fn transfer_leadership(
    broker: &Arc<Broker>,
    topic_partition: &TopicPartition,
    not_before: &mut Instant,
) {
    let Ok(partition) = broker
        .replicas
        .partition(&topic_partition.topic, topic_partition.partition)
    else {
        return;
    };

    if Instant::now() < *not_before {
        return;
    }

    let check = {
        let broker = Arc::clone(broker);
        let partition = Arc::clone(&partition);
        spawn_blocking(move || has_better_leader(&broker, &partition))
    };
    if check.await.unwrap_or(false) {
        *not_before = Instant::now() + HANDOVER_RETRY_DELAY;
        warn!(
            "{topic_partition}: handing the partition to another replica, because this one is \
             damaged"
        );
        // Ignore failures: the repair continues even if the controller is unavailable.
        super::hand_over::leave_isrs(broker, &[partition]).await;
    }
}

/// Returns whether this broker is the leader and a new leader could serve more records. Blocks.
fn has_better_leader(broker: &Broker, partition: &Partition) -> bool {
    let Ok(log) = partition.leader_log(-1) else {
        return false;
    };
    let Some(damage) = log.damage().pop() else {
        return false;
    };
    let mut peers = Peer::all(broker, partition);
    peers.retain(|peer| peer.is_in_sync());

    // A corrupt uncommitted batch blocks followers, and so all writes. A new leader drops it.
    let is_uncommitted = damage.offsets.end > log.high_watermark();
    let offset = damage.offsets.start.max(log.log_start_offset());
    let helps =
        |peer: &Peer<'_>| log.can_read_from(peer, offset) || peer.has_denied() || is_uncommitted;
    // The controller would elect the first peer, so make sure that it is alive.
    peers.iter().any(helps) && peers[0].has_answered()
}

/// Tries to repair all corruption in a log. If `may_mix` is set, a new copy of a compacted log may
/// combine its batches with those of a damaged replica. Blocks.
/// `retries_reads` first rereads the blocks that were unreadable.
fn repair(
    broker: &Broker,
    topic_partition: &TopicPartition,
    may_mix: bool,
    retries_reads: bool,
) -> Result<Outcome, Failure> {
    let repairs = &broker.replicas.host().repairs;
    let Some(log) = broker.replicas.log_dirs().log(topic_partition) else {
        repairs.note(topic_partition, false);
        return Ok(Outcome::NoDamage);
    };
    if retries_reads {
        log.retry_bad_blocks();
    }

    let damage = log.damage();
    if damage.is_empty() || retries_reads {
        match log.rebuild_txn_indexes() {
            Ok(count) => {
                repairs.repaired.fetch_add(count, Ordering::Relaxed);
            }
            Err(error) if damage.is_empty() => {
                repairs.note(topic_partition, true);
                return Err(Failure::temporary(format!(
                    "rebuilding a transaction index failed, and is tried again: {error}"
                )));
            }
            // The index needs the damaged batches.
            Err(_) => {}
        }
    }

    repairs.note(topic_partition, !damage.is_empty());
    let Some(last) = damage.last() else {
        return Ok(Outcome::NoDamage);
    };

    let partition = broker
        .replicas
        .partition(&topic_partition.topic, topic_partition.partition)
        .map_err(|_| Failure::temporary("the repair waits for the cluster's metadata"))?;
    if log.is_frozen() {
        return Err(Failure::temporary(
            "the repair waits until this broker has remote storage",
        ));
    }

    let peers = Peer::all(broker, &partition);
    if peers.is_empty() {
        if log.delete_damaged_if_uploaded() {
            return Err(Failure::temporary(UPLOADED_SEGMENT_ADVICE));
        }
        return Err(Failure::without_source(format!(
            "the partition has no other replica, so {}",
            data_loss_advice(&log, last)
        )));
    }

    let Err(error) = repair_from_peers(broker, &partition, &log, &damage, &peers, may_mix) else {
        return Ok(Outcome::Repaired);
    };
    if log.delete_damaged_if_uploaded() {
        return Err(Failure::temporary(UPLOADED_SEGMENT_ADVICE));
    }
    Err(match error {
        RepairError::NoSource(reason) if peers.iter().any(Peer::has_denied) => Failure::temporary(
            format!("{reason}; Apache Kafka needs that permission for a repair"),
        ),
        RepairError::NoSource(reason) => Failure::without_source(format!(
            "{reason}; the repair goes on when a replica can give the records. If none ever can, \
             {}",
            data_loss_advice(&log, last)
        )),
        error => Failure::temporary(format!("the repair failed, and is tried again: {error}")),
    })
}

/// Repairs each damaged range in place, and makes a new copy of the log if one needs that.
fn repair_from_peers(
    broker: &Broker,
    partition: &Arc<Partition>,
    log: &Arc<Log>,
    damage: &[Damage],
    peers: &[Peer<'_>],
    may_mix: bool,
) -> Result<(), RepairError> {
    let sources: Vec<&dyn Source> = peers.iter().map(|peer| peer as &dyn Source).collect();
    let mut result = Ok(());
    for range in damage {
        // A replica that compacted differently may not match, so try each replica as the preferred
        // source.
        let attempt = try_each_source_first(&sources, |sources| {
            let repaired = log.repair(range, sources)?;
            note_repaired(broker, partition.topic_partition(), &repaired);
            Ok(())
        });
        // Keep the first error, unless a later range needs a new copy.
        if result.is_ok() || matches!(attempt, Err(RepairError::NeedsRebuild)) {
            result = attempt;
        }
    }
    if !matches!(result, Err(RepairError::NeedsRebuild)) {
        return result;
    }

    let rebuild = |mixes| {
        try_each_source_first(&sources, |sources| {
            rebuild(broker, partition, log, sources, mixes)
        })
    };
    match rebuild(false) {
        Err(_) if may_mix && peers.iter().any(Peer::is_damaged) => rebuild(true),
        result => result,
    }
}

/// Retries `repair` with each source as the preferred one. Fails with the most recoverable error.
fn try_each_source_first(
    sources: &[&dyn Source],
    repair: impl Fn(&[&dyn Source]) -> Result<(), RepairError>,
) -> Result<(), RepairError> {
    let mut sources = sources.to_vec();
    let mut outcome = Ok(());
    for _ in 0..sources.len() {
        match repair(&sources) {
            Err(RepairError::NoSource(_)) if outcome.is_err() => {}
            Err(error @ (RepairError::NoSource(_) | RepairError::NeedsRebuild)) => {
                outcome = Err(error)
            }
            done => return done,
        }
        sources.rotate_left(1);
    }
    outcome
}

/// Replaces the log with a new copy, whose damaged ranges come from `sources`.
fn rebuild(
    broker: &Broker,
    partition: &Arc<Partition>,
    log: &Arc<Log>,
    sources: &[&dyn Source],
    mixes: bool,
) -> Result<(), RepairError> {
    let topic_partition = log.topic_partition();
    let mut rebuild = broker.replicas.log_dirs().begin_rebuild(log, sources)?;
    rebuild.mixes = mixes;
    info!(
        "{topic_partition}: making a new copy of the log, because its damage cannot be repaired in \
         place"
    );
    rebuild.catch_up(|| broker.is_stopping())?;

    let damage = log.damage();
    partition.replace_log(|| {
        let new_log = rebuild.finish()?;
        for hole in damage.iter().filter(|range| range.is_hole()) {
            partition.forget_gap(hole.offsets.end);
        }
        Ok::<_, RepairError>(Some(new_log))
    })?;
    broker.replicas.register_group_commit(partition);
    note_repaired(broker, topic_partition, &damage);
    Ok(())
}

fn note_repaired(broker: &Broker, topic_partition: &TopicPartition, damage: &[Damage]) {
    broker
        .replicas
        .host()
        .repairs
        .repaired
        .fetch_add(damage.len() as u64, Ordering::Relaxed);
    for Damage { path, bytes, .. } in damage {
        warn!(
            "{topic_partition}: repaired {} at byte {} from another replica; the damaged bytes are \
             quarantined",
            path.display(),
            bytes.start
        );
    }
}

/// Returns operator advice for records that are lost on all replicas.
fn data_loss_advice(log: &Log, last: &Damage) -> String {
    let name = log.topic_partition();
    let dir = log.dir();
    let meanwhile = if topic_name::is_internal(&name.topic) {
        "Its coordinator cannot load it".to_owned()
    } else {
        format!("Consumers can go on at offset {}", last.offsets.end)
    };

    if log.is_tiered() && log.highest_remote_offset().is_none() {
        return "the repair waits for the list of remote segments".to_owned();
    }
    let uploads = log
        .highest_remote_offset()
        .map(|highest| format!(" --uploads-end {name}:{}", highest + 1))
        .unwrap_or_default();
    format!(
        "those offsets are lost, unless a backup has the file. {meanwhile}. To take the damage \
         out, stop this broker and run: ottla check --accept-loss {name} {}{uploads}",
        dir.parent().unwrap_or(&dir).display()
    )
}
