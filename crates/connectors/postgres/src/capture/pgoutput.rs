//! Parses pgoutput protocol version 1, which sends whole transactions in commit order.
//!
//! Source: PostgreSQL's manual, "Streaming Replication Protocol" and "Logical Replication Message
//! Formats".

use std::borrow::Cow;

use ottla_connect_api::Result;
use ottla_connector_capture::TableId;

use super::position::Lsn;
use super::reader::{Reader, malformed};

/// PostgreSQL counts microseconds from the year 2000.
pub(super) const EPOCH_MICROS: i64 = 946_684_800_000_000;

#[derive(Debug, PartialEq)]
pub(super) enum ReplicationMessage<'a> {
    Message(Lsn, Message<'a>),
    /// Outside a transaction, this means that all commits before `end` have been sent.
    Keepalive {
        end: Lsn,
        wants_reply: bool,
    },
}

#[derive(Debug, PartialEq)]
pub(super) enum Message<'a> {
    /// `commit` is where the transaction's commit record begins.
    Begin {
        commit: Lsn,
        micros: i64,
        xid: u32,
    },
    Commit {
        end: Lsn,
    },
    Origin {
        lsn: Lsn,
        name: Cow<'a, str>,
    },
    Relation(Relation),
    /// Ignored, because the catalog has more information about the type.
    Type,
    Row {
        relation: u32,
        change: RowChange<'a>,
    },
    Truncate(Vec<u32>),
    /// A message written by `pg_logical_emit_message`.
    Logical {
        is_transactional: bool,
        prefix: Cow<'a, str>,
        content: &'a [u8],
    },
}

#[derive(Debug, PartialEq)]
pub(super) enum RowChange<'a> {
    Insert(Tuple<'a>),
    /// The old row is sent only with `REPLICA IDENTITY FULL`, or if the identity columns changed.
    Update(Option<Tuple<'a>>, Tuple<'a>),
    Delete(Tuple<'a>),
}

/// A table's definition as of the changes that follow it.
#[derive(Debug, PartialEq)]
pub(super) struct Relation {
    pub(super) oid: u32,
    pub(super) id: TableId,
    /// The letter of `pg_class.relreplident`.
    pub(super) identity: u8,
    pub(super) columns: Vec<RelationColumn>,
}

#[derive(Debug, PartialEq)]
pub(super) struct RelationColumn {
    pub(super) in_identity: bool,
    pub(super) name: String,
    pub(super) type_oid: u32,
    pub(super) modifier: i32,
}

#[derive(Debug, PartialEq)]
pub(super) struct Tuple<'a> {
    pub(super) cells: Vec<Cell<'a>>,
    /// Whether the tuple has only the replica identity columns, with nulls for the rest.
    pub(super) is_partial: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Cell<'a> {
    Null,
    /// A TOAST value that an update left unchanged.
    Unchanged,
    /// An unchanged TOAST value whose row was gone at lookup time. Never sent by the server.
    Gone,
    Text(&'a [u8]),
}

/// Reads the body of a `CopyData`.
pub(super) fn parse(body: &[u8]) -> Result<ReplicationMessage<'_>> {
    let mut reader = Reader::new(body);
    let kind = reader.u8()?;
    let lsn = Lsn(reader.u64()?);
    match kind {
        // A keepalive has the server's time, and then the reply flag.
        b'k' => Ok(ReplicationMessage::Keepalive {
            end: lsn,
            wants_reply: reader.bytes(9)?[8] != 0,
        }),
        // WAL data follows the server's WAL end and time.
        b'w' => reader
            .bytes(16)
            .and_then(|_| message(reader))
            .map(|message| ReplicationMessage::Message(lsn, message)),
        _ => Err(malformed()),
    }
}

