//! The Kerberos mechanism of the GSS-API (RFC 4121), without I/O: the [`initiator`] and the
//! [`acceptor`] exchange one or two tokens, which leaves each with a [`context`].

pub(crate) mod acceptor;
pub(crate) mod context;
pub(crate) mod initiator;
mod replay;
#[cfg(test)]
mod tests;
mod token;
