//! The platform layer: what differs between Linux, macOS and Windows, behind one API.
//!
//! Invariant: no other crate names `std::os`, rustix, libc or a Unix signal, and none but the
//! allocator has unsafe code. `tests/it/tidy` checks this.
//! Invariant: nothing here needs a C compiler, so `cargo check` works for every system.

pub mod aborts;
pub mod channel;
pub mod connect;
pub mod dirs;
pub mod files;
pub mod limits;
pub mod process;
pub mod signals;
pub mod sockets;
pub mod streams;
pub mod terminal;
