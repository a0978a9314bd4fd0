//! Summarizes metadata records as a count and a few examples for each kind of change.
//!
//! Invariant: a summary never contains passwords, keys, salts or values of unknown configs.

use std::collections::BTreeMap;
use std::fmt::Arguments;

use ottla_log::metadata::config;
use ottla_log::metadata::image::{
    AccessControlEntry, ConfigResourceType, MetadataImage, NO_LEADER, PartitionRegistration,
};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::settings;
use ottla_wire::common::errors::pluralize;
use ottla_wire::common::scram::Mechanism;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use ottla_wire::protocol::messages::{
    AccessControlEntryRecord, BrokerRegistrationChangeRecord, ClientQuotaRecord, ConfigRecord,
    FeatureLevelRecord, PartitionChangeRecord, RegisterBrokerRecord,
};
use ottla_wire::protocol::user_store::is_marker;

use crate::validation_backup;

/// The maximum number of partitions listed for each kind of change.
const MAX_LISTED_PARTITIONS: usize = 3;
/// The maximum number of other items (topics, configs, ACLs) listed for each kind of change.
const MAX_LISTED_ITEMS: usize = 20;
/// An example is truncated after this many bytes. A list of throttled replicas can have megabytes.
const MAX_EXAMPLE_BYTES: usize = 300;

macro_rules! change_kinds {
    ($($name:ident $words:literal,)*) => {
        /// The kinds of change, in log line order. From `BeganMove` on they concern partitions.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum ChangeKind {
            $($name,)*
        }

        /// The log text for each [`ChangeKind`].
        pub(crate) const WORDS: &[&str] = &[$($words,)*];
    };
}

change_kinds! {
    RegisteredController "registered controller",
    UnregisteredController "unregistered controller",
    Registered "registered broker",
    Unfenced "unfenced broker",
    BeganShutdown "began the controlled shutdown of broker",
    Fenced "fenced broker",
    Unregistered "unregistered broker",
    FailedDirectory "gave up the log directory",
    Cordoned "cordoned the log directory",
    Uncordoned "reopened the log directory",
    CreatedTopic "created topic",
    GrewTopic "grew topic",
    DeletedTopic "deleted topic",
    ChangedFeature "changed the feature",
    SetConfig "set the config",
    RemovedConfig "removed the config",
    ClearedElr "cleared the eligible leader replicas of",
    SetQuota "set the quota",
    RemovedQuota "removed the quota",
    CreatedAcl "created the ACL",
    DeletedAcl "deleted the ACL",
    SetPassword "set the password of",
    RemovedPassword "removed the password of",
    IssuedToken "issued the delegation token",
    ChangedToken "changed the expiry of the delegation token",
    RemovedToken "removed the delegation token",
    BeganMove "began to move",
    CancelledMove "cancelled the move of",
    FinishedMove "finished the move of",
    Offline "found no leader for",
    ElectedUnclean "elected an unclean leader for",
    Elected "elected a leader for",
    ShrankIsr "shrank the ISR of",
    ExpandedIsr "expanded the ISR of",
}

impl ChangeKind {
    fn concerns_partitions(self) -> bool {
        self >= ChangeKind::BeganMove
    }
}

/// The partitions that a decision adds to one topic.
#[derive(Clone, Copy, Default)]
struct NewPartitions {
    count: usize,
    replication_factor: usize,
}

/// The codes of the SCRAM mechanisms that a decision changes for one user.
#[derive(Default)]
struct ChangedMechanisms {
    set: Vec<i8>,
    removed: Vec<i8>,
}

#[derive(Default)]
struct ChangeTally {
    count: usize,
    examples: Vec<String>,
}

#[derive(Default)]
pub(super) struct ChangeSummary {
    tallies: BTreeMap<ChangeKind, ChangeTally>,
    /// The number of partitions that are created, changed or deleted.
    pub(super) partitions: usize,
}

