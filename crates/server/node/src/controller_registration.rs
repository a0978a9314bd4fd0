//! Registers this controller's listeners and supported features with the active controller. Source:
//! Kafka's `ControllerRegistrationManager`, KIP-919.
//!
//! The active controller registers itself directly, so only standby controllers need this.
//!
//! Differs: two processes with one node id replace each other's registration, and in Kafka they do
//! that forever. Here the one that came to a running controller stops, and so does one that returns
//! after it was replaced. A process that has ended replaces no registration, so its successor runs.

use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::context::Node;
use ottla_log::metadata::features::MetadataVersion;
use ottla_log::metadata::image::MetadataImage;
use ottla_server_common::tasks::is_stopping;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ControllerRegistrationRequest;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// The initial retry backoff, which doubles up to the maximum.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// The pause before this process replaces a rival's registration, so that the rival sees its own.
const RIVAL_PAUSE: Duration = Duration::from_millis(500);
/// A predecessor that registers again within this time was running in the cluster all along.
const PROMPT_RETURN: Duration = Duration::from_secs(5);

/// Another process that has replaced this one's registration.
struct Rival {
    incarnation_id: Uuid,
    /// How many more replacements stop this process. One is never enough, because it could be the
    /// delayed request of a process that has ended.
    replacements_left: u8,
}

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
    // The process whose registration this one replaced when it started, and when that was.
    let mut predecessor: Option<(Option<Uuid>, Instant)> = None;
    let mut rival: Option<Rival> = None;
    loop {
        let registered = |image: &MetadataImage| {
            let known = image.cluster.controllers.get(&id);
            known.map(|known| known.incarnation_id)
        };
        let is_due = |image: &MetadataImage| {
            was_registered |= registered(image) == Some(registration.incarnation_id);
            needs_registration(image, &registration)
        };
        let other = registered(&*metadata.wait_for(is_due).await);

        if let Some(incarnation_id) = other.filter(|_| was_registered) {
            rival.take_if(|rival| rival.incarnation_id != incarnation_id);
            let rival = rival.get_or_insert_with(|| {
                warn!(
                    "another process has registered as controller {id}; one of the two will stop"
                );
                let came_later = predecessor
                    .is_some_and(|(known, at)| known == other && at.elapsed() < PROMPT_RETURN);
                // Otherwise the process that was replaced first reaches this number first.
                Rival {
                    incarnation_id,
                    replacements_left: if came_later { 2 } else { 4 },
                }
            });

            rival.replacements_left -= 1;
            if rival.replacements_left == 0 {
                return controller.fail_as_second_process();
            }
            sleep(RIVAL_PAUSE).await;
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
            if !was_registered {
                predecessor.get_or_insert((other, Instant::now()));
            }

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
