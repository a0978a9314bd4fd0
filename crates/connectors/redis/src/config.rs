//! Maps the config keys of the two Redis connector classes to common settings.

use std::fmt::{self, Display};
use std::time::Duration;

use ottla_connect_api::ConfigType::{Boolean, Int, List, Long, Password, String as Text};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConfigProblem};
use ottla_security::settings::Settings;
use ottla_wire::common::address::{BracketMode, split_host_port};
use percent_encoding::percent_decode_str;

const PORT: u16 = 6379;
const NO_CLUSTER: &str = "the sink writes to one server, so put a proxy in front of a cluster";

/// The longest time to live in seconds. Redis rejects one that overflows as milliseconds.
pub(crate) const MAX_TTL_SECONDS: i64 = 1 << 40;

const SHARED_KEYS: &[ConfigKey] = &[
    ConfigKey::new("redis.username", Text, "The user of Redis's ACLs."),
    ConfigKey::new("redis.password", Password, "The password."),
    ConfigKey::new("redis.charset", Text, "The encoding of strings.")
        .default("UTF-8")
        .fixed("strings are written as UTF-8"),
    ConfigKey::new(
        "redis.connection.attempts",
        Int,
        "How often a task tries a write before it fails.",
    )
    .default("3")
    .at_least(1),
    ConfigKey::new(
        "redis.connection.retry.delay.ms",
        Int,
        "The wait between those tries.",
    )
    .default("2000")
    .at_least(0),
];

const TYPED_SINK_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "redis.uri",
        Password,
        "The server, as redis://USER:PASSWORD@HOST:PORT/DATABASE, or rediss:// for TLS.",
    ),
    ConfigKey::new("redis.host", Text, "The host, if redis.uri is absent.").default("localhost"),
    ConfigKey::new("redis.port", Int, "The port, if redis.uri is absent.")
        .default("6379")
        .between(1, 65535),
    ConfigKey::new(
        "redis.timeout",
        Long,
        "The longest wait for the server, in seconds.",
    )
    .default("60")
    .between(1, 86_400),
    ConfigKey::new("redis.tls", Boolean, "Whether to use TLS.").default("false"),
    ConfigKey::new(
        "redis.cacert",
        Text,
        "A PEM file with the authorities to trust instead of the system's.",
    ),
    ConfigKey::new(
        "redis.key.cert",
        Text,
        "A PEM file with the client's certificate.",
    ),
    ConfigKey::new("redis.key.file", Text, "A PEM file with the client's key."),
    ConfigKey::new(
        "redis.key.password",
        Password,
        "The password of the client's key.",
    ),
    ConfigKey::new("redis.type", Text, "What a record becomes.")
        .default("STREAM")
        .one_of(&["STRING", "HASH", "JSON", "STREAM", "LIST", "SET", "ZSET"]),
    ConfigKey::new(
        "redis.keyspace",
        Text,
        "The prefix of keys or the key of a collection, in which ${topic} stands for the topic.",
    )
    .default("${topic}"),
    ConfigKey::new(
        "redis.separator",
        Text,
        "What stands between the keyspace and the record's key.",
    )
    .default(":"),
    ConfigKey::new(
        "redis.key.ttl",
        Long,
        "The seconds after which a key expires, or -1 for never.",
    )
    .default("-1")
    .between(-1, MAX_TTL_SECONDS),
    ConfigKey::new(
        "redis.multiexec",
        Boolean,
        "Whether each batch is a transaction.",
    )
    .default("false"),
    ConfigKey::new(
        "redis.wait.replicas",
        Int,
        "How many replicas must have a batch before it counts.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        "redis.wait.timeout",
        Long,
        "The longest wait for those replicas, in milliseconds.",
    )
    .default("1000")
    .at_least(1),
    ConfigKey::new(
        "redis.pool",
        Int,
        "The most connections of a task. It needs only one.",
    )
    .default("8")
    .at_least(1),
    ConfigKey::new(
        "redis.cluster",
        Boolean,
        "Whether the server is part of a Redis Cluster.",
    )
    .default("false")
    .fixed(NO_CLUSTER),
    ConfigKey::new(
        "redis.insecure",
        Boolean,
        "Whether any certificate is accepted.",
    )
    .default("false")
    .fixed("name the server's authority in redis.cacert instead"),
];

