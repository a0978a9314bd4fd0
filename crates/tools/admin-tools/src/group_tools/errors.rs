//! Words the errors of the group tools: with the next flag or command, or as Kafka's tools do.

use std::io::Write;

use ottla_cli::connect::ConnectError;
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::java_exception::{self, wrap_cause, wrap_future_error, wrap_rethrown};
use ottla_cli::session::Session;
use ottla_operations::groups::{GroupError, Kind, partitions_error};
use ottla_wire::protocol::error_code::ErrorCode;

use super::behavior::Behavior;

/// A failed group deletion, which Kafka's tool reports in a special format.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct GroupDeletionError(pub(super) String);

/// Returns an operation's error in the words of the tools.
pub fn worded(behavior: Behavior, error: GroupError) -> anyhow::Error {
    const SET_AN_OFFSET: &str = "set one with --to-earliest, --to-latest or --to-offset";

    let is_like_kafka = !behavior.explains_problems;
    let failure = error.failure();
    let failure = match error {
        GroupError::Other(error) => return error,
        GroupError::Request(error) => return wrap_rethrown(error),
        GroupError::Describe(error) => return wrap_future_error(error),
        GroupError::ShareOffsets(error) | GroupError::Leaderless(error) => {
            return wrap_cause(error);
        }
        GroupError::LogOffset(_, error) => return wrap_rethrown(error).context(failure.message),

        GroupError::NoSuchGroup {
            group,
            kind: Kind::Consumer,
            error,
            ..
        } if group.contains('*') => failure
            .caused_by(&error)
            .advise("names are literal; 'ottla groups' and 'ottla lag' take --include REGEX"),
        GroupError::Group { error, .. }
        | GroupError::NoSuchGroup { error, .. }
        | GroupError::NotEmpty { error, .. } => failure.caused_by(&error),
        GroupError::OtherKind { kind, .. } => {
            failure.advise(format!("use kafka-{}-groups", kind.noun()))
        }
        GroupError::NoMatch => Failure::new("no group matches --include")
            .advise("the regular expression must match a whole name, as in 'billing-.*'"),

        GroupError::TopicOfPartition(topic) if is_like_kafka => return wrap_rethrown(*topic.error),
        GroupError::Topic(topic) | GroupError::TopicOfPartition(topic) => {
            if is_like_kafka || !topic.is_about_name() {
                return wrap_cause(*topic.error);
            } else if topic.error.is(ErrorCode::UnknownTopicOrPartition) {
                failure.with_code(ErrorCode::UnknownTopicOrPartition)
            } else {
                failure
            }
        }
        GroupError::NoSuchPartitions { all, .. } if is_like_kafka => {
            let code = ErrorCode::UnknownTopicOrPartition;
            return wrap_cause(partitions_error(code, &all, "do not exist"));
        }
        GroupError::NoSuchPartitions { .. } => {
            failure.with_code(ErrorCode::UnknownTopicOrPartition)
        }

        GroupError::NoTopics(_) => failure.advise("name them with -t"),
        GroupError::SeveralTopics { .. } => failure.advise("choose one with -t"),
        GroupError::NoScope => {
            let message = "One of the reset scopes should be defined: --all-topics, --topic.";
            return Usage::new(message).into();
        }
        GroupError::NoDestination => {
            let message = "Option '[reset-offsets]' requires one of the following scenarios: \
                           [to-offset], [shift-by], [to-datetime], [by-duration], [to-earliest], \
                           [to-latest], [to-current], [from-file]";
            return Usage::new(message).into();
        }
        GroupError::NothingToShift(_) if is_like_kafka => return Usage(failure.message).into(),
        GroupError::InvalidOffset(_) if is_like_kafka => failure,
        GroupError::NothingToShift(_) | GroupError::InvalidOffset(_) => {
            failure.advise(SET_AN_OFFSET)
        }
        GroupError::NotRead { .. } => {
            failure.advise("use --all-input-topics to select the topics that it reads")
        }
        GroupError::OutsideScope(partition) => Failure::new(format!(
            "the file has an offset for {partition}, which the command line does not name"
        ))
        .advise("a file is applied as a whole: remove that row, or name no topic"),
    };
    failure.into()
}

/// Converts a tool's result to an exit code. If problems go to standard output, a failure is
/// printed there as in Kafka's tools, of which only the one for streams groups then exits with 1.
pub(crate) fn conclude(
    session: &mut Session,
    kind: Kind,
    result: anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    let exit = match kind {
        Kind::Consumer | Kind::Share => Exit::SUCCESS,
        Kind::Streams => Exit::FAILURE,
    };

    match result {
        Err(error) if error.is::<GroupDeletionError>() => {
            writeln!(session.out, "\nError: {error}")?;
            Ok(exit)
        }
        Err(error)
            if Behavior::of(session).prints_problems_to_stdout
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
