//! A snapshot of a table's columns, so that later inference cannot affect a running plan.

use std::sync::Arc;

use ottla_sql::{Source, WindowType};
use ottla_sql_formats::{InferredType, Member, SchemaGuess};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Column, ROWOFFSET, ROWPARTITION, ROWTIME, WINDOWEND, WINDOWSTART};
use ottla_sql_standard::{Role, TableColumn, TimeForm, Type};

/// A part of the record that is a column of every table, and that `*` omits.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum RecordColumn {
    Time,
    Partition,
    Offset,
    Headers,
    HeaderList,
    Raw,
    Size,
    Tombstone,
}

pub(crate) struct Layout {
    pub(crate) source: Arc<Source>,
    /// The inferred key and value schemas. `None` for a declared source.
    pub(crate) guesses: Option<[SchemaGuess; 2]>,
}

impl Layout {
    pub(crate) fn to_engine_table(&self) -> ottla_sql_standard::Table {
        let Source {
            name,
            kind,
            schema,
            window,
            ..
        } = &*self.source;

        let [keys, values] = self.guesses.as_ref().map_or([&[][..]; 2], |[key, value]| {
            [&key.members[..], &value.members[..]]
        });
        let mut columns = to_table_columns(schema.key(), keys, Role::Key);

        // The window end is part of the key only for session windows.
        let of_end = |kind| {
            if kind == WindowType::Session {
                Role::Key
            } else {
                Role::Value
            }
        };

        let bounds = window
            .iter()
            .flat_map(|window| [(WINDOWSTART, Role::Key), (WINDOWEND, of_end(window.kind))]);
        columns.extend(bounds.map(|(name, role)| TableColumn {
            name: name.into(),
            ty: Type::BigInt,
            role,
            is_inferred: false,
        }));
        columns.extend(to_table_columns(
            schema.value().chain(schema.headers()),
            values,
            Role::Value,
        ));
        columns.extend(self.record_columns().map(|(column, name, ty)| TableColumn {
            name: name.into(),
            ty,
            role: Role::Pseudo,
            is_inferred: column == RecordColumn::Headers,
        }));

        ottla_sql_standard::Table {
            name: name.clone(),
            kind: *kind,
            columns,
        }
    }

    /// Returns the inferred columns: each has its SQL name, its spelling in the records (empty for
    /// ROWKEY and ROWVAL) and a type whose struct fields have the same. Empty for a declared
    /// source.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.guesses
            .iter()
            .flatten()
            .flat_map(|guess| &guess.members)
    }

    /// Returns whether ROWTIME is the record timestamp, so that ROWTIME bounds can limit a scan.
    pub(crate) fn is_bounded_by_time(&self) -> bool {
        self.source.kind == SourceKind::Stream && self.source.timestamp.is_none()
    }

    /// Returns the columns that follow the source's own.
    pub(crate) fn record_columns(
        &self,
    ) -> impl Iterator<Item = (RecordColumn, &'static str, Type)> {
        let header = Type::Struct(Arc::new([
            ("KEY".into(), Type::String),
            ("VALUE".into(), Type::Bytes),
        ]));
        let reserved = [
            (RecordColumn::Time, ROWTIME, Type::BigInt),
            (RecordColumn::Partition, ROWPARTITION, Type::Integer),
            (RecordColumn::Offset, ROWOFFSET, Type::BigInt),
        ];

        let others = [
            (
                RecordColumn::Headers,
                "ROWHEADERS",
                Type::Map(Arc::new(Type::String), Arc::new(Type::String)),
            ),
            (
                RecordColumn::HeaderList,
                "ROWHEADERLIST",
                Type::array(header),
            ),
            (RecordColumn::Raw, "ROWRAW", Type::Bytes),
            (RecordColumn::Size, "ROWSIZE", Type::BigInt),
            (RecordColumn::Tombstone, "ROWTOMBSTONE", Type::Boolean),
        ];

        // These names are not reserved, so a field keeps its name.
        let own = &self.source.schema.columns;
        reserved
            .into_iter()
            .chain(others.into_iter().filter(move |(_, name, _)| {
                !own.iter()
                    .any(|column| column.name.eq_ignore_ascii_case(name))
            }))
    }

    /// Whether the columns that a query uses have the same types and values as in `earlier`.
    pub(crate) fn reads_like(&self, earlier: &Layout, is_used: impl Fn(&str) -> bool) -> bool {
        self.guesses
            .iter()
            .flatten()
            .zip(earlier.guesses.iter().flatten())
            .all(|(own, earlier)| {
                let used =
                    |guess: &SchemaGuess| {
                        let columns = guess
                            .columns
                            .iter()
                            .enumerate()
                            .filter(|(_, column)| is_used(&column.name));
                        Vec::from_iter(columns.map(|(place, column)| {
                            (column.clone(), guess.members.get(place).cloned())
                        }))
                    };

                own == earlier
                    || own.spec.format.uses_registry()
                        && own.resolves_like(earlier)
                        && used(own) == used(earlier)
            })
    }
}

/// Types the columns, preferring the more specific kinds inferred for JSON or text.
fn to_table_columns<'a>(
    columns: impl Iterator<Item = &'a Column>,
    members: &[Member],
    role: Role,
) -> Vec<TableColumn> {
    let typed = |(place, column): (usize, &Column)| {
        let ty = members.get(place).map_or_else(
            || Type::from(&column.sql_type),
            |member| type_of(&member.kind),
        );
        let role = if members.get(place).is_some_and(|member| member.is_alias) {
            Role::Pseudo
        } else {
            role
        };

        TableColumn {
            name: column.name.clone(),
            ty,
            role,
            is_inferred: members
                .get(place)
                .is_some_and(|member| member.kind.is_sampled()),
        }
    };

    columns.enumerate().map(typed).collect()
}

fn type_of(kind: &InferredType) -> Type {
    match kind {
        InferredType::Unknown => Type::Null,
        InferredType::TimesOfDay => Type::TimeText(TimeForm::OfDay),
        InferredType::Dates => Type::TimeText(TimeForm::Date),
        InferredType::LocalTimes => Type::TimeText(TimeForm::Local),
        InferredType::Times => Type::TimeText(TimeForm::Instant),
        &InferredType::EpochTimes { digits, is_local } => {
            Type::TimeText(TimeForm::Epoch { digits, is_local })
        }
        InferredType::Array(item) => Type::array(type_of(item)),
        InferredType::Map(value) => Type::Map(Arc::new(Type::String), Arc::new(type_of(value))),
        InferredType::Struct(members) if members.is_empty() => {
            Type::Map(Arc::new(Type::String), Arc::new(Type::Null))
        }
        InferredType::Struct(members) => Type::Struct(
            members
                .iter()
                .map(|member| (member.name.clone(), type_of(&member.kind)))
                .collect(),
        ),
        other => Type::from(&other.sql_type()),
    }
}
