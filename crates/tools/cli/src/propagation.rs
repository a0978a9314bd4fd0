//! Waits until the brokers show a change, so that the next command of a script finds it.
//!
//! Apache Kafka responds once the controller has committed a change, and each broker applies it
//! later. An ottla broker waits for its own metadata, but not for that of the other brokers.
//!
//! Invariant: the change is already committed, so nothing here fails a command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::{
    AclBindingFilter, Admin, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource,
    ConfigResourceType, ConfigSource, Results,
};
use ottla_client_core::pool::Use;
use ottla_client_core::{ClientError, ErrorCode, prefer_broker, with_latency_allowance};
use ottla_wire::common::uuid::Uuid;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::args::join_names;
use crate::session::Session;

/// How long a broker that responds may take to show a change.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a broker that does not complete a handshake may delay the command.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Changes that the controller has accepted.
#[derive(Default)]
pub struct CommittedChanges {
    pub topics: BTreeMap<String, ExpectedTopic>,
    pub topic_configs: BTreeMap<ConfigResource, Vec<AlterConfigOp>>,
    /// Each filter, and whether an ACL must match it.
    pub acls: Vec<(AclBindingFilter, bool)>,
    /// A SCRAM user who was added.
    pub new_user: Option<String>,
}

/// The state of a topic after a change. An id is zero if it is not known, as before Kafka 2.8.
#[derive(Clone, Copy)]
pub enum ExpectedTopic {
    Created(Uuid),
    MinPartitions(i32),
    Deleted(Uuid),
}

impl ExpectedTopic {
    /// `found` is the id and the partition count of the topic, if the broker has it.
    fn matches(self, found: Option<(Uuid, usize)>) -> bool {
        let Some((found_id, partitions)) = found else {
            return matches!(self, ExpectedTopic::Deleted(_));
        };
        match self {
            ExpectedTopic::Created(id) => id.is_zero() || found_id.is_zero() || id == found_id,
            ExpectedTopic::MinPartitions(count) => partitions >= count.unsigned_abs() as usize,
            // A running client may auto-create the topic again at once, which only the id shows.
            ExpectedTopic::Deleted(id) => id.is_zero() || id != found_id,
        }
    }
}

impl CommittedChanges {
    pub fn of_topic(name: &str, expected: ExpectedTopic) -> CommittedChanges {
        let mut changes = CommittedChanges::default();
        changes.topics.insert(name.to_owned(), expected);
        changes
    }

    /// Waits until every reachable broker shows the changes, and warns about those that do not.
    /// Returns at once in compatibility mode, as Kafka's tools do.
    pub async fn wait_for_brokers(self, session: &mut Session, admin: &Admin) {
        let is_empty = self.topics.is_empty()
            && self.topic_configs.is_empty()
            && self.acls.is_empty()
            && self.new_user.is_none();
        if is_empty || session.compat() || admin.cluster().is_of_controllers() {
            return;
        }

        let results = session
            .with_progress(
                "Waiting for the brokers",
                self.spawn_checks(admin).join_all(),
            )
            .await;
        let late = results.into_iter().flatten().collect::<BTreeSet<_>>();
        if !late.is_empty() {
            let (noun, verb) = if late.len() == 1 {
                ("broker", "does")
            } else {
                ("brokers", "do")
            };
            let ids = join_names(late.iter().map(i32::to_string), "and");
            session.warn_unless_scripted(format_args!(
                "the change was accepted, but {noun} {ids} {verb} not show it yet"
            ));
        }
    }

    /// Starts a task for each broker, which returns the broker's id if it times out.
    fn spawn_checks(self, admin: &Admin) -> JoinSet<Option<i32>> {
        let changes = Arc::new(self);
        let mut checks = JoinSet::new();
        for &broker in admin.cluster().metadata().brokers.keys() {
            let changes = Arc::clone(&changes);
            let admin = Admin::new(prefer_broker(admin.cluster(), broker));
            checks.spawn(async move { changes.is_late(&admin, broker).await.then_some(broker) });
        }
        checks
    }

    /// Polls until the changes are visible through `admin`. Returns true if that, or connecting to
    /// `broker`, times out.
    async fn is_late(&self, admin: &Admin, broker: i32) -> bool {
        let cluster = admin.cluster();
        let deadline = Instant::now() + PROPAGATION_TIMEOUT.min(cluster.call_timeout());
        match timeout(
            with_latency_allowance(cluster, CONNECT_TIMEOUT),
            cluster.connection(broker, Use::General),
        )
        .await
        {
            Ok(Ok(_)) => {}
            // The next command cannot get stale metadata from a broker that it cannot reach.
            Ok(Err(_)) => return false,
            Err(_) => return true,
        }

        let polling = async {
            let mut attempts = 0;
            while tokio::join!(
                self.shows_topics(admin),
                self.shows_configs(admin),
                self.shows_access(admin)
            ) != (true, true, true)
            {
                sleep(cluster.backoff().pause(attempts)).await;
                attempts += 1;
            }
        };
        tokio::time::timeout_at(deadline, polling).await.is_err()
    }

