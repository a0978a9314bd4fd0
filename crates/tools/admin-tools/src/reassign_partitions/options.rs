//! Defines the arguments of `kafka-reassign-partitions` and checks which of them can be combined.
//!
//! Source: `ReassignPartitionsCommandOptions`, `ReassignPartitionsCommand.validateAndParseArgs`.

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, optional_value, value};
use ottla_cli::connect;
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;

pub(super) fn command() -> Command {
    let [servers, config] = connection_args();
    let command = args::command(
        "kafka-reassign-partitions",
        "Move partitions to other brokers or log directories",
    )
    .args([servers, config])
    .arg(
        value(
            "bootstrap-controller",
            "HOST:PORT,...",
            "With --list or --cancel: connect to controllers instead of brokers",
        )
        .help_heading("Connection"),
    )
    .next_help_heading("Actions")
    .args([
        flag("generate", "Propose a reassignment plan"),
        flag("execute", "Start a reassignment"),
        flag("verify", "Show progress; remove throttles when done"),
        flag("cancel", "Cancel a reassignment"),
        flag("list", "List active reassignments"),
    ])
    .next_help_heading("Plan from options")
    .args([
        value(
            "topic",
            "TOPIC",
            "Topic name or regular expression. Use TOPIC:0,2 to select partitions; may be repeated",
        ),
        value(
            "to-brokers",
            "ID,...",
            "Spread the partitions over these brokers. Balances size, racks and leaders",
        ),
        value(
            "remove-broker",
            "ID,...",
            "Move all replicas off these brokers. Use --topic to limit the topics",
        ),
        value("replication-factor", "N", "Change the replication factor"),
    ])
    .next_help_heading("Plan from files")
    .args([
        file("reassignment-json-file", "Read the plan from a JSON file").long_help(
            "Plan for --execute, --verify and --cancel. Format: {\"version\": 1, \"partitions\": \
             [{\"topic\": \"orders\", \"partition\": 0, \"replicas\": [1,2], \"log_dirs\": \
             [\"any\", \"/data/2\"]}]}. log_dirs is optional",
        ),
        file(
            "topics-to-move-json-file",
            "Topics for --generate. Format: {\"version\":1,\"topics\":[{\"topic\":\"orders\"}]}",
        ),
        args::encoding("the JSON files"),
        value(
            "broker-list",
            "ID,...",
            "Target brokers for --topics-to-move-json-file",
        ),
        flag(
            "disable-rack-aware",
            "With --generate: ignore racks when placing replicas",
        ),
    ])
    .next_help_heading("Execution")
    .args([
        value(
            "throttle",
            "BYTES",
            "Limit in bytes per second, such as 10m. Applies between brokers until --verify \
             removes it",
        ),
        value(
            "replica-alter-log-dirs-throttle",
            "BYTES",
            "Limit in bytes per second between the directories of one broker",
        ),
        flag(
            "additional",
            "Start even if other reassignments are active, or change their throttles",
        ),
        flag(
            "preserve-throttles",
            "With --verify or --cancel: keep the throttles",
        ),
        flag(
            "disallow-replication-factor-change",
            "Reject a plan that changes a replication factor",
        ),
        value(
            "timeout",
            "MS",
            "Connection timeout. With --execute or --cancel: time to wait for moves between \
             directories to start [default: 10000]",
        ),
        optional_value(
            "watch",
            "SECONDS",
            "Show progress until the moves complete. For --execute and --verify [default: every 2 \
             seconds]",
        ),
        flag("dry-run", "Preview the changes without applying them"),
    ])
    .after_help(
        "Examples:\n  kafka-reassign-partitions --bootstrap-server localhost:9092 --execute \
         --remove-broker 3 --watch\n  kafka-reassign-partitions --bootstrap-server localhost:9092 \
         --execute --topic orders --replication-factor 3\n  kafka-reassign-partitions \
         --bootstrap-server localhost:9092 --verify --reassignment-json-file plan.json",
    );

    args::with_general_args(command)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Generate,
    Execute,
    Verify,
    Cancel,
    List,
}

const ACTIONS: [(&str, Action); 5] = [
    ("generate", Action::Generate),
    ("execute", Action::Execute),
    ("verify", Action::Verify),
    ("cancel", Action::Cancel),
    ("list", Action::List),
];

/// The options of Kafka's tool, in its order.
const KAFKA_FLAGS: [&str; 13] = [
    "bootstrap-server",
    "command-config",
    "reassignment-json-file",
    "topics-to-move-json-file",
    "broker-list",
    "bootstrap-controller",
    "disable-rack-aware",
    "throttle",
    "replica-alter-log-dirs-throttle",
    "timeout",
    "additional",
    "preserve-throttles",
    "disallow-replication-factor-change",
];

