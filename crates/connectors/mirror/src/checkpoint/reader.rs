//! Reads one partition, record by record, up to an offset.

use std::time::Duration;
use std::vec;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::{Admin, Consumer, ConsumerError, ConsumerRecord};
use ottla_connect_api::{Result, TopicPartition};

use crate::flow::{Flow, Side};

/// Short, because the reader must wait this long to see that only transaction markers remain.
const POLL_TIMEOUT: Duration = Duration::from_millis(20);

pub(super) struct Reader {
    consumer: Consumer,
    partition: TopicPartition,
    fetched: vec::IntoIter<ConsumerRecord>,
}

impl Reader {
    pub(super) async fn connect(flow: &Flow, side: Side, fixed: &[(&str, &str)]) -> Result<Reader> {
        let consumer = flow.consumer(side, fixed).await?;
        Ok(Reader {
            consumer,
            partition: TopicPartition::new("", 0),
            fetched: vec::IntoIter::default(),
        })
    }

    /// `None` is the start of the log.
    pub(super) fn seek(
        &mut self,
        partition: &TopicPartition,
        offset: Option<i64>,
    ) -> Result<(), ConsumerError> {
        self.partition = partition.clone();
        self.fetched = vec::IntoIter::default();
        self.consumer.assign([partition.clone()]);
        match offset {
            Some(offset) => self.consumer.seek(partition, offset),
            None => self
                .consumer
                .seek_to_beginning(std::slice::from_ref(partition)),
        }
    }

    pub(super) async fn last_stable_offset(&self) -> Result<i64, ConsumerError> {
        let admin = Admin::new(self.consumer.cluster().clone());
        let latest = [(self.partition.clone(), OffsetSpec::Latest)].into();
        let listed = admin
            .list_offsets(&latest, IsolationLevel::ReadCommitted)
            .await
            .remove(&self.partition);
        Ok(listed.transpose()?.map_or(0, |listed| listed.offset))
    }

    /// Returns the next record before `end`, if any. The caller must apply a timeout.
    pub(super) async fn next(&mut self, end: i64) -> Result<Option<ConsumerRecord>, ConsumerError> {
        loop {
            match self.fetched.as_slice().first() {
                Some(record) if record.offset < end => return Ok(self.fetched.next()),
                None if self.consumer.position(&self.partition).await? < end => {
                    self.fetched = self.consumer.poll(POLL_TIMEOUT).await?.into_iter()
                }
                _ => return Ok(None),
            }
        }
    }
}
