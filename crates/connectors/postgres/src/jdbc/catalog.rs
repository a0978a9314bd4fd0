//! The queries that list and describe tables, and the types of their columns.

use ottla_connector_jdbc::{Column, Dialect, SqlType, Table, TableEntry, TableId, TableKind, Unit};
use tokio_postgres::SimpleQueryRow;
use tokio_postgres::types::{Kind, Type};

pub(super) const TABLES: &str = "
    SELECT n.nspname, c.relname, c.relkind, current_database()
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND n.nspname !~ '^pg_' \
    AND n.nspname <> 'information_schema'";

pub(super) fn field(row: &SimpleQueryRow, at: usize) -> &str {
    row.try_get(at).ok().flatten().unwrap_or_default()
}

fn kind(letter: &str) -> TableKind {
    match letter {
        "p" => TableKind::Partitioned,
        "v" => TableKind::View,
        "m" => TableKind::MaterializedView,
        "f" => TableKind::Foreign,
        _ => TableKind::Table,
    }
}

pub(super) fn entry(row: &SimpleQueryRow) -> TableEntry {
    let id = TableId::new(Some(field(row, 0)), field(row, 1));
    TableEntry {
        id,
        kind: kind(field(row, 2)),
        catalog: field(row, 3).to_owned(),
        is_elsewhere: false,
    }
}

/// Returns the query for [`table`]. Domains resolve to base types, arrays to element types.
pub(super) fn columns_sql(id: &TableId) -> String {
    const HAS_INNER: &str = "(t.typtype = 'd' OR t.typinput = 'pg_catalog.array_in'::regproc)";

    format!(
        "WITH RECURSIVE resolved AS (
             SELECT a.attnum, a.atttypid AS type, a.atttypmod AS modifier, a.attrelid, \
             false AS is_array FROM pg_catalog.pg_attribute a
             WHERE a.attrelid = to_regclass({}) AND a.attnum > 0 AND NOT a.attisdropped
             UNION ALL
             SELECT r.attnum, CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.typelem END,
                 CASE t.typtype WHEN 'd' THEN t.typtypmod ELSE r.modifier END, r.attrelid, \
                 r.is_array OR t.typtype <> 'd'
             FROM resolved r JOIN pg_catalog.pg_type t ON t.oid = r.type WHERE {HAS_INNER})
         SELECT c.relkind, a.attname, r.type, r.modifier, t.typname, r.is_array, a.attnotnull, \
         a.atthasdef,
             a.attidentity <> '' OR pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%', \
             a.attgenerated <> '', a.attidentity = 'a',
             scale(0::money::numeric), substring(1.5::money::text FROM '1([^0-9]+)5'), \
             c.relhastriggers OR c.relkind = 'p',
             t.typname = 'citext' OR (SELECT NOT collisdeterministic FROM pg_catalog.pg_collation \
             WHERE oid = a.attcollation)
         FROM resolved r
         JOIN pg_catalog.pg_type t ON t.oid = r.type AND NOT {HAS_INNER}
         JOIN pg_catalog.pg_class c ON c.oid = r.attrelid
         JOIN pg_catalog.pg_attribute a ON a.attrelid = r.attrelid AND a.attnum = r.attnum
         LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = r.attrelid AND d.adnum = r.attnum
         ORDER BY r.attnum",
        Dialect::Postgres.string(&id.quoted(Dialect::Postgres))
    )
}

/// Builds a table from the rows of `columns_sql`, one per column. Fields are read by their index in
/// its SELECT list. `None` if there are no rows.
pub(super) fn table(rows: &[SimpleQueryRow]) -> Option<Table> {
    let column = |row: &SimpleQueryRow| {
        let [
            is_array,
            is_required,
            has_default,
            auto_increment,
            is_computed,
            is_identity,
        ] = [5, 6, 7, 8, 9, 10].map(|at| field(row, at) == "t");

        let ty = if is_array {
            SqlType::Array(Box::new(declared_type(row)))
        } else {
            declared_type(row)
        };
        let range = if let SqlType::Integer(bits @ ..64) = ty {
            Some((i64::MIN >> (64 - bits), i64::MAX >> (64 - bits)))
        } else {
            None
        };
        let name = field(row, 1).to_owned();
        let has_loose_collation = field(row, 14) == "t";

        Column {
            name,
            ty,
            nullable: !is_required,
            has_default,
            auto_increment,
            is_computed,
            is_identity,
            has_loose_collation,
            range,
        }
    };

    Some(Table {
        kind: kind(field(rows.first()?, 0)),
        columns: rows.iter().map(column).collect(),
        has_transactions: true,
        may_have_rules: field(rows.first()?, 13) == "t",
        unique_keys: None,
    })
}

