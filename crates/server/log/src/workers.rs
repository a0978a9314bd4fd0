//! Keeps a node's tasks running while file calls block the threads of its runtime.
//!
//! Tasks do file I/O inline, because a thread handoff costs more than most calls. A hung disk
//! therefore blocks the worker and every worker that waits for its locks, and Tokio does not
//! replace them. So the runtime keeps one spare worker parked until [`Workers::alarm`]. After that,
//! the workers only drive sockets and timers, and a bounded pool of threads polls each [`Task`].
//!
//! Invariant: a task that can call a disk, or take a lock of a log or a partition, is a [`Task`] or
//! is [`with_stall_protection`]. Otherwise it could block the spare worker too.

use std::collections::VecDeque;
use std::io;
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, TryLockError, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::storage::dir_health::stall::is_any_stalled;
use crate::storage::fs::calls;

const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The minimum number of threads that poll tasks during an alarm.
const MIN_POLLERS: usize = 8;
/// The maximum number of blocked pollers that get a replacement.
const MAX_REPLACED_POLLERS: usize = 128;
/// The limit of Tokio's blocking pool, which runs the pollers, fsyncs and background work.
const MAX_THREADS: usize = 1024;
/// How long an idle thread of that pool stays. Tokio wakes idle threads in turn, so with its usual
/// 10 seconds a few jobs per second keep every thread of a burst alive, with its memory.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(1);

static WORKERS: OnceLock<Workers> = OnceLock::new();
static IS_IN_STALL_MODE: AtomicBool = AtomicBool::new(false);
static IS_STOPPED: AtomicBool = AtomicBool::new(false);
/// The number of running polls on threads that are not workers.
static POLLS_WITHOUT_WORKER: AtomicUsize = AtomicUsize::new(0);

/// Manages a runtime's workers and its spare worker. There is at most one per process.
pub struct Workers {
    runtime: Handle,
    state: Mutex<State>,
    released: Condvar,
    tasks: Mutex<Vec<Weak<dyn Pollable>>>,
    pool: Mutex<Pool>,
}

/// The threads that poll tasks during an alarm.
#[derive(Default)]
struct Pool {
    due: VecDeque<Weak<dyn Pollable>>,
    threads: usize,
    blocked_threads: usize,
}

#[derive(Default)]
struct State {
    /// Whether the spare worker is parked, or about to be.
    is_spare_parked: bool,
    alarms: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn runtime_builder(workers: usize) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(workers)
        .max_blocking_threads(MAX_THREADS)
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .enable_all();
    builder
}

impl Workers {
    /// Starts a runtime with the default worker count plus a spare. Stop it with [`Workers::stop`].
    pub fn start() -> io::Result<Runtime> {
        let count = match std::env::var("TOKIO_WORKER_THREADS") {
            Ok(count) => count
                .parse::<NonZero<usize>>()
                .map_err(|_| io::Error::other("TOKIO_WORKER_THREADS must be a number above 0"))?,
            Err(_) => std::thread::available_parallelism().unwrap_or(NonZero::<usize>::MIN),
        };
        let runtime = runtime_builder(count.get() + 1).build()?;

        let new = || Workers {
            runtime: runtime.handle().clone(),
            state: Mutex::default(),
            released: Condvar::new(),
            tasks: Mutex::default(),
            pool: Mutex::default(),
        };
        WORKERS.get_or_init(new).calm();
        Ok(runtime)
    }

    /// Shuts the runtime down, with a timeout because a disk or DNS call may never return.
    ///
    /// Tokio shuts down its timers with the last worker, so a poll on any other thread
    /// could panic on a timer. The runtime is left running if such a poll may be in progress.
    pub fn stop(runtime: Runtime, timeout: Duration) {
        const STEPS: u32 = 100;

        IS_STOPPED.store(true, Ordering::SeqCst);
        if let Some(workers) = WORKERS
            .get()
            .filter(|workers| workers.runtime.id() == runtime.handle().id())
        {
            workers.release();
        }

        for _ in 0..STEPS {
            if POLLS_WITHOUT_WORKER.load(Ordering::SeqCst) == 0 && !is_any_stalled() {
                return runtime.shutdown_timeout(timeout);
            }
            std::thread::sleep(timeout / STEPS);
        }
        std::mem::forget(runtime);
    }

