//! Tests several registry instances on one topic while they and the broker are killed or paused.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;

use ottla_wire::protocol::batch::{BatchBuilder, Batches};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::records::Records;
use rustix::process::Signal;
use serde_json::json;
use test_support::broker::Broker;
use test_support::http::http;
use test_support::ports::free_address;
use test_support::wait::eventually;

use super::{Registry, start};
use test_support::broker;

const SHORT_TIMEOUTS: [&str; 2] = [
    "kafkagroup.session.timeout.ms=1000",
    "kafkagroup.heartbeat.interval.ms=100",
];

fn quick_broker() -> Broker {
    Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.min.session.timeout.ms=100",
    ])
}

fn schema(name: &str) -> String {
    json!({"type": "fixed", "name": name, "size": 1}).to_string()
}

/// Registers a unique schema under the subject `name`, with retries.
fn register(url: &str, name: &str) -> i64 {
    let request = json!({"schema": schema(name)});
    eventually("the schema has an id", || {
        http(
            url,
            "POST",
            &format!("/subjects/{name}/versions"),
            &[],
            Some(&request),
        )?
        .1["id"]
            .as_i64()
    })
}

fn is_leader(registry: &Registry) -> bool {
    registry
        .get("/metrics")
        .as_str()
        .expect("text")
        .contains("\nschema_registry_leader 1")
}

/// Checks that a fresh instance agrees with all ids that were assigned.
fn assert_ids_persisted(broker: &Broker, ids: &BTreeMap<String, i64>) {
    let fresh = Registry::start(broker, &["schema.registry.group.id=fresh"]);
    for (name, id) in ids {
        assert_eq!(
            fresh.get(&format!("/schemas/ids/{id}"))["schema"],
            schema(name),
            "{ids:?}"
        );
    }
}

#[test]
fn a_follower_forwards_writes_and_reads_them_back_at_once() {
    let broker = quick_broker();
    let leader = Registry::start(&broker, &SHORT_TIMEOUTS);
    let follower = Registry::start(
        &broker,
        &[
            SHORT_TIMEOUTS[0],
            SHORT_TIMEOUTS[1],
            "leader.eligibility=false",
        ],
    );
    assert_eq!(register(&follower.url, "a"), 1);
    assert_eq!(register(&leader.url, "b"), 2);
    assert_eq!(follower.get("/subjects"), json!(["a", "b"]));
    assert!(!is_leader(&follower));

    assert_eq!(leader.terminate(), Some(0));
    eventually("nobody leads", || {
        follower
            .call("GET", "/ready", None)
            .1
            .as_str()?
            .contains("leader.eligibility")
            .then_some(())
    });
    assert_eq!(
        follower.call("DELETE", "/subjects/a", None).1["error_code"],
        50004
    );
}

#[test]
fn a_change_never_lands_in_the_topic_of_another_registry_in_the_group() {
    let (broker, leader) = start();
    leader.register("a", "AVRO", &schema("a"));
    let stranger = Registry::start(
        &broker,
        &["kafkastore.topic=other", "leader.eligibility=false"],
    );
    eventually("the leader refuses", || {
        stranger.call("DELETE", "/subjects/a", None).1["message"]
            .as_str()?
            .contains("schema.registry.group.id")
            .then_some(())
    });
    assert_eq!(leader.get("/subjects"), json!(["a"]));
}

#[test]
fn a_killed_instance_takes_its_place_again_before_its_session_ends() {
    let broker = Broker::start();
    let listeners = format!("listeners=http://{}", free_address());
    let properties = [listeners.as_str(), "kafkagroup.session.timeout.ms=600000"];
    for (name, id) in [("a", 1), ("b", 2)] {
        assert_eq!(
            Registry::start(&broker, &properties).register(name, "AVRO", &schema(name)),
            id
        );
    }
}

#[test]
fn a_resumed_zombie_leader_assigns_no_duplicate_id() {
    let broker = quick_broker();
    let both = [
        Registry::start(&broker, &SHORT_TIMEOUTS),
        Registry::start(&broker, &SHORT_TIMEOUTS),
    ];
    let mut ids = BTreeMap::from(["a", "b"].map(|name| {
        (
            name.to_owned(),
            register(&both[usize::from(name == "b")].url, name),
        )
    }));
    let index = eventually("one leads", || both.iter().position(is_leader));
    let old = &both[index];
    let new = &both[1 - index];
    old.signal(Signal::STOP);

    let url = old.url.clone();
    let waiting = std::thread::spawn(move || register(&url, "late"));
    eventually("the other leads", || is_leader(new).then_some(()));
    ids.insert("c".to_owned(), register(&new.url, "c"));
    let mut asking = TcpStream::connect(old.url.trim_start_matches("http://")).expect("connected");
    asking
        .write_all(format!("GET /schemas/ids/{} HTTP/1.0\r\n\r\n", ids["c"]).as_bytes())
        .expect("sent");
    old.signal(Signal::CONT);

    let answer = std::io::read_to_string(asking).expect("a response");
    assert_eq!(answer.split(' ').nth(1), Some("200"), "{answer}");
    ids.insert("late".to_owned(), waiting.join().expect("an id"));
    assert_ids_persisted(&broker, &ids);
}

