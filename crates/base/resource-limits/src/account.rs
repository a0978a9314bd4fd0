//! Resource accounting for one job. All tasks of a connector share one account.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::crash_markers::{CrashMarker, CrashMarkers};

static ACCOUNTS: Mutex<BTreeMap<PathBuf, Weak<Account>>> = Mutex::new(BTreeMap::new());

pub(crate) struct Account {
    pub(crate) marks: CrashMarkers,
    /// The job's page faults since the current memory surge began.
    pub(crate) faults: AtomicU64,
    /// The number of fast runs still needed before the job stops counting as slow.
    pub(crate) slow_runs: AtomicU32,
    mark: Mutex<Option<CrashMarker>>,
}

impl Account {
    pub(crate) fn get_or_create(marks: CrashMarkers) -> Arc<Account> {
        let (mut all, stem) = (ACCOUNTS.lock(), marks.stem());
        all.get(&stem).and_then(Weak::upgrade).unwrap_or_else(|| {
            let account = Arc::new(Account {
                marks,
                faults: AtomicU64::new(0),
                slow_runs: AtomicU32::new(0),
                mark: Mutex::default(),
            });
            all.retain(|_, known| known.strong_count() > 0);
            all.insert(stem, Arc::downgrade(&account));
            account
        })
    }

    pub(crate) fn all() -> Vec<Arc<Account>> {
        ACCOUNTS.lock().values().filter_map(Weak::upgrade).collect()
    }

    pub(crate) fn is_blamed(&self) -> bool {
        self.mark.lock().is_some()
    }

    /// Writes a crash marker, so that a crash before `clear_blame` is attributed to this job.
    pub(crate) fn blame(&self, reason: &str) {
        let mut mark = self.mark.lock();
        if mark.is_none() {
            *mark = self.marks.write(reason).ok();
        }
    }

    pub(crate) fn clear_blame(&self) {
        *self.mark.lock() = None;
    }
}
