//! An in-memory cache of manifests, indexes and blocks, with a shared memory budget.
//!
//! A quarter of the budget is for in-flight downloads, and the rest for cached entries. Each
//! download runs in its own task, so readers share it and it continues if a fetch times out.
//!
//! Invariant: a failed download leaves no entry.
//! Invariant: a download never waits for another entry, because both could need the same budget.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::error::RemoteError;

/// The estimated memory overhead of a cache entry, in bytes.
const ENTRY_OVERHEAD: u64 = 256;
/// The minimum memory reserved per download, which limits the number of concurrent requests.
const MIN_RESERVATION_BYTES: u64 = 256 << 10;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EntryKind {
    Manifest,
    Index,
    Block,
}

/// The cache key: (segment id, entry kind, number within that kind).
pub(crate) type Key = (Uuid, EntryKind, u64);

/// A download that returns a checked value and its size in memory.
pub(crate) type Download<T> = BoxFuture<'static, Result<(T, u64), RemoteError>>;

type Value = Arc<dyn Any + Send + Sync>;
type DownloadResult = Option<Result<Value, RemoteError>>;

/// The limits for one [`EntryKind`], within the budget.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    pub(crate) max_bytes: Option<u64>,
    pub(crate) max_entries: Option<u64>,
    /// How long an unused entry stays cached.
    pub(crate) retention: Option<Duration>,
    /// How long a reader waits for a download.
    pub(crate) timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheStats {
    pub hits: u64,
    /// The number of cache misses, each of which starts a download.
    pub misses: u64,
    /// The cache size, including the reservations of running downloads.
    pub size_bytes: u64,
    pub budget_bytes: u64,
}

pub(crate) struct Cache {
    budget: u64,
    /// The memory budget for in-flight downloads, at one permit per KiB.
    downloads: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    entries: BTreeMap<Key, Entry>,
    pools: [Pool; 3],
    tick: u64,
    /// The number of prefetched bytes that have not been read yet.
    unread: u64,
    hits: u64,
    misses: u64,
    has_expiry_task: bool,
}

#[derive(Default)]
struct Pool {
    limits: Limits,
    bytes: u64,
    /// The completed entries in LRU order, keyed by access counter.
    by_use: BTreeMap<u64, (Key, Instant)>,
}

struct Entry {
    outcome: watch::Receiver<DownloadResult>,
    /// The access counter at the entry's last use, or `None` while it is downloading.
    tick: Option<u64>,
    weight: u64,
    unread: u64,
}

impl Cache {
    pub(crate) fn new(budget: u64, limits: [Limits; 3]) -> Arc<Cache> {
        let state = State {
            pools: limits.map(|limits| Pool {
                limits,
                ..Pool::default()
            }),
            ..State::default()
        };
        Arc::new(Cache {
            budget,
            downloads: Semaphore::new(permits_for_bytes(budget / 4) as usize),
            state: Mutex::new(state),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn change_limits(&self, kind: EntryKind, change: impl FnOnce(&mut Limits)) {
        let mut state = self.lock();
        change(&mut state.pools[kind as usize].limits);
        state.evict(self.budget);
    }

    pub(crate) fn stats(&self) -> CacheStats {
        let reserved = (u64::from(permits_for_bytes(self.budget / 4))
            - self.downloads.available_permits() as u64)
            << 10;
        let state = self.lock();
        CacheStats {
            hits: state.hits,
            misses: state.misses,
            size_bytes: state.bytes() + reserved,
            budget_bytes: self.budget,
        }
    }

    /// Returns a cached entry. On a miss, reserves `size` bytes and downloads it.
    pub(crate) async fn get<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        key: Key,
        size: u64,
        download: Download<T>,
    ) -> Result<Arc<T>, RemoteError> {
        let (mut outcome, timeout) = self.join(key, size, download);
        let done = async move {
            outcome
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|outcome| (*outcome).clone())
        };
        let unavailable = |what: &str| {
            RemoteError::Unavailable(format!("a download of the segment {} {what}", key.0))
        };
        let outcome = match timeout {
            Some(timeout) => tokio::time::timeout(timeout, done)
                .await
                .map_err(|_| unavailable("takes longer than get.timeout.ms"))?,
            None => done.await,
        };
        let value = outcome.ok_or_else(|| unavailable("was cancelled"))??;
        Ok(value.downcast().expect("a key always has the same type"))
    }

    fn join<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        key: Key,
        size: u64,
        download: Download<T>,
    ) -> (watch::Receiver<DownloadResult>, Option<Duration>) {
        let mut state = self.lock();
        let timeout = state.pools[key.1 as usize].limits.timeout;
        match state.touch(key) {
            Some(outcome) => (outcome, timeout),
            None => (self.start(state, key, size, 0, download), timeout),
        }
    }

    /// Returns whether an entry is cached or being downloaded.
    pub(crate) fn contains(&self, key: Key) -> bool {
        self.lock().entries.contains_key(&key)
    }

    /// Returns how many small downloads fit in half of the download budget.
    pub(crate) fn max_prefetches(&self) -> usize {
        (self.budget / 8 / MIN_RESERVATION_BYTES) as usize
    }

