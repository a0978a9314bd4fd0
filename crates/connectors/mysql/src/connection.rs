//! MySQL and MariaDB connections: options, TLS, timeouts and error classification.

use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::time::Duration;

use mysql_async::{ClientIdentity, Conn, DriverError, Error, IoError, OptsBuilder, SslOpts};
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_jdbc::mysql_code;
use ottla_security::secret::Secret;
use ottla_security::text_file::read_text;

/// The largest packet of the protocol. A row in the binlog may exceed `max_allowed_packet`.
pub(crate) const MAX_PACKET_BYTES: usize = 1 << 30;
const KEEPALIVE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TlsMode {
    Disabled,
    /// Uses TLS if the server offers it, without certificate verification.
    #[default]
    Preferred,
    /// Requires TLS, without certificate verification.
    Required,
    /// Verifies the server's certificate chain.
    VerifyCa,
    /// Also verifies the host name.
    VerifyIdentity,
}

impl TlsMode {
    /// Parses the mode names of the MySQL and MariaDB drivers, ignoring case.
    pub(crate) fn parse(word: &str) -> Option<TlsMode> {
        Some(match word.to_ascii_lowercase().replace('-', "_").as_str() {
            "disabled" | "disable" => TlsMode::Disabled,
            "preferred" => TlsMode::Preferred,
            "required" | "trust" => TlsMode::Required,
            "verify_ca" => TlsMode::VerifyCa,
            "verify_identity" | "verify_full" => TlsMode::VerifyIdentity,
            _ => return None,
        })
    }
}

/// The server's address and credentials. The files are in PEM format.
#[derive(Clone)]
pub(crate) struct Options {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) user: String,
    pub(crate) password: Secret,
    pub(crate) database: Option<String>,
    pub(crate) tls: TlsMode,
    /// The CA certificates to trust instead of the default roots.
    pub(crate) truststore: Option<PathBuf>,
    /// The client's key and certificates.
    pub(crate) keystore: Option<PathBuf>,
    pub(crate) connect_timeout: Duration,
    /// Statements that each connection runs first, in this order.
    pub(crate) init: Vec<String>,
    /// The largest packet in either direction. The default is the server's `max_allowed_packet`.
    pub(crate) max_packet: Option<usize>,
}

impl Options {
    pub(crate) fn new(host: &str, port: u16, user: &str, password: &str) -> Options {
        Options {
            host: host.to_owned(),
            port,
            user: user.to_owned(),
            password: Secret::new(password),
            database: None,
            tls: TlsMode::default(),
            truststore: None,
            keystore: None,
            connect_timeout: Duration::from_secs(30),
            init: Vec::new(),
            max_packet: None,
        }
    }

    /// Connects and logs in. The connection's character set is utf8mb4.
    pub(crate) async fn connect(&self) -> Result<Conn> {
        let options = self.clone();
        let doing = format!("cannot connect to {self}");
        let tls = tokio::task::spawn_blocking(move || options.tls_options())
            .await
            .map_err(ConnectError::failed)??;
        let attempts = async {
            match Conn::new(self.driver_options(tls)).await {
                Err(Error::Driver(DriverError::NoClientSslFlagFromServer))
                    if self.tls == TlsMode::Preferred =>
                {
                    Conn::new(self.driver_options(None)).await
                }
                result => result,
            }
        };
        with_timeout(self.connect_timeout, attempts)
            .await
            .map_err(|error| error.context(doing))
    }

    fn driver_options(&self, tls: Option<SslOpts>) -> OptsBuilder {
        OptsBuilder::default()
            .ip_or_hostname(self.host.trim_start_matches('[').trim_end_matches(']'))
            .tcp_port(self.port)
            .user(Some(&self.user))
            .pass(Some(self.password.expose()))
            .db_name(self.database.as_ref())
            // Otherwise the driver switches to the server's Unix socket path, which may belong to a
            // different server if the address is a tunnel.
            .prefer_socket(false)
            .tcp_keepalive(Some(KEEPALIVE))
            .max_allowed_packet(self.max_packet)
            .ssl_opts(tls)
            // The sink needs the count of matched rows, not changed rows.
            .client_found_rows(true)
            // The driver runs init statements in reverse order.
            .init(self.init.iter().rev().collect())
    }

    fn tls_options(&self) -> Result<Option<SslOpts>> {
        if self.tls == TlsMode::Disabled {
            return Ok(None);
        }

        let mut tls = SslOpts::default()
            .with_danger_accept_invalid_certs(matches!(
                self.tls,
                TlsMode::Preferred | TlsMode::Required
            ))
            .with_danger_skip_domain_validation(self.tls != TlsMode::VerifyIdentity);

        if let Some(path) = &self.truststore {
            tls = tls
                .with_root_certs(vec![read_pem(path, "CERTIFICATE")?.into()])
                .with_disable_built_in_roots(true);
        }

        if let Some(path) = &self.keystore {
            let pem = read_pem(path, "PRIVATE KEY")?;
            tls =
                tls.with_client_identity(Some(ClientIdentity::new(pem.clone().into(), pem.into())));
        }

        Ok(Some(tls))
    }
}

