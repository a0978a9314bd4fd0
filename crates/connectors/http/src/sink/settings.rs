//! Maps the config keys of Confluent's and Aiven's HTTP sinks to common settings.

use std::ops::RangeInclusive;
use std::time::Duration;

use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{HeaderMap, Method};
use ottla_connect_api::{Config, ConfigDef, ConfigKey};
use ottla_connector_kit::bad_records::OnBadRecord;
use ottla_connector_kit::batches::reports_responses;
use ottla_connector_kit::client::{Client, basic_auth};
use ottla_connector_kit::keys::{
    ConfigResult, choice, default_only, flag, number, problem, secret, text, with_reporter_keys,
};
use ottla_connector_kit::proxy::ProxyKeys;
use ottla_connector_kit::retries::Retries;
use ottla_connector_kit::tls::client_tls;

use super::oauth::{Oauth, OauthKeys};
use super::template::Template;

const SHARED_KEYS: &[ConfigKey] = &[
    text("batch.prefix", "The text before the records of a batch."),
    text("batch.suffix", "The text after the records of a batch."),
    text(
        "batch.separator",
        "The text between the records of a batch.",
    ),
    number(
        "retry.backoff.ms",
        "3000",
        0,
        "The pause before the first retry. It doubles with each one.",
    ),
    text("oauth2.client.id", "The client that asks for a token."),
    secret("oauth2.client.secret", "The secret of that client."),
    text("oauth2.client.scope", "The scope of the token."),
];

const CONFLUENT: &[ConfigKey] = &[
    text(
        "http.api.url",
        "The URL. Its path and query may hold ${topic}, ${key} and ${FIELD}.",
    )
    .required(),
    choice(
        "request.method",
        &["POST", "PUT", "PATCH"],
        "The method of the requests.",
    ),
    choice(
        "request.body.format",
        &["string", "json"],
        "Whether a value is sent as its text or as JSON.",
    ),
    secret(
        "headers",
        "The headers of each request, as NAME:VALUE|NAME:VALUE.",
    ),
    secret("sensitive.headers", "More headers, in the same form."),
    text("header.separator", "The text between two headers.").default("|"),
    number("batch.max.size", "1", 1, "The most records in a request."),
    text(
        "batch.key.pattern",
        "Records share a request only if this text, with its variables, is the same for them.",
    ),
    flag(
        "batch.json.as.array",
        "true",
        "Whether the JSON of a request is an array.",
    ),
    choice(
        "behavior.on.null.values",
        &["ignore", "delete", "log", "fail"],
        "What a record without a value does.",
    ),
    choice(
        "behavior.on.error",
        &["fail", "log", "ignore"],
        "What a record does that the server refuses.",
    ),
    number("max.retries", "10", 0, "How often a request is repeated."),
    text(
        "retry.on.status.codes",
        "The statuses at which a request is repeated, such as 408,429,500-.",
    ),
    number(
        "http.connect.timeout.ms",
        "30000",
        1,
        "The time limit of a connection.",
    ),
    number(
        "http.request.timeout.ms",
        "30000",
        1,
        "The time limit of a request.",
    ),
    choice(
        "auth.type",
        &["NONE", "BASIC", "OAUTH2"],
        "How the connector logs in.",
    ),
    text("connection.user", "The user, for BASIC."),
    secret("connection.password", "The password, for BASIC."),
    text("oauth2.token.url", "The URL of the issuer of tokens."),
    choice(
        "oauth2.client.auth.mode",
        &["header", "url"],
        "Whether the client's secret goes into a header or into the form.",
    ),
    text(
        "oauth2.token.property",
        "The field of the issuer's response that holds the token.",
    )
    .default("access_token"),
    flag(
        "https.host.verifier.enabled",
        "true",
        "Whether the server's certificate must have its name.",
    ),
    default_only(
        "oauth2.jwt.enabled",
        "false",
        "only a client secret is supported",
    ),
    default_only(
        "report.errors.as",
        "error_string",
        "errors.deadletterqueue.topic.name gets the records that fail",
    ),
    default_only("regex.patterns", "", "change records with a transform"),
];

