//! The KIP-848 member state machine, which builds heartbeats and interprets their responses.
//!
//! This file only keeps state and does no I/O. Invariants: a heartbeat contains a field only if the
//! coordinator does not know its value, or may not know it after an error. A member acknowledges an
//! assignment only in the heartbeat after it has applied the assignment.
//!
//! Source: `ConsumerHeartbeatRequestManager`, `AbstractMembershipManager`; KIP-848, KIP-1082 (the
//! member creates its own id).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_wire::protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};

use crate::error::{ApiError, ClientError};
use crate::group::heartbeat::{HeartbeatOutcome, classify_heartbeat_error};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The epoch with which a static member leaves temporarily, keeping its assignment.
const LEAVE_STATIC_EPOCH: i32 = -2;

/// Kafka's message, which tells users what to do.
const NOT_SUPPORTED: &str = "The cluster does not support the new CONSUMER group protocol. Set \
                             group.protocol=classic on the consumer configs to revert to the \
                             CLASSIC protocol until the cluster is upgraded.";

pub(super) type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SubscribedTopics {
    pub(super) topics: BTreeSet<String>,
    /// The coordinator evaluates this pattern, which has RE2's syntax.
    pub(super) regex: Option<String>,
}

/// An assignment with a sequence number, to distinguish assignments of the same partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    number: u64,
    pub(super) partitions: Partitions,
}

impl Assignment {
    /// Returns whether this is the part of `whole` that could be applied.
    pub(super) fn is_part_of(&self, whole: &Assignment) -> bool {
        self.number == whole.number
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberState {
    /// The next heartbeat asks to join the group.
    Joining,
    /// The target assignment has yet to be applied.
    Reconciling,
    /// An assignment is applied, and the next heartbeat reports that.
    Acknowledging,
    Stable,
}

#[derive(Clone, Debug, Default)]
pub(super) struct MemberConfig {
    pub(super) group_id: String,
    pub(super) instance_id: Option<String>,
    pub(super) rack_id: Option<String>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) server_assignor: Option<String>,
}

/// The field values last sent to the coordinator. `None` means that the field must be resent.
#[derive(Default)]
struct SentFields {
    rebalance_timeout: bool,
    topics: Option<BTreeSet<String>>,
    regex: Option<String>,
    server_assignor: bool,
    current: Option<Option<Assignment>>,
}

pub(super) struct Member {
    config: MemberConfig,
    id: String,
    epoch: i32,
    state: MemberState,
    target: Option<Assignment>,
    current: Option<Assignment>,
    sent: SentFields,
}

impl Member {
    /// Returns a member that has created its own id and is not in the group yet.
    pub(super) fn new(config: MemberConfig, id: String) -> Member {
        Member {
            config,
            id,
            epoch: JOIN_EPOCH,
            state: MemberState::Joining,
            target: None,
            current: None,
            sent: SentFields::default(),
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Returns the member's epoch; `None` if it is not in the group.
    pub(super) fn epoch(&self) -> Option<i32> {
        (self.epoch > JOIN_EPOCH).then_some(self.epoch)
    }

    pub(super) fn is_static(&self) -> bool {
        self.config.instance_id.is_some()
    }

    /// Joins with the next heartbeat, without any partitions.
    pub(super) fn join(&mut self) {
        self.epoch = JOIN_EPOCH;
        self.state = MemberState::Joining;
        self.target = None;
        self.current = None;
    }

    /// Returns whether a heartbeat should be sent immediately.
    pub(super) fn needs_heartbeat_now(&self) -> bool {
        matches!(
            self.state,
            MemberState::Joining | MemberState::Acknowledging
        )
    }

    pub(super) fn has_changes(&self, wanted: &SubscribedTopics) -> bool {
        self.sent.topics.as_ref() != Some(&wanted.topics) || self.sent.regex != wanted.regex
    }

    /// Returns the assignment that has to be applied, if it differs from the current one.
    pub(super) fn pending_assignment(&self) -> Option<&Assignment> {
        self.target
            .as_ref()
            .filter(|_| self.state == MemberState::Reconciling)
    }

    pub(super) fn current(&self) -> Option<&Assignment> {
        self.current.as_ref()
    }

    /// Records the applied partitions of `target`: those whose topic names are resolved.
    pub(super) fn reconciled(&mut self, target: &Assignment, partitions: Partitions) {
        self.current = Some(Assignment {
            number: target.number,
            partitions,
        });
        self.state = MemberState::Acknowledging;
    }

    /// Returns the next heartbeat, and counts it as sent.
    pub(super) fn heartbeat(&mut self, wanted: &SubscribedTopics) -> ConsumerGroupHeartbeatRequest {
        let is_joining = self.state == MemberState::Joining;
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: self.config.group_id.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.config.instance_id.clone(),
            ..Default::default()
        };

        // A joining member sends all fields, and later only those that have changed.
        if is_joining || !self.sent.rebalance_timeout {
            request.rebalance_timeout_ms = self.config.rebalance_timeout_ms;
            self.sent.rebalance_timeout = true;
        }
        if is_joining || self.sent.topics.as_ref() != Some(&wanted.topics) {
            request.subscribed_topic_names = Some(wanted.topics.iter().cloned().collect());
            self.sent.topics = Some(wanted.topics.clone());
        }
        if (is_joining && wanted.regex.is_some()) || self.sent.regex != wanted.regex {
            // An empty pattern removes the previous one.
            request.subscribed_topic_regex = Some(wanted.regex.clone().unwrap_or_default());
            self.sent.regex = wanted.regex.clone();
        }
        if is_joining || !self.sent.server_assignor {
            request.server_assignor = self.config.server_assignor.clone();
            self.sent.server_assignor = true;
        }
        if is_joining || self.sent.current.as_ref() != Some(&self.current) {
            let partitions = self.current.iter().flat_map(|current| &current.partitions);
            let partitions = partitions.map(|(topic_id, partitions)| TopicPartitions {
                topic_id: *topic_id,
                partitions: partitions.iter().copied().collect(),
                ..Default::default()
            });
            request.topic_partitions = Some(partitions.collect());
            self.sent.current = Some(self.current.clone());
        }
        if is_joining {
            request.rack_id = self.config.rack_id.clone();
        }

        if self.state == MemberState::Acknowledging {
            self.state = if self.current == self.target {
                MemberState::Stable
            } else {
                MemberState::Reconciling
            };
        }
        request
    }

    pub(super) fn final_request(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.config.group_id.clone(),
            member_id: self.id.clone(),
            member_epoch: if self.is_static() {
                LEAVE_STATIC_EPOCH
            } else {
                LEAVE_EPOCH
            },
            instance_id: self.config.instance_id.clone(),
            ..Default::default()
        }
    }

