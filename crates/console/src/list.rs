//! Filters, sorts and paginates a list, so that only one page is serialized.

use std::cmp::Ordering;

use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field};
use crate::problem::Result;

pub(crate) const DEFAULT_ROWS: usize = 50;
pub(crate) const MAX_ROWS: usize = 500;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum SortKey<'a> {
    /// Sorts last in both directions.
    Unknown,
    Number(f64),
    Text(&'a str),
}

impl SortKey<'_> {
    pub(crate) fn from_number(number: Option<f64>) -> SortKey<'static> {
        number
            .filter(|number| !number.is_nan())
            .map_or(SortKey::Unknown, SortKey::Number)
    }

    pub(crate) fn count(count: usize) -> SortKey<'static> {
        SortKey::Number(count as f64)
    }
}

/// Returns a row's sort key for a column, or `None` if the column is not sortable.
pub(crate) type SortKeyFn<T> = for<'a> fn(&'a T, &str) -> Option<SortKey<'a>>;

pub(crate) struct Page<'a, T> {
    pub(crate) rows: Vec<&'a T>,
    total: usize,
}

/// Returns the requested page of `rows` (given in default order). Searches match on `name`.
pub(crate) fn paginate<'a, T>(
    call: &ApiCall,
    mut rows: Vec<&'a T>,
    key: SortKeyFn<T>,
) -> Result<Page<'a, T>> {
    if let Some(search) = call
        .maybe_text("search")?
        .map(|search| search.trim().to_lowercase())
        .filter(|search| !search.is_empty())
    {
        rows.retain(|row| {
            matches!(
                key(row, "name"),
                Some(SortKey::Text(name)) if name.to_lowercase().contains(&search)
            )
        });
    }

    let is_descending = call.flag("descending")?;
    if let Some(field) = call.maybe_text("sort")? {
        let keyed = rows
            .iter()
            .map(|row| Some((key(row, field)?, *row)))
            .collect::<Option<Vec<_>>>();
        let mut keyed = keyed.ok_or_else(|| invalid_field("sort", "a column of the list"))?;

        // Unknown values come last in both directions.
        keyed.sort_by(|(one, _), (other, _)| {
            let order = one.partial_cmp(other).unwrap_or(Ordering::Equal);
            (*one == SortKey::Unknown)
                .cmp(&(*other == SortKey::Unknown))
                .then(if is_descending {
                    order.reverse()
                } else {
                    order
                })
        });
        rows = keyed.into_iter().map(|(_, row)| row).collect();
    } else if is_descending {
        rows.reverse();
    }

    let offset = call.count("offset", 0, usize::MAX)?;
    let limit = call.count("limit", DEFAULT_ROWS, MAX_ROWS)?;
    Ok(Page {
        total: rows.len(),
        rows: rows.into_iter().skip(offset).take(limit).collect(),
    })
}

impl<T> Page<'_, T> {
    pub(crate) fn answer(&self, rows: Value, all: usize) -> Value {
        let mut answer = json!({"total": self.total, "all": all});
        answer["rows"] = rows;
        answer
    }
}
