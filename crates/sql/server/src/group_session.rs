//! Shortens the session of a query's group, so that a lost server's tasks move within seconds.
//!
//! Kafka's defaults forbid a session below 45 s. So this is only an attempt, and the query starts
//! whether or not the brokers accept it. A value that somebody has chosen is never replaced.

use ottla_client_core::Admin;
use ottla_client_core::admin::{
    AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType, ConfigSource,
};
use ottla_sql::PersistentQuery;

/// The session must outlast a heartbeat that waits 5 s for a lost follower of the coordinator.
const SHORT_SESSION: [(&str, &str); 2] = [
    ("streams.session.timeout.ms", "8000"),
    ("streams.heartbeat.interval.ms", "1000"),
];

pub(crate) async fn shorten(admin: &Admin, query: &PersistentQuery) {
    let group = ConfigResource::new(ConfigResourceType::Group, query.application_id.as_str());
    let keys = SHORT_SESSION.map(|(key, _)| key.to_owned());
    let described = admin
        .describe_configs(std::slice::from_ref(&group), Some(&keys), false, false)
        .await;

    let properties = query.streams_properties();
    let unset = described.into_values().flatten().flatten().filter(|entry| {
        entry.source == ConfigSource::DefaultConfig
            && !properties.contains_key(&format!("group.{}", entry.name))
    });
    if unset.count() != keys.len() {
        return;
    }

    let changes = SHORT_SESSION.map(|(name, value)| AlterConfigOp {
        name: name.to_owned(),
        type_: AlterConfigOpType::Set,
        value: Some(value.to_owned()),
    });
    let outcome = admin
        .incremental_alter_configs(&[(group, changes.into())].into(), false)
        .await;
    tracing::debug!(?outcome, "asked for a short session");
}
