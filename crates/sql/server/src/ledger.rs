//! The deterministic state machine that the command topic drives. It does no I/O.
//!
//! Optimistic concurrency: an entry is accepted only if no other was accepted since it was planned.
//! The server that loses plans again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_sql::{AppliedCommand, Command, Engine, PersistentQuery};
use serde::{Deserialize, Serialize};

/// The format of the entries that this release writes.
pub(crate) const FORMAT_VERSION: u32 = 1;
/// The number of recent entries whose outcome a writer can look up.
const MAX_OUTCOMES: usize = 1_000;

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The format version. It also distinguishes ottla's records from ksqlDB's.
    pub(crate) ottla: u32,
    /// The number of accepted entries when this one was planned.
    pub(crate) follows: u64,
    /// Lets the writer recognize its entry even without a produce response.
    pub(crate) token: String,
    #[serde(flatten)]
    pub(crate) action: Action,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Action {
    Command(Box<Command>),
    /// Terminates the service on all servers.
    Terminate {},
}

#[derive(Clone)]
pub(crate) enum EntryOutcome {
    Accepted {
        offset: i64,
        applied: AppliedCommand,
    },
    Lost,
}

/// The status of the latest command for a given command id.
#[derive(Clone)]
pub(crate) struct Status {
    pub(crate) message: String,
    pub(crate) query_id: Option<String>,
}

pub(crate) struct Ledger {
    pub(crate) engine: Engine,
    pub(crate) counted: u64,
    pub(crate) statuses: BTreeMap<String, Status>,
    /// The application ids of terminated queries.
    pub(crate) retired: BTreeSet<String>,
    /// The number of times each query has been resumed.
    resumes: BTreeMap<String, u64>,
    pub(crate) is_terminated: bool,
    /// The number of records skipped because they are not valid entries.
    pub(crate) strays: u64,
    outcomes: VecDeque<(String, EntryOutcome)>,
}

impl Ledger {
    pub(crate) fn new(engine: Engine) -> Ledger {
        Ledger {
            engine,
            counted: 0,
            statuses: BTreeMap::new(),
            retired: BTreeSet::new(),
            resumes: BTreeMap::new(),
            is_terminated: false,
            strays: 0,
            outcomes: VecDeque::new(),
        }
    }

    /// Applies a record. An error is fatal, and completes the sentence "The command topic …".
    ///
    /// Skips stray records after the first entry, as they cannot be deleted. Gaps are still caught.
    pub(crate) fn take(&mut self, offset: i64, value: &[u8]) -> Result<(), String> {
        let Some(entry) = read(offset, value)? else {
            if self.counted == 0 {
                return Err(format!(
                    "has a record at offset {offset} that is not a statement; choose another \
                     ksql.service.id"
                ));
            }
            self.strays += 1;
            return Ok(());
        };

        // Both count accepted entries: `follows` when the entry was planned, and `counted` now.
        if entry.follows > self.counted {
            return Err(format!(
                "has lost statements before offset {offset}; restore it from a backup, or choose \
                 another ksql.service.id"
            ));
        }

        let outcome = match entry.action {
            _ if entry.follows < self.counted || self.is_terminated => EntryOutcome::Lost,
            Action::Command(command) => {
                let refused = |error| {
                    format!(
                        "has a statement at offset {offset} that this server cannot carry out: \
                         {error}"
                    )
                };
                EntryOutcome::Accepted {
                    offset,
                    applied: self.apply(&command).map_err(refused)?,
                }
            }
            Action::Terminate {} => {
                self.is_terminated = true;
                self.retired.extend(
                    self.engine
                        .queries()
                        .map(|query| query.application_id.clone()),
                );
                EntryOutcome::Accepted {
                    offset,
                    applied: AppliedCommand::default(),
                }
            }
        };
        if matches!(outcome, EntryOutcome::Accepted { .. }) {
            self.counted += 1;
        }

        if self.outcomes.len() == MAX_OUTCOMES {
            self.outcomes.pop_front();
        }

        self.outcomes.push_back((entry.token, outcome));
        Ok(())
    }

