//! Tests of task placement: by reported offsets, by rack, and on role changes.

use super::*;

fn offsets(offsets: &[(i32, i64)]) -> Option<Vec<TaskOffset>> {
    let offset = |&(partition, offset): &(i32, i64)| TaskOffset {
        subtopology_id: "0".to_owned(),
        partition,
        offset,
        ..Default::default()
    };
    Some(offsets.iter().map(offset).collect())
}

#[test]
fn tasks_go_to_the_newest_state_on_disk() {
    let mut harness = new_harness(3_000);
    let mut clients = [Client::new("a", "p"), Client::new("b", "q")];
    for (client, on_disk) in clients
        .iter_mut()
        .zip([[(0, 5), (2, 9), (3, 9)].as_slice(), &[(0, 9), (1, 9)]])
    {
        heartbeat_once(&mut harness, client);
        send(
            &mut harness,
            StreamsGroupHeartbeatRequest {
                task_offsets: offsets(on_disk),
                ..client.request()
            },
        );
    }

    harness.advance(3_000);
    run_until_stable(&mut harness, &mut clients);
    assert_eq!(
        clients.map(|client| client.owned.active),
        [tasks(&[2, 3]), tasks(&[0, 1])]
    );
}

#[test]
fn offsets_are_described_until_their_member_leaves() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    heartbeat_once(&mut harness, &mut a);
    send(
        &mut harness,
        StreamsGroupHeartbeatRequest {
            task_offsets: offsets(&[(1, 5)]),
            ..a.request()
        },
    );

    send(
        &mut harness,
        StreamsGroupHeartbeatRequest {
            task_end_offsets: offsets(&[(1, 8)]),
            ..a.request()
        },
    );

    let twice = send(
        &mut harness,
        StreamsGroupHeartbeatRequest {
            task_offsets: offsets(&[(1, 6), (1, 7)]),
            ..a.request()
        },
    )
    .response;
    assert_eq!(
        error(&twice),
        (
            ErrorCode::InvalidRequest,
            "Task offsets contain a duplicate entry for subtopology 0 and partition 1."
        )
    );

    let member = harness.shard.describe_streams_group("g").members.remove(0);
    assert_eq!(
        (
            member.task_offsets[0].offset,
            member.task_end_offsets[0].offset
        ),
        (5, 8)
    );

    send(&mut harness, a.leaving(-1));
    assert!(group(&harness.shard).task_offsets.is_empty());
}

#[test]
fn standbys_move_to_another_rack() {
    for zones in [
        ["x", "x", "y", "y"],
        ["x", "y", "x", "y"],
        ["x", "y", "y", "x"],
        ["x", "x", "x", "y"],
    ] {
        let mut harness = new_harness(0);
        harness.shard.config.streams_num_standby_replicas.default = 1;
        let client = |(id, zone)| Client {
            zone: Some(zone),
            ..Client::new(id, id)
        };
        let mut clients: Vec<Client> = ["a", "b", "c", "d"]
            .into_iter()
            .zip(zones)
            .map(client)
            .collect();
        run_until_stable(&mut harness, &mut clients);
        harness.shard.streams_settings.rack_tags = vec!["zone".to_owned()];
        run_until_stable(&mut harness, &mut clients);

        for task in 0..TASKS {
            let holds = |client: &&Client| {
                client
                    .owned
                    .active
                    .values()
                    .chain(client.owned.standby.values())
                    .any(|partitions| partitions.contains(&task))
            };
            assert_eq!(
                clients
                    .iter()
                    .filter(holds)
                    .map(|client| client.zone)
                    .collect::<BTreeSet<_>>()
                    .len(),
                2,
                "{clients:?}"
            );
        }
    }
}

#[test]
fn missing_tags_status_requires_version_1() {
    let mut harness = new_harness(0);
    harness.shard.streams_settings.rack_tags = ["row", "zone", "hall"].map(str::to_owned).into();
    let mut a = Client {
        zone: Some("x"),
        ..Client::new("a", "p")
    };
    harness.api_version = 1;
    let told = heartbeat_once(&mut harness, &mut a);
    assert_eq!(
        (statuses(&told), &a.owned.active),
        (vec![6], &tasks(&[0, 1, 2, 3]))
    );
    assert!(
        told.status.unwrap_or_default()[0]
            .status_detail
            .contains("[row, hall]")
    );
    harness.api_version = 0;
    assert_eq!(statuses(&heartbeat_once(&mut harness, &mut a)), [0i8; 0]);
}

#[test]
fn a_task_changes_its_role_in_one_response() {
    let mut harness = new_harness(0);
    harness.shard.config.streams_num_standby_replicas.default = 1;
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut b);
    heartbeat_once(&mut harness, &mut a);
    assert_eq!(
        (&a.owned.active, &a.owned.standby),
        (&tasks(&[0, 1]), &tasks(&[2, 3]))
    );

    heartbeat_once(&mut harness, &mut b);
    assert!(
        b.owned.active.is_empty(),
        "a has not reported its demotion yet"
    );

    send(&mut harness, a.leaving(-1));
    heartbeat_once(&mut harness, &mut b);
    assert_eq!(
        (b.owned.active, b.owned.standby),
        (tasks(&[0, 1, 2, 3]), tasks(&[]))
    );
}

#[test]
fn the_first_member_of_an_emptied_group_does_not_wait_for_the_interval() {
    let mut harness = new_harness(0);
    harness.shard.config.streams_assignment_interval_ms = Bounded {
        default: 1_000,
        min: 0,
        max: 1_000,
    };
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    send(&mut harness, a.leaving(-1));
    assert_eq!(
        group(&harness.shard).assignment_epoch,
        group(&harness.shard).group_epoch
    );
    heartbeat_once(&mut harness, &mut b);
    assert_eq!(b.owned.active, tasks(&[0, 1, 2, 3]));
}
