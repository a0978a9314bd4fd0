//! A binlog position, in Debezium's offset format.
//!
//! Source: `BinlogOffsetContext`.
//!
//! Differs: adds `origin` and `file_created`, to detect a different file with the same name.

use std::cmp::Ordering;
use std::fmt::{self, Display};

use ottla_connect_api::JsonMap;
use serde_json::Value;

use super::gtid::GtidSet;

/// Where a file's first event begins.
pub(super) const FIRST_POSITION: u64 = 4;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Offset {
    pub(super) file: String,
    /// The start position of the first transaction that is not fully read.
    pub(super) pos: u64,
    /// How many of that transaction's events have been read, counting from its BEGIN.
    pub(super) event: u64,
    /// How many rows of the next event have been read.
    pub(super) row: u64,
    /// The GTIDs of the transactions before `pos`.
    pub(super) gtids: Option<GtidSet>,
    /// Whether the snapshot at this position is unfinished.
    pub(super) is_in_snapshot: bool,
    /// The server that has the file: MySQL's `server_uuid`, or MariaDB's `server_id`.
    pub(super) origin: Option<String>,
    /// The time of the file's first event, in seconds.
    pub(super) file_created: Option<u64>,
    /// The last transaction's time and originating server, for information only.
    pub(super) ts_sec: u64,
    pub(super) server_id: u64,
}

pub(super) fn file_number(file: &str) -> u64 {
    file.rsplit('.')
        .next()
        .and_then(|number| number.parse().ok())
        .unwrap_or(0)
}

impl Offset {
    pub(super) fn parse(map: &JsonMap) -> Result<Offset, String> {
        let text = |key| map.get(key).and_then(Value::as_str);
        let number = |key: &str| match map.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => value
                .as_u64()
                .or_else(|| value.as_str()?.parse().ok())
                .map(Some)
                .ok_or(format!("its {key} is not a number")),
        };

        let is_set = |key| {
            map.get(key).is_some_and(|value| {
                !matches!(value, Value::Null | Value::Bool(false)) && value != "false"
            })
        };

        Ok(Offset {
            file: text("file")
                .filter(|file| !file.is_empty())
                .ok_or("the field file is missing")?
                .to_owned(),
            pos: number("pos")?
                .filter(|pos| *pos <= u32::MAX.into())
                .ok_or("the field pos is missing or not below 4 GiB")?
                .max(FIRST_POSITION),
            event: number("event")?.unwrap_or(0),
            row: number("row")?.unwrap_or(0),
            gtids: text("gtids")
                .map(|text| GtidSet::parse(text).ok_or("its gtids are not a set of GTIDs"))
                .transpose()?,
            is_in_snapshot: is_set("snapshot")
                && !is_set("snapshot_completed")
                && text("snapshot") != Some("INCREMENTAL"),
            origin: text("origin").map(str::to_owned),
            file_created: number("file_created")?,
            ts_sec: number("ts_sec")?.unwrap_or(0),
            server_id: number("server_id")?.unwrap_or(0),
        })
    }

    pub(super) fn to_map(&self) -> JsonMap {
        let unless_zero = |number: u64| (number > 0).then(|| number.into());
        let entries: [(&str, Option<Value>); 10] = [
            ("ts_sec", unless_zero(self.ts_sec)),
            ("file", Some(self.file.as_str().into())),
            ("pos", Some(self.pos.into())),
            (
                "gtids",
                self.gtids.as_ref().map(|gtids| gtids.to_string().into()),
            ),
            ("row", unless_zero(self.row)),
            ("server_id", unless_zero(self.server_id)),
            ("event", unless_zero(self.event)),
            ("snapshot", self.is_in_snapshot.then(|| "INITIAL".into())),
            ("origin", self.origin.as_deref().map(Value::from)),
            ("file_created", self.file_created.map(Value::from)),
        ];

        entries
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)))
            .collect()
    }

    /// Returns (file number, position), which orders the offsets of one server.
    pub(super) fn place(&self) -> (u64, u64) {
        (file_number(&self.file), self.pos)
    }

    /// Returns whether a reader at `other` has read the transaction that starts at this offset.
    /// With `or_equal`, reaching its start is enough.
    pub(super) fn is_before(&self, other: &Offset, or_equal: bool) -> bool {
        // Prefer file order, because MariaDB's GTIDs need not ascend. Compare creation times too,
        // because file numbers restart after a binlog reset.
        let times = self
            .file_created
            .zip(other.file_created)
            .filter(|_| self.origin == other.origin);
        let is_same_binlog = times.is_some_and(|(own, others)| {
            match file_number(&self.file).cmp(&file_number(&other.file)) {
                Ordering::Less => own <= others,
                Ordering::Equal => own == others && self.file == other.file,
                Ordering::Greater => own >= others,
            }
        });
        match (&self.gtids, &other.gtids, &self.origin, &other.origin) {
            (Some(own), Some(others), ..) if !is_same_binlog => {
                own.is_within(others) && (or_equal || own != others)
            }
            (.., Some(own), Some(others)) if own != others => false,
            _ => self.place() < other.place() || or_equal && self.place() == other.place(),
        }
    }
}

impl Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.pos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Offset, String> {
        Offset::parse(&serde_json::from_str(text).unwrap())
    }

    #[test]
    fn file_positions_take_precedence_over_gtids_in_one_binlog() {
        let at = |file: u64, created: u64, origin: &str, gtids: &str| Offset {
            file: format!("b.{file:06}"),
            origin: Some(origin.to_owned()),
            file_created: Some(created),
            gtids: GtidSet::parse(gtids),
            ..Offset::default()
        };
        let early = at(1, 10, "1", "0-1-300");
        let late = at(2, 20, "1", "0-2-51");
        assert!(early.is_before(&late, false) && !late.is_before(&early, true));
        assert!(!early.is_before(&at(2, 20, "2", "0-2-51"), true));
        assert!(!at(1, 30, "1", "0-1-300").is_before(&late, true));
    }

    #[test]
    fn an_offset_of_debezium_is_read() {
        let offset = parse(r#"{"ts_sec":1,"file":"b.000002","pos":90,"gtids":"0-1-5","row":2,"server_id":1,"event":3}"#).unwrap();
        assert_eq!(
            (
                offset.place(),
                offset.event,
                offset.row,
                offset.is_in_snapshot
            ),
            ((2, 90), 3, 2, false)
        );
        assert_eq!(Offset::parse(&offset.to_map()), Ok(offset));
        assert!(
            parse(r#"{"file":"b.1","pos":4,"snapshot":"INITIAL","snapshot_completed":false}"#)
                .unwrap()
                .is_in_snapshot
        );
        assert!(
            !parse(r#"{"file":"b.1","pos":4,"snapshot":"INITIAL","snapshot_completed":true}"#)
                .unwrap()
                .is_in_snapshot
        );
        assert!(
            !parse(r#"{"file":"b.1","pos":4,"snapshot":"INCREMENTAL"}"#)
                .unwrap()
                .is_in_snapshot
        );
        assert!(parse(r#"{"file":"b.1","pos":-4}"#).is_err() && parse(r#"{"pos":4}"#).is_err());
    }
}
