//! Resolves which user or client-id quota applies to a client, and tracks its usage.
//!
//! Quota precedence: user and client id; user and default client id; user; default user and client
//! id; both defaults; default user; client id; default client id. A default quota applies to each
//! user or client id separately. The caller passes in the current time. Source: Kafka's
//! `ClientQuotaManager`, `ControllerMutationQuotaManager`.

use std::collections::{BTreeMap, HashMap};

use ottla_controller::quotas::{CLIENT_ID, IP, USER};
use ottla_log::metadata::image::ClientQuotasImage;
use ottla_server_common::rate::{Rate, SampleWindows, TokenBucket};

/// The number of tracked clients that triggers the first cleanup of expired entries.
const CLIENTS_BEFORE_SWEEP: usize = 1024;

/// The user or the client id of a quota.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum EntityName {
    Absent,
    Any,
    Named(String),
}

/// The user and the client id to which a quota applies.
type Entity = (EntityName, EntityName);

/// The (user, client id) key under which usage is tracked. An unused part is empty.
type UsageKey = (String, String);

/// Bit flags for the entity types that have quotas configured.
const BY_CLIENT_ID: u8 = 1;
const BY_USER: u8 = 2;
const BY_USER_AND_CLIENT_ID: u8 = 4;

#[derive(Debug)]
pub(super) struct ClientQuotas {
    windows: SampleWindows,
    limits: HashMap<Entity, f64>,
    levels: u8,
    usage: HashMap<UsageKey, Usage>,
    sweep_at: usize,
}

#[derive(Debug, Default)]
struct Usage {
    rate: Rate,
    tokens: TokenBucket,
    last_ms: i64,
}

impl ClientQuotas {
    pub(super) fn new(windows: SampleWindows) -> ClientQuotas {
        ClientQuotas {
            windows,
            limits: HashMap::new(),
            levels: 0,
            usage: HashMap::new(),
            sweep_at: CLIENTS_BEFORE_SWEEP,
        }
    }

    /// Loads the quotas named `key`, keeping recorded usage. Returns whether any exist.
    pub(super) fn update(&mut self, image: &ClientQuotasImage, key: &str) -> bool {
        self.limits.clear();
        self.levels = 0;

        for (entity, values) in image
            .entities
            .iter()
            .filter(|(entity, _)| !entity.contains_key(IP))
        {
            let Some(&limit) = values.get(key) else {
                continue;
            };

            let name = |entity_type: &str| match entity.get(entity_type) {
                None => EntityName::Absent,
                Some(None) => EntityName::Any,
                Some(Some(name)) => EntityName::Named(name.clone()),
            };
            let entity = (name(USER), name(CLIENT_ID));
            self.levels |= match &entity {
                (EntityName::Absent, _) => BY_CLIENT_ID,
                (_, EntityName::Absent) => BY_USER,
                _ => BY_USER_AND_CLIENT_ID,
            };
            self.limits.insert(entity, limit);
        }

        if self.levels == 0 {
            self.usage.clear();
        }

        self.levels != 0
    }

    /// Returns the (user, client id) whose usage this client shares. A part that the applicable
    /// quota does not distinguish is empty.
    fn usage_key(&self, user: &str, client_id: &str) -> UsageKey {
        let both = || (user.to_owned(), client_id.to_owned());
        let by_user = || (user.to_owned(), String::new());
        // `levels` has a bit for each kind of quota that exists. One kind needs no lookup.
        match self.levels {
            0 | BY_CLIENT_ID => (String::new(), client_id.to_owned()),
            BY_USER => by_user(),
            BY_USER_AND_CLIENT_ID => both(),
            _ => {
                let named_user = EntityName::Named(user.to_owned());
                let named_client = EntityName::Named(client_id.to_owned());
                let is_set = |user: &EntityName, client: &EntityName| {
                    self.limits.contains_key(&(user.clone(), client.clone()))
                };

                if is_set(&named_user, &named_client) || is_set(&named_user, &EntityName::Any) {
                    both()
                } else if is_set(&named_user, &EntityName::Absent) {
                    by_user()
                } else if is_set(&EntityName::Any, &named_client)
                    || is_set(&EntityName::Any, &EntityName::Any)
                {
                    both()
                } else if is_set(&EntityName::Any, &EntityName::Absent) {
                    by_user()
                } else {
                    (String::new(), client_id.to_owned())
                }
            }
        }
    }

    /// Returns the most specific quota for a key from `usage_key`.
    fn limit_of(&self, (user, client_id): &UsageKey) -> Option<f64> {
        let find = |user: EntityName, client: EntityName| self.limits.get(&(user, client)).copied();
        let named = |name: &str| EntityName::Named(name.to_owned());
        match (user.is_empty(), client_id.is_empty()) {
            (false, false) => find(named(user), named(client_id))
                .or_else(|| find(named(user), EntityName::Any))
                .or_else(|| find(EntityName::Any, named(client_id)))
                .or_else(|| find(EntityName::Any, EntityName::Any)),
            (false, true) => find(named(user), EntityName::Absent)
                .or_else(|| find(EntityName::Any, EntityName::Absent)),
            (true, false) => find(EntityName::Absent, named(client_id))
                .or_else(|| find(EntityName::Absent, EntityName::Any)),
            (true, true) => None,
        }
    }

