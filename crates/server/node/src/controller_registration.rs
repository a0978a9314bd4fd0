//! Registers this controller's listeners and supported features with the active controller. Source:
//! Kafka's `ControllerRegistrationManager`, KIP-919.
//!
//! The active controller registers itself directly, so only standby controllers need this.

use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::context::Node;
use ottla_log::metadata::features::MetadataVersion;
use ottla_log::metadata::image::MetadataImage;
use ottla_server_common::tasks::is_stopping;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ControllerRegistrationRequest;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// The initial retry backoff, which doubles up to the maximum.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Keeps this controller registered until the node stops.
pub(crate) async fn run(node: Arc<Node>, registration: ControllerRegistrationRequest) {
    let mut shutdown = node.shutdown_signal();
    tokio::select! {
        biased;
        _ = shutdown.wait_for(is_stopping) => {}
        () = keep_registered(&node, registration) => {}
    }
}

async fn keep_registered(node: &Node, registration: ControllerRegistrationRequest) {
    let Node {
        controller,
        metadata,
        ..
    } = node;
    let id = registration.controller_id;
    let mut pause = INITIAL_BACKOFF;
    let mut was_registered = false;
    loop {
        let image = metadata
            .wait_for(|image| needs_registration(image, &registration))
            .await;
        // Without a pause, two processes would replace each other as fast as the quorum commits.
        if was_registered && image.cluster.controllers.contains_key(&id) {
            warn!(
                "another process has registered as controller {id}; two nodes must not have the \
                 same node.id, so stop the wrong one now"
            );
            sleep(MAX_BACKOFF).await;
        }

        let response = controller.register_controller(registration.clone()).await;
        let code = ErrorCode::from_code(response.error_code);
        if code.is_error() {
            was_registered = false;
            warn!("this controller is not registered yet: {}", code.name());
            sleep(pause).await;
            pause = (2 * pause).min(MAX_BACKOFF);
        } else {
            info!("registered as controller {id}");
            // Time out, because a registration that is removed at once never appears in an image.
            let published = metadata.wait_for(|image| !needs_registration(image, &registration));
            was_registered = timeout(MAX_BACKOFF, published).await.is_ok();
            pause = INITIAL_BACKOFF;
        }
    }
}

/// Returns whether the cluster supports controller registration and this process is not registered.
fn needs_registration(image: &MetadataImage, registration: &ControllerRegistrationRequest) -> bool {
    let is_wanted = image
        .features
        .metadata_version
        .is_some_and(|level| MetadataVersion(level).has_controller_registration());
    let known = image.cluster.controllers.get(&registration.controller_id);
    is_wanted && known.is_none_or(|known| known.incarnation_id != registration.incarnation_id)
}
