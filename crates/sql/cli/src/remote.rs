//! Sends statements to a server, ours or ksqlDB's.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, StatusCode};
use ottla_cli::connect::{Connection, properties_file};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::{profile, secret};
use ottla_security::http::{HttpClient, HttpError, HttpErrorKind, Instances, Limits, split_urls};
use ottla_security::tls::ClientTls;
use ottla_sql::{Properties, session_property};
use ottla_sql_language::ast::Statement;
use ottla_sql_language::{NoTypes, SqlError, parse_schema, parse_statement};
use ottla_sql_topics::ServerCatalog;
use serde_json::{Value, json};

use crate::cell::{self, Cell, member};
use crate::diagnostic;
use crate::direct::DirectSettings;
use crate::entities::{self, items, text};
use crate::screen::{Format, Screen};
use crate::script::begins_with;

const MEDIA_TYPE: &str = "application/vnd.ksql.v1+json";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum size of one row or error in a response.
const MAX_LINE_BYTES: usize = 256 << 20;
/// Rows that come within this time of each other are drawn together.
const ROW_LINGER: Duration = Duration::from_millis(30);

pub(crate) struct RemoteBackend {
    servers: Instances,
    authorization: Option<String>,
    /// Whether this is the profile's server, to which the profile's guards apply.
    is_of_profile: bool,
    /// The sequence number of the session's last command, which another server must wait for.
    sequence: Option<i64>,
    /// How to read topics without the server. Set only if the server was auto-detected.
    pub(crate) bypass: Option<Box<DirectSettings>>,
}

/// The credentials for a server, as far as the command line says.
pub(crate) struct ServerAccess<'a> {
    /// Its client file or profile may have credentials too.
    pub(crate) connection: &'a Connection,
    pub(crate) config_file: Option<&'a str>,
    pub(crate) ca_file: Option<&'a str>,
    pub(crate) user: Option<&'a str>,
    pub(crate) password_file: Option<&'a str>,
}

impl RemoteBackend {
    pub(crate) fn new(
        session: &mut Session,
        access: &ServerAccess<'_>,
        url: &str,
    ) -> anyhow::Result<RemoteBackend> {
        let mut tls = access
            .config_file
            .map(|path| properties_file(session, path))
            .transpose()?
            .unwrap_or_default();
        tls.retain(|key, _| key.starts_with("ssl."));

        let of_profile = profile::service(session, access.connection, "sql")
            .ok()
            .flatten()
            .filter(|service| service.is_at(url));
        if let Some(service) = of_profile.as_ref().filter(|_| tls.is_empty()) {
            tls = service.tls()?;
        }

        if let Some(path) = access.ca_file {
            tls.retain(|key, _| !key.starts_with("ssl.truststore."));
            tls.extend(
                [("location", path), ("type", "PEM")]
                    .map(|(key, value)| (format!("ssl.truststore.{key}"), value.to_owned())),
            );
        }

        let scheme = if tls.is_empty() { "http" } else { "https" };
        let url = profile::service_urls(url, scheme, "server", "a password")?;
        if access.ca_file.is_some()
            && !split_urls(&url)
                .iter()
                .all(|url| url.starts_with("https://"))
        {
            return Err(Usage::new("--ca needs a URL that begins with https://").into());
        }

        let variable = |name| {
            session
                .variable(name)
                .filter(|value| !value.is_empty())
                .map(str::to_owned)
        };
        let password = access.password_file.map(secret::from_file).transpose()?;

        let basic = |user: &str, password: &str| {
            format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
        };
        let authorization = match (access.user, password.or_else(|| variable("KSQL_PASSWORD"))) {
            (Some(user), Some(password)) => Some(basic(user, &password)),
            (Some(_), None) => return Err(Usage::new("--user needs a password").into()),
            (None, _) => match (variable("KSQL_TOKEN"), &of_profile) {
                (None, Some(service)) => service
                    .login()?
                    .map(|(user, password)| basic(&user, &password)),
                (token, _) => token.map(|token| format!("Bearer {token}")),
            },
        };

        let tls = (!tls.is_empty())
            .then(|| ClientTls::new(&tls.into_iter().collect()))
            .transpose()?
            .map(Arc::new);
        let limit = session.wait_limit();
        let usual = Limits::default();
        let limits = Limits {
            connect_timeout: limit.unwrap_or(usual.connect_timeout),
            response_timeout: limit.unwrap_or(RESPONSE_TIMEOUT),
            response_bytes: MAX_LINE_BYTES,
        };
        Ok(RemoteBackend {
            servers: Instances::new(HttpClient::new(tls, limits), &url),
            authorization,
            is_of_profile: of_profile.is_some(),
            sequence: None,
            bypass: None,
        })
    }

