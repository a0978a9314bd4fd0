//! The simulated kernel's per-process state: threads and file descriptors.

use std::collections::BTreeMap;
use std::path::PathBuf;

use nix::sys::signal::Signal;

use super::disk::{Inode, PendingSync};
use super::network::{Host, SocketId};
use super::tracee::{Registers, Tracee};
use super::vdso::Clock;

pub(crate) type ProcessId = usize;
pub(crate) type DiskId = usize;

/// The object that a file descriptor refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Descriptor {
    Socket(SocketId),
    /// An `epoll` instance, identified by its index in the process.
    Poller(usize),
    /// An `eventfd`, identified by its original file descriptor.
    Waker(i32),
    /// A file or directory on a simulated disk, with the path by which it was opened.
    Stored(DiskId, Inode, PathBuf),
    /// Any other file, such as a library.
    Other,
}

/// What a thread does when it is next scheduled.
pub(super) enum NextAction {
    /// Resume execution.
    Run,
    /// Return this value from the current system call.
    Return(i64),
    /// Start or retry the current system call.
    Call,
    /// Return the ready `epoll` events, even if there are none.
    TakeEvents,
    EndSync(DiskId, PendingSync),
    Handle(Signal),
}

/// The condition that a blocked thread is waiting for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitCondition {
    Futex { address: u64, value: u32 },
    Poller(usize),
    Disk(DiskId),
    Time,
}

pub(super) struct Thread {
    pub(super) tracee: Tracee,
    /// The thread's registers at its current system call.
    pub(super) registers: Registers,
    pub(super) next: NextAction,
    /// The wake-up condition and deadline, if the thread is blocked.
    pub(super) wait: Option<(WaitCondition, u64)>,
}

/// An `epoll` instance. Tokio uses only edge-triggered mode, so an event is reported once.
#[derive(Default)]
pub(super) struct Poller {
    pub(super) tokens: Vec<(Descriptor, u64)>,
    pub(super) edges: Vec<Descriptor>,
}

pub(super) struct Process {
    pub(super) host: Host,
    pub(super) directory: PathBuf,
    pub(super) first_thread: Tracee,
    pub(super) threads: Vec<Thread>,
    pub(super) clock: Clock,
    pub(super) descriptors: BTreeMap<i32, Descriptor>,
    pub(super) pollers: Vec<Poller>,
    pub(super) is_paused: bool,
    pub(super) pending_signal: Option<Signal>,
    /// The buffered partial lines of stdout and stderr.
    pub(super) output: [Vec<u8>; 2],
}

impl Process {
    /// Wakes up to `most` threads whose wait matches `chosen`, and returns how many.
    pub(super) fn wake(&mut self, most: usize, chosen: impl Fn(WaitCondition) -> bool) -> usize {
        let waiting = self
            .threads
            .iter_mut()
            .filter(|thread| thread.wait.is_some_and(|(wait, _)| chosen(wait)));
        let wake = |thread: &mut Thread| {
            if let Some((WaitCondition::Futex { .. }, _)) = thread.wait.take() {
                thread.next = NextAction::Return(0);
            }
        };
        waiting.take(most).map(wake).count()
    }

    /// Notifies the `epoll` instances that watch a descriptor of a readiness change.
    pub(super) fn signal_edge(&mut self, source: &Descriptor) {
        for index in 0..self.pollers.len() {
            let poller = &mut self.pollers[index];
            if poller.tokens.iter().any(|(watched, _)| watched == source) {
                if !poller.edges.contains(source) {
                    poller.edges.push(source.clone());
                }
                self.wake(1, |wait| wait == WaitCondition::Poller(index));
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.first_thread
            .kill(self.threads.iter().map(|thread| thread.tracee));
    }
}
