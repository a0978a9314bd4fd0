//! The config keys, mostly taken from Confluent's Salesforce Bulk API source.

use jiff::civil::Date;
use ottla_connect_api::{Config, ConfigDef, ConfigKey};
use ottla_connector_kit::keys::{
    ConfigResult, choice, default_only, flag, list, number, problem, secret, text,
    with_confluent_keys,
};
use ottla_connector_kit::proxy::ProxyKeys;
use ottla_connector_kit::tls_keys;
use ottla_wire::common::topic_name;

const KEYS: &[ConfigKey] = &[
    text(
        "salesforce.object",
        "The object to read, such as Account or Invoice__c.",
    )
    .required()
    .check(|name| match is_soql_identifier(name) {
        true => Ok(()),
        false => Err("expected the API name of one object".to_owned()),
    }),
    text(
        "kafka.topic",
        "The topic. ${_ObjectType} stands for the object.",
    )
    .required(),
    flag(
        "kafka.topic.lowercase",
        "true",
        "Whether the topic's name is put into lower case.",
    ),
    text(
        "salesforce.instance",
        "The URL at which the connector logs in.",
    )
    .default("https://login.salesforce.com"),
    choice(
        "salesforce.grant.type",
        &["PASSWORD", "CLIENT_CREDENTIALS", "JWT_BEARER"],
        "How the connector logs in.",
    ),
    secret(
        "salesforce.consumer.key",
        "The consumer key of the connected app.",
    ),
    secret(
        "salesforce.consumer.secret",
        "The consumer secret of the connected app.",
    ),
    text("salesforce.username", "The user."),
    secret("salesforce.password", "The user's password."),
    secret("salesforce.password.token", "The user's security token."),
    text(
        "salesforce.jwt.keystore.path",
        "The file with the RSA key for JWT_BEARER, in JKS, PKCS12 or PEM.",
    ),
    secret(
        "salesforce.jwt.keystore.password",
        "The password of that file and of its key.",
    ),
    text("salesforce.version", "The version of the API.")
        .default("62.0")
        .check(|version| match version.strip_suffix(".0") {
            Some(major)
                if major.bytes().all(|byte| byte.is_ascii_digit())
                    && major.parse::<u16>().is_ok_and(|major| major >= 51) =>
            {
                Ok(())
            }
            _ => Err("expected 51.0 or a later version".to_owned()),
        }),
    text(
        "salesforce.since",
        "Reads only rows that have changed on this day or later.",
    )
    .check(|day| match day.parse::<Date>() {
        Ok(day) if day.year() >= 1700 => Ok(()),
        _ => Err("expected a day such as 2026-01-31".to_owned()),
    }),
    number(
        "poll.interval.ms",
        "10000",
        1,
        "The pause after a query that has found no more rows.",
    ),
    number(
        "salesforce.delay.ms",
        "60000",
        0,
        "How old a change must be to be read, so that no open transaction is passed.",
    ),
    number(
        "salesforce.api.usage.max.percent",
        "90",
        1,
        "The share of the org's daily requests above which the connector pauses.",
    )
    .between(1, 100),
    number(
        "salesforce.api.limit.backoff.ms",
        "600000",
        1,
        "The pause at that share, and at the org's limit.",
    ),
    number(
        "batch.max.rows",
        "2000",
        1,
        "The most rows in a query. Salesforce returns at most 2,000.",
    ),
    list(
        "salesforce.string.fields",
        "The fields to read as strings, because their values do not fit their declared types.",
    ),
    flag(
        "tombstones.on.delete",
        "false",
        "Whether a record without a value follows that of a deleted row.",
    ),
    number(
        "connection.timeout",
        "150000",
        1,
        "The time limit of a request, in milliseconds.",
    ),
    number(
        "request.max.retries.time.ms",
        "900000",
        0,
        "How long a request is repeated while Salesforce is away.",
    ),
    default_only(
        "curl.logging",
        "false",
        "requests are not logged, because they hold secrets",
    ),
];

pub(crate) const PROXY: ProxyKeys = ProxyKeys {
    address: "http.proxy",
    port: None,
    user: "http.proxy.user",
    password: "http.proxy.password",
};

pub(crate) fn config_def() -> ConfigDef {
    with_confluent_keys(
        ConfigDef::new(KEYS)
            .with_keys(&PROXY.keys())
            .with_keys(tls_keys!("salesforce.")),
    )
}

/// Returns whether a string is safe as a name or id in SOQL, which cannot quote names.
pub(crate) fn is_soql_identifier(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

pub(crate) fn topic(config: &Config) -> ConfigResult<String> {
    let topic = config
        .string("kafka.topic")
        .replace("${_ObjectType}", config.string("salesforce.object"));
    topic_name::validate(&topic).map_err(|reason| problem("kafka.topic", &reason))?;
    Ok(if config.boolean("kafka.topic.lowercase") {
        topic.to_lowercase()
    } else {
        topic
    })
}
