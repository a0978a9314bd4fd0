//! Reads a compacted partition from its backup, which has only committed records and no offset
//! index.

use std::collections::VecDeque;

use ottla_cli::session::Session;
use ottla_client_core::consumer::ConsumerRecord;
use ottla_tiered_storage::backup::Store;
use ottla_tiered_storage::backup::partition::RestoredPartition;
use ottla_wire::protocol::batch::Batches;

use super::cursor::Batch;
use super::{ConsumerRequest, EndReason, PrintableRecord, Printer, StartPosition, Writer};

/// Prints the requested records. With `--tail`, returns them instead.
pub(super) async fn read(
    session: &mut Session,
    request: &ConsumerRequest,
    store: &Store,
    backup: &RestoredPartition,
    printer: &mut Printer<'_>,
    writer: &mut Writer,
) -> Result<VecDeque<ConsumerRecord>, EndReason> {
    let start = match request.start {
        StartPosition::Offset(offset) | StartPosition::AtLeast(offset) => offset,
        _ => 0,
    };
    let wanted = start.max(backup.log_start_offset)..request.end_offset.unwrap_or(i64::MAX);

    let mut last = VecDeque::new();
    'parts: for number in 0.. {
        let part = backup.read_part(store, number).await;
        let Some(part) = part.map_err(anyhow::Error::from)? else {
            break;
        };

        for view in Batches::new(&part) {
            let view = view.map_err(anyhow::Error::from)?;
            if view.header().is_control() {
                continue;
            }

            let batch = Batch {
                topic: &backup.topic,
                partition: backup.partition,
                bytes: part.slice_ref(view.bytes()),
                wanted: wanted.clone(),
            };
            for record in batch.records() {
                let record = record?;
                if printer.has_reached_limit()
                    || request.ends_at(record.timestamp, record.timestamp_type)
                {
                    break 'parts;
                }
                if request.is_too_new(record.timestamp) {
                    continue;
                }

                if let StartPosition::Tail(count) = request.start {
                    let mut filter = printer.tail_filter();
                    if filter.passes(&PrintableRecord::from(&record)).await? {
                        last.push_back(record);
                    }
                    last.drain(..last.len().saturating_sub(count as usize));
                } else {
                    printer
                        .print_all(session, std::slice::from_ref(&record))
                        .await?;
                }
                if printer.should_flush() {
                    printer.flush_to_writer(writer).await?;
                }
            }
        }
    }

    printer.flush_to_writer(writer).await?;
    printer.progress.hide();

    if backup.has_missing_objects
        && let Some(missing) = backup.warnings.first()
    {
        session.warn(missing);
    } else if !session.quiet() {
        session.warn(format_args!(
            "the backup has the offsets {} to {} of {}",
            backup.log_start_offset,
            backup.end_offset - 1,
            backup.name()
        ));
    }
    Ok(last)
}
