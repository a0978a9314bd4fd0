//! Runs a cluster of unmodified `ottla` processes, with ottla's tools and clients, on simulated
//! time, sockets and disks, under faults that a seed chooses. `docs/internals/simulator.md` is its manual,
//! and `.ci/simulator` has its `main`.
//!
//! | Module | Holds |
//! |---|---|
//! | `kernel` | threads, time, TCP and disks, below the system calls |
//! | `plan`, `machine`, `world` | the cluster, and the loop that runs it |
//! | `store` | the object store of tiered topics |
//! | `load`, `operator` | what clients and an operator do |
//! | `faults`, `ambush`, `damage`, `decay` | what goes wrong |
//! | `witness`, `service`, `endings` | what must hold |
//! | `history`, `runs` | the course of one history, and of many |

// The kernel knows the registers and system calls of one system on one kind of processor.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod ambush;
mod chance;
mod command_line;
mod damage;
mod decay;
mod endings;
mod faults;
mod history;
mod kernel;
mod load;
mod machine;
mod operator;
mod plan;
mod runs;
mod service;
mod store;
mod violation;
mod witness;
mod world;

pub use command_line::run;
