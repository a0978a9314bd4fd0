//! Resource limits for a server's queries, and their config keys.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use ottla_resource_limits::{max_job_fds, memory_limit};
use ottla_service::rest_config::keys::Keys;
use ottla_service::shares::{ClientKey, FairQuota, Share};
use ottla_sql_functions::{
    Budget, LARGE_ROWS_BYTES, MemoryReservation, OverBudget, ROW_BYTES, ROW_TIMEOUT,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::api_error::{ApiError, BAD_STATEMENT, TOO_MANY_REQUESTS};

pub(crate) const QUERY_BYTES_KEY: &str = "ksql.query.memory.max.bytes";
const PULL_TIMEOUT: &str = "ksql.query.pull.timeout.ms";
const OPEN_FILES: &str = "ksql.max.open.files";

/// The default maximum row size, capped at 1/64 of the machine's memory.
const DEFAULT_ROW_BYTES: usize = 64 << 20;
/// The other default limits allow this many rows of the maximum size.
const MAX_SIZE_ROWS_PER_BUDGET: usize = 4;
/// The minimum concurrency of expensive queries, even with fewer CPUs.
const MIN_PERMITS: usize = 8;

pub(crate) struct Budgets {
    pub(crate) client_rows: Arc<Budget>,
    pub(crate) persistent_rows: Arc<Budget>,
    pub(crate) query_bytes: usize,
    pub(crate) pull_timeout: Duration,
    /// Concurrency limits for pull queries and for queries running off the thread pool. Needed
    /// because functions allocate memory before it is metered.
    pub(crate) pull_permits: Semaphore,
    pub(crate) off_pool_permits: Semaphore,
    open_files: u32,
    free_files: Arc<Semaphore>,
    /// Per-client quotas for open files and for unsent large rows.
    client_files: Arc<FairQuota>,
    waiting_rows: Arc<FairQuota>,
}

/// An upper bound on the file descriptors that one query needs.
pub(crate) struct FileDemand {
    /// The number of Kafka clients, each with a connection to every broker.
    pub(crate) clients: usize,
    pub(crate) brokers: usize,
    /// The number of stateful tasks, each of which may open one state file.
    pub(crate) stateful_tasks: usize,
}

impl FileDemand {
    fn files(&self) -> usize {
        const EXTRA_FILES: usize = 2;
        self.clients * self.brokers.max(1) + self.stateful_tasks + EXTRA_FILES
    }
}

/// A query's reservation of open files, released on drop.
#[derive(Default)]
pub(crate) struct FilePermits {
    permits: Vec<OwnedSemaphorePermit>,
    /// A transient query's part of its client's quota.
    client_share: Option<Share>,
}

impl Budgets {
    pub(crate) fn read(keys: &mut Keys) -> anyhow::Result<Budgets> {
        let usual_row_bytes = DEFAULT_ROW_BYTES.min(memory_limit() / 64);
        let row_bytes = keys.number(ROW_BYTES)?.unwrap_or(usual_row_bytes);
        let usual_bytes = row_bytes
            .max(usual_row_bytes)
            .saturating_mul(MAX_SIZE_ROWS_PER_BUDGET);
        let large_rows_bytes = keys.number(LARGE_ROWS_BYTES)?.unwrap_or(usual_bytes);
        let row_time = keys.millis(ROW_TIMEOUT, 30_000)?;
        let [client_rows, persistent_rows] =
            [(); 2].map(|()| Arc::new(Budget::new(row_bytes, large_rows_bytes, row_time)));
        let open_files = keys
            .number(OPEN_FILES)?
            .unwrap_or_else(|| u32::try_from(max_job_fds()).unwrap_or(u32::MAX));
        let permits = std::thread::available_parallelism()
            .map_or(1, NonZero::get)
            .max(MIN_PERMITS);

        Ok(Budgets {
            client_rows,
            persistent_rows,
            query_bytes: keys.number(QUERY_BYTES_KEY)?.unwrap_or(usual_bytes),
            pull_timeout: keys.millis(PULL_TIMEOUT, 60_000)?,
            pull_permits: Semaphore::new(permits),
            off_pool_permits: Semaphore::new(permits),
            open_files,
            free_files: Arc::new(Semaphore::new(open_files as usize)),
            client_files: FairQuota::new(open_files as usize),
            waiting_rows: FairQuota::new(large_rows_bytes),
        })
    }

    /// Grows the reservation `files` to cover `demand`.
    pub(crate) fn reserve_files(
        &self,
        files: &mut FilePermits,
        demand: &FileDemand,
    ) -> Result<(), ApiError> {
        let more = demand.files().saturating_sub(
            files
                .permits
                .iter()
                .map(OwnedSemaphorePermit::num_permits)
                .sum(),
        );
        if more == 0 {
            return Ok(());
        }

        let taken = u32::try_from(more).ok().and_then(|more| {
            Arc::clone(&self.free_files)
                .try_acquire_many_owned(more)
                .ok()
        });

        files.permits.push(taken.ok_or_else(|| {
            let needed = demand.files();
            let free = self.free_files.available_permits();
            let all = self.open_files;
            let cause = format!(
                "The query needs up to {needed} open files, and only {free} of {all} are free"
            );
            ApiError::new(
                TOO_MANY_REQUESTS,
                format!(
                    "{cause}. Terminate a query, or raise the open file limit, from which \
                     {OPEN_FILES} is derived."
                ),
            )
        })?);

        Ok(())
    }

    /// Reserves open files for a transient query, within its client's quota.
    pub(crate) fn reserve_client_files(
        &self,
        client: &ClientKey,
        demand: &FileDemand,
    ) -> Result<FilePermits, ApiError> {
        let mut files = FilePermits::default();
        self.reserve_files(&mut files, demand)?;

        files.client_share = Some(self.client_files.take(client, demand.files()).ok_or_else(
            || {
                let cause = format!(
                    "Your queries would exceed the per-client limit of {} open files",
                    self.client_files.per_client_limit()
                );
                ApiError::new(
                    TOO_MANY_REQUESTS,
                    format!(
                        "{cause}. Terminate a query, or raise the open file limit, from which \
                             {OPEN_FILES} is derived."
                    ),
                )
            },
        )?);

        Ok(files)
    }

    /// Reserves memory for a large row until its client reads it.
    pub(crate) fn reserve_queued_row(
        &self,
        client: &ClientKey,
        bytes: usize,
    ) -> Result<(MemoryReservation, Share), ApiError> {
        let charge = self
            .client_rows
            .charge(bytes)
            .map_err(|over| self.refusal(&over))?;
        let share = self.waiting_rows.take(client, bytes).ok_or_else(|| {
            let cause = format!(
                "Unread large rows buffered for this client exceed {} bytes",
                self.waiting_rows.per_client_limit()
            );
            ApiError::new(
                TOO_MANY_REQUESTS,
                format!(
                    "{cause}. Consume the results of your other queries, or raise \
                     {LARGE_ROWS_BYTES}."
                ),
            )
        })?;
        Ok((charge, share))
    }

    /// Converts an exceeded budget into the error for the client.
    pub(crate) fn refusal(&self, over: &OverBudget) -> ApiError {
        match over {
            OverBudget::LargeRows(_) => ApiError::new(TOO_MANY_REQUESTS, over),
            OverBudget::Row(_) | OverBudget::RowTime(_) => ApiError::new(BAD_STATEMENT, over),
            OverBudget::Deadline => {
                let ms = self.pull_timeout.as_millis();
                ApiError::new(
                    BAD_STATEMENT,
                    format!(
                        "The pull query takes more than {ms} ms. Ask for less, or raise \
                         {PULL_TIMEOUT}."
                    ),
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_leaves_files_and_memory_to_the_others() {
        let given = [(OPEN_FILES, "12"), (LARGE_ROWS_BYTES, "400")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let budgets = Budgets::read(&mut Keys(given.into())).unwrap();
        let [greedy, other] = ["greedy", "other"].map(|name| ClientKey::User(name.into()));
        let demand = FileDemand {
            clients: 1,
            brokers: 1,
            stateful_tasks: 0,
        };
        let take = |client| {
            (
                budgets.reserve_client_files(client, &demand),
                budgets.reserve_queued_row(client, 100),
            )
        };
        let held = [&greedy; 3].map(take);
        assert!(held.iter().all(|taken| matches!(taken, (Ok(_), Ok(_)))));

        let (Err(files), Err(rows)) = take(&greedy) else {
            panic!("one client has got everything")
        };
        assert!(files.message.contains(OPEN_FILES) && rows.message.contains(LARGE_ROWS_BYTES));
        assert!(matches!(take(&other), (Ok(_), Ok(_))));
    }
}
