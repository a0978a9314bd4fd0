//! Client telemetry (KIP-714): matches clients to subscriptions, and receives their metrics.
//!
//! A subscription is a CLIENT_METRICS config resource with metric name prefixes, a push interval
//! and client match patterns. A client pushes the metrics of all matching subscriptions at the
//! shortest of their intervals, as optionally compressed OpenTelemetry data. The broker counts each
//! push and logs it at DEBUG, but does not parse it.
//!
//! Invariant: the client cache is bounded in size and age, and a client is removed when it
//! disconnects. Source: `ClientMetricsManager`, `ClientMetricsInstance`, `ClientMetricsConfigs`.
//!
//! Differs: Kafka serves the telemetry APIs only if a receiver plugin is configured. This broker
//! always serves them and counts the pushes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResourceType, MetadataImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::java::regex::Regex;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use parking_lot::Mutex;
use tracing::{debug, warn};

/// The interval if no subscription sets `interval.ms`.
const DEFAULT_INTERVAL_MS: i32 = 300_000;
const ALL_METRICS: &str = "*";
/// The maximum number of cached client instances.
const MAX_INSTANCES: usize = 16_384;
/// The minimum time before a cached client instance expires.
const MIN_EXPIRY_MS: i64 = 60_000;
/// The accepted compression types by preference: zstd, lz4, gzip, snappy. None (0) also works.
const COMPRESSION_TYPES: [i8; 4] = [4, 3, 1, 2];

/// Counters for client telemetry pushes since startup.
#[derive(Debug, Default)]
pub struct TelemetryCounters {
    pub pushes: AtomicU64,
    pub throttled: AtomicU64,
    pub unknown_subscriptions: AtomicU64,
}

#[derive(Debug)]
struct Subscription {
    metrics: BTreeSet<String>,
    interval_ms: i32,
    /// (client attribute, regex) pairs that must all match. An invalid or too slow regex never
    /// matches.
    patterns: Vec<(String, Option<Regex>)>,
}

/// The properties of a client that patterns can match.
#[derive(Debug, Clone)]
struct ClientAttributes {
    values: BTreeMap<&'static str, String>,
}

impl ClientAttributes {
    fn from_request(id: Uuid, ctx: &RequestContext) -> ClientAttributes {
        let (name, version) = ctx.connection.software();
        let address = ctx.client_address.ip().to_canonical();
        let mut values = BTreeMap::from([
            ("client_instance_id", id.to_string()),
            ("client_software_name", name.to_owned()),
            ("client_software_version", version.to_owned()),
            ("client_source_address", address.to_string()),
            ("client_source_port", ctx.client_address.port().to_string()),
        ]);
        values.extend(
            ctx.client_id
                .clone()
                .map(|client_id| ("client_id", client_id)),
        );
        ClientAttributes { values }
    }
}

impl Subscription {
    /// Parses a subscription's configs. An invalid `match` pattern matches no client.
    fn parse(name: &str, configs: &BTreeMap<String, String>) -> Subscription {
        let list = |key: &str| {
            let text = configs.get(key).map_or("", String::as_str);
            text.split(',')
                .map(str::trim)
                .filter(|item| !item.is_empty())
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };

        let patterns = list("match").into_iter().filter_map(|pair| {
            let (param, pattern) = pair.split_once('=')?;
            let regex = Regex::new(pattern.trim());
            if let Err(error) = &regex {
                warn!("the client metrics subscription {name} matches no client: {error}");
            }
            Some((param.trim().to_owned(), regex.ok()))
        });

        Subscription {
            patterns: patterns.collect(),
            metrics: list("metrics").into_iter().collect(),
            interval_ms: configs
                .get("interval.ms")
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(DEFAULT_INTERVAL_MS),
        }
    }

    fn matches(&self, client: &ClientAttributes) -> bool {
        self.patterns.iter().all(|(param, pattern)| {
            let value = client.values.get(param.as_str());
            value.is_some_and(|value| {
                pattern
                    .as_ref()
                    .is_some_and(|pattern| pattern.matches(value) == Ok(true))
            })
        })
    }
}

/// The cached state of a client that has sent GetTelemetrySubscriptions.
#[derive(Debug)]
struct ClientInstance {
    facts: ClientAttributes,
    subscription_id: i32,
    /// The subscriptions version that this client's settings were computed from.
    version: u64,
    metrics: BTreeSet<String>,
    interval_ms: i32,
    last_get_ms: Option<i64>,
    last_push_ms: Option<i64>,
    terminating: bool,
    last_error: ErrorCode,
    expires_ms: i64,
}

