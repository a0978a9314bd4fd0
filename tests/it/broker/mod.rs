//! The broker over the wire: a real process, real sockets, frames made by `protocol`.

mod admin;
mod apis;
mod cluster;
pub(crate) mod controller_listener;
mod damage;
mod dynamic_listeners;
mod exposition;
mod flush;
mod hostile;
pub(crate) mod hung_disks;
mod log_dirs;
mod log_format;
mod many_partitions;
pub(crate) mod metrics;
mod missing_disk;
mod quotas;
mod record_limit;
mod refusals;
mod restart;
mod schema_validation;
mod settings;
mod sole_node;
mod start;
mod start_check;
mod temporary;
pub(crate) mod transactions;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use ottla::common::uuid::Uuid;
use ottla::protocol::batch::{BatchBuilder, BatchError};
use ottla::protocol::codec::{Message, Reader, Request};
use ottla::protocol::compression::Compression;
use ottla::protocol::error_code::ErrorCode;
use ottla::protocol::frame;
use ottla::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla::protocol::messages::fetch_response::PartitionData;
use ottla::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla::protocol::messages::produce_response::PartitionProduceResponse;
use ottla::protocol::messages::{
    CreateTopicsRequest, FetchRequest, FetchResponse, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest,
};
use ottla::protocol::records::Records;

/// Long enough that only a hang reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

/// A running `ottla serve`, killed when dropped.
pub(crate) struct Broker {
    child: Child,
    pub(crate) address: SocketAddr,
    /// The whole line it printed when it was ready.
    pub(crate) ready: String,
}

impl Broker {
    /// A broker with a temporary directory of its own.
    pub(crate) fn start() -> Broker {
        Broker::start_with(&["--ephemeral"])
    }

    /// A broker on a directory that outlives it.
    pub(crate) fn start_in(dir: &Path) -> Broker {
        Broker::start_with(&["--data", &dir.display().to_string()])
    }

    /// A broker on a free port, with these options besides.
    pub(crate) fn start_with(options: &[&str]) -> Broker {
        Broker::start_command(command(options).args(["--listen", "127.0.0.1:0"]))
    }

