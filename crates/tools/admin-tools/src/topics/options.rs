//! Defines the arguments of `kafka-topics` and parses them into a request.
//!
//! Source: `TopicCommand.TopicCommandOptions`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::output::Format;
use ottla_cli::select::NameMatching;
use ottla_cli::session::Session;
use ottla_cli::{connect, units};
use ottla_client_core::admin::NewTopic;
use ottla_log::metadata::config::{self, ConfigError};
use ottla_operations::topics::describe::Filters;
use ottla_operations::topics::partitions::Partitions;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::request::{Alter, Create, Delete, Describe, List, Request, Selector, Wanted};

pub(crate) fn command() -> Command {
    let command = args::command(
        "kafka-topics",
        "Create, list, describe, alter and delete topics",
    )
    .long_about(
        "Create, list, describe, alter and delete topics. Each call takes exactly one action. The \
         options and the piped output match Apache Kafka's kafka-topics.sh.\n\n\
         In a table and in JSON, --list adds record counts and sizes, and --describe also adds \
         offsets, the last write and consumer groups. On a terminal, --delete asks for \
         confirmation. To manage topics from a YAML or JSON file, use 'ottla topics export' and \
         'ottla topics apply'.",
    )
    .args(connection_args())
    .next_help_heading("Actions")
    .args([
        flag("list", "List topics"),
        flag("describe", "Show partitions, replicas and configs"),
        flag("create", "Create a topic"),
        flag("alter", "Add partitions or change configs"),
        flag("delete", "Delete topics"),
    ])
    .next_help_heading("Topics")
    .args([
        value("topic", "TOPIC", "Topic name or regular expression").long_help(
            "Topic name or regular expression; can be repeated. Commas separate alternatives, and \
             an exact name takes precedence over a pattern. --create accepts only names",
        ),
        value("topic-id", "ID", "ID of the topic to describe"),
        flag("exclude-internal", "Exclude internal topics"),
        flag("if-exists", "Ignore topics that do not exist"),
        flag("if-not-exists", "Do not fail if the topic already exists"),
    ])
    .next_help_heading("Create and alter")
    .args([
        value("partitions", "N", "Number of partitions").long_help(
            "Total number of partitions. New topics default to the cluster's num.partitions. \
             Adding partitions changes which partition each key maps to",
        ),
        value(
            "replication-factor",
            "N",
            "Number of replicas per partition",
        )
        .long_help(
            "Number of replicas per partition. Defaults to the cluster's \
             default.replication.factor",
        ),
        value(
            "replica-assignment",
            "B:B,...",
            "Assign replicas to brokers manually",
        )
        .long_help(
            "Assign replicas to brokers manually. Separate broker IDs with colons and partitions \
             with commas, as in 1:2,2:3. The first broker of each partition is its preferred \
             leader",
        ),
        value(
            "config",
            "NAME=VALUE",
            "Set a topic config; can be repeated",
        )
        .long_help(format!(
            "Set a topic config; can be repeated. Durations and sizes accept units, such as 7d or \
             1g. Available configs: {}",
            crate::configs::config_names("topics").join(", ")
        )),
        value("delete-config", "NAME", "Reset a config to its default").long_help(
            "Remove a config override from an existing topic, so that the cluster's default \
             applies; can be repeated",
        ),
        flag("dry-run", "Validate the change without applying it"),
    ])
    .next_help_heading("Describe")
    .args([
        flag(
            "under-replicated-partitions",
            "Only partitions with out-of-sync replicas",
        ),
        flag(
            "unavailable-partitions",
            "Only partitions without a live leader",
        ),
        flag(
            "under-min-isr-partitions",
            "Only partitions below min.insync.replicas",
        ),
        flag(
            "at-min-isr-partitions",
            "Only partitions at min.insync.replicas",
        ),
        flag("topics-with-overrides", "Only topics with config overrides"),
        value(
            "partition-size-limit-per-response",
            "N",
            "Partitions per response [default: 2000]",
        ),
    ])
    .after_help(
        "Examples:\n  kafka-topics --bootstrap-server localhost:9092 --create --topic orders \
         --partitions 3\n  kafka-topics --bootstrap-server localhost:9092 --describe --topic \
         orders --output json\n  kafka-topics --bootstrap-server localhost:9092 --alter --topic \
         orders --config retention.ms=86400000\n  kafka-topics --bootstrap-server localhost:9092 \
         --delete --topic 'tmp-.*' --dry-run",
    );

    args::with_general_args(command)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    List,
    Describe,
    Create,
    Alter,
    Delete,
}

