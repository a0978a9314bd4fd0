//! A proxy in front of a broker that drops EndTxn, Fetch or heartbeat traffic.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla::broker::TemporaryBroker;
use ottla_wire::protocol::codec::Message;
use ottla_wire::protocol::messages::StreamsGroupHeartbeatResponse;
use test_support::ports::free_address;
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixture::FAST_REBALANCE;

/// The delay added to OffsetCommit responses.
const DELAY: Duration = Duration::from_millis(1100);

const FETCH: i16 = 1;
const OFFSET_COMMIT: i16 = 8;
const INIT_PRODUCER_ID: i16 = 22;
const END_TXN: i16 = 26;
const STREAMS_GROUP_HEARTBEAT: i16 = 88;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
/// The size of a response's length prefix, correlation id and empty tagged fields.
const HEADER_BYTES: usize = 9;
/// The client tag that identifies a joining heartbeat.
const JOIN_TAG: &[u8] = b"ottla.join";

/// The fault to inject. EndTxn faults last until a new producer starts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    Nothing,
    Requests,
    Responses,
    /// Drops each Fetch.
    Fetches,
    /// Drops the next response that has an assignment.
    Assignment,
    /// Follows `Assignment`: like Kafka's coordinator, does not resend the dropped assignment.
    Repetitions,
    /// Strips the endpoints from heartbeat responses, but keeps the new endpoint epoch.
    Endpoints,
    /// Like Kafka 4.3, answers UNKNOWN_SERVER_ERROR if topics have the wrong partition counts.
    PartitionStatus,
    Heartbeats,
    /// Delays each OffsetCommit response, and counts them.
    Time(usize),
}

pub(crate) fn broker_behind_proxy(loses: Arc<Mutex<Fault>>) -> TemporaryBroker {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let announced = format!("PLAINTEXT://{}", listener.local_addr().expect("an address"));

    // Port 0 would not work, because the broker only reports its advertised (proxy) address.
    let target = free_address();
    let listeners = format!("PLAINTEXT://{target}");
    listener.set_nonblocking(true).expect("a listener");

    let listener = tokio::net::TcpListener::from_std(listener).expect("a listener");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let loses = Arc::clone(&loses);
            tokio::spawn(async move {
                forward_traffic(client, TcpStream::connect(target).await?, &loses).await
            });
        }
    });

    TemporaryBroker::start_with(
        &[
            &FAST_REBALANCE[..],
            &[
                ("listeners", &listeners),
                ("advertised.listeners", &announced),
            ],
        ]
        .concat(),
    )
    .expect("a broker")
}

async fn frame(from: &mut TcpStream) -> io::Result<Vec<u8>> {
    let size = from.read_u32().await?;
    let mut frame = size.to_be_bytes().to_vec();
    from.take(size.into()).read_to_end(&mut frame).await?;
    Ok(frame)
}

async fn forward_traffic(
    mut client: TcpStream,
    mut broker: TcpStream,
    loses: &Mutex<Fault>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    loop {
        let request = frame(&mut client).await?;
        let key = i16::from_be_bytes([request[4], request[5]]);
        let version = i16::from_be_bytes([request[6], request[7]]);

        let lost = match (key, &mut *loses.lock().expect("a lock")) {
            (END_TXN, loses) => *loses,
            (FETCH, Fault::Fetches) | (STREAMS_GROUP_HEARTBEAT, Fault::Heartbeats) => {
                Fault::Requests
            }
            (INIT_PRODUCER_ID, loses) => {
                *loses = Fault::Nothing;
                Fault::Nothing
            }
            _ => Fault::Nothing,
        };
        if lost == Fault::Requests {
            return Ok(());
        }

        broker.write_all(&request).await?;
        let mut response = frame(&mut broker).await?;
        if lost == Fault::Responses
            || key == STREAMS_GROUP_HEARTBEAT
                && should_drop_heartbeat(&request, &mut response, version, loses)
        {
            return Ok(());
        }

        let is_late = match (key, &mut *loses.lock().expect("a lock")) {
            (OFFSET_COMMIT, Fault::Time(count)) => {
                *count += 1;
                true
            }
            _ => false,
        };

        if is_late {
            tokio::time::sleep(DELAY).await;
        }
        client.write_all(&response).await?;
    }
}

/// Returns whether to drop a heartbeat response. Otherwise strips the parts to be lost.
fn should_drop_heartbeat(
    request: &[u8],
    response: &mut Vec<u8>,
    version: i16,
    loses: &Mutex<Fault>,
) -> bool {
    let mut body = StreamsGroupHeartbeatResponse::from_bytes(
        response[HEADER_BYTES..].to_vec().into(),
        version,
    )
    .expect("a response");
    let is_joining = request
        .windows(JOIN_TAG.len())
        .any(|bytes| bytes == JOIN_TAG);
    let mut loses = loses.lock().expect("a lock");
    if *loses == Fault::Assignment && body.active_tasks.is_some() {
        *loses = Fault::Repetitions;
        return true;
    }

    if *loses == Fault::Repetitions && !is_joining {
        body.active_tasks = None;
        body.standby_tasks = None;
        body.warmup_tasks = None;
    }

    if *loses == Fault::Endpoints {
        body.partitions_by_user_endpoint = None;
    }

    let mut statuses = body.status.iter().flatten();
    if *loses == Fault::PartitionStatus
        && statuses.any(|status| status.status_code == INCORRECTLY_PARTITIONED_TOPICS)
    {
        body = StreamsGroupHeartbeatResponse {
            error_code: -1,
            ..Default::default()
        };
    }

    response.truncate(HEADER_BYTES);
    response.extend_from_slice(&body.to_bytes(version).expect("encoded"));
    let size = response.len() as u32 - 4;
    response[..4].copy_from_slice(&size.to_be_bytes());
    false
}
