//! Builds Debezium's change, heartbeat and transaction events.
//!
//! Source: `EventDispatcher`, `RelationalChangeRecordEmitter`, `Envelope`, `HeartbeatImpl`.

use std::collections::{HashMap, HashSet};
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use ottla_connect_api::{
    Config, ConnectError, Context, Data, Discrepancy, Field, Header, Record, Result, Schema,
    SchemaRef, Struct, Type, Value,
};
use ottla_connector_datum::SHARED_TOPIC_HEADER;
use ottla_wire::common::escape;

use crate::filter::TableId;
use crate::table::{Column, Table, TableRules};
use crate::transactions::{Transactions, data, field, named_struct_schema};
use crate::types::enum_schema;
use crate::types::flaw_and_setting;
use crate::window::Window;

/// The Debezium release whose event format is produced.
const VERSION: &str = "3.6.1.Final";
const SNAPSHOT_NAMES: [&str; 7] = [
    "true",
    "first",
    "first_in_data_collection",
    "last_in_data_collection",
    "last",
    "false",
    "incremental",
];

/// The database-specific parts of the event format.
pub struct DatabaseFlavor {
    /// `postgresql`, `mysql`, `mariadb` or `mongodb`.
    pub connector: &'static str,
    /// The fields of `source` that follow `ts_ns`.
    pub source_fields: Vec<Field>,
    /// The placeholder for a value missing from the log. Empty if the log has all values.
    pub placeholder: Vec<u8>,
}

/// The `source.snapshot` marker of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Snapshot {
    True,
    First,
    FirstInTable,
    LastInTable,
    Last,
    False,
    Incremental,
}

/// The source position of the current change, as shown in the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangePosition {
    Snapshot,
    Lsn(u64),
    Binlog(Arc<str>, u64),
}

impl Display for ChangePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangePosition::Snapshot => f.write_str("snapshot"),
            ChangePosition::Lsn(lsn) => write!(f, "{:X}/{:X}", lsn >> 32, lsn & 0xffff_ffff),
            ChangePosition::Binlog(file, position) => write!(f, "{file}:{position}"),
        }
    }
}

/// The shared fields of an event's `source`.
pub struct Source<'a> {
    /// When the database made the change, in microseconds since the epoch.
    pub micros: i64,
    pub snapshot: Snapshot,
    pub database: &'a str,
    pub sequence: Option<String>,
}

/// Each row has a value for each of the table's columns.
pub enum Change {
    Read(Vec<Value>),
    Create(Vec<Value>),
    /// The old row, if the log has it, and the new one.
    Update(Option<Vec<Value>>, Vec<Value>),
    Delete(Vec<Value>),
    /// The old row lacks a part of the key, so the record has no key and no tombstone.
    DeleteWithoutKey(Vec<Value>),
    Truncate,
}

pub struct Events {
    /// The position of the current change, which the connector updates.
    pub place: ChangePosition,
    pub(crate) window: Window,
    context: Context,
    connector: &'static str,
    prefix: String,
    rules: TableRules,
    source: SchemaRef,
    envelope: Vec<Field>,
    headers: Vec<Header>,
    skipped: Vec<String>,
    has_tombstones: bool,
    has_transforms: bool,
    skips_unchanged: bool,
    has_transactions: bool,
    transactions: Transactions,
    on_failure: String,
    warned: HashSet<String>,
    /// The first table that has used each topic.
    topics: HashMap<Arc<str>, TableId>,
    heartbeat_topic: Arc<str>,
    heartbeat_schemas: [SchemaRef; 2],
    heartbeat_interval: Duration,
    next_heartbeat: Instant,
}

