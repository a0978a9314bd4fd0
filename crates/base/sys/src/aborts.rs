//! Pauses an aborting thread, so that another thread can identify the job that it was running.
//!
//! Stack overflows and failed allocations raise SIGABRT on the offending thread. A safe signal
//! handler can only write to pipes, so it wakes a watcher through one pipe and then blocks on a
//! full pipe. Meanwhile it is identifiable as the only thread with SIGABRT masked.

use std::io;

use signal_hook::consts::{SIGABRT, SIGTERM};

/// Calls `on_abort` on SIGABRT, and delays the abort until it returns. `on_abort` must not hang.
#[cfg(unix)]
pub fn install_abort_hook(on_abort: impl FnOnce() + Send + 'static) -> io::Result<()> {
    use std::io::{Read, Write};
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;

    use rustix::io::ioctl_fionbio;
    use signal_hook::low_level::pipe;

    let (mut notices, notify) = io::pipe()?;
    // The handler writes to this pipe, which is filled first, so it blocks until the drain starts.
    let (mut drain, mut full) = io::pipe()?;
    let handler_end = full.try_clone()?;
    ioctl_fionbio(&full, true)?;
    for size in [4096, 1] {
        while full.write(&[0; 4096][..size]).is_ok() {}
    }
    std::thread::Builder::new()
        .name("aborts".to_owned())
        .spawn(move || {
            if notices.read_exact(&mut [0]).is_ok() {
                on_abort();
            }
            while drain.read_exact(&mut [0; 4096]).is_ok() {}
        })?;
    let registered =
        pipe::register(SIGABRT, notify).and_then(|_| pipe::register(SIGABRT, handler_end));
    // A SIGABRT sent by another process must still terminate this process.
    signal_hook::flag::register_conditional_default(SIGABRT, Arc::new(AtomicBool::new(true)))?;
    // Registering made the pipe non-blocking, but the handler must block on it.
    registered.and_then(|_| Ok(ioctl_fionbio(&full, false)?))
}

/// Fails, because an abort on Windows runs no handler.
#[cfg(windows)]
pub fn install_abort_hook(_: impl FnOnce()) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns whether a signal mask identifies the aborting thread. A thread that is spawning another
/// masks all signals, and does not count.
pub fn is_aborting(blocked: u64) -> bool {
    let blocks = |signal: i32| blocked & (1 << (signal - 1)) != 0;
    blocks(SIGABRT) && !blocks(SIGTERM)
}
