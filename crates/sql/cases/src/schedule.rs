//! Runs test cases concurrently, each on its own thread and with a timeout.

use std::collections::VecDeque;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::outcome::{CaseStatus, Outcome, Summary};

pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(30);
/// Higher than a small machine's core count, because REST cases mostly wait.
const CONCURRENCY: usize = 4;
/// The same as the main thread's stack.
const STACK_BYTES: usize = 8 << 20;

pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) work: Box<dyn FnOnce() -> CaseStatus + Send>,
}

impl Job {
    pub(crate) fn new(
        name: String,
        check: impl FnOnce() -> Result<(), String> + Send + 'static,
    ) -> Job {
        Job {
            name,
            work: Box::new(move || {
                check().map_or_else(CaseStatus::Failed, |()| CaseStatus::Passed)
            }),
        }
    }
}

/// Runs the jobs and reports in job order. A thread that times out is abandoned.
pub(crate) fn run_all(
    jobs: Vec<Job>,
    limit: Duration,
    report: &mut dyn FnMut(&Outcome),
) -> Summary {
    let mut jobs = jobs.into_iter();
    let mut running = VecDeque::new();
    let mut summary = Summary::default();
    loop {
        running.extend(
            jobs.by_ref()
                .take(CONCURRENCY - running.len())
                .map(|job| (job.name, Instant::now() + limit, spawn_case(job.work))),
        );

        let Some((name, deadline, result)) = running.pop_front() else {
            return summary;
        };
        let verdict = match result.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            Ok(verdict) => verdict,
            Err(RecvTimeoutError::Timeout) => {
                CaseStatus::Failed(format!("it has not ended after {} s", limit.as_secs()))
            }
            Err(RecvTimeoutError::Disconnected) => {
                CaseStatus::Failed("its thread could not start".to_owned())
            }
        };
        summary.count(&verdict);
        report(&Outcome { name, verdict });
    }
}

fn spawn_case(work: Box<dyn FnOnce() -> CaseStatus + Send>) -> Receiver<CaseStatus> {
    let (sender, result) = mpsc::channel();
    let run = move || {
        let verdict =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).unwrap_or_else(|panic| {
                let message = panic
                    .downcast_ref::<String>()
                    .map(String::as_str)
                    .or(panic.downcast_ref::<&str>().copied());
                CaseStatus::Failed(format!(
                    "it panicked: {}",
                    message.unwrap_or("without a message")
                ))
            });
        drop(sender.send(verdict));
    };

    drop(
        std::thread::Builder::new()
            .name("sql-case".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(run),
    );
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_that_panics_or_hangs_fails_alone() {
        let (_keep, never) = mpsc::channel::<()>();
        let hangs = Job::new("hangs".to_owned(), move || {
            never.recv().map_err(|error| error.to_string())
        });
        assert_eq!(run_all(vec![hangs], Duration::ZERO, &mut |_| {}).failed, 1);

        let jobs = vec![
            Job::new("a".to_owned(), || panic!("no")),
            Job::new("b".to_owned(), || Ok(())),
        ];
        let mut lines = Vec::new();
        run_all(jobs, TIME_LIMIT, &mut |outcome| {
            lines.push(outcome.to_string())
        });
        assert_eq!(lines, ["FAIL a: it panicked: no", "PASS b"]);
    }
}
