//! A node's metrics port, which serves only [`crate::endpoint`].
//!
//! Invariant: scrapes never slow down the server's clients, so the port allows only a few
//! connections, each with one request.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use hyper::{Method, Request, Response, StatusCode};
use ottla_security::secret::Secret;
use ottla_security::tls::ServerTls;

use crate::browsers::AllowedHosts;
use crate::endpoint::{CAN_STOP, Failure, MonitoredServer, Pending, probe_response, text_response};
use crate::exposition::Format;
use crate::http_server::{self, Api, Limits, Listener, Options, Sockets};
use crate::logins::{Logins, Users};
use crate::routes::{READS, Rules};

const MAX_CONNECTIONS: usize = 16;
const LIMITS: Limits = Limits {
    connections: MAX_CONNECTIONS,
    keeps_alive: false,
    read_timeout: Duration::from_secs(5),
    body_bytes: 4096,
    all_bodies_bytes: 1 << 16,
};

/// The TLS and authentication settings for `/metrics`.
#[derive(Clone, Debug, Default)]
pub struct MetricsSecurity {
    pub tls: Option<Arc<ServerTls>>,
    /// `USERNAME:PASSWORD`, for HTTP's basic authentication.
    pub login: Option<Secret>,
    /// The host part of the metrics listener's address.
    pub host: Option<String>,
}

struct MetricsApi(Arc<dyn MonitoredServer>);

/// Serves the port until the future is dropped.
pub fn serve(
    observed: Arc<dyn MonitoredServer>,
    guard: MetricsSecurity,
    sockets: impl Into<Sockets>,
) -> Pending<'static, ()> {
    let logins = guard.login.map(|login| {
        let mut users = Users::default();
        let (user, password) = login.expose().split_once(':').unwrap_or_default();
        users.add(user, Secret::new(password));
        Logins::allow_any_role("metrics", users)
    });
    let key = "a password for the metrics, with which any name is allowed";
    let names = AllowedHosts {
        own: Vec::from_iter(guard.host),
        key,
        include_private: true,
        pages: None,
    };
    let listeners = vec![Listener {
        sockets: sockets.into(),
        tls: guard.tls,
    }];

    let options = Options {
        name: "metrics",
        names,
        logins,
        cors: None,
        limits: LIMITS,
    };

    http_server::serve(
        Arc::new(MetricsApi(observed)),
        options,
        listeners,
        Box::pin(std::future::pending()),
    )
}

impl Api for MetricsApi {
    /// All other paths are `/can-stop`, or only return the list of endpoints.
    fn rules(&self, _: &Method, path: &str) -> Option<Rules> {
        (path != crate::endpoint::METRICS && !crate::endpoint::is_probe(path))
            .then_some(READS.open())
    }

    fn is_probe(&self, path: &str) -> bool {
        path == CAN_STOP || crate::endpoint::is_probe(path)
    }

    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>> {
        // The HTTP server itself answers `/metrics` and the other probes.
        if request.method() == Method::GET
            && request.uri().path() == CAN_STOP
            && let Some(waiting) = self.0.wait_until_can_stop()
        {
            return Box::pin(async move { probe_response(waiting.await) });
        }

        Box::pin(std::future::ready(match request.uri().path() {
            _ if !matches!(*request.method(), Method::GET | Method::HEAD) => {
                text_response(StatusCode::METHOD_NOT_ALLOWED, "only GET")
            }
            "/" => text_response(StatusCode::OK, "/metrics /health /serving /ready"),
            _ => text_response(
                StatusCode::NOT_FOUND,
                "not found; there are /metrics, /health, /serving and /ready",
            ),
        }))
    }

    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes> {
        if status != StatusCode::UNAUTHORIZED {
            return text_response(status, message);
        }
        let mut response = text_response(status, "/metrics needs the right user name and password");
        response.headers_mut().insert(
            WWW_AUTHENTICATE,
            HeaderValue::from_static("Basic realm=\"metrics\", charset=\"UTF-8\""),
        );
        response
    }

    fn refusal_without_tls(&self) -> (StatusCode, &'static str) {
        (StatusCode::FORBIDDEN, "/metrics needs TLS: use https")
    }
}

