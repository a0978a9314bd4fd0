//! Reloads a listener's keystore and truststore, so that new connections use renewed certificates.

use std::sync::Arc;
use std::time::Duration;

use ottla_security::tls::ServerTls;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};

const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// Reloads the files until the future is dropped. An error is logged once, and the old certificates
/// stay in use.
pub(super) async fn reload_certificates(name: &str, tls: Arc<ServerTls>) {
    let mut logged = None;
    loop {
        sleep(RELOAD_INTERVAL).await;
        let tls = Arc::clone(&tls);
        let Ok(reloaded) = spawn_blocking(move || tls.reload_files()).await else {
            return;
        };

        match &reloaded {
            Ok(true) => info!("the listener of {name} uses its new certificates"),
            Err(error) if logged.as_ref() != Some(error) => {
                warn!("the listener of {name} keeps its certificates: {error}")
            }
            Ok(false) | Err(_) => {}
        }
        logged = reloaded.err();
    }
}
