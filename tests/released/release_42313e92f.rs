//! Tests that the data of release 42313e92f still loads. `tests/released/42313e92f/make` says what
//! the samples hold.
//!
//! Nothing expires, except the open transactions. The tests end those, whether or not they have
//! timed out.

use std::fs;
use std::path::Path;

use ottla_client_core::{ClientConfig, ClientKind, Producer};
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};
use test_support::connection::Connection;
use test_support::programs::{self, ottla};
use test_support::records::write_transaction;
use test_support::wait::{eventually, wait_until};

use super::node::Node;
use super::release_14e39628::{assert_has, await_output, on, serve};
use super::{OPENINGS, copy_of, output_of, read, stored};

/// Sends the last batch of the idempotent producer again, and returns the offset in the response.
fn retry_last_batch(servers: &str) -> i64 {
    let path = "42313e92f/cluster/data/node-1/data/orders-0/00000000000000000000.log";
    let segment = fs::read(stored(path)).expect("read");
    let third = Batches::new(&segment).nth(2).expect("three batches");
    let mut batch = third.expect("a whole batch").bytes().to_vec();
    // A producer sends every batch with the base offset 0.
    batch[..8].fill(0);

    eventually("the leader accepts the retry", || {
        servers.split(',').find_map(|server| {
            let mut broker = Connection::open(server.parse().expect("an address"));
            let response = broker.produce("orders", 0, batch.clone().into(), -1);
            match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => Some(response.base_offset),
                ErrorCode::NotLeaderOrFollower | ErrorCode::NotEnoughReplicas => None,
                error => panic!("the retry fails with {error:?}"),
            }
        })
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_cluster_of_42313e92f_keeps_its_producers_and_the_state_of_its_services() {
    let (_keep, folder) = copy_of("42313e92f/cluster");
    let schema = json!({ "type": "record", "name": "Refund", "fields": [] });
    fs::write(folder.join("refund.avsc"), schema.to_string()).expect("written");

    let mut orders = "0\n1\n2\n".to_owned();
    let mut entries = "0\n1\n".to_owned();
    for opening in 0..OPENINGS {
        let node = Node::start(&folder);
        let servers = &node.urls["ottla"];
        assert_eq!(retry_last_batch(servers), 2);

        // The first of these aborts the stored transaction, whose record stays hidden.
        let order = format!("order-{opening}");
        write_transaction(servers, "open", "orders", &order, Some(true)).await;
        orders += &format!("{order}\n");
        node.await_output(
            "ottla consume orders --isolation-level read_committed",
            &orders,
        );

        // A schema gets the next ID, and the sink continues at its offset.
        let register = "ottla schemas register refund.avsc --subject refunds-value --output json";
        let id = node.run(&format!(
            "{register} | grep -o '\"id\": *[0-9]*' | tr -d ' '"
        ));
        assert_eq!(id, "\"id\":2\n");
        let tables = node.run("ottla sql --output json 'SHOW TABLES'");
        assert!(tables.contains("ENTRIES"), "{tables}");
        node.run(&format!(
            "echo c:{opening} | ottla produce table -f '%k:%s'"
        ));
        entries += &format!("{opening}\n");
        wait_until("the sink has written each record once", || {
            read(&folder.join("table.txt")) == entries
        });
        node.stop();
    }

    let directories = [1, 2, 3].map(|id| folder.join(format!("data/node-{id}/data")));
    test_support::cluster::replicas_are_equal(&directories);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_query_of_42313e92f_keeps_its_windows_open_for_a_partition_that_lags() {
    let (_keep, folder) = copy_of("42313e92f/query");
    let node = Node::start(&folder);

    // This aborts the stored transaction, behind which the partition has a click in each minute.
    let config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", &node.urls["ottla"])
        .flag("transactional.id", "open");
    let producer = Producer::connect(&config.build().expect("valid")).await;
    let producer = producer.expect("connected");
    producer.init_transactions().await.expect("initialized");

    node.await_output(
        "ottla consume views --isolation-level read_committed",
        "{\"TOTAL\":4}\n{\"TOTAL\":2}\n",
    );
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_of_42313e92f_is_tiered_again_when_its_compaction_is_removed() {
    let (_keep, folder) = copy_of("42313e92f/tiered");
    // The file names the bucket's former path.
    fs::remove_file(folder.join("data/served-with-remote")).expect("removed");
    let options = read(&folder.join("services.options")).replace('\n', " ");
    let node = serve(&folder, &format!("{options}--data data"));
    assert_has(&node, "table", 0..2).await;

    let declared = output_of(&on(&node, "configs --describe --topic table")).await;
    assert!(
        declared.contains("cleanup.policy=compact") && !declared.contains("remote."),
        "{declared}"
    );

    let remove = "configs --alter --topic table --delete-config cleanup.policy --yes";
    output_of(&on(&node, remove)).await;
    await_output(
        &on(&node, "configs --describe --topic table --all"),
        |all| all.contains(" remote.storage.enable=true "),
    )
    .await;
    assert_eq!(node.terminate(), Some(0));
}

#[test]
fn init_renews_the_folders_of_42313e92f_and_keeps_their_external_listener() {
    let released = stored("42313e92f/init/folders");
    let (_keep, copy) = copy_of("42313e92f/init");

    let mut init = ottla(&["cluster", "init", "folders", "--output", "json"]);
    let report = programs::output_of(init.current_dir(&copy));

    let report: Value = serde_json::from_str(&report).expect("JSON");
    assert_eq!(report["created"], false);
    assert_eq!(report["editedFiles"], json!([]));

    // A later release may add settings.
    let parse =
        |path: &Path| ottla_wire::common::properties::parse(&read(path)).expect("properties");
    for name in ["nodes/b/server.properties", "admin/external.properties"] {
        let renewed = parse(&copy.join("folders").join(name));
        for (key, value) in parse(&released.join(name)) {
            assert_eq!(renewed.get(&key), Some(&value), "{name}: {key}");
        }
    }
}
