//! Limits the number and creation rate of connections per broker, listener and IP address.
//!
//! A listener at its connection or rate limit leaves new connections in the listen backlog. A
//! connection over the per-IP rate is closed after the throttle time, and one over the per-IP count
//! immediately. If there are other listeners, the inter-broker listener is exempt from broker-wide
//! limits, so clients cannot lock brokers out. Source: Kafka's `ConnectionQuotas`.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;

use ottla_control_plane::config::{BrokerConfig, connection_overrides};
use ottla_server_common::rate::{Rate, SampleWindows};

const UNLIMITED: i64 = i32::MAX as i64;

/// The number of tracked IP addresses that triggers the first cleanup of inactive entries.
const ADDRESSES_BEFORE_SWEEP: usize = 1024;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ConnectionLimits {
    total: usize,
    per_ip: usize,
    per_ip_overrides: HashMap<IpAddr, usize>,
    rate: Option<f64>,
    /// Per-listener limits, keyed by lowercase listener name.
    listeners: BTreeMap<String, ListenerLimits>,
    /// The inter-broker listener, if it is exempt from the broker-wide limits.
    protected: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct ListenerLimits {
    total: Option<usize>,
    rate: Option<f64>,
}

fn to_count_limit(number: i64) -> usize {
    usize::try_from(number).unwrap_or(0)
}

fn to_rate_limit(number: i64) -> Option<f64> {
    (number < UNLIMITED).then_some(number as f64)
}

impl ConnectionLimits {
    pub(crate) fn from_config(config: &BrokerConfig) -> ConnectionLimits {
        let mut listeners: BTreeMap<String, ListenerLimits> = BTreeMap::new();
        for (name, value) in config.originals() {
            let Some((listener, name)) = name
                .strip_prefix("listener.name.")
                .and_then(|rest| rest.split_once('.'))
            else {
                continue;
            };

            let Ok(value) = value.trim().parse::<i64>() else {
                continue;
            };
            match name {
                "max.connections" => {
                    listeners.entry(listener.to_owned()).or_default().total =
                        Some(to_count_limit(value))
                }
                "max.connection.creation.rate" => {
                    listeners.entry(listener.to_owned()).or_default().rate = to_rate_limit(value)
                }
                _ => {}
            }
        }

        let client_listeners = config.broker_listeners().count();
        ConnectionLimits {
            total: to_count_limit(i64::from(config.max_connections)),
            per_ip: to_count_limit(i64::from(config.max_connections_per_ip)),
            per_ip_overrides: overrides(config),
            rate: to_rate_limit(config.long("max.connection.creation.rate")),
            listeners,
            protected: (client_listeners > 1).then(|| config.inter_broker_listener_name.clone()),
        }
    }

    fn listener(&self, name: &str) -> ListenerLimits {
        self.listeners
            .get(&name.to_ascii_lowercase())
            .copied()
            .unwrap_or_default()
    }

    fn is_protected(&self, listener: &str) -> bool {
        self.protected.as_deref() == Some(listener)
    }

    fn per_ip(&self, ip: IpAddr) -> usize {
        self.per_ip_overrides
            .get(&ip)
            .copied()
            .unwrap_or(self.per_ip)
    }
}

/// Returns the per-IP limit overrides. A host name in a dynamic config may fail to resolve.
fn overrides(config: &BrokerConfig) -> HashMap<IpAddr, usize> {
    connection_overrides(config)
        .into_iter()
        .filter_map(|limit| limit.inspect_err(|error| tracing::error!("{error}")).ok())
        .collect()
}

/// Resolves a host name or IP literal from a quota config.
fn resolve(host: &str) -> Option<IpAddr> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    // Only host names need a DNS lookup, and only when the configs change.
    host.parse()
        .ok()
        .or_else(|| Some((host, 0).to_socket_addrs().ok()?.next()?.ip()))
        .map(|ip: IpAddr| ip.to_canonical())
}

/// The result of checking a new connection against the limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Admitted,
    /// The limit is reached, but the connection may wait.
    Full,
    /// The address exceeds its rate. The connection must be closed after this many milliseconds.
    Throttled {
        ms: u32,
    },
    /// The address already has this many connections. The new one must be closed.
    TooMany {
        limit: usize,
    },
}

/// The number of connections, and the rate at which they arrived.
#[derive(Debug)]
pub(crate) struct Connections {
    windows: SampleWindows,
    limits: ConnectionLimits,
    default_ip_rate: Option<f64>,
    ip_rates: HashMap<IpAddr, f64>,
    total: usize,
    per_ip: HashMap<IpAddr, usize>,
    per_listener: HashMap<Arc<str>, usize>,
    rate: Rate,
    listener_rates: HashMap<Arc<str>, Rate>,
    ip_usage: HashMap<IpAddr, (Rate, i64)>,
    sweep_at: usize,
}

