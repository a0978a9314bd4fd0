//! Tracks `ottla connect snapshot` requests.
//!
//! Invariant: a request completes only when its last record is acknowledged. If the task restarts
//! earlier, it re-reads the whole collection.

use std::collections::VecDeque;

use ottla_connect_api::{Context, SnapshotProgress, SnapshotRequest};

type RequestWithCount = (SnapshotRequest, u64);

pub(crate) struct SnapshotRequests {
    context: Context,
    running: Option<RequestWithCount>,
    /// The fully read requests, each with the batch count at which it is completely written.
    read: VecDeque<(u64, RequestWithCount)>,
    sent: u64,
    written: u64,
}

impl SnapshotRequests {
    pub(crate) fn new(context: Context) -> SnapshotRequests {
        SnapshotRequests {
            context,
            running: None,
            read: VecDeque::new(),
            sent: 0,
            written: 0,
        }
    }

    /// Starts the next request, and returns its collection name.
    pub(crate) fn begin(&mut self) -> Option<String> {
        let is_new =
            |request: &SnapshotRequest| self.read.iter().all(|(_, (known, _))| known != request);
        let request = self.context.snapshot_requests().into_iter().find(is_new)?;
        let name = request.table.clone();
        self.running = Some((request, 0));
        Some(name)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn count(&mut self) {
        if let Some((_, documents)) = &mut self.running {
            *documents += 1;
        }
    }

    pub(crate) fn fail(&mut self, reason: String) {
        if let Some((request, _)) = self.running.take() {
            self.context
                .report_snapshot(&request, SnapshotProgress::Failed(reason));
        }
    }

    /// Called at the end of each poll.
    pub(crate) fn polled(&mut self, has_records: bool, is_still_reading: bool) {
        self.sent += u64::from(has_records);
        if let Some((request, documents)) = &self.running {
            self.context
                .report_snapshot(request, SnapshotProgress::Running(*documents));
        }
        self.read.extend(
            self.running
                .take_if(|_| !is_still_reading)
                .map(|counted| (self.sent, counted)),
        );
        self.report_done();
    }

    pub(crate) fn written(&mut self) {
        self.written += 1;
        self.report_done();
    }

    fn report_done(&mut self) {
        while let Some((_, (request, documents))) = self
            .read
            .pop_front_if(|(batches, _)| *batches <= self.written)
        {
            self.context
                .report_snapshot(&request, SnapshotProgress::Done(documents));
        }
    }
}