impl ChangeSummary {
    /// Summarizes `records`, or returns `None` if there is nothing to log. `is_from_leader` means
    /// that partition leaders requested the ISRs, so new members are known to be caught up.
    pub(super) fn from_records(
        image: &MetadataImage,
        records: &[VersionedRecord],
        is_from_leader: bool,
    ) -> Option<ChangeSummary> {
        let mut summary = ChangeSummary::default();
        let mut added: BTreeMap<Uuid, NewPartitions> = BTreeMap::new();
        let mut users: BTreeMap<&str, ChangedMechanisms> = BTreeMap::new();
        for record in records {
            match &record.record {
                MetadataRecord::UserScramCredential(user) => {
                    let mechanisms = users.entry(&user.name).or_default();
                    mechanisms.set.push(user.mechanism);
                }
                MetadataRecord::RemoveUserScramCredential(user) => {
                    let mechanisms = users.entry(&user.name).or_default();
                    mechanisms.removed.push(user.mechanism);
                }
                MetadataRecord::Partition(partition) => {
                    let new = added.entry(partition.topic_id).or_insert(NewPartitions {
                        count: 0,
                        replication_factor: partition.replicas.len(),
                    });
                    new.count += 1;
                }
                MetadataRecord::PartitionChange(change) => {
                    summary.change_partition(image, change, is_from_leader)
                }
                other => summary.add_record(image, other),
            }
        }

        for (user, mechanisms) in users.iter().filter(|(user, _)| !is_marker(user)) {
            if mechanisms.set.is_empty() {
                summary.change_password(ChangeKind::RemovedPassword, user, &mechanisms.removed);
            } else {
                summary.change_password(ChangeKind::SetPassword, user, &mechanisms.set);
            }
        }

        summary.add_new_partitions(image, records, &added);
        (!summary.tallies.is_empty()).then_some(summary)
    }

    /// Counts the topics that `records` create, and the existing ones that get more partitions.
    fn add_new_partitions(
        &mut self,
        image: &MetadataImage,
        records: &[VersionedRecord],
        added: &BTreeMap<Uuid, NewPartitions>,
    ) {
        for record in records {
            if let MetadataRecord::Topic(topic) = &record.record {
                let new = added.get(&topic.topic_id).copied().unwrap_or_default();
                let name = &topic.name;
                let count = pluralize(new.count, "partition");
                let replicas = new.replication_factor;
                self.add(
                    ChangeKind::CreatedTopic,
                    format_args!("{name} with {count} and replication factor {replicas}"),
                );
            }
        }

        for (&id, new) in added {
            self.partitions += new.count;
            if let Some(topic) = image.topics.topic_by_id(id) {
                let before = topic.partition_count();
                let after = before + new.count;
                self.add(
                    ChangeKind::GrewTopic,
                    format_args!("{} from {before} to {after} partitions", topic.name),
                );
            }
        }
    }

    pub(super) fn has(&self, change_kind: ChangeKind) -> bool {
        self.tallies.contains_key(&change_kind)
    }

    pub(super) fn text(&self) -> String {
        let mut clauses = Vec::new();
        for (&change_kind, ChangeTally { count, examples }) in &self.tallies {
            let words = WORDS[change_kind as usize];
            let mut named = examples.join(", ");
            if *count > examples.len() {
                named = format!("{named} and {} more", count - examples.len());
            }
            clauses.push(if change_kind.concerns_partitions() {
                format!("{words} {} ({named})", pluralize(count, "partition"))
            } else {
                format!("{words} {named}")
            });
        }
        clauses.join("; ")
    }

    /// Counts a change. Only the first few examples are formatted.
    fn add(&mut self, change_kind: ChangeKind, example: Arguments<'_>) {
        let tally = self.tallies.entry(change_kind).or_default();
        tally.count += 1;
        let limit = if change_kind.concerns_partitions() {
            MAX_LISTED_PARTITIONS
        } else {
            MAX_LISTED_ITEMS
        };
        if tally.count <= limit {
            let mut example = example.to_string();
            if example.len() > MAX_EXAMPLE_BYTES {
                example.truncate(example.floor_char_boundary(MAX_EXAMPLE_BYTES));
                example.push_str("...");
            }
            tally.examples.push(example);
        }
    }

