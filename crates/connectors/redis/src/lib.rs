//! The Redis sink, compatible with two Java connectors. Each `put` is one ordered pipeline.
//!
//! Source: jcustenborder's `kafka-connect-redis`, and Redis's `redis-kafka-connect`.
//!
//! Differs: the Java connectors also store offsets in Redis. Ours uses only the consumer group.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod commands;
mod config;
mod connection;

use std::collections::{BTreeSet, HashSet};

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, ErrorKind, Plugin, Properties,
    PutProgress, Rejection, Result, SinkConnector, SinkRecord, SinkTask,
};
use redis::{Pipeline, Value};

use crate::config::{Layout, Server};
use crate::connection::{Connection, server_error};

pub fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::sink(
            "com.redis.kafka.connect.RedisSinkConnector",
            config::typed_keys,
            || Box::new(RedisSink(config::parse_typed_config)),
        ),
        Plugin::sink(
            "com.github.jcustenborder.kafka.connect.redis.RedisSinkConnector",
            config::plain_keys,
            || Box::new(RedisSink(config::parse_plain_config)),
        ),
    ]
}

/// Holds the config parser of the connector class.
struct RedisSink(fn(&Config) -> Result<(Server, Layout), ConfigProblem>);

#[async_trait]
impl Connector for RedisSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        (self.0)(config).err().into_iter().collect()
    }

    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for RedisSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let (server, layout) = (self.0)(config).map_err(|problem| {
            ConnectError::config(format!("{}: {}", problem.key, problem.message))
        })?;
        let mut task = Task {
            server,
            layout,
            context,
            connection: None,
            done: Vec::new(),
        };
        // Connect now, so that a wrong password fails at startup.
        task.write(&[]).await?;
        Ok(Box::new(task))
    }
}

struct Task {
    server: Server,
    layout: Layout,
    context: Context,
    connection: Option<Connection>,
    /// Which records of the current `put` Redis has executed.
    done: Vec<bool>,
}

impl Task {
    async fn write(&mut self, records: &[SinkRecord]) -> Result<()> {
        let mut attempt = 1;
        self.done.clear();

        loop {
            match self
                .attempt(records)
                .await
                .map_err(|error| error.context(format_args!("Redis at {}", self.server)))
            {
                Err(error)
                    if error.kind() == ErrorKind::Retriable && attempt < self.server.attempts =>
                {
                    self.context.warn(&format!(
                        "{error} (attempt {attempt} of {})",
                        self.server.attempts
                    ));
                }
                // Some commands may have run, so the worker must not retry the call.
                Err(error) if error.kind() == ErrorKind::Retriable => {
                    return Err(ConnectError::failed(error));
                }
                result => return result,
            }

            attempt += 1;
            tokio::time::sleep(self.server.backoff).await;
        }
    }

    /// Finds existing keys of the wrong type, where the write would fail but `EXPIRE` would
    /// succeed. Returns none if the user lacks permission for `TYPE`.
    async fn wrong_type_keys(
        &self,
        connection: &mut Connection,
        records: &[SinkRecord],
    ) -> Result<HashSet<Vec<u8>>> {
        let expiring = records
            .iter()
            .filter(|sunk| commands::sets_expiry(&sunk.record, &self.layout));
        let keys = expiring
            .map(|sunk| commands::key(&sunk.record, &self.layout))
            .collect::<Result<BTreeSet<_>>>()?;
        if keys.is_empty() {
            return Ok(HashSet::new());
        }
        let mut questions = Pipeline::new();
        keys.iter()
            .for_each(|key| _ = questions.cmd("TYPE").arg(&key[..]));
        let has_wrong_type = |reply: &Value| match reply {
            Value::SimpleString(name) => name != "none" && name != self.layout.kind.type_name(),
            _ => false,
        };
        Ok(keys
            .into_iter()
            .zip(connection.send(&questions).await?)
            .filter(|(_, reply)| has_wrong_type(reply))
            .map(|(key, _)| key)
            .collect())
    }

