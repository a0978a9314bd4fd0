//! A blocking connection to a broker, for tests that send exact requests.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::{Message, Reader, Request};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame;
use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::produce_response::PartitionProduceResponse;
use ottla_wire::protocol::messages::{
    CreateTopicsRequest, FetchRequest, FetchResponse, FindCoordinatorRequest,
    InitProducerIdRequest, ProduceRequest,
};
use ottla_wire::protocol::records::Records;

use crate::records::values;
use crate::wait::{TIMEOUT, wait_until};

/// One client connection, one request at a time.
pub struct Connection {
    pub stream: TcpStream,
    pub correlation_id: i32,
    pub client_id: &'static str,
}

impl Connection {
    pub fn open(address: SocketAddr) -> Connection {
        let stream = TcpStream::connect(address).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream.set_nodelay(true).expect("no delay");
        Connection {
            stream,
            correlation_id: 0,
            client_id: "test",
        }
    }

    pub fn call<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.send(request, version);
        self.receive::<R>(version).expect("a response")
    }

    pub fn send<R: Request>(&mut self, request: &R, version: i16) {
        self.correlation_id += 1;
        let frame =
            frame::encode_request(self.correlation_id, Some(self.client_id), request, version)
                .expect("a valid request");
        self.write(&frame.to_bytes());
    }

    pub fn write(&mut self, bytes: &[u8]) {
        // Ignore write errors: the next read detects a closed connection.
        let _ = self.stream.write_all(bytes);
    }

    /// The response to the last request, or `None` when the broker has closed the connection.
    pub fn receive<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        let mut reader = Reader::new(self.read_frame()?);
        let header =
            frame::decode_response_header(&mut reader, R::KEY, version).expect("a response header");
        assert_eq!(header.correlation_id, self.correlation_id);
        let response = R::Response::decode(&mut reader, version).expect("a response");
        assert_eq!(reader.remaining(), 0, "the response is exactly its frame");
        Some(response)
    }

    /// Reads one frame without its length prefix. Returns `None` if the connection is closed.
    pub fn read_frame(&mut self) -> Option<Bytes> {
        let mut length = [0; 4];
        match self.stream.read_exact(&mut length) {
            Ok(()) => {}
            Err(error)
                if matches!(
                    error.kind(),
                    std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut
                ) =>
            {
                panic!("the broker neither answers nor closes the connection")
            }
            Err(_) => return None,
        }
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut body).expect("the whole frame");
        Some(body.into())
    }

    /// Returns whether the broker closes the connection without sending anything more.
    pub fn is_closed(&mut self) -> bool {
        self.read_frame().is_none()
    }

    pub fn create_topic(&mut self, name: &str, partitions: i32) {
        self.create_topic_with(name, partitions, &[]);
    }

    pub fn create_topic_with(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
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

        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 30_000,
            ..Default::default()
        };
        let response = self.call(&request, 7);
        let created = &response.topics[0];
        assert_eq!(
            ErrorCode::from_code(created.error_code),
            ErrorCode::None,
            "{:?}",
            created.error_message
        );
    }

    /// Sends a request, and returns the errors in its response.
    pub fn errors<R: Request>(&mut self, request: &R, version: i16) -> Vec<ErrorCode> {
        let mut errors = Vec::new();
        self.call(request, version).each_error_code(&mut |code| {
            errors.extend((code != 0).then(|| ErrorCode::from_code(code)))
        });
        errors
    }

    /// Retries until `key` has a coordinator. The broker only waits two seconds per request.
    pub fn await_coordinator(&mut self, key_type: i8, key: &str) {
        let find = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![key.to_owned()],
            ..Default::default()
        };
        wait_until("the key has a coordinator", || {
            let error = ErrorCode::from_code(self.call(&find, 6).coordinators[0].error_code);
            assert!(
                matches!(error, ErrorCode::None | ErrorCode::CoordinatorNotAvailable),
                "{error:?}"
            );
            error == ErrorCode::None
        });
    }

    /// Retries until the broker has a producer id block. It only waits two seconds per request.
    pub fn await_producer_ids(&mut self) {
        let init = InitProducerIdRequest {
            transactional_id: None,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let loading = ErrorCode::CoordinatorLoadInProgress.code();
        wait_until("the broker has producer ids", || {
            self.call(&init, 4).error_code != loading
        });
    }

    /// Produces to one partition and returns that partition's response.
    pub fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        records: Bytes,
        acks: i16,
    ) -> PartitionProduceResponse {
        let request = produce_request(topic, partition, records, acks);
        self.call(&request, 9)
            .responses
            .remove(0)
            .partition_responses
            .remove(0)
    }

    /// Fetches one partition outside any session.
    pub fn fetch(&mut self, topic: &str, partition: i32, offset: i64) -> PartitionData {
        let request = fetch_request(topic, partition, offset);
        only_partition(self.call(&request, 12))
    }

    /// The offsets and values of all records of partition 0.
    pub fn everything(&mut self, topic: &str) -> Vec<(i64, String)> {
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

pub fn only_partition(mut response: FetchResponse) -> PartitionData {
    response.responses.remove(0).partitions.remove(0)
}

pub fn produce_request(topic: &str, partition: i32, records: Bytes, acks: i16) -> ProduceRequest {
    let data = PartitionProduceData {
        index: partition,
        records: Some(Records::Bytes(records)),
        ..Default::default()
    };
    let topic = TopicProduceData {
        name: topic.to_owned(),
        partition_data: vec![data],
        ..Default::default()
    };
    ProduceRequest {
        acks,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    }
}

/// Builds a sessionless fetch of one partition, with `min_bytes` 1 and no wait.
pub fn fetch_request(topic: &str, partition: i32, offset: i64) -> FetchRequest {
    let wanted = FetchPartition {
        partition,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: topic.to_owned(),
        topic_id: Uuid::ZERO,
        partitions: vec![wanted],
        ..Default::default()
    };
    FetchRequest {
        min_bytes: 1,
        max_bytes: 1 << 20,
        topics: vec![topic],
        ..Default::default()
    }
}
