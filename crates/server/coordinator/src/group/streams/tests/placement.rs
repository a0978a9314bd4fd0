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
    let mut h = harness(3_000);
    let mut clients = [Client::new("a", "p"), Client::new("b", "q")];
    for (client, on_disk) in clients
        .iter_mut()
        .zip([[(0, 5), (2, 9), (3, 9)].as_slice(), &[(0, 9), (1, 9)]])
    {
        heartbeat_once(&mut h, client);
        send(
            &mut h,
            StreamsGroupHeartbeatRequest {
                task_offsets: offsets(on_disk),
                ..client.request()
            },
        );
    }

    h.advance(3_000);
    run_until_stable(&mut h, &mut clients);
    assert_eq!(
        clients.map(|client| client.owned.active),
        [tasks(&[2, 3]), tasks(&[0, 1])]
    );
}

#[test]
fn offsets_are_described_until_their_member_leaves() {
    let mut h = harness(0);
    let mut a = Client::new("a", "p");
    heartbeat_once(&mut h, &mut a);
    send(
        &mut h,
        StreamsGroupHeartbeatRequest {
            task_offsets: offsets(&[(1, 5)]),
            ..a.request()
        },
    );

    send(
        &mut h,
        StreamsGroupHeartbeatRequest {
            task_end_offsets: offsets(&[(1, 8)]),
            ..a.request()
        },
    );

    let twice = send(
        &mut h,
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

    let member = h.shard.describe_streams_group("g").members.remove(0);
    assert_eq!(
        (
            member.task_offsets[0].offset,
            member.task_end_offsets[0].offset
        ),
        (5, 8)
    );

    send(&mut h, a.leaving(-1));
    assert!(group(&h.shard).task_offsets.is_empty());
}

#[test]
fn standbys_move_to_another_rack() {
    for zones in [
        ["x", "x", "y", "y"],
        ["x", "y", "x", "y"],
        ["x", "y", "y", "x"],
        ["x", "x", "x", "y"],
    ] {
        let mut h = harness(0);
        h.shard.config.streams_num_standby_replicas.default = 1;
        let client = |(id, zone)| Client {
            zone: Some(zone),
            ..Client::new(id, id)
        };
        let mut clients: Vec<Client> = ["a", "b", "c", "d"]
            .into_iter()
            .zip(zones)
            .map(client)
            .collect();
        run_until_stable(&mut h, &mut clients);
        h.shard.streams_settings.rack_tags = vec!["zone".to_owned()];
        run_until_stable(&mut h, &mut clients);

        for task in 0..TASKS {
            let holds = |client: &&Client| {
                client
                    .owned
                    .active
                    .values()
                    .chain(client.owned.standby.values())
                    .any(|it| it.contains(&task))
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
    let mut h = harness(0);
    h.shard.streams_settings.rack_tags = ["row", "zone", "hall"].map(str::to_owned).into();
    let mut a = Client {
        zone: Some("x"),
        ..Client::new("a", "p")
    };
    h.api_version = 1;
    let told = heartbeat_once(&mut h, &mut a);
    assert_eq!(
        (statuses(&told), &a.owned.active),
        (vec![6], &tasks(&[0, 1, 2, 3]))
    );
    assert!(
        told.status.unwrap_or_default()[0]
            .status_detail
            .contains("[row, hall]")
    );
    h.api_version = 0;
    assert_eq!(statuses(&heartbeat_once(&mut h, &mut a)), [0i8; 0]);
}

#[test]
fn a_task_changes_its_role_in_one_response() {
    let mut h = harness(0);
    h.shard.config.streams_num_standby_replicas.default = 1;
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut h, &mut a);
    heartbeat_once(&mut h, &mut b);
    heartbeat_once(&mut h, &mut a);
    assert_eq!(
        (&a.owned.active, &a.owned.standby),
        (&tasks(&[0, 1]), &tasks(&[2, 3]))
    );

    heartbeat_once(&mut h, &mut b);
    assert!(
        b.owned.active.is_empty(),
        "a has not reported its demotion yet"
    );

    send(&mut h, a.leaving(-1));
    heartbeat_once(&mut h, &mut b);
    assert_eq!(
        (b.owned.active, b.owned.standby),
        (tasks(&[0, 1, 2, 3]), tasks(&[]))
    );
}

#[test]
fn the_first_member_of_an_emptied_group_does_not_wait_for_the_interval() {
    let mut h = harness(0);
    h.shard.config.streams_assignment_interval_ms = Bounded {
        default: 1_000,
        min: 0,
        max: 1_000,
    };
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut h, &mut a);
    send(&mut h, a.leaving(-1));
    assert_eq!(
        group(&h.shard).assignment_epoch,
        group(&h.shard).group_epoch
    );
    heartbeat_once(&mut h, &mut b);
    assert_eq!(b.owned.active, tasks(&[0, 1, 2, 3]));
}
