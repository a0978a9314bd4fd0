//! PostgreSQL connections: address, TLS, authentication and error classification.

mod errors;
mod tls;

use std::time::Duration;

use ottla_connect_api::{ConnectError, Result};
use ottla_security::secret::Secret;
use ottla_security::stream::Stream;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio_postgres::{Client, NoTls};

pub(crate) use self::errors::{from_driver_error, has_code, server_error};
pub(crate) use self::tls::{SslMode, TlsOptions};

/// Detects a dead peer after about a minute.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(5));

#[derive(Clone)]
pub(crate) struct Options {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) database: String,
    pub(crate) user: String,
    pub(crate) password: Option<Secret>,
    pub(crate) application_name: String,
    /// Arguments for the server's process, such as `-c search_path=shop`.
    pub(crate) server_options: Option<String>,
    pub(crate) tls: TlsOptions,
    /// The total timeout for connecting, the TLS handshake and authentication.
    pub(crate) connect_timeout: Duration,
    pub(crate) tcp_keepalive: bool,
}

impl Options {
    pub(crate) fn new(host: &str, port: u16, database: &str, user: &str) -> Options {
        Options {
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            database: database.to_owned(),
            user: user.to_owned(),
            password: None,
            application_name: "ottla".to_owned(),
            server_options: None,
            tls: TlsOptions::default(),
            connect_timeout: Duration::from_secs(10),
            tcp_keepalive: true,
        }
    }

    pub(crate) fn server(&self) -> String {
        let (open, close) = if self.host.contains(':') {
            ("[", "]")
        } else {
            ("", "")
        };
        format!("PostgreSQL at {open}{}{close}:{}", self.host, self.port)
    }

    /// Connects. Dropping the client closes the connection even mid-query, which enables timeouts.
    pub(crate) async fn connect(&self) -> Result<Connection> {
        let mut config = tokio_postgres::Config::new();
        config
            .user(&self.user)
            .dbname(&self.database)
            .application_name(&self.application_name);
        config.ssl_mode(tokio_postgres::config::SslMode::Disable);
        if let Some(password) = &self.password {
            config.password(password.expose());
        }

        if let Some(options) = &self.server_options {
            config.options(options);
        }

        let login = async {
            config
                .connect_raw(self.secure(self.dial().await?).await?, NoTls)
                .await
                .map_err(|error| from_driver_error(&error))
        };
        let (client, connection) = self.with_login_timeout(login).await?;

        let driver = tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(
                    "a connection to PostgreSQL has ended: {}",
                    from_driver_error(&error)
                );
            }
        });
        Ok(Connection { client, driver })
    }

    pub(crate) async fn dial(&self) -> Result<TcpStream> {
        let socket = ottla_sys::connect::to_host(self.host.as_str(), self.port)
            .await
            .map_err(ConnectError::retriable)?;
        socket.set_nodelay(true).map_err(ConnectError::retriable)?;
        if self.tcp_keepalive {
            SockRef::from(&socket)
                .set_tcp_keepalive(&KEEPALIVE)
                .map_err(ConnectError::retriable)?;
        }
        Ok(socket)
    }

    /// Negotiates TLS, if any, and returns the stream for the startup message.
    pub(crate) async fn secure(&self, socket: impl Stream + 'static) -> Result<Box<dyn Stream>> {
        self.tls.negotiate(socket, &self.host).await
    }

    /// Runs a login within the timeout, and names the server in its errors.
    pub(crate) async fn with_login_timeout<T>(
        &self,
        login: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let timed_out = |_| {
            Err(ConnectError::retriable(format!(
                "it has not answered within {:?}",
                self.connect_timeout
            )))
        };
        let result = tokio::time::timeout(self.connect_timeout, login)
            .await
            .unwrap_or_else(timed_out);
        result.map_err(|error| error.context(format_args!("cannot connect to {}", self.server())))
    }
}

pub(crate) struct Connection {
    pub(crate) client: Client,
    driver: tokio::task::JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

pub(crate) fn quoted(name: &str) -> String {
    postgres_protocol::escape::escape_identifier(name)
}
