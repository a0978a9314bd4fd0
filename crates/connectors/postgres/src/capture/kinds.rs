//! Classifies PostgreSQL's types by their representation in events, and builds their schemas.
//!
//! Source: `PostgresValueConverter.schemaBuilder`, and the JDBC driver's `TypeInfoCache`.

use ottla_connect_api::{Config, ConnectError, Result, Schema, SchemaRef, Type};
use ottla_connector_capture::types::{self, DecimalMode, logical_schema};
use ottla_connector_capture::{Modes, Reselect, Reselectors, TableId};
use ottla_connector_datum::Placeholder;

use self::Kind::*;
use super::catalog::{TypeKind, Types};

/// The length that the JDBC driver reports for unbounded types.
const UNLIMITED: i64 = i32::MAX as i64;
/// Domains and arrays do not nest deeper than this in a real database.
const MAX_DEPTH: usize = 32;

#[derive(Clone, Debug)]
pub(super) struct ValueModes {
    pub(super) modes: Modes,
    pub(super) hstore_as_map: bool,
    pub(super) interval_as_text: bool,
    pub(super) money_scale: i32,
    pub(super) includes_unknown: bool,
    pub(super) placeholder: Placeholder,
    /// Whether the config sets the placeholder explicitly, and so opts in to it.
    wants_placeholder: bool,
    reselectors: Reselectors,
}

impl ValueModes {
    pub(super) fn new(config: &Config) -> Result<ValueModes> {
        Ok(ValueModes {
            modes: Modes::new(config),
            hstore_as_map: config.string("hstore.handling.mode") == "map",
            interval_as_text: config.string("interval.handling.mode") == "string",
            money_scale: config.integer("money.fraction.digits") as i32,
            includes_unknown: config.boolean("include.unknown.datatypes"),
            placeholder: Placeholder::new(config),
            wants_placeholder: config.is_set("unavailable.value.placeholder"),
            reselectors: Reselectors::from_config(config)
                .map_err(|problem| ConnectError::config(problem.message))?,
        })
    }

    /// Returns the conditions under which a column's value is re-read from the table.
    pub(super) fn reselect(&self, table: &TableId, column: &str) -> Result<Reselect> {
        if self.reselectors.is_empty() {
            return Ok(Reselect {
                if_unavailable: !self.wants_placeholder,
                ..Reselect::default()
            });
        }
        self.reselectors.column(table, column)
    }
}

