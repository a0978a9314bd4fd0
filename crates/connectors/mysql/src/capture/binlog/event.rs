//! Classifies MySQL and MariaDB binlog events, and decodes file and transaction markers.

use mysql_async::binlog::events::{Event, GtidEvent};

use super::cursor::{Cursor, Decoded};
use super::rows::operation;
use crate::capture::gtid::Gtid;

pub(in crate::capture) struct Query {
    pub(in crate::capture) text: Vec<u8>,
    pub(in crate::capture) database: String,
    pub(in crate::capture) thread: u32,
    /// Whether the statement used session state, such as a temporary table.
    pub(in crate::capture) is_thread_specific: bool,
    pub(in crate::capture) sql_mode: u64,
    /// The collation ids of the client and the server.
    pub(in crate::capture) collations: Option<[usize; 2]>,
    /// The session's zone, if the statement has used it.
    pub(in crate::capture) time_zone: Option<String>,
    /// Whether MySQL committed a data dictionary change with the statement.
    pub(in crate::capture) has_xid: bool,
}

/// The GTID event that precedes each transaction or standalone statement.
#[derive(Default)]
pub(in crate::capture) struct GroupStart {
    pub(in crate::capture) gtid: Option<Gtid>,
    /// The commit time on the originating server.
    pub(in crate::capture) micros: Option<i64>,
    /// Whether this event also acts as BEGIN, as in MariaDB.
    pub(in crate::capture) begins: bool,
    /// Whether it is the first half of an XA transaction in MariaDB.
    pub(in crate::capture) is_xa: bool,
    /// Whether the statement is an ALTER that has only started or has failed, and so has no effect.
    pub(in crate::capture) is_void: bool,
}

pub(in crate::capture) enum Content {
    /// The name of the file that follows, and the position in it.
    Rotate(String, u64),
    /// The format description event that starts each file. It is also sent when resuming mid-file.
    Format,
    Opening(GroupStart),
    Query(Query),
    /// The SQL statement that produced the following row events.
    RowsQuery(String),
    TableMap,
    Rows,
    Commit,
    /// The flag is true for a one-phase commit.
    XaPrepare(bool),
    /// The server reports that changes are missing from the binlog.
    Incident,
    /// A synthetic event that is not in the file, or a wrapper around other events.
    Uncounted,
    Other,
}

pub(in crate::capture) fn content(event: &Event) -> Decoded<Content> {
    const THREAD_SPECIFIC: u16 = 0x04;
    const IGNORABLE: u16 = 0x80;

    // Event types.
    const QUERY: u8 = 2;
    const ROTATE: u8 = 4;
    const FORMAT_DESCRIPTION: u8 = 15;
    const XID: u8 = 16;
    const EXECUTE_LOAD_QUERY: u8 = 18;
    const TABLE_MAP: u8 = 19;
    const INCIDENT: u8 = 26;
    const HEARTBEAT: u8 = 27;
    const ROWS_QUERY: u8 = 29;
    const GTID: u8 = 33;
    const ANONYMOUS_GTID: u8 = 34;
    const XA_PREPARE: u8 = 38;
    const TRANSACTION_PAYLOAD: u8 = 40;
    const HEARTBEAT_V2: u8 = 41;
    const GTID_TAGGED: u8 = 42;
    const MARIADB_GTID: u8 = 162;
    const MARIADB_QUERY_COMPRESSED: u8 = 165;

    let header = event.header();
    let mut cursor = Cursor(event.data());
    Ok(match header.event_type_raw() {
        code if operation(code).is_some() => Content::Rows,
        code @ (QUERY | EXECUTE_LOAD_QUERY | MARIADB_QUERY_COMPRESSED) => Content::Query(Query {
            is_thread_specific: header.flags_raw() & THREAD_SPECIFIC != 0,
            ..query(code, cursor)?
        }),
        ROTATE => {
            let position = cursor.uint_le(8)?;
            let name = cursor.0;

            // The first rotate event arrives before the driver knows whether there are checksums.
            let is_whole = name
                .rsplit(|byte| *byte == b'.')
                .next()
                .is_some_and(|extension| {
                    extension.len() >= 6 && extension.iter().all(u8::is_ascii_digit)
                });
            let checksum_bytes = if is_whole { 0 } else { 4 };
            Content::Rotate(
                String::from_utf8_lossy(&name[..name.len().saturating_sub(checksum_bytes)])
                    .into_owned(),
                position,
            )
        }
        FORMAT_DESCRIPTION => Content::Format,
        XID => Content::Commit,
        TABLE_MAP => Content::TableMap,
        INCIDENT => Content::Incident,
        HEARTBEAT | TRANSACTION_PAYLOAD | HEARTBEAT_V2 => Content::Uncounted,
        ROWS_QUERY => Content::RowsQuery(
            String::from_utf8_lossy(cursor.0.get(1..).unwrap_or_default()).into_owned(),
        ),
        GTID | GTID_TAGGED => {
            let read = event
                .read_event::<GtidEvent>()
                .map_err(|_| "has a GTID that cannot be read")?;
            let source = read
                .tag()
                .into_iter()
                .fold(uuid(&read.sid()), |uuid, tag| format!("{uuid}:{tag}"));
            let micros = Some(read.original_commit_timestamp() as i64).filter(|micros| *micros > 0);

            Content::Opening(GroupStart {
                gtid: Some(Gtid::MySql {
                    source,
                    number: read.gno(),
                }),
                micros,
                ..GroupStart::default()
            })
        }
        ANONYMOUS_GTID => Content::Opening(GroupStart::default()),
        XA_PREPARE => Content::XaPrepare(cursor.byte()? != 0),
        MARIADB_GTID => Content::Opening(decode_mariadb_gtid(cursor, header.server_id())?),
        // Stop, statement context, GTID list and group replication events.
        3 | 5 | 9 | 11 | 13 | 14 | 17 | 28 | 35..=37 | 160 | 161 | 163 | 164 => Content::Other,
        _ if header.flags_raw() & IGNORABLE != 0 => Content::Other,
        _ => return Err("has a type that is not supported"),
    })
}

