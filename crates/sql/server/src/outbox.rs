//! A queue from a query to its client, bounded by event count and size.

use std::sync::Arc;

use ottla_resource_limits::run_blocking;
use ottla_service::shares::ClientKey;
use ottla_sql_functions::{LARGE_ROW_MIN_BYTES, row_bytes};
use ottla_sql_language::LogicalSchema;
use tokio::runtime::Handle;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, mpsc};

use crate::api_error::Result;
use crate::config::Config;
use crate::query_response::{Event, RowReservation};

/// The number of small events that are queued before backpressure applies.
const MAX_QUEUED: usize = 256;
/// The approximate byte limit, assuming that queued events are as large as the new one.
const MAX_QUEUED_BYTES: usize = 1 << 20;

pub(crate) struct Outbox {
    pub(crate) events: mpsc::Sender<Event>,
    config: Arc<Config>,
    client: ClientKey,
    /// The result schema. `None` for PRINT.
    schema: Option<Arc<LogicalSchema>>,
    /// Allows one large row in flight, so a slow reader blocks its query instead of failing it.
    large_row_permit: Arc<Semaphore>,
    runtime: Handle,
}

impl Outbox {
    pub(crate) fn new(
        config: &Arc<Config>,
        client: ClientKey,
        schema: Option<Arc<LogicalSchema>>,
    ) -> (Outbox, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(MAX_QUEUED);
        (
            Outbox {
                events,
                config: Arc::clone(config),
                client,
                schema,
                large_row_permit: Arc::new(Semaphore::new(1)),
                runtime: Handle::current(),
            },
            receiver,
        )
    }

    fn bytes_of(&self, event: &Event) -> usize {
        match (event, &self.schema) {
            (Event::Row(row) | Event::Tombstone(row), Some(schema)) => {
                row_bytes(row, &schema.columns)
            }
            (Event::Line(line), _) => line.len(),
            _ => 0,
        }
    }

    /// Queues an event, waiting for capacity. A disconnected client is not an error.
    pub(crate) async fn send(&self, event: Event) -> Result<()> {
        self.send_sized(self.bytes_of(&event), event).await
    }

    /// Queues an event of size `bytes`, waiting for room. A closed receiver is not an error.
    async fn send_sized(&self, bytes: usize, mut event: Event) -> Result<()> {
        if bytes > LARGE_ROW_MIN_BYTES {
            let _charge = self
                .config
                .budgets
                .reserve_queued_row(&self.client, bytes)?;
            let _turn = tokio::select! {
                Ok(permit) = Arc::clone(&self.large_row_permit).acquire_owned() => permit,
                () = self.events.closed() => return Ok(()),
            };
            event = Event::Large(Box::new(event), RowReservation { _charge, _turn });
        }

        if let Some(place) = self
            .events
            .reserve_many(slots_for(bytes))
            .await
            .ok()
            .and_then(|mut places| places.next())
        {
            place.send(event);
        }

        Ok(())
    }

    /// A blocking [`Outbox::send`]. The runtime moves its other tasks to another thread meanwhile.
    pub(crate) fn blocking_send(&self, event: Event) -> Result<()> {
        let bytes = self.bytes_of(&event);
        let has_room = bytes <= LARGE_ROW_MIN_BYTES && self.events.capacity() >= slots_for(bytes);
        match if has_room {
            self.events.try_send(event)
        } else {
            Err(TrySendError::Full(event))
        } {
            Err(TrySendError::Full(event)) => {
                run_blocking(|| self.runtime.block_on(self.send_sized(bytes, event)))
            }
            Ok(()) | Err(TrySendError::Closed(_)) => Ok(()),
        }
    }
}

/// Returns how many queue slots must be free to send an event of this size.
fn slots_for(bytes: usize) -> usize {
    MAX_QUEUED
        .saturating_sub(MAX_QUEUED_BYTES / bytes.max(1))
        .max(1)
}
