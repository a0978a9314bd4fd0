//! SASL clients and servers for PLAIN, SCRAM, OAUTHBEARER and GSSAPI, and an AWS_MSK_IAM client.
//!
//! An exchange takes a message and returns the next one. The broker and the client carry the
//! messages in SaslAuthenticate requests.

mod client;
pub(crate) mod credential_error;
mod gs2;
pub(crate) mod gssapi;
mod mechanism;
mod msk_iam;
pub(crate) mod oauth_login;
mod oauthbearer;
mod password_command;
mod plain;
mod scram;
pub(crate) mod server;
mod step;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod user_store;
mod users;

pub use self::client::user_and_password;
pub use self::client::{ClientExchange, SaslClient};
pub use self::credential_error::CredentialError;
pub use self::gssapi::server::check_gssapi;
pub use self::gssapi::short_namer::ShortNamer;
pub use self::oauth_login::OAuthLogin;
pub use self::server::check_mechanisms;
pub use self::server::{SaslServer, ServerExchange};
pub use self::step::{Login, Refusal, Step};
pub use self::user_store::{INITIAL_USERS_FILE, METADATA_USERS_ENABLE, NODE_USER, UserStore};
pub use self::users::{ScramUser, TokenUser, Users};
