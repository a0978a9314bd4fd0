//! Name resolution. An exact match wins over a case-insensitive one.

use ottla_sql_language::ast::Identifier;
use ottla_sql_language::{Name, SqlError, SqlResult, quoted_if_needed};
use ottla_wire::common::suggest::closest;

use super::pending::PendingCalls;
use super::{Binder, reject_at, with_span};
use crate::expression::{ColumnId, Expr};
use crate::operators::field;
use crate::plan::Columns;
use crate::tables::Role;
use crate::types::Type;

#[derive(Clone)]
pub(super) struct ScopeColumn {
    pub(super) source: Option<Name>,
    /// The name of a topic that has dots and no alias.
    pub(super) dotted_source: Option<Name>,
    pub(super) name: Name,
    pub(super) id: ColumnId,
    pub(super) role: Role,
    pub(super) reach: Visibility,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    Plain,
    /// Merged by USING, so it must be qualified with its table.
    Merged,
    /// ksqlDB's synthetic join key, which only the outermost `*` shows.
    Synthetic,
    /// Named after its function or the operand of its cast. Any other column takes precedence.
    Implicit,
}

impl ScopeColumn {
    pub(super) fn new(source: Option<&Name>, name: Name, id: ColumnId, role: Role) -> ScopeColumn {
        ScopeColumn {
            source: source.cloned(),
            dotted_source: None,
            name,
            id,
            role,
            reach: Visibility::Plain,
        }
    }
}

/// The scope of one SELECT, and its pending calls.
#[derive(Default)]
pub(super) struct SelectScope {
    pub(super) columns: Vec<ScopeColumn>,
    /// The SELECT aliases, which later clauses may reference.
    pub(super) aliases: Vec<(Name, Expr)>,
    /// The columns left after GROUP BY. An alias takes precedence over any other column.
    pub(super) grouped: Option<Columns>,
    /// The expressions of GROUP BY that use a column whose name is also an alias.
    pub(super) shadowed_keys: Vec<Expr>,
    /// Whether an expression is bound only to compare it with `shadowed_keys`.
    pub(super) is_trial: bool,
    /// Whether GENERATE_SERIES gives rows here, not an array.
    pub(super) expands_series: bool,
    /// The position of the divisor, if a division is the argument of FLOOR or TRUNC.
    pub(super) floored_divisor_place: Option<ottla_sql_language::Span>,
    /// The parameters of the enclosing lambdas.
    pub(super) parameters: Vec<(Name, Expr)>,
    pub(super) calls: PendingCalls,
}

pub(super) fn equals_ignoring_case(left: &str, right: &str) -> bool {
    if left.is_ascii() && right.is_ascii() {
        left.eq_ignore_ascii_case(right)
    } else {
        left.to_uppercase() == right.to_uppercase()
    }
}

/// Returns the exact name matches, or else the case-insensitive ones.
pub(super) fn find_by_name<'a, T>(
    items: impl Iterator<Item = &'a T>,
    name: &str,
    name_of: impl Fn(&T) -> &str,
) -> Vec<&'a T> {
    let mut alike: Vec<&T> = items
        .filter(|item| equals_ignoring_case(name_of(item), name))
        .collect();
    if alike.iter().any(|item| name_of(item) == name) {
        alike.retain(|item| name_of(item) == name);
    }
    alike
}

/// Finds the column for a bare name. Implicit names count only if nothing else matches.
pub(super) fn resolve_unqualified<'a>(
    columns: &'a [ScopeColumn],
    name: &Identifier,
) -> SqlResult<Option<&'a ScopeColumn>> {
    let mut found = find_by_name(
        columns
            .iter()
            .filter(|column| column.reach != Visibility::Merged),
        &name.name,
        |column| &column.name,
    );
    if found
        .iter()
        .any(|column| column.reach != Visibility::Implicit)
    {
        found.retain(|column| column.reach != Visibility::Implicit);
    }
    require_unambiguous(found, name)
}

/// Returns the columns of the topics whose dotted names end in `qualifier`, as `shop.orders` ends
/// in `orders`. A column that has fields takes precedence.
pub(super) fn dotted_source_columns<'a>(
    columns: &'a [ScopeColumn],
    types: &[Type],
    qualifier: &[Identifier],
) -> Vec<&'a ScopeColumn> {
    if columns.iter().any(|column| {
        matches!(types[column.id.0], Type::Struct(_) | Type::Map(..))
            && equals_ignoring_case(&column.name, &qualifier[0].name)
    }) {
        return Vec::new();
    }

    let is_named = |topic: &str| {
        let mut own = topic.rsplit('.');
        let mut wanted = qualifier
            .iter()
            .rev()
            .flat_map(|part| part.name.rsplit('.'));
        wanted.all(|part| {
            own.next()
                .is_some_and(|own| equals_ignoring_case(own, part))
        })
    };

    columns
        .iter()
        .filter(|column| column.dotted_source.as_deref().is_some_and(is_named))
        .collect()
}

pub(super) fn source_columns<'a>(columns: &'a [ScopeColumn], source: &str) -> Vec<&'a ScopeColumn> {
    find_by_name(
        columns.iter().filter(|column| column.source.is_some()),
        source,
        |column| column.source.as_deref().unwrap_or_default(),
    )
}

