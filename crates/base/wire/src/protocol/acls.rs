//! ACL resource types, pattern types, operations and permissions, with their wire codes.
//!
//! Source: `ResourceType`, `PatternType`, `AclOperation`, `AclPermissionType`,
//! `AclEntry.supportedOperations`.

use std::fmt;

macro_rules! words {
    (
        $(#[$doc:meta])*
        $type:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:literal $name:literal,)* }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $type {
            /// A value that this program does not know.
            Unknown = 0,
            $($(#[$variant_doc])* $variant = $code,)*
        }

        impl $type {
            /// All values except `Unknown`, ordered by code.
            pub const ALL: &[$type] = &[$($type::$variant),*];

            pub fn from_code(code: i8) -> $type {
                $type::ALL
                    .iter()
                    .copied()
                    .find(|variant| variant.code() == code)
                    .unwrap_or($type::Unknown)
            }

            pub fn code(self) -> i8 {
                self as i8
            }

            /// Kafka's name, such as `CLUSTER_ACTION`.
            pub fn name(self) -> &'static str {
                match self {
                    $type::Unknown => "UNKNOWN",
                    $($type::$variant => $name,)*
                }
            }

            /// Parses a name, ignoring case and underscores: `ClusterAction` or `cluster_action`.
            pub fn parse(text: &str) -> Option<$type> {
                let plain = |text: &str| text.replace('_', "").to_ascii_uppercase();
                $type::ALL.iter().copied().find(|variant| plain(variant.name()) == plain(text))
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }
    };
}

words! {
    /// The type of a resource to which access is given.
    ResourceType {
        /// Matches any resource type. Valid only in filters.
        Any = 1 "ANY",
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

words! {
    /// How the name of a resource is matched.
    PatternType {
        /// Only in filters: a pattern of any type with exactly this name.
        Any = 1 "ANY",
        /// Only in filters: selects every pattern that matches the name.
        Match = 2 "MATCH",
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

words! {
    /// An operation that an ACL allows or denies.
    AclOperation {
        /// Matches any operation. Valid only in filters.
        Any = 1 "ANY",
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

words! {
    /// Whether an operation is allowed.
    AclPermissionType {
        /// Matches any permission type. Valid only in filters.
        Any = 1 "ANY",
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl ResourceType {
    /// Returns the operations that apply to this resource type, excluding `All`.
    pub fn operations(self) -> &'static [AclOperation] {
        use AclOperation::*;

        match self {
            ResourceType::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
            ResourceType::Any | ResourceType::Unknown => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_in_any_case() {
        for text in ["DescribeConfigs", "DESCRIBE_CONFIGS", "describeconfigs"] {
            assert_eq!(
                AclOperation::parse(text),
                Some(AclOperation::DescribeConfigs),
                "{text}"
            );
        }
        assert_eq!(AclOperation::parse("unknown"), None);
        assert_eq!(AclOperation::from_code(15), AclOperation::TwoPhaseCommit);
        assert_eq!(ResourceType::from_code(99), ResourceType::Unknown);
        assert_eq!(PatternType::Prefixed.to_string(), "PREFIXED");
    }
}
