//! A program written against release 14e39628, using what that release added to the library: the
//! APIs of Kafka 4.4, and patterns, routing and partitioners in Streams.
//! Never edit this file to make it compile: that it does is what it tests.

use std::collections::BTreeMap;

use ottla::broker::TemporaryBroker;
use ottla::client::config::Profile;
use ottla::client::{Admin, ChangeGuard, ClientConfig, ClientKind};
use ottla::protocol::api_key::{Api, ApiKey};
use ottla::protocol::codec::Request;
use ottla::protocol::error_code::LaterErrorCode;
use ottla::protocol::messages::UnregisterControllerRequest;
use ottla::streams::StreamsState;
use ottla::streams::prelude::*;

const READINGS: Topic<String, String> = Topic::new("readings-north");
const STEPS: Topic<String, AsJson<Vec<i64>>> = Topic::new("steps");
const RISES: Topic<String, i64> = Topic::new("rises");
const FALLS: Topic<String, i64> = Topic::new("falls");
const SIZES: Topic<String, i64> = Topic::new("sizes");

fn steps(app: &Topology) {
    let by_length = Partitioner::new(|key: &String| key.len() as u32);
    let readings = app.stream(Topic::<String, String>::pattern("readings-.*")).filter_map(|text| text.parse::<i64>().ok());
    let last = app.store::<String, i64>("last");
    let steps = readings.repartition_by("placed", &by_length, Some(4)).process_values("steps", &last, |cx, last, key, value| {
        let before = last.get(cx, key)?.unwrap_or(0);
        cx.forward((), value - before);
        last.put(cx, key, &value)
    });
    steps.map(|step| AsJson::new(vec![step])).to(STEPS.partitioner(&by_length));
    steps.route(|step| if *step < 0 { FALLS } else { RISES });
    steps.route_with_context(|key, _, _| Ok(Topic::named(format!("of-{key}"))));
    steps.to_partition(SIZES, |step| step.unsigned_abs() as u32);
}

/// Runs a topology with a pattern, a partitioner and routing, without a broker.
pub fn topologies() {
    let mut test = TestDriver::new(steps).partitions(4);
    for reading in ["5", "broken", "3"] {
        test.send(READINGS, "ada", reading);
    }
    let partitions = |topic: &str| test.records(topic).iter().filter_map(|record| record.partition).collect::<Vec<_>>();
    assert_eq!((partitions("steps"), partitions("sizes"), partitions("of-ada").len()), (vec![3, 3], vec![1, 2], 2));
    assert_eq!((test.latest(RISES)["ada"], test.latest(FALLS)["ada"]), (5, -2));
    assert_eq!(test.latest(STEPS)["ada"].clone().into_inner(), [-2]);
}

/// Returns an application with a port for metrics. The tests only compile it.
pub fn monitored(state: StreamsState) -> Option<Streams> {
    (!matches!(state, StreamsState::Stalled)).then(|| Streams::new("steps", steps).metrics_listener("127.0.0.1:0"))
}

/// Sends a request that is new in Kafka 4.4 through a guard that knows it.
pub async fn later_apis() -> anyhow::Result<()> {
    let api = UnregisterControllerRequest::API;
    assert_eq!((api.code(), api.name(), api.key(), Api::from_code(94)), (94, "UnregisterController", ApiKey::LATER, Some(api)));
    assert_eq!(ApiKey::Produce.api(), Api::Produce);
    assert_eq!(LaterErrorCode::from_code(136), Some(LaterErrorCode::ControllerIdNotRegistered));

    let broker = TemporaryBroker::start()?;
    let guard = ChangeGuard::by_api(|api| Err(format!("no {} today", api.name())));
    let properties = BTreeMap::from([("bootstrap.servers".to_owned(), broker.address().to_owned())]);
    let profile = Profile { name: "guarded".to_owned(), properties, guard: Some(guard), ..Profile::default() };
    let admin = Admin::connect(&ClientConfig::builder(ClientKind::Admin).profile(profile).build()?).await?;
    let refusal = admin.unregister_controller(7).await.expect_err("the guard refuses it");
    assert!(refusal.to_string().contains("no UnregisterController today"), "{refusal}");
    Ok(())
}
