//! Gets access tokens with OAuth 2's client credentials (RFC 6749, section 4.4).

use std::time::Duration;

use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method};
use ottla_connect_api::{Config, ConnectError, Result};
use ottla_connector_kit::client::{Client, basic_auth, bearer};
use ottla_connector_kit::keys::{ConfigResult, problem};
use ottla_connector_kit::url;
use tokio::time::Instant;

/// The OAuth config key names, which differ between Confluent's and Aiven's connectors.
pub(super) struct OauthKeys {
    pub(super) url: &'static str,
    pub(super) mode: &'static str,
    pub(super) property: &'static str,
}

pub(super) struct Oauth {
    url: String,
    headers: HeaderMap,
    form: String,
    property: String,
    /// The cached token, and when to refresh it if the issuer gave a lifetime.
    held: Option<(HeaderValue, Option<Instant>)>,
}

impl Oauth {
    pub(super) fn new(config: &Config, keys: &OauthKeys) -> ConfigResult<Oauth> {
        let needed = |key| {
            config
                .optional(key)
                .ok_or_else(|| problem(key, "a login with OAuth 2 needs it"))
        };
        let url = needed(keys.url)?;
        let id = needed("oauth2.client.id")?;
        let secret = needed("oauth2.client.secret")?;
        url::parse(url).map_err(|reason| problem(keys.url, reason))?;

        let mut headers = HeaderMap::new();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/x-www-form-urlencoded"),
        );
        headers.insert(ACCEPT, HeaderValue::from_static("application/json"));

        let mut fields = vec![("grant_type", "client_credentials")];
        fields.extend(
            config
                .optional("oauth2.client.scope")
                .map(|scope| ("scope", scope)),
        );

        if config.string(keys.mode) == "header" {
            headers.insert(AUTHORIZATION, basic_auth(id, secret));
        } else {
            fields.extend([("client_id", id), ("client_secret", secret)]);
        }

        Ok(Oauth {
            url: url.to_owned(),
            headers,
            form: url::form(&fields),
            property: config.string(keys.property).to_owned(),
            held: None,
        })
    }

    pub(super) fn forget(&mut self) {
        self.held = None;
    }

    pub(super) async fn authorization(&mut self, client: &Client) -> Result<HeaderValue> {
        if let Some((token, _)) = self
            .held
            .as_ref()
            .filter(|(_, due)| due.is_none_or(|due| Instant::now() < due))
        {
            return Ok(token.clone());
        }

        let reply = client
            .send(
                Method::POST,
                &self.url,
                self.headers.clone(),
                self.form.clone().into(),
            )
            .await?;

        let json = reply.json();
        if !reply.status.is_success() {
            // Report only `error`, because the rest of the body may echo the client secret.
            let error = reply.error(
                json["error"].as_str().unwrap_or_default(),
                "oauth2.client.id and oauth2.client.secret",
            );
            return Err(if matches!(reply.status.as_u16(), 400 | 403) {
                error.with_slow_restart()
            } else {
                error
            });
        }

        let missing = || {
            ConnectError::failed(format!(
                "the response of {} has no string {}",
                reply.server, self.property
            ))
        };
        let token = bearer(json[&self.property].as_str().ok_or_else(missing)?)?;
        // Renew the token after four fifths of its lifetime.
        let due = json["expires_in"]
            .as_u64()
            .and_then(|seconds| Instant::now().checked_add(Duration::from_secs(seconds) / 5 * 4));
        self.held = Some((token.clone(), due));
        Ok(token)
    }
}
