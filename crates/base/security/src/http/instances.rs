//! Sends requests to whichever instance of a service responds.
//!
//! Invariant: a request that may have reached an instance goes to another only if it is repeatable.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::{Request, Response};
use tokio::time::Instant;

use super::client::{ConnectLimit, HttpClient, ResponseFuture};
use super::error::{HttpError, HttpErrorKind};

/// How long a connection may take while there are other instances to try.
const FIRST_CONNECT_LIMIT: Duration = Duration::from_secs(2);

type Outcome<Body> = Result<Response<Body>, HttpError>;
/// [`HttpClient::send`] or [`HttpClient::open`].
type SendFn<Body> = fn(&HttpClient, Request<Bytes>) -> ResponseFuture<Body>;

/// Splits a comma-separated list of base URLs, and removes their trailing slashes.
pub fn split_urls(list: &str) -> Vec<&str> {
    list.split(',')
        .map(|url| url.trim().trim_end_matches('/'))
        .filter(|url| !url.is_empty())
        .collect()
}

#[derive(Debug)]
pub struct Instances {
    http: HttpClient,
    urls: Vec<String>,
    /// The index of the instance that responded last.
    current: AtomicUsize,
}

impl Instances {
    /// `list` has the base URLs, separated by commas, and at least one.
    pub fn new(http: HttpClient, list: &str) -> Instances {
        Instances {
            http,
            urls: split_urls(list).into_iter().map(str::to_owned).collect(),
            current: AtomicUsize::new(0),
        }
    }

    /// Returns the index of the instance that responded last, or else 0.
    pub fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Returns the URL of the [current](Instances::current) instance.
    pub fn url(&self) -> &str {
        &self.urls[self.current()]
    }

    /// Returns all URLs, separated by commas.
    pub fn list(&self) -> String {
        self.urls.join(",")
    }

    /// Sends a request whose URI is a path. Only a GET is repeatable. An error names the instances.
    pub async fn send(&self, request: Request<Bytes>) -> Outcome<Bytes> {
        self.send_path(HttpClient::send, request).await
    }

    /// Like [`Instances::send`], but streams the body.
    pub async fn open(&self, request: Request<Bytes>) -> Outcome<Incoming> {
        self.send_path(HttpClient::open, request).await
    }

    /// Sends `request`, whose URI is only a path, to the instances. Returns the last response, or
    /// else an error that lists each instance's failure.
    async fn send_path<Body>(&self, send: SendFn<Body>, request: Request<Bytes>) -> Outcome<Body> {
        let mut requests = Vec::new();
        for url in &self.urls {
            let mut own = request.clone();
            *own.uri_mut() = format!("{url}{}", request.uri()).parse().map_err(|_| {
                HttpErrorKind::InvalidUrl.with_message(format!("{url} is not a URL"))
            })?;
            requests.push(own);
        }

        let mut kind = HttpErrorKind::Unreachable;
        let mut messages = Vec::new();
        let mut last_response = None;
        for (index, outcome) in self
            .try_each(send, &requests, request.method().is_safe())
            .await
        {
            match outcome {
                Ok(response) => last_response = Some(response),
                Err(error) => {
                    kind = error.kind;
                    messages.push(format!("{}: {error}", self.urls[index]));
                }
            }
        }
        last_response.ok_or_else(|| kind.with_message(messages.join("; ")))
    }

    /// Tries the instances in turn, from the current one, until one has handled its request in
    /// `requests`. Returns the index and outcome of each that was tried.
    pub async fn try_each<Body>(
        &self,
        send: SendFn<Body>,
        requests: &[Request<Bytes>],
        is_repeatable: bool,
    ) -> Vec<(usize, Outcome<Body>)> {
        let first = self.current();
        let count = requests.len();
        let mut turns: VecDeque<_> = (first..count)
            .chain(0..first)
            .map(|index| (index, count > 1))
            .collect();

        let mut outcomes = Vec::new();
        let mut has_response = false;
        while let Some((index, has_connect_limit)) = turns.pop_front() {
            let mut request = requests[index].clone();
            if has_connect_limit {
                request
                    .extensions_mut()
                    .insert(ConnectLimit(FIRST_CONNECT_LIMIT));
            } else if has_response {
                // Second attempts are queued last, and are needed only if no instance responded.
                break;
            }

            let began = Instant::now();
            let outcome = send(&self.http, request).await;
            let is_final = match &outcome {
                Ok(response) => {
                    self.current.store(index, Ordering::Relaxed);
                    has_response = true;
                    let status = response.status().as_u16();
                    !is_repeatable || !matches!(status, 408 | 429 | 500 | 502..=504)
                }
                Err(error) if error.kind.may_have_arrived() => !is_repeatable,
                // The network may just be slow. If no other responds, it gets the whole timeout.
                Err(_) if has_connect_limit && began.elapsed() >= FIRST_CONNECT_LIMIT => {
                    turns.push_back((index, false));
                    continue;
                }
                Err(_) => false,
            };

            outcomes.push((index, outcome));
            if is_final {
                break;
            }
        }
        outcomes
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hyper::Method;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::http::client::Limits;

    const OK: &str = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

    /// Starts a server that sends `response`, closes the connection, and counts the requests.
    async fn server(response: &'static str) -> (String, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let count = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&count);
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                assert!(socket.read(&mut [0; 4096]).await.unwrap() > 0);
                counted.fetch_add(1, Ordering::SeqCst);
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        });
        (url, count)
    }

    async fn send(instances: &Instances, method: Method) -> Outcome<Bytes> {
        let request = Request::builder().method(method).uri("/a?b");
        instances.send(request.body(Bytes::new()).unwrap()).await
    }

    #[tokio::test]
    async fn only_a_read_goes_to_another_instance_after_it_may_have_arrived() {
        let ((closing, _), (healthy, count)) = (server("").await, server(OK).await);
        let http = HttpClient::new(None, Limits::default());
        let instances = Instances::new(http, &format!("{closing}/, {healthy}"));

        let error = send(&instances, Method::POST).await.unwrap_err();
        assert_eq!(error.kind, HttpErrorKind::Lost);
        assert!(error.message.starts_with(&closing), "{error}");
        assert_eq!(count.load(Ordering::SeqCst), 0);

        send(&instances, Method::GET).await.unwrap();
        send(&instances, Method::POST).await.unwrap();
        assert_eq!(count.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn a_silent_instance_is_left_before_the_connect_timeout() {
        // The kernel accepts the connection, but nothing answers the TLS handshake.
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (healthy, _) = server(OK).await;
        let limits = Limits {
            connect_timeout: Duration::from_secs(3_600),
            ..Limits::default()
        };
        let list = format!("https://{},{healthy}", silent.local_addr().unwrap());
        let instances = Instances::new(HttpClient::new(None, limits), &list);

        send(&instances, Method::POST).await.unwrap();
        assert_eq!(instances.url(), healthy);
    }
}
