//! Runs a connector or task, and starts it again after a failure.
//!
//! Differs: in Java, a failed connector or task stays failed until a user restarts it.

use ottla_connect_api::Result;
use ottla_connect_api::internal::Factory;
use ottla_connect_core::config::ResolvedConfig;
use ottla_connect_core::plugins::catch_panic;
use ottla_connect_rest::bodies::TargetState;
use tokio::time::{Instant, timeout};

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
        run.reporter.fail(
            &error,
            &next.map_or_else(str::to_owned, |delay| {
                format!("it restarts by itself in {} ms", delay.as_millis())
            }),
        );
        let mut order = run.control.order();
        if let Ok(delay) = next {
            let _ = timeout(delay, run.control.wait_for_change(order)).await;
            continue;
        }
        // Users must be able to stop a failed connector, because only then can they change offsets.
        while let Command::SetState(target) = order
            && (target != TargetState::Stopped || matches!(run.reporter.subject, JobId::Task(_)))
        {
            match timeout(restarts.pause(), run.control.wait_for_change(order)).await {
                Ok(changed) => order = changed,
                Err(_)
                    if next == Err(PERMANENT_ERROR_HINT)
                        && secrets_fingerprint(&run)
                            .await
                            .is_some_and(|now| Some(now) != secrets) =>
                {
                    break;
                }
                Err(_) => {}
            }
        }
        if matches!(order, Command::End(_)) {
            return;
        }
    }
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
