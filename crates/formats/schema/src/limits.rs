//! Upper limits on the size and cost of schemas and records. See `docs/registry/limits.md`.

use crate::model::{Dependency, SchemaError};

/// The maximum size of a schema's text. A broker accepts records of 1 MiB by default.
pub const TEXT_BYTES: usize = 8 << 20;
/// The maximum size of a schema together with all its dependencies.
pub const TOTAL_BYTES: usize = 32 << 20;
/// The maximum number of schemas that one schema references, directly or not.
pub const DEPENDENCIES: usize = 1_000;
/// The maximum nesting of types and values. It fits a 2 MiB stack, even in a debug build.
pub const DEPTH: usize = 100;
/// JSON Schema: the subschemas that a schema reaches, those of its dependencies included.
pub const JSON_SUBSCHEMAS: usize = 250_000;
/// JSON Schema: the bytes of a `$ref` or an `$id`, together with its base.
pub const JSON_URI_BYTES: usize = 2_048;
/// The maximum steps of a JSON Schema comparison: about one per subschema pair or difference.
pub const JSON_COMPARE_STEPS: usize = 2_000_000;
/// JSON Schema: the bytes of messages after which a comparison lists no further differences.
pub const JSON_REPORT_BYTES: usize = 1 << 20;
/// JSON Schema: how often one match of a pattern may backtrack.
pub const JSON_BACKTRACKS: usize = 100_000;
/// The maximum number of JSON bytes copied to locate a validation error.
pub const JSON_ERROR_BYTES: usize = 16 << 20;
/// JSON Schema: the estimated states of all the patterns that a validator compiles.
pub const JSON_PATTERN_STATES: usize = 5_000_000;
/// JSON Schema: the depth of a validated record, times the longest chain of subschemas that apply
/// to one value through `$ref`, `allOf` and the like.
pub const JSON_VALIDATION_DEPTH: usize = 600;
/// JSON Schema: the subschemas with `unevaluatedProperties` or `unevaluatedItems` on one such
/// chain, which here also leads through `contains`. Each validates those after it again to learn
/// what they evaluated, which can double the time.
pub const JSON_UNEVALUATED_DEPTH: usize = 12;
/// The maximum total of subschemas and properties that `unevaluated` keywords depend on.
pub(crate) const JSON_UNEVALUATED_INPUTS: usize = 2_000_000;

/// Returns the step budget for validating `size` bytes of JSON. A step is about one value access.
pub(crate) fn json_validation_steps(size: usize) -> usize {
    size.saturating_mul(200).saturating_add(5_000_000).min(200_000_000)
}

/// JSON Schema: returns how many subschemas may apply to one value of a record. References can
/// apply one many times, and each item of a record pays for that again.
pub const fn max_applied_subschemas(subschemas: usize) -> usize {
    10 * subschemas + 10_000
}

/// Avro: how deep the values of a record nest, and how deep a comparison follows types by name. It
/// replaces [`DEPTH`] there. A union counts as a level, so a linked list may have 499 nodes.
pub const AVRO_DEPTH: usize = 1_000;
/// Avro: the types, fields and values that checking the defaults, or comparing two schemas, visits.
pub const AVRO_STEPS: usize = 2_000_000;
/// Avro: the incompatibilities that one comparison reports. It leaves out further ones.
pub const AVRO_INCOMPATIBILITIES: usize = 1_000;
/// Avro: the bytes of a full name, of a field's name and of a symbol.
pub const AVRO_NAME_BYTES: usize = 4_096;
/// Avro: the characters of a number in JSON. A decimal of a higher scale counts as bytes.
pub const AVRO_DIGITS: usize = 1_000;

/// Avro: returns the bytes to which a record of `size` bytes may grow when it is converted. Nulls and
/// empty records take no bytes, and defaults no text, so the input alone sets no bound.
pub const fn avro_converted_bytes(size: usize) -> usize {
    size.saturating_mul(256).saturating_add(8 << 20)
}

/// Returns the maximum number of fields and items to decode from an Avro record of `size` bytes.
pub const fn max_avro_values(size: usize) -> usize {
    size.saturating_mul(4).saturating_add(1_000_000)
}

pub(crate) fn check_size(text: &str, dependencies: &[Dependency]) -> Result<(), SchemaError> {
    let total = text.len() + dependencies.iter().map(|dependency| dependency.text.len()).sum::<usize>();
    let excess = if text.len() > TEXT_BYTES {
        format!("the schema has {} bytes, and the limit is {TEXT_BYTES}", text.len())
    } else if dependencies.len() > DEPENDENCIES {
        format!("the schema refers to {} other schemas, and the limit is {DEPENDENCIES}", dependencies.len())
    } else if total > TOTAL_BYTES {
        format!("the schema and its references have {total} bytes, and the limit is {TOTAL_BYTES}")
    } else {
        return Ok(());
    };
    Err(SchemaError::TooLarge(excess))
}
