//! Resolves the names in a query, and rejects invalid combinations of clauses.

pub(crate) mod joins;
pub(crate) mod scope;

use ottla_sql_functions::{FunctionKind, function};
use ottla_sql_language::aliases::{Aliases, join_column_name};
use ottla_sql_language::ast::{Emit, Expr, ExprKind, Query, SelectItem, SourceKind, Window};
use ottla_sql_language::{Name, Span, SqlResult, is_system_column};

use self::joins::JoinInfo;
use self::scope::{ExtraColumns, Scope, column_name};
use crate::metastore::Metastore;
use crate::wording::{error_with_position, join_commas, reject_at};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryKind {
    Persistent,
    Push,
    Pull,
    /// An unbounded query that the shell runs without a server, from offsets it chooses.
    OneOff,
}

pub(crate) enum SelectEntry {
    /// `alias.*` for the source at this scope index, or `*` if `None`.
    All(Option<usize>, Span),
    Fields(Expr),
    Single(Expr, Name),
}

/// An analyzed query, in which every column reference is resolved and qualified.
pub(crate) struct Analysis {
    pub(crate) scope: Scope,
    pub(crate) joins: Vec<JoinInfo>,
    pub(crate) items: Vec<SelectEntry>,
    pub(crate) filter: Option<Expr>,
    pub(crate) group_by: Vec<Expr>,
    pub(crate) partition_by: Vec<Expr>,
    pub(crate) having: Option<Expr>,
    pub(crate) window: Option<Window>,
    pub(crate) is_final: bool,
    /// Whether the query has a GROUP BY or a global aggregate.
    pub(crate) is_aggregation: bool,
    pub(crate) place: Span,
}

impl Analysis {
    pub(crate) fn from_query(
        query: &Query,
        purpose: QueryKind,
        metastore: &Metastore,
    ) -> SqlResult<Analysis> {
        let is_persistent = purpose == QueryKind::Persistent;
        let scope = Scope::from_query(query, metastore)?;
        let items = resolve_select_items(query, &scope)?;
        let qualified = |expressions: &[Expr]| {
            expressions
                .iter()
                .map(|expression| scope.qualify(expression))
                .collect::<SqlResult<Vec<_>>>()
        };

        let mut analysis = Analysis {
            filter: qualified(query.filter.as_slice())?.pop(),
            group_by: qualified(&query.group_by)?,
            partition_by: qualified(&query.partition_by)?,
            having: qualified(query.having.as_slice())?.pop(),
            joins: query
                .joins
                .iter()
                .enumerate()
                .map(|(index, join)| joins::analyze(join, index + 1, &scope))
                .collect::<SqlResult<_>>()?,
            window: query.window.clone(),
            is_final: query.emit == Some(Emit::Final),
            is_aggregation: !query.group_by.is_empty(),
            place: query.at.0,
            items,
            scope,
        };

        let calls_aggregate = analysis.selected_exprs().any(|(expression, _)| {
            expression
                .walk()
                .any(|node| is_call_of(node, FunctionKind::Aggregate))
        });
        analysis.is_aggregation |= calls_aggregate;
        for (expression, alias) in analysis.selected_exprs() {
            check_alias(expression, alias, is_persistent)?;
        }

        for item in &analysis.items {
            if let SelectEntry::Single(expression, _) | SelectEntry::Fields(expression) = item {
                analysis.check_table_functions(expression, None)?;
            }
        }

        analysis.check_columns()?;
        if purpose != QueryKind::OneOff {
            analysis.check_value_formats()?;
        }

        if is_persistent
            && analysis.scope.sources.iter().any(|aliased| {
                aliased.source.kind == SourceKind::Table && aliased.source.window.is_some()
            })
        {
            return reject_at(
                query.from.source.place,
                "KSQL does not support persistent queries on windowed tables.",
            );
        }

        Ok(analysis)
    }

    pub(crate) fn selected_exprs(&self) -> impl Iterator<Item = (&Expr, &Name)> {
        self.items.iter().filter_map(|item| {
            if let SelectEntry::Single(expression, alias) = item {
                Some((expression, alias))
            } else {
                None
            }
        })
    }

    fn check_columns(&self) -> SqlResult<()> {
        let extras = ExtraColumns {
            window_bounds: self.window.is_some(),
            synthetic_key: false,
        };
        for (clause, expressions) in [
            ("WHERE", self.filter.as_slice()),
            ("GROUP BY", &self.group_by),
            ("PARTITION BY", &self.partition_by),
            ("HAVING", self.having.as_slice()),
        ] {
            expressions
                .iter()
                .try_for_each(|expression| self.scope.check(expression, clause, extras))?;
        }

        self.items.iter().try_for_each(|item| match item {
            SelectEntry::Single(expression, _) | SelectEntry::Fields(expression) => {
                self.scope.check(
                    expression,
                    "SELECT",
                    ExtraColumns {
                        synthetic_key: self.group_by.is_empty(),
                        ..extras
                    },
                )
            }
            SelectEntry::All(..) => Ok(()),
        })
    }

