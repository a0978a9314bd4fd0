//! Client quotas for bandwidth, request time and partition mutations.
//!
//! If a client exceeds its quota, the broker responds immediately with the throttle time and mutes
//! the connection for that long (KIP-219). A throttled fetch returns no records. A strict partition
//! mutation quota rejects the request instead (KIP-599).
//!
//! Invariant: if no quota is set, a request only reads a flag ([`Quotas::quota_usage`]). Sources:
//! Kafka's `ClientQuotaManager` and its subclasses, `RequestHandlerHelper`, and `KafkaApis` for
//! what counts.
//!
//! Differs: request time counts only the handler's work. Kafka adds network thread time.

mod clients;
pub(crate) mod connections;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_control_plane::config::BrokerConfig;
use ottla_controller::{PartitionChangeQuota, quotas as names};
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::publisher::Publisher;
use ottla_server_common::quota_usage::QuotaUsage;
use ottla_server_common::rate::SampleWindows;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::clock::Clock;
use ottla_wire::protocol::api_key::ApiKey;
use parking_lot::{Mutex, MutexGuard};

use self::clients::{ClientQuotas, connection_rates};
use self::connections::{ConnectionLimits, Connections};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QuotaKind {
    /// Bytes of Produce requests per second.
    Produce,
    /// Bytes of Fetch responses per second.
    Fetch,
    /// The time to handle requests, as a percentage of one processor's time.
    Request,
    /// The number of partitions that are created and deleted per second.
    ControllerMutation,
}

const KINDS: [(QuotaKind, &str); 4] = [
    (QuotaKind::Produce, names::PRODUCER_BYTE_RATE),
    (QuotaKind::Fetch, names::CONSUMER_BYTE_RATE),
    (QuotaKind::Request, names::REQUEST_PERCENTAGE),
    (
        QuotaKind::ControllerMutation,
        names::CONTROLLER_MUTATION_RATE,
    ),
];

/// A node's quotas and their current usage.
pub struct Quotas {
    clock: Arc<dyn Clock>,
    /// Whether any client has a quota.
    any: AtomicBool,
    set: [AtomicBool; KINDS.len()],
    clients: [Mutex<ClientQuotas>; KINDS.len()],
    pub(crate) connections: Mutex<Connections>,
    /// `quota.window.size.seconds`. A request quota never throttles a client for longer than this.
    window_ms: i64,
}

impl Quotas {
    pub fn new(config: &BrokerConfig, clock: Arc<dyn Clock>) -> Quotas {
        let windows = |prefix: &str| SampleWindows {
            count: usize::try_from(config.long(&format!("{prefix}quota.window.num")))
                .unwrap_or(1)
                .max(1),
            size_ms: config
                .long(&format!("{prefix}quota.window.size.seconds"))
                .max(1)
                .saturating_mul(1000),
        };

        let request_windows = windows("");
        let mutation_windows = windows("controller.");
        let windows_of = |kind| {
            if kind == QuotaKind::ControllerMutation {
                mutation_windows
            } else {
                request_windows
            }
        };

        Quotas {
            clock,
            any: AtomicBool::new(false),
            set: Default::default(),
            clients: KINDS.map(|(kind, _)| Mutex::new(ClientQuotas::new(windows_of(kind)))),
            connections: Mutex::new(Connections::new(
                request_windows,
                ConnectionLimits::from_config(config),
            )),
            window_ms: request_windows.size_ms,
        }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        i64::try_from(self.clock.monotonic_ms()).unwrap_or(i64::MAX)
    }

    /// Returns a usage tracker for a request, or `None` if no client has a quota.
    pub(crate) fn account(&self) -> Option<Arc<QuotaUsage>> {
        self.any
            .load(Ordering::Relaxed)
            .then(|| Arc::new(QuotaUsage::new()))
    }

    fn is_set(&self, kind: QuotaKind) -> bool {
        self.set[kind as usize].load(Ordering::Relaxed)
    }