    /// Counts a record that stands for one change by itself.
    fn add_record(&mut self, image: &MetadataImage, record: &MetadataRecord) {
        match record {
            MetadataRecord::RegisterController(controller) => self.add(
                ChangeKind::RegisteredController,
                format_args!("{}", controller.controller_id),
            ),
            MetadataRecord::RegisterBroker(broker) => self.register_broker(broker),
            MetadataRecord::BrokerRegistrationChange(change) => self.change_broker(image, change),
            MetadataRecord::UnregisterBroker(broker) => self.add(
                ChangeKind::Unregistered,
                format_args!("{}", broker.broker_id),
            ),
            MetadataRecord::RemoveTopic(removed) => self.delete_topic(image, removed.topic_id),
            MetadataRecord::FeatureLevel(feature) => self.change_feature(image, feature),
            MetadataRecord::Config(change) if validation_backup::is_backup_record(change) => {}
            MetadataRecord::Config(change) => self.change_config(change),
            MetadataRecord::ClearElr(cleared) if cleared.topic_name.is_empty() => {
                self.add(ChangeKind::ClearedElr, format_args!("all topics"))
            }
            MetadataRecord::ClearElr(cleared) => self.add(
                ChangeKind::ClearedElr,
                format_args!("topic {}", cleared.topic_name),
            ),
            MetadataRecord::ClientQuota(change) => self.change_quota(change),
            MetadataRecord::AccessControlEntry(record) => self.create_acl(record),
            MetadataRecord::RemoveAccessControlEntry(removed) => {
                if let Some(entry) = image.acls.entries.get(&removed.id) {
                    self.change_acl(ChangeKind::DeletedAcl, entry);
                }
            }
            MetadataRecord::DelegationToken(token) => {
                let is_known = image.delegation_tokens.tokens.contains_key(&token.token_id);
                let change_kind = if is_known {
                    ChangeKind::ChangedToken
                } else {
                    ChangeKind::IssuedToken
                };
                self.add(
                    change_kind,
                    format_args!("{} of {}", token.token_id, token.owner),
                );
            }
            MetadataRecord::RemoveDelegationToken(token) => {
                self.add(ChangeKind::RemovedToken, format_args!("{}", token.token_id))
            }
            MetadataRecord::UnregisterController(controller) => {
                self.add(
                    ChangeKind::UnregisteredController,
                    format_args!("{}", controller.controller_id),
                );
            }
            MetadataRecord::NoOp(_) => {}
            // The caller aggregates the records of users, topics and partitions.
            MetadataRecord::UserScramCredential(_)
            | MetadataRecord::RemoveUserScramCredential(_)
            | MetadataRecord::Topic(_)
            | MetadataRecord::Partition(_)
            | MetadataRecord::PartitionChange(_) => {}
            // Bookkeeping and legacy records are not logged.
            MetadataRecord::ProducerIds(_)
            | MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_)
            | MetadataRecord::AbortTransaction(_)
            | MetadataRecord::FenceBroker(_)
            | MetadataRecord::UnfenceBroker(_)
            | MetadataRecord::ZkMigrationState(_) => {}
        }
    }

    fn register_broker(&mut self, broker: &RegisterBrokerRecord) {
        let addresses: Vec<String> = broker
            .end_points
            .iter()
            .map(|endpoint| format!("{}://{}:{}", endpoint.name, endpoint.host, endpoint.port))
            .collect();
        self.add(
            ChangeKind::Registered,
            format_args!(
                "{} with epoch {} at [{}]",
                broker.broker_id,
                broker.broker_epoch,
                addresses.join(", ")
            ),
        );
    }

    fn delete_topic(&mut self, image: &MetadataImage, topic_id: Uuid) {
        let Some(topic) = image.topics.topic_by_id(topic_id) else {
            return;
        };
        self.partitions += topic.partition_count();
        let count = pluralize(topic.partition_count(), "partition");
        self.add(
            ChangeKind::DeletedTopic,
            format_args!("{} with {count}", topic.name),
        );
    }

    fn change_feature(&mut self, image: &MetadataImage, feature: &FeatureLevelRecord) {
        let name = &feature.name;
        let before = image.features.level(name);
        let after = feature.feature_level;
        if before != after {
            self.add(
                ChangeKind::ChangedFeature,
                format_args!("{name} from {before} to {after}"),
            );
        }
    }

    fn change_broker(&mut self, image: &MetadataImage, change: &BrokerRegistrationChangeRecord) {
        let id = change.broker_id;
        let Some(broker) = image.cluster.broker(id) else {
            return;
        };

        // The record has 1 to fence the broker, -1 to unfence it, and 0 for no change.
        match (change.fenced, broker.fenced) {
            (1, false) => self.add(ChangeKind::Fenced, format_args!("{id}")),
            (-1, true) => self.add(ChangeKind::Unfenced, format_args!("{id}")),
            _ => {}
        }

        if change.in_controlled_shutdown == 1 {
            self.add(ChangeKind::BeganShutdown, format_args!("{id}"));
        }

        // An empty list means that the directories are unchanged.
        if !change.log_dirs.is_empty() {
            self.add_directories(
                ChangeKind::FailedDirectory,
                id,
                &broker.directories,
                &change.log_dirs,
            );
        }

        if let Some(after) = &change.cordoned_log_dirs {
            let before = broker.cordoned_directories.as_deref().unwrap_or_default();
            self.add_directories(ChangeKind::Cordoned, id, after, before);
            self.add_directories(ChangeKind::Uncordoned, id, before, after);
        }
    }

    fn add_directories(
        &mut self,
        change_kind: ChangeKind,
        broker_id: i32,
        directories: &[Uuid],
        except: &[Uuid],
    ) {
        for directory in directories
            .iter()
            .filter(|directory| !except.contains(directory))
        {
            self.add(
                change_kind,
                format_args!("{directory} of broker {broker_id}"),
            );
        }
    }

    fn change_config(&mut self, change: &ConfigRecord) {
        let name = change.name.as_str();
        let resource = change.resource_name.as_str();
        let (kind, definition) = match ConfigResourceType::from_code(change.resource_type) {
            Some(ConfigResourceType::Topic) => ("topic ", config::topic().get(name)),
            Some(ConfigResourceType::Group) => ("group ", config::group().get(name)),
            Some(ConfigResourceType::ClientMetrics) => {
                ("client metrics ", config::client_metrics().get(name))
            }
            _ => {
                let kind = if resource.is_empty() {
                    "all brokers"
                } else {
                    "broker "
                };
                let definition = settings::get(name)
                    .filter(|setting| !setting.is_hidden)
                    .map(|setting| &setting.definition);
                (kind, definition)
            }
        };

        let Some(value) = &change.value else {
            return self.add(
                ChangeKind::RemovedConfig,
                format_args!("{name} of {kind}{resource}"),
            );
        };

        let may_be_shown = definition.is_some_and(|definition| !definition.is_sensitive());
        let value = if may_be_shown {
            value.as_str()
        } else {
            "[hidden]"
        };

        // The value comes last, because a long one is truncated.
        self.add(
            ChangeKind::SetConfig,
            format_args!("{name} of {kind}{resource} to {value}"),
        );
    }

    fn change_quota(&mut self, change: &ClientQuotaRecord) {
        let parts = change.entity.iter().map(|part| {
            format!(
                "{}={}",
                part.entity_type,
                part.entity_name.as_deref().unwrap_or("<default>")
            )
        });
        let key = &change.key;
        let entity = parts.collect::<Vec<_>>().join(" ");
        if change.remove {
            self.add(ChangeKind::RemovedQuota, format_args!("{key} of {entity}"));
        } else {
            self.add(
                ChangeKind::SetQuota,
                format_args!("{key} of {entity} to {}", change.value),
            );
        }
    }

    fn create_acl(&mut self, record: &AccessControlEntryRecord) {
        let entry = AccessControlEntry {
            id: record.id,
            resource_type: record.resource_type,
            resource_name: record.resource_name.clone(),
            pattern_type: record.pattern_type,
            principal: record.principal.clone(),
            host: record.host.clone(),
            operation: record.operation,
            permission_type: record.permission_type,
        };
        self.change_acl(ChangeKind::CreatedAcl, &entry);
    }

    fn change_acl(&mut self, change_kind: ChangeKind, acl: &AccessControlEntry) {
        let permission = AclPermissionType::from_code(acl.permission_type);
        let principal = acl.principal.escape_debug();
        let host = acl.host.escape_debug();
        let operation = AclOperation::from_code(acl.operation);
        let type_ = ResourceType::from_code(acl.resource_type);
        let pattern = PatternType::from_code(acl.pattern_type);
        let name = acl.resource_name.escape_debug();
        self.add(
            change_kind,
            format_args!(
                "{permission} {principal} from {host} to {operation} {type_}:{pattern}:{name}"
            ),
        );
    }

    fn change_password(&mut self, change_kind: ChangeKind, user: &str, mechanisms: &[i8]) {
        let names: Vec<&str> = mechanisms
            .iter()
            .map(|&code| Mechanism::from_code(code).map_or("SCRAM", Mechanism::name))
            .collect();
        self.add(
            change_kind,
            format_args!("{} for {}", user.escape_debug(), names.join(" and ")),
        );
    }

    /// Counts a partition's reassignment, leader change and ISR change. With `is_from_leader`, an
    /// election always counts as clean.
    fn change_partition(
        &mut self,
        image: &MetadataImage,
        change: &PartitionChangeRecord,
        is_from_leader: bool,
    ) {
        let Some(topic) = image.topics.topic_by_id(change.topic_id) else {
            return;
        };
        let name = &topic.name;
        let index = change.partition_id;
        let leader = change.leader;
        let Some(before) = topic.partition(index) else {
            return;
        };

        self.partitions += 1;
        let moved = classify_reassignment(before, change);
        if let Some((change_kind, target)) = &moved {
            self.add(*change_kind, format_args!("{name}-{index} to {target:?}"));
        }

        if leader == NO_LEADER && before.has_leader() {
            self.add(ChangeKind::Offline, format_args!("{name}-{index}"));
        } else if leader >= 0 && leader != before.leader {
            let is_clean =
                is_from_leader || before.isr.contains(&leader) || before.elr.contains(&leader);
            let change_kind = if is_clean {
                ChangeKind::Elected
            } else {
                ChangeKind::ElectedUnclean
            };
            self.add(
                change_kind,
                format_args!("{name}-{index} on broker {leader}"),
            );
        }

        // Do not report the ISR change that normally accompanies a completed reassignment.
        let (Some(isr), None) = (&change.isr, &moved) else {
            return;
        };

        if before.isr.iter().any(|id| !isr.contains(id)) {
            self.add(
                ChangeKind::ShrankIsr,
                format_args!("{name}-{index} to {isr:?}"),
            );
        } else if isr.len() > before.isr.len() {
            self.add(
                ChangeKind::ExpandedIsr,
                format_args!("{name}-{index} to {isr:?}"),
            );
        }
    }
}

/// Returns how a change affects a reassignment, and the target replicas.
fn classify_reassignment(
    before: &PartitionRegistration,
    change: &PartitionChangeRecord,
) -> Option<(ChangeKind, Vec<i32>)> {
    if change.replicas.is_none()
        && change.adding_replicas.is_none()
        && change.removing_replicas.is_none()
    {
        return None;
    }

    let adding = change
        .adding_replicas
        .as_ref()
        .unwrap_or(&before.adding_replicas);
    let removing = change
        .removing_replicas
        .as_ref()
        .unwrap_or(&before.removing_replicas);
    let mut target = change.replicas.as_ref().unwrap_or(&before.replicas).clone();
    target.retain(|id| !removing.contains(id));

    // The original replicas are all in the target, and those that were being added are not.
    let restores_original = before
        .replicas
        .iter()
        .all(|id| target.contains(id) != before.adding_replicas.contains(id));
    let change_kind = if !adding.is_empty() || !removing.is_empty() {
        ChangeKind::BeganMove
    } else if before.is_reassigning() && restores_original {
        ChangeKind::CancelledMove
    } else {
        ChangeKind::FinishedMove
    };
    Some((change_kind, target))
}
