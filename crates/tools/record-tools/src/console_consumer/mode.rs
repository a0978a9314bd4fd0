//! Lists everything that `KAFKA_CLI_COMPAT` changes in the console consumer.
//!
//! [`Mode::of`] is the only place that asks whether the variable is set. The other files ask for
//! the one behavior that concerns them.

use ottla_cli::session::Session;

/// How the tool parses its arguments, reads, and presents records, notices and errors.
#[derive(Clone, Copy)]
pub(super) struct Mode {
    // Arguments.
    /// Arguments are parsed as by Kafka's tool, which has no lists or ranges. Mistakes and
    /// deprecated flags are reported as Kafka's tool reports them.
    pub(super) kafka_syntax: bool,
    /// Without a flag for the start position, reading starts at the end of each partition.
    pub(super) defaults_to_latest: bool,

    // Reading.
    /// Reading a missing topic may create it.
    pub(super) creates_topics: bool,
    /// A missing topic or partition causes a notice or an error. Otherwise the tool waits for it
    /// silently, and joins its group in the meantime.
    pub(super) reports_missing_topics: bool,
    /// `--timeout-ms` is extended by the network's latency until the first records arrive.
    pub(super) allows_for_latency: bool,
    /// If the reader of a pipe closes it, the records that may still be in it are not committed.
    pub(super) rereads_unread_output: bool,

    // Records.
    /// Formatters accept only the names and properties of Kafka's, and reproduce their quirks.
    pub(super) kafka_formatters: bool,
    /// Records are decoded with a schema registry that is configured for other programs too.
    pub(super) discovers_registry: bool,
    /// A terminal shows JSON indented and binary data as hex.
    pub(super) pretty_prints: bool,
    /// A record that cannot be formatted is printed up to the column that fails. It counts as
    /// processed, and its offset is committed.
    pub(super) counts_unprintable_records: bool,

    // Notices and errors.
    /// Hints and the progress line may appear on standard error.
    pub(super) prints_hints: bool,
    /// Errors, closing messages and exit codes are those of Kafka's tool.
    pub(super) kafka_errors: bool,
}

impl Mode {
    pub(super) fn of(session: &Session) -> Mode {
        let compat = session.compat();
        Mode {
            kafka_syntax: compat,
            defaults_to_latest: compat,
            creates_topics: compat,
            reports_missing_topics: !compat,
            allows_for_latency: !compat,
            rereads_unread_output: !compat,
            kafka_formatters: compat,
            discovers_registry: !compat,
            pretty_prints: !compat,
            counts_unprintable_records: compat,
            prints_hints: !compat,
            kafka_errors: compat,
        }
    }
}
