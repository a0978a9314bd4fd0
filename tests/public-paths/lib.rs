//! Re-exports every public path that must keep working. `.ci/public-items` reads its rustdoc.
//!
//! The API reference is unsuitable: it hides the broker's released internals, and rustdoc prints a
//! signature differently once its item moves to another crate. Here all items are external.
//!
//! The supported crates `ottla-client`, `ottla-serdes` and `ottla-streams` are here as the modules
//! `ottla::client`, `ottla::serdes` and `ottla::streams`.

/// The crate `ottla`. With a glob import, rustdoc would omit modules that it reaches twice.
pub mod ottla {
    #[doc(inline)]
    pub use ::ottla::{
        client, common, connect, executable, protocol, registry, serdes, streams, tools,
    };
    #[doc(inline)]
    pub use ::ottla::{controller, coordinator, metadata, raft, replication, storage};

    /// `ottla::broker`, with its hidden modules.
    pub mod broker {
        #[doc(inline)]
        pub use ::ottla::broker::{
            TemporaryBroker, config, dispatch, quorum, request_context, serve, server,
        };
    }

    /// `ottla::security`, with its hidden modules.
    pub mod security {
        #[doc(inline)]
        pub use ::ottla::security::{
            acl, certificates, delegation_token, jaas, oauth, principal, sasl, stores, transport,
            x509,
        };
        #[doc(inline)]
        pub use ::ottla::security::{allow_commands, secret, security_protocol, settings, tls};
    }
}

#[doc(inline)]
pub use ::ottla_broker;

/// Checks that the released macro still expands to a valid program.
mod program {
    ::ottla::executable!(::ottla::tools::ottla(std::env::args_os(), &[]));
}
