//! Caches an expiring token or key for all connections of a client, and renews it on demand.

use std::pin::Pin;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

/// How long the old credentials stay in use after a failed renewal before it is retried.
const RETRY_MS: i64 = 10_000;

/// How long a login waits for a renewal before using the old, still valid credentials.
const MAX_WAIT_MS: u64 = 5_000;

/// A boxed future, so that the crates that await it need not compile it.
pub type FetchFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send + 'a>>;

pub struct Lease<T> {
    pub value: T,
    pub renew_at_ms: i64,
    pub expires_at_ms: i64,
}

pub struct RenewingCache<T> {
    /// The name of the credential in log messages.
    name: &'static str,
    /// Stays locked during a renewal, so that simultaneous logins share its result.
    held: Mutex<Option<Lease<T>>>,
}

impl<T: Clone> RenewingCache<T> {
    pub fn new(name: &'static str) -> RenewingCache<T> {
        RenewingCache {
            name,
            held: Mutex::default(),
        }
    }

    /// Returns the cached value, awaiting `fetch` only if it is missing or due for renewal.
    pub async fn get(&self, now_ms: i64, fetch: FetchFuture<'_, Lease<T>>) -> Result<T, String> {
        let mut held = self.held.lock().await;
        let Some(valid) = held.as_mut().filter(|held| now_ms < held.expires_at_ms) else {
            return Ok(held.insert(fetch.await?).value.clone());
        };
        if now_ms >= valid.renew_at_ms {
            let wait = Duration::from_millis(MAX_WAIT_MS.min(valid.expires_at_ms.abs_diff(now_ms)));
            valid.renew_at_ms = now_ms + RETRY_MS;
            match timeout(wait, fetch)
                .await
                .unwrap_or_else(|_| Err("the issuer is slow or cannot be reached".to_owned()))
            {
                Ok(renewed) => *valid = renewed,
                Err(problem) => tracing::warn!(
                    "Cannot renew the {}, so the previous one stays in use: {problem}",
                    self.name
                ),
            }
        }
        Ok(valid.value.clone())
    }
}