impl ClientInstance {
    /// Combines the subscriptions that match a client. `version` is the version of `subscriptions`.
    fn new(
        id: Uuid,
        facts: ClientAttributes,
        version: u64,
        subscriptions: &[Subscription],
    ) -> ClientInstance {
        let mut interval_ms = DEFAULT_INTERVAL_MS;
        let mut metrics = BTreeSet::new();
        for subscription in subscriptions
            .iter()
            .filter(|subscription| subscription.matches(&facts))
        {
            metrics.extend(subscription.metrics.iter().cloned());
            interval_ms = interval_ms.min(subscription.interval_ms);
        }

        if metrics.contains(ALL_METRICS) {
            metrics = BTreeSet::from([ALL_METRICS.to_owned()]);
        }

        ClientInstance {
            subscription_id: subscription_id(id, &metrics, interval_ms),
            facts,
            version,
            metrics,
            interval_ms,
            last_get_ms: None,
            last_push_ms: None,
            terminating: false,
            last_error: ErrorCode::None,
            expires_ms: 0,
        }
    }

    /// Returns whether the client may request subscriptions now: at most once per push interval.
    fn may_get_subscriptions(&mut self, now_ms: i64) -> bool {
        let last = self.last_get_ms.max(self.last_push_ms);
        let may = last.is_none_or(|last| now_ms - last >= i64::from(self.interval_ms));
        if may {
            self.last_get_ms = Some(now_ms);
        }
        may
    }

    /// Returns whether the client may push now. The first push after GetTelemetrySubscriptions is
    /// allowed at any time, because clients add jitter to it.
    fn may_push(&mut self, now_ms: i64) -> bool {
        let since_last = self
            .last_push_ms
            .is_none_or(|last| now_ms - last >= i64::from(self.interval_ms));
        let may = self.last_get_ms > self.last_push_ms || since_last;
        if may {
            self.last_push_ms = Some(now_ms);
        }
        may
    }
}

/// Returns a subscription id that changes only when the client's metrics or push interval change.
fn subscription_id(id: Uuid, metrics: &BTreeSet<String>, interval_ms: i32) -> i32 {
    let names: Vec<&str> = metrics.iter().map(String::as_str).collect();
    let text = format!("[{}]{interval_ms}", names.join(", "));
    let number = u128::from_be_bytes(id.0);
    let folded = (number >> 64) as u64 ^ number as u64;
    (crc32c::crc32c(text.as_bytes()) ^ (folded >> 32) as u32 ^ folded as u32) as i32
}

#[derive(Default)]
struct TelemetryState {
    subscriptions: Vec<Subscription>,
    /// Incremented whenever the subscriptions change.
    version: u64,
    instances: HashMap<Uuid, ClientInstance>,
}

pub struct Telemetry {
    clock: Arc<dyn Clock>,
    /// `telemetry.max.bytes`.
    max_bytes: i64,
    random: Mutex<Random>,
    state: Mutex<TelemetryState>,
    counters: TelemetryCounters,
    has_subscriptions: Arc<AtomicBool>,
}

impl Telemetry {
    pub fn new(
        max_bytes: i64,
        clock: Arc<dyn Clock>,
        random: Random,
        has_subscriptions: Arc<AtomicBool>,
    ) -> Telemetry {
        Telemetry {
            clock,
            max_bytes,
            random: Mutex::new(random),
            state: Mutex::default(),
            counters: TelemetryCounters::default(),
            has_subscriptions,
        }
    }

    pub fn counters(&self) -> &TelemetryCounters {
        &self.counters
    }

    pub fn instance_count(&self) -> usize {
        self.state.lock().instances.len()
    }

    /// Removes a disconnected client from the cache.
    pub(crate) fn forget(&self, id: Uuid) {
        self.state.lock().instances.remove(&id);
    }

    fn now_ms(&self) -> i64 {
        i64::try_from(self.clock.monotonic_ms()).unwrap_or(i64::MAX)
    }

