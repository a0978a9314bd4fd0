//! Runs a connector or task, and starts it again after a failure.
//!
//! Differs: in Java, a failed connector or task stays failed until a user restarts it.

use std::future::pending;
use std::time::Duration;

use jiff::Timestamp;
use ottla_connect_api::{Factory, Result};
use ottla_connect_core::config::ResolvedConfig;
use ottla_connect_core::plugins::catch_panic;
use ottla_connect_rest::bodies::TargetState;
use ottla_connect_rest::{RESTART_PREFIX, RESTART_TIME_PREFIX};
use tokio::time::{Instant, sleep, timeout};

use super::admission::admit;
use super::control::Command;
use super::reporter::JobId;
use super::restarts::{PERMANENT_ERROR_HINT, RestartPolicy};
use super::run::{JobContext, RunHistory};
use super::{connector, sink, source};

pub(super) async fn supervise(run: JobContext) {
    let mut restarts: Option<RestartPolicy> = None;
    let mut history = RunHistory::default();
    run.reporter.watch_start();

    // `rest` waits while the job is paused or stopped, and returns false on shutdown.
    while run.rest().await {
        let Some(slot) = admit(&run).await else {
            continue;
        };

        let began = Instant::now();
        history.repeats_records = false;
        let secrets = secrets_fingerprint(&run).await;
        let outcome = catch_panic(run_once(&run, &mut history)).await;
        drop(slot);

        let Err(error) = outcome else { continue };
        if run.control.is_shutting_down() {
            return run
                .reporter
                .warn(&format!("failed during shutdown: {error}"));
        }

        history.has_failed = true;
        let restarts = match &mut restarts {
            Some(restarts) => restarts,
            none => none.insert(RestartPolicy::new(&run).await),
        };
        let next = restarts.after(&error, &history, began.elapsed());
        run.reporter
            .fail(&error, &next.map_or_else(str::to_owned, describe_restart));

        // After these errors, a changed secret also restarts the job.
        let watches_secrets =
            next == Err(PERMANENT_ERROR_HINT) || (next.is_ok() && error.restarts_slowly());
        let new_secret = async {
            if !watches_secrets {
                return pending().await;
            }
            // Not `restarts` itself, because these pauses are not failures.
            let mut pauses = RestartPolicy::new(&run).await;
            loop {
                sleep(pauses.pause()).await;
                let now = secrets_fingerprint(&run).await;
                if now.is_some() && now != secrets {
                    return;
                }
            }
        };

        tokio::select! {
            () = new_secret => {}
            () = wait_for_restart(&run, next.ok()) => {}
        }
    }
}

/// Waits for the delay, if there is one, or for a command that ends the failed state.
async fn wait_for_restart(run: &JobContext, delay: Option<Duration>) {
    let mut order = run.control.order();
    if let (Some(delay), Command::SetState(_)) = (delay, order) {
        let _ = timeout(delay, run.control.wait_for_change(order)).await;
        return;
    }

    // Users must be able to stop a failed connector, because only then can they change offsets.
    while let Command::SetState(target) = order
        && (target != TargetState::Stopped || matches!(run.reporter.subject, JobId::Task(_)))
    {
        order = run.control.wait_for_change(order).await;
    }
}

/// Returns the last line of a trace, from which `next_attempt` reads the time.
fn describe_restart(delay: Duration) -> String {
    let time = Timestamp::now()
        .checked_add(delay)
        .unwrap_or(Timestamp::MAX);
    format!(
        "{RESTART_PREFIX}{} ms{RESTART_TIME_PREFIX}{time:.0}",
        delay.as_millis()
    )
}

/// Returns `None` while a secret cannot be read.
async fn secrets_fingerprint(run: &JobContext) -> Option<u64> {
    Some(
        ResolvedConfig::new(&run.shared.config, &run.connector_config)
            .await
            .ok()?
            .complete()
            .ok()?
            .fingerprint(),
    )
}

/// Loads the config, and runs the connector or task until it stops or fails.
async fn run_once(run: &JobContext, history: &mut RunHistory) -> Result<()> {
    let config = run.load().await?;
    let JobId::Task(id) = &run.reporter.subject else {
        return connector::run(run, &config).await;
    };

    let mut resolved = ResolvedConfig::new(&config.worker, &run.task_config)
        .await?
        .complete()?;
    resolved.redactor.extend(&config.redactor);
    run.reporter.set_redactor(resolved.redactor);
    resolved.properties.extend(config.converter_classes());

    // A slow sink needs to know `max.poll.interval.ms`, even if it is set on the worker.
    if let (Factory::Sink(_), Some(ms)) = (
        &config.plugin.factory,
        config
            .worker
            .values()
            .originals()
            .get("consumer.max.poll.interval.ms"),
    ) {
        resolved
            .properties
            .entry("consumer.override.max.poll.interval.ms".to_owned())
            .or_insert_with(|| ms.clone());
    }

    let own = config.of_task(&resolved.properties)?;
    match &config.plugin.factory {
        Factory::Source(make) => {
            Box::pin(source::run(run, id, &config, &*make(), &own, history)).await
        }
        Factory::Sink(make) => Box::pin(sink::run(run, id, &config, &*make(), &own, history)).await,
        _ => unreachable!("plugin lookup returned a non-connector"),
    }
}
