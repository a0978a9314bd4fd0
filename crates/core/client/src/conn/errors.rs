//! The errors of connections and requests, with messages for users.

use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{DecodeError, EncodeError, VersionRange};
use ottla_wire::protocol::error_code::ErrorCode;

const REFUSED: &str = "connection refused";
pub(super) const CLOSED_IN_HANDSHAKE: &str = "closed the connection during the TLS handshake";

/// Our texts for the socket errors that may go away by themselves.
pub(super) const SOCKET_ERRORS: [(ErrorKind, &str); 6] = [
    (ErrorKind::ConnectionRefused, REFUSED),
    (ErrorKind::ConnectionReset, "connection reset"),
    // Windows reports this where other systems report a reset.
    (ErrorKind::ConnectionAborted, "connection reset"),
    (ErrorKind::TimedOut, "timed out"),
    (ErrorKind::HostUnreachable, "host unreachable"),
    (ErrorKind::NetworkUnreachable, "network unreachable"),
];

/// Why a connection ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Disconnect {
    #[error("answers HTTP, not Kafka")]
    AnswersHttp,
    #[error("this port speaks TLS: set security.protocol=SSL or SASL_SSL")]
    AnswersTls,
    #[error(
        "closed the connection at once: it may require TLS (security.protocol=SSL), or it is not a \
         Kafka broker"
    )]
    ClosedAtOnce,
    #[error(
        "closed the connection at the first request: it may require a login \
         (security.protocol=SASL_PLAINTEXT or SASL_SSL)"
    )]
    ClosedAtFirstRequest,
    #[error("closed the connection")]
    ClosedByPeer,
    #[error("does not speak Kafka's protocol")]
    NotKafka,
    #[error("sent a response of {size} bytes, which exceeds the limit of {max}")]
    ResponseTooLarge { size: usize, max: usize },
    #[error("{0}")]
    Io(String),
    #[error("a request timed out")]
    RequestTimedOut,
    #[error("the client closed the connection")]
    ClosedHere,
    #[error(transparent)]
    Authentication(#[from] AuthenticationError),
    /// The broker refused a login for a reason that passes, such as a rate limit.
    #[error("accepts no login at the moment: {0}")]
    LoginThrottled(String),
    /// Renewing the session failed. A login on a new connection may still succeed.
    #[error("did not renew the SASL session: {0}")]
    ReauthenticationFailed(String),
    /// The node's cluster id differs from the expected id.
    #[error(
        "belongs to cluster {found}, not to cluster {expected}: check advertised.listeners and the \
         bootstrap servers"
    )]
    WrongCluster { expected: Box<str>, found: Box<str> },
    /// The client stopped waiting, because the other brokers no longer list this one.
    #[error("does not respond and has left the cluster")]
    LeftCluster,
}

impl Disconnect {
    /// Returns whether this is a transient socket failure. Not every [`Disconnect::Io`] is: that
    /// variant also reports an unavailable token and a port without TLS.
    pub fn is_transient(&self) -> bool {
        const SYSTEM_TEXTS: [&str; 2] = ["broken pipe", "connection "];

        match self {
            Disconnect::Io(reason) if reason.starts_with(CLOSED_IN_HANDSHAKE) => true,
            Disconnect::Io(reason) => SOCKET_ERRORS
                .iter()
                .map(|(_, text)| text)
                .chain(&SYSTEM_TEXTS)
                .any(|start| reason.to_lowercase().starts_with(start)),
            other => matches!(
                other,
                Disconnect::ClosedAtOnce
                    | Disconnect::ClosedByPeer
                    | Disconnect::RequestTimedOut
                    | Disconnect::LeftCluster
                    | Disconnect::LoginThrottled(_)
                    | Disconnect::ReauthenticationFailed(_)
            ),
        }
    }
}

/// A TLS or SASL failure, which is not retriable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthenticationError {
    /// The TLS handshake has failed.
    #[error("{0}")]
    Tls(String),
    /// The client or the broker does not support the SASL mechanism.
    #[error("{0}")]
    Mechanism(String),
    /// The password or the token is wrong.
    #[error("{0}")]
    Login(String),
    #[error("this port takes no login: set security.protocol=PLAINTEXT or SSL")]
    NotExpected,
    /// The client lacks credentials, such as a Kerberos ticket, so it did not try to authenticate.
    #[error("{0}")]
    Credentials(String),
}

impl AuthenticationError {
    /// Returns the name of the exception that Kafka's client throws.
    pub fn exception(&self) -> &'static str {
        match self {
            AuthenticationError::Tls(_) => "SslAuthenticationException",
            AuthenticationError::Mechanism(_) => ErrorCode::UnsupportedSaslMechanism.exception(),
            AuthenticationError::Login(_) | AuthenticationError::Credentials(_) => {
                ErrorCode::SaslAuthenticationFailed.exception()
            }
            AuthenticationError::NotExpected => ErrorCode::IllegalSaslState.exception(),
        }
    }
}

/// Why a connection could not be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    #[error("the name cannot be resolved: {0}")]
    Resolve(String),
    #[error("{0}")]
    Io(String),
    #[error("no answer within {} ms", .0.as_millis())]
    TimedOut(Duration),
    #[error("{0}")]
    Disconnected(Disconnect),
    /// The broker responded to ApiVersions with an error.
    #[error("{}", .0.message())]
    Refused(ErrorCode),
    #[error("does not speak Kafka's protocol: {0}")]
    Malformed(DecodeError),
}

impl From<Disconnect> for ConnectError {
    fn from(reason: Disconnect) -> ConnectError {
        ConnectError::Disconnected(reason)
    }
}

