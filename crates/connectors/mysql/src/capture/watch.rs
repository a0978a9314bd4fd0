//! Checks the server's settings at startup, and periodically while streaming.

use std::convert::Infallible;
use std::time::Duration;

use ottla_connect_api::{Discrepancy, Result};
use ottla_connector_capture::Events;

use super::config::Settings;
use super::ddl::fold_case;
use super::server::{Server, ServerInfo};

const INTERVAL: Duration = Duration::from_secs(10);

/// Repeats the checks forever. The reader itself notices a server that does not answer.
pub(super) async fn watch(
    settings: &Settings,
    facts: &ServerInfo,
    mut events: Events,
) -> Infallible {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = check(settings, facts, &mut events).await {
            tracing::debug!("cannot check the settings of {}: {error}", settings.options);
        }
    }
}

async fn check(settings: &Settings, facts: &ServerInfo, events: &mut Events) -> Result<()> {
    let mut server = Server::connect(settings).await?;
    server.timeout = settings.options.connect_timeout;
    let facts = facts.with_variables(server.variables().await?);
    // Only a warning: nothing is missed yet, and the reader detects incomplete events.
    if let Err(error) = facts.check(settings) {
        events.warn_once(&format!("{error}, or the task fails when it next connects"));
    }
    report_unlogged_tables(settings, &facts, &mut server, events).await?;
    server.close().await;
    Ok(())
}

/// Reports the tables that can be snapshotted but whose changes are not in the binlog.
pub(super) async fn report_unlogged_tables(
    settings: &Settings,
    facts: &ServerInfo,
    server: &mut Server,
    events: &Events,
) -> Result<()> {
    let logs_updates = ["log_slave_updates", "log_replica_updates"]
        .iter()
        .all(|name| facts.variable(name) != "OFF");
    let lacks_updates = !logs_updates && is_replica(facts, server).await?;
    let row = server.status(facts).await?.pop().unwrap_or_default();
    let binlog_do_db = row.get(2).map_or("", String::as_str);
    let binlog_ignore_db = row.get(3).map_or("", String::as_str);
    if !lacks_updates && binlog_do_db.is_empty() && binlog_ignore_db.is_empty() {
        return Ok(());
    }

    for table in server.captured_tables(settings, facts).await? {
        let is_in = |list: &str| {
            list.split(',')
                .any(|name| fold_case(name, facts.folds) == table.namespace)
        };
        let is_logged = if binlog_do_db.is_empty() {
            !is_in(binlog_ignore_db)
        } else {
            is_in(binlog_do_db)
        };

        let (problem, option) = match (is_logged, lacks_updates) {
            (false, _) => (
                "binlog_do_db or binlog_ignore_db keeps its changes out of the binlog",
                "without that option",
            ),
            (true, true) => (
                "the binlog lacks the changes that the server gets as a replica",
                "with --log-slave-updates",
            ),
            (true, false) => continue,
        };

        let suggested_fix = format!(
            "restart the server {option}, {}",
            events.refill_advice(&table)
        );
        events.note(&Discrepancy::new(
            "unlogged-table",
            &table,
            problem,
            suggested_fix,
        ));
    }

    Ok(())
}

/// Falls back to `read_only` if the user may not query the replica status.
async fn is_replica(facts: &ServerInfo, server: &mut Server) -> Result<bool> {
    const UNKNOWN_OR_DENIED: &[u16] = &[1064, 1227];
    if facts.variable("read_only") == "ON" {
        return Ok(true);
    }
    if facts.is_mariadb {
        return Ok(server
            .pairs("SHOW GLOBAL STATUS LIKE 'Slaves_running'")
            .await?
            .iter()
            .any(|(_, count)| count != "0"));
    }
    Ok(server
        .try_query("SHOW REPLICA STATUS", UNKNOWN_OR_DENIED)
        .await?
        .is_some_and(|rows| !rows.is_empty()))
}
