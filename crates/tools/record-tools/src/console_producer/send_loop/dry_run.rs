//! `--dry-run` prints each record instead of passing it to the producer.

use std::io::Write;

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;

use super::{Input, SendLoop};

impl SendLoop<'_> {
    /// Prints a record on one line. `input` is that record before it was encoded.
    pub(super) async fn print_record<'r>(
        &mut self,
        session: &mut Session,
        input: ProducerRecord<'r>,
        mut record: ProducerRecord<'r>,
    ) -> anyhow::Result<()> {
        self.check_size(&record)?;
        if record.key.is_none() && self.destination.requires_keys(record.topic).await {
            let place = self.request.place(self.line);
            let message = format!(
                "{place} has no key, which compacted topic '{}' requires",
                record.topic
            );
            return Err(Failure::new(message)
                .advise("add -k, --key-field or --format")
                .into());
        }
        self.deliveries.accepted += 1;

        record.partition = record.partition.or_else(|| {
            let count = self.destination.known_partition_count()?;
            self.preview_partitioner?.partition(record.key, count)
        });

        // Lines get the time at which they are read, which says nothing about a later run.
        if matches!(self.request.input, Input::Lines(_)) {
            record.timestamp = self.request.timestamp;
        }

        // The input is more readable than the bytes that a schema or serializer makes of it.
        let serializers = self
            .request
            .schemas
            .as_ref()
            .map(|schemas| schemas.serializers);
        let encoder = self.encoder.as_ref();
        let [key_source, value_source] = [0, 1].map(|part| {
            let is_encoded = encoder.is_some_and(|encoder| encoder.has_schema()[part])
                || serializers.is_some_and(|serializers| serializers[part].is_some());
            if is_encoded { input } else { record }
        });
        let readable = ProducerRecord {
            key: key_source.key,
            value: value_source.value,
            ..record
        };
        self.presentation
            .print_unsent(session, &record, &readable)?;

        // The next record of a pipe may be slow to arrive.
        if !self.is_validated || self.pacer.is_some() {
            session.out.flush()?;
        }
        Ok(())
    }
}
