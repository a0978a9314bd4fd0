//! A wrapper for jaq's value that charges each operation to the meter before running it.
//!
//! Invariant: no value exceeds the depth limit, or the record size plus the bytes charged so far
//! (counting shared parts repeatedly). So operations charge for all that they insert.

use std::cell::Cell;
use std::cmp::Ordering;
use std::fmt;
use std::ops::{Add, Div, Mul, Neg, Rem, Sub};

use jaq_core::path::Opt;
use jaq_core::val::Range;
use jaq_core::{Error, Exn, ValR, ValT, ValX};
use jaq_json::{Num, Rc, Val};

use super::json;
use super::meter::{self, AbortReason, MAX_DEPTH};

/// The metered size of a value in bytes, excluding its string data and members.
const VALUE_OVERHEAD_BYTES: usize = 32;
/// The size limit for the result of an integer multiplication.
const MAX_PRODUCT_BYTES: usize = 4096;

thread_local! {
    static HAS_MIXED_TYPES: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether a string was compared with a number since the last call.
pub(super) fn take_mixed_types() -> bool {
    HAS_MIXED_TYPES.replace(false)
}

#[derive(Clone, Debug)]
pub(super) struct Value(pub(super) Val);

/// Returns the deep size of a value, which may be nested at most `levels` deep.
fn deep_size(value: &Val, levels: usize) -> usize {
    let below = || {
        levels
            .checked_sub(1)
            .unwrap_or_else(|| meter::stop(AbortReason::Depth))
    };

    VALUE_OVERHEAD_BYTES
        + match value {
            Val::Arr(items) => {
                let levels = below();
                items.iter().map(|item| deep_size(item, levels)).sum()
            }
            Val::Obj(members) => {
                let levels = below();
                members
                    .iter()
                    .map(|(name, member)| deep_size(name, levels) + deep_size(member, levels))
                    .sum()
            }
            scalar => shallow_size(scalar),
        }
}

pub(super) fn size(value: &Val) -> usize {
    deep_size(value, MAX_DEPTH)
}

fn shallow_size(value: &Val) -> usize {
    match value {
        Val::TStr(bytes) | Val::BStr(bytes) => bytes.len(),
        Val::Num(Num::BigInt(number)) => (number.bits() / 8) as usize,
        Val::Num(Num::Dec(digits)) => digits.len(),
        Val::Arr(items) => items.len() * VALUE_OVERHEAD_BYTES,
        Val::Obj(members) => members.len() * 2 * VALUE_OVERHEAD_BYTES,
        Val::Null | Val::Bool(_) | Val::Num(_) => 0,
    }
}

fn wrap_error(error: Error<Val>) -> Error<Value> {
    let message = error.into_val();
    meter::charge_allocation(shallow_size(&message));
    Error::new(Value(message))
}

fn wrap_result(result: ValR<Val>) -> ValR<Value> {
    result.map(Value).map_err(wrap_error)
}

impl Value {
    /// Unwraps the value for insertion into an array or object, charging its size.
    fn into_member(self) -> Val {
        meter::charge_allocation(deep_size(&self.0, MAX_DEPTH - 1));
        self.0
    }

    /// Unwraps the value for mutation, which copies it if it is shared.
    fn into_mutable(self) -> Val {
        let is_shared = match &self.0 {
            Val::Arr(items) => Rc::strong_count(items) > 1,
            Val::Obj(members) => Rc::strong_count(members) > 1,
            Val::TStr(bytes) | Val::BStr(bytes) => !bytes.is_unique(),
            Val::Null | Val::Bool(_) | Val::Num(_) => true,
        };
        meter::charge_read(0);
        if is_shared {
            meter::charge_allocation(shallow_size(&self.0));
        }
        self.0
    }

    fn new_string(string: Val) -> Value {
        meter::check_string_length(shallow_size(&string));
        meter::charge_allocation(shallow_size(&string));
        Value(string)
    }

    /// Charges for a comparison, and flags a likely mix-up of a number and a string.
    /// Ignores the empty string, which jaq's built-ins compare with to test types.
    fn count_comparison(&self, other: &Value, is_order: bool) {
        match (&self.0, &other.0) {
            (Val::TStr(text), Val::Num(_)) | (Val::Num(_), Val::TStr(text)) => {
                if text
                    .first()
                    .is_some_and(|first| is_order || first.is_ascii_digit() || *first == b'-')
                {
                    HAS_MIXED_TYPES.set(true);
                }
            }
            (left, right) => {
                let smaller = if shallow_size(left) < shallow_size(right) {
                    left
                } else {
                    right
                };
                meter::charge_read(size(smaller))
            }
        }
    }
}

/// Holds an exception during an update of the inner jaq value, whose exception type differs.
#[derive(Default)]
struct ExceptionSlot<'a>(Cell<Option<Exn<'a, Value>>>);

