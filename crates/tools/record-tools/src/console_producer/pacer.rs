//! `--rate` limits how many records are sent per second.

use std::time::Duration;

use ottla_cli::exit::Usage;
use tokio::time::Instant;

/// The lowest rate, so that the interval between records cannot overflow the clock.
const MIN_RATE: f64 = 1e-6;
/// The maximum lag behind the target rate that is made up.
const MAX_CATCH_UP_TIME: Duration = Duration::from_secs(1);

/// Checks the records per second that `--rate` gives.
pub(super) fn check_rate(rate: f64) -> Result<f64, Usage> {
    if !(MIN_RATE..f64::INFINITY).contains(&rate) {
        return Err(Usage::new(
            "--rate takes a number above 0, such as 100 or 0.5",
        ));
    }
    Ok(rate)
}

pub(super) struct Pacer {
    /// The time between two records.
    interval: Duration,
    /// When the next record is due.
    due: Option<Instant>,
}

impl Pacer {
    pub(super) fn new(rate: f64) -> Pacer {
        Pacer {
            interval: Duration::from_secs_f64(1.0 / rate),
            due: None,
        }
    }

    /// Waits until the next record is due.
    pub(super) async fn wait(&mut self) {
        let now = Instant::now();
        // After a long stall, restart the schedule instead of catching up in a burst.
        let due = self
            .due
            .filter(|due| *due + MAX_CATCH_UP_TIME >= now)
            .unwrap_or(now);
        if due > now {
            tokio::time::sleep_until(due).await;
        }
        self.due = Some(due + self.interval);
    }
}
