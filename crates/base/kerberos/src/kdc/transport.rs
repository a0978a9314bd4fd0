//! Locates a realm's KDCs and sends requests to them, with failover.
//!
//! The next address is tried when one fails or has not responded for a second. Earlier attempts
//! stay open, so a dead KDC costs only a second and a slow one can still respond.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::{dns, net};
use crate::asn1::Value;
use crate::config::Config;
use crate::error::{Error, Kind, format_first_items};
use crate::messages::{AS_REQ, KrbError, TGS_REQ};

const PORT: u16 = 88;
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_secs(1);
/// No further address is tried after this time.
const ATTEMPT_CUTOFF: Duration = Duration::from_secs(20);
/// How long a failure is cached for the requests that were queued behind it.
const FAILURE_TTL: Duration = Duration::from_millis(500);

const SERVICE_UNAVAILABLE: i64 = 29;
const RESPONSE_TOO_BIG: i64 = 52;

#[derive(Clone, Copy, PartialEq)]
enum Protocol {
    Udp,
    Tcp,
}

#[derive(Clone, PartialEq)]
enum KdcAttempt {
    Resolve(String, u16, Protocol),
    Ask(SocketAddr, Protocol),
}

enum AttemptOutcome {
    Addresses(Vec<KdcAttempt>),
    Answer(Vec<u8>),
}

#[derive(Clone)]
enum LastResult {
    AnsweredBy(KdcAttempt),
    Failed(Instant, Error),
}

pub(crate) struct Transport {
    config: Arc<Config>,
    pub(super) name_servers: Box<dyn Fn() -> Vec<SocketAddr> + Send + Sync>,
    last: Mutex<HashMap<String, LastResult>>,
}

impl Transport {
    pub(crate) fn new(config: Arc<Config>) -> Transport {
        Transport {
            config,
            name_servers: Box::new(dns::name_servers),
            last: Mutex::default(),
        }
    }

    /// Returns a KDC's reply or its error message.
    pub(crate) async fn send(&self, realm: &str, request: &[u8]) -> Result<Vec<u8>, Error> {
        let prefers_udp = request.len() <= self.config.udp_preference_limit;
        let last = self.last.lock().get(realm).cloned();
        let last_successful = match last {
            Some(LastResult::Failed(at, error)) if at.elapsed() < FAILURE_TTL => return Err(error),
            Some(LastResult::AnsweredBy(KdcAttempt::Ask(address, _))) if !prefers_udp => {
                Some(KdcAttempt::Ask(address, Protocol::Tcp))
            }
            Some(LastResult::AnsweredBy(step)) => Some(step),
            _ => None,
        };

        let protocols = if prefers_udp {
            [Protocol::Udp, Protocol::Tcp]
        } else {
            [Protocol::Tcp, Protocol::Udp]
        };

        let result = match self.locate(realm, protocols).await {
            Ok(steps) => {
                self.race(
                    realm,
                    last_successful.into_iter().chain(steps).collect(),
                    request.into(),
                )
                .await
            }
            Err(error) => Err(error),
        };

        let last = result.as_ref().map_or_else(
            |error| LastResult::Failed(Instant::now(), error.clone()),
            |(step, _)| LastResult::AnsweredBy(step.clone()),
        );
        self.last.lock().insert(realm.to_owned(), last);
        result.map(|(_, answer)| answer)
    }

