//! The parts of Kerberos 5 and its GSS-API mechanism that SASL needs. Not public API.
//!
//! A client makes a [`Login`] from a [`Config`] and its [`Source`]s, gets a [`Credential`] for a
//! service, and starts an [`Initiator`] with it. A server passes the resulting token to its
//! [`Acceptor`]. Both sides end up with a [`Context`].
//!
//! Invariant: this crate writes no files and links no Kerberos library.
//! Invariant: no key or password appears in an error or in `Debug` output.
//! Invariant: only AES is supported, so no peer or setting can select a weak cipher.

mod asn1;
mod binary;
mod cache;
mod config;
mod credential;
mod crypto;
mod error;
mod fuzz;
mod gss;
mod kdc;
mod keytab;
mod login;
mod messages;
mod principal;
mod test_kdc;

pub use config::Config;
pub use credential::Credential;
pub use error::Error;
pub use fuzz::fuzz;
pub use gss::acceptor::Acceptor;
pub use gss::context::Context;
pub use gss::initiator::Initiator;
pub use keytab::Keytab;
pub use login::{Login, RefreshPolicy, Source};
pub use principal::Principal;
pub use test_kdc::TestKdc;
