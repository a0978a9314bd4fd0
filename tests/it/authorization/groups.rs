//! Authorization tests for groups, and for topics exposed through group APIs.

use test_support::wait::wait_until;

use super::*;

fn read_group() -> Permission {
    (Read, Resource::group("g"))
}

#[test]
fn lists_leave_out_hidden_groups_and_offsets() {
    let (node, mut alice) = start_with_alice_acls(&[read_group(), (Read, topic("t"))]);
    let commit = |group| request!(OffsetCommitRequest { group_id: group, topics[{ name: "t", partitions[{}] }, { name: "u", partitions[{}] }] });

    let offsets = |connection: &mut Connection| -> Vec<String> {
        connection
            .call(
                &request!(OffsetFetchRequest { group_id: "g", topics = None }),
                7,
            )
            .topics
            .into_iter()
            .map(|topic| topic.name)
            .collect()
    };

    let mut admin = node.connect("admin");
    assert_eq!(alice.errors(&commit("g"), 9), [TOPIC_DENIED]);
    assert_eq!(offsets(&mut admin), ["t"]);
    assert_eq!(
        [admin.errors(&commit("g"), 9), admin.errors(&commit("h"), 9)],
        [[], []]
    );
    assert_eq!(offsets(&mut alice), ["t"]);

    let groups = alice.call(&request!(DescribeGroupsRequest { groups: "g h", include_authorized_operations = true }), 6).groups;
    let groups: Vec<_> = groups
        .iter()
        .map(|group| {
            (
                &*group.group_id,
                group.error_code,
                group.authorized_operations,
            )
        })
        .collect();
    assert_eq!(
        groups,
        [
            ("h", GROUP_DENIED.code(), i32::MIN),
            ("g", 0, 1 << 3 | 1 << 8)
        ]
    );
    assert_eq!(
        alice
            .call(&ListGroupsRequest::default(), 5)
            .groups
            .iter()
            .map(|group| &group.group_id)
            .collect::<Vec<_>>(),
        ["g"]
    );

    node.allow(&[(Describe, Resource::CLUSTER)]);
    assert_eq!(alice.call(&ListGroupsRequest::default(), 5).groups.len(), 2);
}

#[test]
fn a_regular_expression_matches_only_visible_topics() {
    let (node, mut alice) = start_with_alice_acls(&[read_group(), (Describe, topic("t"))]);
    let mut beat = request!(ConsumerGroupHeartbeatRequest {
        group_id: "g", member_id: "m", rebalance_timeout_ms = 60_000, subscribed_topic_regex: ".*", topic_partitions = Some(Vec::new())
    });
    let mut assigned = Vec::new();

    wait_until("the member has an assignment", || {
        let response = alice.call(&beat, 1);
        beat.member_epoch = response.member_epoch;
        assigned.extend(
            response
                .assignment
                .iter()
                .flat_map(|assignment| &assignment.topic_partitions)
                .map(|topic| topic.topic_id),
        );
        !assigned.is_empty()
    });
    assert_eq!(assigned, [node.topic_id("t")]);
    assert_hidden_with_its_topics(
        &node,
        &request!(ConsumerGroupDescribeRequest { group_ids: "g" }),
        1,
    );
}

/// Revokes all of `alice`'s topic ACLs, and checks that the group is hidden too.
fn assert_hidden_with_its_topics(node: &Node, describe: &impl Request, version: i16) {
    assert_eq!(node.connect("alice").errors(describe, version), []);
    node.allow(&[read_group()]);
    assert_eq!(
        node.connect("alice").errors(describe, version),
        [TOPIC_DENIED]
    );
}

