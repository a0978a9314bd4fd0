//! Enables exactly-once for a new query if its config, the cluster and the ACLs allow it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::admin::{ConfigResource, ConfigResourceType};
use ottla_client_core::{ClientKind, ErrorCode};
use ottla_sql::{PersistentQuery, Properties};
use tokio::time::timeout;

use crate::kafka::{Kafka, client_config};

const TRANSACTION_LOG: &str = "__transaction_state";
const REPLICAS: &str = "transaction.state.log.replication.factor";
const MIN_IN_SYNC: &str = "transaction.state.log.min.isr";
/// Allows time for the brokers to create the transaction log topic on first use.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// A shorter timeout after the first has expired, so that scripts are not slowed per query.
const LATER_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Chooses processing guarantees, and remembers whether a transaction probe timed out.
#[derive(Default)]
pub(crate) struct GuaranteeSelector {
    has_timed_out: AtomicBool,
}

pub(crate) struct GuaranteeChoice {
    pub(crate) is_exactly_once: bool,
    pub(crate) warning: Option<String>,
}

impl GuaranteeSelector {
    /// Decides whether `query` runs exactly-once. A replacement keeps the guarantee of the query
    /// that it replaces, unless its properties set another or rule out exactly-once.
    pub(crate) async fn decide(
        &self,
        kafka: &Kafka,
        query: &PersistentQuery,
        replaced: Option<&PersistentQuery>,
    ) -> GuaranteeChoice {
        if query.has_own_guarantee {
            return GuaranteeChoice {
                is_exactly_once: query.is_exactly_once(),
                warning: None,
            };
        }

        let obstacle = match (replaced, exactly_once_conflict(&query.streams_properties())) {
            (Some(old), _) if !old.is_exactly_once() => {
                return GuaranteeChoice {
                    is_exactly_once: false,
                    warning: None,
                };
            }
            (None, None) => self.probe_transactions(kafka, query).await,
            (_, conflict) => conflict,
        };

        GuaranteeChoice {
            is_exactly_once: obstacle.is_none(),
            warning: obstacle.map(|obstacle| at_least_once_warning(&query.id, &obstacle)),
        }
    }

    /// Probes with the query's transactional id prefix. Returns why transactions fail, if so.
    async fn probe_transactions(&self, kafka: &Kafka, query: &PersistentQuery) -> Option<String> {
        if let Some(shortage) = shortage_of_replicas(kafka).await {
            return Some(shortage);
        }

        let wait = if self.has_timed_out.load(Ordering::Relaxed) {
            LATER_PROBE_TIMEOUT
        } else {
            FIRST_PROBE_TIMEOUT
        };
        let ids = [format!("{}-probe", query.application_id)];
        let answers = timeout(wait, kafka.admin.fence_producers(&ids)).await;
        self.has_timed_out
            .store(answers.is_err(), Ordering::Relaxed);

        let Ok(answers) = answers else {
            return Some(format!(
                "no transaction coordinator has answered; the brokers may be too few for \
                 {REPLICAS} or {MIN_IN_SYNC}"
            ));
        };

        let error = answers.into_values().find_map(Result::err)?;
        Some(if error.is(ErrorCode::TransactionalIdAuthorizationFailed) {
            format!(
                "the server's login lacks Write on the transactional ids that begin with {}-",
                query.application_id
            )
        } else {
            format!("the brokers refuse a transaction: {error}")
        })
    }
}

pub(crate) fn at_least_once_warning(id: &str, obstacle: &str) -> String {
    format!(
        "The query {id} runs at least once, so a crash can repeat rows. It does not run exactly \
         once because {}. Set processing.guarantee to choose yourself.",
        obstacle.trim_end_matches('.')
    )
}

/// Returns the property conflict that rules out exactly-once, if any.
fn exactly_once_conflict(properties: &Properties) -> Option<String> {
    let value = |prefixes: &[&str], name: &str| {
        prefixes
            .iter()
            .find_map(|prefix| properties.get(&format!("{prefix}{name}")))
            .map(|value| value.trim().to_ascii_lowercase())
    };
    let millis = |prefixes: &[&str], name: &str| {
        value(prefixes, name).and_then(|value| value.parse::<u64>().ok())
    };
    let reads_uncommitted = |own| {
        value(&[own, "consumer.", ""], "isolation.level")
            .is_some_and(|level| level != "read_committed")
    };
    if reads_uncommitted("main.consumer.") || reads_uncommitted("global.consumer.") {
        return Some("isolation.level is read_uncommitted".to_owned());
    }

    // Default to the Streams timeout, which is shorter than the producer's default.
    let transaction_ms = millis(&["producer.", ""], "transaction.timeout.ms").unwrap_or(10_000);
    if millis(&[""], "commit.interval.ms").is_some_and(|commit_ms| commit_ms >= transaction_ms) {
        return Some(format!(
            "commit.interval.ms is not below transaction.timeout.ms, which is {transaction_ms}"
        ));
    }

    if value(&["producer.", ""], "enable.idempotence").is_some_and(|is_on| is_on == "false") {
        return Some("enable.idempotence is false".to_owned());
    }

    let idempotent = client_config(
        ClientKind::Producer,
        properties,
        &[("enable.idempotence", "true")],
    );
    idempotent
        .err()
        .map(|error| format!("its producer cannot be idempotent: {error}"))
}

/// Detects too few brokers for the transaction log, which they report only as "no coordinator".
async fn shortage_of_replicas(kafka: &Kafka) -> Option<String> {
    let broker = *kafka.cluster().metadata().brokers.keys().next()?;
    let resources = [ConfigResource::new(
        ConfigResourceType::Broker,
        broker.to_string(),
    )];
    // The replication factor only matters until the log has been created.
    if kafka.describe(TRANSACTION_LOG).await.ok()?.is_some() {
        return None;
    }

    let keys = [REPLICAS.to_owned()];
    let described = kafka
        .admin
        .describe_configs(&resources, Some(&keys), false, false)
        .await;

    let replicas: usize = described
        .into_values()
        .flatten()
        .flatten()
        .find(|entry| entry.name == REPLICAS)?
        .value?
        .parse()
        .ok()?;

    // A broker that is starting or down counts, so that it does not weaken the guarantee.
    let brokers = kafka.admin.describe_cluster(true).await.ok()?.brokers.len();
    (replicas > brokers).then(|| {
        format!("the brokers' {REPLICAS} is {replicas}, and the cluster has only {brokers}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_property_that_rules_out_transactions_is_named() {
        let conflict_of = |lines: &str| {
            exactly_once_conflict(
                &ottla_wire::common::properties::parse(&format!("bootstrap.servers=h:1\n{lines}"))
                    .unwrap(),
            )
        };

        for (line, named) in [
            (
                "consumer.isolation.level=read_uncommitted",
                "isolation.level",
            ),
            ("commit.interval.ms=10000", "commit.interval.ms"),
            ("producer.enable.idempotence=false", "enable.idempotence"),
            ("acks=1", "acks"),
            ("producer.retries=0", "retries"),
        ] {
            assert!(conflict_of(line).expect(line).contains(named), "{line}");
        }

        assert_eq!(
            conflict_of(
                "commit.interval.ms=10000\ntransaction.timeout.ms=20000\nisolation.level=read_committed"
            ),
            None
        );
    }
}
