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
use ottla_client_core::admin::Admin;

use super::group_tools::arguments::Action;
use super::group_tools::behavior::Behavior;
use super::group_tools::{self, Kind, connection, deletion, group_ids, list};

pub const TOOL: Tool = Tool {
    name: "kafka-share-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let behavior = Behavior::of(session);
    let action = options::parse_action(session, behavior, options)?;
    let result = execute(session, behavior, action, options);
    group_tools::to_exit_code(session, behavior, Kind::Share, Exit::SUCCESS, result)
}

fn execute(
    session: &mut Session,
    behavior: Behavior,
    action: Action,
    options: &Options,
) -> anyhow::Result<Exit> {
    let run_action = async |session: &mut Session, admin: &Admin, servers: &str| match action {
        Action::List => list::run(session, behavior, options, admin, Kind::Share).await,
        Action::Describe => describe::run(session, behavior, options, admin).await,
        Action::Delete => {
            let ids = group_ids(session, options, admin, Kind::Share).await?;
            deletion::run(
                session,
                behavior,
                options,
                (admin, servers),
                Kind::Share,
                &ids,
                "all offsets",
            )
            .await
        }
        Action::ResetOffsets => offsets::reset(session, behavior, options, admin).await,
        Action::DeleteOffsets => offsets::delete(session, behavior, options, admin).await,
    };

    connection::with_admin(session, behavior, options, Kind::Share, run_action)
}