const PLAIN_SINK_KEYS: &[ConfigKey] = &[
    ConfigKey::new("redis.hosts", List, "The server, as HOST:PORT.").default("localhost:6379"),
    ConfigKey::new("redis.database", Int, "The number of the database.")
        .default("1")
        .at_least(0),
    ConfigKey::new(
        "redis.operation.timeout.ms",
        Long,
        "The longest wait for the server.",
    )
    .default("10000")
    .at_least(1),
    ConfigKey::new(
        "redis.socket.connect.timeout.ms",
        Int,
        "The longest wait for a connection.",
    )
    .default("10000")
    .at_least(1),
    ConfigKey::new("redis.ssl.enabled", Boolean, "Whether to use TLS.").default("false"),
    ConfigKey::new(
        "redis.ssl.truststore.path",
        Text,
        "A store with the authorities to trust instead of the system's.",
    ),
    ConfigKey::new(
        "redis.ssl.truststore.password",
        Password,
        "The password of the truststore.",
    ),
    ConfigKey::new(
        "redis.ssl.keystore.path",
        Text,
        "A store with the client's key and certificate.",
    ),
    ConfigKey::new(
        "redis.ssl.keystore.password",
        Password,
        "The password of the keystore.",
    ),
    ConfigKey::new("redis.client.mode", Text, "The kind of server.")
        .default("Standalone")
        .fixed(NO_CLUSTER),
    ConfigKey::new("redis.ssl.provider", Text, "Java's library for TLS.")
        .default("JDK")
        .fixed("ottla has its own TLS"),
    ConfigKey::new(
        "redis.auto.reconnect.enabled",
        Boolean,
        "Whether a task reconnects.",
    )
    .default("true")
    .fixed("it always does"),
    ConfigKey::new(
        "redis.request.queue.size",
        Int,
        "The most commands that wait.",
    )
    .default("2147483647")
    .fixed("one batch waits at most"),
    ConfigKey::new(
        "redis.socket.tcp.no.delay.enabled",
        Boolean,
        "Whether commands leave at once.",
    )
    .default("true")
    .fixed("they always do"),
    ConfigKey::new(
        "redis.socket.keep.alive.enabled",
        Boolean,
        "Whether TCP probes an idle connection.",
    )
    .default("false")
    .fixed("a task notices a lost connection at its next write"),
];

/// Pairs of a connector's TLS key and the equivalent Kafka property.
type TlsKeys = &'static [(&'static str, &'static str)];

const TYPED_TLS: TlsKeys = &[
    ("redis.cacert", "ssl.ca.location"),
    ("redis.key.cert", "ssl.certificate.location"),
    ("redis.key.file", "ssl.key.location"),
    ("redis.key.password", "ssl.key.password"),
];

const PLAIN_TLS: TlsKeys = &[
    ("redis.ssl.truststore.path", "ssl.truststore.location"),
    ("redis.ssl.truststore.password", "ssl.truststore.password"),
    ("redis.ssl.keystore.path", "ssl.keystore.location"),
    ("redis.ssl.keystore.password", "ssl.keystore.password"),
];

pub(crate) fn typed_keys() -> ConfigDef {
    ConfigDef::new(TYPED_SINK_KEYS).with_keys(SHARED_KEYS)
}

pub(crate) fn plain_keys() -> ConfigDef {
    ConfigDef::new(PLAIN_SINK_KEYS).with_keys(SHARED_KEYS)
}

pub(crate) struct Tls {
    pub(crate) settings: Settings,
    keys: TlsKeys,
}

