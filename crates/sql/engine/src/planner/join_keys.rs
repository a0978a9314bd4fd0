//! Decides for each join what its key is, and which sides must get a new key or key format first.

use ottla_sql_formats::{Format, FormatSpec};
use ottla_sql_language::aliases::{Aliases, SYNTHETIC_KEY, join_column_name};
use ottla_sql_language::ast::{Expr, ExprKind, JoinKind, SourceKind};
use ottla_sql_language::{Column, LogicalSchema, SqlResult, SqlType};

use super::context::{Context, changes_key, type_of};
use crate::analysis::joins::JoinInfo;
use crate::analysis::scope::{AliasedSource, column_name, strip_qualifiers};
use crate::analysis::{Analysis, QueryKind, SelectEntry};
use crate::source::KeyFormat;
use crate::wording::reject_at;

/// How one side of a join is re-keyed.
pub(crate) struct SideKeyPlan {
    /// The key expression, over this side's columns.
    pub(crate) by: Expr,
    pub(crate) changes_key: bool,
    /// The required key format, if this side must be re-serialized.
    pub(crate) format: Option<KeyFormat>,
    /// Whether a repartition is forced. Serialized keys contain the schema id, so both sides must
    /// be written with one schema.
    pub(crate) is_forced: bool,
}

#[derive(Clone)]
pub(crate) enum JoinKey {
    /// The key is any of these qualified source columns, which all have the same value.
    Columns(Vec<Expr>),
    /// A generated key that matches no source column.
    Synthetic,
    /// A foreign-key join, which keeps the left table's key.
    Foreign,
}

pub(crate) struct KeyedJoin {
    pub(crate) key: JoinKey,
    pub(crate) columns: Vec<Column>,
    /// The re-keying of the left and right side. `None` if a side needs none.
    pub(crate) sides: [Option<SideKeyPlan>; 2],
    /// The qualified expressions whose values equal the key.
    equal: Vec<Expr>,
}

pub(crate) fn plan_join_keys(
    analysis: &Analysis,
    context: &Context<'_>,
) -> SqlResult<Vec<KeyedJoin>> {
    let mut keys = KeyPlanner {
        analysis,
        context,
        joins: Vec::new(),
    };
    for info in &analysis.joins {
        let join = keys.next(info)?;
        keys.joins.push(join);
    }
    keys.resolve_formats(analysis.joins.len() - 1);
    Ok(keys.joins)
}

pub(crate) fn prefix_columns(aliased: &AliasedSource, schema: &LogicalSchema) -> LogicalSchema {
    schema
        .columns
        .iter()
        .map(|column| Column {
            name: join_column_name(&aliased.alias, &column.name),
            ..column.clone()
        })
        .collect()
}

struct KeyPlanner<'a> {
    analysis: &'a Analysis,
    context: &'a Context<'a>,
    joins: Vec<KeyedJoin>,
}

