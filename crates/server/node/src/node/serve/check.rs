//! A dry run of node startup for `ottla check --config`, which collects errors and warnings.
//!
//! The check runs the read-only startup steps in their usual order. Unlike a real startup, it
//! continues after an error where possible, to report several problems at once.
//!
//! Invariant: the check modifies no files and takes no locks, because the node may be running.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::sync::Arc;

use anyhow::{Context, anyhow, bail};
use ottla_client_core::host_and_port;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig, METRICS_LISTENER, SERVICES};
use ottla_control_plane::quorum::refusal::Refusal;
use ottla_control_plane::quorum::{Quorum, StoredMetadata};
use ottla_control_plane::schema_validation::registry;
use ottla_control_plane::schema_validation::validator::ValidatorFactory;
use ottla_data_plane::access::warn_of_unmatchable_hosts;
use ottla_data_plane::schema_validation::warn_of_missing_registry;
use ottla_log::metadata::config::directory_names;
use ottla_log::metadata::format::needs_formatting;
use ottla_log::metadata::image::{self, MetadataImage};
use ottla_log::start_check::{StartCheck, StartFinding};
use ottla_log::storage::log_dirs::{LogDirs, OpenError, is_in_use};
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_replication::tier::is_tiered;
use ottla_service::loggers::capture_warnings;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::errors::one_line;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use tracing::warn;

use super::command_line::{EarlyExit, Options};
use super::{advice, check_properties, jmx, parse_config, secure_properties, stays_secure};
use crate::metrics::endpoint::MetricsSources;
use crate::net::endpoints;
use crate::node::parts::{NodeParts, format_options, log_dirs_options, metadata_only_dir};
use crate::node::server::{check_config, open_listeners, tiering_config};
use crate::node::start_error::StartError;
use crate::node::{bootstrap_check, missing_disk, self_format};

/// The read attempts for a running node's metadata log, whose files may be deleted meanwhile.
const READ_ATTEMPTS: usize = 5;

#[derive(Clone, Copy)]
struct CheckCategory {
    name: &'static str,
    /// The default advice for errors and warnings whose message has none.
    after_problem: &'static str,
    after_warning: &'static str,
}

const SETTINGS: CheckCategory = CheckCategory {
    name: "settings",
    after_problem: "correct the properties, and check again",
    after_warning: "make sure that nothing relies on this",
};
const DIRECTORIES: CheckCategory = CheckCategory {
    name: "directories",
    after_problem: "check node.id and log.dirs, and that the node's own disks are mounted",
    after_warning: "mend or replace the disk first",
};
const METADATA: CheckCategory = CheckCategory {
    name: "metadata",
    after_problem: "leave the node on Apache Kafka while that is so",
    after_warning: "make sure that nothing relies on this, or change it with kafka-configs",
};
const LISTENERS: CheckCategory = CheckCategory {
    name: "listeners",
    after_problem: "correct the listener's settings or files, and run this with the node's user \
                    and KAFKA_OPTS",
    after_warning: "make sure that this is intended",
};

/// Checks whether `ottla serve --config FILE` would start with these `--override` values.
pub fn check_start(file: &str, overrides: &[&str], open_validator: ValidatorFactory) -> StartCheck {
    let mut check = Check::default();
    check.node(file, overrides, open_validator);
    check.found
}

#[derive(Default)]
struct Check {
    found: StartCheck,
}

impl Check {
    /// Checks the node that the properties `file` and `overrides` configure. A failed step skips
    /// only the steps that depend on it.
    fn node(&mut self, file: &str, overrides: &[&str], open_validator: ValidatorFactory) {
        let Some((options, config)) = self.settings(file, overrides) else {
            return;
        };
        self.found.node_id = Some(config.node_id);
        self.step(SETTINGS, || {
            registry::log_config_warnings(open_validator, config.originals());

            let variable = |name: &str| std::env::var(name).unwrap_or_default();
            let has_metrics = config.settings().text(METRICS_LISTENER).is_some();
            for warning in jmx::warnings(variable, has_metrics) {
                warn!("{warning}");
            }
            Ok(())
        });

        let clock: Arc<dyn Clock> = SystemClock::shared();
        let formats_itself = self_format::is_due(&config);
        let is_valid = self
            .step(SETTINGS, || check_settings(&config, formats_itself))
            .is_some();

        let is_running = config
            .log_dirs
            .iter()
            .chain(metadata_only_dir(&config))
            .any(|dir| is_in_use(dir).unwrap_or(false));
        self.found.is_running = is_running;

        let has_directories = is_valid
            && !formats_itself
            && self
                .step(DIRECTORIES, || check_directories(&config, &clock))
                .is_some();

        let mut startable = config.clone();
        if is_running {
            // The running node holds its ports, so test binding the hosts on free ports.
            for endpoint in &mut startable.listeners {
                endpoint.port = 0;
            }
        }

        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .context("cannot start the runtime")
        };
        let Some(runtime) = self.step(LISTENERS, runtime) else {
            return;
        };

