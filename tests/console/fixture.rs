//! Shared test fixtures: server processes, a simulated browser and a mock ksqlDB server.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use ottla_security::tls::ClientTls;
use ottla_security::transport::TlsStream;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::programs::{ottla, output_of};
use test_support::wait::{TIMEOUT, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Creating the default 50 partitions of each coordinator's topic would be much of a test's work.
const SMALL_INTERNAL_TOPICS: [&str; 2] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
];

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(future)
}

/// Returns an address that refuses connections, and the sockets that reserve it.
pub(crate) fn closed_address() -> (SocketAddr, (TcpListener, TcpStream)) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let stream = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
    (stream.local_addr().expect("bound"), (listener, stream))
}

/// A server process with its own working directory. It is killed on drop.
pub(crate) struct Process {
    pub(crate) child: test_support::process::Process,
    pub(crate) folder: TempDir,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> Process {
        let folder = tempfile::tempdir().expect("a folder");
        let [out, log] =
            ["out", "log"].map(|name| File::create(folder.path().join(name)).expect("a file"));
        Process {
            child: test_support::process::Process::spawn(
                command.current_dir(&folder).stdout(out).stderr(log),
            ),
            folder,
        }
    }

    /// Starts a broker with no initial rebalance delay.
    pub(crate) fn serve(words: &[&str]) -> Process {
        let mut command = ottla(&[
            "serve",
            "--listen",
            "127.0.0.1:0",
            "--override",
            "group.initial.rebalance.delay.ms=0",
        ]);
        // A cluster keeps the defaults, so that each node leads some of the partitions.
        if !words.contains(&"--nodes") {
            command.args(
                SMALL_INTERNAL_TOPICS
                    .map(|setting| ["--override", setting])
                    .concat(),
            );
        }
        Process::start(command.args(words))
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.path().join(name)).expect("readable")
    }

    /// Waits for the line that begins with `name`, and returns the address in it.
    pub(crate) fn address(&self, name: &str) -> String {
        eventually(
            ReadyLine {
                name,
                process: self,
            },
            || {
                let out = self.read("out");
                let line = out.split_inclusive('\n').find(|line| {
                    line.starts_with(name) && line.contains(" ready on ") && line.ends_with('\n')
                })?;
                Some(
                    line.split_once(" ready on ")?
                        .1
                        .split([' ', ',', '\n'])
                        .next()?
                        .to_owned(),
                )
            },
        )
    }

    pub(crate) fn broker(&self) -> String {
        self.address("")
    }

    pub(crate) fn tool(&self, words: &[&str]) -> String {
        output_of(ottla(words).args(["--bootstrap-server", &self.broker()]))
    }

    /// Produces in a transaction, which is committed, aborted or (if `commits` is `None`) left
    /// open.
    pub(crate) fn transaction(&self, id: &str, topic: &str, value: &str, commits: Option<bool>) {
        block_on(test_support::records::write_transaction(
            &self.broker(),
            id,
            topic,
            value,
            commits,
        ));
    }
}

/// Describes a missing ready line with the first problems in the log, which usually include the
/// cause.
struct ReadyLine<'a> {
    name: &'a str,
    process: &'a Process,
}

impl std::fmt::Display for ReadyLine<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "'{} ready on'; the log says:", self.name)?;
        self.process
            .read("log")
            .lines()
            .filter(|line| !line.contains(" INFO "))
            .take(5)
            .try_for_each(|line| write!(out, "\n{line}"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = writeln!(
                std::io::stderr(),
                "{}",
                self.read("log")
                    .lines()
                    .rev()
                    .take(5)
                    .collect::<Vec<_>>()
                    .join("\n")
            );
        }
    }
}

pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(crate) fn events(&self) -> Vec<Value> {
        self.body
            .lines()
            .filter_map(|line| line.strip_prefix("data: "))
            .map(|event| serde_json::from_str(event).expect("JSON"))
            .collect()
    }

    /// Returns the JSON body, or the last event if the response is an event stream.
    pub(crate) fn json(&self) -> Value {
        self.events()
            .pop()
            .or_else(|| serde_json::from_str(&self.body).ok())
            .unwrap_or_default()
    }

    /// Returns the error kind, or "" on success.
    pub(crate) fn problem(&self) -> String {
        self.json()["problem"]["kind"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }
}

