//! The status topic records for ledger entries and table snapshots.
//!
//! Differs: Java has neither, and skips their records with a warning.

use serde_json::{Value, json};

/// Identifies a ledger entry. Includes the task id, so that two workers never write the same key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryKey {
    pub table: String,
    pub column: Option<String>,
    pub kind: String,
    /// `None` for the connector itself.
    pub task: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occurrence {
    /// `None` if the problem was found by a check rather than in a record.
    pub offset: Option<String>,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub problem: String,
    pub suggested_fix: String,
    /// The number of occurrences. Zero if the problem was found by a check rather than in a record.
    pub count: u64,
    pub first: Occurrence,
    pub last: Occurrence,
}

impl Entry {
    /// Returns the displayed count, in which a condition found by a check counts once.
    pub fn cases(&self) -> u64 {
        self.count.max(1)
    }

    /// Merges another entry into this one. A repeated condition updates only the messages.
    pub fn add(&mut self, other: Entry) {
        if other.first.timestamp < self.first.timestamp || (self.count == 0 && other.count > 0) {
            self.first = other.first;
        }
        if other.last.timestamp >= self.last.timestamp {
            self.problem = other.problem;
            self.suggested_fix = other.suggested_fix;
            if other.count > 0 {
                self.last = other.last;
            }
        }
        self.count = self.count.saturating_add(other.count);
    }

    pub fn to_json(&self) -> Value {
        let sighting = |occurrence: &Occurrence| {
            json!({
                "offset": occurrence.offset,
                "timestamp": occurrence.timestamp,
            })
        };
        json!({
            "problem": self.problem,
            "cure": self.suggested_fix,
            "count": self.count,
            "first": sighting(&self.first),
            "last": sighting(&self.last),
        })
    }

    pub(super) fn from_json(json: &Value) -> Option<Entry> {
        let sighting = |occurrence: &Value| {
            Some(Occurrence {
                offset: text(&occurrence["offset"]),
                timestamp: occurrence["timestamp"].as_i64()?,
            })
        };
        Some(Entry {
            problem: text(&json["problem"])?,
            suggested_fix: text(&json["cure"])?,
            count: json["count"].as_u64()?,
            first: sighting(&json["first"])?,
            last: sighting(&json["last"])?,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotState {
    Waiting,
    Running,
    Done,
    Failed,
    Cancelled,
}

impl SnapshotState {
    const ALL: [SnapshotState; 5] = [
        SnapshotState::Waiting,
        SnapshotState::Running,
        SnapshotState::Done,
        SnapshotState::Failed,
        SnapshotState::Cancelled,
    ];

    fn name(self) -> &'static str {
        match self {
            SnapshotState::Waiting => "WAITING",
            SnapshotState::Running => "RUNNING",
            SnapshotState::Done => "DONE",
            SnapshotState::Failed => "FAILED",
            SnapshotState::Cancelled => "CANCELLED",
        }
    }

    pub fn has_ended(self) -> bool {
        matches!(
            self,
            SnapshotState::Done | SnapshotState::Failed | SnapshotState::Cancelled
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub table: String,
    pub state: SnapshotState,
    pub rows: u64,
    pub error: Option<String>,
    /// The time of the last update, in milliseconds since the epoch.
    pub timestamp: i64,
    /// Whether the snapshot was started by a signal. If so, the worker only displays its progress.
    pub is_signal: bool,
}

impl Snapshot {
    pub fn to_json(&self) -> Value {
        let Snapshot {
            table,
            state,
            rows,
            error,
            timestamp,
            is_signal,
        } = self;
        json!({
            "table": table,
            "state": state.name(),
            "rows": rows,
            "error": error,
            "timestamp": timestamp,
            "signal": is_signal,
        })
    }

    pub(super) fn from_json(json: &Value) -> Option<Snapshot> {
        Some(Snapshot {
            table: text(&json["table"])?,
            state: SnapshotState::ALL
                .into_iter()
                .find(|state| json["state"] == state.name())?,
            rows: json["rows"].as_u64()?,
            error: text(&json["error"]),
            timestamp: json["timestamp"].as_i64()?,
            is_signal: json["signal"].as_bool()?,
        })
    }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(count: u64, timestamp: i64) -> Entry {
        let sighting = Occurrence {
            offset: (count > 0).then(|| format!("t-0@{timestamp}")),
            timestamp,
        };
        Entry {
            problem: format!("seen at {timestamp}"),
            suggested_fix: String::new(),
            count,
            first: sighting.clone(),
            last: sighting,
        }
    }

    #[test]
    fn merging_entries_is_commutative() {
        for (mut sum, other) in [(entry(2, 10), entry(3, 20)), (entry(3, 20), entry(2, 10))] {
            sum.add(other);
            assert_eq!(
                sum,
                Entry {
                    count: 5,
                    first: entry(2, 10).first,
                    ..entry(3, 20)
                }
            );
        }
    }

    #[test]
    fn a_repeated_condition_keeps_its_first_timestamp() {
        let mut known = entry(0, 10);
        known.add(Entry {
            problem: known.problem.clone(),
            ..entry(0, 20)
        });
        assert_eq!(known, entry(0, 10));
    }
}
