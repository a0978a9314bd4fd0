//! Leader election. It uses Confluent's group protocol, which allows a rolling migration.
//!
//! Each instance is a static member named after its URL, so it rejoins right after a crash.
//! [`crate::writer`] keeps the topic consistent even if two instances think that they lead.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::cluster::CoordinatorKind;
use ottla_client_core::{
    BoxFuture, ClientError, Cluster, ErrorCode, Group, GroupProtocol, GroupSettings,
    JoinInterruption, NextStep,
};
use ottla_wire::protocol::messages::leave_group_request::MemberIdentity;
use ottla_wire::protocol::messages::{JoinGroupResponse, LeaveGroupRequest};
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::{debug, error, info};

pub(crate) const ELECTION_PENDING_REASON: &str = "the instances are electing their leader; \
    if this lasts, check that the topic \
     __consumer_offsets is available, which needs as many brokers as \
     offsets.topic.replication.factor says";
/// The assignment error code for two members that advertise the same URL.
const DUPLICATE_URLS: i64 = 1;
const REJOIN_BACKOFF: Duration = Duration::from_secs(1);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Leader {
    /// An election is in progress.
    #[default]
    Pending,
    /// This instance is the leader. Each election starts a new term.
    This {
        term: u64,
    },
    Other {
        url: String,
    },
    /// There is no leader, for this reason.
    Nobody(String),
}

/// An instance's advertised address and leader eligibility.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) scheme: String,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_eligible: bool,
    pub(crate) is_leader: bool,
}

impl Identity {
    pub(crate) fn url(&self) -> String {
        let Identity {
            scheme, host, port, ..
        } = self;
        if host.contains(':') && !host.starts_with('[') {
            format!("{scheme}://[{host}]:{port}")
        } else {
            format!("{scheme}://{host}:{port}")
        }
    }

    fn is_on_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self
                .host
                .parse::<IpAddr>()
                .is_ok_and(|address| address.is_loopback())
    }

    fn to_json(&self) -> Value {
        let Identity {
            scheme,
            host,
            port,
            is_eligible,
            is_leader,
        } = self;
        json!({
            "host": host,
            "port": port,
            "master_eligibility": is_eligible,
            "scheme": scheme,
            "version": 1,
            "leader": is_leader,
        })
    }

    fn from_json(json: &Value) -> Option<Identity> {
        Some(Identity {
            scheme: json["scheme"].as_str().unwrap_or("http").to_owned(),
            host: json["host"].as_str()?.to_owned(),
            port: json["port"].as_u64()?.try_into().ok()?,
            is_eligible: json["master_eligibility"].as_bool()?,
            is_leader: json["leader"].as_bool().unwrap_or(false),
        })
    }

    /// Returns the `group.instance.id`. It encodes all election inputs, because a returning static
    /// member triggers no rebalance.
    fn instance_id(&self) -> String {
        let role = if self.is_eligible { "" } else { "-follower" };
        format!(
            "{}-{}-{}{role}",
            self.scheme,
            self.host.replace(':', "_"),
            self.port
        )
    }
}

/// Elects a leader and returns the group assignment. The eligible member with the smallest URL
/// wins, unless `is_sticky` and there is already exactly one leader. Loopback members rank last,
/// because they may be a developer's laptop connected to the cluster.
fn elect(members: &[(&str, Identity)], is_sticky: bool) -> Value {
    let eligible = || members.iter().filter(|(_, identity)| identity.is_eligible);
    let leader = match eligible()
        .filter(|(_, identity)| is_sticky && identity.is_leader)
        .collect::<Vec<_>>()[..]
    {
        [only] => Some(only),
        _ => eligible().min_by_key(|(_, identity)| (identity.is_on_loopback(), identity.url())),
    };
    let urls: BTreeSet<String> = members.iter().map(|(_, identity)| identity.url()).collect();
    let error = if urls.len() < members.len() {
        DUPLICATE_URLS
    } else {
        0
    };
    json!({
        "error": error,
        "master": leader.map(|(member_id, _)| *member_id),
        "master_identity": leader.map(|(_, identity)| identity.to_json()),
        "version": 1,
    })
}

