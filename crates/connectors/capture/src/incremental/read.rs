//! Reads one chunk concurrently with the stream, and defines the database interface for that.

use std::sync::Arc;

use ottla_connect_api::{ConnectError, Result, async_trait};

use super::names::CapturedTable;
use super::plan::{Definition, Plan};
use super::queue::{Cursor, Job, Key};
use crate::filter::TableId;

/// A chunk is closed once it exceeds this size.
const CHUNK_BYTES: usize = 4 << 20;
const ROW_OVERHEAD_BYTES: usize = 128;
const CELL_OVERHEAD_BYTES: usize = 16;
const MAX_KEYLESS_ROWS: usize = 10_000;

/// A dedicated read-only database session. It is dropped after an error.
#[async_trait]
pub trait Reader: Send + 'static {
    /// The stream's progress when the window opened. Queries must see at least this much.
    type Floor: Send + 'static;
    /// A log position.
    type Mark: Send + 'static;
    /// The table metadata that the stream needs to convert the rows.
    type Described: Send + 'static;
    type Row: Send + 'static;

    async fn tables(&mut self) -> Result<Vec<CapturedTable>>;

    /// Waits until commits up to `floor` are visible, and locks the table against schema changes.
    async fn open(
        &mut self,
        table: &TableId,
        floor: Self::Floor,
    ) -> Result<(Definition, Self::Described)>;

    /// Returns whether a row of the open table has null in one of these columns.
    async fn has_nulls(&mut self, columns: &[usize]) -> Result<bool>;

    async fn has_duplicates(&mut self, columns: &[usize]) -> Result<bool>;

    /// Returns the greatest key in this order, unless the table is empty.
    async fn last_key(&mut self, order: &[usize]) -> Result<Option<Key>>;

    async fn scan(&mut self, scan: &Scan<'_>) -> Result<ChunkRows<Self::Row>>;

    /// Releases the table, and returns a log position after all commits that its queries saw.
    async fn mark(&mut self) -> Result<Self::Mark>;

    async fn close(self);
}

/// A query for a chunk. Columns are given by index.
pub struct Scan<'a> {
    pub columns: &'a [usize],
    pub order: &'a [usize],
    /// The key range: `after` is exclusive and `last` is inclusive.
    pub after: Option<&'a Key>,
    pub last: Option<&'a Key>,
    /// A user-supplied SQL filter.
    pub condition: Option<&'a str>,
    pub limit: usize,
}

pub struct ChunkRows<Row> {
    pub rows: Vec<Row>,
    /// The key of the last row. The reader sets it.
    pub key: Key,
    bytes: usize,
    is_cut: bool,
}

impl<Row> Default for ChunkRows<Row> {
    fn default() -> ChunkRows<Row> {
        ChunkRows {
            rows: Vec::new(),
            key: Key::new(),
            bytes: 0,
            is_cut: false,
        }
    }
}

impl<Row> ChunkRows<Row> {
    /// Adds a row. Returns false if the chunk is full, and the reader then abandons the query.
    pub fn push(&mut self, row: Row, cells: usize, bytes: usize) -> bool {
        self.is_cut = self.bytes >= CHUNK_BYTES;
        if !self.is_cut {
            self.bytes += ROW_OVERHEAD_BYTES + cells * CELL_OVERHEAD_BYTES + bytes;
            self.rows.push(row);
        }
        !self.is_cut
    }

    /// Estimates how many rows of this size fit in a chunk.
    fn room(&self) -> usize {
        (CHUNK_BYTES / (self.bytes / self.rows.len().max(1)).max(1)).max(1)
    }
}

pub(super) struct ChunkRead<R: Reader> {
    pub(super) found: ReadResult<R::Row>,
    pub(super) described: R::Described,
    pub(super) mark: R::Mark,
}

pub(super) enum ReadResult<Row> {
    /// The table definition is new or has changed, so no rows were read.
    Definition(Definition),
    Chunk(Chunk<Row>),
}

pub(super) struct Chunk<Row> {
    pub(super) rows: Vec<Row>,
    /// `None` for the table's last chunk.
    pub(super) cursor: Option<Cursor>,
    /// The row limit for the next query.
    pub(super) room: usize,
}

