//! Waits between the tries of a request, twice as long each time.

use std::time::Duration;

use ottla_connect_api::{ConnectError, Context, ErrorKind, Result};
use ottla_wire::common::random::Random;

/// The longest pause, unless the first one is longer.
const MAX_PAUSE: Duration = Duration::from_secs(20);
/// The longest pause for which a server can ask.
const MAX_ASKED_PAUSE: Duration = Duration::from_secs(60);

/// The tries that are left. Each request takes a copy of its task's value.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    left: usize,
    pause: Duration,
}

impl Retries {
    pub fn new(max: usize, first_pause: Duration) -> Retries {
        Retries { left: max, pause: first_pause }
    }

    /// Waits for the next try. It returns the error if that is not retriable, and fails the task if
    /// no try is left. `asked` is the pause that the server wants.
    pub async fn after(&mut self, error: ConnectError, asked: Option<Duration>, context: &Context) -> Result<()> {
        if error.kind() != ErrorKind::Retriable {
            return Err(error);
        }
        if self.left == 0 {
            // The worker would repeat the call without end.
            return Err(ConnectError::failed(error));
        }
        self.left -= 1;
        // Tasks that failed together should not return together.
        let jitter = self.pause.mul_f64(Random::from_entropy().below(20) as f64 / 100.0);
        let pause = self.pause.saturating_add(jitter).max(asked.unwrap_or_default().min(MAX_ASKED_PAUSE));
        context.warn(&format!("{error}; trying again in {} ms", pause.as_millis()));
        tokio::time::sleep(pause).await;
        self.pause = self.pause.saturating_mul(2).min(MAX_PAUSE).max(self.pause);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_try_fails_the_task() {
        let (mut retries, context) = (Retries::new(1, Duration::ZERO), Context::new("c", Some(0), |_| {}));
        assert_eq!(retries.after(ConnectError::retriable("away"), None, &context).await, Ok(()));
        assert_eq!(retries.after(ConnectError::retriable("away"), None, &context).await, Err(ConnectError::failed("away")));
    }
}
