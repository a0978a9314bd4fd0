//! Lists what `KAFKA_CLI_COMPAT` changes in the consumer, share and streams group tools. Their
//! other files read these settings instead of the variable. [`Session`] applies it to what all
//! tools share, such as the form of errors.

use ottla_cli::session::Session;

/// The points in which the group tools differ from Kafka's. The parser puts it into the request,
/// and copies what concerns an operation into that operation's input.
#[derive(Clone, Copy, Debug)]
pub struct Behavior {
    /// Whether to reject the mistakes in arguments that Kafka's tools ignore, or notice only after
    /// they have connected.
    pub(crate) checks_arguments_early: bool,
    /// Whether `kafka-streams-groups` accepts `--dry-run` with `--delete` and `--delete-offsets`.
    pub(crate) previews_streams_deletions: bool,
    /// Whether the time, duration or file that a reset names is parsed by Kafka's rules.
    pub(crate) uses_kafka_syntax: bool,
    /// Whether the groups and partitions in `--from-file` are checked against the command line and
    /// the cluster.
    pub(crate) checks_reset_file: bool,

    /// Whether to prompt before deleting groups, and before resetting all streams groups or
    /// deleting their internal topics.
    pub(crate) confirms_changes: bool,
    /// Whether `kafka-consumer-groups --delete` refuses to delete share and streams groups.
    pub(crate) protects_other_group_types: bool,
    /// Whether `kafka-consumer-groups` commits a group's new offsets before it looks at the next
    /// group. Otherwise it computes the offsets of all groups first.
    pub(crate) resets_groups_one_by_one: bool,
    /// Whether an error about one broker, group or topic ends the command. Otherwise the command
    /// continues with the others.
    pub(crate) stops_at_first_error: bool,

    /// Whether partitions are ordered by member instead of by topic and number.
    pub(crate) orders_partitions_by_member: bool,
    /// Whether `--export` quotes names as Kafka's CSV writer does.
    pub(crate) quotes_csv_like_kafka: bool,
    /// Whether a reset can show how far the offsets move, and how to undo it.
    pub(crate) summarizes_resets: bool,
    /// Whether errors and warnings go to standard output in Kafka's words, instead of to standard
    /// error.
    pub(crate) prints_problems_to_stdout: bool,
    /// Whether a problem gets an explanation or advice. Otherwise the tools say only what Kafka's
    /// do, which is often the text of a Java exception.
    pub(crate) explains_problems: bool,
    /// Whether an invalid regular expression, or a failure to delete a share group's offsets or an
    /// internal topic, makes the exit code 1.
    pub(crate) reports_failure_in_exit_code: bool,
}

impl Behavior {
    pub fn of(session: &Session) -> Behavior {
        let compat = session.compat();

        Behavior {
            checks_arguments_early: !compat,
            previews_streams_deletions: !compat,
            uses_kafka_syntax: compat,
            checks_reset_file: !compat,
            confirms_changes: !compat,
            protects_other_group_types: !compat,
            resets_groups_one_by_one: compat,
            stops_at_first_error: compat,
            orders_partitions_by_member: compat,
            quotes_csv_like_kafka: compat,
            summarizes_resets: !compat,
            prints_problems_to_stdout: compat,
            explains_problems: !compat,
            reports_failure_in_exit_code: !compat,
        }
    }
}
