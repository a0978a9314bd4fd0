//! Launches, stops, inspects and resumes a real thread with `ptrace`.
//!
//! Invariant: all system calls are intercepted, except those in [`UNTRACED_CALLS`], whose effects
//! no other program can observe.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{IoSlice, IoSliceMut};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use nix::libc;
use nix::sys::personality::{self, Persona};
use nix::sys::ptrace::{self, Options};
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{self, Signal};
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, TargetArch};

pub(super) type Registers = libc::user_regs_struct;

/// The system calls that are not intercepted. `clone` and `exec` cause their own ptrace stops.
const UNTRACED_CALLS: &[i64] = &[
    libc::SYS_access,
    libc::SYS_arch_prctl,
    libc::SYS_brk,
    libc::SYS_chmod,
    libc::SYS_clone,
    libc::SYS_clone3,
    libc::SYS_execve,
    libc::SYS_fadvise64,
    libc::SYS_fchmod,
    libc::SYS_fstat,
    libc::SYS_getcwd,
    libc::SYS_getegid,
    libc::SYS_geteuid,
    libc::SYS_getgid,
    libc::SYS_getpid,
    libc::SYS_getrusage,
    libc::SYS_gettid,
    libc::SYS_getuid,
    libc::SYS_ioctl,
    libc::SYS_lseek,
    libc::SYS_madvise,
    libc::SYS_mmap,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_newfstatat,
    libc::SYS_prctl,
    libc::SYS_prlimit64,
    libc::SYS_readlink,
    libc::SYS_readlinkat,
    libc::SYS_rseq,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_set_robust_list,
    libc::SYS_set_tid_address,
    libc::SYS_setsockopt,
    libc::SYS_sigaltstack,
    libc::SYS_sysinfo,
    libc::SYS_umask,
    libc::SYS_uname,
];

/// The CPU time limit (SIGXCPU), so that a busy loop without system calls cannot hang the
/// simulation. Real programs need only a few seconds.
const MAX_CPU_SECONDS: u64 = 60;

#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) directory: PathBuf,
    pub(crate) variables: Vec<(String, String)>,
    pub(crate) max_open_files: u64,
}

/// Executes a traced program. `arguments` are the open file limit, then the command line.
pub(crate) fn exec_traced(arguments: &[OsString]) -> Result<()> {
    let [limit, program, arguments @ ..] = arguments else {
        bail!("no program to launch")
    };
    let limit: u64 = limit.to_string_lossy().parse()?;
    setrlimit(Resource::RLIMIT_NOFILE, limit, limit)?;
    setrlimit(Resource::RLIMIT_CPU, MAX_CPU_SECONDS, 2 * MAX_CPU_SECONDS)?;

    // Disable ASLR for determinism, since addresses affect the order of some hash maps.
    personality::set(Persona::ADDR_NO_RANDOMIZE)?;
    ptrace::traceme()?;
    signal::raise(Signal::SIGSTOP)?;
    let untraced: BTreeMap<_, _> = UNTRACED_CALLS
        .iter()
        .map(|&call| (call, Vec::new()))
        .collect();
    let filter: BpfProgram = SeccompFilter::new(
        untraced,
        SeccompAction::Trace(0),
        SeccompAction::Allow,
        TargetArch::x86_64,
    )?
    .try_into()?;
    seccompiler::apply_filter(&filter)?;
    Err(Command::new(program).args(arguments).exec().into())
}

/// Why a thread has stopped.
pub(super) enum StopReason {
    /// The thread is entering a system call.
    Call,
    /// The thread spawned this new thread, which starts out stopped.
    Cloned(Tracee),
    Signal(Signal),
    Exited,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tracee(Pid);

impl Tracee {
    /// Starts a program and returns its main thread, stopped before the first instruction.
    pub(super) fn launch(program: &Program) -> Result<Tracee> {
        let mut command = Command::new("/proc/self/exe");
        command
            .arg("launch")
            .arg(program.max_open_files.to_string())
            .arg(&program.path)
            .args(&program.arguments);
        command
            .current_dir(&program.directory)
            .env_clear()
            .envs(program.variables.iter().cloned());

        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let tracee = Tracee(Pid::from_raw(child.id() as i32));

        if !matches!(tracee.status()?, WaitStatus::Stopped(..)) {
            bail!(
                "this system does not allow ptrace or personality; in a container, lift its \
                 seccomp profile"
            );
        }

        let events = Options::PTRACE_O_TRACESECCOMP
            | Options::PTRACE_O_TRACECLONE
            | Options::PTRACE_O_TRACEEXEC;
        ptrace::setoptions(
            tracee.0,
            events | Options::PTRACE_O_TRACESYSGOOD | Options::PTRACE_O_EXITKILL,
        )?;

        loop {
            ptrace::cont(tracee.0, None)?;
            match tracee.status()? {
                WaitStatus::PtraceEvent(_, _, libc::PTRACE_EVENT_EXEC) => return Ok(tracee),
                WaitStatus::PtraceEvent(..) => {}
                _ => bail!("cannot run {}", program.path.display()),
            }
        }
    }

    pub(super) fn id(self) -> u64 {
        self.0.as_raw() as u64
    }

    fn status(self) -> Result<WaitStatus> {
        Ok(waitpid(self.0, Some(WaitPidFlag::__WALL))?)
    }

