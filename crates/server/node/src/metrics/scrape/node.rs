//! Metrics about the process and its connections. Sources: `Selector`, `FetchSessionCache`,
//! `ClientMetricsManager`, `KafkaRequestHandlerPool`, `LinuxIoMetricsCollector`, and the process
//! metrics that Prometheus' clients have in all languages.

use std::sync::atomic::{AtomicU64, Ordering};

use ottla_data_plane::context::{Broker, Node};
use ottla_data_plane::metrics::recent::CounterSnapshot;
use ottla_data_plane::metrics::telemetry::TelemetryCounters;
use ottla_service::exposition::{Exposition, Labels};

/// The socket server metric group, as named by Confluent and by Strimzi.
pub(super) const SOCKET_SERVER_GROUPS: [&str; 2] = ["socketservermetrics", "socket_server_metrics"];

pub(super) fn write_telemetry(out: &mut Exposition, broker: &Broker) {
    let telemetry = &broker.telemetry;
    out.value(
        "kafka_server_client_metrics_instance_count",
        "Clients that asked which metrics to send.",
        telemetry.instance_count() as f64,
    );

    let mut counter = |name: &str, help: &str, value: &AtomicU64| {
        out.count(
            &format!("kafka_server_client_metrics_{name}"),
            help,
            value.load(Ordering::Relaxed) as f64,
        );
    };

    let TelemetryCounters {
        pushes,
        throttled,
        unknown_subscriptions,
    } = telemetry.counters();
    counter("plugin_export", "Metrics taken from clients.", pushes);
    counter(
        "throttle",
        "Requests about client metrics that came too early.",
        throttled,
    );
    counter(
        "unknown_subscription_request",
        "Telemetry pushes with an unknown subscription id.",
        unknown_subscriptions,
    );
}

pub(super) fn write_identity(out: &mut Exposition, node: &Node) {
    out.gauge(
        "ottla_node_info",
        "Always 1, with node.id as a label.",
        [(Labels::one("id", &node.node_id().to_string()), 1.0)],
    );
    out.gauge(
        "ottla_build_info",
        "Always 1, with the version of the running program as a label.",
        [(Labels::one("version", env!("CARGO_PKG_VERSION")), 1.0)],
    );
}

pub(super) fn write_corruption_count(out: &mut Exposition) {
    let found = ottla_log::storage::damage::subscribe_to_damage()
        .borrow()
        .count;
    out.count(
        "kafka_log_logmanager_damagedranges",
        "Damaged ranges of segments and metadata snapshots that were found.",
        found as f64,
    );
}

pub(super) fn write_connections(out: &mut Exposition, node: &Node) {
    let unsupported = &node.metrics.requests.unsupported_versions;
    out.count(
        "ottla_unsupported_version_requests",
        "Requests whose connection was closed because their version is not served.",
        unsupported.load(Ordering::Relaxed) as f64,
    );

    let connections = node.metrics.connections();
    let labels: Vec<Labels> = connections
        .iter()
        .map(|(listener, ..)| Labels::one("listener", listener))
        .collect();
    let open = || {
        labels
            .iter()
            .zip(connections.iter().map(|(_, open, _)| *open as f64))
    };
    let created = || {
        labels
            .iter()
            .zip(connections.iter().map(|(_, _, created)| *created as f64))
    };
    let closed = || {
        labels.iter().zip(
            connections
                .iter()
                .map(|(_, open, created)| *created as f64 - *open as f64),
        )
    };

    for group in SOCKET_SERVER_GROUPS {
        let name = |metric: &str| format!("kafka_server_{group}_{metric}");
        out.gauge(
            &name("connection_count"),
            "Open connections, by listener.",
            open(),
        );
        out.counter(
            &name("connection_creation"),
            "Connections accepted, by listener.",
            created(),
        );
        out.counter(
            &name("connection_close"),
            "Connections closed, by listener.",
            closed(),
        );
    }
}

pub(super) fn write_memory_pool(out: &mut Exposition, node: &Node) {
    if let Some(memory) = &node.request_memory {
        let (available, used) = memory.usage();
        out.value(
            "kafka_network_socketserver_memorypoolavailable",
            "Bytes that are free for large requests.",
            available as f64,
        );
        out.value(
            "kafka_network_socketserver_memorypoolused",
            "Bytes that large requests have reserved.",
            used as f64,
        );
    }
}

