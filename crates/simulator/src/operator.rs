//! Admin actions, run with ottla's tools. Changes to a running cluster are not awaited, so that
//! they overlap with faults; they may fail.

use anyhow::{Context, Result, bail};
use ottla_log::metadata::image::ConfigResource;
use serde_json::{Value, json};

use crate::chance::{pick, random_in};
use crate::kernel::network::Host;
use crate::kernel::{ProcessId, SECOND};
use crate::load::{INPUT_TOPIC, OUTPUT_TOPIC, REMOTE_OWNER_TOPIC, TABLE_TOPIC};
use crate::machine::Machine;
use crate::plan::{Topic, WIDE_PARTITIONS, WIDE_TOPIC};
use crate::world::World;

/// A topic, a partition's index, and its replicas.
pub(crate) type Assignment = (String, i32, Vec<Host>);

/// How a controller of a dynamic quorum is formatted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FormatMode {
    Bootstrapping,
    Joining,
    Standalone,
}

/// A topic's tiered storage mode.
#[derive(Clone, Copy)]
pub(crate) enum TierMode {
    On,
    ReadOnly,
    Off,
}

pub(crate) fn may_delete_records(topic: &str) -> bool {
    ![INPUT_TOPIC, OUTPUT_TOPIC, TABLE_TOPIC].contains(&topic) && !topic.starts_with("__")
}

