//! Keeps reads that miss the page cache ("cold" reads) off the request threads.
//!
//! A fetch first reads without waiting. After a miss, the directory's read pool repeats that read,
//! which loads and verifies the records, and the fetch reads again. The response thus never has
//! offsets or leadership from before the wait.
//!
//! A fetch that may not be sent, because of `min_bytes` or a quota, only plans its reads: it learns
//! their sizes from the batches' positions, and nothing is loaded or verified.
//!
//! Invariant: a planned read returns no records, so unverified ones cannot be sent.
//! Invariant: the read after a load may wait, so a fetch makes progress however small the cache is.
//! Invariant: the pool loads index pages without the segment's lock, which appends need too.
//! Invariant: a slow read in the pool does not stall its directory, so cached traffic goes on.
//!
//! Differs: Kafka waits for the disk on its request and network threads.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_wire::protocol::records::Records;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::Log;
use super::read::{FetchIsolation, ReadInfo, ReadParams};
use crate::storage::errors::ReadError;
use crate::storage::fs;
use crate::storage::fs::page_cache::{self, CacheMiss, MayWait};

/// After this many cache misses, a lookup in the pool waits for the disk while it holds its locks.
const MAX_MISSES: usize = 32;
const MAX_READ_AHEAD_BYTES: usize = 4 << 20;
/// How long a finished load is kept for the next fetch of a follower that did not wait for it.
const UNUSED_LOAD_TIMEOUT_MS: u64 = 1000;

thread_local! {
    /// Set within [`defer_cold_read`].
    static SCOPE: Cell<Option<ReadScope>> = const { Cell::new(None) };
    static DEFERRED: Cell<Option<ColdRead>> = const { Cell::new(None) };
}

/// What a fetch knows about the records that it will send. Recently written records need no
/// verification, so a read returns those regardless.
#[derive(Clone, Copy, Default)]
pub struct ReadScope {
    /// A read of fewer bytes is only planned.
    pub plan_below_bytes: usize,
    /// The fetch sends no batch after the one with this offset.
    pub last_offset: Option<i64>,
}

/// A read that needs the disk, or that was only planned. Pass it to [`Log::start_load`].
#[derive(Clone, Copy)]
pub struct ColdRead {
    params: ReadParams,
    isolation: FetchIsolation,
    /// The size of the records if the read was only planned, and otherwise 0.
    pub planned_bytes: usize,
    /// Whether the read reaches the end of the log.
    is_at_end: bool,
}

impl ColdRead {
    fn covers(&self, other: &ColdRead) -> bool {
        (self.params.fetch_offset, self.isolation) == (other.params.fetch_offset, other.isolation)
            && self.params.is_consumer == other.params.is_consumer
            && self.params.last_offset == other.params.last_offset
            && self.params.max_bytes >= other.params.max_bytes
            && (self.params.min_one_message || !other.params.min_one_message)
    }
}

/// A cold read in the pool. Keep it until the read has been repeated.
pub struct Load {
    read: ColdRead,
    /// The size limit of the load, which may be below that of `read`.
    max_bytes: usize,
    result: watch::Receiver<Option<LoadOutcome>>,
    is_used: AtomicBool,
}

#[derive(Clone, Copy, Default)]
struct LoadOutcome {
    /// On the monotonic clock.
    finished_ms: u64,
    verified_bytes: usize,
}

impl Load {
    /// Returns `None` while the load is running.
    fn outcome(&self) -> Option<LoadOutcome> {
        // The job ends without a result only if it panics.
        let has_ended = self.result.has_changed().is_err();
        self.result
            .borrow()
            .or(has_ended.then(LoadOutcome::default))
    }

    pub async fn finished(&self) {
        let _ = self.result.clone().wait_for(Option::is_some).await;
    }
}

/// The running and recently finished loads of a log. Most logs never have one.
#[derive(Default)]
pub(super) struct Loads(OnceLock<Box<Mutex<Vec<Arc<Load>>>>>);

/// Runs `fetch`, in which [`Log::read`] returns no records instead of waiting for the disk. Also
/// returns the read to which that happened.
#[inline]
pub fn defer_cold_read<T>(scope: ReadScope, fetch: impl FnOnce() -> T) -> (T, Option<ColdRead>) {
    struct Reset;
    impl Drop for Reset {
        #[inline]
        fn drop(&mut self) {
            SCOPE.set(None);
        }
    }

    SCOPE.set(Some(scope));
    let _reset = Reset;
    (fetch(), DEFERRED.take())
}

