//! A proxy that puts a plaintext Kafka listener at a distance, and checks a client's round trips.
//!
//! It delays requests and responses, but not the TCP handshake.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use ottla_wire::protocol::api_key::ApiKey;

use crate::broker::{Broker, command};
use crate::ports::free_address;

pub struct DelayingProxy {
    pub address: SocketAddr,
    /// The rounds that new connections follow.
    rounds: Arc<Mutex<Option<Arc<Rounds>>>>,
}

impl DelayingProxy {
    /// Forwards connections to `target`, and adds `round_trip` to each request.
    pub fn start(target: SocketAddr, round_trip: Duration) -> DelayingProxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let proxy = DelayingProxy {
            address: listener.local_addr().expect("bound"),
            rounds: Arc::default(),
        };
        let rounds = Arc::downgrade(&proxy.rounds);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(rounds) = rounds.upgrade() else {
                    return;
                };
                if let Ok(server) = TcpStream::connect(target) {
                    serve(client, server, round_trip / 2, lock(&rounds).clone());
                }
            }
        });
        proxy
    }

    /// Starts a proxy, and a temporary broker that advertises the proxy's port on `host`.
    pub fn with_broker(
        host: &str,
        round_trip: Duration,
        properties: &[&str],
    ) -> (DelayingProxy, Broker) {
        let address = free_address();
        let proxy = DelayingProxy::start(address, round_trip);
        let advertised = format!(
            "advertised.listeners=PLAINTEXT://{host}:{}",
            proxy.address.port()
        );
        let mut command = command(&[
            "--ephemeral",
            "--listen",
            &address.to_string(),
            "--override",
            &advertised,
        ]);
        command.args(
            properties
                .iter()
                .flat_map(|property| ["--override", property]),
        );

        let (process, _) = crate::process::Process::start(&mut command, " ready on ");
        let ready = process.line_with(" ready on ").expect("it was printed");
        (
            proxy,
            Broker {
                process,
                address,
                ready,
            },
        )
    }

    /// Makes new connections follow `rounds`, which lists the requests of each round trip.
    pub fn expect_rounds(&self, rounds: &[&[ApiKey]]) -> Arc<Rounds> {
        let mismatches = Mismatches {
            missing: rounds.iter().map(|round| round.to_vec()).collect(),
            unexpected_api_keys: Vec::new(),
        };
        let rounds = Arc::new(Rounds {
            mismatches: Mutex::new(mismatches),
            arrived: Condvar::new(),
        });
        *lock(&self.rounds) = Some(Arc::clone(&rounds));
        rounds
    }
}

impl Drop for DelayingProxy {
    fn drop(&mut self) {
        // The listener's thread ends at the first connection after its `Weak` has expired.
        self.rounds = Arc::default();
        let _ = TcpStream::connect(self.address);
    }
}

/// Counts sequential round trips without a clock. The responses of a round are withheld until all
/// its requests have arrived, so a client that sends them one after the other cannot finish.
pub struct Rounds {
    mismatches: Mutex<Mismatches>,
    arrived: Condvar,
}

#[derive(Debug)]
struct Mismatches {
    /// The requests of each round that have not arrived yet.
    missing: Vec<Vec<ApiKey>>,
    unexpected_api_keys: Vec<i16>,
}

impl Rounds {
    /// Returns how many rounds must be complete before the response, or `None` if it gets none.
    fn on_request(&self, api_key: i16) -> Option<usize> {
        let mut mismatches = lock(&self.mismatches);
        for (index, round) in mismatches.missing.iter_mut().enumerate() {
            if let Some(position) = round.iter().position(|key| key.code() == api_key) {
                round.remove(position);
                self.arrived.notify_all();
                return Some(index + 1);
            }
        }

        // A consumer may prefetch and send heartbeats at any time, but must not wait for a
        // prefetch.
        if api_key == ApiKey::Fetch.code() {
            return None;
        }
        if api_key != ApiKey::Heartbeat.code() {
            mismatches.unexpected_api_keys.push(api_key);
        }
        Some(0)
    }

    fn wait_for(&self, count: usize) {
        let is_incomplete = |mismatches: &mut Mismatches| {
            mismatches.missing[..count]
                .iter()
                .any(|round| !round.is_empty())
        };
        drop(
            self.arrived
                .wait_while(lock(&self.mismatches), is_incomplete)
                .expect("not poisoned"),
        );
    }

    /// Asserts that exactly the expected requests have arrived.
    #[track_caller]
    pub fn assert_complete(&self, what: &str) {
        let mismatches = lock(&self.mismatches);
        assert!(
            mismatches.missing.iter().all(Vec::is_empty)
                && mismatches.unexpected_api_keys.is_empty(),
            "{what}: {mismatches:?}"
        );
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("not poisoned")
}

fn serve(client: TcpStream, server: TcpStream, delay: Duration, rounds: Option<Arc<Rounds>>) {
    let client = Arc::new(client);
    let server = Arc::new(server);
    let Some(rounds) = rounds else {
        forward(&client, &server, delay, |_| true);
        forward(&server, &client, delay, |_| true);
        return;
    };

    // A request starts with its API key, version and correlation id, and a response with that id.
    let by_correlation_id = Arc::new(Mutex::new(HashMap::new()));
    let request_rounds = Arc::clone(&rounds);
    let requests = Arc::clone(&by_correlation_id);
    forward(&client, &server, delay, move |request| {
        let Some(count) = request_rounds.on_request(i16::from_be_bytes([request[0], request[1]]))
        else {
            return false;
        };
        lock(&requests).insert(request[4..8].to_vec(), count);
        true
    });
    forward(&server, &client, delay, move |response| {
        let count = lock(&by_correlation_id)
            .remove(&response[..4])
            .expect("a request");
        rounds.wait_for(count);
        true
    });
}

/// Copies each frame whose content `admit` accepts, `delay` after it has arrived.
fn forward(
    from: &Arc<TcpStream>,
    to: &Arc<TcpStream>,
    delay: Duration,
    admit: impl Fn(&[u8]) -> bool + Send + 'static,
) {
    let from = Arc::clone(from);
    let to = Arc::clone(to);
    let (sender, frames) = mpsc::channel();
    thread::spawn(move || {
        std::iter::from_fn(|| read_frame(&from))
            .try_for_each(|frame| sender.send((Instant::now() + delay, frame)))
    });
    thread::spawn(move || {
        let _ = to.set_nodelay(true);
        for (due, frame) in frames {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if admit(&frame[4..]) && (&*to).write_all(&frame).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Reads a frame, including its length.
fn read_frame(mut stream: &TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    stream.read_exact(&mut frame[4..]).ok()?;
    Some(frame)
}
