//! Processes on Windows. `unix.rs` says what each function is for.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::windows::io::{AsRawHandle, HandleOrNull, OwnedHandle, RawHandle};
use std::os::windows::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::ptr::null;
use std::sync::LazyLock;

use windows_sys::Win32::Foundation::ERROR_INVALID_PARAMETER;
use windows_sys::Win32::System::Console::SetConsoleCtrlHandler;
use windows_sys::Win32::System::JobObjects::*;
use windows_sys::Win32::System::Threading::*;

/// Carries the name that a program is called by, because `Command` cannot set it on Windows.
const CALLED_NAME_VAR: &str = "OTTLA_CALLED_AS";

/// The job whose processes the system kills when this process ends. Their children are not in it.
static JOB: LazyLock<Option<OwnedHandle>> = LazyLock::new(|| {
    let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    limits.BasicLimitInformation.LimitFlags =
        JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE | JOB_OBJECT_LIMIT_SILENT_BREAKAWAY_OK;

    // SAFETY: the handle is new, and the pointer and the size are those of `limits`.
    unsafe {
        let job = own(CreateJobObjectW(null(), null())).ok()?;
        SetInformationJobObject(
            job.as_raw_handle(),
            JobObjectExtendedLimitInformation,
            (&raw const limits).cast(),
            size_of_val(&limits) as u32,
        );
        Some(job)
    }
});

/// Takes a handle that a call has just returned, or that call's error.
///
/// # Safety
/// The handle must be null, or open and without another owner.
unsafe fn own(handle: RawHandle) -> io::Result<OwnedHandle> {
    // SAFETY: the caller promises it.
    let handle = unsafe { HandleOrNull::from_raw_handle(handle) };
    handle.try_into().map_err(|_| io::Error::last_os_error())
}

/// Returns the error of a call that reports failure as zero.
pub(crate) fn check(result: i32) -> io::Result<()> {
    match result {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

fn unsupported<T>(message: &str) -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, message))
}

/// Returns a variable that is meant for this process only, and hides it from its children.
pub(crate) fn take_variable(name: &str) -> Option<OsString> {
    let value = env::var_os(name)?;
    // SAFETY: on Windows, any thread may change the environment.
    unsafe { env::remove_var(name) };
    Some(value)
}

pub fn arguments() -> Vec<OsString> {
    static CALLED_NAME: LazyLock<Option<OsString>> =
        LazyLock::new(|| take_variable(CALLED_NAME_VAR));

    let mut words = env::args_os();
    let name = CALLED_NAME.clone().or(words.next());
    name.into_iter().chain(words).collect()
}

/// Also finds batch files such as `az.cmd`, whose arguments `Command` then quotes for `cmd.exe`.
/// Unlike that shell, it does not search the current directory.
pub fn command(program: &str) -> Command {
    let folders = if program.contains(['/', '\\']) {
        env::current_dir().into_iter().collect()
    } else {
        Vec::from_iter(env::split_paths(&env::var_os("PATH").unwrap_or_default()))
    };

    let found = folders
        .iter()
        .filter(|folder| folder.is_absolute())
        .flat_map(|folder| ["exe", "cmd", "bat"].map(|end| folder.join(format!("{program}.{end}"))))
        .find(|file| file.is_file());
    Command::new(found.unwrap_or_else(|| program.into()))
}

pub fn set_called_name(command: &mut Command, name: impl AsRef<OsStr>) {
    command.env(CALLED_NAME_VAR, name);
}

/// Windows cannot replace a process. This one waits, leaves Ctrl-C to the child, and exits with the
/// child's code. Killing it kills the child.
pub fn run_in_place(command: &mut Command) -> io::Error {
    extern "system" fn ignore(_event: u32) -> i32 {
        1
    }

    // SAFETY: the handler is a function that does nothing. Children do not inherit it.
    unsafe { SetConsoleCtrlHandler(Some(ignore), 1) };

    let ended = command.spawn().and_then(|mut child| {
        kill_at_exit(child.as_raw_handle());
        child.wait()
    });
    match ended {
        Ok(status) => std::process::exit(status.code().unwrap_or(1)),
        Err(error) => error,
    }
}

/// Has the system kill a child when this process ends. A sandbox may forbid that.
pub(crate) fn kill_at_exit(child: RawHandle) {
    if let Some(job) = &*JOB {
        // SAFETY: the call takes no pointers, and fails for a handle that is not a process's.
        unsafe { AssignProcessToJobObject(job.as_raw_handle(), child) };
    }
}

pub fn shield_from_ctrl_c(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

/// A child cannot join another's group here, so it gets its own.
pub fn join_group(command: &mut Command, _leader: u32) {
    shield_from_ctrl_c(command);
}

pub fn background_command(_program: &Path) -> io::Result<Command> {
    unsupported("running in the background is not available on Windows")
}

pub fn send_signal(_id: u32, _number: i32) -> io::Result<()> {
    unsupported("signals are not available on Windows")
}

/// Returns the event that stands in for SIGTERM. A console event would not reach a process that has
/// no console. Only the user who created the event may set it.
pub(crate) fn stop_event(id: u32) -> io::Result<OwnedHandle> {
    open_stop_event(id).map(|(event, _)| event)
}

/// Like [`stop_event`], but also returns whether the event existed.
fn open_stop_event(id: u32) -> io::Result<(OwnedHandle, bool)> {
    let name: Vec<u16> = format!("ottla-stop-{id}\0").encode_utf16().collect();
    // SAFETY: the name ends with a NUL, and the handle is new.
    let event = unsafe { own(CreateEventW(null(), 1, 0, name.as_ptr())) }?;
    // Opening an event that exists succeeds, and leaves this error. Freeing `name` would clear it.
    let existed = io::Error::last_os_error().kind() == io::ErrorKind::AlreadyExists;
    Ok((event, existed))
}

/// Kills a process that does not listen for the request, as SIGTERM does.
pub fn request_stop(id: u32) -> io::Result<()> {
    let (event, is_listening) = open_stop_event(id)?;
    if !is_listening {
        return kill(id);
    }

    // SAFETY: the handle is open.
    check(unsafe { SetEvent(event.as_raw_handle()) })
}

pub fn kill(id: u32) -> io::Result<()> {
    // SAFETY: the call takes no pointers, and the handle is new.
    match unsafe { own(OpenProcess(PROCESS_TERMINATE, 0, id)) } {
        // SAFETY: the handle is open.
        Ok(process) => check(unsafe { TerminateProcess(process.as_raw_handle(), 1) }),
        Err(gone) if gone.raw_os_error() == Some(ERROR_INVALID_PARAMETER as i32) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Windows has no job control that would suspend a process.
pub fn resume(_id: u32) {}

/// Windows lets allocations fail, and kills no process to free memory.
pub fn was_killed(_status: ExitStatus) -> bool {
    false
}

pub fn lower_priority() {
    // SAFETY: the calls take no pointers.
    unsafe { SetPriorityClass(GetCurrentProcess(), BELOW_NORMAL_PRIORITY_CLASS) };
}

pub fn user_id() -> Option<u32> {
    None
}

pub use user_id as real_user_id;

pub fn host_name() -> String {
    dns_lookup::get_hostname().unwrap_or_else(|_| "localhost".to_owned())
}
