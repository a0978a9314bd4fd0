//! Decodes row events and their values.
//!
//! The driver's decoder is not used: it lacks MariaDB's compression, and fails on negative times.

use std::borrow::Cow;

use super::cursor::{CORRUPT_EVENT, Cursor, Decoded, has_bit};
use super::json::Json;
use super::numbers::{self, Moment, micros};
use super::table_map::{MapColumn, StorageType, TableMap};

/// A column value from the binlog, a query or a default.
#[derive(Debug, PartialEq)]
pub(in crate::capture) enum Cell<'a> {
    Null,
    /// The bits of an integer, BIT, SET or ENUM. An unsigned value may appear negative.
    Integer(i64),
    Float(f32),
    Double(f64),
    Text(String),
    Bytes(Cow<'a, [u8]>),
    Moment(Moment),
    /// Microseconds: the duration of a TIME, or the time since the epoch of a TIMESTAMP.
    Micros(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::capture) enum Operation {
    Insert,
    Update,
    Delete,
}

const PARTIAL_UPDATE: u8 = 39;

/// Returns the operation of a row event type, or `None` for other event types.
pub(in crate::capture) fn operation(event_type: u8) -> Option<Operation> {
    match event_type {
        23 | 30 | 166 | 169 => Some(Operation::Insert),
        24 | 31 | 167 | 170 | PARTIAL_UPDATE => Some(Operation::Update),
        25 | 32 | 168 | 171 => Some(Operation::Delete),
        _ => None,
    }
}

/// Returns whether a row event was written with `foreign_key_checks` enabled.
pub(in crate::capture) fn checks_foreign_keys(event: &[u8]) -> bool {
    const NO_FOREIGN_KEY_CHECKS: u8 = 2;
    event
        .get(6)
        .is_none_or(|flags| flags & NO_FOREIGN_KEY_CHECKS == 0)
}

/// Returns the row images of a rows event, decompressed if needed. Fails unless they have all
/// columns.
pub(in crate::capture) fn row_bytes<'a>(
    event_type: u8,
    event: &'a [u8],
    map: &TableMap,
) -> Decoded<Cow<'a, [u8]>> {
    let mut cursor = Cursor(event);
    cursor.take(8)?; // The table id and the flags.

    // Version 2 events have extra data, whose length includes its own two bytes.
    if matches!(event_type, 30..=39 | 169..=171) {
        let extra = cursor.uint_le(2)? as usize;
        cursor.take(extra.saturating_sub(2))?;
    }

    let count = Some(cursor.packed()?)
        .filter(|count| *count == map.columns.len())
        .ok_or(CORRUPT_EVENT)?;
    // An update has one column bitmap for its before image, and one for its after image.
    let bitmaps = if operation(event_type) == Some(Operation::Update) {
        2
    } else {
        1
    };
    for _ in 0..bitmaps {
        let present = cursor.take(count.div_ceil(8))?;
        if !(0..count).all(|place| has_bit(present, place)) {
            return Err(
                "lacks some columns, because its session did not have binlog_row_image=FULL",
            );
        }
    }

    // MariaDB's compressed rows events.
    if event_type >= 166 {
        cursor.inflate().map(Cow::Owned)
    } else {
        Ok(Cow::Borrowed(cursor.0))
    }
}

/// Reads row images. An update has a before and an after image per row.
pub(in crate::capture) struct Images<'a> {
    cursor: Cursor<'a>,
    map: &'a TableMap,
    is_partial_update: bool,
    is_partial_after_image: bool,
    /// The JSON columns of the last before image, to which partial updates apply.
    old_json: Vec<&'a [u8]>,
}

impl<'a> Images<'a> {
    pub(in crate::capture) fn new(
        event_type: u8,
        bytes: &'a [u8],
        map: &'a TableMap,
    ) -> Images<'a> {
        Images {
            cursor: Cursor(bytes),
            map,
            is_partial_update: event_type == PARTIAL_UPDATE,
            is_partial_after_image: false,
            old_json: Vec::new(),
        }
    }

    pub(in crate::capture) fn is_at_end(&self) -> bool {
        self.cursor.0.is_empty()
    }

    pub(in crate::capture) fn read(&mut self) -> Decoded<Vec<Cell<'a>>> {
        let columns = &self.map.columns;
        let is_partial_after_image = self.is_partial_after_image;
        self.is_partial_after_image = self.is_partial_update && !is_partial_after_image;
        // Such an image starts with its value options. If their lowest bit is set, a bitmap follows
        // of the JSON columns that hold changes instead of a value.
        let partial = match is_partial_after_image && self.cursor.packed()? & 1 == 1 {
            true => self.cursor.take(self.old_json.len().div_ceil(8))?,
            false => &[],
        };
        let nulls = self.cursor.take(columns.len().div_ceil(8))?;
        let mut cells = Vec::with_capacity(columns.len());
        let mut json = Vec::new();

        for (place, column) in columns.iter().enumerate() {
            let is_null = has_bit(nulls, place);
            let StorageType::Json(width) = column.stored else {
                cells.push(if is_null {
                    Cell::Null
                } else {
                    decode_cell(&mut self.cursor, column)?
                });
                continue;
            };

            let bytes = if is_null {
                &[]
            } else {
                self.cursor.length_prefixed(width.into())?
            };
            let mut text = String::new();

            if has_bit(partial, json.len()) {
                let mut value = Json::parse(self.old_json.get(json.len()).ok_or(CORRUPT_EVENT)?)?;
                value.update(Cursor(bytes))?;
                value.write(&mut text);
            } else {
                Json::parse(bytes)?.write(&mut text);
            }

            json.push(bytes);
            cells.push(if is_null {
                Cell::Null
            } else {
                Cell::Text(text)
            });
        }

        self.old_json = json;
        Ok(cells)
    }
}

