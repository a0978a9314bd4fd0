//! The state of a simulation run, and the loop that feeds kernel events to the invariant checker.
//!
//! Like a service manager, it also restarts nodes and clients that exit.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use ottla_log::metadata::image::MetadataImage;
use ottla_wire::common::random::Random;

use crate::checker::durability::SYNC_TIMEOUT_NS;
use crate::checker::elections::Candidate;
use crate::checker::{DataLoss, InvariantChecker, files};
use crate::exit_reasons::{EXIT_MESSAGES, ExitCause};
use crate::kernel::disk::Health;
use crate::kernel::network::{Host, address_of};
use crate::kernel::tracee::Program;
use crate::kernel::{
    Event, FileOperation, Kernel, MILLISECOND, ProcessExit, ProcessId, SECOND, WALL_OFFSET_NS,
};
use crate::load::{ClientTask, Report, Role};
use crate::machine::{Incarnation, Machine};
use crate::meter::Meter;
use crate::plan::{BROKER_PORT, ClusterPlan, TOPICS, WIDE_TOPIC, servers};
use crate::store::{CompletedRequest, Operation, STORE, STORE_PORT, Store};
use crate::trigger::{FaultTrigger, NodeActivity, REBUILD_LOG_MESSAGE, TriggerAction};
use crate::violation::require;

/// The host on which the operator runs tools.
pub(crate) const OPERATOR_HOST: Host = 100;

/// The executables that a simulation runs.
pub(crate) struct Programs {
    pub(crate) ottla: PathBuf,
    pub(crate) simulator: PathBuf,
    /// The nodes' log filter, if events are printed during the run.
    pub(crate) log_filter: Option<String>,
}

pub(crate) struct Client {
    pub(crate) role: Role,
    pub(crate) host: Host,
    pub(crate) process: Option<ProcessId>,
    pub(crate) starts_at_ns: Option<u64>,
}

pub(crate) struct World<'a> {
    pub(crate) kernel: Kernel,
    pub(crate) store: Store,
    pub(crate) checker: InvariantChecker,
    pub(crate) plan: ClusterPlan,
    pub(crate) random: Random,
    pub(crate) machines: Vec<Machine>,
    pub(crate) clients: Vec<Client>,
    pub(crate) triggers: Vec<FaultTrigger>,
    /// The exit status (if finished) and output of each admin tool process.
    pub(crate) tools: BTreeMap<ProcessId, (Option<ProcessExit>, String)>,
    /// The clients whose open transaction has lost a record, each with that record.
    pub(crate) forbidden_commits: BTreeMap<ProcessId, String>,
    /// Measures the nodes during a routine operation.
    pub(crate) meter: Option<Meter>,
    /// The config that a node has suggested for reclaiming ownership of the bucket.
    pub(crate) takeover: Option<String>,
    /// Whether a file was ever corrupted or made unreadable.
    pub(crate) was_damaged: bool,
    /// How many connections the nodes have closed because they were short of file descriptors.
    pub(crate) rejected_connections: u64,
    pub(crate) programs: &'a Programs,
    pub(crate) root: PathBuf,
    /// All that `--tell` would print, which is saved if the run fails.
    pub(crate) output: RefCell<String>,
    started_clients: u32,
}

/// Returns the workload's topics with their partition counts.
pub(crate) fn topics() -> Vec<(String, i32)> {
    TOPICS
        .iter()
        .map(|topic| (topic.name.to_owned(), topic.partitions))
        .collect()
}

/// Returns the index of the machine whose process is registered as this broker.
pub(crate) fn find_registered_machine(
    machines: &[Machine],
    image: &MetadataImage,
    id: i32,
) -> Option<usize> {
    let host = &image.cluster.broker(id)?.listeners.first()?.host;
    machines
        .iter()
        .position(|machine| address_of(machine.host).to_string() == *host)
}

impl<'a> World<'a> {
    pub(crate) fn new(
        seed: u64,
        is_tiered: bool,
        has_absences: bool,
        programs: &'a Programs,
        root: &Path,
    ) -> World<'a> {
        let mut random = Random::new(seed);
        let mut plan = ClusterPlan::new(&mut random);
        plan.balances = seed.is_multiple_of(2);
        let mut kernel = Kernel::new(Random::new(random.next_u64()));
        kernel.network.max_latency_ns = [1, 1, 10][random.below(3) as usize] * MILLISECOND;
        kernel.max_sync_ns = [1, 5, 40][random.below(3) as usize] * MILLISECOND;
        kernel.has_nowait = !seed.is_multiple_of(5);

