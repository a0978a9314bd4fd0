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

fn status(harness: &Harness) -> i8 {
    describe::describe_by_id(&harness.shard, &harness.shard, "g", true).topology_description_status
}

#[test]
fn each_coordinator_requests_the_description_with_backoff() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut asks = |harness: &mut Harness| {
        harness.advance(30_000);
        heartbeat_once(harness, &mut a).topology_description_required
    };
    assert!(!asks(&mut harness), "no plug-in");

    harness.shard.streams_settings.keeps_descriptions = true;
    harness.api_version = 0;
    assert!(!asks(&mut harness), "version 0");
    harness.api_version = 1;
    assert_eq!(
        [(); 4].map(|()| asks(&mut harness)),
        [true, true, false, true]
    );
    assert_eq!(
        describe::update_topology_description(&mut harness.shard, update("source", 1)),
        Ok(())
    );
    assert_eq!(
        ([(); 5].map(|()| asks(&mut harness)), status(&harness)),
        ([false; 5], 3)
    );

    let mut harness = harness.restarted();
    harness.shard.streams_settings.keeps_descriptions = true;
    assert_eq!((asks(&mut harness), status(&harness)), (true, 1));
}

#[test]
fn invalid_description_is_not_stored() {
    let mut harness = new_harness(0);
    heartbeat_once(&mut harness, &mut Client::new("a", "p"));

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
            describe::update_topology_description(&mut harness.shard, request)
                .map_err(|error| error.code),
            Err(code)
        );
        assert_eq!(status(&harness), 1);
    }
}

#[test]
fn description_epochs_written_by_kafka_are_preserved() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut apache = StreamsGroup::new("g");
    apache.stored_description_epoch = -2;
    apache.failed_description_epoch = 1;
    harness.shard.replay_record(
        0,
        None,
        records::group_metadata(&apache, 1, 0, -1, &BTreeMap::new()),
    );
    heartbeat_once(&mut harness, &mut a);
    send(&mut harness, a.leaving(-1));

    let harness = harness.restarted();
    let loaded = group(&harness.shard);
    assert_eq!(
        (
            loaded.group_epoch,
            loaded.stored_description_epoch,
            loaded.failed_description_epoch
        ),
        (3, -2, 1)
    );
}
