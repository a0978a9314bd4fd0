//! Runs the clients of a routine operation, and judges their errors, their records and their pace.

use anyhow::Result;

use crate::convergence::RECOVERY_TIMEOUT_NS;
use crate::kernel::network::Host;
use crate::kernel::{MILLISECOND, ProcessExit, ProcessId, SECOND};
use crate::load::{HEALTHY_PARTITION, Report, Role, id_in_partition};
use crate::violation::require;
use crate::world::{OPERATOR_HOST, World};

pub(super) const STEADY_TOPIC: &str = "steady";
const STEADY_PARTITIONS: i32 = 3;

const UNANSWERED_HOST: Host = 111;

/// How long the clients run to show their usual pace.
const BASELINE_NS: u64 = 3 * SECOND;

/// An unaffected client may take twice its usual time and this much more, for one backoff.
const LATENCY_MARGIN_NS: u64 = 150 * MILLISECOND;

pub(super) struct Client {
    role: Role,
    process: ProcessId,
}

impl Client {
    pub(super) fn start(world: &mut World<'_>, role: Role, id: &str) -> Result<Client> {
        Client::start_on(world, OPERATOR_HOST, role, id)
    }

    fn start_on(world: &mut World<'_>, host: Host, role: Role, id: &str) -> Result<Client> {
        let process = world.run_once_on(host, role, id, steady_topic())?;
        let client = Client { role, process };
        client.await_progress(world)?;
        Ok(client)
    }

    /// Starts an idempotent producer, loses the responses to a burst, and pauses it until `finish`.
    /// So it retries only after the operation, which the other clients do only by chance.
    pub(super) fn start_unanswered(world: &mut World<'_>) -> Result<Client> {
        let client = Client::start_on(world, UNANSWERED_HOST, Role::SteadyWriter, "")?;
        // It connects to each leader with its first burst for it.
        world.run_for(SECOND)?;

        for connection in world.kernel.network.connections() {
            if connection.from == UNANSWERED_HOST {
                world.kernel.network.stall(connection.server, u64::MAX);
            }
        }
        world.run_for(SECOND)?;
        world.kernel.set_paused(client.process, true);
        Ok(client)
    }

    /// Returns how long each finished burst or transaction has taken.
    fn latencies_ns(&self, world: &World<'_>) -> Vec<u64> {
        let latency = |report| match report {
            Report::Latency(latency_ns) => Some(latency_ns),
            _ => None,
        };
        world.reports(self.process).filter_map(latency).collect()
    }

    fn check_no_error(&self, world: &World<'_>) -> Result<()> {
        let (exit, output) = &world.tools[&self.process];
        require!(
            exit.is_none_or(|exit| exit == ProcessExit::Exit(0)),
            "routine_fails_no_client",
            "{:?} fails: {}",
            self.role,
            output.lines().last().unwrap_or_default()
        );
        Ok(())
    }

    /// Runs until `holds`. Fails if the client has an error or is stuck.
    fn wait(&self, world: &mut World<'_>, holds: impl Fn(&World<'_>) -> bool) -> Result<()> {
        let is_in_time = world.run_until(RECOVERY_TIMEOUT_NS, |world| {
            holds(world) || self.has_exited(world)
        })?;
        require!(
            is_in_time,
            "routine_fails_no_client",
            "{:?} is stuck",
            self.role
        );
        self.check_no_error(world)
    }

    fn has_exited(&self, world: &World<'_>) -> bool {
        world.tools[&self.process].0.is_some()
    }

    fn await_progress(&self, world: &mut World<'_>) -> Result<()> {
        let printed = |world: &World<'_>| world.tools[&self.process].1.len();
        let before = printed(world);
        self.wait(world, |world| printed(world) > before)
    }

    /// Lets the client finish its work, and checks that each of its records is stored once.
    pub(super) fn finish(&self, world: &mut World<'_>) -> Result<()> {
        world.kernel.set_paused(self.process, false);
        world.kernel.terminate(self.process)?;
        self.wait(world, |world| self.has_exited(world))?;
        self.check_records(world)
    }

    fn check_records(&self, world: &mut World<'_>) -> Result<()> {
        let acknowledged: Vec<_> = world
            .reports(self.process)
            .filter_map(|report| match report {
                Report::Acknowledged { place, value } => Some((place, value)),
                _ => None,
            })
            .collect();

        // The markers of the last transaction are written after its commit. Without a follower,
        // only a consumer shows the checker that they are committed.
        if world.checker.find_unstored_record(&acknowledged).is_some() {
            world.run_once(Role::Latecomer, steady_topic())?;
        }
        world.run_until(5 * SECOND, |world| {
            world.checker.find_unstored_record(&acknowledged).is_none()
        })?;
        let unstored = world.checker.find_unstored_record(&acknowledged);
        require!(
            unstored.is_none(),
            "routine_stores_records_once",
            "{}",
            unstored.unwrap_or_default()
        );
        Ok(())
    }
}