/// This instance's membership in the leader election group.
pub(crate) struct Candidate {
    identity: Identity,
    is_sticky: bool,
    settings: GroupSettings,
    leader: watch::Sender<Leader>,
    term: u64,
    wake: Notify,
}

impl Candidate {
    pub(crate) fn new(
        identity: Identity,
        mut settings: GroupSettings,
        is_sticky: bool,
        leader: watch::Sender<Leader>,
    ) -> Candidate {
        settings.group_instance_id = Some(identity.instance_id());
        Candidate {
            identity,
            is_sticky,
            settings,
            leader,
            term: 0,
            wake: Notify::new(),
        }
    }

    /// Takes part in elections until `stop` returns, and then leaves the group.
    pub(crate) async fn run(mut self, cluster: Cluster, stop: BoxFuture<'_, ()>) {
        let mut group = Group::new(cluster.clone(), self.settings.clone());
        tokio::select! {
            // Another instance has fenced this member, so do not leave the group.
            () = group.work(&mut self) => return,
            () = stop => {}
        }
        self.leader.send_replace(Leader::Nobody(
            "this instance has left the group".to_owned(),
        ));
        if !matches!(
            timeout(LEAVE_TIMEOUT, self.leave(&cluster)).await,
            Ok(Ok(()))
        ) {
            debug!("cannot leave the group; the other instances will wait for the session timeout");
        }
    }

    /// Leaves the group using the static instance id, which [`Group::leave`] does not send.
    async fn leave(&self, cluster: &Cluster) -> Result<(), ClientError> {
        let GroupSettings {
            group_id,
            group_instance_id,
            ..
        } = self.settings.clone();
        let coordinator = cluster
            .coordinator(CoordinatorKind::Group, &group_id)
            .await?;
        let members = vec![MemberIdentity {
            group_instance_id,
            ..Default::default()
        }];

        cluster
            .send_to(
                coordinator,
                &LeaveGroupRequest {
                    group_id,
                    members,
                    ..Default::default()
                },
            )
            .await
            .map(drop)
    }

    fn publish_leader(&mut self, leader: Leader) {
        self.identity.is_leader = matches!(leader, Leader::This { .. });
        if self.leader.send_replace(leader.clone()) != leader {
            match leader {
                Leader::Pending => {}
                Leader::This { .. } => {
                    info!("this instance, {}, is the leader", self.identity.url())
                }
                Leader::Other { url } => info!("the leader is {url}"),
                Leader::Nobody(reason) => error!("the registry cannot accept writes: {reason}"),
            }
        }
    }

    fn duplicate_url_state(&self) -> Leader {
        let group = &self.settings.group_id;
        Leader::Nobody(format!(
            "two instances in the group {group} have the same URL; give each its own host.name, \
             and restart it"
        ))
    }
}

