//! Connects to whichever of a host's addresses answers first. Source: RFC 8305 (Happy Eyeballs).
//!
//! An address can drop packets, as IPv6 does behind some VPNs, or take seconds to refuse. So an
//! attempt does not wait for the one before it to end.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::sockets::socket_for;

/// How long an attempt runs alone before the next one starts.
pub const STAGGER_DELAY: Duration = Duration::from_millis(250);

/// Connects to `host`, which has no brackets. The caller sets the timeout.
pub async fn to_host(host: &str, port: u16) -> io::Result<TcpStream> {
    to_any(lookup_host((host, port)).await?.collect()).await
}

/// Connects to one address. The caller sets the timeout.
pub async fn to_address(address: SocketAddr) -> io::Result<TcpStream> {
    socket_for(address)?.connect(address).await
}

async fn to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let connected = first_success(addresses.into_iter().map(to_address)).await;

    // A refusal says more than the failure of an address family that this machine lacks.
    connected.map_err(|errors| {
        errors
            .into_iter()
            .max_by_key(|error| error.kind() == ErrorKind::ConnectionRefused)
            .unwrap_or_else(|| io::Error::other("the host name has no address"))
    })
}

/// Returns the result of the first attempt that succeeds, or all errors. Each attempt starts when
/// the one before has failed, or has not succeeded within [`STAGGER_DELAY`].
pub async fn first_success<T, E, F>(attempts: impl IntoIterator<Item = F>) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>> + Send + 'static,
    T: Send + 'static,
    E: Send + 'static,
{
    let mut waiting = attempts.into_iter().peekable();
    let mut running = JoinSet::new();
    let mut errors = Vec::new();
    let mut next_start = Instant::now();
    loop {
        tokio::select! {
            biased;
            outcome = running.join_next(), if !running.is_empty() => {
                match outcome {
                    Some(Ok(Ok(value))) => return Ok(value),
                    Some(Ok(Err(error))) => errors.push(error),
                    Some(Err(_)) | None => {}
                }
                next_start = Instant::now();
            }
            () = sleep_until(next_start), if waiting.peek().is_some() => {
                if let Some(attempt) = waiting.next() {
                    running.spawn(attempt);
                }
                next_start = Instant::now() + STAGGER_DELAY;
            }
            else => return Err(errors),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a socket that holds a port on which nobody listens.
    #[cfg(target_os = "linux")]
    fn closed_port() -> tokio::net::TcpSocket {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    }

    #[tokio::test]
    async fn an_attempt_that_never_ends_does_not_hold_up_the_next() {
        let attempts = [0, 1, 2].map(|index| async move {
            match index {
                0 => std::future::pending().await,
                1 => Err(index),
                _ => Ok(index),
            }
        });

        assert_eq!(first_success(attempts).await, Ok(2));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn an_address_that_drops_packets_is_passed_over() {
        // Linux drops the connection requests of a listener whose queue is full.
        let silent = closed_port().listen(0).unwrap();
        let silent = silent.local_addr().unwrap();
        let _queued = to_address(silent).await.unwrap();
        let working = closed_port().listen(1).unwrap();
        let working = working.local_addr().unwrap();

        let connecting = to_any(vec![silent, working]);
        let connected = tokio::time::timeout(Duration::from_secs(60), connecting).await;
        assert_eq!(connected.unwrap().unwrap().peer_addr().unwrap(), working);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_refusal_is_reported_if_every_address_fails() {
        let closed = [closed_port(), closed_port()];
        let addresses = closed.iter().map(|socket| socket.local_addr().unwrap());

        let error = to_any(addresses.collect()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    }
}
