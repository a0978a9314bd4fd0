//! Tests of uploads and reads against an in-memory store with injected errors and corruption.

use std::time::Duration;

use bytes::Bytes;
use ottla_object_storage::{ErrorKind, Fault, Memory, Operation};
use ottla_tiered_storage::{IndexType, Layout, RemoteError, RemoteStorage, SegmentMetadata};

use super::{GOLDEN, Partition, TIME, convert_to_aiven_manifests, encryption_settings, settings};

fn open(memory: &Memory, text: &str) -> RemoteStorage {
    RemoteStorage::with_bucket(memory.bucket(), Layout::Aiven, &settings(text))
        .expect("valid settings")
}

fn key(memory: &Memory, suffix: &str) -> String {
    memory
        .objects()
        .into_keys()
        .find(|key| key.ends_with(suffix))
        .expect("an object")
}

fn fail(memory: &Memory, failing: Operation, suffix: &'static str, fault: Fault) {
    memory.set_faults(move |operation, key| {
        (operation == failing && key.ends_with(suffix)).then_some(fault)
    });
}

async fn read_from(
    storage: &RemoteStorage,
    segment: &SegmentMetadata,
    mut offset: i64,
    step: usize,
) -> Result<Vec<u8>, RemoteError> {
    let mut bytes = Vec::new();
    while let Some(read) = storage.read(segment, offset, i64::MAX, step, true).await? {
        assert!(read.next_offset > offset);
        bytes.extend_from_slice(&read.records);
        offset = read.next_offset;
    }
    Ok(bytes)
}

#[tokio::test]
async fn every_format_returns_what_was_uploaded() {
    let log = Partition::new(&format!(
        "..._{}#ab/A#2__{}",
        ".".repeat(150),
        ".".repeat(39)
    ));
    let compressed = "compression.enabled=true;chunk.size=1000";
    let aivens = [
        String::new(),
        "chunk.size=7;key.prefix=a/b-".to_owned(),
        compressed.to_owned(),
        encryption_settings(),
        format!("{compressed};{}", encryption_settings()),
    ];

    for (layout, text) in aivens
        .into_iter()
        .map(|text| (Layout::Aiven, text))
        .chain([(Layout::LocalTieredStorage, String::new())])
    {
        let memory = Memory::new();
        let storage =
            RemoteStorage::with_bucket(memory.bucket(), layout, &settings(&text)).unwrap();
        let segment = log.upload(&storage, 3..201).await;
        let is_readable = memory.objects()[&key(&memory, ".log")] == log.bytes(3..201);
        assert_eq!(is_readable, !text.contains("enabled"));

        for offset in 3..201 {
            let first = (offset..201)
                .find(|offset| !log.batches[*offset as usize].is_empty())
                .unwrap();
            assert_eq!(
                storage
                    .read(&segment, offset, 201, 1, true)
                    .await
                    .unwrap()
                    .unwrap()
                    .records,
                log.batches[first as usize]
            );
        }

        assert!(
            read_from(&storage, &segment, 0, 5000).await.unwrap() == log.bytes(3..201),
            "{text}"
        );
        assert_eq!(
            storage
                .read(&segment, 5, 8, 9999, false)
                .await
                .unwrap()
                .unwrap()
                .records,
            log.bytes(5..8)
        );
        assert!(
            storage
                .read(&segment, 5, 8, 10, false)
                .await
                .unwrap()
                .unwrap()
                .records
                .is_empty()
        );

        for (time, from, found) in [
            (0, 0, Some(4_i64)),
            (100, 0, Some(100)),
            (100, 170, Some(170)),
            (160, 0, Some(162)),
            (201, 0, None),
        ] {
            assert_eq!(
                storage
                    .find_by_timestamp(&segment, TIME + time, from)
                    .await
                    .unwrap()
                    .map(|record| record.offset),
                found
            );
        }

        assert_eq!(
            storage.txn_index(&segment).await.unwrap().to_vec(),
            log.aborted
        );
        assert_eq!(storage.leader_epochs(&segment).await.unwrap(), log.epochs);

        storage.verify(&segment).await.unwrap();
        let listed = storage.list_partition("t", log.topic_id, 0).await.unwrap();
        assert_eq!(
            SegmentMetadata {
                broker_id: 0,
                event_timestamp_ms: 0,
                ..storage.describe(&listed[0]).await.unwrap()
            },
            segment
        );

        storage.delete(&segment).await.unwrap();
        assert!(memory.objects().is_empty());
        let emptied = log.upload(&storage, 160..162).await;
        assert_eq!(storage.read(&emptied, 160, 201, 1, true).await, Ok(None));
    }
}

