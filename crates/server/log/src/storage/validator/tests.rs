use ottla_wire::protocol::batch::BatchViewMut;

use super::*;
use crate::storage::config::{CleanupPolicy, CompressionType};
use crate::storage::inflate::InflaterPool;

const NOW_MS: i64 = 1_000_000_000;

fn batch(compression: Compression, records: &[(i64, Option<&str>)]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(compression);
    for (timestamp, key) in records {
        builder
            .append(*timestamp, key.map(str::as_bytes), Some(b"value"), &[])
            .expect("appended");
    }
    builder.finish_vec().expect("finished")
}

fn validate_as<'a>(
    records: &'a [u8],
    config: &LogConfig,
    content: BatchInspection,
) -> Result<ValidatedBatches<'a>, AppendError> {
    let topic_partition = &TopicPartition::new("t", 0);
    Validator {
        topic_partition,
        config,
        origin: AppendOrigin::Client,
        leader_epoch: 3,
        now_ms: NOW_MS,
        content,
        max_decompressed_message_bytes: None,
    }
    .validate(records)
}

/// Validates with the streaming path. For a compressed batch, asserts that the fast path agrees.
fn validate<'a>(
    records: &'a [u8],
    config: &LogConfig,
) -> Result<ValidatedBatches<'a>, AppendError> {
    let streamed = validate_as(records, config, BatchInspection::Unknown);
    if let Some(view) = BatchView::parse(records)
        .ok()
        .filter(|view| view.header().compression() != Ok(Compression::None))
    {
        let inspected = validate_as(
            records,
            config,
            InflaterPool::default().inspect(&view, None),
        );
        let outcome = |result: &Result<ValidatedBatches<'_>, AppendError>| {
            result
                .as_ref()
                .map(|it| to_batch_bytes(&it.batches[0]))
                .map_err(|it| format!("{it:?}"))
        };
        assert_eq!(outcome(&inspected), outcome(&streamed));
    }
    streamed
}

fn to_batch_bytes(batch: &StampedBatch<'_>) -> Vec<u8> {
    [&batch.header_bytes[..], &batch.payload].concat()
}

#[test]
fn a_good_batch_is_borrowed_not_copied() {
    for compression in Compression::ALL {
        let bytes = batch(compression, &[(NOW_MS, None), (NOW_MS + 5, Some("k"))]);
        let validated = validate(&bytes, &LogConfig::default()).expect("valid");
        assert!(matches!(validated.batches[0].payload, Cow::Borrowed(_)));
        assert_eq!(to_batch_bytes(&validated.batches[0]), bytes);
        assert_eq!(validated.log_append_time_ms, -1);
    }
}

#[test]
fn damaged_bytes_are_corrupt_messages() {
    let bytes = batch(Compression::None, &[(NOW_MS, None)]);
    for at in 17..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        let error = validate(&damaged, &LogConfig::default()).err();
        assert!(
            matches!(error, Some(AppendError::CorruptMessage(_))),
            "{at}: {error:?}"
        );
    }
    let error = validate(&bytes[..bytes.len() - 1], &LogConfig::default()).err();
    assert!(
        matches!(error, Some(AppendError::CorruptMessage(_))),
        "{error:?}"
    );
}

#[test]
fn two_batches_and_foreign_offsets_are_refused() {
    let bytes = batch(Compression::None, &[(NOW_MS, None)]);
    let error = validate(&[&bytes[..], &bytes[..]].concat(), &LogConfig::default()).err();
    assert!(
        matches!(error, Some(AppendError::InvalidRecord { .. })),
        "{error:?}"
    );
    let mut shifted = bytes.clone();
    shifted[7] = 1;
    let error = validate(&shifted, &LogConfig::default()).err();
    assert!(
        matches!(error, Some(AppendError::InvalidRecord { .. })),
        "{error:?}"
    );
    assert!(matches!(
        validate(&[], &LogConfig::default()).err(),
        Some(AppendError::InvalidRecord { .. })
    ));
}

