//! The registry settings that affect validation and responses.

use ottla_schema::compatibility::Level;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    /// `schema.compatibility.level`: the compatibility level used if no config sets one.
    pub(crate) default_level: Level,
    /// `mode.mutability`: whether requests may change modes.
    pub(crate) mode_mutability: bool,
    /// `schema.validate.fields`: whether fields get the stricter checks of `validateFields`.
    pub(crate) validate_fields: bool,
    /// `schema.validate.new.schemas`: whether Avro's names and defaults are checked.
    pub(crate) validate_new_schemas: bool,
    /// `schema.reject.empty.subject`: whether the subjects "" and `*` are rejected.
    pub(crate) reject_empty_subject: bool,
    /// `schema.providers.reference.versions.strict`: reject a reference name with two versions.
    pub(crate) reference_versions_strict: bool,
    /// `schema.cache.size`: the maximum number of cached parsed schemas.
    pub(crate) cache_size: usize,
    /// `schema.search.default.limit` and `schema.search.max.limit`.
    pub(crate) schema_search: SearchLimits,
    /// `subject.search.default.limit` and `subject.search.max.limit`.
    pub(crate) subject_search: SearchLimits,
    /// `subject.version.search.default.limit` and `subject.version.search.max.limit`.
    pub(crate) subject_version_search: SearchLimits,
    /// `context.search.default.limit` and `context.search.max.limit`.
    pub(crate) context_search: SearchLimits,
    /// `schema.registry.group.id`, which `/v1/metadata/id` reports.
    pub(crate) group_id: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SearchLimits {
    /// The page size used if `limit` is missing or exceeds `max`.
    pub(crate) default: usize,
    pub(crate) max: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        let unlimited = SearchLimits {
            default: i32::MAX as usize,
            max: i32::MAX as usize,
        };
        Settings {
            default_level: Level::Backward,
            mode_mutability: true,
            validate_fields: false,
            validate_new_schemas: true,
            reject_empty_subject: false,
            reference_versions_strict: false,
            cache_size: 1000,
            schema_search: SearchLimits {
                default: 1000,
                max: 1000,
            },
            subject_search: unlimited,
            subject_version_search: unlimited,
            context_search: unlimited,
            group_id: "schema-registry".to_owned(),
        }
    }
}
