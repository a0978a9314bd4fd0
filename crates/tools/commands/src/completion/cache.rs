//! Limits how long completion waits for names, and caches them for when the cluster is down.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use ottla_cli::session::Session;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::escape;

/// The timeout when recent names are cached.
const CACHED_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout without recent cached names. TLS and SASL take about ten round trips.
pub(super) const UNCACHED_TIMEOUT: Duration = Duration::from_secs(2);
/// Names younger than this are not fetched again, so a double Tab sends only one request.
const CACHE_TTL_MS: i64 = 10_000;
const RECENT_MS: i64 = 300_000;
/// The maximum length of a completion. Shells take seconds to quote very long names.
const MAX_NAME_BYTES: usize = 1000;

pub(super) fn is_safe_completion(name: &str) -> bool {
    !name.is_empty() && name.len() <= MAX_NAME_BYTES && !name.contains(escape::is_terminal_control)
}

/// Runs `work` on a detached thread, because DNS lookups and file reads cannot be cancelled.
/// Returns `None` after `limit`.
pub(super) fn run_with_timeout<T: Send + 'static>(
    limit: Duration,
    work: Box<dyn FnOnce() -> Option<T> + Send>,
) -> Option<T> {
    let (sender, receiver) = mpsc::channel();
    std::thread::Builder::new()
        .spawn(move || sender.send(work()).is_ok())
        .ok()?;
    receiver.recv_timeout(limit).ok().flatten()
}

/// Returns the fresh names cached under `key`, else those from `ask`, else stale ones.
pub(super) fn names(
    session: &Session,
    key: &str,
    ask: Box<dyn FnOnce() -> Option<Vec<String>> + Send>,
) -> Vec<String> {
    let cache = Cache::new(session, key);
    // A fresh cache needs no request, and so no time limit.
    let limit = match cache.as_ref().and_then(Cache::age_ms) {
        Some(0..CACHE_TTL_MS) => None,
        Some(CACHE_TTL_MS..RECENT_MS) => Some(CACHED_TIMEOUT),
        _ => Some(UNCACHED_TIMEOUT),
    };
    let Some(mut names) = limit.and_then(|limit| run_with_timeout(limit, ask)) else {
        return cache.as_ref().and_then(Cache::load).unwrap_or_default();
    };
    names.retain(|name| is_safe_completion(name));
    // Ignore write errors: the cache is only an optimization.
    let _ = cache.map(|cache| cache.store(&names));
    names
}

/// A cache file for one kind of name (such as topics) in one cluster.
struct Cache {
    path: PathBuf,
}

impl Cache {
    fn new(session: &Session, key: &str) -> Option<Cache> {
        let dir = ottla_sys::dirs::cache_dir(|name| session.variable(name))?;
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        Some(Cache {
            path: dir.join(format!("names-{:016x}", hasher.finish())),
        })
    }

    fn age_ms(&self) -> Option<i64> {
        let modified = fs::metadata(&self.path).ok()?.modified().ok()?;
        Some(
            SystemClock::new().now_ms()
                - modified
                    .duration_since(std::time::UNIX_EPOCH)
                    .ok()?
                    .as_millis() as i64,
        )
    }

    fn load(&self) -> Option<Vec<String>> {
        Some(
            fs::read_to_string(&self.path)
                .ok()?
                .lines()
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Replaces the cache file. It is owner-only, because names may be sensitive.
    fn store(&self, names: &[String]) -> std::io::Result<()> {
        let Some(dir) = self.path.parent() else {
            return Ok(());
        };
        fs::create_dir_all(dir)?;
        let mut file = BufWriter::new(tempfile::NamedTempFile::new_in(dir)?);
        names.iter().try_for_each(|name| writeln!(file, "{name}"))?;
        file.into_inner()?.persist(&self.path)?;
        Ok(())
    }
}