const AIVEN: &[ConfigKey] = &[
    text("http.url", "The URL.").required(),
    choice(
        "http.authorization.type",
        &["none", "static", "oauth2"],
        "How the connector logs in.",
    ),
    secret(
        "http.headers.authorization",
        "The value of Authorization, for static.",
    ),
    text("http.headers.content.type", "The value of Content-Type."),
    secret(
        "http.headers.additional",
        "More headers, as NAME:VALUE,NAME:VALUE.",
    ),
    text(
        "http.ssl.truststore.location",
        "The file of the authorities to trust. The default is the system's.",
    ),
    secret(
        "http.ssl.truststore.password",
        "The password of the truststore.",
    ),
    text(
        "oauth2.access.token.url",
        "The URL of the issuer of tokens.",
    ),
    choice(
        "oauth2.client.authorization.mode",
        &["header", "url"],
        "Whether the client's secret goes into a header or into the form.",
    ),
    text(
        "oauth2.response.token.property",
        "The field of the issuer's response that holds the token.",
    )
    .default("access_token"),
    flag(
        "batching.enabled",
        "false",
        "Whether records share requests.",
    ),
    number("batch.max.size", "500", 1, "The most records in a request."),
    number("max.retries", "1", 0, "How often a request is repeated."),
    number(
        "http.timeout",
        "30",
        1,
        "The time limit of a request, in seconds.",
    ),
    choice(
        "decimal.format",
        &["BASE64", "NUMERIC"],
        "How JSON holds a decimal.",
    ),
    default_only(
        "oauth2.grant.type",
        "client_credentials",
        "only client credentials are supported",
    ),
    default_only(
        "http.ssl.trust.all.certs",
        "false",
        "put the server's certificate into http.ssl.truststore.location",
    ),
];

const PROXY: ProxyKeys = ProxyKeys {
    address: "http.proxy.host",
    port: Some("http.proxy.port"),
    user: "http.proxy.user",
    password: "http.proxy.password",
};

pub(super) fn confluent_keys() -> ConfigDef {
    with_reporter_keys(
        ConfigDef::new(CONFLUENT)
            .with_keys(&PROXY.keys())
            .with_keys(SHARED_KEYS)
            .with_keys(ottla_connector_kit::tls_keys!("https.")),
    )
}

pub(super) fn aiven_keys() -> ConfigDef {
    ConfigDef::new(AIVEN)
        .with_keys(&PROXY.keys())
        .with_keys(SHARED_KEYS)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// Structs are sent in the format of Java's `toString`.
    Text,
    Json,
    /// A string is sent as it is, and a struct as JSON.
    TextOrJson,
}

pub(super) struct Settings {
    pub(super) client: Client,
    pub(super) url: Template,
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    pub(super) oauth: Option<Oauth>,
    /// The config keys to mention if authentication fails.
    pub(super) login_keys: &'static str,
    pub(super) format: Format,
    pub(super) has_numeric_decimals: bool,
    pub(super) batch_size: usize,
    pub(super) batch_key: Option<Template>,
    /// The prefix, record separator and suffix of a request body.
    pub(super) framing: [String; 3],
    pub(super) on_null: String,
    pub(super) on_error: OnBadRecord,
    pub(super) retries: Retries,
    pub(super) reports: bool,
    /// If `None`, requests are retried on overload and server errors.
    pub(super) retried_statuses: Option<Vec<RangeInclusive<u16>>>,
}

