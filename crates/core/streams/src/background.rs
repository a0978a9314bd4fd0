//! Lets synchronous code block on a future from any thread.

use std::sync::{Arc, OnceLock};
use std::task::{Wake, Waker};
use std::thread::Thread;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::error::StreamsError;

/// Returns the lazily started, single-threaded background runtime.
pub(crate) fn handle() -> Result<&'static Handle, StreamsError> {
    static RUNTIME: OnceLock<std::io::Result<Runtime>> = OnceLock::new();
    let runtime = RUNTIME.get_or_init(|| {
        Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("streams-calls")
            .enable_all()
            .build()
    });
    runtime
        .as_ref()
        .map(Runtime::handle)
        .map_err(|error| StreamsError::Unavailable(format!("cannot start a thread: {error}")))
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Wakes this thread from `std::thread::park`.
pub(crate) fn thread_waker() -> Waker {
    thread_local!(static WAKER: Waker = Arc::new(Unpark(std::thread::current())).into());
    WAKER.with(Waker::clone)
}

/// Unlike tokio's `block_on`, this also works on a thread of another runtime.
#[cfg(feature = "schema-registry")]
pub(crate) fn wait<T>(future: impl Future<Output = T>) -> Result<T, StreamsError> {
    use std::pin::pin;
    use std::task::{Context, Poll};

    let _entered = handle()?.enter();
    let mut future = pin!(tokio::task::unconstrained(future));
    let waker = thread_waker();
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return Ok(value),
            Poll::Pending => std::thread::park(),
        }
    }
}
