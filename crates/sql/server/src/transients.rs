//! The push queries and PRINT statements that run on this server.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_service::shares::ClientKey;
use ottla_sql::TransientQuery;
use ottla_wire::common::random::Random;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::api_error::{ApiError, Result, TOO_MANY_PUSH_QUERIES};
use crate::config::PUSH_LIMIT;

pub(crate) struct Transient {
    pub(crate) id: String,
    pub(crate) text: String,
    pub(crate) owner: ClientKey,
    /// The sequence number in order of admission.
    number: u64,
    /// `None` for PRINT.
    pub(crate) query: Option<TransientQuery>,
    /// Set when the query must stop: `Ok` if a client requested it.
    ending: watch::Sender<Option<Result<()>>>,
    /// Whether it has started consuming, and so will see every later record.
    is_running: watch::Sender<bool>,
}

impl Transient {
    pub(crate) fn end(&self, why: Result<()>) {
        self.ending.send_replace(Some(why));
    }

    pub(crate) async fn await_end_request(&self) -> Result<()> {
        self.ending
            .subscribe()
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|why| why.clone())
            .unwrap_or(Ok(()))
    }

    pub(crate) fn set_running(&self) {
        self.is_running.send_replace(true);
    }
}

#[derive(Clone, Default)]
pub(crate) struct Transients(Arc<Mutex<BTreeMap<String, Arc<Transient>>>>);

/// A guard that keeps a query registered.
pub(crate) struct QuerySlot {
    pub(crate) transient: Arc<Transient>,
    list: Transients,
}

impl Drop for QuerySlot {
    fn drop(&mut self) {
        self.list.lock().remove(&self.transient.id);
    }
}

impl Transients {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Transient>>> {
        self.0.lock()
    }

    /// Registers a query with the id prefix `kind`. One client may use all slots until another
    /// needs one, which evicts its newest query.
    pub(crate) fn admit(
        &self,
        owner: ClientKey,
        kind: &str,
        text: &str,
        query: Option<TransientQuery>,
        limit: usize,
    ) -> Result<QuerySlot> {
        let mut all = self.lock();
        if all.len() >= limit {
            let full = format!("Maximum number of push queries exceeded: this server runs {limit}");
            let mut counts = HashMap::<&ClientKey, usize>::new();
            all.values()
                .for_each(|query| *counts.entry(&query.owner).or_default() += 1);

            // Evict from the client with the most queries, but only if it has more than `owner`
            // would have with the new one.
            let newest = all
                .values()
                .max_by_key(|query| (counts[&query.owner], query.number));
            let Some(newest) = newest
                .filter(|query| counts[&query.owner] > counts.get(&owner).map_or(1, |own| own + 1))
                .cloned()
            else {
                return Err(ApiError::new(
                    TOO_MANY_PUSH_QUERIES,
                    format!("{full}. End one, or raise {PUSH_LIMIT}."),
                ));
            };

            let message = format!(
                "{full}, most of them yours, so this query was evicted for another client. Close a \
                 query, or raise {PUSH_LIMIT}."
            );
            newest.end(Err(ApiError::new(TOO_MANY_PUSH_QUERIES, message)));
            all.remove(&newest.id);
        }

        let number = all
            .values()
            .map(|query| query.number + 1)
            .max()
            .unwrap_or(0);
        let id = format!("{kind}_{}", Random::from_entropy().next_u64() >> 1);
        let transient = Arc::new(Transient {
            id: id.clone(),
            text: text.to_owned(),
            owner,
            number,
            query,
            ending: Default::default(),
            is_running: Default::default(),
        });
        all.insert(id, Arc::clone(&transient));
        Ok(QuerySlot {
            transient,
            list: self.clone(),
        })
    }

    pub(crate) fn all(&self) -> Vec<Arc<Transient>> {
        self.lock().values().cloned().collect()
    }

    pub(crate) fn running(&self) -> Vec<Arc<Transient>> {
        self.lock()
            .values()
            .filter(|transient| *transient.is_running.borrow())
            .cloned()
            .collect()
    }

    /// Finds a query by id, ignoring case because SQL uppercases identifiers.
    pub(crate) fn find(&self, id: &str) -> Option<Arc<Transient>> {
        self.lock()
            .values()
            .find(|transient| transient.id.eq_ignore_ascii_case(id))
            .cloned()
    }
}
