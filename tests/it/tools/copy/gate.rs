//! A proxy that holds a chosen Produce request, so that a test can drop it or deliver it late.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use test_support::broker::{Broker, command};
use test_support::connection::Connection;
use test_support::ports::free_address;

pub(super) struct Gate {
    pub(super) broker: Broker,
    /// The number of Produce requests that pass before one is held.
    passing: Arc<AtomicI64>,
    held: Receiver<HeldRequest>,
}

/// A request that the broker has not seen. Dropping it closes its connection.
pub(super) struct HeldRequest {
    frame: Vec<u8>,
    broker: SocketAddr,
    goes_on: Sender<()>,
}

impl HeldRequest {
    /// Forwards the request to the broker, but withholds the response from the client.
    pub(super) fn deliver_without_reply(&self) {
        let mut connection = Connection::open(self.broker);
        connection.write(&self.frame);
        connection.read_frame().expect("a response");
    }

    pub(super) fn pass(self) {
        self.goes_on.send(()).expect("the connection waits");
    }
}

impl Gate {
    pub(super) fn start() -> Gate {
        Gate::start_with(&[])
    }

    pub(super) fn start_with(options: &[&str]) -> Gate {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let own = free_address();
        let advertised = format!(
            "advertised.listeners=PLAINTEXT://{}",
            listener.local_addr().expect("bound")
        );

        let mut broker = Broker::start_command(
            command(&[
                "--ephemeral",
                "--listen",
                &own.to_string(),
                "--override",
                &advertised,
            ])
            .args(options),
        );
        broker.address = own;

        let passing = Arc::new(AtomicI64::new(-1));
        let (holds, held) = channel();
        let counter = Arc::clone(&passing);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let passing = Arc::clone(&counter);
                let holds = holds.clone();
                std::thread::spawn(move || {
                    let _ = forward(&client, own, &passing, &holds);
                    client.shutdown(Shutdown::Both)
                });
            }
        });

        Gate {
            broker,
            passing,
            held,
        }
    }

    pub(super) fn hold_after(&self, requests: u64) {
        self.passing.store(requests as i64, Ordering::SeqCst);
    }

    pub(super) fn held(&self) -> HeldRequest {
        self.held
            .recv_timeout(Duration::from_secs(60))
            .expect("a Produce request")
    }
}

fn forward(
    mut client: &TcpStream,
    broker: SocketAddr,
    passing: &AtomicI64,
    holds: &Sender<HeldRequest>,
) -> io::Result<()> {
    let mut upstream = TcpStream::connect(broker)?;
    client.set_nodelay(true).and(upstream.set_nodelay(true))?;
    let mut responses = upstream.try_clone()?;
    let mut to_client = client.try_clone()?;
    std::thread::spawn(move || io::copy(&mut responses, &mut to_client));

    loop {
        let mut size = [0; 4];
        client.read_exact(&mut size)?;
        let mut frame = size.to_vec();
        frame.resize(4 + u32::from_be_bytes(size) as usize, 0);
        client.read_exact(&mut frame[4..])?;

        let is_produce = frame[4..6] == [0, 0];
        if is_produce && passing.fetch_sub(1, Ordering::SeqCst) == 0 {
            let (goes_on, verdict) = channel();
            holds
                .send(HeldRequest {
                    frame: frame.clone(),
                    broker,
                    goes_on,
                })
                .map_err(|_| io::ErrorKind::BrokenPipe)?;
            verdict.recv().map_err(io::Error::other)?;
        }
        upstream.write_all(&frame)?;
    }
}
