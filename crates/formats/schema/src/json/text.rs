//! Parses JSON like Confluent's registry, which determines a schema's canonical text and id.

use std::hash::{DefaultHasher, Hash, Hasher};

use num_bigint::Sign;
use ottla_java::json::{self, Dialect, SyntaxError};
use ottla_wire::common::errors::escaped_excerpt;

use super::decimal;

pub(super) type Json = json::Json<'static>;
pub(super) type Members = json::Members<'static>;

pub(super) fn dialect(max_depth: usize) -> Dialect {
    Dialect {
        has_nan: true,
        max_depth,
        ..Dialect::STANDARD
    }
}

/// Formats numbers like `BigDecimal`. This affects only exponents, -0 and very small fractions.
///
/// `keeps_signs` preserves -0.0, which differs from 0.0 when read as a double.
pub(super) fn normalize_numbers(
    mut root: json::Json<'_>,
    keeps_signs: bool,
) -> Result<json::Json<'_>, SyntaxError> {
    let mut refused = None;
    root.edit(&mut |value| {
        if let json::Json::Number(text) = value
            && (text.contains(['e', 'E']) || text.starts_with("-0") || text.starts_with("0.000000"))
        {
            match decimal::parse(text) {
                Some(number)
                    if keeps_signs && text.starts_with("-0.") && number.sign() == Sign::NoSign => {}
                Some(number) => *text = ottla_java::decimal::to_java_string(&number).into(),
                None => {
                    refused = Some(format!(
                        "the exponent of {} is out of range",
                        escaped_excerpt(text)
                    ))
                }
            }
        }
    });

    refused.map_or(Ok(root), |reason| {
        Err(SyntaxError {
            reason: reason.into(),
            is_too_deep: false,
        })
    })
}

pub(super) fn fingerprint(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}