    /// Returns the workers of the caller's runtime, if [`Workers::start`] has made it.
    pub fn current() -> Option<&'static Workers> {
        WORKERS.get().filter(|workers| {
            Handle::try_current().is_ok_and(|current| current.id() == workers.runtime.id())
        })
    }

    /// Returns the number of workers, excluding the spare.
    pub fn count(&self) -> usize {
        self.runtime.metrics().num_workers() - 1
    }

    /// Releases the spare worker, and moves polls off the workers so that no more get blocked.
    pub fn alarm(&self) {
        if self.release() {
            // A blocked worker strands the task in its LIFO slot, which no wake-up reaches.
            let tasks = lock(&self.tasks).clone();
            tasks
                .iter()
                .filter_map(Weak::upgrade)
                .for_each(Pollable::schedule);
        }
    }

    /// Lets the pool grow by the number of threads that a stalled disk blocks.
    pub fn replace_blocked(&'static self, threads: usize) {
        lock(&self.pool).blocked_threads = threads.min(MAX_REPLACED_POLLERS);
        self.enqueue(None);
    }

    /// Queues a poll, and starts a poller if there is work and the limit allows it.
    fn enqueue(&'static self, task: Option<Weak<dyn Pollable>>) {
        let mut pool = lock(&self.pool);
        pool.due.extend(task);
        let max_threads = self.count().max(MIN_POLLERS) + pool.blocked_threads;
        if !pool.due.is_empty() && pool.threads < max_threads {
            pool.threads += 1;
            drop(pool);
            self.runtime.spawn_blocking(|| self.poll_due_tasks());
        }
    }

    fn poll_due_tasks(&self) {
        let _counted = PollWithoutWorker::begin();
        let mut pool = lock(&self.pool);
        while let Some(task) = pool.due.pop_front() {
            drop(pool);
            // `block_on` applies Tokio's budget, so that a busy connection yields the thread.
            let is_due = task
                .upgrade()
                .is_some_and(|task| self.runtime.block_on(async { task.poll_in_pool() }));
            pool = lock(&self.pool);
            if is_due {
                pool.due.push_back(task);
            }
        }
        pool.threads -= 1;
    }

    /// Unparks the spare worker. Returns whether it was parked.
    fn release(&self) -> bool {
        let mut state = lock(&self.state);
        // After the stop, polls return to the workers, which the timers outlive.
        IS_IN_STALL_MODE.store(!IS_STOPPED.load(Ordering::SeqCst), Ordering::SeqCst);
        state.alarms += 1;
        self.released.notify_all();
        std::mem::take(&mut state.is_spare_parked)
    }

    /// Ends an alarm. Call it only when no worker is blocked.
    pub fn calm(&'static self) {
        let mut state = lock(&self.state);
        if !state.is_spare_parked {
            state.is_spare_parked = true;
            self.runtime.spawn(self.park_spare_worker(state.alarms));
        }
    }

    /// Parks a worker as the spare until the next alarm.
    async fn park_spare_worker(&'static self, alarms: u64) {
        // Yielding empties this worker's LIFO slot, which other workers cannot steal from.
        tokio::task::yield_now().await;

        // This worker may have been driving I/O and timers. An external spawn wakes another.
        let woken = std::thread::Builder::new().spawn(|| drop(self.runtime.spawn(async {})));

        let mut state = lock(&self.state);
        if woken.is_err() {
            state.is_spare_parked = false;
        } else if state.alarms == alarms {
            IS_IN_STALL_MODE.store(false, Ordering::SeqCst);
            drop(
                self.released
                    .wait_while(state, |state| state.alarms == alarms),
            );
        }
    }

    fn add(&self, task: Weak<dyn Pollable>) {
        let mut tasks = lock(&self.tasks);
        // Forget ended tasks instead of growing, and leave room so that this scan stays rare.
        if tasks.len() == tasks.capacity() {
            tasks.retain(|known| known.strong_count() > 0);
            let left = tasks.len();
            tasks.reserve(left);
        }
        tasks.push(task);
    }
}

#[inline]
fn is_alarmed() -> bool {
    IS_IN_STALL_MODE.load(Ordering::SeqCst) && Workers::current().is_some()
}

struct PollWithoutWorker;

impl PollWithoutWorker {
    fn begin() -> PollWithoutWorker {
        POLLS_WITHOUT_WORKER.fetch_add(1, Ordering::SeqCst);
        PollWithoutWorker
    }
}

