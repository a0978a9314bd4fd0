//! The bytes of a decimal whose schema has its scale.
//!
//! Source: `Decimal`.

use bigdecimal::num_bigint::BigInt;
use ottla_java::decimal::MAX_SCALE;

use crate::{BigDecimal, ConnectError, Result, Schema};

/// PostgreSQL's longest number has 61,229 bytes.
const MAX_BYTES: usize = 65_536;

fn scale_of(schema: &Schema) -> Result<i64> {
    let scale = i64::from(schema.scale().ok_or_else(|| ConnectError::data("Invalid Decimal schema: scale parameter not found."))?);
    if scale.unsigned_abs() > MAX_SCALE {
        return Err(ConnectError::data(format!("Invalid Decimal schema: the scale {scale} is beyond the limit of {MAX_SCALE}.")));
    }
    Ok(scale)
}

/// Returns the unscaled value in two's complement.
///
/// Differs: Java refuses a value whose scale is not the schema's. Here it is refused only if the
/// schema's scale would lose a digit.
pub(crate) fn to_bytes(schema: &Schema, number: &BigDecimal) -> Result<Vec<u8>> {
    let ((unscaled, scale), wanted) = (number.as_bigint_and_scale(), scale_of(schema)?);
    if scale == wanted {
        return Ok(unscaled.to_signed_bytes_be());
    }
    match (scale.unsigned_abs() <= MAX_SCALE).then(|| number.with_scale(wanted)) {
        Some(scaled) if scaled == *number => Ok(scaled.as_bigint_and_scale().0.to_signed_bytes_be()),
        _ => Err(ConnectError::data(format!(
            "Decimal value has mismatching scale for given Decimal schema. Schema has scale {wanted}, value has scale {scale}."
        ))),
    }
}

pub(crate) fn from_bytes(schema: &Schema, bytes: &[u8]) -> Result<BigDecimal> {
    if bytes.is_empty() || bytes.len() > MAX_BYTES {
        return Err(ConnectError::data(format!("it has {} bytes, and must have 1 to {MAX_BYTES}", bytes.len())));
    }
    Ok(BigDecimal::new(BigInt::from_signed_bytes_be(bytes), scale_of(schema)?))
}
