//! The long-poll protocol between the brokers and the balancer.
//!
//! A controller has no credentials for the brokers' listeners, so it cannot send DescribeLogDirs
//! and AlterReplicaLogDirs. Each broker therefore keeps a [`Poll`] waiting at the active
//! controller, which responds with a [`BrokerCommand`]; the next poll brings the [`BrokerReport`].
//! Both travel in a tagged field of an AssignReplicasToDirs without directories, to which Apache
//! Kafka responds with nothing.

use bytes::Bytes;
use ottla_balance::PartitionName;
use ottla_wire::protocol::codec::{
    DecodeError, EncodeError, Reader, TaggedField, TaggedFields, Writer,
};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

/// The tagged field's number. Fields may be appended; other changes need a new tag.
const POLL_TAG: u32 = 10_020;

pub struct Poll {
    pub broker_id: i32,
    pub broker_epoch: i64,
    pub report: Option<BrokerReport>,
}

/// Tells a broker to move replicas between log directories and then send a report.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerCommand {
    pub number: i64,
    pub directories: Vec<(PartitionName, String)>,
    /// If set, the broker may delete stray replicas. Holds the bitmask of the stored settings.
    pub deletes_strays: Option<i32>,
    /// The metadata offset that the broker must reach first, so that the throttles apply.
    pub metadata_offset: i64,
}

