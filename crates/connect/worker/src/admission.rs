//! Admission control: a job needs a free slot, and must not have crashed this worker twice.

use ottla_connect_api::ConnectError;
use ottla_connect_rest::bodies::TargetState;

use super::control::Order;
use super::run::Run;
use super::seats::Seat;

/// Acquires a slot for one run. Returns `None` if the job should no longer run.
pub(super) async fn admit(run: &Run) -> Option<Seat> {
    let (subject, other_order) = (&run.reporter.subject, run.control.other_than(Order::Have(TargetState::Started)));
    if let Some(reason) = run.job.set_aside() {
        let (name, folder) = (subject.connector(), reason.folder.display());
        let advice = format!("remove the cause, and restart {name} with its tasks; or delete {folder} and start the worker again");
        run.reporter.fail(&ConnectError::failed(&reason), &advice);
        other_order.await;
        return None;
    }
    match run.shared.seats.try_take(subject) {
        Ok(seat) => Some(seat),
        Err(reason) => {
            run.reporter.fail(&ConnectError::failed(reason), "it starts automatically when a slot is free");
            tokio::select! {
                biased;
                _ = other_order => None,
                seat = run.shared.seats.take(subject) => Some(seat),
            }
        }
    }
}
