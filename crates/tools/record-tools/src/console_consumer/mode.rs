//! Lists what `KAFKA_CLI_COMPAT` and a terminal change in the console consumers.
//!
//! The parser puts the [`Mode`] into the request. The code that reads records asks it for the one
//! behavior that concerns it, and never for the variable or a terminal.

use ottla_cli::session::Session;
use ottla_client_core::ClientConfig;

/// How the tool parses its arguments, reads, and presents records, notices and errors.
#[derive(Clone, Copy)]
pub(crate) struct Mode {
    // Arguments.
    /// Arguments are parsed as by Kafka's tool, which has no lists or ranges. Mistakes and
    /// deprecated flags are reported as Kafka's tool reports them.
    pub(crate) kafka_syntax: bool,
    /// Without a flag for the start position, reading starts at the end of each partition.
    pub(crate) defaults_to_latest: bool,

    // Reading.
    /// Reading a missing topic may create it.
    pub(crate) creates_topics: bool,
    /// A missing topic or partition causes a notice or an error. Otherwise the tool waits for it
    /// silently, and joins its group in the meantime.
    pub(crate) reports_missing_topics: bool,
    /// `--timeout-ms` is extended by the network's latency until the first records arrive.
    pub(crate) allows_for_latency: bool,
    /// If `--max-messages` ends reading within a poll, the commit has no leader epoch.
    pub(crate) omits_epoch_at_limit: bool,
    /// A group commits a record when it has left the pipe, and not once it is written.
    pub(crate) follows_pipe: bool,

    // Records.
    /// Formatters accept only the names and properties of Kafka's, and reproduce their quirks.
    pub(crate) kafka_formatters: bool,
    /// Records are decoded with a schema registry that is configured for other programs too.
    pub(crate) discovers_registry: bool,
    /// A terminal shows JSON indented and binary data as hex.
    pub(crate) pretty_prints: bool,
    /// A record that cannot be formatted is printed up to the column that fails. It counts as
    /// processed, and its offset is committed.
    pub(crate) counts_unprintable_records: bool,

    // Notices and errors.
    /// Hints and the progress line may appear on standard error.
    pub(crate) prints_hints: bool,
    /// Notices about the group's other members and about an empty assignment may appear.
    pub(crate) reports_membership: bool,
    /// A screen that stays empty is explained.
    pub(crate) explains_empty_output: bool,
    /// Errors, closing messages and exit codes are those of Kafka's tool.
    pub(crate) kafka_errors: bool,
}

impl Mode {
    pub(crate) fn of(session: &Session) -> Mode {
        let compat = session.compat();
        Mode {
            kafka_syntax: compat,
            defaults_to_latest: compat,
            creates_topics: compat,
            reports_missing_topics: !compat,
            allows_for_latency: !compat,
            omits_epoch_at_limit: compat,
            follows_pipe: !compat,
            kafka_formatters: compat,
            discovers_registry: !compat,
            pretty_prints: !compat,
            counts_unprintable_records: compat,
            prints_hints: !compat,
            reports_membership: session.terminals.stderr,
            explains_empty_output: session.terminals.stdout && session.terminals.stderr,
            kafka_errors: compat,
        }
    }

    /// Returns whether consuming may auto-create a topic, as in Kafka. Never true when a profile is
    /// in use, because the profile may forbid changes.
    pub(crate) fn may_auto_create_topic(self, config: &ClientConfig) -> bool {
        self.creates_topics
            && config.profile().is_none()
            && config.boolean("allow.auto.create.topics")
    }
}