impl<'a> ExceptionSlot<'a> {
    fn stash_exception(&self, output: ValX<'a, Value>) -> ValX<'a, Val> {
        output.map(Value::into_member).map_err(|exception| {
            self.0.set(Some(exception));
            Exn::from(Error::new(Val::Null))
        })
    }

    fn restore_exception(&self, result: ValX<'a, Val>) -> ValX<'a, Value> {
        let own = |exception: Exn<'a, Val>| {
            Exn::from(wrap_error(
                exception
                    .get_err()
                    .unwrap_or_else(|_| meter::stop(AbortReason::Fault)),
            ))
        };
        result
            .map(Value)
            .map_err(|exception| self.0.take().unwrap_or_else(|| own(exception)))
    }
}

fn unwrap_range<'a>(range: &Range<&'a Value>) -> Range<&'a Val> {
    range.start.map(|start| &start.0)..range.end.map(|end| &end.0)
}

impl ValT for Value {
    fn from_num(digits: &str) -> ValR<Value> {
        meter::charge_read(digits.len() * VALUE_OVERHEAD_BYTES);
        wrap_result(Val::from_num(digits))
    }

    fn from_map<I: IntoIterator<Item = (Value, Value)>>(members: I) -> ValR<Value> {
        wrap_result(Val::from_map(
            members
                .into_iter()
                .map(|(name, member)| (name.into_member(), member.into_member())),
        ))
    }

    fn key_values(self) -> Box<dyn Iterator<Item = ValR<(Value, Value), Value>>> {
        meter::charge_read(shallow_size(&self.0));
        Box::new(self.0.key_values().map(|member| {
            member
                .map(|(name, member)| (Value(name), Value(member)))
                .map_err(wrap_error)
        }))
    }

    fn values(self) -> Box<dyn Iterator<Item = ValR<Value>>> {
        meter::charge_read(shallow_size(&self.0));
        Box::new(self.0.values().map(wrap_result))
    }

    fn index(self, index: &Value) -> ValR<Value> {
        match (&self.0, &index.0) {
            // Indexing by an array is a subarray search. The next arm handles slicing.
            (Val::Arr(items), Val::Arr(_)) => {
                meter::charge_read(items.len().saturating_mul(size(&index.0)))
            }
            (Val::Arr(_) | Val::TStr(_), Val::Obj(_)) => {
                meter::charge_allocation(shallow_size(&self.0))
            }
            _ => meter::charge_read(size(&index.0)),
        }
        wrap_result(self.0.index(&index.0))
    }

    fn range(self, range: Range<&Value>) -> ValR<Value> {
        if matches!(self.0, Val::Null) {
            return Ok(self);
        }
        if matches!(self.0, Val::TStr(_)) {
            meter::charge_read(shallow_size(&self.0));
        }
        wrap_result(self.0.range(unwrap_range(&range)))
            .inspect(|slice| meter::charge_allocation(shallow_size(&slice.0)))
    }

    fn map_values<'a, I: Iterator<Item = ValX<'a, Value>>>(
        self,
        opt: Opt,
        f: impl Fn(Value) -> I,
    ) -> ValX<'a, Value> {
        let carried = &ExceptionSlot::default();
        carried.restore_exception(self.0.map_values(opt, |old| {
            f(Value(old)).map(move |new| carried.stash_exception(new))
        }))
    }

    fn map_index<'a, I: Iterator<Item = ValX<'a, Value>>>(
        self,
        index: &Value,
        opt: Opt,
        f: impl Fn(Value) -> I,
    ) -> ValX<'a, Value> {
        let mut changed = self.into_mutable();
        let index = index.clone().into_member();

        // Preserve key order on deletion, since jaq would swap in the last member.
        if let Val::Obj(members) = &mut changed
            && let Some(at) = members.get_index_of(&index)
        {
            let members = Rc::make_mut(members);
            match f(Value(std::mem::take(&mut members[at])))
                .next()
                .transpose()?
            {
                Some(new) => members[at] = new.into_member(),
                None => {
                    meter::charge_read(members.len() * VALUE_OVERHEAD_BYTES);
                    members.shift_remove_index(at);
                }
            }
            return Ok(Value(changed));
        }

        let carried = &ExceptionSlot::default();
        carried.restore_exception(changed.map_index(&index, opt, |old| {
            f(Value(old)).map(move |new| carried.stash_exception(new))
        }))
    }

    fn map_range<'a, I: Iterator<Item = ValX<'a, Value>>>(
        self,
        range: Range<&Value>,
        opt: Opt,
        f: impl Fn(Value) -> I,
    ) -> ValX<'a, Value> {
        meter::charge_allocation(shallow_size(&self.0));
        let carried = &ExceptionSlot::default();
        carried.restore_exception(self.0.map_range(unwrap_range(&range), opt, |old| {
            f(Value(old)).map(move |new| carried.stash_exception(new))
        }))
    }

    fn as_bool(&self) -> bool {
        self.0.as_bool()
    }

    fn into_string(self) -> Value {
        if matches!(self.0, Val::TStr(_)) {
            self
        } else {
            self.to_json()
        }
    }
}

