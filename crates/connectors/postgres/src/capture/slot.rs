//! Creates the replication slot, and checks that it still has the needed changes.

use std::time::Duration;

use ottla_connect_api::{ConnectError, Result};
use ottla_connector_capture::now_nanos;
use tokio::time::Instant;

use super::config::Settings;
use super::position::Lsn;
use super::session::{Session, literal};
use crate::connection::quoted;

pub(super) struct Slot {
    /// The slot retains all transactions committed at or after this LSN.
    pub(super) confirmed: Lsn,
    /// Whether the server has removed WAL that the slot needs.
    pub(super) is_invalid: bool,
    /// The PID of the process that is using the slot.
    user: Option<i64>,
}

pub(super) async fn look_up(session: &mut Session, settings: &Settings) -> Result<Option<Slot>> {
    let name = settings.slot();

    // Older servers lack some of the columns.
    let query = format!(
        "SELECT plugin = 'pgoutput', database = current_database(), \
         coalesce(confirmed_flush_lsn, '0/0'), active_pid,
           j->>'wal_status' = 'lost' OR j->>'conflicting' = 'true' \
           OR j->>'invalidation_reason' IS NOT NULL
         FROM pg_replication_slots s, to_jsonb(s) j WHERE slot_name = {}",
        literal(name)
    );
    let Some(row) = session.query(&query).await?.pop() else {
        return Ok(None);
    };

    let uses_pgoutput = row.flag(0);
    let is_in_this_database = row.flag(1);
    if uses_pgoutput && !is_in_this_database {
        return Err(ConnectError::config(format!(
            "the replication slot {name} belongs to another database: choose another slot.name"
        )));
    }

    if !uses_pgoutput {
        let advice = "To lose no change, create the publication and then a pgoutput slot, and let \
                      the old connector read past that point";
        return Err(ConnectError::config(format!(
            "the replication slot {name} does not use pgoutput: choose another slot.name. {advice}"
        )));
    }

    Ok(Some(Slot {
        confirmed: Lsn::parse(row.text(2))?,
        is_invalid: row.flag(4),
        user: Some(row.number(3)).filter(|pid| *pid != 0),
    }))
}

/// Waits until the slot is inactive. The server takes a moment to notice a stopped task.
pub(super) async fn wait_until_inactive(
    session: &mut Session,
    settings: &Settings,
) -> Result<Option<Slot>> {
    let max_wait = settings
        .config
        .millis("slot.retry.delay.ms")
        .saturating_mul(settings.config.count("slot.max.retries") as u32);
    let start = Instant::now();

    loop {
        match look_up(session, settings).await? {
            Some(Slot {
                user: Some(pid), ..
            }) if start.elapsed() >= max_wait => {
                let used = format!(
                    "the replication slot {} is in use by the server's process {pid}",
                    settings.slot()
                );
                return Err(ConnectError::retriable(format!(
                    "{used}: give each connector its own slot.name"
                )));
            }
            Some(Slot { user: Some(_), .. }) => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            slot => return Ok(slot),
        }
    }
}

/// Returns why the changes from `wanted` on are unavailable, if they are.
pub(super) fn find_wal_gap(
    slot: Option<&Slot>,
    settings: &Settings,
    wanted: Lsn,
) -> Option<String> {
    let name = settings.slot();
    match slot {
        None => Some(format!("the replication slot {name} does not exist")),
        Some(slot) if slot.is_invalid => Some(format!(
            "the server has invalidated the replication slot {name}"
        )),
        Some(slot)
            if slot.confirmed > wanted
                && settings.config.string("offset.mismatch.strategy") == "trust_offset" =>
        {
            Some(format!(
                "the replication slot {name} has moved on to {}",
                slot.confirmed
            ))
        }
        Some(_) => None,
    }
}

pub(super) fn lost_changes_error(gap: &str, wanted: Lsn) -> ConnectError {
    let advice = "To read the tables again, set snapshot.mode=when_needed; to go on without the \
                  changes, delete the connector's offsets and its slot, and set \
                  snapshot.mode=no_data";
    ConnectError::failed(format!(
        "{gap}, so changes after the stored offset ({wanted}) are lost. {advice}"
    ))
}

pub(super) async fn remove(session: &mut Session, settings: &Settings) -> Result<()> {
    session
        .query(&format!(
            "DROP_REPLICATION_SLOT {}",
            quoted(settings.slot())
        ))
        .await
        .map(drop)
}

/// Creates the connector's slot or a temporary one, and returns its start LSN. The session is left
/// in a transaction that sees exactly what was committed before that LSN.
pub(super) async fn create(
    session: &mut Session,
    settings: &Settings,
    is_temporary: bool,
) -> Result<Lsn> {
    let command = match (is_temporary, settings.config.boolean("slot.failover")) {
        (true, _) => format!(
            "ottla_snapshot_{} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT",
            now_nanos()
        ),
        (false, false) => format!("{} LOGICAL pgoutput USE_SNAPSHOT", quoted(settings.slot())),
        (false, true) => format!(
            "{} LOGICAL pgoutput (SNAPSHOT 'use', FAILOVER)",
            quoted(settings.slot())
        ),
    };

    session
        .query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")
        .await?;
    tracing::info!("creating a replication slot, which waits for currently open transactions");
    let row = session
        .query_one(&format!("CREATE_REPLICATION_SLOT {command}"))
        .await;
    Lsn::parse(
        row.map_err(|error| {
            error.context("cannot create a replication slot, which waits for all open transactions")
        })?
        .text(1),
    )
}
