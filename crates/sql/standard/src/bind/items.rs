//! Binds the select list, and names its columns.

use ottla_sql_language::aliases::{Aliases, join_column_name};
use ottla_sql_language::ast::Identifier;
use ottla_sql_language::standard::{self as syntax, ExprKind, SelectItem};
use ottla_sql_language::{Name, Span, SqlResult, is_pseudo_column};

use super::scope::{
    ScopeColumn, Visibility, dotted_source_columns, equals_ignoring_case, source_columns,
};
use super::{Binder, reject_at, with_span};
use crate::expression::Expr;
use crate::operators::field;
use crate::tables::Role;
use crate::types::Type;

/// SQLite allows 2,000 columns, and some are needed for sort keys.
const MAX_COLUMNS: usize = 1_900;

pub(super) struct Item {
    pub(super) value: Expr,
    pub(super) name: Name,
    pub(super) heading: Name,
    /// PostgreSQL names a call without an alias after its function, as in `ORDER BY count`.
    pub(super) function: Option<Name>,
    /// PostgreSQL names a cast after its operand.
    pub(super) cast_operand: Option<Name>,
    pub(super) place: Span,
}

impl Item {
    pub(super) fn new(value: Expr, name: Name, place: Span) -> Item {
        Item {
            value,
            heading: name.clone(),
            name,
            function: None,
            cast_operand: None,
            place,
        }
    }
}