fn message(mut reader: Reader<'_>) -> Result<Message<'_>> {
    Ok(match reader.u8()? {
        b'B' => Message::Begin {
            commit: Lsn(reader.u64()?),
            micros: (reader.u64()? as i64).saturating_add(EPOCH_MICROS),
            xid: reader.u32()?,
        },
        b'C' => Message::Commit {
            // Skip the flags and the commit LSN.
            end: Lsn(reader.bytes(9).and_then(|_| reader.u64())?),
        },
        b'O' => Message::Origin {
            lsn: Lsn(reader.u64()?),
            name: reader.text()?,
        },
        b'Y' => Message::Type,
        b'R' => {
            let oid = reader.u32()?;
            let id = TableId::new(reader.text()?, reader.text()?);
            let identity = reader.u8()?;

            let mut columns = Vec::new();
            for _ in 0..reader.u16()? {
                let in_identity = reader.u8()? & 1 == 1;
                let name = reader.text()?.into_owned();
                columns.push(RelationColumn {
                    in_identity,
                    name,
                    type_oid: reader.u32()?,
                    modifier: reader.u32()? as i32,
                });
            }

            Message::Relation(Relation {
                oid,
                id,
                identity,
                columns,
            })
        }
        kind @ (b'I' | b'U' | b'D') => {
            let relation = reader.u32()?;
            let (first, tuple) = tuple(&mut reader)?;
            // `N` marks a new row, `K` an old key, and `O` a whole old row.
            let change = match (kind, first) {
                (b'I', b'N') => RowChange::Insert(tuple),
                (b'U', b'N') => RowChange::Update(None, tuple),
                (b'U', b'K' | b'O') => RowChange::Update(Some(tuple), self::tuple(&mut reader)?.1),
                (b'D', b'K' | b'O') => RowChange::Delete(tuple),
                _ => return Err(malformed()),
            };
            Message::Row { relation, change }
        }
        b'T' => {
            let count = reader.u32()?;
            let _options = reader.u8()?;
            Message::Truncate((0..count).map(|_| reader.u32()).collect::<Result<_>>()?)
        }
        b'M' => Message::Logical {
            // The flags, followed by the message's LSN.
            is_transactional: reader.bytes(9)?[0] & 1 == 1,
            prefix: reader.text()?,
            content: reader.length_prefixed()?,
        },
        _ => return Err(malformed()),
    })
}

/// Reads a tuple and its tag: `N` for a new row, `O` for an old row, or `K` for an old key.
fn tuple<'a>(reader: &mut Reader<'a>) -> Result<(u8, Tuple<'a>)> {
    let kind = reader.u8()?;
    let count = reader.u16()?;
    let mut cells = Vec::with_capacity(count.into());
    for _ in 0..count {
        cells.push(match reader.u8()? {
            b'n' => Cell::Null,
            b'u' => Cell::Unchanged,
            b't' => Cell::Text(reader.length_prefixed()?),
            _ => return Err(malformed()),
        });
    }
    Ok((
        kind,
        Tuple {
            cells,
            is_partial: kind == b'K',
        },
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn wrap_in_xlog_data(message: &[u8]) -> Vec<u8> {
        [b"w", &7u64.to_be_bytes()[..], &[0; 16], message].concat()
    }

    #[test]
    fn a_key_update_has_both_rows_and_fails_if_truncated() {
        let bytes = wrap_in_xlog_data(b"U\0\0\0\x09K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u");
        let old = Some(Tuple {
            cells: vec![Cell::Text(b"1"), Cell::Null],
            is_partial: true,
        });
        let new = Tuple {
            cells: vec![Cell::Text(b"2"), Cell::Unchanged],
            is_partial: false,
        };
        assert_eq!(
            parse(&bytes),
            Ok(ReplicationMessage::Message(
                Lsn(7),
                Message::Row {
                    relation: 9,
                    change: RowChange::Update(old, new)
                }
            ))
        );
        assert!((0..bytes.len()).all(|length| parse(&bytes[..length]).is_err()));
    }

    proptest! {
        #[test]
        fn arbitrary_messages_never_panic(kind in prop::sample::select(&b"BCORYIUDTM"[..]), rest in prop::collection::vec(prop::sample::select(&b"\0\0\0\x01\x02NKOtnu\xff"[..]), 0..60)) {
            let _ = parse(&wrap_in_xlog_data(&[&[kind][..], &rest].concat()));
        }
    }
}