#[test]
fn large_batches_are_refused() {
    let bytes = batch(Compression::None, &[(NOW_MS, None)]);
    let config = LogConfig {
        max_message_bytes: bytes.len() as i32 - 1,
        ..LogConfig::default()
    };
    assert!(matches!(
        validate(&bytes, &config).err(),
        Some(AppendError::MessageTooLarge(_))
    ));
    let config = LogConfig {
        max_message_bytes: bytes.len() as i32,
        ..LogConfig::default()
    };
    assert!(validate(&bytes, &config).is_ok());
}

#[test]
fn timestamps_out_of_bounds_are_named_record_by_record() {
    let hour = 3_600_000;
    let config = LogConfig {
        message_timestamp_before_max_ms: 1000,
        ..LogConfig::default()
    };

    for compression in [Compression::None, Compression::Zstd] {
        let bytes = batch(
            compression,
            &[
                (NOW_MS, None),
                (NOW_MS + hour + 1, None),
                (NOW_MS - 1001, None),
                (-1, None),
                (NOW_MS - 1000, None),
            ],
        );

        let Err(AppendError::InvalidTimestamp {
            record_errors,
            message,
        }) = validate(&bytes, &config)
        else {
            panic!("accepted")
        };

        assert_eq!(
            message,
            "One or more records have been rejected due to invalid timestamp"
        );
        assert_eq!(
            record_errors
                .iter()
                .map(|error| error.batch_index)
                .collect::<Vec<_>>(),
            [1, 2]
        );
        assert_eq!(
            record_errors[0].message,
            "Timestamp 1003600001 of message with offset 1 is out of range. The timestamp should \
             be within [999999000, 1003600000]"
        );
    }
}

#[test]
fn a_compacted_topic_needs_keys() {
    let bytes = batch(Compression::Gzip, &[(NOW_MS, Some("k")), (NOW_MS, None)]);
    let Err(AppendError::InvalidRecord {
        record_errors,
        message,
    }) = validate(&bytes, &compacted_config())
    else {
        panic!("accepted")
    };
    assert_eq!(record_errors.len(), 1);
    assert_eq!(
        message,
        "One or more records have been rejected due to 1 record errors in total, and only showing \
         the first three errors at most: [RecordError(batchIndex=1, message='Compacted topic \
         cannot accept message without key in topic partition t-0')]"
    );
}

#[test]
fn the_time_of_the_append_is_stamped_with_a_new_checksum() {
    let config = LogConfig {
        message_timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    };
    let bytes = batch(Compression::Lz4, &[(5, None), (6, None)]);
    let validated = validate(&bytes, &config).expect("valid");
    assert_eq!(validated.log_append_time_ms, NOW_MS);
    let stamped = to_batch_bytes(&validated.batches[0]);
    let view = BatchView::parse(&stamped).expect("a batch");
    view.verify_crc().expect("whole");
    assert!(
        view.records()
            .all(|record| record.expect("readable").timestamp == NOW_MS)
    );
}

#[test]
fn a_wrong_max_timestamp_is_corrected() {
    for compression in Compression::ALL {
        let mut bytes = batch(compression, &[(NOW_MS, None), (NOW_MS - 5, None)]);
        BatchViewMut::parse(&mut bytes)
            .expect("a batch")
            .set_max_timestamp(TimestampType::CreateTime, NOW_MS + 9);
        let validated = validate(&bytes, &LogConfig::default()).expect("valid");
        assert_eq!(
            validated.batches[0].header.max_timestamp, NOW_MS,
            "{compression}"
        );
        BatchView::parse(&to_batch_bytes(&validated.batches[0]))
            .expect("a batch")
            .verify_crc()
            .expect("whole");
    }
}

#[test]
fn record_timestamps_are_checked_despite_a_valid_header() {
    let config = LogConfig {
        message_timestamp_before_max_ms: 1000,
        ..LogConfig::default()
    };
    for compression in Compression::ALL {
        let bytes = batch(compression, &[(NOW_MS, None), (NOW_MS - 1001, None)]);
        assert!(
            matches!(
                validate(&bytes, &config).err(),
                Some(AppendError::InvalidTimestamp { .. })
            ),
            "{compression}"
        );
    }
}