/// An idempotent and a transactional producer, which need no partition that an operation degrades.
pub(super) struct SteadyClients {
    clients: [Client; 2],
    usual_latencies_ns: [u64; 2],
}

impl SteadyClients {
    /// Starts the clients, and measures their usual pace.
    pub(super) fn start(world: &mut World<'_>) -> Result<SteadyClients> {
        let id = id_in_partition("steady", HEALTHY_PARTITION);
        let mut steady = SteadyClients {
            clients: [
                Client::start(world, Role::SteadyWriter, "")?,
                Client::start(world, Role::SteadyTransactor { stays_open: true }, &id)?,
            ],
            usual_latencies_ns: [0; 2],
        };

        let latencies_ns = steady.measure(world, |world| world.run_for(BASELINE_NS))?;
        steady.usual_latencies_ns = latencies_ns.map(|sorted| median(&sorted));
        Ok(steady)
    }

    /// Returns each client's sorted latencies during `work`, including those of what is under way.
    fn measure(
        &self,
        world: &mut World<'_>,
        work: impl FnOnce(&mut World<'_>) -> Result<()>,
    ) -> Result<[Vec<u64>; 2]> {
        let counts = self
            .clients
            .each_ref()
            .map(|client| client.latencies_ns(world).len());

        work(world)?;
        for client in &self.clients {
            client.await_progress(world)?;
        }

        Ok([0, 1].map(|index| {
            let mut latencies_ns = self.clients[index]
                .latencies_ns(world)
                .split_off(counts[index]);
            latencies_ns.sort_unstable();
            latencies_ns
        }))
    }

    /// Checks that the clients mostly keep their pace during `work`, and never wait much longer
    /// than `max_wait_ns`.
    pub(super) fn check_pace(
        &self,
        world: &mut World<'_>,
        max_wait_ns: u64,
        work: impl FnOnce(&mut World<'_>) -> Result<()>,
    ) -> Result<()> {
        let measured = self.measure(world, work)?;
        for (index, latencies_ns) in measured.iter().enumerate() {
            let usual_ns = self.usual_latencies_ns[index];
            let median_ns = median(latencies_ns);
            let longest_ns = latencies_ns.last().copied().unwrap_or(0);
            let pace = format!(
                "{:?} usually takes {} ms, and now {} ms, at most {} ms",
                self.clients[index].role,
                usual_ns / MILLISECOND,
                median_ns / MILLISECOND,
                longest_ns / MILLISECOND
            );
            world.log_event("routine", &pace);

            let limit_ns = 2 * usual_ns + LATENCY_MARGIN_NS;
            require!(
                median_ns <= limit_ns && longest_ns <= limit_ns + max_wait_ns,
                "unaffected_clients_keep_their_pace",
                "{pace}"
            );
        }
        Ok(())
    }

    pub(super) fn finish(self, world: &mut World<'_>) -> Result<()> {
        for client in &self.clients {
            client.await_progress(world)?;
            client.finish(world)?;
        }
        Ok(())
    }

    /// Like `finish` after a power cut, which may fence the transactional producer. What it has
    /// committed must be stored all the same.
    pub(super) fn finish_after_power_cut(self, world: &mut World<'_>) -> Result<()> {
        let [writer, transactor] = &self.clients;
        writer.finish(world)?;

        world.kernel.terminate(transactor.process)?;
        world.wait_for_tool_error(transactor.process)?;
        transactor.check_records(world)
    }
}

fn steady_topic() -> Vec<(String, i32)> {
    vec![(STEADY_TOPIC.to_owned(), STEADY_PARTITIONS)]
}

fn median(sorted: &[u64]) -> u64 {
    sorted.get(sorted.len() / 2).copied().unwrap_or(0)
}