impl World<'_> {
    /// Adds a machine with formatted disks, and returns its index.
    pub(crate) fn add_machine(&mut self, host: Host, node_id: Host) -> Result<usize> {
        let is_broker = self.plan.brokers.contains(&node_id);
        let first_data_disk = usize::from(is_broker && self.plan.has_metadata_disk);
        let data_disks: Vec<usize> = (first_data_disk
            ..first_data_disk + if is_broker { self.plan.data_disks } else { 1 })
            .collect();
        let directory = self.root.join(format!("host{host}"));
        let disks = (0..first_data_disk + data_disks.len())
            .map(|place| self.kernel.add_disk(directory.join(format!("disk{place}"))));
        let disks = disks.collect::<Result<_>>()?;

        self.machines.push(Machine {
            host,
            node_id,
            directory,
            disks,
            data_disks,
            ..Default::default()
        });

        let index = self.machines.len() - 1;
        self.configure(index)?;
        self.format(index, FormatMode::Bootstrapping)?;
        Ok(index)
    }

    /// Writes a machine's `server.properties`.
    pub(crate) fn configure(&self, index: usize) -> Result<()> {
        let machine = &self.machines[index];
        let log_dirs: Vec<String> = machine
            .data_disks
            .iter()
            .map(|&place| Machine::log_dir(place))
            .collect();
        let properties = self.plan.properties(
            machine.node_id,
            machine.host,
            &log_dirs,
            &Machine::log_dir(0),
        );
        Ok(std::fs::write(
            machine.directory.join("server.properties"),
            properties,
        )?)
    }

    /// Formats the empty disks of a machine.
    pub(crate) fn format(&mut self, index: usize, format: FormatMode) -> Result<()> {
        let machine = &self.machines[index];
        let mut command = format!(
            "storage format --ignore-formatted --config server.properties --cluster-id={}",
            self.plan.cluster_id
        );
        command.extend(
            self.plan
                .features
                .iter()
                .map(|feature| format!(" --feature {feature}")),
        );

        if self.plan.dynamic_quorum.is_some() && self.plan.controllers.contains(&machine.node_id) {
            command += &match format {
                FormatMode::Bootstrapping => {
                    format!(" --initial-controllers {}", self.plan.voters())
                }
                FormatMode::Joining => " --no-initial-controllers".to_owned(),
                FormatMode::Standalone => " --standalone".to_owned(),
            };
        }

        let tool = self.tool(machine.directory.clone(), &command)?;
        if let Some(output) = self.wait_for_tool_error(tool)? {
            bail!("a machine cannot be formatted: {output}");
        }

        Ok(())
    }

    /// Starts a tool that talks to the cluster.
    pub(crate) fn ask(&mut self, tool: &str, options: &str) -> Result<ProcessId> {
        let servers = self.bootstrap_servers();
        self.tool(
            self.root.clone(),
            &format!("{tool} --bootstrap-server {servers} {options}"),
        )
    }

    /// Writes a JSON partition list as input for an admin tool, and returns the file name.
    fn file(&self, partitions: &[Value]) -> Result<String> {
        let name = format!("{}.json", self.tools.len());
        std::fs::write(
            self.root.join(&name),
            json!({ "version": 1, "partitions": partitions }).to_string(),
        )?;
        Ok(name)
    }

    /// Starts the tool that creates a topic, with tiering if the plan calls for it.
    pub(crate) fn create(&mut self, topic: &Topic) -> Result<ProcessId> {
        let Topic {
            name,
            partitions,
            replication_factor,
            config,
        } = topic;
        let mut config = config.map_or(String::new(), |config| format!(" --config {config}"));

        if let Some(tiering) = self
            .plan
            .tiering
            .as_ref()
            .filter(|tiering| tiering.topics.contains(name))
            && !(tiering.has_backlog && self.clients.is_empty())
        {
            let (limit, value) = tiering.local_retention;
            config += &format!(" --config remote.storage.enable=true --config {limit}={value}");
        }

        self.ask(
            "topics",
            &format!(
                "--create --topic {name} --partitions {partitions} --replication-factor \
                 {replication_factor}{config}"
            ),
        )
    }

    /// Creates a topic with these replicas for each partition, and waits for that.
    pub(crate) fn create_on(
        &mut self,
        topic: &str,
        partitions: &[Vec<Host>],
        configs: &[String],
    ) -> Result<()> {
        let list = |replicas: &Vec<Host>| Vec::from_iter(replicas.iter().map(Host::to_string));
        let lists = Vec::from_iter(partitions.iter().map(|replicas| list(replicas).join(":")));
        let mut options = format!(
            "--create --topic {topic} --replica-assignment {}",
            lists.join(",")
        );
        options.extend(configs.iter().map(|config| format!(" --config {config}")));

        let tool = self.ask("topics", &options)?;
        self.finish_tool(tool)?;
        self.await_metadata()
    }

    /// Gives all brokers, and so the checker, time to get the metadata that a tool has changed.
    fn await_metadata(&mut self) -> Result<()> {
        self.run_for(SECOND / 2)
    }

    pub(crate) fn delete(&mut self, topic: &str) -> Result<ProcessId> {
        self.ask("topics", &format!("--delete --topic {topic}"))
    }

    /// Creates or deletes a topic with many partitions, which fills the metadata log.
    pub(crate) fn toggle_large_topic(&mut self) -> Result<ProcessId> {
        match self.checker.image().topics.topic("wide") {
            Some(_) => self.delete("wide"),
            None => self.create(&Topic {
                name: "wide",
                partitions: 20,
                replication_factor: 2,
                config: None,
            }),
        }
    }

    /// Creates [`WIDE_TOPIC`], with all its leaders on one broker and all its followers on another.
    pub(crate) fn crowd(&mut self, leader: Host) -> Result<ProcessId> {
        let mut brokers = self.plan.brokers.clone();
        self.random.shuffle(&mut brokers);
        brokers.sort_by_key(|&id| id != leader);
        let assignment = vec![format!("{}:{}", brokers[0], brokers[1]); WIDE_PARTITIONS].join(",");
        self.ask(
            "topics",
            &format!("--create --topic {WIDE_TOPIC} --replica-assignment {assignment}"),
        )
    }

    /// Sets a config of a topic, or removes it if it is set.
    pub(crate) fn toggle_topic_config(
        &mut self,
        topic: &str,
        name: &str,
        value: &str,
    ) -> Result<ProcessId> {
        let change = match self
            .checker
            .image()
            .configs
            .value(&ConfigResource::topic(topic), name)
        {
            Some(_) => format!("--delete-config {name}"),
            None => format!("--add-config {name}={value}"),
        };
        self.ask("configs", &format!("--alter --topic {topic} {change}"))
    }

    pub(crate) fn is_config_enabled(&self, topic: &str, name: &str) -> bool {
        self.checker
            .image()
            .configs
            .value(&ConfigResource::topic(topic), name)
            == Some("true")
    }

    pub(crate) fn tier(&mut self, topic: &str, mode: TierMode) -> Result<ProcessId> {
        let (limit, value) = self
            .plan
            .tiering
            .as_ref()
            .context("the history has no store")?
            .local_retention;
        let configs = match mode {
            TierMode::On => {
                format!("remote.storage.enable=true,remote.log.copy.disable=false,{limit}={value}")
            }
            TierMode::ReadOnly => format!("remote.log.copy.disable=true,{limit}=-2"),
            TierMode::Off => {
                "remote.storage.enable=false,remote.log.delete.on.disable=true".to_owned()
            }
        };
        self.set(topic, &configs)
    }

    /// Returns whether a permitted loss has cost the cluster its bucket ownership token.
    pub(crate) fn has_lost_bucket(&self) -> bool {
        let owner_partition = format!("{REMOTE_OWNER_TOPIC}-0");
        self.takeover.is_some() && self.checker.permitted_losses().contains(&owner_partition)
    }

    /// Applies the takeover config that a cluster suggests when it has lost its bucket ownership
    /// token. This must be necessary only after a permitted data loss.
    pub(crate) fn reclaim_bucket(&mut self) -> Result<()> {
        let has_lost_bucket = self.has_lost_bucket();
        if let Some(config) = self.takeover.take().filter(|_| has_lost_bucket) {
            self.checker.record_coverage("takeovers of the store");
            self.ask(
                "configs",
                &format!("--alter --entity-type brokers --entity-default --add-config {config}"),
            )?;
        }
        Ok(())
    }

    pub(crate) fn set(&mut self, topic: &str, configs: &str) -> Result<ProcessId> {
        self.ask(
            "configs",
            &format!("--alter --topic {topic} --add-config {configs}"),
        )
    }

    pub(crate) fn set_for_group(&mut self, group: &str, configs: &str) -> Result<ProcessId> {
        self.ask(
            "configs",
            &format!("--alter --group {group} --add-config {configs}"),
        )
    }

    /// Runs DeleteRecords for most or all records, or up to a remote offset if `is_in_store`.
    pub(crate) fn delete_records(
        &mut self,
        topic: &str,
        partition: i32,
        is_in_store: bool,
    ) -> Result<()> {
        let of_all = self.random.below(2) == 0;
        let Some(key) = self
            .checker
            .image()
            .topics
            .topic(topic)
            .map(|topic| (topic.id, partition))
        else {
            return Ok(());
        };

        let offset = match self
            .checker
            .offloaded()
            .remove(&key)
            .filter(|_| is_in_store)
        {
            Some(offsets) => Some(random_in(&mut self.random, offsets)),
            None => self.checker.offset_after(key, of_all),
        };

        if let Some(offset) = offset {
            self.checker.allow_deletion(key, offset);
            let file =
                self.file(&[json!({ "topic": topic, "partition": partition, "offset": offset })])?;
            self.ask("delete-records", &format!("--offset-json-file {file}"))?;
        }

        Ok(())
    }

    /// Starts a reassignment of the partition, or cancels the ongoing one. The new replicas are
    /// random, with the broker `to` first.
    pub(crate) fn reassign(&mut self, topic: &str, partition: i32, to: Host) -> Result<()> {
        let image = self.checker.image();
        let Some(current) = image
            .topics
            .topic(topic)
            .and_then(|topic| topic.partition(partition))
        else {
            return Ok(());
        };
        let mut replicas = self.plan.brokers.clone();
        self.random.shuffle(&mut replicas);
        replicas.sort_by_key(|&id| id != to);
        replicas.truncate(if current.replicas.len() == 1 {
            1
        } else {
            pick(&mut self.random, &[2, 3, 3])
        });
        self.assign(topic, partition, &replicas)
    }

    /// Reassigns the partition to `replicas`, or cancels the ongoing reassignment.
    pub(crate) fn assign(&mut self, topic: &str, partition: i32, replicas: &[Host]) -> Result<()> {
        let image = self.checker.image();
        let Some(current) = image
            .topics
            .topic(topic)
            .and_then(|topic| topic.partition(partition))
        else {
            return Ok(());
        };

        let file =
            self.file(&[json!({ "topic": topic, "partition": partition, "replicas": replicas })])?;
        let action = if current.is_reassigning() {
            "--cancel"
        } else {
            "--execute --additional"
        };
        self.ask(
            "reassign-partitions",
            &format!("--reassignment-json-file {file} {action}"),
        )
        .map(drop)
    }

    /// Starts these reassignments, and returns the name of the file that lists them.
    pub(crate) fn assign_all(
        &mut self,
        assignments: &[Assignment],
        options: &str,
    ) -> Result<String> {
        let plan = |(topic, partition, replicas): &Assignment| json!({ "topic": topic, "partition": partition, "replicas": replicas });
        let file = self.file(&Vec::from_iter(assignments.iter().map(plan)))?;

        let options = format!("--reassignment-json-file {file} --execute --additional {options}");
        let tool = self.ask("reassign-partitions", &options)?;
        self.finish_tool(tool)?;
        self.await_metadata()?;
        Ok(file)
    }

    /// Makes a broker the preferred leader of the partitions of `topics` that it has a replica of.
    pub(crate) fn prefer_leader(
        &mut self,
        broker: i32,
        topics: &[&str],
    ) -> Result<Option<ProcessId>> {
        let image = self.checker.image();
        let mut plans = Vec::new();
        for topic in topics.iter().filter_map(|name| image.topics.topic(name)) {
            for (index, partition) in &topic.partitions {
                let mut replicas = partition.replicas.clone();
                replicas.sort_by_key(|&id| id != broker);
                if replicas[0] == broker {
                    plans.push(
                        json!({ "topic": topic.name, "partition": index, "replicas": replicas }),
                    );
                }
            }
        }
        if plans.is_empty() {
            return Ok(None);
        }

        let file = self.file(&plans)?;
        let options = format!("--reassignment-json-file {file} --execute --additional");
        self.ask("reassign-partitions", &options).map(Some)
    }

    /// Moves a machine's replicas of `partitions` to another of its disks.
    pub(crate) fn move_replicas(&mut self, index: usize, partitions: &[(&str, i32)]) -> Result<()> {
        let image = self.checker.image();
        let machine = &self.machines[index];
        let plan = |&(topic, partition): &(&str, i32)| {
            let current = image
                .topics
                .topic(topic)?
                .partition(partition)
                .filter(|current| current.replicas.contains(&machine.id()))?;
            let other = machine
                .log_dirs()
                .into_iter()
                .find(|log_dir| !log_dir.join(format!("{topic}-{partition}")).exists())?;

            let log_dirs: Vec<_> = current
                .replicas
                .iter()
                .map(|&id| {
                    if id == machine.id() {
                        json!(other)
                    } else {
                        json!("any")
                    }
                })
                .collect();
            Some(json!({
                "topic": topic,
                "partition": partition,
                "replicas": current.replicas,
                "log_dirs": log_dirs,
            }))
        };

        let plans: Vec<Value> = partitions.iter().filter_map(plan).collect();
        if !plans.is_empty() {
            let file = self.file(&plans)?;
            self.ask(
                "reassign-partitions",
                &format!("--reassignment-json-file {file} --execute --additional"),
            )?;
        }

        Ok(())
    }

    pub(crate) fn elect(&mut self, is_unclean: bool) -> Result<ProcessId> {
        self.checker.is_unclean_election_requested |= is_unclean;
        let kind = if is_unclean { "unclean" } else { "preferred" };
        self.ask(
            "leader-election",
            &format!("--election-type {kind} --all-topic-partitions"),
        )
    }
}
