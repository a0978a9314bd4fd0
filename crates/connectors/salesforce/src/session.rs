//! Logs in with OAuth 2, and logs in again when the session has expired.

use std::time::Duration;

use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method};
use jiff::Timestamp;
use ottla_connect_api::{Bytes, Config, ConnectError, Result};
use ottla_connector_kit::client::{Client, Reply, bearer};
use ottla_connector_kit::keys::{ConfigResult, problem};
use ottla_connector_kit::tls::client_tls;
use ottla_connector_kit::url;
use ottla_security::oauth::sign_jwt;
use serde_json::{Value, json};
use tokio::time::Instant;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Salesforce accepts an assertion that expires within three minutes.
const ASSERTION_SECONDS: i64 = 150;
const CREDENTIALS_HINT: &str =
    "salesforce.instance, salesforce.grant.type and the keys of the login";

enum Grant {
    /// The complete form body of the token request.
    Form(String),
    Jwt {
        keystore: String,
        password: Option<String>,
        claims: Value,
    },
}

pub(crate) struct Session {
    client: Client,
    login_url: String,
    grant: Grant,
    version: String,
    /// The URL of the org, and the value of `Authorization`.
    access: Option<(String, HeaderValue)>,
    /// The server time from the last response, and when that response arrived.
    clock: Option<(Timestamp, Instant)>,
    /// The org's requests in the last 24 hours, and its limit.
    pub(crate) usage: Option<(u64, u64)>,
}

impl Session {
    pub(crate) fn new(config: &Config) -> ConfigResult<Session> {
        let login_url = url::parse_base(config.string("salesforce.instance"))
            .map_err(|reason| problem("salesforce.instance", reason))?;
        let kind = config.string("salesforce.grant.type");
        let needed = |key| {
            config
                .optional(key)
                .ok_or_else(|| problem(key, &format!("a login with OAuth by {kind} needs it")))
        };
        let client_id = needed("salesforce.consumer.key")?;

        let grant = if kind == "JWT_BEARER" {
            let is_sandbox = login_url.contains(".sandbox.") || login_url.contains("//test.");
            let audience = if is_sandbox {
                "https://test.salesforce.com"
            } else {
                "https://login.salesforce.com"
            };
            Grant::Jwt {
                keystore: needed("salesforce.jwt.keystore.path")?.to_owned(),
                password: config
                    .optional("salesforce.jwt.keystore.password")
                    .map(str::to_owned),
                claims: json!({
                    "iss": client_id,
                    "sub": needed("salesforce.username")?,
                    "aud": audience,
                }),
            }
        } else {
            let grant_type = kind.to_lowercase();
            let password = [
                config.string("salesforce.password"),
                config.string("salesforce.password.token"),
            ]
            .concat();
            let mut fields = vec![
                ("grant_type", &*grant_type),
                ("client_id", client_id),
                ("client_secret", needed("salesforce.consumer.secret")?),
            ];

            if kind == "PASSWORD" {
                needed("salesforce.password")?;
                fields.extend([
                    ("username", needed("salesforce.username")?),
                    ("password", &password),
                ]);
            }

            Grant::Form(url::form(&fields))
        };

        Ok(Session {
            client: Client::new(
                crate::keys::PROXY.read(config)?,
                client_tls(config, "salesforce.", &[])?,
                CONNECT_TIMEOUT,
                config.millis("connection.timeout"),
            ),
            login_url,
            grant,
            version: config.string("salesforce.version").to_owned(),
            access: None,
            clock: None,
            usage: None,
        })
    }

    /// Returns the server's time, which row timestamps use. The worker's clock may differ.
    pub(crate) fn now(&self) -> Timestamp {
        self.clock
            .and_then(|(time, seen)| time.checked_add(seen.elapsed()).ok())
            .unwrap_or_else(Timestamp::now)
    }

