//! Compares the fetch responses from the replicas of one partition.
//!
//! Source: `ReplicaVerificationTool.ReplicaBuffer.verifyCheckSum`.

use std::collections::BTreeMap;
use std::fmt;

use ottla_client_core::admin::ReplicaRecords;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchHeader, Batches};

/// A difference between two replicas, with the message of Kafka's tool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mismatch {
    /// The batches end at different offsets, so the replicas cannot be compared any further.
    Offset(String),
    Checksum(String),
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Mismatch::Offset(text) | Mismatch::Checksum(text)) = self;
        f.write_str(text)
    }
}

/// Compares the replicas batch by batch, up to the lowest high watermark. Returns the offset after
/// the last batch that all replicas have, if there is one.
pub(super) fn compare(
    partition: &TopicPartition,
    replies: &BTreeMap<i32, ReplicaRecords>,
) -> (Option<i64>, Vec<Mismatch>) {
    let mut batches: Vec<(i32, i64, Batches)> = replies
        .iter()
        .map(|(broker, reply)| (*broker, reply.high_watermark, Batches::new(&reply.records)))
        .collect();
    let mut next_offset = None;
    let mut findings = Vec::new();

    loop {
        let mut first: Option<(i32, BatchHeader)> = None;
        for (broker, high_watermark, batches) in &mut batches {
            // The last batch of a response may be incomplete.
            let Some(Ok(batch)) = batches.next() else {
                return (next_offset, findings);
            };

            let header = *batch.header();
            if header.last_offset() >= *high_watermark {
                return (next_offset, findings);
            }
            let Some((other, expected)) = &first else {
                first = Some((*broker, header));
                continue;
            };

            let offset = header.last_offset();
            let checksum = header.crc;

            if expected.last_offset() != offset {
                findings.push(Mismatch::Offset(format!(
                    "partition {partition}: replica {other}'s offset {} doesn't match replica \
                     {broker}'s offset {offset}",
                    expected.last_offset()
                )));
                return (next_offset, findings);
            }

            if expected.crc != checksum {
                findings.push(Mismatch::Checksum(format!(
                    "partition {partition} has unmatched checksum at offset {offset}; replica \
                     {other}'s checksum {}; replica {broker}'s checksum {checksum}",
                    expected.crc
                )));
            }
        }

        let Some((_, header)) = first else {
            return (next_offset, findings);
        };
        next_offset = Some(header.next_offset());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;

    use super::*;

    /// Returns batches of one record each, starting at offset 0.
    fn reply(high_watermark: i64, values: &[&str]) -> ReplicaRecords {
        let mut records = Vec::new();
        for (offset, value) in values.iter().enumerate() {
            let mut builder = BatchBuilder::new(Compression::None);
            builder
                .append(0, None, Some(value.as_bytes()), &[])
                .unwrap();
            let mut batch = builder.finish().unwrap().to_vec();
            batch[..8].copy_from_slice(&(offset as i64).to_be_bytes());
            records.extend(batch);
        }
        ReplicaRecords {
            high_watermark,
            records: Bytes::from(records),
        }
    }

    fn compare_two(first: ReplicaRecords, second: ReplicaRecords) -> (Option<i64>, Vec<String>) {
        let (next, findings) = compare(
            &TopicPartition::new("t", 0),
            &BTreeMap::from([(1, first), (2, second)]),
        );
        (next, findings.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn compares_only_batches_that_all_replicas_have() {
        assert_eq!(
            compare_two(reply(3, &["a", "b", "c"]), reply(2, &["a", "b"])),
            (Some(2), vec![])
        );
        assert_eq!(
            compare_two(reply(3, &["a", "b", "c"]), reply(1, &["a", "b", "c"])),
            (Some(1), vec![])
        );
        assert_eq!(compare_two(reply(3, &["a"]), reply(0, &[])), (None, vec![]));
    }

    #[test]
    fn mismatch_is_reported() {
        let (next, findings) = compare_two(reply(3, &["a", "b", "c"]), reply(3, &["a", "B", "c"]));
        assert_eq!((next, findings.len()), (Some(3), 1));
        assert!(
            findings[0].starts_with(
                "partition t-0 has unmatched checksum at offset 1; replica 1's checksum "
            ),
            "{findings:?}"
        );

        let mut shifted = reply(3, &["a", "b"]);
        shifted.records = shifted.records.slice(shifted.records.len() / 2..);
        assert_eq!(
            compare_two(reply(3, &["a", "b"]), shifted),
            (
                None,
                vec![
                    "partition t-0: replica 1's offset 0 doesn't match replica 2's offset 1"
                        .to_owned()
                ]
            )
        );
    }
}
