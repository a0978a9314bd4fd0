//! Converts replication messages to records, and tracks the stream position.
//!
//! After a restart, the server resends a partly processed transaction in full. Already emitted
//! changes are converted and discarded, to keep the transaction's event counts correct.
//!
//! Source: `PostgresStreamingChangeEventSource`, `PostgresChangeRecordEmitter`,
//! `LogicalDecodingMessageMonitor`.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_connect_api::{
    Context, Data, Discrepancy, Field, Record, Result, Schema, SchemaRef, Struct, Type, Value,
};
use ottla_connector_capture::{
    Change, ChangePosition, Events, IncludeExcludeList, Snapshot, now_nanos,
};

use super::config::Settings;
use super::kinds::ValueModes;
use super::pgoutput::{Cell, Message, RowChange};
use super::position::{Lsn, PartialTransaction, Position};
use super::reader::malformed;
use super::tables::{Provenance, TableVersion, flavor};
use super::unverified::UnverifiedValues;

pub(super) struct Changes {
    pub(super) events: Events,
    pub(super) forms: ValueModes,
    pub(super) position: Position,
    /// The tables from Relation messages, by OID. `None` marks a table that is not captured.
    pub(super) tables: HashMap<u32, Option<TableVersion>>,
    pub(super) doubts: UnverifiedValues,
    provenance: Provenance,
    /// Whether the open transaction is still replaying changes that were already sent.
    is_repeating: bool,
    /// The LSN of the open transaction's last change, and the number of changes at that LSN.
    seen: (Lsn, u64),
    prefixes: IncludeExcludeList,
    message_topic: Arc<str>,
    /// The schemas of a logical decoding message's key, value, and nested `message` field.
    message_schemas: [SchemaRef; 3],
}

impl Changes {
    pub(super) fn new(settings: &Settings, context: &Context) -> Result<Changes> {
        let config = &settings.config;
        let forms = ValueModes::new(config)?;
        let events = Events::new(config, context, flavor(&forms))?;
        let named = |name: &str, fields| {
            SchemaRef::new(
                Schema::structure(fields)
                    .with_name(format!("io.debezium.connector.postgresql.{name}"))
                    .with_version(1),
            )
        };

        let prefix = Field::new("prefix", Schema::shared(Type::String, true));
        let block = named(
            "Message",
            vec![
                prefix.clone(),
                Field::new("content", forms.modes.binary.schema().with_optional(true)),
            ],
        );

        let fields = vec![
            Field::new("op", Schema::shared(Type::String, false)),
            Field::new("ts_ms", Schema::shared(Type::Int64, true)),
            Field::new("source", events.source_schema().clone()),
            Field::new("transaction", events.transaction_schema().clone()),
            Field::new("message", block.clone()),
        ];

        Ok(Changes {
            events,
            forms,
            position: Position::default(),
            tables: HashMap::new(),
            doubts: UnverifiedValues::default(),
            provenance: Provenance {
                database: settings.database().to_owned(),
                ..Provenance::default()
            },
            is_repeating: false,
            seen: (Lsn(0), 0),
            prefixes: IncludeExcludeList::from_config(config, "message.prefix")?,
            message_topic: format!("{}.message", config.string("topic.prefix")).into(),
            message_schemas: [
                named("MessageKey", vec![prefix]),
                named("MessageValue", fields),
                block,
            ],
        })
    }

    pub(super) fn resume(&mut self, position: Position) {
        self.position = position;
        self.provenance.last_commit = Some(position.commit);
    }

    pub(super) fn xid(&self) -> Option<u32> {
        self.provenance.xid
    }

    pub(super) fn in_transaction(&self) -> bool {
        self.provenance.xid.is_some()
    }

    /// Advances the position to `end`, so that it moves while only uncaptured tables change.
    pub(super) fn keepalive(&mut self, end: Lsn) {
        if !self.in_transaction() {
            self.position.commit = self.position.commit.max(end);
        }
    }

