//! Tells the log which other nodes this node cannot work with, and why: once for each cause, and
//! again when the trouble is over. The callers only try again, so without it nobody would know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_wire::internal::sync::Mutex;
use tokio::time::Instant;

/// A shorter trouble is not told. The nodes of a cluster never start at the same instant.
const GRACE: Duration = Duration::from_secs(3);
/// The number of causes that are told for one node, because a cause may contain what that node sent.
const MAX_CAUSES: usize = 16;

#[derive(Debug)]
struct Trouble {
    since: Instant,
    told: BTreeSet<String>,
}

/// The nodes with which the last attempt has failed, by `host:port`.
#[derive(Debug, Default)]
pub struct Troubles(Mutex<BTreeMap<String, Trouble>>);

impl Troubles {
    /// Notes a failed attempt. `warning` names the node and the cause.
    pub fn failed(&self, (host, port): (&str, u16), warning: String) {
        let mut all = self.0.lock();
        let trouble = all.entry(format!("{host}:{port}")).or_insert_with(|| Trouble { since: Instant::now(), told: BTreeSet::new() });
        let is_new = trouble.since.elapsed() >= GRACE && trouble.told.len() < MAX_CAUSES && trouble.told.insert(warning.clone());
        drop(all);
        if is_new {
            tracing::warn!("{warning}; it keeps trying");
        } else {
            tracing::debug!("{warning}");
        }
    }

    /// Notes a successful attempt.
    pub fn succeeded(&self, (host, port): (&str, u16)) {
        let mut all = self.0.lock();
        let ended = if all.is_empty() { None } else { all.remove(&format!("{host}:{port}")) };
        drop(all);
        if ended.is_some_and(|trouble| !trouble.told.is_empty()) {
            tracing::info!("the node at {host}:{port} answers now");
        }
    }
}
