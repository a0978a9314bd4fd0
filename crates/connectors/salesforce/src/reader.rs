//! Queries an object page by page, from the oldest change to the newest.
//!
//! Uses keyset pagination, so no cursor can expire and a task resumes exactly at its offset.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use ottla_connect_api::{
    Config, ConnectError, Context, Data, ErrorKind, Offsets, Record, Result, Schema, SourceBatch,
    Type, Value,
};
use ottla_connector_kit::bad_records::OnBadRecord;
use ottla_connector_kit::client::Reply;
use ottla_connector_kit::retries::Retries;
use ottla_connector_kit::url::escape;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::keys;
use crate::object::Object;
use crate::position::{self, Position};
use crate::session::{Session, error_code, response_error};

/// The maximum number of rows in a Salesforce response.
const MAX_ROWS: usize = 2000;
const MAX_EMPTY_RESPONSES: usize = 100;
const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
/// How long a request may take before the status shows a warning.
const WARN_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Reader {
    session: Session,
    config: Config,
    context: Context,
    topic: Arc<str>,
    /// The object's metadata, and the server time at which it was requested.
    object: Option<(Object, Timestamp)>,
    position: Option<Position>,
    /// The seconds of changes that a query may cover. It is limited after one was too large.
    max_span: i64,
}

impl Reader {
    /// Fails fast on bad credentials or an unknown object. `run` waits out an API limit.
    pub(crate) async fn start(
        config: &Config,
        session: Session,
        context: Context,
        offsets: &Offsets,
    ) -> Result<Reader> {
        let since = config.optional("salesforce.since").and_then(|day| {
            day.parse::<Date>()
                .ok()?
                .to_zoned_datetime(TimeZone::UTC)
                .ok()
        });
        let stored = offsets
            .get(&position::partition(config.string("salesforce.object")))
            .map(Position::from_offset)
            .transpose()?;
        let position = stored.or(since.map(|day| Position {
            time: day.timestamp(),
            id: None,
        }));
        let topic = keys::topic(config)
            .map_err(ottla_connector_kit::keys::config_error)?
            .into();

        let mut reader = Reader {
            session,
            config: config.clone(),
            context,
            topic,
            object: None,
            position,
            max_span: i64::MAX,
        };

        let reply = reader.get_once(&reader.describe_path()).await?;
        if !is_api_limit_error(&reply) {
            reader.apply_describe_reply(&reply)?;
        }

        Ok(reader)
    }

    /// Sends batches until the task stops or a fatal error occurs.
    pub(crate) async fn run(mut self, batches: mpsc::Sender<Result<SourceBatch>>) {
        loop {
            let page = self.next_page().await;
            let is_fatal = page
                .as_ref()
                .is_err_and(|error| error.kind() != ErrorKind::Retriable);
            let has_more = matches!(page, Ok((_, true)));
            if batches.send(page.map(|(batch, _)| batch)).await.is_err() || is_fatal {
                return;
            }
            if !has_more {
                sleep(self.config.millis("poll.interval.ms")).await;
            }
        }
    }

    fn describe_path(&self) -> String {
        format!(
            "/sobjects/{}/describe",
            self.config.string("salesforce.object")
        )
    }

    /// Updates the object's metadata, and returns whether it changed.
    fn apply_describe_reply(&mut self, reply: &Reply) -> Result<bool> {
        if !reply.status.is_success() {
            return Err(response_error(reply));
        }
        let new = Object::new(
            self.config.string("salesforce.object"),
            &reply.json(),
            self.config.list("salesforce.string.fields"),
        )?;
        // Reuse the old schema, because converters cache by schema pointer.
        let unchanged = self
            .object
            .take()
            .map(|(old, _)| old)
            .filter(|old| *old == new);
        let has_changed = unchanged.is_none();
        self.object = Some((unchanged.unwrap_or(new), self.session.now()));
        Ok(has_changed)
    }

