//! The benchmark's load generator: a low-overhead client that is the same for every broker.
//!
//!     cargo run --release --example load -- WHAT HOST:PORT [NAME=VALUE ...]
//!
//! | WHAT | does | settings |
//! |---|---|---|
//! | `produce` | repeatedly sends the same batches, acks=all | `gigabytes record_bytes batch_bytes codec depth topic partitions` |
//! | `fetch` | reads a topic from its beginning, with several consumers in parallel, and again until `seconds` have passed | `consumers seconds topic partitions` |
//! | `small` | sends one record in each request, on many connections that each wait for the response | `connections seconds requests topic partitions` |
//! | `producers` | runs producers that each write to one partition at its leader, and times each request until its response | `producers depth record_bytes batch_bytes seconds topic partitions` |
//! | `latency` | sends records at a fixed rate, and times each from when it was due until a consumer has it | `rate seconds warm_up depth record_bytes topic partitions` |
//! | `idle` | long-polls an empty topic with many consumers | `consumers seconds topic partitions` |
//! | `connections` | opens connections that only identify themselves | `connections seconds` |
//! | `create` | creates topics with one partition, several in each request | `topics each` |
//! | `metadata` | repeatedly asks for all metadata | `times` |
//!
//! `config=NAME:VALUE,...` sets the configs of a topic that is created, and `replicas=N` its
//! replication factor. Only `producers` can use a cluster of several brokers. With `keys=N` the
//! records of `produce` have N different keys.
//!
//! Each load prints one JSON object. The client decodes only what it needs, so that the measurement
//! shows the cost of the broker. The requests are like those of Kafka's own clients: a produce
//! request contains one batch for each partition, at most five requests are in flight (`depth`),
//! and a full batch has 16 KiB. As by default in librdkafka, the producer is not idempotent and the
//! consumer has no fetch session.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail, ensure};
use bytes::{Bytes, BytesMut};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::batch::{BatchBuilder, BatchHeader};
use ottla_wire::protocol::codec::{Message, Reader, Request};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::{decode_response_header, encode_request};
use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, FetchRequest, MetadataRequest, ProduceRequest,
};
use ottla_wire::protocol::records::Records;
use serde_json::{Value, json};

/// The maximum API versions: the last ones that use topic names instead of ids.
const MAX_API_VERSIONS: [(ApiKey, i16); 4] = [
    (ApiKey::Produce, 12),
    (ApiKey::Fetch, 12),
    (ApiKey::Metadata, 12),
    (ApiKey::CreateTopics, 7),
];
/// The send interval at high rates. More frequent requests would overload the client on two CPUs.
const SEND_EVERY: Duration = Duration::from_micros(200);
const MAX_FRAME_BYTES: usize = 256 << 20;

fn main() -> anyhow::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [what, address, settings @ ..] = &words[..] else {
        bail!("load WHAT HOST:PORT [NAME=VALUE ...]")
    };

    let settings = settings
        .iter()
        .map(|word| word.split_once('=').context("settings are NAME=VALUE"))
        .collect::<Result<_, _>>()?;
    let load = Load {
        address: address.clone(),
        settings,
    };

    let result = match what.as_str() {
        "produce" => load.produce(),
        "fetch" => load.fetch(),
        "small" => load.small(),
        "producers" => load.producers(),
        "latency" => load.latency(),
        "idle" => load.idle(),
        "connections" => load.connections(),
        "create" => load.create(),
        "metadata" => load.metadata(),
        _ => bail!("no such load: {what}"),
    }?;
    Ok(writeln!(io::stdout(), "{result}")?)
}

/// A connection, and the versions that its broker supports.
struct Connection {
    stream: TcpStream,
    versions: HashMap<ApiKey, i16>,
    /// The memory of the last response, which the next one reuses.
    buffer: Bytes,
}

