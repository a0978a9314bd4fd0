//! Deduplicated warnings about records that were decoded successfully.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::error::bounded;

/// The logger name. Services log it unchanged, so users can set its level.
const LOGGER: &str = "ottla::serdes";
/// The maximum number of distinct notices. Needed because a topic can have any number of schemas.
const MAX_NOTICES: usize = 20;
/// The higher limit for long-running services, which see more schemas than CLI tools.
const MAX_LOGGED_NOTICES: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub text: String,
    /// Whether this is only a hint, which tools omit in quiet mode.
    pub is_hint: bool,
}

/// A set of deduplicated notices. Clones share the same set.
#[derive(Clone, Default)]
pub struct Notices(Arc<Shared>);

#[derive(Default)]
struct Shared {
    is_logged: bool,
    has_new: AtomicBool,
    /// All messages seen so far, and the notices that are still pending.
    lists: Mutex<(HashSet<String>, Vec<Notice>)>,
}

impl Notices {
    /// Creates notices that are logged immediately instead of being queued.
    pub fn new_logging() -> Notices {
        Notices(Arc::new(Shared {
            is_logged: true,
            ..Shared::default()
        }))
    }

    /// Takes the pending notices. Lock-free if there are none, so it is cheap to call per record.
    pub fn take(&self) -> Vec<Notice> {
        if !self.0.has_new.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let mut lists = self.0.lists.lock();
        self.0.has_new.store(false, Ordering::Relaxed);
        std::mem::take(&mut lists.1)
    }

    pub fn warn(&self, text: &str) {
        self.add(Notice {
            text: bounded(text),
            is_hint: false,
        });
    }

    pub(crate) fn hint(&self, text: &str) {
        self.add(Notice {
            text: bounded(text),
            is_hint: true,
        });
    }

    /// Logs or queues a notice, unless it is a duplicate. The first one over the limit is replaced
    /// by a final notice that says so.
    fn add(&self, mut notice: Notice) {
        let (seen, new) = &mut *self.0.lists.lock();
        let limit = if self.0.is_logged {
            MAX_LOGGED_NOTICES
        } else {
            MAX_NOTICES
        };
        if seen.len() > limit || !seen.insert(notice.text.clone()) {
            return;
        }

        if seen.len() > limit {
            notice.text = format!(
                "there are more than {limit} notices about schemas and records; the others are not \
                 shown"
            );
        }

        if self.0.is_logged {
            tracing::warn!(target: LOGGER, "{}", notice.text);
        } else {
            new.push(notice);
            self.0.has_new.store(true, Ordering::Relaxed);
        }
    }
}
