//! Both halves of a SASL login with PLAIN, SCRAM, OAUTHBEARER or GSSAPI, and the client's half with
//! AWS_MSK_IAM.
//!
//! An exchange takes a message and returns the next one. The broker and the client carry the
//! messages in SaslAuthenticate requests.

mod client;
mod gs2;
pub(crate) mod gssapi;
mod mechanism;
mod msk_iam;
pub(crate) mod no_login;
mod oauthbearer;
mod password_command;
mod plain;
mod scram;
pub(crate) mod server;
mod step;
#[cfg(test)]
pub(crate) mod tests;
mod users;

pub use self::client::{ClientExchange, SaslClient};
pub use self::server::{SaslServer, ServerExchange};
pub use self::step::{Login, Refusal, Step};
pub use self::users::{ScramUser, TokenUser, Users};