/// A simulated browser session. It uses HTTP/1.0 to avoid chunked encoding in event streams.
#[derive(Clone)]
pub(crate) struct Browser {
    pub(crate) address: String,
    pub(crate) cookie: String,
    pub(crate) key: String,
    /// The profile name, as sent in the cluster header.
    pub(crate) cluster: &'static str,
    tls: Option<Arc<ClientTls>>,
}

impl Browser {
    /// Opens the console's login link. `authority` is the CA certificate, if it uses TLS.
    pub(crate) fn open(console: &Process, authority: Option<&Path>) -> Browser {
        let link = console.address("ui");
        let (url, token) = link.split_once("/#token=").unwrap_or((&link, ""));
        let trust = |path: &Path| {
            [
                ("ssl.truststore.type", "PEM"),
                ("ssl.truststore.location", path.to_str().expect("text")),
            ]
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
        };

        let tls = authority.map(|path| {
            Arc::new(ClientTls::new(&trust(path).into_iter().collect()).expect("valid"))
        });
        let mut browser = Browser {
            address: url.split_once("://").expect("a URL").1.to_owned(),
            cookie: String::new(),
            key: String::new(),
            cluster: "",
            tls,
        };

        if !token.is_empty() {
            assert_eq!(browser.log_in(&json!({"token": token})).status, 200);
        }

        browser
    }

    pub(crate) fn log_in(&mut self, request: &Value) -> Reply {
        let reply = self.post("login", request);
        self.cookie = reply
            .header("set-cookie")
            .and_then(|cookie| cookie.split(';').next())
            .unwrap_or_default()
            .to_owned();
        self.key = reply.json()["key"].as_str().unwrap_or_default().to_owned();
        reply
    }

    /// Builds a raw HTTP request. `headers` override the default headers.
    fn request(&self, line: &str, headers: &[(&str, &str)], body: &str) -> String {
        let usual = [
            ("Host", self.address.as_str()),
            ("Content-Type", "application/json"),
            ("Cookie", &self.cookie),
            ("X-Ottla-Key", &self.key),
            ("X-Ottla-Cluster", self.cluster),
        ];
        let all = usual
            .iter()
            .filter(|(name, _)| !headers.iter().any(|(own, _)| own == name))
            .chain(headers);
        let head: String = all
            .map(|(name, value)| [name, ": ", value, "\r\n"].concat())
            .collect();
        format!(
            "{line} HTTP/1.0\r\n{head}Content-Length: {}\r\n\r\n{body}",
            body.len()
        )
    }