#[tokio::test]
async fn our_objects_match_aivens_except_for_our_extra_fields() {
    let theirs = RemoteStorage::from_url(&format!("{GOLDEN}/plain"), &settings("")).unwrap();
    let listed = theirs.list(None).await.unwrap();
    let segment = theirs.describe(&listed[0]).await.unwrap();
    let log = Partition {
        batches: vec![Bytes::from(
            read_from(&theirs, &segment, 0, 100).await.unwrap(),
        )],
        ..Partition::new(".")
    };
    let mut data = log.segment(0..1).1;
    data.offset_index = theirs.index(&segment, IndexType::Offset).await.unwrap();
    let memory = Memory::new();
    let ours = open(&memory, "chunk.size=512");
    ours.upload(&segment, data).await.unwrap();
    convert_to_aiven_manifests(&ours).await;
    assert_eq!(memory.objects().len(), 3);
    for (key, bytes) in memory.objects() {
        assert_eq!(bytes, theirs.bucket().get(&key, 9999).await.unwrap());
    }
}

#[tokio::test]
async fn custom_metadata_finds_a_segment_after_the_prefix_has_changed() {
    let memory = Memory::new();
    let log = Partition::new("...");
    let segment = log
        .upload(
            &open(
                &memory,
                "key.prefix=old/;custom.metadata.fields.include=REMOTE_SIZE,OBJECT_PREFIX",
            ),
            0..3,
        )
        .await;

    let storage = open(&memory, "key.prefix=new/;key.prefix.mask=true");
    assert_eq!(
        read_from(&storage, &segment, 0, 100).await.unwrap(),
        log.bytes(0..3)
    );

    let error = storage
        .confirm(&SegmentMetadata {
            custom_metadata: None,
            ..segment.clone()
        })
        .await
        .unwrap_err();
    assert!(
        matches!(&error, RemoteError::Missing { object } if object.contains("<prefix>/t-") && !object.contains("new/")),
        "{error}"
    );

    storage.delete(&segment).await.unwrap();
    assert!(memory.objects().is_empty());
}

