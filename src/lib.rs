//! ottla: Kafka as one native program. It has the broker (`ottla serve`) and every `kafka-*` tool,
//! with its own client core.
//!
//! # For programs
//! [`library`] is the guide, with examples. Programs use [`client`], [`protocol`], and
//! [`broker::TemporaryBroker`] or [`broker::server::Server`] to embed a broker. [`streams`]
//! computes on topics; see [`streams_guide`] and [`streams_running_guide`]. The other guides are
//! [`serializers`], [`rdkafka_guide`] and [`connector_guide`].
//!
//! Every path that a release has made public keeps working, so the boundary is kept narrow:
//! - A new item is private unless programs need it. If another crate of the workspace needs it, it
//!   is `#[doc(hidden)]` or in its crate's `internal` module, and carries no promise.
//! - A new public enum, or struct with public fields, is `#[non_exhaustive]`. Adding that attribute
//!   to a released type breaks programs, so new kinds of failure get a new type.
//! - An item that moves leaves a `pub use` at its old path.
//! - This crate re-exports another one only if that is meant for programs.
//!
//! `.ci/public-items` compares the public items and their signatures with a committed list. The
//! list also has the broker's released internals, such as `storage` and `security::acl`. They keep
//! working, but this reference hides them. No other hidden item carries a promise.
//!
//! # For contributors
//! This crate only assembles the others. `docs/internals/architecture.md` is the map of the code.

#[doc(inline)]
pub use ottla_client as client;
#[doc(inline)]
pub use ottla_serdes as serdes;
#[doc(inline)]
pub use ottla_streams as streams;
#[doc(inline)]
pub use ottla_tools as tools;
pub use ottla_wire::{common, protocol};

// The broker's internals are released, so they must keep working. They are hidden here, because
// rustdoc would drop the methods that `.ci/public-items` reads if their definitions were hidden.
#[doc(hidden)]
pub use ottla_coordinator as coordinator;
#[doc(hidden)]
pub use ottla_log::{metadata, raft, storage};
#[doc(hidden)]
pub use {ottla_controller as controller, ottla_replication as replication};

/// A broker inside a program or a test.
pub mod broker {
    #[doc(inline)]
    pub use ottla_control_plane::config;
    #[doc(hidden)]
    pub use ottla_control_plane::quorum;
    #[doc(inline)]
    pub use ottla_node::{TemporaryBroker, server};
    #[doc(hidden)]
    pub use ottla_node::{container, dispatch, serve};
    #[doc(hidden)]
    pub use ottla_server_common::request_context;
}

/// The settings of TLS and SASL, and secrets that are never printed.
pub mod security {
    #[doc(hidden)]
    pub use ottla_security::*;
    #[doc(inline)]
    pub use ottla_security::{allow_commands, secret, security_protocol, settings, tls};
}

// Only rustdoc sees these modules. It shows the guides, and runs their examples as tests.
#[cfg(any(doc, doctest))]
#[doc = include_str!("guide/client.md")]
pub mod library {}

#[cfg(any(doc, doctest))]
#[doc = include_str!("guide/serializers.md")]
pub mod serializers {}

#[cfg(any(doc, doctest))]
#[doc = include_str!("guide/rdkafka.md")]
pub mod rdkafka_guide {}

#[cfg(any(doc, doctest))]
#[doc = include_str!("guide/streams.md")]
pub mod streams_guide {}

#[cfg(any(doc, doctest))]
#[doc = include_str!("guide/streams-running.md")]
pub mod streams_running_guide {}

#[cfg(any(doc, doctest))]
#[doc = include_str!("guide/connector.md")]
pub mod connector_guide {}

// The examples of these pages of the manual are tests too.
#[cfg(doctest)]
#[doc = include_str!("../docs/rust/client.md")]
mod client_page {}

#[cfg(doctest)]
#[doc = include_str!("../docs/rust/streams.md")]
mod streams_page {}

#[cfg(doctest)]
#[doc = include_str!("../docs/start/testing.md")]
mod testing_page {}

pub mod connect;
pub mod registry;

#[doc(hidden)]
pub use ottla_allocator::Allocator;

/// Defines the `main` of an executable, and its allocator. A response consists of many small pieces
/// that are freed together. With glibc's allocator this took a third of the time of a Metadata
/// request, and a tenth of that of a small Produce request. The library sets no allocator, so that
/// tests can choose one.
#[macro_export]
macro_rules! executable {
    ($run:expr) => {
        #[global_allocator]
        static ALLOCATOR: $crate::Allocator = $crate::Allocator;

        fn main() -> std::process::ExitCode {
            ALLOCATOR.start_collector();
            $run
        }
    };
}
