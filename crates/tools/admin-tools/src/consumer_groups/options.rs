//! Defines the arguments of `kafka-consumer-groups`, and turns them into a request.
//!
//! Source: `ConsumerGroupCommandOptions`.

use std::time::Duration;

use ottla_cli::args::{self, Options, connection_args, flag, optional_value, value};
use ottla_cli::exit::Usage;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_operations::groups::Kind;
use ottla_operations::groups::lag::LagQuery;
use ottla_operations::groups::lag_check::LagLimits;
use ottla_operations::groups::status::DetailLevel;

use super::request::{Command, LagView, Layout, Sampling, View};
use crate::group_tools::arguments::{
    self, ACTIONS, MISPLACED_DRY_RUN, RESET_TARGETS, check_actions, check_exclusive,
};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::reset_flags;
use crate::topic_partitions::parse_topics;

const EXAMPLES: &str = r"Examples:
  kafka-consumer-groups --bootstrap-server localhost:9092 --describe --group readers
  kafka-consumer-groups --bootstrap-server localhost:9092 --describe --all-groups --watch
  kafka-consumer-groups --bootstrap-server localhost:9092 --group readers --topic orders \
      --reset-offsets --to-datetime -2h --execute";

pub(crate) fn command() -> clap::Command {
    let about = "List, describe and delete consumer groups, and reset their offsets";
    let command = args::command("kafka-consumer-groups", about)
        .long_about(
            "List, describe and delete consumer groups, and reset their offsets.\n\n\
             On a terminal, --describe shows each group's lag in records and in time. It also \
             reports records that were deleted unread, a transaction that blocks the group, and \
             applications that commit without joining it. A pipe gets the columns of Apache \
             Kafka's tool. A reset only previews the new offsets unless you add --execute.",
        )
        .args(connection_args())
        .arg(
            value(
                "timeout",
                "MS",
                "Timeout for each request, such as 5s [default: 30000]",
            )
            .help_heading("Connection"),
        )
        .next_help_heading("Actions")
        .args([
            flag("list", "List the groups"),
            flag("describe", "Show a group's offsets and lag"),
            flag("delete", "Delete groups and their offsets"),
            flag(
                "reset-offsets",
                "Set the offsets of a group without members",
            ),
            flag("delete-offsets", "Delete a group's offsets for --topic"),
            value("validate-regex", "REGEX", "Check a subscription pattern"),
        ])
        .next_help_heading("Groups and topics")
        .args([
            value("group", "GROUP", "Consumer group (repeatable)"),
            flag("all-groups", "Select all groups"),
            value("topic", "TOPIC", "Topic, or TOPIC:0,1,2 (repeatable)"),
            flag(
                "all-topics",
                "With --reset-offsets: all topics of the group",
            ),
        ])
        .next_help_heading("List and describe")
        .args([
            flag("offsets", "With --describe: show offsets and lag (default)"),
            flag("members", "With --describe: show the members"),
            optional_value(
                "state",
                "STATE,...",
                "Show the state; with --list, also filter by it",
            ),
            optional_value(
                "type",
                "TYPE,...",
                "With --list: show or filter by type (classic, consumer)",
            ),
            flag("verbose", "With --describe: add epochs and assignments"),
            optional_value(
                "watch",
                "SECONDS",
                "With --describe: refresh, with rates [default: 2s]",
            )
            .long_help(
                "Refresh the lag at this interval until you press q or Ctrl-C, with rates and the \
                 time to catch up. A terminal shows the largest lag first. A pipe gets one block, \
                 or one line of JSON, for each refresh [default: 2s]",
            ),
        ])
        .next_help_heading("Check the lag")
        .args([
            flag("status", "Print the status in a pipe too").long_help(
                "Print each group's status in a pipe too, instead of Kafka's columns. This \
                 includes share groups and streams groups. The other options of this section imply \
                 it",
            ),
            value("max", "RECORDS", "Exit with 1 if a group's lag is higher").long_help(
                "Exit with 1 if a group's total lag exceeds this number, and with 3 if it may do \
                 so. A partition without a committed offset adds between nothing and its size. \
                 Records that were deleted or compacted unread count as lag",
            ),
            value(
                "max-age",
                "DURATION",
                "Exit with 1 if an unread record is older",
            )
            .long_help(
                "Exit with 1 if an unread record is older than this, such as 5m, and with 3 if its \
                 age cannot be determined",
            ),
            value(
                "wait",
                "DURATION",
                "Wait this long for the lag to meet the limits",
            )
            .long_help(
                "Check every second, for up to this long, until the lag meets --max and --max-age. \
                 Alone, it implies --max 0. A reset is applied once the group has no members",
            ),
            value(
                "catch-up",
                "DURATION",
                "Wait this long for the group to reach the current end",
            )
            .long_help(
                "Check every second, for up to this long, until the group has committed the end \
                 offsets that the topics had when the command started. Unlike --wait, this ends \
                 while records keep arriving",
            ),
        ])
        .next_help_heading("Reset offsets")
        .args([
            flag("dry-run", "Preview the change (the default for a reset)"),
            flag("execute", "Apply the reset"),
        ])
        .args(reset_flags::all())
        .arg(value(
            "from-group",
            "GROUP",
            "Copy the offsets of another group",
        ))
        .after_help(EXAMPLES);

    args::with_general_args(command)
}

/// The flags that print a group's status even in a pipe.
const STATUS_FLAGS: [&str; 5] = ["status", "max", "max-age", "wait", "catch-up"];