    fn connect(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).expect("connected");
        stream.set_read_timeout(Some(TIMEOUT)).expect("set");
        stream.write_all(request.as_bytes()).expect("sent");
        stream
    }

    pub(crate) fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Reply {
        let request = self.request(line, headers, body);
        let mut bytes = Vec::new();
        match &self.tls {
            None => drop(
                self.connect(&request)
                    .read_to_end(&mut bytes)
                    .expect("answered"),
            ),
            Some(tls) => block_on(async {
                let socket = tokio::net::TcpStream::connect(&self.address)
                    .await
                    .expect("connected");
                let mut stream = TlsStream::connect(socket, "127.0.0.1", tls)
                    .await
                    .expect("a handshake");
                stream.write_all(request.as_bytes()).await.expect("sent");
                stream.flush().await.expect("sent");
                let _ = stream.read_to_end(&mut bytes).await;
            }),
        }

        let text = String::from_utf8(bytes).expect("text");
        let (head, body) = text.split_once("\r\n\r\n").expect("a response");
        Reply {
            status: head[9..12].parse().expect("a status"),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    pub(crate) fn post(&self, route: &str, request: &Value) -> Reply {
        self.send(&format!("POST /api/{route}"), &[], &request.to_string())
    }

    /// Sends a request that must succeed, and returns the response.
    pub(crate) fn ask(&self, route: &str, request: Value) -> Value {
        let reply = self.post(route, &request);
        assert!(
            reply.status == 200 && reply.problem().is_empty(),
            "{route}: {}",
            reply.body
        );
        reply.json()
    }

    /// Previews a change and then applies it.
    pub(crate) fn change(&self, route: &str, mut request: Value) -> Value {
        request["preview"] = true.into();
        let preview = self.ask(route, request.clone());
        request["preview"] = false.into();
        request["confirm"] = preview["confirm"].clone();
        if request["pinned"].is_null() {
            request["pinned"] = preview["pinned"].clone();
        }
        assert_eq!(self.ask(route, request)["isDone"], true);
        preview
    }

    /// Previews a change and returns its warnings as one string.
    pub(crate) fn warnings(&self, route: &str, mut request: Value) -> String {
        request["preview"] = true.into();
        self.ask(route, request)["warnings"].to_string()
    }

    /// Returns a topic's records by partition and offset.
    pub(crate) fn records(&self, topic: &str, mut request: Value) -> Vec<Value> {
        request["topic"] = topic.into();
        request["from"] = "oldest".into();
        request["limit"] = 500.into();
        let reply = self.post("records/scan", &request);
        assert_eq!(reply.json()["isLast"], true, "{}", reply.body);
        let mut records: Vec<Value> = reply
            .events()
            .iter()
            .flat_map(|event| event["records"].as_array().cloned().unwrap_or_default())
            .collect();
        records.sort_by_key(|record| record["partition"].as_i64());
        records
    }

    /// Opens an event stream and yields its events as they arrive.
    pub(crate) fn follow(
        &self,
        route: &str,
        request: &Value,
    ) -> impl Iterator<Item = Value> + use<> {
        let lines = BufReader::new(self.connect(&self.request(
            &format!("POST /api/{route}"),
            &[],
            &request.to_string(),
        )))
        .lines();
        lines.filter_map(|line| {
            let line = line.expect("a line");
            Some(line.trim_start_matches("data: "))
                .filter(|json| json.starts_with('{'))
                .map(|json| serde_json::from_str(json).expect("JSON"))
        })
    }
}

/// A mock ksqlDB server that accepts any credentials and records the requests.
pub(crate) struct Ksql {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Ksql {
    pub(crate) fn start(needs_login: bool) -> Ksql {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let ksql = Ksql {
            url: format!("http://{}", listener.local_addr().expect("bound")),
            requests: Arc::default(),
        };
        let requests = Arc::clone(&ksql.requests);

        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut reader = BufReader::new(&stream);
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n")
                    && reader.read_line(&mut request).is_ok_and(|count| count > 0)
                {}

                let length = request
                    .lines()
                    .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())
                    .unwrap_or(0);
                let _ = reader.take(length).read_to_string(&mut request);

                let (status, body) = match &request {
                    text if needs_login && !text.contains("authorization: ") => (401, ""),
                    text if text.contains("/query-stream") => (
                        200,
                        "{\"columnNames\":[\"N\",\"S\"],\"columnTypes\":[\"BIGINT\",\"STRING\"]}\n[9223372036854775807,null]\n",
                    ),
                    text if text.contains("SHOW STREAMS") => (
                        200,
                        r#"[{"@type":"streams","streams":[{"name":"S","topic":"s","valueFormat":"JSON"}]}]"#,
                    ),
                    text if !needs_login && text.contains("SHOW QUERIES") => (
                        200,
                        r#"[{"queries":[{"id":"CSAS_A_1","statusCount":{"ERROR":1}},{"id":"CTAS_B_2","recentlyDropped":{"late":3}}]}]"#,
                    ),
                    text if text.contains("EXPLAIN") => (
                        200,
                        r#"[{"queryDescription":{"id":"Q","overriddenProperties":{"sasl.jaas.config":"hunter2"}}}]"#,
                    ),
                    _ => (200, "[]"),
                };

                requests.lock().expect("not poisoned").push(request);
                let _ = write!(
                    &stream,
                    "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                );
            }
        });

        ksql
    }

    pub(crate) fn requests(&self) -> String {
        self.requests.lock().expect("not poisoned").join("\n")
    }
}
