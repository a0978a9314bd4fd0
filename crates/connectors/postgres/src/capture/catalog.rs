//! Queries PostgreSQL's system catalog for tables, columns and types.

use std::collections::HashMap;

use ottla_connect_api::Result;
use ottla_connector_capture::TableId;

use super::config::Settings;
use super::position::Lsn;
use super::session::{Row, Session, literal};
use crate::connection::quoted;

pub(super) struct PgTable {
    pub(super) oid: i64,
    pub(super) id: TableId,
    pub(super) is_captured: bool,
    /// The root of the table's partition tree, or the table itself.
    pub(super) root: i64,
    /// The parent table's OID if this is a partition, otherwise 0.
    pub(super) parent: i64,
    /// The id of the transaction that attached the table as a partition.
    pub(super) link: i64,
    pub(super) namespace: i64,
    /// False for a partitioned table, which has no storage of its own.
    pub(super) holds_rows: bool,
    pub(super) file: i64,
    /// Whether the table can be published. PostgreSQL 12 cannot publish partitioned tables.
    pub(super) is_logged: bool,
    pub(super) has_deferrable_key: bool,
    /// Whether the table has no replica identity, so publishing it would block updates and deletes.
    /// Includes partitioned tables without partitions, as new partitions inherit only a primary
    /// key.
    pub(super) lacks_identity: bool,
    /// The `REPLICA IDENTITY` setting, such as `FULL`.
    pub(super) identity: String,
    /// PostgreSQL 18+: `s` (stored) or `v` (virtual) per generated column in the replica identity.
    pub(super) generated_identity: String,
}

#[cfg(test)]
impl PgTable {
    pub(super) fn example() -> PgTable {
        PgTable {
            oid: 1,
            id: TableId::new("public", "t"),
            is_captured: true,
            root: 1,
            parent: 0,
            link: 0,
            namespace: 0,
            holds_rows: true,
            file: 1,
            is_logged: true,
            has_deferrable_key: false,
            lacks_identity: false,
            identity: "DEFAULT".to_owned(),
            generated_identity: String::new(),
        }
    }
}

/// Returns the server's version, as in 150004.
pub(super) async fn version(session: &mut Session) -> Result<i64> {
    Ok(session
        .query_one("SHOW server_version_num")
        .await?
        .number(0))
}

/// SQL for an LSN that follows every commit visible to queries.
pub(super) const WAL_END_SQL: &str = "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() \
                                      ELSE pg_current_wal_insert_lsn() END";

pub(super) async fn log_end(session: &mut Session) -> Result<Lsn> {
    Lsn::parse(
        session
            .query_one(&format!("SELECT {WAL_END_SQL}"))
            .await?
            .text(0),
    )
}

pub(super) fn sql_name(id: &TableId) -> String {
    format!("{}.{}", quoted(&id.namespace), quoted(&id.name))
}

/// Returns the non-system tables, sorted by name.
pub(super) async fn tables(session: &mut Session, settings: &Settings) -> Result<Vec<PgTable>> {
    const QUERY: &str = "SELECT c.oid, nspname, relname, \
        coalesce(pg_partition_root(c.oid)::oid, c.oid),
          relpersistence = 'p' AND (relkind = 'r' OR version >= 130000), relreplident,
          (relkind = 'r' AND relreplident <> 'f' OR relkind = 'p' AND NOT relhassubclass) \
          AND i.indrelid IS NULL,
          (SELECT relname FROM pg_class WHERE oid = indexrelid), inhparent, h.xmin, relnamespace, \
          relkind = 'r', relfilenode,
          c.oid IN (SELECT indrelid FROM pg_index WHERE indisprimary AND NOT indimmediate),
          (SELECT string_agg(attgenerated::text, '') FROM pg_attribute WHERE version >= 180000 \
          AND attrelid = c.oid AND NOT attisdropped
             AND (relreplident = 'f' OR attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])))
        FROM CAST(current_setting('server_version_num') AS int) version, pg_class c \
        JOIN pg_namespace n ON n.oid = relnamespace
          LEFT JOIN pg_inherits h ON inhrelid = c.oid AND relispartition
          LEFT JOIN pg_index i ON indrelid = c.oid AND indimmediate \
          AND (indisreplident OR indisprimary AND relreplident = 'd')
        WHERE relkind IN ('r', 'p') AND relpersistence <> 't' \
        AND nspname NOT IN ('pg_catalog', 'information_schema')";

    let mut tables = Vec::new();
    for row in session.query(QUERY).await? {
        let id = TableId::new(row.text(1), row.text(2));
        let identity = match row.text(5) {
            "f" => "FULL".to_owned(),
            "n" => "NOTHING".to_owned(),
            "i" => format!("USING INDEX {}", quoted(row.text(7))),
            _ => "DEFAULT".to_owned(),
        };

        tables.push(PgTable {
            oid: row.number(0),
            is_captured: is_captured(settings, &id)?,
            id,
            root: row.number(3),
            parent: row.number(8),
            link: row.number(9),
            namespace: row.number(10),
            holds_rows: row.flag(11),
            file: row.number(12),
            is_logged: row.flag(4),
            has_deferrable_key: row.flag(13),
            lacks_identity: row.flag(6),
            identity,
            generated_identity: row.text(14).to_owned(),
        });
    }

    tables.sort_unstable_by(|one, other| one.id.cmp(&other.id));
    Ok(tables)
}

