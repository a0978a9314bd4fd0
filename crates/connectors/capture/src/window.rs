//! Tracks rows that change while a snapshot chunk is read, so that the streamed change wins.

use std::collections::HashMap;
use std::fmt::Write;
use std::sync::Arc;

use ottla_connect_api::{Config, SchemaRef, Value};
use ottla_connector_datum::Placeholder;

use crate::filter::TableId;
use crate::table::Table;

const MAX_BYTES: usize = 16 << 20;
const ENTRY_OVERHEAD_BYTES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RereadReason {
    /// A truncate or a migration.
    Replaced,
    TooManyChanges,
    OtherColumns,
    /// A change could not be matched to a row.
    Unidentified,
}

enum RowChange {
    /// The row was deleted, or an event contained all of it.
    Superseded,
    /// No event had the whole row, so the chunk's row is emitted with these newer values.
    Newer(Vec<(usize, Value)>),
}

pub(crate) struct Window {
    /// Whether the config can suppress insert or update events.
    may_skip: bool,
    placeholder: Placeholder,
    open: Option<Box<OpenWindow>>,
}

pub(crate) struct OpenWindow {
    table: Arc<Table>,
    /// The indexes of the columns that identify a row.
    identity: Vec<usize>,
    touched: HashMap<String, RowChange>,
    bytes: usize,
    pub(crate) spoiled: Option<RereadReason>,
    /// The last change's envelope, and the index in it of each column of `table`.
    places: Option<(SchemaRef, Vec<Option<usize>>)>,
}

impl Window {
    pub(crate) fn new(config: &Config, placeholder: &[u8]) -> Window {
        let skips = config
            .list("skipped.operations")
            .iter()
            .any(|code| code == "c" || code == "u");
        let placeholder = Placeholder::from_bytes(placeholder.to_vec());
        Window {
            may_skip: skips || config.boolean("skip.messages.without.change"),
            placeholder,
            open: None,
        }
    }

    pub(crate) fn open(&mut self, table: Arc<Table>, identity: Vec<usize>) {
        self.open = Some(Box::new(OpenWindow {
            table,
            identity,
            touched: HashMap::new(),
            bytes: 0,
            spoiled: None,
            places: None,
        }));
    }

    pub(crate) fn close(&mut self) -> Option<Box<OpenWindow>> {
        self.open.take()
    }

    pub(crate) fn redefine(&mut self, table: &TableId) {
        if let Some(open) = self.open.as_mut().filter(|open| open.table.id == *table) {
            open.spoiled = Some(RereadReason::Replaced);
        }
    }

    /// Observes the old and new row of every streamed change, even one without an event.
    pub(crate) fn observe(&mut self, table: &Table, old: Option<&[Value]>, new: Option<&[Value]>) {
        if let Some(open) = self
            .open
            .as_mut()
            .filter(|open| open.spoiled.is_none() && open.table.id == table.id)
        {
            open.spoiled = open
                .note(table, [old, new], self.may_skip, &self.placeholder)
                .err();
        }
    }

    /// Observes a deleted row that lacks part of its record key.
    pub(crate) fn observe_without_key(&mut self, table: &Table, old: &[Value]) {
        match self
            .open
            .as_mut()
            .filter(|open| open.table.id == table.id && open.identity == open.table.key_columns)
        {
            Some(open) => open.spoiled = Some(RereadReason::Unidentified),
            None => self.observe(table, Some(old), None),
        }
    }
}

