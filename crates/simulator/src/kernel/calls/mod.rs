//! Dispatches system calls: some are simulated, others are passed to the real kernel.
//!
//! Invariant: an unknown call ends the run with an error, so no program reaches the real network
//! or clock unnoticed.

mod files;
mod sockets;
mod threads;

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context, Result, bail};
use nix::libc;
use ottla_wire::common::random::Random;

use super::disk::Disk;
use super::network::{Network, SocketId};
use super::process::{Descriptor, NextAction, Process, ProcessId, WaitCondition};
use super::tracee::{Registers, Tracee};
use super::{Event, Kernel, ProcessExit};

/// The clock advances after this many system calls, so a busy program cannot freeze time.
const SYSCALLS_PER_TICK: u64 = 50;
const TICK_NS: u64 = 100_000;
const SYS_CACHESTAT: i64 = 451;

/// Whether a thread continues or blocks after a system call.
enum Outcome {
    Now(NextAction),
    /// The thread blocks until it is woken or the deadline passes.
    After(WaitCondition, u64, NextAction),
    Exit(i32),
}

/// The outcome for a system call that the real kernel executes.
const PASS_THROUGH: Result<Outcome> = Ok(Outcome::Now(NextAction::Run));

fn return_value(result: usize) -> Result<Outcome> {
    Ok(Outcome::Now(NextAction::Return(result as i64)))
}

fn return_errno(error: i32) -> Result<Outcome> {
    Ok(Outcome::Now(NextAction::Return(-i64::from(error))))
}

/// An intercepted system call, with the simulator state that it can change.
struct Syscall<'a> {
    id: ProcessId,
    process: &'a mut Process,
    tracee: Tracee,
    registers: Registers,
    arguments: [u64; 6],
    now_ns: u64,
    max_sync_ns: u64,
    has_nowait: bool,
    network: &'a mut Network,
    socket_owners: &'a mut BTreeMap<SocketId, ProcessId>,
    disks: &'a mut [Disk],
    events: &'a mut VecDeque<Event>,
    random: &'a mut Random,
}

impl Kernel {
    /// Runs or continues the system call of thread `index`, and sets what the thread does next.
    pub(super) fn handle_call(
        &mut self,
        id: ProcessId,
        index: usize,
        next: NextAction,
    ) -> Result<()> {
        let process = self.processes.get_mut(&id).context("a process is gone")?;
        let tracee = process.threads[index].tracee;
        let registers = process.threads[index].registers;
        let mut call = Syscall {
            id,
            process,
            tracee,
            registers,
            arguments: [
                registers.rdi,
                registers.rsi,
                registers.rdx,
                registers.r10,
                registers.r8,
                registers.r9,
            ],
            now_ns: self.now_ns,
            max_sync_ns: self.max_sync_ns,
            has_nowait: self.has_nowait,
            network: &mut self.network,
            socket_owners: &mut self.socket_owners,
            disks: &mut self.disks,
            events: &mut self.events,
            random: &mut self.random,
        };

        let outcome = match next {
            NextAction::TakeEvents => call.take_events(),
            NextAction::EndSync(disk, sync) => call.end_sync(disk, sync),
            _ => call.dispatch(),
        };
        let outcome = outcome.with_context(|| format!("system call {}", registers.orig_rax))?;

        // Ignore calls that only read real files, since their number varies between host machines.
        self.has_acted =
            !matches!(outcome, Outcome::Now(NextAction::Run)) || !call.events.is_empty();

        let thread = &mut call.process.threads[index];
        match outcome {
            Outcome::Now(next) => thread.next = next,
            Outcome::After(wait, until_ns, next) => {
                (thread.wait, thread.next) = (Some((wait, until_ns)), next)
            }
            Outcome::Exit(code) => self.end(id, ProcessExit::Exit(code)),
        }

        if self.has_acted {
            self.calls += 1;
            self.fingerprint = (self.fingerprint ^ registers.orig_rax ^ (id as u64) << 16)
                .wrapping_mul(0x100_0000_01b3);
            if self.calls.is_multiple_of(SYSCALLS_PER_TICK) {
                self.advance_to(self.now_ns + TICK_NS);
            }
        }

        Ok(())
    }
}