/// Whose rules and messages apply to the arguments.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Native,
    /// Exactly those of Kafka's tool.
    Compat,
}

impl Mode {
    fn of(session: &Session) -> Mode {
        if session.compat() {
            Mode::Compat
        } else {
            Mode::Native
        }
    }
}

/// The timeout for listing reassignments in `--describe`, in case no controller is available.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

const ACTIONS: [(&str, Action); 5] = [
    ("list", Action::List),
    ("describe", Action::Describe),
    ("create", Action::Create),
    ("alter", Action::Alter),
    ("delete", Action::Delete),
];

const FILTERS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

/// Returns the action, after checking that the other flags fit it.
pub(super) fn parse_action(session: &mut Session, options: &Options) -> Result<Action, Usage> {
    let mode = Mode::of(session);
    let mut actions = ACTIONS.iter().filter(|(name, _)| options.has(name));
    let (Some(&(_, action)), None) = (actions.next(), actions.next()) else {
        return Err(Usage::new(
            "Command must include exactly one action: --list, --describe, --create, --alter or \
             --delete",
        ));
    };

    if options.has("delete-config") {
        match mode {
            Mode::Native if action == Action::Alter => {}
            // Kafka's tool ignores the flag, and deletes the whole topic.
            Mode::Native if action == Action::Delete => {
                return Err(Usage::new(
                    "--delete deletes the topic; to remove a config, use --alter --delete-config",
                ));
            }
            Mode::Native => session.warn("--delete-config has no effect without --alter"),
            Mode::Compat => {
                // Kafka's tool prints this notice without a program name prefix.
                let _ = writeln!(
                    session.err,
                    "delete-config option is no longer supported and deprecated since version \
                     4.0. The config will be fully removed in future releases."
                );
            }
        }
    }

    if !connect::has_servers(session, options.connection()) {
        let alternatives = match mode {
            Mode::Native => {
                " (or KAFKA_BOOTSTRAP_SERVERS, or bootstrap.servers in the --command-config file)"
            }
            Mode::Compat => "",
        };
        return Err(Usage(format!(
            "--bootstrap-server must be specified{alternatives}"
        )));
    }

    let has_pattern = options.value_if_defined("include")?.is_some();
    let names_topic = options.has("topic") || options.has("topic-id") || has_pattern;
    if action == Action::Describe && options.has("if-exists") && !names_topic {
        return Err(Usage::new(
            "--topic or --topic-id is required to describe a topic",
        ));
    }
    if !matches!(action, Action::List | Action::Describe) && !has_pattern {
        options.require("topic")?;
    }
    if action == Action::Alter {
        // Kafka's tool can only add partitions.
        let has_change = ["partitions", "config", "delete-config"]
            .iter()
            .any(|name| options.has(name));
        match mode {
            Mode::Native if has_change => {}
            Mode::Native => {
                let subject = if options.is_short() {
                    "name"
                } else {
                    "--alter needs"
                };
                return Err(Usage(format!(
                    "{subject} something to change: --partitions N, --config NAME=VALUE or \
                     --delete-config NAME"
                )));
            }
            Mode::Compat if options.has("bootstrap-server") && options.has("config") => {
                return Err(Usage::new(
                    "Option combination \"[[bootstrap-server], [config]]\" can't be used with \
                     option \"[alter]\" (To alter topic configurations, the kafka-configs tool can \
                     be used.)",
                ));
            }
            Mode::Compat => options.require("partitions")?,
        }
    }

    let only_with = |used: &str, allowed: &[Action]| {
        let others: Vec<&str> = ACTIONS
            .iter()
            .filter(|(_, action)| !allowed.contains(action))
            .map(|(name, _)| *name)
            .collect();
        options.conflict(used, &others)
    };

    only_with("config", &[Action::Alter, Action::Create])?;
    if !options.is_short() {
        only_with("partitions", &[Action::Alter, Action::Create])?;
    }
    only_with("replication-factor", &[Action::Create])?;
    only_with("replica-assignment", &[Action::Alter, Action::Create])?;
    if action == Action::Create {
        options.conflict("replica-assignment", &["partitions", "replication-factor"])?;
    }

    for filter in FILTERS {
        only_with(filter, &[Action::Describe])?;
        options.conflict(filter, &["topics-with-overrides"])?;
    }
    only_with("topics-with-overrides", &[Action::Describe])?;

    only_with(
        "if-exists",
        &[Action::Alter, Action::Delete, Action::Describe],
    )?;
    only_with("if-not-exists", &[Action::Create])?;
    only_with("exclude-internal", &[Action::List, Action::Describe])?;
    only_with("dry-run", &[Action::Create, Action::Alter, Action::Delete])?;

    Ok(action)
}

