//! Checks all records of an uncompressed batch in one fast pass, for a leader's validation.
//!
//! With small records this pass is a large part of a Produce request's cost, so it uses under half
//! the instructions of a [`super::RecordSummary`]. It gives up on invalid or unusual batches, which
//! [`super::BatchView::summaries`] then diagnoses.

use super::header::{BatchHeader, TimestampType};

/// Aggregate properties of the records in a well-formed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Survey {
    pub min_timestamp: i64,
    pub max_timestamp: i64,
    /// Offsets increase by one from record to record, beginning with the header's base offset.
    pub offsets_are_dense: bool,
    pub has_null_key: bool,
}

/// Scans a batch's payload. Returns `None` if it is malformed or empty, has a varint longer than
/// three bytes, or uses LogAppendTime.
pub(super) fn survey(header: &BatchHeader, records: &[u8]) -> Option<Survey> {
    if header.record_count <= 0 || header.timestamp_type() != TimestampType::CreateTime {
        return None;
    }

    let mut at = 0;
    let mut min_delta = i32::MAX;
    let mut max_delta = i32::MIN;
    let mut offsets_are_dense = true;
    let mut has_null_key = false;

    // An oversized length moves the cursor past the record's end, so the final comparison fails.
    for index in 0..header.record_count as u32 {
        let len = Zigzag::read(records, &mut at)?.len()?;
        let end = at + len;
        let attribute_bytes = 1;
        at += attribute_bytes;
        let timestamp_delta = Zigzag::read(records, &mut at)?.value();
        min_delta = min_delta.min(timestamp_delta);
        max_delta = max_delta.max(timestamp_delta);
        // `index << 1` is the zigzag encoding of the expected offset delta.
        offsets_are_dense &= Zigzag::read(records, &mut at)? == Zigzag(index << 1);

        // Skip the key, the value, and each header's key and value.
        match Zigzag::read(records, &mut at)?.len() {
            Some(key_len) => at += key_len,
            None => has_null_key = true,
        }

        at += Zigzag::read(records, &mut at)?.len().unwrap_or(0);
        for _ in 0..Zigzag::read(records, &mut at)?.len()? {
            at += Zigzag::read(records, &mut at)?.len()?;
            at += Zigzag::read(records, &mut at)?.len().unwrap_or(0);
        }

        if at != end {
            return None;
        }
    }

    let min_timestamp = header.base_timestamp.checked_add(i64::from(min_delta))?;
    let max_timestamp = header.base_timestamp.checked_add(i64::from(max_delta))?;
    (at == records.len()).then_some(Survey {
        min_timestamp,
        max_timestamp,
        offsets_are_dense,
        has_null_key,
    })
}

/// An encoded varint: twice the number, or the complement of that for a negative one.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Zigzag(u32);

impl Zigzag {
    /// Reads a varint of at most three bytes.
    #[inline(always)]
    fn read(bytes: &[u8], at: &mut usize) -> Option<Zigzag> {
        let byte = |n: usize| bytes.get(*at + n).map(|byte| u32::from(*byte));
        let first = byte(0)?;
        if first < 0x80 {
            *at += 1;
            return Some(Zigzag(first));
        }
        let second = byte(1)?;
        if second < 0x80 {
            *at += 2;
            return Some(Zigzag(first & 0x7f | second << 7));
        }
        let third = byte(2)?;
        if third < 0x80 {
            *at += 3;
            return Some(Zigzag(first & 0x7f | (second & 0x7f) << 7 | third << 14));
        }
        None
    }

    #[inline(always)]
    fn value(self) -> i32 {
        (self.0 >> 1) as i32 ^ -((self.0 & 1) as i32)
    }