    /// Appends a message's records. On error, the position and `out` are unchanged.
    pub(super) fn apply(
        &mut self,
        lsn: Lsn,
        message: Message<'_>,
        out: &mut Vec<Record>,
    ) -> Result<()> {
        let start = out.len();
        self.events.place = ChangePosition::Lsn(lsn.0);

        let kind = match message {
            Message::Relation(_) | Message::Type => return Ok(()),
            Message::Origin { lsn, name } => {
                self.provenance.origin = Some((name.into_owned(), lsn));
                return Ok(());
            }
            Message::Begin {
                commit,
                micros,
                xid,
            } => {
                self.doubts.commit = commit;
                self.begin(lsn, micros, xid, out);
                return Ok(());
            }
            Message::Commit { end } => {
                self.name_transaction(end);
                self.events.end(self.provenance.micros, out);
                self.committed(end);
                return Ok(());
            }
            Message::Logical {
                is_transactional: false,
                prefix,
                content,
            } => {
                self.provenance.micros = now_nanos() / 1000;
                self.provenance.last_commit = Some(lsn);
                self.logical(lsn, &prefix, content, out)?;
                self.committed(lsn);
                return Ok(());
            }
            Message::Logical {
                prefix, content, ..
            } => self
                .logical(lsn, &prefix, content, out)
                .map(|()| "MESSAGE")?,
            Message::Row { relation, change } => self.row(lsn, relation, change, out)?,
            Message::Truncate(relations) => {
                self.name_transaction(lsn);
                for captured in relations
                    .iter()
                    .filter_map(|relation| self.tables.get(relation)?.as_ref())
                {
                    let source = self.provenance.source(
                        &self.events,
                        Some(&captured.table.id),
                        lsn,
                        Snapshot::False,
                    );
                    self.events
                        .change(&captured.table, Change::Truncate, source, out);
                }

                "TRUNCATE"
            }
        };

        let xid = self
            .provenance
            .xid
            .ok_or_else(malformed)
            .inspect_err(|_| out.truncate(start))?;

        // Several changes can share an LSN, so number them within it.
        let (last_lsn, last_count) = self.seen;
        let count = if last_lsn == lsn { last_count + 1 } else { 1 };
        self.seen = (lsn, count);

        if let Some(sent) = self.position.partial.filter(|_| self.is_repeating) {
            if self.seen <= (sent.lsn, sent.count.unwrap_or(0)) {
                out.truncate(start);
                return Ok(());
            }
            // Debezium uses one offset for all records of a change, so only the first is known to
            // be sent.
            if sent.count.is_none() && lsn == sent.lsn && out.len() > start {
                out.remove(start);
            }
            self.is_repeating = false;
        }

        self.position.partial = Some(PartialTransaction {
            xid,
            kind,
            lsn,
            count: Some(count),
        });
        Ok(())
    }

    fn begin(&mut self, lsn: Lsn, micros: i64, xid: u32, out: &mut Vec<Record>) {
        self.provenance.xid = Some(xid);
        self.provenance.micros = micros;
        self.position.micros = micros;
        self.seen = (Lsn(0), 0);
        self.is_repeating = self
            .position
            .partial
            .is_some_and(|partial| partial.xid == xid);

        if !self.is_repeating {
            self.position.partial = Some(PartialTransaction {
                xid,
                kind: "BEGIN",
                lsn: Lsn(0),
                count: Some(0),
            });
        }

        if self.events.has_transactions() {
            // A repeated transaction has already emitted its BEGIN record, so discard this one.
            let mut repeated = Vec::new();
            self.events.begin(
                format!("{xid}:{}", lsn.0),
                micros,
                if self.is_repeating {
                    &mut repeated
                } else {
                    out
                },
            );
        }
    }

    fn committed(&mut self, end: Lsn) {
        self.position = Position::from_lsn(self.position.commit.max(end), self.provenance.micros);
        self.provenance.xid = None;
        self.provenance.origin = None;
        self.provenance.last_commit = Some(end);
    }

    /// Debezium includes each record's LSN in the transaction id.
    fn name_transaction(&mut self, lsn: Lsn) {
        self.events
            .rename_transaction(|| format!("{}:{}", self.provenance.xid.unwrap_or(0), lsn.0));
    }