/// Reads the values of the arguments. Kafka's tool does this only after it has created a client, so
/// with `KAFKA_CLI_COMPAT` errors count as execution failures.
pub(super) fn parse_request(
    session: &Session,
    options: &Options,
    action: Action,
) -> anyhow::Result<Request> {
    let mode = Mode::of(session);

    // Kafka's tool takes one `--topic`, and ignores `--delete-config`.
    let (topics, deleted_configs) = match mode {
        Mode::Native => (options.values("topic"), options.values("delete-config")),
        Mode::Compat => (Vec::from_iter(options.value("topic")?), Vec::new()),
    };

    // `ottla topics describe` has a list of partitions where the other actions have a count.
    let (partitions, listed): (Option<i32>, _) = match action {
        Action::Describe => (None, options.value("partitions")?),
        _ => (options.parsed("partitions")?, None),
    };
    let replication_factor: Option<i32> = options.parsed("replication-factor")?;
    if action == Action::Create {
        let max_factor = i32::from(i16::MAX);
        if replication_factor.is_some_and(|factor| !(1..=max_factor).contains(&factor)) {
            let text =
                format!("The replication factor must be between 1 and {max_factor} inclusive");
            return Err(Failure::new(text).illegal_argument().into());
        }

        if partitions.is_some_and(|partitions| partitions < 1) {
            let text = match mode {
                Mode::Native => "--partitions must be at least 1",
                Mode::Compat => "The partitions must be greater than 0",
            };
            return Err(Failure::new(text).illegal_argument().into());
        }
    }

    let is_change = matches!(action, Action::Create | Action::Alter);
    let replica_assignment = match options.value("replica-assignment")? {
        Some(text) if is_change && !text.is_empty() => Some(parse_replica_assignment(text)?),
        _ => None,
    };
    let topic_id = match options.value("topic-id")? {
        Some(text) => {
            let id: Uuid = text.parse().map_err(|_| match mode {
                Mode::Native => {
                    let describe = if options.is_short() {
                        "'ottla topics describe TOPIC'"
                    } else {
                        "--describe --topic NAME"
                    };
                    Failure::new(format!("'{text}' is not a topic id"))
                        .advise(format!("{describe} shows a topic's id"))
                }
                Mode::Compat => Failure::new(kafkas_uuid_error(text)),
            })?;
            Some(id).filter(|id| !id.is_zero())
        }
        None => None,
    };
    let configs = if is_change {
        parse_configs(&options.values("config"), mode)?
    } else {
        BTreeMap::new()
    };

    let partitions_per_response = options
        .parsed("partition-size-limit-per-response")?
        .unwrap_or(2000);

    let names: Vec<String> = topics.into_iter().map(str::to_owned).collect();
    let include = options.value_if_defined("include")?;
    // A pattern such as `.*` must not change or delete the brokers' own topics.
    let spares_internal = include.is_some() && matches!(action, Action::Alter | Action::Delete);
    let rule = match action {
        _ if mode == Mode::Compat => NameMatching::ArePatterns,
        Action::List => NameMatching::First,
        Action::Describe if !options.is_short() => NameMatching::First,
        _ => NameMatching::AreNeverPatterns,
    };
    let topics = Selector {
        wanted: match include {
            Some(expression) => Wanted::Include(expression.to_owned()),
            None => Wanted::Topics(names.clone(), rule),
        },
        exclude_internal: options.has("exclude-internal") || spares_internal,
        may_be_missing: options.has("if-exists") || action == Action::List,
    };

    let dry_run = options.has("dry-run");
    // The plain format has only what Kafka's tool prints.
    let with_stats = session.format() != Format::Plain;

    Ok(match action {
        Action::List => Request::List(List { topics, with_stats }),
        Action::Describe => {
            let filters = Filters {
                partitions: listed.and_then(Partitions::parse),
                under_replicated: options.has("under-replicated-partitions"),
                unavailable: options.has("unavailable-partitions"),
                under_min_isr: options.has("under-min-isr-partitions"),
                at_min_isr: options.has("at-min-isr-partitions"),
                uncapped_min_isr: session.compat(),
                overrides: options.has("topics-with-overrides"),
            };
            Request::Describe(Describe {
                topics,
                topic_id,
                partitions_per_response,
                controller_timeout: (mode == Mode::Native).then_some(CONTROLLER_TIMEOUT),
                with_stats: with_stats && !filters.has_partition_filter() && !filters.overrides,
                // Scripts rely on `kafka-topics` to fail without the configs, as Kafka's tool does.
                needs_configs: filters.depends_on_configs()
                    || mode == Mode::Compat
                    || session.program().starts_with("kafka-"),
                filters,
            })
        }
        Action::Create => Request::Create(Create {
            names,
            template: NewTopic {
                name: String::new(),
                num_partitions: partitions,
                replication_factor: replication_factor
                    .and_then(|factor| i16::try_from(factor).ok()),
                replicas_assignments: (0..)
                    .zip(replica_assignment.into_iter().flatten())
                    .collect(),
                configs,
            },
            if_not_exists: options.has("if-not-exists"),
            dry_run,
        }),
        Action::Alter => Request::Alter(Alter {
            topics,
            partitions,
            replica_assignment,
            configs,
            deleted_configs: deleted_configs.into_iter().map(str::to_owned).collect(),
            dry_run,
        }),
        Action::Delete => Request::Delete(Delete { topics, dry_run }),
    })
}