impl Connections {
    pub(crate) fn new(windows: SampleWindows, limits: ConnectionLimits) -> Connections {
        Connections {
            windows,
            limits,
            default_ip_rate: None,
            ip_rates: HashMap::new(),
            total: 0,
            per_ip: HashMap::new(),
            per_listener: HashMap::new(),
            rate: Rate::default(),
            listener_rates: HashMap::new(),
            ip_usage: HashMap::new(),
            sweep_at: ADDRESSES_BEFORE_SWEEP,
        }
    }

    pub(crate) fn update_limits(&mut self, limits: ConnectionLimits) {
        self.limits = limits;
    }

    /// Sets the default and per-host connection rate quotas.
    pub(crate) fn update_ip_rates(&mut self, default: Option<f64>, named: BTreeMap<String, f64>) {
        self.default_ip_rate = default.filter(|&rate| rate < UNLIMITED as f64);
        self.ip_rates = named
            .into_iter()
            .filter_map(|(name, rate)| Some((resolve(&name)?, rate)))
            .collect();
    }

    /// Returns whether the listener is below its connection limits.
    pub(crate) fn has_room(&self, listener: &str) -> bool {
        let on_listener = self.per_listener.get(listener).copied().unwrap_or(0);
        let room = self
            .limits
            .listener(listener)
            .total
            .is_none_or(|limit| on_listener < limit);
        room && (self.limits.is_protected(listener) || self.total < self.limits.total)
    }

    /// Returns the number of connections above the broker-wide limit, and the exempt listener.
    pub(crate) fn excess(&self) -> (usize, Option<String>) {
        (
            self.total.saturating_sub(self.limits.total),
            self.limits.protected.clone(),
        )
    }

    /// Records a new connection. Returns how long its listener must pause, in milliseconds.
    pub(crate) fn arrived(&mut self, listener: &Arc<str>, now_ms: i64) -> u32 {
        let windows = self.windows;
        let mut pause_ms = 0;
        let throttle = |rate: &mut Rate, limit: Option<f64>| {
            rate.record(windows, 1.0, now_ms);
            limit.map_or(0, |limit| rate.throttle_ms(windows, limit, now_ms))
        };
        if !self.limits.is_protected(listener) {
            pause_ms = throttle(&mut self.rate, self.limits.rate);
        }
        let limit = self.limits.listener(listener).rate;
        pause_ms = pause_ms.max(throttle(
            self.listener_rates.entry(Arc::clone(listener)).or_default(),
            limit,
        ));
        cap_to_window(pause_ms, windows)
    }

    /// Admits or rejects a connection. Call [`Connections::left`] when an admitted one closes.
    pub(crate) fn admit(&mut self, listener: &Arc<str>, ip: IpAddr, now_ms: i64) -> Admission {
        let ip = ip.to_canonical();
        if !self.has_room(listener) {
            return Admission::Full;
        }

        if let Some(limit) = self.ip_rates.get(&ip).copied().or(self.default_ip_rate) {
            let windows = self.windows;
            self.sweep(ip, now_ms);
            let (rate, last_ms) = self.ip_usage.entry(ip).or_default();
            *last_ms = now_ms;
            rate.record(windows, 1.0, now_ms);

            let throttle_ms = rate.throttle_ms(windows, limit, now_ms);
            if throttle_ms > 0 {
                // A rejected connection does not count towards the rates.
                rate.record(windows, -1.0, now_ms);
                if !self.limits.is_protected(listener) {
                    self.rate.record(windows, -1.0, now_ms);
                }
                self.listener_rates
                    .entry(Arc::clone(listener))
                    .or_default()
                    .record(windows, -1.0, now_ms);
                return Admission::Throttled {
                    ms: cap_to_window(throttle_ms, windows),
                };
            }
        }

        let limit = self.limits.per_ip(ip);
        let on_ip = self.per_ip.get(&ip).copied().unwrap_or(0);
        if on_ip >= limit {
            return Admission::TooMany { limit };
        }

        self.per_ip.insert(ip, on_ip + 1);
        *self.per_listener.entry(Arc::clone(listener)).or_default() += 1;
        self.total += 1;
        Admission::Admitted
    }

    /// Records that a connection has closed.
    pub(crate) fn left(&mut self, listener: &str, ip: IpAddr) {
        let ip = ip.to_canonical();
        if let Some(on_ip) = self.per_ip.get_mut(&ip) {
            *on_ip -= 1;
            if *on_ip == 0 {
                self.per_ip.remove(&ip);
            }
        }
        if let Some(on_listener) = self.per_listener.get_mut(listener) {
            *on_listener = on_listener.saturating_sub(1);
        }
        self.total = self.total.saturating_sub(1);
    }