impl ConnectError {
    pub(crate) fn authentication(&self) -> Option<&AuthenticationError> {
        match self {
            ConnectError::Disconnected(Disconnect::Authentication(error)) => Some(error),
            _ => None,
        }
    }

    pub(crate) fn is_throttled(&self) -> bool {
        matches!(
            self,
            ConnectError::Disconnected(Disconnect::LoginThrottled(_))
        )
    }

    /// Returns whether the error is permanent: the peer responded, but is not a usable broker.
    fn is_final(&self) -> bool {
        match self {
            ConnectError::Disconnected(Disconnect::Authentication(_)) => true,
            ConnectError::Disconnected(reason) => {
                matches!(
                    reason,
                    Disconnect::AnswersHttp
                        | Disconnect::AnswersTls
                        | Disconnect::NotKafka
                        | Disconnect::ClosedAtOnce
                )
            }
            ConnectError::Malformed(_) => true,
            ConnectError::Resolve(_)
            | ConnectError::Io(_)
            | ConnectError::TimedOut(_)
            | ConnectError::Refused(_) => false,
        }
    }
}

/// A failed connection attempt to one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectFailure {
    /// `host:port`, as the configuration or a broker gives it.
    pub server: String,
    /// The address that the name resolved to.
    pub address: Option<SocketAddr>,
    pub error: ConnectError,
}

impl ConnectFailure {
    pub(crate) fn is_wrong_cluster(&self) -> bool {
        matches!(
            self.error,
            ConnectError::Disconnected(Disconnect::WrongCluster { .. })
        )
    }
}

impl fmt::Display for ConnectFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let port = self
            .server
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse::<u16>().ok());
        match self.address {
            Some(address) if port.is_some_and(|port| port != address.port()) => {
                write!(f, "{} (via {address}): {}", self.server, self.error)
            }
            Some(address) if address.to_string() != self.server => {
                write!(f, "{} ({}): {}", self.server, address.ip(), self.error)
            }
            _ => write!(f, "{}: {}", self.server, self.error),
        }
    }
}

/// Every address that was tried, and why it failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConnectFailures {
    /// Never empty.
    pub failures: Vec<ConnectFailure>,
}

impl ConnectFailures {
    /// Returns the first failure of a TLS handshake or of a login.
    pub fn authentication(&self) -> Option<&AuthenticationError> {
        self.failures
            .iter()
            .find_map(|failure| failure.error.authentication())
    }

    /// Returns whether every address failed with a non-retriable error.
    pub fn is_final(&self) -> bool {
        self.failures.iter().all(|failure| failure.error.is_final())
    }

    /// Returns whether a broker is running there, but limits the rate of logins.
    pub(crate) fn is_throttled(&self) -> bool {
        self.failures
            .iter()
            .any(|failure| failure.error.is_throttled())
    }

    /// Returns whether no process listens at any of the addresses.
    pub fn is_refused(&self) -> bool {
        self.failures
            .iter()
            .all(|failure| matches!(&failure.error, ConnectError::Io(reason) if reason == REFUSED))
    }
}

impl fmt::Display for ConnectFailures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("could not connect to ")?;
        for (number, failure) in self.failures.iter().enumerate() {
            write!(f, "{}{failure}", if number == 0 { "" } else { "; " })?;
        }
        Ok(())
    }
}

/// Why a request got no usable response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("{peer} {reason}")]
    Disconnected {
        peer: SocketAddr,
        reason: Disconnect,
    },
    #[error("{peer} did not answer {} within {} ms", api.name(), timeout.as_millis())]
    TimedOut {
        peer: SocketAddr,
        api: ApiKey,
        timeout: Duration,
    },
    #[error(
        "the broker {peer} does not support {} at any version this client speaks ({}){}",
        api.name(),
        Versions(*ours),
        BrokerVersions(*theirs)
    )]
    UnsupportedVersion {
        peer: SocketAddr,
        api: ApiKey,
        ours: VersionRange,
        theirs: Option<VersionRange>,
    },
    /// The request uses a field that the negotiated version does not support.
    #[error("the broker speaks {} version {version}, which {}", api.name(), MissingFeature(error))]
    Encode {
        api: ApiKey,
        version: i16,
        error: EncodeError,
    },
    #[error("{peer} sent a malformed {} response: {error}", api.name())]
    Decode {
        peer: SocketAddr,
        api: ApiKey,
        error: DecodeError,
    },
    /// The client's [`ChangeGuard`](crate::ChangeGuard) blocked the request.
    #[error("{reason}")]
    Guarded { api: ApiKey, reason: String },
}

impl RequestError {
    /// Returns whether the request could not be sent because the broker is too old for it.
    pub fn is_unsupported_version(&self) -> bool {
        matches!(
            self,
            RequestError::UnsupportedVersion { .. } | RequestError::Encode { .. }
        )
    }
}

/// Displays which feature of a request the negotiated version lacks.
struct MissingFeature<'a>(&'a EncodeError);

impl fmt::Display for MissingFeature<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            EncodeError::FieldNotInVersion {
                field: "group_instance_id",
                ..
            } => f.write_str("does not support usage of config group.instance.id"),
            error => write!(f, "cannot carry this request: {error}"),
        }
    }
}

struct Versions(VersionRange);

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.0.min, self.0.max)
    }
}

struct BrokerVersions(Option<VersionRange>);

impl fmt::Display for BrokerVersions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .map_or(Ok(()), |range| write!(f, "; it speaks {}", Versions(range)))
    }
}
