//! Throttles password guessing.
//!
//! A wrong password delays the next attempt for the same user and address, across all connections;
//! other addresses are unaffected. A recently accepted or rejected password skips the queue, so
//! clients with an outdated password do not delay others at the same address.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::backoff::Backoff;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use crate::shares::{ClientKey, FairSemaphore};

/// The initial delay matches a broker's `connection.failed.authentication.delay.ms`.
const FAILURE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
const ENTRY_TTL: Duration = Duration::from_secs(60);
const MAX_ENTRIES: usize = 10_000;
/// The maximum number of wrong passwords remembered per user and address.
const MAX_WRONG_PASSWORDS: usize = 8;
/// A check may log in to a broker, so a flood of invented user names must be limited.
const MAX_CONCURRENT_CHECKS: usize = 8;
const MAX_CHECKS_PER_ADDRESS: usize = 2;

#[derive(Debug)]
struct AttemptHistory {
    used: Instant,
    /// A hash of the last accepted password.
    accepted: Option<u64>,
    /// Hashes of recently rejected passwords, newest first.
    refused: VecDeque<u64>,
    /// Consecutive failures, and when the current delay ends. The lock serializes attempts.
    failures: Arc<tokio::sync::Mutex<(u32, Instant)>>,
}

#[derive(Debug)]
pub struct Throttle {
    hasher: RandomState,
    /// Keyed by address and user name. The name is hashed, because the client controls its length.
    records: Mutex<HashMap<(ClientKey, u64), AttemptHistory>>,
    checks: FairSemaphore,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle {
            hasher: RandomState::new(),
            records: Mutex::default(),
            checks: FairSemaphore::new(MAX_CONCURRENT_CHECKS, MAX_CHECKS_PER_ADDRESS),
        }
    }
}

impl Throttle {
    /// Runs `check` after earlier attempts. A failure is returned only after the delay.
    pub async fn attempt<T, E>(
        &self,
        address: IpAddr,
        (user, password): (&[u8], &[u8]),
        check: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let key = (ClientKey::from_address(address), self.hasher.hash_one(user));
        let password = self.hasher.hash_one(password);
        let (was_accepted, failures) = self.with_record(&key, |record| {
            (
                record.accepted == Some(password),
                Arc::clone(&record.failures),
            )
        });
        let was_refused = || self.with_record(&key, |record| record.refused.contains(&password));
        // The lock on the failure count and the end of the delay. Known passwords skip it.
        let mut turn = None;

        if !was_accepted && !was_refused() {
            let locked = failures.lock().await;
            // An attempt ahead in the queue may have tried the same password.
            turn = (!was_refused()).then_some(locked);
        }

        if let Some(pause_ends) = turn
            .as_ref()
            .map(|turn| turn.1)
            .filter(|end| *end > Instant::now())
        {
            sleep_until(pause_ends).await;
        }

        let checking = if was_accepted {
            None
        } else {
            Some(self.checks.take(key.0.clone()).await)
        };
        let checked = check.await;
        drop(checking);

        if was_accepted != checked.is_ok() {
            self.with_record(&key, |record| {
                record.accepted = checked.is_ok().then_some(password)
            });
        }

        if checked.is_ok() {
            return checked;
        }

        self.with_record(&key, |record| {
            record.refused.retain(|known| *known != password);
            record.refused.push_front(password);
            record.refused.truncate(MAX_WRONG_PASSWORDS);
        });

        let Some(mut turn) = turn else {
            sleep(FAILURE_BACKOFF.exact(0)).await;
            return checked;
        };

        let (old_count, delay_end) = *turn;
        let count = if delay_end.elapsed() < ENTRY_TTL {
            old_count
        } else {
            0
        };
        let delay_end = Instant::now() + FAILURE_BACKOFF.exact(count);
        *turn = (count.saturating_add(1), delay_end);
        sleep_until(delay_end).await;
        checked
    }

    /// Runs `work` on the history for `key`, creating it if needed, and marks it as recently used.
    fn with_record<T>(
        &self,
        key: &(ClientKey, u64),
        work: impl FnOnce(&mut AttemptHistory) -> T,
    ) -> T {
        let (mut records, now) = (self.records.lock(), Instant::now());
        if records.len() >= MAX_ENTRIES {
            // Keep the newer half, so that an attacker cannot evict their own active entry.
            let mut times: Vec<Instant> = records.values().map(|record| record.used).collect();
            let middle = *times.select_nth_unstable(MAX_ENTRIES / 2).1;
            records.retain(|_, record| record.used > middle);
        }
        let new = || AttemptHistory {
            used: now,
            accepted: None,
            refused: VecDeque::new(),
            failures: Arc::new((0, now).into()),
        };
        let record = records.entry(key.clone()).or_insert_with(new);
        record.used = now;
        work(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when the password was checked, in milliseconds of the test's own clock.
    async fn checked_at(
        throttle: &Throttle,
        began: Instant,
        address: &str,
        password: &str,
    ) -> u128 {
        let check = async {
            if password == "right" {
                Ok(began.elapsed())
            } else {
                Err(began.elapsed())
            }
        };
        let (Ok(at) | Err(at)) = throttle
            .attempt(
                address.parse().unwrap(),
                (b"ann", password.as_bytes()),
                check,
            )
            .await;
        at.as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn password_guesses_delay_only_each_other() {
        let throttle = Throttle::default();
        let began = Instant::now();
        let at = |address, password| checked_at(&throttle, began, address, password);
        at("10.0.0.1", "right").await;
        let (a, b, c, known, elsewhere) = tokio::join!(biased; at("10.0.0.1", "a"), at("10.0.0.1", "b"), at("10.0.0.1", "c"), at("10.0.0.1", "right"), at("10.0.0.2", "right"));
        assert_eq!([a, b, c, known, elsewhere], [0, 100, 300, 0, 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn programs_that_repeat_an_old_password_do_not_keep_out_the_new_one() {
        let throttle = Throttle::default();
        let began = Instant::now();
        let at = |password| checked_at(&throttle, began, "10.0.0.1", password);
        let (.., right) =
            tokio::join!(biased; at("old"), at("old"), at("old"), at("old"), at("right"));
        assert_eq!(right, 100);
    }
}
