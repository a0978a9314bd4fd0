//! Binds the FROM clause.

use ottla_sql_language::ast::{Identifier, SourceKind};
use ottla_sql_language::standard::{self as syntax, Alias};
use ottla_sql_language::{Name, ROWTIME, Span, SqlResult};

use super::rows::Rows;
use super::scope::{ScopeColumn, SelectScope, Visibility, find_by_name};
use super::{Binder, MAX_RELATIONS, Relation, headings, reject_at, with_span};
use crate::expression::{ColumnId, Expr, Origin};
use crate::functions::table_function;
use crate::operators::field;
use crate::plan::{Op, Plan, Read, SortKey};
use crate::tables::{Role, Scan};
use crate::types::Type;

/// A plan with the column names that it brings into scope.
pub(super) struct Source {
    pub(super) rows: Rows,
    pub(super) columns: Vec<ScopeColumn>,
}

impl Binder<'_> {
    pub(super) fn relation(&mut self, relation: &syntax::Relation) -> SqlResult<Source> {
        match relation {
            syntax::Relation::Named {
                name,
                dotted,
                alias,
            } => {
                self.count_relation(name.place)?;
                let mut source = match self.common_table(name)? {
                    Some(relation) => to_derived_table(relation),
                    None => self.table(name)?,
                };
                if alias.is_none() {
                    source
                        .columns
                        .iter_mut()
                        .for_each(|column| column.dotted_source.clone_from(dotted));
                }
                apply_alias(source, Some(&name.name), alias.as_ref())
            }
            syntax::Relation::Derived {
                query,
                alias,
                place,
                ..
            } => {
                self.count_relation(*place)?;
                apply_alias(to_derived_table(self.query(query)?), None, alias.as_ref())
            }
            syntax::Relation::Function { .. } => self.unnest(
                Source {
                    rows: Rows::default(),
                    columns: Vec::new(),
                },
                relation,
                false,
            ),
            syntax::Relation::Join(join) => self.join(join),
        }
    }

    fn count_relation(&mut self, place: Span) -> SqlResult<()> {
        self.relations += 1;
        if self.relations > MAX_RELATIONS {
            return reject_at(
                place,
                format!("A query can name at most {MAX_RELATIONS} tables. Split it into several."),
            );
        }
        Ok(())
    }

    fn table(&mut self, name: &Identifier) -> SqlResult<Source> {
        let tables = self.tables;
        let Some(position) = tables.iter().position(|table| table.name == name.name) else {
            return reject_at(name.place, format!("{} does not exist.", name.name));
        };

        let table = &tables[position];
        let origin = |is_inferred| {
            if is_inferred {
                Origin::Inferred
            } else {
                Origin::Plain
            }
        };

        let columns: Vec<ScopeColumn> = table
            .columns
            .iter()
            .map(|column| {
                ScopeColumn::new(
                    None,
                    column.name.clone(),
                    self.new_column_with(origin(column.is_inferred), column.ty.clone()),
                    column.role,
                )
            })
            .collect();

        let sequence = self.new_column(Type::BigInt);
        let is_tombstone = self.new_column(Type::Boolean);
        let all = i64::MIN..=i64::MAX;
        let scan = Scan {
            table: position,
            columns: (0..columns.len()).collect(),
            times: all.clone(),
            offsets: all,
            partitions: None,
        };

        let ids: Vec<ColumnId> = columns.iter().map(|column| column.id).collect();
        self.stream_columns.extend(&ids);

        let read = Read {
            scan,
            columns: ids,
            sequence,
            is_tombstone,
            steps: Vec::new(),
            outputs: Vec::new(),
        };

        let mut rows = Rows {
            plan: Plan::leaf(Op::Read(Box::new(read))),
            order: vec![SortKey::ascending(sequence)],
            time: None,
        };

        if table.kind == SourceKind::Stream {
            rows.time = columns
                .iter()
                .find(|column| &*column.name == ROWTIME)
                .map(|column| self.column(column.id));
            return Ok(Source { rows, columns });
        }

        // A table has the latest record of each key, unless that is a tombstone. Its rows are in
        // the order in which the keys first appeared.
        let keys: Vec<ColumnId> = columns
            .iter()
            .filter(|column| column.role == Role::Key)
            .map(|column| column.id)
            .collect();
        rows.order = vec![SortKey::ascending(
            self.add_partition_aggregate(&mut rows, "MIN", sequence, &keys)?,
        )];

        self.keep_first(
            &mut rows,
            &keys,
            vec![SortKey {
                is_descending: true,
                ..SortKey::ascending(sequence)
            }],
        );

        rows.plan.filter(vec![self.column(is_tombstone).negated()]);
        Ok(Source { rows, columns })
    }

    /// Binds a FROM expression with only `columns` and the enclosing queries in scope.
    pub(super) fn within<T>(
        &mut self,
        columns: &[ScopeColumn],
        bind: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let own = std::mem::replace(
            &mut self.level,
            SelectScope {
                columns: columns.to_vec(),
                ..SelectScope::default()
            },
        );
        let bound = bind(self);
        self.level = own;
        bound
    }

    /// Laterally joins each row of `left` with a table function's output.
    pub(super) fn unnest(
        &mut self,
        mut left: Source,
        function: &syntax::Relation,
        keeps_empty: bool,
    ) -> SqlResult<Source> {
        let syntax::Relation::Function {
            name,
            arguments,
            has_ordinality,
            alias,
        } = function
        else {
            return Ok(left);
        };

        self.count_relation(name.place)?;
        let arguments = self.within(&left.columns, |binder| binder.scalars(arguments, "FROM"))?;
        let array = with_span(
            name.place,
            table_function(&name.name, arguments, &self.context),
        )?;
        self.charge_constant_bytes(&array, name.place)?;

        let (item, ordinal) = self.add_unnest(&mut left.rows, array, keeps_empty);
        let own_name = alias.as_ref().map_or(&name.name, |alias| &alias.name.name);
        let mut columns = vec![ScopeColumn::new(None, own_name.clone(), item, Role::Value)];
        columns.extend(
            has_ordinality
                .then(|| ScopeColumn::new(None, "ORDINALITY".into(), ordinal, Role::Value)),
        );

        // Expose a struct element's fields as columns.
        if let Type::Struct(fields) = self.types[item.0].clone() {
            let values = fields
                .iter()
                .map(|(name, _)| field(self.column(item), name))
                .collect::<SqlResult<_>>()?;
            let ids = self.columns_for(&mut left.rows, values);
            let is_free = |name: &str| {
                find_by_name(left.columns.iter().chain(&columns), name, |column| {
                    &column.name
                })
                .is_empty()
            };
            let free = fields
                .iter()
                .zip(ids)
                .filter(|((name, _), _)| is_free(name));
            let visible: Vec<ScopeColumn> = free
                .map(|((name, _), id)| ScopeColumn::new(None, name.clone(), id, Role::Pseudo))
                .collect();
            columns.extend(visible);
        }

        let mut own = apply_alias(
            Source {
                rows: left.rows,
                columns,
            },
            Some(&name.name),
            alias.as_ref(),
        )?;
        left.columns.append(&mut own.columns);
        Ok(Source {
            rows: own.rows,
            columns: left.columns,
        })
    }

    /// Adds an UNNEST operator, and returns its element and ordinal columns.
    pub(super) fn add_unnest(
        &mut self,
        rows: &mut Rows,
        array: Expr,
        keeps_empty: bool,
    ) -> (ColumnId, ColumnId) {
        let item = self.element_column(&array);
        let ordinal = self.new_column(Type::BigInt);
        rows.plan.push(Op::Unnest {
            array,
            item,
            ordinal,
            keeps_empty,
        });
        rows.order.push(SortKey::ascending(ordinal));
        (item, ordinal)
    }
}

