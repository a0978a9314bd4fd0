//! Tests of reads while the high watermark is stalled.

use super::*;
use crate::group::committed::{describe_group, list_groups};

fn offset_of(shard: &GroupShard, group_id: &str) -> Option<i64> {
    shard
        .offsets()
        .get(group_id, "t", 0)
        .map(|offset| offset.committed_offset)
}

impl Fixture {
    /// Appends an offset commit without waiting for the response.
    async fn append(&self, group_id: &str, offset: i64) {
        let count = self.log.batches().len();
        let request = OffsetCommitRequest {
            group_id: group_id.to_owned(),
            ..commit_request(offset)
        };
        self.runtime.tell_all(move |shard, now| {
            shard
                .commit_offsets(now, &client(), &request)
                .expect("allowed")
                .1
        });
        while self.log.batches().len() == count {
            tokio::task::yield_now().await;
        }
    }

    async fn acknowledged(&self, group_id: &'static str) -> Result<Option<i64>, ErrorCode> {
        self.runtime
            .read_committed(0, move |view| {
                view.acknowledged(|shard| offset_of(shard, group_id))
            })
            .await
    }

    async fn stable(&self, group_id: &'static str) -> Result<Option<i64>, ErrorCode> {
        self.runtime
            .read_committed(0, move |view| {
                view.stable(|shard| offset_of(shard, group_id))
            })
            .await
    }

    async fn listed(&self) -> Result<Vec<String>, ErrorCode> {
        self.runtime
            .read_committed(0, |view| {
                Some(
                    list_groups(view, &[], &[])
                        .into_iter()
                        .map(|group| group.group_id)
                        .collect(),
                )
            })
            .await
    }
}

/// Returns a fixture in which groups `g` and `idle` are at offset 1, and later offset commits by
/// `g` and `new` are stuck above the high watermark.
async fn stalled_fixture() -> Fixture {
    let fixture = Fixture::loaded().await;
    for (group_id, offset) in [("g", 1), ("idle", 1), ("g", 2), ("new", 1)] {
        fixture.append(group_id, offset).await;
    }
    fixture.log.committed.send_replace(2);
    fixture
}

#[tokio::test]
async fn reads_follow_the_high_watermark() {
    let fixture = stalled_fixture().await;
    assert_eq!(
        (
            fixture.acknowledged("g").await,
            fixture.acknowledged("new").await
        ),
        (Ok(Some(1)), Ok(None))
    );
    assert_eq!(fixture.listed().await.expect("listed"), ["g", "idle"]);

    fixture.log.committed.send_replace(3);
    assert_eq!(
        (
            fixture.acknowledged("g").await,
            fixture.acknowledged("new").await
        ),
        (Ok(Some(2)), Ok(None))
    );

    fixture.log.commit_everything();
    assert_eq!(
        fixture.listed().await.expect("listed"),
        ["g", "idle", "new"]
    );
}

#[tokio::test]
async fn a_stable_read_waits_only_for_records_that_change_its_answer() {
    let fixture = stalled_fixture().await;
    let (changed, ()) = tokio::join!(biased; fixture.stable("g"), async {
        assert_eq!(fixture.stable("idle").await, Ok(Some(1)));
        fixture.log.commit_everything();
    });
    assert_eq!(changed, Ok(Some(2)));
}

#[tokio::test]
async fn reads_after_failover_never_miss_acknowledged_writes() {
    let fixture = stalled_fixture().await;
    fixture.runtime.unload(0);
    fixture.runtime.load(0, 5);
    fixture.load.send(()).expect("somebody loads");
    while fixture.listed().await == Err(ErrorCode::CoordinatorLoadInProgress) {
        tokio::task::yield_now().await;
    }
    let (changed, ()) = tokio::join!(biased; fixture.acknowledged("g"), async {
        assert_eq!(fixture.acknowledged("idle").await, Ok(Some(1)));
        fixture.log.commit_everything();
    });
    assert_eq!(changed, Ok(Some(2)));
}

#[tokio::test]
async fn a_classic_group_is_shown_with_the_members_that_it_has_now() {
    let fixture = stalled_fixture().await;
    let joined = fixture
        .runtime
        .park(0, |shard, now, waiter| {
            shard.join_group(now, &client(), join_request(), waiter)
        })
        .await;
    assert!(joined.is_ok());
    let described = fixture
        .runtime
        .read_committed(0, |view| Some(describe_group(view, "g", 5)))
        .await
        .expect("described");
    assert_eq!(
        (described.group_state.as_str(), described.members.len()),
        ("CompletingRebalance", 1)
    );
}

#[tokio::test]
async fn pending_read_fails_on_timeout_or_leader_change() {
    let fixture = Fixture::with_commit_timeout(300);
    fixture.runtime.load(0, 5);
    fixture.finish_load().await;
    fixture.append("g", 1).await;
    assert_eq!(
        fixture.stable("g").await,
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    let (read, ()) = tokio::join!(biased; fixture.stable("g"), async { fixture.runtime.unload(0) });
    assert_eq!(read, Err(ErrorCode::NotCoordinator));
}
