//! The table map event: column types, and with `binlog_row_metadata=FULL` column names.

use super::cursor::{CORRUPT_EVENT, Cursor, Decoded, has_bit};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::capture) enum StorageType {
    /// The width in bytes.
    Integer(u8),
    Float,
    Double,
    /// The precision and scale.
    Decimal(u8, u8),
    /// The width in bits.
    Bit(u16),
    Year,
    Date,
    /// The fractional-second precision, or `None` for the formats before MySQL 5.6.
    Time(Option<u8>),
    DateTime(Option<u8>),
    Timestamp(Option<u8>),
    /// The maximum length in bytes.
    Char(u16),
    VarChar(u16),
    /// The width in bytes.
    Enum(u8),
    Set(u8),
    /// The width of the length prefix, in bytes.
    Blob(u8),
    Json(u8),
    Geometry(u8),
    Vector(u8),
}

#[derive(Clone, Debug)]
pub(in crate::capture) struct MapColumn {
    pub(in crate::capture) stored: StorageType,
    /// MariaDB's attribute COMPRESSED.
    pub(super) is_compressed: bool,
    pub(in crate::capture) is_optional: bool,
    /// This and the following fields require `binlog_row_metadata=FULL`.
    pub(in crate::capture) name: String,
    pub(in crate::capture) is_unsigned: bool,
    pub(in crate::capture) is_point: bool,
    pub(in crate::capture) collation: Option<usize>,
    pub(in crate::capture) labels: Vec<Vec<u8>>,
}

#[derive(Debug, Default)]
pub(in crate::capture) struct TableMap {
    pub(in crate::capture) columns: Vec<MapColumn>,
    pub(in crate::capture) has_text_fields: bool,
    pub(in crate::capture) primary_key: Vec<usize>,
}

/// Returns the table id that row events refer to.
pub(in crate::capture) fn table_number(event: &[u8]) -> Decoded<u64> {
    Cursor(event).uint_le(6)
}

fn read_qualified_name(cursor: &mut Cursor<'_>) -> Decoded<[String; 2]> {
    cursor.take(8)?;
    let mut name = || -> Decoded<String> {
        let name = String::from_utf8_lossy(cursor.length_prefixed(1)?).into_owned();
        cursor.byte().map(|_| name)
    };
    Ok([name()?, name()?])
}

pub(in crate::capture) fn table_name(event: &[u8]) -> Decoded<[String; 2]> {
    read_qualified_name(&mut Cursor(event))
}

impl TableMap {
    pub(in crate::capture) fn parse(event: &[u8], is_mariadb: bool) -> Decoded<TableMap> {
        let mut cursor = Cursor(event);
        read_qualified_name(&mut cursor)?;
        let types = cursor.packed_bytes()?;
        let mut details = Cursor(cursor.packed_bytes()?);
        let nullable = cursor.take(types.len().div_ceil(8))?;
        let mut map = TableMap {
            columns: Vec::new(),
            has_text_fields: false,
            primary_key: Vec::new(),
        };

        for (place, code) in types.iter().enumerate() {
            map.columns.push(MapColumn {
                stored: decode_storage_type(*code, &mut details)?,
                // MariaDB's compressed BLOB and VARCHAR.
                is_compressed: matches!(code, 140 | 141),
                is_optional: has_bit(nullable, place),
                name: String::new(),
                is_unsigned: false,
                is_point: false,
                collation: None,
                labels: Vec::new(),
            });
        }

        while !cursor.0.is_empty() {
            map.add_metadata(cursor.byte()?, Cursor(cursor.packed_bytes()?), is_mariadb)?;
        }

        if map.columns.is_empty() || map.primary_key.iter().any(|place| *place >= types.len()) {
            Err(CORRUPT_EVENT)
        } else {
            Ok(map)
        }
    }