/// Distinguishes more types than [`sql_type`], because the sink formats them differently.
fn declared_type(row: &SimpleQueryRow) -> SqlType {
    let modifier = field(row, 3).parse().unwrap_or(-1);
    let Some(ty) = field(row, 2).parse().ok().and_then(Type::from_oid) else {
        // An extension's types have different OIDs in each database.
        return match field(row, 4) {
            "citext" => SqlType::Text(None),
            "hstore" => SqlType::Hstore,
            "geometry" | "geography" => SqlType::Geometry,
            "vector" => SqlType::Vector,
            _ => SqlType::Other,
        };
    };

    match ty {
        Type::NAME => SqlType::Text(Some(63)),
        Type::BIT if modifier != 1 => SqlType::Bits { is_varying: false },
        Type::VARBIT => SqlType::Bits { is_varying: true },
        Type::MONEY => SqlType::Money {
            scale: field(row, 11).parse().unwrap_or(2),
            point: field(row, 12).to_owned(),
        },
        Type::TIMETZ => SqlType::ZonedTime(u8::try_from(modifier).unwrap_or(6)),
        Type::INTERVAL => SqlType::Interval(smallest_unit(modifier)),
        Type::POINT => SqlType::Point,
        Type::BOX => SqlType::Rectangle,
        Type::INT2_VECTOR | Type::OID_VECTOR => SqlType::Other,
        _ => sql_type(&ty, modifier),
    }
}

/// An interval's modifier has a field mask in the upper half, and the precision in the lower.
fn smallest_unit(modifier: i32) -> Unit {
    let second = Unit::Second(u8::try_from(modifier & 0xffff).unwrap_or(6));
    let units = [
        (12, second),
        (11, Unit::Minute),
        (10, Unit::Hour),
        (3, Unit::Day),
        (1, Unit::Month),
    ];
    units
        .into_iter()
        .find(|(bit, _)| modifier >> 16 >> bit & 1 == 1)
        .map_or(Unit::Year, |(_, unit)| unit)
}

/// `modifier` is the type modifier (`atttypmod`), or -1 for none.
pub(super) fn sql_type(ty: &Type, modifier: i32) -> SqlType {
    let digits = u8::try_from(modifier).unwrap_or(6);

    // Length and precision modifiers include a four-byte header.
    let size = u32::try_from(modifier - 4).ok();
    match *ty {
        Type::BOOL => SqlType::Boolean,
        Type::BIT if modifier == 1 => SqlType::Boolean,
        Type::INT2 => SqlType::Integer(16),
        Type::INT4 => SqlType::Integer(32),
        Type::INT8 | Type::OID => SqlType::Integer(64),
        Type::FLOAT4 => SqlType::Float32,
        Type::FLOAT8 => SqlType::Float64,
        // The scale is a signed number of eleven bits.
        Type::NUMERIC => SqlType::Decimal(
            size.map(|size| (size >> 16, ((size & 0x7ff) ^ 1024).cast_signed() - 1024)),
        ),
        Type::TEXT | Type::VARCHAR | Type::BPCHAR => SqlType::Text(size.map(|size| size as usize)),
        Type::JSON | Type::JSONB => SqlType::Json,
        Type::BYTEA => SqlType::Bytes,
        Type::DATE => SqlType::Date,
        Type::TIME => SqlType::Time(digits),
        Type::TIMESTAMP => SqlType::Timestamp(digits),
        Type::TIMESTAMPTZ => SqlType::ZonedTimestamp(digits),
        _ => match ty.kind() {
            Kind::Array(element) => SqlType::Array(Box::new(sql_type(element, modifier))),
            _ => SqlType::Other,
        },
    }
}
