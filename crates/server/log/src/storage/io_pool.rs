//! A bounded pool of threads that wait for one disk, so that request threads do not have to.
//!
//! Jobs start in the order of their submission, unless one is urgent. Threads start on demand and
//! exit when idle.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

/// Four readers saturate a small machine's disk. More would lengthen its queue, in which the file
/// system's journal waits too, and appends wait for the journal. Larger machines have faster disks,
/// and the readers also verify checksums.
pub(super) type ReadPool = IoPool<4, 16>;

/// A pool whose limit is one thread for every two cores, but between `MIN` and `MAX`.
#[derive(Clone, Default)]
pub(super) struct IoPool<const MIN: usize, const MAX: usize = MIN>(Arc<(Mutex<State>, Condvar)>);

#[derive(Default)]
struct State {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
    idle_threads: usize,
}

impl<const MIN: usize, const MAX: usize> IoPool<MIN, MAX> {
    fn max_threads(cores: usize) -> usize {
        (cores / 2).clamp(MIN, MAX)
    }

    pub(super) fn submit(&self, job: Box<dyn FnOnce() + Send>) {
        self.submit_with_priority(false, job);
    }

    pub(super) fn submit_with_priority(&self, is_urgent: bool, job: Box<dyn FnOnce() + Send>) {
        let (state, has_job) = &*self.0;
        let mut state = state.lock();
        if state.jobs.len() >= state.idle_threads && state.threads < Self::max_threads(*CORES) {
            let pool = self.clone();
            let spawned = std::thread::Builder::new()
                .name("disk-io".to_owned())
                .spawn(move || pool.run_jobs());
            if spawned.is_ok() {
                state.threads += 1;
            }
        }
        if state.threads == 0 {
            // The process cannot start a thread, so the caller runs the job.
            drop(state);
            return job();
        }

        if is_urgent {
            state.jobs.push_front(job);
        } else {
            state.jobs.push_back(job);
        }
        drop(state);
        has_job.notify_one();
    }

    /// Runs `job` in the pool, unless the caller stops waiting before it starts.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let (sender, result) = tokio::sync::oneshot::channel();
        self.submit(Box::new(move || {
            if !sender.is_closed() {
                let _ = sender.send(job());
            }
        }));
        result.await.expect("the job does not panic")
    }

    pub(super) fn has_backlog(&self) -> bool {
        let (state, _) = &*self.0;
        !state.lock().jobs.is_empty()
    }

    fn run_jobs(&self) {
        let (state, has_job) = &*self.0;
        loop {
            let mut state = state.lock();
            state.idle_threads += 1;
            has_job.wait_while_for(&mut state, |state| state.jobs.is_empty(), IDLE_TIMEOUT);
            state.idle_threads -= 1;

            let Some(job) = state.jobs.pop_front() else {
                state.threads -= 1;
                return;
            };
            drop(state);
            let _ = catch_unwind(AssertUnwindSafe(job));
        }
    }
}

impl<const MIN: usize, const MAX: usize> std::fmt::Debug for IoPool<MIN, MAX> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("IoPool").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn only_the_read_pool_grows_with_the_cores() {
        let cores = [1, 8, 16, 256];
        assert_eq!(cores.map(ReadPool::max_threads), [4, 4, 8, 16]);
        assert_eq!(cores.map(IoPool::<1>::max_threads), [1; 4]);
    }

    #[test]
    fn an_urgent_job_overtakes_the_waiting_ones() {
        let pool = IoPool::<1>::default();
        let (sender, order) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let started = sender.clone();
        pool.submit(Box::new(move || {
            started.send(0).expect("received");
            let _ = released.recv();
        }));
        assert_eq!(order.recv(), Ok(0));

        for number in 1..=3 {
            let sender = sender.clone();
            let job = move || sender.send(number).expect("received");
            pool.submit_with_priority(number == 3, Box::new(job));
        }
        drop((release, sender));
        assert_eq!(Vec::from_iter(order), [3, 1, 2]);
    }

    #[test]
    fn blocked_jobs_take_a_bounded_number_of_threads_and_all_run_later() {
        let pool = ReadPool::default();
        let disk = Arc::new(Mutex::new(()));
        let (sender, finished) = mpsc::channel();
        let hang = disk.lock();
        for _ in 0..100 {
            let disk = Arc::clone(&disk);
            let sender = sender.clone();
            pool.submit(Box::new(move || {
                drop(disk.lock());
                sender.send(()).expect("received");
            }));
        }
        assert_eq!(pool.0.0.lock().threads, ReadPool::max_threads(*CORES));
        drop((hang, sender));
        assert_eq!(finished.iter().count(), 100);
    }
}