    /// Appends the records of a row change, and returns its message type for the offset.
    fn row(
        &mut self,
        lsn: Lsn,
        relation: u32,
        change: RowChange<'_>,
        out: &mut Vec<Record>,
    ) -> Result<&'static str> {
        self.name_transaction(lsn);
        let (kind, rows) = match &change {
            RowChange::Insert(new) => ("INSERT", [None, Some(new)]),
            RowChange::Update(old, new) => ("UPDATE", [old.as_ref(), Some(new)]),
            RowChange::Delete(old) => ("DELETE", [Some(old), None]),
        };
        let Some(captured) = self.tables.get_mut(&relation).ok_or_else(malformed)? else {
            return Ok(kind);
        };

        let events = &mut self.events;
        let forms = &self.forms;
        for row in rows.into_iter().flatten() {
            if let Some(relaxed) = captured.with_optional_columns(row, forms, events)? {
                *captured = relaxed;
            }
        }

        let mut unlogged_keys = captured
            .table
            .key_columns
            .iter()
            .copied()
            .filter(|&index| !captured.attributes[index].in_identity);

        if kind != "INSERT" && unlogged_keys.clone().next().is_some() {
            let problem = "its key is not in its replica identity, so deletes lack it, and a \
                           change of it removes no row";
            let suggested_fix = format!(
                "run {}; then {}",
                captured.full_identity_sql(),
                events.refill_advice(&captured.table.id)
            );
            let discrepancy =
                Discrepancy::new("unlogged-key", &captured.table.id, problem, suggested_fix);

            // For an update, it is unknown whether the key changed, so it is not counted.
            if kind == "DELETE" {
                events.record(&discrepancy)
            } else {
                events.note(&discrepancy)
            }
        }

        let change = match change {
            RowChange::Insert(new) => Change::Create(captured.values(&new.cells, forms, events)?),
            RowChange::Update(None, new) => {
                Change::Update(None, captured.values(&new.cells, forms, events)?)
            }
            RowChange::Update(Some(mut old), mut new) => {
                for (old, new) in old.cells.iter().zip(&mut new.cells) {
                    if let (Cell::Text(_), Cell::Unchanged) = (old, &new) {
                        *new = *old;
                    }
                }
                // A key missing from the old row would look like a key change from 0.
                if old.is_partial {
                    unlogged_keys.for_each(|index| old.cells[index] = new.cells[index]);
                }
                Change::Update(
                    Some(captured.values(&old.cells, forms, events)?),
                    captured.values(&new.cells, forms, events)?,
                )
            }
            RowChange::Delete(old) => {
                // Filling a missing key column with zero or a default would identify the wrong row.
                let is_invented = |index: usize| {
                    let schema = captured.table.columns[index].schema.as_ref();
                    old.cells[index] == Cell::Null
                        && schema.is_some_and(|schema| !schema.optional || schema.default.is_some())
                };
                let row = captured.values(&old.cells, forms, events)?;
                if unlogged_keys.any(is_invented) {
                    Change::DeleteWithoutKey(row)
                } else {
                    Change::Delete(row)
                }
            }
        };