    /// The broker that `command` starts.
    pub(crate) fn start_command(command: &mut Command) -> Broker {
        crate::watchdog::watch();
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the broker starts");
        let stdout = child.stdout.take().expect("a piped stdout");
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let _ = sender.send(line);
            }
        });
        let ready = receiver.recv_timeout(PATIENCE).expect("the broker says that it is ready");
        let address =
            ready.split([' ', ',']).nth(3).and_then(|word| word.parse().ok()).unwrap_or_else(|| panic!("no address in {ready:?}"));
        Broker { child, address, ready }
    }

    pub(crate) fn connect(&self) -> Connection {
        Connection::to(self.address)
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn peak_memory_mb(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("it runs");
        let kb = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        kb.and_then(|kb| kb.parse::<u64>().ok()).expect("a number") / 1024
    }

    /// Returns whether the kernel discards SIGHUP for this process.
    #[cfg(target_os = "linux")]
    pub(crate) fn ignores_hang_up(&self) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("it runs");
        let mask = status.split_whitespace().skip_while(|word| *word != "SigIgn:").nth(1);
        mask.and_then(|mask| u64::from_str_radix(mask, 16).ok()).expect("a mask") & 1 != 0
    }

    /// SIGKILL: nothing of the process's own memory reaches the disk.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("ended");
    }

    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        send_signal(&self.child, signal);
    }

    /// SIGTERM, and the exit code.
    pub(crate) fn terminate(mut self) -> Option<i32> {
        self.signal(rustix::process::Signal::TERM);
        self.child.wait().expect("ended").code()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// `ottla serve` with these options, quiet on standard error.
pub(crate) fn command(options: &[&str]) -> Command {
    crate::watchdog::watch();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.arg("serve").args(options).env("KAFKA_LOG", "error").stdin(Stdio::null());
    command
}

/// One client connection, one request at a time.
pub(crate) struct Connection {
    stream: TcpStream,
    correlation_id: i32,
    pub(crate) client_id: &'static str,
}

impl Connection {
    pub(crate) fn to(address: SocketAddr) -> Connection {
        let stream = TcpStream::connect(address).expect("a connection");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        stream.set_nodelay(true).expect("no delay");
        Connection { stream, correlation_id: 0, client_id: "test" }
    }

    /// Sends a request and reads its response.
    pub(crate) fn call<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.send(request, version);
        self.receive::<R>(version).expect("a response")
    }

    pub(crate) fn send<R: Request>(&mut self, request: &R, version: i16) {
        self.correlation_id += 1;
        let frame = frame::encode_request(self.correlation_id, Some(self.client_id), request, version).expect("a valid request");
        self.write(&frame.to_bytes());
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) {
        // A broker that has already given up on us is for the reader to notice.
        let _ = self.stream.write_all(bytes);
    }

    /// The response to the last request, or `None` when the broker has closed the connection.
    pub(crate) fn receive<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        let mut reader = Reader::new(self.read_frame()?);
        let header = frame::decode_response_header(&mut reader, R::KEY, version).expect("a response header");
        assert_eq!(header.correlation_id, self.correlation_id);
        let response = R::Response::decode(&mut reader, version).expect("a response");
        assert_eq!(reader.remaining(), 0, "the response is exactly its frame");
        Some(response)
    }

    /// One frame without its length; `None` at the end of the connection.
    pub(crate) fn read_frame(&mut self) -> Option<Bytes> {
        let mut length = [0; 4];
        match self.stream.read_exact(&mut length) {
            Ok(()) => {}
            Err(error) if matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) => {
                panic!("the broker neither answers nor closes the connection")
            }
            Err(_) => return None,
        }
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut body).expect("the whole frame");
        Some(body.into())
    }

    /// Does the broker close the connection without another word?
    pub(crate) fn is_closed(&mut self) -> bool {
        self.read_frame().is_none()
    }

    pub(crate) fn create_topic(&mut self, name: &str, partitions: i32) {
        self.create_topic_with(name, partitions, &[]);
    }

    pub(crate) fn create_topic_with(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            ..Default::default()
        });
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions,
            replication_factor: 1,
            configs: configs.collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        let response = self.call(&request, 7);
        let created = &response.topics[0];
        assert_eq!(ErrorCode::from_code(created.error_code), ErrorCode::None, "{:?}", created.error_message);
    }

    /// Waits until a key has a coordinator. The broker itself waits only two seconds for the coordinator's topic.
    pub(crate) fn await_coordinator(&mut self, key_type: i8, key: &str) {
        let find = FindCoordinatorRequest { key_type, coordinator_keys: vec![key.to_owned()], ..Default::default() };
        hung_disks::wait_until("the key has a coordinator", || {
            let error = ErrorCode::from_code(self.call(&find, 6).coordinators[0].error_code);
            assert!(matches!(error, ErrorCode::None | ErrorCode::CoordinatorNotAvailable), "{error:?}");
            error == ErrorCode::None
        });
    }

    /// Waits until the broker has a block of producer ids. It waits only two seconds for one itself.
    pub(crate) fn await_producer_ids(&mut self) {
        let init = InitProducerIdRequest { transactional_id: None, producer_id: -1, producer_epoch: -1, ..Default::default() };
        let loading = ErrorCode::CoordinatorLoadInProgress.code();
        hung_disks::wait_until("the broker has producer ids", || self.call(&init, 4).error_code != loading);
    }

    /// Produces to one partition and gives its part of the response.
    pub(crate) fn produce(&mut self, topic: &str, partition: i32, records: Bytes, acks: i16) -> PartitionProduceResponse {
        let request = produce_request(topic, partition, records, acks);
        self.call(&request, 9).responses.remove(0).partition_responses.remove(0)
    }

    /// Fetches one partition outside any session.
    pub(crate) fn fetch(&mut self, topic: &str, partition: i32, offset: i64) -> PartitionData {
        let request = fetch_request(topic, partition, offset);
        only_partition(self.call(&request, 12))
    }

    /// The offsets and values of all records of partition 0.
    pub(crate) fn everything(&mut self, topic: &str) -> Vec<(i64, String)> {
        let mut all: Vec<(i64, String)> = Vec::new();
        loop {
            let next = all.last().map_or(0, |(offset, _)| offset + 1);
            let found = values(&self.fetch(topic, 0, next));
            if found.is_empty() {
                return all;
            }
            all.extend(found.into_iter().filter(|(offset, _)| *offset >= next));
        }
    }
}

