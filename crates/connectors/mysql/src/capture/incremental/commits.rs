//! Waits until already streamed transactions are visible to queries.
//!
//! Servers, including replicas, write a transaction to the binlog before committing it.
//! Semi-synchronous replication widens that gap. To detect the commit:
//!
//! - MariaDB reports the binlog position up to which everything is committed.
//! - MySQL adds a GTID to `gtid_executed` after the commit.
//! - Without GTIDs, MySQL counts logged but uncommitted transactions. Seeing zero once suffices.
//! - A busy server may never reach zero. But a transaction holds its row locks until it commits, so
//!   a query with shared locks sees no row older than the stream.

use std::time::{Duration, Instant};

use ottla_connect_api::{ConnectError, Result};

use crate::capture::gtid::GtidSet;
use crate::capture::offset::file_number;
use crate::capture::server::{Server, ServerInfo};

/// After this timeout, the read fails and is retried.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a moment without pending commits before using locks.
const QUIET_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    /// All streamed changes are now visible to queries.
    Visible,
    /// Only a locking query is guaranteed to see all streamed changes.
    NeedsLocks,
}

/// Waits until queries see what the stream has sent, or returns `NeedsLocks` if only locking reads
/// can ensure that.
/// `sent` are the GTIDs that the stream has sent.
pub(super) async fn wait(
    server: &mut Server,
    facts: &ServerInfo,
    sent: Option<GtidSet>,
) -> Result<Visibility> {
    let began = Instant::now();
    let sent = sent.filter(|_| facts.has_gtids);
    let end = if facts.is_mariadb {
        Some(server.end(facts).await?.place())
    } else {
        None
    };

    // Before MySQL 8 there is no NOWAIT, so a locking query could deadlock.
    let may_lock =
        end.is_none() && sent.is_none() && server.connection().server_version() >= (8, 0, 1);
    loop {
        let is_visible = match (end, &sent) {
            (Some(end), _) => committed_position(server).await? >= end,
            (None, Some(sent)) => executed_gtids(server)
                .await?
                .is_some_and(|executed| sent.is_within(&executed)),
            (None, None) => {
                matches!(facts.variable("gtid_mode"), "OFF" | "")
                    && has_no_pending_commits(server).await?
            }
        };
        if is_visible {
            return Ok(Visibility::Visible);
        }

        if may_lock && began.elapsed() >= QUIET_TIMEOUT {
            return Ok(Visibility::NeedsLocks);
        }

        if began.elapsed() >= TIMEOUT {
            return Err(ConnectError::retriable(
                "queries do not see all commits in the binlog yet: check the semi-synchronous \
                 replicas",
            ));
        }
        tokio::time::sleep((began.elapsed() / 8).min(Duration::from_millis(100))).await;
    }
}

async fn committed_position(server: &mut Server) -> Result<(u64, u64)> {
    let status = server.pairs("SHOW STATUS LIKE 'binlog_snapshot_%'").await?;
    let value = |suffix: &str| {
        status
            .iter()
            .find(|(name, _)| name.ends_with(suffix))
            .map_or("", |(_, value)| value.as_str())
    };
    Ok((
        file_number(value("file")),
        value("position").parse().unwrap_or(0),
    ))
}

async fn executed_gtids(server: &mut Server) -> Result<Option<GtidSet>> {
    Ok(server
        .query("SELECT @@global.gtid_executed")
        .await?
        .concat()
        .pop()
        .and_then(|text| GtidSet::parse(&text)))
}

async fn has_no_pending_commits(server: &mut Server) -> Result<bool> {
    Ok(server
        .pairs("SHOW GLOBAL STATUS LIKE 'Ongoing_anonymous_transaction_count'")
        .await?
        .pop()
        .is_some_and(|(_, count)| count == "0"))
}
