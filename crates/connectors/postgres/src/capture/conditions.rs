//! Checks the catalog, at startup and periodically, for settings that lose or alter changes.

use ottla_connect_api::Discrepancy;
use ottla_connector_capture::Events;

use super::catalog::{PgTable, sql_name};
use super::config::Settings;
use super::coverage::{OPERATIONS, PublicationView};
use crate::connection::quoted;

/// The maximum number of tables listed in a message.
const MAX_NAMES: usize = 5;

pub(super) const GENERATED_COLUMN_HINT: &str = "give the publication publish_generated_columns = \
    stored, or, for a virtual column, choose \
     another REPLICA IDENTITY";

pub(super) fn check(coverage: &PublicationView, settings: &Settings, events: &mut Events) {
    for leaf in coverage.leaves() {
        match (coverage.receiver(leaf), coverage.carrier(leaf)) {
            (Some(receiver), _) => check_published(coverage, settings, leaf, receiver, events),
            (None, Some(carrier)) => events.note(&unpublished_discrepancy(
                coverage, settings, leaf, carrier, events,
            )),
            (None, None) => {}
        }
    }
    check_inheritance(coverage, settings, events);
    for warning in warnings(coverage, settings) {
        events.warn_once(&warning);
    }
}

fn unpublished_discrepancy(
    coverage: &PublicationView,
    settings: &Settings,
    leaf: &PgTable,
    carrier: &PgTable,
    events: &Events,
) -> Discrepancy {
    let name = settings.publication();
    let subject = if leaf.oid == carrier.oid {
        "it"
    } else {
        "a partition"
    };
    let alter = format!("ALTER PUBLICATION {}", quoted(name));

    let (kind, problem, remedy) = match coverage.sender(leaf) {
        _ if !leaf.is_logged => (
            "unlogged-table",
            format!("{subject} is unlogged, so its changes are lost"),
            format!("run ALTER TABLE {} SET LOGGED", sql_name(&leaf.id)),
        ),
        Some(sender) if sender.oid == leaf.oid => (
            "changes-under-another-name",
            "its changes come under the names of partitions that are not captured".to_owned(),
            format!(
                "run {alter} SET (publish_via_partition_root = true), or capture the partitions"
            ),
        ),
        Some(sender) => (
            "changes-under-another-name",
            format!(
                "its changes come under the name {}, which is not captured",
                sender.id
            ),
            format!("run {alter} SET (publish_via_partition_root = false), or capture that table"),
        ),
        None => {
            let first = if leaf.lacks_identity {
                "give it a primary key or a REPLICA IDENTITY, "
            } else {
                ""
            };
            let problem =
                format!("{subject} is not in the publication {name}, so its changes are lost");

            (
                "unpublished-table",
                problem,
                format!(
                    "{first}run {alter} ADD TABLE ONLY {}",
                    sql_name(&carrier.id)
                ),
            )
        }
    };

    Discrepancy::new(
        kind,
        &carrier.id,
        problem,
        format!("{remedy}; then {}", events.refill_advice(&carrier.id)),
    )
}

/// Reports what is still lost of a published leaf, whose changes go to the topic of `receiver`.
fn check_published(
    coverage: &PublicationView,
    settings: &Settings,
    leaf: &PgTable,
    receiver: &PgTable,
    events: &Events,
) {
    let name = settings.publication();
    let id = &receiver.id;
    let note = |kind, problem: &str, remedy: String| {
        events.note(&Discrepancy::new(
            kind,
            id,
            problem,
            format!("{remedy}; then {}", events.refill_advice(id)),
        ));
    };

    let operations = OPERATIONS.iter().zip(coverage.publication.operations);
    let missing = operations
        .filter(|((code, _), is_published)| settings.emits_operation(code) && !is_published)
        .map(|((_, word), _)| *word);
    let missing = missing.collect::<Vec<_>>().join(", ");

    if !missing.is_empty() {
        let remedy = format!(
            "run ALTER PUBLICATION {} SET (publish = 'insert, update, delete, truncate')",
            quoted(name)
        );
        note(
            "unpublished-operation",
            &format!("the publication {name} does not publish: {missing}"),
            remedy,
        );
    }

    if coverage
        .members
        .get(&receiver.oid)
        .is_some_and(|member| member.is_narrowed)
    {
        let problem = format!("the publication {name} leaves out some of its rows or columns");
        note(
            "narrowed-publication",
            &problem,
            "publish it without WHERE and a column list".to_owned(),
        );
    }

    if receiver.has_deferrable_key {
        let problem = "its key is deferrable, so a sink loses a row that takes another's key in \
                       one transaction";
        note(
            "deferrable-key",
            problem,
            "make the primary key NOT DEFERRABLE".to_owned(),
        );
    }

    if leaf.identity != "FULL"
        && coverage
            .self_and_ancestors(leaf)
            .any(|table| table.is_captured && table.identity == "FULL")
    {
        let problem = "a partition lacks the REPLICA IDENTITY FULL of its table, so its old rows \
                       have only the key";
        events.note(&Discrepancy::new(
            "partial-identity",
            id,
            problem,
            format!(
                "run ALTER TABLE {} REPLICA IDENTITY FULL",
                sql_name(&leaf.id)
            ),
        ));
    }
}