/// A column type's representation. The time variants hold their precision.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    Boolean,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    /// The precision and the scale, if the column has them.
    Numeric(Option<(i64, i32)>),
    /// The number of decimal places in the server's text output.
    Money(i64),
    /// The name of the logical type, if there is one.
    Text(Option<&'static str>),
    Enum(String),
    Bytes,
    Bits(i64),
    Date,
    Time(u8),
    ZonedTime,
    Timestamp(u8),
    ZonedTimestamp(u8),
    Interval,
    Hstore,
    Point,
    /// PostGIS's `Geometry` or `Geography`.
    Spatial(&'static str),
    /// pgvector's types, with the kind of their elements.
    Vector(Box<Kind>),
    Array(Box<Kind>, char),
    /// A geometric type other than `point`, emitted as text.
    Figure,
    Unknown,
    /// An array type that Debezium always omits.
    Omitted,
}

/// A column's type, with domains resolved to their base types.
pub(super) struct ResolvedType {
    pub(super) kind: Kind,
    /// The length and the scale as the JDBC driver reports them.
    pub(super) size: (i64, i32),
}

pub(super) fn resolve(types: &Types, oid: u32, modifier: i32) -> ResolvedType {
    resolve_at_depth(types, oid, modifier, 0)
}

fn resolve_at_depth(types: &Types, oid: u32, modifier: i32, depth: usize) -> ResolvedType {
    let plain = |kind| ResolvedType {
        kind,
        size: (UNLIMITED, 0),
    };

    // If the type has been dropped since the change, fall back to its text value.
    let Some(found) = types.by_oid.get(&oid).filter(|_| depth < MAX_DEPTH) else {
        return plain(Text(None));
    };

    match &found.shape {
        TypeKind::Base => resolve_base_type(&found.name, modifier, types.money_scale),
        TypeKind::Domain(below, modifier) => resolve_at_depth(types, *below, *modifier, depth + 1),
        TypeKind::Enum(labels) => plain(Enum(labels.clone())),
        TypeKind::Other => plain(Unknown),
        TypeKind::Array(..)
            if [
                "_money",
                "_name",
                "_interval",
                "_bit",
                "_varbit",
                "_xml",
                "_point",
            ]
            .contains(&&*found.name) =>
        {
            plain(Omitted)
        }
        TypeKind::Array(element, delimiter) => {
            let element = resolve_at_depth(types, *element, modifier, depth + 1);
            ResolvedType {
                kind: Array(element.kind.into(), *delimiter),
                size: element.size,
            }
        }
    }
}

/// `modifier` is the column's `atttypmod`, which is -1 if the type has no length or precision.
fn resolve_base_type(name: &str, modifier: i32, money_scale: i64) -> ResolvedType {
    let precision = if modifier & 0xffff <= 6 {
        modifier as u8
    } else {
        6
    };
    let timed = |width: i64| {
        (
            width + [0, 3, 3, 4, 5, 6, 7][usize::from(precision)],
            precision.into(),
        )
    };
    let length = |overhead: i32| {
        if modifier < overhead {
            UNLIMITED
        } else {
            (modifier - overhead).into()
        }
    };

    let (kind, size) = match name {
        "bool" => (Boolean, (1, 0)),
        "int2" => (Int16, (5, 0)),
        "int4" => (Int32, (10, 0)),
        "int8" => (Int64, (19, 0)),
        "oid" => (Int64, (10, 0)),
        "float4" => (Float32, (8, 8)),
        "float8" => (Float64, (17, 17)),
        "numeric" if modifier < 4 => (Numeric(None), (131_089, 0)),
        "numeric" => {
            // The scale is an 11-bit signed integer.
            let size = (length(4) >> 16, (((modifier - 4) & 0x7ff) ^ 1024) - 1024);
            (Numeric(Some(size)), size)
        }
        "char" => (Text(None), (1, 0)),
        "varchar" | "bpchar" => (Text(None), (length(4), 0)),
        "bit" | "varbit" => (Bits(length(0)), (length(0), 0)),
        "date" => (Date, (13, 0)),
        "time" => (Time(precision), timed(8)),
        "timetz" => (ZonedTime, timed(14)),
        "timestamp" => (Timestamp(precision), timed(22)),
        "timestamptz" => (ZonedTimestamp(precision), timed(28)),
        "interval" => (Interval, (49, precision.into())),
        _ => (unsized_kind(name, money_scale), (UNLIMITED, 0)),
    };

    ResolvedType { kind, size }
}

fn unsized_kind(name: &str, money_scale: i64) -> Kind {
    match name {
        "text" | "name" | "citext" | "isbn" | "inet" | "cidr" | "macaddr" | "macaddr8" => {
            Text(None)
        }
        "int4range" | "int8range" | "numrange" | "daterange" | "tsrange" | "tstzrange" => {
            Text(None)
        }
        "json" | "jsonb" => Text(Some("data.Json")),
        "xml" => Text(Some("data.Xml")),
        "uuid" => Text(Some("data.Uuid")),
        "ltree" => Text(Some("data.Ltree")),
        "tsvector" => Text(Some("data.Tsvector")),
        "money" => Money(money_scale),
        "bytea" => Bytes,
        "hstore" => Hstore,
        "point" => Point,
        "line" | "lseg" | "box" | "path" | "polygon" | "circle" => Figure,
        "geometry" => Spatial("Geometry"),
        "geography" => Spatial("Geography"),
        "vector" => Vector(Float64.into()),
        "halfvec" => Vector(Float32.into()),
        _ => Unknown,
    }
}

impl Kind {
    /// Returns a required schema without a default, or `None` if this type is omitted from events.
    pub(super) fn schema(&self, forms: &ValueModes) -> Option<Schema> {
        let Modes {
            decimal,
            time,
            binary,
        } = forms.modes;

        Some(match self {
            Boolean | Bits(1) => Schema::new(Type::Boolean),
            Int16 => Schema::new(Type::Int16),
            Int32 => Schema::new(Type::Int32),
            Int64 => Schema::new(Type::Int64),
            Float32 => Schema::new(Type::Float32),
            Float64 => Schema::new(Type::Float64),
            Numeric(None) if decimal == DecimalMode::Precise => types::variable_decimal(),
            Numeric(size) => size.map_or_else(
                || decimal.schema(0, 0),
                |(precision, scale)| decimal.schema(precision, scale),
            ),
            Money(_) if decimal == DecimalMode::Precise => Schema::decimal(forms.money_scale),
            Money(_) => decimal.schema(0, 0),
            Text(None) => Schema::new(Type::String),
            Text(Some(name)) => logical_schema(Type::String, name),
            Enum(labels) => types::enum_schema(labels),
            Bytes => binary.schema(),
            Bits(length) => types::bits_schema(*length),
            Date => time.date_schema(),
            Time(precision) => time.time_schema(*precision),
            ZonedTime => logical_schema(Type::String, "time.ZonedTime"),
            Timestamp(precision) => time.timestamp_schema(*precision),
            ZonedTimestamp(_) => logical_schema(Type::String, "time.ZonedTimestamp"),
            Interval if forms.interval_as_text => logical_schema(Type::String, "time.Interval"),
            Interval => logical_schema(Type::Int64, "time.MicroDuration"),
            Hstore if forms.hstore_as_map => Schema::new(Type::Map(
                Schema::shared(Type::String, false),
                Schema::shared(Type::String, true),
            )),
            Hstore => logical_schema(Type::String, "data.Json"),
            Point => types::point(),
            Spatial(name) => types::geometry(name),
            Vector(element) => {
                let name = if **element == Float64 {
                    "data.DoubleVector"
                } else {
                    "data.FloatVector"
                };
                logical_schema(Type::Array(element.schema(forms)?.into()), name)
            }
            Array(element, _) => {
                let is_optional = !matches!(**element, Enum(_));
                Schema::new(Type::Array(SchemaRef::new(
                    element.schema(forms)?.with_optional(is_optional),
                )))
            }
            Omitted => return None,
            Figure | Unknown => forms.includes_unknown.then(|| binary.schema())?,
        })
    }
}
