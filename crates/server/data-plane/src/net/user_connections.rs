//! Closes the connections of a user who is removed from the metadata.
//!
//! Differs: Kafka leaves them open until they must authenticate again.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::publisher::Publisher;
use ottla_server_common::request_context::ConnectionFacts;
use parking_lot::Mutex;
use tracing::info;

/// The connections that logged in with a password or a token from the metadata, by user.
///
/// Invariant: it is published after the metadata cache. So a login that adds its connection and
/// then still finds its user in the cache cannot miss the removal.
#[derive(Debug, Default)]
pub struct UserConnections(Mutex<BTreeMap<String, Vec<Weak<ConnectionFacts>>>>);

impl UserConnections {
    /// Adds a connection. Entries of closed connections need no removal.
    pub(super) fn add(&self, user: &str, connection: &Arc<ConnectionFacts>) {
        let mut users = self.0.lock();
        let connections = users.entry(user.to_owned()).or_default();
        if connections.len() == connections.capacity() {
            connections.retain(|connection| connection.strong_count() > 0);
            connections.reserve(connections.len());
        }
        connections.push(Arc::downgrade(connection));
    }
}

impl Publisher for UserConnections {
    fn name(&self) -> &str {
        "UserConnections"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        // The first image, which sets the features, may lack a user that was only stored locally.
        if !delta.scram_changed() && !delta.features_changed() {
            return;
        }

        self.0.lock().retain(|user, connections| {
            if image.scram.has_user(user) {
                return true;
            }

            let open = connections.iter().filter_map(Weak::upgrade);
            let closed = open
                .filter(|connection| connection.close_unless_postponed())
                .count();
            if closed > 0 {
                info!(
                    closed,
                    "closed the connections of the removed user {user:?}"
                );
            }
            false
        });
    }
}
