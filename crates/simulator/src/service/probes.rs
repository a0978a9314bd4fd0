//! Availability probes. The simulator sends each on a new connection, so that client retries and
//! stale metadata cannot affect the result.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use anyhow::{Context, Result};
use ottla_wire::common::java::hash::hash_code;
use ottla_wire::protocol::batch::{BatchBuilder, Batches};
use ottla_wire::protocol::codec::{Message, Reader, Request};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::{decode_response_header, encode_request};
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::{
    ApiVersionsRequest, DescribeGroupsRequest, FetchRequest, OffsetFetchRequest, ProduceRequest,
};

use super::guarantees::{Guarantee, ProbeTarget};
use crate::checker::PartitionKey;
use crate::kernel::network::{Host, SocketId, address_of};
use crate::kernel::{MILLISECOND, SECOND, WALL_OFFSET_NS};
use crate::load::{COPIER_GROUP, READER_GROUP, SMALL_FETCH_BYTES};
use crate::plan::{BROKER_PORT, OFFSETS_PARTITIONS};
use crate::world::World;

const PROBE_HOST: Host = 99;

/// The timeout of a probe, and the backoff before a failed one is retried.
const TIMEOUT_NS: u64 = 3 * SECOND;
const BACKOFF_NS: u64 = 500 * MILLISECOND;

/// Kept small because each partition may need an fsync within the probe timeout.
const PARTITIONS_PER_PRODUCE: usize = 20;

enum ProbeResult {
    Done,
    /// The read is incomplete and continues at this offset.
    GoesOn(i64),
    Refused(i16),
}

type ResponseCheck = Box<dyn FnOnce(&mut Reader) -> Result<Vec<(Guarantee, ProbeResult)>>>;

struct Probe {
    socket: SocketId,
    duties: Vec<Guarantee>,
    sent_ns: u64,
    judge: ResponseCheck,
}

#[derive(Default)]
pub(super) struct Probes {
    under_way: Vec<Probe>,
    /// When and why the last probe of each operation failed.
    failures: BTreeMap<Guarantee, (u64, String)>,
    read_positions: BTreeMap<Guarantee, i64>,
}

impl Probes {
    pub(super) fn last_answer(&self, duty: &Guarantee) -> &str {
        self.failures
            .get(duty)
            .map_or("no probe has ended", |(_, how)| how)
    }

    pub(super) fn has_failed(&self, duty: &Guarantee) -> bool {
        self.failures.contains_key(duty)
    }

    /// Sends a probe for each check that has none in flight.
    pub(super) fn send(
        &mut self,
        world: &mut World<'_>,
        due_probe_targets: &[ProbeTarget],
    ) -> Result<()> {
        let asked: BTreeSet<Guarantee> = self
            .under_way
            .iter()
            .flat_map(|probe| probe.duties.clone())
            .collect();

        // Probe unhealthy leaders separately, since a Produce request waits for its slowest
        // partition.
        let mut writes: BTreeMap<(Host, bool), Vec<PartitionKey>> = BTreeMap::new();
        for ProbeTarget {
            duty, target_node, ..
        } in due_probe_targets
            .iter()
            .filter(|target| !asked.contains(&target.duty))
        {
            let has_rested = self
                .failures
                .get(duty)
                .is_none_or(|(at_ns, _)| at_ns + BACKOFF_NS <= world.kernel.now_ns);
            let Some((host, is_sound)) = target_node.filter(|_| has_rested) else {
                continue;
            };

            let broker = (host, BROKER_PORT);
            match *duty {
                Guarantee::Answer(_, port) => {
                    self.ask(world, (host, port), &ApiVersionsRequest::default(), 0, duty)?
                }
                Guarantee::Acknowledge(key) => {
                    writes.entry((host, is_sound)).or_default().push(key)
                }
                Guarantee::Read(key, first, last) => self.read(world, host, key, first, last)?,
                Guarantee::TellOffsets((_, index)) => {
                    let groups = vec![OffsetFetchRequestGroup {
                        group_id: find_group_for_partition(index)?,
                        topics: None,
                        ..Default::default()
                    }];

                    self.ask(
                        world,
                        broker,
                        &OffsetFetchRequest {
                            groups,
                            ..Default::default()
                        },
                        8,
                        duty,
                    )?;
                }
                Guarantee::DescribeGroup((_, index)) => {
                    self.ask(
                        world,
                        broker,
                        &DescribeGroupsRequest {
                            groups: vec![find_group_for_partition(index)?],
                            ..Default::default()
                        },
                        5,
                        duty,
                    )?;
                }
            }
        }

        for ((host, _), keys) in writes {
            keys.chunks(PARTITIONS_PER_PRODUCE)
                .try_for_each(|keys| self.write(world, host, keys))?;
        }

        Ok(())
    }

