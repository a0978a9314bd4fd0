//! A mock OAuth issuer that returns canned responses and records requests.

use std::collections::VecDeque;
use std::sync::Arc;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

pub(super) struct Issuer {
    pub(super) url: String,
    /// The queued (status, body) responses. The last one is repeated indefinitely.
    responses: Mutex<VecDeque<(u16, String)>>,
    requests: Mutex<Vec<String>>,
}

impl Issuer {
    pub(super) async fn start(responses: &[(u16, &str)], tls: Option<TlsAcceptor>) -> Arc<Issuer> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!(
            "{}://{}/path",
            if tls.is_some() { "https" } else { "http" },
            listener.local_addr().unwrap()
        );
        let responses = Mutex::new(
            responses
                .iter()
                .map(|(status, body)| (*status, body.to_string()))
                .collect(),
        );
        let issuer = Arc::new(Issuer {
            url,
            responses,
            requests: Mutex::default(),
        });
        tokio::spawn(issuer.clone().accept(listener, tls));
        issuer
    }

    /// Returns the method, the authorization and the body of each request.
    pub(super) fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, tls: Option<TlsAcceptor>) {
        while let Ok((socket, _)) = listener.accept().await {
            let Some(tls) = &tls else {
                self.serve(socket).await;
                continue;
            };
            if let Ok(stream) = tls.accept(socket).await {
                self.serve(stream).await;
            }
        }
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let _ = http1::Builder::new()
            .serve_connection(
                TokioIo::new(stream),
                service_fn(|request| self.answer(request)),
            )
            .await;
    }

    async fn answer(&self, request: Request<Incoming>) -> hyper::http::Result<Response<String>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let authorization = head
            .headers
            .get("authorization")
            .map_or("-", |value| value.to_str().unwrap());
        self.requests.lock().push(format!(
            "{} {authorization} {}",
            head.method,
            String::from_utf8_lossy(&body)
        ));
        let mut responses = self.responses.lock();
        let (status, body) = if responses.len() > 1 {
            responses.pop_front().unwrap()
        } else {
            responses[0].clone()
        };
        Response::builder().status(status).body(body)
    }
}