/// Reads the next chunk, or only the table's definition if `plan` is missing or outdated.
pub(super) async fn read<R: Reader>(
    reader: &mut R,
    floor: R::Floor,
    table: &TableId,
    job: &Job,
    plan: Option<Arc<Plan>>,
    limit: usize,
) -> Result<ChunkRead<R>> {
    let (definition, described) = reader.open(table, floor).await?;
    let found = match plan.filter(|plan| plan.definition == definition) {
        None => ReadResult::Definition(definition),
        Some(plan) if plan.order.is_empty() => {
            ReadResult::Chunk(read_keyless_table(reader, job, &plan).await?)
        }
        Some(plan) => ReadResult::Chunk(read_next_chunk(reader, job, &plan, limit).await?),
    };
    Ok(ChunkRead {
        found,
        described,
        mark: reader.mark().await?,
    })
}

async fn read_keyless_table<R: Reader>(
    reader: &mut R,
    job: &Job,
    plan: &Plan,
) -> Result<Chunk<R::Row>> {
    let condition = job.condition.as_deref();
    let piece = reader
        .scan(&Scan {
            columns: &plan.columns,
            order: &[],
            after: None,
            last: None,
            condition,
            limit: MAX_KEYLESS_ROWS + 1,
        })
        .await?;

    if piece.is_cut || piece.rows.len() > MAX_KEYLESS_ROWS {
        let problem = format!(
            "{} has no key, and more than {MAX_KEYLESS_ROWS} rows or {} MiB",
            plan.table.id,
            CHUNK_BYTES >> 20
        );
        return Err(ConnectError::failed(format!(
            "{problem}: give it a primary key, or name unique columns in message.key.columns"
        )));
    }

    Ok(Chunk {
        room: piece.room(),
        rows: piece.rows,
        cursor: None,
    })
}

async fn read_next_chunk<R: Reader>(
    reader: &mut R,
    job: &Job,
    plan: &Plan,
    limit: usize,
) -> Result<Chunk<R::Row>> {
    let order = plan.order_text();
    let is_usable = |cursor: &&Cursor| {
        cursor.order == order
            && [&cursor.after, &cursor.last]
                .iter()
                .all(|key| key.len() == plan.order.len())
    };

    // Without a usable cursor, start over, and read up to the current maximum key.
    let (after, last) = match job.cursor.as_ref().filter(is_usable) {
        Some(cursor) => (Some(&cursor.after), cursor.last.clone()),
        None => {
            check_sort_key(reader, plan).await?;
            let Some(last) = reader.last_key(&plan.order).await? else {
                return Ok(Chunk {
                    rows: Vec::new(),
                    cursor: None,
                    room: limit,
                });
            };
            (None, last)
        }
    };

    let condition = job.condition.as_deref();
    let piece = reader
        .scan(&Scan {
            columns: &plan.columns,
            order: &plan.order,
            after,
            last: Some(&last),
            condition,
            limit,
        })
        .await?;

    let has_more = (piece.is_cut || piece.rows.len() >= limit) && piece.key != last;
    let room = piece.room();

    if has_more && after == Some(&piece.key) {
        let problem = format!("the server's comparison and sort order disagree for {order}");
        return Err(ConnectError::failed(format!(
            "{problem}: send a signal with another column as its surrogate-key"
        )));
    }

    Ok(Chunk {
        rows: piece.rows,
        cursor: has_more.then_some(Cursor {
            order,
            after: piece.key,
            last,
        }),
        room,
    })
}

/// Rejects a sort key with nulls or duplicates, because range queries could skip those rows. Rows
/// that get such values later are covered by change events.
async fn check_sort_key<R: Reader>(reader: &mut R, plan: &Plan) -> Result<()> {
    let optional: Vec<usize> = plan
        .order
        .iter()
        .copied()
        .filter(|&column| !plan.definition.columns[column].is_required)
        .collect();
    let flaw = if !optional.is_empty() && reader.has_nulls(&optional).await? {
        "has nulls"
    } else if !plan.is_unique && reader.has_duplicates(&plan.order).await? {
        "is not unique"
    } else {
        return Ok(());
    };

    let names = plan
        .sort_columns()
        .map(|column| column.name.as_str())
        .collect::<Vec<_>>()
        .join(", ");
    let suggested_fix =
        "read it by a primary key, or by a surrogate-key that is unique and never null";
    Err(ConnectError::failed(format!(
        "{} would be read by ({names}), which {flaw}: {suggested_fix}",
        plan.table.id
    )))
}
