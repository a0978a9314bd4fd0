//! Decides where a task starts, from snapshot mode, offset and slot, and prepares the server.

use ottla_connect_api::{ConnectError, Context, Discrepancy, Result};
use ottla_connector_capture::{ChangePosition, now_nanos};

use super::changes::Changes;
use super::config::Settings;
use super::coverage::Publication;
use super::position::{Lsn, Position};
use super::session::{Session, literal};
use super::stream::StreamRange;
use super::survey::CatalogMonitor;
use super::{publication, slot};

/// A task's startup steps, in order.
#[derive(Default)]
pub(super) struct Plan {
    /// A stored position and the reason for the gap after it, to persist for later tasks.
    pub(super) loss: Option<(Position, String)>,
    /// The error with which the task fails after storing `loss`.
    pub(super) failure: Option<ConnectError>,
    /// The position to resume streaming from.
    pub(super) resume: Option<Position>,
    /// An initial position to store immediately, so that a later task can detect a lost slot.
    pub(super) first: Option<Position>,
    pub(super) catch_up: Option<StreamRange>,
    /// A session whose transaction sees everything committed before this LSN.
    pub(super) snapshot: Option<(Session, Lsn)>,
    pub(super) streams: bool,
}

/// Connects like the task, and checks that the server supports the config.
pub(super) async fn connect(settings: &Settings) -> Result<Session> {
    let streams = settings.config.string("snapshot.mode") != "initial_only";
    let mut session = if streams {
        settings.connect_to_replicate().await?
    } else {
        settings.connect().await?
    };
    let facts = session
        .query_one("SELECT current_setting('server_version_num'), current_setting('wal_level')")
        .await?;

    let problem = match (facts.number(0), facts.text(1)) {
        (..120_000, _) => "change capture needs PostgreSQL 12 or later".to_owned(),
        (..130_000, _) if streams && settings.config.boolean("publish.via.partition.root") => {
            "publish.via.partition.root needs PostgreSQL 13 or later".to_owned()
        }
        (..170_000, _) if settings.config.boolean("slot.failover") => {
            "slot.failover needs PostgreSQL 17 or later".to_owned()
        }
        (_, level) if streams && level != "logical" => {
            format!(
                "the server's wal_level is {level}: run ALTER SYSTEM SET wal_level = logical, and \
                 restart it"
            )
        }
        _ => return Ok(session),
    };

    Err(ConnectError::config(problem))
}

