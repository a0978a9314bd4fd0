//! The MongoDB sink. It writes records in order, with majority write concern.

use std::collections::HashMap;

use mongodb::bson::{Bson, Document, doc, serialize_to_bson};
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigProblem, ConfigType, ConnectError, Connector, Context,
    ErrorKind, Properties, PutProgress, Rejection, Result, SinkConnector, SinkRecord, SinkTask,
    async_trait,
};

use crate::connection::{self, Connection, default_only_key};
use crate::writes::{
    Command, DELETES, ID_STRATEGY, KEY_FIELDS, OVERWRITES, Strategy, VALUE_FIELDS, WRITE_STRATEGY,
};

const OVERRIDE: &str = "topic.override.";
/// The size of MongoDB's largest document. A command may be a little larger.
const MAX_BYTES: usize = 16 << 20;
/// Error codes caused by a single document: invalid content, failed validation or a duplicate key.
const BAD_DOCUMENT_CODES: [i32; 18] = [
    2, 9, 14, 15, 28, 40, 52, 53, 56, 57, 66, 121, 171, 10334, 11000, 16755, 17419, 17420,
];

pub(crate) fn config_def() -> ConfigDef {
    let projection = |name| {
        ConfigKey::new(
            name,
            ConfigType::String,
            "The list names the fields to keep.",
        )
        .one_of(&["AllowList"])
        .default("AllowList")
    };

    ConfigDef::new(&connection::KEYS)
        .with_keys(&[
            ConfigKey::new("database", ConfigType::String, "The database.").required(),
            ConfigKey::new(
                "collection",
                ConfigType::String,
                "The collection. The default is the record's topic.",
            ),
            ConfigKey::new(
                ID_STRATEGY,
                ConfigType::Class,
                "Where a document's _id comes from.",
            )
            .default("BsonOidStrategy"),
            ConfigKey::new(
                OVERWRITES,
                ConfigType::Boolean,
                "Whether the strategy also replaces an _id that the value has.",
            )
            .default("false"),
            ConfigKey::new(
                KEY_FIELDS,
                ConfigType::List,
                "The fields for PartialKeyStrategy.",
            ),
            ConfigKey::new(
                VALUE_FIELDS,
                ConfigType::List,
                "The fields for PartialValueStrategy.",
            ),
            projection("document.id.strategy.partial.key.projection.type"),
            projection("document.id.strategy.partial.value.projection.type"),
            ConfigKey::new(
                WRITE_STRATEGY,
                ConfigType::Class,
                "How a document is written.",
            )
            .default("DefaultWriteModelStrategy"),
            ConfigKey::new(
                DELETES,
                ConfigType::Boolean,
                "Whether a tombstone deletes its document.",
            )
            .default("false"),
            ConfigKey::new(
                "max.batch.size",
                ConfigType::Int,
                "The most documents in a command; 0 sets no limit.",
            )
            .default("0")
            .at_least(0),
            default_only_key("bulk.write.ordered", "true"),
            default_only_key(
                "post.processor.chain",
                "com.mongodb.kafka.connect.sink.processor.DocumentIdAdder",
            ),
            default_only_key("change.data.capture.handler", "").fixed(
                "the sink writes documents, not change events; to copy a collection, set \
                 publish.full.document.only and publish.full.document.only.tombstone.on.delete in \
                 the source, and ProvidedInKeyStrategy and delete.on.null.values here",
            ),
        ])
        .with_prefix(OVERRIDE)
}

pub(crate) struct MongoSink;

#[async_trait]
impl Connector for MongoSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        let others = config
            .with_prefix(OVERRIDE)
            .into_keys()
            .filter(|key| !key.ends_with(".database") && !key.ends_with(".collection"));
        let mut problems: Vec<_> = others
            .map(|key| {
                ConfigProblem::new(
                    format!("{OVERRIDE}{key}"),
                    "a topic can override only database and collection",
                )
            })
            .collect();
        problems.extend(
            Strategy::new(config)
                .err()
                .map(|(key, message)| ConfigProblem::new(key, message)),
        );
        problems
    }

    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        let mut problems = self.problems(config);
        problems.extend(connection::validate(config).await);
        problems
    }

    async fn task_configs(
        &mut self,
        _: &Config,
        _: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for MongoSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let strategy =
            Strategy::new(config).map_err(|(_, message)| ConnectError::config(message))?;
        connection::warn_of_ignored_options(config, connection::URI, &context);

        let connection = Connection::open(config).await?;
        let concern = match connection.client.write_concern() {
            Some(concern) => serialize_to_bson(concern).map_err(ConnectError::config)?,
            None => doc! {"w": "majority"}.into(),
        };
        let batch_size = Some(config.count("max.batch.size"))
            .filter(|size| *size > 0)
            .unwrap_or(usize::MAX)
            .min(10_000);
        Ok(Box::new(Task {
            connection,
            strategy,
            concern,
            batch_size,
            config: config.clone(),
            context,
            progress: None,
        }))
    }
}

struct Task {
    connection: Connection,
    strategy: Strategy,
    concern: Bson,
    batch_size: usize,
    config: Config,
    context: Context,
    progress: Option<PutProgress>,
}

/// A database and a collection.
type Namespace<'a> = (&'a str, &'a str);

struct Statement {
    index: usize,
    command: Command,
    document: Document,
    bytes: usize,
}

impl Task {
    fn namespace<'a>(&'a self, topic: &'a str) -> Namespace<'a> {
        let setting = |key: &str| {
            self.config
                .originals()
                .get(&format!("{OVERRIDE}{topic}.{key}"))
                .map(|value| value.trim())
                .or(self.config.optional(key))
        };
        (
            setting("database").unwrap_or(""),
            setting("collection").unwrap_or(topic),
        )
    }

