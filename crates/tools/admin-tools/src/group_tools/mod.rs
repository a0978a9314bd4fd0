//! Shared code of the consumer, share and streams group tools: selection, resets and output.

pub(crate) mod arguments;
pub(crate) mod assignment;
pub mod behavior;
pub(crate) mod columns;
pub(crate) mod connection;
pub(crate) mod delete_offsets;
pub(crate) mod deletion;
pub(crate) mod internal_topics;
pub mod lag;
pub(crate) mod list;
pub mod other_group;
pub mod partitions;
mod plan_file;
pub(crate) mod reset_flags;
pub(crate) mod reset_report;
pub(crate) mod resets;
pub mod target;

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::connect::ConnectError;
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception;
use ottla_cli::java_exception::CausedBy;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, ConsumerGroupDescription, GroupState, GroupType, ListGroupsFilter, Results,
};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::suggest;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;

use behavior::Behavior;

/// The default for `--timeout`.
pub(crate) const TIMEOUT_MS: u64 = 30_000;

/// A failed group deletion, which Kafka's tool reports in a special format.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct GroupDeletionError(String);

/// The kind of group that a tool manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Groups of either consumer protocol, and groups that only have committed offsets.
    Consumer,
    Share,
    Streams,
}

impl Kind {
    /// Returns the group kind's name for use in messages.
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Kind::Consumer => "consumer",
            Kind::Share => "share",
            Kind::Streams => "streams",
        }
    }

    pub fn filter(self) -> ListGroupsFilter {
        match self {
            Kind::Consumer => ListGroupsFilter {
                states: Vec::new(),
                types: vec![GroupType::Classic, GroupType::Consumer],
                protocols: vec![String::new(), "consumer".to_owned()],
            },
            Kind::Share => ListGroupsFilter {
                types: vec![GroupType::Share],
                ..ListGroupsFilter::default()
            },
            Kind::Streams => ListGroupsFilter {
                types: vec![GroupType::Streams],
                ..ListGroupsFilter::default()
            },
        }
    }

    pub fn states(self) -> &'static [GroupState] {
        use GroupState::{
            Assigning, CompletingRebalance, Dead, Empty, NotReady, PreparingRebalance, Reconciling,
            Stable,
        };
        match self {
            Kind::Consumer => &[
                PreparingRebalance,
                CompletingRebalance,
                Stable,
                Dead,
                Empty,
                Assigning,
                Reconciling,
            ],
            Kind::Share => &[Stable, Dead, Empty],
            Kind::Streams => &[Stable, Dead, Empty, Assigning, Reconciling, NotReady],
        }
    }

    pub(crate) fn parse_states(self, text: &str) -> Result<Vec<GroupState>, Usage> {
        let states: Vec<GroupState> = text
            .split(',')
            .map(|name| GroupState::parse(&name.trim().replace('_', "")))
            .collect();
        if states.iter().all(|state| self.states().contains(state)) {
            return Ok(states);
        }

        let valid: Vec<&str> = self.states().iter().map(|state| state.name()).collect();
        Err(Usage(format!(
            "Invalid state list '{text}'. Valid states are: {}",
            valid.join(", ")
        )))
    }

    /// Returns how many members each group has.
    async fn count_members(self, admin: &Admin, groups: &[String]) -> Results<String, usize> {
        match self {
            Kind::Consumer => {
                let described = describe_existing(admin, groups).await;
                map_results(described, |group| group.members.len())
            }
            Kind::Share => {
                let described = admin.describe_share_groups(groups).await;
                map_results(described, |group| group.members.len())
            }
            Kind::Streams => {
                let described = admin.describe_streams_groups(groups).await;
                map_results(described, |group| group.members.len())
            }
        }
    }
}

/// Describes consumer groups. A missing group is an error, although brokers before Kafka 4.0
/// describe it as `Dead`.
pub(crate) async fn describe_existing(
    admin: &Admin,
    ids: &[String],
) -> Results<String, ConsumerGroupDescription> {
    let mut described = admin.describe_consumer_groups(ids).await;
    for result in described.values_mut() {
        if matches!(result, Ok(group) if group.state == GroupState::Dead) {
            *result = Err(ErrorCode::GroupIdNotFound.into());
        }
    }
    described
}