/// `known_gap` is the data loss reason that a previous task stored in the offset.
pub(super) async fn plan_startup(
    settings: &Settings,
    context: &Context,
    stored: Option<Position>,
    known_gap: Option<&str>,
    changes: &mut Changes,
    survey: &mut CatalogMonitor,
) -> Result<Plan> {
    let mode = settings.config.string("snapshot.mode");
    let mut session = connect(settings).await?;
    if mode == "initial_only" {
        return snapshot_only(session, stored).await;
    }

    let mut found = slot::wait_until_inactive(&mut session, settings).await?;
    let is_published = Publication::look_up(&mut session, settings)
        .await?
        .is_some();
    let log_end = Lsn::parse(session.query_one("IDENTIFY_SYSTEM").await?.text(2))?;

    let mut resume = stored;
    let mut loss = None;
    // Why changes are skipped, if they are. It is recorded in the ledger for every table.
    let mut missed = None;

    if let Some(position) = stored {
        let commit = position.commit;

        // A standby may still catch up. A primary that is behind our offset has lost that WAL.
        let is_restored = commit > log_end
            && !session
                .query_one("SELECT pg_is_in_recovery()")
                .await?
                .flag(0);

        let gap = known_gap
            .map(str::to_owned)
            .or_else(|| slot::find_wal_gap(found.as_ref(), settings, commit))
            .or_else(|| {
                (!is_published)
                    .then(|| format!("the publication {} does not exist", settings.publication()))
            })
            .or_else(|| {
                (commit > log_end).then(|| {
                    format!(
                        "the server's log has ended at {log_end}, as after a restore from a backup"
                    )
                })
            });

        match (gap, &found) {
            (Some(gap), _) if mode == "when_needed" || mode == "always" => {
                missed = Some(format!(
                    "{gap}, so the tables are read again; rows that were deleted meanwhile get no \
                     event"
                ));
                resume = None;
                loss = Some((position, gap));
            }
            (Some(gap), Some(_)) if is_restored && known_gap.is_none() => {
                session.close().await;
                return Ok(Plan {
                    failure: Some(slot::lost_changes_error(&gap, commit)),
                    loss: Some((position, gap)),
                    ..Plan::default()
                });
            }
            (Some(gap), _) => return Err(slot::lost_changes_error(&gap, commit)),
            (None, Some(slot)) if slot.confirmed > commit => {
                missed = Some(format!(
                    "its changes from {commit} to {} are skipped, as offset.mismatch.strategy \
                     allows",
                    slot.confirmed
                ));
            }
            (None, _) => {}
        }
    }

    let takes_snapshot =
        mode == "always" || (resume.is_none() && mode != "no_data" && mode != "never");

    let mut catalog = settings.connect().await?;
    match resume {
        // Debezium's offsets have no baseline, and tables may be about to be added to the
        // publication.
        Some(position) => {
            changes.resume(position);
            survey.begin(&mut catalog, settings).await?;
        }
        None => *survey = CatalogMonitor::new(None),
    }

    publication::ensure_publication(&mut session, settings).await?;
    survey
        .check_catalog(&mut catalog, settings, changes, takes_snapshot)
        .await?;
    catalog.close().await;

    if found.take_if(|slot| slot.is_invalid).is_some() {
        context.warn(&format!(
            "replacing the replication slot {}, which the server has invalidated",
            settings.slot()
        ));
        slot::remove(&mut session, settings).await?;
    }

    if let Some(slot) = found.as_mut().filter(|_| !is_published) {
        // The server cannot decode changes that are older than their publication.
        let problem = format!(
            "the replication slot {} is older than its publication, so its changes until now are \
             skipped",
            settings.slot()
        );

        if takes_snapshot {
            context.warn(&problem)
        } else {
            missed = Some(problem)
        }

        let advance = format!(
            "SELECT end_lsn FROM pg_replication_slot_advance({}, pg_current_wal_insert_lsn())",
            literal(settings.slot())
        );
        slot.confirmed = Lsn::parse(session.query_one(&advance).await?.text(0))?;
    }

    if let Some(problem) = missed {
        changes.events.place = ChangePosition::Lsn(stored.unwrap_or_default().commit.0);
        for name in survey.names() {
            changes.events.record(&Discrepancy::new(
                "missed-changes",
                name,
                &problem,
                changes.events.refill_advice(name),
            ));
        }
    }

    let mut plan = Plan {
        loss,
        resume,
        streams: true,
        ..Plan::default()
    };

    if takes_snapshot {
        let lsn = slot::create(&mut session, settings, found.is_some()).await?;
        plan.catch_up = match resume {
            Some(_) => Some(StreamRange::Before(lsn)),
            None if found.is_some() && (stored.is_some() || !context.exactly_once) => {
                Some(StreamRange::RemovalsBefore(lsn))
            }
            None => None,
        };
        return Ok(Plan {
            snapshot: Some((session, lsn)),
            ..plan
        });
    }

    if resume.is_none() {
        let lsn = match found {
            Some(slot) => slot.confirmed,
            None => slot::create(&mut session, settings, false).await?,
        };
        plan.first = Some(Position::from_lsn(lsn, now_nanos() / 1000));
    }

    session.close().await;
    Ok(plan)
}

/// Plans a snapshot without streaming. It creates no slot, which would retain WAL forever.
async fn snapshot_only(mut session: Session, stored: Option<Position>) -> Result<Plan> {
    if stored.is_some() {
        session.close().await;
        return Ok(Plan::default());
    }
    const BEGIN: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ;
        SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() \
        ELSE pg_current_wal_lsn() END";
    let lsn = Lsn::parse(session.query_one(BEGIN).await?.text(0))?;
    Ok(Plan {
        snapshot: Some((session, lsn)),
        ..Plan::default()
    })
}