    /// Lets the thread run until it stops again.
    pub(super) fn run(self, signal: Option<Signal>) -> Result<StopReason> {
        ptrace::cont(self.0, signal)?;
        Ok(match self.status()? {
            WaitStatus::PtraceEvent(_, _, libc::PTRACE_EVENT_SECCOMP) => StopReason::Call,
            WaitStatus::PtraceEvent(_, _, libc::PTRACE_EVENT_CLONE) => {
                let new = Tracee(Pid::from_raw(ptrace::getevent(self.0)? as i32));
                new.status()?;
                StopReason::Cloned(new)
            }
            WaitStatus::Stopped(_, signal) => StopReason::Signal(signal),
            WaitStatus::Exited(..) => StopReason::Exited,
            other => bail!("a thread stopped with {other:?}"),
        })
    }

    /// Executes the thread's pending system call in the real kernel and returns the result.
    pub(super) fn run_syscall(self) -> Result<i64> {
        ptrace::syscall(self.0, None)?;
        match self.status()? {
            WaitStatus::PtraceSyscall(_) => Ok(self.registers()?.rax as i64),
            other => bail!("a system call ended with {other:?}"),
        }
    }

    /// Executes `call` instead of the pending system call and returns the result.
    pub(super) fn run_substitute_syscall(
        self,
        registers: &Registers,
        call: i64,
        [rdi, rsi, rdx]: [u64; 3],
    ) -> Result<i64> {
        ptrace::setregs(
            self.0,
            Registers {
                orig_rax: call as u64,
                rdi,
                rsi,
                rdx,
                ..*registers
            },
        )?;
        self.run_syscall()
    }

    /// Skips the pending system call and makes it return `result`.
    pub(super) fn answer(self, registers: &Registers, result: i64) -> Result<()> {
        Ok(ptrace::setregs(
            self.0,
            Registers {
                orig_rax: u64::MAX,
                rax: result as u64,
                ..*registers
            },
        )?)
    }

    pub(super) fn registers(self) -> Result<Registers> {
        Ok(ptrace::getregs(self.0)?)
    }

    pub(super) fn has_signal_handler(self, signal: Signal) -> Result<bool> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0))?;
        let mask = status
            .lines()
            .find_map(|line| u64::from_str_radix(line.strip_prefix("SigCgt:")?.trim(), 16).ok());
        Ok(mask.context("no signal mask")? & (1 << (signal as u32 - 1)) != 0)
    }

    /// Kills the process. `self` must be its main thread, whose exit Linux reports last.
    pub(super) fn kill(self, others: impl Iterator<Item = Tracee>) {
        let _ = signal::kill(self.0, Signal::SIGKILL);
        for thread in others.filter(|other| *other != self).chain([self]) {
            while let Ok(status) = thread.status() {
                if matches!(status, WaitStatus::Exited(..) | WaitStatus::Signaled(..)) {
                    break;
                }
            }
        }
    }

    /// Reads and concatenates the given `(address, length)` memory ranges.
    pub(super) fn read_memory_ranges(self, pieces: &[(u64, usize)]) -> Result<Vec<u8>> {
        let remote: Vec<RemoteIoVec> = pieces
            .iter()
            .map(|&(base, len)| RemoteIoVec {
                base: base as usize,
                len,
            })
            .collect();
        let mut bytes = vec![0; pieces.iter().map(|piece| piece.1).sum()];
        let read = process_vm_readv(self.0, &mut [IoSliceMut::new(&mut bytes)], &remote)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    pub(super) fn read<const N: usize>(self, address: u64) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        process_vm_readv(
            self.0,
            &mut [IoSliceMut::new(&mut bytes)],
            &[RemoteIoVec {
                base: address as usize,
                len: N,
            }],
        )?;
        Ok(bytes)
    }

    /// Reads two words, such as a `timespec` or an `iovec`.
    pub(super) fn read_pair(self, address: u64) -> Result<(u64, u64)> {
        let both = u128::from_le_bytes(self.read(address)?);
        Ok((both as u64, (both >> 64) as u64))
    }

    pub(super) fn read_iovecs(self, address: u64, count: u64) -> Result<Vec<(u64, usize)>> {
        let bytes = self.read_memory_ranges(&[(address, 16 * count as usize)])?;
        Ok(bytes
            .as_chunks()
            .0
            .iter()
            .map(|pair| u128::from_le_bytes(*pair))
            .map(|both| (both as u64, (both >> 64) as usize))
            .collect())
    }

    pub(super) fn read_path(self, address: u64) -> Result<PathBuf> {
        const MAX_PATH_BYTES: usize = 512;
        // Stop at the page boundary, since a read into an unmapped page fails entirely.
        let in_page = (4096 - address as usize % 4096).min(MAX_PATH_BYTES);
        let bytes = self.read_memory_ranges(&[
            (address, in_page),
            (address + in_page as u64, MAX_PATH_BYTES - in_page),
        ])?;
        let end = bytes
            .iter()
            .position(|&byte| byte == 0)
            .context("a path is too long")?;
        Ok(Path::new(OsStr::from_bytes(&bytes[..end])).to_owned())
    }

    pub(super) fn write(self, address: u64, bytes: &[u8]) -> Result<()> {
        process_vm_writev(
            self.0,
            &[IoSlice::new(bytes)],
            &[RemoteIoVec {
                base: address as usize,
                len: bytes.len(),
            }],
        )?;
        Ok(())
    }

    /// Writes a word, even to memory that the program itself cannot write.
    pub(super) fn poke(self, address: u64, word: u64) -> Result<()> {
        Ok(ptrace::write(
            self.0,
            address as ptrace::AddressType,
            word as i64,
        )?)
    }
}
