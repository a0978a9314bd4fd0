//! Brokers: their registration, heartbeats, fencing and controlled shutdown.
//!
//! Sources: Kafka's `ClusterControlManager`, and `ReplicationControlManager.processBrokerHeartbeat`
//! with the methods that it calls.
//!
//! Differs: controlled shutdown moves partitions in steps of 250, leaders first, so writes do not
//! stall while brokers apply one huge change. Each step waits for a heartbeat that shows the
//! previous one as applied. All remaining partitions move at once after 5 s, after a step that took
//! 1 s (as with Apache Kafka's heartbeats), after a controller change, or when a second broker
//! stops.
//!
//! This is safe because each partition gets the same metadata record as in Kafka, only later. The
//! broker serves the partition until then, and may stop only when all active brokers have read the
//! last step. Meanwhile the controller rejects an ISR that still includes the broker, which only
//! delays that change.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_log::metadata::features::{self, MetadataVersion};
use ottla_log::metadata::image::{
    BrokerRegistration, ConfigResource, PartitionRegistration, TopicImage, directory,
};
use ottla_log::metadata::record::VersionedRecord;
use ottla_tiered_storage::backup::plan::awaits_restore;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::api_error::ApiError;
use super::config_names::{MIN_ISR, UNCLEAN_ELECTION};
use super::configs::{CORDONED_LOG_DIRS, config_record};
use super::operation::EndedBroker;
use super::partition_change::{Election, PartitionChange};
use super::sessions::{BrokerState, HandoverPace};
use super::{Controller, ControllerResult};

/// The number of partitions moved per step of a controlled shutdown.
const PARTITIONS_PER_HANDOVER: usize = 250;

/// The broker whose start or stop triggers leader and ISR changes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BrokerTransition {
    /// This broker leaves the ISR and must not lead.
    pub(super) removed: Option<i32>,
    /// This broker may lead, although the image still shows it as fenced.
    pub(super) added: Option<i32>,
    /// This broker leaves the ISR and the ELR and must not lead.
    pub(super) unclean: Option<i32>,
}

impl BrokerTransition {
    fn removing(id: i32) -> BrokerTransition {
        BrokerTransition {
            removed: Some(id),
            ..BrokerTransition::default()
        }
    }

    fn removes(self, id: i32) -> bool {
        self.removed == Some(id) || self.unclean == Some(id)
    }
}

/// Returns whether the broker is the partition's leader or in its ISR.
pub fn serves(partition: &PartitionRegistration, id: i32) -> bool {
    partition.leader == id || (partition.has_leader() && partition.isr.contains(&id))
}

impl Controller {
    /// Handles BrokerRegistration.
    pub fn register_broker(
        &mut self,
        request: &BrokerRegistrationRequest,
    ) -> ControllerResult<BrokerRegistrationResponse> {
        match self.try_register_broker(request) {
            Ok(outcome) => outcome,
            Err(error) => {
                tracing::warn!(
                    broker = request.broker_id,
                    error = %error.code,
                    reason = ?error.message,
                    "registration refused"
                );
                let error_code = error.code.code();
                ControllerResult::without_records(BrokerRegistrationResponse {
                    error_code,
                    broker_epoch: -1,
                    ..Default::default()
                })
            }
        }
    }

    fn try_register_broker(
        &mut self,
        request: &BrokerRegistrationRequest,
    ) -> Result<ControllerResult<BrokerRegistrationResponse>, ApiError> {
        self.validate_registration(request)?;

        let id = request.broker_id;
        let version = self.metadata_version();
        let mut record = registration_record(request, version);

        let mut records = Vec::new();
        match self.image.cluster.broker(id) {
            Some(existing) if existing.incarnation_id == request.incarnation_id => {
                record.fenced = existing.fenced;
                record.in_controlled_shutdown = existing.in_controlled_shutdown;
                record.broker_epoch = existing.epoch;
            }
            existing => {
                let clean = existing
                    .is_some_and(|existing| existing.epoch == request.previous_broker_epoch);
                self.handle_broker_shutdown(id, clean, &mut records);
                self.mark_replicas_recreated(request, &mut records);
                record.broker_epoch = self.next_offset;
                self.sessions.remove(id);
            }
        }

        let broker_epoch = record.broker_epoch;
        records.push(VersionedRecord::new(
            record,
            version.register_broker_record_version(),
        ));
        Ok(ControllerResult {
            records,
            response: BrokerRegistrationResponse {
                broker_epoch,
                ..Default::default()
            },
        })
    }