/// Returns the error of Java's `Uuid.fromString` for an invalid id.
pub(crate) fn kafkas_uuid_error(text: &str) -> String {
    // A UUID has at most 24 characters in base64, including padding.
    if let Some((end, _)) = text.char_indices().nth(24) {
        return format!(
            "Input string with prefix `{}` is too long to be decoded as a base64 UUID",
            &text[..end]
        );
    }

    let illegal = |c: &char| !(c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '='));
    if let Some(character) = text.chars().find(illegal) {
        return format!("Illegal base64 character {:x}", u32::from(character));
    }

    if text.trim_end_matches('=').len() % 4 == 1 {
        return "Last unit does not have enough valid bits".to_owned();
    }

    // Four characters of base64 contain three bytes.
    let bytes = text.trim_end_matches('=').len() * 3 / 4;
    format!(
        "Input string `{text}` decoded as {bytes} bytes, which is not equal to the expected 16 \
         bytes of a base64-encoded UUID"
    )
}

/// Parses an assignment: `1:2,2:3` means two partitions with two replicas each.
fn parse_replica_assignment(text: &str) -> Result<Vec<Vec<i32>>, Failure> {
    let mut partitions: Vec<Vec<i32>> = Vec::new();
    // Java's `split` drops empty parts at the end too.
    for (number, part) in text.trim_end_matches(',').split(',').enumerate() {
        let brokers: Vec<i32> = part
            .trim_end_matches(':')
            .split(':')
            .map(|id| {
                let id = id.trim();
                id.parse()
                    .map_err(|_| Failure::new(format!("For input string: \"{id}\"")))
            })
            .collect::<Result<_, _>>()?;

        let mut seen = BTreeSet::new();
        let duplicates: BTreeSet<i32> = brokers
            .iter()
            .copied()
            .filter(|&id| !seen.insert(id))
            .collect();
        if !duplicates.is_empty() {
            let duplicates: Vec<String> = duplicates.iter().map(ToString::to_string).collect();
            return Err(Failure::new(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                duplicates.join(",")
            )));
        }

        if partitions
            .first()
            .is_some_and(|first| first.len() != brokers.len())
        {
            return Err(Failure::new(format!(
                "Partition {number} has different replication factor: {brokers:?}"
            )));
        }

        partitions.push(brokers);
    }
    Ok(partitions)
}

