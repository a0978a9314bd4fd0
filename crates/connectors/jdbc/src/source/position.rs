//! A table's read position, and its encoding as Java-compatible offsets.
//!
//! Source: `TimestampIncrementingOffset`, `OffsetProtocols`.

use jiff::SignedDuration;
use jiff::tz::TimeZone;
use ottla_connect_api::{ConnectError, JsonMap, Offsets, Result};
use ottla_connector_datum::time::{Moment, to_units};

use crate::dialect::TableId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) timestamp: Option<Moment>,
    pub(super) id: Option<i64>,
}

impl Position {
    pub(super) fn from_offset(offset: &JsonMap) -> Result<Position> {
        const KEYS: [&str; 3] = ["incrementing", "timestamp", "timestamp_nanos"];

        let is_valid = |(key, value): (&String, &serde_json::Value)| {
            KEYS.contains(&key.as_str()) && (value.is_i64() || value.is_null())
        };
        let [id, ms, nanos] = KEYS.map(|key| offset.get(key).and_then(serde_json::Value::as_i64));
        if !offset.iter().all(is_valid)
            || nanos.is_some_and(|nanos| !(0..1_000_000_000).contains(&nanos))
        {
            return Err(ConnectError::config(
                "an offset must have integers under the keys incrementing, timestamp and \
                 timestamp_nanos",
            ));
        }

        // The nanoseconds replace the whole fraction of the second.
        let instant = |ms: i64| match nanos {
            Some(nanos) => {
                SignedDuration::from_secs(ms.div_euclid(1000)) + SignedDuration::from_nanos(nanos)
            }
            None => SignedDuration::from_millis(ms),
        };
        Ok(Position {
            timestamp: ms.map(|ms| Moment::Instant(instant(ms))),
            id,
        })
    }

    pub(super) fn to_offset(self, zone: &TimeZone) -> JsonMap {
        let mut offset = JsonMap::new();
        if let Some(id) = self.id {
            offset.insert("incrementing".to_owned(), id.into());
        }
        if let Some(instant) = self.timestamp.map(|moment| moment.instant(zone)) {
            offset.insert("timestamp".to_owned(), to_units(instant, 1_000_000).into());
            offset.insert(
                "timestamp_nanos".to_owned(),
                instant.subsec_nanos().rem_euclid(1_000_000_000).into(),
            );
        }
        offset
    }
}

fn object(pairs: &[(&str, &str)]) -> JsonMap {
    pairs
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).into()))
        .collect()
}

pub(super) fn partition(table: Option<&TableId>) -> JsonMap {
    match table {
        Some(id) => object(&[("protocol", "1"), ("table", &id.to_string())]),
        None => object(&[("query", "query")]),
    }
}

/// Also tries the database-qualified name (newer pgjdbc) and the bare name (old offset protocol).
pub(super) fn find_stored_offset<'a>(
    offsets: &'a Offsets,
    table: Option<&TableId>,
) -> Option<&'a JsonMap> {
    offsets.get(&partition(table)).or_else(|| {
        let id = table?;
        let is_longer_name = |(partition, _): &(&JsonMap, &JsonMap)| {
            let name = partition
                .get("table")
                .and_then(|name| name.as_str()?.split_once('.'));
            id.qualifier().is_some() && name.is_some_and(|(_, rest)| rest == id.to_string())
        };
        offsets
            .iter()
            .find(is_longer_name)
            .map(|(_, offset)| offset)
            .or_else(|| offsets.get(&object(&[("table", id.name())])))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn map(value: serde_json::Value) -> JsonMap {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn offset_format_matches_java() {
        for (text, ms, nanos) in [
            ("1970-01-01 00:00:01.234567Z", 1234, 234_567_000),
            ("1969-12-31 23:59:59.9995Z", -1, 999_500_000),
        ] {
            let position = Position {
                timestamp: Moment::parse(text),
                id: Some(7),
            };
            let offset = map(json!({"incrementing": 7, "timestamp": ms, "timestamp_nanos": nanos}));
            assert_eq!(position.to_offset(&TimeZone::UTC), offset);
            assert_eq!(Position::from_offset(&offset), Ok(position));
        }
        assert!(Position::from_offset(&map(json!({"incrementing": "7"}))).is_err());
    }

    #[test]
    fn the_newest_form_of_a_partition_wins() {
        let mut offsets = Offsets::default();
        let id = TableId::parse("public.orders");
        let forms = [
            json!({"table": "orders"}),
            json!({"protocol": "1", "table": "shop.public.orders"}),
            partition(Some(&id)).into(),
        ];
        for (number, form) in forms.into_iter().enumerate() {
            offsets.insert(map(form), map(json!({"incrementing": number})));
            assert_eq!(
                find_stored_offset(&offsets, Some(&id)).unwrap()["incrementing"],
                number
            );
        }
    }
}
