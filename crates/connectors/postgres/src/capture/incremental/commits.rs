//! Waits until already streamed transactions are visible to queries.
//!
//! A transaction is streamed once its commit is in the WAL, but becomes visible later, much later
//! under synchronous replication. So the stream records each id, and the reader checks them against
//! a server snapshot. For older ids only an upper bound is known. The reader waits while such a
//! transaction holds a write lock on the table, which it releases only once it is visible.
//!
//! A standby decodes only what it has replayed, so there is nothing to wait for.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_connect_api::{ConnectError, Result};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::capture::reader::malformed;
use crate::capture::session::Session;

const MAX_TRACKED_XIDS: usize = 16_384;
/// An id this far past the last completed transaction must have wrapped around.
const MAX_XID_LEAD: u32 = 1 << 24;
/// After this timeout, the read fails and is retried.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Commits(Mutex<SentXids>);

struct SentXids {
    /// The sent transaction ids not yet known to be visible.
    recent: VecDeque<u32>,
    /// Every sent id that is not in `recent` is visible or precedes this id.
    horizon: u32,
}

/// Compares 32-bit transaction ids, allowing for wraparound.
fn precedes(one: u32, other: u32) -> bool {
    (one.wrapping_sub(other) as i32) < 0
}

/// A parsed `txid_current_snapshot`.
struct XidSnapshot {
    xmin: u32,
    xmax: u32,
    running: Vec<u32>,
}

impl XidSnapshot {
    /// Parses a snapshot in the form `XMIN:XMAX:RUNNING,...`, keeping the low 32 bits of each id.
    fn parse(text: &str) -> Option<XidSnapshot> {
        let ids = text
            .split([':', ','])
            .filter(|id| !id.is_empty())
            .map(|id| id.parse::<u64>().ok().map(|id| id as u32));
        let ids = ids.collect::<Option<Vec<_>>>()?;
        let [xmin, xmax, running @ ..] = &ids[..] else {
            return None;
        };
        Some(XidSnapshot {
            xmin: *xmin,
            xmax: *xmax,
            running: running.to_vec(),
        })
    }

    async fn now(session: &mut Session) -> Result<XidSnapshot> {
        XidSnapshot::parse(
            session
                .query_one("SELECT txid_current_snapshot()")
                .await?
                .text(0),
        )
        .ok_or_else(malformed)
    }

    fn is_invisible(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.xmax) < MAX_XID_LEAD
            || !precedes(xid, self.xmin) && self.running.contains(&xid)
    }
}

impl Commits {
    pub(super) async fn new(session: &mut Session) -> Result<Commits> {
        // `age` counts from the next transaction id. Requesting that id would be a write.
        let query = "SELECT low + age(low::text::xid) FROM \
                     mod(txid_snapshot_xmax(txid_current_snapshot()), 4294967296) low";
        let horizon = session.query_one(query).await?.number(0) as u32;
        Ok(Commits(Mutex::new(SentXids {
            recent: VecDeque::new(),
            horizon,
        })))
    }

    pub(super) fn add(&self, xid: u32) {
        let mut sent = self.0.lock();
        sent.recent.push_back(xid);
        if sent.recent.len() > MAX_TRACKED_XIDS
            && let Some(oldest) = sent
                .recent
                .pop_front()
                .filter(|oldest| !precedes(*oldest, sent.horizon))
        {
            sent.horizon = oldest.wrapping_add(1);
        }
    }

    /// Drops the ids that are now visible, and returns the remaining ids and the horizon.
    fn not_yet_visible(&self, visible: &XidSnapshot) -> (Vec<u32>, u32) {
        let mut sent = self.0.lock();
        sent.recent.retain(|xid| visible.is_invisible(*xid));
        (sent.recent.iter().copied().collect(), sent.horizon)
    }

    /// Waits until queries see all changes sent so far. `tables` is a query for the table OIDs.
    pub(super) async fn wait(&self, session: &mut Session, tables: &str) -> Result<()> {
        let began = Instant::now();
        let mut visible = XidSnapshot::now(session).await?;
        let (mut hidden, horizon) = self.not_yet_visible(&visible);
        loop {
            let problem = match hidden.first() {
                Some(xid) => format!(
                    "queries do not see the transaction {xid} yet: check the standbys of \
                     synchronous_standby_names"
                ),
                None if !precedes(visible.xmin, horizon) => return Ok(()),
                None => match writer_xids(session, tables)
                    .await?
                    .into_iter()
                    .find(|xid| precedes(*xid, horizon))
                {
                    Some(xid) => {
                        format!(
                            "it waits for the end of the transaction {xid}, which has changed the \
                             table: see pg_stat_activity"
                        )
                    }
                    None => return Ok(()),
                },
            };
            if began.elapsed() >= TIMEOUT {
                return Err(ConnectError::retriable(problem));
            }

            sleep(began.elapsed().min(Duration::from_millis(250))).await;
            visible = XidSnapshot::now(session).await?;
            hidden.retain(|xid| visible.is_invisible(*xid));
        }
    }
}

/// Returns the open transactions whose locks allow them to write to one of `tables`.
async fn writer_xids(session: &mut Session, tables: &str) -> Result<Vec<u32>> {
    let query = format!(
        "WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted)
         SELECT own.transactionid FROM locks own JOIN locks held USING (virtualtransaction)
         WHERE own.locktype = 'transactionid' AND own.mode = 'ExclusiveLock'
           AND held.mode NOT IN ('AccessShareLock', 'RowShareLock', 'ShareUpdateExclusiveLock', \
           'SIReadLock')
           AND held.database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
           AND held.relation IN ({tables})"
    );
    Ok(session
        .query(&query)
        .await?
        .iter()
        .map(|row| row.number(0) as u32)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sent_transactions_are_tracked_until_visible_across_wraparound() {
        let commits = Commits(Mutex::new(SentXids {
            recent: VecDeque::new(),
            horizon: u32::MAX - 9,
        }));
        [u32::MAX - 5, u32::MAX - 1, u32::MAX, 3, 5]
            .into_iter()
            .for_each(|xid| commits.add(xid));
        let visible = XidSnapshot::parse("4294967294:4294967300:4294967294").unwrap();
        assert_eq!(
            commits.not_yet_visible(&visible),
            (vec![u32::MAX - 1, 5], u32::MAX - 9)
        );
        (6..6 + MAX_TRACKED_XIDS as u32).for_each(|xid| commits.add(xid));
        assert_eq!(
            commits.not_yet_visible(&XidSnapshot::parse("4295967296:4295967296:").unwrap()),
            (Vec::new(), 6)
        );
    }
}
