//! Defines the arguments of `kafka-streams-application-reset` and checks which of them can be
//! combined.
//!
//! Source: `StreamsResetter.StreamsResetterOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;

use crate::group_tools::arguments::check_exclusive;
use crate::group_tools::reset_flags;

pub(super) fn command() -> Command {
    let command = args::command(
        "kafka-streams-application-reset",
        "Reset a Kafka Streams application to reprocess its input",
    )
    .args(connection_args())
    .arg(
        file("config-file", "Deprecated alias for --command-config")
            .help_heading("Connection")
            .hide(true),
    )
    .next_help_heading("Application")
    .args([
        value("application-id", "ID", "Application ID (application.id)"),
        value(
            "input-topics",
            "TOPIC,...",
            "Input topics whose offsets to reset",
        ),
        value(
            "intermediate-topics",
            "TOPIC,...",
            "Intermediate topics, which are skipped to the end",
        )
        .hide(true),
        value(
            "internal-topics",
            "TOPIC,...",
            "Internal topics to delete [default: all]",
        ),
        flag(
            "force",
            "Remove leftover members from the group. Stop the application first",
        ),
        flag("dry-run", "Preview the changes without applying them"),
    ])
    .next_help_heading("Reset position")
    .args([
        reset_flags::to_earliest().help("Reset to the earliest offset (the default)"),
        reset_flags::to_latest(),
        reset_flags::to_offset(),
        reset_flags::shift_by(),
        reset_flags::to_datetime(),
        reset_flags::by_duration(),
        reset_flags::from_file()
            .help("Reset to the offsets in a CSV file of TOPIC,PARTITION,OFFSET"),
        args::encoding("the CSV file"),
    ])
    .after_help(
        "Examples:\n  \
         kafka-streams-application-reset --bootstrap-server localhost:9092 --application-id \
         word-count \\\n      \
         --input-topics lines --dry-run",
    );

    args::with_general_args(command)
}

const RESET_TARGET_FLAGS: [&str; 7] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "from-file",
    "shift-by",
];

pub(super) struct Request {
    pub(super) application: String,
    /// The input topics, in command-line order.
    pub(super) input_topics: Vec<String>,
    pub(super) intermediate_topics: Vec<String>,
    /// The internal topics to delete. Empty means all.
    pub(super) internal_topics: Vec<String>,
    pub(super) force: bool,
    pub(super) dry_run: bool,
}

impl Request {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
        if !options.has("application-id") && session.compat() {
            return Err(Usage::new("Missing required option(s) [application-id]").into());
        }

        options.require("application-id")?;
        check_exclusive(options, &RESET_TARGET_FLAGS)?;
        options.conflict("config-file", &["command-config"])?;

        if options.has("config-file") {
            session.deprecated(
                "Option --config-file has been deprecated and will be removed in a future version. \
                 Use --command-config instead.",
            )?;
        }

        let list = |name: &str| -> Vec<String> {
            let lists = options
                .values(name)
                .into_iter()
                .flat_map(|list| list.split(','));
            lists
                .filter(|topic| !topic.is_empty())
                .map(str::to_owned)
                .collect()
        };

        Ok(Request {
            application: options
                .value("application-id")?
                .unwrap_or_default()
                .to_owned(),
            input_topics: list("input-topics"),
            intermediate_topics: list("intermediate-topics"),
            internal_topics: list("internal-topics"),
            force: options.has("force"),
            dry_run: options.has("dry-run"),
        })
    }
}