impl KeyPlanner<'_> {
    /// Plans the key of the join that follows those in `self.joins`.
    fn next(&self, info: &JoinInfo) -> SqlResult<KeyedJoin> {
        let scope = &self.analysis.scope;
        let first = scope.first();
        let right = &scope.sources[self.joins.len() + 1];
        let previous = self.joins.last();
        let is_foreign = self.verify(info, right)?;
        let own_key =
            |aliased: &AliasedSource| aliased.source.schema.key().cloned().collect::<Vec<_>>();
        let keying = |key: &[Column], by: Expr| SideKeyPlan {
            changes_key: changes_key(key, std::slice::from_ref(&by)),
            by,
            format: None,
            is_forced: false,
        };
        let right_side = keying(&own_key(right), strip_qualifiers(&info.right)?);
        let pair = vec![info.left.clone(), info.right.clone()];

        if is_foreign {
            // A foreign key is partitioned by its bytes, and their schema id differs from that of
            // the right table's producer.
            let sides = [
                None,
                right
                    .source
                    .key_format
                    .format
                    .uses_registry()
                    .then_some(right_side),
            ];
            let columns = prefix_columns(first, &first.source.schema)
                .key()
                .cloned()
                .collect();
            return Ok(KeyedJoin {
                key: JoinKey::Foreign,
                columns,
                sides,
                equal: Vec::new(),
            });
        }

        // An outer join's key is set even where its missing side is NULL. ksqlDB reuses it in the
        // next join, which would yield false matches in a one-off query.
        let left_may_be_missing =
            self.context.purpose == QueryKind::OneOff && self.may_be_missing(info.left_source);
        if left_may_be_missing
            && scope.sources[..=self.joins.len()]
                .iter()
                .all(|aliased| aliased.source.kind == SourceKind::Table)
        {
            let advice = "Join on the key of a table that is present in every row, or put the \
                          outer join last.";
            return reject_at(
                info.condition,
                format!(
                    "Invalid join condition: {} can be NULL after the outer join. {advice}",
                    info.left
                ),
            );
        }

        // The previous join, if its result is already keyed by this join's left expression.
        let same_key_join =
            previous.filter(|previous| !left_may_be_missing && previous.equal.contains(&info.left));
        let left_side = match previous {
            None => Some(keying(&own_key(first), strip_qualifiers(&info.left)?)),
            Some(_) if same_key_join.is_some() => None,
            Some(_) if left_may_be_missing => Some(keying(&[], scope.flatten(&info.left)?)),
            Some(previous) => Some(keying(&previous.columns, scope.flatten(&info.left)?)),
        };
        let mut equal = same_key_join
            .map(|previous| previous.equal.clone())
            .unwrap_or_default();
        let has_left = same_key_join.is_some();
        equal.extend(pair.into_iter().skip(usize::from(has_left)));
        if info.kind == JoinKind::Outer {
            // Either side can be NULL, so neither always equals the key.
            equal.clear();
        }

        let equal_columns: Vec<_> = equal
            .iter()
            .filter(|expression| column_name(expression).is_some())
            .cloned()
            .collect();
        let chosen = equal_columns
            .iter()
            .find(|column| self.is_selected(column))
            .or(equal_columns.first());

        let (name, key) = match chosen.map(|column| &column.kind) {
            Some(ExprKind::Column {
                source: Some(source),
                name,
            }) => (
                join_column_name(source, name),
                JoinKey::Columns(equal_columns.clone()),
            ),
            _ => {
                let columns = scope.sources[..self.joins.len() + 2]
                    .iter()
                    .flat_map(|aliased| &aliased.source.schema.columns);
                (
                    Aliases::excluding_columns(columns).unique_alias(SYNTHETIC_KEY),
                    JoinKey::Synthetic,
                )
            }
        };

        let columns = vec![Column::key(
            name,
            self.type_in(&scope.sources[info.left_source], &info.left)?,
        )];
        Ok(KeyedJoin {
            key,
            columns,
            sides: [left_side, Some(right_side)],
            equal,
        })
    }

    /// Whether the source at `position` is on the nullable side of an earlier outer join.
    fn may_be_missing(&self, position: usize) -> bool {
        self.analysis.joins[..self.joins.len()]
            .iter()
            .enumerate()
            .any(|(index, join)| match join.kind {
                JoinKind::Inner => false,
                JoinKind::Left => position == index + 1,
                JoinKind::Right => position <= index,
                JoinKind::Outer => position <= index + 1,
            })
    }

    fn is_selected(&self, column: &Expr) -> bool {
        let ExprKind::Column {
            source: Some(source),
            ..
        } = &column.kind
        else {
            return false;
        };
        self.analysis.items.iter().any(|item| match item {
            SelectEntry::All(position, _) => {
                position.is_none() || *position == self.analysis.scope.position(source)
            }
            SelectEntry::Single(expression, _) => expression == column,
            SelectEntry::Fields(_) => false,
        })
    }

    fn type_in(&self, aliased: &AliasedSource, expression: &Expr) -> SqlResult<SqlType> {
        type_of(
            &self.context.compiler(&aliased.source.query_schema()),
            &strip_qualifiers(expression)?,
        )
    }

    /// Rejects a join that Streams does not support. Returns whether it is a foreign-key join.
    fn verify(&self, info: &JoinInfo, right: &AliasedSource) -> SqlResult<bool> {
        let sources = &self.analysis.scope.sources;
        let left = &sources[info.left_source];
        let left_is_table = sources[..=self.joins.len()]
            .iter()
            .all(|aliased| aliased.source.kind == SourceKind::Table);
        let is_key = |aliased: &AliasedSource, side: &Expr| {
            !changes_key(
                &aliased.source.schema.key().cloned().collect::<Vec<_>>(),
                std::slice::from_ref(side),
            )
        };

        let refuse_kind = |problem: &str| {
            let kind = match info.kind {
                JoinKind::Inner => "[INNER] JOIN",
                JoinKind::Left => "LEFT [OUTER] JOIN",
                JoinKind::Right => "RIGHT [OUTER] JOIN",
                JoinKind::Outer => "[FULL] OUTER JOIN",
            };
            reject_at(
                info.place,
                format!(
                    "Invalid join {problem}. Got {} {kind} {}.",
                    left.source.name, right.source.name
                ),
            )
        };

        let refuse_condition = |problem: &str| {
            reject_at(
                info.condition,
                format!(
                    "Invalid join condition: {problem}. Got {}.",
                    info.condition_text()
                ),
            )
        };

        match (left_is_table, right.source.kind) {
            (false, SourceKind::Stream) => return Ok(false),
            (false, SourceKind::Table) if info.kind == JoinKind::Outer => {
                return refuse_kind("type: full-outer join not supported for stream-table join");
            }
            (false, SourceKind::Table) if is_key(right, &info.right) => return Ok(false),
            (false, SourceKind::Table) => {
                return refuse_condition(
                    "stream-table joins require to join on the table's primary key",
                );
            }
            (true, SourceKind::Stream) => {
                return refuse_kind(
                    "order: table-stream joins are not supported; only stream-table joins",
                );
            }
            (true, SourceKind::Table) => {}
        }

        if !is_key(right, &info.right) {
            return refuse_condition(
                "table-table joins require to join on the primary key of the right input table",
            );
        }

        // A foreign-key join keeps the first table's key, so joining on the second table's key is
        // again a foreign-key join.
        let follows_foreign = info.left_source == 1
            && self
                .joins
                .first()
                .is_some_and(|join| matches!(join.key, JoinKey::Foreign));
        let is_foreign = follows_foreign || !is_key(left, &info.left);

        if is_foreign && info.kind == JoinKind::Outer {
            return refuse_kind(
                "type: full-outer join not supported for foreign-key table-table join",
            );
        }

        if is_foreign && !self.joins.is_empty() {
            return refuse_condition(
                "foreign-key table-table joins are not supported as part of n-way joins",
            );
        }

        let left_type = self.type_in(left, &info.left)?;
        let right_type = self.type_in(right, &info.right)?;
        if left_type != right_type {
            let (first, second) = info.as_written(
                format!("{}{{{left_type}}}", info.left),
                format!("{}{{{right_type}}}", info.right),
            );
            return reject_at(
                info.condition,
                format!("Invalid join condition: types don't match. Got {first} = {second}."),
            );
        }

        if is_foreign && right.source.window.is_some() {
            return reject_at(
                info.place,
                "Foreign-key table-table joins are not supported on windowed tables.",
            );
        }

        Ok(is_foreign)
    }

    /// Returns the index of the join that feeds this `side`, or `None` if a source does.
    fn upstream(join: usize, side: usize) -> Option<usize> {
        join.checked_sub(1).filter(|_| side == 0)
    }

    fn source_format(&self, join: usize, side: usize) -> KeyFormat {
        self.analysis.scope.sources[join + side].source.key()
    }

    /// Returns the key format of the leftmost side that needs no repartition.
    fn preferred_format(&self, join: usize) -> Option<KeyFormat> {
        let mut sides = (0..2).filter(|&side| {
            !self.joins[join].sides[side]
                .as_ref()
                .is_some_and(|keying| keying.changes_key)
        });
        sides.find_map(|side| match Self::upstream(join, side) {
            Some(upstream) => self.preferred_format(upstream),
            None => Some(self.source_format(join, side)),
        })
    }

    /// Chooses the key format of the join at index `join`: its preferred one, or else the first
    /// among its sources that is not NONE, or else the default.
    fn resolve_formats(&mut self, join: usize) {
        let format = self.preferred_format(join).unwrap_or_else(|| {
            // Join number `join` combines the first `join + 2` sources.
            let mut formats = self.analysis.scope.sources[..join + 2]
                .iter()
                .map(|aliased| aliased.source.key());
            let default = || KeyFormat {
                spec: FormatSpec::new(self.context.settings.key_format()),
                window: None,
            };
            formats
                .find(|format| format.spec.format != Format::None)
                .unwrap_or_else(default)
        });
        self.set_format(join, &format);
    }

    /// Gives both sides of a join the key `format`. An upstream join must use it too, unless its
    /// output is rewritten anyway.
    fn set_format(&mut self, join: usize, format: &KeyFormat) {
        for side in 0..2 {
            let upstream = Self::upstream(join, side);
            let current_format = upstream.map_or_else(
                || Some(self.source_format(join, side)),
                |upstream| self.preferred_format(upstream),
            );
            let mut is_rewritten = false;
            if let Some(keying) = &mut self.joins[join].sides[side] {
                keying.is_forced = format.spec.format.uses_registry();
                is_rewritten = keying.changes_key
                    || keying.is_forced
                    || current_format.is_some_and(|current| current != *format);
                keying.format = is_rewritten.then(|| format.clone());
            }
            match upstream {
                Some(upstream) if is_rewritten => self.resolve_formats(upstream),
                Some(upstream) => self.set_format(upstream, format),
                None => {}
            }
        }
    }
}
