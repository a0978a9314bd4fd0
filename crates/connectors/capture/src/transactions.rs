//! The transaction events and `transaction` blocks of `provide.transaction.metadata`.
//!
//! Source: `TransactionMonitor`, `AbstractTransactionStructMaker`.

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_connect_api::{Data, Field, Record, Schema, SchemaRef, Struct, Type, Value};
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;

pub(crate) fn field(name: &str, ty: Type, optional: bool) -> Field {
    Field::new(name, Schema::shared(ty, optional))
}

pub(crate) fn named_struct_schema(name: &str, fields: Vec<Field>) -> Schema {
    Schema::structure(fields).with_name(name).with_version(1)
}

pub(crate) fn data(schema: &SchemaRef, values: Vec<Value>) -> Data {
    Data::new(schema.clone(), Struct::new(schema.clone(), values))
}

pub(crate) struct Transactions {
    topic: Arc<str>,
    pub(crate) block: SchemaRef,
    key: SchemaRef,
    value: SchemaRef,
    collection: SchemaRef,
    /// The id of the open transaction.
    pub(crate) id: Option<String>,
    total: i64,
    counts: IndexMap<String, i64, std::hash::RandomState>,
}

impl Transactions {
    pub(crate) fn new(topic: String) -> Transactions {
        let text = |name| field(name, Type::String, false);
        let long = |name| field(name, Type::Int64, false);
        let block = named_struct_schema(
            "event.block",
            vec![
                text("id"),
                long("total_order"),
                long("data_collection_order"),
            ],
        )
        .with_optional(true);

        let collection: SchemaRef = named_struct_schema(
            "event.collection",
            vec![text("data_collection"), long("event_count")],
        )
        .with_optional(true)
        .into();
        let collections = field("data_collections", Type::Array(collection.clone()), true);
        let fields = vec![
            text("status"),
            text("id"),
            field("event_count", Type::Int64, true),
            collections,
            long("ts_ms"),
        ];

        Transactions {
            topic: topic.into(),
            block: block.into(),
            key: named_struct_schema(
                "io.debezium.connector.common.TransactionMetadataKey",
                vec![text("id")],
            )
            .into(),
            value: named_struct_schema(
                "io.debezium.connector.common.TransactionMetadataValue",
                fields,
            )
            .into(),
            collection,
            id: None,
            total: 0,
            counts: IndexMap::default(),
        }
    }

    pub(crate) fn begin(&mut self, id: String, millis: i64) -> Record {
        self.total = 0;
        self.counts.clear();
        let record = self.record(
            &id,
            vec![
                "BEGIN".into(),
                id.as_str().into(),
                Value::Null,
                Value::Null,
                millis.into(),
            ],
        );
        self.id = Some(id);
        record
    }

    /// Counts an event and returns its `transaction` block, or null outside a transaction.
    pub(crate) fn count(&mut self, collection: &str) -> Value {
        let Some(id) = &self.id else {
            return Value::Null;
        };
        let index = self
            .counts
            .get_index_of(collection)
            .unwrap_or_else(|| self.counts.insert_full(collection.to_owned(), 0).0);
        self.counts[index] += 1;
        self.total += 1;
        Struct::new(
            self.block.clone(),
            vec![
                id.as_str().into(),
                self.total.into(),
                self.counts[index].into(),
            ],
        )
        .into()
    }

    pub(crate) fn end(&mut self, millis: i64) -> Option<Record> {
        let id = self.id.take()?;
        let mut counts: Vec<(String, i64)> = self.counts.drain(..).collect();
        sort_in_java_hash_map_order(&mut counts, |(name, _)| name.as_str());
        let counts = counts.into_iter().map(|(name, count)| {
            Struct::new(self.collection.clone(), vec![name.into(), count.into()]).into()
        });
        Some(self.record(
            &id,
            vec![
                "END".into(),
                id.as_str().into(),
                self.total.into(),
                Value::Array(counts.collect()),
                millis.into(),
            ],
        ))
    }

    fn record(&self, id: &str, values: Vec<Value>) -> Record {
        Record::new(
            self.topic.clone(),
            data(&self.key, vec![id.into()]),
            data(&self.value, values),
        )
    }
}
