//! ottla: Kafka as one native program. It has the broker (`ottla serve`) and every `kafka-*` tool,
//! with its own client core.
//!
//! # For programs
//! [`library`] is the guide, with examples. Programs use [`client`], [`protocol`], and
//! [`broker::TemporaryBroker`] or [`broker::server::Server`] to embed a broker. [`streams`]
//! computes on topics; see [`streams_guide`] and [`streams_running_guide`]. The other guides are
//! [`serializers`], [`rdkafka_guide`] and [`connector_guide`].
//!
//! [`connect`], [`registry`] and [`streams`] need the default feature `services`.
//!
//! # For contributors
//! This crate only assembles the others. `docs/internals/architecture.md` is the map of the code.

#[doc(inline)]
pub use ottla_client as client;
pub use ottla_client::{common, protocol, security};
#[doc(inline)]
pub use ottla_serdes as serdes;
#[cfg(feature = "services")]
#[doc(inline)]
pub use ottla_streams as streams;

/// A broker inside a program or a test.
pub mod broker {
    #[doc(inline)]
    pub use ottla_node::{TemporaryBroker, server};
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

#[cfg(feature = "services")]
pub mod connect;
#[cfg(feature = "services")]
pub mod registry;
