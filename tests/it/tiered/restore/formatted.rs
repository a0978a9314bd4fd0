//! Tests of brokers that are formatted instead of restored, or are restored late.

use std::collections::BTreeMap;

use ottla_wire::common::uuid::Uuid;
use test_support::broker::{Broker, command};
use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, assert_refused, await_backup, expect_success, lose_disks, new_id,
    ottla, reported_range, restore, rewrite_backup, serve,
};
use crate::tiered::fixture::TieredCluster;

/// Wipes two filled brokers and restores the controller. Returns the new id and `state`'s records.
fn lost_cluster(tiered: &mut TieredCluster) -> (Uuid, BTreeMap<i64, i64>) {
    tiered.create("t", "1:2", &[]);
    tiered.produce("t", 0..25);
    tiered.create(
        "state",
        "1:2",
        &[&COMPACTED[..], &["unclean.leader.election.enable=true"]].concat(),
    );

    let clients = Clients::new(tiered.bootstrap());
    let state = clients.write("state", 0..70, true);
    clients.commit("readers", "t", 10);
    await_backup(tiered, "", |report| {
        reported_range(report, "t").end == 20
            && reported_range(report, "state").end == 71
            && report["groups"][0].is_object()
    });
    lose_disks(tiered, &[0, 1, 2]);

    let id = new_id();
    restore_node(tiered, 0, id);
    tiered.start_node(0);
    (id, state)
}

fn restore_node(tiered: &TieredCluster, node: usize, id: Uuid) {
    restore(
        tiered,
        &format!("--config {} --cluster-id {id}", tiered.properties(node)),
    );
}

fn await_both_in_sync(tiered: &TieredCluster) {
    for topic in ["t", "state", "__consumer_offsets"] {
        wait_until("both are in sync", || {
            tiered
                .partition(topic)
                .is_some_and(|partition| partition.isr_nodes.len() == 2)
        });
    }
}

#[test]
fn a_formatted_broker_waits_until_it_can_follow() {
    let mut tiered = TieredCluster::start(2, &BACKUP);
    let (id, state) = lost_cluster(&mut tiered);
    let file = tiered.properties(1);
    expect_success(ottla(&format!(
        "storage format --config {file} --cluster-id {id}"
    )));

    let starting =
        std::thread::spawn(move || Broker::start_command(&mut command(&["--config", &file])));
    tiered.await_log(0, "The cluster was restored and this broker was not");
    restore_node(&tiered, 2, id);
    tiered.start_node(2);

    let _follower = starting.join().expect("started");
    await_both_in_sync(&tiered);
    tiered.assert_has("t", 0..20);
    let clients = Clients::new(tiered.bootstrap());
    assert_eq!(
        (
            clients.read("t", Some("readers")).len(),
            clients.read("state", None)
        ),
        (10, state)
    );
}

#[test]
#[ignore = "slow"]
fn a_formatted_broker_that_would_lead_is_refused_until_it_is_restored() {
    let mut tiered = TieredCluster::start(2, &BACKUP);
    tiered.tool("kafka-features downgrade --feature eligible.leader.replicas.version=0");
    let (id, state) = lost_cluster(&mut tiered);
    restore_node(&tiered, 2, id);
    tiered.start_node(2);
    expect_success(ottla(&format!(
        "storage format --config {} --cluster-id {id}",
        tiered.properties(1)
    )));

    let impatient = format!(
        "serve --config {} --override initial.broker.registration.timeout.ms=1000",
        tiered.properties(1)
    );
    assert_refused(
        &ottla(&impatient),
        "empty its directories and run 'ottla restore'",
    );

    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    restore_node(&tiered, 1, id);
    tiered.start_node(1);
    await_both_in_sync(&tiered);
    let clients = Clients::new(tiered.bootstrap());
    assert_eq!(
        (
            clients.read("t", Some("readers")).len(),
            clients.read("state", None)
        ),
        (10, state)
    );
}

#[test]
#[ignore = "slow"]
fn a_late_broker_takes_the_backup_that_has_replaced_the_planned_one() {
    let mut tiered = TieredCluster::start(2, &BACKUP);
    let (id, mut state) = lost_cluster(&mut tiered);
    restore_node(&tiered, 1, id);
    tiered.start_node(1);
    state.extend(rewrite_backup(&tiered, 70));
    restore(
        &tiered,
        &format!(
            "--dry-run --config {} --cluster-id {id}",
            tiered.properties(2)
        ),
    );
    restore_node(&tiered, 2, id);
    tiered.start_node(2);
    await_both_in_sync(&tiered);
    tiered.take(1).terminate();
    tiered.leader("state");
    assert_eq!(Clients::new(tiered.bootstrap()).read("state", None), state);
}

#[test]
#[ignore = "slow"]
fn backed_up_records_survive_an_empty_broker_becoming_leader() {
    let mut tiered = TieredCluster::start(2, &BACKUP);
    tiered.tool("kafka-features downgrade --feature eligible.leader.replicas.version=0");
    tiered.fill("t", "1:2");
    tiered.create("state", "1:2", &COMPACTED);
    let state = Clients::new(tiered.bootstrap()).write("state", 0..5, true);
    let old = await_backup(&tiered, "", |report| {
        reported_range(report, "t").end == 30 && reported_range(report, "state").end == 6
    });
    lose_disks(&mut tiered, &[0, 1, 2]);

    let id = new_id();
    for node in [0, 2] {
        restore(
            &tiered,
            &format!("--config {} --cluster-id {id}", tiered.properties(node)),
        );
    }

    expect_success(ottla(&format!(
        "storage format --config {} --cluster-id {id}",
        tiered.properties(1)
    )));
    tiered.start_node(0);

    // The controller no longer expects a restored broker.
    expect_success(ottla(&format!(
        "cluster unregister --id 1 --yes --bootstrap-controller {}",
        tiered.node(0).address
    )));
    (1..=2).for_each(|node| tiered.start_node(node));
    assert_eq!(tiered.offset("t", -1), 30);

    tiered.assert_has("t", 0..30);

    Clients::new(tiered.bootstrap()).write("state", 9..10, true);
    wait_until("health warns", || {
        String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout)
            .contains("its log has begun again")
    });
    lose_disks(&mut tiered, &[0, 1, 2]);

    let data = tiered.data(9).display().to_string();
    restore(
        &tiered,
        &format!(
            "--data {data} --of-cluster {}",
            old["oldClusterId"].as_str().expect("an id")
        ),
    );

    let node = serve(&tiered, &["--data", &data]);
    assert_eq!(
        Clients::new(node.address.to_string()).read("state", None),
        state
    );
}
