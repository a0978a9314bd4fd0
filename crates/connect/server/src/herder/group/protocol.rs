//! Connect's group protocol: member metadata and assignments, wire-compatible with Java.
//!
//! Source: `ConnectProtocol`, `IncrementalCooperativeConnectProtocol`; KIP-415, KIP-507.

use std::time::Duration;

use bytes::Bytes;
use ottla_connect_core::storage::{Job, Jobs, Revision};
use ottla_wire::protocol::codec::{DecodeError, EncodeError, Reader, Writer};

/// Stands for the connector itself in a list of tasks.
const CONNECTOR_TASK_ID: i32 = -1;
/// Limits decoded size: a connector's name is sent once, but copied into each of its jobs.
const MAX_NAME_BYTES: usize = 64 << 20;

/// The rebalance protocol. The discriminant is the wire version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    /// Every rebalance stops everything.
    Eager = 0,
    /// A rebalance stops only the jobs that are reassigned.
    Compatible = 1,
    /// Like `Compatible`, with signed requests to the leader.
    Sessioned = 2,
}

impl Protocol {
    /// In order of preference.
    pub(crate) const ALL: [Protocol; 3] =
        [Protocol::Sessioned, Protocol::Compatible, Protocol::Eager];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Protocol::Eager => "default",
            Protocol::Compatible => "compatible",
            Protocol::Sessioned => "sessioned",
        }
    }

    /// Parses a group protocol name or a `connect.protocol` value, such as `eager`.
    pub(crate) fn from_name(name: &str) -> Protocol {
        Protocol::ALL
            .into_iter()
            .find(|protocol| protocol.name().eq_ignore_ascii_case(name))
            .unwrap_or(Protocol::Eager)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// Whether assignment failed because the leader's config offset was behind a member's.
    pub(crate) is_failed: bool,
    /// The leader's member id.
    pub(crate) leader: String,
    pub(crate) leader_url: String,
    /// How far the leader had read the config topic.
    pub(crate) revision: Revision,
    /// All of the member's jobs with the eager protocol, otherwise only the newly assigned jobs.
    pub(crate) assigned: Jobs,
    pub(crate) revoked: Jobs,
    /// The delay after which members must rejoin, or zero for none.
    pub(crate) delay: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkerState {
    pub(crate) url: String,
    pub(crate) revision: Revision,
    /// The jobs that the worker holds. The eager protocol does not send them.
    pub(crate) held: Jobs,
}

impl Assignment {
    pub(crate) fn encode(&self, protocol: Protocol) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        writer.i16(protocol as i16);
        writer.i16(self.is_failed.into());
        writer.string(false, &self.leader)?;
        writer.string(false, &self.leader_url)?;
        write_revision(&mut writer, self.revision);
        write_jobs(&mut writer, &self.assigned)?;
        if protocol != Protocol::Eager {
            write_jobs(&mut writer, &self.revoked)?;
            writer.i32(i32::try_from(self.delay.as_millis()).unwrap_or(i32::MAX));
        }
        Ok(writer.into_bytes())
    }

    /// Like Java, accepts any version and decodes whichever fields are present.
    pub(crate) fn decode(bytes: Bytes) -> Result<Assignment, DecodeError> {
        let mut reader = Reader::new(bytes);
        let _version = reader.i16()?;
        Ok(Assignment {
            is_failed: reader.i16()? != 0,
            leader: reader.string(false, "leader")?,
            leader_url: reader.string(false, "leader-url")?,
            revision: reader.i64()?.max(0),
            assigned: read_jobs(&mut reader)?,
            revoked: read_jobs(&mut reader)?,
            delay: Duration::from_millis(if reader.remaining() == 0 {
                0
            } else {
                reader.i32()?.try_into().unwrap_or(0)
            }),
        })
    }
}

impl WorkerState {
    pub(crate) fn encode(&self, protocol: Protocol) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        writer.i16(protocol as i16);
        writer.string(false, &self.url)?;
        write_revision(&mut writer, self.revision);
        if protocol != Protocol::Eager {
            // A leader reads only the jobs of this assignment.
            let held = (!self.held.is_empty()).then(|| {
                Assignment {
                    assigned: self.held.clone(),
                    ..Assignment::default()
                }
                .encode(protocol)
            });
            writer.nullable_bytes(false, held.transpose()?.as_ref())?;
        }
        Ok(writer.into_bytes())
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<WorkerState, DecodeError> {
        let mut reader = Reader::new(bytes);
        let _version = reader.i16()?;
        let url = reader.string(false, "url")?;
        let revision = reader.i64()?.max(0);
        let held = if reader.remaining() == 0 {
            None
        } else {
            reader.nullable_bytes(false)?
        };
        Ok(WorkerState {
            url,
            revision,
            held: held
                .map(Assignment::decode)
                .transpose()?
                .unwrap_or_default()
                .assigned,
        })
    }
}

