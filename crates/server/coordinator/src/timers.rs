//! Timers for a pure state machine, scheduled and cancelled by key. The caller polls for expiry.
//!
//! Invariant: a key has at most one deadline; setting it again replaces the earlier one.
//! Invariant: deadlines of the same millisecond expire in the order in which they were set, so a
//! run can be reproduced.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// The current wall-clock and monotonic time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since 1970, for timestamps in records.
    pub wall_ms: i64,
    /// Monotonic milliseconds, for deadlines.
    pub monotonic_ms: u64,
}

impl Now {
    /// Returns whether `interval_ms` has elapsed since a wall-clock timestamp. A future timestamp
    /// means the clock jumped back; it counts as elapsed, to avoid waiting for hours.
    pub fn is_past(self, stamp_ms: i64, interval_ms: i64) -> bool {
        self.wall_ms < stamp_ms || self.wall_ms >= stamp_ms.saturating_add(interval_ms)
    }
}

/// A set of timers keyed by `K`, each with an action `A` to run on expiry.
#[derive(Debug)]
pub struct Timers<K, A> {
    /// Each timer's position in `by_deadline`: its deadline and its sequence number.
    by_key: HashMap<K, (u64, u64)>,
    by_deadline: BTreeMap<(u64, u64), (K, A)>,
    /// Counts the timers that were scheduled, which orders those with the same deadline.
    sequence: u64,
}

impl<K: Eq + Hash + Clone, A> Default for Timers<K, A> {
    fn default() -> Timers<K, A> {
        Timers {
            by_key: HashMap::new(),
            by_deadline: BTreeMap::new(),
            sequence: 0,
        }
    }
}

impl<K: Eq + Hash + Clone, A> Timers<K, A> {
    /// Schedules `action` in `delay_ms` and replaces the key's earlier deadline. A negative delay
    /// is due at once.
    pub fn schedule(&mut self, now: Now, key: K, delay_ms: i64, action: A) {
        self.cancel(&key);
        let deadline = now
            .monotonic_ms
            .saturating_add(u64::try_from(delay_ms).unwrap_or(0));
        self.sequence += 1;
        self.by_key.insert(key.clone(), (deadline, self.sequence));
        self.by_deadline
            .insert((deadline, self.sequence), (key, action));
    }

    pub fn cancel(&mut self, key: &K) {
        if let Some(position) = self.by_key.remove(key) {
            self.by_deadline.remove(&position);
        }
    }

    pub fn is_set(&self, key: &K) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns when the next action is due, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<u64> {
        self.by_deadline
            .keys()
            .next()
            .map(|&(deadline, _)| deadline)
    }

    /// Removes and returns the earliest action that is due at `now`.
    pub fn pop_due(&mut self, now: Now) -> Option<(K, A)> {
        if self.next_deadline()? > now.monotonic_ms {
            return None;
        }

        let (_, (key, action)) = self.by_deadline.pop_first()?;
        self.by_key.remove(&key);
        Some((key, action))
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub fn clear(&mut self) {
        self.by_key.clear();
        self.by_deadline.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Now {
        Now {
            wall_ms: ms as i64,
            monotonic_ms: ms,
        }
    }

    #[test]
    fn setting_a_key_again_replaces_its_deadline() {
        let mut timers = Timers::default();
        timers.schedule(at(0), "a", 10, 1);
        timers.schedule(at(0), "b", 20, 2);
        timers.schedule(at(0), "a", 30, 3);
        assert_eq!(timers.next_deadline(), Some(20));
        assert_eq!(timers.pop_due(at(19)), None);
        assert_eq!(timers.pop_due(at(100)), Some(("b", 2)));
        assert_eq!(timers.pop_due(at(100)), Some(("a", 3)));
        assert!(timers.is_empty());
    }

    #[test]
    fn a_cancelled_key_never_expires() {
        let mut timers = Timers::default();
        timers.schedule(at(5), "a", -1, ());
        assert_eq!(timers.next_deadline(), Some(5));
        timers.cancel(&"a");
        assert_eq!(timers.pop_due(at(100)), None);
    }

    #[test]
    fn equal_deadlines_expire_in_the_order_they_were_set() {
        let mut timers = Timers::default();
        for key in ["c", "a", "b"] {
            timers.schedule(at(0), key, 1, ());
        }
        let order: Vec<_> = std::iter::from_fn(|| timers.pop_due(at(1)))
            .map(|(key, ())| key)
            .collect();
        assert_eq!(order, ["c", "a", "b"]);
    }
}
