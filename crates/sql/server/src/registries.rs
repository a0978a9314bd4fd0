//! Schema Registry clients for the server and its callers.
//!
//! Invariant: credentials from `--secure` serve only the server's queries; callers use their own.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Context;
use ottla_service::caller::Caller;
use ottla_sql::Properties;
use ottla_sql_formats::HttpRegistry;
use parking_lot::Mutex;

use crate::api_error::{ApiError, Result, SERVER_ERROR};
use crate::config::{REGISTRY, REGISTRY_USER};

/// The limit on per-caller clients, each of which has a thread and a schema cache.
const MAX_CALLERS: usize = 32;

pub(crate) struct Registries {
    pub(crate) own: Option<Arc<HttpRegistry>>,
    /// The base config for per-caller clients. `None` if callers share the server's client.
    for_callers: Option<Properties>,
    /// Per-caller clients, keyed by `USER:PASSWORD`.
    of_callers: Mutex<HashMap<String, Arc<HttpRegistry>>>,
}

impl Registries {
    /// `is_lent` means that the credentials come from `--secure`, not from the operator.
    pub(crate) fn new(properties: &Properties, is_lent: bool) -> anyhow::Result<Registries> {
        let own = HttpRegistry::from_server_properties(properties)
            .with_context(|| format!("in {REGISTRY}*"))?
            .map(Arc::new);
        let mut for_callers = properties.clone();
        // A caller's password must not be resolved as a config provider reference.
        for_callers.retain(|key, _| !key.contains("config.providers"));
        Ok(Registries {
            own,
            for_callers: is_lent.then_some(for_callers),
            of_callers: Mutex::default(),
        })
    }

    /// Returns a cached client with the caller's login if callers need their own, else the
    /// server's.
    pub(crate) fn of(&self, caller: &Caller) -> Result<Option<Arc<HttpRegistry>>> {
        let Some(properties) = self
            .for_callers
            .as_ref()
            .filter(|_| self.own.is_some() && !caller.is_the_service())
        else {
            return Ok(self.own.clone());
        };

        let login = caller.user_info();
        let mut known = self.of_callers.lock();
        if let Some(registry) = known.get(&login) {
            return Ok(Some(Arc::clone(registry)));
        }

        let mut properties = properties.clone();
        properties.insert(REGISTRY_USER.to_owned(), login.clone());
        let registry = HttpRegistry::from_server_properties(&properties)
            .map_err(|error| ApiError::new(SERVER_ERROR, error))?
            .map(Arc::new);
        if known.len() >= MAX_CALLERS {
            known.clear();
        }

        known.extend(registry.clone().map(|registry| (login, registry)));
        Ok(registry)
    }
}
