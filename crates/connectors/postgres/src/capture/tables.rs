//! One version of a captured table, and the conversion of its rows from text to values.

use ottla_connect_api::{ConnectError, Discrepancy, Field, Result, Schema, SchemaRef, Type, Value};
use ottla_connector_capture::types::ConversionResult;
use ottla_connector_capture::{
    Column, DatabaseFlavor, Events, Reselect, Snapshot, Source, Table, TableId,
    is_placeholder_default,
};
use ottla_wire::common::escape;

use super::catalog::{Attribute, Types, sql_name};
use super::kinds::{self, Kind, ValueModes};
use super::pgoutput::{Cell, Relation, Tuple};
use super::position::Lsn;
use super::reader::malformed;
use super::{defaults, losses, values};

pub(super) fn flavor(forms: &ValueModes) -> DatabaseFlavor {
    let text = Type::String;
    let long = Type::Int64;
    let fields = [
        ("schema", &text),
        ("table", &text),
        ("txId", &long),
        ("lsn", &long),
        ("xmin", &long),
        ("origin", &text),
        ("origin_lsn", &long),
    ];
    // Only `schema` and `table` are required.
    let field = |(index, (name, ty)): (usize, (&str, &Type))| {
        Field::new(name, Schema::shared(ty.clone(), index > 1))
    };
    DatabaseFlavor {
        connector: "postgresql",
        source_fields: fields.into_iter().enumerate().map(field).collect(),
        placeholder: forms.placeholder.bytes().to_vec(),
    }
}

/// The fields of an event's `source`, other than its table and LSN.
#[derive(Default)]
pub(super) struct Provenance {
    pub(super) database: String,
    pub(super) micros: i64,
    pub(super) xid: Option<u32>,
    pub(super) last_commit: Option<Lsn>,
    pub(super) origin: Option<(String, Lsn)>,
}

impl Provenance {
    pub(super) fn source(
        &self,
        events: &Events,
        table: Option<&TableId>,
        lsn: Lsn,
        snapshot: Snapshot,
    ) -> Value {
        // The sequence is a JSON array of the last commit's LSN and this LSN.
        let mut sequence = String::with_capacity(48);
        let mut digits = itoa::Buffer::new();
        match self.last_commit {
            Some(commit) => sequence.extend(["[\"", digits.format(commit.0), "\""]),
            None => sequence.push_str("[null"),
        }

        sequence.extend([",\"", digits.format(lsn.0), "\"]"]);
        let (schema, name) = table.map_or(("", ""), |id| (&id.namespace, &id.name));
        let (origin, origin_lsn) = self
            .origin
            .as_ref()
            .map(|(name, lsn)| (name.as_str(), lsn.0 as i64))
            .unzip();

        let own = [
            schema.into(),
            name.into(),
            self.xid.map(i64::from).into(),
            (lsn.0 as i64).into(),
            Value::Null,
            origin.into(),
            origin_lsn.into(),
        ];

        events.source(
            Source {
                micros: self.micros,
                snapshot,
                database: &self.database,
                sequence: Some(sequence),
            },
            own,
        )
    }
}

