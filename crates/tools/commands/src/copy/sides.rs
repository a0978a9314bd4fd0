//! Connects to the source and target clusters, and looks up their topics.

use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::Context;
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::Usage;
use ottla_cli::lost_brokers::NoticeGuard;
use ottla_cli::profile;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, ConfigEntry, ConfigResource};
use ottla_client_core::{ClientConfig, ClientError, ClientKind};
use ottla_record_tools::relay::{Description, Topic};
use ottla_wire::protocol::error_code::ErrorCode;

use super::request::CopyRequest;

#[derive(Clone)]
pub(super) struct ClusterConnection {
    pub(super) admin: Admin,
    /// The display name: the profile name, or else the bootstrap addresses.
    pub(super) label: String,
    /// The flags that connect a suggested command to this cluster.
    pub(super) flags: String,
    /// The `max.request.size` of the client config. Without one, only the topic limits batches.
    pub(super) max_request_bytes: usize,
    _notices: Rc<NoticeGuard>,
}

fn max_request_bytes(config: &ClientConfig) -> anyhow::Result<usize> {
    const KEY: &str = "max.request.size";
    if !config.is_set(KEY) {
        return Ok(usize::MAX);
    }

    let text = config.string(KEY).unwrap_or_default().trim();
    let invalid = |_| Usage(format!("{KEY}={text} is invalid; give a number of bytes"));
    Ok(text.parse::<usize>().map_err(invalid)?)
}

impl ClusterConnection {
    /// Connects to the cluster that the standard connection flags select.
    pub(super) async fn connect_default(
        session: &mut Session,
        request: &CopyRequest,
    ) -> anyhow::Result<ClusterConnection> {
        let config = connect::admin_config(session, &request.connection, None)?;
        ClusterConnection::connect(session, &config, false).await
    }

    /// Connects to the target cluster if the `--to-*` flags name one. It uses neither the source's
    /// credentials nor an address from the environment.
    pub(super) async fn connect_target(
        session: &mut Session,
        request: &CopyRequest,
    ) -> anyhow::Result<Option<ClusterConnection>> {
        let Some(target) = &request.target_cluster else {
            return Ok(None);
        };

        let properties = match &target.config_file {
            Some(path) => connect::properties_file(session, path)?,
            None => BTreeMap::new(),
        };
        let name = target.profile.as_deref();
        let servers = target.servers.as_deref();

        if name.is_none() && servers.is_none() && !properties.contains_key("bootstrap.servers") {
            return Err(Usage::new(
                "--to-command-config has no bootstrap.servers; add --to-bootstrap-server or \
                 --to-profile",
            )
            .into());
        }

        let mut builder = ClientConfig::builder(ClientKind::Admin)
            .profile_from(profile::target_chooser(session, name)?)
            .file(properties);
        if let Some(servers) = servers {
            builder = builder.flag("bootstrap.servers", servers);
        }

        let config = builder.build().map_err(ConnectError::from)?;
        session.set_cluster(config.profile());
        for warning in config.warnings() {
            session.warn(warning);
        }

        let side = ClusterConnection::connect(session, &config, true).await?;

        // Without `--to-profile`, label the target by address: its guard profile may be the
        // source's.
        Ok(Some(if name.is_some() {
            side
        } else {
            ClusterConnection {
                label: connect::describe_servers(&config),
                ..side
            }
        }))
    }

    async fn connect(
        session: &Session,
        config: &ClientConfig,
        is_target: bool,
    ) -> anyhow::Result<ClusterConnection> {
        let max_request_bytes = max_request_bytes(config)?;
        let admin = connect::connect_with_retry::<Admin>(session, config).await?;
        let label = config
            .profile()
            .map_or_else(|| connect::describe_servers(config), str::to_owned);
        let report_lost = if is_target {
            Session::report_lost_target_brokers
        } else {
            Session::report_lost_brokers
        };
        let flags = if is_target {
            session.target_flags().to_owned()
        } else {
            session.connection_flags()
        };

        Ok(ClusterConnection {
            flags,
            label,
            max_request_bytes,
            _notices: Rc::new(report_lost(session, admin.cluster())),
            admin,
        })
    }

    pub(super) fn cluster_id(&self) -> String {
        self.admin
            .cluster()
            .metadata()
            .cluster_id
            .clone()
            .unwrap_or_default()
    }

    /// Looks up a topic. Returns it with a partial description that identifies it, or `None`.
    pub(super) async fn find(
        &self,
        name: &str,
    ) -> Result<Option<(Topic, Description)>, ClientError> {
        let found = match self
            .admin
            .describe_topics(&[name.to_owned()])
            .await
            .remove(name)
            .transpose()
        {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => None,
            found => found?,
        };

        Ok(found.map(|found| {
            let topic = Topic {
                admin: self.admin.clone(),
                name: found.name,
                id: found.topic_id,
                partitions: found.partitions.len() as i32,
            };

            // Use the minimum, because a partition has extra replicas during a reassignment.
            let replicas = found
                .partitions
                .iter()
                .map(|partition| partition.replicas.len())
                .min()
                .unwrap_or(1);
            let description = Description {
                replication_factor: replicas as i16,
                ..self.identify(&topic)
            };
            (topic, description)
        }))
    }

    pub(super) fn identify(&self, topic: &Topic) -> Description {
        let topic_id = if topic.id.is_zero() {
            String::new()
        } else {
            topic.id.to_string()
        };
        Description {
            topic: topic.name.clone(),
            topic_id,
            cluster_id: self.cluster_id(),
            ..Description::default()
        }
    }

    pub(super) async fn configs(&self, topic: &str) -> anyhow::Result<Vec<ConfigEntry>> {
        let described = self
            .admin
            .describe_configs(&[ConfigResource::topic(topic)], None, false, false)
            .await
            .into_values()
            .next();
        Ok(described
            .transpose()
            .with_context(|| format!("cannot read the configs of topic '{topic}'"))?
            .unwrap_or_default())
    }
}
