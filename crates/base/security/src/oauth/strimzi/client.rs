//! Gets tokens as Strimzi's `JaasClientOauthLoginCallbackHandler` does.
//!
//! Differs: the JAAS config overrides environment variables and selects the grant type, so that a
//! variable meant for another program cannot change the identity. Options about token content are
//! ignored, because only the broker validates it.

use std::path::PathBuf;

use super::options::{CLIENT_OPTIONS, EnvPrecedence, Options};
use crate::http::Form;
use crate::jaas::LoginModule;
use crate::java_class::LOGIN_HANDLER;
use crate::oauth::retriever::{self, JWT_BEARER_ASSERTION, Retriever};
use crate::oauth::token_source::TokenSource;
use crate::oauth::{TOKEN_URL, issuer};
use crate::percent::form_encode;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::text_file;

const HANDLER: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";

/// The credentials, in Strimzi's order of precedence.
const CREDENTIALS: [&str; 8] = [
    "access.token.location",
    "access.token",
    "refresh.token.location",
    "refresh.token",
    "password.grant.username",
    "client.secret",
    "client.assertion.location",
    "client.assertion",
];

pub(crate) fn is_named(settings: &Settings) -> bool {
    settings.text(LOGIN_HANDLER.key) == Some(HANDLER)
}

/// Returns the token source, and the login module with SASL extensions renamed to Kafka's form.
pub(crate) fn build_token_source(
    settings: &Settings,
    module: &LoginModule,
) -> Result<(TokenSource, LoginModule), SettingError> {
    // Ignore the environment if Kafka's own properties are set, so it cannot redirect the secret.
    let has_kafka_properties = settings
        .text(TOKEN_URL)
        .or(retriever::client_id(settings, module))
        .is_some();

    let options = Options::read(
        settings,
        module,
        &[CLIENT_OPTIONS],
        if has_kafka_properties {
            EnvPrecedence::Ignored
        } else {
            EnvPrecedence::Yields
        },
    )?;

    let in_jaas = CREDENTIALS
        .into_iter()
        .find(|name| module.text(&format!("oauth.{name}")).is_some());
    let credential = in_jaas.or_else(|| {
        CREDENTIALS
            .into_iter()
            .find(|name| options.text(name).is_some())
    });
    let (mut settings, mut module) = options.to_kafka_settings(settings, module)?;
    settings.set(LOGIN_HANDLER.key, "");

    for (name, kafka_name) in [
        ("client.id", "clientId"),
        ("client.secret", "clientSecret"),
        ("scope", "scope"),
        ("audience", "oauth.audience"),
    ] {
        module.options.extend(
            options
                .text(name)
                .map(|value| (kafka_name.to_owned(), Secret::new(value))),
        );
    }

    match credential.and_then(|name| Some((name, options.text(name)?))) {
        Some(("access.token", token)) => {
            return Ok((TokenSource::fixed(Secret::new(token)), module));
        }
        Some(("access.token.location", path)) => {
            settings.set(TOKEN_URL, format!("file:{}", path.replace('%', "%25")))
        }
        _ => match options.text("token.endpoint.uri") {
            Some(url) => settings.set(TOKEN_URL, url),
            None if settings.text(TOKEN_URL).is_some() => {}
            None => {
                return Err(options.error(
                    "token.endpoint.uri",
                    "is missing: set it, or oauth.access.token",
                ));
            }
        },
    }

    let tokens = TokenSource::with_retriever(&settings, &module, &|| {
        retriever(&settings, &module, &options, credential)
    })?;
    Ok((tokens, module))
}

fn retriever(
    settings: &Settings,
    module: &LoginModule,
    options: &Options,
    credential: Option<&str>,
) -> Result<Retriever, SettingError> {
    let mut retriever = match credential.filter(|name| *name != "client.secret") {
        Some(name) => retriever_for_grant(settings, module, options, name)?,
        None => Retriever::new(settings, module)?,
    };
    // Strimzi lets an option replace the name of the `client_credentials` grant.
    for (name, value) in &mut retriever.form.fields {
        if let ("grant_type", "client_credentials", Some(grant)) = (
            *name,
            value.as_str(),
            options.text("client.credentials.grant.type"),
        ) {
            *value = form_encode(grant);
        }
    }

    options.configure_endpoint(&mut retriever.endpoint)?;

    const MAX_EXPIRY: &str = "max.token.expiry.seconds";

    // In Strimzi, a number below 1 turns the limit off.
    if options.text(MAX_EXPIRY).is_some_and(|text| text != "-1") {
        match options.number(MAX_EXPIRY)? {
            Some(1..60) => return Err(options.error(MAX_EXPIRY, "must be at least 60")),
            Some(seconds @ 60..) => retriever.max_lifetime_ms = i64::from(seconds) * 1000,
            _ => {}
        }
    }

    Ok(retriever)
}

/// Returns the retriever for a refresh token, a user's password or an assertion.
fn retriever_for_grant(
    settings: &Settings,
    module: &LoginModule,
    options: &Options,
    credential: &str,
) -> Result<Retriever, SettingError> {
    let required = |name| {
        options.raw(name).ok_or_else(|| {
            options.error(
                name,
                &format!("is missing, and oauth.{credential} needs it"),
            )
        })
    };

    let id = required("client.id")?.trim();
    let secret = options.text("client.secret");
    // `field` is the form field that carries the credential's value.
    let (grant, field, secret, mut fields) = match credential.trim_end_matches(".location") {
        "refresh.token" => (
            "refresh_token",
            "refresh_token",
            secret,
            vec![("client_id", id)],
        ),
        "password.grant.username" => (
            "password",
            "username",
            secret.or(Some("")),
            vec![("password", required("password.grant.password")?)],
        ),
        _ => {
            let kind = options
                .text("client.assertion.type")
                .unwrap_or(JWT_BEARER_ASSERTION);
            (
                "client_credentials",
                "client_assertion",
                None,
                vec![("client_id", id), ("client_assertion_type", kind)],
            )
        }
    };
    fields.insert(0, ("grant_type", grant));

    fields.extend(
        ["scope", "audience"]
            .into_iter()
            .filter_map(|name| Some((name, options.text(name)?))),
    );

    let value = required(credential)?.trim();
    let file = credential
        .ends_with(".location")
        .then(|| (field, PathBuf::from(value)));
    match &file {
        // Read the file now only to report a wrong path early.
        Some((_, path)) => drop(
            text_file::read_text(path)
                .map_err(|problem| options.error(credential, &format!("is wrong: {problem}")))?,
        ),
        None => fields.push((field, value)),
    }

    let form = Form {
        headers: secret
            .map(|secret| retriever::basic_auth_header(&form_encode(id), &form_encode(secret)))
            .into_iter()
            .collect(),
        fields: fields
            .into_iter()
            .map(|(name, value)| (name, form_encode(value)))
            .collect(),
    };

    let endpoint = issuer::endpoint(settings, module, TOKEN_URL, "sasl.login")?;
    Ok(Retriever {
        endpoint,
        form,
        assertion: None,
        file,
        max_lifetime_ms: i64::MAX,
    })
}