    async fn describe(&mut self) -> Result<bool> {
        let reply = self.get(&self.describe_path()).await?;
        self.apply_describe_reply(&reply)
    }

    async fn get_once(&mut self, path: &str) -> Result<Reply> {
        let mut request = std::pin::pin!(self.session.get(path));
        if let Ok(reply) = timeout(WARN_AFTER, &mut request).await {
            return reply;
        }
        let silence = WARN_AFTER.as_millis();
        let limit = self.config.millis("connection.timeout").as_millis();
        self.context.warn(&format!(
            "Salesforce has not answered for {silence} ms; waiting up to connection.timeout, \
             {limit} ms"
        ));
        request.await
    }

    /// Sends a request within the org's API limit, and retries while Salesforce is unavailable.
    async fn get(&mut self, path: &str) -> Result<Reply> {
        let backoff = self.config.millis("salesforce.api.limit.backoff.ms");
        let percent = self.config.count("salesforce.api.usage.max.percent");
        let mut retries = Retries::new(usize::MAX, INITIAL_BACKOFF);
        let mut failing_since = None;
        loop {
            if let Some((used, limit)) = self
                .session
                .usage
                .filter(|(used, limit)| *used as f64 * 100.0 > *limit as f64 * percent as f64)
            {
                let pause = backoff.as_millis();
                self.context.warn(&format!(
                    "The org has used {used} of its {limit} requests, which is over {percent} %; \
                     pausing for {pause} ms"
                ));
                sleep(backoff).await;
            }

            let error = match self.get_once(path).await {
                Ok(reply) if is_api_limit_error(&reply) => {
                    self.context.warn(&format!(
                        "The org has reached its limit of requests; trying again in {} ms",
                        backoff.as_millis()
                    ));
                    self.session.usage = None;
                    sleep(backoff).await;
                    continue;
                }
                Ok(reply) if is_query_too_large(&reply) => return Ok(reply),
                Ok(reply)
                    if !reply.status.is_success()
                        && response_error(&reply).kind() == ErrorKind::Retriable =>
                {
                    response_error(&reply)
                }
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };

            if failing_since.get_or_insert_with(Instant::now).elapsed()
                >= self.config.millis("request.max.retries.time.ms")
            {
                return Err(if error.kind() == ErrorKind::Retriable {
                    ConnectError::failed(error)
                } else {
                    error
                });
            }
            retries.after(error, None, &self.context).await?;
        }
    }

    /// Runs a query, following its cursor past empty pages, which a new query would only repeat.
    async fn first_rows(&mut self, query: &str) -> Result<(Reply, serde_json::Value)> {
        let mut path = format!("/queryAll?q={}", escape(query));
        for _ in 0..MAX_EMPTY_RESPONSES {
            let reply = self.get(&path).await?;
            let json = reply.json();
            let is_empty_page =
                json["done"] == false && json["records"].as_array().is_some_and(Vec::is_empty);
            if !is_empty_page {
                return Ok((reply, json));
            }

            let cursor = json["nextRecordsUrl"]
                .as_str()
                .and_then(|url| url.rsplit_once('/'));
            let (_, locator) = cursor.ok_or_else(|| {
                ConnectError::failed(
                    reply.describe("the response is incomplete, but has no nextRecordsUrl"),
                )
            })?;
            path = format!("/query/{}", escape(locator));
        }

        Err(ConnectError::failed(format!(
            "Salesforce has answered a query {MAX_EMPTY_RESPONSES} times without a row or an end"
        )))
    }

