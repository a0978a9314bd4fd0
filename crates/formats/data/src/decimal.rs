//! Converts decimals to and from bytes. The scale is stored in the schema.
//!
//! Source: `Decimal`.

use ottla_java::decimal::{self, MAX_SCALE};

use crate::{BigDecimal, ConnectError, Result, Schema};

/// Large enough for PostgreSQL's longest number, which takes 61,229 bytes.
const MAX_BYTES: usize = 65_536;

fn scale_of(schema: &Schema) -> Result<i64> {
    let scale =
        i64::from(schema.scale().ok_or_else(|| {
            ConnectError::data("Invalid Decimal schema: scale parameter not found.")
        })?);
    if scale.unsigned_abs() > MAX_SCALE {
        return Err(ConnectError::data(format!(
            "Invalid Decimal schema: the scale {scale} is beyond the limit of {MAX_SCALE}."
        )));
    }
    Ok(scale)
}

/// Returns the unscaled value in two's complement.
///
/// Differs: Java rejects a scale other than the schema's. Here that is an error only if it rounds.
pub(crate) fn to_bytes(schema: &Schema, number: &BigDecimal) -> Result<Vec<u8>> {
    let scale = number.fractional_digit_count();
    let wanted = scale_of(schema)?;
    if scale == wanted {
        return Ok(decimal::to_bytes(number));
    }
    match (scale.unsigned_abs() <= MAX_SCALE)
        .then(|| decimal::set_scale(number, wanted))
        .flatten()
    {
        Some(scaled) => Ok(decimal::to_bytes(&scaled)),
        None => Err(ConnectError::data(format!(
            "Decimal value has mismatching scale for given Decimal schema. Schema has scale \
             {wanted}, value has scale {scale}."
        ))),
    }
}

pub(crate) fn from_bytes(schema: &Schema, bytes: &[u8]) -> Result<BigDecimal> {
    if bytes.is_empty() || bytes.len() > MAX_BYTES {
        return Err(ConnectError::data(format!(
            "the decimal has {} bytes, and must have 1 to {MAX_BYTES}",
            bytes.len()
        )));
    }
    Ok(decimal::from_bytes(bytes, scale_of(schema)?))
}
