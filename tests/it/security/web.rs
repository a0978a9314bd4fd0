//! A mock HTTP server on loopback that responds using a closure and records the requests.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

#[derive(Clone, Debug)]
pub(super) struct HttpRequest {
    /// The request line's method and target.
    pub(super) line: String,
    /// The request headers, keyed by lowercase name.
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: String,
}

impl HttpRequest {
    pub(super) fn read(socket: &TcpStream) -> Option<HttpRequest> {
        let mut reader = BufReader::new(socket);
        let head: Vec<String> = (&mut reader)
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty())
            .collect();
        let headers = head
            .iter()
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let headers: BTreeMap<String, String> = headers.collect();
        let mut body = String::new();

        reader
            .take(
                headers
                    .get("content-length")
                    .map_or(Some(0), |length| length.parse().ok())?,
            )
            .read_to_string(&mut body)
            .ok()?;

        Some(HttpRequest {
            line: head.first()?.rsplit_once(' ')?.0.to_owned(),
            headers,
            body,
        })
    }

    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

pub(super) struct MockHttpServer {
    pub(super) address: String,
    asked: Arc<Mutex<Vec<HttpRequest>>>,
}

impl MockHttpServer {
    pub(super) fn start(
        answer: impl Fn(&HttpRequest) -> (u16, String) + Send + 'static,
    ) -> MockHttpServer {
        MockHttpServer::serve(move |asked, mut socket| {
            let (status, body) = answer(asked);
            let _ = write!(
                socket,
                "HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
        })
    }

    /// Hands each connection to `serve` once its request is read.
    pub(super) fn serve(
        serve: impl Fn(&HttpRequest, TcpStream) + Send + 'static,
    ) -> MockHttpServer {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let web = MockHttpServer {
            address: listener.local_addr().expect("bound").to_string(),
            asked: Arc::default(),
        };
        let all = Arc::clone(&web.asked);
        std::thread::spawn(move || {
            for (asked, socket) in listener
                .incoming()
                .flatten()
                .filter_map(|socket| Some((HttpRequest::read(&socket)?, socket)))
            {
                all.lock().expect("not poisoned").push(asked.clone());
                serve(&asked, socket);
            }
        });
        web
    }

    pub(super) fn take(&self) -> Vec<HttpRequest> {
        std::mem::take(&mut self.asked.lock().expect("not poisoned"))
    }
}
