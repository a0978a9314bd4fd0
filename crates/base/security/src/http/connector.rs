//! Opens TCP and TLS connections for the HTTP client, directly or through a proxy.
//!
//! As in curl, a proxy that applies to a URL is the only route to it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use ottla_wire::common::java_options::JavaOptions;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::error::{HttpError, HttpErrorKind};
use super::progress::SendProgress;
use super::proxy::{Proxy, Socks};
use super::url::{host_and_port, is_secure};
use crate::settings::Settings;
use crate::stream::Stream;
use crate::tls::ClientTls;
use crate::transport::{self, TlsStream};

type ConnectFuture = Pin<Box<dyn Future<Output = Result<HttpConnection, HttpError>> + Send>>;

/// Whether connections are made directly or through a proxy.
#[derive(Clone, Debug)]
pub enum ProxyMode {
    Direct,
    /// Always connect through this explicitly configured proxy.
    Through(Proxy),
    Socks(Socks),
    /// Through the proxy of Java's system properties or of the environment, if one applies.
    OfEnvironment,
}

#[derive(Debug)]
pub(super) struct Connector {
    /// `None` until the system's CA certificates are first needed, because loading them is slow.
    pub(super) tls: Mutex<Option<Arc<ClientTls>>>,
    /// The hint in TLS errors on how to configure another CA.
    pub(super) tls_advice: Option<&'static str>,
    pub(super) way: ProxyMode,
    pub(super) connect_timeout: Duration,
    /// The TLS handshake timeout. If `None`, the handshake counts towards `connect_timeout`.
    pub(super) handshake_timeout: Option<Duration>,
}

impl Connector {
    /// Returns the `Proxy-Authorization` of a request that a proxy forwards without a tunnel.
    pub(super) fn proxy_login(&self, url: &Uri) -> Result<Option<String>, HttpError> {
        if is_secure(url) {
            return Ok(None);
        }
        Ok(self.proxy(url)?.and_then(|proxy| proxy.authorization()))
    }

    fn proxy(&self, url: &Uri) -> Result<Option<Proxy>, HttpError> {
        match &self.way {
            ProxyMode::Direct | ProxyMode::Socks(_) => Ok(None),
            ProxyMode::Through(proxy) => Ok(Some(proxy.clone())),
            ProxyMode::OfEnvironment => proxy_from_env(url),
        }
    }

    async fn open(&self, url: &Uri) -> Result<HttpConnection, HttpError> {
        let proxy = self.proxy(url)?;
        let connected = self.connect(url, proxy.as_ref()).await;

        let (host, _) = host_and_port(url).unwrap_or_default();
        connected.map_err(|error| match &proxy {
            Some(proxy) => proxy.explain(&error, host),
            None => error,
        })
    }

    /// Connects to the host of `url`, through `proxy` if given, and adds TLS for a secure URL.
    async fn connect(&self, url: &Uri, proxy: Option<&Proxy>) -> Result<HttpConnection, HttpError> {
        let (host, port) = host_and_port(url).unwrap_or_default();
        // Many proxies allow CONNECT only to port 443, so plain HTTP has no tunnel.
        let is_forwarded = proxy.is_some() && !is_secure(url);
        let open = async {
            if let ProxyMode::Socks(socks) = &self.way {
                return socks.tunnel(host, port).await;
            }
            match proxy {
                None => ottla_sys::connect::to_host(host, port)
                    .await
                    .map_err(|error| HttpErrorKind::Unreachable.of(&error)),
                Some(proxy) if is_forwarded => proxy.connect().await,
                Some(proxy) => proxy.tunnel(host, port).await,
            }
        };

        let began = tokio::time::Instant::now();
        let timeout_error =
            |_| HttpErrorKind::Unreachable.timeout_error("connection", self.connect_timeout);
        let socket = timeout(self.connect_timeout, open)
            .await
            .map_err(timeout_error)??;
        socket
            .set_nodelay(true)
            .map_err(|error| HttpErrorKind::Unreachable.of(&error))?;

        let progress = Arc::new(SendProgress::new(&socket));
        if !is_secure(url) {
            return Ok(HttpConnection {
                stream: TokioIo::new(Box::new(socket)),
                is_forwarded,
                progress,
            });
        }

        let stream = match self.handshake_timeout {
            Some(limit) => timeout(limit, self.tls_handshake(socket, host))
                .await
                .map_err(|_| HttpErrorKind::Unreachable.timeout_error("response", limit)),
            None => timeout(
                self.connect_timeout.saturating_sub(began.elapsed()),
                self.tls_handshake(socket, host),
            )
            .await
            .map_err(timeout_error),
        };

        Ok(HttpConnection {
            stream: TokioIo::new(stream??),
            is_forwarded,
            progress,
        })
    }

    async fn tls_handshake(
        &self,
        socket: TcpStream,
        host: &str,
    ) -> Result<Box<dyn Stream>, HttpError> {
        match TlsStream::connect(socket, host, &*self.tls()?).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(self
                .tls_failure(&error)
                .unwrap_or_else(|| HttpErrorKind::Unreachable.of(&error))),
        }
    }

    fn tls(&self) -> Result<Arc<ClientTls>, HttpError> {
        let mut tls = self.tls.lock();
        let ready = match tls.take() {
            Some(ready) => ready,
            None => Arc::new(
                ClientTls::new(&Settings::default())
                    .map_err(|error| HttpErrorKind::Tls.with_message(error.0))?,
            ),
        };
        Ok(Arc::clone(tls.insert(ready)))
    }

    pub(super) fn tls_failure(&self, error: &io::Error) -> Option<HttpError> {
        let cause = transport::tls_error(error)?;
        if transport::is_not_tls(cause) {
            return Some(HttpErrorKind::Tls.with_message(
                "the server does not speak TLS; its URL probably begins with http://",
            ));
        }
        let advice = self
            .tls_advice
            .map(|advice| format!(" ({advice})"))
            .unwrap_or_default();
        Some(HttpErrorKind::Tls.with_message(self.tls().ok()?.explain(cause) + &advice))
    }
}

pub(super) fn proxy_from_env(url: &Uri) -> Result<Option<Proxy>, HttpError> {
    let (host, port) = host_and_port(url).unwrap_or_default();
    let java =
        JavaOptions::from_env().map_err(|problem| HttpErrorKind::Proxy.with_message(problem))?;
    Ok(Proxy::find(
        url.scheme_str().unwrap_or_default(),
        host,
        port,
        java,
    ))
}

/// Adapts the connector to hyper's connection pool.
#[derive(Clone)]
pub(super) struct PoolConnector(pub(super) Arc<Connector>);

impl tower_service::Service<Uri> for PoolConnector {
    type Response = HttpConnection;
    type Error = HttpError;
    type Future = ConnectFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), HttpError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> ConnectFuture {
        let connector = Arc::clone(&self.0);
        Box::pin(async move { connector.open(&url).await })
    }
}

pub(super) struct HttpConnection {
    stream: TokioIo<Box<dyn Stream>>,
    /// Whether requests go to a forward proxy, and so need absolute URLs.
    is_forwarded: bool,
    progress: Arc<SendProgress>,
}

impl Connection for HttpConnection {
    fn connected(&self) -> Connected {
        Connected::new()
            .proxy(self.is_forwarded)
            .extra(Arc::clone(&self.progress))
    }
}

impl Read for HttpConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for HttpConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream)
            .poll_write(context, bytes)
            .map_ok(|written| self.progress.record(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream)
            .poll_write_vectored(context, pieces)
            .map_ok(|written| self.progress.record(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
