//! The log storage interface that the Raft engine uses.

use bytes::Bytes;

/// An error of the metadata log.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RaftLogError {
    /// Fatal to the node that owns the log.
    #[error("{0}")]
    Failed(String),
    /// The disk is full. The log is unchanged.
    #[error("{0}")]
    Full(String),
}

/// The local copy of the replicated log, read and written in whole batches.
pub trait RaftLog {
    /// Appends a batch with its offset and `epoch` set. Durable only after [`RaftLog::flush`].
    fn append_as_leader(&mut self, batch: &[u8], epoch: i32) -> Result<(), RaftLogError>;

    /// Appends batches as the leader sent them; not durable before [`RaftLog::flush`].
    fn append_as_follower(&mut self, batches: &[u8]) -> Result<(), RaftLogError>;

    /// Makes everything appended so far durable.
    fn flush(&mut self) -> Result<(), RaftLogError>;

    /// Reads about `max_bytes` of whole batches from `offset`: at least one, except at the end.
    fn read(&self, offset: i64, max_bytes: usize) -> Result<Bytes, RaftLogError>;

    /// The first offset that can be read.
    fn start_offset(&self) -> i64;

    /// The offset that the next record gets.
    fn end_offset(&self) -> i64;

    /// The epoch of the last batch; 0 when there is none.
    fn last_epoch(&self) -> i32;

    /// Returns the largest epoch <= `epoch` and its end offset. If all epochs in the log are
    /// greater, returns `epoch` and the log start offset. If all are smaller, returns `None`.
    fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)>;

    /// Truncates the log to end at `offset`.
    fn truncate_to(&mut self, offset: i64) -> Result<(), RaftLogError>;

    /// Empties the log and restarts it at `offset`, the end of a snapshot.
    fn truncate_fully_and_start_at(&mut self, offset: i64) -> Result<(), RaftLogError>;

    /// Deletes the records before `offset`, which a snapshot covers.
    fn delete_before(&mut self, offset: i64) -> Result<(), RaftLogError>;

    /// The size of the log in bytes.
    fn size_bytes(&self) -> u64;
}

/// An in-memory log for simulations, which can lose unflushed batches.
#[derive(Debug, Clone, Default)]
pub struct MemoryLog {
    batches: Vec<(super::control::LogBatch, Bytes)>,
    start_offset: i64,
    /// The number of batches that survive a crash.
    durable: usize,
    /// Makes appends fail as on a full disk.
    #[cfg(test)]
    pub(super) is_full: bool,
}

impl MemoryLog {
    /// Simulates a crash, which loses a random number of unflushed batches.
    pub fn crash(&mut self, random: &mut ottla_wire::common::random::Random) {
        let unflushed = self.batches.len() - self.durable;
        self.batches
            .truncate(self.durable + random.below(unflushed as u64 + 1) as usize);
        self.durable = self.batches.len();
    }

    /// The first offset that a crash can lose.
    pub fn durable_end_offset(&self) -> i64 {
        self.durable
            .checked_sub(1)
            .map_or(self.start_offset, |last| {
                self.batches[last].0.last_offset + 1
            })
    }

    /// All batches.
    pub fn batches(&self) -> impl Iterator<Item = &super::control::LogBatch> {
        self.batches.iter().map(|(batch, _)| batch)
    }
}

impl RaftLog for MemoryLog {
    fn append_as_leader(&mut self, batch: &[u8], epoch: i32) -> Result<(), RaftLogError> {
        self.append_as_follower(batch)?;
        if self.last_epoch() != epoch {
            return Err(RaftLogError::Failed(format!(
                "cannot append a batch with epoch {} in epoch {epoch}",
                self.last_epoch()
            )));
        }
        Ok(())
    }

    fn append_as_follower(&mut self, batches: &[u8]) -> Result<(), RaftLogError> {
        #[cfg(test)]
        if self.is_full {
            return Err(RaftLogError::Full("no space".to_owned()));
        }

        let bytes = Bytes::copy_from_slice(batches);
        let mut position = 0;
        for batch in super::control::read_batches(&bytes) {
            let batch = batch.map_err(|error| RaftLogError::Failed(error.to_string()))?;
            if batch.base_offset != self.end_offset() {
                return Err(RaftLogError::Failed(format!(
                    "batch base offset {} does not match log end offset {}",
                    batch.base_offset,
                    self.end_offset()
                )));
            }

            if batch.epoch < self.last_epoch() {
                return Err(RaftLogError::Failed(format!(
                    "batch epoch {} is lower than the last epoch {}",
                    batch.epoch,
                    self.last_epoch()
                )));
            }

            let raw = bytes.slice(position..position + batch.size_bytes);
            position += batch.size_bytes;
            self.batches.push((batch, raw));
        }

        Ok(())
    }

    fn flush(&mut self) -> Result<(), RaftLogError> {
        self.durable = self.batches.len();
        Ok(())
    }

    fn read(&self, offset: i64, max_bytes: usize) -> Result<Bytes, RaftLogError> {
        let mut read = Vec::new();
        for (_, raw) in self
            .batches
            .iter()
            .filter(|(batch, _)| batch.last_offset >= offset)
        {
            if !read.is_empty() && read.len() + raw.len() > max_bytes {
                break;
            }
            read.extend_from_slice(raw);
        }
        Ok(read.into())
    }

    fn start_offset(&self) -> i64 {
        self.start_offset
    }

    fn end_offset(&self) -> i64 {
        self.batches
            .last()
            .map_or(self.start_offset, |(batch, _)| batch.last_offset + 1)
    }

    fn last_epoch(&self) -> i32 {
        self.batches.last().map_or(0, |(batch, _)| batch.epoch)
    }

    fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        let next = self.batches().find(|batch| batch.epoch > epoch);
        let last = self
            .batches()
            .take_while(|batch| batch.epoch <= epoch)
            .last();
        match (last, next) {
            (Some(last), _) if next.is_some() || last.epoch == epoch => {
                Some((last.epoch, last.last_offset + 1))
            }
            (None, Some(next)) => Some((epoch, next.base_offset)),
            _ => None,
        }
    }

    fn truncate_to(&mut self, offset: i64) -> Result<(), RaftLogError> {
        self.batches.retain(|(batch, _)| batch.last_offset < offset);
        self.durable = self.durable.min(self.batches.len());
        Ok(())
    }

    fn truncate_fully_and_start_at(&mut self, offset: i64) -> Result<(), RaftLogError> {
        *self = MemoryLog {
            start_offset: offset,
            ..MemoryLog::default()
        };
        Ok(())
    }

    fn delete_before(&mut self, offset: i64) -> Result<(), RaftLogError> {
        let before = self.batches.len();
        self.batches
            .retain(|(batch, _)| batch.last_offset >= offset);
        self.durable -= (before - self.batches.len()).min(self.durable);
        self.start_offset = self.start_offset.max(offset);
        Ok(())
    }

    fn size_bytes(&self) -> u64 {
        self.batches.iter().map(|(_, raw)| raw.len() as u64).sum()
    }
}
