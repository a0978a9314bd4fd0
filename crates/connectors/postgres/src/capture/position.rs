//! A position in the replication stream, and its encoding as Debezium's offset.
//!
//! The WAL interleaves transactions, so a change's LSN alone is not a resume point. A position is
//! the end of the last commit, plus the last change sent from the next transaction.
//!
//! Source: `PostgresOffsetContext`.
//!
//! Differs: `lsn_count` is an extension. It counts the rows that `COPY` writes at one LSN.

use std::fmt::{self, Display};

use ottla_connect_api::{ConnectError, JsonMap, Result};
use serde_json::Value as Json;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lsn(pub(super) u64);

impl Lsn {
    pub(super) fn parse(text: &str) -> Result<Lsn> {
        let half = |half| u32::from_str_radix(half, 16).ok().map(u64::from);
        let lsn = text
            .split_once('/')
            .and_then(|(high, low)| Some(Lsn(half(high)? << 32 | half(low)?)));
        lsn.ok_or_else(|| {
            ConnectError::failed(format!("PostgreSQL has sent the invalid LSN {text:?}"))
        })
    }
}

impl Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// All transactions committed before this LSN have been sent.
    pub(super) commit: Lsn,
    pub(super) partial: Option<PartialTransaction>,
    /// The time of the last transaction.
    pub(super) micros: i64,
}

/// The last message sent from an unfinished transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartialTransaction {
    pub(super) xid: u32,
    /// One of [`MESSAGE_TYPES`].
    pub(super) kind: &'static str,
    /// 0 for the BEGIN message.
    pub(super) lsn: Lsn,
    /// The number of changes sent at `lsn`. `None` for Debezium's offsets, which guarantee only
    /// one.
    pub(super) count: Option<u64>,
}

const MESSAGE_TYPES: [&str; 6] = ["BEGIN", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "MESSAGE"];

/// The offset key that records why later changes are lost, as the server may stop showing it.
pub(super) const LOSS_REASON_KEY: &str = "lost";

pub(super) fn partition(prefix: &str) -> JsonMap {
    JsonMap::from_iter([("server".to_owned(), prefix.into())])
}

impl Position {
    pub(super) fn from_lsn(commit: Lsn, micros: i64) -> Position {
        Position {
            commit,
            partial: None,
            micros,
        }
    }

    /// Returns `None` for the offset of a snapshot that Debezium has not finished.
    pub(super) fn from_offset(offset: &JsonMap) -> Result<Option<Position>> {
        let number = |key: &str| match offset.get(key) {
            None | Some(Json::Null) => Ok(None),
            Some(value) => value.as_u64().map(Some).ok_or_else(|| {
                ConnectError::config(format!("{key} in the offset must be a number"))
            }),
        };
        let is_true = |key: &str| offset.get(key) == Some(&Json::Bool(true));
        let lsn = Lsn(number("lsn")?.ok_or_else(|| ConnectError::config("the offset has no lsn"))?);
        let micros = number("ts_usec")?.unwrap_or(0) as i64;

        if is_true("snapshot") || offset.get("snapshot").and_then(Json::as_str) == Some("INITIAL") {
            return Ok(
                (is_true("snapshot_completed") || is_true("last_snapshot_record"))
                    .then_some(Position::from_lsn(lsn, micros)),
            );
        }

        // With no commit LSN, the change is in the first transaction, which commits after `lsn`.
        let commit = number("lsn_commit")?
            .or(number("lsn_proc")?)
            .map_or(lsn, Lsn);

        let kind = MESSAGE_TYPES
            .into_iter()
            .find(|kind| offset.get("messageType").and_then(Json::as_str) == Some(kind));
        let partial = match (kind, number("txId")?.map(|xid| xid as u32)) {
            (Some(kind @ "BEGIN"), Some(xid)) => Some(PartialTransaction {
                xid,
                kind,
                lsn: Lsn(0),
                count: Some(0),
            }),
            (Some(kind), Some(xid)) => Some(PartialTransaction {
                xid,
                kind,
                lsn,
                count: number("lsn_count")?,
            }),
            _ => None,
        };

        Ok(Some(Position {
            commit,
            partial,
            micros,
        }))
    }

    pub(super) fn to_offset(self) -> JsonMap {
        let lsn = self
            .partial
            .filter(|partial| partial.kind != "BEGIN")
            .map_or(self.commit, |partial| partial.lsn);
        let mut offset = JsonMap::new();
        let mut put = |key: &str, value: Json| offset.insert(key.to_owned(), value);
        put("lsn", lsn.0.into());
        put("lsn_proc", lsn.0.into());
        put("lsn_commit", self.commit.0.into());
        put(
            "messageType",
            self.partial.map_or("COMMIT", |partial| partial.kind).into(),
        );
        put("ts_usec", self.micros.max(0).into());

        if let Some(partial) = self.partial {
            put("txId", partial.xid.into());
            if let Some(count) = partial.count {
                put("lsn_count", count.into());
            }
        }

        offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Option<Position>> {
        Position::from_offset(&serde_json::from_str(text).unwrap())
    }

    #[test]
    fn debeziums_offsets_are_understood() {
        assert_eq!(
            read(r#"{"lsn":5,"snapshot":"INITIAL","snapshot_completed":false}"#),
            Ok(None)
        );
        assert_eq!(
            read(r#"{"lsn":5,"txId":1,"snapshot":true,"last_snapshot_record":true}"#),
            Ok(Some(Position::from_lsn(Lsn(5), 0)))
        );

        let inside =
            read(r#"{"lsn":7,"lsn_proc":7,"lsn_commit":9,"txId":3,"messageType":"INSERT"}"#)
                .unwrap()
                .unwrap();
        assert_eq!(
            (inside.commit, inside.partial),
            (
                Lsn(9),
                Some(PartialTransaction {
                    xid: 3,
                    kind: "INSERT",
                    lsn: Lsn(7),
                    count: None
                })
            )
        );
        assert!(read(r#"{"lsn":"0/16"}"#).is_err() && read("{}").is_err());
    }

    #[test]
    fn positions_round_trip_through_offsets() {
        let partial = |kind, lsn, count| {
            Some(PartialTransaction {
                xid: u32::MAX,
                kind,
                lsn: Lsn(lsn),
                count,
            })
        };

        for partial in [
            None,
            partial("BEGIN", 0, Some(0)),
            partial("UPDATE", 9, Some(2)),
            partial("DELETE", 3, None),
        ] {
            let position = Position {
                commit: Lsn(9),
                partial,
                micros: 1,
            };
            assert_eq!(
                Position::from_offset(&position.to_offset()),
                Ok(Some(position))
            );
        }
    }
}