impl Connection {
    fn open(address: &str) -> anyhow::Result<Connection> {
        let to = address.to_socket_addrs()?.next().context("an address")?;
        let stream = TcpStream::connect_timeout(&to, Duration::from_secs(30))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;

        let mut connection = Connection {
            stream,
            versions: HashMap::new(),
            buffer: Bytes::new(),
        };
        let served = connection.call_version(&ApiVersionsRequest::default(), 0)?;
        connection.versions = MAX_API_VERSIONS
            .into_iter()
            .filter_map(|(key, newest)| {
                let served = served
                    .api_keys
                    .iter()
                    .find(|api| api.api_key == key.code())?;
                Some((key, served.max_version.min(newest)))
            })
            .collect();

        Ok(connection)
    }

    fn frame<R: Request>(&self, request: &R) -> anyhow::Result<Bytes> {
        let version = *self
            .versions
            .get(&R::KEY)
            .with_context(|| format!("the broker does not serve {}", R::KEY.name()))?;
        Ok(encode_request(0, Some("load"), request, version)?.to_bytes())
    }

    fn send<R: Request>(&mut self, request: &R) -> anyhow::Result<()> {
        let frame = self.frame(request)?;
        Ok(self.stream.write_all(&frame)?)
    }

    /// Returns the next response without its length.
    fn receive(&mut self) -> anyhow::Result<Bytes> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = usize::try_from(i32::from_be_bytes(length))?;
        ensure!(length <= MAX_FRAME_BYTES, "a response of {length} bytes");
        let reusable = std::mem::take(&mut self.buffer)
            .try_into_mut()
            .ok()
            .filter(|buffer| buffer.len() >= length);
        let mut buffer = reusable.unwrap_or_else(|| BytesMut::zeroed(length));
        self.stream.read_exact(&mut buffer[..length])?;
        self.buffer = buffer.freeze();
        Ok(self.buffer.slice(..length))
    }

    fn receive_as<R: Request>(&mut self) -> anyhow::Result<R::Response> {
        let version = self.versions[&R::KEY];
        decode::<R>(self.receive()?, version)
    }

    fn call<R: Request>(&mut self, request: &R) -> anyhow::Result<R::Response> {
        self.send(request)?;
        self.receive_as::<R>()
    }

    fn call_version<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> anyhow::Result<R::Response> {
        self.stream
            .write_all(&encode_request(0, Some("load"), request, version)?.to_bytes())?;
        decode::<R>(self.receive()?, version)
    }
}

fn decode<R: Request>(body: Bytes, version: i16) -> anyhow::Result<R::Response> {
    let mut reader = Reader::new(body);
    decode_response_header(&mut reader, R::KEY, version)?;
    Ok(R::Response::decode(&mut reader, version)?)
}

fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64)
}

fn check_error_code(code: i16) -> anyhow::Result<()> {
    ensure!(code == 0, "{}", ErrorCode::from_code(code).name());
    Ok(())
}

/// Returns bytes like those of a log line: varied letters and digits that compress to about half.
fn text(len: usize, seed: u64) -> Vec<u8> {
    let mut state = seed | 1;
    let mut text = Vec::with_capacity(len + 8);
    while text.len() < len {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        text.extend_from_slice(&format!("{:05x} the ", state >> 44).as_bytes()[..10]);
    }
    text.truncate(len);
    text
}

/// Returns a batch of at most `batch_bytes` before compression, and its number of records. If
/// `keys` is not zero, the records have that number of different keys.
fn batch(
    codec: &str,
    record_bytes: usize,
    batch_bytes: usize,
    keys: u64,
) -> anyhow::Result<(Bytes, u64)> {
    let codec: Compression = codec
        .parse()
        .ok()
        .with_context(|| format!("no such codec: {codec}"))?;
    let mut builder = BatchBuilder::new(codec);
    let mut seed = 7_u64;
    while builder.is_empty() || builder.uncompressed_size_bytes() + record_bytes + 10 <= batch_bytes
    {
        let key = seed.checked_rem(keys).map(|key| key.to_be_bytes());
        builder.append(
            now_ms(),
            key.as_ref().map(|key| &key[..]),
            Some(&text(record_bytes, seed)),
            &[],
        )?;
        seed = seed.wrapping_mul(31).wrapping_add(11);
    }
    let records = builder.record_count();
    Ok((builder.finish()?, u64::try_from(records)?))
}

