//! Metrics about logins and certificates. Sources: `Selector.SelectorMetrics`, `SocketServer`.

use std::collections::BTreeMap;

use crate::broker::authentication::Outcome;
use crate::broker::context::Broker;
use crate::broker::metrics::exposition::{Exposition, Labels};

const DAY_MS: f64 = 86_400_000.0;

const COUNTERS: [(Outcome, &str, &str); 5] = [
    (Outcome::Authenticated, "successful_authentication", "Connections that were let in."),
    (Outcome::Refused, "failed_authentication", "Connections whose TLS handshake or login failed."),
    (Outcome::Reauthenticated, "successful_reauthentication", "Sessions that were renewed."),
    (Outcome::RefusedAgain, "failed_reauthentication", "Sessions whose renewal failed."),
    (Outcome::Expired, "expired_connections_killed_count", "Connections that were closed because their session had ended."),
];

pub(super) fn logins(out: &mut Exposition, broker: &Broker) {
    let gates = broker.authentication.gates();
    if gates.is_empty() {
        return;
    }
    for (outcome, name, help) in COUNTERS {
        for group in super::node::SOCKET_SERVER_GROUPS {
            let samples = gates.iter().flat_map(|gate| {
                let labels = |mechanism| Labels::new([("listener", gate.listener.as_str()), ("mechanism", mechanism)]);
                gate.counted(outcome).into_iter().map(move |(mechanism, count)| (labels(mechanism), count as f64))
            });
            out.counter(&format!("kafka_server_{group}_{name}"), help, samples);
        }
    }
}

pub(super) fn certificates(out: &mut Exposition, broker: &Broker) {
    // A store may hold a certificate and its successor, and then the later end counts.
    let mut ends = BTreeMap::new();
    for gate in broker.authentication.gates() {
        for certificate in gate.tls.iter().flat_map(|tls| tls.certificates()) {
            let end = ends.entry((gate.listener.clone(), certificate.store, certificate.subject)).or_insert(i64::MIN);
            *end = certificate.not_after_ms.max(*end);
        }
    }
    if ends.is_empty() {
        return;
    }
    let now_ms = broker.clock.now_ms();
    let samples = ends.iter().map(|((listener, store, subject), end_ms)| {
        (Labels::new([("listener", listener.as_str()), ("store", store), ("subject", subject)]), (end_ms - now_ms) as f64 / DAY_MS)
    });
    out.gauge("kafka_server_certificate_expiry_days", "Days until a certificate expires; negative once it has.", samples);
}
