//! Tests that the program returns freed memory to the system while it is idle.

use ottla_wire::protocol::messages::MetadataRequest;
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use test_support::broker::Broker;
use test_support::wait::wait_until;

#[test]
fn an_idle_broker_returns_the_memory_of_large_requests() {
    let broker = Broker::start();
    let before_mb = broker.anonymous_memory_mb();
    let peak_before_mb = broker.peak_memory_mb();

    let topic = |number: usize| MetadataRequestTopic {
        name: Some(format!("{number:024000}")),
        ..Default::default()
    };
    let request = MetadataRequest {
        topics: Some((0..800).map(topic).collect()),
        ..Default::default()
    };
    assert_eq!(broker.connect().call(&request, 4).topics.len(), 800);
    assert!(broker.peak_memory_mb() > peak_before_mb + 40);

    wait_until("the memory is returned", || {
        broker.anonymous_memory_mb() < before_mb + 15
    });
}