        let _entered = runtime.enter();
        let configs = Arc::new(DynamicConfig::new(Arc::new(startable)));
        let Some(parts) = self.step(LISTENERS, || {
            Ok(NodeParts::new(Arc::clone(&configs), Arc::clone(&clock)))
        }) else {
            return;
        };

        let stored = if has_directories {
            self.step(METADATA, || {
                check_metadata(&options, &config, &parts, is_running)
            })
        } else {
            None
        };

        self.step(LISTENERS, || {
            let checking = check_listeners(&config, &parts, stored.as_ref(), is_running);
            runtime.block_on(checking).map_err(advice::with_advice)
        });

        if let Some(stored) = &stored {
            self.step(DIRECTORIES, || {
                check_all_dirs_listed(&config, &stored.image)
            });
            self.step(SETTINGS, || check_broker_role_kept(&config, &stored.image));
            self.step(METADATA, || check_tiered_topics(&config, &stored.image));
        }
    }

    fn settings(&mut self, file: &str, overrides: &[&str]) -> Option<(Options, BrokerConfig)> {
        let (options, mut file) = self.step(SETTINGS, || {
            let words = std::iter::once(format!("--config={file}"))
                .chain(overrides.iter().map(|text| format!("--override={text}")));
            let mut options =
                Options::parse(words.map(OsString::from)).map_err(|stop| match stop {
                    EarlyExit::Mistake(text) => anyhow!(text),
                    EarlyExit::Help(help) => help.into(),
                })?;
            let mut file = options.properties(None)?;

            if let Some(path) = stays_secure::required_certificates(&file.properties) {
                options.secure = true;
                file = options.properties(None)?;
                secure_properties::add_defaults(
                    &options,
                    &path.join("server"),
                    &mut file.properties,
                )?;
                warn!(
                    "this check assumes --secure {}, which secured the data; keep that option in \
                     the node's command",
                    path.display()
                );
            }

            // These settings are not the node's. Each service checks its own when it starts.
            if file.properties.contains_key(SERVICES) {
                let prefixes = ["schema-registry.", "connect.", "sql.", "ui."];
                file.properties
                    .retain(|key, _| !prefixes.iter().any(|prefix| key.starts_with(prefix)));
            }

            Ok((options, file))
        })?;

        // Drop each rejected setting and parse again, to report all of them in one run.
        loop {
            if let Some(config) = self.step(SETTINGS, || parse_config(&file.properties)) {
                self.step(SETTINGS, || check_properties(&options, &file, &config));
                return Some((options, config));
            }
            let refused = refused_setting(&self.found.findings.last()?.message, &file.properties)?;
            file.properties.remove(&refused);
        }
    }

    /// Runs one startup step, and collects its warnings and error.
    fn step<T>(
        &mut self,
        area: CheckCategory,
        mut work: impl FnMut() -> anyhow::Result<T>,
    ) -> Option<T> {
        let mut result = None;
        for warning in capture_warnings(&mut || result = Some(work())) {
            self.add(area, false, warning);
        }
        match result? {
            Ok(value) => Some(value),
            Err(error) => {
                self.add(area, true, one_line(&error));
                None
            }
        }
    }

    fn add(&mut self, area: CheckCategory, is_problem: bool, text: String) {
        let next_step = if is_problem {
            area.after_problem
        } else {
            area.after_warning
        };
        // A message with a semicolon already includes its advice.
        let message = if text.contains("; ") {
            text
        } else {
            format!("{}; {next_step}", text.trim_end_matches('.'))
        };
        self.found.findings.push(StartFinding {
            area: area.name,
            is_problem,
            message,
        });
    }
}