    /// Sends a probe that succeeds if the response has no error.
    fn ask<R: Request>(
        &mut self,
        world: &mut World<'_>,
        to: (Host, u16),
        request: &R,
        version: i16,
        duty: &Guarantee,
    ) -> Result<()> {
        let duty = duty.clone();
        self.call(
            world,
            to,
            (request, version),
            vec![duty.clone()],
            move |response| {
                let mut error = 0;
                response.each_error_code(&mut |code| {
                    if code != 0 {
                        error = code;
                    }
                });
                vec![(duty, ProbeResult::from_error_code(error))]
            },
        )
    }

    fn write(&mut self, world: &mut World<'_>, host: Host, keys: &[PartitionKey]) -> Result<()> {
        let mut topic_data = Vec::new();
        for of_topic in keys.chunk_by(|a, b| a.0 == b.0) {
            let topic_id = of_topic[0].0;
            let mut partition_data = Vec::new();
            for &(_, index) in of_topic {
                let now_ns = world.kernel.now_ns;
                let value = format!("probe-{topic_id}-{index}-{now_ns}");
                let mut batch = BatchBuilder::new(Compression::None);
                batch.append(
                    ((WALL_OFFSET_NS + now_ns) / MILLISECOND) as i64,
                    Some(b"probe"),
                    Some(value.as_bytes()),
                    &[],
                )?;
                partition_data.push(PartitionProduceData {
                    index,
                    records: Some(batch.finish()?.into()),
                    ..Default::default()
                });
            }

            topic_data.push(TopicProduceData {
                topic_id,
                partition_data,
                ..Default::default()
            });
        }

        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 2000,
            topic_data,
            ..Default::default()
        };

