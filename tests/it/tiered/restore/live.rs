//! Tests restoring while the original cluster is still overwriting its backups.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_object_storage::Memory;
use ottla_tiered_storage::backup::partition::check_backups;
use ottla_tiered_storage::backup::plan::{RestorePlan, RestoreRequest};
use ottla_tiered_storage::backup::{Store, install};
use ottla_tiered_storage::{Layout, RemoteStorage};
use tokio::runtime::Runtime;

use super::fixture::{
    BACKUP, COMPACTED, Clients, await_backup, content, new_id, reported_range, rewrite_backup,
};
use crate::tiered::fixture::TieredCluster;

type Objects = BTreeMap<String, Vec<u8>>;

/// Returns two snapshots of a bucket. The second contains no part of the first's backup.
fn two_buckets() -> [Objects; 2] {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    let objects = |tiered: &mut TieredCluster| {
        tiered.take(1).terminate();
        let key = |path: PathBuf| {
            path.strip_prefix(tiered.store())
                .expect("inside")
                .display()
                .to_string()
        };
        content(&tiered.store())
            .into_iter()
            .map(|(path, bytes)| (key(path), bytes))
            .collect::<Objects>()
    };

    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..25);
    tiered.create("state", "1", &COMPACTED);
    Clients::new(tiered.bootstrap()).write("state", 0..70, true);
    await_backup(&tiered, "", |report| {
        reported_range(report, "t").end == 20 && reported_range(report, "state").end == 71
    });

    let first = objects(&mut tiered);
    tiered.start_node(1);
    tiered.delete_records("t", 10);
    tiered.await_remote_segments("t", &[10]);
    rewrite_backup(&tiered, 70);

    let mut second = objects(&mut tiered);
    second.retain(|key, _| {
        !first.contains_key(key) || !(key.contains("/metadata/") || key.contains("/positions/"))
    });
    [first, second]
}

fn put(memory: &Memory, objects: &Objects) {
    memory
        .objects()
        .keys()
        .for_each(|key| drop(memory.remove(key)));
    objects
        .iter()
        .for_each(|(key, bytes)| memory.insert(key, bytes.clone().into()));
}

fn request() -> RestoreRequest {
    let cluster_id = new_id().to_string();
    let brokers = Some([1, 2].into());
    RestoreRequest {
        cluster_id,
        of_cluster: None,
        brokers,
        keeps_expired: false,
        has_properties: false,
        added_topics: Vec::new(),
        now_ms: 1,
    }
}

/// Runs the restore, and returns the verified end offset of `state`.
async fn install(store: &Store, mut plan: RestorePlan, is_copy: bool) -> i64 {
    let dir = tempfile::tempdir().expect("a directory");
    let node = |id: i32| {
        let data = dir.path().join(id.to_string());
        install::Node {
            id,
            is_broker: true,
            log_dirs: vec![data.clone()],
            metadata_log_dir: data,
            quorum: install::QuorumRole::Static,
        }
    };
    install::restore(store, &[node(1), node(2)], &mut plan, &[], is_copy)
        .await
        .expect("restored");
    plan.partitions
        .iter()
        .find(|partition| partition.topic == "state")
        .expect("planned")
        .end_offset
}

#[test]
fn no_object_that_is_replaced_meanwhile_fails_a_restore() {
    let [first, second] = two_buckets();
    let memory = Memory::new();
    let store = Store::new(
        RemoteStorage::with_bucket(memory.bucket(), Layout::Aiven, &BTreeMap::new())
            .expect("a store"),
    );

    Runtime::new().expect("a runtime").block_on(async {
        // Switch the bucket's contents before the nth request of a dry run, for every n.
        for at in 0.. {
            put(&memory, &first);
            let mut requests = 0..;
            let changing = memory.clone();
            let second = second.clone();
            memory.set_faults(move |_, _| {
                if requests.next() == Some(at) {
                    put(&changing, &second);
                }
                None
            });

            let fresh = Store::new(
                RemoteStorage::with_bucket(memory.bucket(), Layout::Aiven, &BTreeMap::new())
                    .expect("a store"),
            );
            let plan = RestorePlan::build(&fresh, &request())
                .await
                .unwrap_or_else(|error| panic!("request {at}: {error}"));
            check_backups(&fresh, &plan.partitions)
                .await
                .unwrap_or_else(|error| panic!("request {at}: {error}"));
            assert!(
                plan.warnings.is_empty() && plan.unknown_topics.is_empty(),
                "request {at}: {:?}",
                plan.warnings
            );

            if memory.objects().keys().eq(first.keys()) {
                break;
            }
        }

        memory.clear_faults();

        // The bucket changes between plan and download, as it can during the confirmation prompt.
        for is_copy in [true, false] {
            put(&memory, &first);
            let mut plan = RestorePlan::build(&store, &request())
                .await
                .expect("a plan");
            put(&memory, &second);

            if !is_copy {
                plan = plan
                    .save(&store)
                    .await
                    .expect("saved")
                    .claim_bucket(&store, 1)
                    .await
                    .expect("taken");
                assert!(
                    RestorePlan::load(&store, &plan.cluster_id)
                        .await
                        .expect("read")
                        == Some(plan.clone()),
                    "other nodes get the same"
                );
                assert_eq!(
                    plan.partitions
                        .iter()
                        .find(|partition| partition.topic == "t")
                        .expect("planned")
                        .log_start_offset,
                    10
                );
            }

            assert_eq!(install(&store, plan, is_copy).await, 142);
        }
    });
}
