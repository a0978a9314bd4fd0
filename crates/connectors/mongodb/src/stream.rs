//! Reads a change stream, and tracks its resume token.

use std::time::Duration;

use mongodb::bson::{
    Document, RawDocument, RawDocumentBuf, Timestamp, deserialize_from_document, doc,
    serialize_to_document,
};
use mongodb::change_stream::ChangeStream;
use mongodb::change_stream::event::ResumeToken;
use mongodb::error::{Error, ErrorKind};
use mongodb::options::ChangeStreamOptions;
use ottla_connect_api::{ConnectError, Result};

use crate::connection::Connection;
use crate::scope::Scope;

/// How long a poll gathers events, and how long the server waits for one.
pub(crate) const MAX_AWAIT_TIME: Duration = Duration::from_millis(200);
const UNAUTHORIZED: i32 = 13;
const CHANGE_STREAM_FATAL_ERROR: i32 = 280;
const CHANGE_STREAM_HISTORY_LOST: i32 = 286;
const BSON_OBJECT_TOO_LARGE: i32 = 10334;

/// Uses raw events, because serde would treat a user's field such as `$oid` as Extended JSON.
type Cursor = ChangeStream<RawDocumentBuf>;

/// A document or an event, and its size as BSON.
pub(crate) struct SizedDocument {
    pub(crate) document: Document,
    pub(crate) bytes: usize,
}

impl SizedDocument {
    pub(crate) fn from_raw(raw: &RawDocument) -> Result<SizedDocument> {
        let unreadable = |error| {
            ConnectError::failed(format!(
                "MongoDB has sent a document that is not valid BSON: {error}"
            ))
        };
        Ok(SizedDocument {
            document: Document::try_from(raw).map_err(unreadable)?,
            bytes: raw.as_bytes().len(),
        })
    }
}

/// Extracts the timestamp that follows a resume token's type byte.
pub(crate) fn token_timestamp(token: &Document) -> Option<Timestamp> {
    let digits = token.get_str("_data").ok()?.strip_prefix("82")?;
    let number = |from: usize| u32::from_str_radix(digits.get(from..from + 8)?, 16).ok();
    Some(Timestamp {
        time: number(0)?,
        increment: number(8)?,
    })
}

fn token_position(token: Option<&Document>) -> Option<&str> {
    token?.get_str("_data").ok()
}

fn resume_token(token: &Document) -> Result<ResumeToken> {
    deserialize_from_document(token.clone()).map_err(ConnectError::failed)
}

fn is_token_not_found(error: &Error) -> bool {
    let ErrorKind::Command(refusal) = &*error.kind else {
        return false;
    };
    refusal.code == CHANGE_STREAM_FATAL_ERROR
        && refusal.message.contains("resume token was not found")
}

pub(crate) struct Request {
    pub(crate) scope: Scope,
    /// A start time applies only while there is no resume token.
    pub(crate) options: ChangeStreamOptions,
    pub(crate) pipeline: Vec<Document>,
    /// Whether to reassemble large events that the server has split.
    pub(crate) joins_fragments: bool,
    /// The advice to show when the resume token is no longer in the oplog.
    pub(crate) lost_history_advice: &'static str,
    pub(crate) large_event_advice: &'static str,
}

pub(crate) struct Stream {
    pub(crate) connection: Connection,
    pub(crate) request: Request,
    pub(crate) token: Option<Document>,
    /// Whether the last error was that the resume token is no longer in the oplog.
    pub(crate) has_lost_history: bool,
    /// Whether the stream begins at the token's time, and has not yet passed the token.
    resumes_by_time: bool,
    cursor: Option<Cursor>,
    /// The fragments of a split event received so far.
    partial: Option<SizedDocument>,
}

impl Stream {
    pub(crate) fn new(connection: Connection, request: Request, token: Option<Document>) -> Stream {
        Stream {
            connection,
            request,
            token,
            has_lost_history: false,
            resumes_by_time: false,
            cursor: None,
            partial: None,
        }
    }

    /// Opens the stream. A resume token is then available, unless a start time was given.
    pub(crate) async fn open(&mut self) -> Result<()> {
        let cursor = self.watch().await?;
        let needs_token =
            self.token.is_none() && self.request.options.start_at_operation_time.is_none();
        if needs_token {
            self.token = cursor
                .resume_token()
                .and_then(|token| serialize_to_document(&token).ok());
        }
        self.cursor = Some(cursor);
        // If events are available immediately, the first token comes with the first event.
        while needs_token && self.token.is_none() {
            self.next().await?;
        }
        Ok(())
    }

    /// Closes the server's cursor. The stream later resumes from the token.
    pub(crate) fn close(&mut self) {
        self.cursor = None;
        self.partial = None;
    }

    pub(crate) async fn restart_from_now(&mut self) -> Result<()> {
        self.close();
        self.token = None;
        self.request.options.start_at_operation_time = None;
        self.has_lost_history = false;
        self.resumes_by_time = false;
        self.open().await
    }

    /// Opens a change stream after the current token, if there is one.
    async fn watch(&mut self) -> Result<Cursor> {
        loop {
            let mut options = self.request.options.clone();
            match &self.token {
                Some(token) if self.resumes_by_time => {
                    options.start_at_operation_time = token_timestamp(token)
                }
                Some(token) => {
                    (options.start_after, options.start_at_operation_time) =
                        (Some(resume_token(token)?), None)
                }
                None => {}
            }

            match self
                .aggregate(options, self.request.pipeline.clone())
                .await?
            {
                Ok(cursor) => return Ok(cursor),
                Err(error) => self.try_recover(error).await?,
            }
        }
    }

