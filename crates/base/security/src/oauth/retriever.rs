//! Gets a token from an issuer, using a client secret (RFC 6749) or an assertion (RFC 7523).
//! Sources: `ClientCredentialsJwtRetriever`, `JwtBearerJwtRetriever`, `JwtResponseParser`.
//!
//! Differs: the client does not validate the token, which need not be a JWT. librdkafka's
//! properties are also accepted.

use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use super::assertion::Assertion;
use super::jwt::Jwt;
use super::{TOKEN_URL, issuer};
use crate::http::{Endpoint, Form};
use crate::jaas::LoginModule;
use crate::java_class::{JWT_BEARER_RETRIEVER, JWT_RETRIEVER};
use crate::librdkafka::{self, JWT_BEARER_GRANT};
use crate::percent::form_encode;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::text_file;

pub(super) const JWT_BEARER_ASSERTION: &str =
    "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";

pub(super) struct Retriever {
    pub(super) endpoint: Endpoint,
    /// The form fields and headers common to all token requests.
    pub(super) form: Form,
    /// The form field name for the JWT assertion, and the assertion's source.
    pub(super) assertion: Option<(&'static str, Assertion)>,
    /// A form field whose value is reread from a file on each request.
    pub(super) file: Option<(&'static str, PathBuf)>,
    /// The upper bound on how long a token is used.
    pub(super) max_lifetime_ms: i64,
}

pub(super) struct Token {
    pub(super) value: Secret,
    pub(super) expires_at_ms: i64,
}

impl Retriever {
    pub(super) fn new(
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<Retriever, SettingError> {
        let endpoint = issuer::endpoint(settings, module, TOKEN_URL, "sasl.login")?;
        let client_id = client_id(settings, module);
        let mut form = Form {
            headers: Vec::new(),
            fields: vec![("grant_type", "client_credentials".to_owned())],
        };
        let mut encode: fn(&str) -> String = form_encode;

        let secret = settings.text(CLIENT_SECRET).or(module.text("clientSecret"));
        let secret = secret.or(settings.text("sasl.oauthbearer.client.secret"));
        // Kafka prefers an assertion to a secret. librdkafka has none for this grant.
        let prefers_secret = secret.is_some() && librdkafka::configures_oauth(settings);

        let assertion = if JWT_RETRIEVER.read(settings)? == Some(JWT_BEARER_RETRIEVER) {
            form.fields = vec![("grant_type", encode(JWT_BEARER_GRANT))];
            Some(("assertion", Assertion::new(settings)?))
        } else if Assertion::is_configured(settings) && !prefers_secret {
            form.fields
                .push(("client_assertion_type", encode(JWT_BEARER_ASSERTION)));
            form.fields
                .extend(client_id.map(|id| ("client_id", encode(id))));
            Some(("client_assertion", Assertion::new(settings)?))
        } else {
            // As in Kafka, this property also controls the URL encoding of the scope.
            if !settings.boolean("sasl.oauthbearer.header.urlencode", false)? {
                encode = str::to_owned;
            }

            let (id, secret) = client_id.zip(secret).ok_or_else(|| {
                settings.error(
                    TOKEN_URL,
                    format!("also set {CLIENT_ID} and {CLIENT_SECRET}"),
                )
            })?;
            form.headers
                .push(basic_auth_header(&encode(id), &encode(secret)));
            None
        };

        form.fields.extend(
            settings
                .text("sasl.oauthbearer.scope")
                .or(module.text("scope"))
                .map(|scope| ("scope", encode(scope))),
        );
        form.fields.extend(
            module
                .text("oauth.audience")
                .map(|audience| ("audience", form_encode(audience))),
        );
        Ok(Retriever {
            endpoint,
            form,
            assertion,
            file: None,
            max_lifetime_ms: i64::MAX,
        })
    }

    pub(super) async fn retrieve(&self, now_ms: i64) -> Result<Token, String> {
        let mut form = self.form.clone();
        if let Some((field, assertion)) = &self.assertion {
            form.fields
                .push((field, form_encode(assertion.create(now_ms)?.expose())));
        }

        if let Some((field, path)) = &self.file {
            form.fields
                .push((field, form_encode(text_file::read_text(path)?.trim())));
        }

        let body = self
            .endpoint
            .fetch(&form)
            .await
            .map_err(|problem| format!("cannot get a token from {problem}"))?;
        let token = parse_response(&body, now_ms, 0);
        let token = token.ok_or_else(|| {
            format!(
                "the response of {} has no access_token: check {TOKEN_URL}",
                self.endpoint
            )
        })?;
        Ok(Token {
            expires_at_ms: token
                .expires_at_ms
                .min(now_ms.saturating_add(self.max_lifetime_ms)),
            ..token
        })
    }
}

pub(super) fn client_id<'a>(settings: &'a Settings, module: &'a LoginModule) -> Option<&'a str> {
    settings
        .text(CLIENT_ID)
        .or(module.text("clientId"))
        .or(settings.text("sasl.oauthbearer.client.id"))
}

pub(super) fn basic_auth_header(id: &str, secret: &str) -> (&'static str, String) {
    (
        "authorization",
        format!("Basic {}", BASE64_STANDARD.encode(format!("{id}:{secret}"))),
    )
}

/// Parses a token response, using `default_lifetime_ms` if it has no expiry.
pub(super) fn parse_response(body: &str, now_ms: i64, default_lifetime_ms: i64) -> Option<Token> {
    let json: Value = serde_json::from_str(body).ok()?;
    let value = ["access_token", "id_token"]
        .iter()
        .filter_map(|name| json[name].as_str())
        .map(str::trim)
        .find(|value| !value.is_empty())?;
    let lifetime_ms = json["expires_in"]
        .as_i64()
        .map_or(default_lifetime_ms, |seconds| {
            seconds.max(0).saturating_mul(1000)
        });
    Some(Token::new(value, now_ms.saturating_add(lifetime_ms)))
}

impl Token {
    /// Creates a token. If it is a JWT, its `exp` claim overrides `expires_at_ms`.
    pub(super) fn new(value: &str, expires_at_ms: i64) -> Token {
        let claimed = Jwt::parse(value)
            .and_then(|jwt| jwt.time_ms("exp"))
            .unwrap_or_default();
        Token {
            value: Secret::new(value),
            expires_at_ms: claimed.unwrap_or(expires_at_ms),
        }
    }
}