/// Writes -1 for an empty topic, as Java does. A Java worker would wait forever for offset 0.
fn write_revision(writer: &mut Writer, revision: Revision) {
    writer.i64(if revision == 0 { -1 } else { revision });
}

fn write_jobs(writer: &mut Writer, jobs: &Jobs) -> Result<(), EncodeError> {
    let jobs: Vec<&Job> = jobs.iter().collect();
    let connectors: Vec<&[&Job]> = jobs
        .chunk_by(|one, other| one.connector == other.connector)
        .collect();
    writer.array(false, &connectors, |writer, jobs| {
        writer.string(false, &jobs[0].connector)?;
        writer.array(false, jobs, |writer, job| {
            writer.i32(job.task.map_or(CONNECTOR_TASK_ID, u32::cast_signed));
            Ok(())
        })
    })
}

/// Reads a list of connectors with their task ids. A negative id stands for the connector itself.
fn read_jobs(reader: &mut Reader) -> Result<Jobs, DecodeError> {
    let mut jobs = Jobs::new();
    let mut name_bytes = 0_usize;
    if reader.remaining() > 0 {
        reader.nullable_array(false, |reader| {
            let connector = reader.string(false, "connector")?;
            let tasks = reader.array(false, "tasks", Reader::i32)?;
            // Each job copies the name, so a small message could otherwise allocate a lot of
            // memory.
            name_bytes = name_bytes.saturating_add(connector.len().saturating_mul(tasks.len()));
            if name_bytes > MAX_NAME_BYTES {
                return Err(DecodeError::InvalidLength(tasks.len() as i64));
            }
            jobs.extend(tasks.into_iter().map(|task| Job {
                connector: connector.clone(),
                task: task.try_into().ok(),
            }));
            Ok(())
        })?;
    }
    Ok(jobs)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_fields_are_in_the_order_of_javas_schemas() {
        let state = WorkerState {
            url: "u".to_owned(),
            revision: 0,
            held: Jobs::new(),
        };
        assert_eq!(
            state.encode(Protocol::Eager).unwrap(),
            [&b"\0\0\0\x01u"[..], &[0xff; 8]].concat()
        );
        assert_eq!(
            state.encode(Protocol::Sessioned).unwrap(),
            [&b"\0\x02\0\x01u"[..], &[0xff; 12]].concat()
        );

        let assignment = Assignment {
            leader: "l".to_owned(),
            leader_url: "u".to_owned(),
            revision: 7,
            assigned: [Job::connector("a"), Job::task("a", 1)].into(),
            delay: Duration::from_millis(9),
            ..Assignment::default()
        };

        let common = b"\0\0\0\x01l\0\x01u\0\0\0\0\0\0\0\x07\0\0\0\x01\0\x01a\0\0\0\x02\xff\xff\xff\xff\0\0\0\x01";
        assert_eq!(
            assignment.encode(Protocol::Eager).unwrap(),
            [&b"\0\0"[..], common].concat()
        );
        assert_eq!(
            assignment.encode(Protocol::Compatible).unwrap(),
            [&b"\0\x01"[..], common, b"\0\0\0\0\0\0\0\x09"].concat()
        );
    }

    fn jobs() -> impl Strategy<Value = Jobs> {
        prop::collection::btree_set(
            ("[ab]|.{0,3}", prop::option::of(0..9_u32))
                .prop_map(|(connector, task)| Job { connector, task }),
            0..6,
        )
    }

    proptest! {
        #[test]
        fn messages_round_trip_and_corrupt_input_does_not_panic(
            (assigned, revoked) in (jobs(), jobs()),
            (url, revision, is_failed) in (".{0,5}", 0..i64::MAX, any::<bool>()),
            (place, byte) in any::<(prop::sample::Index, u8)>(),
        ) {
            let state = WorkerState { url: url.clone(), revision, held: assigned.clone() };
            let delay = Duration::from_millis(byte.into());
            let assignment = Assignment { is_failed, leader: "l".to_owned(), leader_url: url, revision, assigned, revoked, delay };
            let written = [state.encode(Protocol::Sessioned).unwrap(), assignment.encode(Protocol::Sessioned).unwrap()];
            prop_assert_eq!(WorkerState::decode(written[0].clone()).unwrap(), state);
            prop_assert_eq!(&Assignment::decode(written[1].clone()).unwrap(), &assignment);
            prop_assert_eq!(Assignment::decode(assignment.encode(Protocol::Eager).unwrap()).unwrap().assigned, assignment.assigned);
            for bytes in written {
                let (place, mut damaged) = (place.index(bytes.len()), bytes.to_vec());
                damaged[place] = byte;
                for bytes in [Bytes::from(damaged), bytes.slice(..place)] {
                    let _ = (WorkerState::decode(bytes.clone()), Assignment::decode(bytes));
                }
            }
        }
    }
}