/// Exposes a query's outputs as the columns of a FROM item.
pub(super) fn to_derived_table(Relation { rows, outputs }: Relation) -> Source {
    let names: Vec<Name> = outputs.iter().map(|output| output.name.clone()).collect();
    let mut columns: Vec<ScopeColumn> = outputs
        .iter()
        .map(|output| ScopeColumn::new(None, output.name.clone(), output.id, Role::Value))
        .collect();

    // Ambiguous join columns can also be referenced by their result headings.
    let headings = headings::deduplicate_names(
        outputs
            .iter()
            .map(|output| output.heading.clone())
            .collect(),
    );

    for (output, heading) in outputs
        .iter()
        .zip(headings)
        .filter(|(_, heading)| !names.contains(heading))
    {
        columns.push(ScopeColumn::new(None, heading, output.id, Role::Pseudo));
    }

    for output in &outputs {
        if let Some(name) = output
            .implicit_name
            .clone()
            .filter(|name| find_by_name(names.iter(), name, |name| name).is_empty())
        {
            columns.push(ScopeColumn {
                reach: Visibility::Implicit,
                ..ScopeColumn::new(None, name, output.id, Role::Pseudo)
            });
        }
    }

    Source {
        rows: Rows { time: None, ..rows },
        columns,
    }
}

/// Applies a table alias and its optional column aliases.
fn apply_alias(mut source: Source, own: Option<&Name>, alias: Option<&Alias>) -> SqlResult<Source> {
    let name = alias.map(|alias| &alias.name.name).or(own);
    source
        .columns
        .iter_mut()
        .for_each(|column| column.source = name.cloned());

    let mut shown = source
        .columns
        .iter_mut()
        .filter(|column| column.role != Role::Pseudo);
    for new in alias.into_iter().flat_map(|alias| &alias.columns) {
        let Some(column) = shown.next() else {
            return reject_at(
                new.place,
                format!(
                    "Too many column aliases: the table has no column left for {}.",
                    new.name
                ),
            );
        };
        column.name = new.name.clone();
    }

    Ok(source)
}
