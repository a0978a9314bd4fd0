//! Holds the application of one query to its budgets, and keeps Connect's secrets from it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_resource_limits::{Job, aside};
use ottla_sql::Source;
use ottla_sql_language::ast::SourceKind;
use ottla_streams::internal::Host;
use ottla_wire::common::uuid::Uuid;

use crate::budgets::QUERY_BYTES;
use crate::config::Config;
use crate::first_offsets::Ends;

/// Without a lambda, the work for a row grows only with the length of the statement.
const SHORT_STATEMENT: usize = 4_096;

pub(crate) struct Confinement {
    config: Arc<Config>,
    /// `None` for a query that ends with its client, and so with the server.
    job: Option<Job>,
    first_offsets: OnceLock<Ends>,
    origin: OnceLock<Option<Uuid>>,
    /// That of the topic of a table that the query writes.
    table_policy: OnceLock<&'static str>,
    may_be_costly: bool,
    has_given_up: AtomicBool,
    leaves_repeats: AtomicBool,
}

impl Confinement {
    pub(crate) fn new(config: &Arc<Config>, statement: &str, job: Option<Job>) -> Arc<Confinement> {
        Arc::new(Confinement {
            config: Arc::clone(config),
            job,
            first_offsets: OnceLock::new(),
            origin: OnceLock::new(),
            table_policy: OnceLock::new(),
            may_be_costly: statement.len() >= SHORT_STATEMENT || statement.contains("=>"),
            has_given_up: AtomicBool::new(false),
            leaves_repeats: AtomicBool::new(false),
        })
    }

    /// Makes the query begin at these offsets, where its group has none.
    pub(crate) fn begin_at(&self, ends: Ends) {
        self.first_offsets.get_or_init(|| ends);
    }

    /// The ids of queries begin again with each command topic, so its id tells namesakes apart.
    pub(crate) fn belong_to(&self, command_topic: Option<Uuid>) {
        self.origin.get_or_init(|| command_topic);
    }

    /// Keeps the brokers from creating a table's deleted topic again. Without compaction it would
    /// lose each row that stays the same for longer than their retention.
    pub(crate) fn guard_sink(&self, sink: Option<&Source>) {
        if let Some(table) = sink.filter(|sink| sink.kind == SourceKind::Table) {
            self.table_policy.get_or_init(|| table.cleanup_policy());
        }
    }

    /// Returns whether the query has written rows that its next start would write again.
    pub(crate) fn leaves_repeats(&self) -> bool {
        self.leaves_repeats.load(Ordering::Relaxed)
    }

    /// Makes the query end also in the middle of the rows that one record turns into.
    pub(crate) fn give_up(&self) {
        self.has_given_up.store(true, Ordering::Relaxed);
    }
}

impl Host for Confinement {
    fn run(&self, work: &mut dyn FnMut()) {
        let mut counted = || match &self.job {
            Some(job) => job.run(&mut *work),
            None => work(),
        };
        let is_slow = self.may_be_costly || self.job.as_ref().is_some_and(Job::is_slow);
        // The other queries keep all threads of the pool.
        match is_slow.then(|| self.config.budgets.aside_turns.try_acquire()) {
            Some(Ok(_turn)) => aside(counted),
            _ => counted(),
        }
    }

    /// The supervisor of a persistent query resumes it, unless it is to stay paused.
    fn starts_paused(&self) -> bool {
        self.job.is_some()
    }

    fn first_offset(&self, topic_id: Uuid, partition: i32) -> Option<i64> {
        self.first_offsets.get()?.get(&topic_id.to_string())?.get(usize::try_from(partition).ok()?).copied()
    }

    fn origin(&self) -> Option<Uuid> {
        *self.origin.get()?
    }

    fn output_policy(&self) -> Option<&str> {
        self.table_policy.get().copied()
    }

    fn screen(&self, key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        ottla_connect_rest::stored_secrets::without_stored_secrets(key, value)
    }

    fn memory_limit(&self) -> (&'static str, usize) {
        (QUERY_BYTES, self.config.budgets.query_bytes)
    }

    fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::Relaxed)
    }

    fn note_repeats(&self) {
        self.leaves_repeats.store(true, Ordering::Relaxed);
    }
}