#[tokio::test]
async fn a_tool_needs_rights_only_below_the_prefix() {
    let memory = Memory::named("formats");
    Partition::new(".")
        .upload(&open(&memory, "key.prefix=prod/"), 0..1)
        .await;
    memory
        .set_faults(|_, key| (!key.starts_with("prod/")).then_some(Fault::Fail(ErrorKind::Denied)));
    for url in ["memory://formats", "memory://formats/prod"] {
        let storage = RemoteStorage::discover(url, &settings("rsm.config.key.prefix=prod/"))
            .await
            .unwrap();
        assert_eq!(storage.list(None).await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn orphan_cleanup_keeps_segments_under_a_longer_prefix() {
    let memory = Memory::new();
    Partition::new(".")
        .upload(&open(&memory, "key.prefix=other-"), 0..1)
        .await;
    let storage = open(&memory, "");
    let listed = storage.list(None).await.unwrap();
    assert!(matches!(
        storage.delete_listed(&listed[0]).await,
        Err(RemoteError::Config(_))
    ));
    assert_eq!(memory.objects().len(), 3);
}

#[tokio::test]
async fn a_corrupt_response_is_detected_and_not_cached() {
    let memory = Memory::new();
    let log = Partition::new(&".".repeat(100));
    let segment = log.upload(&open(&memory, ""), 0..100).await;
    for suffix in ["manifest", "indexes", "log"] {
        for fault in [
            Fault::CutShort,
            Fault::FlipBit(37),
            Fault::Fail(ErrorKind::NotFound),
            Fault::Fail(ErrorKind::Unavailable),
        ] {
            let storage = open(&memory, "");
            fail(&memory, Operation::Get, suffix, fault);
            let error = read_from(&storage, &segment, 90, 100).await.unwrap_err();
            assert!(error.to_string().contains(&key(&memory, suffix)), "{error}");
            assert_eq!(
                matches!(error, RemoteError::Missing { .. }),
                fault == Fault::Fail(ErrorKind::NotFound)
            );
            memory.clear_faults();
            assert_eq!(
                read_from(&storage, &segment, 90, 100).await.unwrap(),
                log.bytes(90..100)
            );
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn no_flipped_bit_in_the_plug_ins_objects_changes_or_skips_a_record() {
    let memory = Memory::new();
    let log = Partition::new(".......");
    let storage = open(&memory, "");
    let size = log.batches[0].len();
    let (segment, mut data) = log.segment(3..7);
    data.offset_index = [1, size as u32, 3, 3 * size as u32]
        .into_iter()
        .flat_map(u32::to_be_bytes)
        .collect();
    storage.upload(&segment, data).await.unwrap();
    convert_to_aiven_manifests(&storage).await;

    // Skip bytes 12 to 15 of each batch, because no checksum covers the leader epoch.
    let in_log = (0..4 * size)
        .filter(|byte| !(12..16).contains(&(byte % size)))
        .map(|byte| (".log", byte));
    for (suffix, byte) in in_log.chain((0..16).map(|byte| (".indexes", byte))) {
        let key = key(&memory, suffix);
        let sound = memory.objects()[&key].clone();

        // The CRC covers everything from byte 21, so flipping one bit per byte is enough there.
        for bit in 0..if byte % size < 21 { 8 } else { 1 } {
            let storage = open(&memory, "");
            let mut flipped = sound.to_vec();
            flipped[byte] ^= 1_u8 << bit;
            memory.insert(&key, Bytes::from(flipped));
            let read = storage.read(&segment, 5, 7, 1, true).await;
            memory.insert(&key, sound.clone());

            let read = if read.is_ok() {
                read
            } else {
                storage.read(&segment, 5, 7, 1, true).await
            };
            assert_eq!(
                read.unwrap().unwrap().records,
                log.batches[5],
                "bit {bit} of byte {byte} of {suffix}"
            );
        }
    }
}

#[tokio::test]
async fn aivens_transaction_index_is_trusted_only_if_two_reads_agree() {
    let memory = Memory::new();
    let log = Partition::new("aA");
    let storage = open(&memory, "");
    let segment = log.upload(&storage, 0..2).await;
    convert_to_aiven_manifests(&storage).await;
    let mut fault = Some(Fault::FlipBit(70));
    memory.set_faults(move |_, key| fault.take_if(|_| key.ends_with("indexes")));
    assert!(storage.txn_index(&segment).await.is_err());
    assert_eq!(
        storage.txn_index(&segment).await.unwrap().to_vec(),
        log.aborted
    );
}

#[tokio::test]
async fn a_lost_transaction_index_is_not_taken_for_an_empty_one() {
    let memory = Memory::new();
    let log = Partition::new("aAa1");
    let storage =
        RemoteStorage::with_bucket(memory.bucket(), Layout::LocalTieredStorage, &settings(""))
            .unwrap();
    let aborted = log.upload(&storage, 0..2).await;
    let of_an_old_broker = SegmentMetadata {
        txn_index_empty: false,
        ..log.upload(&storage, 2..4).await
    };
    memory.remove(&key(&memory, ".txnindex"));
    assert!(storage.txn_index(&aborted).await.is_err());

    let listed = storage.list(None).await.unwrap();
    assert!(
        storage
            .aborted_txns_in(&storage.histories(&listed).await.unwrap()[0], 0)
            .await
            .is_err()
    );
    assert!(
        storage
            .txn_index(&of_an_old_broker)
            .await
            .unwrap()
            .is_empty()
    );
}

#[tokio::test]
async fn damage_on_the_disk_does_not_reach_the_bucket() {
    let memory = Memory::new();
    let log = Partition::new("#aA.");
    let with_last = |change: fn(&mut Vec<u8>)| {
        let (mut log, mut last) = (log.clone(), log.batches[3].to_vec());
        change(&mut last);
        log.batches[3] = Bytes::from(last);
        log.segment(0..4)
    };
    let mut cases = vec![
        with_last(|batch| batch[65] ^= 1),
        with_last(|batch| batch[7] ^= 4),
        with_last(|batch| batch.truncate(30)),
    ];
    cases.extend([log.segment(0..4), log.segment(0..4)]);
    cases[3].1.txn_index = None;

    cases[4].1.producer_snapshot.truncate(8);
    for (segment, data) in cases {
        let result = open(&memory, "chunk.size=1024")
            .upload(&segment, data)
            .await;
        assert!(
            matches!(result, Err(RemoteError::LocalDamage { .. })),
            "{result:?}"
        );
        assert!(memory.objects().is_empty());
    }

    // An inconsistent index is rebuilt instead of failing the upload.
    let storage = open(&memory, "");
    let (segment, mut data) = log.segment(0..4);
    data.offset_index = Bytes::from_static(&[0, 0, 0, 1, 0, 0, 0, 9]);
    data.time_index = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 3]);
    storage.upload(&segment, data).await.unwrap();
    storage.verify(&segment).await.unwrap();
    assert_eq!(
        storage
            .find_by_timestamp(&segment, TIME, 0)
            .await
            .unwrap()
            .unwrap()
            .offset,
        0
    );
}

#[tokio::test]
async fn an_upload_fails_unless_the_store_has_all_of_it() {
    for suffix in ["log", "indexes", "manifest"] {
        for fault in [Fault::CutShort, Fault::Ignore, Fault::LoseAnswer] {
            let memory = Memory::new();
            let (segment, data) = Partition::new("...").segment(0..3);
            let storage = open(&memory, "");
            fail(&memory, Operation::Put, suffix, fault);
            assert!(
                storage.upload(&segment, data).await.is_err(),
                "{suffix} {fault:?}"
            );
            assert!(
                suffix == "manifest"
                    || storage
                        .list(None)
                        .await
                        .unwrap()
                        .iter()
                        .all(|listed| !listed.is_whole)
            );

            storage.delete(&segment).await.unwrap();
            assert!(memory.objects().is_empty());
        }
    }
}

#[tokio::test]
async fn a_manifest_knows_the_aborts_in_later_segments_and_stays_small() {
    for count in [1_usize, 3000] {
        let memory = Memory::new();
        let log = Partition::new(&format!("b{}BaA", "aA".repeat(count)));
        let storage = open(&memory, "");
        let segment = log.upload(&storage, 0..1 + 2 * count as i64).await;
        assert_eq!(
            storage
                .aborted_txns(&segment)
                .await
                .unwrap()
                .unwrap()
                .to_vec(),
            log.aborted[..=count].to_vec()
        );
        assert!(memory.objects()[&key(&memory, "manifest")].len() < 2000);
    }
}

#[tokio::test]
async fn readers_share_each_download() {
    let memory = Memory::new();
    let log = Partition::new(&"#".repeat(10));
    let storage = open(&memory, "chunk.size=1048576");
    let segment = log.upload(&storage, 0..10).await;
    let before = memory.requests(Operation::Get);
    storage.read(&segment, 1, 10, 1, true).await.unwrap();
    assert_eq!(
        memory.requests(Operation::Get) - before,
        3,
        "the manifest, the index and a chunk"
    );

    fail(
        &memory,
        Operation::Get,
        "log",
        Fault::Delay(Duration::from_millis(20)),
    );

    // A cancelled read must leave its download running for other readers.
    let _ = tokio::time::timeout(
        Duration::from_millis(1),
        storage.read(&segment, 5, 10, 1, true),
    )
    .await;

    let mut readers = tokio::task::JoinSet::new();
    for _ in 0..50 {
        let storage = storage.clone();
        let segment = segment.clone();
        readers.spawn(async move {
            storage
                .read(&segment, 5, 10, 1, true)
                .await
                .unwrap()
                .unwrap()
                .next_offset
        });
    }

    assert_eq!(readers.join_all().await, [6_i64; 50]);
    assert_eq!(memory.requests(Operation::Get) - before, 4);
    storage.read(&segment, 2, 10, 1, true).await.unwrap();
    assert_eq!(
        storage.stats().misses,
        5,
        "the reader that goes on has the last chunk read ahead"
    );
}

#[tokio::test]
async fn a_read_requests_its_chunks_concurrently() {
    let memory = Memory::new();
    let log = Partition::new(&"#".repeat(20));
    let storage = open(&memory, "");
    let segment = log.upload(&storage, 0..20).await;
    fail(
        &memory,
        Operation::Get,
        "log",
        Fault::Delay(Duration::from_secs(3600)),
    );

    // The index points to the end of the first chunk, so the 1 MB read ends in the third chunk.
    tokio::select! {
        _ = storage.read(&segment, 4, 20, 1 << 20, true) => panic!("the store hangs"),
        () = async { while storage.stats().misses < 5 { tokio::time::sleep(Duration::from_millis(1)).await } } => {}
        () = tokio::time::sleep(Duration::from_secs(60)) => panic!("the read waits for one chunk at a time"),
    }
    assert_eq!(
        storage.stats().misses,
        5,
        "the manifest, the index and three chunks"
    );
}

#[tokio::test]
async fn reading_ahead_grows_with_what_was_read_up_to_its_limit() {
    let memory = Memory::new();
    let log = Partition::new(&"#".repeat(40));
    let storage = open(&memory, "fetch.chunk.cache.prefetch.max.size=4194304");
    let segment = log.upload(&storage, 0..40).await;
    let mut chunks = Vec::new();
    storage.index(&segment, IndexType::Offset).await.unwrap();
    for offset in 0..12 {
        storage.read(&segment, offset, 40, 1, true).await.unwrap();
        chunks.push(storage.stats().misses - 2);
    }
    // Each read is 0.29 chunks. Prefetch is three times the total so far, up to four extra chunks.
    assert_eq!(chunks, [1, 2, 3, 4, 5, 6, 7, 7, 7, 7, 8, 8]);
}

#[tokio::test]
async fn the_cache_keeps_its_budget_however_small() {
    let memory = Memory::new();
    let log = Partition::new(&"#".repeat(20));
    let segment = log.upload(&open(&memory, "chunk.size=65536"), 0..20).await;
    for budget in [4096_u64, 2 << 20] {
        let storage = open(&memory, &format!("fetch.chunk.cache.size={budget}"));
        for offset in 0..20_i64 {
            assert!(
                storage
                    .read(&segment, offset, 20, 1, true)
                    .await
                    .unwrap()
                    .unwrap()
                    .records
                    == log.batches[offset as usize]
            );
            assert!(storage.stats().size_bytes <= budget);
        }
    }
}

#[tokio::test]
async fn an_uncached_read_notices_damage_that_the_cache_hides() {
    let memory = Memory::new();
    let log = Partition::new("....");
    let storage = open(&memory, "");
    let segment = log.upload(&storage, 0..4).await;
    assert!(
        storage
            .read_uncached(&segment, 0, 4, 1 << 20)
            .await
            .unwrap()
            .unwrap()
            .records
            == log.bytes(0..4)
    );

    read_from(&storage, &segment, 0, 1 << 20).await.unwrap();
    let key = key(&memory, ".log");
    memory.insert(&key, Bytes::from(vec![0; memory.objects()[&key].len()]));
    assert!(read_from(&storage, &segment, 0, 1 << 20).await.unwrap() == log.bytes(0..4));
    assert!(matches!(
        storage.read_uncached(&segment, 0, 4, 1 << 20).await,
        Err(RemoteError::Damaged { .. })
    ));
}

#[tokio::test]
async fn a_manifest_cannot_ask_for_gigabytes() {
    let memory = Memory::new();
    let storage = open(&memory, "compression.enabled=true");
    let segment = Partition::new(".").upload(&storage, 0..1).await;
    convert_to_aiven_manifests(&storage).await;
    let key = key(&memory, "manifest");
    let mut manifest: serde_json::Value = serde_json::from_slice(&memory.objects()[&key]).unwrap();
    manifest["segmentIndexes"]["leaderEpoch"]["size"] = i32::MAX.into();
    memory.insert(&key, Bytes::from(manifest.to_string()));
    assert!(
        storage
            .leader_epochs(&segment)
            .await
            .unwrap_err()
            .to_string()
            .contains("has a part of")
    );

    let segment = SegmentMetadata {
        size_bytes: i32::MAX as u64,
        ..segment
    };
    manifest["chunkIndex"]["originalFileSize"] = i32::MAX.into();

    for (chunk_size, reason) in [(1, "impossible"), (i32::MAX, "has a part of")] {
        manifest["chunkIndex"]["originalChunkSize"] = chunk_size.into();
        memory.insert(&key, Bytes::from(manifest.to_string()));
        assert!(
            read_from(&storage, &segment, 0, 1)
                .await
                .unwrap_err()
                .to_string()
                .contains(reason)
        );
    }
}

#[test]
fn an_encrypted_backup_opens_only_intact_and_under_its_name() {
    let storage = open(&Memory::new(), &encryption_settings());
    let keys = storage.keys().unwrap();
    let sealed = keys.seal("one", b"secret").unwrap();
    assert!(!String::from_utf8_lossy(&sealed).contains("secret"));
    assert_eq!(keys.open("one", &sealed).unwrap(), b"secret");
    assert!(
        keys.open("other", &sealed).is_err()
            && keys.open("one", &sealed[..sealed.len() - 1]).is_err()
    );
}

#[test]
fn an_ignored_setting_is_reported() {
    let misfit = encryption_settings().replace("public.pem", "private.pem");
    for (text, named) in [
        ("segment.format=iceberg", "segment.format=iceberg"),
        ("chunk.size=0", "chunk.size"),
        ("compression.heuristic.enabled=true", "compression.enabled"),
        ("custom.metadata.fields.include=SIZE", "'SIZE'"),
        ("encryption.enabled=yes", "encryption.enabled"),
        ("encryption.enabled=true", "encryption.key.pairs"),
        (misfit.as_str(), "is not the public key"),
    ] {
        let error = RemoteStorage::from_url("unused", &settings(text)).unwrap_err();
        assert!(error.to_string().contains(named), "{error}");
    }

    assert!(
        RemoteStorage::from_config("com.example.Store", &settings(""))
            .unwrap_err()
            .to_string()
            .contains("com.example.Store")
    );

    let ignored = "encryption.enable=true;metrics.num.samples=3;fetch.chunk.cache.class=DiskChunkCache;fetch.chunk.cache.size=99999999999";
    let storage = open(
        &Memory::new(),
        &format!("{ignored};chunk.size=4194304;fetch.manifest.cache.retention.ms=-1"),
    );
    assert_eq!(
        (storage.warnings().len(), storage.stats().budget_bytes),
        (4, 192 << 20)
    );
    assert!(settings(ignored).keys().all(|name| {
        storage
            .warnings()
            .iter()
            .any(|warning| warning.contains(name.as_str()))
    }));
}