/// As in Debezium, PostGIS's `spatial_ref_sys` is treated as a system table.
pub(super) fn is_captured(settings: &Settings, id: &TableId) -> Result<bool> {
    Ok(id.name != "spatial_ref_sys" && settings.filter.includes(id)?)
}

#[derive(Clone, Debug, Default)]
pub(super) struct Attribute {
    pub(super) name: String,
    pub(super) type_oid: u32,
    pub(super) modifier: i32,
    pub(super) is_required: bool,
    /// The default expression, or an empty string.
    pub(super) default: String,
    /// The position in the primary key, or else in the best unique index.
    pub(super) key_position: Option<i64>,
    /// Whether the column is part of the replica identity.
    pub(super) in_identity: bool,
    pub(super) is_generated: bool,
}

/// The SQL suffix that selects from `pg_index` the index used as the record key.
pub(super) const KEY_INDEX_SQL: &str =
    "indisunique AND (indisvalid OR indisprimary) AND indexprs IS NULL AND indpred IS NULL
    ORDER BY indisprimary DESC, indisreplident DESC, indexrelid::regclass::name LIMIT 1";

/// Returns the columns of the table that currently has this name, if any.
pub(super) async fn attributes_by_name(
    session: &mut Session,
    id: &TableId,
) -> Result<Vec<Attribute>> {
    let query = format!(
        "SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
         WHERE relkind IN ('r', 'p') AND nspname = {} AND relname = {}",
        literal(&id.namespace),
        literal(&id.name)
    );
    let Some(row) = session.query(&query).await?.pop() else {
        return Ok(Vec::new());
    };
    attributes(session, row.number(0)).await
}

/// Returns a table's current columns, or none if it was dropped. The table OID is not passed to
/// `pg_get_expr`, which would wait for the table's lock.
pub(super) async fn attributes(session: &mut Session, oid: i64) -> Result<Vec<Attribute>> {
    let query = format!(
        "SELECT attname, atttypid, atttypmod, attnotnull OR typnotnull, \
         CASE WHEN attgenerated = '' THEN pg_get_expr(adbin, 0) END,
           (SELECT place FROM unnest(indkey::int2[]) WITH ORDINALITY k(number, place) \
           WHERE number = attnum AND place <= indnkeyatts LIMIT 1),
            attgenerated <> ''
         FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_attrdef \
         ON adrelid = attrelid AND adnum = attnum
           LEFT JOIN (SELECT indkey, indnkeyatts FROM pg_index WHERE indrelid = {oid} \
           AND {KEY_INDEX_SQL}) i ON true
         WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
    );
    let attribute = |row: &Row| Attribute {
        name: row.text(0).to_owned(),
        type_oid: row.number(1) as u32,
        modifier: row.number(2) as i32,
        is_required: row.flag(3),
        default: row.text(4).to_owned(),
        key_position: Some(row.number(5)).filter(|place| *place > 0),
        in_identity: false,
        is_generated: row.flag(6),
    };
    Ok(session.query(&query).await?.iter().map(attribute).collect())
}

#[derive(Clone, Debug)]
pub(super) struct PgType {
    pub(super) name: String,
    pub(super) shape: TypeKind,
}

#[derive(Clone, Debug)]
pub(super) enum TypeKind {
    /// A built-in or extension type, identified by its name.
    Base,
    /// The underlying type and its modifier.
    Domain(u32, i32),
    /// The element type and the delimiter.
    Array(u32, char),
    /// The labels, with commas between them.
    Enum(String),
    Other,
}

/// A set of types, including the types that they depend on.
#[derive(Clone, Debug, Default)]
pub(super) struct Types {
    pub(super) by_oid: HashMap<u32, PgType>,
    /// The number of decimal places under the server's `lc_monetary`.
    pub(super) money_scale: i64,
}

/// Looks up the types of `attributes`, including the base types of domains and array elements.
pub(super) async fn types(session: &mut Session, attributes: &[Attribute]) -> Result<Types> {
    let oids: Vec<String> = attributes
        .iter()
        .map(|attribute| attribute.type_oid.to_string())
        .collect();
    let query = format!(
        "WITH RECURSIVE used(id) AS (SELECT unnest('{{{}}}'::oid[])
           UNION SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END FROM used, \
           pg_type t WHERE t.oid = id)
         SELECT t.oid, typname, CASE WHEN typinput = 'array_in'::regproc \
         THEN 'a' WHEN typtype = 'r' AND t.oid < 16384 THEN 'b' ELSE typtype::text END,
           typbasetype, typtypmod, typelem, typdelim,
           (SELECT string_agg(enumlabel, ',' ORDER BY enumsortorder) FROM pg_enum \
           WHERE enumtypid = t.oid), scale(1::money::numeric)
         FROM pg_type t WHERE t.oid = ANY (ARRAY(SELECT id FROM used))",
        oids.join(",")
    );

    let mut types = Types::default();
    for row in session.query(&query).await? {
        // The query reports arrays as `a`, and built-in range types as base types.
        let shape = match row.text(2) {
            "b" => TypeKind::Base,
            "d" => TypeKind::Domain(row.number(3) as u32, row.number(4) as i32),
            "a" => TypeKind::Array(
                row.number(5) as u32,
                row.text(6).chars().next().unwrap_or(','),
            ),
            "e" => TypeKind::Enum(row.text(7).to_owned()),
            _ => TypeKind::Other,
        };

        types.by_oid.insert(
            row.number(0) as u32,
            PgType {
                name: row.text(1).to_owned(),
                shape,
            },
        );
        types.money_scale = row.number(8);
    }

    Ok(types)
}
