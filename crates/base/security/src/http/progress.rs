//! Tells a slow upload from a stalled one.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::net::TcpStream;

const SAMPLES_PER_TIMEOUT: u32 = 8;

/// The progress of the writes to one connection.
pub(super) struct SendProgress {
    /// The local and the remote port.
    ports: [u16; 2],
    written_bytes: AtomicUsize,
}

impl SendProgress {
    pub(super) fn new(socket: &TcpStream) -> SendProgress {
        let ports = [socket.local_addr(), socket.peer_addr()]
            .map(|address| address.map_or(0, |address| address.port()));
        SendProgress {
            ports,
            written_bytes: AtomicUsize::new(0),
        }
    }

    pub(super) fn record(&self, bytes: usize) -> usize {
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        bytes
    }

    /// Returns once no byte has been written or acknowledged for `limit`.
    pub(super) async fn stalled(&self, limit: Duration) {
        let ports = self.ports;
        let mut last = None;
        let mut unchanged = 0;
        while unchanged < SAMPLES_PER_TIMEOUT {
            tokio::time::sleep(limit / SAMPLES_PER_TIMEOUT).await;
            let queued = tokio::task::spawn_blocking(move || send_queue_bytes(ports))
                .await
                .ok()
                .flatten();
            let sample = (self.written_bytes.load(Ordering::Relaxed), queued);
            if last == Some(sample) {
                unchanged += 1;
            } else {
                unchanged = 0;
            }
            last = Some(sample);
        }
    }
}

/// Returns a socket's unacknowledged bytes on Linux, whose send buffer can hold minutes of a slow
/// upload. The `SIOCOUTQ` ioctl would need unsafe code.
fn send_queue_bytes(ports: [u16; 2]) -> Option<u64> {
    let [local, remote] = ports.map(|port| format!(":{port:04X}"));
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"]
        .into_iter()
        .flat_map(File::open);
    tables
        .flat_map(|table| BufReader::new(table).lines().map_while(Result::ok))
        .find_map(|line| {
            let mut fields = line.split_whitespace().skip(1);
            let is_match = fields.next()?.ends_with(&local) && fields.next()?.ends_with(&remote);
            u64::from_str_radix(fields.nth(1).filter(|_| is_match)?.split_once(':')?.0, 16).ok()
        })
}
