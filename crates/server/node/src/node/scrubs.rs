//! Runs the rate-limited [`Scrub`] of each log directory, on schedule or on request.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_control_plane::config::ScrubConfig;
use ottla_data_plane::context::Broker;
use ottla_log::internal::Scrub;
use ottla_server_common::tasks::{is_stopping, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

/// The minimum and maximum bytes per scrub step. A step reads 100 ms worth of the rate limit.
const STEP_BYTES: (u64, u64) = (16 << 10, 4 << 20);
/// The minimum number of bytes that a file counts against the rate limit.
const MIN_COST_BYTES: u64 = 16 << 10;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum sleep before rechecking the wall clock, which can jump.
const LONGEST_SLEEP_MS: u64 = 3_600_000;

/// Scrubs the directory with this index until the broker stops.
pub(super) async fn run(
    broker: Arc<Broker>,
    dir: usize,
    config: ScrubConfig,
    initial_delay: Duration,
) {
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
    let mut answers = *requests.borrow();
    if answers > 0 {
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

    let step_bytes = (config.bytes_per_second / 10).clamp(STEP_BYTES.0, STEP_BYTES.1);
    let mut checkpointed = Instant::now();
    let mut goes_on = scrub.is_running() && config.interval_ms.is_some();
    loop {
        let until_due_ms = config
            .interval_ms
            .map(|interval_ms| interval_ms.saturating_sub(scrub.age_ms()));
        if is_requested || (!goes_on && until_due_ms == Some(0)) {
            answers = *requests.borrow_and_update();
            scrub.begin();
            goes_on = true;
        }

        let mut next = Instant::now()
            + Duration::from_millis(until_due_ms.unwrap_or(u64::MAX).min(LONGEST_SLEEP_MS));
        if goes_on {
            let began = Instant::now();
            let is_checkpoint_due = checkpointed.elapsed() >= CHECKPOINT_INTERVAL;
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
            checkpointed = if is_checkpoint_due {
                began
            } else {
                checkpointed
            };
            repairs.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
            next = began
                + Duration::from_secs_f64(
                    bytes.max(MIN_COST_BYTES) as f64 / config.bytes_per_second as f64,
                );
            goes_on = scrub.is_running();

            if !goes_on {
                if dir == 0 {
                    broker.node.controller.is_snapshot_damaged(None).await;
                }
                repairs.note_scrubbed(dir, answers);
                log_completion(&path, scrub.age_ms(), &config);
            }
        }

        is_requested = tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => break,
            _ = requests.changed() => true,
            () = sleep_until(next) => false,
        };
    }

    if goes_on {
        let _ = spawn_blocking(move || scrub.checkpoint()).await;
    }
}

fn log_completion(path: &str, took_ms: u64, config: &ScrubConfig) {
    if config
        .interval_ms
        .is_some_and(|interval_ms| took_ms > interval_ms)
    {
        warn!(
            "scrubbed {path} in {took_ms} ms, which is more than log.scrub.interval.ms; raise \
             log.scrub.io.max.bytes.per.second"
        );
    } else {
        info!("scrubbed {path} in {took_ms} ms");
    }
}
