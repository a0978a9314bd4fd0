//! Metrics about requests by API, and about the records that they transferred by topic. Sources:
//! `RequestMetrics`, `BrokerTopicMetrics`.

use ottla_service::exposition::{Distribution, Exposition, Labels};

use crate::broker::context::Broker;
use crate::broker::metrics::recent::Readings;
use crate::broker::metrics::requests::ApiReading;
use crate::broker::metrics::topics;
use crate::common::histogram::Observations;
use crate::metadata::image::MetadataImage;
use crate::protocol::api_key::ApiKey;

/// Returns the counters of each API with Kafka's values of the label `request`. A Fetch counts
/// twice: once under its own name, and once under the kind of its sender.
///
/// Differs: every Fetch counts as one from a consumer, because followers are not served yet.
fn by_name(requests: &[ApiReading]) -> Vec<(&'static str, Option<&ApiReading>)> {
    let mut named = Vec::with_capacity(requests.len() + 2);
    for api in requests {
        named.push((api.key.name(), Some(api)));
        if api.key == ApiKey::Fetch {
            named.extend([("FetchConsumer", Some(api)), ("FetchFollower", None)]);
        }
    }
    named
}

pub(super) fn requests(out: &mut Exposition, broker: &Broker, now: &Readings, earlier: &Readings) {
    let named = by_name(&now.requests);
    let labels = |name: &str| Labels::one("request", name);
    let by_version = named.iter().filter_map(|&(name, api)| Some((name, api?))).flat_map(|(name, api)| {
        let labels = move |version: usize| Labels::new([("request", name), ("version", &version.to_string())]);
        api.requests.iter().map(move |&(version, count)| (labels(version), count as f64))
    });
    out.counter("kafka_network_requestmetrics_requests", "Requests, by API and version.", by_version);
    let by_error = now.requests.iter().flat_map(|api| {
        let labels = |error: &str| Labels::new([("request", api.key.name()), ("error", error)]);
        api.errors.iter().map(move |&(code, count)| (labels(code.name()), count as f64))
    });
    out.counter("kafka_network_requestmetrics_errors", "Error codes in responses, NONE among them, by API.", by_error);
    let bytes = now.requests.iter().map(|api| (labels(api.key.name()), api.request_bytes as f64));
    out.counter("kafka_network_requestmetrics_requestbytes", "Bytes of requests, by API.", bytes);

    let durations = |of: fn(&ApiReading) -> &Observations| -> Vec<(Labels, Distribution)> {
        let of_api = |api| now.durations(earlier, api, of);
        named.iter().map(|&(name, api)| (labels(name), api.map(of_api).unwrap_or_default())).collect()
    };
    out.durations(
        "kafka_network_requestmetrics_totaltimems",
        "Milliseconds from a request's arrival until its response was sent.",
        &durations(|api| &api.total),
    );
    out.durations("kafka_network_requestmetrics_localtimems", "Milliseconds that the handler itself took.", &durations(|api| &api.local));
    out.durations(
        "kafka_network_requestmetrics_remotetimems",
        "Milliseconds that a request waited for other replicas or for data.",
        &durations(|api| &api.remote),
    );
    out.durations(
        "kafka_network_requestmetrics_responsesendtimems",
        "Milliseconds until the operating system had taken the response.",
        &durations(|api| &api.send),
    );
    out.summary(
        "kafka_network_requestmetrics_throttletimems",
        "Milliseconds that a quota then silenced the connection for.",
        &durations(|api| &api.throttle),
    );
    // A connection's own task serves its requests one after the other, so no request waits in a
    // queue.
    let unqueued: Vec<(Labels, Distribution)> = durations(|api| &api.local)
        .into_iter()
        .map(|(labels, local)| {
            let zeros = |of: &Observations| Observations::default().with_zeros(of.count());
            (labels, Distribution { recent: zeros(&local.recent), total: zeros(&local.total) })
        })
        .collect();
    for (name, help) in [
        ("kafka_network_requestmetrics_requestqueuetimems", "Milliseconds that a request waited in a queue; there is none."),
        ("kafka_network_requestmetrics_responsequeuetimems", "Milliseconds that a response waited in a queue; there is none."),
    ] {
        out.summary(name, help, &unqueued);
    }
    out.value("kafka_network_requestchannel_requestqueuesize", "Requests in a queue; there is none.", 0.0);
    out.value("kafka_network_requestchannel_responsequeuesize", "Responses in a queue; there is none.", 0.0);

    let waiting = [ApiKey::Produce, ApiKey::Fetch, ApiKey::ShareFetch]
        .map(|key| (Labels::one("delayedOperation", key.name()), broker.metrics.requests.waiting(key) as f64));
    for name in ["kafka_server_delayedoperationpurgatory_purgatorysize", "kafka_server_delayedoperationpurgatory_numdelayedoperations"] {
        out.gauge(name, "Requests that wait for other replicas or for data.", waiting.iter().map(|(labels, count)| (labels, *count)));
    }
}

pub(super) fn topics(out: &mut Exposition, broker: &Broker, image: &MetadataImage) {
    let (all, by_topic) = broker.metrics.topics.read(|topic| image.topics.topic(topic).is_some());
    let labels: Vec<Labels> = by_topic.iter().map(|(topic, _)| Labels::one("topic", topic)).collect();
    let none = Labels::none();
    for (at, (metric, help)) in topics::METRICS.iter().enumerate() {
        let name = format!("kafka_server_brokertopicmetrics_{metric}");
        let each = labels.iter().zip(by_topic.iter().map(|(_, counts)| counts[at] as f64));
        out.counter(&name, &format!("{help} Without a topic: of all topics."), std::iter::once((&none, all[at] as f64)).chain(each));
    }
    // Batches are stored and sent in the format in which they arrive.
    for (name, help) in [
        ("kafka_server_brokertopicmetrics_producemessageconversions", "Records converted to another format to be stored; none are."),
        ("kafka_server_brokertopicmetrics_fetchmessageconversions", "Records converted to another format to be sent; none are."),
    ] {
        out.count(name, help, 0.0);
    }
}
