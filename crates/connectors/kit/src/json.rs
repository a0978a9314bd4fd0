//! Writes the JSON that sinks send. Nulls are kept: the converter has applied any defaults.

use ottla_connect_api::{Data, Result, Schema, Value};
use ottla_data::json::{Decimals, Style, write_plain};

/// Appends data as single-line JSON. Decimals are Base64 unless `has_numeric_decimals` is set.
pub fn write(data: &Data, has_numeric_decimals: bool, out: &mut Vec<u8>) -> Result<()> {
    let decimals = if has_numeric_decimals {
        Decimals::Numeric
    } else {
        Decimals::Base64
    };
    write_plain(
        out,
        data,
        Style {
            decimals,
            replace_null_with_default: false,
            ..Style::default()
        },
    )
}

/// Appends one JSON value, writing decimals as numbers.
pub fn write_value(schema: Option<&Schema>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    Style {
        decimals: Decimals::Numeric,
        replace_null_with_default: false,
        ..Style::default()
    }
    .write(out, schema, value)
}
