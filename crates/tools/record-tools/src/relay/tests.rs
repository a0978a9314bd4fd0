use std::collections::BTreeMap;
use std::fs;

use bytes::Bytes;
use ottla_wire::common::random::Random;
use ottla_wire::common::validation_configs;
use ottla_wire::protocol::batch::{BatchBuilder, BatchView, ControlRecord, Record};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::fetch_response::AbortedTransaction;

use super::archive::{ArchiveError, ArchiveScan, MAGIC};
use super::journal::JournalStep;
use super::pack::pack;
use super::select::select_committed;
use super::*;

const SAMPLE: &[u8] = include_bytes!("../../../../../tests/released/copy/version-1.ottla");

/// A random log, its aborted transactions and its committed records.
fn log(random: &mut Random) -> (Vec<Bytes>, Vec<AbortedTransaction>, Vec<Record>) {
    let mut batches = Vec::new();
    let mut aborted = Vec::new();
    let mut committed = Vec::new();
    let mut offset = 0;
    for _ in 0..random.below(12) {
        let mut builder =
            BatchBuilder::new([Compression::None, Compression::Lz4][random.below(2) as usize])
                .base_offset(offset);
        let kind = random.below(6);
        let first = offset;
        let has_gaps = random.one_in(2);
        builder = match kind {
            0 => builder.log_append_time(77),
            1 => builder.delete_horizon_ms(99),
            2 | 3 => builder.producer(5, 0, 0).transactional(true),
            _ => builder,
        };

        for _ in 0..=random.below(20) {
            offset += if has_gaps { random.below(3) as i64 } else { 0 };
            let value = vec![offset as u8; random.below(900) as usize];
            builder
                .append_with_offset(
                    offset,
                    random.below(1000) as i64,
                    Some(b"key"),
                    Some(&value),
                    &[],
                )
                .unwrap();
            offset += 1;
        }

        let batch = builder.finish().unwrap();
        match kind {
            2 => aborted.push(AbortedTransaction {
                producer_id: 5,
                first_offset: first,
                ..Default::default()
            }),
            _ => committed.extend(
                BatchView::parse(&batch)
                    .unwrap()
                    .records()
                    .map(Result::unwrap),
            ),
        }

        batches.push(batch);
        if matches!(kind, 2 | 3) {
            let mut marker = BatchBuilder::new(Compression::None)
                .base_offset(offset)
                .producer(5, 0, -1)
                .transactional(true)
                .control(true);
            offset = marker
                .append_control(0, &ControlRecord::end_transaction(kind == 3, 0))
                .unwrap()
                + 1;
            batches.push(marker.finish().unwrap());
        }
    }

    (batches, aborted, committed)
}

#[test]
fn packed_batches_have_exactly_the_committed_records_in_the_range() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let (batches, aborted, mut expected) = log(&mut random);
        let wanted = random.below(30) as i64..30 + random.below(200) as i64;
        let limit = 1100 + random.below(20_000) as usize;
        expected.retain(|record| wanted.contains(&record.offset));

        let packed = pack(
            &select_committed(0, &batches.concat().into(), aborted, wanted).unwrap(),
            limit,
        )
        .unwrap();
        let mut offsets = packed.offsets.into_iter().flatten();
        let mut found = Vec::new();

        for bytes in &packed.batches {
            let batch = BatchView::parse(bytes).unwrap();
            batch.header().check_from_client().unwrap();
            assert!(
                bytes.len() <= limit && batch.header().attributes & 0x48 == 0,
                "seed {seed}"
            );
            found.extend(batch.records().map(|record| Record {
                offset: offsets.next().unwrap(),
                ..record.unwrap()
            }));
        }
        assert!(found == expected && offsets.next().is_none(), "seed {seed}");
    }
}

#[test]
fn ordinary_batches_are_merged_unless_the_builder_refuses_their_times() {
    let packed = |time: i64| {
        let batch = |offset: i64| {
            let mut builder = BatchBuilder::new(Compression::None).base_offset(offset);
            builder.append(0, None, Some(&[0; 16_000]), &[]).unwrap();
            let mut bytes = builder.finish_vec().unwrap();
            // Patch the base timestamp, then the CRC.
            bytes[27..35].copy_from_slice(&time.to_be_bytes());
            let crc = crc32c::crc32c(&bytes[21..]);
            bytes[17..21].copy_from_slice(&crc.to_be_bytes());
            bytes
        };

        let log: Vec<u8> = (0..10).flat_map(batch).collect();
        pack(
            &select_committed(0, &log.into(), Vec::new(), 0..10).unwrap(),
            1 << 20,
        )
        .unwrap()
        .batches
        .len()
    };

    assert_eq!((packed(0), packed(-5000)), (1, 10));
}