        self.call(
            world,
            (host, BROKER_PORT),
            (&request, 13),
            keys.iter().copied().map(Guarantee::Acknowledge).collect(),
            |response| {
                let all = response.responses.iter().flat_map(|topic| {
                    topic
                        .partition_responses
                        .iter()
                        .map(|answer| (topic.topic_id, answer))
                });
                all.map(|(topic_id, answer)| {
                    (
                        Guarantee::Acknowledge((topic_id, answer.index)),
                        ProbeResult::from_error_code(answer.error_code),
                    )
                })
                .collect()
            },
        )
    }

    /// Fetches the next part of a range. The invariant checker detects skipped records on the wire.
    fn read(
        &mut self,
        world: &mut World<'_>,
        host: Host,
        key: PartitionKey,
        first: i64,
        last: i64,
    ) -> Result<()> {
        let duty = Guarantee::Read(key, first, last);
        let fetch_offset = self.read_positions.get(&duty).copied().unwrap_or(first);

        // Remote segments hold only completed transactions, so read them with `read_committed`.
        let isolation_level = i8::from(
            world
                .checker
                .offloaded()
                .get(&key)
                .is_some_and(|offsets| offsets.contains(&fetch_offset)),
        );

        let wanted = FetchPartition {
            partition: key.1,
            fetch_offset,
            partition_max_bytes: SMALL_FETCH_BYTES,
            ..Default::default()
        };
        let topics = vec![FetchTopic {
            topic_id: key.0,
            partitions: vec![wanted],
            ..Default::default()
        }];

        self.call(
            world,
            (host, BROKER_PORT),
            (
                &FetchRequest {
                    topics,
                    isolation_level,
                    ..Default::default()
                },
                13,
            ),
            vec![duty.clone()],
            move |response| {
                let Some(data) = response
                    .responses
                    .first()
                    .and_then(|topic| topic.partitions.first())
                else {
                    return Vec::new();
                };

                let records = data
                    .records
                    .as_ref()
                    .and_then(|records| records.as_bytes().cloned())
                    .unwrap_or_default();
                let valid = Batches::new(&records)
                    .map_while(Result::ok)
                    .take_while(|batch| batch.verify_crc().is_ok());

                let verdict = match valid
                    .map(|batch| batch.header().next_offset())
                    .max()
                    .filter(|&next| next > fetch_offset)
                {
                    Some(next) if next <= last => ProbeResult::GoesOn(next),
                    Some(_) => ProbeResult::Done,
                    // The records were deleted or lost, which the invariant checker verifies.
                    None if data.error_code == ErrorCode::OffsetOutOfRange.code() => {
                        ProbeResult::Done
                    }
                    None if data.error_code == 0 && data.high_watermark <= fetch_offset => {
                        ProbeResult::Done
                    }
                    None => ProbeResult::Refused(data.error_code),
                };

                vec![(duty, verdict)]
            },
        )
    }

    /// Sends a probe on a new connection. `judge` later turns its response into results for
    /// `duties`.
    fn call<R: Request>(
        &mut self,
        world: &mut World<'_>,
        (host, port): (Host, u16),
        (request, version): (&R, i16),
        duties: Vec<Guarantee>,
        judge: impl FnOnce(R::Response) -> Vec<(Guarantee, ProbeResult)> + 'static,
    ) -> Result<()> {
        let bytes = encode_request(0, Some("probe"), request, version)?.to_bytes();
        let sent_ns = world.kernel.now_ns;
        let socket = world.kernel.network.call(
            PROBE_HOST,
            SocketAddrV4::new(address_of(host), port),
            bytes.to_vec(),
            sent_ns,
        );
        world.checker.sent(None, socket, false, &bytes)?;

        let judge: ResponseCheck = Box::new(move |reader| {
            decode_response_header(reader, R::KEY, version)?;
            Ok(judge(R::Response::decode(reader, version)?))
        });
        self.under_way.push(Probe {
            socket,
            duties,
            sent_ns,
            judge,
        });
        Ok(())
    }

    /// Processes the received responses, and returns the operations that succeeded.
    pub(super) fn collect(&mut self, world: &mut World<'_>) -> Result<Vec<Guarantee>> {
        let now_ns = world.kernel.now_ns;
        let network = &mut world.kernel.network;
        let mut done = Vec::new();
        for probe in std::mem::take(&mut self.under_way) {
            let (received, has_ended) = network.received(probe.socket);
            let frame = received
                .split_first_chunk()
                .and_then(|(len, rest)| rest.get(..u32::from_be_bytes(*len) as usize))
                .map(<[u8]>::to_vec);
            if frame.is_none() && !has_ended && now_ns < probe.sent_ns + TIMEOUT_NS {
                self.under_way.push(probe);
                continue;
            }

            network.hang_up(probe.socket, now_ns);
            let mut verdicts: BTreeMap<Guarantee, ProbeResult> = BTreeMap::new();
            if let Some(frame) = frame {
                verdicts.extend((probe.judge)(&mut Reader::new(frame.into()))?);
            }

            for duty in probe.duties {
                match verdicts.remove(&duty) {
                    Some(ProbeResult::Done) => {
                        self.read_positions.remove(&duty);
                        done.push(duty);
                    }
                    Some(ProbeResult::GoesOn(offset)) => {
                        self.read_positions.insert(duty, offset);
                    }
                    Some(ProbeResult::Refused(code)) => drop(self.failures.insert(
                        duty,
                        (now_ns, format!("the last answer has the error {code}")),
                    )),
                    None => drop(
                        self.failures
                            .insert(duty, (now_ns, "the last probe got no answer".to_owned())),
                    ),
                }
            }
        }

        Ok(done)
    }

    pub(super) fn hang_up(self, world: &mut World<'_>) {
        self.under_way.into_iter().for_each(|probe| {
            world
                .kernel
                .network
                .hang_up(probe.socket, world.kernel.now_ns)
        });
    }
}

impl ProbeResult {
    fn from_error_code(error_code: i16) -> ProbeResult {
        if error_code == 0 {
            ProbeResult::Done
        } else {
            ProbeResult::Refused(error_code)
        }
    }
}

/// Returns a group that maps to this `__consumer_offsets` partition, preferably a workload's.
fn find_group_for_partition(partition: i32) -> Result<String> {
    let is_there = |group: &&str| (hash_code(group) % OFFSETS_PARTITIONS).abs() == partition;
    Ok([READER_GROUP, COPIER_GROUP, "a", "b"]
        .into_iter()
        .find(is_there)
        .context("no group for a partition")?
        .to_owned())
}
