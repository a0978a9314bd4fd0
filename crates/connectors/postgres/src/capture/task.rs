//! The PostgreSQL CDC task. Capture runs in the background, because the server needs status updates
//! even while the worker does not poll.

use std::time::Duration;

use ottla_connect_api::{
    ConnectError, Context, ErrorKind, JsonMap, Offsets, Result, SourceBatch, SourceTask,
    async_trait,
};
use ottla_connector_capture::incremental::Snapshots;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::baseline::{self, Baseline};
use super::changes::Changes;
use super::config::Settings;
use super::outlet::BatchSender;
use super::plan::{self, Plan};
use super::position::{self, LOSS_REASON_KEY, Lsn, Position};
use super::snapshot;
use super::stream::{self, StreamRange};
use super::survey::CatalogMonitor;
use super::unverified::UnverifiedValues;
use crate::connection::has_code;

const POLL_WAIT: Duration = Duration::from_millis(250);

pub(super) struct CaptureTask {
    batches: mpsc::Receiver<Result<SourceBatch>>,
    /// Dropping this sender makes the capture confirm the last offset and exit.
    stored: Option<watch::Sender<Lsn>>,
    partition: JsonMap,
    capture: JoinHandle<()>,
}

impl CaptureTask {
    /// Returns once the slot exists, so every change after a task is running will be captured.
    pub(super) async fn start(
        settings: Settings,
        context: Context,
        offsets: &Offsets,
        snapshots: Snapshots,
    ) -> Result<CaptureTask> {
        let partition = position::partition(settings.config.string("topic.prefix"));
        let stored = offsets
            .get(&partition)
            .map(Position::from_offset)
            .transpose()?
            .flatten();
        let mut changes = Changes::new(&settings, &context)?;
        let tables = baseline::partition(settings.config.string("topic.prefix"));
        let mut survey = CatalogMonitor::new(offsets.get(&tables).and_then(Baseline::from_offset));
        let known_gap = offsets
            .get(&partition)
            .and_then(|offset| offset.get(LOSS_REASON_KEY))
            .and_then(|reason| reason.as_str());

        let plan = plan::plan_startup(
            &settings,
            &context,
            stored,
            known_gap,
            &mut changes,
            &mut survey,
        )
        .await?;

        changes.doubts = plan
            .resume
            .and(offsets.get(&partition))
            .map(UnverifiedValues::from_offset)
            .unwrap_or_default();

        let (sender, batches) = mpsc::channel(1);
        let (stored, receiver) =
            watch::channel(plan.resume.map_or(Lsn(0), |position| position.commit));
        let max_records = settings.config.count("max.batch.size");
        let mut outlet = BatchSender {
            batches: sender,
            stored: receiver,
            partition: partition.clone(),
            max_records,
            snapshots,
            waiting: Default::default(),
            doubts: None,
        };
        survey.store(&settings, &mut changes.events, &mut outlet);

        let capture = tokio::spawn(async move {
            match run(plan, &settings, &context, changes, survey, &mut outlet).await {
                Ok(()) => outlet.batches.closed().await,
                Err(error) => drop(outlet.batches.send(Err(error)).await),
            }
        });
        Ok(CaptureTask {
            batches,
            stored: Some(stored),
            partition,
            capture,
        })
    }
}

/// Carries out the steps of the startup plan, and then streams if the plan says so.
async fn run(
    plan: Plan,
    settings: &Settings,
    context: &Context,
    mut changes: Changes,
    mut survey: CatalogMonitor,
    outlet: &mut BatchSender,
) -> Result<()> {
    const UNDEFINED_OBJECT: &str = "42704";

    if let Some((position, reason)) = plan.loss {
        outlet.send_loss(position, reason).await?;
    }

    if let Some(error) = plan.failure {
        return Err(error);
    }

    if let Some(position) = plan.first {
        changes.position = position;
        outlet.send(Vec::new(), plan.first).await?;
    }

    if let Some(part) = plan.catch_up {
        match Box::pin(stream::follow(
            part,
            settings,
            &mut changes,
            &mut survey,
            outlet,
        ))
        .await
        {
            // The server cannot decode changes older than the publication. Ignore that error, or a
            // slot created in advance by an administrator would block the snapshot forever.
            Err(error)
                if matches!(part, StreamRange::RemovalsBefore(_))
                    && has_code(&error, UNDEFINED_OBJECT) =>
            {
                changes = Changes::new(settings, context)?
            }
            result => result?,
        }
    }

    if let Some((session, lsn)) = plan.snapshot {
        snapshot::take(session, lsn, settings, &mut changes, outlet).await?;
    }

    if plan.streams {
        Box::pin(stream::follow(
            StreamRange::All,
            settings,
            &mut changes,
            &mut survey,
            outlet,
        ))
        .await
    } else {
        Ok(())
    }
}

#[async_trait]
impl SourceTask for CaptureTask {
    async fn poll(&mut self) -> Result<SourceBatch> {
        match timeout(POLL_WAIT, self.batches.recv()).await {
            // Polling again cannot help. A new task reconnects and resumes at the offset.
            Ok(Some(Err(error))) if error.kind() == ErrorKind::Retriable => {
                Err(ConnectError::failed(error))
            }
            Ok(Some(result)) => result,
            Ok(None) => Err(ConnectError::failed("the capture has ended unexpectedly")),
            Err(_) => Ok(SourceBatch::default()),
        }
    }

    async fn commit(&mut self, stored: &Offsets) -> Result<()> {
        // An offset before a gap may lie beyond the server's WAL, so it is never confirmed.
        let offset = stored
            .get(&self.partition)
            .filter(|offset| !offset.contains_key(LOSS_REASON_KEY));
        let position = offset.map(Position::from_offset).transpose()?.flatten();
        if let (Some(position), Some(sender)) = (position, &self.stored) {
            sender.send_if_modified(|commit| {
                std::mem::replace(commit, position.commit) != position.commit
            });
        }
        Ok(())
    }

    async fn stop(&mut self) {
        self.stored = None;
        self.batches.close();
        let _ = timeout(POLL_WAIT, &mut self.capture).await;
        self.capture.abort();
    }
}

impl Drop for CaptureTask {
    fn drop(&mut self) {
        self.capture.abort();
    }
}
