//! The fuzz target for the MySQL parsers.

use super::binlog::{Images, TableMap};
use super::catalog::Catalog;
use super::ddl::{Sql, parse};
use super::history::Entry;

/// Fuzzes the parsers for SQL statements, history entries, table maps and row events.
pub fn fuzz(bytes: &[u8]) {
    let mut catalog = Catalog::default();
    for text in String::from_utf8_lossy(bytes).split(';') {
        if let Ok(statement) = parse(&Sql::new("d", text), false, true) {
            catalog.apply(&statement, Some("latin1"));
        }
    }
    let _ = Entry::parse(bytes, "p");
    let Some(([event_type, map_length], rest)) = bytes.split_first_chunk() else {
        return;
    };
    let (map, rows) = rest.split_at(rest.len().min((*map_length).into()));
    if let Ok(map) = TableMap::parse(map, event_type & 1 == 0) {
        let mut images = Images::new(*event_type, rows, &map);
        while images.read().is_ok() {}
    }
}
