//! The API versions that each broker supports. Source: `BrokerApiVersionsCommand.AdminClient`.

use std::collections::BTreeMap;

use ottla_wire::protocol::codec::VersionRange;
use tokio::task::JoinSet;

use super::{Admin, Results};
use crate::pool::Use;

impl Admin {
    /// Returns the versions that each broker supports, by broker id and API key. This includes APIs
    /// that this client does not know. A broker that cannot be reached is not tried again.
    pub async fn describe_api_versions(&self) -> Results<i32, BTreeMap<i16, VersionRange>> {
        let call = self.call();
        let mut asking = JoinSet::new();
        for broker in call.cluster.metadata().brokers.keys().copied() {
            let cluster = call.cluster.clone();
            asking.spawn(async move {
                // The versions are negotiated on connect, so no extra request is needed.
                let connection = cluster.connection(broker, Use::General).await;
                (
                    broker,
                    connection.map(|connection| connection.served().ranges().collect()),
                )
            });
        }
        asking.join_all().await.into_iter().collect()
    }
}