    /// Returns a length or count, or `None` for a negative (null) one.
    #[inline(always)]
    fn len(self) -> Option<usize> {
        (self.0 & 1 == 0).then_some((self.0 >> 1) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{put_varint, put_varlong};
    use super::super::{BATCH_OVERHEAD, BatchBuilder, BatchView, DecompressionLimits};
    use super::*;
    use crate::common::random::Random;
    use crate::protocol::compression::Compression;

    /// Computes the expected survey from the record summaries; `None` if one is an error.
    fn expected_survey(batch: &BatchView<'_>) -> Option<Survey> {
        let summaries: Vec<_> = batch
            .summaries(DecompressionLimits::default())
            .collect::<Result<_, _>>()
            .ok()?;
        let first_offset = batch.header().base_offset;
        Some(Survey {
            min_timestamp: summaries.iter().map(|record| record.timestamp).min()?,
            max_timestamp: summaries.iter().map(|record| record.timestamp).max()?,
            offsets_are_dense: summaries
                .iter()
                .zip(first_offset..)
                .all(|(record, offset)| record.offset == offset),
            has_null_key: summaries.iter().any(|record| record.key_len.is_none()),
        })
    }

    /// Returns the bytes of one record, sometimes with very large numbers.
    fn record(random: &mut Random, index: i32) -> Vec<u8> {
        let mut body = vec![0];
        let huge = random.below(20) == 0;
        put_varlong(
            &mut body,
            random.next_u64() as i64 >> if huge { random.below(64) } else { 50 },
        );

        put_varint(
            &mut body,
            if random.below(20) == 0 {
                random.below(200) as i32
            } else {
                index
            },
        );

        let field = |body: &mut Vec<u8>, len: i64| {
            put_varlong(body, len);
            body.resize(body.len() + len.max(0) as usize, b'x');
        };
        field(
            &mut body,
            random.below(300) as i64 - i64::from(random.below(10) == 0),
        );
        field(&mut body, random.below(300) as i64 - 1);

        let headers = random.below(3);
        put_varlong(&mut body, headers as i64);

        for _ in 0..headers {
            field(&mut body, random.below(10) as i64);
            field(&mut body, random.below(10) as i64 - 1);
        }

        let mut bytes = Vec::new();
        put_varlong(&mut bytes, body.len() as i64);
        bytes.append(&mut body);
        bytes
    }

    #[test]
    fn fast_survey_matches_record_summaries() {
        let mut random = Random::new(7);
        let mut surveyed = 0;
        let mut sound = 0;
        let mut broken = 0;
        for _ in 0..20_000 {
            let mut builder = BatchBuilder::new(Compression::None).base_offset(10);
            builder.append(1000, None, None, &[]).expect("appended");
            let mut bytes = builder.finish_vec().expect("finished");
            bytes.truncate(BATCH_OVERHEAD);
            let count = random.below(5) as i32;
            for index in 0..count {
                bytes.extend(record(&mut random, index));
            }

            // Change some bytes, remove some, or add some.
            let payload = bytes.len() - BATCH_OVERHEAD;
            match random.below(8) {
                0 if payload > 0 => {
                    bytes[BATCH_OVERHEAD + random.below(payload as u64) as usize] =
                        random.next_u64() as u8
                }
                1 if payload > 0 => {
                    bytes.truncate(BATCH_OVERHEAD + random.below(payload as u64) as usize)
                }
                2 => bytes.push(random.next_u64() as u8),
                _ => {}
            }

            let length = (bytes.len() - 12) as i32;
            bytes[8..12].copy_from_slice(&length.to_be_bytes());
            bytes[57..61].copy_from_slice(&count.to_be_bytes());

            let batch = BatchView::parse(&bytes).expect("a batch");
            let expected = expected_survey(&batch);
            if let Some(survey) = batch.survey() {
                assert_eq!(Some(survey), expected);
                surveyed += 1;
            }

            sound += u32::from(expected.is_some());
            broken += u32::from(expected.is_none());
        }

        assert!(
            surveyed > 8_000 && sound > surveyed && broken > 2_000,
            "{surveyed} {sound} {broken}"
        );
    }
}