impl Binder<'_> {
    pub(super) fn items(&mut self, select: &syntax::Select) -> SqlResult<Vec<Item>> {
        let mut aliases =
            Aliases::excluding_names(self.level.columns.iter().map(|column| &*column.name));
        let mut items = Vec::new();
        for item in &select.items {
            match item {
                SelectItem::All {
                    source,
                    except,
                    place,
                } => {
                    let all = self.star(source.as_slice(), except, *place)?;
                    items.extend(self.with_key_first(all, &select.partition_by)?);
                }
                SelectItem::Fields(syntax::Expr {
                    kind: ExprKind::Path(path),
                    place,
                }) if !dotted_source_columns(&self.level.columns, &self.types, path).is_empty() => {
                    items.extend(self.star(path, &[], *place)?)
                }
                SelectItem::Fields(base) => {
                    items.extend(expand_struct_fields(self.expression(base)?, base.place)?)
                }
                SelectItem::Single { expression, alias } => {
                    self.level.expands_series = true;
                    let value = self.expression(expression)?;
                    self.level.expands_series = false;
                    items.push(match alias {
                        Some(alias) => {
                            self.level.aliases.push((alias.name.clone(), value.clone()));
                            Item::new(value, alias.name.clone(), expression.place)
                        }
                        None => self.unaliased_item(expression, value, &mut aliases),
                    });
                }
            }

            if items.len() > MAX_COLUMNS {
                return reject_at(
                    select.place,
                    format!(
                        "A query can select at most {MAX_COLUMNS} columns. Name those that you \
                         need."
                    ),
                );
            }
        }

        if items.is_empty() {
            reject_at(select.place, "The query selects no column.")
        } else {
            Ok(items)
        }
    }

    fn is_join(&self) -> bool {
        let mut sources = self
            .level
            .columns
            .iter()
            .filter_map(|column| column.source.as_ref());
        sources
            .next()
            .is_some_and(|first| sources.any(|other| other != first))
    }

    fn unaliased_item(
        &self,
        expression: &syntax::Expr,
        value: Expr,
        aliases: &mut Aliases,
    ) -> Item {
        let place = expression.place;
        let columns = &self.level.columns;
        let last_name = match &expression.kind {
            ExprKind::Path(path) => path.last(),
            ExprKind::Field { field, .. } => Some(field),
            _ => None,
        };
        let is_named = |column: &&ScopeColumn| {
            Some(column.id) == value.as_column()
                && last_name
                    .is_some_and(|last_name| equals_ignoring_case(&last_name.name, &column.name))
        };

        if let Some(column) = columns.iter().find(is_named) {
            let is_ambiguous = is_pseudo_column(&column.name)
                || columns
                    .iter()
                    .filter(|other| {
                        other.name == column.name && other.reach != Visibility::Implicit
                    })
                    .count()
                    > 1;

            let source = column
                .source
                .as_ref()
                .filter(|_| is_ambiguous && self.is_join());
            let heading = source.map_or_else(
                || column.name.clone(),
                |source| join_column_name(source, &column.name),
            );
            return Item {
                heading,
                ..Item::new(value, column.name.clone(), place)
            };
        }

        let heading = aliases.alias_for_field(last_name.map(|last_name| &*last_name.name));
        let name = last_name.map_or_else(|| heading.clone(), |last_name| last_name.name.clone());
        let function = if let ExprKind::Call(call) = &expression.kind {
            Some(call.name.name.clone())
        } else {
            None
        };

        Item {
            value,
            name,
            heading,
            function,
            cast_operand: cast_operand_name(expression),
            place,
        }
    }

    /// Expands `*`, or `source.*` of a table or a struct, without the columns in `except`.
    fn star(
        &mut self,
        source: &[Identifier],
        except: &[Identifier],
        place: Span,
    ) -> SqlResult<Vec<Item>> {
        self.has_star = true;
        let is_outermost = self.outer.len() == 1;
        let mut columns: Vec<&ScopeColumn> = match source {
            [name] if !source_columns(&self.level.columns, &name.name).is_empty() => {
                source_columns(&self.level.columns, &name.name)
            }
            [_, ..] => dotted_source_columns(&self.level.columns, &self.types, source),
            [] => self
                .level
                .columns
                .iter()
                .filter(|column| {
                    column.reach == Visibility::Plain
                        || column.reach == Visibility::Synthetic && is_outermost
                })
                .collect(),
        };
        if !source.is_empty() && columns.is_empty() {
            return expand_struct_fields(self.path(source)?, place);
        }

        columns.retain(|column| column.role != Role::Pseudo);
        for name in except {
            if !columns
                .iter()
                .any(|column| equals_ignoring_case(&column.name, &name.name))
            {
                self.lacks_name.set(true);
                return reject_at(
                    name.place,
                    format!("There is no column {} to exclude.", name.name),
                );
            }
            columns.retain(|column| !equals_ignoring_case(&column.name, &name.name));
        }

        let is_join = self.is_join();
        let item = |column: &ScopeColumn| {
            let heading = column.source.as_ref().filter(|_| is_join).map_or_else(
                || column.name.clone(),
                |source| join_column_name(source, &column.name),
            );
            Item {
                heading,
                ..Item::new(self.column(column.id), column.name.clone(), place)
            }
        };
        Ok(columns.into_iter().map(item).collect())
    }

    /// Reorders `*` for ksqlDB's PARTITION BY: the new key comes first, and the old key last.
    fn with_key_first(&mut self, mut all: Vec<Item>, key: &[syntax::Expr]) -> SqlResult<Vec<Item>> {
        if key.is_empty() {
            return Ok(all);
        }

        let mut aliases = Aliases::excluding_names(all.iter().map(|item| &*item.heading));
        let mut first = Vec::new();
        for expression in key
            .iter()
            .filter(|key| !matches!(&key.kind, ExprKind::Literal(value) if value.is_null()))
        {
            let value = self.scalar(expression, "PARTITION BY")?;
            let known = all.iter().position(|item| item.value == value);
            first.push(known.map_or_else(
                || self.unaliased_item(expression, value, &mut aliases),
                |position| all.remove(position),
            ));
        }

        let is_old_key = |item: &Item| {
            self.level
                .columns
                .iter()
                .any(|column| column.role == Role::Key && Some(column.id) == item.value.as_column())
        };
        if !self.is_join() {
            all.sort_by_key(is_old_key);
        }

        first.append(&mut all);
        Ok(first)
    }
}

/// Returns the name of the column, field or function inside one or more casts.
fn cast_operand_name(expression: &syntax::Expr) -> Option<Name> {
    match &expression.kind {
        ExprKind::Cast { value, .. } => match &value.kind {
            ExprKind::Path(path) => path.last().map(|last| last.name.clone()),
            ExprKind::Field { field, .. } => Some(field.name.clone()),
            ExprKind::Call(call) => Some(call.name.name.clone()),
            _ => cast_operand_name(value),
        },
        // The parser writes a cast to VARCHAR(n) as LEFT.
        ExprKind::Call(call) if &*call.name.name == "LEFT" => {
            cast_operand_name(call.arguments.first()?)
        }
        _ => None,
    }
}

fn expand_struct_fields(base: Expr, place: Span) -> SqlResult<Vec<Item>> {
    let Type::Struct(fields) = &base.ty else {
        return reject_at(
            place,
            format!(
                "Only a STRUCT can be expanded with *, but this is {}.",
                base.ty
            ),
        );
    };
    fields
        .iter()
        .map(|(name, _)| {
            Ok(Item::new(
                with_span(place, field(base.clone(), name))?,
                name.clone(),
                place,
            ))
        })
        .collect()
}
