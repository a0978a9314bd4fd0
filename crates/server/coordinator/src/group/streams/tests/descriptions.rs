//! Tests of topology descriptions (KIP-1331).

use ottla_wire::protocol::messages::StreamsGroupTopologyDescriptionUpdateRequest as Update;
use ottla_wire::protocol::messages::streams_group_topology_description_update_request::{
    TopologyDescriptionNode, TopologyDescriptionSubtopology,
};

use super::*;

fn update(name: &str, node_type: i8) -> Update {
    let mut update = Update {
        group_id: "g".to_owned(),
        member_id: "a".to_owned(),
        topology_epoch: 1,
        ..Default::default()
    };
    let nodes = vec![TopologyDescriptionNode {
        name: name.to_owned(),
        node_type,
        ..Default::default()
    }];
    update
        .topology_description
        .subtopologies
        .push(TopologyDescriptionSubtopology {
            nodes,
            ..Default::default()
        });
    update
}

fn status(h: &Harness) -> i8 {
    describe::describe_by_id(&h.shard, &h.shard, "g", true).topology_description_status
}

#[test]
fn each_coordinator_requests_the_description_with_backoff() {
    let mut h = harness(0);
    let mut a = Client::new("a", "p");
    let mut asks = |h: &mut Harness| {
        h.advance(30_000);
        heartbeat_once(h, &mut a).topology_description_required
    };
    assert!(!asks(&mut h), "no plug-in");

    h.shard.streams_settings.keeps_descriptions = true;
    h.api_version = 0;
    assert!(!asks(&mut h), "version 0");
    h.api_version = 1;
    assert_eq!([(); 4].map(|()| asks(&mut h)), [true, true, false, true]);
    assert_eq!(
        describe::update_topology_description(&mut h.shard, update("source", 1)),
        Ok(())
    );
    assert_eq!(
        ([(); 5].map(|()| asks(&mut h)), status(&h)),
        ([false; 5], 3)
    );

    let mut h = h.restarted();
    h.shard.streams_settings.keeps_descriptions = true;
    assert_eq!((asks(&mut h), status(&h)), (true, 1));
}

#[test]
fn invalid_description_is_not_stored() {
    let mut h = harness(0);
    heartbeat_once(&mut h, &mut Client::new("a", "p"));

    for (request, code) in [
        (
            Update {
                group_id: "other".to_owned(),
                ..update("n", 1)
            },
            ErrorCode::GroupIdNotFound,
        ),
        (
            Update {
                member_id: "other".to_owned(),
                ..update("n", 1)
            },
            ErrorCode::UnknownMemberId,
        ),
        (
            Update {
                topology_epoch: 0,
                ..update("n", 1)
            },
            ErrorCode::InvalidRequest,
        ),
        (update("n", 4), ErrorCode::InvalidRequest),
        (update(&"n".repeat(4 << 20), 1), ErrorCode::InvalidRequest),
    ] {
        assert_eq!(
            describe::update_topology_description(&mut h.shard, request)
                .map_err(|error| error.code),
            Err(code)
        );
        assert_eq!(status(&h), 1);
    }
}

#[test]
fn description_epochs_written_by_kafka_are_preserved() {
    let mut h = harness(0);
    let mut a = Client::new("a", "p");
    let mut apache = StreamsGroup::new("g");
    apache.stored_description_epoch = -2;
    apache.failed_description_epoch = 1;
    h.shard.replay_record(
        0,
        None,
        records::group_metadata(&apache, 1, 0, -1, &BTreeMap::new()),
    );
    heartbeat_once(&mut h, &mut a);
    send(&mut h, a.leaving(-1));

    let h = h.restarted();
    let loaded = group(&h.shard);
    assert_eq!(
        (
            loaded.group_epoch,
            loaded.stored_description_epoch,
            loaded.failed_description_epoch
        ),
        (3, -2, 1)
    );
}