impl GroupProtocol for Candidate {
    fn protocol_type(&self) -> &'static str {
        "sr"
    }

    fn wait_to_join(&mut self) -> BoxFuture<'_, NextStep> {
        let was_refused = matches!(*self.leader.borrow(), Leader::Nobody(_));
        Box::pin(async move {
            if was_refused {
                sleep(REJOIN_BACKOFF).await;
            }
            NextStep::Join
        })
    }

    fn on_join_prepare<'a>(
        &'a mut self,
        _group: &'a mut Group,
    ) -> BoxFuture<'a, Result<(), NextStep>> {
        if !matches!(*self.leader.borrow(), Leader::Nobody(_)) {
            self.leader.send_replace(Leader::Pending);
        }
        Box::pin(async { Ok(()) })
    }

    fn metadata(&self, _group: &Group) -> Result<Vec<(String, Bytes)>, ClientError> {
        Ok(vec![(
            "v0".to_owned(),
            self.identity.to_json().to_string().into(),
        )])
    }

    fn on_leader_elected<'a>(
        &'a mut self,
        _group: &'a mut Group,
        response: &'a JoinGroupResponse,
    ) -> BoxFuture<'a, Result<Vec<(String, Bytes)>, JoinInterruption>> {
        let identity =
            |metadata: &[u8]| Identity::from_json(&serde_json::from_slice(metadata).ok()?);
        let members: Vec<_> = response
            .members
            .iter()
            .filter_map(|member| Some((member.member_id.as_str(), identity(&member.metadata)?)))
            .collect();
        let assignment = Bytes::from(elect(&members, self.is_sticky).to_string());
        let assigned = response
            .members
            .iter()
            .filter(|_| !response.skip_assignment);
        let assignments = assigned
            .map(|member| (member.member_id.clone(), assignment.clone()))
            .collect();
        Box::pin(async { Ok(assignments) })
    }

    fn on_join_complete<'a>(
        &'a mut self,
        _group: &'a mut Group,
        _name: &'a str,
        assignment: Bytes,
    ) -> BoxFuture<'a, Result<(), JoinInterruption>> {
        let assignment: Value = serde_json::from_slice(&assignment).unwrap_or_default();
        self.term += 1;
        // Compare URLs, because a rejoined static member's assignment has its old member id.
        self.publish_leader(
            match Identity::from_json(&assignment["master_identity"]).map(|leader| leader.url()) {
                _ if assignment["error"] == DUPLICATE_URLS => self.duplicate_url_state(),
                Some(url) if url == self.identity.url() => Leader::This { term: self.term },
                Some(url) => Leader::Other { url },
                None => Leader::Nobody("no instance has leader.eligibility=true".to_owned()),
            },
        );
        Box::pin(async { Ok(()) })
    }

    fn wake(&self) -> &Notify {
        &self.wake
    }

    fn on_lost(&mut self) {
        self.publish_leader(Leader::Pending);
    }

    fn on_error(&mut self, error: ClientError) {
        let advice = match error.code() {
            Some(ErrorCode::FencedInstanceId) => {
                return self.publish_leader(self.duplicate_url_state());
            }
            Some(ErrorCode::GroupAuthorizationFailed) => "; allow this user Read on the group",
            Some(ErrorCode::InconsistentGroupProtocol) => {
                "; other programs use the group, so set schema.registry.group.id"
            }
            _ => "",
        };
        let error = error.to_string();
        self.publish_leader(Leader::Nobody(format!(
            "cannot join the group {}: {}{advice}",
            self.settings.group_id,
            error.trim_end_matches('.')
        )));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(host: &'static str, is_eligible: bool, is_leader: bool) -> (&'static str, Identity) {
        (
            host,
            Identity {
                scheme: "http".to_owned(),
                host: host.to_owned(),
                port: 8081,
                is_eligible,
                is_leader,
            },
        )
    }

    #[test]
    fn the_eligible_member_with_the_smallest_url_leads() {
        let members = [
            member("c", true, true),
            member("a", false, false),
            member("b", true, false),
        ];
        assert_eq!(elect(&members, false)["master"], "b");
        assert_eq!(elect(&members, true)["master"], "c");
        assert_eq!(
            Identity::from_json(&elect(&members, false)["master_identity"]).as_ref(),
            Some(&members[2].1)
        );
        assert_eq!(
            elect(&members[1..2], false),
            json!({"error": 0, "master": null, "master_identity": null, "version": 1})
        );
        assert_eq!(
            elect(
                &[member("a", true, false), member("a", false, false)],
                false
            )["error"],
            DUPLICATE_URLS
        );
    }

    #[test]
    fn a_member_on_loopback_leads_only_if_no_other_can() {
        let members = [
            member("localhost", true, false),
            member("127.0.0.1", true, false),
            member("registry", true, false),
        ];
        assert_eq!(elect(&members, false)["master"], "registry");
        assert_eq!(elect(&members[..2], false)["master"], "127.0.0.1");
    }
}