    /// Returns the attempts to make for a realm's KDCs, from krb5.conf or, if it lists none, DNS.
    async fn locate(
        &self,
        realm: &str,
        protocols: [Protocol; 2],
    ) -> Result<Vec<KdcAttempt>, Error> {
        let entries = self.config.kdcs(realm);
        let origin = self.config.origin();

        let mut steps = interleave_attempts(
            entries
                .iter()
                .map(|entry| {
                    protocols
                        .iter()
                        .filter_map(|protocol| parse_kdc_entry(entry, *protocol))
                        .collect()
                })
                .collect(),
        );

        // Why no KDC is known, in case `steps` ends up empty.
        let mut kind = Kind::Other;
        let mut cause = "dns_lookup_kdc is off".to_owned();
        if let Some(entry) = entries.first() {
            cause =
                format!("\"{entry}\" is not HOST or HOST:PORT, and a KDC proxy is not supported");
        } else if self.config.dns_lookup_kdc {
            let name_servers = (self.name_servers)();
            cause = format!("DNS has no SRV record _kerberos._tcp.{realm}");

            for (service, offered) in [("_tcp", &protocols[..]), ("_udp", &[Protocol::Udp])] {
                let Some(found) =
                    dns::lookup_srv(&name_servers, &format!("_kerberos.{service}.{realm}")).await
                else {
                    kind = Kind::Transient;
                    cause = "no name server answers".to_owned();
                    break;
                };

                let ways = |(host, port): &(String, u16)| {
                    offered
                        .iter()
                        .map(|protocol| KdcAttempt::Resolve(host.clone(), *port, *protocol))
                        .collect()
                };
                steps = interleave_attempts(found.iter().map(ways).collect());
                if !steps.is_empty() {
                    break;
                }
            }
        }

        if steps.is_empty() {
            let advice = format!(
                "add {realm} = {{ kdc = HOST }} to [realms] in {origin}, or set KRB5_CONFIG"
            );
            return Err(Error::with_kind(
                kind,
                &format!("no KDC is known for the realm {realm}: {cause}; {advice}"),
            ));
        }

        Ok(steps)
    }

    /// Starts the attempts one after another, without cancelling earlier ones. Returns the first
    /// answer, with the attempt that got it.
    async fn race(
        &self,
        realm: &str,
        mut steps: VecDeque<KdcAttempt>,
        request: Arc<[u8]>,
    ) -> Result<(KdcAttempt, Vec<u8>), Error> {
        let began = Instant::now();
        let limit = self.config.kdc_timeout;
        let mut running = JoinSet::new();
        let mut tried = Vec::new();
        let mut failures = Vec::new();

        loop {
            steps.retain(|step| !tried.contains(step) && began.elapsed() < ATTEMPT_CUTOFF);
            if let Some(step) = steps.pop_front() {
                tried.push(step.clone());
                let request = request.clone();
                let max_wait = limit / self.config.max_retries;
                running.spawn(async move {
                    let outcome = timeout(limit, run_attempt(&step, &request, max_wait)).await;
                    (
                        step,
                        outcome.unwrap_or_else(|_| {
                            Err(io::Error::other(format!("no answer in {limit:?}")))
                        }),
                    )
                });
            }

            match timeout(NEXT_ATTEMPT_DELAY, running.join_next()).await {
                Ok(Some(Ok((step, Ok(AttemptOutcome::Answer(answer)))))) => {
                    return Ok((step, answer));
                }
                Ok(Some(Ok((_, Ok(AttemptOutcome::Addresses(found)))))) => found
                    .into_iter()
                    .rev()
                    .for_each(|step| steps.push_front(step)),
                Ok(Some(Ok((step, Err(error))))) => failures.push(match step {
                    KdcAttempt::Resolve(host, ..) => format!("{host} ({error})"),
                    KdcAttempt::Ask(address, Protocol::Udp) => {
                        format!("{address} by UDP ({error})")
                    }
                    KdcAttempt::Ask(address, Protocol::Tcp) => {
                        format!("{address} by TCP ({error})")
                    }
                }),
                // A task panicked, or none has finished in time: start the next attempt.
                Ok(Some(Err(_))) | Err(_) => {}
                Ok(None) => break,
            }
        }

        failures.dedup();
        let failures = format_first_items(&failures);
        let origin = self.config.origin();
        Err(Error::with_kind(
            Kind::Transient,
            &format!(
                "no KDC of {realm} is reachable: tried {failures}; check the network and the kdc \
                 in {origin}"
            ),
        ))
    }
}

/// Orders attempts so that every KDC is tried once before any is retried over another protocol.
/// After the first KDC, TCP comes first, in case a firewall is dropping UDP.
fn interleave_attempts(mut kdcs: Vec<Vec<KdcAttempt>>) -> Vec<KdcAttempt> {
    for ways in kdcs
        .iter_mut()
        .skip(1)
        .filter(|ways| matches!(ways.first(), Some(KdcAttempt::Resolve(.., Protocol::Udp))))
    {
        ways.reverse();
    }
    (0..2)
        .flat_map(|round| kdcs.iter().filter_map(move |ways| ways.get(round).cloned()))
        .collect()
}

