//! `kafka-consumer-groups` lists, describes and deletes consumer groups, and resets their offsets.
//! `ottla groups` and `ottla lag` reach the same parser.
//!
//! [`options`] turns the arguments into a [`Command`]. Each action then calls
//! `ottla_operations::groups`, and [`report`] and [`rows`] print the result. The actions that the
//! share and streams groups tools have too are in `group_tools`.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: a failure is printed on standard
//! error and the exit code is 1, groups that exist are shown even if others do not, all output is
//! sorted, and `--dry-run` works with each action that changes something. Source:
//! `org.apache.kafka.tools.consumer.group.ConsumerGroupCommand`,
//! `org.apache.kafka.tools.OffsetsUtils`.

mod describe;
mod lag_check;
mod options;
mod report;
mod request;
mod rows;
mod watch;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_operations::groups::{Kind, subscription};

use super::group_tools::request::{Action, Request};
use super::group_tools::{connection, delete_offsets, deletion, errors, list, reset};
use request::{Command, View};

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let result = match options::parse(session, options) {
        Ok(Command::Groups(request)) => execute(session, &request),
        Ok(Command::ValidateRegex(pattern)) => {
            report::print_validation(session, &pattern, subscription::check(&pattern).err())
        }
        Err(error) => Err(error),
    };
    errors::conclude(session, Kind::Consumer, result)
}

fn execute(session: &mut Session, request: &Request<View>) -> anyhow::Result<Exit> {
    let result = connection::with_admin(session, request, async |session, tool| {
        match &request.action {
            Action::List(it) => list::run(session, tool, it).await,
            Action::Describe(it) => describe::run(session, tool, it).await,
            Action::Delete(it) => deletion::run(session, tool, it).await,
            Action::DeleteOffsets(it) => delete_offsets::run(session, tool, it).await,
            Action::ResetOffsets(it) => reset::run(session, tool, it).await,
        }
    });

    // A check that could not be made must not look like one that has failed.
    let is_check = matches!(&request.action, Action::Describe(it) if it.view.is_check());
    match result {
        Err(error) if is_check && !error.is::<Usage>() => {
            session.report(&error);
            Ok(lag_check::EXIT_UNKNOWN)
        }
        result => result,
    }
}