fn decode_cell<'a>(cursor: &mut Cursor<'a>, column: &MapColumn) -> Decoded<Cell<'a>> {
    Ok(match column.stored {
        StorageType::Integer(length) => Cell::Integer(cursor.signed(length.into())?),
        StorageType::Float => Cell::Float(f32::from_bits(cursor.uint_le(4)? as u32)),
        StorageType::Double => Cell::Double(f64::from_bits(cursor.uint_le(8)?)),
        StorageType::Decimal(precision, scale) => {
            Cell::Text(numbers::decimal(cursor, precision.into(), scale.into())?)
        }
        StorageType::Bit(bits) => {
            Cell::Integer(cursor.uint_be(usize::from(bits).div_ceil(8))? as i64)
        }
        StorageType::Enum(length) | StorageType::Set(length) => {
            Cell::Integer(cursor.uint_le(length.into())? as i64)
        }
        StorageType::Year => Cell::Integer(
            cursor
                .byte()
                .map(|year| if year == 0 { 0 } else { 1900 + i64::from(year) })?,
        ),
        StorageType::Date => {
            let date = cursor.uint_le(3)?;
            Cell::Moment(Moment {
                year: (date >> 9) as u16,
                month: (date >> 5 & 15) as u8,
                day: (date & 31) as u8,
                micros: 0,
            })
        }
        StorageType::Time(Some(digits)) => {
            Cell::Micros(numbers::unpack_time(read_packed_time(cursor, 3, digits)?))
        }
        StorageType::DateTime(Some(digits)) => Cell::Moment(numbers::unpack_datetime(
            read_packed_time(cursor, 5, digits)?,
        )),
        StorageType::Timestamp(Some(digits)) => {
            let seconds = cursor.uint_be(4)? as i64;
            let length = digits.div_ceil(2);
            Cell::Micros(
                seconds * 1_000_000
                    + cursor.uint_be(length.into())? as i64 * 100_i64.pow(3 - u32::from(length)),
            )
        }
        StorageType::Time(None) => Cell::Micros(decode_hhmmss(cursor.signed(3)?)),
        StorageType::DateTime(None) => {
            let digits = cursor.signed(8)?;
            let date = digits / 1_000_000;
            let micros = decode_hhmmss(digits % 1_000_000);
            Cell::Moment(Moment {
                year: (date / 10_000) as u16,
                month: (date / 100 % 100) as u8,
                day: (date % 100) as u8,
                micros,
            })
        }
        StorageType::Timestamp(None) => Cell::Micros(cursor.uint_le(4)? as i64 * 1_000_000),
        StorageType::Char(max_bytes) | StorageType::VarChar(max_bytes) => bytes(
            cursor.length_prefixed(if max_bytes > 255 { 2 } else { 1 })?,
            column,
        )?,
        StorageType::Blob(width)
        | StorageType::Json(width)
        | StorageType::Geometry(width)
        | StorageType::Vector(width) => bytes(cursor.length_prefixed(width.into())?, column)?,
    })
}

fn bytes<'a>(bytes: &'a [u8], column: &MapColumn) -> Decoded<Cell<'a>> {
    Ok(Cell::Bytes(match bytes {
        [0, plain @ ..] if column.is_compressed => plain.into(),
        [_, ..] if column.is_compressed => Cursor(bytes).inflate()?.into(),
        _ => bytes.into(),
    }))
}

/// Reads the whole seconds and their fraction as one number, which is stored with a bias.
fn read_packed_time(cursor: &mut Cursor<'_>, whole_length: u8, digits: u8) -> Decoded<i64> {
    let fraction_length = digits.div_ceil(2);
    let length = whole_length + digits.div_ceil(2);
    let number = cursor
        .uint_be(length.into())?
        .wrapping_sub(1 << (8 * length - 1)) as i64;
    let whole = number.unsigned_abs() >> (8 * fraction_length);
    let fraction = number.unsigned_abs() & ((1 << (8 * fraction_length)) - 1);
    Ok(
        (((whole << 24) | (fraction * 100_u64.pow(3 - u32::from(fraction_length)))) as i64)
            .wrapping_mul(number.signum()),
    )
}

fn decode_hhmmss(digits: i64) -> i64 {
    micros(digits / 10_000, digits / 100 % 100, digits % 100, 0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn map(types: &[u8], details: &[u8]) -> Decoded<TableMap> {
        let head = [0, 0, 0, 0, 0, 0, 0, 0, 1, b'd', 0, 1, b't', 0];
        TableMap::parse(
            &[
                &head[..],
                &[types.len() as u8],
                types,
                &[details.len() as u8],
                details,
                &[0],
            ]
            .concat(),
            false,
        )
    }

    #[test]
    fn a_negative_time_keeps_its_fraction() {
        let map = map(&[19], &[2]).unwrap();
        assert_eq!(
            Images::new(30, &[0, 0x7f, 0xff, 0xfe, 0xf6], &map)
                .read()
                .unwrap(),
            [Cell::Micros(-1_100_000)]
        );
    }

    proptest! {
        #[test]
        fn arbitrary_rows_never_panic(
            code in prop::sample::select(vec![1, 7, 8, 10, 11, 12, 15, 16, 17, 18, 19, 140, 245, 246, 252, 254]),
            details in prop::array::uniform2(0u8..9),
            bytes in prop::collection::vec(prop_oneof![0u8..16, any::<u8>()], 0..60),
        ) {
            if let Ok(map) = map(&[code], &details) {
                let mut images = Images::new(PARTIAL_UPDATE, &bytes, &map);
                while images.read().is_ok() {}
            }
            let _ = Json::parse(&bytes);
        }
    }
}