/// The response to a poll. Without a command, the broker just polls again.
pub struct PollResponse(pub Result<Option<BrokerCommand>, ErrorCode>);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerReport {
    /// The sequence number of the command that this report answers.
    pub number: i64,
    /// One error code for each directory in the command.
    pub error_codes: Vec<i16>,
    /// The broker's default `min.insync.replicas`, which the controller may not know.
    pub min_isr: i32,
    /// Whether the broker's properties throttle moves between log directories.
    pub has_directory_rate: bool,
    /// Empty while a disk is unresponsive.
    pub directories: Vec<DirectoryReport>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DirectoryReport {
    pub path: String,
    /// The directory's capacity, or 0 if unknown.
    pub total_bytes: u64,
    pub usable_bytes: u64,
    pub stray_bytes: u64,
    pub is_offline: bool,
    pub is_cordoned: bool,
    pub topics: Vec<(String, Vec<ReplicaReport>)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ReplicaReport {
    pub partition: i32,
    pub is_future: bool,
    pub size: u64,
    /// The start of the offset range on local disk.
    pub start: i64,
    pub end: i64,
}

/// Encodes an optional value. On error it is omitted, as if the broker had not reported.
fn encode_tagged_field<T>(
    value: Option<&T>,
    write: fn(&T, &mut Writer) -> Result<(), EncodeError>,
) -> TaggedFields {
    let mut writer = Writer::new();
    let mut fields = TaggedFields::default();
    let is_written = value.is_some_and(|value| write(value, &mut writer).is_ok());
    fields.push(TaggedField {
        tag: POLL_TAG,
        data: if is_written {
            writer.into_bytes()
        } else {
            Bytes::new()
        },
    });
    fields
}

/// Returns `None` if the tag is absent, and `Some(None)` if it has no readable value.
fn decode_tagged_field<T>(
    fields: &TaggedFields,
    read: fn(&mut Reader) -> Result<T, DecodeError>,
) -> Option<Option<T>> {
    fields
        .as_slice()
        .iter()
        .find(|field| field.tag == POLL_TAG)
        .map(|field| read(&mut Reader::new(field.data.clone())).ok())
}

impl Poll {
    pub fn to_request(&self) -> AssignReplicasToDirsRequest {
        let unknown_tagged_fields = encode_tagged_field(self.report.as_ref(), BrokerReport::write);
        AssignReplicasToDirsRequest {
            broker_id: self.broker_id,
            broker_epoch: self.broker_epoch,
            directories: Vec::new(),
            unknown_tagged_fields,
        }
    }

    pub fn from_request(request: &AssignReplicasToDirsRequest) -> Option<Poll> {
        let report = decode_tagged_field(&request.unknown_tagged_fields, BrokerReport::read)
            .filter(|_| request.directories.is_empty())?;
        Some(Poll {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            report,
        })
    }
}

impl PollResponse {
    pub fn into_response(self) -> AssignReplicasToDirsResponse {
        let unknown_tagged_fields = encode_tagged_field(
            self.0.as_ref().ok().and_then(Option::as_ref),
            BrokerCommand::write,
        );
        AssignReplicasToDirsResponse {
            error_code: self.0.err().unwrap_or(ErrorCode::None).code(),
            unknown_tagged_fields,
            ..Default::default()
        }
    }

    /// The error is UNSUPPORTED_VERSION if the controller has no balancer.
    pub fn from_response(response: &AssignReplicasToDirsResponse) -> PollResponse {
        let order = decode_tagged_field(&response.unknown_tagged_fields, BrokerCommand::read)
            .ok_or(ErrorCode::UnsupportedVersion);
        PollResponse(
            ErrorCode::from_code(response.error_code)
                .into_result()
                .and(order),
        )
    }
}

impl BrokerCommand {
    fn write(&self, out: &mut Writer) -> Result<(), EncodeError> {
        out.i64(self.number);
        out.bool(self.deletes_strays.is_some());
        out.array(true, &self.directories, |out, (name, path)| {
            out.string(true, &name.topic)?;
            out.i32(name.partition);
            out.string(true, path)
        })?;
        out.i64(self.metadata_offset);
        out.i32(self.deletes_strays.unwrap_or_default());
        Ok(())
    }

    fn read(from: &mut Reader) -> Result<BrokerCommand, DecodeError> {
        let directory = |from: &mut Reader| {
            Ok((
                PartitionName {
                    topic: from.string(true, "topic")?.into(),
                    partition: from.i32()?,
                },
                from.string(true, "path")?,
            ))
        };

        let number = from.i64()?;
        let deletes_strays = from.bool()?;
        let directories = from.array(true, "directories", directory)?;

        // Older controllers omit both fields, and allow deletion without `balancer.delete.strays`.
        let metadata_offset = from.i64().unwrap_or(-1);
        let stored = from.i32().ok();
        Ok(BrokerCommand {
            number,
            deletes_strays: stored.filter(|_| deletes_strays),
            directories,
            metadata_offset,
        })
    }
}

impl BrokerReport {
    fn write(&self, out: &mut Writer) -> Result<(), EncodeError> {
        out.i64(self.number);
        out.array(true, &self.error_codes, |out, code| {
            out.i16(*code);
            Ok(())
        })?;
        out.i32(self.min_isr);
        out.bool(self.has_directory_rate);
        out.array(true, &self.directories, |out, directory| {
            directory.write(out)
        })
    }

    fn read(from: &mut Reader) -> Result<BrokerReport, DecodeError> {
        Ok(BrokerReport {
            number: from.i64()?,
            error_codes: from.array(true, "error codes", Reader::i16)?,
            min_isr: from.i32()?,
            has_directory_rate: from.bool()?,
            directories: from.array(true, "directories", DirectoryReport::read)?,
        })
    }
}

impl DirectoryReport {
    fn write(&self, out: &mut Writer) -> Result<(), EncodeError> {
        out.string(true, &self.path)?;
        out.i64(self.total_bytes.cast_signed());
        out.i64(self.usable_bytes.cast_signed());
        out.i64(self.stray_bytes.cast_signed());
        out.bool(self.is_offline);
        out.bool(self.is_cordoned);
        out.array(true, &self.topics, |out, (topic, replicas)| {
            out.string(true, topic)?;
            out.array(true, replicas, |out, replica| {
                out.i32(replica.partition);
                out.bool(replica.is_future);
                [replica.size.cast_signed(), replica.start, replica.end]
                    .into_iter()
                    .for_each(|number| out.i64(number));
                Ok(())
            })
        })
    }

    fn read(from: &mut Reader) -> Result<DirectoryReport, DecodeError> {
        let replica = |from: &mut Reader| {
            Ok(ReplicaReport {
                partition: from.i32()?,
                is_future: from.bool()?,
                size: from.i64()?.cast_unsigned(),
                start: from.i64()?,
                end: from.i64()?,
            })
        };

        Ok(DirectoryReport {
            path: from.string(true, "path")?,
            total_bytes: from.i64()?.cast_unsigned(),
            usable_bytes: from.i64()?.cast_unsigned(),
            stray_bytes: from.i64()?.cast_unsigned(),
            is_offline: from.bool()?,
            is_cordoned: from.bool()?,
            topics: from.array(true, "topics", |from| {
                Ok((
                    from.string(true, "topic")?,
                    from.array(true, "replicas", replica)?,
                ))
            })?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::random::Random;

    #[test]
    fn a_report_round_trips_and_a_corrupt_one_never_panics() {
        let replica = ReplicaReport {
            partition: 7,
            is_future: true,
            size: u64::MAX,
            start: -1,
            end: 9,
        };

        let topics = vec![("é".to_owned(), vec![replica; 3])];
        let directory = DirectoryReport {
            path: "/a".to_owned(),
            total_bytes: 9,
            usable_bytes: 4,
            stray_bytes: 3,
            is_offline: false,
            is_cordoned: true,
            topics,
        };

        let report = BrokerReport {
            number: 5,
            error_codes: vec![0, 9],
            min_isr: 2,
            has_directory_rate: true,
            directories: vec![directory; 2],
        };

        let request = Poll {
            broker_id: 1,
            broker_epoch: 2,
            report: Some(report.clone()),
        }
        .to_request();
        assert_eq!(
            Poll::from_request(&request).and_then(|poll| poll.report),
            Some(report)
        );

        let bytes = &request.unknown_tagged_fields.as_slice()[0].data;
        let mut random = Random::new(1);
        for end in 0..bytes.len() {
            assert!(
                BrokerReport::read(&mut Reader::new(bytes.slice(..end))).is_err(),
                "{end} bytes"
            );
            let mut damaged = bytes.to_vec();
            damaged[end] = random.next_u64() as u8;
            let _ = (
                BrokerReport::read(&mut Reader::new(damaged.clone().into())),
                BrokerCommand::read(&mut Reader::new(damaged.into())),
            );
        }
    }

    #[test]
    fn a_response_without_the_tag_is_from_a_controller_without_a_balancer() {
        let order = BrokerCommand {
            number: 3,
            deletes_strays: Some(5),
            metadata_offset: 8,
            directories: vec![(
                PartitionName {
                    topic: "t".into(),
                    partition: 1,
                },
                "/b".to_owned(),
            )],
        };

        for answer in [Ok(None), Ok(Some(order)), Err(ErrorCode::StaleBrokerEpoch)] {
            assert_eq!(
                PollResponse::from_response(&PollResponse(answer.clone()).into_response()).0,
                answer
            );
        }

        assert_eq!(
            PollResponse::from_response(&AssignReplicasToDirsResponse::default()).0,
            Err(ErrorCode::UnsupportedVersion)
        );
    }
}
