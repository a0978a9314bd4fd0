//! The commands that control a running connector or task.

use ottla_connect_rest::bodies::TargetState;
use tokio::sync::watch;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    SetState(TargetState),
    /// Shut down. At the deadline, a task stops waiting for its records and commits.
    End(Instant),
}

pub(super) struct Control(watch::Receiver<Command>);

impl Control {
    pub(super) fn new(target: TargetState) -> (watch::Sender<Command>, Control) {
        let (sender, receiver) = watch::channel(Command::SetState(target));
        (sender, Control(receiver))
    }

    pub(super) fn order(&self) -> Command {
        *self.0.borrow()
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        matches!(self.order(), Command::End(_))
    }

    /// Waits for a command that matches `is_awaited`. A dropped worker means shutdown.
    async fn until(&self, is_awaited: impl FnMut(&Command) -> bool) -> Command {
        self.0
            .clone()
            .wait_for(is_awaited)
            .await
            .map_or_else(|_| Command::End(Instant::now()), |order| *order)
    }

    pub(super) async fn wait_for_change(&self, order: Command) -> Command {
        self.until(|now| *now != order).await
    }

    pub(super) async fn ending(&self) {
        self.until(|order| matches!(order, Command::End(_))).await;
    }

    pub(super) async fn wait_for_deadline(&self) {
        if let Command::End(moment) = self.until(|order| matches!(order, Command::End(_))).await {
            tokio::time::sleep_until(moment).await;
        }
    }

    /// Runs `step`. Returns `None` if shutdown is requested first.
    pub(super) async fn run_until_shutdown<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.ending() => None,
            result = step => Some(result),
        }
    }

    pub(super) async fn run_until_deadline<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = step => Some(result),
            () = self.wait_for_deadline() => None,
        }
    }
}
