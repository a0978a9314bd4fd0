//! Generates certificates for development, tests and small clusters.
//!
//! ```
//! use ottla_security::certificates::{Authority, Validity};
//! use ottla_security::settings::Settings;
//! use ottla_security::tls::ClientTls;
//!
//! let authority = Authority::new("CN=test ca", Validity::days(1))?;
//! let alice = authority.issue("CN=alice,O=Example", &[], Validity::days(1))?;
//! ClientTls::new(&Settings::from_iter([
//!     ("ssl.truststore.certificates", authority.certificate()),
//!     ("ssl.keystore.certificate.chain", alice.certificate.as_str()),
//!     ("ssl.keystore.key", alice.key.expose()),
//! ]))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub(crate) mod authority;
pub(crate) mod directory;
pub(crate) mod files;
mod ledger;
pub(crate) mod state;

pub use self::authority::{Authority, CertificatesError, Issued, Validity};
pub use self::directory::{Directory, Request};
pub use self::state::ADMIN;
