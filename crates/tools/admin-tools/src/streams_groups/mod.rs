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
pub mod offsets;
mod options;
mod reset;
mod rows;
mod topology;

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::Admin;

use super::group_tools::arguments::Action;
use super::group_tools::behavior::Behavior;
use super::group_tools::target::ResetTarget;
use super::group_tools::{self, Kind, connection, list};

pub const TOOL: Tool = Tool {
    name: "kafka-streams-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let behavior = Behavior::of(session);
    let action = options::parse_action(session, behavior, options)?;
    let result = execute(session, behavior, action, options);
    group_tools::to_exit_code(session, behavior, Kind::Streams, Exit::FAILURE, result)
}

fn execute(
    session: &mut Session,
    behavior: Behavior,
    action: Action,
    options: &Options,
) -> anyhow::Result<Exit> {
    let target = if action == Action::ResetOffsets {
        ResetTarget::read(session, behavior, options)?
    } else {
        None
    };

    let run_action = async |session: &mut Session, admin: &Admin, servers: &str| match action {
        Action::List => list::run(session, behavior, options, admin, Kind::Streams).await,
        Action::Describe => describe::run(session, behavior, options, admin).await,
        Action::Delete => delete::groups(session, behavior, options, admin, servers).await,
        Action::ResetOffsets => reset::run(session, behavior, options, admin, target).await,
        Action::DeleteOffsets => delete::offsets(session, behavior, options, admin).await,
    };
    connection::with_admin(session, behavior, options, Kind::Streams, run_action)
}