fn map_results<T>(results: Results<String, T>, count: fn(T) -> usize) -> Results<String, usize> {
    results
        .into_iter()
        .map(|(group, result)| (group, result.map(count)))
        .collect()
}

/// Converts a tool's result to an exit code. If problems go to standard output, a failure is
/// printed there and the exit code is `exit`, as in Kafka's tools; otherwise the error is returned.
pub(crate) fn to_exit_code(
    session: &mut Session,
    behavior: Behavior,
    kind: Kind,
    exit: Exit,
    result: anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    match result {
        Err(error) if error.is::<GroupDeletionError>() => {
            writeln!(session.out, "\nError: {error}")?;
            Ok(exit)
        }
        Err(error)
            if behavior.prints_problems_to_stdout
                && !is_kafka_usage_error(kind, &error)
                && !is_broken_pipe(&error) =>
        {
            let noun = kind.noun();
            let message = kafka_message(&error);
            writeln!(
                session.out,
                "\nError: Executing {noun} group command failed due to {message}"
            )?;

            // Print a readable error where Kafka's tool prints a stack trace.
            session.report(&error);
            Ok(exit)
        }
        other => other,
    }
}

/// Returns whether Kafka's tool prints its usage for this error. Non-numeric and repeated values
/// are detected only during execution, and only the streams groups tool prints its usage then.
fn is_kafka_usage_error(kind: Kind, error: &anyhow::Error) -> bool {
    const LATE_ERRORS: [&str; 2] = [
        "Cannot parse argument '",
        "Found multiple arguments for option ",
    ];

    let Some(Usage(message)) = error.downcast_ref() else {
        return false;
    };
    kind == Kind::Streams || !LATE_ERRORS.iter().any(|start| message.starts_with(start))
}

/// Returns the message of the exception that Kafka's tool would have caught.
fn kafka_message(error: &anyhow::Error) -> String {
    if let Some(error) = error.downcast_ref::<ConnectError>()
        && let Some(exception) = error.kafka_exception()
    {
        return format!("{exception}: {}", error.kafka_message());
    }
    java_exception::message(error)
}

/// Returns the groups that `--group`, or `--all-groups` with `--include`, selects, sorted.
pub(crate) async fn group_ids(
    session: &Session,
    options: &Options,
    admin: &Admin,
    kind: Kind,
) -> anyhow::Result<Vec<String>> {
    session
        .with_progress("Listing groups", selected_group_ids(options, admin, kind))
        .await
}

/// Does the same as [`group_ids`] without showing a spinner.
pub(crate) async fn selected_group_ids(
    options: &Options,
    admin: &Admin,
    kind: Kind,
) -> anyhow::Result<Vec<String>> {
    if !options.has("all-groups") {
        let mut ids: Vec<String> = options
            .values("group")
            .into_iter()
            .map(str::to_owned)
            .collect();
        ids.sort();
        ids.dedup();
        return Ok(ids);
    }

    let listed = admin
        .list_groups(&kind.filter())
        .await
        .map_err(java_exception::wrap_rethrown)?;
    if let Some((_, error)) = listed.errors.into_iter().next() {
        return Err(java_exception::wrap_rethrown(error));
    }

    let groups = listed.groups.into_iter().map(|group| group.group_id);
    let mut ids = require_included(options, groups.collect(), |id| id)?;
    ids.sort();
    Ok(ids)
}

/// Keeps the groups whose whole name matches an `--include` pattern, or all if there is none. Only
/// the short commands have that flag.
pub(crate) fn included<T>(
    options: &Options,
    groups: Vec<T>,
    name: fn(&T) -> &str,
) -> anyhow::Result<Vec<T>> {
    let mut patterns = Vec::new();
    for (_, expression) in options.occurrences(&["include"]) {
        patterns.push(Pattern::whole(expression)?);
    }

    let mut kept = Vec::new();
    for group in groups {
        let mut is_included = patterns.is_empty();
        for pattern in &patterns {
            is_included |= pattern.is_match(name(&group))?;
        }
        kept.extend(is_included.then_some(group));
    }
    Ok(kept)
}

