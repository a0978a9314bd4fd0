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

pub use self::authority::lifetime_days;
pub use self::authority::{Authority, CertificatesError, Issued, Validity};
pub use self::directory::{Directory, Request};
pub use self::directory::{hash as content_hash, lock as lock_folder, write_folder};
pub use self::files::{
    escape as escape_property, node_security_properties, service_line, service_url_property,
};
pub use self::state::ADMIN;
pub use self::state::{authority_from, new_root_certificate, random_hex, validate_host_name};
