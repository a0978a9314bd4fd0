//! Creates the publication, adds the captured tables, and sets their replica identities.
//!
//! Invariant: this never makes PostgreSQL 18 reject updates to tables with generated columns.
//!
//! Source: `PostgresReplicationConnection.initPublication`, `ReplicaIdentityMapper`.

use std::collections::{HashMap, HashSet};

use ottla_connect_api::{ConnectError, Result};
use ottla_connector_capture::Events;
use ottla_wire::common::escape;

use super::catalog::{self, PgTable, sql_name};
use super::conditions::{GENERATED_COLUMN_HINT, format_table_names};
use super::config::{Settings, parse_replica_identities};
use super::coverage::{OPERATIONS, Publication, PublicationView};
use super::session::{Session, literal};
use crate::connection::{has_code, quoted};

/// Must run before the slot is created, because decoding uses the catalog as of each change.
pub(super) async fn ensure_publication(session: &mut Session, settings: &Settings) -> Result<()> {
    // While ALTER TABLE waits for its lock, all other queries of that table wait behind it.
    session
        .query(&format!(
            "SET lock_timeout = {}",
            settings.config.integer("snapshot.lock.timeout.ms")
        ))
        .await?;
    set_identities(session, settings).await?;
    session.query("RESET lock_timeout").await?;

    // If another connector created the publication concurrently, the second pass adds our tables.
    for _ in 0..2 {
        let Some(statement) = statement(session, settings).await? else {
            break;
        };
        tracing::info!("running {}", escape::line(&statement));

        // Another connector may be creating the same publication.
        let ignored = if statement.starts_with("CREATE") {
            "EXCEPTION WHEN duplicate_object OR unique_violation THEN NULL;"
        } else {
            ""
        };
        let block = format!(
            "DO {}",
            literal(&format!("BEGIN {statement}; {ignored} END"))
        );
        let doing = format!(
            "cannot create or alter the publication {}, but an administrator can",
            settings.publication()
        );
        session
            .query(&block)
            .await
            .map_err(|error| error.context(doing))?;
    }

    Ok(())
}

/// Applies `replica.identity.autoset.values`. The first rule that matches a table wins.
async fn set_identities(session: &mut Session, settings: &Settings) -> Result<()> {
    let rules = parse_replica_identities(settings.config.string("replica.identity.autoset.values"))
        .map_err(ConnectError::config)?;
    if rules.is_empty() {
        return Ok(());
    }

    let tables = catalog::tables(session, settings).await?;
    let mut chosen = HashMap::new();
    for table in tables.iter().filter(|table| table.is_captured) {
        for (patterns, identity) in &rules {
            if patterns.matches(&table.id.to_string())? {
                chosen.entry(table.oid).or_insert(identity.as_str());
            }
        }
    }

    for table in &tables {
        // Replica identity is not inherited, so it must be set on each partition.
        let wanted = chosen.get(&table.oid).or(chosen
            .get(&table.root)
            .filter(|identity| **identity == "FULL"));
        if let Some(identity) = wanted.filter(|identity| table.identity != **identity) {
            set_identity(session, table, identity).await?;
        }
    }

    Ok(())
}

/// If a publication lacks a column of the new identity, the server rejects all updates. An EXPLAIN
/// of an update fails too, which rolls the change back before it is visible.
async fn set_identity(session: &mut Session, table: &PgTable, identity: &str) -> Result<()> {
    let name = sql_name(&table.id);
    let oid = table.oid;
    let statement = format!("ALTER TABLE {name} REPLICA IDENTITY {identity}");
    let update = format!(
        "(SELECT format('EXPLAIN UPDATE ONLY %s SET %2$I = %2$I', attrelid::regclass, attname) \
         FROM pg_attribute
          WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped AND attgenerated = '' \
          AND attidentity = '' LIMIT 1)"
    );
    let trials = [update, literal(&format!("EXPLAIN DELETE FROM ONLY {name}"))].map(|trial| {
        format!(
            "BEGIN EXECUTE {trial}; EXCEPTION WHEN invalid_column_reference THEN RAISE; WHEN \
             OTHERS THEN NULL; END;"
        )
    });
    let block = format!(
        "DO {}",
        literal(&format!("BEGIN {statement}; {} END", trials.concat()))
    );

    session
        .query(&block)
        .await
        .map(drop)
        .map_err(|error| match has_code(&error, "42P10") {
            true => ConnectError::config(escape::line(&format!(
                "{statement} was undone, because a publication lacks columns of that identity: \
                 remove its column list, or {GENERATED_COLUMN_HINT}: {error}"
            ))),
            false => error.context(escape::line(&statement)),
        })
}