    /// Rejects misplaced table functions. `outer` is the table function that encloses `expression`.
    fn check_table_functions(&self, expression: &Expr, mut outer: Option<Name>) -> SqlResult<()> {
        let place = expression.place;
        match &expression.kind {
            ExprKind::Case { .. }
                if !self.is_aggregation
                    && expression
                        .walk()
                        .any(|node| is_call_of(node, FunctionKind::Table)) =>
            {
                return reject_at(
                    place,
                    format!("Table functions cannot be used in CASE: {expression}"),
                );
            }
            ExprKind::Call { name, .. } if is_call_of(expression, FunctionKind::Table) => {
                if let Some(outer) = outer {
                    return reject_at(
                        place,
                        format!("Table functions cannot be nested: `{outer}`(`{name}`())"),
                    );
                }
                if self.is_aggregation {
                    return reject_at(place, "Table functions cannot be used with aggregations.");
                }
                if self.scope.first().source.kind == SourceKind::Table {
                    return reject_at(place, "Table source is not supported with table functions");
                }
                outer = Some(name.clone());
            }
            _ => {}
        }

        expression
            .children()
            .into_iter()
            .try_for_each(|child| self.check_table_functions(child, outer.clone()))
    }

    /// Rejects the KAFKA value format if internal topics would inherit it: it cannot hold a row.
    fn check_value_formats(&self) -> SqlResult<()> {
        let names = join_commas(
            self.scope
                .sources
                .iter()
                .filter(|aliased| aliased.source.has_kafka_value())
                .map(|aliased| &aliased.alias),
        );

        let clause = match () {
            () if names.is_empty() => return Ok(()),
            () if self.scope.is_join() => "JOIN",
            () if self.is_aggregation => "GROUP BY",
            () => return Ok(()),
        };

        reject_at(
            self.place,
            format!(
                "Source(s) {names} are using the 'KAFKA' value format. This format does not yet \
                 support {clause}.\n\
                 Copy the rows into another format first: CREATE STREAM copy WITH \
                 (VALUE_FORMAT='JSON') AS SELECT * FROM …;"
            ),
        )
    }
}

pub(crate) fn is_call_of(expression: &Expr, kind: FunctionKind) -> bool {
    match &expression.kind {
        ExprKind::Call { name, .. } => function(name).is_some_and(|function| function.kind == kind),
        _ => false,
    }
}

fn resolve_select_items(query: &Query, scope: &Scope) -> SqlResult<Vec<SelectEntry>> {
    let mut aliases = Aliases::excluding_columns(
        scope
            .sources
            .iter()
            .flat_map(|aliased| &aliased.source.schema.columns),
    );

    let mut item = |item: &SelectItem| match item {
        SelectItem::All { source: None, at } => Ok(SelectEntry::All(None, at.0)),
        SelectItem::All {
            source: Some(source),
            at,
        } => match scope.position(&source.name) {
            Some(position) => Ok(SelectEntry::All(Some(position), at.0)),
            None => Err(error_with_position(
                source.place,
                format!(
                    "'{}' is not a valid stream/table name or alias.",
                    source.name
                ),
            )),
        },
        SelectItem::StructAll { base } => Ok(SelectEntry::Fields(scope.qualify(base)?)),
        SelectItem::Single { expression, alias } => {
            let expression = scope.qualify(expression)?;
            let alias = match (alias, &expression.kind) {
                (Some(alias), _) => alias.name.clone(),
                (
                    None,
                    ExprKind::Column {
                        source: Some(source),
                        name,
                    },
                ) if scope.is_shared(name) => join_column_name(source, name),
                (None, ExprKind::Column { name, .. }) => name.clone(),
                (None, _) => aliases.of(&expression),
            };
            Ok(SelectEntry::Single(expression, alias))
        }
    };

    query.select.iter().map(&mut item).collect()
}

/// Rejects a system column's name as an alias, unless a non-persistent query selects that column.
fn check_alias(expression: &Expr, alias: &str, is_persistent: bool) -> SqlResult<()> {
    let reserved = alias.to_ascii_uppercase();
    if !is_system_column(&reserved) {
        Ok(())
    } else if !column_name(expression).is_some_and(|name| name.eq_ignore_ascii_case(alias)) {
        reject_at(
            expression.place,
            format!(
                "`{reserved}` is a reserved column name. You cannot use it as an alias for a \
                 column."
            ),
        )
    } else if is_persistent {
        reject_at(
            expression.place,
            format!(
                "Reserved column name in select: `{reserved}`. Please remove or alias the column."
            ),
        )
    } else {
        Ok(())
    }
}