impl Settings {
    pub(super) fn from_confluent(config: &Config) -> ConfigResult<Settings> {
        let mut headers = HeaderMap::new();
        for key in ["headers", "sensitive.headers"] {
            add_headers(
                &mut headers,
                key,
                &mut config
                    .string(key)
                    .split(config.optional("header.separator").unwrap_or("|")),
            )?;
        }

        let format = if config.string("request.body.format") == "json" {
            Format::Json
        } else {
            Format::Text
        };
        let content_type = if format == Format::Json {
            "application/json"
        } else {
            "text/plain; charset=UTF-8"
        };
        headers
            .entry(CONTENT_TYPE)
            .or_insert(HeaderValue::from_static(content_type));

        let login = config.string("auth.type");
        match (login, config.optional("connection.user")) {
            ("BASIC", Some(user)) => {
                _ = headers.insert(
                    AUTHORIZATION,
                    basic_auth(user, config.string("connection.password")),
                )
            }
            ("BASIC", None) => return Err(problem("connection.user", "auth.type=BASIC needs it")),
            _ => {}
        }

        let oauth = OauthKeys {
            url: "oauth2.token.url",
            mode: "oauth2.client.auth.mode",
            property: "oauth2.token.property",
        };

        let [mut prefix, mut separator, mut suffix] = batch_delimiters(config, ["", ",", ""]);
        if format == Format::Json && config.boolean("batch.json.as.array") {
            if separator.trim() != "," {
                return Err(problem(
                    "batch.separator",
                    "an array is separated by commas: set batch.json.as.array=false",
                ));
            }
            // Brackets in the user's prefix serve as the array's brackets.
            if !prefix.trim_end().ends_with('[') {
                prefix = format!("{prefix}[");
                suffix = format!("]{suffix}");
            }
            separator = ",".to_owned();
        }

        let no_hostname_check = [("ssl.endpoint.identification.algorithm", "")];
        let tls = client_tls(
            config,
            "https.",
            if config.boolean("https.host.verifier.enabled") {
                &[]
            } else {
                &no_hostname_check
            },
        )?;

        let batch_key = config
            .optional("batch.key.pattern")
            .map(Template::parse)
            .transpose();
        Ok(Settings {
            client: Client::new(
                PROXY.read(config)?,
                tls,
                config.millis("http.connect.timeout.ms"),
                config.millis("http.request.timeout.ms"),
            ),
            url: Template::parse_url(config.string("http.api.url"))
                .map_err(|reason| problem("http.api.url", reason))?,
            method: config
                .string("request.method")
                .parse()
                .expect("one of the key's words"),
            headers,
            oauth: (login == "OAUTH2")
                .then(|| Oauth::new(config, &oauth))
                .transpose()?,
            login_keys: if login == "BASIC" {
                "connection.user and connection.password"
            } else {
                "auth.type and its keys"
            },
            format,
            has_numeric_decimals: true,
            batch_size: config.count("batch.max.size"),
            batch_key: batch_key.map_err(|reason| problem("batch.key.pattern", reason))?,
            framing: [prefix, separator, suffix],
            on_null: config.string("behavior.on.null.values").to_owned(),
            on_error: OnBadRecord::new(config, config.string("behavior.on.error")),
            retries: Retries::new(
                config.count("max.retries"),
                config.millis("retry.backoff.ms"),
            ),
            reports: reports_responses(config),
            retried_statuses: config
                .optional("retry.on.status.codes")
                .map(parse_status_ranges)
                .transpose()?,
        })
    }

    pub(super) fn from_aiven(config: &Config) -> ConfigResult<Settings> {
        let mut headers = HeaderMap::new();
        add_headers(
            &mut headers,
            "http.headers.additional",
            &mut config.string("http.headers.additional").split(','),
        )?;

        let login = config.string("http.authorization.type");
        if (login == "static") != config.optional("http.headers.authorization").is_some() {
            return Err(problem(
                "http.headers.authorization",
                "set it together with http.authorization.type=static",
            ));
        }

        for (name, key) in [
            (AUTHORIZATION, "http.headers.authorization"),
            (CONTENT_TYPE, "http.headers.content.type"),
        ] {
            if let Some(value) = config.optional(key) {
                headers.insert(
                    name,
                    HeaderValue::from_str(value)
                        .map_err(|_| problem(key, "a header cannot hold this value"))?,
                );
            }
        }

        let oauth = OauthKeys {
            url: "oauth2.access.token.url",
            mode: "oauth2.client.authorization.mode",
            property: "oauth2.response.token.property",
        };
        let is_batching = config.boolean("batching.enabled");
        let timeout = Duration::from_secs(config.count("http.timeout") as u64);

        Ok(Settings {
            client: Client::new(
                PROXY.read(config)?,
                client_tls(config, "http.", &[])?,
                timeout,
                timeout,
            ),
            url: Template::parse_url(config.string("http.url"))
                .map_err(|reason| problem("http.url", reason))?,
            method: Method::POST,
            headers,
            oauth: (login == "oauth2")
                .then(|| Oauth::new(config, &oauth))
                .transpose()?,
            login_keys: "http.authorization.type and its keys",
            format: Format::TextOrJson,
            has_numeric_decimals: config.string("decimal.format") == "NUMERIC",
            batch_size: if is_batching {
                config.count("batch.max.size")
            } else {
                1
            },
            batch_key: None,
            framing: if is_batching {
                batch_delimiters(config, ["", "\n", "\n"])
            } else {
                Default::default()
            },
            on_null: "fail".to_owned(),
            on_error: OnBadRecord::new(config, "fail"),
            retries: Retries::new(
                config.count("max.retries"),
                config.millis("retry.backoff.ms"),
            ),
            reports: false,
            retried_statuses: None,
        })
    }
}

