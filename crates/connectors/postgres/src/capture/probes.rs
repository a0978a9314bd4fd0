//! Probes whether a table had rows when it was migrated, which the catalog does not record.
//!
//! Each probe reads few rows and never waits for a lock. If it fails it assumes the worst, because
//! a false ledger entry costs only a snapshot.

use ottla_connect_api::Result;

use super::catalog::{PgTable, sql_name};
use super::session::Session;

/// Sampling the first rows is enough, because a table's oldest rows are stored first.
const SAMPLE_ROWS: usize = 10_000;

/// Returns the first column of a query's last row, or `None` if the server rejects the query.
async fn probe(session: &mut Session, query: &str) -> Result<Option<String>> {
    let mut answer = None;
    let take = |cells: &[Option<&[u8]>]| {
        answer = cells
            .first()
            .copied()
            .flatten()
            .map(|text| String::from_utf8_lossy(text).into_owned())
    };
    let refusal = session
        .attempt(&format!("SET LOCAL lock_timeout = 100; {query}"), take)
        .await?;
    Ok(answer.filter(|_| refusal.is_none()))
}

async fn may_be_true(session: &mut Session, condition: &str) -> Result<bool> {
    Ok(probe(session, &format!("SELECT {condition}"))
        .await?
        .as_deref()
        != Some("f"))
}

fn sample_query(table: &PgTable) -> String {
    format!(
        "(SELECT xmin, cmin FROM ONLY {} LIMIT {SAMPLE_ROWS}) sampled",
        sql_name(&table.id)
    )
}

/// Uses the table's size, which includes uncommitted rows and needs no table privilege.
pub(super) async fn has_rows(session: &mut Session, table: &PgTable) -> Result<bool> {
    may_be_true(session, &format!("pg_relation_size({}) > 0", table.oid)).await
}

/// Returns whether any table row predates a catalog row selected by `marks`. Note that `age()`
/// turns negative after two billion transactions.
pub(super) async fn has_rows_before(
    session: &mut Session,
    table: &PgTable,
    marks: &str,
) -> Result<bool> {
    let condition = format!(
        "EXISTS (SELECT FROM {}, ({marks}) mark WHERE age(mark.xmin) >= 0 \
         AND (age(sampled.xmin) NOT BETWEEN 0 AND age(mark.xmin)
           OR sampled.xmin = mark.xmin AND sampled.cmin::text::bigint < mark.cmin::text::bigint))",
        sample_query(table)
    );
    Ok(has_rows(session, table).await? && may_be_true(session, &condition).await?)
}

/// Returns whether a new table had rows before it was renamed, attached or published.
pub(super) async fn had_rows_before_capture(
    session: &mut Session,
    lineage: &[&PgTable],
    carrier: &PgTable,
    membership: i64,
) -> Result<bool> {
    let leaf = lineage[0];
    let partitions: Vec<i64> = lineage
        .iter()
        .filter(|table| table.parent != 0)
        .map(|table| table.oid)
        .collect();

    // Publishing does not block writers, so a row's age proves nothing here.
    let is_published_later = format!(
        "EXISTS (SELECT FROM pg_publication_rel r, pg_attribute birth
           WHERE r.oid = {membership} AND attrelid = {} AND attnum = -1 \
           AND age(r.xmin) BETWEEN 0 AND age(birth.xmin) - 1)",
        leaf.oid
    );
    if may_be_true(session, &is_published_later).await? {
        return has_rows(session, leaf).await;
    }

    let marks = format!(
        "SELECT xmin, cmin FROM pg_type WHERE typrelid = {} UNION ALL SELECT xmin, cmin \
         FROM pg_namespace WHERE oid = {}
         UNION ALL SELECT xmin, cmin FROM pg_inherits WHERE inhrelid = ANY \
         (ARRAY{partitions:?}::oid[])
         UNION ALL SELECT xmin, cmin FROM pg_publication_rel WHERE oid = {membership}",
        carrier.oid, carrier.namespace
    );
    has_rows_before(session, leaf, &marks).await
}

/// Returns the last rewrite's transaction id if it kept the TOAST table. `VACUUM FULL`, `CLUSTER`
/// and `TRUNCATE` give that table a new file, while `ALTER TABLE` replaces it. One transaction may
/// do both, so the TOAST table must also have been created by a different transaction.
pub(super) async fn vacuum_or_truncate_xid(
    session: &mut Session,
    table: &PgTable,
) -> Result<Option<i64>> {
    let query = format!(
        "SELECT c.xmin FROM pg_class c JOIN pg_class toast ON toast.oid = c.reltoastrelid
           JOIN pg_attribute birth ON attrelid = toast.oid AND attnum = -1
         WHERE c.oid = {} AND toast.relfilenode <> toast.oid AND NOT birth.xmin = c.xmin",
        table.oid
    );
    Ok(probe(session, &query)
        .await?
        .and_then(|xid| xid.parse().ok()))
}

/// Returns the last rewrite's transaction id if it was `VACUUM FULL` or `CLUSTER`. Only those
/// rewrites preserve the rows' `xmin`.
pub(super) async fn last_vacuum_full_xid(
    session: &mut Session,
    table: &PgTable,
) -> Result<Option<i64>> {
    // Check the indexes: a rewrite rebuilds them, while a later GRANT does not touch them.
    let query = format!(
        "SELECT xmin FROM pg_class WHERE oid = {oid} AND (
           SELECT bool_and(sampled.xmin <> renewed.xmin) \
           AND bool_or(age(sampled.xmin) NOT BETWEEN 0 AND age(renewed.xmin))
           FROM {}, pg_class renewed WHERE renewed.oid = ANY ({oid}::oid || ARRAY(SELECT \
           indexrelid FROM pg_index WHERE indrelid = {oid})))",
        sample_query(table),
        oid = table.oid
    );
    Ok(probe(session, &query)
        .await?
        .and_then(|xid| xid.parse().ok()))
}

/// Returns whether a table has a row that is older than the transaction `horizon`. `ALTER TABLE`
/// rewrites all rows, and a later `VACUUM FULL` keeps that age.
pub(super) async fn has_old_row(
    session: &mut Session,
    table: &PgTable,
    horizon: &str,
) -> Result<bool> {
    let query = format!(
        "SELECT EXISTS (SELECT FROM {} WHERE age(xmin) NOT BETWEEN 0 AND age({horizon}))",
        sample_query(table)
    );
    Ok(probe(session, &query).await?.as_deref() == Some("t"))
}

/// Like `has_old_row`, for the TOAST table, which `ALTER TABLE` replaces and `TRUNCATE` keeps.
pub(super) async fn has_old_toast(
    session: &mut Session,
    table: &PgTable,
    horizon: &str,
) -> Result<bool> {
    let query = format!(
        "SELECT age(birth.xmin) NOT BETWEEN 0 AND age({horizon})
         FROM pg_class c JOIN pg_attribute birth ON attrelid = reltoastrelid AND attnum = -1 \
         WHERE c.oid = {}",
        table.oid
    );
    Ok(probe(session, &query).await?.as_deref() == Some("t"))
}
