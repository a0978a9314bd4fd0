//! A private connection between a process and a child, beside the child's standard streams.
//!
//! Invariant: the child is killed when its parent ends, even if the child is stuck and the parent
//! has crashed.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod os;

pub use os::{Parent, Reader, Writer, spawn};