    fn request(&self, path: &str, body: Option<Value>) -> Result<Request<Bytes>, Failure> {
        let method = if body.is_some() {
            Method::POST
        } else {
            Method::GET
        };
        let mut request = Request::builder().method(method).uri(path);
        request = request
            .header(ACCEPT, MEDIA_TYPE)
            .header(CONTENT_TYPE, MEDIA_TYPE);
        if let Some(login) = &self.authorization {
            request = request.header(AUTHORIZATION, login);
        }
        request
            .body(
                body.map(|body| Bytes::from(body.to_string()))
                    .unwrap_or_default(),
            )
            .map_err(|_| Failure::new(format!("{path} is not a valid path")))
    }

    fn body(&self, statement: &str, properties: &Properties) -> Option<Value> {
        Some(json!({
            "ksql": statement,
            "streamsProperties": properties,
            "commandSequenceNumber": self.sequence,
        }))
    }

    fn unreachable(error: &HttpError) -> Failure {
        let failure = Failure::new(error.to_string());
        match error.kind {
            HttpErrorKind::Unreachable => {
                failure.advise("check the URL, or start a server with 'ottla serve --with sql'")
            }
            _ => failure,
        }
    }

    /// Returns whether a SQL server responds, even with an authentication error.
    pub(crate) async fn is_reachable(&self) -> bool {
        let Ok(request) = self.request("/info", None) else {
            return false;
        };
        let is_ours = |body: &[u8]| {
            serde_json::from_slice::<Value>(body)
                .is_ok_and(|info| info["KsqlServerInfo"].is_object() || info["@type"].is_string())
        };
        self.servers
            .send(request)
            .await
            .is_ok_and(|response| is_ours(response.body()))
    }

    /// Sends a POST with `body`, or else a GET, and returns the JSON response. `statement` is used
    /// only to locate an error.
    async fn send_request(
        &self,
        path: &str,
        body: Option<Value>,
        statement: &str,
    ) -> anyhow::Result<Value> {
        let may_have_effect = body.is_some();
        let response = self
            .servers
            .send(self.request(path, body)?)
            .await
            .map_err(|error| match error.kind {
                HttpErrorKind::TimedOut | HttpErrorKind::Lost if may_have_effect => {
                    Self::unreachable(&error).advise("the statement may still take effect")
                }
                _ => Self::unreachable(&error),
            })?;
        match serde_json::from_slice(response.body()) {
            Ok(answer) if response.status().is_success() => Ok(answer),
            _ => Err(self.response_error(response.status(), response.body(), statement)),
        }
    }

    fn response_error(&self, status: StatusCode, body: &[u8], statement: &str) -> anyhow::Error {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        match (status, body["message"].as_str()) {
            (StatusCode::UNAUTHORIZED, _) if self.authorization.is_some() => {
                Failure::new(format!("{} refuses the login", self.servers.url())).into()
            }
            (StatusCode::UNAUTHORIZED, _) => {
                Failure::new(format!("{} needs a login", self.servers.url()))
                    .advise("give --user and a password")
                    .into()
            }
            (_, Some(message)) => {
                let number = |name: &str| {
                    body["place"][name]
                        .as_u64()
                        .and_then(|number| u32::try_from(number).ok())
                };
                let place = number("line")
                    .zip(number("column"))
                    .and_then(|(line, column)| diagnostic::word_span_at(statement, line, column));
                SqlError {
                    message: message.to_owned(),
                    place: place.or_else(|| diagnostic::parse_error_span(message, statement)),
                }
                .into()
            }
            (_, None) => Failure::new(format!(
                "{} returned HTTP {status} and does not appear to be a SQL server",
                self.servers.url()
            ))
            .advise("check the URL")
            .into(),
        }
    }

    /// Describes the server for the greeting. Fails if it does not respond.
    pub(crate) async fn describe(&self) -> anyhow::Result<String> {
        let info = &self.send_request("/info", None, "").await?["KsqlServerInfo"];
        Ok(format!(
            "Statements go to the server {}, of the service {}.",
            self.servers.url(),
            text(&info["ksqlServiceId"])
        ))
    }

    pub(crate) async fn catalog(&self) -> anyhow::Result<ServerCatalog> {
        Ok(ServerCatalog::new(
            &self.send_request("/info", None, "").await?,
            &self.describe_all().await?,
        ))
    }

    /// Returns the response to a pull query, as [`ServerCatalog::pull_tables`] needs it.
    pub(crate) async fn pull(&self, query: String, properties: &Properties) -> Option<Vec<u8>> {
        let body = json!({"sql": query, "properties": properties});
        let mut request = self.request("/query-stream", Some(body)).ok()?;
        let delimited = HeaderValue::from_static("application/vnd.ksqlapi.delimited.v1");
        request.headers_mut().insert(ACCEPT, delimited);
        Some(self.servers.send(request).await.ok()?.body().to_vec())
    }

