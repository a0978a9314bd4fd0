//! The aggregate functions, including ksqlDB's, with PostgreSQL semantics.
//!
//! The streaming aggregates are not reused: they copy their state per row, and their sums wrap
//! around. The caller handles `DISTINCT`, `FILTER` and `ORDER BY`.

mod accumulator;
mod call;
mod choices;
mod counts;
mod fold;
mod frequencies;
mod lists;
mod moments;
mod numbers;
mod quantiles;
mod ranked;
mod sums;
#[cfg(test)]
mod tests;
mod top;

use std::cmp::Ordering::{Greater, Less};

use ottla_sql_functions::Settings;
use ottla_sql_language::{SqlError, SqlResult};

pub(crate) use self::accumulator::{Accumulator, Aggregate};
use self::call::Call;
use self::choices::{RowSelector, resolve_row_selector};
use self::counts::Connective;
use self::moments::SampleOrPopulation::{Population, Sample};
use self::moments::{Statistic, statistic};
use self::quantiles::Method::{Continuous, Discrete};
use crate::expression::Expr;

/// A function's names, its usage text, and its resolver.
type Definition = (
    &'static [&'static str],
    &'static str,
    fn(&mut Call) -> SqlResult<Aggregate>,
);

const PERCENTILE: &str = "(fraction) WITHIN GROUP (ORDER BY value)";
const BY_OFFSET: &str = "(value [, count] [, ignore_nulls])";

const DEFINITIONS: &[Definition] = &[
    (&["COUNT"], "(*) or COUNT(value)", counts::count),
    (
        &["COUNT_DISTINCT", "APPROX_COUNT_DISTINCT"],
        "(value)",
        counts::count_distinct,
    ),
    (&["COUNT_IF"], "(condition)", counts::count_if),
    (&["BOOL_AND", "EVERY"], "(condition)", |call| {
        counts::bool_and_or(call, Connective::And)
    }),
    (&["BOOL_OR"], "(condition)", |call| {
        counts::bool_and_or(call, Connective::Or)
    }),
    (&["SUM"], "(value)", sums::sum),
    (&["SUM_LIST"], "(array)", sums::sum_list),
    (&["AVG"], "(value)", sums::average),
    (&["MIN"], "(value)", |call| {
        resolve_row_selector(call, RowSelector::Extreme(Less))
    }),
    (&["MAX"], "(value)", |call| {
        resolve_row_selector(call, RowSelector::Extreme(Greater))
    }),
    (&["MIN_BY", "ARG_MIN"], "(value, key)", |call| {
        resolve_row_selector(call, RowSelector::ExtremeBy(Less))
    }),
    (&["MAX_BY", "ARG_MAX"], "(value, key)", |call| {
        resolve_row_selector(call, RowSelector::ExtremeBy(Greater))
    }),
    (&["FIRST"], "(value)", |call| {
        resolve_row_selector(call, RowSelector::First { skips_null: false })
    }),
    (&["LAST"], "(value)", |call| {
        resolve_row_selector(call, RowSelector::Last { skips_null: false })
    }),
    (&["ANY_VALUE"], "(value)", |call| {
        resolve_row_selector(call, RowSelector::First { skips_null: true })
    }),
    (&["ATTR"], "(value)", |call| {
        resolve_row_selector(call, RowSelector::Shared)
    }),
    (&["VARIANCE", "VAR_SAMP"], "(value)", |call| {
        statistic(call, Statistic::Variance(Sample))
    }),
    (&["VAR_POP"], "(value)", |call| {
        statistic(call, Statistic::Variance(Population))
    }),
    (
        &["STDDEV", "STDDEV_SAMP", "STDDEV_SAMPLE"],
        "(value)",
        |call| statistic(call, Statistic::Deviation(Sample)),
    ),
    (&["STDDEV_POP"], "(value)", |call| {
        statistic(call, Statistic::Deviation(Population))
    }),
    (&["COVAR_SAMP"], "(y, x)", |call| {
        statistic(call, Statistic::Covariance(Sample))
    }),
    (&["COVAR_POP"], "(y, x)", |call| {
        statistic(call, Statistic::Covariance(Population))
    }),
    (&["CORR", "CORRELATION"], "(y, x)", |call| {
        statistic(call, Statistic::Correlation)
    }),
    (&["REGR_SLOPE"], "(y, x)", |call| {
        statistic(call, Statistic::Slope)
    }),
    (&["REGR_INTERCEPT"], "(y, x)", |call| {
        statistic(call, Statistic::Intercept)
    }),
    (&["MEDIAN"], "(value)", quantiles::median),
    (&["PERCENTILE_CONT"], PERCENTILE, |call| {
        quantiles::percentile(call, Continuous)
    }),
    (&["PERCENTILE_DISC"], PERCENTILE, |call| {
        quantiles::percentile(call, Discrete)
    }),
    (&["QUANTILE_CONT"], "(value, fraction)", |call| {
        quantiles::quantile(call, Continuous)
    }),
    (
        &["QUANTILE", "QUANTILE_DISC", "APPROX_QUANTILE"],
        "(value, fraction)",
        |call| quantiles::quantile(call, Discrete),
    ),
    (
        &["MODE"],
        "(value) or MODE() WITHIN GROUP (ORDER BY value)",
        frequencies::mode,
    ),
    (&["HISTOGRAM"], "(value)", frequencies::histogram),
    (
        &["STRING_AGG", "LISTAGG", "GROUP_CONCAT"],
        "(value [, separator])",
        lists::string_agg,
    ),
    (&["ARRAY_AGG", "LIST"], "(value)", lists::array_agg),
    (&["COLLECT_LIST"], "(value)", lists::collect_list),
    (&["COLLECT_SET"], "(value)", lists::collect_set),
    (&["EARLIEST_BY_OFFSET"], BY_OFFSET, |call| {
        lists::by_offset(call, false)
    }),
    (&["LATEST_BY_OFFSET"], BY_OFFSET, |call| {
        lists::by_offset(call, true)
    }),
    (&["TOPK"], "(value [, other values], k)", |call| {
        top::top(call, false)
    }),
    (&["TOPKDISTINCT"], "(value, k)", |call| top::top(call, true)),
];

