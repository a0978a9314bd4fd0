use std::sync::Arc;

use ottla_log::metadata::image::{BrokerRegistration, Endpoint, LeaderRecoveryState};
use ottla_wire::common::uuid::Uuid;

use super::*;

const LEADER: i32 = 1;
const MAX_LAG_MS: u64 = 100;

struct Fixture {
    followers: Followers,
    registration: PartitionRegistration,
    cluster: ClusterImage,
    min_insync_replicas: i64,
    high_watermark: i64,
    log_end_offset: i64,
    now_ms: u64,
}

impl Fixture {
    fn new(isr: &[i32]) -> Fixture {
        let registration = PartitionRegistration {
            replicas: vec![1, 2, 3],
            directories: vec![Uuid::ZERO; 3],
            isr: isr.to_vec(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: LEADER,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            leader_epoch: 5,
            partition_epoch: 7,
        };

        let mut followers = Followers::default();
        followers.register(LEADER, &registration, true);
        followers.begin_epoch(isr, 0, true, 1000);

        let mut fixture = Fixture {
            followers,
            registration,
            cluster: ClusterImage::default(),
            min_insync_replicas: 1,
            high_watermark: 0,
            log_end_offset: 0,
            now_ms: 1000,
        };
        (1..=3).for_each(|id| fixture.change_broker(id, |_| {}));
        fixture
    }

    /// Registers a broker with its id as its epoch, and applies `change` to the registration.
    fn change_broker(&mut self, id: i32, change: impl FnOnce(&mut BrokerRegistration)) {
        let endpoint = Endpoint {
            name: "PLAINTEXT".to_owned(),
            host: "localhost".to_owned(),
            port: 9092,
            security_protocol: 0,
        };
        let mut broker = BrokerRegistration {
            id,
            epoch: i64::from(id),
            listeners: vec![endpoint],
            ..Default::default()
        };
        change(&mut broker);
        self.cluster.brokers.insert(id, Arc::new(broker));
    }

    fn act<T>(&mut self, act: impl FnOnce(&mut Followers, &Moment<'_>) -> T) -> T {
        let moment = Moment {
            registration: &self.registration,
            cluster: &self.cluster,
            min_insync_replicas: self.min_insync_replicas,
            high_watermark: self.high_watermark,
            log_end_offset: self.log_end_offset,
            now_ms: self.now_ms,
            max_lag_ms: MAX_LAG_MS,
        };
        act(&mut self.followers, &moment)
    }

    fn fetch(&mut self, replica_id: i32, fetch_offset: i64) -> Result<Progressed, ErrorCode> {
        let fetch = FollowerFetch {
            replica_id,
            broker_epoch: i64::from(replica_id),
            log_start_offset: 0,
        };
        self.act(|followers, moment| followers.note_fetch(&fetch, fetch_offset, moment))
    }

    fn expand(&mut self, replica_id: i32) -> bool {
        self.act(|followers, moment| followers.maybe_expand(replica_id, moment))
    }

    fn high_watermark(&mut self) -> Option<i64> {
        self.act(|followers, moment| followers.high_watermark(moment))
    }
}

#[test]
fn the_slowest_in_sync_replica_holds_the_high_watermark() {
    let mut fixture = Fixture::new(&[1, 2, 3]);
    fixture.log_end_offset = 10;
    assert_eq!(fixture.high_watermark(), Some(-1), "nobody has fetched yet");
    fixture.fetch(2, 8).expect("noted");
    fixture.fetch(3, 4).expect("noted");
    assert_eq!(fixture.high_watermark(), Some(4));
}

#[test]
fn the_leader_knows_for_which_followers_the_high_watermark_waits() {
    let waits = |fixture: &mut Fixture| {
        [2, 3].map(|id| fixture.act(|followers, moment| followers.waits_for(id, moment)))
    };
    let mut fixture = Fixture::new(&[1, 2]);
    fixture.log_end_offset = 10;
    fixture.fetch(3, 4).expect("noted");
    assert_eq!(waits(&mut fixture), [true, false]);

    fixture.fetch(3, 10).expect("noted");
    fixture.log_end_offset = 20;
    assert_eq!(
        waits(&mut fixture),
        [true, true],
        "3 has just been caught up"
    );
    fixture.now_ms += MAX_LAG_MS + 1;
    assert_eq!(waits(&mut fixture), [true, false]);

    fixture.fetch(3, 20).expect("noted");
    assert!(fixture.expand(3));
    fixture.log_end_offset = 30;
    fixture.now_ms += MAX_LAG_MS + 1;
    assert_eq!(
        waits(&mut fixture),
        [true, true],
        "the controller may have added 3 to the ISR"
    );
}

#[test]
fn the_high_watermark_does_not_advance_under_min_isr() {
    let mut fixture = Fixture::new(&[1]);
    fixture.log_end_offset = 10;
    fixture.min_insync_replicas = 2;
    assert_eq!(fixture.high_watermark(), None);
}

#[test]
fn a_joining_follower_holds_the_high_watermark_until_it_stops() {
    let mut fixture = Fixture::new(&[1]);
    fixture.log_end_offset = 10;
    fixture.fetch(2, 10).expect("noted");
    fixture.log_end_offset = 12;
    assert_eq!(fixture.high_watermark(), Some(10));
    // The high watermark does not wait for a broker in controlled shutdown (KAFKA-15021).
    fixture.change_broker(2, |broker| broker.in_controlled_shutdown = true);
    assert_eq!(fixture.high_watermark(), Some(12));
    fixture.change_broker(2, |_| {});
    fixture.now_ms += MAX_LAG_MS + 1;
    assert_eq!(fixture.high_watermark(), Some(12));
}

#[test]
fn a_pending_isr_change_uses_the_maximal_isr() {
    let mut fixture = Fixture::new(&[1, 2]);
    fixture.log_end_offset = 10;
    fixture.fetch(2, 10).expect("noted");
    fixture.fetch(3, 10).expect("noted");
    fixture.high_watermark = 10;
    assert!(fixture.expand(3) && !fixture.expand(3));
    assert_eq!(
        fixture.followers.pending().expect("a change").isr,
        [(1, 1), (2, 2), (3, 3)]
    );
    assert_eq!(fixture.followers.maximal_isr_len(&fixture.registration), 3);

    fixture.log_end_offset = 12;
    fixture.now_ms += MAX_LAG_MS + 1;
    fixture.fetch(2, 12).expect("noted");
    assert_eq!(
        fixture.high_watermark(),
        Some(10),
        "broker 3 may be in the ISR"
    );

    fixture.followers.end_change();
    assert!(
        !fixture.act(|followers, moment| followers.maybe_shrink(LEADER, moment)),
        "broker 2 is caught up"
    );

    fixture.log_end_offset = 13;
    fixture.now_ms += MAX_LAG_MS + 1;
    assert!(fixture.act(|followers, moment| followers.maybe_shrink(LEADER, moment)));
    assert_eq!(fixture.followers.pending().expect("a change").isr, [(1, 1)]);
    assert_eq!(
        fixture.high_watermark(),
        Some(12),
        "broker 2 may still be in the ISR"
    );
}

#[test]
fn only_brokers_that_the_controller_would_accept_join() {
    let mut fixture = Fixture::new(&[1]);
    fixture.fetch(2, 0).expect("noted");
    fixture.change_broker(2, |broker| broker.fenced = true);
    assert!(!fixture.expand(2));
    fixture.change_broker(2, |broker| broker.in_controlled_shutdown = true);
    assert!(!fixture.expand(2));
    // The broker has restarted since its fetch.
    fixture.change_broker(2, |broker| broker.epoch = 9);
    assert!(!fixture.expand(2));
    fixture.change_broker(2, |_| {});
    assert!(fixture.expand(2));
}

#[test]
fn a_fetch_from_before_a_restart_is_refused() {
    let mut fixture = Fixture::new(&[1]);
    fixture.change_broker(2, |broker| broker.epoch = 9);
    assert_eq!(fixture.fetch(2, 0), Err(ErrorCode::NotLeaderOrFollower));
    let without_epoch = FollowerFetch {
        replica_id: 2,
        broker_epoch: -1,
        log_start_offset: 0,
    };
    assert!(
        fixture
            .act(|followers, moment| followers.note_fetch(&without_epoch, 0, moment))
            .is_ok()
    );
    assert!(fixture.expand(2));
}

#[test]
fn a_follower_must_reach_the_leader_epoch() {
    let mut fixture = Fixture::new(&[1]);
    fixture.followers.begin_epoch(&[1], 10, true, 1000);
    fixture.log_end_offset = 10;
    fixture.high_watermark = 5;
    fixture.fetch(2, 7).expect("noted");
    fixture.fetch(2, 7).expect("noted");
    assert!(!fixture.expand(2));
    fixture.fetch(2, 10).expect("noted");
    assert!(fixture.expand(2));
}

#[test]
fn a_slow_follower_does_not_flap_in_and_out_of_the_isr() {
    // Under min ISR the high watermark is frozen, so the slow follower passes it (KAFKA-19996).
    let mut fixture = Fixture::new(&[1]);
    fixture.min_insync_replicas = 2;
    fixture.high_watermark = 5;
    fixture.log_end_offset = 1000;
    for fetch_offset in 6..20 {
        fixture.now_ms += MAX_LAG_MS;
        fixture.log_end_offset += 10;
        fixture.fetch(2, fetch_offset).expect("noted");
        assert!(!fixture.expand(2));
    }
    fixture.fetch(2, fixture.log_end_offset).expect("noted");
    assert!(fixture.expand(2));
}

#[test]
fn a_reader_is_sent_to_the_fullest_in_sync_replica_in_its_rack() {
    let mut fixture = Fixture::new(&[1, 2, 3]);
    fixture.log_end_offset = 10;
    fixture.fetch(2, 8).expect("noted");
    fixture.fetch(3, 9).expect("noted");

    let preferred = |fixture: &mut Fixture, fetch_offset| {
        let reader = Reader {
            rack: "a",
            listener: "PLAINTEXT",
            fetch_offset,
        };
        fixture.act(|followers, moment| followers.preferred_replica(&reader, moment))
    };
    assert_eq!(preferred(&mut fixture, 5), None);

    fixture.change_broker(2, |broker| broker.rack = Some("a".to_owned()));
    assert_eq!(preferred(&mut fixture, 5), Some(2));
    fixture.change_broker(3, |broker| broker.rack = Some("a".to_owned()));
    assert_eq!(
        (preferred(&mut fixture, 5), preferred(&mut fixture, 10)),
        (Some(3), None)
    );

    fixture.registration.isr = vec![1, 2];
    assert_eq!(preferred(&mut fixture, 5), Some(2));
    fixture.change_broker(1, |broker| broker.rack = Some("a".to_owned()));
    assert_eq!(preferred(&mut fixture, 5), None);
}

#[test]
fn a_replica_in_a_failed_directory_does_not_join() {
    let mut fixture = Fixture::new(&[1]);
    let [sound, failed] = [1_000, 2_000].map(Uuid::from_u128);
    fixture.change_broker(2, |broker| broker.directories = vec![sound]);
    for (directory, joins) in [(failed, false), (sound, true)] {
        fixture.registration.directories[1] = directory;
        let fetch = FollowerFetch {
            replica_id: 2,
            broker_epoch: 2,
            log_start_offset: 0,
        };
        fixture
            .act(|followers, moment| followers.note_fetch(&fetch, 0, moment))
            .expect("noted");
        assert_eq!(
            fixture.act(|followers, moment| followers.maybe_expand(2, moment)),
            joins
        );
    }
}
