//! Decodes MySQL's packed decimal and time formats, used in rows and in JSON.

use std::fmt::Write;

use super::cursor::{CORRUPT_EVENT, Cursor, Decoded};

/// A date and a time of day. The month and the day may be zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::capture) struct Moment {
    pub(in crate::capture) year: u16,
    pub(in crate::capture) month: u8,
    pub(in crate::capture) day: u8,
    pub(in crate::capture) micros: i64,
}

pub(in crate::capture) fn micros(hours: i64, minutes: i64, seconds: i64, fraction: i64) -> i64 {
    ((hours * 60 + minutes) * 60 + seconds) * 1_000_000 + fraction
}

/// Unpacks a time, whose low 24 bits are microseconds.
pub(super) fn unpack_time(packed: i64) -> i64 {
    let whole = (packed.unsigned_abs() >> 24) as i64;
    let fraction = (packed.unsigned_abs() & 0xff_ffff) as i64;
    packed.signum() * micros(whole >> 12 & 0x3ff, whole >> 6 & 63, whole & 63, fraction)
}

pub(super) fn unpack_datetime(packed: i64) -> Moment {
    let date = packed >> 41;
    let months = packed >> 46;
    Moment {
        year: (months / 13) as u16,
        month: (months % 13) as u8,
        day: (date & 31) as u8,
        micros: unpack_time(packed & ((1 << 41) - 1)),
    }
}

/// Decodes a packed decimal: nine digits per four bytes, with all bits inverted if negative.
pub(super) fn decimal(cursor: &mut Cursor<'_>, precision: usize, scale: usize) -> Decoded<String> {
    const BYTES_PER_DIGIT_COUNT: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

    let whole = precision.checked_sub(scale).ok_or(CORRUPT_EVENT)?;
    let is_negative = cursor.0.first().ok_or(CORRUPT_EVENT)? & 0x80 == 0;
    let mut digits = String::with_capacity(precision);
    let groups = [whole % 9]
        .into_iter()
        .chain(std::iter::repeat_n(9, whole / 9 + scale / 9))
        .chain([scale % 9]);

    for count in groups.filter(|count| *count > 0) {
        let bits = 8 * BYTES_PER_DIGIT_COUNT[count];
        // The top bit of the first group is flipped, to hold the sign.
        let sign = if digits.is_empty() {
            1 << (bits - 1)
        } else {
            0
        };
        let group = cursor.uint_be(BYTES_PER_DIGIT_COUNT[count])?
            ^ sign
            ^ if is_negative { (1 << bits) - 1 } else { 0 };
        let _ = write!(digits, "{group:0count$}");
    }

    let (whole, fraction) = digits.split_at(whole);
    let whole = Some(whole.trim_start_matches('0'))
        .filter(|whole| !whole.is_empty())
        .unwrap_or("0");
    Ok([
        if is_negative { "-" } else { "" },
        whole,
        if scale > 0 { "." } else { "" },
        fraction,
    ]
    .concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decimal_has_its_sign_and_all_digits_of_its_scale() {
        let bytes = [0x81, 0x0d, 0xfb, 0x38, 0xd2, 0x04, 0xd2];
        assert_eq!(
            decimal(&mut Cursor(&bytes), 14, 4).unwrap(),
            "1234567890.1234"
        );
        assert_eq!(
            decimal(&mut Cursor(&bytes.map(|byte| !byte)), 14, 4).unwrap(),
            "-1234567890.1234"
        );
        assert_eq!(decimal(&mut Cursor(&[0x85]), 2, 2).unwrap(), "0.05");
    }
}
