//! Reads the file of `ottla serve --topics`. The executable passes this function to the broker,
//! which does not depend on the tools.

use std::path::Path;

use ottla_cli::exit::{Failure, excerpt};
use ottla_log::metadata::config;
use ottla_wire::common::escape;
use ottla_wire::common::text::Encoding;
use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::file::{self, TopicSpec};
use super::requests::{batches, records_to_create};
use crate::topics::report::similar_config;

/// Returns the topics of a file or directory, in batches that each fit into one request.
pub fn read_topics_file(
    path: &Path,
    default_partitions: i32,
) -> Result<Vec<Vec<CreatableTopic>>, String> {
    let specs = file::read(&[Some(path)], Encoding::default());
    let specs = specs.and_then(|specs| check_configs(&specs).map(|()| specs));
    let specs = specs.map_err(|failure| escape::line(&failure.to_string()).into_owned())?;

    let batches = batches(specs, |spec| records_to_create(spec, default_partitions));
    Ok(batches
        .iter()
        .map(|batch| batch.iter().map(to_creatable_topic).collect())
        .collect())
}

/// Validates configs locally. `apply` leaves this to the cluster, which may know newer configs.
fn check_configs(specs: &[TopicSpec]) -> Result<(), Failure> {
    let configs = specs
        .iter()
        .flat_map(|topic| topic.configs().map(move |config| (topic, config)));

    for (topic, (name, spec)) in configs {
        let parsed = config::topic()
            .get(name)
            .map(|definition| definition.parse(&spec.value));
        let failure = match parsed {
            Some(Ok(_)) => continue,
            Some(Err(error)) => Failure::new(excerpt(error.to_string())),
            None => Failure {
                advice: similar_config(name),
                ..Failure::new(format!("Unknown topic config name: {}", excerpt(name)))
            },
        };

        return Err(file::with_location(&topic.path, spec.line, failure));
    }
    Ok(())
}

fn to_creatable_topic(spec: &TopicSpec) -> CreatableTopic {
    let configs = spec.configs().map(|(name, config)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(config.value.clone()),
        ..Default::default()
    });

    CreatableTopic {
        name: spec.name.clone(),
        num_partitions: spec.partitions.unwrap_or(-1),
        replication_factor: spec.replication_factor.unwrap_or(-1),
        configs: configs.collect(),
        ..Default::default()
    }
}
