//! Estimates the memory usage of values, for queries with a memory limit.

use bigdecimal::BigDecimal;
use ottla_sql_language::Value;

/// Estimates a value's memory usage. Shared allocations are counted in full.
pub fn bytes_of(value: &Value) -> usize {
    /// `Arc` reference counts plus allocator overhead.
    const ALLOCATION_OVERHEAD: usize = 32;
    /// The per-entry overhead of a map: its hash and index slot.
    const ENTRY_OVERHEAD: usize = 24;
    let held = match value {
        Value::Decimal(number) => {
            size_of::<BigDecimal>() + number.as_bigint_and_scale().0.bits() as usize / 8
        }
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(items) | Value::Struct(items) => items.iter().map(bytes_of).sum(),
        Value::Map(entries) => entries
            .iter()
            .map(|(name, item)| ENTRY_OVERHEAD + bytes_of(name) + bytes_of(item))
            .sum(),
        _ => return size_of::<Value>(),
    };
    size_of::<Value>() + ALLOCATION_OVERHEAD + held
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_value_includes_its_parts() {
        let text = Value::from("x".repeat(1000));
        let nested = Value::array([Value::map([(text.clone(), Value::structure([text]))])]);
        assert!((2000..2600).contains(&bytes_of(&nested)));
    }
}
