//! The choices that a converter's keys, or SQL, make for a format.

/// How Connect's data maps to a format. Each format reads what concerns it.
#[derive(Clone, Copy, Default)]
pub struct Options {
    pub keeps_nulls: bool,
    pub scrubs_names: bool,
    pub is_enhanced: bool,
    pub drops_meta_data: bool,
    pub optional_for_nullables: bool,
    pub wrapper_for_nullables: bool,
    /// Protobuf's wrapper messages stand for their values, also without `wrapper_for_nullables`.
    pub unwraps_primitives: bool,
    pub closes_objects: bool,
    pub optional_for_nonrequired: bool,
    pub validates: bool,
    pub numeric_decimals: bool,
    /// Bytes after an Avro value make its record bad. Java's readers pass over them.
    pub refuses_leftovers: bool,
}