#[test]
fn a_message_of_the_old_format_becomes_a_batch() {
    // Offset 7, magic 1, time 1000, no key, and the value "old".
    let mut message = [
        &7_i64.to_be_bytes()[..],
        &25_i32.to_be_bytes(),
        &[0; 4],
        &[1, 0],
        &1000_i64.to_be_bytes(),
        &[255; 4],
    ]
    .concat();
    message.extend([0, 0, 0, 3, b'o', b'l', b'd']);
    assert!(select_committed(0, &message.clone().into(), Vec::new(), 0..9).is_err());

    message[12..16].copy_from_slice(&0x6b5cb3c7_u32.to_be_bytes());
    let piece = select_committed(0, &message.into(), Vec::new(), 0..9).unwrap();
    let record = BatchView::parse(&piece.batches[0])
        .unwrap()
        .records()
        .next()
        .unwrap()
        .unwrap();
    assert_eq!(
        (piece.next, record.offset, record.timestamp, record.value),
        (8, 7, 1000, Some("old".into()))
    );
}

#[test]
fn any_truncation_or_changed_byte_is_detected() {
    let is_whole = |bytes: &[u8]| ArchiveScan::from_reader(&mut &bytes[..]).unwrap().1.is_ok();
    assert!(is_whole(SAMPLE) && !is_whole(&[SAMPLE, &[0]].concat()));
    for at in 0..SAMPLE.len() {
        let mut changed = SAMPLE.to_vec();
        changed[at] ^= 1 << (at % 8);
        assert!(!is_whole(&SAMPLE[..at]) && !is_whole(&changed), "byte {at}");
        fuzz_archive(&SAMPLE[at..]);
    }
}

#[test]
fn a_frame_above_the_limit_is_not_read() {
    let flaw = |length: u32| {
        let fields = [&b"H"[..], &length.to_be_bytes(), &[0; 4]].concat();
        let crc = crc32c::crc32c_append(crc32c::crc32c(&16_u64.to_be_bytes()), &fields);
        let file = [MAGIC, &fields[..], &crc.to_be_bytes()[..]].concat();
        ArchiveScan::from_reader(&mut &file[..])
            .unwrap()
            .1
            .unwrap_err()
    };
    assert_eq!(
        (flaw(256 << 20), flaw((256 << 20) + 1)),
        (ArchiveError::Truncated(16), ArchiveError::Damaged(16))
    );
}

#[test]
fn a_journal_survives_a_torn_end_and_translates_offsets() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let mut journal = Journal::create(&path, JournalMeta::default(), &[(10, 100)]).unwrap();
    assert!(Journal::open(&path).is_err(), "it is locked");

    let send = |skip, count| JournalStep::Send { skip, count };
    let arrive = |skip, count| JournalStep::Arrive { skip, count };

    // Offsets 10, 11, 15 and 16 arrive at 100, 101, 102 and 110. Then 17 is lost, and 300 follows.
    for step in [
        send(0, 2),
        send(3, 3),
        arrive(0, 3),
        arrive(7, 1),
        JournalStep::Abandon,
        send(283, 1),
        arrive(0, 1),
    ] {
        journal.take(0, step).unwrap();
    }

    let group = |(name, offset): (usize, i64)| {
        (
            name.to_string(),
            BTreeMap::from([(
                0,
                GroupOffset {
                    offset,
                    metadata: String::new(),
                },
            )]),
        )
    };

    let mut groups: GroupOffsets = [0, 11, 12, 15, 16, 17, 301]
        .into_iter()
        .enumerate()
        .map(group)
        .collect();
    journal.translate(&mut groups).unwrap();
    assert_eq!(
        groups
            .values()
            .map(|offsets| offsets[&0].offset)
            .collect::<Vec<_>>(),
        [100, 101, 102, 102, 110, 111, 112]
    );

    let partition_state = journal.partition_state(0).clone();
    let synced = fs::read(&path).unwrap().len();
    journal
        .take(0, send(0, 5))
        .and_then(|()| journal.sync())
        .unwrap();
    drop(journal);

    let mut bytes = fs::read(&path).unwrap();
    for (length, zeros) in (synced..bytes.len()).flat_map(|length| [(length, 0), (length, 50)]) {
        fs::write(&path, [&bytes[..length], &vec![0; zeros]].concat()).unwrap();
        assert_eq!(
            *Journal::open(&path).unwrap().unwrap().partition_state(0),
            partition_state,
            "{length} bytes"
        );
    }

    bytes[synced - 1] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(Journal::open(&path).is_err_and(|error| error.to_string().contains("is damaged")));
}

#[test]
fn exactly_six_configs_count_as_schema_validation() {
    assert_eq!(
        ottla_log::metadata::config::topic()
            .iter()
            .filter(|config| validation_configs::contains(config.name))
            .count(),
        6
    );
    assert!(!validation_configs::contains(
        "confluent.schema.validation.context.name"
    ));
}