    /// Returns a client's quota and recorded usage, or `None` if it has no quota.
    fn usage(&mut self, user: &str, client_id: &str, now_ms: i64) -> Option<(f64, &mut Usage)> {
        let usage_key = self.usage_key(user, client_id);
        let limit = self.limit_of(&usage_key)?;
        if self.usage.len() >= self.sweep_at && !self.usage.contains_key(&usage_key) {
            // A client that is idle for this long has no samples left, so its entry can be removed.
            let sample_retention_ms = self.windows.sample_retention_ms();
            self.usage
                .retain(|_, usage| now_ms - usage.last_ms < sample_retention_ms);
            self.sweep_at = (self.usage.len() * 2).max(CLIENTS_BEFORE_SWEEP);
        }
        let usage = self.usage.entry(usage_key).or_default();
        usage.last_ms = now_ms;
        Some((limit, usage))
    }

    /// Counts usage. Returns the resulting throttle time in milliseconds, at most `at_most_ms`.
    pub(super) fn record(
        &mut self,
        user: &str,
        client_id: &str,
        amount: f64,
        at_most_ms: i64,
        now_ms: i64,
    ) -> u32 {
        let windows = self.windows;
        let Some((limit, usage)) = self.usage(user, client_id, now_ms) else {
            return 0;
        };
        usage.rate.record(windows, amount, now_ms);
        to_u32(
            usage
                .rate
                .throttle_ms(windows, limit, now_ms)
                .min(at_most_ms),
        )
    }

    /// Reverts usage that was recorded at `now_ms`.
    pub(super) fn unrecord(&mut self, user: &str, client_id: &str, amount: f64, now_ms: i64) {
        let windows = self.windows;
        if let Some((_, usage)) = self.usage(user, client_id, now_ms) {
            usage.rate.record(windows, -amount, now_ms);
        }
    }

    /// Returns the largest burst that a client can use without necessarily being throttled.
    pub(super) fn burst(&mut self, user: &str, client_id: &str) -> Option<f64> {
        let limit = self.limit_of(&self.usage_key(user, client_id))?;
        Some(self.windows.burst(limit))
    }

    /// Takes tokens from the client's token bucket, unless the quota is strict and already
    /// exceeded. Returns whether they were taken, and the throttle time in milliseconds.
    pub(super) fn take(
        &mut self,
        user: &str,
        client_id: &str,
        amount: f64,
        strict: bool,
        now_ms: i64,
    ) -> (bool, u32) {
        let windows = self.windows;
        let Some((limit, usage)) = self.usage(user, client_id, now_ms) else {
            return (true, 0);
        };
        if strict {
            let throttle_ms = usage.tokens.throttle_ms(windows, limit, now_ms);
            if throttle_ms > 0 {
                return (false, to_u32(throttle_ms));
            }
            usage.tokens.take(windows, limit, amount, now_ms);
            return (true, 0);
        }
        usage.tokens.take(windows, limit, amount, now_ms);
        (
            true,
            to_u32(usage.tokens.throttle_ms(windows, limit, now_ms)),
        )
    }
}

fn to_u32(ms: i64) -> u32 {
    // Kafka's throttle times are Java ints.
    u32::try_from(ms.clamp(0, i64::from(i32::MAX))).unwrap_or(0)
}

