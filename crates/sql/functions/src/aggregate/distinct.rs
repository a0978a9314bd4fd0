//! `COUNT_DISTINCT`.
//!
//! The state is an INT array. For small groups it holds sorted value hashes, so the count is exact
//! barring collisions. At full length it holds HyperLogLog registers, six per INT.

use std::sync::Arc;

use md5::{Digest, Md5};
use ottla_sql_language::{SqlResult, SqlType, Value};

use crate::arguments::{Arguments, items};
use crate::failure::Outcome;
use crate::function::{AggregateImpl, AggregateSetup, Fold};

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const FULL_LENGTH: usize = REGISTERS.div_ceil(6);

pub(super) fn count(_: &AggregateSetup) -> SqlResult<AggregateImpl> {
    AggregateImpl::new(SqlType::array(SqlType::Integer), SqlType::BigInt, Distinct)
}

struct Distinct;

/// Stored states depend on this hash, so it must stay as it is.
fn hash(value: &Value) -> [u8; 16] {
    let mut digest = Md5::new();
    match value {
        Value::Null => return [0; 16],
        Value::Boolean(value) => digest.update([u8::from(*value)]),
        Value::Integer(number) | Value::Date(number) | Value::Time(number) => {
            digest.update(number.to_be_bytes())
        }
        Value::BigInt(number) | Value::Timestamp(number) => digest.update(number.to_be_bytes()),
        Value::Double(number) => {
            digest.update(if number.is_nan() { f64::NAN } else { *number }.to_be_bytes())
        }
        Value::Decimal(number) => digest.update(number.to_plain_string()),
        Value::String(text) => digest.update(text.as_bytes()),
        Value::Bytes(bytes) => digest.update(bytes),
        Value::Array(items) | Value::Struct(items) => {
            items.iter().for_each(|item| digest.update(hash(item)))
        }
        Value::Map(entries) => {
            let mut hashes: Vec<_> = entries
                .iter()
                .map(|(key, value)| [hash(key), hash(value)])
                .collect();
            hashes.sort_unstable();
            hashes.iter().flatten().for_each(|hash| digest.update(hash));
        }
    }

    digest.finalize().into()
}

fn word(value: &Value) -> i32 {
    value.as_i64().unwrap_or(0) as i32
}

fn read_register(words: &[Value], index: usize) -> i32 {
    word(&words[index / 6]) >> (index % 6 * 5) & 31
}

fn raise_register(words: &mut Arc<[Value]>, index: usize, rank: i32) {
    let old = read_register(words, index);
    if rank > old {
        let raised = word(&words[index / 6]) + ((rank - old) << (index % 6 * 5));
        Arc::make_mut(words)[index / 6] = raised.into();
    }
}

/// Adds a hash to the state: to its registers, or to its sorted hashes, which become registers when
/// they reach `FULL_LENGTH`.
fn offer(words: &mut Arc<[Value]>, hash: i32) {
    if words.len() >= FULL_LENGTH {
        let rank = (hash << INDEX_BITS).leading_zeros().min(32 - INDEX_BITS) + 1;
        raise_register(
            words,
            (hash as u32 >> (32 - INDEX_BITS)) as usize,
            rank as i32,
        );
    } else if let Err(at) = words.binary_search_by_key(&hash, word) {
        let (lower, higher) = words.split_at(at);
        let hashes: Arc<[Value]> = lower
            .iter()
            .cloned()
            .chain([Value::Integer(hash)])
            .chain(higher.iter().cloned())
            .collect();
        if hashes.len() < FULL_LENGTH {
            *words = hashes;
        } else {
            *words = vec![Value::Integer(0); FULL_LENGTH].into();
            hashes.iter().for_each(|hash| offer(words, word(hash)));
        }
    }
}

impl Fold for Distinct {
    fn init(&self) -> Value {
        Value::array([])
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        if let (Value::Array(words), false) = (state, arguments.get(0).is_null()) {
            offer(words, u128::from_be_bytes(hash(arguments.get(0))) as i32);
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        let shorter = if items(other).len() > items(state).len() {
            std::mem::replace(state, other.clone())
        } else {
            other.clone()
        };
        let (Value::Array(words), shorter) = (state, items(&shorter)) else {
            return Ok(());
        };
        if shorter.len() < FULL_LENGTH {
            shorter.iter().for_each(|hash| offer(words, word(hash)));
        } else {
            (0..REGISTERS)
                .for_each(|index| raise_register(words, index, read_register(shorter, index)));
        }
        Ok(())
    }

    fn result(&self, state: &Value) -> Value {
        let words = items(state);
        if words.len() < FULL_LENGTH {
            return Value::BigInt(words.len() as i64);
        }
        let mut ranks = [0_u32; 32];
        (0..REGISTERS).for_each(|index| ranks[read_register(words, index) as usize] += 1);
        Value::BigInt(estimate(&ranks).round() as i64)
    }
}

/// Ertl's HyperLogLog estimator over the rank histogram. Needs no bias correction table.
fn estimate(ranks: &[u32; 32]) -> f64 {
    let all = REGISTERS as f64;
    let mut power = f64::from(ranks[0]) / all;
    let mut of_empty = power;
    for doubling in 0..32 {
        power *= power;
        of_empty += power * f64::from(1_u32 << doubling);
    }
    let of_others = ranks[1..]
        .iter()
        .rev()
        .fold(0.0, |sum, count| (sum + f64::from(*count)) / 2.0);
    all * all / (2.0 * std::f64::consts::LN_2 * (all * of_empty + of_others))
}