/// The flags that define a plan without a JSON file.
pub(super) const PLAN_FLAGS: [&str; 4] =
    ["topic", "to-brokers", "remove-broker", "replication-factor"];

impl Action {
    fn required(self) -> &'static [&'static str] {
        match self {
            Action::Generate => &["topics-to-move-json-file", "broker-list"],
            Action::List => &[],
            Action::Execute | Action::Verify | Action::Cancel => &["reassignment-json-file"],
        }
    }

    /// Returns the optional flags that Kafka's tool accepts with this action.
    fn permitted_flags(self) -> &'static [&'static str] {
        match self {
            Action::Verify => &["preserve-throttles"],
            Action::Generate => &["disable-rack-aware"],
            Action::Execute => &[
                "additional",
                "throttle",
                "replica-alter-log-dirs-throttle",
                "timeout",
                "disallow-replication-factor-change",
            ],
            Action::Cancel => &["bootstrap-controller", "preserve-throttles", "timeout"],
            Action::List => &["bootstrap-controller"],
        }
    }

    fn ottla_only_flags(self) -> &'static [&'static str] {
        match self {
            Action::Generate => &[
                "topic",
                "to-brokers",
                "remove-broker",
                "replication-factor",
                "timeout",
            ],
            Action::Execute => &[
                "topic",
                "to-brokers",
                "remove-broker",
                "replication-factor",
                "watch",
                "dry-run",
                "disable-rack-aware",
            ],
            Action::Verify => &["topic", "watch", "timeout"],
            Action::Cancel => &["topic", "dry-run"],
            Action::List => &["timeout"],
        }
    }
}

pub(super) fn parse_action(session: &Session, options: &Options) -> Result<Action, Usage> {
    let mut actions = ACTIONS.iter().filter(|(name, _)| options.has(name));
    let (Some(&(name, action)), None) = (actions.next(), actions.next()) else {
        let names = ACTIONS.map(|(name, _)| format!("--{name}")).join(", ");
        return Err(Usage(format!(
            "Command must include exactly one action: {names}"
        )));
    };

    if options.has("bootstrap-server") && options.has("bootstrap-controller") {
        return Err(Usage::new(
            "Please don't specify both --bootstrap-server and --bootstrap-controller",
        ));
    }

    if !options.has("bootstrap-controller") && !connect::has_servers(session, options.connection())
    {
        return Err(Usage::new(
            "Please specify either --bootstrap-server or --bootstrap-controller",
        ));
    }

    let by_flags = !session.compat() && PLAN_FLAGS.iter().any(|flag| options.has(flag));
    if by_flags {
        for file in [
            "reassignment-json-file",
            "topics-to-move-json-file",
            "broker-list",
        ] {
            for flag in PLAN_FLAGS {
                options.conflict(file, &[flag])?;
            }
        }

        // Every plan flag after the first, `--topic`, says where the replicas go.
        let has_target = PLAN_FLAGS[1..].iter().any(|flag| options.has(flag));
        if matches!(action, Action::Generate | Action::Execute) && !has_target {
            return Err(Usage::new(
                "--topic needs a target: --to-brokers, --remove-broker or --replication-factor",
            ));
        }

        if has_target && !options.has("topic") && !options.has("remove-broker") {
            return Err(Usage::new(
                "--topic is missing; for all topics write --topic '.*'",
            ));
        }
    } else {
        for required in action.required() {
            if !options.has(required) && !session.compat() {
                let instead = match action {
                    Action::Verify | Action::Cancel => "--topic",
                    _ => "--topic, --to-brokers, --remove-broker and --replication-factor",
                };
                return Err(Usage(format!(
                    "--{required} is missing; alternatively, use {instead}"
                )));
            }
            options.require(required)?;
        }
    }

    let allowed = |option: &str| {
        let known =
            action.permitted_flags().contains(&option) || action.required().contains(&option);
        known
            || ["bootstrap-server", "command-config"].contains(&option)
            || (!session.compat() && action.ottla_only_flags().contains(&option))
    };

    let others = PLAN_FLAGS.iter().chain(&["watch", "dry-run"]);
    if let Some(option) = KAFKA_FLAGS
        .iter()
        .chain(others)
        .find(|option| options.has(option) && !allowed(option))
    {
        return Err(options.mistake(
            format!("Option \"[{option}]\" can't be used with action \"[{name}]\""),
            format!("--{option} cannot be used with --{name}"),
        ));
    }

    Ok(action)
}
