//! Maps advertised addresses to those at which the brokers are reachable, such as forwarded ports.
//!
//! Invariant: a mapping changes only where the socket connects. TLS, Kerberos and the metadata keep
//! the advertised name.

use std::collections::BTreeMap;
use std::sync::Arc;

type Address = (String, u16);

/// The actual address for each advertised one. Host names are in lower case.
#[derive(Clone, Debug, Default)]
pub struct AddressMap(pub(crate) Arc<BTreeMap<Address, Address>>);

impl AddressMap {
    /// Returns the actual address, or `None` if this one is not mapped.
    pub(crate) fn get(&self, host: &str, port: i32) -> Option<&Address> {
        self.0.get(&(host.to_ascii_lowercase(), u16::try_from(port).ok()?))
    }

    /// Returns the address to which the socket connects.
    pub(crate) fn actual(&self, server: &Address) -> Address {
        self.get(&server.0, server.1.into()).unwrap_or(server).clone()
    }

    /// Returns the advertised address for a bootstrap server that is given by its forwarded port,
    /// because the broker's certificate and Kerberos principal have that name.
    pub(crate) fn advertised(&self, server: Address) -> Address {
        let found = self.0.iter().find(|(_, (host, port))| host.eq_ignore_ascii_case(&server.0) && *port == server.1);
        found.map_or(server, |(advertised, _)| advertised.clone())
    }
}