#[test]
fn a_registration_follows_a_frozen_leader_to_the_next_but_a_deletion_is_not_repeated() {
    let broker = quick_broker();
    let properties = [
        SHORT_TIMEOUTS[0],
        SHORT_TIMEOUTS[1],
        "leader.read.timeout.ms=3600000",
    ];
    let both = [(); 2].map(|()| Registry::start(&broker, &properties));
    register(&both[0].url, "a");
    register(&both[1].url, "b");
    let index = eventually("one leads", || both.iter().position(is_leader));
    let follower = &both[1 - index];

    both[index].signal(Signal::STOP);
    let url = follower.url.clone();
    let deletion = std::thread::spawn(move || http(&url, "DELETE", "/subjects/a", &[], None));
    assert_eq!(follower.register("c", "AVRO", &schema("c")), 3);

    let (_, error) = deletion.join().expect("no panic").expect("a response");
    assert_eq!(error["error_code"], 50003, "{error}");
    assert_eq!(follower.get("/subjects"), json!(["a", "b", "c"]));
    assert_eq!(follower.call("DELETE", "/subjects/a", None).0, 200);
}

#[test]
fn two_concurrent_leaders_assign_no_duplicate_id() {
    let broker = Broker::start();
    let both = ["one", "two"]
        .map(|group| Registry::start(&broker, &[&format!("schema.registry.group.id={group}")]));
    let clients = [0, 1, 2, 3].map(|client| {
        let url = both[client % 2].url.clone();
        let names = (0..10).map(move |number| format!("s{client}_{number}"));
        std::thread::spawn(move || {
            names
                .map(|name| (name.clone(), register(&url, &name)))
                .collect::<Vec<_>>()
        })
    });
    assert_ids_persisted(
        &broker,
        &clients
            .into_iter()
            .flat_map(|client| client.join().expect("ids"))
            .collect(),
    );
}

#[test]
fn the_broker_drops_a_write_that_arrives_after_the_next_leader_has_written() {
    let (broker, old) = start();
    old.register("a", "AVRO", &schema("a"));
    let mut connection = broker.connect();
    let fetched = connection.fetch("_schemas", 0, 0);
    let bytes = fetched
        .records
        .as_ref()
        .and_then(Records::as_bytes)
        .expect("records");
    let last = Batches::new(bytes).last().expect("a batch").expect("valid");
    let header = last.header();
    // Forge a late write with the epoch and sequence that the old leader would have used next.
    let mut late = BatchBuilder::new(Compression::None).producer(
        header.producer_id,
        header.producer_epoch,
        header.last_sequence() + 1,
    );
    assert_eq!(old.terminate(), Some(0));

    assert_eq!(
        Registry::start(&broker, &[]).register("b", "AVRO", &schema("b")),
        2
    );
    let end = connection.fetch("_schemas", 0, 0).high_watermark;
    late.append(
        header.max_timestamp,
        Some(&b"late"[..]),
        Some(&b"late"[..]),
        &[],
    )
    .expect("a small record");
    connection.produce("_schemas", 0, late.finish().expect("a batch"), -1);
    assert_eq!(connection.fetch("_schemas", 0, 0).high_watermark, end);
}

#[test]
fn look_ups_continue_without_the_broker_and_changes_when_it_is_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let address = free_address().to_string();
    let serve = || {
        Broker::start_command(&mut broker::command(&[
            "--data",
            &dir.path().display().to_string(),
            "--listen",
            &address,
        ]))
    };
    let broker = serve();
    let registry = Registry::start(&broker, &["kafkastore.timeout.ms=500"]);
    let mut ids = BTreeMap::from([("a".to_owned(), register(&registry.url, "a"))]);
    broker.kill();
    assert_eq!(registry.get("/subjects/a/versions/latest")["id"], 1);
    assert_eq!(registry.call("GET", "/schemas/ids/2", None).0, 404);
    assert_eq!(
        registry
            .call(
                "POST",
                "/subjects/b/versions",
                Some(&json!({"schema": schema("b")}))
            )
            .0,
        500
    );

    let broker = serve();
    ids.extend(["c", "b"].map(|name| (name.to_owned(), register(&registry.url, name))));
    assert_ids_persisted(&broker, &ids);
}
