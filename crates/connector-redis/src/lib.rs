//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! The Redis sink of ottla's Kafka Connect, under the names of two connectors. Each `put` is one
//! pipeline, in which the records keep their order.
//!
//! Source: jcustenborder's `kafka-connect-redis`, and Redis's `redis-kafka-connect`.
//!
//! Differs: both store their offsets in Redis too. Here only the consumer group has them.

mod commands;
mod config;
mod connection;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, ErrorKind, Plugin, Properties, Rejection, Result, SinkConnector, SinkRecord,
    SinkTask,
};
use redis::{Pipeline, Value};

use crate::config::{Layout, Server};
use crate::connection::{Connection, refusal};

pub fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::sink("com.redis.kafka.connect.RedisSinkConnector", config::typed_keys, || Box::new(RedisSink(config::typed))),
        Plugin::sink("com.github.jcustenborder.kafka.connect.redis.RedisSinkConnector", config::plain_keys, || {
            Box::new(RedisSink(config::plain))
        }),
    ]
}

/// The sink, with the function that reads the keys of its class.
struct RedisSink(fn(&Config) -> Result<(Server, Layout), ConfigProblem>);

#[async_trait]
impl Connector for RedisSink {
    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        (self.0)(config).err().into_iter().collect()
    }

    async fn task_configs(&mut self, _config: &Config, _context: &Context, max_tasks: usize) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for RedisSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let (server, layout) = (self.0)(config).map_err(|problem| ConnectError::config(format!("{}: {}", problem.key, problem.message)))?;
        let mut task = Task { server, layout, context, connection: None };
        // A wrong password shows now, and not when the first record comes.
        task.write(&Pipeline::new(), &[]).await?;
        Ok(Box::new(task))
    }
}

struct Task {
    server: Server,
    layout: Layout,
    context: Context,
    connection: Option<Connection>,
}

impl Task {
    /// `owners` has for each command the index of its record.
    async fn write(&mut self, pipeline: &Pipeline, owners: &[usize]) -> Result<Vec<Rejection>> {
        let mut attempt = 1;
        loop {
            match self.attempt(pipeline, owners).await.map_err(|error| error.context(format_args!("Redis at {}", self.server))) {
                Err(error) if error.kind() == ErrorKind::Retriable && attempt < self.server.attempts => {
                    self.context.warn(&format!("{error} (attempt {attempt} of {})", self.server.attempts));
                }
                // Some commands may have run, so the worker must not take the call for harmless.
                Err(error) if error.kind() == ErrorKind::Retriable => return Err(ConnectError::failed(error)),
                result => return result,
            }
            attempt += 1;
            tokio::time::sleep(self.server.backoff).await;
        }
    }

    async fn attempt(&mut self, pipeline: &Pipeline, owners: &[usize]) -> Result<Vec<Rejection>> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.server).await?,
        };
        let mut rejections: Vec<Rejection> = Vec::new();
        if !owners.is_empty() {
            let mut replies = connection.send(pipeline).await?;
            // The last reply of a transaction has those of its commands, unless one was refused.
            if self.layout.is_atomic
                && let Some(Value::Array(results)) = replies.last_mut()
            {
                replies = std::mem::take(results);
            }
            for (at, reply) in replies.iter().enumerate() {
                let Value::ServerError(error) = reply else { continue };
                let is_own_key = error.code() == "WRONGTYPE" && !self.layout.kind.is_collection();
                match owners.get(at).filter(|_| is_own_key) {
                    Some(index) if rejections.last().is_some_and(|last| last.index == *index) => {}
                    Some(index) => rejections.push(Rejection { index: *index, error: ConnectError::data(refusal(error)) }),
                    None => return Err(refusal(error)),
                }
            }
            connection.wait_for_replicas(&self.server).await?;
        }
        self.connection = Some(connection);
        Ok(rejections)
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let (mut pipeline, mut owners) = (Pipeline::new(), Vec::new());
        if self.layout.is_atomic {
            pipeline.cmd("MULTI");
        }
        for (index, sunk) in records.iter().enumerate() {
            for command in commands::of(&sunk.record, &self.layout)? {
                pipeline.add_command(command);
                owners.push(index);
            }
        }
        if self.layout.is_atomic {
            pipeline.cmd("EXEC");
        }
        if owners.is_empty() { Ok(Vec::new()) } else { self.write(&pipeline, &owners).await }
    }

    async fn stop(&mut self) {
        self.connection = None;
    }
}