impl Events {
    pub fn new(config: &Config, context: &Context, flavor: DatabaseFlavor) -> Result<Events> {
        let prefix = config.string("topic.prefix");
        let delimiter = config.string("topic.delimiter");
        let text = |name| field(name, Type::String, false);
        let long = |name, optional| field(name, Type::Int64, optional);
        let snapshot = enum_schema(&SNAPSHOT_NAMES.join(","))
            .with_optional(true)
            .with_default("false".into());
        let mut fields = vec![
            text("version"),
            text("connector"),
            text("name"),
            long("ts_ms", false),
            Field::new("snapshot", snapshot),
        ];

        fields.extend([
            text("db"),
            field("sequence", Type::String, true),
            long("ts_us", true),
            long("ts_ns", true),
        ]);
        fields.extend(flavor.source_fields);

        let source: SchemaRef = named_struct_schema(
            &format!("io.debezium.connector.{}.Source", flavor.connector),
            fields,
        )
        .into();

        let transactions =
            Transactions::new([prefix, config.string("topic.transaction")].join(delimiter));
        let mut envelope = vec![
            Field::new("source", source.clone()),
            Field::new("transaction", transactions.block.clone()),
            text("op"),
        ];
        envelope.extend(["ts_ms", "ts_us", "ts_ns"].map(|name| long(name, true)));

        let context_headers = [
            ("connectorLogicalName", prefix),
            ("taskId", "0"),
            ("connectorName", flavor.connector),
            ("runId", &run_id()),
        ]
        .map(|(key, value)| Header {
            key: format!("__debezium.context.{key}"),
            data: Data::new(Schema::shared(Type::String, false), value),
        });

        let heartbeat_topic = [config.string("topic.heartbeat.prefix"), prefix].join(delimiter);
        Ok(Events {
            place: ChangePosition::Snapshot,
            window: Window::new(config, &flavor.placeholder),
            context: context.clone(),
            connector: flavor.connector,
            prefix: prefix.to_owned(),
            rules: TableRules::new(config, flavor.placeholder.into())?,
            source,
            envelope,
            headers: if config.boolean("extended.headers.enabled") {
                context_headers.into()
            } else {
                Vec::new()
            },
            skipped: config.list("skipped.operations").to_vec(),
            has_tombstones: config.boolean("tombstones.on.delete"),
            has_transforms: config
                .originals()
                .get("transforms")
                .is_some_and(|names| !names.trim().is_empty()),
            skips_unchanged: config.boolean("skip.messages.without.change"),
            has_transactions: config.boolean("provide.transaction.metadata"),
            transactions,
            on_failure: config
                .string("event.converting.failure.handling.mode")
                .to_owned(),
            warned: HashSet::new(),
            topics: HashMap::new(),
            heartbeat_topic: config
                .optional("topic.heartbeat.name")
                .unwrap_or(&heartbeat_topic)
                .into(),
            heartbeat_schemas: [
                named_struct_schema(
                    "io.debezium.connector.common.ServerNameKey",
                    vec![text("serverName")],
                )
                .into(),
                named_struct_schema(
                    "io.debezium.connector.common.Heartbeat",
                    vec![long("ts_ms", false)],
                )
                .into(),
            ],
            heartbeat_interval: config.millis("heartbeat.interval.ms"),
            next_heartbeat: Instant::now(),
        })
    }

    /// Builds a table's schemas. `primary_key` holds column indexes, in key order.
    pub fn table(
        &mut self,
        id: TableId,
        columns: &[Column],
        primary_key: &[usize],
    ) -> Result<Table> {
        for name in self.rules.missing_key_columns(&id, columns)? {
            let problem = "message.key.columns names it and the table lacks it, so different rows \
                           may share a key";
            self.note(
                &Discrepancy::new(
                    "missing-key-column",
                    &id,
                    problem,
                    "correct message.key.columns",
                )
                .in_column(name),
            );
        }

        let table = self.rules.table(id, columns, primary_key, &self.envelope)?;
        let first = self
            .topics
            .entry(table.topic.clone())
            .or_insert_with(|| table.id.clone());

        // `first` is the first table that was given this topic.
        if *first != table.id {
            let problem = format!(
                "it shares the topic {} with {first}, so their keys may collide",
                table.topic
            );
            self.note(&Discrepancy::new(
                "shared-topic",
                &table.id,
                problem,
                "capture one of them with another connector and topic.prefix",
            ));
        }

        Ok(table)
    }