/// Returns a table's columns as of a change. The stream supplies names, types and the primary key.
/// Other details come from the current catalog, `now`.
pub(super) fn attributes_at_change(relation: &Relation, now: &[Attribute]) -> Vec<Attribute> {
    let mut attributes = Vec::new();
    let sent: Vec<&Attribute> = now
        .iter()
        .filter(|attribute| {
            !attribute.is_generated
                || relation
                    .columns
                    .iter()
                    .any(|sent| sent.name == attribute.name)
        })
        .collect();

    for (place, column) in relation.columns.iter().enumerate() {
        // With `REPLICA IDENTITY FULL` the stream omits the key. Match renamed columns by index and
        // type.
        let is_renamed = |attribute: &&&Attribute| {
            relation.identity == b'f'
                && attribute.type_oid == column.type_oid
                && relation
                    .columns
                    .iter()
                    .all(|other| other.name != attribute.name)
        };
        let renamed = || {
            sent.get(place)
                .filter(is_renamed)
                .filter(|attribute| attribute.key_position.is_some())
                .map(|attribute| Attribute::clone(attribute))
                .unwrap_or_default()
        };

        let mut attribute = now
            .iter()
            .find(|attribute| attribute.name == column.name)
            .cloned()
            .unwrap_or_else(renamed);
        if attribute.type_oid != column.type_oid {
            attribute.default.clear();
        }

        attribute.is_required |= column.in_identity && relation.identity != b'f';
        let name = column.name.clone();
        let type_oid = column.type_oid;
        let modifier = column.modifier;
        let in_identity = column.in_identity;
        attributes.push(Attribute {
            name,
            type_oid,
            modifier,
            in_identity,
            ..attribute
        });
    }

    let key_size = |attributes: &[Attribute]| {
        attributes
            .iter()
            .filter(|attribute| attribute.key_position.is_some())
            .count()
    };
    let has_whole_key = key_size(&attributes) == key_size(now);

    // Whether the key at the time of the change differs from the current one. The replica identity
    // `d` is the primary key, `i` is an index, and `f` is the full row.
    let is_other_key = match relation.identity {
        b'd' => {
            attributes.iter().any(|attribute| attribute.in_identity)
                && attributes
                    .iter()
                    .any(|attribute| attribute.in_identity != attribute.key_position.is_some())
        }
        b'i' => key_size(now) == 0,
        _ => false,
    };

    if is_other_key || !has_whole_key {
        for attribute in &mut attributes {
            attribute.key_position =
                (attribute.in_identity && relation.identity != b'f').then_some(1);
        }
    }

    attributes
}

fn type_name<'a>(attribute: &Attribute, types: &'a Types) -> &'a str {
    types
        .by_oid
        .get(&attribute.type_oid)
        .map_or("text", |found| &found.name)
}

/// Returns a column's schema, or `None` if the column is omitted from events.
fn schema_of(
    attribute: &Attribute,
    kind: &Kind,
    types: &Types,
    forms: &ValueModes,
    is_key: bool,
) -> Option<SchemaRef> {
    let mut schema = kind.schema(forms)?.with_optional(!attribute.is_required);
    schema.default = defaults::default_of(
        type_name(attribute, types),
        kind,
        &schema.clone().into(),
        forms,
        &attribute.default,
        is_key,
    );
    Some(schema.into())
}

/// Returns whether the default that sinks give to a new column equals `text`. `None` means null.
pub(super) fn has_default(
    attribute: &Attribute,
    types: &Types,
    forms: &ValueModes,
    text: Option<&str>,
) -> bool {
    let kind = kinds::resolve(types, attribute.type_oid, attribute.modifier).kind;
    let Some(schema) = schema_of(
        attribute,
        &kind,
        types,
        forms,
        attribute.key_position.is_some(),
    ) else {
        return true;
    };
    let default = schema
        .default
        .as_ref()
        .filter(|default| !is_placeholder_default(&schema, default));
    let Some(text) = text else {
        return default.is_none();
    };
    let value = values::convert(&kind, &schema, forms, text);
    losses::loss(&kind, forms, text).is_none() && value.is_ok_and(|value| default == Some(&value))
}

struct Conversion {
    kind: Kind,
    /// The value to use when a row lacks the column.
    absent: Value,
    may_lose: bool,
    has_placeholder: bool,
}

pub(super) struct TableVersion {
    pub(super) table: Table,
    pub(super) attributes: Vec<Attribute>,
    types: Types,
    conversions: Vec<Conversion>,
    /// For each column, the conditions under which its value is re-read from the table.
    pub(super) reselects: Vec<Reselect>,
    pub(super) reselects_nulls: bool,
}