    /// Prefetches an entry if there is spare capacity, so that it neither delays nor evicts others.
    pub(crate) fn prefetch<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        key: Key,
        size: u64,
        download: impl FnOnce() -> Download<T>,
    ) {
        let state = self.lock();
        let has_room = state.unread + size <= self.budget / 3
            && self.downloads.available_permits() >= permits_for_bytes(size) as usize;
        if has_room && !state.entries.contains_key(&key) {
            self.start(state, key, size, size, download());
        }
    }

    /// Adds an entry for `key` and spawns its download. `unread` is `size` for a prefetch, and 0 if
    /// a reader is waiting.
    fn start<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        key: Key,
        size: u64,
        unread: u64,
        download: Download<T>,
    ) -> watch::Receiver<DownloadResult> {
        let (sender, outcome) = watch::channel(None);
        state.entries.insert(
            key,
            Entry {
                outcome: outcome.clone(),
                tick: None,
                weight: 0,
                unread,
            },
        );

        state.unread += unread;
        state.misses += 1;
        let has_expiry_task = std::mem::replace(&mut state.has_expiry_task, true);

        // Unlock first: a stopping runtime drops the task inline, and `DownloadGuard` takes the
        // lock.
        drop(state);
        if !has_expiry_task {
            tokio::spawn(run_expiry_loop(Arc::downgrade(self)));
        }

        let (cache, mut pending) = (
            Arc::clone(self),
            DownloadGuard {
                cache: Arc::clone(self),
                key,
                weight: None,
            },
        );

        tokio::spawn(async move {
            let _reserved = cache
                .downloads
                .acquire_many(permits_for_bytes(
                    size.max(MIN_RESERVATION_BYTES).min(cache.budget / 4),
                ))
                .await;
            let result = download.await;
            pending.weight = result
                .as_ref()
                .ok()
                .map(|(_, weight)| weight + ENTRY_OVERHEAD);
            drop(pending);
            sender.send_replace(Some(result.map(|(value, _)| Arc::new(value) as Value)));
        });

        outcome
    }

    /// Evicts a segment's completed entries.
    pub(crate) fn forget(&self, id: Uuid) {
        let mut state = self.lock();
        let entries = state
            .entries
            .range((id, EntryKind::Manifest, 0)..=(id, EntryKind::Block, u64::MAX));
        let keys: Vec<Key> = entries
            .filter(|(_, entry)| entry.tick.is_some())
            .map(|(key, _)| *key)
            .collect();
        for key in keys {
            state.remove(key);
        }
    }
}

fn permits_for_bytes(bytes: u64) -> u32 {
    (bytes >> 10).clamp(1, 1 << 28) as u32
}

/// Frees unused entries. It ends when the cache is empty, so an idle node has no timer.
async fn run_expiry_loop(cache: Weak<Cache>) {
    loop {
        tokio::time::sleep(EXPIRY_INTERVAL).await;
        let Some(cache) = cache.upgrade() else { return };
        let mut state = cache.lock();
        state.evict(cache.budget);
        if state.entries.is_empty() {
            state.has_expiry_task = false;
            return;
        }
    }
}

/// Completes or removes a cache entry when its download task ends for any reason.
struct DownloadGuard {
    cache: Arc<Cache>,
    key: Key,
    weight: Option<u64>,
}

impl Drop for DownloadGuard {
    fn drop(&mut self) {
        let mut state = self.cache.lock();
        // An entry that can never fit must not evict the others first.
        match self
            .weight
            .filter(|weight| *weight <= self.cache.budget / 4 * 3)
        {
            Some(weight) => state.complete(self.key, weight),
            None => state.remove(self.key),
        }
        state.evict(self.cache.budget);
    }
}

impl State {
    fn bytes(&self) -> u64 {
        self.pools.iter().map(|pool| pool.bytes).sum()
    }

    fn touch(&mut self, key: Key) -> Option<watch::Receiver<DownloadResult>> {
        let entry = self.entries.get_mut(&key)?;
        self.hits += 1;
        self.unread -= std::mem::take(&mut entry.unread);
        if let Some(tick) = &mut entry.tick {
            let by_use = &mut self.pools[key.1 as usize].by_use;
            self.tick += 1;
            by_use.remove(&std::mem::replace(tick, self.tick));
            by_use.insert(self.tick, (key, Instant::now()));
        }
        Some(entry.outcome.clone())
    }

    fn complete(&mut self, key: Key, weight: u64) {
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        let pool = &mut self.pools[key.1 as usize];
        self.tick += 1;
        entry.tick = Some(self.tick);
        entry.weight = weight;
        pool.by_use.insert(self.tick, (key, Instant::now()));
        pool.bytes += weight;
    }

    fn remove(&mut self, key: Key) {
        let Some(entry) = self.entries.remove(&key) else {
            return;
        };
        let pool = &mut self.pools[key.1 as usize];
        self.unread -= entry.unread;
        pool.bytes -= entry.weight;
        if let Some(tick) = entry.tick {
            pool.by_use.remove(&tick);
        }
    }

    /// Removes the least recently used entries until all pools are within their limits, and
    /// together take at most three quarters of `budget`.
    fn evict(&mut self, budget: u64) {
        loop {
            let is_full = self.bytes() > budget / 4 * 3;
            let due = self.pools.iter().filter_map(|pool| {
                let (tick, (key, used)) = pool.by_use.first_key_value()?;
                let is_due = is_full
                    || pool.limits.max_bytes.is_some_and(|max| pool.bytes > max)
                    || pool
                        .limits
                        .max_entries
                        .is_some_and(|max| pool.by_use.len() as u64 > max)
                    || pool
                        .limits
                        .retention
                        .is_some_and(|max| used.elapsed() > max);
                is_due.then_some((*tick, *key))
            });
            let Some((_, key)) = due.min() else { return };
            self.remove(key);
        }
    }
}
