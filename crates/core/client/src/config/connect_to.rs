//! Parses the property `connect.to`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{BootstrapServer, ConfigError};
use crate::address_map::AddressMap;

/// The property with `ADVERTISED=ACTUAL` pairs, separated by commas.
pub const CONNECT_TO: &str = "connect.to";
/// Holds the `--connect-to` pairs, which override the [`CONNECT_TO`] pairs for the same address.
pub const CONNECT_TO_OVERRIDES: &str = "connect.to.overrides";

impl AddressMap {
    /// Parses pairs that are separated by commas.
    pub fn parse(text: &str) -> Result<AddressMap, String> {
        let address = |text: &str| {
            BootstrapServer::parse(CONNECT_TO, text.trim())
                .ok()
                .map(|server| (server.host.to_ascii_lowercase(), server.port))
        };
        let mut map = BTreeMap::new();

        for pair in text.split(',') {
            let (from, to) = pair.split_once('=').unwrap_or_default();
            let (Some(advertised), Some(actual)) = (address(from), address(to)) else {
                return Err(format!(
                    "expected ADVERTISED=ACTUAL with both ports, such as \
                     kafka:9092=localhost:19092, not '{pair}'"
                ));
            };

            if map
                .insert(advertised, actual.clone())
                .is_some_and(|earlier| earlier != actual)
            {
                return Err(format!(
                    "{} is mapped to two addresses; remove one",
                    from.trim()
                ));
            }
        }

        Ok(AddressMap(Arc::new(map)))
    }

    /// Merges `connect.to` with its overrides, which win.
    pub(super) fn from_properties<'a>(
        property: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<AddressMap, ConfigError> {
        let mut all = BTreeMap::new();
        for text in [CONNECT_TO, CONNECT_TO_OVERRIDES]
            .into_iter()
            .filter_map(property)
            .filter(|text| !text.trim().is_empty())
        {
            let map = AddressMap::parse(text)
                .map_err(|reason| ConfigError::invalid(CONNECT_TO, text, reason))?;
            all.extend(Arc::unwrap_or_clone(map.0));
        }
        Ok(AddressMap(Arc::new(all)))
    }
}
