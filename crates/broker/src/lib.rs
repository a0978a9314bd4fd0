//! A real Kafka broker inside a Rust test, without ottla's tools and services.
//!
//! ```
//! let broker = ottla_broker::TemporaryBroker::start_with(&[("num.partitions", "3")])?;
//! // Any Kafka client takes this address as its `bootstrap.servers`.
//! std::net::TcpStream::connect(broker.address())?;
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! The type is the same as `ottla::broker::TemporaryBroker`.

#[doc(inline)]
pub use ottla_node::TemporaryBroker;
