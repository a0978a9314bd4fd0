//! Runs the rate-limited [`Scrub`] of each log directory, on schedule or on request.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_data_plane::context::Broker;
use ottla_log::storage::Scrub;
use ottla_server_common::tasks::{is_stopping, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

/// A scrub step reads 100 ms worth of the rate limit, within these bounds.
const MIN_STEP_BYTES: u64 = 16 << 10;
const MAX_STEP_BYTES: u64 = 4 << 20;
/// The minimum number of bytes that a file counts against the rate limit.
const MIN_COST_BYTES: u64 = 16 << 10;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum sleep before rechecking the wall clock, which can jump.
const LONGEST_SLEEP_MS: u64 = 3_600_000;

/// Scrubs the directory with this index until the broker stops.
pub(super) async fn run(broker: Arc<Broker>, dir: usize, initial_delay: Duration) {
    let config = broker.dynamic_config.static_config();
    let interval_ms = config.value("log.scrub.interval.ms").as_u64();
    let bytes_per_second = config.long("log.scrub.io.max.bytes.per.second") as u64;

    let log_dirs = Arc::clone(broker.replicas.log_dirs());
    let repairs = &broker.replicas.host().repairs;

    let Some(path) = log_dirs
        .directories()
        .get(dir)
        .map(|dir| dir.path.display().to_string())
    else {
        return;
    };

    let mut shutdown = broker.shutdown_signal();
    let mut requests = repairs.scrubs_requested.subscribe();
    // Requests are counted. A finished scrub answers those that were made before it began.
    let mut answered_requests = *requests.borrow();
    if answered_requests > 0 {
        requests.mark_changed();
    }

    let mut is_requested = tokio::select! {
        _ = shutdown.wait_for(is_stopping) => return,
        _ = requests.changed() => true,
        () = sleep(initial_delay) => false,
    };
    let Ok(mut scrub) = spawn_blocking(move || Scrub::resume(log_dirs, dir)).await else {
        return;
    };

    // Aim for ten steps per second.
    let step_bytes = (bytes_per_second / 10).clamp(MIN_STEP_BYTES, MAX_STEP_BYTES);
    let mut checkpointed_at = Instant::now();
    let mut is_scrubbing = scrub.is_running() && interval_ms.is_some();
    loop {
        let until_due_ms =
            interval_ms.map(|interval_ms| interval_ms.saturating_sub(scrub.age_ms()));
        if is_requested || (!is_scrubbing && until_due_ms == Some(0)) {
            answered_requests = *requests.borrow_and_update();
            scrub.begin();
            is_scrubbing = true;
        }

        let idle_ms = until_due_ms.unwrap_or(u64::MAX).min(LONGEST_SLEEP_MS);
        let mut next_step_at = Instant::now() + Duration::from_millis(idle_ms);
        if is_scrubbing {
            let began = Instant::now();
            let is_checkpoint_due = checkpointed_at.elapsed() >= CHECKPOINT_INTERVAL;
            let stepped = spawn_blocking(move || {
                let bytes = scrub.step(step_bytes);
                if is_checkpoint_due || !scrub.is_running() {
                    scrub.checkpoint();
                }
                (scrub, bytes)
            });
            let Ok((stepped, bytes)) = stepped.await else {
                return;
            };

            scrub = stepped;
            if is_checkpoint_due {
                checkpointed_at = began;
            }
            repairs.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
            let seconds = bytes.max(MIN_COST_BYTES) as f64 / bytes_per_second as f64;
            next_step_at = began + Duration::from_secs_f64(seconds);

            is_scrubbing = scrub.is_running();
            if !is_scrubbing {
                if dir == 0 {
                    // This verifies the metadata snapshot, and has a corrupt one replaced.
                    broker.node.controller.is_snapshot_damaged(None).await;
                }
                repairs.note_scrubbed(dir, answered_requests);
                log_completion(&path, scrub.age_ms(), interval_ms);
            }
        }

        is_requested = tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => break,
            _ = requests.changed() => true,
            () = sleep_until(next_step_at) => false,
        };
    }

    if is_scrubbing {
        let _ = spawn_blocking(move || scrub.checkpoint()).await;
    }
}

fn log_completion(path: &str, took_ms: u64, interval_ms: Option<u64>) {
    if interval_ms.is_some_and(|interval_ms| took_ms > interval_ms) {
        warn!(
            "scrubbed {path} in {took_ms} ms, which is more than log.scrub.interval.ms; raise \
             log.scrub.io.max.bytes.per.second"
        );
    } else {
        info!("scrubbed {path} in {took_ms} ms");
    }
}