    /// Sends a GET under `/services/data/vVERSION`, and returns the response with any status.
    pub(crate) async fn get(&mut self, path: &str) -> Result<Reply> {
        let mut has_just_logged_in = false;
        loop {
            let (org, authorization) = match self.access.take() {
                Some(access) => access,
                None => {
                    has_just_logged_in = true;
                    self.log_in()
                        .await
                        .map_err(|error| error.context("Cannot log in to Salesforce"))?
                }
            };

            let url = format!("{org}/services/data/v{}{path}", self.version);
            let headers = HeaderMap::from_iter([
                (AUTHORIZATION, authorization.clone()),
                (ACCEPT, HeaderValue::from_static("application/json")),
            ]);
            self.access = Some((org, authorization));

            let reply = self
                .client
                .send(Method::GET, &url, headers, Bytes::new())
                .await?;
            let date = reply
                .header("date")
                .and_then(|date| jiff::fmt::rfc2822::parse(date).ok());
            self.clock = date
                .map(|date| (date.timestamp(), Instant::now()))
                .or(self.clock);
            self.usage = reply.header("sforce-limit-info").and_then(parse_api_usage);
            if reply.status != 401 || has_just_logged_in {
                return Ok(reply);
            }
            self.access = None;
        }
    }

    /// Returns the org's URL and the `Authorization` header for it.
    async fn log_in(&self) -> Result<(String, HeaderValue)> {
        let form = match &self.grant {
            Grant::Form(form) => form.clone(),
            Grant::Jwt {
                keystore,
                password,
                claims,
            } => {
                let keystore = keystore.clone();
                let password = password.clone();
                let mut claims = claims.clone();
                claims["exp"] = json!(self.now().as_second() + ASSERTION_SECONDS);
                let sign = move || {
                    let store = std::fs::read(&keystore)
                        .map_err(|error| format!("cannot be read: {error}"));
                    store
                        .and_then(|store| sign_jwt(&store, password.as_deref(), &claims))
                        .map_err(|reason| format!("{keystore} {reason}"))
                };

                let assertion = tokio::task::spawn_blocking(sign)
                    .await
                    .map_err(ConnectError::failed)?
                    .map_err(ConnectError::config)?;
                url::form(&[
                    ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"),
                    ("assertion", assertion.expose()),
                ])
            }
        };

        let has_password = form.starts_with("grant_type=password&");
        let headers = HeaderMap::from_iter([(
            CONTENT_TYPE,
            HeaderValue::from_static("application/x-www-form-urlencoded"),
        )]);

        let reply = self
            .client
            .send(
                Method::POST,
                &format!("{}/services/oauth2/token", self.login_url),
                headers,
                form.into(),
            )
            .await?;

        let json = reply.json();
        let text = |name: &str| json[name].as_str().unwrap_or_default();
        let detail = format!("{} {}", text("error"), text("error_description"));
        match reply.status.as_u16() {
            200 => {}
            400 | 401 => {
                let message = format!("{}; check {CREDENTIALS_HINT}", reply.describe(&detail));
                let error = ConnectError::config(message).with_slow_restart();
                // Salesforce locks a user after a few wrong passwords.
                let may_lock = has_password && detail.contains("authentication failure");
                return Err(if may_lock { error.permanent() } else { error });
            }
            _ => return Err(reply.error(&detail, CREDENTIALS_HINT)),
        }

        // Never send the token in clear text, unless the login itself was.
        let is_safe =
            |org: &String| org.starts_with("https://") || self.login_url.starts_with("http://");
        match url::parse_base(text("instance_url"))
            .ok()
            .filter(is_safe)
            .filter(|_| !text("access_token").is_empty())
        {
            Some(org) => Ok((org, bearer(text("access_token"))?)),
            None => Err(ConnectError::failed(reply.describe(
                "the response lacks an access_token, or an instance_url with TLS",
            ))),
        }
    }
}

/// Parses `api-usage=25/5000, per-app-api-usage=…`.
fn parse_api_usage(header: &str) -> Option<(u64, u64)> {
    let (used, limit) = header
        .split([',', ';'])
        .find_map(|part| part.trim().strip_prefix("api-usage="))?
        .split_once('/')?;
    used.parse().ok().zip(limit.parse().ok())
}

pub(crate) fn error_code(reply: &Reply) -> String {
    reply.json()[0]["errorCode"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

pub(crate) fn response_error(reply: &Reply) -> ConnectError {
    let code = error_code(reply);
    let json = reply.json();
    // Keep only the last line, because the earlier lines echo the query.
    let detail = format!(
        "{code} {}",
        json[0]["message"]
            .as_str()
            .unwrap_or_default()
            .lines()
            .last()
            .unwrap_or_default()
    );
    match code.as_str() {
        "NOT_FOUND" => ConnectError::failed(
            reply.describe(&detail)
                + "; check salesforce.object, salesforce.version and the user's rights",
        ),
        _ => reply.error(&detail, CREDENTIALS_HINT),
    }
}