/// Reads the raw values, because config parsing would trim newlines.
fn batch_delimiters(config: &Config, [prefix, separator, suffix]: [&str; 3]) -> [String; 3] {
    [
        ("batch.prefix", prefix),
        ("batch.separator", separator),
        ("batch.suffix", suffix),
    ]
    .map(|(key, default)| {
        config
            .originals()
            .get(key)
            .map_or(default, String::as_str)
            .to_owned()
    })
}

fn add_headers(
    headers: &mut HeaderMap,
    key: &str,
    lines: &mut dyn Iterator<Item = &str>,
) -> ConfigResult<()> {
    for (number, line) in (1..).zip(lines.filter(|line| !line.trim().is_empty())) {
        let parse = |(name, value): (&str, &str)| {
            name.trim()
                .parse::<HeaderName>()
                .ok()
                .zip(HeaderValue::from_str(value.trim()).ok())
        };
        let (name, value) = line
            .split_once(':')
            .and_then(parse)
            .ok_or_else(|| problem(key, &format!("header {number} is not NAME:VALUE")))?;

        if line.contains("${") {
            return Err(problem(
                key,
                &format!("the header {name} has a variable, which only the URL may have"),
            ));
        }

        if matches!(
            name.as_str(),
            "host" | "content-length" | "transfer-encoding"
        ) {
            return Err(problem(
                key,
                &format!("the connector sets the header {name} itself"),
            ));
        }

        headers
            .try_append(name, value)
            .map_err(|_| problem(key, "there are too many headers"))?;
    }

    Ok(())
}

/// Parses a list such as `404,408-429,500-`.
fn parse_status_ranges(text: &str) -> ConfigResult<Vec<RangeInclusive<u16>>> {
    let range = |item: &str| {
        let (from, to) = item.split_once('-').unwrap_or((item, item));
        let first = from.trim().parse().ok()?;
        let last = if to.trim().is_empty() {
            999
        } else {
            to.trim().parse().ok()?
        };
        let range = first..=last;
        Some(range).filter(|range| !range.is_empty())
    };
    let ranges = text.split(',').map(range).collect::<Option<_>>();
    ranges.ok_or_else(|| {
        problem(
            "retry.on.status.codes",
            "expected statuses and ranges, such as 404,408-429,500-",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> ConfigResult<Settings> {
        let pairs = [("http.api.url", "http://h/")]
            .iter()
            .chain(pairs)
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Settings::from_confluent(&confluent_keys().parse(&pairs.collect()).unwrap())
    }

    #[test]
    fn batch_framing_follows_the_config() {
        let json = ("request.body.format", "JSON");
        assert_eq!(settings(&[json]).unwrap().framing, ["[", ",", "]"]);
        assert_eq!(
            settings(&[json, ("batch.prefix", "{\"a\":["), ("batch.suffix", "]}")])
                .unwrap()
                .framing,
            ["{\"a\":[", ",", "]}"]
        );
        assert_eq!(
            settings(&[("batch.separator", "\n")]).unwrap().framing,
            ["", "\n", ""]
        );
        assert_eq!(
            parse_status_ranges("404, 408-409,500-").unwrap(),
            [404..=404, 408..=409, 500..=999]
        );
    }

    #[test]
    fn a_problem_names_its_key_and_shows_no_secret() {
        for wrong in [
            ("http.api.url", "http://u:s3cret@h"),
            ("headers", "a:b|s3cret"),
            ("retry.on.status.codes", "5-4"),
        ] {
            let problem = settings(&[wrong]).err().unwrap();
            assert!(
                problem.key == wrong.0 && !problem.message.contains("s3cret"),
                "{problem:?}"
            );
        }
    }
}