    /// Returns the next rows, and whether more may follow at once.
    async fn next_page(&mut self) -> Result<(SourceBatch, bool)> {
        loop {
            let Some((object, described_at)) = &self.object else {
                self.describe().await?;
                continue;
            };

            let latest = self
                .session
                .now()
                .checked_sub(self.config.millis("salesforce.delay.ms"))
                .unwrap_or(Timestamp::UNIX_EPOCH);
            let start = self
                .position
                .as_ref()
                .map_or(0, |position| position.time.as_second());
            let before = Timestamp::from_second(start.saturating_add(self.max_span))
                .map_or(latest, |end| end.min(latest));
            let (query, limit) = object.query(
                self.position.as_ref(),
                before,
                self.config.count("batch.max.rows").min(MAX_ROWS),
            );

            let described_at = *described_at;
            let (reply, json) = self.first_rows(&query).await?;
            if is_query_too_large(&reply) {
                let span = before.as_second() - start;
                if span <= 1 {
                    return Err(ConnectError::retriable(format!(
                        "{}; lower batch.max.rows",
                        response_error(&reply)
                    )));
                }
                self.max_span = span / 2;
                self.context.warn(&format!(
                    "{}; halving the query's time range",
                    response_error(&reply)
                ));
                continue;
            }

            if !reply.status.is_success() {
                if error_code(&reply) == "INVALID_FIELD" && self.describe().await? {
                    continue;
                }
                return Err(response_error(&reply));
            }

            let rows = json["records"].as_array().ok_or_else(|| {
                ConnectError::failed(reply.describe("the response has no records"))
            })?;
            // The first attempt is strict, because a value that does not fit may only mean that the
            // metadata is stale.
            let page = self.batch(rows, None);

            // A row newer than the cached metadata may have a field that the query does not select.
            let may_be_stale = |(_, last): &(_, Option<Position>)| {
                last.as_ref()
                    .is_some_and(|last| described_at.as_second() - last.time.as_second() < 2)
            };
            if page.as_ref().map_or(true, may_be_stale) && self.describe().await? {
                continue;
            }

            let tolerates = OnBadRecord::new(&self.config, "fail") == OnBadRecord::Report;
            let (batch, last) =
                page.or_else(|_| self.batch(rows, tolerates.then_some(&self.context)))?;
            let has_more = last.is_some() && (rows.len() >= limit || json["done"] == false);
            self.position = last.or(self.position.take());

            // The shortened time range is exhausted, so continue from its end.
            if !has_more && before < latest {
                self.position = Some(Position {
                    time: before,
                    id: None,
                });
            }

            if !has_more && (rows.is_empty() || before == latest) {
                self.max_span = self.max_span.saturating_mul(2);
            }
            return Ok((batch, has_more || before < latest));
        }
    }

    /// Converts rows to a batch, and returns the last row's position.
    fn batch(
        &self,
        rows: &[serde_json::Value],
        ledger: Option<&Context>,
    ) -> Result<(SourceBatch, Option<Position>)> {
        let (object, _) = self
            .object
            .as_ref()
            .expect("rows come from the query of an object");
        let mut batch = SourceBatch::default();
        let mut last = None;

        for row in rows {
            let (position, fields) = object.row(row, ledger)?;
            let key = Data::new(Schema::shared(Type::String, false), position.id.clone());
            let is_deleted = fields.get("IsDeleted") == Some(&Value::Boolean(true));
            batch.records.push(Record::new(
                self.topic.clone(),
                key.clone(),
                Data::new(object.schema.clone(), fields),
            ));

            if is_deleted && self.config.boolean("tombstones.on.delete") {
                batch
                    .records
                    .push(Record::new(self.topic.clone(), key, Data::default()));
            }
            last = Some(position);
        }

        if let Some(last) = &last {
            batch.offsets.insert(
                position::partition(self.config.string("salesforce.object")),
                last.to_offset(),
            );
        }

        Ok((batch, last))
    }
}

fn is_api_limit_error(reply: &Reply) -> bool {
    reply.status == 403 && error_code(reply) == "REQUEST_LIMIT_EXCEEDED"
}

fn is_query_too_large(reply: &Reply) -> bool {
    !reply.status.is_success()
        && matches!(&*error_code(reply), "QUERY_TIMEOUT" | "OPERATION_TOO_LARGE")
}