/// Parses `host`, `host:88` or `[::1]:88`, with an optional Heimdal `tcp/` or `udp/` prefix.
fn parse_kdc_entry(entry: &str, protocol: Protocol) -> Option<KdcAttempt> {
    let address = match entry.split_once('/') {
        None => entry,
        Some(("tcp", address)) if protocol == Protocol::Tcp => address,
        Some(("udp", address)) if protocol == Protocol::Udp => address,
        Some(_) => return None,
    };
    let (host, port) = match address
        .rsplit_once(':')
        .filter(|(host, _)| host.ends_with(']') || !host.contains(':'))
    {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (address, PORT),
    };
    Some(KdcAttempt::Resolve(
        host.trim_matches(['[', ']']).to_owned(),
        port,
        protocol,
    ))
}

/// Resolves a KDC host, or sends `request` to one address. Over UDP, the request is resent after
/// each `max_wait`.
async fn run_attempt(
    step: &KdcAttempt,
    request: &[u8],
    max_wait: Duration,
) -> io::Result<AttemptOutcome> {
    let code = |answer: &[u8]| KrbError::read(answer).map(|error| error.code);
    let answer = match *step {
        KdcAttempt::Resolve(ref host, port, protocol) => {
            let addresses = tokio::net::lookup_host((host.as_str(), port)).await?;
            return Ok(AttemptOutcome::Addresses(
                addresses
                    .map(|address| KdcAttempt::Ask(address, protocol))
                    .collect(),
            ));
        }
        KdcAttempt::Ask(address, Protocol::Tcp) => net::request_tcp(address, request, 4).await?,
        KdcAttempt::Ask(address, Protocol::Udp) => {
            match net::request_udp(address, request, max_wait).await? {
                answer if code(&answer) == Some(RESPONSE_TOO_BIG) => {
                    net::request_tcp(address, request, 4).await?
                }
                answer => answer,
            }
        }
    };

    // A reply's message type is one more than its request's.
    let is_reply = || {
        Value::read(&answer)
            .and_then(|reply| {
                reply
                    .message(AS_REQ + 1)
                    .or_else(|| reply.message(TGS_REQ + 1))
            })
            .is_some()
    };

    match code(&answer) {
        Some(SERVICE_UNAVAILABLE) => Err(io::Error::other("the KDC is out of service")),
        None if !is_reply() => Err(io::Error::other("the response is not Kerberos")),
        _ => Ok(AttemptOutcome::Answer(answer)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_kdc_is_tried_once_before_any_is_tried_twice() {
        use Protocol::{Tcp, Udp};
        let transport = Transport::new(Arc::new(
            Config::parse("[realms]\nA = {\nkdc = a b udp/c\n}").unwrap(),
        ));
        let expected = [("a", Udp), ("b", Tcp), ("c", Udp), ("a", Tcp), ("b", Udp)];
        let expected =
            expected.map(|(host, protocol)| KdcAttempt::Resolve(host.to_owned(), PORT, protocol));
        assert!(transport.locate("A", [Udp, Tcp]).await.unwrap() == expected);
    }

    #[test]
    fn an_entry_is_a_host_with_or_without_a_port() {
        for (entry, host, port) in [
            ("a", "a", 88),
            ("a:750", "a", 750),
            ("[::1]:7", "::1", 7),
            ("[::1]", "::1", 88),
            ("::1", "::1", 88),
            ("tcp/a:7", "a", 7),
        ] {
            assert!(
                parse_kdc_entry(entry, Protocol::Tcp)
                    == Some(KdcAttempt::Resolve(host.to_owned(), port, Protocol::Tcp)),
                "{entry}"
            );
        }
        for entry in ["udp/a", "https://a/KdcProxy", "a:port", "a:65536"] {
            assert!(parse_kdc_entry(entry, Protocol::Tcp).is_none(), "{entry}");
        }
    }
}
