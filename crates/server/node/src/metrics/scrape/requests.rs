//! Per-API request and per-topic traffic metrics. Sources: `RequestMetrics`, `BrokerTopicMetrics`.

use ottla_data_plane::context::Broker;
use ottla_data_plane::metrics::recent::CounterSnapshot;
use ottla_data_plane::metrics::requests::ApiSnapshot;
use ottla_data_plane::metrics::topics;
use ottla_log::metadata::image::MetadataImage;
use ottla_service::exposition::{Distribution, Exposition, Labels};
use ottla_wire::common::histogram::Observations;
use ottla_wire::protocol::api_key::ApiKey;

pub(super) fn write_requests(
    out: &mut Exposition,
    now: &CounterSnapshot,
    earlier: &CounterSnapshot,
) {
    let labels = |api: &ApiSnapshot| Labels::one("request", api.name);
    let by_version = now.requests.iter().flat_map(|api| {
        let labels = move |version: usize| {
            Labels::new([("request", api.name), ("version", &version.to_string())])
        };
        api.requests
            .iter()
            .map(move |&(version, count)| (labels(version), count as f64))
    });

    out.meter(
        "kafka_network_requestmetrics_requests",
        "Requests, by API and version.",
        by_version,
    );

    let by_error = now.requests.iter().flat_map(|api| {
        api.errors.iter().map(move |&(error, count)| {
            (
                Labels::new([("request", api.name), ("error", error)]),
                count as f64,
            )
        })
    });

    out.meter(
        "kafka_network_requestmetrics_errors",
        "Error codes in responses, NONE among them, by API.",
        by_error,
    );

    let bytes = now
        .requests
        .iter()
        .map(|api| (labels(api), api.request_bytes as f64));
    out.counter(
        "kafka_network_requestmetrics_requestbytes",
        "Bytes of requests, by API.",
        bytes,
    );

    let durations = |of: fn(&ApiSnapshot) -> &Observations| -> Vec<(Labels, Distribution)> {
        now.requests
            .iter()
            .map(|api| (labels(api), now.durations(earlier, api, of)))
            .collect()
    };
    out.durations(
        "kafka_network_requestmetrics_totaltimems",
        "Milliseconds from a request's arrival until its response was sent.",
        &durations(|api| &api.total),
    );
    out.durations(
        "kafka_network_requestmetrics_localtimems",
        "Milliseconds that the handler itself took.",
        &durations(|api| &api.local),
    );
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
        "Milliseconds for which a quota throttled the connection.",
        &durations(|api| &api.throttle),
    );
}

pub(super) fn write_waiting_requests(out: &mut Exposition, broker: &Broker) {
    let waiting = [ApiKey::Produce, ApiKey::Fetch, ApiKey::ShareFetch].map(|key| {
        (
            Labels::one("delayedOperation", key.name()),
            broker.metrics.requests.waiting(key) as f64,
        )
    });
    for name in [
        "kafka_server_delayedoperationpurgatory_purgatorysize",
        "kafka_server_delayedoperationpurgatory_numdelayedoperations",
    ] {
        out.gauge(
            name,
            "Requests that wait for other replicas or for data.",
            waiting.iter().map(|(labels, count)| (labels, *count)),
        );
    }
}

pub(super) fn write_topics(out: &mut Exposition, broker: &Broker, image: &MetadataImage) {
    let (all, by_topic) = broker
        .metrics
        .topics
        .read(|topic| image.topics.topic(topic).is_some());
    let labels: Vec<Labels> = by_topic
        .iter()
        .map(|(topic, _)| Labels::one("topic", topic))
        .collect();
    let no_labels = Labels::none();

    for (index, (metric, help)) in topics::METRICS.iter().enumerate() {
        let name = format!("kafka_server_brokertopicmetrics_{metric}");
        let per_topic = labels
            .iter()
            .zip(by_topic.iter().map(|(_, counts)| counts[index] as f64));
        out.meter(
            &name,
            &format!("{help} Without a topic: of all topics."),
            std::iter::once((&no_labels, all[index] as f64)).chain(per_topic),
        );
    }
}
