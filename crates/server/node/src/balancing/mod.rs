//! The balancer of the active controller, which heals the cluster and evens it out. The crate `balance`
//! decides; this folder gives it the cluster and does what it asks for.
//!
//! | File | Job |
//! |---|---|
//! | [`rounds`] | runs the balancer while this node is the active controller |
//! | `survey` | describes the cluster to it |
//! | `throttles` | finds the throttles that its moves need |
//! | `journal`, [`status`] | tell operators what it does |
//! | [`desk`], [`reporter`], [`poll`] | the controller's and the broker's end of their exchange, and its messages |
//!
//! Invariant: healing needs only the metadata. Invariant: no plan is made on the quorum's thread.
//! Invariant: all that outlasts a controller is in Kafka's own records, so a cluster may be mixed.

mod journal;
pub(crate) mod reporter;
pub(crate) mod rounds;
mod survey;
mod throttles;
