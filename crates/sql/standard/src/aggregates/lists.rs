//! Aggregates that collect values into an array or string, in row order.

use std::collections::{HashSet, VecDeque};
use std::fmt::Write;
use std::sync::Arc;

use ottla_sql_functions::bytes_of;
use ottla_sql_language::{SqlResult, Value};

use super::accumulator::{Accumulator, Aggregate, argument, check_size};
use super::call::Call;
use super::choices::{RowSelector, resolve_row_selector};
use crate::encoding::encode_key;
use crate::function::Outcome;
use crate::types::Type;

pub(super) fn array_agg(call: &mut Call) -> SqlResult<Aggregate> {
    list(call, ListPolicy::ALL)
}

pub(super) fn collect_list(call: &mut Call) -> SqlResult<Aggregate> {
    list(
        call,
        ListPolicy {
            limit: call.settings.collect_list_limit,
            ..ListPolicy::ALL
        },
    )
}

pub(super) fn collect_set(call: &mut Call) -> SqlResult<Aggregate> {
    list(
        call,
        ListPolicy {
            limit: call.settings.collect_set_limit,
            skips_repeats: true,
            ..ListPolicy::ALL
        },
    )
}

pub(super) fn by_offset(call: &mut Call, is_latest: bool) -> SqlResult<Aggregate> {
    let skips_null = call.capture(Value::as_bool).unwrap_or(true);
    let count = call.pop_count_arg()?;

    if call.arguments.len() > 1 {
        return Err(
            call.usage_error("takes only a constant count and a constant BOOLEAN after the value")
        );
    }

    match count {
        Some(limit) => list(
            call,
            ListPolicy {
                limit,
                is_latest,
                skips_null,
                skips_repeats: false,
            },
        ),
        None => resolve_row_selector(
            call,
            if is_latest {
                RowSelector::Last { skips_null }
            } else {
                RowSelector::First { skips_null }
            },
        ),
    }
}

pub(super) fn string_agg(call: &mut Call) -> SqlResult<Aggregate> {
    let separator = call.capture(|value| value.as_str().map(Arc::<str>::from));
    // A separator that is not constant stays a per-row argument.
    let ty = if separator.is_some() || call.arguments.len() < 2 {
        call.types().map(|[ty]| ty)?
    } else {
        let [ty, of_separator] = call.types()?;
        call.require(&of_separator, Type::is_text, "a STRING as its separator")?;
        ty
    };
    call.require(
        &ty,
        |ty| ty.is_text() || ty.is_integer(),
        "a STRING or an integer",
    )?;
    let separator = separator.unwrap_or_else(|| ",".into());
    Ok(Aggregate::new(Type::String, move || Text {
        separator: separator.clone(),
        text: None,
    })
    .with_order_sensitivity(true))
}

fn list(call: &Call, keep: ListPolicy) -> SqlResult<Aggregate> {
    let [ty] = call.types()?;
    let start = move || List {
        keep,
        items: None,
        seen: HashSet::new(),
        held_bytes: 0,
    };
    Ok(Aggregate::new(Type::array(ty), start).with_order_sensitivity(true))
}

#[derive(Clone, Copy)]
struct ListPolicy {
    limit: usize,
    /// Whether new values evict the oldest once the limit is reached.
    is_latest: bool,
    skips_null: bool,
    skips_repeats: bool,
}

impl ListPolicy {
    const ALL: ListPolicy = ListPolicy {
        limit: usize::MAX,
        is_latest: false,
        skips_null: false,
        skips_repeats: false,
    };
}

struct List {
    keep: ListPolicy,
    /// This is `None` before the first row.
    items: Option<VecDeque<Value>>,
    seen: HashSet<Vec<u8>>,
    held_bytes: usize,
}

impl Accumulator for List {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        let value = argument(arguments, 0);
        let items = self.items.get_or_insert_default();
        let is_full = items.len() >= self.keep.limit;
        if (self.keep.skips_null && value.is_null()) || (is_full && !self.keep.is_latest) {
            return Ok(());
        }

        if self.keep.skips_repeats {
            let key = encode_key(value);
            let key_bytes = size_of::<Vec<u8>>() + key.capacity();
            if !self.seen.insert(key) {
                return Ok(());
            }
            self.held_bytes += key_bytes;
        }

        if is_full {
            self.held_bytes -= items.pop_front().as_ref().map_or(0, bytes_of);
        }

        items.push_back(value.clone());
        self.held_bytes += bytes_of(value);
        check_size(self.held_bytes)
    }

    fn result(&mut self) -> Outcome {
        Ok(self
            .items
            .as_ref()
            .map(|items| Value::array(items.iter().cloned()))
            .into())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.held_bytes
    }
}

struct Text {
    /// The separator, unless each row supplies its own.
    separator: Arc<str>,
    text: Option<String>,
}

impl Accumulator for Text {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        let value = argument(arguments, 0);
        if value.is_null() {
            return Ok(());
        }
        if let Some(text) = &mut self.text {
            text.push_str(arguments.get(1).map_or(&*self.separator, |separator| {
                separator.as_str().unwrap_or_default()
            }));
        }
        let text = self.text.get_or_insert_default();
        match value.as_i64() {
            Some(number) => write!(text, "{number}").expect("a string takes any text"),
            None => text.push_str(value.as_str().unwrap_or_default()),
        }
        check_size(text.len())
    }

    fn result(&mut self) -> Outcome {
        Ok(self.text.as_deref().into())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.text.as_ref().map_or(0, String::len)
    }
}