pub(super) fn write_fetch_sessions(out: &mut Exposition, broker: &Broker) {
    let (sessions, partitions) = broker.fetch_sessions.size();
    out.value(
        "kafka_server_fetchsessioncache_numincrementalfetchsessions",
        "Fetch sessions.",
        sessions as f64,
    );
    out.value(
        "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached",
        "Partitions in fetch sessions.",
        partitions as f64,
    );
    out.count(
        "kafka_server_fetchsessioncache_incrementalfetchsessionevictions",
        "Fetch sessions that were evicted.",
        broker.fetch_sessions.evictions() as f64,
    );
}

/// Writes the network and request handler idle ratios. They are equal, as threads are shared.
pub(super) fn write_idle_ratio(
    out: &mut Exposition,
    now: &CounterSnapshot,
    earlier: &CounterSnapshot,
) {
    // The runtime of `Workers` has a spare worker, which is usually parked.
    let spare = usize::from(ottla_log::workers::Workers::current().is_some());
    let threads = (tokio::runtime::Handle::current().metrics().num_workers() - spare) as f64;
    let busy = now.busy.saturating_sub(earlier.busy).as_secs_f64()
        / (now.seconds_since(earlier) * threads);
    let idle = if busy.is_finite() {
        (1.0 - busy).clamp(0.0, 1.0)
    } else {
        1.0
    };

    for name in [
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate",
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_network_socketserver_networkprocessoravgidlepercent",
    ] {
        out.value(
            name,
            "How idle the threads that serve requests were in the last minutes, from 0 to 1.",
            idle,
        );
    }
}

/// Writes metrics about the process, if the system has `/proc`.
pub(super) fn write_process_stats(out: &mut Exposition) {
    let Ok(status) = std::fs::read_to_string("/proc/self/stat") else {
        return;
    };

    // The program's name is in parentheses and may contain any character.
    let Some((_, after)) = status.rsplit_once(')') else {
        return;
    };

    let fields: Vec<u64> = after
        .split_whitespace()
        .map(|field| field.parse().unwrap_or(0))
        .collect();
    let ticks_per_second = ottla_sys::limits::clock_ticks_per_second() as f64;
    let page_bytes = ottla_sys::limits::page_size() as f64;

    // Fields are numbered as in proc(5). The first two, pid and name, are not in `fields`.
    let field = |number: usize| fields.get(number - 3).copied().unwrap_or(0) as f64;
    let cpu_ticks = field(14) + field(15);
    let start_ticks = field(22);
    let virtual_bytes = field(23);
    let resident_pages = field(24);

    out.count(
        "process_cpu_seconds",
        "Processor time used.",
        cpu_ticks / ticks_per_second,
    );
    out.value(
        "process_virtual_memory_bytes",
        "Address space in use.",
        virtual_bytes,
    );
    out.value(
        "process_resident_memory_bytes",
        "Memory in use.",
        resident_pages * page_bytes,
    );

    if let Some(booted) = number_after("/proc/stat", "btime ") {
        out.value(
            "process_start_time_seconds",
            "When the process started, in seconds since 1970.",
            booted + start_ticks / ticks_per_second,
        );
    }

    if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
        out.value(
            "process_open_fds",
            "Open file descriptors.",
            files.count() as f64,
        );
    }

    if let Some(limit) = number_after("/proc/self/limits", "Max open files") {
        out.value(
            "process_max_fds",
            "The most file descriptors that may be open.",
            limit,
        );
    }

    write_disk_io(out);
}

fn write_disk_io(out: &mut Exposition) {
    let io = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    for (name, help) in [
        ("read_bytes", "Bytes that the process had read from disks."),
        (
            "write_bytes",
            "Bytes that the process had written to disks.",
        ),
        (
            "cancelled_write_bytes",
            "Written bytes that were deleted before they reached a disk.",
        ),
        (
            "rchar",
            "Bytes that the process had read, also from the page cache.",
        ),
        (
            "wchar",
            "Bytes that the process had written, also to the page cache.",
        ),
        ("syscr", "System calls that read."),
        ("syscw", "System calls that wrote."),
    ] {
        let count = io.lines().find_map(|line| {
            line.strip_prefix(name)?
                .strip_prefix(": ")?
                .parse::<f64>()
                .ok()
        });
        if let Some(count) = count {
            out.value(
                &format!("kafka_server_kafkaserver_linux_disk_{name}"),
                help,
                count,
            );
        }
    }
}

/// Parses the number that follows the line prefix `start` in a file.
fn number_after(path: &str, start: &str) -> Option<f64> {
    let text = std::fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(start))?;
    line.split_whitespace().next()?.parse().ok()
}