    fn validate_registration(&self, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
        let id = request.broker_id;
        if request.cluster_id != self.cluster_id {
            let text = format!(
                "Expected cluster ID {}, but got cluster ID {}",
                self.cluster_id, request.cluster_id
            );
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, text));
        }

        let existing = self.image.cluster.broker(id);
        let is_other_process =
            existing.is_some_and(|existing| existing.incarnation_id != request.incarnation_id);
        if is_other_process && self.sessions.is_valid(id, self.now_ms) {
            let text = "Another broker is registered with that broker id. If the broker was \
                        recently restarted this should self-resolve once the heartbeat manager \
                        expires the broker's session.";
            return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, text));
        }

        if request.is_migrating_zk_broker {
            let text = "Controller does not support registering ZK brokers.";
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text));
        }

        // Differs: Kafka has no backup restore. ottla uses this error code only for this case.
        if awaits_restore(&self.image, id, request.previous_broker_epoch) {
            let text =
                "The cluster was restored and this broker was not. Run 'ottla restore' on it.";
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text));
        }

        if self.metadata_version().has_directories() {
            self.validate_directories(id, &request.log_dirs)?;
        }

        self.validate_features(&request.features)
    }

    fn validate_directories(&self, id: i32, directories: &[Uuid]) -> Result<(), ApiError> {
        let invalid = |text: String| Err(ApiError::new(ErrorCode::InvalidRegistration, text));
        if directories.is_empty() {
            return invalid("No directories specified in request".to_owned());
        }

        if directories
            .iter()
            .any(|&directory| directory::is_reserved(directory))
        {
            return invalid("Reserved directory ID in request".to_owned());
        }

        let mut sorted = directories.to_vec();
        sorted.sort_unstable();
        if sorted.windows(2).any(|pair| pair[0] == pair[1]) {
            return invalid("Duplicate directory ID in request".to_owned());
        }

        for other in self
            .image
            .cluster
            .brokers
            .values()
            .filter(|broker| broker.id != id)
        {
            if let Some(shared) = directories
                .iter()
                .find(|directory| other.directories.contains(directory))
            {
                return invalid(format!(
                    "Broker {} is already registered with directory {shared}",
                    other.id
                ));
            }
        }

        Ok(())
    }

    /// Checks that the broker supports the finalized level of every feature.
    fn validate_features(
        &self,
        offered: &[broker_registration_request::Feature],
    ) -> Result<(), ApiError> {
        let features = &self.image.features;
        let offered: BTreeMap<&str, (i16, i16)> = offered
            .iter()
            .map(|feature| {
                (
                    feature.name.as_str(),
                    (feature.min_supported_version, feature.max_supported_version),
                )
            })
            .collect();

        if !offered.contains_key(features::METADATA_VERSION) {
            let text = format!(
                "Request features do not contain '{}'",
                features::METADATA_VERSION
            );
            return Err(ApiError::new(ErrorCode::InvalidRegistration, text));
        }

        let finalized = features
            .finalized
            .iter()
            .map(|(name, &level)| (name.as_str(), level));
        let metadata_version = (features::METADATA_VERSION, self.metadata_version().0);
        // The level of a feature that is not finalized is 0.
        let not_finalized = offered
            .keys()
            .filter(|&&name| {
                name != features::METADATA_VERSION && !features.finalized.contains_key(name)
            })
            .map(|&name| (name, 0));

        for (name, level) in finalized.chain([metadata_version]).chain(not_finalized) {
            let (min, max) = offered.get(name).copied().unwrap_or((0, 0));
            if level < min || level > max {
                let text = format!(
                    "Unable to register because the broker does not support finalized version \
                     {level} of {name}. The broker wants a version between {min} and {max}, \
                     inclusive."
                );
                return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
            }
        }

        Ok(())
    }

    /// Handles UnregisterBroker.
    pub fn unregister_broker(
        &mut self,
        request: &UnregisterBrokerRequest,
    ) -> ControllerResult<UnregisterBrokerResponse> {
        let id = request.broker_id;
        let Some(broker) = self.image.cluster.broker(id).cloned() else {
            return ControllerResult::without_records(UnregisterBrokerResponse {
                error_code: ErrorCode::BrokerIdNotRegistered.code(),
                error_message: Some(format!("Broker ID {id} is not currently registered")),
                ..Default::default()
            });
        };

        let mut records = Vec::new();
        let removed = BrokerTransition::removing(id);
        self.move_leaders(removed, &mut records, |partition| {
            partition.isr.contains(&id)
        });
        self.move_leaders(removed, &mut records, |partition| {
            partition.elr.contains(&id)
        });

        let record = UnregisterBrokerRecord {
            broker_id: id,
            broker_epoch: broker.epoch,
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 0));

        // Differs: in Kafka, the next broker with this id inherits the cordon of a drained one.
        let resource = ConfigResource::broker(id);
        let cordoned = self.image.configs.value(&resource, CORDONED_LOG_DIRS);
        if cordoned.is_some_and(|dirs| dirs.trim() == "*") {
            records.push(config_record(&resource, CORDONED_LOG_DIRS, None));
        }

        ControllerResult {
            records,
            response: UnregisterBrokerResponse::default(),
        }
    }

    /// Handles ControllerRegistration, which reports a controller's endpoints and features.
    pub fn register_controller(
        &mut self,
        request: &ControllerRegistrationRequest,
    ) -> ControllerResult<ControllerRegistrationResponse> {
        if !self.metadata_version().has_controller_registration() {
            return ControllerResult::without_records(ControllerRegistrationResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                error_message: Some(
                    "The current MetadataVersion is too old to support controller registrations."
                        .to_owned(),
                ),
                ..Default::default()
            });
        }

        let end_points = request.listeners.iter().map(|listener| {
            register_controller_record::ControllerEndpoint {
                name: listener.name.clone(),
                host: listener.host.clone(),
                port: listener.port,
                security_protocol: listener.security_protocol,
                ..Default::default()
            }
        });

        let features =
            request
                .features
                .iter()
                .map(|feature| register_controller_record::ControllerFeature {
                    name: feature.name.clone(),
                    min_supported_version: feature.min_supported_version,
                    max_supported_version: feature.max_supported_version,
                    ..Default::default()
                });

        let record = RegisterControllerRecord {
            controller_id: request.controller_id,
            incarnation_id: request.incarnation_id,
            end_points: end_points.collect(),
            features: features.collect(),
            ..Default::default()
        };

        ControllerResult {
            records: vec![VersionedRecord::new(record, 0)],
            response: ControllerRegistrationResponse::default(),
        }
    }

    /// Handles UnregisterController. A running controller will register again.
    pub(super) fn unregister_controller(
        &self,
        request: &UnregisterControllerRequest,
    ) -> ControllerResult<UnregisterControllerResponse> {
        let refuse = |error_code: i16, text: &str| {
            ControllerResult::without_records(UnregisterControllerResponse {
                error_code,
                error_message: Some(text.to_owned()),
                ..Default::default()
            })
        };

        let controller_id = request.controller_id;
        if controller_id == self.node_id {
            let text = "Controller cannot unregister itself while it is active.";
            return refuse(ErrorCode::InvalidRequest.code(), text);
        }
        if !self.metadata_version().has_controller_unregistration() {
            let text =
                "The current MetadataVersion is too old to support controller unregistration.";
            return refuse(ErrorCode::UnsupportedVersion.code(), text);
        }
        if !self.image.cluster.controllers.contains_key(&controller_id) {
            let text = format!("Controller ID {controller_id} is not currently registered.");
            return refuse(ErrorCode::ControllerIdNotRegistered.code(), &text);
        }

        let record = UnregisterControllerRecord {
            controller_id,
            ..Default::default()
        };
        ControllerResult {
            records: vec![VersionedRecord::new(record, 0)],
            response: UnregisterControllerResponse::default(),
        }
    }

    /// Handles BrokerHeartbeat.
    pub fn heartbeat(
        &mut self,
        request: &BrokerHeartbeatRequest,
    ) -> ControllerResult<BrokerHeartbeatResponse> {
        let id = request.broker_id;
        let Some(broker) = self.broker_with_epoch(id, request.broker_epoch).cloned() else {
            // A broker that is still loading its logs sends heartbeats without an epoch.
            if request.broker_epoch < 0 && self.image.cluster.broker(id).is_some() {
                self.expect_reports(id);
            }

            let error_code = ErrorCode::StaleBrokerEpoch.code();
            return ControllerResult::without_records(BrokerHeartbeatResponse {
                error_code,
                ..Default::default()
            });
        };

        let registered_at = self
            .registration_offsets
            .get(&id)
            .copied()
            .unwrap_or(i64::MAX);
        let caught_up = request.current_metadata_offset >= registered_at;
        let state = self.sessions.state(id);
        let next = self.next_broker_state(state, request, caught_up);
        let mut records = Vec::new();

        // The broker is catching up. Only Apache Kafka's ask to stay fenced, and they never report.
        if next == BrokerState::Fenced && !request.want_fence {
            self.expect_reports(id);
        }

        // Partitions may remain after earlier steps or a controller failover.
        let is_due = state != next
            || (next == BrokerState::ControlledShutdown && self.serves_more_than(id, 0));
        if is_due {
            match next {
                BrokerState::Fenced | BrokerState::ShutdownNow => {
                    self.handle_broker_fenced(id, broker.epoch, &mut records)
                }
                BrokerState::Unfenced => {
                    self.handle_broker_unfenced(id, broker.epoch, &mut records)
                }
                BrokerState::ControlledShutdown => {
                    let handover_pace = self.sessions.handover_pace(
                        id,
                        request.current_metadata_offset,
                        self.now_ms,
                    );
                    self.handle_controlled_shutdown(id, broker.epoch, handover_pace, &mut records);
                }
            }
        }

        self.sessions
            .touch(id, request.current_metadata_offset, self.now_ms);

        if next == BrokerState::ControlledShutdown && !records.is_empty() {
            let end_offset = self.next_offset + records.len() as i64;
            self.sessions
                .update_controlled_shutdown_offset(id, end_offset - 1);
        }

        // Differs: Kafka keeps a stopped broker's session, which blocks a restart until it expires.
        if next == BrokerState::ShutdownNow {
            self.sessions.expire(id);
        }

        self.handle_reported_directories(&broker, request, &mut records);

        let response = BrokerHeartbeatResponse {
            is_caught_up: caught_up,
            is_fenced: next.fenced(),
            should_shut_down: next == BrokerState::ShutdownNow,
            ..Default::default()
        };
        ControllerResult { records, response }
    }

    /// Adds the records for the log directories that a heartbeat reports as offline or cordoned.
    fn handle_reported_directories(
        &self,
        broker: &BrokerRegistration,
        request: &BrokerHeartbeatRequest,
        records: &mut Vec<VersionedRecord>,
    ) {
        if self.metadata_version().has_directories() {
            self.handle_offline_directories(broker, &request.offline_log_dirs, records);
        }

        if self.metadata_version().has_cordoned_directories()
            && let Some(cordoned) = &request.cordoned_log_dirs
            && broker.cordoned_directories.as_ref() != Some(cordoned)
        {
            let record = BrokerRegistrationChangeRecord {
                broker_id: broker.id,
                broker_epoch: broker.epoch,
                cordoned_log_dirs: Some(cordoned.clone()),
                ..Default::default()
            };
            records.push(VersionedRecord::new(record, 3));
        }
    }

    fn next_broker_state(
        &self,
        state: BrokerState,
        request: &BrokerHeartbeatRequest,
        caught_up: bool,
    ) -> BrokerState {
        let id = request.broker_id;
        match state {
            BrokerState::Fenced if request.want_shut_down => BrokerState::ShutdownNow,
            BrokerState::Fenced if !request.want_fence && caught_up => BrokerState::Unfenced,
            BrokerState::Fenced => BrokerState::Fenced,
            BrokerState::Unfenced if request.want_shut_down => {
                let needs_handover = !request.want_fence
                    && (self.leads_anything(id) || self.can_hand_over_gradually(id));
                if needs_handover {
                    BrokerState::ControlledShutdown
                } else {
                    BrokerState::ShutdownNow
                }
            }
            BrokerState::Unfenced if request.want_fence => BrokerState::Fenced,
            BrokerState::Unfenced => BrokerState::Unfenced,
            BrokerState::ControlledShutdown
                if self.serves_more_than(id, 0) || !self.sessions.may_finish_shutdown(id) =>
            {
                BrokerState::ControlledShutdown
            }
            BrokerState::ControlledShutdown | BrokerState::ShutdownNow => BrokerState::ShutdownNow,
        }
    }

    fn leads_anything(&self, id: i32) -> bool {
        self.image.topics.iter().any(|topic| {
            topic
                .partitions
                .values()
                .any(|partition| partition.leader == id)
        })
    }

    /// Returns whether the broker [`serves`] more than `count` partitions.
    fn serves_more_than(&self, id: i32, count: usize) -> bool {
        let partitions = self
            .image
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.values());
        partitions
            .filter(|partition| serves(partition, id))
            .nth(count)
            .is_some()
    }

    /// A gradual handover helps only if other brokers are active and none is stopping.
    fn can_hand_over_gradually(&self, id: i32) -> bool {
        let others = || {
            self.image
                .cluster
                .brokers
                .values()
                .filter(|broker| broker.id != id && !broker.fenced)
        };
        others().next().is_some()
            && others().all(|broker| broker.is_active())
            && self.serves_more_than(id, PARTITIONS_PER_HANDOVER)
    }

    /// Fences one broker whose session has expired, and returns its id.
    pub fn fence_stale_broker(&mut self) -> ControllerResult<Option<i32>> {
        let Some(id) = self.sessions.stale(self.now_ms) else {
            return ControllerResult::without_records(None);
        };
        let Some(broker) = self.image.cluster.broker(id).cloned() else {
            return ControllerResult::without_records(None);
        };
        let mut records = Vec::new();
        self.handle_broker_fenced(id, broker.epoch, &mut records);
        ControllerResult {
            records,
            response: Some(id),
        }
    }

    /// Ends the session of a broker whose process is known to have exited.
    pub fn expire_session(&mut self, id: i32) {
        self.sessions.expire(id);
    }

    /// Ends the session of a broker and fences it.
    pub fn end_session(&mut self, ended: EndedBroker) -> ControllerResult<ErrorCode> {
        let is_ended_process = |epoch: i64| ended.broker_epoch.is_none_or(|ended| ended == epoch);
        let Some(broker) = self
            .image
            .cluster
            .broker(ended.broker_id)
            .filter(|broker| is_ended_process(broker.epoch))
            .cloned()
        else {
            return ControllerResult::without_records(ErrorCode::StaleBrokerEpoch);
        };

        self.sessions.expire(broker.id);
        let mut records = Vec::new();
        if !broker.fenced {
            self.handle_broker_fenced(broker.id, broker.epoch, &mut records);
        }
        ControllerResult {
            records,
            response: ErrorCode::None,
        }
    }

    fn handle_broker_fenced(&self, id: i32, epoch: i64, records: &mut Vec<VersionedRecord>) {
        let removed = BrokerTransition::removing(id);
        self.move_leaders(removed, records, |partition| partition.isr.contains(&id));
        let record = BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch: epoch,
            fenced: 1,
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 0));
    }

    fn handle_broker_unfenced(&self, id: i32, epoch: i64, records: &mut Vec<VersionedRecord>) {
        let record = BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch: epoch,
            fenced: -1,
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 0));
        let added = BrokerTransition {
            added: Some(id),
            ..BrokerTransition::default()
        };
        self.move_leaders(added, records, |partition| !partition.has_leader());
    }

    /// Returns the elections missed if the previous controller failed during an unfencing.
    ///
    /// Differs: Kafka leaves these partitions without a leader until the next broker is unfenced.
    pub fn missed_election_records(&self) -> Vec<VersionedRecord> {
        let mut records = Vec::new();
        self.move_leaders(BrokerTransition::default(), &mut records, |partition| {
            !partition.has_leader()
        });
        records
    }

    fn handle_controlled_shutdown(
        &self,
        id: i32,
        epoch: i64,
        handover_pace: HandoverPace,
        records: &mut Vec<VersionedRecord>,
    ) {
        let broker = self.image.cluster.broker(id);
        if !broker.is_some_and(|broker| broker.in_controlled_shutdown) {
            let record = BrokerRegistrationChangeRecord {
                broker_id: id,
                broker_epoch: epoch,
                in_controlled_shutdown: 1,
                ..Default::default()
            };
            records.push(VersionedRecord::new(record, 1));
        }

        let removed = BrokerTransition::removing(id);
        if handover_pace == HandoverPace::All || !self.can_hand_over_gradually(id) {
            self.move_leaders(removed, records, |partition| partition.isr.contains(&id));
        } else if handover_pace == HandoverPace::Step {
            // Move leaderships first, because they cause the most downtime if the broker is killed.
            let leads = self.leads_anything(id);
            let mut moved = 0;
            self.move_leaders(removed, records, |partition| {
                if moved >= PARTITIONS_PER_HANDOVER {
                    return false;
                }

                let is_affected = if leads {
                    partition.leader == id
                } else {
                    serves(partition, id)
                };
                if is_affected {
                    moved += 1;
                }
                is_affected
            });
        }
    }

    /// Handles the shutdown of a re-registering broker's previous incarnation. An unclean shutdown
    /// may have lost unflushed records, so its replicas also leave the ELR.
    fn handle_broker_shutdown(&self, id: i32, clean: bool, records: &mut Vec<VersionedRecord>) {
        if self.elr_enabled() && !clean {
            let unclean = BrokerTransition {
                unclean: Some(id),
                ..BrokerTransition::default()
            };
            self.move_leaders(unclean, records, |partition| partition.isr.contains(&id));
            self.move_leaders(unclean, records, |partition| partition.elr.contains(&id));
        } else {
            let removed = BrokerTransition::removing(id);
            self.move_leaders(removed, records, |partition| partition.isr.contains(&id));
        }
    }

    fn handle_offline_directories(
        &self,
        broker: &BrokerRegistration,
        offline: &[Uuid],
        records: &mut Vec<VersionedRecord>,
    ) {
        let newly_offline: Vec<Uuid> = broker
            .directories
            .iter()
            .copied()
            .filter(|id| offline.contains(id))
            .collect();
        if newly_offline.is_empty() {
            return;
        }

        let id = broker.id;
        let removed = BrokerTransition::removing(id);
        self.move_leaders(removed, records, |partition| {
            partition
                .directory(id)
                .is_some_and(|dir| newly_offline.contains(&dir))
        });

        let record = BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch: broker.epoch,
            log_dirs: broker
                .directories
                .iter()
                .copied()
                .filter(|id| !offline.contains(id))
                .collect(),
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 2));
    }

    /// Adds the leader and ISR changes that `transition` causes in the `affected` partitions.
    pub(super) fn move_leaders(
        &self,
        transition: BrokerTransition,
        records: &mut Vec<VersionedRecord>,
        mut affected: impl FnMut(&PartitionRegistration) -> bool,
    ) {
        for topic in self.image.topics.iter() {
            // Load each topic's configs lazily, at most once.
            let mut configs = None;
            for (&index, partition) in topic.partitions.iter() {
                if !affected(partition) {
                    continue;
                }

                let (min_isr, election) = *configs.get_or_insert_with(|| {
                    let allows_unclean = self.allows_unclean_election(&topic.name);
                    (self.min_isr(topic), Election::for_topic(allows_unclean))
                });
                let acceptable = |id: i32| {
                    let is_active =
                        transition.added == Some(id) || self.image.cluster.is_active(id);
                    is_active && !transition.removes(id) && self.has_online_replica(partition, id)
                };
                let default_directory = |id: i32| self.default_directory(id);

                let mut change = self.partition_change_builder(
                    topic,
                    index,
                    partition,
                    &acceptable,
                    &default_directory,
                    min_isr,
                );
                change.election = election;
                change.target_isr.retain(|&id| !transition.removes(id));
                change.unclean_shutdown.extend(transition.unclean);
                records.extend(change.build());
            }
        }
    }

    /// Returns a change whose targets are the partition's current state.
    pub(super) fn partition_change_builder<'a>(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &'a PartitionRegistration,
        is_acceptable_leader: &'a dyn Fn(i32) -> bool,
        default_directory: &'a dyn Fn(i32) -> Uuid,
        min_isr: usize,
    ) -> PartitionChange<'a> {
        PartitionChange {
            partition,
            topic_id: topic.id,
            partition_id: index,
            is_acceptable_leader,
            default_directory,
            metadata_version: self.metadata_version(),
            min_isr,
            elr_enabled: self.elr_enabled(),
            election: Election::Online,
            target_isr: partition.isr.clone(),
            target_replicas: partition.replicas.clone(),
            target_removing: partition.removing_replicas.clone(),
            target_adding: partition.adding_replicas.clone(),
            target_recovery_state: partition.leader_recovery_state,
            target_directory: None,
            unclean_shutdown: Vec::new(),
        }
    }

    /// Returns whether a broker is active and its replica's directory is online.
    pub(super) fn can_lead(&self, partition: &PartitionRegistration, id: i32) -> bool {
        self.image.cluster.is_active(id) && self.has_online_replica(partition, id)
    }

    pub(super) fn has_online_replica(&self, partition: &PartitionRegistration, id: i32) -> bool {
        let Some(directory) = partition.directory(id) else {
            return false;
        };
        self.image
            .cluster
            .broker(id)
            .is_some_and(|broker| broker.has_online_directory(directory))
    }

    /// Returns the topic's `min.insync.replicas`, but at most its replication factor.
    pub(super) fn min_isr(&self, topic: &Arc<TopicImage>) -> usize {
        let configured = self
            .topic_config(&topic.name, MIN_ISR)
            .and_then(|value| value.parse().ok())
            .unwrap_or(1);
        let replication_factor = topic
            .partition(0)
            .map_or(usize::MAX, |partition| partition.replicas.len());
        replication_factor.min(configured)
    }

    pub(super) fn allows_unclean_election(&self, topic: &str) -> bool {
        self.topic_config(topic, UNCLEAN_ELECTION)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

/// Returns the record for a broker's registration, without its epoch and state.
fn registration_record(
    request: &BrokerRegistrationRequest,
    version: MetadataVersion,
) -> RegisterBrokerRecord {
    let end_points =
        request
            .listeners
            .iter()
            .map(|listener| register_broker_record::BrokerEndpoint {
                name: listener.name.clone(),
                host: listener.host.clone(),
                port: listener.port,
                security_protocol: listener.security_protocol,
                ..Default::default()
            });
    let features = request
        .features
        .iter()
        .map(|feature| register_broker_record::BrokerFeature {
            name: feature.name.clone(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
            ..Default::default()
        });
    let log_dirs = if version.has_directories() {
        request.log_dirs.clone()
    } else {
        Vec::new()
    };

    RegisterBrokerRecord {
        broker_id: request.broker_id,
        incarnation_id: request.incarnation_id,
        rack: request.rack.clone(),
        end_points: end_points.collect(),
        features: features.collect(),
        log_dirs,
        ..Default::default()
    }
}
