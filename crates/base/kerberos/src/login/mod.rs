//! Caches and refreshes a client's Kerberos tickets, which all its connections share.
//!
//! Tickets are refreshed on demand after most of their lifetime. While a ticket is valid, refresh
//! failures are only logged, so clients ride out a KDC outage. Only renewals run in the background,
//! because an expired ticket cannot be renewed.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_wire::common::clock::{Clock, SystemClock};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;

use crate::cache;
use crate::config::Config;
use crate::credential::Credential;
use crate::crypto::random;
use crate::error::{Error, Kind, date};
use crate::kdc::secret::Secret;
use crate::kdc::{KdcClient, dns};
use crate::keytab::Keytab;
use crate::principal::Principal;

/// A boxed future, which the crates that await it need not compile again.
type LoginFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// Where a login gets its ticket-granting ticket.
#[derive(Clone)]
pub enum Source {
    /// A ticket cache, by default `KRB5CCNAME`, `default_ccache_name` or `/tmp/krb5cc_UID`. Tickets
    /// are renewed in memory, and the cache is never written.
    Cache {
        name: Option<String>,
        principal: Option<Principal>,
    },
    Keytab {
        principal: Principal,
        keytab: Keytab,
    },
    Password {
        principal: Principal,
        password: String,
    },
}

/// Controls when tickets are refreshed. The defaults match Kafka's `sasl.kerberos.*`.
#[derive(Debug, Clone, Copy)]
pub struct RefreshPolicy {
    /// The fraction of a ticket's lifetime after which it is replaced.
    pub window_factor: f64,
    /// The maximum random fraction added to `window_factor`.
    pub jitter: f64,
    /// The backoff after a failed ticket refresh, or after a wrong password or key.
    pub min_time_before_relogin: Duration,
}

impl Default for RefreshPolicy {
    fn default() -> RefreshPolicy {
        RefreshPolicy {
            window_factor: 0.8,
            jitter: 0.05,
            min_time_before_relogin: Duration::from_secs(60),
        }
    }
}

/// A client's Kerberos login. Clones share the cached tickets.
#[derive(Clone)]
pub struct Login(Arc<Shared>);

struct Shared {
    config: Arc<Config>,
    sources: Vec<Source>,
    refresh: RefreshPolicy,
    clock: Arc<dyn Clock>,
    kdcs: KdcClient,
    state: Mutex<State>,
    /// Held during KDC requests, so that concurrent connections share one request.
    kdc_lock: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    tickets: HashMap<TicketKind, CachedTicket>,
    /// The error and next retry time for each source whose secret was rejected, by index.
    refused: HashMap<usize, (Error, u64)>,
    /// The background renewal task, aborted when the last `Login` clone is dropped.
    renewer: JoinSet<()>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum TicketKind {
    Granting,
    Service { service: String, host: String },
}

struct CachedTicket {
    ticket: Credential,
    due_ms: i64,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

impl Login {
    /// Creates a login that tries `sources` in order. Does no I/O and needs no runtime.
    pub fn new(config: Arc<Config>, sources: Vec<Source>, refresh: RefreshPolicy) -> Login {
        Login::with_clock(config, sources, refresh, SystemClock::shared())
    }

    pub(crate) fn with_clock(
        config: Arc<Config>,
        sources: Vec<Source>,
        refresh: RefreshPolicy,
        clock: Arc<dyn Clock>,
    ) -> Login {
        let kdcs = KdcClient::new(config.clone(), clock.clone());
        Login(Arc::new(Shared {
            config,
            sources,
            refresh,
            clock,
            kdcs,
            state: Mutex::default(),
            kdc_lock: tokio::sync::Mutex::new(()),
        }))
    }

    /// Returns the client principal, logging in first if necessary.
    pub fn principal(&self) -> LoginFuture<'_, Principal> {
        Box::pin(async { Ok(self.ticket(&TicketKind::Granting).await?.client) })
    }