    pub fn includes_column(&self, table: &TableId, column: &str) -> Result<bool> {
        self.rules.columns.includes(&format!("{table}.{column}"))
    }

    /// Returns whether `message.key.columns` names a column.
    pub fn is_custom_key_column(&self, table: &TableId, column: &str) -> Result<bool> {
        self.rules.matches_key_column(table, column)
    }

    /// Records an altered value or a missed change in the ledger, at the current position.
    pub fn record(&self, discrepancy: &Discrepancy) {
        self.context.record(discrepancy, &self.place);
    }

    /// Records an ongoing problem in the ledger. Repeated calls count once.
    pub fn note(&self, discrepancy: &Discrepancy) {
        self.context.note(discrepancy);
    }

    /// Returns the repair advice for rows that are missing or stale in the topic.
    pub fn read_again(&self, table: &TableId) -> String {
        format!(
            "run ottla connect snapshot {} {}",
            escape::shell_word(&self.context.connector),
            escape::shell_word(&table.to_string())
        )
    }

    /// Returns the repair advice for rows deleted without an event, which no snapshot removes.
    pub fn refill_advice(&self, table: &TableId) -> String {
        format!(
            "empty its copy without cascading deletes, and {}",
            self.read_again(table)
        )
    }

    /// Warns of a problem that does not affect the data, once per task and message.
    pub fn warn_once(&mut self, message: &str) {
        if self.warned.insert(message.to_owned()) {
            self.context.warn(&escape::line(message));
        }
    }

    /// Returns null in place of an unconvertible value. Required fields have no substitute, because
    /// any other value would look like data. If a setting would preserve the value, `reason` comes
    /// from [`needs_setting`](crate::needs_setting).
    pub fn handle_unconvertible(
        &mut self,
        table: &Table,
        column: usize,
        reason: &str,
    ) -> Result<Value> {
        let column = &table.columns[column];
        if self.on_failure == "fail"
            || column
                .schema
                .as_ref()
                .is_some_and(|schema| !schema.optional)
        {
            return Err(ConnectError::failed(escape::line(&format!(
                "a value in {}.{} {reason}",
                table.id, column.name
            ))));
        }

        let (flaw, remedy) = match flaw_and_setting(reason) {
            Some((flaw, setting)) => (flaw, format!("set {setting}")),
            None => (
                reason,
                "correct such values, or give the column the type text in the table and in its \
                 copies"
                    .to_owned(),
            ),
        };

        let problem = format!("a value {flaw}, so events have null in its place");
        let suggested_fix = format!("{remedy}; then {}", self.read_again(&table.id));
        self.record(
            &Discrepancy::new("unconvertible-value", &table.id, problem, suggested_fix)
                .in_column(column.name.clone()),
        );
        Ok(Value::Null)
    }

    /// Returns the headers of `extended.headers.enabled`.
    pub fn headers(&self) -> &[Header] {
        &self.headers
    }

    pub fn source_schema(&self) -> &SchemaRef {
        &self.source
    }

    pub fn transaction_schema(&self) -> &SchemaRef {
        &self.transactions.block
    }

    /// Returns an event's `source`. `own` has the values of [`DatabaseFlavor::source_fields`].
    pub fn source(&self, source: Source<'_>, own: impl IntoIterator<Item = Value>) -> Value {
        let Source {
            micros,
            snapshot,
            database,
            sequence,
        } = source;
        let mut values: Vec<Value> = Vec::with_capacity(self.source.fields().len());
        values.extend([
            VERSION.into(),
            self.connector.into(),
            self.prefix.as_str().into(),
            micros.div_euclid(1000).into(),
        ]);

        let snapshot = if snapshot == Snapshot::False {
            Value::Null
        } else {
            SNAPSHOT_NAMES[snapshot as usize].into()
        };
        values.extend([
            snapshot,
            database.into(),
            sequence.into(),
            micros.into(),
            micros.saturating_mul(1000).into(),
        ]);

        values.extend(own);
        Struct::new(self.source.clone(), values).into()
    }

