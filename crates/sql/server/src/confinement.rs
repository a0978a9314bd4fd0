//! Enforces a query's resource limits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_resource_limits::{Job, run_blocking};
use ottla_sql::Source;
use ottla_sql_language::ast::SourceKind;
use ottla_streams_core::Host;
use ottla_wire::common::uuid::Uuid;

use crate::budgets::QUERY_BYTES_KEY;
use crate::config::Config;
use crate::first_offsets::EndOffsets;

/// Lambda-free statements up to this length count as cheap: length bounds their per-row cost.
const MAX_CHEAP_STATEMENT_LEN: usize = 4_096;

pub(crate) struct QueryGuard {
    config: Arc<Config>,
    /// `None` for a transient query.
    job: Option<Job>,
    first_offsets: OnceLock<EndOffsets>,
    origin: OnceLock<Option<Uuid>>,
    /// The cleanup policy of the sink topic, if the sink is a table.
    table_policy: OnceLock<&'static str>,
    may_be_costly: bool,
    has_given_up: AtomicBool,
    restart_would_duplicate: AtomicBool,
}

impl QueryGuard {
    pub(crate) fn new(config: &Arc<Config>, statement: &str, job: Option<Job>) -> Arc<QueryGuard> {
        Arc::new(QueryGuard {
            config: Arc::clone(config),
            job,
            first_offsets: OnceLock::new(),
            origin: OnceLock::new(),
            table_policy: OnceLock::new(),
            may_be_costly: statement.len() >= MAX_CHEAP_STATEMENT_LEN || statement.contains("=>"),
            has_given_up: AtomicBool::new(false),
            restart_would_duplicate: AtomicBool::new(false),
        })
    }

    /// Sets the start offsets for partitions without a committed offset.
    pub(crate) fn set_start_offsets(&self, ends: EndOffsets) {
        self.first_offsets.get_or_init(|| ends);
    }

    /// Records the command topic's id, because query ids are unique only within one.
    pub(crate) fn set_command_topic_id(&self, command_topic: Option<Uuid>) {
        self.origin.get_or_init(|| command_topic);
    }

    /// Prevents auto-creation of a table's deleted topic, which without compaction would lose rows.
    pub(crate) fn forbid_sink_auto_create(&self, sink: Option<&Source>) {
        if let Some(table) = sink.filter(|sink| sink.kind == SourceKind::Table) {
            self.table_policy.get_or_init(|| table.cleanup_policy());
        }
    }

    pub(crate) fn restart_would_duplicate(&self) -> bool {
        self.restart_would_duplicate.load(Ordering::Relaxed)
    }

    /// Cancels the query, even partway through the output of one record.
    pub(crate) fn give_up(&self) {
        self.has_given_up.store(true, Ordering::Relaxed);
    }
}

impl Host for QueryGuard {
    fn run(&self, work: &mut dyn FnMut()) {
        let mut counted = || match &self.job {
            Some(job) => job.run(&mut *work),
            None => work(),
        };
        let is_slow = self.may_be_costly || self.job.as_ref().is_some_and(Job::is_slow);
        // Move slow work off the pool, so that other queries keep all its threads.
        match is_slow.then(|| self.config.budgets.off_pool_permits.try_acquire()) {
            Some(Ok(_turn)) => run_blocking(counted),
            _ => counted(),
        }
    }

    /// Persistent queries start paused. Their supervisor resumes them if appropriate.
    fn starts_paused(&self) -> bool {
        self.job.is_some()
    }

    fn first_offset(&self, topic_id: Uuid, partition: i32) -> Option<i64> {
        self.first_offsets
            .get()?
            .get(&topic_id.to_string())?
            .get(usize::try_from(partition).ok()?)
            .copied()
    }

    fn origin(&self) -> Option<Uuid> {
        *self.origin.get()?
    }

    fn output_policy(&self) -> Option<&str> {
        self.table_policy.get().copied()
    }

    fn memory_limit(&self) -> (&'static str, usize) {
        (QUERY_BYTES_KEY, self.config.budgets.query_bytes)
    }

    fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::Relaxed)
    }

    fn note_repeats(&self) {
        self.restart_would_duplicate.store(true, Ordering::Relaxed);
    }
}
