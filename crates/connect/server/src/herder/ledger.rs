//! Ledger and snapshot requests. Any worker handles them, through the shared status store.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use ottla_connect_core::storage::{EntryKey, Snapshot, SnapshotState, StatusRecord};
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::time::timeout;

use super::Herder;
use super::core::{CONFIG_TIMEOUT, Core};
use super::error::{HerderError, Result};

const MAX_OPEN_SNAPSHOTS: usize = 1000;
const MAX_TABLE_BYTES: usize = 1000;

impl Core {
    async fn store(&self, records: &[StatusRecord]) -> Result<()> {
        let away = |_| {
            HerderError::Failed(
                "timed out writing to the status topic; check the brokers".to_owned(),
            )
        };
        Ok(timeout(CONFIG_TIMEOUT, self.statuses.store(records))
            .await
            .map_err(away)??)
    }

    pub(super) async fn forget_ledger(&self, name: &str) -> Result<()> {
        let records = self.statuses.read().removals(name);
        self.store(&records).await
    }
}

impl Herder {
    /// Removes the entries of `tables`, or all entries if it is empty. Returns their count.
    pub(crate) async fn clear_ledger(&self, name: &str, tables: &[&str]) -> Result<usize> {
        self.connector_info(name).await?;
        let core = self.core().await?;
        core.store(&[]).await?;

        let is_selected =
            |key: &&EntryKey| tables.is_empty() || tables.contains(&key.table.as_str());
        let (count, records) = {
            let stored = core.statuses.read();
            let keys = stored
                .ledgers
                .get(name)
                .into_iter()
                .flat_map(BTreeMap::keys)
                .filter(is_selected);
            let records: Vec<_> = keys
                .map(|key| StatusRecord::Entry(name.to_owned(), key.clone(), None))
                .collect();

            (
                stored
                    .ledger_of(name)
                    .iter()
                    .map(|(key, _)| key)
                    .filter(is_selected)
                    .count(),
                records,
            )
        };

        core.store(&records).await.map(|()| count)
    }

    /// Requests table snapshots and returns them with their ids. Pending requests are reused.
    pub(crate) async fn request_snapshots(
        &self,
        name: &str,
        tables: &[String],
    ) -> Result<Vec<(String, Snapshot)>> {
        let info = self.connector_info(name).await?;
        let core = self.core().await?;

        let refuse = |message: String| Err(HerderError::BadRequest(message));
        if self.config.like_kafka() {
            return refuse(
                "A worker with KAFKA_CLI_COMPAT takes no requests for snapshots; send the \
                 connector a signal"
                    .to_owned(),
            );
        }

        if !core
            .worker
            .reads_tables_again(&info.config)
            .await
            .map_err(HerderError::from_request_error)?
        {
            return refuse(format!(
                "Connector {name} cannot read a table again; only sources that follow a database's \
                 log can"
            ));
        }

        if tables
            .iter()
            .any(|table| table.trim().is_empty() || table.len() > MAX_TABLE_BYTES)
        {
            return refuse(format!(
                "A table name must be 1 to {MAX_TABLE_BYTES} bytes long"
            ));
        }

        // Catch up first, to see requests that other workers accepted or that just started.
        core.store(&[]).await?;
        let mut open = core
            .statuses
            .read()
            .snapshots
            .get(name)
            .cloned()
            .unwrap_or_default();
        open.retain(|_, snapshot| !snapshot.state.has_ended() && !snapshot.is_signal);

        if open.len() + tables.len() > MAX_OPEN_SNAPSHOTS {
            return refuse(format!(
                "A connector may have at most {MAX_OPEN_SNAPSHOTS} pending snapshots; retry when \
                 some are done"
            ));
        }

        let timestamp = SystemClock::new().now_ms();
        let unique = RandomState::new().hash_one(name);
        let mut requests = Vec::new();
        let mut records = Vec::new();
        for (place, table) in tables.iter().enumerate() {
            let waiting = open.iter().find(|(_, snapshot)| {
                snapshot.state == SnapshotState::Waiting && snapshot.table == *table
            });
            let id = waiting.map_or_else(
                || format!("{timestamp:013}-{place:03}-{unique:016x}"),
                |(id, _)| id.clone(),
            );

            let snapshot = open.entry(id.clone()).or_insert_with(|| {
                let new = Snapshot {
                    table: table.clone(),
                    state: SnapshotState::Waiting,
                    rows: 0,
                    error: None,
                    timestamp,
                    is_signal: false,
                };

                records.push(StatusRecord::Snapshot(
                    name.to_owned(),
                    id.clone(),
                    Some(new.clone()),
                ));
                new
            });
            requests.push((id, snapshot.clone()));
        }

        core.store(&records).await.map(|()| requests)
    }

    /// Cancels the pending and running snapshots of `tables`, or all if it is empty, and returns
    /// them with their ids. The task notices when it next polls for requests.
    pub(crate) async fn cancel_snapshots(
        &self,
        name: &str,
        tables: &[&str],
    ) -> Result<Vec<(String, Snapshot)>> {
        self.connector_info(name).await?;
        let core = self.core().await?;
        // Storing nothing catches up with the status topic.
        core.store(&[]).await?;
        let mut open = core
            .statuses
            .read()
            .snapshots
            .get(name)
            .cloned()
            .unwrap_or_default();
        open.retain(|_, snapshot| !snapshot.state.has_ended());

        if let Some(table) = tables
            .iter()
            .find(|table| open.values().all(|snapshot| snapshot.table != **table))
        {
            let message = format!(
                "No snapshot of {table} is pending or running; use the table name shown in the \
                 status of {name}"
            );
            return Err(HerderError::NotFound(message));
        }

        open.retain(|_, snapshot| tables.is_empty() || tables.contains(&snapshot.table.as_str()));
        let timestamp = SystemClock::new().now_ms();
        let mut records = Vec::new();
        for (id, snapshot) in &mut open {
            snapshot.state = SnapshotState::Cancelled;
            snapshot.timestamp = timestamp;
            records.push(StatusRecord::Snapshot(
                name.to_owned(),
                id.clone(),
                Some(snapshot.clone()),
            ));
        }

        core.store(&records)
            .await
            .map(|()| open.into_iter().collect())
    }
}