/// Runs `read` on a thread of the pool. After each cache miss it loads those bytes and starts over.
fn read_in_pool<T, E>(read: impl Fn() -> Result<T, E>) -> Result<T, E> {
    let mut previous = None;
    for _ in 0..MAX_MISSES {
        let miss = match page_cache::attempt(MayWait::ToOpenFiles, &read) {
            Ok(result) => return result,
            // Loading did not help, so the read has to wait.
            Err(miss) if previous.as_ref() == Some(&miss) => break,
            Err(miss) => previous.insert(miss),
        };
        let CacheMiss::Bytes(path, bytes) = miss else {
            break;
        };
        let Ok(file) = fs::open(path) else { break };
        page_cache::load(&file, bytes.clone());
    }
    read()
}

impl Log {
    /// Reads as usual, except within [`defer_cold_read`].
    #[inline]
    pub(super) fn read_or_defer(
        &self,
        mut params: ReadParams,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        let read = |params| self.read_with_params(params, isolation);
        let Some(scope) = SCOPE.get().filter(|_| !params.is_empty()) else {
            return read(params);
        };
        params.last_offset = scope.last_offset;

        let without_records = || {
            read(ReadParams {
                max_bytes: 0,
                min_one_message: false,
                ..params
            })
        };

        // A stalled disk cannot load anything for a follower. Verifying the records shows that they
        // are cached, so that sending them does not wait either.
        if isolation == FetchIsolation::LogEnd && self.dir_health.may_block() {
            let verified = ReadParams {
                trusts_fresh: false,
                ..params
            };
            return page_cache::attempt(MayWait::Never, || read(verified))
                .unwrap_or_else(|_| without_records());
        }

        let mut cold = ColdRead {
            params,
            isolation,
            planned_bytes: 0,
            is_at_end: false,
        };
        let loads = self.loads.0.get();
        let known_load = loads.and_then(|loads| self.find_load(&mut loads.lock(), &cold));
        // If the read pool has finished this read, use its result. If it has not started it, try
        // the page cache. Every case that does not return defers the read.
        if let Some(load) = known_load {
            if let Some(LoadOutcome { verified_bytes, .. }) = load.outcome() {
                load.is_used.store(true, Ordering::Relaxed);
                return read(ReadParams {
                    verified_bytes,
                    max_bytes: params.max_bytes.min(load.max_bytes.max(verified_bytes)),
                    ..params
                });
            }
        } else {
            let planned = ReadParams {
                plan_below_bytes: scope.plan_below_bytes,
                ..params
            };
            match page_cache::attempt(MayWait::Never, || read(planned)) {
                Ok(result) => return result,
                Err(CacheMiss::Unverified(bytes)) => cold.planned_bytes = bytes,
                Err(CacheMiss::Bytes(path, bytes)) => {
                    let active = self.active();
                    cold.is_at_end = path == active.path()
                        && active.size_bytes().saturating_sub(bytes.start)
                            <= params.max_bytes as u64;
                }
                // Where the system cannot tell, assume that only the active segment is cached.
                Err(CacheMiss::Unsupported)
                    if params.fetch_offset >= self.active().base_offset() =>
                {
                    return read(params);
                }
                Err(_) => {}
            }
        }

        let info = without_records()?;
        DEFERRED.set(Some(cold));
        Ok(info)
    }

    /// Returns whether a read could wait for a lock, which a stalled disk may never release.
    pub fn has_locked_indexes(&self) -> bool {
        self.epochs.try_lock().is_none()
            || self.segments().values().any(|segment| segment.is_locked())
    }

    /// Forgets the loads that nobody needs any more, and returns one that covers `read`.
    fn find_load(&self, loads: &mut Vec<Arc<Load>>, read: &ColdRead) -> Option<Arc<Load>> {
        loads.retain(|load| {
            let Some(outcome) = load.outcome() else {
                return true;
            };
            let is_awaited = Arc::strong_count(load) > 1;
            is_awaited
                || (!load.is_used.load(Ordering::Relaxed)
                    && self.clock.monotonic_ms() < outcome.finished_ms + UNUSED_LOAD_TIMEOUT_MS)
        });
        loads.iter().find(|load| load.read.covers(read)).cloned()
    }