/// Returns the column that all of `found` refer to, if any, and fails if they differ.
fn require_unambiguous<'a>(
    found: Vec<&'a ScopeColumn>,
    name: &Identifier,
) -> SqlResult<Option<&'a ScopeColumn>> {
    if found.iter().all(|column| column.id == found[0].id) {
        return Ok(found.first().copied());
    }

    let text = |column: &&ScopeColumn| {
        column
            .source
            .iter()
            .chain([&column.name])
            .map(|name| quoted_if_needed(name))
            .collect::<Vec<_>>()
            .join(".")
    };

    let mut choices: Vec<String> = found.iter().map(text).collect();
    choices.sort();
    choices.dedup();
    let advice = if choices.len() > 1 {
        format!("Could be {}.", choices.join(" or "))
    } else {
        "Give each column its own alias.".to_owned()
    };
    reject_at(
        name.place,
        format!("Column '{}' is ambiguous. {advice}", name.name),
    )
}

impl Binder<'_> {
    /// Resolves `a.b.c`.
    pub(super) fn path(&self, path: &[Identifier]) -> SqlResult<Expr> {
        for (depth, level) in self.levels().enumerate() {
            if let Some((base, fields)) = self.resolve_path_head(path, level, depth == 0)? {
                // If `t` is both a column and a table, `t.x` may be a missing column of the table.
                let may_be_table = fields.len() + 1 == path.len()
                    && !source_columns(&level.columns, &path[0].name).is_empty();
                let value = fields
                    .iter()
                    .try_fold(base, |base, name| self.field_of(base, name));
                return value
                    .inspect_err(|_| self.lacks_name.set(self.lacks_name.get() || may_be_table));
            }
        }
        self.lacks_name.set(true);
        Err(self.unresolved(path))
    }

    pub(super) fn field_of(&self, base: Expr, name: &Identifier) -> SqlResult<Expr> {
        with_span(
            name.place,
            self.part_of(base, |base| field(base, &name.name)),
        )
    }

    /// Binds a field or element access, setting `lacks_name` for an unknown struct field.
    pub(super) fn part_of(
        &self,
        base: Expr,
        take: impl FnOnce(Expr) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        let is_struct = matches!(base.ty, Type::Struct(_));
        take(base).inspect_err(|_| self.lacks_name.set(is_struct))
    }

    fn levels(&self) -> impl Iterator<Item = &SelectScope> + Clone {
        std::iter::once(&self.level).chain(self.outer.iter().rev())
    }

    /// Resolves the start of a path in one scope, and returns the remaining field names.
    /// `is_own` is false for the scope of an enclosing query, whose aliases are not visible.
    fn resolve_path_head<'p>(
        &self,
        path: &'p [Identifier],
        level: &SelectScope,
        is_own: bool,
    ) -> SqlResult<Option<(Expr, &'p [Identifier])>> {
        let [first, rest @ ..] = path else {
            return Ok(None);
        };
        let last_named = |names: &[(Name, Expr)]| {
            find_by_name(names.iter(), &first.name, |(name, _)| name)
                .pop()
                .map(|(_, value)| value.clone())
        };
        if let Some(parameter) = last_named(&level.parameters) {
            return Ok(Some((parameter, rest)));
        }

        if let [name, fields @ ..] = rest {
            let columns = source_columns(&level.columns, &first.name);
            if let Some(column) = require_unambiguous(
                find_by_name(columns.into_iter(), &name.name, |column| &column.name),
                name,
            )? {
                return Ok(Some((self.column(column.id), fields)));
            }
        }

        for (length, name) in path.iter().enumerate().skip(1) {
            let columns = dotted_source_columns(&level.columns, &self.types, &path[..length]);
            if let Some(column) = require_unambiguous(
                find_by_name(columns.into_iter(), &name.name, |column| &column.name),
                name,
            )? {
                return Ok(Some((self.column(column.id), &path[length + 1..])));
            }
        }

        let column = resolve_unqualified(&level.columns, first)?.map(|column| column.id);
        let is_grouped_away = |id: ColumnId| {
            level
                .grouped
                .as_ref()
                .is_some_and(|keys| !keys.contains(&id))
        };
        let alias = if is_own && column.is_none_or(is_grouped_away) {
            last_named(&level.aliases)
        } else {
            None
        };
        Ok(alias
            .or_else(|| column.map(|id| self.column(id)))
            .map(|base| (base, rest)))
    }

    /// Builds the error for an unknown column, with a suggestion if there is one.
    fn unresolved(&self, path: &[Identifier]) -> SqlError {
        let qualifier_columns: Vec<&ScopeColumn> = self
            .levels()
            .flat_map(|level| source_columns(&level.columns, &path[0].name))
            .collect();
        let (name, known) = match path {
            [_, name, ..] if !qualifier_columns.is_empty() => (
                name,
                qualifier_columns
                    .iter()
                    .map(|column| &*column.name)
                    .collect::<Vec<_>>(),
            ),
            _ => {
                let columns = self.levels().flat_map(|level| &level.columns);
                let sources = columns
                    .clone()
                    .filter_map(|column| column.source.as_deref())
                    .filter(|_| path.len() > 1);
                (
                    &path[0],
                    columns.map(|column| &*column.name).chain(sources).collect(),
                )
            }
        };

        let advice = match closest(&name.name.to_uppercase(), known) {
            Some(near) => format!(" Did you mean {}?", quoted_if_needed(near)),
            None if path.len() == 1 && name.name.contains(char::is_lowercase) => {
                " A text needs single quotes.".to_owned()
            }
            None => String::new(),
        };

        let typed: Vec<&str> = path.iter().map(|part| &*part.name).collect();
        SqlError::new(format!(
            "Column '{}' cannot be resolved.{advice}",
            typed.join(".")
        ))
        .at(path[0].place.through(name.place))
    }
}