fn produce_request(topic: &str, batches: impl IntoIterator<Item = (i32, Bytes)>) -> ProduceRequest {
    let partition_data = batches
        .into_iter()
        .map(|(index, batch)| PartitionProduceData {
            index,
            records: Some(Records::Bytes(batch)),
            ..Default::default()
        })
        .collect();
    let topic_data = vec![TopicProduceData {
        name: topic.to_owned(),
        partition_data,
        ..Default::default()
    }];
    ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data,
        ..Default::default()
    }
}

/// Returns a fetch request for every partition, with the defaults of Kafka's consumer.
fn fetch_request(topic: &str, offsets: &[i64], max_wait_ms: i32) -> FetchRequest {
    let partitions = (0..)
        .zip(offsets)
        .map(|(partition, &fetch_offset)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        })
        .collect();

    FetchRequest {
        replica_id: -1,
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 50 << 20,
        session_id: 0,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: topic.to_owned(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Reads the response to a [`fetch_request`], advances `offsets`, and passes each complete batch to
/// `seen`. Returns the size of the records in bytes.
fn read_fetch_response(
    connection: &mut Connection,
    offsets: &mut [i64],
    mut seen: impl FnMut(&BatchHeader, &[u8]),
) -> anyhow::Result<usize> {
    let response = connection.receive_as::<FetchRequest>()?;
    check_error_code(response.error_code)?;

    let mut total = 0;
    for partition in response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
    {
        check_error_code(partition.error_code)?;
        let Some(mut rest) = partition
            .records
            .as_ref()
            .and_then(Records::as_bytes)
            .map(|bytes| &bytes[..])
        else {
            continue;
        };

        total += rest.len();
        let offset = &mut offsets[usize::try_from(partition.partition_index)?];
        while let Ok(header) = BatchHeader::parse(rest) {
            let size = header.size_bytes();
            let Some(whole) = rest.get(..size) else { break };
            // The batch that contains the fetch offset may begin before it.
            if header.next_offset() > *offset {
                seen(&header, whole);
                *offset = header.next_offset();
            }
            rest = &rest[size..];
        }
    }

    Ok(total)
}

struct Load<'a> {
    address: String,
    settings: HashMap<&'a str, &'a str>,
}

impl Load<'_> {
    fn setting<T: std::str::FromStr>(&self, name: &str, default: T) -> anyhow::Result<T> {
        match self.settings.get(name) {
            None => Ok(default),
            Some(word) => word.parse().ok().with_context(|| format!("{name}={word}")),
        }
    }

    fn topic(&self) -> String {
        (*self.settings.get("topic").unwrap_or(&"load")).to_owned()
    }

    fn partitions(&self) -> anyhow::Result<i32> {
        self.setting("partitions", 6)
    }

    fn connect(&self) -> anyhow::Result<Connection> {
        Connection::open(&self.address)
    }

    /// Creates the topic if the broker supports that, and waits until it has leaders.
    fn make_topic(&self, connection: &mut Connection) -> anyhow::Result<()> {
        if !connection.versions.contains_key(&ApiKey::CreateTopics) {
            return Ok(());
        }
        if !self.create_topics(connection, &[self.topic()], self.partitions()?)? {
            return Ok(());
        }

        let topics = vec![MetadataRequestTopic {
            name: Some(self.topic()),
            ..Default::default()
        }];
        let request = MetadataRequest {
            topics: Some(topics),
            ..Default::default()
        };
        let end = Instant::now() + Duration::from_secs(30);

        loop {
            let response = connection.call(&request)?;
            let led =
                |topic: &ottla_wire::protocol::messages::metadata_response::MetadataResponseTopic| {
                    !topic.partitions.is_empty()
                        && topic
                            .partitions
                            .iter()
                            .all(|partition| partition.error_code == 0 && partition.leader_id >= 0)
                };
            if response.topics.iter().all(led) && self.can_be_read(connection)? {
                return Ok(());
            }

            ensure!(Instant::now() < end, "the topic has no leaders");
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns whether all partitions are readable. Kafka advertises a leader before it is ready.
    fn can_be_read(&self, connection: &mut Connection) -> anyhow::Result<bool> {
        let offsets = vec![0; usize::try_from(self.partitions()?)?];
        connection.send(&fetch_request(&self.topic(), &offsets, 0))?;
        let response = connection.receive_as::<FetchRequest>()?;
        let mut partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        Ok(response.error_code == 0 && partitions.all(|partition| partition.error_code == 0))
    }

    /// Creates topics. Returns whether none of them existed before.
    fn create_topics(
        &self,
        connection: &mut Connection,
        names: &[String],
        partitions: i32,
    ) -> anyhow::Result<bool> {
        let configs = self
            .settings
            .get("config")
            .into_iter()
            .flat_map(|configs| configs.split(','));

        let configs = configs.map(|config| {
            let (name, value) = config.split_once(':').context("config=NAME:VALUE,...")?;
            Ok(CreatableTopicConfig {
                name: name.to_owned(),
                value: Some(value.to_owned()),
                ..Default::default()
            })
        });

        let configs = configs.collect::<anyhow::Result<Vec<_>>>()?;
        let replication_factor = self.setting("replicas", 1)?;
        let topics = names
            .iter()
            .map(|name| CreatableTopic {
                name: name.clone(),
                num_partitions: partitions,
                replication_factor,
                configs: configs.clone(),
                ..Default::default()
            })
            .collect();

        let response = connection.call(&CreateTopicsRequest {
            topics,
            timeout_ms: 60_000,
            ..Default::default()
        })?;
        let (old, new): (Vec<_>, Vec<_>) = response
            .topics
            .iter()
            .map(|topic| topic.error_code)
            .partition(|code| *code == ErrorCode::TopicAlreadyExists.code());
        new.into_iter().try_for_each(check_error_code)?;
        Ok(old.is_empty())
    }

    fn produce(&self) -> anyhow::Result<Value> {
        let gigabytes: f64 = self.setting("gigabytes", 1.0)?;
        let codec: String = self.setting("codec", "none".to_owned())?;
        let (batch, records) = batch(
            &codec,
            self.setting("record_bytes", 1024)?,
            self.setting("batch_bytes", 16_384)?,
            self.setting("keys", 0)?,
        )?;
        let depth: u64 = self.setting("depth", 5)?;
        let mut connection = self.connect()?;
        self.make_topic(&mut connection)?;

        let partitions = self.partitions()?;
        let request = produce_request(
            &self.topic(),
            (0..partitions).map(|index| (index, batch.clone())),
        );
        let frame = connection.frame(&request)?;
        let wire_bytes = batch.len() as u64 * u64::try_from(partitions)?;
        let requests = ((gigabytes * 1e9) as u64).div_ceil(wire_bytes);
        let start = Instant::now();

        let mut answered = 0;
        for sent in 1..=requests {
            connection.stream.write_all(&frame)?;
            while sent - answered >= depth || (sent == requests && answered < requests) {
                for partition in connection
                    .receive_as::<ProduceRequest>()?
                    .responses
                    .iter()
                    .flat_map(|topic| &topic.partition_responses)
                {
                    check_error_code(partition.error_code)?;
                }
                answered += 1;
            }
        }

        let bytes = requests * wire_bytes;
        let records = requests * records * u64::try_from(partitions)?;
        Ok(json!({
            "bytes": bytes,
            "records": records,
            "requests": requests,
            "seconds": start.elapsed().as_secs_f64(),
        }))
    }

    fn fetch(&self) -> anyhow::Result<Value> {
        let consumers: usize = self.setting("consumers", 1)?;
        let length = Duration::from_secs_f64(self.setting("seconds", 0.0)?);
        let partitions = usize::try_from(self.partitions()?)?;
        let start = Instant::now();
        let read = || -> anyhow::Result<(u64, u64)> {
            let mut connection = self.connect()?;
            let mut offsets = vec![0; partitions];
            let mut bytes = 0;
            let mut requests = 0;
            loop {
                connection.send(&fetch_request(&self.topic(), &offsets, 0))?;
                requests += 1;
                match read_fetch_response(&mut connection, &mut offsets, |_, _| {})? {
                    0 if start.elapsed() < length => offsets.fill(0),
                    0 => return Ok((bytes, requests)),
                    more => bytes += more as u64,
                }
            }
        };

        let mut bytes = 0;
        let mut requests = 0;
        thread::scope(|scope| -> anyhow::Result<()> {
            let readers: Vec<_> = (0..consumers).map(|_| scope.spawn(read)).collect();
            for reader in readers {
                let read = reader
                    .join()
                    .unwrap_or_else(|_| bail!("a consumer panicked"))?;
                bytes += read.0;
                requests += read.1;
            }
            Ok(())
        })?;

        Ok(json!({"bytes": bytes, "requests": requests, "seconds": start.elapsed().as_secs_f64()}))
    }

    fn small(&self) -> anyhow::Result<Value> {
        let connections: usize = self.setting("connections", 100)?;
        let length = Duration::from_secs_f64(self.setting("seconds", 5.0)?);
        let at_most: u64 = self.setting("requests", u64::MAX)?;
        let partitions = self.partitions()?;
        let (batch, _) = batch("none", self.setting("record_bytes", 100)?, 0, 0)?;
        let mut open = Vec::new();

        for n in 0..connections {
            let mut connection = self.connect()?;
            if n == 0 {
                self.make_topic(&mut connection)?;
            }
            let partition = i32::try_from(n)? % partitions;
            let frame = connection.frame(&produce_request(
                &self.topic(),
                [(partition, batch.clone())],
            ))?;
            open.push((connection, frame));
        }

        // A single thread first sends to all connections and then reads from all. Each connection
        // has one request in flight, as with a hundred clients.
        let start = Instant::now();
        let mut requests = 0u64;
        for (connection, frame) in &mut open {
            connection.stream.write_all(frame)?;
        }

        while start.elapsed() < length && requests < at_most {
            for (connection, frame) in &mut open {
                for partition in connection
                    .receive_as::<ProduceRequest>()?
                    .responses
                    .iter()
                    .flat_map(|topic| &topic.partition_responses)
                {
                    check_error_code(partition.error_code)?;
                }
                requests += 1;
                connection.stream.write_all(frame)?;
            }
        }

        Ok(json!({"requests": requests, "seconds": start.elapsed().as_secs_f64()}))
    }

    /// Connects to a partition's leader and produces `request` to all in-sync replicas. Fails if
    /// the partition is not ready.
    fn connect_to_leader(
        &self,
        partition: i32,
        request: &ProduceRequest,
    ) -> anyhow::Result<Connection> {
        let topics = vec![MetadataRequestTopic {
            name: Some(self.topic()),
            ..Default::default()
        }];
        let metadata = self.connect()?.call(&MetadataRequest {
            topics: Some(topics),
            ..Default::default()
        })?;
        let found = metadata
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .find(|state| state.partition_index == partition);
        let found = found
            .filter(|state| state.isr_nodes.len() == state.replica_nodes.len())
            .context("not all replicas are in sync")?;
        let leader = metadata
            .brokers
            .iter()
            .find(|broker| broker.node_id == found.leader_id)
            .context("the partition has no leader")?;
        let mut connection = Connection::open(&format!("{}:{}", leader.host, leader.port))?;
        let response = connection.call(request)?;
        response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .try_for_each(|response| check_error_code(response.error_code))?;
        Ok(connection)
    }

    /// Runs the `producers` load. Prints "ready" to stderr when the measurement begins.
    fn producers(&self) -> anyhow::Result<Value> {
        let (partitions, depth): (i32, usize) = (self.partitions()?, self.setting("depth", 5)?);
        let length = Duration::from_secs_f64(self.setting("seconds", 5.0)?);
        let (batch, records) = batch(
            "none",
            self.setting("record_bytes", 1024)?,
            self.setting("batch_bytes", 16_384)?,
            0,
        )?;
        self.create_topics(&mut self.connect()?, &[self.topic()], partitions)?;

        let gives_up = Instant::now() + Duration::from_secs(30);
        let mut open = Vec::new();
        for partition in (0..partitions).cycle().take(self.setting("producers", 1)?) {
            let request = produce_request(&self.topic(), [(partition, batch.clone())]);
            let connection = loop {
                match self.connect_to_leader(partition, &request) {
                    Err(_) if Instant::now() < gives_up => thread::sleep(Duration::from_millis(20)),
                    connected => break connected?,
                }
            };
            open.push((connection.frame(&request)?, connection));
        }

        writeln!(io::stderr(), "ready")?;
        let start = Instant::now();
        let mut latencies = thread::scope(|scope| -> anyhow::Result<Vec<u64>> {
            let producers = open.iter_mut().map(|(frame, connection)| {
                scope.spawn(|| keep_producing(connection, frame, depth, start + length))
            });
            let mut latencies = Vec::new();
            for producer in producers.collect::<Vec<_>>() {
                latencies.extend(
                    producer
                        .join()
                        .unwrap_or_else(|_| bail!("a producer panicked"))?,
                );
            }
            Ok(latencies)
        })?;

        let seconds = start.elapsed().as_secs_f64();
        latencies.sort_unstable();
        Ok(json!({
            "records": latencies.len() as u64 * records, "seconds": seconds,
            "p50 ms": percentile_ms(&latencies, 0.5), "p99 ms": percentile_ms(&latencies, 0.99),
        }))
    }

    /// Measures latencies. Each record contains the time when it was due, in microseconds since the
    /// start. If a broker stalls, this counts the delay of all records that had to wait (no
    /// coordinated omission). Records that are due at the same time are sent together, spread over
    /// the partitions.
    ///
    /// Like a producer with `linger.ms=0`, this sends at once unless `depth` requests are in
    /// flight, and otherwise batches what becomes due meanwhile. Apache Kafka handles one request
    /// of a connection at a time, so without that limit small requests would pile up in the socket.
    ///
    /// To show whether the load was sustained, the result also has the achieved rate, the medians
    /// of the first and last thirds, the fraction of records delayed by the in-flight limit, and
    /// the sender's wake-up delay.
    fn latency(&self) -> anyhow::Result<Value> {
        let rate: f64 = self.setting("rate", 200.0)?;
        let seconds: f64 = self.setting("seconds", 10.0)?;
        let warm_up: f64 = self.setting("warm_up", 1.0)?;
        let record_bytes: usize = self.setting("record_bytes", 100)?;
        let depth: usize = self.setting("depth", 5)?;
        ensure!(depth > 0, "depth must be at least 1");

        let partitions = usize::try_from(self.partitions()?)?;
        let topic = self.topic();
        let mut producer = self.connect()?;
        self.make_topic(&mut producer)?;
        let mut consumer = self.connect()?;

        // This skips the records of an earlier run.
        let mut offsets = vec![0; partitions];
        loop {
            consumer.send(&fetch_request(&topic, &offsets, 0))?;
            if read_fetch_response(&mut consumer, &mut offsets, |_, _| {})? == 0 {
                break;
            }
        }

        let total = (rate * (seconds + warm_up)) as u64;

        // Cap the burst after a stall, so that batches stay far below the broker's limit.
        let most_at_once = (partitions * (100_000 / (record_bytes + 20)).max(1)) as u64;
        let unmeasured = (rate * warm_up) as u64;
        let was_refused = AtomicBool::new(false);
        let mut answers = Connection {
            stream: producer.stream.try_clone()?,
            versions: producer.versions.clone(),
            buffer: Bytes::new(),
        };
        let (in_flight, answered) = mpsc::sync_channel(depth);
        let mut lateness = Vec::new();
        let mut held_back = 0u64;
        let start = Instant::now() + Duration::from_millis(20);

        let mut latencies = thread::scope(|scope| -> anyhow::Result<Vec<u64>> {
            let was_refused = &was_refused;
            let heard = scope.spawn(move || -> anyhow::Result<()> {
                // Ends when the sender closes the connection, after the last response's deadline.
                while let Ok(response) = answers.receive_as::<ProduceRequest>() {
                    answered
                        .try_recv()
                        .context("a response without a request")?;
                    for partition in response
                        .responses
                        .iter()
                        .flat_map(|topic| &topic.partition_responses)
                    {
                        check_error_code(partition.error_code)
                            .inspect_err(|_| was_refused.store(true, Ordering::Relaxed))?;
                    }
                }

                Ok(())
            });

            let received = scope.spawn(|| -> anyhow::Result<Vec<u64>> {
                let mut latencies = Vec::with_capacity(total as usize);
                let mut count = 0;
                while count < total && !was_refused.load(Ordering::Relaxed) {
                    consumer.send(&fetch_request(&topic, &offsets, 500))?;
                    let mut batches = Vec::new();
                    read_fetch_response(&mut consumer, &mut offsets, |_, batch| {
                        batches.push(batch.to_vec())
                    })?;

                    let now = u64::try_from(start.elapsed().as_micros())?;
                    for batch in batches {
                        for due in due_times(&batch)? {
                            count += 1;
                            if due as f64 >= unmeasured as f64 * 1e6 / rate {
                                latencies.push(now.saturating_sub(due));
                            }
                        }
                    }
                }

                Ok(latencies)
            });

            // The default 50 us timer slack would count as broker latency.
            #[cfg(target_os = "linux")]
            rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1))?;

            let mut sent = 0u64;
            let mut sent_at = start;
            let mut value = text(record_bytes.max(16), 3);
            while sent < total && !was_refused.load(Ordering::Relaxed) {
                let due_at = start + Duration::from_secs_f64(sent as f64 / rate);
                let wake_at = due_at.max(sent_at + SEND_EVERY).max(Instant::now());
                thread::sleep(wake_at.saturating_duration_since(Instant::now()));
                let woke_at = Instant::now();
                let must_wait = in_flight.try_send(()).is_err();
                if must_wait && in_flight.send(()).is_err() {
                    was_refused.store(true, Ordering::Relaxed);
                    break;
                }

                sent_at = Instant::now();
                let due_now = ((start.elapsed().as_secs_f64() * rate) as u64 + 1)
                    .min(total)
                    .clamp(sent + 1, sent + most_at_once);
                let mut builders: Vec<_> = (0..partitions)
                    .map(|_| BatchBuilder::new(Compression::None))
                    .collect();

                for n in sent..due_now {
                    let due = (n as f64 / rate * 1e6) as u64;
                    value[..8].copy_from_slice(&due.to_be_bytes());
                    if n >= unmeasured {
                        let late = woke_at.saturating_duration_since(
                            wake_at.max(start + Duration::from_micros(due)),
                        );
                        lateness.push(u64::try_from(late.as_micros())?);
                        held_back += u64::from(must_wait);
                    }
                    // Distribute the records round-robin over the partitions.
                    builders[n as usize % partitions].append(now_ms(), None, Some(&value), &[])?;
                }

                sent = due_now;
                let mut batches = Vec::new();
                for (partition, builder) in (0..).zip(builders) {
                    if !builder.is_empty() {
                        batches.push((partition, builder.finish()?));
                    }
                }
                producer.send(&produce_request(&topic, batches))?;
            }

            let latencies = received
                .join()
                .unwrap_or_else(|_| bail!("the consumer panicked"));
            let _ = producer.stream.shutdown(std::net::Shutdown::Both);
            heard
                .join()
                .unwrap_or_else(|_| bail!("the producer's reader panicked"))?;
            latencies
        })?;

        ensure!(
            !was_refused.into_inner(),
            "the producer's connection ended before the last record"
        );
        let received_rate = latencies.len() as f64 / (start.elapsed().as_secs_f64() - warm_up);
        let third = latencies.len() / 3;
        let [first_third, last_third] = [0, latencies.len() - third].map(|from| {
            let part = &mut latencies[from..from + third];
            part.sort_unstable();
            percentile_ms(part, 0.5)
        });
        latencies.sort_unstable();
        lateness.sort_unstable();

        let at = |share| percentile_ms(&latencies, share);
        Ok(json!({
            "records": latencies.len(),
            "rate": rate,
            "received rate": received_rate,
            "held back": held_back,
            "first third p50 ms": first_third,
            "last third p50 ms": last_third,
            "late p50 ms": percentile_ms(&lateness, 0.5),
            "late p99 ms": percentile_ms(&lateness, 0.99),
            "p50 ms": at(0.5),
            "p90 ms": at(0.9),
            "p99 ms": at(0.99),
            "p99.9 ms": at(0.999),
            "max ms": at(1.0),
        }))
    }

    fn idle(&self) -> anyhow::Result<Value> {
        let consumers: usize = self.setting("consumers", 1000)?;
        let length = Duration::from_secs_f64(self.setting("seconds", 10.0)?);
        let partitions = usize::try_from(self.partitions()?)?;
        self.make_topic(&mut self.connect()?)?;
        let mut open = (0..consumers)
            .map(|_| self.connect())
            .collect::<anyhow::Result<Vec<_>>>()?;
        let mut offsets = vec![0; partitions];
        let request = open
            .first()
            .context("at least one consumer is required")?
            .frame(&fetch_request(&self.topic(), &offsets, 500))?;
        writeln!(io::stderr(), "ready")?;

        let start = Instant::now();
        let mut requests = 0u64;
        while start.elapsed() < length {
            for connection in &mut open {
                connection.stream.write_all(&request)?;
            }
            for connection in &mut open {
                read_fetch_response(connection, &mut offsets, |_, _| {})?;
                requests += 1;
            }
        }

        Ok(json!({"requests": requests, "seconds": start.elapsed().as_secs_f64()}))
    }

    fn connections(&self) -> anyhow::Result<Value> {
        let connections: usize = self.setting("connections", 10_000)?;
        let length = Duration::from_secs_f64(self.setting("seconds", 5.0)?);
        let start = Instant::now();
        let open = (0..connections)
            .map(|_| self.connect())
            .collect::<anyhow::Result<Vec<_>>>()?;
        let opened = start.elapsed().as_secs_f64();
        writeln!(io::stderr(), "ready")?;
        thread::sleep(length);
        Ok(json!({"connections": open.len(), "seconds": opened}))
    }

    fn create(&self) -> anyhow::Result<Value> {
        let topics: usize = self.setting("topics", 2000)?;
        let each: usize = self.setting("each", 100)?;
        let mut connection = self.connect()?;
        let names: Vec<String> = (0..topics).map(|n| format!("many-{n}")).collect();
        let start = Instant::now();
        for names in names.chunks(each.max(1)) {
            self.create_topics(&mut connection, names, 1)?;
        }
        Ok(json!({"topics": topics, "seconds": start.elapsed().as_secs_f64()}))
    }

    fn metadata(&self) -> anyhow::Result<Value> {
        let times: u32 = self.setting("times", 100)?;
        let mut connection = self.connect()?;
        let request = connection.frame(&MetadataRequest {
            topics: None,
            ..Default::default()
        })?;
        let start = Instant::now();
        let mut bytes = 0;
        for _ in 0..times {
            connection.stream.write_all(&request)?;
            bytes += connection.receive()?.len();
        }
        Ok(json!({"times": times, "bytes": bytes, "seconds": start.elapsed().as_secs_f64()}))
    }
}

