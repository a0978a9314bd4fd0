//! Keeps the files that a node already has from the other users of its machine.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use ottla_control_plane::config::BrokerConfig;
use ottla_log::storage::privacy;
use ottla_sys::files::others_may_enter;
use tracing::warn;

use super::stays_secure::directories;

pub(super) fn protect(config: &BrokerConfig) {
    // The metadata directory is often a log directory too.
    for dir in BTreeSet::from_iter(directories(config)) {
        // Startup formats a missing directory, and reports a failed one.
        if let Err(error) = privacy::protect_existing_files(dir)
            && error.reason.kind() == ErrorKind::PermissionDenied
            && is_open_to_others(dir)
        {
            warn!(
                "other users of this machine may be able to read the data in {}, because its mode \
                 cannot be changed ({error}); make the node's user the owner of its files",
                dir.display()
            );
        }
    }
}

/// Returns whether other users may enter the directory and all those above it.
fn is_open_to_others(dir: &Path) -> bool {
    let may_enter = |dir: &Path| dir.metadata().is_ok_and(|found| others_may_enter(&found));

    dir.canonicalize()
        .is_ok_and(|dir| dir.ancestors().all(may_enter))
}