/// Returns the SQL that creates or alters the publication to match the config, if needed.
async fn statement(session: &mut Session, settings: &Settings) -> Result<Option<String>> {
    match PublicationView::read(session, settings).await? {
        None => create_sql(session, settings).await.map(Some),
        Some(_) if !settings.is_filtered() => Ok(None),
        Some(found) if found.publication.is_for_all => Err(autocreate_error(
            settings,
            &format!(
                "{} is for all tables: choose another publication.name",
                settings.publication()
            ),
        )),
        Some(found) => alter_sql(session, settings, &found).await,
    }
}

fn autocreate_error(settings: &Settings, problem: &str) -> ConnectError {
    let mode = settings.config.string("publication.autocreate.mode");
    ConnectError::config(escape::line(&format!(
        "publication.autocreate.mode is {mode}, but {problem}"
    )))
}

/// Returns the SQL that creates the publication, as `publication.autocreate.mode` directs.
async fn create_sql(session: &mut Session, settings: &Settings) -> Result<String> {
    let config = &settings.config;
    let name = settings.publication();

    // Publish truncates by default, so that a later config can enable them.
    let operations = OPERATIONS
        .map(|(code, _)| !config.is_set("skipped.operations") || settings.emits_operation(code));
    let has_generated = catalog::version(session).await? >= 180_000;
    let planned = PublicationView::new(
        Publication {
            operations,
            has_generated,
            ..Publication::default()
        },
        catalog::tables(session, settings).await?,
    );

    let wanted: Vec<&PgTable> = planned
        .tables
        .iter()
        .filter(|table| table.is_captured && table.is_logged)
        .collect();

    let (target, members) = match config.string("publication.autocreate.mode") {
        "disabled" => {
            return Err(autocreate_error(
                settings,
                &format!(
                    "the publication {name} does not exist: create it with CREATE PUBLICATION"
                ),
            ));
        }
        "filtered" if wanted.is_empty() => {
            return Err(autocreate_error(
                settings,
                "no table matches: check table.include.list, whose names have a schema",
            ));
        }
        "filtered" => (format!(" FOR TABLE {}", list(&wanted)), wanted),
        "all_tables" => (
            " FOR ALL TABLES".to_owned(),
            planned.tables.iter().collect(),
        ),
        _ => (String::new(), Vec::new()),
    };
    check_updates(&planned, settings, &members)?;

    let published = OPERATIONS
        .iter()
        .zip(operations)
        .filter(|(_, is_published)| *is_published)
        .map(|((_, word), _)| *word);
    let published = published.collect::<Vec<_>>().join(",");
    let via_root = if config.boolean("publish.via.partition.root") {
        ", publish_via_partition_root = true"
    } else {
        ""
    };
    let generated = if has_generated {
        ", publish_generated_columns = stored"
    } else {
        ""
    };
    Ok(format!(
        "CREATE PUBLICATION {}{target} WITH (publish = '{published}'{via_root}{generated})",
        quoted(name)
    ))
}

