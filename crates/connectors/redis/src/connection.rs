//! A Redis connection with timeouts, and the classification of the server's errors.

use std::time::Duration;

use ottla_connect_api::{ConnectError, Result};
use ottla_security::tls::ClientTls;
use ottla_security::transport::{TlsStream, Transport, tls_error};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Pipeline, RedisConnectionInfo, ServerError, Value};
use tokio::task::JoinHandle;

use crate::config::Server;

pub(crate) struct Connection {
    client: MultiplexedConnection,
    driver: JoinHandle<()>,
    limit: Duration,
}

impl Connection {
    /// Connects, logs in and selects the database.
    pub(crate) async fn open(server: &Server) -> Result<Connection> {
        let transport = tokio::time::timeout(server.connect_limit, connect(server))
            .await
            .map_err(|_| timeout_error(server.connect_limit))??;
        let info = RedisConnectionInfo::default().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let (read, write) = transport.into_split();
        let (client, driver) =
            MultiplexedConnection::new_with_config(&info, tokio::io::join(read, write), config)
                .await
                .map_err(ConnectError::retriable)?;
        let mut connection = Connection {
            client,
            driver: tokio::spawn(driver),
            limit: server.limit,
        };

        let mut login = Pipeline::new();
        if server.user.is_some() || server.password.is_some() {
            login
                .cmd("AUTH")
                .arg(&server.user)
                .arg(server.password.as_deref().unwrap_or_default());
        }

        if server.database != 0 {
            login.cmd("SELECT").arg(server.database);
        }

        // Ping only without credentials, to detect required auth. A write-only user cannot ping.
        if login.is_empty() {
            login.cmd("PING");
        }

        for reply in connection.send(&login).await? {
            if let Value::ServerError(error) = reply {
                return Err(server_error(&error));
            }
        }

        Ok(connection)
    }

    /// Returns a reply for each command. Some may be errors.
    pub(crate) async fn send(&mut self, pipeline: &Pipeline) -> Result<Vec<Value>> {
        self.send_within(pipeline, self.limit).await
    }

    async fn send_within(&mut self, pipeline: &Pipeline, limit: Duration) -> Result<Vec<Value>> {
        let replies = tokio::time::timeout(
            limit,
            self.client
                .send_packed_commands(pipeline, 0, pipeline.len()),
        )
        .await;
        replies
            .map_err(|_| timeout_error(limit))?
            .map_err(|error| ConnectError::retriable(format!("the connection has failed: {error}")))
    }

    pub(crate) async fn wait_for_replicas(&mut self, server: &Server) -> Result<()> {
        let (wanted, limit) = server.replicas;
        if wanted == 0 {
            return Ok(());
        }
        let mut wait = Pipeline::new();
        wait.cmd("WAIT")
            .arg(wanted)
            .arg(limit.as_millis().to_string());
        match self.send_within(&wait, self.limit + limit).await?.first() {
            Some(Value::Int(count))
                if usize::try_from(*count).is_ok_and(|count| count >= wanted) =>
            {
                Ok(())
            }
            Some(Value::ServerError(error)) => Err(server_error(error)),
            _ => Err(ConnectError::retriable(
                "fewer replicas than redis.wait.replicas acknowledged in time",
            )),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

async fn connect(server: &Server) -> Result<Transport> {
    let unreachable = |error| ConnectError::retriable(format!("cannot connect: {error}"));
    let socket = ottla_sys::connect::to_host(server.host.as_str(), server.port)
        .await
        .map_err(unreachable)?;
    socket.set_nodelay(true).map_err(unreachable)?;

    // Otherwise the OS keeps sending an abandoned batch, which could overwrite later ones.
    socket.set_zero_linger().map_err(unreachable)?;
    let Some(options) = &server.tls else {
        return Ok(Transport::Plain(socket));
    };

    let settings = options.settings.clone();
    let tls = tokio::task::spawn_blocking(move || ClientTls::new(&settings))
        .await
        .map_err(ConnectError::failed)?;
    let tls = tls.map_err(|error| ConnectError::config(options.with_redis_keys(&error.0)))?;

    match TlsStream::connect(socket, &server.host, &tls).await {
        Ok(stream) => Ok(Transport::Tls(stream)),
        Err(error) => match tls_error(&error) {
            Some(cause) => Err(ConnectError::config(
                options.with_redis_keys(&tls.explain(cause)),
            )),
            None => Err(unreachable(error)),
        },
    }
}

fn timeout_error(limit: Duration) -> ConnectError {
    ConnectError::retriable(format!(
        "it has not answered within {} ms",
        limit.as_millis()
    ))
}

pub(crate) fn server_error(error: &ServerError) -> ConnectError {
    // Strip the echoed command arguments, which may include a password.
    let details = error
        .details()
        .unwrap_or_default()
        .split(", with args")
        .next()
        .unwrap_or_default();
    let message = format!("{} {}", error.code(), details.trim_end_matches('.'));

    match error.code() {
        "LOADING" | "BUSY" | "OOM" | "READONLY" | "MASTERDOWN" | "MISCONF" | "NOREPLICAS"
        | "TRYAGAIN" => ConnectError::retriable(message),
        "NOAUTH" | "WRONGPASS" => ConnectError::config(format!(
            "{message}; check redis.username and redis.password"
        ))
        .with_slow_restart(),
        "MOVED" | "ASK" | "CLUSTERDOWN" => ConnectError::config(format!(
            "{message}; the sink cannot write to a Redis Cluster"
        )),
        _ if details.contains("JSON.SET") && details.contains("unknown command") => {
            ConnectError::config(format!(
                "{message}; redis.type=JSON needs Redis 8 or the module RedisJSON"
            ))
        }
        _ => ConnectError::failed(message),
    }
}
