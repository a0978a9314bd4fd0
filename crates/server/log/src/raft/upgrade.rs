//! The upgrade of kraft.version from 0 to 1, which moves the voters from the configuration into the
//! log (KIP-853, KAFKA-16538).
//!
//! The configuration has no directory ids, so each voter reports its id to every new leader. The
//! upgrade is one control batch with the level and the reported voters. Like any change of the
//! voters, it takes effect when appended, and truncation reverts it.
//!
//! Invariant: the same nodes vote before and after, so all majorities overlap. Sources: Kafka's
//! `LeaderState.maybeAppendUpgradedKRaftVersion`, `UpdateVoterHandler`.

use std::net::IpAddr;

use super::control::RaftRecord;
use super::engine::{Command, Engine};
use super::reconfiguration::VoterChangeRefusal;
use super::state::EpochState;
use super::voters::{KRAFT_VERSIONS, Voter, VoterSet};

/// The first kraft.version that stores the voter set in the log.
const DYNAMIC_QUORUM_VERSION: i16 = 1;

impl Engine {
    /// Records a voter's UpdateRaftVoter report under kraft.version 0, for this epoch.
    pub fn note_reported_voter(&mut self, voter: Voter) -> Result<(), VoterChangeRefusal> {
        let EpochState::Leader(leadership) = &mut self.state else {
            return Err(VoterChangeRefusal::NotLeader);
        };
        if !self
            .voters
            .latest()
            .is_some_and(|voters| voters.contains(voter.key))
        {
            return Err(VoterChangeRefusal::NotFound);
        }
        leadership.record_voter_update(voter);
        Ok(())
    }

    /// Returns the voter set that an upgrade would write, or the reason it is not possible.
    pub fn upgraded_voters(&self) -> Result<VoterSet, String> {
        let EpochState::Leader(leadership) = &self.state else {
            return Err("This controller does not lead the quorum.".to_owned());
        };
        if self.voters.kraft_version() >= DYNAMIC_QUORUM_VERSION {
            return Err("The voters are in the metadata log already.".to_owned());
        }

        let mut upgraded = VoterSet::default();
        let mut unreported = Vec::new();
        for configured in self.voter_set().iter() {
            let voter = if configured.key.id == self.options.local.id {
                let endpoints = self
                    .local_endpoints
                    .as_ref()
                    .unwrap_or(&configured.endpoints)
                    .clone();
                Some(Voter {
                    key: self.options.local,
                    endpoints,
                    kraft_versions: KRAFT_VERSIONS,
                })
            } else {
                leadership.reported_voter(configured.key.id).cloned()
            };

            match voter {
                Some(voter) => {
                    check_kraft_version_support(&voter)?;
                    // Skip the check for a single voter, which updates its address at every
                    // startup.
                    if !self.is_only_voter() {
                        check_address(&voter, configured, &upgraded)?;
                    }
                    upgraded.insert(voter);
                }
                None => unreported.push(configured.key.id.to_string()),
            }
        }

        if unreported.is_empty() {
            return Ok(upgraded);
        }

        let (noun, verb) = if unreported.len() == 1 {
            ("Voter", "has")
        } else {
            ("Voters", "have")
        };
        Err(format!(
            "{noun} {} {verb} not reported to the active controller. Every voter must run, with a \
             release that can upgrade kraft.version; try again some seconds after the last one has \
             started.",
            unreported.join(", ")
        ))
    }

    /// Upgrades kraft.version to 1. The upgrade is final once its batch is committed.
    pub fn upgrade_kraft_version(&mut self) -> Result<Vec<Command>, String> {
        let configured = self.voter_set();
        let voters = self.upgraded_voters()?;
        if let EpochState::Leader(leadership) = &mut self.state {
            leadership.rekey_voter_progress(&configured, &voters);
        }

        let offset = self.log_end.end_offset;
        self.voters
            .add_kraft_version(offset, DYNAMIC_QUORUM_VERSION);
        self.voters.add_voters(offset + 1, voters.clone());
        Ok(vec![Command::AppendControl {
            epoch: self.epoch,
            records: vec![
                RaftRecord::KRaftVersion(DYNAMIC_QUORUM_VERSION),
                RaftRecord::Voters(voters),
            ],
        }])
    }
}

fn check_kraft_version_support(voter: &Voter) -> Result<(), String> {
    let id = voter.key.id;
    let (min, max) = voter.kraft_versions;
    if !(min..=max).contains(&DYNAMIC_QUORUM_VERSION) {
        return Err(format!("Voter {id} only supports versions {min}-{max}."));
    }
    if voter.key.directory_id.is_zero() {
        return Err(format!(
            "Voter {id} has no directory.id in its meta.properties."
        ));
    }
    Ok(())
}

/// Validates the address that `voter` reports against `configured` and the other voters.
///
/// Differs: Kafka accepts any address. A wrong one is unused while the voters are static, but would
/// break the next election once it is in the log.
fn check_address(voter: &Voter, configured: &Voter, others: &VoterSet) -> Result<(), String> {
    let Some(endpoint) = voter.endpoints.first() else {
        return Ok(());
    };
    let is_shared = others
        .iter()
        .any(|other| other.endpoints.first() == Some(endpoint));
    let is_unreachable = is_local_host(&endpoint.host)
        && configured
            .endpoints
            .first()
            .is_some_and(|known| !is_local_host(&known.host));

    if is_shared || is_unreachable {
        return Err(format!(
            "Voter {} advertises {}:{}, where other nodes cannot reach it. Put its address into \
             its advertised.listeners as {}://HOST:PORT, and restart it.",
            voter.key.id, endpoint.host, endpoint.port, endpoint.name
        ));
    }
    Ok(())
}

fn is_local_host(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback() || address.is_unspecified())
}