impl TableVersion {
    pub(super) fn new(
        id: TableId,
        attributes: Vec<Attribute>,
        types: Types,
        forms: &ValueModes,
        events: &mut Events,
    ) -> Result<TableVersion> {
        let mut columns = Vec::new();
        let mut conversions = Vec::new();
        for attribute in &attributes {
            let name = attribute.name.clone();
            let type_name = type_name(attribute, &types).to_owned();
            let kinds::ResolvedType {
                kind,
                size: (length, scale),
            } = kinds::resolve(&types, attribute.type_oid, attribute.modifier);
            let is_key =
                attribute.key_position.is_some() || events.is_custom_key_column(&id, &name)?;
            let schema = schema_of(attribute, &kind, &types, forms, is_key);

            if let Some(misfit) =
                type_discrepancy(&id, attribute, &types, &kind, schema.is_some(), events)
                && events.includes_column(&id, &name)?
            {
                events.note(&misfit.in_column(&name));
            }

            let absent = schema
                .as_ref()
                .map(|schema| values::missing_field_value(&kind, schema, forms))
                .unwrap_or_default();
            let has_placeholder = schema
                .as_ref()
                .is_some_and(|schema| values::toast_placeholder(&kind, schema, forms).is_ok());
            conversions.push(Conversion {
                absent,
                may_lose: losses::can_be_lossy(&kind, forms),
                has_placeholder,
                kind,
            });
            columns.push(Column {
                name,
                schema,
                type_name,
                length: Some(length),
                scale: Some(scale),
            });
        }

        let mut key: Vec<usize> = (0..attributes.len())
            .filter(|&index| attributes[index].key_position.is_some())
            .collect();
        key.sort_by_key(|&index| attributes[index].key_position);

        let table = events.table(id, &columns, &key)?;
        if !table.has_chosen_key && key.iter().any(|&index| !attributes[index].is_required) {
            let problem =
                "its key is a unique index that allows nulls, so rows with a null share a key";
            events.note(&Discrepancy::new(
                "nullable-key",
                &table.id,
                problem,
                "give it a primary key, or set message.key.columns",
            ));
        }

        let mut reselects = vec![Reselect::default(); columns.len()];
        for index in
            (0..columns.len()).filter(|&index| table.needs(index) && !table.is_column_masked(index))
        {
            reselects[index] = forms.reselect(&table.id, &columns[index].name)?;
            // A null instead of the placeholder would be mistaken for the real value.
            reselects[index].if_unavailable |= !conversions[index].has_placeholder;
        }

        let reselects_nulls = reselects.iter().any(|reselect| reselect.if_null);
        Ok(TableVersion {
            table,
            attributes,
            types,
            conversions,
            reselects,
            reselects_nulls,
        })
    }

    /// Reports generated columns that exist in the table but are missing from its changes.
    pub(super) fn check_generated(&self, now: &[Attribute], events: &mut Events) -> Result<()> {
        let id = &self.table.id;
        for Attribute {
            name, key_position, ..
        } in now.iter().filter(|attribute| {
            attribute.is_generated && self.attributes.iter().all(|own| own.name != attribute.name)
        }) {
            // With part of the key missing, compaction would treat different rows as one.
            if key_position.is_some() && !self.table.has_chosen_key {
                let problem = format!(
                    "the key of {id} has the generated column {name}, which the server does not \
                     send"
                );
                return Err(ConnectError::config(escape::line(&format!(
                    "{problem}: name other columns in message.key.columns"
                ))));
            }

            if events.includes_column(id, name)? {
                // This is no ledger entry, because a copy with the same definition stays equal.
                events.warn_once(&format!(
                    "the column {name} of {id} is generated, so only a snapshot has it; generate \
                     it in the copy too, or put it into column.exclude.list; from PostgreSQL 18 \
                     on, a publication with publish_generated_columns = stored sends a stored one"
                ));
            }
        }

        Ok(())
    }

    /// If `row` has nulls in required columns, returns a version in which they are optional, as
    /// they were when the row was written.
    pub(super) fn with_optional_columns(
        &self,
        row: &Tuple<'_>,
        forms: &ValueModes,
        events: &mut Events,
    ) -> Result<Option<TableVersion>> {
        if row.cells.len() != self.attributes.len() {
            return Err(malformed());
        }

        let is_misfit = |&index: &usize| {
            row.cells[index] == Cell::Null
                && self.attributes[index].is_required
                && self.table.needs(index)
        };
        let mut misfits = (0..row.cells.len()).filter(is_misfit).peekable();
        if row.is_partial || misfits.peek().is_none() {
            return Ok(None);
        }

        let mut attributes = self.attributes.clone();
        for index in misfits {
            // Remove the default too, or a converter would replace the null with it.
            attributes[index].is_required = false;
            attributes[index].default = String::new();
        }

        TableVersion::new(
            self.table.id.clone(),
            attributes,
            self.types.clone(),
            forms,
            events,
        )
        .map(Some)
    }

