//! A connector's HTTP proxy settings. Each Java connector uses different key names.

use ottla_connect_api::{Config, ConfigKey};
use ottla_security::http::Proxy;

use crate::keys::{ConfigResult, problem, secret, text};

pub struct ProxyKeys {
    /// The key for the proxy host, or for `[http://]HOST:PORT` if there is no separate port key.
    pub address: &'static str,
    pub port: Option<&'static str>,
    pub user: &'static str,
    pub password: &'static str,
}

impl ProxyKeys {
    pub fn keys(&self) -> Vec<ConfigKey> {
        let address = if self.port.is_some() {
            "The host of an HTTP proxy."
        } else {
            "An HTTP proxy, as http://HOST:PORT."
        };
        let port = self.port.map(|port| text(port, "The proxy's port."));
        let login = [
            text(self.user, "The user at the proxy."),
            secret(self.password, "That user's password."),
        ];
        [text(self.address, address)]
            .into_iter()
            .chain(port)
            .chain(login)
            .collect()
    }

    /// Ignores proxy environment variables, which may be meant for other programs.
    pub fn read(&self, config: &Config) -> ConfigResult<Option<Proxy>> {
        let Some(address) = config.optional(self.address) else {
            return Ok(None);
        };

        let missing = |key| problem(key, &format!("set it together with {}", self.address));
        let port = self
            .port
            .map(|key| config.optional(key).ok_or_else(|| missing(key)))
            .transpose()?;
        let address = port.map_or_else(|| address.to_owned(), |port| format!("{address}:{port}"));

        let login = match (config.optional(self.user), config.optional(self.password)) {
            (Some(user), password) => Some((user, password.unwrap_or_default())),
            (None, None) => None,
            (None, Some(_)) => {
                return Err(problem(
                    self.user,
                    &format!("set it together with {}", self.password),
                ));
            }
        };
        Proxy::named(self.address, &address, login)
            .map(Some)
            .map_err(|reason| problem(self.address, reason))
    }
}
