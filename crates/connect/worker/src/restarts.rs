//! The restart policy and backoff for a failed connector or task.

use std::time::Duration;

use ottla_connect_api::{ConnectError, ErrorKind, Properties};
use ottla_connect_core::config::{ResolvedConfig, WorkerConfig};
use ottla_wire::common::backoff::Backoff;

use super::run::{JobContext, RunHistory};

const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const INITIAL_SLOW_BACKOFF: Duration = Duration::from_secs(30);
/// Multiplies the maximum backoff after an error that is likely to last, and for a source that
/// writes duplicates on each restart.
const SLOW_BACKOFF_FACTOR: u32 = 60;
/// Multiplies the length of a run that resets the slow backoff. A sink can spend ten minutes on its
/// retries before it fails again.
const SLOW_RESET_FACTOR: u32 = 15;
pub(super) const PERMANENT_ERROR_HINT: &str = "it does not restart by itself, \
    because waiting cannot fix this; change its config or its secret, or restart it";

pub(super) struct RestartPolicy {
    pub(super) is_enabled: bool,
    max_delay: Duration,
    /// The failures since the last long run.
    failures: u32,
    slow_failures: u32,
}

impl RestartPolicy {
    /// Parses only the restart settings, because the rest of the config may be invalid.
    pub(super) async fn new(run: &JobContext) -> RestartPolicy {
        let resolved = ResolvedConfig::new(&run.shared.config, &run.connector_config).await;
        RestartPolicy::from_config(
            &run.shared.config,
            resolved
                .as_ref()
                .map_or(&run.connector_config, |resolved| &resolved.properties),
        )
    }

    pub(super) fn from_config(worker: &WorkerConfig, config: &Properties) -> RestartPolicy {
        let worker = worker.values();
        let connector_value = |key| config.get(key).map(|text| text.trim().to_lowercase());
        let enable = "errors.restart.enable";
        let delay = "errors.restart.delay.max.ms";
        let own_delay = connector_value(delay)
            .and_then(|text| text.parse().ok())
            .filter(|ms| *ms > 0)
            .map(Duration::from_millis);
        RestartPolicy {
            is_enabled: connector_value(enable)
                .and_then(|text| text.parse().ok())
                .unwrap_or(worker.boolean(enable)),
            max_delay: own_delay.unwrap_or(worker.millis(delay)),
            failures: 0,
            slow_failures: 0,
        }
    }

    /// Returns the backoff before the next run, or the reason not to restart.
    pub(super) fn after(
        &mut self,
        error: &ConnectError,
        history: &RunHistory,
        lasted: Duration,
    ) -> Result<Duration, &'static str> {
        if !self.is_enabled {
            return Err("");
        }
        if history.is_finished {
            return Err("it does not restart by itself, because it has finished");
        }
        if history.is_zombie {
            return Err("it does not restart by itself, because another task has taken its place");
        }
        if history.repeats_records && error.kind() == ErrorKind::Data {
            return Err(
                "it does not restart by itself, because each try would write the same records \
                 again",
            );
        }
        if error.is_permanent() {
            return Err(PERMANENT_ERROR_HINT);
        }

        if lasted > self.max_delay && !history.repeats_records {
            self.failures = 0;
        }
        if lasted / SLOW_RESET_FACTOR > self.max_delay && !history.repeats_records {
            self.slow_failures = 0;
        }

        let longest = self.max_delay.saturating_mul(SLOW_BACKOFF_FACTOR);
        Ok(if error.restarts_slowly() {
            let first = INITIAL_SLOW_BACKOFF.min(self.max_delay);
            self.slow_failures = self.slow_failures.saturating_add(1);
            Backoff::new(first, longest).exact(self.slow_failures - 1)
        } else if history.repeats_records {
            self.capped_backoff(longest)
        } else {
            self.pause()
        })
    }

    /// Returns the backoff for a retry that writes no duplicates.
    pub(super) fn pause(&mut self) -> Duration {
        self.capped_backoff(self.max_delay)
    }

    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }

    fn capped_backoff(&mut self, longest: Duration) -> Duration {
        let delay = Backoff::new(INITIAL_BACKOFF.min(self.max_delay), longest).exact(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(history: &RunHistory, error: &ConnectError, runs: &[u64]) -> Vec<Option<u64>> {
        let mut restarts = RestartPolicy {
            is_enabled: true,
            max_delay: Duration::from_secs(60),
            failures: 0,
            slow_failures: 0,
        };
        runs.iter()
            .map(|seconds| {
                restarts
                    .after(error, history, Duration::from_secs(*seconds))
                    .ok()
                    .map(|delay| delay.as_secs())
            })
            .collect()
    }

    #[test]
    fn backoff_doubles_and_resets_after_a_long_run() {
        assert_eq!(
            delays(
                &RunHistory::default(),
                &ConnectError::failed(""),
                &[0, 0, 0, 0, 0, 0, 0, 61, 0]
            ),
            [1, 2, 4, 8, 16, 32, 60, 1, 2].map(Some)
        );
    }

    #[test]
    fn a_refused_login_is_tried_again_slowly_unless_it_locks_the_user() {
        let history = RunHistory::default();
        let refusal = ConnectError::config("")
            .with_slow_restart()
            .context("login");
        assert_eq!(
            delays(&history, &refusal, &[0, 0, 640, 0, 0, 0, 0, 0, 0, 901]),
            [30, 60, 120, 240, 480, 960, 1920, 3600, 3600, 30].map(Some)
        );
        assert_eq!(delays(&history, &refusal.permanent(), &[0]), [None]);
    }

    #[test]
    fn a_source_that_duplicates_records_backs_off_longer_or_stays_failed() {
        let history = RunHistory {
            repeats_records: true,
            ..RunHistory::default()
        };
        assert_eq!(
            delays(&history, &ConnectError::failed(""), &[61; 8]),
            [1, 2, 4, 8, 16, 32, 64, 128].map(Some)
        );
        assert_eq!(delays(&history, &ConnectError::data(""), &[0]), [None]);
    }

    #[test]
    fn a_zombie_and_a_source_that_has_finished_stay_failed() {
        for history in [
            RunHistory {
                is_zombie: true,
                ..RunHistory::default()
            },
            RunHistory {
                is_finished: true,
                ..RunHistory::default()
            },
        ] {
            assert_eq!(delays(&history, &ConnectError::failed(""), &[0]), [None]);
        }
    }
}
