//! A scripted HTTP server, and object store clients that use it as their endpoint.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use ottla_object_storage::{Bucket, Error};

pub(super) const S3: &str = "url=s3://b s3.endpoint.url={} aws.access.key.id=ID \
                             aws.secret.access.key=s3cret aws.session.token=s3cret";
pub(super) const GCS: &str =
    r#"url=gs://b gcs.endpoint.url={} gcs.credentials.json={"access_token":"s3cret"}"#;
pub(super) const AZURE: &str = "url=az://b azure.endpoint.url={} azure.sas.token=sv=1&sig=s3cret";
/// A body that parses as an empty listing for every cloud provider.
pub(super) const EMPTY_LIST: &str = "<ListBucketResult><Blobs/></ListBucketResult>";

pub(super) struct Mock {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// `answer` maps a request's headers and body prefix to a response. An empty response hangs.
    pub(super) fn start(mut answer: impl FnMut(&str) -> String + Send + 'static) -> Mock {
        test_support::watchdog::watch();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Mock {
            url: format!("http://{}", listener.local_addr().unwrap()),
            requests: Arc::default(),
        };
        let requests = Arc::clone(&mock.requests);

        std::thread::spawn(move || {
            let mut hanging = Vec::new();
            for mut socket in listener.incoming().map_while(Result::ok) {
                let Some(request) = read_request(&socket) else {
                    continue;
                };
                let response = answer(&request);
                requests.lock().unwrap().push(request);
                let _ = socket.write_all(response.as_bytes());
                hanging.extend(response.is_empty().then_some(socket));
            }
        });

        mock
    }

    /// Opens a bucket with `settings`, in which `{}` expands to this server's address.
    pub(super) fn bucket(&self, settings: &str) -> Bucket {
        let (bucket, warnings) = open(&settings.replace("{}", &self.url)).unwrap();
        assert_eq!(warnings, [""; 0]);
        bucket
    }

    pub(super) fn count(&self, texts: &[&str]) -> usize {
        self.requests
            .lock()
            .unwrap()
            .iter()
            .filter(|request| texts.iter().all(|text| request.contains(text)))
            .count()
    }
}

pub(super) fn read_request(socket: &TcpStream) -> Option<String> {
    let mut reader = BufReader::new(socket);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        reader
            .read_line(&mut head)
            .ok()
            .filter(|bytes| *bytes > 0)?;
    }
    let mut body = vec![
        0;
        head.lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())
            .unwrap_or(0)
    ];
    reader.read_exact(&mut body).ok()?;
    body.truncate(2000);
    Some(format!("{head}{}", String::from_utf8_lossy(&body)))
}

pub(super) fn response(status: u16, body: &str) -> String {
    let headers = "connection: close\r\netag: \"1\"\r\nx-goog-generation: 1\r\nlast-modified: Thu, \
                   01 Jan 2026 00:00:00 GMT";
    format!(
        "HTTP/1.1 {status} \r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

pub(super) fn error_response(status: u16, code: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code></Error>"))
}

/// Opens a store from space-separated settings, without their `storage.` prefix.
pub(super) fn open(settings: &str) -> Result<(Bucket, Vec<String>), Error> {
    let pairs = settings
        .split_whitespace()
        .map(|setting| setting.split_once('=').unwrap());
    Bucket::from_settings(
        &pairs
            .map(|(key, value)| (format!("storage.{key}"), value.to_owned()))
            .collect(),
    )
}