    /// Returns whether a push query would start at the beginning, by `SET` or the server's config.
    pub(crate) async fn reads_from_earliest(&self, properties: &Properties) -> bool {
        let is_reset = |name: &str| session_property(name) == Some("auto.offset.reset");
        let mut value = properties
            .iter()
            .find(|(name, _)| is_reset(name))
            .map(|(_, value)| value.clone());
        if value.is_none() {
            // A user who may not list the properties gets ksqlDB's default.
            let listed = self
                .send_request("/ksql", self.body("SHOW PROPERTIES;", properties), "")
                .await
                .unwrap_or_default();
            value = items(&listed[0]["properties"])
                .iter()
                .find(|property| is_reset(&text(&property["name"])))
                .map(|property| text(&property["value"]));
        }
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("earliest"))
    }

    pub(crate) async fn check_property(&self, name: &str) -> anyhow::Result<()> {
        if !name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        {
            return Err(SqlError::new(format!("'{name}' is not the name of a property.")).into());
        }
        self.send_request(&format!("/is_valid_property/{name}"), None, "")
            .await
            .map(drop)
    }

    /// Returns the name and the column names of each stream and table.
    pub(crate) async fn sources(&self) -> anyhow::Result<Vec<(String, Vec<String>)>> {
        let columns = |source: &Value| {
            items(&source["fields"])
                .iter()
                .map(|field| text(&field["name"]))
                .collect()
        };
        let described = self.describe_all().await?;
        let sources = items(&described)
            .iter()
            .flat_map(|entity| items(&entity["sourceDescriptions"]));
        Ok(sources
            .map(|source| (text(&source["name"]), columns(source)))
            .collect())
    }

    async fn describe_all(&self) -> anyhow::Result<Value> {
        self.send_request(
            "/ksql",
            self.body(ServerCatalog::STATEMENTS, &Properties::new()),
            "",
        )
        .await
    }

    pub(crate) async fn execute(
        &mut self,
        screen: &mut Screen<'_>,
        statement: &str,
        properties: &Properties,
    ) -> anyhow::Result<()> {
        let is_print = begins_with(statement, &["PRINT"]);
        if is_print || begins_with(statement, &["SELECT"]) {
            return self.query(screen, statement, properties, is_print).await;
        }

        // Without a server a declaration lasts for the session, so scripts repeat it at each run.
        let declared = match parse_statement(statement, &NoTypes) {
            Ok(Statement::CreateSource(create))
                if self.bypass.is_some() && !create.if_not_exists && !create.or_replace =>
            {
                Some(create)
            }
            _ => None,
        };
        if let Some(create) = &declared
            && self
                .catalog()
                .await
                .is_ok_and(|catalog| catalog.has_declaration(create))
        {
            return Ok(screen.notice(&format!(
                "the server already has this declaration of {}",
                create.name.name
            ))?);
        }

        // A statement that may change something must pass the profile's guards.
        if self.is_of_profile
            && !["SHOW", "LIST", "DESCRIBE", "EXPLAIN", "ASSERT", "WITH"]
                .into_iter()
                .any(|word| begins_with(statement, &[word]))
        {
            let info = self.send_request("/info", None, statement).await?;
            profile::allows_service_change(
                screen.session,
                info["KsqlServerInfo"]["kafkaClusterId"]
                    .as_str()
                    .unwrap_or_default(),
                "the SQL server",
            )?;
        }
        let answer = self
            .send_request("/ksql", self.body(statement, properties), statement)
            .await?;
        self.sequence = items(&answer)
            .iter()
            .map(|entity| entity["commandSequenceNumber"].as_i64())
            .fold(self.sequence, Option::max)
            .filter(|number| *number >= 0);
        if !items(&answer).is_empty() {
            entities::print(screen, items(&answer))?;
        }
        if let Some(create) = declared {
            screen.notice(&format!(
                "{} stays on the server {} until you drop it",
                create.name.name,
                self.servers.url()
            ))?;
        }
        Ok(())
    }

    /// Runs a `SELECT` or `PRINT` on the server, and prints the response as it arrives.
    async fn query(
        &self,
        screen: &mut Screen<'_>,
        statement: &str,
        properties: &Properties,
        is_print: bool,
    ) -> anyhow::Result<()> {
        if screen.keeps_case && !is_print {
            screen.warn(
                "--keep-case has no effect on a query that a server runs; declare the columns in \
                 backticks",
            )?;
        }

        let request = self.request("/query", self.body(statement, properties))?;
        let response = self
            .servers
            .open(request)
            .await
            .map_err(|error| Self::unreachable(&error))?;
        let (status, mut body) = (response.status(), response.into_body());

        if !status.is_success() {
            let body = Limited::new(body, MAX_LINE_BYTES)
                .collect()
                .await
                .map(|body| body.to_bytes())
                .unwrap_or_default();
            return Err(self.response_error(status, &body, statement));
        }

        let mut line = Vec::new();
        let mut printed = 0;
        loop {
            let frame = match tokio::time::timeout(ROW_LINGER, body.frame()).await {
                Ok(frame) => frame,
                Err(_) => {
                    // Don't wait for the newline: the server only sends it with the next row.
                    if !is_print
                        && let Some(entry) = parse_entry(&line).filter(|_| line.ends_with(b"}"))
                    {
                        line.clear();
                        if !print_entry(screen, &entry)? {
                            return Ok(());
                        }
                    }
                    screen.flush()?;
                    body.frame().await
                }
            };

            let lost = |_| {
                Failure::new(format!(
                    "{} has closed the connection in the middle of the result",
                    self.servers.url()
                ))
            };
            let frame = frame.transpose().map_err(lost)?;
            let is_last = frame.is_none();

            // At the end of the body, a newline completes the last line.
            let data = frame.map_or(Bytes::from_static(b"\n"), |frame| {
                frame.into_data().unwrap_or_default()
            });
            for part in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if line.len() > MAX_LINE_BYTES {
                    return Err(anyhow!(
                        "{} sent a row larger than {} MiB",
                        self.servers.url(),
                        MAX_LINE_BYTES >> 20
                    ));
                }

                if line.ends_with(b"\n")
                    && !self.handle_line(
                        screen,
                        &std::mem::take(&mut line),
                        is_print.then_some(&mut printed),
                    )?
                {
                    return Ok(());
                }
            }

            if is_last {
                return Ok(());
            }
        }
    }

    /// Prints a response line, and returns false to stop. `printed` counts the records of a
    /// `PRINT`, and is `None` for a query.
    fn handle_line(
        &self,
        screen: &mut Screen,
        line: &[u8],
        printed: Option<&mut u64>,
    ) -> anyhow::Result<bool> {
        // Skip blank lines, and the punctuation of the JSON array around the rows.
        if line.iter().all(|byte| b"[], \r\n".contains(byte)) {
            return Ok(true);
        }

        let Some(printed) = printed else {
            return print_entry(
                screen,
                &parse_entry(line)
                    .ok_or_else(|| anyhow!("{} sent a row that is not JSON", self.servers.url()))?,
            );
        };

        // An error that occurs after the HTTP status was sent arrives as the last line.
        if let Ok(error) = serde_json::from_slice::<Value>(line)
            && error["@type"].is_string()
            && error["error_code"].is_number()
        {
            return Err(SqlError::new(text(&error["message"])).into());
        }

        let line = String::from_utf8_lossy(line);
        if let Some(warning) = line.strip_prefix("Warning: ") {
            screen.warn(warning.trim_end())?;
            return Ok(true);
        }

        match screen.format == Format::Json && !screen.is_ksql {
            true => screen.json(&Cell::String(line.trim_end().to_owned().into()))?,
            false => screen.write(&line)?,
        }

        *printed += u64::from(line.starts_with("rowtime:"));
        Ok(screen.row_limit.is_none_or(|limit| *printed < limit))
    }
}