    /// Tells a running snapshot that a statement in the log has altered or replaced a table.
    pub fn redefine(&mut self, table: &TableId) {
        self.window.redefine(table);
    }

    /// Appends the records of a change: none if it is skipped, and up to three if it changes a key.
    pub fn change(&mut self, table: &Table, change: Change, source: Value, out: &mut Vec<Record>) {
        self.notify_snapshot_window(table, &change);
        let event = |op, key, before, after, source| Event {
            op,
            key,
            before,
            after,
            source,
            header: None,
        };

        match change {
            Change::Read(row) => self.emit(
                table,
                event("r", table.key(&row), Value::Null, table.value(row), source),
                out,
            ),
            Change::Create(row) => self.emit(
                table,
                event("c", table.key(&row), Value::Null, table.value(row), source),
                out,
            ),
            Change::Delete(row) => self.emit(
                table,
                event("d", table.key(&row), table.value(row), Value::Null, source),
                out,
            ),
            Change::DeleteWithoutKey(row) => self.emit(
                table,
                event("d", Value::Null, table.value(row), Value::Null, source),
                out,
            ),
            Change::Truncate => {
                // Warn the sink that a transform may route other tables to the same topic.
                let mark = || Header {
                    key: SHARED_TOPIC_HEADER.to_owned(),
                    data: Data::new(Schema::shared(Type::Boolean, false), true),
                };
                let header = self.has_transforms.then(mark);
                self.emit(
                    table,
                    Event {
                        header,
                        ..event("t", Value::Null, Value::Null, Value::Null, source)
                    },
                    out,
                );
            }
            Change::Update(None, row) => self.emit(
                table,
                event("u", table.key(&row), Value::Null, table.value(row), source),
                out,
            ),
            Change::Update(Some(old), new) => {
                let old_key = table.key(&old);
                let key = table.key(&new);
                let before = table.value(old);
                let after = table.value(new);
                // A change of the key becomes a delete of the old key and a create of the new one.
                if values(&old_key) != values(&key) {
                    let header = |key: &str, value: &Value| {
                        Some(Header {
                            key: key.to_owned(),
                            data: Data {
                                schema: table.key_schema.clone(),
                                value: value.clone(),
                            },
                        })
                    };

                    let new_key_header = header("__debezium.newkey", &key);
                    let old_key_header = header("__debezium.oldkey", &old_key);

                    self.emit(
                        table,
                        Event {
                            header: new_key_header,
                            ..event("d", old_key, before, Value::Null, source.clone())
                        },
                        out,
                    );

                    self.emit(
                        table,
                        Event {
                            header: old_key_header,
                            ..event("c", key, Value::Null, after, source)
                        },
                        out,
                    );
                } else if !self.skips_unchanged || values(&before) != values(&after) {
                    self.emit(table, event("u", key, before, after, source), out);
                }
            }
        }
    }

    fn notify_snapshot_window(&mut self, table: &Table, change: &Change) {
        match change {
            Change::Read(_) => {}
            Change::Create(new) => self.window.observe(table, None, Some(new)),
            Change::Update(old, new) => self.window.observe(table, old.as_deref(), Some(new)),
            Change::Delete(old) => self.window.observe(table, Some(old), None),
            Change::DeleteWithoutKey(old) => self.window.observe_without_key(table, old),
            Change::Truncate => self.window.redefine(&table.id),
        }
    }