    /// Applies one optional metadata field. Each field covers only columns of certain types.
    fn add_metadata(&mut self, field: u8, mut values: Cursor<'_>, is_mariadb: bool) -> Decoded<()> {
        const SIGNEDNESS: u8 = 1;
        const DEFAULT_CHARSET: u8 = 2;
        const COLUMN_CHARSET: u8 = 3;
        const COLUMN_NAME: u8 = 4;
        const SET_STR_VALUE: u8 = 5;
        const ENUM_STR_VALUE: u8 = 6;
        const GEOMETRY_TYPE: u8 = 7;
        const SIMPLE_PRIMARY_KEY: u8 = 8;
        const PRIMARY_KEY_WITH_PREFIX: u8 = 9;
        const ENUM_AND_SET_DEFAULT_CHARSET: u8 = 10;
        const ENUM_AND_SET_COLUMN_CHARSET: u8 = 11;

        let is_listed = |column: &&mut MapColumn| match column.stored {
            _ if field == COLUMN_NAME => true,
            StorageType::Integer(_)
            | StorageType::Float
            | StorageType::Double
            | StorageType::Decimal(..)
            | StorageType::Year => field == SIGNEDNESS,
            StorageType::Char(_)
            | StorageType::VarChar(_)
            | StorageType::Blob(_)
            | StorageType::Vector(_) => matches!(field, DEFAULT_CHARSET | COLUMN_CHARSET),
            StorageType::Geometry(_) => {
                field == GEOMETRY_TYPE
                    || is_mariadb && matches!(field, DEFAULT_CHARSET | COLUMN_CHARSET)
            }
            StorageType::Set(_) => matches!(
                field,
                SET_STR_VALUE | ENUM_AND_SET_DEFAULT_CHARSET | ENUM_AND_SET_COLUMN_CHARSET
            ),
            StorageType::Enum(_) => matches!(
                field,
                ENUM_STR_VALUE | ENUM_AND_SET_DEFAULT_CHARSET | ENUM_AND_SET_COLUMN_CHARSET
            ),
            _ => false,
        };

        let mut listed: Vec<_> = self.columns.iter_mut().filter(is_listed).collect();
        self.has_text_fields |= field == COLUMN_NAME;

        match field {
            // A default collation, followed by the columns that use a different one.
            DEFAULT_CHARSET | ENUM_AND_SET_DEFAULT_CHARSET => {
                let default = values.packed()?;
                listed
                    .iter_mut()
                    .for_each(|column| column.collation = Some(default));
                while !values.0.is_empty() {
                    let column = listed.get_mut(values.packed()?).ok_or(CORRUPT_EVENT)?;
                    column.collation = Some(values.packed()?);
                }
            }
            SIMPLE_PRIMARY_KEY | PRIMARY_KEY_WITH_PREFIX => {
                while !values.0.is_empty() {
                    self.primary_key.push(values.packed()?);
                    if field == PRIMARY_KEY_WITH_PREFIX {
                        let _prefix_length = values.packed()?;
                    }
                }
            }
            _ => {
                for (place, column) in listed.into_iter().enumerate() {
                    match field {
                        // This bitmap begins with the highest bit of each byte.
                        SIGNEDNESS => column.is_unsigned = has_bit(values.0, place ^ 7),
                        COLUMN_CHARSET | ENUM_AND_SET_COLUMN_CHARSET => {
                            column.collation = Some(values.packed()?)
                        }
                        COLUMN_NAME => {
                            column.name =
                                String::from_utf8_lossy(values.packed_bytes()?).into_owned()
                        }
                        SET_STR_VALUE | ENUM_STR_VALUE => {
                            column.labels = (0..values.packed()?)
                                .map(|_| values.packed_bytes().map(Vec::from))
                                .collect::<Decoded<_>>()?
                        }
                        // Of the other fields, only `GEOMETRY_TYPE` lists any columns.
                        _ => column.is_point = values.packed()? == 1,
                    }
                }
            }
        }

        Ok(())
    }
}

/// Decodes a column's `MYSQL_TYPE_*` code, and consumes its metadata from `details`.
fn decode_storage_type(code: u8, details: &mut Cursor<'_>) -> Decoded<StorageType> {
    let mut byte_up_to = |limit: u8| {
        details.byte().and_then(|byte| {
            if byte <= limit {
                Ok(byte)
            } else {
                Err(CORRUPT_EVENT)
            }
        })
    };

    Ok(match code {
        1 => StorageType::Integer(1),
        2 => StorageType::Integer(2),
        9 => StorageType::Integer(3),
        3 => StorageType::Integer(4),
        8 => StorageType::Integer(8),
        4 => byte_up_to(4).map(|_| StorageType::Float)?,
        5 => byte_up_to(8).map(|_| StorageType::Double)?,
        246 => StorageType::Decimal(byte_up_to(81)?, byte_up_to(81)?),
        16 => StorageType::Bit(u16::from(byte_up_to(7)?) + 8 * u16::from(byte_up_to(8)?)),
        13 => StorageType::Year,
        10 | 14 => StorageType::Date,
        11 => StorageType::Time(None),
        12 => StorageType::DateTime(None),
        7 => StorageType::Timestamp(None),
        19 => StorageType::Time(Some(byte_up_to(6)?)),
        18 => StorageType::DateTime(Some(byte_up_to(6)?)),
        17 => StorageType::Timestamp(Some(byte_up_to(6)?)),
        15 | 141 => StorageType::VarChar(details.uint_le(2)? as u16),
        252 | 140 => StorageType::Blob(byte_up_to(4)?),
        245 => StorageType::Json(byte_up_to(4)?),
        255 => StorageType::Geometry(byte_up_to(4)?),
        242 => StorageType::Vector(byte_up_to(4)?),
        // The first byte is the real type, and two of its bits extend the length.
        254 => match (details.byte()?, details.byte()?) {
            (247, length) => StorageType::Enum(length),
            (248, length) => StorageType::Set(length),
            (real, length) => StorageType::Char(u16::from(length) | u16::from(!real & 0x30) << 4),
        },
        _ => return Err("has a column of a type that is not supported"),
    })
}