    /// Recovers if a changed pipeline filters out the resume token's event. MongoDB reports that as
    /// an unknown token, so an unfiltered stream is needed to distinguish the two cases.
    async fn try_recover(&mut self, error: Error) -> Result<()> {
        if let Some(token) = self.token.clone().filter(|token| {
            is_token_not_found(&error) && !self.resumes_by_time && token_timestamp(token).is_some()
        }) {
            let mut options = ChangeStreamOptions::default();
            options.start_after = Some(resume_token(&token)?);
            options.max_await_time = Some(MAX_AWAIT_TIME);

            let outcome = match self
                .aggregate(options, vec![doc! {"$project": {"_id": 1}}])
                .await?
            {
                Ok(mut unfiltered) => self
                    .connection
                    .answer(unfiltered.next_if_any())
                    .await?
                    .map(drop),
                Err(error) => Err(error),
            };
            self.resumes_by_time = outcome.is_ok();
            return outcome.map_err(|error| self.failure(&error));
        }

        Err(self.failure(&error))
    }

    /// Starts the change stream. The outer error means that MongoDB did not respond, and the inner
    /// one is the driver's.
    async fn aggregate(
        &mut self,
        options: ChangeStreamOptions,
        pipeline: Vec<Document>,
    ) -> Result<Result<Cursor, Error>> {
        let connection = &self.connection;
        let client = &self.connection.client;
        let answer = match &self.request.scope {
            Scope::Deployment => {
                connection
                    .answer(client.watch().with_options(options).pipeline(pipeline))
                    .await?
            }
            Scope::Database(name) => {
                connection
                    .answer(
                        client
                            .database(name)
                            .watch()
                            .with_options(options)
                            .pipeline(pipeline),
                    )
                    .await?
            }
            Scope::Collection(namespace) => {
                let collection = client
                    .database(&namespace.database)
                    .collection::<Document>(&namespace.collection);
                connection
                    .answer(collection.watch().with_options(options).pipeline(pipeline))
                    .await?
            }
        };

        Ok(answer.map(ChangeStream::with_type))
    }

    /// Returns the next event, or `None` if there is none now.
    pub(crate) async fn next(&mut self) -> Result<Option<SizedDocument>> {
        // The server ends a stream whose collection is dropped or renamed.
        let mut cursor = match self.cursor.take() {
            Some(cursor) => cursor,
            None => {
                self.partial = None;
                self.watch().await?
            }
        };

        let answer = self.connection.answer(cursor.next_if_any()).await?;
        let read = match answer {
            Ok(raw) => raw.map(|raw| SizedDocument::from_raw(&raw)).transpose()?,
            Err(error) => return self.try_recover(error).await.map(|()| None),
        };
        let event_id = read
            .as_ref()
            .and_then(|read| read.document.get_document("_id").ok().cloned());
        let token = event_id.or_else(|| serialize_to_document(&cursor.resume_token()?).ok());
        self.cursor = (read.is_some() || cursor.is_alive()).then_some(cursor);

        // Tokens sort in event order, whereas all events of a transaction share one timestamp.
        if self.resumes_by_time
            && token_position(token.as_ref()) <= token_position(self.token.as_ref())
        {
            return Ok(None);
        }

        self.resumes_by_time = false;
        let event = read.and_then(|read| self.merge_fragments(read));

        // Do not advance the token within a split event: a resume must start before its first
        // fragment.
        if self.partial.is_none() && token.is_some() {
            self.token = token;
        }

        Ok(event)
    }

    /// Returns the whole event, unless more fragments follow.
    fn merge_fragments(&mut self, mut read: SizedDocument) -> Option<SizedDocument> {
        let Some(split) = read
            .document
            .get_document("splitEvent")
            .ok()
            .filter(|_| self.request.joins_fragments)
        else {
            return Some(read);
        };

        let is_last = split.get("fragment") == split.get("of");
        if let Some(mut earlier) = self.partial.take() {
            earlier.document.extend(read.document);
            read = SizedDocument {
                document: earlier.document,
                bytes: earlier.bytes + read.bytes,
            };
        }

        if is_last {
            return Some(read);
        }

        self.partial = Some(read);
        None
    }

    /// Converts a stream error, and sets `has_lost_history` if the offset can no longer be resumed.
    fn failure(&mut self, error: &Error) -> ConnectError {
        let ErrorKind::Command(refusal) = &*error.kind else {
            return self.connection.failure(error);
        };
        self.has_lost_history =
            is_token_not_found(error) || refusal.code == CHANGE_STREAM_HISTORY_LOST;

        let Request {
            lost_history_advice,
            large_event_advice,
            ..
        } = &self.request;

        match refusal.code {
            _ if is_token_not_found(error) => ConnectError::failed(format!(
                "the change stream lacks the event of the stored offset, as after a restore or in \
                 a narrower scope; {lost_history_advice}"
            )),
            CHANGE_STREAM_HISTORY_LOST => ConnectError::failed(format!(
                "MongoDB's oplog no longer has the changes after the stored offset, so they cannot \
                 be read; {lost_history_advice}"
            )),
            // The server's message repeats the whole pipeline.
            UNAUTHORIZED => ConnectError::failed(format!(
                "the user may not read the changes of {}; grant the role read, or watch one \
                 database: with capture.scope=database and capture.target, or with database in \
                 MongoDB's own connector",
                self.request.scope
            )),
            BSON_OBJECT_TOO_LARGE => ConnectError::failed(format!(
                "a change event is above MongoDB's limit of 16 MB; {large_event_advice}"
            )),
            _ => self.connection.failure(error),
        }
    }
}
