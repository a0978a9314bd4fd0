//! Upper limits on the size and cost of schemas and records. See `docs/reference/limits.md`.

use crate::model::{Dependency, SchemaError};

/// The maximum size of a schema's text. Well above the broker's default record limit of 1 MiB.
pub const TEXT_BYTES: usize = 8 << 20;
/// The maximum size of a schema together with all its dependencies.
pub const TOTAL_BYTES: usize = 32 << 20;
/// The maximum number of schemas that one schema references, directly or not.
pub const DEPENDENCIES: usize = 1_000;
/// The maximum nesting of types and values. It fits a 2 MiB stack, even in a debug build.
pub const DEPTH: usize = 100;
/// The maximum number of reachable subschemas in a JSON Schema, including its dependencies.
pub const JSON_SUBSCHEMAS: usize = 250_000;
/// The maximum length of a JSON Schema `$ref` or `$id`, including its base URI.
pub const JSON_URI_BYTES: usize = 2_048;
/// The maximum steps of a JSON Schema comparison: about one per subschema pair or difference.
pub const JSON_COMPARE_STEPS: usize = 2_000_000;
/// The maximum total size of the messages from one JSON Schema comparison. The rest is omitted.
pub const JSON_REPORT_BYTES: usize = 1 << 20;
/// The maximum number of backtracks in one JSON Schema pattern match.
pub const JSON_BACKTRACKS: usize = 100_000;
/// The maximum number of JSON bytes copied to locate a validation error.
pub const JSON_ERROR_BYTES: usize = 16 << 20;
/// The maximum estimated number of regex states across all patterns of a JSON Schema.
pub const JSON_PATTERN_STATES: usize = 5_000_000;
/// The maximum recursion depth of JSON Schema validation: the record's depth times the longest
/// chain of subschemas applied to one value through `$ref`, `allOf` and similar keywords.
pub const JSON_VALIDATION_DEPTH: usize = 600;
/// The maximum number of `unevaluatedProperties` or `unevaluatedItems` subschemas in one chain,
/// following `contains` too. Each revalidates the rest of the chain, which can double the time.
pub const JSON_UNEVALUATED_DEPTH: usize = 12;
/// The maximum total of subschemas and properties that `unevaluated` keywords depend on.
pub(crate) const JSON_UNEVALUATED_INPUTS: usize = 2_000_000;

/// Returns the step budget for validating `size` bytes of JSON. A step is about one value access.
pub(crate) fn json_validation_steps(size: usize) -> usize {
    size.saturating_mul(200)
        .saturating_add(5_000_000)
        .min(200_000_000)
}

/// Returns the maximum number of JSON subschemas applied to one value. References can apply the
/// same subschema many times, and that cost repeats for every item in a record.
pub const fn max_applied_subschemas(subschemas: usize) -> usize {
    10 * subschemas + 10_000
}

/// The maximum nesting of Avro values, and of named types during a comparison. Used instead of
/// [`DEPTH`]. A union counts as a level, so a linked list may have 499 nodes.
pub const AVRO_DEPTH: usize = 1_000;
/// The maximum number of Avro types, fields and values visited per default check or comparison.
pub const AVRO_STEPS: usize = 2_000_000;
/// The maximum number of incompatibilities reported by one Avro comparison.
pub const AVRO_INCOMPATIBILITIES: usize = 1_000;
/// The maximum length in bytes of an Avro full name, field name or enum symbol.
pub const AVRO_NAME_BYTES: usize = 4_096;
/// The maximum length of a number in Avro JSON. Decimals with a larger scale are treated as bytes.
pub const AVRO_DIGITS: usize = 1_000;

/// Returns the maximum converted size of an Avro record of `size` bytes. A limit is needed because
/// nulls, empty records and defaults produce output without consuming input.
pub const fn avro_converted_bytes(size: usize) -> usize {
    size.saturating_mul(256).saturating_add(8 << 20)
}

/// Returns the field and item limit for resolving `size` bytes of Avro or reading them for Connect.
pub const fn max_avro_values(size: usize) -> usize {
    size.saturating_mul(4).saturating_add(1_000_000)
}

pub(crate) fn check_size(text: &str, dependencies: &[Dependency]) -> Result<(), SchemaError> {
    let total = text.len()
        + dependencies
            .iter()
            .map(|dependency| dependency.text.len())
            .sum::<usize>();

    let excess = if text.len() > TEXT_BYTES {
        format!(
            "the schema has {} bytes, and the limit is {TEXT_BYTES}",
            text.len()
        )
    } else if dependencies.len() > DEPENDENCIES {
        format!(
            "the schema refers to {} other schemas, and the limit is {DEPENDENCIES}",
            dependencies.len()
        )
    } else if total > TOTAL_BYTES {
        format!("the schema and its references have {total} bytes, and the limit is {TOTAL_BYTES}")
    } else {
        return Ok(());
    };

    Err(SchemaError::TooLarge(excess))
}
