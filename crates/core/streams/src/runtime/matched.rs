//! Shared state about the topics that match an application's patterns.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::naming::PatternInput;

#[derive(Default)]
pub(super) struct MatchSnapshot {
    pub(super) matched: BTreeMap<String, PatternInput>,
    /// The number of partitions of each topic in the cluster.
    pub(super) partitions: HashMap<String, usize>,
}

#[derive(Default)]
pub(super) struct Patterns {
    pub(super) found: Mutex<MatchSnapshot>,
    /// The topics that matched at startup.
    pub(super) first_topics: OnceLock<BTreeSet<String>>,
    pub(super) is_changing: AtomicBool,
    pub(super) needs_refresh: Notify,
    /// Whether the group's matched topics have differed from ours since the last change.
    pub(super) has_waited: AtomicBool,
    /// Since the last change, the group rejected the process for a reason unrelated to patterns.
    pub(super) was_refused: AtomicBool,
}

impl Patterns {
    pub(super) fn found(&self) -> MutexGuard<'_, MatchSnapshot> {
        self.found.lock()
    }

    pub(super) fn topics(&self) -> Vec<String> {
        self.found().matched.keys().cloned().collect()
    }

    /// Returns whether the topic first matched after startup.
    pub(super) fn is_new(&self, topic: &str) -> bool {
        self.found().matched.contains_key(topic)
            && self
                .first_topics
                .get()
                .is_some_and(|first| !first.contains(topic))
    }

    /// Returns whether the threads must commit and restart because the matched topics changed.
    pub(super) fn is_changing(&self) -> bool {
        self.is_changing.load(Ordering::SeqCst)
    }

    /// Requests a refresh of the matching topics. Returns false if no pattern has any.
    pub(super) fn request_refresh(&self) -> bool {
        self.needs_refresh.notify_one();
        !self.found().matched.is_empty()
    }
}