    /// Appends an event's record and, for a delete, its tombstone, unless the operation is skipped.
    fn emit(&mut self, table: &Table, event: Event, out: &mut Vec<Record>) {
        let Event {
            op,
            key,
            before,
            after,
            source,
            header,
        } = event;

        if self.skipped.iter().any(|skipped| skipped == op) {
            if op == "t" {
                let problem = "it was truncated, and skipped.operations leaves that out, so a copy \
                               keeps the old rows";
                let suggested_fix = format!(
                    "{}; skipped.operations=none sends later truncates",
                    self.refill_advice(&table.id)
                );
                self.record(&Discrepancy::new(
                    "skipped-truncate",
                    &table.id,
                    problem,
                    suggested_fix,
                ));
            }

            return;
        }

        let now = now_nanos();
        let block = self.transactions.count(&table.name);
        let value = data(
            &table.envelope,
            vec![
                before,
                after,
                source,
                block,
                op.into(),
                (now / 1_000_000).into(),
                (now / 1000).into(),
                now.into(),
            ],
        );

        let lacks_key = key.is_null() && table.key_schema.is_some();
        let key = Data {
            schema: table.key_schema.clone().filter(|_| !lacks_key),
            value: key,
        };
        let mut record = Record::new(table.topic.clone(), key, value);
        record.headers = header
            .into_iter()
            .chain(self.headers.iter().cloned())
            .collect();

        let tombstone = (op == "d" && self.has_tombstones && !lacks_key).then(|| {
            let mut tombstone =
                Record::new(table.topic.clone(), record.key.clone(), Data::default());
            tombstone.headers = record.headers.clone();
            tombstone
        });
        out.push(record);
        out.extend(tombstone);
    }

    /// Whether `provide.transaction.metadata` is on. If not, the transaction methods do nothing.
    pub fn has_transactions(&self) -> bool {
        self.has_transactions
    }

    pub fn begin(&mut self, id: String, micros: i64, out: &mut Vec<Record>) {
        if self.has_transactions {
            out.push(self.transactions.begin(id, micros.div_euclid(1000)));
        }
    }

    /// Changes the transaction id used in the open transaction's subsequent records.
    pub fn rename_transaction(&mut self, id: impl FnOnce() -> String) {
        if let Some(open) = &mut self.transactions.id {
            *open = id();
        }
    }

    /// Counts a non-table event, and returns its `transaction` block.
    pub fn count(&mut self, collection: &str) -> Value {
        self.transactions.count(collection)
    }

    pub fn end(&mut self, micros: i64, out: &mut Vec<Record>) {
        out.extend(self.transactions.end(micros.div_euclid(1000)));
    }

    /// Returns a heartbeat if one is due. The connector then runs `heartbeat.action.query`.
    pub fn heartbeat(&mut self) -> Option<Record> {
        if self.heartbeat_interval.is_zero() || Instant::now() < self.next_heartbeat {
            return None;
        }
        self.next_heartbeat = Instant::now() + self.heartbeat_interval;
        let [key, value] = &self.heartbeat_schemas;
        let key = data(key, vec![self.prefix.as_str().into()]);
        let value = data(value, vec![(now_nanos() / 1_000_000).into()]);
        let mut record = Record::new(self.heartbeat_topic.clone(), key, value);
        record.partition = Some(0);
        Some(record)
    }
}

struct Event {
    op: &'static str,
    key: Value,
    before: Value,
    after: Value,
    source: Value,
    header: Option<Header>,
}

/// Returns a struct's field values, so that they can be compared without the schema.
fn values(value: &Value) -> &[Value] {
    match value {
        Value::Struct(fields) => fields.values(),
        _ => &[],
    }
}

pub fn now_nanos() -> i64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .map_or(0, |since| since.as_nanos() as i64)
}

/// Returns a UUID of version 7.
fn run_id() -> String {
    use std::hash::{BuildHasher, RandomState};
    let millis = now_nanos() / 1_000_000;
    let random = RandomState::new().hash_one(0);
    let high = millis >> 16;
    let low = millis & 0xffff;
    format!(
        "{high:08x}-{low:04x}-7{:03x}-8{:03x}-{:012x}",
        now_nanos() & 0xfff,
        random >> 52,
        random & 0xffff_ffff_ffff
    )
}
