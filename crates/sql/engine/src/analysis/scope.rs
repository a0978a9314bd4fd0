//! Resolves column references to the sources of a query.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_sql_language::aliases::{SYNTHETIC_KEY, join_column_name};
use ottla_sql_language::ast::{Expr, ExprKind, Query};
use ottla_sql_language::{Name, SqlError, SqlResult, is_pseudo_column, is_window_bound};

use crate::metastore::Metastore;
use crate::source::Source;
use crate::wording::{error_with_position, join_with_conjunction, reject_at};

/// The maximum number of sources in a query. It bounds the recursion depth of plan traversal.
pub const MAX_SOURCES: usize = 32;

#[derive(Clone)]
pub(crate) struct AliasedSource {
    pub(crate) alias: Name,
    pub(crate) source: Arc<Source>,
    columns: HashSet<Name>,
}

impl AliasedSource {
    fn has(&self, column: &str) -> bool {
        is_pseudo_column(column)
            || (self.source.window.is_some() && is_window_bound(column))
            || self.columns.contains(column)
    }
}

/// The sources of a query in statement order, starting with the FROM source.
pub(crate) struct Scope {
    pub(crate) sources: Vec<AliasedSource>,
}

impl Scope {
    pub(crate) fn from_query(query: &Query, metastore: &Metastore) -> SqlResult<Scope> {
        let mut sources: Vec<AliasedSource> = Vec::new();
        for relation in
            std::iter::once(&query.from).chain(query.joins.iter().map(|join| &join.relation))
        {
            let name = &relation.source.name;
            let place = relation.source.place;
            let Some(source) = metastore.sources.get(name) else {
                return reject_at(
                    place,
                    format!(
                        "{name} does not exist.{}",
                        metastore.did_you_mean(name, None)
                    ),
                );
            };

            if sources.len() == MAX_SOURCES {
                return reject_at(
                    place,
                    format!(
                        "A query can join at most {MAX_SOURCES} sources. Split it into two queries."
                    ),
                );
            }

            if sources.iter().any(|earlier| earlier.source.name == *name) {
                return match sources.len() {
                    1 => reject_at(
                        place,
                        format!(
                            "Can not join '{name}' to '{name}': self joins are not yet supported."
                        ),
                    ),
                    _ => reject_at(
                        place,
                        format!(
                            "N-way joins do not support multiple occurrences of the same source. \
                             Source: '{name}'."
                        ),
                    ),
                };
            }

            let alias = relation.alias.name.clone();
            if sources.iter().any(|earlier| earlier.alias == alias) {
                return reject_at(
                    relation.alias.place,
                    format!("Two sources have the alias '{alias}'. Give each its own."),
                );
            }

            let columns = source
                .schema
                .columns
                .iter()
                .map(|column| column.name.clone())
                .collect();
            sources.push(AliasedSource {
                alias,
                source: source.clone(),
                columns,
            });
        }

        let scope = Scope { sources };
        scope.check_joined_names(query)?;
        Ok(scope)
    }

