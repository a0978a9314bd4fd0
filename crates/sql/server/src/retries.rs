//! Decides whether a failed persistent query restarts automatically.
//!
//! Without transactions each restart re-emits the rows since the last commit, so a recurring
//! failure would fill the output with duplicates.

use std::time::Duration;

use ottla_sql::SCHEMA_MISMATCH_KEY;
use ottla_sql_functions::{LARGE_ROWS_BYTES, ROW_BYTES, ROW_TIMEOUT};
use ottla_streams_core::StreamsError;

use crate::budgets::QUERY_BYTES_KEY;

/// After this much uptime a query counts as recovered, unless the same failure recurs.
const RECOVERED_AFTER: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(crate) struct RestartPolicy {
    last: Option<StreamsError>,
}

impl RestartPolicy {
    /// Records a failure, and returns whether automatic restarts must stop.
    pub(crate) fn should_stop_restarting(
        &mut self,
        failure: &StreamsError,
        ran_for: Duration,
        restart_would_duplicate: bool,
    ) -> bool {
        // Match on the message, because Streams converts callback errors to strings.
        let names = |keys: &[&str]| keys.iter().any(|key| failure.to_string().contains(key));
        if matches!(failure, StreamsError::Unavailable(_)) {
            return false;
        }
        let is_repeated = self
            .last
            .replace(failure.clone())
            .is_some_and(|last| last == *failure || ran_for < RECOVERED_AFTER);
        match failure {
            _ if names(&[ROW_BYTES, QUERY_BYTES_KEY, SCHEMA_MISMATCH_KEY]) => true,
            // A timeout or an exhausted shared budget may be transient.
            _ if names(&[ROW_TIMEOUT, LARGE_ROWS_BYTES]) => is_repeated,
            StreamsError::Record { .. } => restart_would_duplicate,
            _ => restart_would_duplicate && is_repeated,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_restarts_unless_it_keeps_writing_duplicates() {
        let waits = |failure: &dyn Fn(usize) -> StreamsError, restart_would_duplicate| {
            let mut retries = RestartPolicy::default();
            [0, 1].map(|partition| {
                retries.should_stop_restarting(
                    &failure(partition),
                    Duration::ZERO,
                    restart_would_duplicate,
                )
            })
        };

        let refused = |_| StreamsError::Cluster("the changelog is not authorized".to_owned());
        assert_eq!(waits(&refused, true), [false, true]);
        assert_eq!(waits(&refused, false), [false, false]);
        assert_eq!(
            waits(&|_| StreamsError::Unavailable("no broker".to_owned()), true),
            [false, false]
        );
        assert_eq!(
            waits(
                &|partition| StreamsError::State(format!("{ROW_TIMEOUT} in s-{partition}")),
                false
            ),
            [false, true]
        );
    }
}
