//! Authentication and certificate metrics. Sources: `Selector.SelectorMetrics`, `SocketServer`.

use ottla_control_plane::authentication::AuthOutcome;
use ottla_control_plane::config::METRICS_LISTENER;
use ottla_data_plane::context::Node;
use ottla_security::tls::ServerTls;
use ottla_service::exposition::{Exposition, Labels};

const DAY_MS: f64 = 86_400_000.0;

const COUNTERS: [(AuthOutcome, &str, &str); 5] = [
    (
        AuthOutcome::Authenticated,
        "successful_authentication",
        "Successfully authenticated connections.",
    ),
    (
        AuthOutcome::Refused,
        "failed_authentication",
        "Connections whose TLS handshake or login failed.",
    ),
    (
        AuthOutcome::Reauthenticated,
        "successful_reauthentication",
        "Sessions that were renewed.",
    ),
    (
        AuthOutcome::RefusedAgain,
        "failed_reauthentication",
        "Sessions whose renewal failed.",
    ),
    (
        AuthOutcome::Expired,
        "expired_connections_killed_count",
        "Connections that were closed because their session had ended.",
    ),
];

pub(super) fn write_logins(out: &mut Exposition, node: &Node) {
    let secured_listeners = node.authentication.secured_listeners();
    if secured_listeners.is_empty() {
        return;
    }

    for (outcome, name, help) in COUNTERS {
        for group in super::node::SOCKET_SERVER_GROUPS {
            let samples = secured_listeners.iter().flat_map(|security| {
                let labels = |mechanism| {
                    Labels::new([
                        ("listener", security.listener.as_str()),
                        ("mechanism", mechanism),
                    ])
                };
                security
                    .counted(outcome)
                    .into_iter()
                    .map(move |(mechanism, count)| (labels(mechanism), count as f64))
            });
            out.counter(&format!("kafka_server_{group}_{name}"), help, samples);
        }
    }
}

/// Writes certificate expiry metrics. `own` is the metrics endpoint's TLS config.
pub(super) fn write_certificate_expiry(out: &mut Exposition, node: &Node, own: Option<&ServerTls>) {
    let now_ms = node.clock.now_ms();
    let secured_listeners = node.authentication.secured_listeners();

    let mut samples = Vec::new();
    let listeners = secured_listeners
        .iter()
        .map(|security| (security.listener.as_str(), security.tls.as_ref()))
        .chain([(METRICS_LISTENER, own)]);
    for (listener, tls) in listeners {
        for certificate in tls.into_iter().flat_map(ServerTls::certificates) {
            let labels = Labels::new([
                ("listener", listener),
                ("store", certificate.store),
                ("subject", &certificate.subject),
            ]);
            samples.push((labels, (certificate.not_after_ms - now_ms) as f64 / DAY_MS));
        }
    }
    if !samples.is_empty() {
        out.gauge(
            "kafka_server_certificate_expiry_days",
            "Days until a certificate expires; negative once it has.",
            samples,
        );
    }
}