#[test]
fn revoking_an_acl_affects_an_open_share_session() {
    let (node, mut alice) = start_with_alice_acls(&[read_group(), (Read, topic("t"))]);
    let id = node.topic_id("t");
    let mut beat = request!(ShareGroupHeartbeatRequest {
        group_id: "g",
        member_id: "m",
        subscribed_topic_names: "t"
    });
    wait_until("the member has an assignment", || {
        let response = alice.call(&beat, 1);
        beat.member_epoch = response.member_epoch;
        response
            .assignment
            .is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    });

    let open = request!(ShareFetchRequest { group_id: "g", member_id: "m", max_records = 1, topics[{ topic_id = id, partitions[{}] }] });
    let offsets =
        request!(DescribeShareGroupOffsetsRequest { groups[{ group_id: "g", topics = None }] });
    assert_eq!(
        (
            alice.errors(&open, 2),
            alice.call(&offsets, 1).groups[0].topics.len()
        ),
        (vec![], 1)
    );
    assert_hidden_with_its_topics(
        &node,
        &request!(ShareGroupDescribeRequest { group_ids: "g" }),
        1,
    );
    assert_eq!(alice.call(&offsets, 1).groups[0].topics, []);

    node.allow(&[read_group(), (Describe, topic("t"))]);
    assert_eq!(
        alice.errors(
            &ShareFetchRequest {
                share_session_epoch: 1,
                topics: Vec::new(),
                ..open
            },
            2
        ),
        [TOPIC_DENIED]
    );

    let acknowledge = request!(ShareAcknowledgeRequest {
        group_id: "g", member_id: "m", share_session_epoch = 2,
        topics[{ topic_id = id, partitions[{ acknowledgement_batches[{ acknowledge_types = vec![1] }] }] }]
    });
    assert_eq!(alice.errors(&acknowledge, 2), [TOPIC_DENIED]);
}

#[test]
fn a_topology_cannot_give_its_topic_the_id_of_a_deleted_one() {
    let (_node, mut alice) = start_with_alice_acls(&[
        read_group(),
        (Describe, topic("*")),
        (Create, topic("store")),
    ]);
    let topology = request!(streams_group_heartbeat_request::Topology {
        subtopologies[{
            subtopology_id: "0", source_topics: "t",
            state_changelog_topics[{ name: "store", topic_configs[{ key: "ottla.restore", value: "kO7w5vI7RwicuO58NcxI3Q 1000000 1:5" }] }]
        }]
    });
    let join = request!(StreamsGroupHeartbeatRequest {
        group_id: "g", member_id: "m", process_id: "p", rebalance_timeout_ms = 60_000, topology = Some(topology),
        active_tasks = Some(Vec::new()), standby_tasks = Some(Vec::new()), warmup_tasks = Some(Vec::new())
    });
    let status = alice.call(&join, 0).status.expect("a status");
    assert!(
        status.iter().any(|entry| entry
            .status_detail
            .ends_with("; Unauthorized to CREATE on topics store.")),
        "{status:?}"
    );
}

#[test]
fn streams_internal_topics_need_the_members_permission() {
    let rights = [
        read_group(),
        (Describe, topic("*")),
        (Create, topic("store")),
    ];
    let (node, mut alice) = start_with_alice_acls(&rights[..2]);
    let topology = request!(streams_group_heartbeat_request::Topology {
        subtopologies[{ subtopology_id: "0", source_topics: "t", state_changelog_topics[{ name: "store" }] }]
    });
    let join = request!(StreamsGroupHeartbeatRequest {
        group_id: "g", member_id: "m", process_id: "p", rebalance_timeout_ms = 60_000, topology = Some(topology),
        active_tasks = Some(Vec::new()), standby_tasks = Some(Vec::new()), warmup_tasks = Some(Vec::new())
    });
    let status = alice.call(&join, 0).status.expect("a status");
    assert!(
        status.iter().any(|entry| entry
            .status_detail
            .ends_with("; Unauthorized to CREATE on topics store.")),
        "{status:?}"
    );

    node.allow(&rights);
    assert!(node.topic_id("store").is_zero());
    assert_eq!(alice.errors(&join, 0), []);
    wait_until("the topic is created", || !node.topic_id("store").is_zero());
    assert_hidden_with_its_topics(
        &node,
        &request!(StreamsGroupDescribeRequest { group_ids: "g" }),
        0,
    );
}