fn check_settings(config: &BrokerConfig, formats_itself: bool) -> anyhow::Result<()> {
    // Startup runs this check after it has formatted the directories.
    if !formats_itself {
        check_config(config).map_err(advice::with_advice)?;
    }
    tiering_config(config).map_err(advice::with_advice)?;
    Ok(())
}

/// Returns the config that the error `message` rejects, if checking can continue without it.
fn refused_setting(message: &str, properties: &BTreeMap<String, String>) -> Option<String> {
    let (name, _) = message.split_once('=')?;
    (properties.contains_key(name) && !directory_names::DIRECTORY_CONFIGS.contains(&name))
        .then(|| name.to_owned())
}

/// Fails if the broker would start with its replicas of tiered topics offline.
fn check_tiered_topics(config: &BrokerConfig, image: &MetadataImage) -> anyhow::Result<()> {
    let tiered = image
        .topics
        .iter()
        .find(|topic| is_tiered(image, &topic.name));
    if let Some(topic) = tiered
        && config.is_broker()
        && !config.is_remote_storage_enabled()
    {
        let refusal = Refusal::TieredTopic {
            topic: topic.name.clone(),
        };
        bail!(
            "{refusal}, so its replicas would be offline; set \
             remote.log.storage.system.enable=true and the cluster's store"
        );
    }
    Ok(())
}

fn check_directories(config: &BrokerConfig, clock: &Arc<dyn Clock>) -> anyhow::Result<()> {
    let format = format_options(config, clock);
    if needs_formatting(&format).map_err(|error| advice::with_advice(error.into()))? {
        missing_disk::check_node(config, None)?;
        // Startup would succeed, but would create a new, empty node instead of using the existing
        // data.
        bail!(
            "{} is not formatted, so a start would found a new, empty cluster; set log.dirs to the \
             directories that have the node's data",
            config.metadata_log_dir.display()
        );
    }

    LogDirs::is_first_opening(&log_dirs_options(config, clock, Arc::default()))
        .map_err(|error| advice::with_advice(error.into()))?;

    let mut online = config.log_dirs.len();
    for dir in &format.log_dirs {
        let Err(error) = is_in_use(dir) else { continue };
        if *dir == config.metadata_log_dir || online == 1 {
            return Err(advice::with_advice(OpenError::Storage(error).into()));
        }
        online -= 1;
        warn!(
            "the log directory {} would be offline: {error}",
            dir.display()
        );
    }

    Ok(())
}

/// Fails if a registered directory that may hold replicas is missing from `log.dirs`. Startup
/// allows this, so that disks can be retired, but recreates the replicas empty.
fn check_all_dirs_listed(config: &BrokerConfig, image: &MetadataImage) -> anyhow::Result<()> {
    let Some(broker) = image.cluster.broker(config.node_id) else {
        return Ok(());
    };

    let mut present = Vec::new();
    for dir in &config.log_dirs {
        // An unreadable directory may be the missing one, and has its own warning.
        let Ok(Some(properties)) = MetaProperties::read(dir) else {
            return Ok(());
        };
        present.push(properties.directory_id);
    }

    for id in broker.directories.iter() {
        let mut partitions = image
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.values());
        let may_be_there =
            |assigned: Uuid| assigned == *id || assigned == image::directory::UNASSIGNED;

        if !present.contains(&Some(*id))
            && partitions.any(|partition| {
                partition
                    .directory(config.node_id)
                    .is_some_and(may_be_there)
            })
        {
            bail!(
                "log.dirs lacks the node's directory with directory.id={id}, so a start would \
                 create its replicas again, without records; add it, and give each --override that \
                 the node has"
            );
        }
    }

    Ok(())
}

/// Fails if the node has replicas and would no longer be a broker. Startup allows this, because the
/// quorum may need the controller.
fn check_broker_role_kept(config: &BrokerConfig, image: &MetadataImage) -> anyhow::Result<()> {
    let mut partitions = image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.values());
    if !config.is_broker()
        && partitions.any(|partition| partition.replicas.contains(&config.node_id))
    {
        bail!(
            "process.roles lacks broker, so the node's replicas would be offline; add the role, or \
             run 'ottla cluster drain' first"
        );
    }
    Ok(())
}