impl Tls {
    /// Replaces Kafka's `ssl.*` property names in a message with the connector's key names.
    pub(crate) fn with_redis_keys(&self, message: &str) -> String {
        let message = message.replace("ssl.truststore.location", self.keys[0].0);
        self.keys
            .iter()
            .fold(message, |message, (own, kafka)| message.replace(kafka, own))
    }
}

pub(crate) struct Server {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) database: i64,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) tls: Option<Tls>,
    pub(crate) connect_limit: Duration,
    pub(crate) limit: Duration,
    pub(crate) attempts: usize,
    pub(crate) backoff: Duration,
    /// How many replicas must confirm a write, and within what time.
    pub(crate) replicas: (usize, Duration),
}

impl Server {
    fn new(config: &Config, host: &str, port: u16, limit: Duration) -> Server {
        Server {
            host: host.to_owned(),
            port,
            database: 0,
            user: config.optional("redis.username").map(str::to_owned),
            password: config.optional("redis.password").map(str::to_owned),
            tls: None,
            connect_limit: limit,
            limit,
            attempts: config.count("redis.connection.attempts"),
            backoff: config.millis("redis.connection.retry.delay.ms"),
            replicas: (0, Duration::ZERO),
        }
    }

    /// Parses the URI, and returns whether it enables TLS. Credentials in the config take
    /// precedence.
    fn read_uri(&mut self, text: &str) -> Option<bool> {
        let uri = redis::parse_redis_url(text)
            .filter(|uri| ["redis", "rediss"].contains(&uri.scheme()) && uri.query().is_none())?;
        let decoded = |text: &str| {
            Some(percent_decode_str(text).decode_utf8_lossy().into_owned())
                .filter(|text| !text.is_empty())
        };
        // Java's client treats user info without a colon as the password.
        let (user, password) = uri
            .password()
            .map_or(("", uri.username()), |password| (uri.username(), password));
        self.user = self.user.take().or(decoded(user));
        self.password = self.password.take().or(decoded(password));
        self.host = uri.host_str()?.trim_matches(['[', ']']).to_owned();
        self.port = uri.port().unwrap_or(PORT);
        self.database = Some(uri.path().trim_matches('/'))
            .filter(|path| !path.is_empty())
            .map_or(Ok(0), str::parse)
            .ok()?;
        uri.fragment().is_none().then_some(uri.scheme() == "rediss")
    }
}

/// Shows only the address, without credentials.
impl Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    String,
    Hash,
    Json,
    Stream,
    List,
    Set,
    SortedSet,
}

impl Kind {
    /// Returns the name that Redis's `TYPE` command reports.
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Hash => "hash",
            Kind::Json => "ReJSON-RL",
            Kind::Stream => "stream",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::SortedSet => "zset",
        }
    }

    /// Returns whether all records of a topic go to one key.
    pub(crate) fn is_collection(self) -> bool {
        !matches!(self, Kind::String | Kind::Hash | Kind::Json)
    }
}

pub(crate) struct Layout {
    pub(crate) kind: Kind,
    pub(crate) keyspace: String,
    pub(crate) separator: String,
    /// The default TTL in seconds, if the connector class supports one. Below 1 means no expiry.
    pub(crate) ttl: Option<i64>,
    pub(crate) is_atomic: bool,
}

/// Maps the TLS keys to Kafka's properties. Fails if they are set while TLS is disabled.
fn tls(
    config: &Config,
    switch: &str,
    is_on: bool,
    keys: TlsKeys,
) -> Result<Option<Tls>, ConfigProblem> {
    match keys
        .iter()
        .find(|(key, _)| !is_on && config.optional(key).is_some())
    {
        Some((key, _)) => Err(ConfigProblem::new(
            *key,
            format!("this key needs {switch}=true"),
        )),
        None => Ok(is_on.then(|| Tls {
            settings: keys
                .iter()
                .filter_map(|(key, kafka)| Some((*kafka, config.optional(key)?)))
                .collect(),
            keys,
        })),
    }
}

