//! Confluent's Datagen source of random Avro records, and Apache's system test connectors.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! Source: `io.confluent.kafka.connect.datagen`, for the keys, the offsets and the headers.

mod config;
mod records;
mod task;
mod test_plugins;
#[cfg(test)]
mod tests;

use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, JsonMap, Offsets, Plugin, Properties,
    Result, SourceConnector, SourceTask, async_trait,
};

use self::records::RecordGenerator;
use self::task::{Position, TASK_ID, Task};

pub fn plugins() -> Vec<Plugin> {
    let mut plugins = vec![Plugin::source(
        "io.confluent.kafka.connect.datagen.DatagenConnector",
        config::config_def,
        || Box::new(Datagen),
    )];
    plugins.extend(test_plugins::plugins());
    plugins
}

struct Datagen;

#[async_trait]
impl Connector for Datagen {
    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        Vec::from_iter(RecordGenerator::load(config).await.err())
    }

    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        Vec::from_iter(RecordGenerator::validate_offline(config))
    }

    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok((0..max_tasks)
            .map(|id| Properties::from([(TASK_ID.to_owned(), id.to_string())]))
            .collect())
    }
}

#[async_trait]
impl SourceConnector for Datagen {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let records = RecordGenerator::load(config)
            .await
            .map_err(|problem| ConnectError::config(problem.message))?;
        records
            .warnings()
            .iter()
            .cloned()
            .chain(config::ignored_keys(config))
            .for_each(|warning| context.warn(&warning));
        Ok(Box::new(Task::start(
            config,
            records,
            context.task.unwrap_or(0),
            &offsets,
        )?))
    }

    async fn alter_offsets(
        &self,
        _config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        for (partition, offset) in offsets {
            let Some(offset) = offset else { continue };
            Position::read(offset)?;
            if partition.len() != 1 || !partition.get(TASK_ID).is_some_and(|id| id.is_u64()) {
                return Err(ConnectError::failed(format!(
                    "a partition has only the key {TASK_ID}, with the number of a task"
                )));
            }
        }
        Ok(true)
    }
}