    /// Returns whether a column's field can hold the text form of any type.
    pub(super) fn takes_any_text(&self, index: usize) -> bool {
        self.conversions[index].kind == Kind::Text(None)
    }

    /// Returns the substitute for an unchanged TOAST value whose row no longer exists.
    pub(super) fn missing_toast_cell(&self, index: usize, events: &Events) -> Cell<'static> {
        let (cell, stand_in) = if self.conversions[index].has_placeholder {
            (Cell::Gone, "the placeholder")
        } else {
            (Cell::Null, "null")
        };
        let problem = format!(
            "an update has {stand_in} for an unchanged large value, because its row was deleted or \
             moved before it was read"
        );
        let suggested_fix = format!(
            "the later event corrects a copy; {} puts such values into the log",
            self.full_identity_sql()
        );
        events.record(&self.discrepancy("value-of-removed-row", index, problem, suggested_fix));
        cell
    }

    pub(super) fn record_later_value(&self, index: usize, events: &Events) {
        let problem = "an event may have the value of a later change, which was made before the \
                       value was read from the table";
        let remedy = match self.reselects[index].if_null {
            true => format!(
                "set reselect.null.values=false, and run {}",
                self.full_identity_sql()
            ),
            false => format!("run {}", self.full_identity_sql()),
        };
        let suggested_fix =
            format!("the later event corrects a copy; to get each event's own value, {remedy}");
        events.record(&self.discrepancy("value-of-later-change", index, problem, suggested_fix));
    }

    pub(super) fn full_identity_sql(&self) -> String {
        format!(
            "ALTER TABLE {} REPLICA IDENTITY FULL",
            sql_name(&self.table.id)
        )
    }

    fn discrepancy(
        &self,
        kind: &'static str,
        index: usize,
        problem: impl Into<String>,
        suggested_fix: String,
    ) -> Discrepancy {
        Discrepancy::new(kind, &self.table.id, problem, suggested_fix)
            .in_column(&self.attributes[index].name)
    }

    fn record_placeholder(&self, index: usize, events: &Events) {
        let remedy = match self.reselects[index].if_unavailable {
            true => "let the connector's user read the table",
            false => "remove unavailable.value.placeholder and post.processors",
        };
        let suggested_fix = format!(
            "{remedy}, or run {}; then {}",
            self.full_identity_sql(),
            events.read_again(&self.table.id)
        );
        events.record(&self.discrepancy(
            "placeholder",
            index,
            "an update has the placeholder for a large value that it has not changed",
            suggested_fix,
        ));
    }

    fn record_loss(&self, index: usize, loss: losses::Loss, events: &Events) {
        let suggested_fix = format!(
            "{}; then {}",
            loss.remedy,
            events.read_again(&self.table.id)
        );
        events.record(&self.discrepancy(loss.kind, index, loss.problem, suggested_fix));
    }

    /// Converts a row. It must first be passed to [`TableVersion::with_optional_columns`].
    pub(super) fn values(
        &self,
        cells: &[Cell<'_>],
        forms: &ValueModes,
        events: &mut Events,
    ) -> Result<Vec<Value>> {
        let mut row = Vec::with_capacity(cells.len());
        for (index, cell) in cells.iter().enumerate().take(self.conversions.len()) {
            row.push(
                self.value(index, *cell, forms, events)
                    .or_else(|reason| events.handle_unconvertible(&self.table, index, reason))?,
            );
        }
        Ok(row)
    }

    /// Converts the cell of column `index`. A column that events do not need becomes null.
    fn value(
        &self,
        index: usize,
        cell: Cell<'_>,
        forms: &ValueModes,
        events: &Events,
    ) -> ConversionResult {
        let Some(schema) = self.table.columns[index]
            .schema
            .as_ref()
            .filter(|_| self.table.needs(index))
        else {
            return Ok(Value::Null);
        };

        let Conversion {
            kind,
            absent,
            may_lose,
            ..
        } = &self.conversions[index];

        match cell {
            Cell::Null => Ok(absent.clone()),
            Cell::Unchanged | Cell::Gone => {
                let value = values::toast_placeholder(kind, schema, forms)?;
                if cell == Cell::Unchanged && !self.table.is_column_masked(index) {
                    self.record_placeholder(index, events);
                }
                Ok(value)
            }
            Cell::Text(bytes) => {
                let text = str::from_utf8(bytes).map_err(|_| "is not UTF-8")?;
                let shown = if self.table.key_columns.contains(&index) {
                    values::key_text(kind, forms, text)
                } else {
                    text.into()
                };
                let value = values::convert(kind, schema, forms, &shown)?;
                if *may_lose && let Some(loss) = losses::loss(kind, forms, text) {
                    self.record_loss(index, loss, events);
                }

                if forms.placeholder.matches(&value) && !self.table.is_column_masked(index) {
                    self.record_loss(index, losses::PLACEHOLDER_COLLISION, events);
                }

                Ok(value)
            }
        }
    }
}