fn percentile_ms(sorted_us: &[u64], share: f64) -> Option<f64> {
    sorted_us
        .get(((sorted_us.len() as f64 * share) as usize).min(sorted_us.len().saturating_sub(1)))
        .map(|&us| us as f64 / 1e3)
}

/// Keeps `depth` produce requests in flight until `end`. Returns their latencies in microseconds.
fn keep_producing(
    connection: &mut Connection,
    frame: &[u8],
    depth: usize,
    end: Instant,
) -> anyhow::Result<Vec<u64>> {
    let mut sent = VecDeque::new();
    let mut latencies = Vec::new();
    loop {
        while sent.len() < depth && Instant::now() < end {
            sent.push_back(Instant::now());
            connection.stream.write_all(frame)?;
        }

        let Some(oldest) = sent.pop_front() else {
            return Ok(latencies);
        };

        for partition in connection
            .receive_as::<ProduceRequest>()?
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
        {
            check_error_code(partition.error_code)?;
        }
        latencies.push(u64::try_from(oldest.elapsed().as_micros())?);
    }
}

/// Returns the scheduled send times stored in a batch's records.
fn due_times(batch: &[u8]) -> anyhow::Result<Vec<u64>> {
    let mut due = Vec::new();
    for view in ottla_wire::protocol::batch::Batches::new(batch) {
        for record in view?.records() {
            let value = record?.value.context("a benchmark record has no value")?;
            due.push(u64::from_be_bytes(
                *value
                    .first_chunk()
                    .context("the value lacks its due time")?,
            ));
        }
    }
    Ok(due)
}
