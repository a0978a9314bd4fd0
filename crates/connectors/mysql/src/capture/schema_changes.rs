//! Builds the schema change records for `include.schema.changes`.
//!
//! Source: `ConnectTableChangeSerializer`, `SchemaFactory`.

use ottla_connect_api::{Data, Field, Record, Schema, SchemaRef, Struct, Type, Value};
use ottla_connector_capture::{TableId, now_nanos};

use super::catalog::Catalog;
use super::ddl::Statement;
use super::definition::{ColumnDefinition, Kind, Literal, TableDefinition};

pub(super) struct TableChange<'a> {
    kind: &'static str,
    pub(super) table: &'a TableId,
    pub(super) old_name: Option<&'a TableId>,
}

pub(super) fn table_changes(statement: &Statement) -> Vec<TableChange<'_>> {
    let change = |kind, table, old_name| TableChange {
        kind,
        table,
        old_name,
    };

    match statement {
        Statement::CreateTable { table, .. } => vec![change("CREATE", table, None)],
        Statement::AlterTable {
            table,
            new_name: None,
            ..
        } => vec![change("ALTER", table, None)],
        Statement::AlterTable {
            table,
            new_name: Some(new),
            ..
        } => vec![change("ALTER", new, Some(table))],
        Statement::RenameTables(pairs) => pairs
            .iter()
            .map(|(old, new)| change("ALTER", new, Some(old)))
            .collect(),
        Statement::DropTables(tables) => tables
            .iter()
            .map(|table| change("DROP", table, None))
            .collect(),
        _ => Vec::new(),
    }
}

pub(super) struct SchemaChanges {
    topic: String,
    key: SchemaRef,
    value: SchemaRef,
    change: SchemaRef,
    table: SchemaRef,
    column: SchemaRef,
}

fn structure(schema: &SchemaRef, values: Vec<Value>) -> Value {
    Struct::new(schema.clone(), values).into()
}

impl SchemaChanges {
    pub(super) fn new(topic: &str, connector: &str, source: &SchemaRef) -> SchemaChanges {
        let named = |name: &str, fields| {
            Schema::structure(fields)
                .with_name(format!("io.debezium.connector.{name}"))
                .with_version(1)
        };
        let required = |name, ty| Field::new(name, Schema::shared(ty, false));
        let optional = |name, ty| Field::new(name, Schema::shared(ty, true));
        let texts = || Type::Array(Schema::shared(Type::String, false));
        let mut fields = vec![
            required("name", Type::String),
            required("jdbcType", Type::Int32),
            optional("nativeType", Type::Int32),
        ];
        fields.extend([
            required("typeName", Type::String),
            optional("typeExpression", Type::String),
            optional("charsetName", Type::String),
        ]);
        fields.extend([
            optional("length", Type::Int32),
            optional("scale", Type::Int32),
            required("position", Type::Int32),
        ]);
        fields.extend(
            ["optional", "autoIncremented", "generated"].map(|name| optional(name, Type::Boolean)),
        );
        fields.extend([
            optional("comment", Type::String),
            optional("defaultValueExpression", Type::String),
            optional("enumValues", texts()),
        ]);
        let column: SchemaRef = named("schema.Column", fields).into();

        let mut fields = vec![
            optional("defaultCharsetName", Type::String),
            optional("primaryKeyColumnNames", texts()),
        ];
        fields.extend([
            required("columns", Type::Array(column.clone())),
            optional("comment", Type::String),
        ]);
        let table: SchemaRef = named("schema.Table", fields).with_optional(true).into();

        let fields = vec![
            required("type", Type::String),
            required("id", Type::String),
            Field::new("table", table.clone()),
        ];
        let change: SchemaRef = named("schema.Change", fields).into();

        let mut fields = vec![
            Field::new("source", source.clone()),
            required("ts_ms", Type::Int64),
        ];
        fields
            .extend(["databaseName", "schemaName", "ddl"].map(|name| optional(name, Type::String)));
        fields.push(required("tableChanges", Type::Array(change.clone())));
        let key = named(
            &format!("{connector}.SchemaChangeKey"),
            vec![required("databaseName", Type::String)],
        )
        .into();
        SchemaChanges {
            topic: topic.to_owned(),
            key,
            value: named(&format!("{connector}.SchemaChangeValue"), fields).into(),
            change,
            table,
            column,
        }
    }