pub(in crate::capture) fn uuid(bytes: &[u8; 16]) -> String {
    let digits = format!("{:032x}", u128::from_be_bytes(*bytes));
    [
        &digits[..8],
        &digits[8..12],
        &digits[12..16],
        &digits[16..20],
        &digits[20..],
    ]
    .join("-")
}

fn decode_mariadb_gtid(mut cursor: Cursor<'_>, server: u32) -> Decoded<GroupStart> {
    const STANDALONE: u8 = 1;
    const HAS_COMMIT_ID: u8 = 2;
    const PREPARED_XA: u8 = 64;
    const COMPLETED_XA: u8 = 128;
    const START_OR_ROLLBACK_OF_ALTER: u8 = 2 | 8;

    let sequence = cursor.uint_le(8)?;
    let domain = cursor.uint_le(4)? as u32;
    let flags = cursor.byte()?;
    cursor.take(if flags & HAS_COMMIT_ID != 0 { 8 } else { 0 })?;

    Ok(GroupStart {
        gtid: Some(Gtid::MariaDb {
            domain,
            server,
            sequence,
        }),
        micros: None,
        begins: flags & (STANDALONE | COMPLETED_XA) == 0,
        is_xa: flags & PREPARED_XA != 0,
        is_void: flags & (PREPARED_XA | COMPLETED_XA) == 0
            && cursor
                .byte()
                .is_ok_and(|extra| extra & START_OR_ROLLBACK_OF_ALTER != 0),
    })
}

fn query(code: u8, mut cursor: Cursor<'_>) -> Decoded<Query> {
    const LOAD_DATA: u8 = 18;
    const COMPRESSED: u8 = 165;

    // Status variables.
    const SQL_MODE: u8 = 1;
    const CHARSET: u8 = 4;
    const TIME_ZONE: u8 = 5;
    const UPDATED_DB_NAMES: u8 = 12;
    const DDL_LOGGED_WITH_XID: u8 = 17;

    let thread = cursor.uint_le(4)? as u32;
    let _seconds = cursor.take(4)?;
    let name_length = cursor.byte()?;
    let _error = cursor.take(2)?;
    let status_length = cursor.uint_le(2)? as usize;
    cursor.take(if code == LOAD_DATA { 13 } else { 0 })?;

    let mut status = Cursor(cursor.take(status_length)?);
    let database = String::from_utf8_lossy(cursor.take(name_length.into())?).into_owned();
    cursor.byte()?;

    let text = if code == COMPRESSED {
        cursor.inflate()?
    } else {
        cursor.0.to_vec()
    };
    let mut query = Query {
        text,
        database,
        thread,
        is_thread_specific: false,
        sql_mode: 0,
        collations: None,
        time_zone: None,
        has_xid: false,
    };

    // The relevant status variables come first, and each type has its own length.
    loop {
        match status.byte() {
            // Skip the variables that are not needed.
            Ok(16) => _ = status.take(1)?,
            Ok(7 | 8) => _ = status.take(2)?,
            Ok(13) => _ = status.take(3)?,
            Ok(0 | 3 | 10) => _ = status.take(4)?,
            Ok(9) => _ = status.take(8)?,
            Ok(6) => _ = status.length_prefixed(1)?,
            Ok(11) => _ = (status.length_prefixed(1)?, status.length_prefixed(1)?),
            // The names of the updated databases, omitted if there are too many.
            Ok(UPDATED_DB_NAMES) => {
                for _ in 0..Some(status.byte()?)
                    .filter(|count| *count <= 16)
                    .unwrap_or(0)
                {
                    while status.byte()? != 0 {}
                }
            }
            Ok(DDL_LOGGED_WITH_XID) => {
                return Ok(Query {
                    has_xid: true,
                    ..query
                });
            }
            Ok(TIME_ZONE) => {
                query.time_zone =
                    Some(String::from_utf8_lossy(status.length_prefixed(1)?).into_owned())
            }
            Ok(SQL_MODE) => query.sql_mode = status.uint_le(8)?,
            Ok(CHARSET) => {
                let client = status.uint_le(2)?;
                let _connection = status.take(2)?;
                let server = status.uint_le(2)?;
                query.collations = Some([client as usize, server as usize]);
            }
            _ => return Ok(query),
        }
    }
}
