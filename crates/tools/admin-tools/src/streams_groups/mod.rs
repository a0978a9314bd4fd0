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
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};

use super::group_tools::target::ResetTarget;
use super::group_tools::{self, Kind, TIMEOUT_MS, list};
use options::Action;

pub const TOOL: Tool = Tool {
    name: "kafka-streams-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options)?;
    let result = execute(session, action, options);
    group_tools::to_exit_code(session, Kind::Streams, Exit::FAILURE, result)
}

fn execute(session: &mut Session, action: Action, options: &Options) -> anyhow::Result<Exit> {
    let target = if action == Action::ResetOffsets {
        ResetTarget::read(session, options)?
    } else {
        None
    };
    let timeout_ms = options.parsed("timeout")?.unwrap_or(TIMEOUT_MS);
    let config = connect::admin_config(session, options, Some(timeout_ms))?;
    let servers = connect::describe_servers(&config);
    let runtime = runtime()?;
    let result = runtime.block_on(async {
        let admin =
            &group_tools::connection::connect(session, options, &config, Kind::Streams).await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        match action {
            Action::List => list::run(session, options, admin, Kind::Streams).await,
            Action::Describe => describe::run(session, options, admin).await,
            Action::Delete => delete::groups(session, options, admin, &servers).await,
            Action::ResetOffsets => reset::run(session, options, admin, target).await,
            Action::DeleteOffsets => delete::offsets(session, options, admin).await,
        }
    });
    // Do not wait for pending DNS lookups, so that Ctrl-C exits immediately.
    runtime.shutdown_background();
    result
}
