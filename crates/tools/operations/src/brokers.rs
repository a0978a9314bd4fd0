//! Distinguishes offline brokers from nonexistent ones, for tools that address single brokers.
//! Metadata responses omit both; DescribeCluster also lists fenced brokers.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, DescribedBroker};
use ottla_log::metadata::features::{METADATA_VERSION, MetadataVersion};
use ottla_wire::common::errors::Failure;

/// The brokers registered with the controller. Before Kafka 4.0, only live ones are listed.
pub struct RegisteredBrokers(BTreeMap<i32, DescribedBroker>);

impl RegisteredBrokers {
    pub async fn fetch(admin: &Admin) -> Result<RegisteredBrokers, ClientError> {
        // Do not request fenced nodes from controllers, which list only controllers.
        let cluster = admin
            .describe_cluster(!admin.cluster().is_of_controllers())
            .await?;
        Ok(RegisteredBrokers(
            cluster
                .brokers
                .into_iter()
                .map(|broker| (broker.id, broker))
                .collect::<BTreeMap<_, _>>(),
        ))
    }

    pub fn all(&self) -> impl Iterator<Item = &DescribedBroker> {
        self.0.values()
    }

    pub fn running(&self) -> BTreeSet<i32> {
        self.all()
            .filter(|broker| !broker.is_fenced)
            .map(|broker| broker.id)
            .collect()
    }

    pub fn down(&self) -> BTreeSet<i32> {
        self.all()
            .filter(|broker| broker.is_fenced)
            .map(|broker| broker.id)
            .collect()
    }

    pub fn is_down(&self, id: i32) -> bool {
        self.0.get(&id).is_some_and(|broker| broker.is_fenced)
    }

    /// Returns an error if the broker is down or does not exist.
    pub fn check(&self, id: i32) -> Result<(), Failure> {
        match self.0.get(&id) {
            Some(broker) if broker.is_fenced => Err(down(id).advise(format!(
                "start it at {}:{} and try again",
                broker.host, broker.port
            ))),
            Some(_) => Ok(()),
            None => {
                let known: Vec<String> = self.0.keys().map(ToString::to_string).collect();
                Err(Failure::new(format!("the cluster has no broker {id}"))
                    .advise(format!("it has {}", known.join(","))))
            }
        }
    }
}

/// Returns the error for a broker that is registered but offline.
pub fn down(id: i32) -> Failure {
    Failure::new(format!("broker {id} is down"))
}

/// Returns the Kafka release that a feature's level stands for. Only `metadata.version` has one.
pub fn release_of_level(feature: &str, level: i16) -> Option<&'static str> {
    MetadataVersion(level)
        .name()
        .filter(|_| feature == METADATA_VERSION)
}