/// Fails if publishing these tables and their partitions would make the server reject updates.
fn check_updates(
    coverage: &PublicationView,
    settings: &Settings,
    joining: &[&PgTable],
) -> Result<()> {
    let joining: HashSet<i64> = joining.iter().map(|table| table.oid).collect();
    let blocked = coverage
        .leaves()
        .filter(|leaf| leaf.is_logged && coverage.publication.blocks_updates(leaf));
    let Some(names) = format_table_names(blocked.filter(|leaf| {
        coverage
            .self_and_ancestors(leaf)
            .any(|table| joining.contains(&table.oid))
    })) else {
        return Ok(());
    };
    let problem = format!(
        "the server would refuse updates in published tables whose replica identity has a \
         generated column: {names}"
    );
    Err(autocreate_error(
        settings,
        &format!("{problem}; {GENERATED_COLUMN_HINT}"),
    ))
}

fn list(tables: &[&PgTable]) -> String {
    tables
        .iter()
        .map(|table| format!("ONLY {}", sql_name(&table.id)))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns the SQL that adds the captured tables to a publication. Other tables are kept if another
/// slot may use the publication, because its consumer would silently lose changes.
async fn alter_sql(
    session: &mut Session,
    settings: &Settings,
    coverage: &PublicationView,
) -> Result<Option<String>> {
    let wanted: Vec<&PgTable> = coverage
        .tables
        .iter()
        .filter(|table| table.is_captured && table.is_logged)
        .collect();
    if wanted.is_empty() {
        return Ok(None);
    }

    let added: Vec<&PgTable> = wanted
        .into_iter()
        .filter(|table| coverage.own_memberships(table).next().is_none())
        .collect();
    check_updates(coverage, settings, &added)?;

    // Null without any slot: a connector starting concurrently may not have its slot yet.
    let slots = "pg_replication_slots WHERE database = current_database() AND NOT temporary";
    let is_only_slot = session
        .query_one(&format!(
            "SELECT bool_and(slot_name = {}) FROM {slots}",
            literal(settings.slot())
        ))
        .await?
        .flag(0);

    let dropped = coverage
        .tables
        .iter()
        .filter(|table| {
            is_only_slot && !table.is_captured && coverage.members.contains_key(&table.oid)
        })
        .collect();
    let steps = [("ADD", added), ("DROP", dropped)]
        .into_iter()
        .filter(|(_, tables)| !tables.is_empty());
    let steps = steps.map(|(verb, tables)| {
        format!(
            "ALTER PUBLICATION {} {verb} TABLE {}",
            quoted(settings.publication()),
            list(&tables)
        )
    });
    Ok(steps.reduce(|one, other| format!("{one}; {other}")))
}

/// Returns the captured tables that can be added to a filtered publication at runtime.
pub(super) fn new_tables(coverage: &PublicationView) -> Vec<&PgTable> {
    // Publishing such a table would make the server reject the application's updates.
    let unfit = coverage
        .tables
        .iter()
        .filter(|table| table.lacks_identity || coverage.publication.blocks_updates(table));
    let unfit: HashSet<i64> = unfit.map(|table| table.root).collect();
    let is_new = |table: &&PgTable| {
        table.is_captured
            && table.is_logged
            && !unfit.contains(&table.root)
            && coverage.memberships(table).next().is_none()
    };
    coverage.tables.iter().filter(is_new).collect()
}

/// Adds tables to the publication. One that the server refuses only causes a warning.
pub(super) async fn add(
    session: &mut Session,
    settings: &Settings,
    tables: &[&PgTable],
    events: &mut Events,
) -> Result<()> {
    for table in tables {
        let statement = format!(
            "ALTER PUBLICATION {} ADD TABLE {}",
            quoted(settings.publication()),
            list(&[table])
        );
        // The stream is blocked meanwhile, so a locked table is left for the next call.
        if let Some(error) = session
            .attempt(
                &format!("SET LOCAL lock_timeout = 100; {statement}"),
                |_| {},
            )
            .await?
        {
            events.warn_once(&format!("{statement} has failed: {error}"));
        }
    }
    Ok(())
}
