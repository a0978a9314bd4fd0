//! `kafka-share-groups` lists, describes and deletes share groups, and resets and deletes their
//! offsets.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: a failure is printed on standard
//! error and the exit code is 1, and groups that exist are shown even if others do not. All output
//! is sorted, and `--dry-run` works with each action that changes something. Source:
//! `org.apache.kafka.tools.consumer.group.ShareGroupCommand`.

mod describe;
mod offsets;
mod options;
mod rows;

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_operations::groups::Kind;

use super::group_tools::request::Action;
use super::group_tools::{connection, deletion, errors, list, reset};

pub const TOOL: Tool = Tool {
    name: "kafka-share-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let result = options::parse(session, options).and_then(|request| {
        connection::with_admin(session, &request, async |session, tool| {
            match &request.action {
                Action::List(it) => list::run(session, tool, it).await,
                Action::Describe(it) => describe::run(session, tool, it).await,
                Action::Delete(it) => deletion::run(session, tool, it).await,
                Action::DeleteOffsets(it) => offsets::delete(session, tool, it).await,
                Action::ResetOffsets(it) => reset::run(session, tool, it).await,
            }
        })
    });
    errors::conclude(session, Kind::Share, result)
}
