//! Admission control: a job needs a free slot, and must not have crashed this worker twice.

use ottla_connect_api::ConnectError;
use ottla_connect_rest::bodies::TargetState;

use super::control::Command;
use super::run::JobContext;
use super::slots::Slot;

/// Acquires a slot for one run. Returns `None` if the job should no longer run.
pub(super) async fn admit(run: &JobContext) -> Option<Slot> {
    let subject = &run.reporter.subject;
    let command_changed = run
        .control
        .wait_for_change(Command::SetState(TargetState::Started));
    if let Some(reason) = run.job.quarantine() {
        let name = subject.connector();
        let folder = reason.folder.display();
        let advice = format!(
            "remove the cause, and restart {name} with its tasks; or delete {folder} and start the \
             worker again"
        );
        run.reporter.fail(&ConnectError::failed(&reason), &advice);
        command_changed.await;
        return None;
    }

    match run.shared.slots.try_take(subject) {
        Ok(slot) => Some(slot),
        Err(reason) => {
            run.reporter.fail(
                &ConnectError::failed(reason),
                "it starts automatically when a slot is free",
            );
            tokio::select! {
                biased;
                _ = command_changed => None,
                slot = run.shared.slots.take(subject) => Some(slot),
            }
        }
    }
}