/// Parses one line of a `/query` response, which holds one JSON array element.
fn parse_entry(line: &[u8]) -> Option<Cell> {
    cell::parse(
        str::from_utf8(line)
            .ok()?
            .trim_start_matches(['[', ',', ' ']),
    )
}

/// Prints one entry of a query response: a header, a row or a final message. Returns false if the
/// caller should stop reading rows.
fn print_entry(screen: &mut Screen, entry: &Cell) -> anyhow::Result<bool> {
    if let Some(error) = member(entry, "errorMessage") {
        return Err(SqlError::new(cell::text(member(error, "message").unwrap_or(error))).into());
    }

    if let Some(header) = member(entry, "header") {
        let schema = member(header, "schema").map(cell::text).unwrap_or_default();
        screen.begin(
            &parse_schema(&schema, &NoTypes)
                .map_err(|error| anyhow!("cannot read the columns {schema}: {error}"))?,
            Some(header),
        )?;
    }

    if let Some(message) = member(entry, "finalMessage").filter(|_| {
        screen.format == Format::Plain || screen.format == Format::Json && screen.is_ksql
    }) {
        screen.line(&cell::text(message))?;
    }

    match member(entry, "row").map(|row| (member(row, "columns"), member(row, "tombstone"))) {
        Some((Some(Cell::Array(cells)), tombstone)) => Ok(screen.row(
            cells.clone(),
            tombstone.is_some_and(|flag| cell::text(flag) == "true"),
        )?),
        _ => Ok(true),
    }
}
