//! `--ack-pattern` of `kafka-verifiable-share-consumer`: chooses each record's acknowledgement by
//! its offset, and counts the types that the broker has accepted.

use std::collections::{BTreeMap, VecDeque};

use ottla_cli::exit::Usage;
use ottla_client_core::share_consumer::AcknowledgeType;
use parking_lot::Mutex;

type NamedType = (&'static str, AcknowledgeType);

const TYPES: [NamedType; 4] = [
    ("ACCEPT", AcknowledgeType::Accept),
    ("RELEASE", AcknowledgeType::Release),
    ("REJECT", AcknowledgeType::Reject),
    ("RENEW", AcknowledgeType::Renew),
];

pub(super) struct AckPattern {
    types: Vec<NamedType>,
    /// The records that are renewed or await an acknowledgement response, by partition and offset.
    open: Mutex<BTreeMap<(i32, i64), PendingAck>>,
}

#[derive(Default)]
struct PendingAck {
    /// The renewal count. Each renewal redelivers the record and advances it in the pattern.
    renewals: usize,
    unanswered: VecDeque<&'static str>,
}

impl AckPattern {
    pub(super) fn parse(text: &str) -> Result<AckPattern, Usage> {
        let named = |word: &str| {
            let found = TYPES
                .into_iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(word.trim()));
            found.ok_or_else(|| {
                Usage(format!(
                    "--ack-pattern takes accept, release, reject and renew, not '{word}'"
                ))
            })
        };

        let types: Vec<NamedType> = text
            .trim_end_matches(',')
            .split(',')
            .map(named)
            .collect::<Result<_, _>>()?;

        if types
            .iter()
            .all(|(_, kind)| *kind == AcknowledgeType::Renew)
        {
            return Err(Usage::new(
                "--ack-pattern needs a type besides renew, or records would be renewed forever",
            ));
        }

        Ok(AckPattern {
            types,
            open: Mutex::default(),
        })
    }

    /// Returns the acknowledge type for a newly delivered record.
    pub(super) fn choose(&self, partition: i32, offset: i64) -> AcknowledgeType {
        let mut open = self.open.lock();
        let record = open.entry((partition, offset)).or_default();
        let (name, kind) =
            self.types[(usize::try_from(offset).unwrap_or(0) + record.renewals) % self.types.len()];
        record.renewals = if kind == AcknowledgeType::Renew {
            record.renewals + 1
        } else {
            0
        };
        record.unanswered.push_back(name);
        kind
    }

    /// Records the broker's response for these offsets, and returns the count per acknowledge type.
    pub(super) fn record_response(
        &self,
        partition: i32,
        offsets: &[i64],
    ) -> BTreeMap<&'static str, u64> {
        let mut open = self.open.lock();
        let mut counts = BTreeMap::new();
        for &offset in offsets {
            let Some(record) = open.get_mut(&(partition, offset)) else {
                continue;
            };
            if let Some(name) = record.unanswered.pop_front() {
                *counts.entry(name).or_default() += 1;
            }
            // A renewed record is delivered again, so it keeps its place in the pattern.
            if record.renewals == 0 && record.unanswered.is_empty() {
                open.remove(&(partition, offset));
            }
        }
        counts
    }
}