/// Parses and trims `key=value` pairs; the last duplicate wins. Values may have units (`7d`).
/// Kafka's tool allows no units, and validates the configs locally.
fn parse_configs(texts: &[&str], mode: Mode) -> Result<BTreeMap<String, String>, Failure> {
    let mut configs = texts
        .iter()
        .map(|text| parse_pair(text, mode))
        .collect::<Result<BTreeMap<_, _>, _>>()?;

    match mode {
        Mode::Native => {
            for (name, value) in &mut configs {
                *value = units::resolve(name, value)?;
            }
        }
        Mode::Compat => check_as_kafka(&configs)
            .map_err(|error| Failure::new(error.to_string()).with_code(ErrorCode::InvalidConfig))?,
    }
    Ok(configs)
}

/// Validates topic configs locally. Source: `LogConfig.validate`.
fn check_as_kafka(configs: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    if let Some(unknown) = configs
        .keys()
        .find(|name| config::topic().get(name).is_none())
    {
        return Err(ConfigError::InvalidConfiguration(format!(
            "Unknown topic config name: {unknown}"
        )));
    }

    config::rules::compaction_lags(&config::topic().parse(configs)?)
}

fn parse_pair(text: &str, mode: Mode) -> Result<(String, String), Failure> {
    // Kafka 4.3 splits at every '=' and requires exactly two parts, so a value cannot be empty or
    // contain '='. But an empty list is a valid value, as for `cleanup.policy`.
    let parts: Vec<&str> = text.split('=').collect();
    if let [key, value] = parts[..]
        && (matches!(mode, Mode::Native) || !value.trim().is_empty())
    {
        return Ok((key.trim().to_owned(), value.trim().to_owned()));
    }

    Err(match mode {
        Mode::Native => Failure::new(format!("--config {text} is not NAME=VALUE"))
            .advise("for example, use --config retention.ms=86400000"),
        Mode::Compat => Failure::new(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\".",
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compat_mode_validates_configs_locally() {
        let message = |text: &str| parse_configs(&[text], Mode::Compat).unwrap_err().message;
        assert_eq!(
            message("retention.sm=1"),
            "Unknown topic config name: retention.sm"
        );
        assert_eq!(
            message("retention.ms=7d"),
            "Invalid value 7d for configuration retention.ms: Not a number of type LONG"
        );
        assert!(parse_configs(&["retention.ms=7"], Mode::Compat).is_ok());
    }

    #[test]
    fn replica_assignments_are_checked_as_kafka_does() {
        assert_eq!(
            parse_replica_assignment("1:2, 2 :3"),
            Ok(vec![vec![1, 2], vec![2, 3]])
        );
        let message = |text| parse_replica_assignment(text).unwrap_err().message;
        assert_eq!(
            message("1:1"),
            "Partition replica lists may not contain duplicate entries: 1"
        );
        assert_eq!(
            message("1,1:2"),
            "Partition 1 has different replication factor: [1, 2]"
        );
        assert_eq!(message("one"), "For input string: \"one\"");
    }

    #[test]
    fn configs_are_key_and_value() {
        let configs = parse_configs(&["a=1", "b.ms = 2m", "a=3"], Mode::Native).unwrap();
        assert_eq!(
            configs.into_iter().collect::<Vec<_>>(),
            [("a".into(), "3".into()), ("b.ms".into(), "120000".into())]
        );
        for bad in ["a", "a=b=c"] {
            assert!(parse_configs(&[bad], Mode::Native).is_err(), "{bad}");
        }

        let empty = ["cleanup.policy="];
        assert_eq!(
            parse_configs(&empty, Mode::Native).unwrap()["cleanup.policy"],
            ""
        );
        assert!(parse_configs(&empty, Mode::Compat).is_err());
    }
}
