//! Checks the ON clauses, and orders their sides so that each join adds one source on the right.

use ottla_sql_language::ast::{ComparisonOperator, Expr, ExprKind, Join, JoinKind, Within};
use ottla_sql_language::{Span, SqlResult, quoted};

use super::scope::{AliasedSource, ExtraColumns, Scope};
use crate::source::WindowType;
use crate::wording::reject_at;

/// The join of all earlier sources with the next one. Its expressions are qualified.
pub(crate) struct JoinInfo {
    pub(crate) kind: JoinKind,
    pub(crate) within: Option<Within>,
    /// The scope index of the earlier source that the ON condition references.
    pub(crate) left_source: usize,
    pub(crate) left: Expr,
    pub(crate) right: Expr,
    /// Whether the ON clause lists the right-hand source's expression first.
    pub(crate) flipped: bool,
    pub(crate) place: Span,
    pub(crate) condition: Span,
}

impl JoinInfo {
    /// Orders a left and a right value as they appear in the ON clause.
    pub(crate) fn as_written<T>(&self, left: T, right: T) -> (T, T) {
        if self.flipped {
            (right, left)
        } else {
            (left, right)
        }
    }

    pub(crate) fn condition_text(&self) -> String {
        let (first, second) = self.as_written(&self.left, &self.right);
        format!("{first} = {second}")
    }
}

/// Checks the join that adds the source at position `added` of the scope.
pub(crate) fn analyze(join: &Join, added: usize, scope: &Scope) -> SqlResult<JoinInfo> {
    let on = scope.qualify(&join.on)?;
    let is_equality = |side: &Expr| {
        matches!(
            side.kind,
            ExprKind::Comparison {
                operator: ComparisonOperator::Equal,
                ..
            }
        )
    };

    let (first, second) = match &on.kind {
        ExprKind::Comparison {
            operator: ComparisonOperator::Equal,
            left,
            right,
        } => (&**left, &**right),
        ExprKind::Comparison { .. } => {
            return reject_at(on.place, "Only equality join criteria is supported.");
        }
        ExprKind::Logical { left, right, .. } if is_equality(left) && is_equality(right) => {
            return reject_at(
                on.place,
                format!(
                    "Invalid join condition: joins on multiple conditions are not yet supported. \
                     Got {on}."
                ),
            );
        }
        _ => return reject_at(on.place, format!("Unsupported join expression: {on}")),
    };

    scope.check(&on, "JOIN ON", ExtraColumns::default())?;
    let first_source = require_single_source(first, &on, scope)?;
    let second_source = require_single_source(second, &on, scope)?;
    let alias = |index: usize| quoted(&scope.sources[index].alias);
    if first_source == second_source {
        let name = alias(first_source);
        let rule =
            "Each side of the join must reference exactly one source and not the same source.";
        return reject_at(
            on.place,
            format!("{rule} Left side references {name} and right references {name}"),
        );
    }

    if first_source.max(second_source) > added {
        let later = alias(first_source.max(second_source));
        return reject_at(
            on.place,
            format!(
                "A join criteria can only reference sources that are already joined, but {later} \
                 is joined later."
            ),
        );
    }

    check_windows(
        &scope.sources[first_source],
        &scope.sources[second_source],
        on.place,
    )?;

    if first_source != added && second_source != added {
        let expected = alias(added);
        let right = alias(second_source);
        let left = alias(first_source);
        return reject_at(
            on.place,
            format!(
                "A join criteria is expected to reference the source ({expected}) in the FROM \
                 clause, instead the right source references {right} and the left source \
                 references {left}"
            ),
        );
    }

    let flipped = first_source == added;
    let (left, right) = if flipped {
        (second.clone(), first.clone())
    } else {
        (first.clone(), second.clone())
    };
    let left_source = first_source.min(second_source);

    Ok(JoinInfo {
        kind: join.kind,
        within: join.within,
        left_source,
        left,
        right,
        flipped,
        place: join.at.0,
        condition: on.place,
    })
}

/// Returns the position of the one source whose columns `side` of the condition `on` refers to.
fn require_single_source(side: &Expr, on: &Expr, scope: &Scope) -> SqlResult<usize> {
    let mut sources = side.walk().filter_map(|node| match &node.kind {
        ExprKind::Column {
            source: Some(alias),
            ..
        } => scope.position(alias),
        _ => None,
    });
    match sources.next() {
        Some(first) if sources.all(|other| other == first) => Ok(first),
        _ => reject_at(
            side.place,
            format!(
                "Invalid comparison expression '{side}' in join '{on}'. \
                 Each side of the join comparision must contain references from exactly one source."
            ),
        ),
    }
}

fn check_windows(left: &AliasedSource, right: &AliasedSource, place: Span) -> SqlResult<()> {
    match (
        left.source.window.map(|window| window.kind),
        right.source.window.map(|window| window.kind),
    ) {
        (None, None) => Ok(()),
        (Some(a), Some(b)) if (a == WindowType::Session) == (b == WindowType::Session) => Ok(()),
        (Some(a), Some(b)) => reject_at(
            place,
            format!(
                "Incompatible windowed sources.\nLeft source: {a}\nRight source: {b}\n\
                 Session windowed sources can only be joined to other session windowed sources, \
                 and may still not result in expected behaviour as session bounds must be an exact \
                 match for the join to work\n\
                 Hopping and tumbling windowed sources can only be joined to other hopping and \
                 tumbling windowed sources"
            ),
        ),
        (a, b) => {
            let line = |side: &AliasedSource, kind: Option<WindowType>| {
                format!(
                    "{} is {} windowed",
                    quoted(&side.alias),
                    kind.map_or("not", WindowType::name)
                )
            };

            reject_at(
                place,
                format!(
                    "Can not join windowed source to non-windowed source.\n{}\n{}",
                    line(left, a),
                    line(right, b)
                ),
            )
        }
    }
}
