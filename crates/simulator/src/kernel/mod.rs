//! Runs real programs on simulated time, sockets and disks.
//!
//! Every thread is stopped at each system call. The simulated kernel runs one thread at a time,
//! chosen by the seed, and emulates the calls for time, threads, sockets and randomness. File calls
//! go to real files, while [`disk`] tracks what would survive a power cut. When all threads are
//! blocked, the clock jumps to the next deadline. This module is independent of Kafka.
//!
//! Invariant: what happens depends only on the programs, the seed and the caller's actions.
//! Invariant: no program runs between two calls of [`Kernel::run_until`], so the caller can look at
//! the disks.

mod calls;
pub(crate) mod disk;
pub(crate) mod network;
mod power_cut;
mod process;
pub(crate) mod tracee;
mod vdso;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

use anyhow::{Context, Result};
use nix::libc;
use nix::sys::signal::Signal;
use ottla_wire::common::random::Random;

use self::disk::{Disk, Health};
use self::network::{Host, Network, SocketId};
use self::process::{Descriptor, NextAction, Process, Thread, WaitCondition};
pub(crate) use self::process::{DiskId, ProcessId};
use self::tracee::{Program, StopReason, Tracee};

pub(crate) const MILLISECOND: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1000 * MILLISECOND;

/// The wall clock when the simulated time is 0: 2026-01-01T00:00:00Z.
pub(crate) const WALL_OFFSET_NS: u64 = 1_767_225_600 * SECOND;

