//! Maps advertised broker addresses to reachable addresses, such as forwarded ports.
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
    pub(crate) fn get(&self, host: &str, port: i32) -> Option<&Address> {
        self.0
            .get(&(host.to_ascii_lowercase(), u16::try_from(port).ok()?))
    }

    pub(crate) fn actual(&self, server: &Address) -> Address {
        self.get(&server.0, server.1.into())
            .unwrap_or(server)
            .clone()
    }

    /// Maps a bootstrap server's forwarded address back to its advertised address, which the
    /// broker's certificate and Kerberos principal use.
    pub(crate) fn advertised(&self, server: Address) -> Address {
        let found = self
            .0
            .iter()
            .find(|(_, (host, port))| host.eq_ignore_ascii_case(&server.0) && *port == server.1);
        found.map_or(server, |(advertised, _)| advertised.clone())
    }
}
