//! Kerberos 5 and its GSS-API mechanism, as far as SASL needs them. This crate has no API: any
//! release may change all of it.
//!
//! These are the signatures. The next commit gives them their bodies.
#![allow(unused)]

use std::fmt;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// One line with the cause and the next step. It holds no key, and a peer's text is escaped.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Error {
    /// Returns whether another attempt may succeed as things are: no KDC answered, or a replay.
    pub fn is_retriable(&self) -> bool {
        unimplemented!()
    }
}

/// What krb5.conf says.
#[derive(Debug, Clone, Default)]
pub struct Config {}

impl Config {
    /// Reads `path` (`java.security.krb5.conf`), else the files in `KRB5_CONFIG`, else
    /// `/etc/krb5.conf`. Only the last may be missing.
    pub fn load(path: Option<&Path>) -> Result<Config, Error> {
        unimplemented!()
    }
    pub fn parse(text: &str) -> Result<Config, Error> {
        unimplemented!()
    }
    /// Does what `java.security.krb5.realm` and `java.security.krb5.kdc` do.
    pub fn set_default_realm(&mut self, realm: &str, kdcs: &[&str]) {
        unimplemented!()
    }
    pub fn default_realm(&self) -> Option<&str> {
        unimplemented!()
    }
    /// Returns the name for `Keytab::open`: `KRB5_KTNAME`, `default_keytab_name` or the system's.
    pub fn default_keytab(&self) -> Result<String, Error> {
        unimplemented!()
    }
}

/// A name such as `kafka/broker1.example.com@EXAMPLE.COM`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal {}

impl Principal {
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<Principal, Error> {
        unimplemented!()
    }
    pub fn components(&self) -> &[String] {
        unimplemented!()
    }
    pub fn realm(&self) -> &str {
        unimplemented!()
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        unimplemented!()
    }
}

/// A keytab file. It is read again when it changes.
#[derive(Debug, Clone)]
pub struct Keytab {}

impl Keytab {
    /// Reads the file that `name` stands for: a path, with or without `FILE:`.
    pub fn open(name: &str) -> Result<Keytab, Error> {
        unimplemented!()
    }
    /// Returns each principal once, in the order of the file.
    pub fn principals(&self) -> Vec<Principal> {
        unimplemented!()
    }
    /// Fails unless the file has a usable key of `principal`, and then names what it has.
    pub fn check(&self, principal: &Principal) -> Result<(), Error> {
        unimplemented!()
    }
}

/// Where a login gets its ticket-granting ticket.
#[derive(Clone)]
pub enum Source {
    /// Without a name: `KRB5CCNAME`, `default_ccache_name`, or `/tmp/krb5cc_UID`. With `renew`, a
    /// renewable ticket is renewed in memory before it ends. The cache is never written.
    Cache {
        name: Option<String>,
        principal: Option<Principal>,
        renew: bool,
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

/// When a login replaces its ticket. The defaults are those of Kafka's `sasl.kerberos.*`.
#[derive(Debug, Clone, Copy)]
pub struct Refresh {
    pub window_factor: f64,
    pub jitter: f64,
    pub min_time_before_relogin: Duration,
}

impl Default for Refresh {
    fn default() -> Refresh {
        unimplemented!()
    }
}

/// The tickets of one client. Its clones share them.
#[derive(Debug, Clone)]
pub struct Login {}

impl Login {
    /// Does no I/O and needs no runtime. Each login tries `sources` in order.
    pub fn new(config: Arc<Config>, sources: Vec<Source>, refresh: Refresh) -> Login {
        unimplemented!()
    }
    /// Logs in if that is due, and returns the client's name.
    pub fn principal(&self) -> Pending<'_, Principal> {
        unimplemented!()
    }
    /// Returns a ticket for `service/host`, and logs in first if that is due.
    pub fn service_ticket<'a>(&'a self, service: &'a str, host: &'a str) -> Pending<'a, Credential> {
        unimplemented!()
    }
    /// Drops a ticket that its service has refused, so that the next call asks the KDC.
    pub fn forget(&self, ticket: &Credential) {
        unimplemented!()
    }
}

/// A ticket with its session key.
#[derive(Debug, Clone)]
pub struct Credential {}

impl Credential {
    pub fn client(&self) -> &Principal {
        unimplemented!()
    }
    pub fn service(&self) -> &Principal {
        unimplemented!()
    }
}

/// The client's side of a context that is not established yet.
#[derive(Debug)]
pub struct Initiator {}

impl Initiator {
    /// Returns the initiator and the token for the acceptor.
    pub fn start(ticket: &Credential, mutual: bool) -> Result<(Initiator, Vec<u8>), Error> {
        unimplemented!()
    }
    /// Takes the acceptor's reply if the authentication is mutual, and otherwise `None`.
    pub fn finish(self, reply: Option<&[u8]>) -> Result<Context, Error> {
        unimplemented!()
    }
}

/// The long-term keys of a service.
#[derive(Clone)]
pub enum ServiceKeys {
    /// Without a principal (`principal="*"`), a ticket for any name in the keytab is accepted.
    Keytab {
        principal: Option<Principal>,
        keytab: Keytab,
    },
    Password {
        principal: Principal,
        password: String,
    },
}

/// The service's side. Make one for a listener; all in a process share one replay cache.
#[derive(Debug)]
pub struct Acceptor {}

impl Acceptor {
    /// Fails if `keys` holds no usable key.
    pub fn new(config: Arc<Config>, keys: ServiceKeys) -> Result<Acceptor, Error> {
        unimplemented!()
    }
    /// Returns the context, and the reply if the client asked for mutual authentication. The error
    /// is for the service's log, not for the client.
    pub fn accept(&self, token: &[u8]) -> Result<(Context, Option<Vec<u8>>), Error> {
        unimplemented!()
    }
}

/// An established context (RFC 4121).
#[derive(Debug)]
pub struct Context {}

impl Context {
    pub fn client(&self) -> &Principal {
        unimplemented!()
    }
    pub fn service(&self) -> &Principal {
        unimplemented!()
    }
    /// Protects `message` against changes, and with `confidential` encrypts it too.
    pub fn wrap(&mut self, message: &[u8], confidential: bool) -> Result<Vec<u8>, Error> {
        unimplemented!()
    }
    pub fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, Error> {
        unimplemented!()
    }
}

/// A KDC for tests: one realm, on a thread and a loopback port of its own, until it is dropped.
#[doc(hidden)]
pub struct TestKdc {}

impl TestKdc {
    pub fn start(realm: &str) -> TestKdc {
        unimplemented!()
    }
    /// Adds `name` (without the realm). A second call gives it the next key version.
    pub fn add(&self, name: &str, password: &str) -> Principal {
        unimplemented!()
    }
    /// Returns the text of a krb5.conf for this KDC.
    pub fn krb5_conf(&self) -> String {
        unimplemented!()
    }
    /// Returns a keytab file with the current keys of `names`.
    pub fn keytab(&self, names: &[&str]) -> Vec<u8> {
        unimplemented!()
    }
    /// Returns a cache file as `kinit` writes it. A negative `lifetime_secs` gives an expired ticket.
    pub fn ticket_cache(&self, name: &str, lifetime_secs: i64) -> Vec<u8> {
        unimplemented!()
    }
}