impl OpenWindow {
    /// Records a streamed change to a row. `may_skip` says that the change may have no event. An
    /// error means that the chunk must be read again.
    fn note(
        &mut self,
        table: &Table,
        [old, new]: [Option<&[Value]>; 2],
        may_skip: bool,
        placeholder: &Placeholder,
    ) -> Result<(), RereadReason> {
        if self.identity.is_empty() {
            return Err(RereadReason::Unidentified);
        }

        let places = match self.places.take() {
            Some((envelope, places)) if Arc::ptr_eq(&envelope, &table.envelope) => places,
            _ => self
                .map_column_indexes(table)
                .ok_or(RereadReason::OtherColumns)?,
        };

        let key = |row: &[Value]| {
            row_key_string(
                self.identity
                    .iter()
                    .filter_map(|&column| places[column])
                    .map(|place| &row[place]),
            )
        };

        let old_key = old.map(key);
        let new_key = new.map(key);
        if let Some(key) = old_key.filter(|key| Some(key) != new_key.as_ref()) {
            self.put(key, RowChange::Superseded);
        }

        if let (Some(key), Some(row)) = (new_key, new) {
            let lacks_values = row.iter().any(|value| placeholder.matches(value));
            let change = match self.touched.get_mut(&key) {
                _ if !lacks_values && !may_skip => RowChange::Superseded,
                // The chunk's value may be older than a value that was already emitted.
                Some(RowChange::Superseded) if lacks_values => RowChange::Superseded,
                before => {
                    let mut values = if let Some(RowChange::Newer(values)) = before {
                        std::mem::take(values)
                    } else {
                        Vec::new()
                    };
                    let known = places
                        .iter()
                        .enumerate()
                        .filter_map(|(column, place)| Some((column, &row[(*place)?])));

                    for (column, value) in known.filter(|(_, value)| !placeholder.matches(value)) {
                        self.bytes += size(value);
                        values.push((column, value.clone()));
                    }

                    RowChange::Newer(values)
                }
            };
            self.put(key, change);
        }

        self.places = Some((table.envelope.clone(), places));
        if self.bytes > MAX_BYTES {
            Err(RereadReason::TooManyChanges)
        } else {
            Ok(())
        }
    }

    fn put(&mut self, name: String, touch: RowChange) {
        let bytes = name.len() + ENTRY_OVERHEAD_BYTES;
        if self.touched.insert(name, touch).is_none() {
            self.bytes += bytes;
        }
    }

    /// Maps column indexes to those of `other`. Returns `None` after a schema change. `other` may
    /// only lack columns, as PostgreSQL's changes do for generated ones.
    fn map_column_indexes(&self, other: &Table) -> Option<Vec<Option<usize>>> {
        let own = &self.table;
        let find = |table: &Table, name: &str| {
            table
                .columns
                .iter()
                .position(|column| column.name == name)
                .filter(|&place| table.needs(place))
        };

        let places: Vec<_> = own
            .columns
            .iter()
            .map(|column| find(other, &column.name))
            .collect();
        let column_type = |table: &Table, place: usize| {
            table.columns[place]
                .schema
                .as_ref()
                .map(|schema| (schema.ty.clone(), schema.name.clone()))
        };
        let has_identity = self.identity.iter().all(|&column| {
            places[column]
                .is_some_and(|place| column_type(other, place) == column_type(own, column))
        });
        let has_no_extra_columns = (0..other.columns.len())
            .all(|place| !other.needs(place) || places.contains(&Some(place)));
        (has_identity && has_no_extra_columns).then_some(places)
    }

    /// Returns the chunk's rows that no streamed change has superseded.
    pub(crate) fn reconcile(&self, mut rows: Vec<Vec<Value>>) -> Vec<Vec<Value>> {
        if !self.touched.is_empty() {
            rows.retain_mut(|row| {
                match self.touched.get(&row_key_string(
                    self.identity.iter().map(|&column| &row[column]),
                )) {
                    None => true,
                    Some(RowChange::Superseded) => false,
                    Some(RowChange::Newer(values)) => {
                        values
                            .iter()
                            .for_each(|(column, value)| row[*column] = value.clone());
                        true
                    }
                }
            });
        }
        rows
    }
}

/// Returns a string that identifies the values. `Debug` would include a struct's schema.
fn row_key_string<'a>(values: impl Iterator<Item = &'a Value>) -> String {
    let mut text = String::new();
    for value in values {
        let _ = match value {
            Value::Struct(fields) => write!(text, "({})", row_key_string(fields.values().iter())),
            Value::Array(items) => write!(text, "[{}]", row_key_string(items.iter())),
            plain => write!(text, "{plain:?}"),
        };
    }
    text
}

fn size(value: &Value) -> usize {
    ENTRY_OVERHEAD_BYTES
        + match value {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Array(items) => items.iter().map(size).sum(),
            Value::Map(entries) => entries
                .iter()
                .map(|(key, value)| size(key) + size(value))
                .sum(),
            Value::Struct(fields) => fields.values().iter().map(size).sum(),
            _ => 0,
        }
}