    /// `catalog` must already reflect the statement.
    pub(super) fn record(
        &self,
        database: &str,
        ddl: &str,
        change: Option<&TableChange<'_>>,
        catalog: &Catalog,
        source: Value,
    ) -> Record {
        let changes = change.map(|TableChange { kind, table, .. }| {
            let id = [&table.namespace, &table.name]
                .map(|name| format!("\"{}\"", name.replace('"', "\"\"")))
                .join(".");
            let definition = catalog
                .table(table)
                .ok()
                .filter(|_| *kind != "DROP")
                .map(|definition| self.table(&definition));
            structure(
                &self.change,
                vec![(*kind).into(), id.into(), definition.into()],
            )
        });

        let now = now_nanos() / 1_000_000;
        let changes = Value::Array(changes.into_iter().collect());
        let value = structure(
            &self.value,
            vec![
                source,
                now.into(),
                database.into(),
                Value::Null,
                ddl.into(),
                changes,
            ],
        );

        let key = Data::new(
            self.key.clone(),
            structure(&self.key, vec![database.into()]),
        );
        let mut record = Record::new(
            self.topic.as_str(),
            key,
            Data::new(self.value.clone(), value),
        );
        record.partition = Some(0);
        record
    }

    fn table(&self, table: &TableDefinition) -> Value {
        let key = table
            .key()
            .into_iter()
            .map(|place| table.columns[place].name.as_str().into())
            .collect();
        let columns = table
            .columns
            .iter()
            .zip(1..)
            .map(|(column, position)| self.column(column, position))
            .collect();
        structure(
            &self.table,
            vec![
                table.charset.clone().into(),
                Value::Array(key),
                Value::Array(columns),
            ],
        )
    }

    /// Describes a column. The values follow the field order of `schema.Column` in `new`.
    fn column(&self, column: &ColumnDefinition, position: i32) -> Value {
        let default = column.default.as_ref().and_then(|default| match default {
            Literal::Text(text) | Literal::Number(text) => Some(text.clone()),
            Literal::Now => Some("1970-01-01 00:00:00".to_owned()),
            Literal::Bytes(bytes) if column.kind == Kind::Bit => Some(format!(
                "{:b}",
                bytes
                    .iter()
                    .fold(0, |all, byte| all << 8 | u64::from(*byte))
            )),
            Literal::Bytes(bytes) => Some(bytes.iter().map(|byte| format!("{byte:02X}")).collect()),
            Literal::Expression => None,
        });

        let labels = column
            .labels
            .iter()
            .map(|label| format!("'{}'", label.replace('\'', "''")).into())
            .collect();
        let type_name = column.type_name.as_str();
        let number = |number: Option<u32>| Value::from(number.map(|number| number as i32));
        let mut values = vec![
            column.name.as_str().into(),
            jdbc_type(column).into(),
            Value::Null,
            type_name.into(),
            type_name.into(),
        ];

        values.extend([
            column.charset.clone().into(),
            number(column.length),
            number(column.scale),
            position.into(),
        ]);
        values.extend(
            [column.is_optional, column.is_automatic, column.is_automatic].map(Value::from),
        );
        values.extend([
            Value::Null,
            default.into(),
            (!column.labels.is_empty())
                .then_some(Value::Array(labels))
                .into(),
        ]);

        structure(&self.column, values)
    }
}

/// Returns the column's `java.sql.Types` code.
fn jdbc_type(column: &ColumnDefinition) -> i32 {
    match column.kind {
        Kind::TinyInt | Kind::SmallInt => 5,
        Kind::MediumInt | Kind::Int | Kind::Year => 4,
        Kind::BigInt => -5,
        Kind::Boolean => 16,
        Kind::Float => 6,
        Kind::Real => 7,
        Kind::Double if column.type_name.starts_with("FLOAT") => 6,
        Kind::Double => 8,
        Kind::Decimal if column.type_name.starts_with("NUMERIC") => 2,
        Kind::Decimal => 3,
        Kind::Bit => -7,
        Kind::Date => 91,
        Kind::Time => 92,
        Kind::DateTime => 93,
        Kind::Timestamp => 2014,
        Kind::Char if column.type_name.starts_with('N') => -15,
        Kind::VarChar if column.type_name.starts_with('N') => -9,
        Kind::Char | Kind::Enum | Kind::Set => 1,
        Kind::VarChar | Kind::Text => 12,
        Kind::Binary => -2,
        Kind::VarBinary => -3,
        Kind::Blob => 2004,
        Kind::Json
        | Kind::Point
        | Kind::Geometry
        | Kind::Vector
        | Kind::Uuid
        | Kind::Inet4
        | Kind::Inet6 => 1111,
    }
}