    /// Has the pool load and verify up to `max_bytes` of the records of `read`, but at least one
    /// batch, unless it already does.
    pub fn start_load(self: Arc<Log>, mut read: ColdRead, max_bytes: usize) -> Arc<Load> {
        let mut loads = self.loads.0.get_or_init(Box::default).lock();
        if let Some(load) = self.find_load(&mut loads, &read) {
            return load;
        }

        // This partition may be the first of the next response. Bytes from the disk are verified.
        read.params.min_one_message = true;
        read.params.trusts_fresh = false;
        let (sender, result) = watch::channel(None);
        let load = Arc::new(Load {
            read,
            max_bytes,
            result,
            is_used: AtomicBool::new(false),
        });
        loads.push(Arc::clone(&load));
        drop(loads);
        read.params.max_bytes = max_bytes;

        // XFS reports cached pages as missing during a write, so a reader at the end of the log can
        // get here too. It must not wait behind replays.
        let pool = self.dir_health.read_pool.clone();
        let job = move || self.run_load(read, &sender);
        pool.submit_with_priority(read.is_at_end, Box::new(job));
        load
    }

    /// Loads and verifies the records of `read` on a thread of the pool.
    fn run_load(&self, read: ColdRead, sender: &watch::Sender<Option<LoadOutcome>>) {
        // The repeated read reports any error.
        let records = read_in_pool(|| self.read_with_params(read.params, read.isolation))
            .map(|info| info.records)
            .unwrap_or_default();
        sender.send_replace(Some(LoadOutcome {
            finished_ms: self.clock.monotonic_ms(),
            verified_bytes: records.len(),
        }));

        // Read ahead while the response is sent, unless other reads keep the disk busy.
        if let Records::File(slice) = records
            && !self.dir_health.read_pool.has_backlog()
        {
            let end = slice.position + slice.len as u64;
            let ahead_bytes = slice.len.min(MAX_READ_AHEAD_BYTES) as u64;
            page_cache::load(&slice.file, end..end + ahead_bytes);
        }
    }

