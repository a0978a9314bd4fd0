//! The kinds of groups, and the types and states that belong to each.

use ottla_client_core::admin::{GroupState, GroupType, ListGroupsFilter};

/// The kind of group that an operation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Groups of either consumer protocol, and groups that only have committed offsets.
    Consumer,
    Share,
    Streams,
}

impl From<GroupType> for Kind {
    fn from(type_: GroupType) -> Kind {
        match type_ {
            GroupType::Share => Kind::Share,
            GroupType::Streams => Kind::Streams,
            _ => Kind::Consumer,
        }
    }
}

impl Kind {
    /// Returns the group kind's name for use in messages.
    pub fn noun(self) -> &'static str {
        match self {
            Kind::Consumer => "consumer",
            Kind::Share => "share",
            Kind::Streams => "streams",
        }
    }

    pub fn filter(self) -> ListGroupsFilter {
        match self {
            Kind::Consumer => ListGroupsFilter {
                states: Vec::new(),
                types: vec![GroupType::Classic, GroupType::Consumer],
                protocols: vec![String::new(), "consumer".to_owned()],
            },
            Kind::Share => ListGroupsFilter {
                types: vec![GroupType::Share],
                ..ListGroupsFilter::default()
            },
            Kind::Streams => ListGroupsFilter {
                types: vec![GroupType::Streams],
                ..ListGroupsFilter::default()
            },
        }
    }

    pub fn states(self) -> &'static [GroupState] {
        use GroupState::{
            Assigning, CompletingRebalance, Dead, Empty, NotReady, PreparingRebalance, Reconciling,
            Stable,
        };
        match self {
            Kind::Consumer => &[
                PreparingRebalance,
                CompletingRebalance,
                Stable,
                Dead,
                Empty,
                Assigning,
                Reconciling,
            ],
            Kind::Share => &[Stable, Dead, Empty],
            Kind::Streams => &[Stable, Dead, Empty, Assigning, Reconciling, NotReady],
        }
    }
}
