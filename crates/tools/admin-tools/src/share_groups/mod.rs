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
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};

use super::group_tools::{self, Kind, TIMEOUT_MS, deletion, group_ids, list};
use options::Action;

pub const TOOL: Tool = Tool {
    name: "kafka-share-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options)?;
    let result = execute(session, action, options);
    group_tools::to_exit_code(session, Kind::Share, Exit::SUCCESS, result)
}

fn execute(session: &mut Session, action: Action, options: &Options) -> anyhow::Result<Exit> {
    let timeout_ms = options.parsed("timeout")?.unwrap_or(TIMEOUT_MS);
    let config = connect::admin_config(session, options, Some(timeout_ms))?;
    let servers = connect::describe_servers(&config);
    let runtime = runtime()?;
    let result = runtime.block_on(async {
        let admin =
            &group_tools::connection::connect(session, options, &config, Kind::Share).await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        match action {
            Action::List => list::run(session, options, admin, Kind::Share).await,
            Action::Describe => describe::run(session, options, admin).await,
            Action::Delete => {
                let ids = group_ids(session, options, admin, Kind::Share).await?;
                deletion::run(
                    session,
                    options,
                    (admin, &servers),
                    Kind::Share,
                    &ids,
                    "all offsets",
                )
                .await
            }
            Action::ResetOffsets => offsets::reset(session, options, admin).await,
            Action::DeleteOffsets => offsets::delete(session, options, admin).await,
        }
    });
    // Do not wait for pending DNS lookups, so that Ctrl-C exits immediately.
    runtime.shutdown_background();
    result
}
