//! Ports for servers that cannot listen on port 0, because others must know their address first.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt};

/// Returns an address on which a process can listen later. Its port is below the ephemeral range,
/// so no other test gets it in the meantime.
pub fn free_address() -> SocketAddr {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    loop {
        // Offset by process id, so that concurrent test binaries use different port ranges.
        let number = std::process::id() % 20 * 1000 + TAKEN.fetch_add(1, Ordering::Relaxed);
        let address = SocketAddr::from((
            [127, 0, 0, 1],
            11_000 + u16::try_from(number % 20_000).expect("a port"),
        ));
        if is_free(address) {
            return address;
        }
    }
}

/// Probes a port by binding without listening. A process forked by another test inherits the socket
/// until `exec`, and a listening socket would keep the port in use.
fn is_free(address: SocketAddr) -> bool {
    let probe = socket(AddressFamily::INET, SocketType::STREAM, None).expect("a socket");
    sockopt::set_socket_reuseaddr(&probe, true)
        .and_then(|()| bind(&probe, &address))
        .is_ok()
}
