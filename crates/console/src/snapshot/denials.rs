//! Caches authorization failures, so that refreshes do not flood the brokers' logs and alerts.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::problem::Problem;

/// How long a denial is cached, and thus the maximum delay before a new ACL affects the lists.
const DENIAL_TTL: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub(super) struct Denials {
    since: Instant,
    pub(super) sizes: Option<Problem>,
    /// The topics whose configs the user may not read, and the most recent such error.
    pub(super) configs: BTreeSet<String>,
    pub(super) of_configs: Option<Problem>,
    /// The topics whose records the user may not read.
    pub(super) records: BTreeSet<String>,
}

impl Denials {
    pub(super) fn none(since: Instant) -> Denials {
        Denials {
            since,
            sizes: None,
            configs: BTreeSet::new(),
            of_configs: None,
            records: BTreeSet::new(),
        }
    }

    /// Returns the denials that have not expired at `now`.
    pub(super) fn at(&self, now: Instant) -> Denials {
        if now.saturating_duration_since(self.since) < DENIAL_TTL {
            self.clone()
        } else {
            Denials::none(now)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_is_forgotten_after_a_while() {
        let start = Instant::now();
        let denials = Denials {
            records: ["t".to_owned()].into(),
            ..Denials::none(start)
        };
        let kept = denials.at(start + DENIAL_TTL / 2);
        assert!(!kept.records.is_empty() && kept.at(start + DENIAL_TTL).records.is_empty());
    }
}
