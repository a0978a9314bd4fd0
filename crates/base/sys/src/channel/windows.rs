//! The child inherits two pipes, and finds their handles in its environment. A loopback socket
//! would not do, because Windows discards what a process sent just before it exited.

use std::fs::File;
use std::io::{self, Write};
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle, RawHandle};
use std::process::Command;
use std::sync::Mutex;

use tokio::process::Child;
pub use tokio::process::{ChildStdin as Writer, ChildStdout as Reader};
use windows_sys::Win32::Foundation::{HANDLE_FLAG_INHERIT, SetHandleInformation};

use crate::process::{check, kill_at_exit, take_variable};

const INPUT_VAR: &str = "OTTLA_PIPE_FROM_PARENT";
const OUTPUT_VAR: &str = "OTTLA_PIPE_TO_PARENT";

/// Starts a child that calls [`Parent::connect`]. Dropping the child kills it.
pub fn spawn(mut command: Command) -> io::Result<(Child, Reader, Writer)> {
    // A child that started at the same time would inherit these pipes too, and keep them open.
    static SPAWNING: Mutex<()> = Mutex::new(());
    let _spawning = SPAWNING.lock();

    let (their_input, output) = io::pipe()?;
    let (input, their_output) = io::pipe()?;
    for (name, handle) in [
        (INPUT_VAR, their_input.as_raw_handle()),
        (OUTPUT_VAR, their_output.as_raw_handle()),
    ] {
        set_inheritable(handle, true)?;
        command.env(name, (handle as usize).to_string());
    }

    let child = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()?;
    child.raw_handle().into_iter().for_each(kill_at_exit);

    let (reader, writer) = split(input.into(), output.into())?;
    Ok((child, reader, writer))
}

fn set_inheritable(handle: RawHandle, inheritable: bool) -> io::Result<()> {
    // SAFETY: the call takes no pointers, and fails for a handle that is not open.
    check(unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, inheritable.into()) })
}

fn split(input: OwnedHandle, output: OwnedHandle) -> io::Result<(Reader, Writer)> {
    Ok((
        Reader::from_std(input.into())?,
        Writer::from_std(output.into())?,
    ))
}

fn take_pipe(variable: &str) -> io::Result<File> {
    let number = take_variable(variable).and_then(|text| text.to_str()?.parse::<usize>().ok());
    let handle = number.ok_or(io::ErrorKind::NotFound)? as RawHandle;
    set_inheritable(handle, false)?;

    // SAFETY: the handle is open, and only the variable, which is now removed, told of it.
    Ok(unsafe { File::from_raw_handle(handle) })
}

/// The child's end of the connection.
pub struct Parent {
    input: File,
    output: File,
}

impl Parent {
    /// Fails unless [`spawn`] has started this process. Call it once, on the main thread.
    pub fn connect() -> io::Result<Parent> {
        Ok(Parent {
            input: take_pipe(INPUT_VAR)?,
            output: take_pipe(OUTPUT_VAR)?,
        })
    }

    /// Writes at once, without a runtime.
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        (&self.output).write_all(bytes)
    }

    /// Returns both directions for use on the current runtime.
    pub fn split(&self) -> io::Result<(Reader, Writer)> {
        split(
            self.input.try_clone()?.into(),
            self.output.try_clone()?.into(),
        )
    }
}
