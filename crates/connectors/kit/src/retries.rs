//! Request retries with exponential backoff.

use std::time::Duration;

use ottla_connect_api::{ConnectError, Context, ErrorKind, Result};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::random::Random;

/// The maximum backoff, unless the initial one is longer.
const MAX_BACKOFF: Duration = Duration::from_secs(20);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// The remaining retries. Each request starts from a copy of its task's value.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    left: usize,
    failures: u32,
    pauses: Backoff,
}

impl Retries {
    pub fn new(max: usize, first_pause: Duration) -> Retries {
        Retries {
            left: max,
            failures: 0,
            pauses: Backoff::new(first_pause, MAX_BACKOFF.max(first_pause)),
        }
    }

    /// Backs off before a retry. Returns non-retriable errors unchanged, and a fatal error once
    /// retries are exhausted. `asked` is the server's `Retry-After`.
    pub async fn after(
        &mut self,
        error: ConnectError,
        asked: Option<Duration>,
        context: &Context,
    ) -> Result<()> {
        if error.kind() != ErrorKind::Retriable {
            return Err(error);
        }
        // Make the error fatal, or the worker would retry forever.
        let pause = self
            .next_pause(&error, asked, context)
            .ok_or_else(|| ConnectError::failed(error))?;
        tokio::time::sleep(pause).await;
        Ok(())
    }

    /// Announces a retry and returns its backoff, unless the retries are exhausted.
    pub(crate) fn next_pause(
        &mut self,
        error: &ConnectError,
        asked: Option<Duration>,
        context: &Context,
    ) -> Option<Duration> {
        self.left = self.left.checked_sub(1)?;
        let pause = self
            .pauses
            .spread(self.failures, &mut Random::from_entropy())
            .max(asked.unwrap_or_default().min(MAX_RETRY_AFTER));
        context.warn(&format!(
            "{error}; trying again in {} ms",
            pause.as_millis()
        ));
        self.failures = self.failures.saturating_add(1);
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn exhausted_retries_fail_the_task() {
        let mut retries = Retries::new(1, Duration::ZERO);
        let context = Context::new("c", Some(0), |_| {});
        assert_eq!(
            retries
                .after(ConnectError::retriable("away"), None, &context)
                .await,
            Ok(())
        );
        assert_eq!(
            retries
                .after(ConnectError::retriable("away"), None, &context)
                .await,
            Err(ConnectError::failed("away"))
        );
    }
}