    fn apply(&mut self, command: &Command) -> Result<AppliedCommand, String> {
        let applied = self.engine.apply(command).map_err(|error| error.message)?;
        self.retired.extend(
            applied
                .terminated
                .iter()
                .map(|query| query.application_id.clone()),
        );
        applied
            .resumed
            .iter()
            .for_each(|query| *self.resumes.entry(query.id.clone()).or_default() += 1);

        let query_id = applied.started.as_ref().map(|query| query.id.clone());
        self.statuses.insert(
            command.id.clone(),
            Status {
                message: applied.message.clone(),
                query_id,
            },
        );

        Ok(applied)
    }

    pub(crate) fn outcome_of(&self, token: &str) -> Option<EntryOutcome> {
        self.outcomes
            .iter()
            .find(|(known, _)| known == token)
            .map(|(_, outcome_of)| outcome_of.clone())
    }

    /// Returns (query, is paused, resume count) for each query that should be running.
    pub(crate) fn desired_queries(&self) -> Vec<(Arc<PersistentQuery>, bool, u64)> {
        let wish = |query: &Arc<PersistentQuery>| {
            (
                Arc::clone(query),
                self.engine.is_paused(&query.id),
                self.resumes.get(&query.id).copied().unwrap_or(0),
            )
        };
        self.engine
            .queries()
            .filter(|_| !self.is_terminated)
            .map(wish)
            .collect()
    }
}

/// Parses a record of the command topic. Returns `None` for one that is not a statement. An error
/// is a phrase that follows the name of the topic.
fn read(offset: i64, value: &[u8]) -> Result<Option<Entry>, String> {
    let fields: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
    match fields["ottla"].as_u64() {
        Some(format) if format > u64::from(FORMAT_VERSION) => Err(format!(
            "has a record of a later release of ottla at offset {offset}; upgrade this server"
        )),
        Some(_) => serde_json::from_value(fields)
            .map(Some)
            .map_err(|_| format!("has a damaged record at offset {offset}")),
        None if fields["statement"].is_string() => Err(format!(
            "has a statement of ksqlDB at offset {offset}, whose plans and state ottla cannot take \
             over; choose another ksql.service.id, and run the statements again"
        )),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use ottla_sql::{MemoryTopics, Properties};

    use super::*;

    fn entry(ledger: &Ledger, token: &str, text: &str) -> Vec<u8> {
        let plan = ledger
            .engine
            .plan(
                &ledger.engine.parse(text).unwrap(),
                text,
                &Properties::new(),
                &MemoryTopics::default(),
            )
            .unwrap();
        let action = Action::Command(Box::new(plan.command));
        serde_json::to_vec(&Entry {
            ottla: FORMAT_VERSION,
            follows: ledger.counted,
            token: token.to_owned(),
            action,
        })
        .unwrap()
    }

    fn ledger() -> Ledger {
        Ledger::new(Engine::new(&Properties::new(), None).unwrap())
    }

    #[test]
    fn only_the_first_of_two_concurrent_entries_is_accepted() {
        let mut ledger = ledger();
        let first = entry(&ledger, "a", "CREATE TYPE A AS INT;");
        let second = entry(&ledger, "b", "CREATE TYPE B AS INT;");
        for (offset, value) in [&first, &second].into_iter().enumerate() {
            ledger.take(offset as i64, value).unwrap();
        }

        assert!(matches!(
            (ledger.outcome_of("a"), ledger.outcome_of("b")),
            (
                Some(EntryOutcome::Accepted { offset: 0, .. }),
                Some(EntryOutcome::Lost)
            )
        ));
        assert_eq!(
            ledger
                .engine
                .types()
                .map(|(name, _)| &**name)
                .collect::<Vec<_>>(),
            ["A"]
        );
    }

    #[test]
    fn a_gap_and_a_record_of_another_program_stop_the_reader() {
        let mut writer = ledger();
        writer
            .take(0, &entry(&writer, "a", "CREATE TYPE A AS INT;"))
            .unwrap();
        let second = entry(&writer, "b", "CREATE TYPE B AS INT;");
        for (value, problem) in [
            (&second[..], "has lost"),
            (br#"{"statement":"x"}"#, "of ksqlDB"),
            (br#"{"ottla":2}"#, "later"),
            (b"", "not a statement"),
        ] {
            assert!(ledger().take(1, value).unwrap_err().contains(problem));
        }
    }
}