    /// Handles GetTelemetrySubscriptions, assigning an instance id if the client has none.
    pub fn subscriptions(
        &self,
        ctx: &RequestContext,
        request: &GetTelemetrySubscriptionsRequest,
    ) -> GetTelemetrySubscriptionsResponse {
        let now_ms = self.now_ms();
        let id = match request.client_instance_id {
            Uuid::ZERO => Uuid::random(&mut self.random.lock()),
            id => id,
        };
        let mut state = self.state.lock();
        let instance = state.instance(id, ctx, now_ms);
        // After these push errors a client may ask again without waiting for the interval.
        let may_ask_early = [
            ErrorCode::UnknownSubscriptionId,
            ErrorCode::UnsupportedCompressionType,
        ]
        .contains(&instance.last_error);

        if !instance.may_get_subscriptions(now_ms) && !may_ask_early {
            self.counters.throttled.fetch_add(1, Ordering::Relaxed);
            let error_code = ErrorCode::ThrottlingQuotaExceeded.code();
            return GetTelemetrySubscriptionsResponse {
                error_code,
                ..Default::default()
            };
        }

        instance.last_error = ErrorCode::None;
        GetTelemetrySubscriptionsResponse {
            client_instance_id: id,
            subscription_id: instance.subscription_id,
            accepted_compression_types: COMPRESSION_TYPES.to_vec(),
            push_interval_ms: instance.interval_ms,
            telemetry_max_bytes: i32::try_from(self.max_bytes).unwrap_or(i32::MAX),
            delta_temporality: true,
            requested_metrics: instance.metrics.iter().cloned().collect(),
            ..Default::default()
        }
    }

    /// Handles PushTelemetry. The metrics are counted, but not stored.
    pub fn push(
        &self,
        ctx: &RequestContext,
        request: &PushTelemetryRequest,
    ) -> PushTelemetryResponse {
        let code = match self.accept(ctx, request) {
            Ok(()) => ErrorCode::None,
            Err(code) => code,
        };
        if code == ErrorCode::None && !request.metrics.is_empty() {
            self.counters.pushes.fetch_add(1, Ordering::Relaxed);
            debug!(
                instance = %request.client_instance_id,
                client_id = ctx.client_id.as_deref().unwrap_or_default(),
                software = ?ctx.connection.software(),
                compression_type = request.compression_type,
                bytes = request.metrics.len(),
                terminating = request.terminating,
                "a client pushed metrics"
            );
        }

        PushTelemetryResponse {
            error_code: code.code(),
            ..Default::default()
        }
    }

    /// Validates a push, and records its outcome in the client's state.
    fn accept(
        &self,
        ctx: &RequestContext,
        request: &PushTelemetryRequest,
    ) -> Result<(), ErrorCode> {
        let id = request.client_instance_id;
        // Kafka reserves these two ids.
        if id == Uuid::ZERO || id == Uuid::from_u128(1) {
            return Err(ErrorCode::InvalidRequest);
        }

        let now_ms = self.now_ms();
        let mut state = self.state.lock();
        let instance = state.instance(id, ctx, now_ms);
        let accepted = if instance.terminating {
            Err(ErrorCode::InvalidRequest)
        } else if !instance.may_push(now_ms) && !request.terminating {
            self.counters.throttled.fetch_add(1, Ordering::Relaxed);
            Err(ErrorCode::ThrottlingQuotaExceeded)
        } else if request.subscription_id != instance.subscription_id {
            self.counters
                .unknown_subscriptions
                .fetch_add(1, Ordering::Relaxed);
            Err(ErrorCode::UnknownSubscriptionId)
        } else if request.compression_type != 0
            && !COMPRESSION_TYPES.contains(&request.compression_type)
        {
            Err(ErrorCode::UnsupportedCompressionType)
        } else if request.metrics.len() as i64 > self.max_bytes {
            Err(ErrorCode::TelemetryTooLarge)
        } else {
            Ok(())
        };

        instance.terminating = request.terminating;
        instance.last_error = accepted.err().unwrap_or(ErrorCode::None);
        accepted
    }
}

impl TelemetryState {
    /// Returns a client's cached state, refreshed against the current subscriptions.
    fn instance(&mut self, id: Uuid, ctx: &RequestContext, now_ms: i64) -> &mut ClientInstance {
        ctx.connection.set_telemetry_instance(id);
        let known = self
            .instances
            .get(&id)
            .filter(|instance| instance.expires_ms > now_ms);
        // `Some` if the state must be rebuilt: the client is new, expired, or has old
        // subscriptions.
        let facts = match known {
            Some(instance) if instance.version >= self.version => None,
            Some(instance) => Some(instance.facts.clone()),
            None => Some(ClientAttributes::from_request(id, ctx)),
        };

        if let Some(facts) = facts {
            if self.instances.len() >= MAX_INSTANCES && !self.instances.contains_key(&id) {
                self.evict_clients(now_ms);
            }
            self.instances.insert(
                id,
                ClientInstance::new(id, facts, self.version, &self.subscriptions),
            );
        }

        let version = self.version;
        let instance = self.instances.entry(id).or_insert_with(|| {
            ClientInstance::new(id, ClientAttributes::from_request(id, ctx), version, &[])
        });
        instance.expires_ms = now_ms + MIN_EXPIRY_MS.max(i64::from(instance.interval_ms) * 3);
        instance
    }