    async fn shows_topics(&self, admin: &Admin) -> bool {
        if self.topics.is_empty() {
            return true;
        }
        let names: Vec<String> = self.topics.keys().cloned().collect();
        let described = admin.describe_topics(&names).await;
        self.topics
            .iter()
            .all(|(name, expected)| match &described[name] {
                Ok(topic) => expected.matches(Some((topic.topic_id, topic.partitions.len()))),
                Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                    expected.matches(None)
                }
                Err(error) => is_unverifiable(error),
            })
    }

    async fn shows_configs(&self, admin: &Admin) -> bool {
        let topics: Vec<ConfigResource> = self.topic_configs.keys().cloned().collect();
        let keys = Vec::from_iter(
            self.topic_configs
                .values()
                .flatten()
                .map(|op| op.name.clone())
                .collect::<BTreeSet<_>>(),
        );

        let described = admin
            .describe_configs(&topics, Some(&keys), false, false)
            .await;
        self.topic_configs
            .iter()
            .all(|(topic, ops)| match &described[topic] {
                Ok(entries) => entries.iter().all(|entry| {
                    ops.iter()
                        .filter(|op| op.name == entry.name)
                        .all(|op| is_applied(op, entry))
                }),
                Err(error) => is_unverifiable(error),
            })
    }

    /// Returns whether the ACL changes and the new SCRAM user are visible, or cannot be verified.
    async fn shows_access(&self, admin: &Admin) -> bool {
        for (filter, must_match) in &self.acls {
            let described = admin.describe_acls(filter).await;
            let is_settled = described.map_or_else(
                |error| is_unverifiable(&error),
                |acls| acls.is_empty() != *must_match,
            );
            if !is_settled {
                return false;
            }
        }

        let Some(user) = &self.new_user else {
            return true;
        };
        match admin
            .describe_user_scram_credentials(std::slice::from_ref(user))
            .await
        {
            Ok(users) => users.values().all(Result::is_ok),
            Err(error) => is_unverifiable(&error),
        }
    }
}

/// Deletes topics that `admin` has listed, and waits until the brokers no longer show them.
pub async fn delete_topics(
    session: &mut Session,
    admin: &Admin,
    names: &[String],
) -> Results<String, ()> {
    let before = admin.cluster().metadata();
    let results = session
        .with_progress("Deleting", admin.delete_topics(names))
        .await;

    let deleted = results
        .iter()
        .filter(|(_, result)| result.is_ok())
        .filter_map(|(name, _)| before.topic(name));
    let topics = deleted
        .map(|topic| (topic.name.clone(), ExpectedTopic::Deleted(topic.id)))
        .collect::<BTreeMap<_, _>>();
    CommittedChanges {
        topics,
        ..Default::default()
    }
    .wait_for_brokers(session, admin)
    .await;
    results
}

/// Changes configs, and waits until the brokers show those of topics.
pub async fn alter_configs(
    session: &mut Session,
    admin: &Admin,
    mut changes: BTreeMap<ConfigResource, Vec<AlterConfigOp>>,
    validate_only: bool,
) -> Results<ConfigResource, ()> {
    let results = session
        .with_progress(
            "Changing configs",
            admin.incremental_alter_configs(&changes, validate_only),
        )
        .await;

    changes.retain(|resource, _| {
        !validate_only && resource.type_ == ConfigResourceType::Topic && results[resource].is_ok()
    });
    CommittedChanges {
        topic_configs: changes,
        ..Default::default()
    }
    .wait_for_brokers(session, admin)
    .await;
    results
}

/// Returns whether asking again is useless, as for a user who may change but not describe.
fn is_unverifiable(error: &ClientError) -> bool {
    !error.recovery().is_retriable() && !matches!(error, ClientError::TimedOut { .. })
}

/// Returns whether a described config reflects `op`. Values are compared as unordered lists.
fn is_applied(op: &AlterConfigOp, entry: &ConfigEntry) -> bool {
    let is_override = entry.source == ConfigSource::DynamicTopicConfig;
    let wanted = op.value.as_deref().unwrap_or_default();
    // A broker hides sensitive values.
    let Some(shown) = entry.value.as_deref() else {
        return entry.is_sensitive || wanted.is_empty();
    };
    let has_wanted = list_items(wanted).all(|item| list_contains(shown, item));
    match op.type_ {
        AlterConfigOpType::Set => {
            is_override && has_wanted && list_items(shown).all(|item| list_contains(wanted, item))
        }
        AlterConfigOpType::Delete => !is_override,
        AlterConfigOpType::Append => has_wanted,
        AlterConfigOpType::Subtract => !list_items(wanted).any(|item| list_contains(shown, item)),
    }
}

/// Splits a config value. Any value that is not a list has one item.
fn list_items(value: &str) -> impl Iterator<Item = &str> {
    value
        .split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// A broker reports parsed values, such as `0.5` for `0.50` and `true` for `TRUE`.
fn list_contains(list: &str, wanted: &str) -> bool {
    list_items(list).any(|item| {
        item.eq_ignore_ascii_case(wanted)
            || item
                .parse::<f64>()
                .is_ok_and(|number| wanted.parse() == Ok(number))
    })
}
