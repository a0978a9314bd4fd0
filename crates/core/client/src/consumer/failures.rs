//! Keeps a consumer's errors as state, and decides which one a call returns.
//!
//! There are three kinds:
//! - A fatal error, or the closing of the consumer, holds for good.
//! - A partition's error holds until a seek, a revocation or a successful request. A poll returns
//!   it once before any records, and again whenever it has no records to return.
//! - Any other error, such as a rejected login, is returned once for each failed attempt.

use ottla_wire::common::topic_partition::TopicPartition;

use super::state::{PartitionState, State};
use super::{Consumer, ConsumerError, Shared};

impl State {
    /// Fails if the consumer has had a fatal error or is closed.
    pub(super) fn check_usable(&self) -> Result<(), ConsumerError> {
        self.fatal_error.clone().map_or(Ok(()), Err)
    }

    /// Takes an error that no call has returned yet, other than a fatal one.
    pub(super) fn take_new_error(&mut self) -> Option<ConsumerError> {
        self.error
            .take()
            .or_else(|| self.partition_error(&|_, assigned| assigned.is_error_new))
    }

    /// Returns the error that still keeps the consumer, or an unpaused partition, from reading.
    pub(super) fn lasting_error(&mut self) -> Option<ConsumerError> {
        self.fatal_error.clone().or_else(|| {
            self.partition_error(&|_, assigned| !assigned.paused && assigned.is_readable())
        })
    }

    /// Returns the first error of a partition that `is_wanted` accepts. It also stands for all
    /// partitions with an equal error, so that one failed request fails one poll.
    pub(super) fn partition_error(
        &mut self,
        is_wanted: &dyn Fn(&TopicPartition, &PartitionState) -> bool,
    ) -> Option<ConsumerError> {
        let error = self.assigned().iter().find_map(|(partition, assigned)| {
            let error = assigned.error.as_ref()?;
            is_wanted(partition, assigned).then(|| error.clone())
        })?;

        let mut affected = Vec::new();
        let (partitions, _) = self.assigned_with_epochs();
        for (partition, assigned) in partitions {
            if assigned.error.as_ref() == Some(&error) {
                assigned.is_error_new = false;
                affected.push(partition.clone());
            }
        }

        Some(match error {
            ConsumerError::NoOffsetForPartition(_) => ConsumerError::NoOffsetForPartition(affected),
            error => error,
        })
    }
}

impl Shared {
    /// Stores an error that concerns no single partition, unless one is already waiting.
    pub(super) fn fail(&self, error: ConsumerError) {
        self.state().error.get_or_insert(error);
        self.ready.notify_waiters();
    }

    /// Makes all later calls fail. The first fatal error stays.
    pub(super) fn fail_for_good(&self, error: ConsumerError) {
        self.state().fatal_error.get_or_insert(error);
        self.ready.notify_waiters();
    }
}

impl Consumer {
    /// Returns whether this error has ended the consumer, so that it has to be replaced. That is so
    /// after [`Consumer::close`], and if the group has rejected the member for good, for example
    /// because another process uses its `group.instance.id`. Later calls return the same error.
    pub fn is_fatal(&self, error: &ConsumerError) -> bool {
        self.shared.state().fatal_error.as_ref() == Some(error)
    }
}