    /// Builds the write for the record at `index`, and records in the ledger how its document is
    /// altered.
    fn statement(&self, index: usize, record: &SinkRecord) -> Result<Option<Statement>> {
        let mut changes = Vec::new();
        let Some((command, document)) = self.strategy.statement(record, &mut changes)? else {
            return Ok(None);
        };

        for change in changes {
            let (database, collection) = self.namespace(&record.record.topic);
            self.context.record(
                &change.in_collection(&format!("{database}.{collection}")),
                &record.origin,
            );
        }

        match document.to_vec().map_err(ConnectError::data)?.len() {
            bytes if bytes > MAX_BYTES => Err(ConnectError::data(format!(
                "the document has more than {MAX_BYTES} bytes"
            ))),
            bytes => Ok(Some(Statement {
                index,
                command,
                document,
                bytes,
            })),
        }
    }

    /// Sends one command. Returns the number of statements written, and the next one's error.
    async fn send(
        &self,
        (database, collection): Namespace<'_>,
        statements: &[Statement],
    ) -> Result<(usize, Option<ConnectError>)> {
        let (command, list_field) = statements[0].command;
        let mut bytes = 0;
        let fits = |statement: &&Statement| {
            bytes += statement.bytes + 8;
            let (name, _) = statement.command;
            name == command && bytes <= MAX_BYTES + 8
        };
        let documents: Vec<_> = statements
            .iter()
            .take(self.batch_size)
            .take_while(fits)
            .map(|statement| statement.document.clone())
            .collect();
        let count = documents.len();

        let request = doc! {
            command: collection,
            list_field: documents,
            "ordered": true,
            "writeConcern": self.concern.clone(),
        };
        let reply = self
            .connection
            .call(
                self.connection
                    .client
                    .database(database)
                    .run_command(request),
            )
            .await?;

        let message = |error: &Document| {
            format!(
                "MongoDB has refused a write to {database}.{collection}: {}",
                error.get_str("errmsg").unwrap_or("")
            )
        };
        if let Ok(error) = reply.get_document("writeConcernError") {
            return Err(ConnectError::failed(message(error)));
        }

        let Some(error) = reply
            .get_array("writeErrors")
            .ok()
            .and_then(|errors| errors.first()?.as_document())
        else {
            return Ok((count, None));
        };

        match error
            .get_i32("index")
            .ok()
            .and_then(|index| usize::try_from(index).ok())
            .filter(|index| *index < count)
        {
            Some(index)
                if error
                    .get_i32("code")
                    .is_ok_and(|code| BAD_DOCUMENT_CODES.contains(&code)) =>
            {
                Ok((index, Some(ConnectError::data(message(error)))))
            }
            index => Ok((
                index.unwrap_or(0),
                Some(ConnectError::failed(message(error))),
            )),
        }
    }

    async fn write(&self, records: &[SinkRecord], progress: &mut PutProgress) -> Result<()> {
        let mut namespaces = HashMap::<Namespace<'_>, Vec<Statement>>::new();
        for (index, record) in records.iter().enumerate() {
            let statement = self.statement(index, record);
            // A rejected record, or one without a statement, needs no write.
            let is_done = statement
                .as_ref()
                .map_or_else(|error| error.kind() == ErrorKind::Data, Option::is_none);
            progress.done.push(is_done);

            match statement {
                Ok(statement) => namespaces
                    .entry(self.namespace(&record.record.topic))
                    .or_default()
                    .extend(statement),
                Err(error) if error.kind() == ErrorKind::Data => {
                    progress.rejections.push(Rejection { index, error })
                }
                Err(error) => return Err(error),
            }
        }

        // In this order, a restarted task retries a failed write before it repeats any other.
        let mut namespaces = Vec::from_iter(namespaces);
        namespaces.sort_by_key(|(_, statements)| statements.first().map(|first| first.index));

        let tolerates = self
            .config
            .originals()
            .get("errors.tolerance")
            .is_some_and(|tolerance| tolerance.trim().eq_ignore_ascii_case("all"));
        for (namespace, statements) in namespaces {
            let mut rest = &statements[..];
            loop {
                // The next task starts at a fatal record, and would repeat the ones after it.
                let fatal = progress
                    .rejections
                    .iter()
                    .filter(|_| !tolerates)
                    .map(|rejection| rejection.index)
                    .min()
                    .unwrap_or(usize::MAX);
                rest = &rest[..rest.partition_point(|statement| statement.index < fatal)];
                if rest.is_empty() {
                    break;
                }

                let (written, refusal) = self.send(namespace, rest).await?;
                let is_bad = refusal
                    .as_ref()
                    .is_some_and(|error| error.kind() == ErrorKind::Data);
                let (done, later) = rest.split_at(written + usize::from(is_bad));
                done.iter()
                    .for_each(|statement| progress.done[statement.index] = true);

                match refusal {
                    Some(error) if !is_bad => return Err(error),
                    refusal => progress.rejections.extend(refusal.map(|error| Rejection {
                        index: rest[written].index,
                        error,
                    })),
                }
                rest = later;
            }
        }

        progress
            .rejections
            .first()
            .filter(|_| !tolerates)
            .map_or(Ok(()), |fatal| Err(ConnectError::failed(&fatal.error)))
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let mut progress = PutProgress::default();
        let written = self
            .write(records, &mut progress)
            .await
            .map(|()| std::mem::take(&mut progress.rejections));
        self.progress = Some(progress);
        written
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        self.progress.take()
    }
}