    /// Builds the pipeline, and a map from each command to its record's index.
    fn pipeline(
        &self,
        records: &[SinkRecord],
        mut wrong_type_keys: HashSet<Vec<u8>>,
    ) -> Result<(Pipeline, Vec<usize>)> {
        let mut pipeline = Pipeline::new();
        let mut owners = Vec::new();
        let layout = &self.layout;
        if layout.is_atomic {
            pipeline.cmd("MULTI");
        }

        for (index, SinkRecord { record, .. }) in records.iter().enumerate() {
            let mut commands = commands::build_commands(record, layout)?;
            if !wrong_type_keys.is_empty() {
                let key = commands::key(record, layout)?;
                if wrong_type_keys.contains(&key) && commands::sets_expiry(record, layout) {
                    // Drop the EXPIRE, which is the last command.
                    commands.pop();
                } else if record.value.value.is_null() && !layout.kind.is_collection() {
                    // A tombstone deletes the key, so later records can write it.
                    wrong_type_keys.remove(&key);
                }
            }
            for command in commands {
                pipeline.add_command(command);
                owners.push(index);
            }
        }

        if layout.is_atomic {
            pipeline.cmd("EXEC");
        }

        Ok((pipeline, owners))
    }

    /// Sends the records from the first one that is not done, and notes in `done` which succeed.
    async fn attempt(&mut self, records: &[SinkRecord]) -> Result<()> {
        let start = self.done.iter().take_while(|is_done| **is_done).count();
        let records = &records[start..];

        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let mut connection = Connection::open(&self.server).await?;
                // Check replicas first, or each retry during an outage would append duplicates.
                connection.wait_for_replicas(&self.server).await?;
                connection
            }
        };

        let wrong_type = self.wrong_type_keys(&mut connection, records).await;

        // A bad record leaves the connection usable for the worker's bisection.
        let (pipeline, record_of_command) =
            match wrong_type.and_then(|wrong_type| self.pipeline(records, wrong_type)) {
                Ok(built) => built,
                Err(error) => {
                    self.connection = (error.kind() == ErrorKind::Data).then_some(connection);
                    return Err(error);
                }
            };

        if !record_of_command.is_empty() {
            let mut replies = connection.send(&pipeline).await?;

            // The `EXEC` reply contains the commands' replies, unless a command was rejected.
            let mut has_run = !self.layout.is_atomic;
            if self.layout.is_atomic
                && let Some(Value::Array(results)) = replies.last_mut()
            {
                replies = std::mem::take(results);
                has_run = true;
            }

            let replicated = connection.wait_for_replicas(&self.server).await;
            if has_run && replicated.is_ok() {
                self.done = vec![true; start + records.len()];
                for (index, reply) in record_of_command.iter().zip(&replies) {
                    self.done[start + index] &= !matches!(reply, Value::ServerError(_));
                }
            }

            for (at, reply) in replies.iter().enumerate() {
                let Value::ServerError(error) = reply else {
                    continue;
                };
                let is_own_key = error.code() == "WRONGTYPE" && !self.layout.kind.is_collection();

                // Not a data error: after a change of redis.type, later records fail too.
                return Err(
                    match record_of_command
                        .get(at)
                        .filter(|_| is_own_key)
                        .map(|index| &records[*index].origin)
                    {
                        Some(origin) => ConnectError::failed(format!(
                            "{}, for the record at offset {} of {}; delete that key, or check \
                             redis.type and redis.keyspace",
                            server_error(error),
                            origin.offset,
                            origin.partition
                        )),
                        None => server_error(error),
                    },
                );
            }

            replicated?;
        }

        self.connection = Some(connection);
        Ok(())
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        if records.is_empty() {
            Ok(Vec::new())
        } else {
            self.write(records).await.map(|()| Vec::new())
        }
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        Some(PutProgress::new(std::mem::take(&mut self.done), Vec::new()))
    }

    async fn stop(&mut self) {
        self.connection = None;
    }
}