    /// Removes the addresses whose rate samples have all expired.
    fn sweep(&mut self, coming: IpAddr, now_ms: i64) {
        if self.ip_usage.len() >= self.sweep_at && !self.ip_usage.contains_key(&coming) {
            let sample_retention_ms = self.windows.sample_retention_ms();
            self.ip_usage
                .retain(|_, (_, last_ms)| now_ms - *last_ms < sample_retention_ms);
            self.sweep_at = (self.ip_usage.len() * 2).max(ADDRESSES_BEFORE_SWEEP);
        }
    }
}

fn cap_to_window(ms: i64, windows: SampleWindows) -> u32 {
    u32::try_from(ms.clamp(0, windows.size_ms)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS: SampleWindows = SampleWindows {
        count: 11,
        size_ms: 1000,
    };
    const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn connections(pairs: &[(&str, &str)]) -> Connections {
        let base = [
            ("listeners", "PLAINTEXT://:0,CONTROLLER://:0"),
            ("advertised.listeners", "PLAINTEXT://a:1"),
        ];
        let properties = base
            .iter()
            .chain(pairs)
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        Connections::new(
            WINDOWS,
            ConnectionLimits::from_config(
                &BrokerConfig::from_properties(&properties).expect("valid"),
            ),
        )
    }

    fn listener() -> Arc<str> {
        "PLAINTEXT".into()
    }

    #[test]
    fn connections_per_ip_are_limited() {
        let mut all = connections(&[
            ("max.connections.per.ip", "1"),
            ("max.connections.per.ip.overrides", "10.0.0.2:2"),
        ]);
        assert_eq!(all.admit(&listener(), IP, 0), Admission::Admitted);
        assert_eq!(
            all.admit(&listener(), IP, 0),
            Admission::TooMany { limit: 1 }
        );
        assert_eq!(all.admit(&listener(), OTHER, 0), Admission::Admitted);
        assert_eq!(all.admit(&listener(), OTHER, 0), Admission::Admitted);
        assert_eq!(
            all.admit(&listener(), OTHER, 0),
            Admission::TooMany { limit: 2 }
        );

        all.left("PLAINTEXT", IP);
        assert_eq!(all.admit(&listener(), IP, 0), Admission::Admitted);

        // An IPv4-mapped IPv6 address counts as the same address.
        assert_eq!(
            all.admit(
                &listener(),
                "::ffff:10.0.0.1".parse().expect("an address"),
                0
            ),
            Admission::TooMany { limit: 1 }
        );
    }

    #[test]
    fn a_full_broker_or_listener_accepts_no_connections() {
        let mut all = connections(&[("max.connections", "1")]);
        assert_eq!(all.admit(&listener(), IP, 0), Admission::Admitted);
        assert_eq!(all.admit(&listener(), OTHER, 0), Admission::Full);
        all.left("PLAINTEXT", IP);
        assert!(all.has_room("PLAINTEXT"));
        let mut all = connections(&[("listener.name.plaintext.max.connections", "1")]);
        assert_eq!(all.admit(&listener(), IP, 0), Admission::Admitted);
        assert!(!all.has_room("PLAINTEXT"));
        assert!(all.has_room("OTHER"));
    }

    #[test]
    fn a_listener_over_its_rate_pauses() {
        let mut all = connections(&[("max.connection.creation.rate", "5")]);
        // Fifty connections in ten seconds are allowed. The next one costs 0.2 seconds.
        assert!((0..50).all(|_| all.arrived(&listener(), 0) == 0));
        assert_eq!(all.arrived(&listener(), 0), 200);
        // A pause is never longer than one window.
        (0..100).for_each(|_| assert!(all.arrived(&listener(), 0) > 0));
        assert_eq!(all.arrived(&listener(), 0), 1000);
    }

    #[test]
    fn an_address_over_its_rate_is_closed_later_and_does_not_count() {
        let mut all = connections(&[]);
        all.update_ip_rates(None, BTreeMap::from([("10.0.0.1".to_owned(), 1.0)]));
        assert!((0..10).all(|_| all.admit(&listener(), IP, 0) == Admission::Admitted));
        assert_eq!(
            all.admit(&listener(), IP, 0),
            Admission::Throttled { ms: 1000 }
        );
        assert_eq!(all.admit(&listener(), OTHER, 0), Admission::Admitted);
        assert_eq!(all.admit(&listener(), IP, 12_000), Admission::Admitted);
        all.update_ip_rates(Some(1.0), BTreeMap::new());
        assert!((0..10).all(|_| all.admit(&listener(), OTHER, 20_000) == Admission::Admitted));
        assert_eq!(
            all.admit(&listener(), OTHER, 20_000),
            Admission::Throttled { ms: 1000 }
        );
    }
}