    /// Evicts all expired clients or, if there are none, the client closest to expiry.
    fn evict_clients(&mut self, now_ms: i64) {
        self.instances
            .retain(|_, instance| instance.expires_ms > now_ms);
        if self.instances.len() >= MAX_INSTANCES
            && let Some(first) = self
                .instances
                .iter()
                .min_by_key(|(_, instance)| instance.expires_ms)
                .map(|(&id, _)| id)
        {
            self.instances.remove(&first);
        }
    }
}

impl Publisher for Telemetry {
    fn name(&self) -> &str {
        "client telemetry"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let is_subscription = |type_| type_ == ConfigResourceType::ClientMetrics;
        if !delta
            .changed_configs()
            .iter()
            .any(|resource| is_subscription(resource.type_))
        {
            return;
        }

        let set = image
            .configs
            .iter()
            .filter(|(resource, _)| is_subscription(resource.type_));
        let subscriptions = set
            .map(|(resource, configs)| Subscription::parse(&resource.name, configs))
            .collect();
        let mut state = self.state.lock();
        state.subscriptions = subscriptions;
        state.version += 1;
        self.has_subscriptions
            .store(!state.subscriptions.is_empty(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_log::metadata::image::Provenance;
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_server_common::request_context::{ConnectionFacts, ListenerKind, Principal, Waited};
    use ottla_wire::common::clock::ManualClock;
    use ottla_wire::protocol::api_key::ApiKey;
    use ottla_wire::protocol::messages::ConfigRecord;

    use super::*;

    fn context(client_id: &str) -> RequestContext {
        let connection = ConnectionFacts::default();
        connection.set_software("apache-kafka-java", "4.3.0");

        RequestContext {
            api: ApiKey::GetTelemetrySubscriptions,
            api_version: 0,
            correlation_id: 0,
            client_id: Some(client_id.to_owned()),
            client_address: ([127, 0, 0, 1], 5000).into(),
            listener_name: "PLAINTEXT".into(),
            listener_kind: ListenerKind::Broker,
            served_apis: &[],
            principal: Arc::new(Principal::anonymous()),
            security_protocol: ottla_control_plane::config::SecurityProtocol::Plaintext,
            token_authenticated: false,
            connection: Arc::new(connection),
            request_bytes: 0,
            account: None,
            waited: Waited::default(),
            forwarded: None,
        }
    }

    struct Node {
        clock: Arc<ManualClock>,
        telemetry: Telemetry,
        image: Arc<MetadataImage>,
    }

    impl Node {
        fn new() -> Node {
            let clock = Arc::new(ManualClock::new(1000));
            let telemetry =
                Telemetry::new(100, Arc::clone(&clock) as _, Random::new(7), Arc::default());
            Node {
                clock,
                telemetry,
                image: Arc::default(),
            }
        }

        fn set(&mut self, subscription: &str, configs: &[(&str, &str)]) {
            let mut delta = MetadataDelta::new(Arc::clone(&self.image));
            for (name, value) in configs {
                let record = ConfigRecord {
                    resource_type: ConfigResourceType::ClientMetrics.code(),
                    resource_name: subscription.to_owned(),
                    name: (*name).to_owned(),
                    value: Some((*value).to_owned()),
                    ..Default::default()
                };
                delta
                    .replay(&MetadataRecord::from(record))
                    .expect("replayed");
            }
            self.image = Arc::new(delta.apply(Provenance::default()));
            self.telemetry.publish(&delta, &self.image);
        }

        fn get(&self, ctx: &RequestContext, id: Uuid) -> GetTelemetrySubscriptionsResponse {
            let request = GetTelemetrySubscriptionsRequest {
                client_instance_id: id,
                ..Default::default()
            };
            self.telemetry.subscriptions(ctx, &request)
        }

        fn push(
            &self,
            ctx: &RequestContext,
            id: Uuid,
            adjust: impl FnOnce(&mut PushTelemetryRequest),
        ) -> ErrorCode {
            let subscription_id = self
                .telemetry
                .state
                .lock()
                .instances
                .get(&id)
                .map_or(0, |instance| instance.subscription_id);
            let metrics = Bytes::from_static(b"metrics");
            let mut request = PushTelemetryRequest {
                client_instance_id: id,
                subscription_id,
                metrics,
                ..Default::default()
            };
            adjust(&mut request);
            ErrorCode::from_code(self.telemetry.push(ctx, &request).error_code)
        }
    }

    #[test]
    fn a_client_gets_the_metrics_of_all_matching_subscriptions() {
        let mut node = Node::new();
        node.set(
            "java",
            &[
                (
                    "metrics",
                    "org.apache.kafka.producer., org.apache.kafka.consumer.",
                ),
                ("interval.ms", "5000"),
            ],
        );

        node.set(
            "java",
            &[(
                "match",
                "client_software_name=apache-kafka-.*,client_id=app-[0-9]+",
            )],
        );

        node.set("odd", &[("metrics", "x"), ("match", "client_id=(unclosed")]);
        let response = node.get(&context("app-1"), Uuid::ZERO);
        assert_eq!(response.error_code, 0);
        assert_eq!(
            response.requested_metrics,
            ["org.apache.kafka.consumer.", "org.apache.kafka.producer."]
        );
        assert_eq!(
            (response.push_interval_ms, response.telemetry_max_bytes),
            (5000, 100)
        );
        assert_eq!(response.accepted_compression_types, [4, 3, 1, 2]);

        let other = node.get(&context("my-app-1"), Uuid::ZERO);
        assert_eq!(
            (other.requested_metrics.len(), other.push_interval_ms),
            (0, DEFAULT_INTERVAL_MS)
        );
        assert_ne!(other.client_instance_id, response.client_instance_id);

        node.set("all", &[("metrics", "*")]);
        assert_eq!(
            node.get(&context("app-1"), response.client_instance_id)
                .requested_metrics,
            ["*"]
        );
    }

    #[test]
    fn pushes_must_respect_the_interval_and_subscription_id() {
        let mut node = Node::new();
        node.set("all", &[("metrics", "*"), ("interval.ms", "1000")]);
        let ctx = context("c");
        let id = node.get(&ctx, Uuid::ZERO).client_instance_id;
        assert_eq!(node.push(&ctx, id, |_| ()), ErrorCode::None);
        assert_eq!(
            node.push(&ctx, id, |_| ()),
            ErrorCode::ThrottlingQuotaExceeded
        );
        assert_eq!(
            ErrorCode::from_code(node.get(&ctx, id).error_code),
            ErrorCode::ThrottlingQuotaExceeded
        );

        node.clock.advance(1000);
        assert_eq!(
            node.push(&ctx, id, |request| request.subscription_id += 1),
            ErrorCode::UnknownSubscriptionId
        );
        assert_eq!(
            node.get(&ctx, id).error_code,
            0,
            "who had the wrong one may ask at once"
        );
        assert_eq!(
            node.push(&ctx, id, |request| request.compression_type = 9),
            ErrorCode::ThrottlingQuotaExceeded
        );

        node.clock.advance(1000);
        assert_eq!(
            node.push(&ctx, id, |request| request.compression_type = 9),
            ErrorCode::UnsupportedCompressionType
        );

        node.clock.advance(1000);
        assert_eq!(
            node.push(&ctx, id, |request| request.metrics =
                Bytes::from(vec![0; 101])),
            ErrorCode::TelemetryTooLarge
        );
        assert_eq!(
            node.push(&ctx, id, |request| request.terminating = true),
            ErrorCode::None
        );

        node.clock.advance(1000);
        assert_eq!(
            node.push(&ctx, id, |_| ()),
            ErrorCode::InvalidRequest,
            "after the last push there is none"
        );
        assert_eq!(
            node.push(&ctx, Uuid::ZERO, |_| ()),
            ErrorCode::InvalidRequest
        );
        assert_eq!(node.telemetry.counters().pushes.load(Ordering::Relaxed), 2);

        node.telemetry.forget(id);
        assert_eq!(node.telemetry.instance_count(), 0);
    }

    #[test]
    fn clients_beyond_the_limit_push_out_the_oldest() {
        let node = Node::new();
        let ctx = context("c");
        for number in 0..MAX_INSTANCES as u128 + 10 {
            node.get(&ctx, Uuid::from_u128(1000 + number));
        }
        assert_eq!(node.telemetry.instance_count(), MAX_INSTANCES);
    }
}