/// Notes captured tables whose snapshots include the rows of inheriting or foreign tables.
fn check_inheritance(coverage: &PublicationView, settings: &Settings, events: &Events) {
    for (heir, parent) in coverage
        .inheritors
        .iter()
        .filter_map(|(heir, parent)| Some((coverage.table(*heir), coverage.table(*parent)?)))
    {
        for PgTable { id, .. } in coverage
            .self_and_ancestors(parent)
            .filter(|table| table.is_captured)
        {
            let (kind, problem, suggested_fix) = match heir {
                Some(heir) if heir.is_captured && settings.filter.query_override(id).is_some() => {
                    continue;
                }
                Some(heir) => (
                    "inherited-rows",
                    format!(
                        "its snapshot has the rows of {}, which inherits from it, and its topic \
                         does not get their changes",
                        heir.id
                    ),
                    "capture that table too, and give this one a query with FROM ONLY in \
                     snapshot.select.statement.overrides"
                        .to_owned(),
                ),
                None => (
                    "foreign-rows",
                    "it has rows in a foreign table, whose changes are lost".to_owned(),
                    events.refill_advice(id),
                ),
            };
            events.note(&Discrepancy::new(kind, id, problem, suggested_fix));
        }
    }
}

/// Returns warnings about problems that do not affect the events.
fn warnings(coverage: &PublicationView, settings: &Settings) -> Vec<String> {
    let publication = &coverage.publication;
    let routed_elsewhere = coverage.routed_elsewhere();
    let published = || {
        coverage
            .tables
            .iter()
            .filter(|table| table.is_logged && coverage.memberships(table).next().is_some())
    };
    let refuses = format!(
        "the server refuses updates and deletes in tables of the publication {}",
        settings.publication()
    );
    let keyless = format_table_names(
        published().filter(|table| publication.needs_identities() && table.lacks_identity),
    );

    let generated =
        format_table_names(published().filter(|table| publication.blocks_updates(table)));
    let split = format_table_names(coverage.tables.iter().filter(|table| {
        !publication.is_via_root && table.parent == 0 && routed_elsewhere.contains_key(&table.oid)
    }));
    let is_idle = !coverage.tables.iter().any(|table| table.is_captured);

    let warnings = [
        keyless
            .map(|names| format!("{refuses} without a primary key or REPLICA IDENTITY: {names}")),
        generated.map(|names| {
            format!(
                "{refuses} whose replica identity has a generated column: {names}; \
                 {GENERATED_COLUMN_HINT}"
            )
        }),
        split.map(|names| {
            let advice = "a publication with publish_via_partition_root = true gives each table \
                          one topic";
            format!(
                "the rows of these tables go to the topics of their partitions: {names}; {advice}"
            )
        }),
        is_idle.then(|| {
            "no table is captured yet: check table.include.list, whose names have a schema, as in \
             public.orders"
                .to_owned()
        }),
    ];

    warnings.into_iter().flatten().collect()
}

/// Formats the first few table names, or returns `None` if there are no tables.
pub(super) fn format_table_names<'a>(tables: impl Iterator<Item = &'a PgTable>) -> Option<String> {
    let mut names: Vec<String> = tables
        .take(MAX_NAMES + 1)
        .map(|table| table.id.to_string())
        .collect();
    if names.len() > MAX_NAMES {
        names[MAX_NAMES] = "and more".to_owned();
    }
    (!names.is_empty()).then(|| names.join(", "))
}
