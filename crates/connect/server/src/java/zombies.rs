//! Fences or waits out a connector's old tasks when it moves between native and Java workers.
//!
//! Neither group does that by itself: a source's transactional ids start with its group id, and a
//! sink's new tasks would share the partitions with its old ones.

use std::time::Duration;

use ottla_client_core::{Admin, ClientKind, ErrorCode};
use ottla_connect_api::{ConnectError, Properties, Result};
use ottla_connect_core::config::{Clients, ResolvedConfig, WorkerConfig, client_config};
use ottla_connect_core::plugins::{PluginType, Plugins};
use ottla_connect_core::storage::client_failure;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The largest `tasks.max` that a worker accepts.
const MAX_TASKS: u32 = 10_000;

/// `group` is where the connector ran `task_count` tasks. The caller must apply a timeout.
pub(crate) async fn exclude_old_tasks(
    worker: &WorkerConfig,
    plugins: &Plugins,
    config: &Properties,
    group: &str,
    task_count: u32,
) -> Result<()> {
    let resolved = ResolvedConfig::new(worker, config)
        .await?
        .redact_passwords(plugins);
    let kind = plugins.connector_type(config);
    let name = config.get("name").map_or("", String::as_str);
    let clients = resolved.clients(worker);

    let excluding = async {
        // The type may be unknown, and then both the sink and the source steps apply.
        if kind != Some(PluginType::Source) {
            wait_for_empty_group(clients, name).await?;
        }

        if kind != Some(PluginType::Sink) && worker.exactly_once() {
            // Also use `tasks.max`, because an already stopped connector reports no tasks.
            let tasks_max = config
                .get("tasks.max")
                .and_then(|count| count.trim().parse::<u32>().ok())
                .unwrap_or(1)
                .min(MAX_TASKS);
            let ids: Vec<String> = (0..task_count.max(tasks_max))
                .map(|task| format!("{group}-{name}-{task}"))
                .collect();
            fence(clients, name, &ids).await?;
        }

        Ok(())
    };

    excluding
        .await
        .map_err(|error: ConnectError| resolved.redactor.redact_error(&error))
}

fn client_id(name: &str) -> String {
    format!("connector-worker-adminclient-{name}")
}

async fn wait_for_empty_group(clients: Clients<'_>, name: &str) -> Result<()> {
    let group = clients.group();
    let failed = |error| client_failure(format_args!("cannot describe the group {group}"), &error);
    let admin = Admin::connect(&clients.config(ClientKind::Admin, &client_id(name))?)
        .await
        .map_err(failed)?;
    loop {
        match admin
            .describe_consumer_groups(std::slice::from_ref(&group))
            .await
            .remove(&group)
        {
            Some(Ok(described)) if !described.members.is_empty() => sleep(POLL_INTERVAL).await,
            Some(Err(error)) if !error.is(ErrorCode::GroupIdNotFound) => return Err(failed(error)),
            _ => return Ok(()),
        }
    }
}

async fn fence(clients: Clients<'_>, name: &str, ids: &[String]) -> Result<()> {
    let failed = |error| {
        client_failure(
            format_args!("cannot fence the earlier tasks of {name}"),
            &error,
        )
    };
    let admin = Admin::connect(&client_config(
        ClientKind::Admin,
        &clients.of_offsets(&client_id(name))?.admin,
    )?)
    .await
    .map_err(failed)?;
    admin
        .fence_producers(ids)
        .await
        .into_values()
        .try_for_each(|result| result.map(drop))
        .map_err(failed)
}