    /// Returns a ticket for `service/host`, logging in first if necessary.
    pub fn service_ticket<'a>(
        &'a self,
        service: &'a str,
        host: &'a str,
    ) -> LoginFuture<'a, Credential> {
        let purpose = TicketKind::Service {
            service: service.to_owned(),
            host: host.trim_end_matches('.').to_ascii_lowercase(),
        };
        Box::pin(async move { self.ticket(&purpose).await })
    }

    /// Evicts a ticket that its service rejected, so that the next call fetches a new one.
    pub fn forget(&self, ticket: &Credential) {
        self.state()
            .tickets
            .retain(|_, held| held.ticket.ticket != ticket.ticket);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    fn ticket<'a>(&'a self, purpose: &'a TicketKind) -> LoginFuture<'a, Credential> {
        Box::pin(async move {
            let old = match self.get_or_claim_refresh(purpose) {
                Ok(ticket) => return Ok(ticket),
                Err(old) => old,
            };
            let _turn = self.0.kdc_lock.lock().await;
            self.replace(purpose, old).await
        })
    }

    /// Returns the cached ticket, or `Err` with the old one if the caller must refresh it. Others
    /// keep using the old one for a while, even if the caller is cancelled.
    fn get_or_claim_refresh(
        &self,
        purpose: &TicketKind,
    ) -> Result<Credential, Option<Box<Credential>>> {
        let now_ms = self.0.clock.now_ms();
        let mut state = self.state();
        let held = state
            .tickets
            .get_mut(purpose)
            .filter(|held| now_ms < held.ticket.times.end * 1000)
            .ok_or(None)?;
        if now_ms < held.due_ms {
            return Ok(held.ticket.clone());
        }
        held.due_ms = self.next_attempt_ms(&held.ticket);
        Err(Some(Box::new(held.ticket.clone())))
    }

    /// The backoff shrinks as the ticket nears its expiry, so that another attempt fits before it.
    fn next_attempt_ms(&self, ticket: &Credential) -> i64 {
        let now_ms = self.0.clock.now_ms();
        now_ms
            + self
                .backoff_ms()
                .min((ticket.times.end * 1000 - now_ms) / 2)
    }

    fn backoff_ms(&self) -> i64 {
        self.0
            .refresh
            .min_time_before_relogin
            .as_millis()
            .min(u32::MAX.into()) as i64
    }

    /// Fetches a new ticket. The caller must hold `kdc_lock`.
    fn replace<'a>(
        &'a self,
        purpose: &'a TicketKind,
        old: Option<Box<Credential>>,
    ) -> LoginFuture<'a, Credential> {
        Box::pin(async move {
            // If there was no ticket, check again: another caller may have fetched one meanwhile.
            let old = match old
                .map_or_else(|| self.get_or_claim_refresh(purpose), |old| Err(Some(old)))
            {
                Ok(ticket) => return Ok(ticket),
                Err(old) => old,
            };
            let result = match purpose {
                TicketKind::Granting => self.log_in(old.as_deref(), None).await,
                TicketKind::Service { service, host } => self.fetch(service, host).await,
            };

            match (
                result,
                old.filter(|old| self.0.clock.now_ms() < old.times.end * 1000),
            ) {
                (Ok(ticket), _) => Ok(self.cache_ticket(purpose, ticket)),
                (Err(error), Some(old)) => {
                    tracing::warn!(
                        "failed to refresh the Kerberos {old:?}, which expires at {}: {error}",
                        date(old.times.end)
                    );
                    Ok(*old)
                }
                (Err(error), None) => Err(error),
            }
        })
    }

    /// Stores a ticket with its refresh time, and returns it. Starts background renewal if the
    /// ticket is renewable and a ticket cache is among the sources.
    fn cache_ticket(&self, purpose: &TicketKind, ticket: Credential) -> Credential {
        let RefreshPolicy {
            window_factor,
            jitter,
            ..
        } = self.0.refresh;
        let chance = random::<1>().map_or(0.0, |[byte]| f64::from(byte) / 255.0);

        // Reserve the last 5% of the lifetime for the request and for clock skew.
        let lifetime_fraction = (window_factor + jitter * chance).clamp(0.0, 0.95);
        let due_ms = ticket.times.start * 1000
            + ((ticket.times.end - ticket.times.start) as f64 * 1000.0 * lifetime_fraction) as i64;
        let held = CachedTicket {
            ticket: ticket.clone(),
            due_ms: due_ms.max(self.next_attempt_ms(&ticket)),
        };
        let now = self.0.clock.now_ms() / 1000;
        let mut state = self.state();

        // If the cache now belongs to another principal, drop the previous one's tickets.
        state.tickets.retain(|_, other| {
            other.ticket.client == ticket.client && now < other.ticket.times.end
        });
        state.tickets.insert(purpose.clone(), held);

        let has_cache_source = self
            .0
            .sources
            .iter()
            .any(|source| matches!(source, Source::Cache { .. }));
        // Reap a finished renewal task, so that `is_empty` means that none is running.
        while state.renewer.try_join_next().is_some() {}

        if has_cache_source && ticket.is_renewable() && state.renewer.is_empty() {
            state
                .renewer
                .spawn(run_renewal_loop(Arc::downgrade(&self.0)));
        }

        ticket
    }

    /// Gets a service ticket. Logs in again if the KDC rejects the TGT as stale, and tries the
    /// canonical host name if the service is unknown and krb5.conf allows that.
    async fn fetch(&self, service: &str, host: &str) -> Result<Credential, Error> {
        let mut granting = self.replace(&TicketKind::Granting, None).await?;
        let mut result = self.0.kdcs.service_ticket(&granting, service, host).await;
        if let Err(error) = &result
            && error.kind == Kind::StaleTicket
        {
            // Keep the old TGT if the login fails, since other realms may still accept it.
            granting = self.cache_ticket(
                &TicketKind::Granting,
                self.log_in(None, Some((&granting, error))).await?,
            );
            result = self.0.kdcs.service_ticket(&granting, service, host).await;
        }

        if result
            .as_ref()
            .is_err_and(|error| error.kind == Kind::UnknownService)
            && self.0.config.dns_canonicalize_hostname
            && let Some(host) = dns::resolve_fqdn(host).await
        {
            return self.0.kdcs.service_ticket(&granting, service, &host).await;
        }

        result
    }

    /// Gets a TGT. Skips ticket caches that still hold `stale`, a TGT that the KDC rejected.
    async fn log_in(
        &self,
        old: Option<&Credential>,
        stale: Option<(&Credential, &Error)>,
    ) -> Result<Credential, Error> {
        let mut failure =
            Error::new("the Kerberos login has no keytab, password or ticket cache; name one");
        for (index, source) in self.0.sources.iter().enumerate() {
            let refused = self
                .state()
                .refused
                .get(&index)
                .filter(|(_, until)| self.0.clock.monotonic_ms() < *until)
                .cloned();

            let result = match (source, &refused) {
                (_, Some((error, _))) => Err(error.clone()),
                (Source::Cache { name, principal }, _) => {
                    self.read_cache(name.as_deref(), principal.as_ref(), old)
                        .await
                }
                (
                    Source::Password {
                        principal,
                        password,
                    },
                    _,
                ) => {
                    self.0
                        .kdcs
                        .log_in(principal, &Secret::Password(password))
                        .await
                }
                (Source::Keytab { principal, keytab }, _) => match keytab.keys(Some(principal)) {
                    Ok(keys) => {
                        self.0
                            .kdcs
                            .log_in(principal, &Secret::Keys(keys, keytab.name()))
                            .await
                    }
                    Err(error) => Err(error),
                },
            };

            let error = match (result, stale) {
                (Ok(ticket), Some((stale, reason))) if ticket.ticket == stale.ticket => {
                    reason.clone()
                }
                (Ok(ticket), _) => return Ok(ticket),
                (Err(error), _) => error,
            };

            if error.kind == Kind::WrongSecret && refused.is_none() {
                self.state().refused.insert(
                    index,
                    (
                        error.clone(),
                        self.0.clock.monotonic_ms() + self.backoff_ms() as u64,
                    ),
                );
            }

            failure = if index == 0 {
                error
            } else {
                Error::with_kind(error.kind, &format!("{error} (tried before: {failure})"))
            };
        }

        Err(failure)
    }

    /// Returns a ticket that outlives `old`, from the cache or else by renewal.
    async fn read_cache(
        &self,
        name: Option<&str>,
        client: Option<&Principal>,
        old: Option<&Credential>,
    ) -> Result<Credential, Error> {
        let config = self.0.config.clone();
        let name = name.map(str::to_owned);
        let client = client.cloned();
        let now = self.0.clock.now_ms() / 1000;

        // Use a blocking thread, since a KCM daemon can take seconds to respond.
        let cached = tokio::task::spawn_blocking(move || {
            cache::read(&config, name.as_deref(), client.as_ref(), now)
        })
        .await;
        let cached = cached.map_err(|_| Error::new("the program is shutting down"))?;
        let Some(old) = old else { return cached };

        match cached {
            Ok(cached) if cached.client != old.client || cached.times.end > old.times.end => {
                Ok(cached)
            }
            _ if old.is_renewable() => self.0.kdcs.renew(old).await,
            Ok(_) => Err(Error::new(
                "the ticket cache has no newer ticket; run kinit",
            )),
            Err(error) => Err(error),
        }
    }
}

/// Checks the wall clock every minute, because timers stop while the machine is suspended.
async fn run_renewal_loop(shared: Weak<Shared>) {
    while let Some(login) = shared.upgrade().map(Login) {
        // Errors are logged while the ticket is valid, and later returned to the next connection.
        let _ = login.principal().await;
        let now_ms = login.0.clock.now_ms();
        let due_ms = login
            .state()
            .tickets
            .get(&TicketKind::Granting)
            .map_or(i64::MAX, |held| held.due_ms);
        drop(login);
        let wait_ms = if due_ms < now_ms - 1000 {
            60_000
        } else {
            (due_ms - now_ms).clamp(100, 60_000)
        };
        tokio::time::sleep(Duration::from_millis(wait_ms as u64)).await;
    }
}

#[cfg(test)]
mod tests;
