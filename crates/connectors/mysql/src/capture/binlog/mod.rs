//! Binlog decoding, without I/O. The driver frames events and inflates MySQL's transactions.

mod cursor;
mod event;
mod json;
mod numbers;
mod rows;
mod table_map;

pub(super) use self::cursor::Decoded;
pub(super) use self::event::{Content, GroupStart, Query, content, uuid};
pub(super) use self::numbers::{Moment, micros};
pub(super) use self::rows::{Cell, Images, Operation, checks_foreign_keys, operation, row_bytes};
pub(super) use self::table_map::{MapColumn, StorageType, TableMap, table_name, table_number};