impl Drop for PollWithoutWorker {
    fn drop(&mut self) {
        POLLS_WITHOUT_WORKER.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Keeps `work` from blocking a worker during a disk stall. For rare futures outside a [`Task`].
pub async fn with_stall_protection<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    std::future::poll_fn(|context| {
        let _counted = PollWithoutWorker::begin();
        let mut poll = || calls::step(|| work.as_mut().poll(context));
        if is_alarmed() {
            tokio::task::block_in_place(poll)
        } else {
            poll()
        }
    })
    .await
}

/// Awaits `work`, or returns `None` once `is_stalled` reports a stalled disk.
pub async fn run_unless_stalled<T>(
    is_stalled: impl Fn() -> bool,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    loop {
        match tokio::time::timeout(STALL_CHECK_INTERVAL, &mut work).await {
            Ok(output) => return Some(output),
            Err(_) if is_stalled() => return None,
            Err(_) => {}
        }
    }
}

/// Wraps a future so that it neither starves nor blocks other tasks when a disk hangs.
pub struct Task<T> {
    shared: Arc<Shared<T>>,
    has_waker: bool,
}

struct Shared<T> {
    /// Locked during each poll.
    work: Mutex<TaskState<T>>,
    /// The wake-ups that the pool has not served. Above 0, the task is queued or running there.
    wake_ups: AtomicUsize,
    /// The waker of the spawned task.
    waker: Mutex<Option<Waker>>,
}

enum TaskState<T> {
    Running(Pin<Box<dyn Future<Output = T> + Send>>),
    Ended(Option<T>),
}

impl<T> TaskState<T> {
    /// Polls the future unless it has ended, and returns whether it has ended now.
    #[inline]
    fn advance(&mut self, context: &mut Context<'_>) -> bool {
        let TaskState::Running(work) = self else {
            return true;
        };
        let Poll::Ready(output) = calls::step(|| work.as_mut().poll(context)) else {
            return false;
        };
        *self = TaskState::Ended(Some(output));
        true
    }
}

impl<T: Send + 'static> Task<T> {
    pub fn new(work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        Task::from_boxed(Box::pin(work))
    }

    fn from_boxed(work: Pin<Box<dyn Future<Output = T> + Send>>) -> Task<T> {
        let shared = Arc::new(Shared {
            work: Mutex::new(TaskState::Running(work)),
            wake_ups: AtomicUsize::new(0),
            waker: Mutex::default(),
        });
        // An alarm must not move the tasks of another runtime to this one.
        let workers = match Handle::try_current() {
            Ok(_) => Workers::current(),
            Err(_) => WORKERS.get(),
        };
        if let Some(workers) = workers {
            workers.add(Arc::<Shared<T>>::downgrade(&shared));
        }
        Task {
            shared,
            has_waker: false,
        }
    }
}

impl<T: Send + 'static> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        if !self.has_waker || is_alarmed() {
            self.has_waker = true;
            *lock(&self.shared.waker) = Some(context.waker().clone());
        }

        match self.shared.work.try_lock() {
            Ok(mut work) => {
                if !is_alarmed() && !work.advance(context) {
                    return Poll::Pending;
                }
                if let TaskState::Ended(output) = &mut *work {
                    return output.take().map_or(Poll::Pending, Poll::Ready);
                }
            }
            Err(TryLockError::WouldBlock) => {}
            Err(TryLockError::Poisoned(_)) => panic!("the task has panicked on another thread"),
        }

        // There is an alarm, or a thread of the pool is polling the task.
        Arc::clone(&self.shared).schedule();
        Poll::Pending
    }
}

impl<T> Drop for Task<T> {
    /// Waits for a poll in the pool, so that an aborted task changes nothing afterwards.
    fn drop(&mut self) {
        match self.shared.work.try_lock() {
            Ok(mut work) => *work = TaskState::Ended(None),
            Err(TryLockError::WouldBlock) => {
                tokio::task::block_in_place(|| *lock(&self.shared.work) = TaskState::Ended(None))
            }
            Err(TryLockError::Poisoned(_)) => {}
        }
    }
}

/// A type-erased [`Task`].
trait Pollable: Send + Sync {
    fn wake_spawned_task(&self);
    /// Requests a poll in the pool.
    fn schedule(self: Arc<Self>);
    /// Polls the future on behalf of the spawned task. Returns whether it was woken meanwhile.
    fn poll_in_pool(self: Arc<Self>) -> bool;
}

