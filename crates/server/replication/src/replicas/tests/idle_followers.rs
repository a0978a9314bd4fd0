//! Tests of ISR shrinking for a follower whose fetch session skips an idle partition.

use ottla_wire::common::clock::{Clock, ManualClock};

use super::*;
use crate::waiters::dirty_partitions::{DirtyPartitions, WatchGuard};

/// A leader and a caught-up follower whose fetch session has marked the partition idle.
struct IdleFollower {
    fixture: Fixture,
    clock: Arc<ManualClock>,
    dirty: Arc<DirtyPartitions>,
    guard: Option<WatchGuard>,
    _dir: tempfile::TempDir,
}

impl IdleFollower {
    fn new() -> IdleFollower {
        let dir = tempfile::tempdir().expect("a directory");
        let clock = Arc::new(ManualClock::new(0));
        let log_dirs = Arc::clone(open(dir.path()).replicas.log_dirs());
        let host = Arc::new(Host::new(BROKER, clock.clone(), MAX_LAG_MS));
        let mut fixture = Fixture {
            replicas: Replicas::on(host, log_dirs, Box::new(|_, _| Arc::default())),
            image: Arc::default(),
        };
        fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER, 2])]);

        let held = fixture.replicas.partition("t", 0).expect("the partition");
        let dirty = Arc::new(DirtyPartitions::default());
        let follower = FollowerFetch {
            replica_id: 2,
            broker_epoch: -1,
            log_start_offset: 0,
        };

        let params = FetchParams {
            fetch_offset: 0,
            current_leader_epoch: 3,
            last_fetched_epoch: -1,
            max_bytes: 1000,
            min_one_message: true,
            isolation: FetchIsolation::LogEnd,
        };

        held.fetch_as_follower(&params, &follower, true)
            .expect("read");
        let guard = dirty.watch(0);
        let watch = held
            .mark_follower_idle(&follower, 0, || Some(guard.watch()))
            .expect("it is in sync");
        held.waiters(true)
            .watch(watch, held.waiters(true).wake_ups());
        IdleFollower {
            fixture,
            clock,
            dirty,
            guard: Some(guard),
            _dir: dir,
        }
    }

    fn pass(&self, ms: u64) {
        self.clock.advance(ms.cast_signed());
    }

    fn fetch_after(&self, ms: u64) {
        self.pass(ms);
        self.dirty.note_fetch(self.clock.monotonic_ms());
    }

    fn is_removed_from_isr(&self) -> bool {
        self.fixture
            .replicas
            .take_lagging()
            .iter()
            .for_each(|partition| partition.maybe_shrink_isr());
        self.fixture
            .replicas
            .partition("t", 0)
            .expect("the partition")
            .pending_isr_change()
            .is_some()
    }
}

#[test]
fn the_lag_counts_from_the_last_request_before_the_first_write() {
    let follower = IdleFollower::new();
    follower.fetch_after(10 * MAX_LAG_MS);
    follower.pass(100);
    follower.fixture.append().expect("appended");
    assert!(
        !follower.is_removed_from_isr(),
        "a long silence does not count against it"
    );
    // The follower keeps fetching other partitions, but makes no progress on this one.
    follower.fetch_after(MAX_LAG_MS - 100);
    assert!(!follower.is_removed_from_isr());
    follower.fetch_after(1);
    assert!(follower.is_removed_from_isr());
}

#[test]
fn a_dead_follower_stays_in_the_isr_until_it_lacks_a_record() {
    let follower = IdleFollower::new();
    follower.fetch_after(500);
    follower.pass(MAX_LAG_MS + 1);
    assert!(!follower.is_removed_from_isr());
    assert!(
        follower.fixture.replicas.take_lagging().is_empty(),
        "the next check leaves the partition out"
    );
    follower.fixture.append().expect("appended");
    assert!(follower.is_removed_from_isr());
}

#[test]
fn requests_do_not_count_for_a_partition_that_the_session_has_forgotten() {
    let mut follower = IdleFollower::new();
    follower.fetch_after(500);
    drop(follower.guard.take());
    follower.fetch_after(MAX_LAG_MS + 1);
    follower.fixture.append().expect("appended");
    assert!(follower.is_removed_from_isr());
}
