//! Format options, set by a converter's config or by SQL.

/// How Connect data maps to a format. Each format ignores the options that do not apply to it.
#[derive(Clone, Copy, Default)]
pub struct Options {
    pub keeps_nulls: bool,
    pub scrubs_names: bool,
    pub is_enhanced: bool,
    pub drops_meta_data: bool,
    pub optional_for_nullables: bool,
    pub wrapper_for_nullables: bool,
    /// Unwrap Protobuf wrapper messages, even without `wrapper_for_nullables`.
    pub unwraps_primitives: bool,
    pub closes_objects: bool,
    pub optional_for_nonrequired: bool,
    pub validates: bool,
    pub numeric_decimals: bool,
}
