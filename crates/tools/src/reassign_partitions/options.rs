//! Defines the arguments of `kafka-reassign-partitions` and checks which of them can be combined.
//!
//! Source: `ReassignPartitionsCommandOptions`, `ReassignPartitionsCommand.validateAndParseArgs`.

use clap::Command;

use crate::args::{self, Options, connection_args, file, flag, optional_value, value};
use crate::connect;
use crate::exit::Usage;
use crate::session::Session;

pub(super) fn command() -> Command {
    let [servers, config] = connection_args();
    let command = args::command("kafka-reassign-partitions", "Move partitions to other brokers or log directories")
        .args([servers, config])
        .arg(
            value("bootstrap-controller", "HOST:PORT,...", "The controllers to connect to instead, with --list and --cancel")
                .help_heading("Connection"),
        )
        .next_help_heading("Actions")
        .args([
            flag("generate", "Propose where the partitions could go"),
            flag("execute", "Start to move the partitions"),
            flag("verify", "Show how far the moves are; when all are done, take the throttles away"),
            flag("cancel", "Stop moves, and let the partitions stay where they were"),
            flag("list", "List the moves of the cluster"),
        ])
        .next_help_heading("What to move, by flags")
        .args([
            value("topic", "TOPIC", "The topic, or a regular expression; may be repeated. TOPIC:0,2 means some of its partitions"),
            value("to-brokers", "ID,...", "Spread the partitions over these brokers, by bytes, racks and leaders"),
            value("remove-broker", "ID,...", "Move all away from these brokers, of all topics or those that --topic names"),
            value("replication-factor", "N", "Give each partition so many replicas"),
        ])
        .next_help_heading("What to move, by files")
        .args([
            file("reassignment-json-file", "The replicas of each partition, for --execute, --verify and --cancel").long_help(
                "The replicas of each partition, for --execute, --verify and --cancel: {\"version\":1,\"partitions\":[{\"topic\":\"orders\",\
                 \"partition\":0,\"replicas\":[1,2],\"log_dirs\":[\"any\",\"/data/2\"]}]}. Without log_dirs the brokers choose",
            ),
            file("topics-to-move-json-file", "The topics for --generate: {\"version\":1,\"topics\":[{\"topic\":\"orders\"}]}"),
            value("broker-list", "ID,...", "The brokers for --generate with a file of topics"),
            flag("disable-rack-aware", "With --generate: do not look at the brokers' racks"),
        ])
        .next_help_heading("How to move")
        .args([
            value("throttle", "BYTES", "The most bytes a second between brokers, such as 10m; --verify takes the limit away"),
            value("replica-alter-log-dirs-throttle", "BYTES", "The same between the directories of one broker"),
            flag("additional", "Start although other moves are under way, or change the throttles of these"),
            flag("preserve-throttles", "With --verify and --cancel: leave the throttles as they are"),
            flag("disallow-replication-factor-change", "Refuse a plan that changes how many replicas a partition has"),
            value("timeout", "MS", "With --execute and --cancel: the most time until moves between directories begin [default: 10000]; else: to wait for a broker"),
            optional_value("watch", "SECONDS", "With --execute and --verify: follow the moves to their end [default: every 2]"),
            flag("dry-run", "With --execute and --cancel: show what would be done, and do nothing"),
        ])
        .after_help(
            "Examples:\n  \
             kafka-reassign-partitions --bootstrap-server localhost:9092 --execute --remove-broker 3 --watch\n  \
             kafka-reassign-partitions --bootstrap-server localhost:9092 --execute --topic orders --replication-factor 3\n  \
             kafka-reassign-partitions --bootstrap-server localhost:9092 --verify --reassignment-json-file plan.json",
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
const KAFKAS: [&str; 13] = [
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

/// The options that describe the moves without a file.
pub(super) const PLANNING: [&str; 4] = ["topic", "to-brokers", "remove-broker", "replication-factor"];

impl Action {
    fn required(self) -> &'static [&'static str] {
        match self {
            Action::Generate => &["topics-to-move-json-file", "broker-list"],
            Action::List => &[],
            Action::Execute | Action::Verify | Action::Cancel => &["reassignment-json-file"],
        }
    }

    fn permitted(self) -> &'static [&'static str] {
        match self {
            Action::Verify => &["preserve-throttles"],
            Action::Generate => &["disable-rack-aware"],
            Action::Execute => {
                &["additional", "throttle", "replica-alter-log-dirs-throttle", "timeout", "disallow-replication-factor-change"]
            }
            Action::Cancel => &["bootstrap-controller", "preserve-throttles", "timeout"],
            Action::List => &["bootstrap-controller"],
        }
    }

    /// Returns the options beyond Kafka's that work with this action.
    fn ours(self) -> &'static [&'static str] {
        match self {
            Action::Generate => &["topic", "to-brokers", "remove-broker", "replication-factor", "timeout"],
            Action::Execute => &["topic", "to-brokers", "remove-broker", "replication-factor", "watch", "dry-run", "disable-rack-aware"],
            Action::Verify => &["topic", "watch", "timeout"],
            Action::Cancel => &["topic", "dry-run"],
            Action::List => &["timeout"],
        }
    }
}