        let source = self
            .provenance
            .source(events, Some(&captured.table.id), lsn, Snapshot::False);
        events.change(&captured.table, change, source, out);
        Ok(kind)
    }

    /// Emits a logical decoding message, if its prefix is included.
    fn logical(
        &mut self,
        lsn: Lsn,
        prefix: &str,
        content: &[u8],
        out: &mut Vec<Record>,
    ) -> Result<()> {
        if self.prefixes.includes(prefix)? {
            self.name_transaction(lsn);
            let [key, value, block] = &self.message_schemas;
            let data = |schema: &SchemaRef, values: Vec<Value>| {
                Data::new(schema.clone(), Struct::new(schema.clone(), values))
            };
            let message = data(
                block,
                vec![prefix.into(), self.forms.modes.binary.value(content.into())],
            )
            .value;
            let source = self
                .provenance
                .source(&self.events, None, lsn, Snapshot::False);
            let values = vec![
                "m".into(),
                (now_nanos() / 1_000_000).into(),
                source,
                self.events.count("LOGICAL_DECODING_MESSAGE"),
                message,
            ];

            out.push(Record::new(
                self.message_topic.clone(),
                data(key, vec![prefix.into()]),
                data(value, values),
            ));
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_connector_capture::TableId;

    use super::super::catalog::{Attribute, Types};
    use super::super::config::test_settings;
    use super::super::pgoutput::Tuple;
    use super::*;

    fn changes() -> Changes {
        let settings = test_settings("provide.transaction.metadata=true");
        let mut changes = Changes::new(&settings, &Context::new("x", Some(0), |_| {})).unwrap();
        let id = Attribute {
            name: "id".into(),
            is_required: true,
            key_position: Some(1),
            in_identity: true,
            ..Attribute::default()
        };
        let table = TableVersion::new(
            TableId::new("public", "t"),
            vec![id],
            Types::default(),
            &changes.forms,
            &mut changes.events,
        );
        changes.tables.insert(1, Some(table.unwrap()));
        changes
    }

    /// Two transactions. The later one began first, and has three rows at one LSN.
    fn log(from: Lsn) -> Vec<(u64, Message<'static>)> {
        let tuple = |id: &'static str| Tuple {
            cells: vec![Cell::Text(id.as_bytes())],
            is_partial: false,
        };
        let insert = |lsn, id| {
            (
                lsn,
                Message::Row {
                    relation: 1,
                    change: RowChange::Insert(tuple(id)),
                },
            )
        };

        let moved = (
            25,
            Message::Row {
                relation: 1,
                change: RowChange::Update(Some(tuple("b")), tuple("e")),
            },
        );

        let transactions = [
            (2, 30, vec![insert(20, "a")]),
            (
                1,
                40,
                vec![insert(10, "b"), insert(10, "c"), insert(10, "d"), moved],
            ),
        ];

        let mut log = Vec::new();
        for (xid, commit, rows) in transactions
            .into_iter()
            .filter(|(_, commit, _)| *commit >= from.0)
        {
            log.push((
                rows[0].0,
                Message::Begin {
                    commit: Lsn(commit),
                    micros: 0,
                    xid,
                },
            ));

            log.extend(rows);
            log.push((
                commit + 1,
                Message::Commit {
                    end: Lsn(commit + 1),
                },
            ));
        }

        log
    }

    /// Applies some messages from a position. Returns their records and the new position.
    fn run(from: Position, messages: usize) -> (Vec<String>, Position) {
        let (mut changes, mut out) = (changes(), Vec::new());
        changes.resume(from);
        for (lsn, message) in log(from.commit).into_iter().take(messages) {
            changes.apply(Lsn(lsn), message, &mut out).unwrap();
        }

        let field =
            |record: &Record, name| record.value.value.get(name).cloned().unwrap_or_default();
        let show = |record: &Record| {
            format!(
                "{} {} {} {}",
                record.key.value,
                field(record, "op"),
                field(record, "transaction"),
                field(record, "event_count")
            )
        };

        (
            out.iter().map(show).collect(),
            Position::from_offset(&changes.position.to_offset())
                .unwrap()
                .unwrap(),
        )
    }

    #[test]
    fn two_restarts_at_any_messages_neither_lose_nor_repeat_a_record() {
        let (all, _) = run(Position::default(), 9);
        assert_eq!(all.len(), 11);
        for (first, second) in (0..=9).flat_map(|first| (0..=9).map(move |second| (first, second)))
        {
            let (one, position) = run(Position::default(), first);
            let (two, position) = run(position, second);
            assert_eq!(
                [one, two, run(position, 9).0].concat(),
                all,
                "restarts after {first} and {second}"
            );
        }
    }

    #[test]
    fn resuming_a_debezium_offset_skips_only_records_known_to_be_sent() {
        let (all, _) = run(Position::default(), 9);
        let after = |lsn| {
            run(
                Position {
                    commit: Lsn(31),
                    partial: Some(PartialTransaction {
                        xid: 1,
                        kind: "INSERT",
                        lsn,
                        count: None,
                    }),
                    micros: 0,
                },
                9,
            )
            .0
        };
        assert_eq!(after(Lsn(10)), all[5..]);
        assert_eq!(after(Lsn(25)), all[8..]);
    }
}