/// Shows only the address, without credentials.
impl Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

fn read_pem(path: &Path, label: &str) -> Result<Vec<u8>> {
    const PKCS12_HINT: &str =
        "openssl pkcs12 -in STORE -nodes -out FILE.pem converts a PKCS12 store";
    match read_text(path) {
        Ok(text) if text.contains(&format!("{label}-----")) && !text.contains("ENCRYPTED") => {
            Ok(text.into_bytes())
        }
        Ok(_) => Err(ConnectError::config(format!(
            "{} has no unencrypted {label} in the format PEM: {PKCS12_HINT}",
            path.display()
        ))),
        Err(error) => Err(ConnectError::config(format!(
            "cannot read {} as PEM: {error}",
            path.display()
        ))),
    }
}

/// Awaits a driver call with a timeout, after which the connection must be dropped.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    call: impl Future<Output = mysql_async::Result<T>>,
) -> Result<T> {
    match tokio::time::timeout(limit, call).await {
        Ok(result) => result.map_err(|error| classify(&error)),
        Err(_) => Err(timed_out(limit)),
    }
}

pub(crate) fn timed_out(limit: Duration) -> ConnectError {
    ConnectError::retriable(format!(
        "the server has not answered for {} ms",
        limit.as_millis()
    ))
}

pub(crate) fn code(error: &Error) -> Option<u16> {
    match error {
        Error::Server(error) => Some(error.code),
        _ => None,
    }
}

/// Converts a driver error. `Data` means that a row's values are at fault.
pub(crate) fn classify(error: &Error) -> ConnectError {
    match error {
        Error::Server(server) => {
            let message = format!("{} {}", server.message, mysql_code(server.code));
            match server.code {
                1045 | 1698 => {
                    ConnectError::config(format!("{message}: check the user and the password"))
                        .with_slow_restart()
                }
                1044 | 1142 | 1143 | 1227 => {
                    ConnectError::config(format!("{message}: grant the user that privilege"))
                }
                // Unknown database, host not allowed, expired password, locked account, or TLS
                // required.
                1049 | 1130 | 1820 | 1862 | 3118 | 3159 | 4151 => ConnectError::config(message),
                // Transient errors: too many connections, shutdown, broken connection, lock
                // timeout, deadlock, read-only during failover, or killed statement.
                1040
                | 1053
                | 1152
                | 1158..=1161
                | 1203
                | 1205
                | 1213
                | 1226
                | 1290
                | 1317
                | 1836
                | 1927
                | 4031 => ConnectError::retriable(message),
                // Constraint violations (NOT NULL, unique, foreign key, CHECK) and invalid values.
                1048 | 1062 | 1216 | 1217 | 1264 | 1265 | 1292 | 1364 | 1366 | 1367 | 1406
                | 1416 | 1451 | 1452 | 1526 | 1586 | 1690 | 3140 | 3819 | 4025 => {
                    ConnectError::data(message)
                }
                _ => ConnectError::failed(message),
            }
        }
        Error::Io(IoError::Tls(tls)) => {
            ConnectError::config(format!("failed to set up TLS: {tls}"))
        }
        Error::Io(IoError::Io(io)) if io.to_string().contains("certificate") => {
            ConnectError::config(format!(
                "TLS failed: {io}: check the truststore, the keystore and the host's name"
            ))
        }
        Error::Io(IoError::Io(io)) => ConnectError::retriable(io),
        Error::Driver(DriverError::ConnectionClosed) => {
            ConnectError::retriable("the server has closed the connection")
        }
        Error::Driver(DriverError::NoClientSslFlagFromServer) => {
            ConnectError::config("the server does not offer TLS, which the TLS mode requires")
        }
        Error::Driver(DriverError::UnknownAuthPlugin { name }) => ConnectError::config(format!(
            "the user logs in with {name}, which is not supported: use caching_sha2_password or \
             mysql_native_password"
        )),
        Error::Driver(driver) => ConnectError::failed(driver),
        Error::Other(_) | Error::Url(_) => ConnectError::failed(error),
    }
}

pub(crate) fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

#[cfg(test)]
mod tests {
    use mysql_async::ServerError;
    use ottla_connect_api::ErrorKind;

    use super::*;

    #[test]
    fn only_row_errors_are_skippable() {
        let kind = |code| {
            classify(&Error::Server(ServerError {
                code,
                message: String::new(),
                state: String::new(),
            }))
            .kind()
        };
        assert_eq!(
            [1045, 1213, 1406, 1146].map(kind),
            [
                ErrorKind::Config,
                ErrorKind::Retriable,
                ErrorKind::Data,
                ErrorKind::Failed
            ]
        );
    }

    #[test]
    fn quoted_names_cannot_inject_sql() {
        assert_eq!(quote("a`; DROP TABLE b"), "`a``; DROP TABLE b`");
    }
}
