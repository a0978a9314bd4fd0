//! The key and row types that flow through the Streams topology.

use ottla_sql_language::{Row, Value};
use ottla_streams_core::{Data, Windowed};

/// The columns of a key, and its window's start and end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Key {
    pub(crate) columns: Row,
    pub(crate) window: Option<(i64, i64)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Values(pub(crate) Row);

impl Data for Key {}

impl Data for Values {}

impl From<Windowed<Key>> for Key {
    fn from(windowed: Windowed<Key>) -> Key {
        Key {
            columns: windowed.key.columns,
            window: Some((windowed.start, windowed.end)),
        }
    }
}

impl Key {
    pub(crate) fn from_row(columns: Row) -> Key {
        Key {
            columns,
            window: None,
        }
    }

    pub(crate) fn append_to(&self, row: &mut Row) {
        row.extend_from_slice(&self.columns);
        row.extend(
            self.window
                .iter()
                .flat_map(|(start, end)| [Value::BigInt(*start), Value::BigInt(*end)]),
        );
    }
}