impl MonitoredServer for MetricsApi {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        self.0.metrics(format)
    }

    fn unhealthy(&self) -> Option<&'static str> {
        self.0.unhealthy()
    }

    fn not_serving(&self) -> Option<&'static str> {
        self.0.not_serving()
    }

    fn unready(&self) -> Option<String> {
        self.0.unready()
    }

    fn report(&self, failure: Failure) {
        self.0.report(failure);
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

    use super::*;

    struct Server {
        /// The failure reasons for the health, serving and readiness probes.
        objections: [Option<&'static str>; 3],
        failures: UnboundedSender<Failure>,
    }

    impl MonitoredServer for Server {
        fn metrics(&self, format: Format) -> Pending<'_, String> {
            Box::pin(async move { format!("{format:?}\n") })
        }

        fn unhealthy(&self) -> Option<&'static str> {
            self.objections[0]
        }

        fn not_serving(&self) -> Option<&'static str> {
            self.objections[1]
        }

        fn unready(&self) -> Option<String> {
            self.objections[2].map(str::to_owned)
        }

        fn report(&self, failure: Failure) {
            let _ = self.failures.send(failure);
        }
    }

    async fn start(
        objections: [Option<&'static str>; 3],
    ) -> (SocketAddr, UnboundedReceiver<Failure>) {
        let sockets = http_server::bind("localhost", 0, "")
            .await
            .expect("a free port");
        let address = sockets.local_addr().expect("an address");
        let (failures, reported) = mpsc::unbounded_channel();
        tokio::spawn(serve(
            Arc::new(Server {
                objections,
                failures,
            }),
            MetricsSecurity::default(),
            sockets,
        ));
        (address, reported)
    }

    /// Returns the status and the body of the response, such as `200 ok`.
    async fn ask(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.expect("connected");
        stream
            .write_all(format!("{request} HTTP/1.1\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .expect("sent");
        let mut response = String::new();
        stream
            .read_to_string(&mut response)
            .await
            .expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        format!(
            "{} {}",
            head.split(' ').nth(1).expect("a status"),
            body.trim_end()
        )
    }

    #[tokio::test]
    async fn every_address_of_localhost_is_served_and_taken() {
        let port = start([None; 3]).await.0.port();
        let addresses = tokio::net::lookup_host(("localhost", port)).await;

        for address in addresses.expect("resolved") {
            // `localhost` may resolve to `::1` on a machine without IPv6.
            if std::net::TcpListener::bind((address.ip(), 0)).is_ok() {
                assert_eq!(ask(address, "GET /health").await, "200 ok");
                let second = http_server::bind(&address.ip().to_string(), port, "").await;
                assert!(matches!(second, Err(http_server::BindError::InUse(_))));
            }
        }
    }

    #[tokio::test]
    async fn a_server_is_ready_only_if_it_is_healthy_too() {
        for (objections, expected) in [
            ([None, None, None], ["200 ok", "200 ok", "200 ok"]),
            (
                [None, None, Some("behind")],
                ["200 ok", "200 ok", "503 behind"],
            ),
            (
                [None, Some("starting"), Some("behind")],
                ["200 ok", "503 starting", "503 starting"],
            ),
            (
                [Some("broken"), None, None],
                ["503 broken", "503 broken", "503 broken"],
            ),
        ] {
            let (address, _) = start(objections).await;
            assert_eq!(
                [
                    ask(address, "GET /health").await,
                    ask(address, "GET /serving").await,
                    ask(address, "GET /ready").await
                ],
                expected
            );
            assert_eq!(ask(address, "GET /metrics").await, "200 Text");
        }
    }

    #[tokio::test]
    async fn a_malformed_request_is_reported_and_the_endpoint_continues() {
        let (address, mut reported) = start([None; 3]).await;
        assert_eq!(ask(address, "not a request").await, "400 ");
        assert!(matches!(
            reported.recv().await,
            Some(Failure::Connection(..))
        ));
        assert_eq!(ask(address, "POST /metrics").await, "405 only GET");
    }

    #[tokio::test]
    async fn idle_connections_are_evicted_for_a_probe() {
        let (address, mut reported) = start([None; 3]).await;
        let mut silent = Vec::new();
        for _ in 0..MAX_CONNECTIONS {
            silent.push(TcpStream::connect(address).await.expect("connected"));
        }
        assert_eq!(ask(address, "GET /health").await, "200 ok");
        assert!(matches!(reported.recv().await, Some(Failure::Evicted(_))));
        assert_eq!(silent[0].read(&mut [0; 1]).await.expect("closed"), 0);
    }
}