    fn clients(&self, kind: QuotaKind) -> MutexGuard<'_, ClientQuotas> {
        self.clients[kind as usize].lock()
    }

    /// Charges `amount` to the client's quota of this kind, if any. Returns the throttle time in
    /// milliseconds, at most `at_most_ms`.
    fn record(
        &self,
        kind: QuotaKind,
        ctx: &RequestContext,
        amount: f64,
        at_most_ms: i64,
        now_ms: i64,
    ) -> u32 {
        match self.is_set(kind) {
            true => self.clients(kind).record(
                &ctx.principal.name,
                client_id(ctx),
                amount,
                at_most_ms,
                now_ms,
            ),
            false => 0,
        }
    }

    fn record_time(&self, ctx: &RequestContext, account: &QuotaUsage, now_ms: i64) -> u32 {
        let percentage = account.busy() as f64 * 100.0 / 1e9;
        self.record(QuotaKind::Request, ctx, percentage, self.window_ms, now_ms)
    }

    /// Charges a handled request to the client's quotas, and returns the throttle time in
    /// milliseconds. Request time is not charged if there is no response (`acks=0`).
    pub(crate) fn settle(&self, ctx: &RequestContext, has_response: bool) -> u32 {
        let Some(account) = &ctx.account else {
            return 0;
        };
        if let Some(decided_ms) = account.decided() {
            return decided_ms;
        }

        let now_ms = self.now_ms();
        let bandwidth_ms = match ctx.api {
            ApiKey::Produce => self.record(
                QuotaKind::Produce,
                ctx,
                ctx.request_bytes as f64,
                i64::MAX,
                now_ms,
            ),
            _ => 0,
        };

        let time_ms = if has_response {
            self.record_time(ctx, account, now_ms)
        } else {
            0
        };
        let throttle_ms = bandwidth_ms
            .max(time_ms)
            .max(account.mutation_ms.load(Ordering::Relaxed));
        account
            .decided_ms
            .store(u64::from(throttle_ms), Ordering::Relaxed);
        throttle_ms
    }

    /// Charges a fetch response of `bytes`, and returns the throttle time. If throttled, the bytes
    /// are not charged and the caller must send no records.
    pub(crate) fn charge_fetch(&self, ctx: &RequestContext, bytes: usize) -> u32 {
        let Some(account) = &ctx.account else {
            return 0;
        };
        let now_ms = self.now_ms();
        let time_ms = self.record_time(ctx, account, now_ms);
        let bandwidth_ms = self.record(QuotaKind::Fetch, ctx, bytes as f64, i64::MAX, now_ms);
        let throttle_ms = bandwidth_ms.max(time_ms);
        if throttle_ms > 0 && self.is_set(QuotaKind::Fetch) {
            self.clients(QuotaKind::Fetch).unrecord(
                &ctx.principal.name,
                client_id(ctx),
                bytes as f64,
                now_ms,
            );
        }
        account
            .decided_ms
            .store(u64::from(throttle_ms), Ordering::Relaxed);
        throttle_ms
    }

    /// Returns whether a fetch response of `bytes` would exceed the client's bandwidth quota.
    pub(crate) fn would_throttle_fetch(&self, ctx: &RequestContext, bytes: usize) -> bool {
        let now_ms = self.now_ms();
        let record = |bytes| self.record(QuotaKind::Fetch, ctx, bytes, i64::MAX, now_ms);

        let throttle_ms = record(bytes as f64);
        record(-(bytes as f64));
        throttle_ms > 0
    }

    /// Returns the largest fetch size that the quota allows. Larger responses would always be
    /// throttled.
    pub(crate) fn max_fetch_burst_bytes(&self, ctx: &RequestContext) -> Option<usize> {
        if ctx.account.is_none() || !self.is_set(QuotaKind::Fetch) {
            return None;
        }
        let burst = self
            .clients(QuotaKind::Fetch)
            .burst(&ctx.principal.name, client_id(ctx))?;
        Some(burst as usize)
    }

    /// Returns the client's partition mutation quota, if any. Since API version `strict_since`,
    /// mutations over the quota are rejected; older versions are only throttled.
    pub fn partition_changes(
        self: &Arc<Self>,
        ctx: &RequestContext,
        strict_since: i16,
    ) -> Option<PartitionChangeQuota> {
        let account = Arc::clone(ctx.account.as_ref()?);
        let mut charge = self.mutation_recorder(ctx, ctx.api_version >= strict_since)?;
        Some(Box::new(move |partitions| {
            let (allowed, throttle_ms) = charge(partitions);
            account
                .mutation_ms
                .fetch_max(throttle_ms, Ordering::Relaxed);
            allowed
        }))
    }

    /// Returns the client's partition mutation quota for auto-created topics. Topics over the quota
    /// are rejected, but the triggering request is not throttled.
    pub fn topic_creation(self: &Arc<Self>, ctx: &RequestContext) -> Option<PartitionChangeQuota> {
        let mut take = self.mutation_recorder(ctx, true)?;
        Some(Box::new(move |partitions| take(partitions).0))
    }

    /// Returns a closure that charges partition mutations and returns (allowed, throttle time).
    fn mutation_recorder(
        self: &Arc<Self>,
        ctx: &RequestContext,
        strict: bool,
    ) -> Option<impl FnMut(usize) -> (bool, u32) + Send + use<>> {
        if ctx.account.is_none() || !self.is_set(QuotaKind::ControllerMutation) {
            return None;
        }
        let quotas = Arc::clone(self);
        let user = ctx.principal.name.clone();
        let client = client_id(ctx).to_owned();
        Some(move |partitions: usize| {
            let mut mutations = quotas.clients(QuotaKind::ControllerMutation);
            mutations.take(&user, &client, partitions as f64, strict, quotas.now_ms())
        })
    }
}

fn client_id(ctx: &RequestContext) -> &str {
    ctx.client_id.as_deref().unwrap_or_default()
}

impl Publisher for Quotas {
    fn name(&self) -> &str {
        "quotas"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        if !delta.client_quotas_changed() {
            return;
        }
        let mut any = false;
        for (kind, key) in KINDS {
            let is_set = self.clients(kind).update(&image.client_quotas, key);
            self.set[kind as usize].store(is_set, Ordering::Relaxed);
            any |= is_set;
        }
        self.any.store(any, Ordering::Relaxed);
        let (default, named) =
            connection_rates(&image.client_quotas, names::CONNECTION_CREATION_RATE);
        self.connections.lock().update_ip_rates(default, named);
    }
}