pub(crate) const FSTAB: &str = "/etc/fstab";
pub(crate) const MOUNTINFO: &str = "/proc/self/mountinfo";
pub(crate) const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Per-host system files. Access to them is redirected into the program's working directory.
const HOST_FILES: [&str; 3] = [FSTAB, MOUNTINFO, BOOT_ID];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessExit {
    Exit(i32),
    Signal(Signal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileOperation {
    Create,
    Write,
    Truncate,
    Rename,
    Remove,
    Sync,
    /// A sync of the whole file system.
    SyncAll,
    /// `sync_file_range`, which writes content back but makes nothing durable.
    Writeback,
}

/// An observable action of a simulated process.
#[derive(Debug)]
pub(crate) enum Event {
    Printed {
        process: ProcessId,
        is_error: bool,
        line: String,
    },
    /// Bytes were sent. In both directions, `connection` is the client's socket id.
    Sent {
        process: ProcessId,
        connection: SocketId,
        is_server: bool,
        bytes: Vec<u8>,
    },
    /// A file was changed. For a rename, the path is the new name.
    Changed {
        process: ProcessId,
        operation: FileOperation,
        path: PathBuf,
    },
    Ended {
        process: ProcessId,
        end: ProcessExit,
    },
    /// Data arrived for the in-simulator server; see [`Network::serve`].
    Arrived(SocketId),
}

pub(crate) struct Kernel {
    pub(crate) now_ns: u64,
    pub(crate) network: Network,
    pub(crate) disks: Vec<Disk>,
    /// The maximum simulated fsync latency.
    pub(crate) max_sync_ns: u64,
    /// Whether the file system supports `RWF_NOWAIT`. Overlayfs, ZFS and macOS do not.
    pub(crate) has_nowait: bool,
    /// The number of simulated system calls so far, and a hash of their order.
    pub(crate) calls: u64,
    pub(crate) fingerprint: u64,
    processes: BTreeMap<ProcessId, Process>,
    started: usize,
    socket_owners: BTreeMap<SocketId, ProcessId>,
    /// The process and index of the thread that ran last.
    current: (ProcessId, usize),
    /// Whether the current thread has just done something that other threads can observe.
    has_acted: bool,
    events: VecDeque<Event>,
    /// Combined with the time, it seeds what the machines of one outage have in common.
    outage_salt: u64,
    random: Random,
}

impl Kernel {
    pub(crate) fn new(mut random: Random) -> Kernel {
        Kernel {
            now_ns: SECOND,
            network: Network::new(Random::new(random.next_u64())),
            disks: Vec::new(),
            max_sync_ns: 5 * MILLISECOND,
            has_nowait: true,
            calls: 0,
            fingerprint: 0,
            processes: BTreeMap::new(),
            started: 0,
            socket_owners: BTreeMap::new(),
            current: (0, 0),
            has_acted: false,
            events: VecDeque::new(),
            outage_salt: random.next_u64(),
            random,
        }
    }

    pub(crate) fn add_disk(&mut self, root: PathBuf) -> Result<DiskId> {
        self.disks.push(Disk::new(root)?);
        Ok(self.disks.len() - 1)
    }

    pub(crate) fn set_health(&mut self, disk: DiskId, health: Health) {
        self.disks[disk].health = health;
        for process in self.processes.values_mut() {
            process.wake(usize::MAX, |wait| wait == WaitCondition::Disk(disk));
        }
    }

    /// Starts a program, powering its host on if necessary.
    pub(crate) fn spawn(&mut self, host: Host, program: &Program) -> Result<ProcessId> {
        self.network.powerless.remove(&host);
        let tracee = Tracee::launch(program)?;
        let process = Process {
            host,
            directory: program.directory.clone(),
            first_thread: tracee,
            threads: vec![Thread {
                tracee,
                registers: tracee.registers()?,
                next: NextAction::Run,
                wait: None,
            }],
            clock: vdso::Clock::install(tracee, WALL_OFFSET_NS)?,
            descriptors: BTreeMap::new(),
            pollers: Vec::new(),
            is_paused: false,
            pending_signal: None,
            output: Default::default(),
        };

        self.started += 1;
        self.processes.insert(self.started, process);
        Ok(self.started)
    }

    pub(crate) fn is_running(&self, id: ProcessId) -> bool {
        self.processes.contains_key(&id)
    }

    pub(crate) fn is_paused(&self, id: ProcessId) -> bool {
        self.processes
            .get(&id)
            .is_some_and(|process| process.is_paused)
    }

    pub(crate) fn set_paused(&mut self, id: ProcessId, is_paused: bool) {
        if let Some(process) = self.processes.get_mut(&id) {
            process.is_paused = is_paused;
        }
    }

    /// Sends SIGTERM.
    pub(crate) fn terminate(&mut self, id: ProcessId) -> Result<()> {
        let Some(process) = self.processes.get_mut(&id) else {
            return Ok(());
        };
        if process.first_thread.has_signal_handler(Signal::SIGTERM)? {
            process.pending_signal = Some(Signal::SIGTERM);
            process.wake(1, |wait| {
                matches!(wait, WaitCondition::Futex { .. } | WaitCondition::Poller(_))
            });
        } else {
            self.end(id, ProcessExit::Signal(Signal::SIGTERM));
        }
        Ok(())
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self, id: ProcessId) {
        self.end(id, ProcessExit::Signal(Signal::SIGKILL));
    }

    pub(crate) fn cut_power(&mut self, host: Host, disks: &[DiskId]) -> Result<()> {
        let on_host: Vec<ProcessId> = self
            .processes
            .iter()
            .filter(|(_, process)| process.host == host)
            .map(|(&id, _)| id)
            .collect();
        on_host.into_iter().for_each(|id| self.kill(id));
        self.network.cut_power(host);

        let outage_seed = self.outage_salt ^ self.now_ns;
        for &disk in disks {
            self.disks[disk].cut_power(outage_seed, &mut self.random)?;
        }
        Ok(())
    }

    fn end(&mut self, id: ProcessId, end: ProcessExit) {
        let Some(process) = self.processes.remove(&id) else {
            return;
        };
        for descriptor in process.descriptors.values() {
            if let Descriptor::Socket(socket) = *descriptor {
                self.socket_owners.remove(&socket);
                self.network.close(socket, self.now_ns);
            }
        }
        self.events.push_back(Event::Ended { process: id, end });
    }

    /// Runs the programs until one of them causes an event, or returns `None` at the deadline.
    pub(crate) fn run_until(&mut self, deadline_ns: u64) -> Result<Option<Event>> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(Some(event));
            }
            if self.now_ns >= deadline_ns {
                return Ok(None);
            }

            for socket in std::mem::take(&mut self.network.changed) {
                if let Some(process) = self
                    .socket_owners
                    .get(&socket)
                    .and_then(|owner| self.processes.get_mut(owner))
                {
                    process.signal_edge(&Descriptor::Socket(socket));
                } else if self.network.is_internal_server_socket(socket) {
                    self.events.push_back(Event::Arrived(socket));
                }
            }

            if !self.events.is_empty() {
                continue;
            }

            match self.choose() {
                Some((process, thread)) => self.step_thread(process, thread)?,
                None => {
                    // No thread can run, so skip to the next timeout or network arrival.
                    let waits = self
                        .processes
                        .values()
                        .flat_map(|process| &process.threads)
                        .filter_map(|thread| thread.wait);
                    let next_ns = waits
                        .map(|(_, until_ns)| until_ns)
                        .chain(self.network.next_arrival_ns())
                        .fold(deadline_ns, u64::min);
                    self.advance_to(next_ns);
                }
            }
        }
    }

    fn advance_to(&mut self, now_ns: u64) {
        self.now_ns = self.now_ns.max(now_ns);
        self.network.deliver(self.now_ns);
        for thread in self
            .processes
            .values_mut()
            .flat_map(|process| &mut process.threads)
        {
            thread
                .wait
                .take_if(|(_, until_ns)| *until_ns <= self.now_ns);
        }
    }

    /// Picks the next thread to run: usually the previous one, while it is runnable.
    fn choose(&mut self) -> Option<(ProcessId, usize)> {
        let awake = self
            .processes
            .get(&self.current.0)
            .filter(|process| !process.is_paused);
        let is_current_runnable = awake
            .and_then(|process| process.threads.get(self.current.1))
            .is_some_and(|thread| thread.wait.is_none());

        if (std::mem::take(&mut self.has_acted) && self.random.one_in(8)) || !is_current_runnable {
            let mut ready = Vec::new();
            for (&id, process) in self
                .processes
                .iter()
                .filter(|(_, process)| !process.is_paused)
            {
                ready.extend(
                    process
                        .threads
                        .iter()
                        .enumerate()
                        .filter(|(_, thread)| thread.wait.is_none())
                        .map(|(index, _)| (id, index)),
                );
            }

            self.current = *ready.get(self.random.below(ready.len().max(1) as u64) as usize)?;
        }

        Some(self.current)
    }

    /// Handles a thread's system call, or lets the thread run to its next one.
    fn step_thread(&mut self, id: ProcessId, index: usize) -> Result<()> {
        let process = self.processes.get_mut(&id).context("a process is gone")?;
        let thread = &mut process.threads[index];
        let tracee = thread.tracee;
        let signal = match std::mem::replace(&mut thread.next, NextAction::Call) {
            NextAction::Run => None,
            NextAction::Handle(signal) => Some(signal),
            NextAction::Return(result) => {
                if let Some(signal) = process.pending_signal.take() {
                    tracee.run_substitute_syscall(
                        &thread.registers,
                        libc::SYS_tgkill,
                        [process.first_thread.id(), tracee.id(), signal as u64],
                    )?;
                }
                tracee.answer(&thread.registers, result)?;
                None
            }
            next => return self.handle_call(id, index, next),
        };

        process.clock.set_time(tracee, self.now_ns)?;
        match tracee.run(signal)? {
            StopReason::Call => thread.registers = tracee.registers()?,
            StopReason::Cloned(new) => {
                thread.next = NextAction::Run;
                process.threads.push(Thread {
                    tracee: new,
                    registers: new.registers()?,
                    next: NextAction::Run,
                    wait: None,
                });
            }
            StopReason::Signal(Signal::SIGTERM) => {
                thread.next = NextAction::Handle(Signal::SIGTERM)
            }
            StopReason::Signal(signal) => self.end(id, ProcessExit::Signal(signal)),
            StopReason::Exited => {
                process.threads.remove(index);
                // The real kernel has cleared the futex word that threads joining this one wait on.
                let memory = process.first_thread;
                let has_changed = |address, value| {
                    memory
                        .read(address)
                        .is_ok_and(|word| u32::from_le_bytes(word) != value)
                };
                process.wake(usize::MAX, |wait| match wait {
                    WaitCondition::Futex { address, value } => has_changed(address, value),
                    _ => false,
                });
            }
        }

        Ok(())
    }
}
