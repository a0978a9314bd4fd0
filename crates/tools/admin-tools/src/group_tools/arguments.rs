//! Checks the flags that the group tools share, and turns them into a [`Request`].

use std::time::Duration;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, value};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_cli::{connect, time};
use ottla_client_core::admin::{GroupState, GroupType};
use ottla_operations::groups::Kind;
use ottla_operations::groups::partitions::Topics;
use ottla_operations::groups::reset::{Destination, InternalTopics, Reset, Scope};
use ottla_operations::groups::select::{Groups, NameFilter};
use ottla_operations::groups::target::ResetTarget;
use ottla_wire::common::clock::{Clock, SystemClock};

use super::behavior::Behavior;
use super::plan_file;
use super::request::{Action, Delete, DeleteOffsets, Describe, List, Mode, Request, ResetOffsets};
use crate::topic_partitions::parse_topics;

/// The default for `--timeout`.
pub(crate) const TIMEOUT_MS: u64 = 30_000;

pub(crate) const ACTIONS: [&str; 5] = [
    "list",
    "describe",
    "delete",
    "reset-offsets",
    "delete-offsets",
];

/// The flags that select the target of a reset, in the order of Kafka's messages.
pub(crate) const RESET_TARGETS: [&str; 8] = [
    "to-offset",
    "shift-by",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "from-file",
];

pub(crate) const MISPLACED_DRY_RUN: &str =
    "--dry-run works only with --reset-offsets, --delete or --delete-offsets";

/// Kafka's warning if a reset has neither `--execute` nor `--dry-run`.
const NO_EXECUTE_WARNING: &str = "WARN: No action will be performed as the --execute option is \
                                  missing. In version 5.0, this command will require either \
                                  --dry-run or --execute to be specified. You should add the \
                                  --dry-run option explicitly if you are scripting this command \
                                  and want to keep the current default behavior without prompting.";

/// Starts the command of the share or streams groups tool with its connection flags.
pub(crate) fn base_command(name: &'static str, about: &'static str) -> Command {
    args::command(name, about)
        .args(connection_args())
        .arg(value("timeout", "MS", "Request timeout [default: 30s]").help_heading("Connection"))
}

/// Returns the names of the flags for one topic and for all topics.
fn topic_flags(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Consumer | Kind::Share => ("topic", "all-topics"),
        Kind::Streams => ("input-topic", "all-input-topics"),
    }
}

/// Checks that each given action has the flags that it needs, in the order of Kafka's tools.
pub(crate) fn check_actions(
    session: &mut Session,
    options: &Options,
    kind: Kind,
) -> Result<(), Usage> {
    let has = |flag| options.has(flag);
    let has_groups = has("group") || has("all-groups");
    let is_streams = kind == Kind::Streams;
    let has_topics = has(topic_flags(kind).0) || is_streams && has("all-input-topics");

    let needs_servers = !(kind == Kind::Consumer && has("validate-regex"));
    if needs_servers && !connect::has_servers(session, options.connection()) {
        let kafkas = "Missing required argument \"[bootstrap-server]\"";
        let also =
            "(or KAFKA_BOOTSTRAP_SERVERS, or bootstrap.servers in the --command-config file)";
        return Err(options.mistake(kafkas, format!("{kafkas} {also}")));
    }

    let views = ["members", "offsets", "state"]
        .into_iter()
        .filter(|view| has(view));
    let has_state_value = options.values("state").iter().any(|it| !it.is_empty());
    let mistake = if has("describe") && !has_groups {
        Mistake::NoGroups("describe")
    } else if has("describe") && is_streams && has("topology") && views.clone().count() > 0 {
        Mistake::TopologyWithView
    } else if has("describe") && views.count() > 1 {
        Mistake::SeveralViews
    } else if has("describe") && has_state_value {
        Mistake::StateWithValue
    } else if has("delete") && !has_groups {
        Mistake::NoGroups("delete")
    } else if has("delete") && kind == Kind::Share && has("group") && has("all-groups") {
        Mistake::GroupAndAllGroups
    } else if has("delete") && has_topics {
        Mistake::DeleteWithTopic
    } else if has("delete-offsets") && !(has("group") && has_topics) {
        Mistake::IncompleteDeleteOffsets
    } else if has("delete-offsets") && is_streams && options.values("group").len() > 1 {
        Mistake::SeveralGroups(options.values("group").join(", "))
    } else if !has("reset-offsets") {
        return Ok(());
    } else if has("dry-run") && has("execute") {
        Mistake::BothModes
    } else if !has("dry-run") && !has("execute") && kind != Kind::Consumer {
        Mistake::NoMode
    } else {
        if !has("dry-run") && !has("execute") && !has("wait") && session.prints_kafkas_notices() {
            let _ = writeln!(session.err, "{NO_EXECUTE_WARNING}");
        }
        if has("group") || has("all-groups") && kind != Kind::Share {
            return Ok(());
        }
        Mistake::NoGroups("reset-offsets")
    };

    let (kafkas, ours) = mistake.messages(kind);
    Err(options.mistake(kafkas, ours))
}