/// Checks the combination of flags and returns the action.
pub(super) fn check(session: &Session, options: &Options) -> Result<Action, Usage> {
    let mut actions = ACTIONS.iter().filter(|(name, _)| options.has(name));
    let (Some(&(name, action)), None) = (actions.next(), actions.next()) else {
        let names = ACTIONS.map(|(name, _)| format!("--{name}")).join(", ");
        return Err(Usage(format!("Command must include exactly one action: {names}")));
    };
    if options.has("bootstrap-server") && options.has("bootstrap-controller") {
        return Err(Usage::new("Please don't specify both --bootstrap-server and --bootstrap-controller"));
    }
    if !options.has("bootstrap-controller") && !connect::has_servers(session, options) {
        return Err(Usage::new("Please specify either --bootstrap-server or --bootstrap-controller"));
    }
    let by_flags = !session.compat() && PLANNING.iter().any(|flag| options.has(flag));
    if by_flags {
        for file in ["reassignment-json-file", "topics-to-move-json-file", "broker-list"] {
            for flag in PLANNING {
                options.conflict(file, &[flag])?;
            }
        }
        let says_where = PLANNING[1..].iter().any(|flag| options.has(flag));
        if matches!(action, Action::Generate | Action::Execute) && !says_where {
            return Err(Usage::new("where to move --topic is missing: --to-brokers, --remove-broker or --replication-factor"));
        }
        if says_where && !options.has("topic") && !options.has("remove-broker") {
            return Err(Usage::new("--topic is missing; for all topics write --topic '.*'"));
        }
    } else {
        for required in action.required() {
            if !options.has(required) && !session.compat() {
                let instead = match action {
                    Action::Verify | Action::Cancel => "--topic",
                    _ => "--topic, --to-brokers, --remove-broker and --replication-factor",
                };
                return Err(Usage(format!("--{required} is missing; or say by flags what is meant: {instead}")));
            }
            options.require(required)?;
        }
    }
    let allowed = |option: &str| {
        let known = action.permitted().contains(&option) || action.required().contains(&option);
        known || ["bootstrap-server", "command-config"].contains(&option) || (!session.compat() && action.ours().contains(&option))
    };
    let others = PLANNING.iter().chain(&["watch", "dry-run"]);
    if let Some(option) = KAFKAS.iter().chain(others).find(|option| options.has(option) && !allowed(option)) {
        return Err(options.mistake(
            format!("Option \"[{option}]\" can't be used with action \"[{name}]\""),
            format!("--{option} cannot be used with --{name}"),
        ));
    }
    Ok(action)
}
