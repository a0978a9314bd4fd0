//! The console events that ask a process to stop, and the event that another process sets.

use std::io;
use std::os::windows::io::AsRawHandle;

use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close};
use windows_sys::Win32::System::Threading::{INFINITE, WaitForSingleObject};

use super::{Source, Stop};

/// Each of tokio's receivers has a type of its own.
macro_rules! source {
    ($receiver:expr) => {{
        let mut receiver = $receiver;
        let source: Source = Box::new(move |context| receiver.poll_recv(context));
        source
    }};
}

pub(super) fn listen(stop: Stop) -> io::Result<Vec<Source>> {
    Ok(match stop {
        Stop::Interrupt => vec![source!(ctrl_c()?)],
        Stop::Terminate => vec![source!(ctrl_break()?), stop_requests()?],
        Stop::HangUp => vec![source!(ctrl_close()?)],
    })
}

fn stop_requests() -> io::Result<Source> {
    let event = crate::process::stop_event(std::process::id())?;
    let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();

    std::thread::Builder::new().spawn(move || {
        // SAFETY: the handle is open.
        unsafe { WaitForSingleObject(event.as_raw_handle(), INFINITE) };
        let _ = sender.send(());
        // Keep the event, because without it a second request would kill this process.
        std::mem::forget(event);
    })?;
    Ok(source!(receiver))
}