impl Syscall<'_> {
    fn dispatch(&mut self) -> Result<Outcome> {
        let [a, b, c, d, ..] = self.arguments;
        match self.registers.orig_rax as i64 {
            libc::SYS_futex => self.futex(),
            libc::SYS_sched_yield => Ok(Outcome::After(
                WaitCondition::Time,
                self.now_ns + 1000,
                NextAction::Return(0),
            )),
            libc::SYS_nanosleep => self.sleep(a, false),
            libc::SYS_clock_nanosleep => self.sleep(c, b != 0),
            libc::SYS_clock_gettime => self.read_clock(),
            libc::SYS_getrandom => self.random_bytes(),
            libc::SYS_sched_getaffinity => self
                .tracee
                .write(c, &0b11u64.to_le_bytes())
                .and(return_value(8)),
            libc::SYS_getcpu | SYS_CACHESTAT => return_errno(libc::ENOSYS),
            libc::SYS_exit_group => Ok(Outcome::Exit(a as i32)),

            libc::SYS_epoll_create1 => {
                self.process.pollers.push(Default::default());
                self.open_descriptor(|process, _| Descriptor::Poller(process.pollers.len() - 1))
            }
            libc::SYS_eventfd2 => self.open_descriptor(|_, number| Descriptor::Waker(number)),
            libc::SYS_epoll_ctl => self.watch(),
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait => self.wait_for_events(),

            libc::SYS_socket => self.socket(),
            libc::SYS_socketpair => self.socket_pair(),
            libc::SYS_bind => self.bind(),
            libc::SYS_listen => self.listen(),
            libc::SYS_connect => self.connect(),
            libc::SYS_accept4 => self.accept(),
            libc::SYS_getsockname => self.socket_name(false),
            libc::SYS_getpeername => self.socket_name(true),
            libc::SYS_getsockopt => self.socket_option(),
            libc::SYS_shutdown => self.shut_down(),
            libc::SYS_recvfrom => self.receive(d as i32 & libc::MSG_PEEK != 0),
            libc::SYS_sendfile => self.send_file(),
            libc::SYS_sendmsg => {
                // `msg_iov` and `msg_iovlen` are at byte 16 of `struct msghdr`.
                let (address, count) = self.tracee.read_pair(b + 16)?;
                self.write(&self.tracee.read_iovecs(address, count)?, None)
            }

            libc::SYS_write | libc::SYS_sendto => self.write(&[(b, c as usize)], None),
            libc::SYS_writev => self.write(&self.tracee.read_iovecs(b, c)?, None),
            libc::SYS_pwrite64 => self.write(&[(b, c as usize)], Some(d)),
            libc::SYS_pwritev | libc::SYS_pwritev2 => {
                self.write(&self.tracee.read_iovecs(b, c)?, Some(d))
            }
            libc::SYS_read if matches!(self.descriptor(a), Descriptor::Socket(_)) => {
                self.receive(false)
            }
            // Only whole files are read without a position.
            libc::SYS_read | libc::SYS_getdents64 => self.read_file(0..u64::MAX),
            libc::SYS_pread64 => self.read_file(d..d.saturating_add(c)),
            libc::SYS_preadv => self.read_vectored(0),
            libc::SYS_preadv2 => self.read_vectored(self.arguments[5] as i32),
            libc::SYS_readahead => return_value(0),
            libc::SYS_sync_file_range => self.write_back(),
            libc::SYS_fcntl if matches!(b as i32, libc::F_DUPFD | libc::F_DUPFD_CLOEXEC) => {
                let original = self.descriptor(a);
                self.open_descriptor(|_, _| original)
            }
            libc::SYS_close => self.close(),

            libc::SYS_open => self.open(self.path(None, a)?, b as i32),
            libc::SYS_openat => self.open(self.path(Some(a), b)?, c as i32),
            libc::SYS_mkdir => self.make_directory(self.path(None, a)?),
            libc::SYS_rename => self.rename(self.path(None, a)?, self.path(None, b)?),
            libc::SYS_renameat | libc::SYS_renameat2 => {
                self.rename(self.path(Some(a), b)?, self.path(Some(c), d)?)
            }
            libc::SYS_linkat => self.link(self.path(Some(a), b)?, self.path(Some(c), d)?),
            libc::SYS_unlink | libc::SYS_rmdir => self.remove(self.path(None, a)?),
            libc::SYS_unlinkat => self.remove(self.path(Some(a), b)?),
            libc::SYS_ftruncate => self.truncate(),
            libc::SYS_fsync | libc::SYS_fdatasync => self.begin_sync(false),
            libc::SYS_syncfs => self.begin_sync(true),
            libc::SYS_statx => self.status(self.path(Some(a), b)?),
            libc::SYS_utimensat => self.set_times(),
            libc::SYS_statfs => self.space(self.path(None, a)?),

            // Rust's runtime polls the standard streams once, without waiting.
            libc::SYS_poll if c == 0 => PASS_THROUGH,
            libc::SYS_exit | libc::SYS_fcntl | libc::SYS_tgkill => PASS_THROUGH,
            _ => bail!("the simulator does not know it; add it to kernel/calls"),
        }
    }

    fn descriptor(&self, number: u64) -> Descriptor {
        self.process
            .descriptors
            .get(&(number as i32))
            .cloned()
            .unwrap_or(Descriptor::Other)
    }

    /// Opens a real descriptor, so that the open file limit applies, and registers it.
    fn open_descriptor(
        &mut self,
        descriptor: impl FnOnce(&Process, i32) -> Descriptor,
    ) -> Result<Outcome> {
        let number = self.tracee.run_syscall()? as i32;
        if number >= 0 {
            let descriptor = descriptor(self.process, number);
            self.process.descriptors.insert(number, descriptor);
        }
        PASS_THROUGH
    }

    fn close(&mut self) -> Result<Outcome> {
        if let Some(closed @ Descriptor::Socket(socket)) =
            self.process.descriptors.remove(&(self.arguments[0] as i32))
            && self
                .process
                .descriptors
                .values()
                .all(|other| *other != closed)
        {
            self.socket_owners.remove(&socket);
            self.network.close(socket, self.now_ns);
        }
        PASS_THROUGH
    }

    /// Writes `pieces` (address, length) to the descriptor in the first argument. Standard output
    /// and error become an event for each line.
    fn write(&mut self, pieces: &[(u64, usize)], position: Option<u64>) -> Result<Outcome> {
        let number = self.arguments[0];
        match self.descriptor(number) {
            Descriptor::Socket(socket) => {
                self.send(socket, self.tracee.read_memory_ranges(pieces)?)
            }
            Descriptor::Stored(disk, inode, path) => {
                self.write_file(disk, inode, path, pieces, position)
            }
            waker @ Descriptor::Waker(_) => {
                self.process.signal_edge(&waker);
                return_value(8)
            }
            Descriptor::Other if number == 1 || number == 2 => {
                let bytes = self.tracee.read_memory_ranges(pieces)?;
                let output = &mut self.process.output[number as usize - 1];
                output.extend(&bytes);
                while let Some(end) = output.iter().position(|&byte| byte == b'\n') {
                    let line = String::from_utf8_lossy(&output[..end]).into_owned();
                    output.drain(..=end);
                    self.events.push_back(Event::Printed {
                        process: self.id,
                        is_error: number == 2,
                        line,
                    });
                }
                return_value(bytes.len())
            }
            Descriptor::Other | Descriptor::Poller(_) => PASS_THROUGH,
        }
    }
}
