//! Tests of startup from a metadata log after a kill, a power cut or corruption.

use std::path::PathBuf;

use ottla_log::metadata::record::VersionedRecord;
use ottla_log::raft::control::data_batch;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_wire::protocol::messages::TopicRecord;

use super::*;

/// The directory of a stopped node that has created the topic `kept`, in epoch 2.
struct StoppedNode {
    dir: tempfile::TempDir,
    /// The only non-bootstrap snapshot. It covers the whole log.
    snapshot: SnapshotId,
}

impl StoppedNode {
    async fn new() -> StoppedNode {
        let dir = tempfile::tempdir().expect("temporary directory");
        Node::start(dir.path(), 1, SnapshotPolicy::default(), -1)
            .expect("started")
            .handle
            .close()
            .await;

        let node = Node::start(
            dir.path(),
            2,
            SnapshotPolicy {
                max_new_record_bytes: 1,
                ..SnapshotPolicy::default()
            },
            -1,
        );

        let node = node.expect("started again");
        node.create("kept", 1).await;
        node.handle.close().await;
        let mut snapshots = SnapshotFiles::new(dir.path().join(METADATA_DIR))
            .list()
            .expect("listed");
        let stopped = StoppedNode {
            dir,
            snapshot: snapshots.pop().expect("a snapshot").0,
        };
        assert_eq!(stopped.snapshot.epoch, 2);

        for (id, _) in snapshots.into_iter().filter(|(id, _)| id.end_offset > 0) {
            std::fs::remove_file(stopped.path(&id.file_name())).expect("removed");
        }

        stopped
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(METADATA_DIR).join(name)
    }

    fn segment(&self, base_offset: i64) -> PathBuf {
        self.path(&format!("{base_offset:020}.log"))
    }

    /// Writes a segment in which each record creates a topic that is named after its offset.
    fn write_segment(&self, offsets: std::ops::Range<i64>, epoch: i32) {
        let batch = |offset: i64| {
            let topic = TopicRecord {
                name: format!("at-{offset}"),
                topic_id: Uuid::from_u128(1000 + offset as u128),
                ..Default::default()
            };
            data_batch(
                offset,
                epoch,
                0,
                [VersionedRecord::new(topic, 0).to_value().expect("a record")],
            )
            .expect("a batch")
        };
        std::fs::write(
            self.segment(offsets.start),
            offsets.flat_map(batch).collect::<Vec<u8>>(),
        )
        .expect("written");
    }

    /// Starts and stops the node twice, and returns its topics.
    async fn topics(&self) -> Vec<String> {
        let mut found = Vec::new();
        for seed in [3, 4] {
            let node =
                Node::start(self.dir.path(), seed, SnapshotPolicy::default(), -1).expect("started");
            found.push(
                node.cache
                    .image()
                    .topics
                    .iter()
                    .map(|topic| topic.name.clone())
                    .collect::<Vec<_>>(),
            );
            node.handle.close().await;
        }
        assert_eq!(found[0], found[1]);
        found.remove(0)
    }

    fn snapshots(&self) -> Vec<SnapshotId> {
        SnapshotFiles::new(self.path(""))
            .list()
            .expect("listed")
            .into_iter()
            .map(|(id, _)| id)
            .collect()
    }
}

#[tokio::test]
async fn a_snapshot_replaces_whatever_is_left_of_a_log_of_an_older_epoch() {
    // `kept` is a bitmask of surviving segments: three old segments and the first new segment.
    for kept in 0..16 {
        let stopped = StoppedNode::new().await;
        let end = stopped.snapshot.end_offset;
        std::fs::remove_file(stopped.segment(0)).expect("removed");
        std::fs::write(stopped.path("leader-epoch-checkpoint"), "0\n1\n1 0\n").expect("written");

        for (bit, offsets) in [0..3, 3..end + 2, end + 2..end + 5, end..end]
            .into_iter()
            .enumerate()
        {
            if kept & (1 << bit) != 0 {
                stopped.write_segment(offsets, 1);
            }
        }

        assert_eq!(stopped.topics().await, ["kept"], "{kept:04b}");
        assert_eq!(
            stopped.snapshots(),
            [stopped.snapshot],
            "{kept:04b}: the log does not continue the older snapshot"
        );
    }
}

#[tokio::test]
async fn a_reappearing_deleted_segment_does_not_truncate_the_log() {
    let stopped = StoppedNode::new().await;
    let end = stopped.snapshot.end_offset;
    stopped.write_segment(0..3, 1);
    stopped.write_segment(end..end + 1, 2);
    assert_eq!(
        stopped.topics().await,
        [format!("at-{end}"), "kept".to_owned()]
    );
}

#[tokio::test]
async fn a_segment_that_comes_back_after_a_truncation_is_not_a_part_of_the_log() {
    let stopped = StoppedNode::new().await;
    let end = stopped.snapshot.end_offset;
    stopped.write_segment(end + 4..end + 6, 2);
    assert_eq!(stopped.topics().await, ["kept"]);
}

#[tokio::test]
async fn bytes_after_the_last_batch_of_a_rolled_segment_do_not_cut_the_log() {
    for rest in [[0; 100], [7; 100]] {
        let stopped = StoppedNode::new().await;
        let end = stopped.snapshot.end_offset;
        let content = std::fs::read(stopped.segment(0)).expect("read");
        std::fs::write(stopped.segment(0), [&content[..], &rest].concat()).expect("written");
        stopped.write_segment(end..end + 1, 2);
        assert_eq!(
            stopped.topics().await,
            [format!("at-{end}"), "kept".to_owned()]
        );
    }
}