#[test]
fn a_batch_is_recompressed_with_the_topics_codec() {
    for source in Compression::ALL {
        for (target, codec) in [
            (CompressionType::Uncompressed, Compression::None),
            (CompressionType::Zstd { level: 3 }, Compression::Zstd),
        ] {
            let config = LogConfig {
                compression_type: target,
                ..LogConfig::default()
            };
            let bytes = batch(source, &[(NOW_MS, Some("a")), (NOW_MS + 1, None)]);
            let validated = validate(&bytes, &config).expect("valid");
            let stored = to_batch_bytes(&validated.batches[0]);
            let view = BatchView::parse(&stored).expect("a batch");
            view.verify_crc().expect("whole");
            assert_eq!(view.header().compression().expect("known"), codec);

            let original = BatchView::parse(&bytes).expect("a batch");
            assert!(
                view.records()
                    .map(Result::unwrap)
                    .eq(original.records().map(Result::unwrap))
            );
            assert_eq!(view.header().max_timestamp, NOW_MS + 1);
        }
    }
}

/// Builds a batch from raw `records`, with the given codec and count and a valid CRC.
fn forge_batch(compression: Compression, records: &[u8], count: i32) -> Vec<u8> {
    let mut bytes = batch(compression, &[(NOW_MS, None)]);
    bytes.truncate(BATCH_OVERHEAD);
    compression
        .compress_into(None, records, &mut bytes)
        .expect("compressed");
    let length = (bytes.len() - 12) as i32;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn compacted_config() -> LogConfig {
    LogConfig {
        cleanup_policy: CleanupPolicy {
            compact: true,
            delete: false,
        },
        ..LogConfig::default()
    }
}

/// Records without key, value and headers at these offsets.
fn empty_records(offsets: &[u8]) -> Vec<u8> {
    offsets
        .iter()
        .flat_map(|offset| [12, 0, 0, offset * 2, 1, 1, 0])
        .collect()
}

#[test]
fn no_batch_is_stored_with_wrong_offsets_in_it() {
    for source in Compression::ALL {
        for offsets in [[0, 0], [0, 50], [1, 0], [1, 2]] {
            let bytes = forge_batch(source, &empty_records(&offsets), 2);
            for compression_type in [CompressionType::Producer, CompressionType::Uncompressed] {
                let validated = validate(
                    &bytes,
                    &LogConfig {
                        compression_type,
                        ..LogConfig::default()
                    },
                );

                if source != Compression::None && compression_type == CompressionType::Producer {
                    let Err(AppendError::InvalidRecord { record_errors, .. }) = validated else {
                        panic!("{source} {offsets:?}")
                    };
                    assert_eq!(record_errors.last().map(|error| error.batch_index), Some(1));
                    continue;
                }

                let stored = to_batch_bytes(&validated.expect("renumbered").batches[0]);
                assert!(
                    BatchView::parse(&stored)
                        .expect("a batch")
                        .records()
                        .map(|record| record.expect("readable").offset)
                        .eq(0..2)
                );
            }
        }
    }
}

#[test]
fn the_records_must_be_what_the_header_says() {
    let two = empty_records(&[0, 1]);
    let append_time = LogConfig {
        message_timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    };

    for (compression, config) in Compression::ALL
        .into_iter()
        .flat_map(|it| [(it, LogConfig::default()), (it, append_time.clone())])
    {
        assert!(validate(&forge_batch(compression, &two, 2), &config).is_ok());
        for (what, records, count) in [
            ("more records", two.clone(), 1),
            ("fewer records", two.clone(), 3),
            ("a byte after the last record", [&two[..], &[0]].concat(), 2),
            (
                "a record that is longer than its content",
                vec![14, 0, 0, 0, 1, 1, 0, 0],
                1,
            ),
            (
                "a negative number of headers",
                vec![12, 0, 0, 0, 1, 1, 1],
                1,
            ),
            (
                "a header without a key",
                vec![16, 0, 0, 0, 1, 1, 2, 1, 1],
                1,
            ),
            ("nonsense", b"nonsense".to_vec(), 3),
        ] {
            let error = validate(&forge_batch(compression, &records, count), &config).err();
            assert!(
                matches!(error, Some(AppendError::InvalidRecord { .. })),
                "{compression}, {what}: {error:?}"
            );
        }
    }
}

#[test]
fn a_trusted_batch_is_decompressed_only_if_its_header_is_insufficient() {
    let error = |bytes: &[u8], config: &LogConfig| {
        validate_as(bytes, config, BatchInspection::Trusted).err()
    };
    let nonsense = forge_batch(Compression::Zstd, b"nonsense", 3);
    assert!(error(&nonsense, &LogConfig::default()).is_none());
    assert!(
        error(
            &forge_batch(Compression::None, b"nonsense", 3),
            &LogConfig::default()
        )
        .is_some()
    );

    let append_time = LogConfig {
        message_timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    };
    assert!(error(&nonsense, &append_time).is_none());

    let recompressed = LogConfig {
        compression_type: CompressionType::Uncompressed,
        ..LogConfig::default()
    };
    let too_new = LogConfig {
        message_timestamp_after_max_ms: -1,
        ..LogConfig::default()
    };

    for config in [compacted_config(), recompressed, too_new] {
        assert!(matches!(
            error(&nonsense, &config),
            Some(AppendError::InvalidRecord { .. })
        ));
    }

    let mut contradiction = nonsense;
    contradiction[35..43].copy_from_slice(&(NOW_MS - 1).to_be_bytes());
    let crc = crc32c::crc32c(&contradiction[21..]);
    contradiction[17..21].copy_from_slice(&crc.to_be_bytes());
    assert!(
        error(&contradiction, &LogConfig::default()).is_some(),
        "the latest time is before the first"
    );
}

#[test]
fn a_decompression_bomb_is_rejected_as_too_large() {
    // A 300 MB record that compresses to tens of kilobytes.
    let mut records = Vec::new();
    let body = 300_000_000_u32;
    let mut zigzag = body * 2;
    while zigzag >= 0x80 {
        records.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }

    records.push(zigzag as u8);

    // Attributes, timestamp, offset, an empty key; then a value that is almost all of the body.
    records.extend_from_slice(&[0, 0, 0, 0]);

    let mut zigzag = (body - 4 - 5 - 1) * 2;
    while zigzag >= 0x80 {
        records.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }

    records.push(zigzag as u8);

    // In a debug build, `resize` would write the zeros one by one.
    let mut padded = vec![0_u8; records.len() + (body - 4 - 5) as usize];
    padded[..records.len()].copy_from_slice(&records);
    let bytes = forge_batch(Compression::Zstd, &padded, 1);
    drop(padded);
    assert!(bytes.len() < 100_000);

    let error = validate(&bytes, &compacted_config()).err();
    assert!(
        matches!(error, Some(AppendError::MessageTooLarge(_))),
        "{error:?}"
    );

    let config = LogConfig {
        max_message_bytes: 8 << 20,
        ..compacted_config()
    };
    assert!(
        validate(&bytes, &config).is_ok(),
        "a larger max.message.bytes allows more"
    );

    let config = LogConfig {
        compression_type: CompressionType::Uncompressed,
        ..config
    };
    let error = validate(&bytes, &config).err();
    assert!(
        matches!(error, Some(AppendError::MessageTooLarge(_))),
        "{error:?}"
    );
}

#[test]
fn record_errors_are_capped() {
    let count = 50_000;
    let mut records = Vec::new();
    for offset in 0..count {
        // Length, attributes, timestamp, offset (three bytes), no key, no value, no headers.
        let zigzag = offset * 2;
        records.extend_from_slice(&[
            16,
            0,
            0,
            zigzag as u8 | 0x80,
            (zigzag >> 7) as u8 | 0x80,
            (zigzag >> 14) as u8,
            1,
            1,
            0,
        ]);
    }

    let bytes = forge_batch(Compression::Zstd, &records, count);
    let Err(AppendError::InvalidRecord {
        record_errors,
        message,
    }) = validate(&bytes, &compacted_config())
    else {
        panic!("accepted")
    };

    assert_eq!(record_errors.len(), MAX_RECORD_ERRORS);
    assert!(
        message.contains("due to 50000 record errors in total"),
        "{message}"
    );
}

#[test]
fn control_batches_of_clients_are_refused() {
    let mut bytes = batch(Compression::None, &[(NOW_MS, None)]);
    bytes[22] |= 1 << 5;
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    assert!(matches!(
        validate(&bytes, &LogConfig::default()).err(),
        Some(AppendError::InvalidRecord { .. })
    ));
}