fn check_metadata(
    options: &Options,
    config: &BrokerConfig,
    parts: &NodeParts,
    is_running: bool,
) -> anyhow::Result<StoredMetadata> {
    let quorum = parts.quorum_options(Random::from_entropy());
    let mut stored = Quorum::read_with_log_dirs(&quorum, &config.log_dirs);
    for _ in 1..READ_ATTEMPTS {
        if is_running && stored.is_err() {
            stored = Quorum::read_with_log_dirs(&quorum, &config.log_dirs);
        }
    }

    let stored = stored.map_err(|error| advice::with_advice(error.into()))?;

    // This call is read-only here, because it gets neither certificates nor `--insecure`.
    stays_secure::check_and_mark_node(options, config, &stored.image, None)?;
    parts.dynamic_config().update(&stored.image);
    parts.dynamic_config().log_config_warnings(&stored.image);
    config
        .topic_policy
        .warn_of_unmatched_patterns(&stored.image);
    if config.is_broker() {
        warn_of_missing_registry(&stored.image, config.originals());
    }

    if config.authorizer.is_some() {
        warn_of_unmatchable_hosts(&stored.image, stored.image.acls.entries.keys());
    }

    Ok(stored)
}

/// Opens the metrics endpoint and the listeners as a startup would, and closes them again.
/// `is_running` means that a node is already using the directories.
async fn check_listeners(
    config: &BrokerConfig,
    parts: &NodeParts,
    stored: Option<&StoredMetadata>,
    is_running: bool,
) -> Result<(), StartError> {
    MetricsSources::new(config).map_err(StartError::Config)?;
    let has_listener_port = |address: &str| {
        config
            .listeners
            .iter()
            .any(|endpoint| address.ends_with(&format!(":{}", endpoint.port)))
    };

    let _metrics = match endpoints::open_metrics(config).await {
        // The port may be in use by the running node itself.
        Err(StartError::Listen { address, source })
            if is_running
                && source.kind() == ErrorKind::AddrInUse
                && !has_listener_port(&address) =>
        {
            None
        }
        opened => Some(opened?),
    };

    let is_alone = stored.map_or_else(
        || config.is_controller() && bootstrap_check::other_controllers(config).is_none(),
        |stored| stored.is_alone,
    );
    let users = stored
        .map(|stored| stored.users.clone())
        .unwrap_or_default();
    let (_reserved, ports) = open_listeners(parts, is_alone, users).await?;
    let Some(stored) = stored else { return Ok(()) };
    parts.authentication().advise(config, &stored.image);

    let current = parts.dynamic_config().current();
    // Check the listeners that only the dynamic config has.
    for endpoint in &current.listeners {
        if config
            .listeners
            .iter()
            .any(|in_file| in_file.listener == endpoint.listener)
        {
            continue;
        }
        if let Err(error) = parts
            .authentication()
            .secure_listener(endpoint, &current)
            .await
        {
            warn!(
                "listener {}, which kafka-configs has added, would stay closed: {error}",
                endpoint.listener
            );
        }
    }

    // Skip the address comparison for port 0, which picks a different port on every start.
    if config.is_broker()
        && current
            .advertised_listeners
            .iter()
            .all(|endpoint| endpoint.port != 0)
    {
        let advertised = endpoints::advertised(&current, &ports).await;
        warn_of_lost_addresses(config.node_id, &stored.image, &advertised.brokers);
    }

    Ok(())
}

/// Warns about registered addresses that would no longer be advertised. This usually means a wrong
/// properties file or a forgotten `--override`.
fn warn_of_lost_addresses(node_id: i32, image: &MetadataImage, advertised: &[image::Endpoint]) {
    let Some(broker) = image.cluster.broker(node_id) else {
        return;
    };
    for known in &broker.listeners {
        if !advertised.contains(known) {
            let name = &known.name;
            let address = host_and_port(&known.host, known.port);
            warn!(
                "clients know listener {name} at {address}, and it would have another address or \
                 protocol; check listeners and advertised.listeners, and give each --override that \
                 the node has"
            );
        }
    }
}