/// Sends a signal. After SIGSTOP it waits until the process has stopped, because the other threads
/// run on until the one that got the signal is scheduled.
pub(crate) fn send_signal(child: &Child, signal: rustix::process::Signal) {
    use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
    let pid = Pid::from_child(child);
    kill_process(pid, signal).expect("signalled");
    if signal == Signal::STOP {
        waitid(WaitId::Pid(pid), WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).expect("stopped");
    }
}

/// Returns an address on which a process can listen later. Its port lies below those that the system
/// gives out by itself, so no other test gets it meanwhile.
pub(crate) fn free_address() -> SocketAddr {
    static TAKEN: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    loop {
        // Test programs that run side by side begin far from each other.
        let number = std::process::id() % 20 * 1000 + TAKEN.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let port = 11_000 + u16::try_from(number % 20_000).expect("a port");
        if let Ok(address) = std::net::TcpListener::bind(("127.0.0.1", port)).and_then(|listener| listener.local_addr()) {
            return address;
        }
    }
}

pub(crate) fn only_partition(mut response: FetchResponse) -> PartitionData {
    response.responses.remove(0).partitions.remove(0)
}

pub(crate) fn produce_request(topic: &str, partition: i32, records: Bytes, acks: i16) -> ProduceRequest {
    let data = PartitionProduceData { index: partition, records: Some(Records::Bytes(records)), ..Default::default() };
    let topic = TopicProduceData { name: topic.to_owned(), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

/// One partition, at least a byte, no waiting, no session.
pub(crate) fn fetch_request(topic: &str, partition: i32, offset: i64) -> FetchRequest {
    let wanted = FetchPartition { partition, fetch_offset: offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: topic.to_owned(), topic_id: Uuid::ZERO, partitions: vec![wanted], ..Default::default() };
    FetchRequest { min_bytes: 1, max_bytes: 1 << 20, topics: vec![topic], ..Default::default() }
}

/// One batch of records with these values.
pub(crate) fn batch(values: &[&str]) -> Bytes {
    batch_of(BatchBuilder::new(Compression::None), values)
}

pub(crate) fn batch_of(mut builder: BatchBuilder, values: &[&str]) -> Bytes {
    for value in values {
        builder.append(1_700_000_000_000, None, Some(value.as_bytes()), &[]).expect("a small record");
    }
    builder.finish().expect("a batch")
}

/// The offsets and values of all records in fetched data. The last batch may be cut short by a limit, as in Kafka.
pub(crate) fn values(data: &PartitionData) -> Vec<(i64, String)> {
    let bytes = data.records.as_ref().and_then(Records::as_bytes).cloned().unwrap_or_default();
    let mut all = Vec::new();
    for batch in ottla::protocol::batch::Batches::new(&bytes) {
        let batch = match batch {
            Err(BatchError::Truncated { .. }) => break,
            batch => batch.expect("a whole batch"),
        };
        batch.verify_crc().expect("an intact batch");
        for record in batch.records() {
            let record = record.expect("a record");
            if record.offset >= 0 {
                all.push((record.offset, String::from_utf8(record.value.unwrap_or_default().to_vec()).expect("text")));
            }
        }
    }
    all
}

/// Copies a directory with all that is in it.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("created");
    for entry in std::fs::read_dir(from).expect("listed") {
        let path = entry.expect("an entry").path();
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_dir(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("copied");
        }
    }
}

/// A directory for one test's data, removed with it.
pub(crate) fn data_dir() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("data");
    (dir, path)
}