/// Returns the default and per-IP connection rate quotas, in connections per second.
pub(super) fn connection_rates(
    image: &ClientQuotasImage,
    key: &str,
) -> (Option<f64>, BTreeMap<String, f64>) {
    let mut default = None;
    let mut named = BTreeMap::new();
    for (entity, values) in &image.entities {
        if let (Some(name), Some(&rate)) = (entity.get(IP), values.get(key)) {
            match name {
                Some(name) => drop(named.insert(name.clone(), rate)),
                None => default = Some(rate),
            }
        }
    }
    (default, named)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const WINDOWS: SampleWindows = SampleWindows {
        count: 11,
        size_ms: 1000,
    };
    const KEY: &str = "producer_byte_rate";

    type EntityParts<'a> = &'a [(&'a str, Option<&'a str>)];

    fn quotas(entities: &[(EntityParts<'_>, f64)]) -> ClientQuotas {
        let mut image = ClientQuotasImage::default();
        for (entity, limit) in entities {
            let entity = entity
                .iter()
                .map(|(entity_type, name)| ((*entity_type).to_owned(), name.map(str::to_owned)))
                .collect();
            image
                .entities
                .insert(entity, Arc::new(BTreeMap::from([(KEY.to_owned(), *limit)])));
        }
        let mut quotas = ClientQuotas::new(WINDOWS);
        quotas.update(&image, KEY);
        quotas
    }

    fn limit(quotas: &ClientQuotas, user: &str, client_id: &str) -> Option<f64> {
        quotas.limit_of(&quotas.usage_key(user, client_id))
    }

    #[test]
    fn the_most_specific_quota_applies() {
        // This is the same as in
        // ClientQuotaManagerTest.testUserClientIdQuotaParsingIdWithDefaultClientIdQuota and the
        // tests next to it.
        let all = quotas(&[
            (&[(USER, Some("A")), (CLIENT_ID, Some("1"))], 1.0),
            (&[(USER, Some("A")), (CLIENT_ID, None)], 2.0),
            (&[(USER, Some("B"))], 3.0),
            (&[(USER, None), (CLIENT_ID, Some("1"))], 4.0),
            (&[(USER, None), (CLIENT_ID, None)], 5.0),
            (&[(USER, None)], 6.0),
            (&[(CLIENT_ID, Some("1"))], 7.0),
            (&[(CLIENT_ID, None)], 8.0),
        ]);

        let expected = [
            ("A", "1", 1.0),
            ("A", "2", 2.0),
            ("B", "1", 3.0),
            ("B", "9", 3.0),
            ("C", "1", 4.0),
            ("C", "2", 5.0),
        ];

        for (user, client_id, expected) in expected {
            assert_eq!(
                limit(&all, user, client_id),
                Some(expected),
                "{user} {client_id}"
            );
        }

        let some = quotas(&[(&[(USER, None)], 6.0), (&[(CLIENT_ID, Some("1"))], 7.0)]);
        assert_eq!(
            limit(&some, "C", "1"),
            Some(6.0),
            "a user's quota goes before a client id's"
        );

        let by_client = quotas(&[
            (&[(CLIENT_ID, Some("1"))], 7.0),
            (&[(CLIENT_ID, None)], 8.0),
        ]);
        assert_eq!(
            (limit(&by_client, "C", "1"), limit(&by_client, "C", "2")),
            (Some(7.0), Some(8.0))
        );

        let by_user = quotas(&[(&[(USER, Some("B"))], 3.0)]);
        assert_eq!(
            (limit(&by_user, "B", "x"), limit(&by_user, "C", "x")),
            (Some(3.0), None)
        );
    }

    #[test]
    fn clients_of_one_user_share_the_users_quota() {
        let mut quotas = quotas(&[(&[(USER, Some("A"))], 100.0)]);
        assert_eq!(quotas.record("A", "1", 1000.0, i64::MAX, 0), 0);
        // The usage is 2000 in 10 seconds, and the quota is 100 per second.
        assert_eq!(quotas.record("A", "2", 1000.0, i64::MAX, 0), 10_000);
        assert_eq!(quotas.record("B", "1", 1_000_000.0, i64::MAX, 0), 0);
    }

    #[test]
    fn a_changed_quota_applies_to_earlier_usage() {
        let mut quotas = quotas(&[(&[(CLIENT_ID, None)], 1000.0)]);
        assert_eq!(quotas.record("A", "1", 5000.0, i64::MAX, 0), 0);
        let mut image = ClientQuotasImage::default();
        let entity = BTreeMap::from([(CLIENT_ID.to_owned(), Some("1".to_owned()))]);
        image
            .entities
            .insert(entity, Arc::new(BTreeMap::from([(KEY.to_owned(), 250.0)])));
        assert!(quotas.update(&image, KEY));
        assert_eq!(quotas.record("A", "1", 0.0, i64::MAX, 0), 10_000);
        assert!(!quotas.update(&ClientQuotasImage::default(), KEY));
        assert_eq!(quotas.record("A", "1", 1e9, i64::MAX, 0), 0);
    }

    #[test]
    fn an_exceeded_strict_quota_consumes_no_tokens() {
        let mut quotas = quotas(&[(&[(USER, None)], 10.0)]);
        assert_eq!(quotas.take("A", "1", 200.0, true, 0), (true, 0));
        // 11 windows of 10 tokens hold 110. The deficit of 90 takes nine seconds to refill.
        assert_eq!(quotas.take("A", "1", 1.0, true, 0), (false, 9000));
        assert_eq!(quotas.take("A", "1", 1.0, false, 0), (true, 9100));
        assert_eq!(quotas.take("A", "1", 1.0, true, 9100), (true, 0));
    }

    #[test]
    fn inactive_clients_expire() {
        let mut quotas = quotas(&[(&[(CLIENT_ID, None)], 1000.0)]);
        for client in 0..5000 {
            quotas.record("A", &client.to_string(), 1.0, i64::MAX, client * 20);
        }
        assert!(quotas.usage.len() < 2100, "{}", quotas.usage.len());
    }
}