/// Parses the config of the connector class that has `redis.type`.
pub(crate) fn parse_typed_config(config: &Config) -> Result<(Server, Layout), ConfigProblem> {
    let port = u16::try_from(config.integer("redis.port")).unwrap_or(PORT);
    let mut server = Server::new(
        config,
        config.string("redis.host"),
        port,
        // The value is in seconds.
        config.millis("redis.timeout") * 1000,
    );
    let malformed = || {
        ConfigProblem::new(
            "redis.uri",
            "write it as redis://USER:PASSWORD@HOST:PORT/DATABASE, or with rediss:// for TLS",
        )
    };
    let asks_for_tls = config
        .optional("redis.uri")
        .map_or(Some(false), |uri| server.read_uri(uri))
        .ok_or_else(malformed)?;
    server.tls = tls(
        config,
        "redis.tls",
        asks_for_tls || config.boolean("redis.tls"),
        TYPED_TLS,
    )?;

    server.replicas = (
        config.count("redis.wait.replicas"),
        config.millis("redis.wait.timeout"),
    );

    let kind = match config.string("redis.type") {
        "STRING" => Kind::String,
        "HASH" => Kind::Hash,
        "JSON" => Kind::Json,
        "LIST" => Kind::List,
        "SET" => Kind::Set,
        "ZSET" => Kind::SortedSet,
        _ => Kind::Stream,
    };

    let [keyspace, separator] =
        ["redis.keyspace", "redis.separator"].map(|key| config.string(key).to_owned());
    if kind.is_collection() && keyspace.is_empty() {
        return Err(ConfigProblem::new(
            "redis.keyspace",
            "this type needs the key of its collection here",
        ));
    }

    Ok((
        server,
        Layout {
            kind,
            keyspace,
            separator,
            ttl: Some(config.integer("redis.key.ttl")),
            is_atomic: config.boolean("redis.multiexec"),
        },
    ))
}

pub(crate) fn parse_plain_config(config: &Config) -> Result<(Server, Layout), ConfigProblem> {
    let malformed = || ConfigProblem::new("redis.hosts", "name one server, as HOST:PORT");
    let [address] = config.list("redis.hosts") else {
        return Err(malformed());
    };

    let (host, port) = split_host_port(address, BracketMode::Optional).unwrap_or((address, "6379"));
    if host.contains(['/', '@']) {
        return Err(malformed());
    }

    let mut server = Server::new(
        config,
        host,
        port.parse().map_err(|_| malformed())?,
        config.millis("redis.operation.timeout.ms"),
    );
    server.database = config.integer("redis.database");
    server.connect_limit = config.millis("redis.socket.connect.timeout.ms");
    server.tls = tls(
        config,
        "redis.ssl.enabled",
        config.boolean("redis.ssl.enabled"),
        PLAIN_TLS,
    )?;

    Ok((
        server,
        Layout {
            kind: Kind::String,
            keyspace: String::new(),
            separator: String::new(),
            ttl: None,
            is_atomic: false,
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(key: &str, value: &str) -> Result<String, String> {
        let config = typed_keys()
            .parse(&[(key.to_owned(), value.to_owned())].into())
            .unwrap();
        let (server, _) = parse_typed_config(&config).map_err(|problem| problem.message)?;
        Ok(format!(
            "{server}/{} {:?} {:?} {}",
            server.database,
            server.user,
            server.password,
            server.tls.is_some()
        ))
    }

    #[test]
    fn parses_credentials_and_database_from_a_uri() {
        assert_eq!(
            read("redis.uri", "rediss://app:p%40ss@cache:1/2").unwrap(),
            r#"cache:1/2 Some("app") Some("p@ss") true"#
        );
        assert_eq!(
            read("redis.uri", "redis://secret@cache").unwrap(),
            r#"cache:6379/0 None Some("secret") false"#
        );
        assert!(
            !read("redis.uri", "redis://app:secret/x@cache")
                .unwrap_err()
                .contains("secret")
        );
    }

    #[test]
    fn a_certificate_without_tls_is_refused() {
        assert_eq!(
            read("redis.cacert", "ca.pem").unwrap_err(),
            "this key needs redis.tls=true"
        );
    }
}