/// Checks the combination of flags, in the order of Kafka's tool, and builds the request.
pub(super) fn parse(session: &mut Session, options: &Options) -> anyhow::Result<Command> {
    for name in ["members", "verbose", "offsets"] {
        options.require_used_with(name, &["describe"])?;
    }
    options.require_used_with("state", &["describe", "list"])?;
    options.require_used_with("type", &["list"])?;
    options.require_used_with("from-group", &["reset-offsets"])?;
    options.require_used_with("watch", &["describe"])?;

    for name in STATUS_FLAGS {
        if name != "wait" || !options.has("reset-offsets") {
            options.require_used_with(name, &["describe"])?;
        }
        options.conflict(name, &["members", "state"])?;
    }
    options.conflict("wait", &["dry-run"])?;
    options.conflict("watch", &["max", "max-age", "wait", "catch-up"])?;
    options.conflict("wait", &["catch-up"])?;

    check_actions(session, options, Kind::Consumer)?;
    options.conflict("watch", &["members", "state"])?;
    if options.has("reset-offsets") {
        check_exclusive(options, &RESET_TARGETS)?;
        options.conflict("from-group", &RESET_TARGETS)?;
    }

    if options.is_short() && options.has("group") && options.has("all-groups") {
        return Err(Usage::new("a group and --all-groups cannot be used together").into());
    }
    options.conflict("group", &["all-groups", "list"])?;
    options.conflict("topic", &["list"])?;
    if !options.is_short() {
        options.conflict("topic", &["describe"])?;
    }

    let actions = [&ACTIONS[..], &["validate-regex"]].concat();
    if actions.iter().filter(|name| options.has(name)).count() != 1 {
        let names = actions.join(", --");
        return Err(Usage(format!(
            "Command must include exactly one action: --{names}"
        ))
        .into());
    }

    if let Some(pattern) = options.value("validate-regex")? {
        if options.has("dry-run") && Behavior::of(session).checks_arguments_early {
            return Err(Usage::new(MISPLACED_DRY_RUN).into());
        }
        return Ok(Command::ValidateRegex(pattern.to_owned()));
    }

    let view = if !options.has("describe") {
        None
    } else if options.has("members") {
        Some(View::Members)
    } else if options.has("state") {
        Some(View::State)
    } else {
        // Kafka's tool lacks the flags for the lag. A wrong value must not be taken for one of the
        // errors after which that tool exits with 0.
        let options = options.clone().with_kafka_errors(false);
        Some(View::Lag(parse_lag(session, &options)?))
    };
    let request = arguments::parse(session, options, Kind::Consumer, view, &RESET_TARGETS)?;
    Ok(Command::Groups(Box::new(request)))
}

/// Plain output has Kafka's values and only consumer groups, unless a flag that Kafka's tool lacks
/// asks for the status.
fn parse_lag(session: &Session, options: &Options) -> Result<LagView, Usage> {
    let format = session.format();
    let has_status_flag = STATUS_FLAGS.iter().any(|flag| options.has(flag));
    let wants_status = has_status_flag || options.has("topic");

    // Only `ottla lag` has `--by`.
    let unit = options.value_if_defined("by")?;
    let is_summed = matches!(unit, Some("group" | "topic"));
    let is_overview = unit == Some("auto") && !options.has("group") && !options.has("verbose");
    let layout = match format {
        Format::Table if is_summed || is_overview => Layout::Totals,
        Format::Plain if is_summed => Layout::Totals,
        Format::Plain if has_status_flag => Layout::Status,
        _ => Layout::Partitions,
    };
    let detail = if wants_status || is_summed || format != Format::Plain {
        DetailLevel::Status
    } else if options.is_short() {
        DetailLevel::StartOffsets
    } else {
        DetailLevel::EndOffsets
    };

    let duration_ms = |flag| {
        let parse =
            |text| time::duration_ms(text).map_err(|reason| Usage(format!("--{flag}: {reason}")));
        options.value(flag)?.map(parse).transpose()
    };
    let age_ms = duration_ms("max-age")?;
    let (wait_ms, catch_up_ms) = (duration_ms("wait")?, duration_ms("catch-up")?);
    // `--wait` alone waits until there is no lag.
    let default_max = (wait_ms.is_some() && age_ms.is_none()).then_some(0);
    let records = options.parsed("max")?.or(default_max);

    let sampling = if let Some(text) = options.value("watch")? {
        Sampling::Watch(parse_interval(text)?)
    } else if records.is_some() || age_ms.is_some() || catch_up_ms.is_some() {
        Sampling::Check {
            limits: LagLimits {
                records,
                age_ms,
                catches_up: catch_up_ms.is_some(),
            },
            wait: Duration::from_millis(wait_ms.or(catch_up_ms).unwrap_or(0).unsigned_abs()),
        }
    } else {
        Sampling::Once
    };

    Ok(LagView {
        query: LagQuery {
            includes_all_kinds: wants_status,
            topics: parse_topics(&options.values("topic"), false)?,
            detail,
            stops_at_first_error: Behavior::of(session).stops_at_first_error,
        },
        sampling,
        layout,
        is_by_topic: unit == Some("topic"),
    })
}

fn parse_interval(text: &str) -> Result<Duration, Usage> {
    if text.is_empty() {
        return Ok(Duration::from_secs(2));
    }

    match text.trim_end_matches('s').parse::<f64>() {
        Ok(seconds) if (0.1..=86_400.0).contains(&seconds) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err(Usage(format!(
            "--watch takes a number of seconds from 0.1 to 86400, not '{text}'"
        ))),
    }
}
