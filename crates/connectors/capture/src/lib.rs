//! Change events in Debezium's format, for ottla's Kafka Connect.
//!
//! A database connector extends [`config_def`], selects tables with a [`Filter`], describes each as
//! a [`Table`], converts values according to [`Modes`], and builds records with [`Events`]. It
//! tracks log positions itself.
//!
//! Source: Debezium 3.6.1.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod config;
mod events;
mod extract;
mod filter;
pub mod incremental;
mod names;
mod outbox;
mod reselect;
mod router;
mod table;
#[cfg(test)]
mod tests;
mod transactions;
pub mod types;
mod window;

pub use config::{config_def, problems};
pub use events::{Change, ChangePosition, DatabaseFlavor, Events, Snapshot, Source, now_nanos};
pub use extract::{DeleteMode, FieldReference, KEYS as EXTRACT_KEYS};
pub use filter::{Filter, IncludeExcludeList, Patterns, TableId};
pub use names::{NameAdjustment, sanitize_topic as legal_topic};
use ottla_connect_api::{ConfigDef, Plugin};
pub use ottla_connector_datum::is_placeholder_default;
pub use outbox::recent::RecentSchemas;
pub use reselect::{Reselect, Reselectors};
pub use table::{Column, Table};
pub use types::Modes;

/// Returns Debezium's transforms and its converter.
pub fn plugins() -> Vec<Plugin> {
    let mut plugins = vec![
        Plugin::transformation(
            "io.debezium.transforms.ExtractNewRecordState",
            || ConfigDef::new(extract::KEYS),
            |config| Ok(Box::new(extract::ExtractNewRecordState::new(config))),
        )
        .with_aliases(&["io.debezium.transforms.UnwrapFromEnvelope"]),
        Plugin::transformation(
            "io.debezium.transforms.ByLogicalTableRouter",
            || ConfigDef::new(router::KEYS),
            |config| Ok(Box::new(router::ByLogicalTableRouter::new(config)?)),
        )
        .with_aliases(&["io.debezium.transforms.ToLogicalTopicRouter"]),
    ];
    plugins.extend(outbox::plugins());
    plugins
}