impl Value {
    pub(super) fn to_json(&self) -> Value {
        let mut text = Vec::new();
        json::write(&self.0, &mut text);
        Value::new_string(Val::utf8_str(text))
    }
}

impl jaq_std::ValT for Value {
    fn into_seq<S: FromIterator<Value>>(self) -> Result<S, Value> {
        let Val::Arr(items) = &self.0 else {
            return Err(self);
        };
        meter::charge_read(shallow_size(&self.0));
        Ok(items.iter().cloned().map(Value).collect())
    }

    fn is_int(&self) -> bool {
        self.0.is_int()
    }

    fn as_isize(&self) -> Option<isize> {
        self.0.as_isize()
    }

    fn as_f64(&self) -> Option<f64> {
        self.0.as_f64()
    }

    fn is_utf8_str(&self) -> bool {
        self.0.is_utf8_str()
    }

    fn as_bytes(&self) -> Option<&[u8]> {
        self.0
            .as_bytes()
            .inspect(|bytes| meter::charge_read(bytes.len()))
    }

    fn as_sub_str(&self, part: &[u8]) -> Value {
        Value(self.0.as_sub_str(part))
    }

    fn from_utf8_bytes(bytes: impl AsRef<[u8]> + Send + 'static) -> Value {
        Value::new_string(Val::from_utf8_bytes(bytes))
    }
}

impl Add for Value {
    type Output = ValR<Value>;

    fn add(self, other: Value) -> ValR<Value> {
        if !matches!(
            (&self.0, &other.0),
            (Val::Num(_), Val::Num(Num::Int(_) | Num::Float(_)))
        ) {
            meter::charge_allocation(size(&other.0));
        }
        if let (Val::TStr(left), Val::TStr(right)) = (&self.0, &other.0) {
            meter::check_string_length(left.len() + right.len());
        }
        wrap_result(self.into_mutable() + other.0)
    }
}

impl Sub for Value {
    type Output = ValR<Value>;

    fn sub(self, other: Value) -> ValR<Value> {
        meter::charge_read(size(&self.0) + size(&other.0));
        wrap_result(self.into_mutable() - other.0)
    }
}

impl Mul for Value {
    type Output = ValR<Value>;

    fn mul(self, other: Value) -> ValR<Value> {
        match (&self.0, &other.0) {
            (Val::TStr(text), times @ Val::Num(_)) | (times @ Val::Num(_), Val::TStr(text)) => {
                let times = jaq_std::ValT::as_f64(times).unwrap_or_default() as usize;
                meter::check_string_length(text.len().max(1).saturating_mul(times));
                meter::charge_allocation(text.len().saturating_mul(times));
            }
            (Val::Num(_), Val::Num(_))
                if shallow_size(&self.0) + shallow_size(&other.0) > MAX_PRODUCT_BYTES =>
            {
                meter::stop(AbortReason::Memory)
            }
            (Val::Num(_), Val::Num(_)) => {
                meter::charge_allocation(shallow_size(&self.0) + shallow_size(&other.0))
            }
            _ => meter::charge_allocation(size(&self.0) + size(&other.0)),
        }
        wrap_result(self.0 * other.0)
    }
}

impl Div for Value {
    type Output = ValR<Value>;

    fn div(self, other: Value) -> ValR<Value> {
        if let (Val::TStr(text), Val::TStr(separator)) = (&self.0, &other.0) {
            meter::charge_allocation(
                text.len()
                    + VALUE_OVERHEAD_BYTES
                        * memchr::memmem::find_iter(text, &separator[..]).count(),
            );
        }
        wrap_result(self.0 / other.0)
    }
}

impl Rem for Value {
    type Output = ValR<Value>;

    fn rem(self, other: Value) -> ValR<Value> {
        wrap_result(self.into_mutable() % other.0)
    }
}

impl Neg for Value {
    type Output = ValR<Value>;

    fn neg(self) -> ValR<Value> {
        wrap_result(-self.into_mutable())
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.count_comparison(other, false);
        self.0 == other.0
    }
}

impl Eq for Value {}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        self.count_comparison(other, true);
        self.0.cmp(&other.0)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromIterator<Value> for Value {
    fn from_iter<I: IntoIterator<Item = Value>>(items: I) -> Value {
        Value(items.into_iter().map(Value::into_member).collect())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value::new_string(Val::utf8_str(text))
    }
}

impl From<Range<Value>> for Value {
    fn from(range: Range<Value>) -> Value {
        Value(Val::from(
            range.start.map(Value::into_member)..range.end.map(Value::into_member),
        ))
    }
}

macro_rules! from_scalars {
    ($($scalar:ty),*) => {$(
        impl From<$scalar> for Value {
            fn from(scalar: $scalar) -> Value {
                Value(Val::from(scalar))
            }
        }
    )*};
}

from_scalars!(bool, isize, usize, f64);
