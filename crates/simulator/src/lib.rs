//! Runs a cluster of unmodified `ottla` processes, with ottla's tools and clients, on simulated
//! time, sockets and disks, under faults that a seed chooses. `docs/internals/simulator.md` is its
//! manual, and `.ci/simulator` has its `main`.
//!
//! | Module | Contents |
//! |---|---|
//! | `kernel` | simulated threads, time, TCP and disks, behind the system calls |
//! | `plan`, `machine`, `world` | the cluster's configuration, state and event loop |
//! | `store` | the object store of tiered topics |
//! | `load`, `operator` | client workloads and admin actions |
//! | `faults`, `absence`, `open_transaction`, `trigger`, `damage`, `corruption` | fault injection |
//! | `routine`, `meter` | routine operations, and what they cost |
//! | `checker`, `service`, `exit_reasons` | checks of safety invariants, availability and node exits |
//! | `convergence`, `recovery` | the end of a round's faults, and the last phase of a history |
//! | `history`, `runs` | one seeded run (a *history*), and batches of runs |

// The simulated kernel supports only Linux on x86-64.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod absence;
mod chance;
mod checker;
mod command_line;
mod convergence;
mod corruption;
mod damage;
mod exit_reasons;
mod faults;
mod history;
mod kernel;
mod load;
mod machine;
mod meter;
mod open_transaction;
mod operator;
mod plan;
mod recovery;
mod routine;
mod runs;
mod service;
mod store;
mod trigger;
mod violation;
mod world;

pub use command_line::run;
