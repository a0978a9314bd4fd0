//! Forwards a request to the instance that owns what it refers to, until another takes over.
//!
//! An instance whose machine has lost power never responds, so only the change of owner ends the
//! wait in time.
//!
//! Invariant: a request that may have been applied is sent again only if it is repeatable.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use ottla_security::http::{HttpClient, HttpError, HttpErrorKind};
use tokio::time::{Instant, timeout};

/// How long an unreachable owner is retried. It is replaced well within this time if it is down.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Whether a request is safe to apply twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeatable {
    Yes,
    /// A replaced owner gets `grace` to respond. It should exceed the connect timeout, which shows
    /// that the request was never sent.
    No {
        grace: Duration,
    },
}

/// Sends a request to its owner. Returns `None` if `replaced` has completed and the caller must
/// send the request to the new owner.
pub async fn send_to_owner(
    client: &HttpClient,
    request: &Request<Bytes>,
    repeatable: Repeatable,
    replaced: impl Future,
) -> Option<Result<Response<Bytes>, HttpError>> {
    let may_resend = |error: &HttpError| match error.kind {
        HttpErrorKind::Lost => repeatable == Repeatable::Yes,
        kind => kind == HttpErrorKind::Unreachable,
    };
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let mut replaced = pin!(replaced);

    let mut sending = client.send(request.clone());
    loop {
        tokio::select! {
            biased;
            outcome = &mut sending => {
                if !outcome.as_ref().is_err_and(may_resend) || Instant::now() >= deadline {
                    return Some(outcome);
                }
            }
            _ = &mut replaced => break,
        }
        // The owner may just be restarting, which causes no election.
        if timeout(RETRY_BACKOFF, &mut replaced).await.is_ok() {
            return None;
        }
        sending = client.send(request.clone());
    }

    let Repeatable::No { grace } = repeatable else {
        return None;
    };
    let outcome = timeout(grace, sending).await.unwrap_or_else(|_| {
        Err(HttpError {
            kind: HttpErrorKind::TimedOut,
            message: "it was replaced before it responded".to_owned(),
        })
    });
    (!outcome.as_ref().is_err_and(may_resend)).then_some(outcome)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use ottla_security::http::Limits;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::oneshot;

    use super::*;

    const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
    const PATIENT: Repeatable = Repeatable::No {
        grace: Duration::from_secs(3600),
    };

    type Outcome = Option<Result<Response<Bytes>, HttpError>>;

    /// Forwards a request to a new listener, and runs `owner` with it and the trigger of the
    /// replacement. What `owner` returns lives until the request ends.
    async fn forward<T>(
        repeatable: Repeatable,
        owner: impl AsyncFnOnce(TcpListener, oneshot::Sender<()>) -> T,
    ) -> Outcome {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let request = Request::post(url).body(Bytes::new()).unwrap();
        let client = HttpClient::new(None, Limits::default());
        let (replace, replaced) = oneshot::channel();
        let replaced = async {
            if replaced.await.is_err() {
                pending::<()>().await;
            }
        };

        let sending = send_to_owner(&client, &request, repeatable, replaced);
        tokio::join!(sending, owner(listener, replace)).0
    }

    async fn receive(listener: &TcpListener) -> TcpStream {
        let (mut socket, _) = listener.accept().await.unwrap();
        assert!(socket.read(&mut [0; 4096]).await.unwrap() > 0);
        socket
    }

    async fn stay_silent(listener: TcpListener, replace: oneshot::Sender<()>) -> TcpStream {
        let socket = receive(&listener).await;
        replace.send(()).unwrap();
        socket
    }

    fn error_kind(outcome: Outcome) -> HttpErrorKind {
        outcome.expect("no repetition").expect_err("fails").kind
    }

    #[tokio::test]
    async fn only_a_repeatable_request_goes_from_a_silent_owner_to_the_next() {
        assert!(forward(Repeatable::Yes, stay_silent).await.is_none());

        let grace = Duration::from_millis(1);
        let outcome = forward(Repeatable::No { grace }, stay_silent).await;
        assert_eq!(error_kind(outcome), HttpErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_replaced_owner_may_still_respond() {
        let outcome = forward(PATIENT, async |listener, replace| {
            let mut socket = stay_silent(listener, replace).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
            socket.write_all(OK).await.unwrap();
            socket
        });
        assert_eq!(outcome.await.unwrap().unwrap().body(), "ok");
    }

    #[tokio::test]
    async fn only_a_repeatable_request_is_sent_again_after_a_disconnect() {
        let outcome = forward(PATIENT, async |listener, _| {
            drop(receive(&listener).await);
            listener
        });
        assert_eq!(error_kind(outcome.await), HttpErrorKind::Lost);

        let outcome = forward(Repeatable::Yes, async |listener, _| {
            drop(receive(&listener).await);
            let mut socket = receive(&listener).await;
            socket.write_all(OK).await.unwrap();
            socket
        });
        assert_eq!(outcome.await.unwrap().unwrap().body(), "ok");
    }

    #[tokio::test]
    async fn any_request_that_was_never_sent_goes_to_the_next_owner() {
        // A bound socket that does not listen refuses connections.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let url = format!("http://{}/", socket.local_addr().unwrap());
        let request = Request::delete(url).body(Bytes::new()).unwrap();
        let client = HttpClient::new(None, Limits::default());

        let outcome = send_to_owner(&client, &request, PATIENT, async {}).await;
        assert!(outcome.is_none());
    }
}