        let (machines, clients, triggers, tools, output, started_clients) = Default::default();
        let checker = InvariantChecker::new(plan.syncs_all);
        let root = root.to_owned();

        if is_tiered {
            plan.add_tiering(&mut random);
            kernel.network.serve(STORE, STORE_PORT);
        }

        if has_absences {
            plan.add_absences(&mut random);
        }

        let store = Store::new(Random::new(!seed));
        World {
            kernel,
            store,
            checker,
            plan,
            random,
            machines,
            clients,
            triggers,
            tools,
            forbidden_commits: BTreeMap::new(),
            meter: None,
            takeover: None,
            was_damaged: false,
            rejected_connections: 0,
            programs,
            root,
            output,
            started_clients,
        }
    }

    pub(crate) fn log_event(&self, who: &str, what: &str) {
        let line = format!(
            "{:9.4} {who:10} {what}\n",
            self.kernel.now_ns as f64 / SECOND as f64
        );
        if self.programs.log_filter.is_some() {
            let _ = std::io::stdout().write_all(line.as_bytes());
        }
        self.output.borrow_mut().push_str(&line);
    }

    fn spawn(
        &mut self,
        host: Host,
        path: &Path,
        directory: PathBuf,
        arguments: Vec<String>,
        max_open_files: u64,
    ) -> Result<ProcessId> {
        // Use the same level whether or not logs are shown, because logging affects scheduling.
        let level = self
            .programs
            .log_filter
            .clone()
            .filter(|filter| !filter.is_empty())
            .unwrap_or_else(|| "info".to_owned());
        let variables = [
            ("RUST_LOG", &*level),
            ("TZ", "UTC0"),
            ("TOKIO_WORKER_THREADS", self.plan.worker_threads),
            ("HOME", "."),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];

        let mut variables: Vec<_> = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        variables.extend((!self.plan.has_fstab).then(|| {
            (
                "XDG_STATE_HOME".to_owned(),
                directory.join("state").display().to_string(),
            )
        }));

        self.kernel.spawn(
            host,
            &Program {
                path: path.to_owned(),
                arguments,
                directory,
                variables,
                max_open_files,
            },
        )
    }

    /// Starts one of ottla's tools in a directory.
    pub(crate) fn tool(&mut self, directory: PathBuf, command: &str) -> Result<ProcessId> {
        self.log_event("operator", command);
        let process = self.spawn(
            OPERATOR_HOST,
            &self.programs.ottla,
            directory,
            command.split_whitespace().map(str::to_owned).collect(),
            4096,
        )?;
        self.tools.insert(process, (None, String::new()));
        Ok(process)
    }

    /// Waits for a tool, and returns its output if it has failed.
    pub(crate) fn wait_for_tool_error(&mut self, tool: ProcessId) -> Result<Option<String>> {
        self.run_until(120 * SECOND, |world| world.tools[&tool].0.is_some())?;
        self.kernel.kill(tool);
        let (end, output) = &self.tools[&tool];
        Ok((*end != Some(ProcessExit::Exit(0))).then(|| output.clone()))
    }

    /// Waits for a tool that must succeed.
    pub(crate) fn finish_tool(&mut self, tool: ProcessId) -> Result<()> {
        let failure = self.wait_for_tool_error(tool)?;
        ensure!(failure.is_none(), "a tool has failed: {failure:?}");
        Ok(())
    }

    /// Returns what a client of [`World::run_once_as`] has reported so far.
    pub(crate) fn reports(&self, client: ProcessId) -> impl Iterator<Item = Report> {
        let (_, output) = &self.tools[&client];
        output
            .lines()
            .filter_map(|line| serde_json::from_str(line).ok())
    }

    /// Returns the brokers' addresses in a random order.
    pub(crate) fn bootstrap_servers(&mut self) -> String {
        let brokers = self
            .machines
            .iter()
            .filter(|machine| !machine.is_retired && self.plan.brokers.contains(&machine.node_id));
        let mut hosts: Vec<Host> = brokers.map(|machine| machine.host).collect();
        self.random.shuffle(&mut hosts);
        servers(&hosts, BROKER_PORT)
    }

    pub(crate) fn bad_disks(&self, index: usize) -> BTreeSet<usize> {
        let machine = &self.machines[index];
        let is_bad =
            |place: &usize| self.kernel.disks[machine.disks[*place]].health != Health::Good;
        (0..machine.disks.len())
            .filter(is_bad)
            .chain(machine.missing_disks.iter().copied())
            .collect()
    }

    /// Sets the health of disk `place` of machine `index`, and notes it for the running nodes.
    pub(crate) fn fail_disk(&mut self, index: usize, place: usize, health: Health) {
        self.log_event(
            "fault",
            &format!(
                "disk {place} of node {} is {health:?}",
                self.machines[index].host
            ),
        );

        self.kernel
            .set_health(self.machines[index].disks[place], health);

        if let Some(life) = &mut self.machines[index].life {
            life.bad_disks.insert(place);
            life.hung_disks
                .extend((health == Health::Hung).then_some(place));
            life.failed_disks
                .extend(self.plan.is_disk_failure(health).then_some(place));
            life.filled_disks
                .extend(matches!(health, Health::Full(_)).then_some(place));
        }

        for life in self
            .machines
            .iter_mut()
            .filter_map(|machine| machine.life.as_mut())
        {
            life.saw_full_disk |= matches!(health, Health::Full(_));
        }

        self.checker
            .stopped_cleanly
            .remove(&self.machines[index].id());
    }

    pub(crate) fn repair_disk(&mut self, index: usize, place: usize) {
        self.kernel
            .set_health(self.machines[index].disks[place], Health::Good);
        let Some(life) = &mut self.machines[index].life else {
            return;
        };
        life.hung_disks.remove(&place);
        if !life.failed_disks.contains(&place) {
            life.bad_disks.remove(&place);
        }
    }

    /// Starts a node unless it is already running.
    pub(crate) fn start(&mut self, index: usize) -> Result<()> {
        let machine = &mut self.machines[index];
        machine.starts_at_ns = None;
        if machine.life.is_some() || machine.is_retired {
            return Ok(());
        }

        machine.write_system_files(self.plan.has_fstab)?;
        let host = machine.host;
        let directory = machine.directory.clone();
        self.log_event(&format!("node {host}"), "is started");
        let arguments = ["serve", "--config", "server.properties"]
            .map(str::to_owned)
            .to_vec();
        let process = self.spawn(
            host,
            &self.programs.ottla,
            directory,
            arguments,
            self.plan.max_open_files,
        )?;

        let damage = self.machines[index]
            .damage
            .iter()
            .filter(|damage| damage.is_still_on_disk())
            .cloned()
            .collect();
        let saw_full_disk = self
            .machines
            .iter()
            .flat_map(|machine| &machine.disks)
            .any(|disk| matches!(self.kernel.disks[*disk].health, Health::Full(_)));
        let machine = &self.machines[index];
        let mut bad_disks = self.bad_disks(index);
        let health = |place: &usize| self.kernel.disks[machine.disks[*place]].health;
        let filled_disks = bad_disks
            .iter()
            .copied()
            .filter(|place| matches!(health(place), Health::Full(_)))
            .collect();

        let has_failed = |place: &usize| {
            machine.missing_disks.contains(place) || self.plan.is_disk_failure(health(place))
        };

        // Recovery takes a directory offline at an unreadable end of a log, as in Kafka.
        let fails_recovery = |place: &usize| {
            let root = &self.kernel.disks[machine.disks[*place]].root;
            let mut damage = machine.damage.iter();
            damage.any(|damage| damage.path.starts_with(root) && damage.is_unreadable_log_end())
        };
        let mut failed_disks: BTreeSet<_> = bad_disks.iter().copied().filter(has_failed).collect();
        failed_disks.extend((0..machine.disks.len()).filter(fails_recovery));
        bad_disks.extend(&failed_disks);

        self.machines[index].life = Some(Incarnation {
            process,
            bad_disks,
            failed_disks,
            filled_disks,
            saw_full_disk,
            damage,
            started_after_offset: self.checker.image().provenance.offset,
            ..Default::default()
        });

        self.machines[index]
            .node()
            .iter()
            .for_each(|node| self.checker.on_node_start(node));
        self.on_activity_start(index, NodeActivity::Start);
        Ok(())
    }

    /// Returns whether a node was able to sync the logs that have lost their followers.
    fn had_time_to_sync(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        let image = self.checker.image();
        let is_undisturbed =
            |life: &Incarnation| life.unreachable_at_ns + SYNC_TIMEOUT_NS <= self.kernel.now_ns;

        machine.is_ready()
            && machine.life.as_ref().is_some_and(is_undisturbed)
            && find_registered_machine(&self.machines, &image, machine.id()) == Some(index)
            // Hundreds of logs take longer.
            && image.topics.topic(WIDE_TOPIC).is_none()
    }

    /// Kills a node, and leaves it down.
    pub(crate) fn kill(&mut self, index: usize) {
        if self.had_time_to_sync(index) {
            self.checker.note_time_to_sync(self.machines[index].id());
        }

        self.machines[index].starts_at_ns = None;
        if let Some(life) = self.machines[index].life.take() {
            self.log_event(&format!("node {}", self.machines[index].host), "is killed");
            self.checker
                .stopped_cleanly
                .remove(&self.machines[index].id());
            self.kernel.kill(life.process);
        }
    }

    pub(crate) fn cut_power(&mut self, index: usize) -> Result<()> {
        self.kill(index);
        self.machines[index].power_cuts += 1;
        let machine = &self.machines[index];
        self.log_event(&format!("node {}", machine.host), "loses its power");
        self.checker
            .note_data_loss(machine.id(), DataLoss::PowerCut);
        self.kernel.cut_power(machine.host, &machine.disks)
    }

    /// Sends SIGTERM to a node if it runs.
    pub(crate) fn terminate(&mut self, index: usize) -> Result<()> {
        if let Some(life) = &mut self.machines[index].life {
            life.is_stopping = true;
            let process = life.process;
            self.log_event(
                &format!("node {}", self.machines[index].host),
                "is sent SIGTERM",
            );
            self.kernel.terminate(process)?;
            self.on_activity_start(index, NodeActivity::Stop);
        }
        Ok(())
    }

    /// Stops a node with SIGTERM, followed by SIGKILL after `timeout_ns`.
    pub(crate) fn stop(&mut self, index: usize, timeout_ns: u64) -> Result<()> {
        if let Some(process) = self.machines[index].process() {
            self.terminate(index)?;
            self.run_until(timeout_ns, |world| {
                world.machines[index].process() != Some(process)
            })?;
        }
        self.kill(index);
        Ok(())
    }

    fn spawn_client(
        &mut self,
        role: Role,
        id: &str,
        host: Host,
        topics: Vec<(String, i32)>,
    ) -> Result<ProcessId> {
        self.started_clients += 1;
        let name = format!("c{}", self.started_clients);
        let group_protocol = self.plan.group_protocol.to_owned();
        self.log_event(
            &format!("{role:?}"),
            format!("is started as {name} on {host} {id}").trim_end(),
        );

        let task = ClientTask {
            role,
            name,
            id: id.to_owned(),
            servers: self.bootstrap_servers(),
            topics,
            group_protocol,
        };

        let arguments = vec!["load".to_owned(), serde_json::to_string(&task)?];
        self.spawn(
            host,
            &self.programs.simulator,
            self.root.clone(),
            arguments,
            4096,
        )
    }

    pub(crate) fn start_client(&mut self, index: usize) -> Result<()> {
        self.clients[index].process = Some(self.spawn_client(
            self.clients[index].role,
            "",
            self.clients[index].host,
            topics(),
        )?);
        self.clients[index].starts_at_ns = None;
        Ok(())
    }

    /// Starts a client that runs once and may fail, like a tool.
    pub(crate) fn run_once(&mut self, role: Role, topics: Vec<(String, i32)>) -> Result<()> {
        self.run_once_as(role, "", topics).map(drop)
    }

    /// Like `run_once`, under a transactional ID or in a group.
    pub(crate) fn run_once_as(
        &mut self,
        role: Role,
        id: &str,
        topics: Vec<(String, i32)>,
    ) -> Result<ProcessId> {
        self.run_once_on(OPERATOR_HOST, role, id, topics)
    }

    pub(crate) fn run_once_on(
        &mut self,
        host: Host,
        role: Role,
        id: &str,
        topics: Vec<(String, i32)>,
    ) -> Result<ProcessId> {
        let process = self.spawn_client(role, id, host, topics)?;
        self.tools.insert(process, (None, String::new()));
        Ok(process)
    }

    /// Ends the load.
    pub(crate) fn remove_clients(&mut self) {
        (0..self.clients.len()).for_each(|index| self.kill_client(index));
        self.clients.clear();
    }

    /// Kills a client, and leaves it down.
    pub(crate) fn kill_client(&mut self, index: usize) {
        self.clients[index].starts_at_ns = None;
        self.clients[index]
            .process
            .take()
            .into_iter()
            .for_each(|process| self.kernel.kill(process));
    }

    fn on_activity_start(&mut self, index: usize, work: NodeActivity) {
        self.triggers
            .iter_mut()
            .filter(|trigger| trigger.machine == index)
            .for_each(|trigger| trigger.on_activity_start(work));
    }

    /// Runs until a condition holds, and returns whether it did in time.
    pub(crate) fn run_until(
        &mut self,
        timeout_ns: u64,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool> {
        let deadline_ns = self.kernel.now_ns + timeout_ns;
        while !holds(self) {
            if self.kernel.now_ns >= deadline_ns {
                return Ok(false);
            }
            self.run_for(50 * MILLISECOND)?;
        }
        Ok(true)
    }

    /// Runs the simulation for `duration_ns`, handling kernel events and the actions that become
    /// due.
    pub(crate) fn run_for(&mut self, duration_ns: u64) -> Result<()> {
        let deadline_ns = self.kernel.now_ns + duration_ns;
        loop {
            let start_times = self
                .machines
                .iter()
                .map(|machine| machine.starts_at_ns)
                .chain(self.clients.iter().map(|client| client.starts_at_ns));
            let trigger_and_wake_times = self
                .triggers
                .iter()
                .map(|trigger| trigger.strikes_at_ns)
                .chain(
                    self.machines
                        .iter()
                        .map(|machine| machine.life.as_ref()?.wakes_at_ns),
                );
            let due_ns = start_times
                .chain(trigger_and_wake_times)
                .chain([self.store.next_due_ns()])
                .flatten()
                .fold(deadline_ns, u64::min);
            let event = self.kernel.run_until(due_ns)?;
            self.checker.now_ns = self.kernel.now_ns;

            if self.plan.tiering.is_some() {
                self.checker
                    .advance_time(((WALL_OFFSET_NS + self.kernel.now_ns) / MILLISECOND) as i64);
            }

            // Faults begin and end only between two runs, or in a due action.
            if event.is_none() {
                self.note_unreachable_nodes();
            }

            match event {
                Some(event) => self.handle(event)?,
                None if due_ns == deadline_ns => return Ok(()),
                None => self.run_due_actions()?,
            }
        }
    }

    /// Notes the nodes that cannot report to the active controller now.
    fn note_unreachable_nodes(&mut self) {
        let now_ns = self.kernel.now_ns;
        let works =
            |life: &Incarnation| life.bad_disks.is_empty() && !self.kernel.is_paused(life.process);
        let controller = self
            .machines
            .iter()
            .find(|machine| Some(machine.id()) == self.checker.active_controller())
            .filter(|machine| machine.life.as_ref().is_some_and(works))
            .map(|machine| machine.host);

        for machine in &mut self.machines {
            let is_connected = controller
                .is_some_and(|host| !self.kernel.network.is_disturbed(machine.host, host, now_ns));
            if let Some(life) = &mut machine.life
                && !(is_connected && works(life))
            {
                life.unreachable_at_ns = now_ns;
            }
        }
    }

    /// Checks the elections that the checker has just seen committed.
    fn check_elections(&mut self) -> Result<()> {
        if !self.checker.has_unchecked_elections() {
            return Ok(());
        }

        self.note_unreachable_nodes();
        self.checker.check_elections(|image, id| {
            let machine = &self.machines[find_registered_machine(&self.machines, image, id)?];
            let life = machine.life.as_ref()?;
            // A process that has not registered yet may not have recovered its logs.
            let is_registered = image.cluster.is_active(id)
                && life.started_after_offset < image.cluster.broker(id)?.epoch;
            let candidate = Candidate {
                node: machine.node()?,
                reachable_since_ms: ((WALL_OFFSET_NS + life.unreachable_at_ns) / MILLISECOND)
                    as i64,
            };
            (is_registered && life.bad_disks.is_empty()).then_some(candidate)
        })
    }

    /// Runs at most one due action: a trigger, the start of a node or client, a store request, or
    /// the end of a pause.
    fn run_due_actions(&mut self) -> Result<()> {
        let now_ns = self.kernel.now_ns;
        let is_due = |at_ns: Option<u64>| at_ns.is_some_and(|at_ns| at_ns <= now_ns);
        if let Some(index) = self
            .triggers
            .iter()
            .position(|trigger| is_due(trigger.strikes_at_ns))
        {
            let trigger = self.triggers.remove(index);
            self.log_event("fault", &format!("{trigger:?}"));

            match trigger.work {
                NodeActivity::Upload => self.checker.record_coverage("crash points in uploads"),
                NodeActivity::Expiry => self.checker.record_coverage("crash points in expiries"),
                NodeActivity::Rebuild => self.checker.record_coverage("crash points in rebuilds"),
                _ => {}
            }

            match trigger.blow {
                TriggerAction::Pause => {
                    if let Some(life) = &mut self.machines[trigger.machine].life {
                        life.wakes_at_ns =
                            Some(now_ns + 4 * SECOND + self.random.below(16 * SECOND));
                        self.kernel.set_paused(life.process, true);
                    }
                    return Ok(());
                }
                TriggerAction::Kill => self.kill(trigger.machine),
                TriggerAction::PowerCut => self.cut_power(trigger.machine)?,
                TriggerAction::Disk(health) => {
                    let place = self
                        .random
                        .below(self.machines[trigger.machine].disks.len() as u64)
                        as usize;
                    self.fail_disk(trigger.machine, place, health);
                    return Ok(());
                }
            }

            let rearm = trigger.rearm();
            let most_ns = if rearm.is_some() {
                100 * MILLISECOND
            } else {
                3 * SECOND
            };
            self.machines[trigger.machine].starts_at_ns = Some(now_ns + self.random.below(most_ns));
            self.triggers.extend(rearm);
        } else if let Some(index) = self
            .machines
            .iter()
            .position(|machine| is_due(machine.starts_at_ns))
        {
            self.start(index)?;
        } else if let Some(index) = self
            .clients
            .iter()
            .position(|client| is_due(client.starts_at_ns))
        {
            self.start_client(index)?;
        } else if let Some(exchange) = self.store.serve(&mut self.kernel.network, now_ns)? {
            self.on_store_request(exchange);
        } else if let Some(life) = self
            .machines
            .iter_mut()
            .filter_map(|machine| machine.life.as_mut())
            .find(|life| is_due(life.wakes_at_ns))
        {
            life.wakes_at_ns = None;
            self.kernel.set_paused(life.process, false);
            self.log_event("cure", "a paused process wakes up");
        }

        Ok(())
    }

    /// Passes an executed object store request to the invariant checker and the fault triggers.
    fn on_store_request(
        &mut self,
        CompletedRequest {
            from,
            operation,
            keys,
            store_fault,
            status,
        }: CompletedRequest,
    ) {
        let fault_suffix =
            store_fault.map_or(String::new(), |store_fault| format!(", {store_fault:?}"));
        self.log_event(
            "store",
            &format!(
                "{operation:?} {} from node {from}: {status:?}{fault_suffix}",
                keys.join(" ")
            ),
        );

        if store_fault.is_some() {
            self.checker
                .record_coverage("requests that met a fault of the store");
        }

        for key in keys
            .iter()
            .filter(|_| matches!(operation, Operation::Put | Operation::Delete))
        {
            self.checker.object_changed(key, self.store.object(key));
        }

        if let Some(index) = self
            .machines
            .iter()
            .position(|machine| machine.host == from && machine.life.is_some())
        {
            self.on_node_operation(
                index,
                keys.first()
                    .and_then(|key| NodeActivity::from_store_request(operation, key)),
            );
        }
    }

    fn on_node_operation(&mut self, index: usize, work: Option<NodeActivity>) {
        work.into_iter()
            .for_each(|work| self.on_activity_start(index, work));
        self.triggers
            .iter_mut()
            .filter(|trigger| trigger.machine == index)
            .for_each(|trigger| trigger.count_operation(self.kernel.now_ns));
    }

    fn machine_of(&self, process: ProcessId) -> Option<usize> {
        self.machines
            .iter()
            .position(|machine| machine.process() == Some(process))
    }

    fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Arrived(socket) => {
                self.store
                    .receive(&mut self.kernel.network, socket, self.kernel.now_ns)?
            }
            Event::Sent { connection, .. }
                if self.kernel.network.remote_host(connection) == Some(STORE) => {}
            Event::Sent {
                process,
                connection,
                is_server,
                bytes,
            } => {
                let index = self.machine_of(process);
                let node = index.and_then(|index| self.machines[index].node());
                let wants_snapshot =
                    self.checker
                        .sent(node.as_ref(), connection, is_server, &bytes)?;
                if wants_snapshot && let Some(index) = index {
                    self.on_activity_start(index, NodeActivity::Installation);
                }

                let machines = &self.machines;
                let running = |image: &MetadataImage, id| {
                    Some(&machines[find_registered_machine(machines, image, id)?])
                        .filter(|machine| machine.is_ready())?
                        .node()
                };
                self.checker.check_new_isr_members(running);
                self.check_elections()?;
            }
            Event::Changed {
                process,
                operation,
                path,
            } => {
                let Some(index) = self.machine_of(process) else {
                    return Ok(());
                };
                self.on_file_change(index, operation, &path)?;
                self.on_node_operation(index, NodeActivity::from_file_operation(operation, &path));
            }
            Event::Printed {
                process,
                is_error,
                line,
            } => self.on_process_output(process, is_error, line)?,
            Event::Ended { process, end } => self.on_process_exit(process, end)?,
        }

        Ok(())
    }

    /// Passes a node's file change to the invariant checker.
    fn on_file_change(
        &mut self,
        index: usize,
        operation: FileOperation,
        path: &Path,
    ) -> Result<()> {
        let machine = &self.machines[index];
        let Some(node) = machine.node() else {
            return Ok(());
        };

        if let Some(meter) = &mut self.meter {
            meter.on_file_change(machine, path);
        }

        let has_suffix = |suffix| path.to_string_lossy().ends_with(suffix);
        let is_under_mount = machine
            .missing_disks
            .iter()
            .any(|&place| path.starts_with(&self.kernel.disks[machine.disks[place]].root));
        require!(
            !(is_under_mount && has_suffix("/meta.properties")),
            "a_missing_disk_is_not_new",
            "node {} writes {}",
            machine.host,
            path.display()
        );

        match operation {
            _ if self.plan.tiering.is_none() => {}
            FileOperation::Write if has_suffix(".log") => self.checker.record_segment_stats(path),
            FileOperation::Rename if has_suffix(".log.deleted") => {
                self.checker.segment_removed(&node, path)
            }
            FileOperation::Remove if has_suffix(".log") => {
                self.checker.segment_removed(&node, path)
            }
            FileOperation::Create if has_suffix(".log") => {
                self.checker.segment_created(&node, path)
            }
            _ => {}
        }

        match operation {
            FileOperation::SyncAll => self.checker.record_coverage("syncs of a whole file system"),
            FileOperation::Writeback => self.checker.record_coverage("background writebacks"),
            FileOperation::Rename if has_suffix("-delete") => {
                let disks = machine.disks.iter().map(|&disk| &self.kernel.disks[disk]);
                let failed: Vec<_> = disks
                    .filter(|disk| disk.health == Health::Broken)
                    .map(|disk| disk.root.clone())
                    .collect();
                self.checker.check_discarded_dir(&node, path, &failed)?;
            }
            FileOperation::Rename => self.checker.renamed(&node, path)?,
            // A write to a corrupted segment is a repair, not an append.
            FileOperation::Write
                if machine
                    .life
                    .iter()
                    .flat_map(|life| &life.damage)
                    .any(|damage| damage.path == path) => {}
            FileOperation::Write if has_suffix(".log") => files::check_append(&node, path)?,
            FileOperation::Truncate | FileOperation::Remove
                if has_suffix(".log") && machine.is_starting() =>
            {
                self.checker.check_recovered_segment(&node, path);
            }
            _ => {}
        }

        Ok(())
    }

    fn on_process_output(
        &mut self,
        process: ProcessId,
        is_error: bool,
        line: String,
    ) -> Result<()> {
        let role = self
            .clients
            .iter()
            .find(|client| client.process == Some(process))
            .map(|client| client.role);
        let index = self.machine_of(process);
        let who = index
            .map(|index| format!("node {}", self.machines[index].host))
            .or(role.map(|role| format!("{role:?}")));

        // Strip the node's timestamp, which duplicates the simulator's.
        self.log_event(
            who.as_deref().unwrap_or("tool"),
            line.split_once("Z ")
                .filter(|_| line.starts_with("20"))
                .map_or(&line, |parts| parts.1),
        );
        require!(
            !line.contains("panicked at"),
            "nothing_panics",
            "{}: {line}",
            who.unwrap_or_default()
        );
        if let Some((meter, index)) = self.meter.as_mut().zip(index) {
            meter.on_line(self.machines[index].host, &line, self.kernel.now_ns);
        }

        if let Some(index) = index
            && line.contains(REBUILD_LOG_MESSAGE)
        {
            self.on_activity_start(index, NodeActivity::Rebuild);
        }

        if line.contains("the last file descriptors are kept for the logs") {
            self.rejected_connections += 1;
        }

        if line.contains("another cluster with the same id") {
            self.takeover = line
                .split(' ')
                .find(|word| word.starts_with("remote.log.storage.takeover="))
                .map(str::to_owned);
        }

        if let Some(life) = index.and_then(|index| self.machines[index].life.as_mut()) {
            life.is_ready |= line.starts_with("ottla ready");
            life.is_ending |= !life.failed_disks.is_empty()
                && line.contains("serve: ")
                && line.ends_with(" shutting down");
            life.last_error = line;
        } else if let Some((_, output)) = self.tools.get_mut(&process) {
            *output += &(line + "\n");
        } else if let Some(role) = role.filter(|_| !is_error) {
            self.checker.on_client_report(
                role,
                serde_json::from_str(&line).context("a client's report")?,
            )?;
        }

        Ok(())
    }

    /// Records an exit and schedules any restart. A node must have been asked to stop, or its last
    /// line must name a cause that really applies.
    fn on_process_exit(&mut self, process: ProcessId, end: ProcessExit) -> Result<()> {
        require!(
            end != ProcessExit::Signal(Signal::SIGXCPU),
            "nothing_spins",
            "a program loops without a system call"
        );

        if let Some(record) = self.forbidden_commits.remove(&process) {
            require!(
                end != ProcessExit::Exit(0),
                "commits_have_their_records",
                "a commit succeeds, although a power cut has lost its record {record}"
            );
        }

        let restart_at_ns = Some(self.kernel.now_ns + SECOND);
        if let Some((tool, _)) = self.tools.get_mut(&process) {
            *tool = Some(end);
        } else if let Some(client) = self
            .clients
            .iter_mut()
            .find(|client| client.process == Some(process))
        {
            client.process = None;
            client.starts_at_ns = restart_at_ns.filter(|_| end != ProcessExit::Exit(0));
        } else if let Some(index) = self.machine_of(process) {
            let has_twin = self
                .machines
                .iter()
                .filter(|other| other.node_id == self.machines[index].node_id)
                .count()
                > 1;
            let machine = &mut self.machines[index];
            let life = machine.life.take().context("a life")?;
            let id = machine.id();
            let host = machine.host;
            let is_unfenced = self
                .checker
                .image()
                .cluster
                .broker(id)
                .is_some_and(|broker| !broker.fenced);

            // A start must write, and so must a voter on its metadata disk.
            let needs_space = |&place: &usize| {
                !life.is_ready || (place == 0 && self.plan.controllers.contains(&machine.node_id))
            };
            let applies = |cause: ExitCause| match cause {
                ExitCause::DiskFault => {
                    !life.failed_disks.is_empty() || life.filled_disks.iter().any(needs_space)
                }
                ExitCause::DamagedMetadata => life.had_damaged_metadata(),
                ExitCause::NoController => !life.is_ready,
                ExitCause::FullController => !life.is_ready && life.saw_full_disk,
                // A new active controller grants a fresh session to a process that was killed or
                // stopped while isolated, so the restarted node can look like a duplicate.
                ExitCause::SecondProcess => {
                    has_twin
                        || (!life.is_ready
                            && (is_unfenced || !self.checker.stopped_cleanly.contains(&id)))
                }
                ExitCause::WrongFormat => machine.is_misformatted,
            };

            let names_cause = EXIT_MESSAGES.iter().any(|&(words, cause)| {
                applies(cause)
                    && life
                        .last_error
                        .to_lowercase()
                        .contains(&words.to_lowercase())
            });

            let names_cause = names_cause
                || life
                    .damaged_metadata()
                    .any(|file| life.last_error.contains(file));
            let was_asked = life.is_stopping
                && matches!(
                    end,
                    ProcessExit::Exit(0) | ProcessExit::Signal(Signal::SIGTERM)
                );
            require!(
                was_asked || (end == ProcessExit::Exit(1) && names_cause),
                "nodes_end_for_a_named_cause",
                "node {host}, {end:?}: {}",
                life.last_error
            );

            machine.starts_at_ns = restart_at_ns.filter(|_| !life.is_stopping);
            if !life.bad_disks.is_empty()
                || life.had_damaged_metadata()
                || has_twin
                || (life.is_ready && !was_asked)
            {
                self.checker.stopped_cleanly.remove(&id);
            } else if life.is_ready {
                self.checker.stopped_cleanly.insert(id);
            }
            self.log_event(&format!("node {host}"), &format!("has ended: {end:?}"));
        }

        Ok(())
    }
}