    /// Records a heartbeat without a response, which the coordinator may not have received.
    pub(super) fn unanswered(&mut self) {
        self.sent = SentFields::default();
    }

    pub(super) fn answered(
        &mut self,
        response: ConsumerGroupHeartbeatResponse,
    ) -> HeartbeatOutcome {
        let code = ErrorCode::from_code(response.error_code);
        if code == ErrorCode::None {
            if response.member_epoch > JOIN_EPOCH {
                self.epoch = response.member_epoch;
            }
            if let Some(assignment) = response.assignment {
                let partitions = assignment
                    .topic_partitions
                    .into_iter()
                    .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()))
                    .collect();
                self.set_target(partitions);
            }
            let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
            return HeartbeatOutcome::Fine(Duration::from_millis(interval_ms));
        }

        self.sent = SentFields::default();
        if code == ErrorCode::InvalidRegularExpression {
            let message = response.error_message.unwrap_or_default();
            let message = format!(
                "Invalid RE2J SubscriptionPattern provided in the call to subscribe. {message}"
            );
            return HeartbeatOutcome::Fatal(ApiError::new(code, Some(message)).into());
        }
        classify_heartbeat_error(
            code,
            response.error_message,
            &self.config.group_id,
            NOT_SUPPORTED,
        )
    }

    /// Records an assignment from the coordinator.
    fn set_target(&mut self, partitions: Partitions) {
        if self
            .target
            .as_ref()
            .is_none_or(|target| target.partitions != partitions)
        {
            let number = self.target.as_ref().map_or(0, |target| target.number + 1);
            self.target = Some(Assignment { number, partitions });
        }

        if self.target != self.current {
            self.state = MemberState::Reconciling;
        } else if matches!(self.state, MemberState::Reconciling | MemberState::Joining) {
            self.state = MemberState::Stable;
        }
    }

    /// Returns the error for the user if a request cannot be sent in any version.
    pub(super) fn unsupported(&self, error: ClientError) -> ClientError {
        if !error.is_unsupported_version() {
            return error;
        }

        let message = if self.sent.regex.is_some() {
            "The cluster does not support regular expressions resolution on the broker side. It \
             must be upgraded to use it."
        } else {
            NOT_SUPPORTED
        };
        ApiError::new(ErrorCode::UnsupportedVersion, Some(message.to_owned())).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::consumer_group_heartbeat_response;

    const TOPIC: Uuid = Uuid::from_u128(7);

    fn member() -> Member {
        let profile = MemberConfig {
            group_id: "g".to_owned(),
            rack_id: Some("r".to_owned()),
            rebalance_timeout_ms: 300_000,
            server_assignor: Some("uniform".to_owned()),
            ..MemberConfig::default()
        };
        Member::new(profile, "m".to_owned())
    }

    fn wanted(topics: &[&str]) -> SubscribedTopics {
        SubscribedTopics {
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            regex: None,
        }
    }

    fn ok_response(epoch: i32, partitions: Option<&[i32]>) -> ConsumerGroupHeartbeatResponse {
        let topic = |partitions: &[i32]| consumer_group_heartbeat_response::TopicPartitions {
            topic_id: TOPIC,
            partitions: partitions.to_vec(),
            ..Default::default()
        };

        let assignment =
            partitions.map(|partitions| consumer_group_heartbeat_response::Assignment {
                topic_partitions: if partitions.is_empty() {
                    Vec::new()
                } else {
                    vec![topic(partitions)]
                },
                ..Default::default()
            });

        ConsumerGroupHeartbeatResponse {
            member_epoch: epoch,
            heartbeat_interval_ms: 5000,
            assignment,
            ..Default::default()
        }
    }

    fn error_response(code: ErrorCode) -> ConsumerGroupHeartbeatResponse {
        ConsumerGroupHeartbeatResponse {
            error_code: code.code(),
            ..Default::default()
        }
    }

    fn partitions(partitions: &[i32]) -> Partitions {
        BTreeMap::from([(TOPIC, partitions.iter().copied().collect())])
    }

    fn take_over(member: &mut Member) {
        let target = member
            .pending_assignment()
            .expect("something to take over")
            .clone();
        member.reconciled(&target, target.partitions.clone());
    }

    #[test]
    fn join_sends_all_fields_and_later_heartbeats_only_changes() {
        let mut member = member();
        assert!(member.needs_heartbeat_now());
        let request = member.heartbeat(&wanted(&["t"]));
        assert_eq!(
            (request.member_epoch, request.rebalance_timeout_ms),
            (0, 300_000)
        );
        assert_eq!(request.subscribed_topic_names, Some(vec!["t".to_owned()]));
        assert_eq!(
            (request.topic_partitions, request.subscribed_topic_regex),
            (Some(Vec::new()), None)
        );
        assert_eq!(
            (
                request.server_assignor.as_deref(),
                request.rack_id.as_deref()
            ),
            (Some("uniform"), Some("r"))
        );
        assert_eq!(
            member.answered(ok_response(3, Some(&[0, 1]))),
            HeartbeatOutcome::Fine(Duration::from_secs(5))
        );

        take_over(&mut member);
        assert!(member.needs_heartbeat_now(), "the coordinator waits for it");
        let request = member.heartbeat(&wanted(&["t"]));
        assert_eq!(
            (request.member_epoch, request.rebalance_timeout_ms),
            (3, -1)
        );
        assert_eq!(
            request.topic_partitions.expect("acknowledged")[0].partitions,
            [0, 1]
        );
        assert_eq!(
            (
                request.subscribed_topic_names,
                request.server_assignor,
                request.rack_id
            ),
            (None, None, None)
        );
        assert!(!member.needs_heartbeat_now());
        assert_eq!(member.heartbeat(&wanted(&["t"])).topic_partitions, None);
        assert!(member.has_changes(&wanted(&["u"])));
        assert_eq!(
            member.heartbeat(&wanted(&["u"])).subscribed_topic_names,
            Some(vec!["u".to_owned()])
        );
    }

    #[test]
    fn assignment_is_acknowledged_only_after_it_is_applied() {
        let mut member = member();
        member.heartbeat(&wanted(&["t"]));
        member.answered(ok_response(1, Some(&[0, 1])));
        take_over(&mut member);
        member.heartbeat(&wanted(&["t"]));
        member.answered(ok_response(2, Some(&[0])));
        assert_eq!(
            member.heartbeat(&wanted(&["t"])).topic_partitions,
            None,
            "partition 1 is still being read"
        );

        take_over(&mut member);
        assert_eq!(
            member
                .heartbeat(&wanted(&["t"]))
                .topic_partitions
                .expect("acknowledged")[0]
                .partitions,
            [0]
        );
    }

    #[test]
    fn target_received_while_acknowledging_is_applied_next() {
        let mut member = member();
        member.heartbeat(&wanted(&["t"]));
        member.answered(ok_response(1, Some(&[0])));
        let target = member.pending_assignment().expect("a target").clone();
        member.answered(ok_response(2, Some(&[1])));
        member.reconciled(&target, partitions(&[0]));
        member.heartbeat(&wanted(&["t"]));
        assert_eq!(
            member.pending_assignment().map(|target| &target.partitions),
            Some(&partitions(&[1]))
        );
    }

    #[test]
    fn the_same_partitions_given_twice_are_acknowledged_twice() {
        let mut member = member();
        member.heartbeat(&wanted(&["t"]));
        member.answered(ok_response(1, Some(&[])));
        take_over(&mut member);
        assert_eq!(
            member.heartbeat(&wanted(&["t"])).topic_partitions,
            Some(Vec::new())
        );
        member.answered(ok_response(2, Some(&[])));
        assert_eq!(member.pending_assignment(), None, "nothing changed");
    }

    #[test]
    fn heartbeat_after_error_resends_all_fields() {
        let mut member = member();
        member.heartbeat(&wanted(&["t"]));
        member.answered(ok_response(1, Some(&[0])));
        take_over(&mut member);
        member.heartbeat(&wanted(&["t"]));
        assert_eq!(
            member.answered(error_response(ErrorCode::CoordinatorLoadInProgress)),
            HeartbeatOutcome::Retry
        );
        let request = member.heartbeat(&wanted(&["t"]));
        assert_eq!(request.subscribed_topic_names, Some(vec!["t".to_owned()]));
        assert_eq!(request.topic_partitions.expect("again")[0].partitions, [0]);
        assert_eq!(request.member_epoch, 1);
    }

    #[test]
    fn a_fenced_member_joins_as_a_new_one_under_its_id() {
        for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId] {
            let mut member = member();
            member.heartbeat(&wanted(&["t"]));
            member.answered(ok_response(4, Some(&[0])));
            assert_eq!(
                member.answered(error_response(code)),
                HeartbeatOutcome::Fenced
            );

            member.join();
            assert_eq!(member.epoch(), None);
            let request = member.heartbeat(&wanted(&["t"]));
            assert_eq!(
                (
                    request.member_id.as_str(),
                    request.member_epoch,
                    request.topic_partitions
                ),
                ("m", 0, Some(Vec::new()))
            );
        }
    }

    #[test]
    fn regex_subscription_is_sent_and_cleared() {
        let mut member = member();
        let regex = SubscribedTopics {
            topics: BTreeSet::new(),
            regex: Some("t.*".to_owned()),
        };
        assert_eq!(
            member.heartbeat(&regex).subscribed_topic_regex.as_deref(),
            Some("t.*")
        );
        member.answered(ok_response(1, Some(&[])));
        assert_eq!(member.heartbeat(&regex).subscribed_topic_regex, None);
        assert_eq!(
            member
                .heartbeat(&wanted(&["t"]))
                .subscribed_topic_regex
                .as_deref(),
            Some("")
        );
    }

    #[test]
    fn static_member_leaves_with_the_static_epoch() {
        assert_eq!(member().final_request().member_epoch, -1);
        let profile = MemberConfig {
            instance_id: Some("i".to_owned()),
            ..MemberConfig::default()
        };
        let final_request = Member::new(profile, "m".to_owned()).final_request();
        assert_eq!(
            (
                final_request.member_epoch,
                final_request.instance_id.as_deref()
            ),
            (-2, Some("i"))
        );
    }

    #[test]
    fn heartbeat_errors_are_classified() {
        let mut member = member();
        for code in [
            ErrorCode::NotCoordinator,
            ErrorCode::CoordinatorNotAvailable,
        ] {
            assert_eq!(
                member.answered(error_response(code)),
                HeartbeatOutcome::FindCoordinator
            );
        }

        assert!(matches!(
            member.answered(error_response(ErrorCode::TopicAuthorizationFailed)),
            HeartbeatOutcome::Nonfatal(_)
        ));

        for code in [
            ErrorCode::GroupAuthorizationFailed,
            ErrorCode::InvalidRequest,
            ErrorCode::GroupMaxSizeReached,
            ErrorCode::UnsupportedAssignor,
            ErrorCode::UnsupportedVersion,
            ErrorCode::UnreleasedInstanceId,
            ErrorCode::FencedInstanceId,
            ErrorCode::InvalidRegularExpression,
            ErrorCode::GroupIdNotFound,
            ErrorCode::UnknownServerError,
        ] {
            assert!(
                matches!(member.answered(error_response(code)), HeartbeatOutcome::Fatal(error) if error.is(code)),
                "{}",
                code.name()
            );
        }
    }
}
