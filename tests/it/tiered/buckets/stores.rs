//! Tests of behavior common to all stores, and of directory store failures.

use std::time::SystemTime;

use bytes::Bytes;
use ottla_object_storage::{Bucket, Condition, ErrorKind, Fault, Memory};

async fn directory() -> (tempfile::TempDir, Bucket) {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::directory(dir.path().join("store"));
    bucket.create().await.unwrap();
    (dir, bucket)
}

async fn keys(bucket: &Bucket, prefix: &str) -> Vec<String> {
    bucket
        .list(prefix)
        .await
        .unwrap()
        .into_iter()
        .map(|object| object.key)
        .collect()
}

/// Set `OTTLA_TEST_BUCKET` to a URL to also test a real store.
#[tokio::test]
async fn all_stores_behave_alike() {
    let (_dir, files) = directory().await;
    let real = std::env::var("OTTLA_TEST_BUCKET")
        .ok()
        .map(|url| Bucket::from_url(&url).unwrap());
    for store in [Memory::new().bucket(), files].into_iter().chain(real) {
        let bucket = store.with_prefix("ottla-test/p-");
        let all = ["t-1/0/a b+ü%2F", "t-1/0/b", "t-1/1/a", "t-2/0/a", "u"];
        for key in all {
            bucket.put(key, "0123456789".into()).await.unwrap();
        }
        assert_eq!(keys(&bucket, "").await, all);
        assert_eq!(keys(&bucket, "t-1/0/a b").await, all[..1]);
        assert_eq!(keys(&bucket, "u").await, ["u"]);
        assert_eq!(bucket.folders("").await.unwrap(), ["t-1", "t-2"]);
        assert_eq!(bucket.folders("t-1/").await.unwrap(), ["t-1/0", "t-1/1"]);
        assert_eq!(bucket.get_range(all[0], 2..5).await.unwrap(), "234");
        assert_eq!(bucket.head("u").await.unwrap().size, 10);
        for wrong in [
            bucket.get("u", 9).await,
            bucket.get_range("u", 8..11).await,
            bucket.get_range("u", 20..30).await,
        ] {
            assert_eq!(wrong.unwrap_err().kind(), ErrorKind::Corrupt, "{bucket}");
        }
        assert!(
            bucket.get("none", 1).await.unwrap_err().is_not_found()
                && bucket.head("t-1").await.unwrap_err().is_not_found()
        );
        assert_eq!(
            bucket
                .put("a/../../b", Bytes::new())
                .await
                .unwrap_err()
                .kind(),
            ErrorKind::Invalid
        );

        assert!(bucket.honours_conditions().await.unwrap(), "{bucket}");
        let read = Condition::Unchanged(bucket.get_versioned("u", 10).await.unwrap().1);
        bucket
            .put_if("u", Bytes::new(), read.clone())
            .await
            .unwrap();
        assert_eq!(
            bucket
                .put_if("u", "late".into(), read)
                .await
                .unwrap_err()
                .kind(),
            ErrorKind::Conflict
        );

        let large = Bytes::from("1234567".repeat(1_300_000));
        let mut upload = bucket.upload("u");
        upload.write(large.slice(..1000)).await.unwrap();
        upload.write(large.slice(1000..)).await.unwrap();
        assert_eq!(bucket.get("u", 10).await.unwrap(), "");
        assert_eq!(upload.finish().await.unwrap(), large.len() as u64);
        assert!(bucket.get("u", u64::MAX).await.unwrap() == large);
        let mut aborted = bucket.upload("aborted");
        aborted.write(large).await.unwrap();
        aborted.abort().await;

        for key in all.into_iter().chain(["none"]) {
            bucket.delete(key).await.unwrap();
        }
        assert_eq!(keys(&store, "ottla-test/").await, [""; 0]);
    }
}

#[tokio::test]
async fn a_directory_that_is_gone_or_not_mounted_is_not_empty() {
    let (dir, bucket) = directory().await;
    let root = dir.path().join("store");
    let mut upload = bucket.upload("t/b");
    upload.write("1".into()).await.unwrap();
    std::fs::rename(&root, dir.path().join("away")).unwrap();
    assert_eq!(
        upload.finish().await.unwrap_err().kind(),
        ErrorKind::Unavailable
    );

    for state in ["does not exist", "is empty"] {
        let reads = [
            bucket.get("t/a", 1).await.err(),
            bucket.head("a").await.err(),
            bucket.list("t/").await.err(),
        ];
        let others = [
            bucket.folders("").await.err(),
            bucket.put("t/a", "1".into()).await.err(),
            bucket.delete("t/a").await.err(),
        ];

        for error in reads.into_iter().chain(others).map(Option::unwrap) {
            assert!(
                error.kind() == ErrorKind::Unavailable && error.to_string().contains(state),
                "{error}"
            );
        }
        std::fs::create_dir_all(root.join("lost+found")).unwrap();
    }
}

#[tokio::test]
async fn a_directory_of_another_program_stays_a_store_without_its_last_object() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("a"), "1").unwrap();
    let bucket = Bucket::directory(dir.path());
    bucket.delete("a").await.unwrap();
    assert_eq!(keys(&bucket, "").await, [""; 0]);
}

#[tokio::test]
async fn a_write_removes_what_a_crash_has_left_but_no_running_upload() {
    let (dir, bucket) = directory().await;
    let left = dir.path().join("store/.ottla-store/1.tmp");
    let mut running = bucket.upload("a");
    running.write("1".into()).await.unwrap();
    std::fs::File::create(&left)
        .unwrap()
        .set_modified(SystemTime::UNIX_EPOCH)
        .unwrap();
    bucket.put("b", "2".into()).await.unwrap();
    assert!(!left.exists() && running.finish().await == Ok(1));
}

#[tokio::test]
async fn one_of_many_conditional_writers_wins() {
    let (_dir, bucket) = directory().await;
    for round in 0..5 {
        let mut writers = tokio::task::JoinSet::new();
        for bucket in vec![bucket.clone(); 8] {
            writers.spawn(async move {
                bucket
                    .put_if(&format!("{round}/owner"), "me".into(), Condition::Absent)
                    .await
            });
        }
        let lost: Vec<ErrorKind> = writers
            .join_all()
            .await
            .into_iter()
            .filter_map(|result| Some(result.err()?.kind()))
            .collect();
        assert_eq!(lost, [ErrorKind::Conflict; 7]);
    }
}

#[tokio::test]
async fn the_probe_distinguishes_ignored_conditional_writes_from_an_outage() {
    let memory = Memory::new();
    let bucket = memory.bucket();
    memory.set_faults(|_, _| Some(Fault::LoseAnswer));
    assert!(bucket.honours_conditions().await.is_err());
    memory.set_faults(|_, _| Some(Fault::IgnoreCondition));
    assert_eq!(
        (bucket.honours_conditions().await, memory.objects().len()),
        (Ok(false), 0)
    );
}

#[tokio::test]
async fn the_probe_outlasts_a_stray_conflict_and_removes_old_probes() {
    let memory = Memory::new();
    let mut first = Some(Fault::Fail(ErrorKind::Conflict));
    for (key, at_ms) in [
        (".ottla-probe-left", 0),
        ("other", 0),
        (".ottla-probe-running", 86_400_000),
    ] {
        memory.set_clock(move || at_ms);
        memory.insert(key, Bytes::new());
    }
    memory.set_faults(move |_, _| first.take());
    assert_eq!(memory.bucket().honours_conditions().await, Ok(true));
    assert_eq!(
        Vec::from_iter(memory.objects().into_keys()),
        [".ottla-probe-running", "other"]
    );
}
