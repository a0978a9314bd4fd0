//! Decides how long superseded versions of a backup object stay in the bucket.
//!
//! A program that copies a bucket lists it first, and can reach an object hours later. One of the
//! versions that it has listed must still exist then. Keeping all of them for a day would multiply
//! the storage by up to the number of backup intervals, so older versions are kept more sparsely:
//! about twenty cover the day.
//!
//! Invariant, with the default retention: a copy that takes up to ten minutes finds the newest
//! version that it has listed. One that takes up to twelve hours finds a version that was current
//! at most that long before it began.

use std::collections::BTreeMap;

/// How long every superseded version stays, unless the retention is shorter.
const KEEP_ALL_MS: i64 = 600_000;
/// How long any superseded version stays by default.
pub(super) const DEFAULT_RETENTION_MS: i64 = 24 * 3_600_000;

/// The names of objects, and when they were written.
pub(super) type ModifiedTimes = BTreeMap<String, i64>;

/// Returns the versions to delete, oldest first. These never include the last two, or `sound`,
/// which is the newest one that is known to be intact.
pub(super) fn expired_versions(
    versions: &ModifiedTimes,
    sound: &str,
    retention_ms: i64,
    now_ms: i64,
) -> Vec<String> {
    let versions = Vec::from_iter(versions);
    // Each window starts with a version and its successor. Its third element only excludes the last
    // two versions.
    let expired = versions.windows(3).filter_map(|window| {
        let ((name, &written_ms), (_, &superseded_ms)) = (window[0], window[1]);
        let age_ms = now_ms.saturating_sub(superseded_ms);
        if age_ms < KEEP_ALL_MS.min(retention_ms) || name == sound {
            return None;
        }
        if age_ms >= retention_ms {
            return Some(name.clone());
        }

        // The last version of each period stays. A period is a power of two of at most half the
        // age, so each boundary is also one of the shorter periods, which have kept that version.
        let period_bits = age_ms.ilog2() - 1;
        let ends_period = written_ms >> period_bits != superseded_ms >> period_bits;
        (!ends_period).then(|| name.clone())
    });

    expired.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const START_MS: i64 = 1_800_000_000_000;

    #[test]
    fn few_versions_serve_every_copy_of_up_to_twelve_hours() {
        let mut versions = ModifiedTimes::new();
        for minute in 0..3 * 1440 {
            let now_ms = START_MS + minute * MINUTE_MS;
            versions.insert(format!("{minute:05}"), now_ms);
            for name in expired_versions(&versions, "", DEFAULT_RETENTION_MS, now_ms) {
                versions.remove(&name);
            }
            assert!(versions.len() <= 33, "{versions:?}");

            for duration in [1, 9, 11, 30, 60, 200, 720] {
                let listed_ms = now_ms - duration * MINUTE_MS;
                let allowed_ms = if duration < 10 {
                    0
                } else {
                    duration * MINUTE_MS
                };
                let is_found = versions
                    .values()
                    .any(|modified_ms| (listed_ms - allowed_ms..=listed_ms).contains(modified_ms));
                assert!(
                    is_found || minute < 2 * duration,
                    "a copy of {duration} minutes, until minute {minute}: {versions:?}"
                );
            }
        }
    }

    #[test]
    fn the_last_two_versions_and_the_intact_one_never_expire() {
        let versions = ModifiedTimes::from(["a", "b", "c", "d"].map(|name| (name.to_owned(), 0)));

        assert_eq!(
            expired_versions(&versions, "d", DEFAULT_RETENTION_MS, START_MS),
            ["a", "b"]
        );
        assert_eq!(
            expired_versions(&versions, "b", DEFAULT_RETENTION_MS, START_MS),
            ["a"]
        );
    }

    #[test]
    fn a_short_retention_also_removes_recent_versions() {
        let versions =
            ModifiedTimes::from_iter((0..5).map(|minute| (minute.to_string(), minute * MINUTE_MS)));
        let expired = |retention_ms| expired_versions(&versions, "", retention_ms, 4 * MINUTE_MS);

        assert!(expired(DEFAULT_RETENTION_MS).is_empty());
        assert_eq!(expired(2 * MINUTE_MS), ["0", "1"]);
        assert_eq!(expired(0), ["0", "1", "2"]);
    }
}