pub(crate) fn is_aggregate(name: &str) -> bool {
    find(name).is_some()
}

pub(crate) fn names() -> Vec<&'static str> {
    DEFINITIONS
        .iter()
        .flat_map(|(names, ..)| names.iter().copied())
        .collect()
}

/// Type-checks a call, and returns the per-row argument expressions for `Accumulator::add`.
/// `within_group` is the WITHIN GROUP expression and whether it sorts descending.
pub(crate) fn resolve(
    name: &str,
    arguments: Vec<Expr>,
    within_group: Option<(Expr, bool)>,
    settings: &Settings,
) -> SqlResult<(Aggregate, Vec<Expr>)> {
    let (name, &(_, usage, check)) =
        find(name).ok_or_else(|| SqlError::new(format!("{name} is not an aggregate function.")))?;
    let mut call = Call {
        name,
        usage,
        arguments,
        within_group,
        captured: Vec::new(),
        settings,
    };

    let mut aggregate = check(&mut call)?;
    if let Some((key, is_descending)) = call.within_group.take() {
        if !aggregate.follows_order {
            return Err(call.usage_error("takes no WITHIN GROUP"));
        }
        aggregate = aggregate.sorted(is_descending);
        call.arguments.push(key);
        call.captured
            .push(if is_descending { "DESC" } else { "ASC" }.to_owned());
    }

    aggregate.name = if call.captured.is_empty() {
        name.into()
    } else {
        format!("{name}[{}]", call.captured.join(", ")).into()
    };
    Ok((aggregate, call.arguments))
}

fn find(name: &str) -> Option<(&'static str, &'static Definition)> {
    DEFINITIONS.iter().find_map(|definition| {
        Some((
            *definition
                .0
                .iter()
                .find(|known| known.eq_ignore_ascii_case(name))?,
            definition,
        ))
    })
}