    /// Runs a lookup on this thread if its data is cached, and otherwise in the pool.
    pub async fn look_up<T: Send + 'static, E: Send + 'static>(
        self: &Arc<Log>,
        lookup: impl Fn(&Log) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        if let Ok(result) = page_cache::attempt(MayWait::Never, || lookup(self)) {
            return result;
        }
        let log = Arc::clone(self);
        self.dir_health
            .read_pool
            .run(move || read_in_pool(|| lookup(&log)))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::config::LogConfig;
    use crate::storage::log::tests::{Fixture, START_MS, bytes_of, plain_batch, produce};

    /// Returns a log of several segments, whose files are closed.
    fn cold_log(fixture: &Fixture) -> Arc<Log> {
        let log = fixture.open();
        (0..20).for_each(|n| _ = produce(&log, &plain_batch(START_MS + n, &["a value"])));
        log.all_segments()
            .iter()
            .for_each(|segment| segment.release_files().expect("closed"));
        Arc::new(log)
    }

    fn fixture() -> Fixture {
        Fixture::new(LogConfig {
            segment_bytes: 300,
            index_interval_bytes: 0,
            ..LogConfig::default()
        })
    }

    #[tokio::test]
    async fn a_cold_read_returns_its_records_after_one_shared_load() {
        let fixture = fixture();
        let log = cold_log(&fixture);
        let read = || {
            log.read(1, 1000, true, FetchIsolation::HighWatermark)
                .expect("read")
        };
        let (info, cold) = defer_cold_read(ReadScope::default(), read);
        assert!(info.records.is_empty() && info.high_watermark == 20 && log.is_online());
        let loads = [(); 2].map(|()| Arc::clone(&log).start_load(cold.expect("deferred"), 1000));
        assert!(Arc::ptr_eq(&loads[0], &loads[1]));
        loads[0].finished().await;
        // Even another miss does not defer the read again.
        log.all_segments()[0].release_files().expect("closed");
        let (info, cold) = defer_cold_read(ReadScope::default(), read);
        assert!(cold.is_none() && !info.records.is_empty());
        assert_eq!(bytes_of(&info.records), bytes_of(&read().records));
    }

    #[tokio::test]
    async fn corruption_that_the_pool_finds_is_not_served() {
        let fixture = fixture();
        let log = cold_log(&fixture);
        fs::faults::flip_bit(log.all_segments()[0].path(), 70, 0);
        let read = || {
            defer_cold_read(ReadScope::default(), || {
                log.read(0, 1000, true, FetchIsolation::HighWatermark)
            })
        };
        Arc::clone(&log)
            .start_load(read().1.expect("deferred"), 1000)
            .finished()
            .await;
        assert!(matches!(read().0, Err(ReadError::Storage(error)) if error.is_damage()));
    }

    #[tokio::test]
    async fn a_read_returns_no_more_than_its_load_has_verified() {
        let fixture = fixture();
        let log = cold_log(&fixture);
        let batch_bytes = plain_batch(START_MS, &["a value"]).len();
        let read = || {
            defer_cold_read(ReadScope::default(), || {
                log.read(0, 1000, false, FetchIsolation::HighWatermark)
                    .expect("read")
            })
        };

        for (max_bytes, expected) in [(2 * batch_bytes, 2 * batch_bytes), (1, batch_bytes)] {
            log.all_segments()[0].release_files().expect("closed");
            log.loads
                .0
                .get()
                .into_iter()
                .for_each(|loads| loads.lock().clear());

            let load = Arc::clone(&log).start_load(read().1.expect("deferred"), max_bytes);
            load.finished().await;
            assert_eq!(read().0.records.len(), expected);
        }
    }

    #[test]
    fn a_planned_read_has_a_size_and_verifies_nothing() {
        let fixture = fixture();
        let log = fixture.open();
        let batch = plain_batch(START_MS, &["a value"]);
        let planned = |plan_below_bytes| {
            let read = || log.read(0, 1000, true, FetchIsolation::HighWatermark);
            let scope = ReadScope {
                plan_below_bytes,
                last_offset: None,
            };
            let (info, cold) = defer_cold_read(scope, read);
            (
                info.map(|info| info.records.len()).ok(),
                cold.map_or(0, |cold| cold.planned_bytes),
            )
        };

        produce(&log, &batch);
        assert_eq!(planned(usize::MAX), (Some(batch.len()), 0), "it is recent");

        log.age();
        log.age();
        assert_eq!(planned(batch.len()), (Some(batch.len()), 0));

        fs::faults::flip_bit(log.active().path(), 70, 0);
        assert_eq!(planned(batch.len() + 1), (Some(0), batch.len()));
        assert!(!log.has_damage());
        assert_eq!(planned(0), (None, 0));
    }

    #[test]
    fn a_stalled_disk_serves_a_follower_only_from_the_cache() {
        // A file system in memory cannot tell what is cached.
        let fixture = Fixture {
            dir: tempfile::tempdir().expect("temporary directory"),
            ..fixture()
        };
        let log = cold_log(&fixture);
        let read = || {
            log.read(0, 1000, true, FetchIsolation::LogEnd)
                .expect("read")
        };
        let read_while_stalled = || {
            log.dir_health.set_stall(true, 0);
            let (info, cold) = defer_cold_read(ReadScope::default(), read);
            log.dir_health.set_stall(false, 0);
            assert!(cold.is_none());
            info.records.len()
        };

        assert_eq!(read_while_stalled(), 0, "the file is closed");

        let cached_bytes = read().records.len();
        let file = log.all_segments()[0].file().expect("open");
        let knows_cache = ottla_sys::files::read_cached(&file, &mut [0], 0).is_ok();
        assert_eq!(
            read_while_stalled(),
            if knows_cache { cached_bytes } else { 0 }
        );

        assert!(!log.has_locked_indexes());
        let _epochs = log.epochs();
        assert!(log.has_locked_indexes());
    }

    #[tokio::test]
    async fn a_read_ends_with_the_last_batch_that_the_fetch_can_send() {
        let fixture = fixture();
        let log = cold_log(&fixture);
        let scope = ReadScope {
            plan_below_bytes: 0,
            last_offset: Some(1),
        };
        let read = || defer_cold_read(scope, || log.read(0, 1000, true, FetchIsolation::LogEnd));

        let load = Arc::clone(&log).start_load(read().1.expect("deferred"), 1000);
        load.finished().await;
        assert_eq!(
            read().0.expect("read").records.len(),
            2 * plain_batch(START_MS, &["a value"]).len()
        );
    }

    #[tokio::test]
    async fn a_cold_lookup_runs_in_the_pool() {
        let fixture = fixture();
        let log = cold_log(&fixture);
        let found = log
            .look_up(|log| {
                log.offset_for_timestamp(START_MS + 5)
                    .map(|found| (found, std::thread::current()))
            })
            .await;
        let (found, thread) = found.expect("read");
        assert_eq!(
            (found.map(|found| found.offset), thread.name()),
            (Some(5), Some("disk-io"))
        );
    }
}
