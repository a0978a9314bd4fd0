//! Generates Avro, Protobuf and JSON schemas from SQL columns.

use ottla_data::registry::{self, Options};
use ottla_data::{Field, Schema, Type};
use ottla_schema::{SchemaType, Strictness};
use ottla_serdes_core::SchemaText;
use ottla_sql_language::{Column, SqlError, SqlResult, SqlType};

use crate::format::{AVRO_NAMESPACE, Format, FormatSpec, property};
use crate::registry::StoredSchema;

pub(crate) const PRECISION: &str = "connect.decimal.precision";
pub(crate) const DEFAULT_PRECISION: i64 = 64;

pub fn options_of(spec: &FormatSpec) -> Options {
    let nulls = spec.property(property::NULLABLE_REPRESENTATION);
    Options {
        optional_for_nullables: nulls == Some("optional"),
        wrapper_for_nullables: nulls == Some("wrapper"),
        unwraps_primitives: spec
            .property(property::UNWRAP_PRIMITIVES)
            .is_some_and(|word| word.eq_ignore_ascii_case("true")),
        keeps_nulls: spec.format.schema_type() == Some(SchemaType::Json),
        numeric_decimals: true,
        ..Options::default()
    }
}

/// Returns the Protobuf message name in `spec`. Connect's default name counts as unset.
pub fn message_name(spec: &FormatSpec) -> Option<&str> {
    let name = spec.property(property::FULL_SCHEMA_NAME).map(str::trim);
    name.filter(|name| spec.format == Format::Protobuf && !name.starts_with("ConnectDefault"))
}

pub(super) fn root_type(columns: &[Column], is_unwrapped: bool) -> SqlType {
    match columns {
        [column] if is_unwrapped => column.sql_type.clone(),
        _ => SqlType::Struct(
            columns
                .iter()
                .map(|column| {
                    ottla_sql_language::Field::new(column.name.clone(), column.sql_type.clone())
                })
                .collect(),
        ),
    }
}

/// Returns whether PROTOBUF_NOSR writes a single struct column as the top-level message. For other
/// types, wrapped and unwrapped encodings are identical.
pub(super) fn is_bare_message(spec: &FormatSpec, columns: &[Column]) -> bool {
    spec.is_unwrapped()
        && matches!(
            columns,
            [Column {
                sql_type: SqlType::Struct(_),
                ..
            }]
        )
}

/// Generates the schema for PROTOBUF_NOSR, which is never registered.
pub fn unregistered_schema(spec: &FormatSpec, columns: &[Column]) -> SqlResult<StoredSchema> {
    let spec = spec
        .clone()
        .with_wrapping(spec.wrapping.filter(|_| is_bare_message(spec, columns)));
    Ok(StoredSchema {
        id: 0,
        schema: generate_schema(&spec, columns)?,
        dependencies: Vec::new(),
    })
}

/// Converts a SQL type. For Avro, each record and map is named after its field path.
fn connect_schema(sql_type: &SqlType, avro_name: Option<&str>) -> Schema {
    let below = |sql_type, step: &str| {
        connect_schema(
            sql_type,
            avro_name.map(|name| format!("{name}_{step}")).as_deref(),
        )
    };
    let named = |ty| {
        let mut schema = Schema::new(ty);
        schema.name = avro_name.map(str::to_owned);
        schema
    };

    let schema = match sql_type {
        SqlType::Boolean => Schema::new(Type::Boolean),
        SqlType::Integer => Schema::new(Type::Int32),
        SqlType::BigInt => Schema::new(Type::Int64),
        SqlType::Double => Schema::new(Type::Float64),
        SqlType::String => Schema::new(Type::String),
        SqlType::Bytes => Schema::new(Type::Bytes),
        SqlType::Decimal { precision, scale } => {
            Schema::decimal(*scale as i32).with_parameter(PRECISION, precision.to_string())
        }
        SqlType::Date => Schema::date(),
        SqlType::Time => Schema::time(),
        SqlType::Timestamp => Schema::timestamp(),
        SqlType::Array(item) => Schema::new(Type::Array(connect_schema(item, avro_name).into())),
        SqlType::Map(key, value) => named(Type::Map(
            below(key, "MapKey").into(),
            below(value, "MapValue").into(),
        )),
        SqlType::Struct(fields) => {
            let name = |name: &str| {
                if avro_name.is_some() {
                    name.replace('.', "_")
                } else {
                    name.to_owned()
                }
            };
            named(Type::Struct(
                fields
                    .iter()
                    .map(|field| Field::new(name(&field.name), below(&field.sql_type, &field.name)))
                    .collect(),
            ))
        }
    };

    schema.with_optional(true)
}

/// Fails with Avro's error for the first invalid name.
fn check_avro_names(schema: &Schema) -> Result<(), String> {
    let check = |name: &str| match name.chars().next() {
        None => Err("Empty name".to_owned()),
        Some(first) if !first.is_alphabetic() && first != '_' => {
            Err(format!("Illegal initial character: {name}"))
        }
        _ if name.contains(|letter: char| !letter.is_alphanumeric() && letter != '_') => {
            Err(format!("Illegal character in: {name}"))
        }
        _ => Ok(()),
    };
    if let (Type::Struct(_) | Type::Map(..), Some(name)) = (&schema.ty, &schema.name) {
        check(name.rsplit('.').next().unwrap_or(name))?;
    }
    match &schema.ty {
        Type::Array(inner) | Type::Map(_, inner) => check_avro_names(inner),
        _ => schema.fields().iter().try_for_each(|field| {
            check_avro_names(&field.schema).and_then(|()| check(&field.name))
        }),
    }
}

pub(crate) fn generate_schema(spec: &FormatSpec, columns: &[Column]) -> SqlResult<SchemaText> {
    let schema_type = spec.format.schema_type().unwrap_or(SchemaType::Protobuf);
    let language = match schema_type {
        SchemaType::Avro => "Avro",
        SchemaType::Json => "JSON Schema",
        SchemaType::Protobuf => "Protobuf",
    };
    let refused = |reason: &dyn std::fmt::Display| {
        SqlError::new(format!(
            "Schema is not compatible with {language}: {reason}"
        ))
    };
    let root = root_type(columns, spec.is_unwrapped());

    let schema = match schema_type {
        SchemaType::Avro => {
            let default = format!("{AVRO_NAMESPACE}.KsqlDataSourceSchema");
            let mut schema = connect_schema(
                &root,
                Some(
                    spec.property(property::FULL_SCHEMA_NAME)
                        .map_or(&default, str::trim),
                ),
            );
            check_avro_names(&schema).map_err(|reason| refused(&reason))?;
            schema.optional = false;
            schema.version = None;
            schema
        }
        SchemaType::Json => connect_schema(&root, None).with_optional(spec.is_unwrapped()),
        SchemaType::Protobuf => {
            let mut schema = connect_schema(&root, None).with_optional(false);
            schema.name = message_name(spec).map(str::to_owned);
            schema
        }
    };

    let text = registry::text(schema_type, Some(&schema), options_of(spec));

    // Strip Connect's hint, which mentions a setting that SQL lacks.
    let text = text.map_err(|error| {
        refused(
            &error
                .to_string()
                .trim_end_matches(", or set the converter's scrub.invalid.names"),
        )
    })?;

    let parsed = ottla_schema::parse(schema_type, &text, &[], Strictness::New)
        .map_err(|error| refused(&error))?;
    Ok(SchemaText {
        schema_type,
        text: parsed.canonical().into(),
        references: Vec::new(),
    })
}