/// Does the same as [`included`], but fails if the patterns match no group. With `--from-file`,
/// they may still match a group in the file.
pub(crate) fn require_included<T>(
    options: &Options,
    groups: Vec<T>,
    name: fn(&T) -> &str,
) -> anyhow::Result<Vec<T>> {
    let kept = included(options, groups, name)?;
    let has = |flag| !options.occurrences(&[flag]).is_empty();
    if kept.is_empty() && has("include") && !has("from-file") {
        let failure = Failure::new("no group matches --include")
            .advise("the regular expression must match a whole name, as in 'billing-.*'");
        return Err(failure.into());
    }
    Ok(kept)
}

/// Returns advice for a group whose offsets cannot be changed while it has members.
pub fn stop_members_hint(members: usize) -> String {
    match members {
        0 => "stop its members first".to_owned(),
        1 => "stop its member first".to_owned(),
        _ => format!("stop its {members} members first"),
    }
}

/// Adds advice to a group error: the closest name if the group is missing, or the right tool if it
/// is of another type.
pub(crate) async fn explain_error(
    admin: &Admin,
    kind: Kind,
    id: &str,
    error: ClientError,
) -> anyhow::Error {
    let failure = if error.is(ErrorCode::NonEmptyGroup) {
        let mut counts = kind.count_members(admin, &[id.to_owned()]).await;
        let members = counts.remove(id).and_then(Result::ok).unwrap_or(0);
        Failure::new(format!("group '{id}' is not empty"))
            .caused_by(&error)
            .advise(stop_members_hint(members))
    } else if error.is(ErrorCode::GroupIdNotFound) {
        explain_missing_group(admin, kind, id, &error).await
    } else {
        Failure::new(format!("group '{id}': {error}")).caused_by(&error)
    };
    failure.into()
}

async fn explain_missing_group(
    admin: &Admin,
    kind: Kind,
    id: &str,
    error: &ClientError,
) -> Failure {
    // Old brokers log a denial for each group that a listing hides, which a hint is not worth.
    // Those that serve ConsumerGroupDescribe do not, and only they have share and streams groups.
    let mut listed = Vec::new();
    if let Ok(true) = admin.cluster().serves(ApiKey::ConsumerGroupDescribe).await
        && let Ok(all) = admin.list_groups(&ListGroupsFilter::default()).await
    {
        listed = all.groups;
    }

    if let Some(group) = listed.iter().find(|group| group.group_id == id) {
        let (noun, tool) = match group.type_ {
            Some(GroupType::Share) => ("share", "kafka-share-groups"),
            Some(GroupType::Streams) => ("streams", "kafka-streams-groups"),
            _ => ("consumer", "kafka-consumer-groups"),
        };
        if noun != kind.noun() {
            return Failure::new(format!("group '{id}' is a {noun} group"))
                .advise(format!("use {tool}"));
        }
    }

    let filter = kind.filter();
    let same_kind = listed.iter().filter(|group| {
        let has_type = group
            .type_
            .is_none_or(|type_| filter.types.contains(&type_));
        has_type && (filter.protocols.is_empty() || filter.protocols.contains(&group.protocol))
    });

    let failure = Failure::new(format!("group '{id}' does not exist")).caused_by(error);
    match suggest::closest(id, same_kind.map(|group| group.group_id.as_str())) {
        _ if kind == Kind::Consumer && id.contains('*') => {
            failure.advise("names are literal; 'ottla groups' and 'ottla lag' take --include REGEX")
        }
        Some(closest) => failure.advise(format!("did you mean '{closest}'?")),
        None => failure,
    }
}

/// Collects group descriptions, reporting and skipping failures. If only one group was requested,
/// its error is returned instead.
pub(crate) async fn collect_descriptions<T>(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    kind: Kind,
    results: Results<String, T>,
) -> anyhow::Result<(Vec<T>, Exit)> {
    let is_single = results.len() == 1;
    let mut groups = Vec::new();
    let mut exit = Exit::SUCCESS;

    for (id, result) in results {
        match result {
            Ok(group) => groups.push(group),
            Err(error) if behavior.stops_at_first_error => {
                return Err(java_exception::wrap_future_error(error));
            }
            Err(error) => {
                let failure = explain_error(admin, kind, &id, error).await;
                if is_single {
                    return Err(failure);
                }
                exit = session.report(&failure);
            }
        }
    }

    Ok((groups, exit))
}