/// A combination of flags that an action does not take.
enum Mistake {
    NoGroups(&'static str),
    TopologyWithView,
    SeveralViews,
    StateWithValue,
    GroupAndAllGroups,
    DeleteWithTopic,
    IncompleteDeleteOffsets,
    SeveralGroups(String),
    BothModes,
    NoMode,
}

impl Mistake {
    /// Returns the message of Kafka's tool for this kind of group, and ours.
    fn messages(self, kind: Kind) -> (String, String) {
        const WHOLE_GROUPS: &str =
            "--delete deletes whole groups; use --delete-offsets for the offsets of a topic";

        let (kafkas, ours): (&str, &str) = match (self, kind) {
            (Mistake::NoGroups("delete"), Kind::Share) => (
                "Option [delete] takes the options [group] or [all-groups]",
                "--delete needs --group GROUP or --all-groups",
            ),
            (Mistake::NoGroups("reset-offsets"), Kind::Share) => (
                "Option [reset-offsets] takes the option: [group]",
                "--reset-offsets needs --group GROUP",
            ),
            (Mistake::NoGroups(action), _) => {
                let flags = match kind {
                    Kind::Consumer => "[group], [all-groups]",
                    Kind::Share | Kind::Streams => "[all-groups], [group]",
                };
                return (
                    format!("Option [{action}] takes one of these options: {flags}"),
                    format!("--{action} needs --group GROUP or --all-groups"),
                );
            }
            (Mistake::TopologyWithView, _) => (
                "Option [describe] takes at most one of these options: [members], [offsets], \
                 [state], [topology]",
                "--topology cannot be used with --members, --offsets or --state",
            ),
            (Mistake::SeveralViews, _) => (
                "Option [describe] takes at most one of these options: [members], [offsets], \
                 [state]",
                "--members, --offsets and --state cannot be used together",
            ),
            (Mistake::StateWithValue, _) => (
                "Option [describe] does not take a value for [state]",
                "--state takes a value only with --list",
            ),
            (Mistake::GroupAndAllGroups, _) => (
                "Option [delete] takes either [group] or [all-groups], not both.",
                "--group and --all-groups cannot be used together",
            ),
            (Mistake::DeleteWithTopic, Kind::Consumer) => (
                "The consumer does not support topic-specific offset deletion from a consumer \
                 group.",
                WHOLE_GROUPS,
            ),
            (Mistake::DeleteWithTopic, Kind::Share) => (
                "Option [delete] does not take the option: [topic]",
                "--delete deletes whole groups; use --delete-offsets for a topic",
            ),
            (Mistake::DeleteWithTopic, Kind::Streams) => (
                "Kafka Streams does not support topic-specific offset deletion from a streams \
                 group.",
                WHOLE_GROUPS,
            ),
            (Mistake::IncompleteDeleteOffsets, Kind::Streams) => (
                "Option [delete-offsets] takes the [group] and one of these options: \
                 [all-input-topics], [input-topic]",
                "--delete-offsets needs --group GROUP, and --input-topic TOPIC or \
                 --all-input-topics",
            ),
            (Mistake::IncompleteDeleteOffsets, _) => (
                "Option [delete-offsets] takes the following options: [group], [topic]",
                "--delete-offsets needs --group GROUP and --topic TOPIC",
            ),
            (Mistake::SeveralGroups(groups), _) => (
                &format!(
                    "Option [delete-offsets] supports only one [group] at a time, but found: \
                     [{groups}]"
                ),
                "--delete-offsets takes one group at a time",
            ),
            (Mistake::BothModes, _) => (
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
                "--execute and --dry-run cannot be used together",
            ),
            (Mistake::NoMode, _) => (
                "Option [reset-offsets] takes the option: [execute] or [dry-run]",
                "--reset-offsets needs --dry-run to show what would be done, or --execute to do it",
            ),
        };
        (kafkas.to_owned(), ours.to_owned())
    }
}

/// Returns an error if more than one of these flags was given.
pub(crate) fn check_exclusive(options: &Options, names: &[&str]) -> Result<(), Usage> {
    for (index, name) in names.iter().enumerate() {
        options.conflict(name, &names[index + 1..])?;
    }
    Ok(())
}

/// Builds the request from flags whose combination has been checked. `view` is given if the action
/// is `--describe`, and `targets` are the tool's flags for the target of a reset.
pub(crate) fn parse<View>(
    session: &mut Session,
    options: &Options,
    kind: Kind,
    view: Option<View>,
    targets: &[&str],
) -> anyhow::Result<Request<View>> {
    let behavior = Behavior::of(session);
    let is_dry_run = options.has("dry-run");
    let only_reads = options.has("list") || view.is_some();
    if is_dry_run && only_reads && behavior.checks_arguments_early {
        return Err(Usage::new(MISPLACED_DRY_RUN).into());
    }

    let groups = if options.has("all-groups") {
        // Only the short commands have `--include`.
        let patterns = options.occurrences(&["include"]).into_iter();
        Groups::All(NameFilter::new(patterns.map(|(_, pattern)| pattern))?)
    } else {
        Groups::Named(owned(options.values("group")))
    };

    let action = if options.has("list") {
        let shows_type = kind == Kind::Consumer && options.has("type");
        let mut filter = kind.filter();
        // Without a value, `--state` and `--type` only add a column.
        if let Some(text) = options.value("state")?.filter(|text| !text.is_empty()) {
            filter.states = parse_states(kind, text)?;
        }
        if let Some(text) = options
            .value_if_defined("type")?
            .filter(|text| !text.is_empty())
        {
            filter.types = parse_types(text)?;
        }
        Action::List(List {
            filter,
            shows_type,
            shows_state: options.has("state"),
        })
    } else if let Some(view) = view {
        Action::Describe(Describe {
            groups,
            view,
            verbose: options.has("verbose"),
        })
    } else if options.has("delete") {
        Action::Delete(Delete {
            // `groups delete readers orders` may be meant to delete the offsets of topic `orders`.
            requires_groups: options.is_short() && !groups.is_all(),
            groups,
            with_internal_topics: kind == Kind::Streams
                && options.has("delete-all-internal-topics"),
            is_dry_run,
        })
    } else if options.has("delete-offsets") {
        let names = options.values(topic_flags(kind).0);
        let topics = match kind {
            Kind::Streams if options.has("all-input-topics") => None,
            // A share group's offsets are deleted for whole topics only.
            Kind::Share => Some(Topics {
                whole: owned(names),
                ..Topics::default()
            }),
            _ => Some(parse_topics(&names, options.uses_kafka_errors())?),
        };
        Action::DeleteOffsets(DeleteOffsets {
            group: options.value("group")?.unwrap_or_default().to_owned(),
            topics,
            is_dry_run,
        })
    } else {
        Action::ResetOffsets(parse_reset(session, options, kind, groups, targets)?)
    };

    Ok(Request {
        connection: options.connection().clone(),
        timeout_ms: options.parsed("timeout")?.unwrap_or(TIMEOUT_MS),
        behavior,
        kind,
        action,
    })
}

fn owned(values: Vec<&str>) -> Vec<String> {
    values.into_iter().map(str::to_owned).collect()
}

fn parse_states(kind: Kind, text: &str) -> Result<Vec<GroupState>, Usage> {
    let states: Vec<GroupState> = text
        .split(',')
        .map(|name| GroupState::parse(&name.trim().replace('_', "")))
        .collect();
    if states.iter().all(|state| kind.states().contains(state)) {
        return Ok(states);
    }

    let valid: Vec<&str> = kind.states().iter().map(|state| state.name()).collect();
    Err(Usage(format!(
        "Invalid state list '{text}'. Valid states are: {}",
        valid.join(", ")
    )))
}

fn parse_types(text: &str) -> Result<Vec<GroupType>, Usage> {
    let parse = |name: &str| match GroupType::parse(name.trim()) {
        type_ @ (GroupType::Classic | GroupType::Consumer) => Ok(type_),
        _ => Err(Usage(format!(
            "Invalid types list '{text}'. Valid types are: Classic, Consumer"
        ))),
    };
    text.split(',').map(parse).collect()
}

fn parse_reset(
    session: &mut Session,
    options: &Options,
    kind: Kind,
    groups: Groups,
    targets: &[&str],
) -> anyhow::Result<ResetOffsets> {
    let behavior = Behavior::of(session);
    let (topic, all_topics) = topic_flags(kind);
    let other_group = options.value_if_defined("from-group")?;
    let subject = if options.is_short() {
        "a reset"
    } else {
        "--reset-offsets"
    };

    // The share groups tool resets one group at a time.
    if kind == Kind::Share {
        options.value("group")?;
    }

    let has_target = other_group.is_some() || targets.iter().any(|flag| options.has(flag));
    if !has_target && behavior.checks_arguments_early {
        return Err(Usage(format!("{subject} needs one of --{}", targets.join(", --"))).into());
    }

    // In Kafka's consumer and streams groups tools, all topics win over named ones.
    let names_win = kind == Kind::Share || other_group.is_some();
    let takes_own_topics =
        options.has(all_topics) && other_group.is_none() && !options.has("from-file");
    let scope = if options.has(topic) && (names_win || !options.has(all_topics)) {
        Scope::Topics(parse_topics(
            &options.values(topic),
            options.uses_kafka_errors(),
        )?)
    } else if takes_own_topics && options.is_short() {
        // The short command has checked the numbers, and expanded its ranges.
        let numbers = options.value_if_defined("partition")?;
        let parse = |list: &str| list.split(',').flat_map(str::parse).collect();
        Scope::OwnTopics(numbers.map(parse))
    } else if options.has(all_topics) {
        Scope::All
    } else if options.has("from-file") {
        Scope::File
    } else if behavior.checks_arguments_early {
        return Err(Usage(format!(
            "{subject} needs to know which topics: --{topic} TOPIC, --{all_topics} or --from-file \
             FILE"
        ))
        .into());
    } else {
        Scope::Missing
    };

    let destination = match other_group {
        Some(group) => Destination::Group(group.to_owned()),
        None => parse_target(session, options, groups.named(), behavior.uses_kafka_syntax)?
            .map_or(Destination::Missing, Destination::Target),
    };

    let internal_topics = match kind {
        Kind::Streams if options.has("delete-all-internal-topics") => InternalTopics::All,
        Kind::Streams => InternalTopics::Named(owned(options.values("delete-internal-topic"))),
        _ => InternalTopics::Named(Vec::new()),
    };

    let wait = match options.value_if_defined("wait")? {
        None => None,
        Some(_) if groups.named().len() != 1 => {
            return Err(Usage::new("--wait resets one group at a time; name it").into());
        }
        Some("") => Some(Duration::MAX),
        Some(text) => {
            let ms = time::duration_ms(text).map_err(|why| Usage(format!("--wait: {why}")))?;
            Some(Duration::from_millis(ms.unsigned_abs()))
        }
    };
    let mode = if options.has("execute") || wait.is_some() {
        Mode::Execute
    } else if options.has("dry-run") {
        Mode::DryRun
    } else {
        Mode::DefaultDryRun
    };

    // The `kafka-*` tools print the summary and the undo command only for people.
    let is_for_people =
        options.is_short() || session.terminals.stdout || session.format() == Format::Table;

    Ok(ResetOffsets {
        reset: Reset {
            kind,
            groups,
            scope,
            destination,
            internal_topics,
            requires_groups: match kind {
                // A missing group has no topics, so a reset of its topics would do nothing.
                Kind::Consumer => options.is_short() && takes_own_topics,
                Kind::Share => false,
                Kind::Streams => !behavior.stops_at_first_error,
            },
            stops_at_first_error: behavior.stops_at_first_error && kind != Kind::Share,
            checks_file: behavior.checks_reset_file,
            rejects_unread_topics: behavior.explains_problems,
            plans_active_groups: wait.is_some() || options.is_short() && mode != Mode::Execute,
            reads_old_offsets: behavior.summarizes_resets && is_for_people,
        },
        mode,
        wait,
        confirms_similar_name: options.is_short() && !options.has("from-file"),
        exports: options.has("export"),
    })
}

/// Parses the flag that selects the target of a reset, if there is one. The rows of a file may omit
/// the group if `groups` has one entry. `reads_file_like_kafka` reads missing numbers as 0.
pub(crate) fn parse_target(
    session: &mut Session,
    options: &Options,
    groups: &[String],
    reads_file_like_kafka: bool,
) -> anyhow::Result<Option<ResetTarget>> {
    // Not every tool defines all of these flags, and at most one was given.
    let Some(&(flag, _)) = options.occurrences(&RESET_TARGETS).first() else {
        return Ok(None);
    };
    let uses_kafka_syntax = Behavior::of(session).uses_kafka_syntax;
    let now_ms = SystemClock::new().now_ms();
    let text = || options.value(flag).map(Option::unwrap_or_default);

    Ok(Some(match flag {
        "to-earliest" => ResetTarget::Earliest,
        "to-latest" => ResetTarget::Latest,
        "to-current" => ResetTarget::Current,
        "to-offset" => ResetTarget::Offset(options.parsed(flag)?.unwrap_or_default()),
        "shift-by" => ResetTarget::ShiftBy(options.parsed(flag)?.unwrap_or_default()),
        "to-datetime" if uses_kafka_syntax => {
            ResetTarget::Since(time::kafka_datetime(text()?).map_err(Failure::new)?)
        }
        "to-datetime" => {
            let moment = time::parse_to_datetime(text()?, now_ms).map_err(Failure::new)?;
            if !session.quiet() {
                session.warn(format_args!("resetting to {}", time::local_text(moment)));
            }
            ResetTarget::Since(moment)
        }
        "by-duration" => {
            let moment = if uses_kafka_syntax {
                time::kafka_duration_ms(text()?).map(|length| now_ms.saturating_sub(length))
            } else {
                time::parse_time_ago(text()?, now_ms)
            };
            ResetTarget::Since(moment.map_err(Failure::new)?)
        }
        _ => {
            let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
            let encoding = session.encoding();
            ResetTarget::File(plan_file::read(
                text()?,
                &groups,
                reads_file_like_kafka,
                encoding,
            )?)
        }
    }))
}