/// Returns the discrepancy for a column whose type is omitted or represented differently.
fn type_discrepancy(
    id: &TableId,
    attribute: &Attribute,
    types: &Types,
    kind: &Kind,
    has_schema: bool,
    events: &Events,
) -> Option<Discrepancy> {
    if !types.by_oid.contains_key(&attribute.type_oid) {
        let problem = "its former type has been dropped, so older changes have its text";
        return Some(Discrepancy::new(
            "dropped-type",
            id,
            problem,
            events.read_again(id),
        ));
    }

    let remedy = match kind {
        _ if has_schema => return None,
        Kind::Omitted => "give the column the type text[]",
        _ => "set include.unknown.datatypes=true",
    };
    let problem = format!(
        "events leave out columns of the type {}",
        type_name(attribute, types)
    );
    Some(Discrepancy::new(
        "omitted-column",
        id,
        problem,
        format!("{remedy}; then {}", events.read_again(id)),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn custom_key_columns_get_only_debeziums_defaults() {
        use super::super::catalog::{PgType, TypeKind};
        use super::super::{changes::Changes, config::test_settings};

        for (keys, has_default) in [("", true), ("message.key.columns=s.t:n", false)] {
            let context = ottla_connect_api::Context::new("x", Some(0), |_| {});
            let Changes {
                mut events, forms, ..
            } = Changes::new(&test_settings(keys), &context).unwrap();
            let column = Attribute {
                name: "n".into(),
                type_oid: 23,
                is_required: true,
                default: "(60 * 60)".into(),
                ..Attribute::default()
            };

            let types = Types {
                by_oid: [(
                    23,
                    PgType {
                        name: "int4".into(),
                        shape: TypeKind::Base,
                    },
                )]
                .into(),
                money_scale: 2,
            };

            let captured = TableVersion::new(
                TableId::new("s", "t"),
                vec![column],
                types,
                &forms,
                &mut events,
            )
            .unwrap();
            assert_eq!(
                captured.table.columns[0]
                    .schema
                    .as_ref()
                    .unwrap()
                    .default
                    .is_some(),
                has_default,
                "{keys}"
            );
        }
    }

    #[test]
    fn an_old_change_keeps_a_key_whose_column_has_been_renamed() {
        let column = |name: &str| crate::capture::pgoutput::RelationColumn {
            in_identity: true,
            name: name.into(),
            type_oid: 23,
            modifier: -1,
        };
        let relation = Relation {
            oid: 1,
            id: TableId::new("s", "t"),
            identity: b'f',
            columns: vec![column("id"), column("v")],
        };
        let now = [("number", Some(1)), ("v", None)].map(|(name, key_position)| Attribute {
            name: name.into(),
            type_oid: 23,
            key_position,
            ..Attribute::default()
        });
        let then = attributes_at_change(&relation, &now);
        assert_eq!(
            then.iter()
                .map(|attribute| (attribute.name.as_str(), attribute.key_position))
                .collect::<Vec<_>>(),
            [("id", Some(1)), ("v", None)]
        );
    }
}