    /// Rejects name clashes in a join: `A.B_C` and `A_B.C` both flatten to `A_B_C`.
    fn check_joined_names(&self, query: &Query) -> SqlResult<()> {
        let mut seen = HashMap::new();
        for aliased in self.sources.iter().filter(|_| self.is_join()) {
            for column in &aliased.source.schema.columns {
                if let Some(other) = seen.insert(
                    join_column_name(&aliased.alias, &column.name),
                    &aliased.alias,
                ) {
                    let name = join_column_name(&aliased.alias, &column.name);
                    let message = format!(
                        "A column of {other} and one of {} would both be called {name}. Give one \
                         of them another alias.",
                        aliased.alias
                    );
                    return reject_at(query.from.alias.place, message);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn is_join(&self) -> bool {
        self.sources.len() > 1
    }

    pub(crate) fn first(&self) -> &AliasedSource {
        &self.sources[0]
    }

    pub(crate) fn position(&self, alias: &str) -> Option<usize> {
        self.sources
            .iter()
            .position(|aliased| &*aliased.alias == alias)
    }

    /// Whether more than one source has this column, so that it needs a prefix in the result.
    pub(crate) fn is_shared(&self, column: &str) -> bool {
        self.is_join()
            && (is_pseudo_column(column)
                || self
                    .sources
                    .iter()
                    .filter(|aliased| aliased.columns.contains(column))
                    .count()
                    > 1)
    }

    /// Qualifies each column with its source. Unknown ones are left for [`Scope::check`].
    pub(crate) fn qualify(&self, expression: &Expr) -> SqlResult<Expr> {
        self.check_lambdas(expression, &mut Vec::new())?;
        expression.rewrite(&mut |node| {
            let ExprKind::Column { source: None, name } = &node.kind else {
                return Ok(None);
            };
            let mut owners: Vec<_> = self
                .sources
                .iter()
                .filter(|aliased| aliased.has(name))
                .map(|aliased| &aliased.alias)
                .collect();

            if owners.len() > 1 {
                owners.sort();
                let choices = join_with_conjunction(
                    owners.iter().map(|owner| format!("{owner}.{name}")),
                    "or",
                );
                let error = error_with_position(
                    node.place,
                    format!("Column '{name}' is ambiguous. Could be {choices}."),
                );
                return Err(error.prefixed("Exception while preparing statement: "));
            }

            Ok(owners.pop().map(|owner| {
                Expr::new(
                    ExprKind::Column {
                        source: Some(owner.clone()),
                        name: name.clone(),
                    },
                    node.place,
                )
            }))
        })
    }

    /// Rejects a lambda parameter that is named like a column, or like one in `outer`, the
    /// parameters of the enclosing lambdas.
    fn check_lambdas<'a>(&self, expression: &'a Expr, outer: &mut Vec<&'a Name>) -> SqlResult<()> {
        let depth = outer.len();
        if let ExprKind::Lambda { parameters, .. } = &expression.kind {
            for parameter in parameters {
                if self
                    .sources
                    .iter()
                    .any(|aliased| aliased.columns.contains(parameter))
                {
                    return reject_at(
                        expression.place,
                        format!("Lambda function argument can't be a column name: {parameter}"),
                    );
                }

                if outer[..depth].contains(&parameter) {
                    return reject_at(
                        expression.place,
                        "Reusing lambda arguments in nested lambda is not allowed",
                    );
                }
                outer.push(parameter);
            }
        }

        expression
            .children()
            .into_iter()
            .try_for_each(|child| self.check_lambdas(child, outer))?;
        outer.truncate(depth);
        Ok(())
    }

    /// Rejects references to unknown columns in a qualified expression.
    pub(crate) fn check(
        &self,
        expression: &Expr,
        clause: &str,
        extras: ExtraColumns,
    ) -> SqlResult<()> {
        for node in expression.walk() {
            let ExprKind::Column { source, name } = &node.kind else {
                continue;
            };
            let is_bound = extras.window_bounds && is_window_bound(name);
            let exists = match source {
                Some(alias) => self
                    .position(alias)
                    .is_some_and(|index| is_bound || self.sources[index].has(name)),
                None => {
                    (is_bound && !self.is_join())
                        || (extras.synthetic_key
                            && self.is_join()
                            && name.starts_with(SYNTHETIC_KEY))
                }
            };
            if !exists {
                return Err(unresolved_column_error(node, clause));
            }
        }

        Ok(())
    }

    /// Rewrites column references to their names in the query's rows: `COLUMN`, or `SOURCE_COLUMN`
    /// in a join.
    pub(crate) fn flatten(&self, expression: &Expr) -> SqlResult<Expr> {
        if !self.is_join() {
            return strip_qualifiers(expression);
        }

        expression.rewrite(&mut |node| {
            let ExprKind::Column {
                source: Some(source),
                name,
            } = &node.kind
            else {
                return Ok(None);
            };

            // If the source is not windowed, a window bound refers to the aggregation.
            let is_own = self
                .position(source)
                .is_some_and(|index| self.sources[index].has(name));
            Ok(Some(Expr::new(
                ExprKind::Column {
                    source: None,
                    name: if is_own {
                        join_column_name(source, name)
                    } else {
                        name.clone()
                    },
                },
                node.place,
            )))
        })
    }
}

/// Columns that a clause may reference in addition to the source columns.
#[derive(Clone, Copy, Default)]
pub(crate) struct ExtraColumns {
    pub(crate) window_bounds: bool,
    pub(crate) synthetic_key: bool,
}

pub(crate) fn strip_qualifiers(expression: &Expr) -> SqlResult<Expr> {
    expression.rewrite(&mut |node| match &node.kind {
        ExprKind::Column {
            source: Some(_),
            name,
        } => Ok(Some(Expr::new(
            ExprKind::Column {
                source: None,
                name: name.clone(),
            },
            node.place,
        ))),
        _ => Ok(None),
    })
}

pub(crate) fn column_name(expression: &Expr) -> Option<&Name> {
    if let ExprKind::Column { name, .. } = &expression.kind {
        Some(name)
    } else {
        None
    }
}

fn unresolved_column_error(column: &Expr, clause: &str) -> SqlError {
    let mut message = format!("{clause} column '{column}' {}.", SqlError::UNRESOLVED);
    if clause == "PARTITION BY" {
        message += &format!(
            " '{column}' must be a column in the source schema since PARTITION BY is applied on \
             the input."
        );
    }
    error_with_position(column.place, message)
}
