//! `kafka-streams-groups` lists, describes and deletes the groups of Kafka Streams applications,
//! and resets and deletes their offsets.
//!
//! These groups use the protocol of KIP-1071. Applications with the classic protocol use consumer
//! groups; see `kafka-consumer-groups` and `kafka-streams-application-reset`.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: failures go to standard error,
//! groups that exist are shown even if others do not, and tables and JSON also show the offsets of
//! groups without members. All output is sorted, and `--dry-run` works with each action that
//! changes something. Source: `org.apache.kafka.tools.streams.StreamsGroupCommand`.

mod delete;
mod describe;
mod options;
mod rows;
mod topology;

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_operations::groups::Kind;

use super::group_tools::request::Action;
use super::group_tools::{connection, delete_offsets, errors, list, reset};

pub const TOOL: Tool = Tool {
    name: "kafka-streams-groups",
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
                Action::Delete(it) => delete::run(session, tool, it).await,
                Action::DeleteOffsets(it) => delete_offsets::run(session, tool, it).await,
                Action::ResetOffsets(it) => reset::run(session, tool, it).await,
            }
        })
    });
    errors::conclude(session, Kind::Streams, result)
}