impl<T: Send + 'static> Pollable for Shared<T> {
    fn wake_spawned_task(&self) {
        let waker = lock(&self.waker).clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn schedule(self: Arc<Self>) {
        let was_idle = self.wake_ups.fetch_add(1, Ordering::SeqCst) == 0;
        if was_idle && let Some(workers) = WORKERS.get() {
            workers.enqueue(Some(Arc::<Self>::downgrade(&self)));
        }
    }

    fn poll_in_pool(self: Arc<Self>) -> bool {
        let served = self.wake_ups.load(Ordering::SeqCst);
        let waker = Waker::from(Arc::new(PoolWaker(Arc::<Self>::downgrade(&self))));
        let is_pending = || {
            self.work
                .try_lock()
                .is_ok_and(|mut work| !work.advance(&mut Context::from_waker(&waker)))
        };

        // The spawned task collects the output or the panic. If it holds the lock, it polls again.
        let stays_in_pool = IS_IN_STALL_MODE.load(Ordering::SeqCst)
            && catch_unwind(AssertUnwindSafe(is_pending)).unwrap_or(false);
        if !stays_in_pool {
            self.wake_spawned_task();
        }
        self.wake_ups.fetch_sub(served, Ordering::SeqCst) != served
    }
}

struct PoolWaker(Weak<dyn Pollable>);

impl Wake for PoolWaker {
    fn wake(self: Arc<Self>) {
        let Some(task) = self.0.upgrade() else { return };
        if IS_IN_STALL_MODE.load(Ordering::SeqCst) {
            task.schedule()
        } else {
            task.wake_spawned_task()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn the_threads_of_a_burst_exit_although_a_few_jobs_keep_coming() {
        const BURST: usize = 40;
        let (exit, exits) = mpsc::channel();
        let runtime = runtime_builder(1)
            .on_thread_stop(move || exit.send(()).unwrap_or_default())
            .build()
            .expect("a runtime");

        let all_started = Arc::new(std::sync::Barrier::new(BURST + 1));
        for _ in 0..BURST {
            let all_started = Arc::clone(&all_started);
            runtime.spawn_blocking(move || all_started.wait());
        }
        all_started.wait();

        let mut exited = 0;
        let has_shrunk = (0..600).any(|_| {
            runtime.spawn_blocking(|| {});
            std::thread::sleep(Duration::from_millis(100));
            exited += exits.try_iter().count();
            exited >= BURST / 2
        });
        assert!(has_shrunk, "only {exited} threads have exited");
    }

    #[test]
    fn tasks_run_although_every_worker_is_blocked_and_none_panics_at_the_stop() {
        let runtime = Workers::start().expect("a runtime");
        let workers = WORKERS.get().expect("started");
        let count = runtime.metrics().num_workers() - 1;
        let (events, seen) = mpsc::channel();
        let disk = Arc::new(Mutex::new(()));
        let hang = lock(&disk);

        // Each task wakes another into its worker's LIFO slot before it blocks.
        let block = || {
            let (wake, woken) = oneshot::channel();
            let disk = Arc::clone(&disk);
            let waiting = events.clone();
            let blocking = events.clone();
            runtime.spawn(Task::new(async move {
                waiting.send("waits").expect("received");
                woken.await.expect("sent");
                tokio::time::sleep(Duration::from_millis(1)).await;
                waiting.send("ran").expect("received");
            }));
            assert_eq!(seen.recv(), Ok("waits"));

            runtime.spawn(Task::new(async move {
                blocking.send("blocks").expect("received");
                wake.send(()).expect("received");
                drop(lock(&disk));
            }))
        };

        let await_events = |count: usize| {
            (0..count).for_each(|_| assert!(seen.recv_timeout(Duration::from_secs(60)).is_ok()))
        };
        let mut blocked = vec![block()];
        await_events(1);
        workers.alarm();
        await_events(1);

        for _ in 0..=count {
            workers.replace_blocked(blocked.len() + 1);
            blocked.push(block());
            await_events(2);
        }

        drop(hang);
        blocked
            .into_iter()
            .for_each(|task| runtime.block_on(task).expect("ended"));

        let (hang, late_disk) = (lock(&disk), Arc::clone(&disk));
        runtime.spawn(Task::new(async move {
            events.send("blocks").expect("received");
            drop(lock(&late_disk));
            tokio::time::sleep(Duration::from_millis(1)).await;
            events.send("ran").expect("received");
        }));
        await_events(1);
        Workers::stop(runtime, Duration::from_millis(500));
        drop(hang);
        await_events(1);
    }
}
