//! The table of the API: which handler answers a method on a path, and what it needs to run.

use super::call::Call;
use super::{changes, reads};
use crate::rules::error::{ApiError, Result};
use crate::rules::parser::Schemas;
use crate::rules::plan::Plan;

pub(super) type Read = fn(Schemas<'_>, &Call) -> Result<String>;
pub(super) type Change = fn(Schemas<'_>, &Call, &mut Plan) -> Result<String>;

#[derive(Clone, Copy)]
pub(super) enum Route {
    Constant(&'static str),
    ClusterId,
    /// Reads what never changes, so a hit needs no catching up.
    ById(Read),
    /// Reads little, and parses only for a `format`.
    Read(Read),
    /// Parses, or reads much.
    SlowRead(Read),
    LookUp,
    Register,
    Change(Change),
}

const VERSION: &str = concat!(r#"{"version":""#, env!("CARGO_PKG_VERSION"), r#"","commitId":"unknown"}"#);

/// Returns the methods of a path, each with its route.
pub(super) fn routes(call: &Call) -> Result<&'static [(&'static str, Route)]> {
    use Route::{ById, Change, ClusterId, Constant, LookUp, Read, Register, SlowRead};

    if call.format().is_some_and(|format| format.eq_ignore_ascii_case("logical")) {
        return Err(ApiError::unsupported("the format 'logical'"));
    }
    Ok(match call.path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => const { &[("GET", Constant("{}")), ("POST", Constant("{}"))] },
        ["schemas"] => const { &[("GET", SlowRead(reads::all_schemas))] },
        ["schemas", "types"] => const { &[("GET", Constant(r#"["JSON","PROTOBUF","AVRO"]"#))] },
        ["schemas", "ids", _] => const { &[("GET", ById(reads::schema))] },
        ["schemas", "ids", _, "schema"] => const { &[("GET", ById(reads::schema_text))] },
        ["schemas", "ids", _, "subjects"] => const { &[("GET", Read(reads::subjects_of_id))] },
        ["schemas", "ids", _, "versions"] => const { &[("GET", Read(reads::versions_of_id))] },
        ["schemas", "guids", _] => const { &[("GET", ById(reads::schema_by_guid))] },
        ["schemas", "guids", _, "ids"] => const { &[("GET", Read(reads::ids_of_guid))] },
        ["subjects"] => const { &[("GET", SlowRead(reads::subjects))] },
        ["subjects", _] => const { &[("POST", LookUp), ("DELETE", Change(changes::delete_subject))] },
        ["subjects", _, "metadata"] => const { &[("GET", Read(reads::latest_with_metadata))] },
        ["subjects", _, "versions"] => const { &[("GET", Read(reads::versions)), ("POST", Register)] },
        ["subjects", _, "versions", _] => const { &[("GET", Read(reads::version)), ("DELETE", Change(changes::delete_version))] },
        ["subjects", _, "versions", _, "schema"] => const { &[("GET", Read(reads::version_text))] },
        ["subjects", _, "versions", _, "referencedby"] => const { &[("GET", Read(reads::referenced_by))] },
        ["compatibility", "subjects", _, "versions"] | ["compatibility", "subjects", _, "versions", _] => {
            const { &[("POST", SlowRead(reads::compatibility))] }
        }
        ["config"] | ["config", _] => {
            const { &[("GET", Read(reads::config)), ("PUT", Change(changes::update_config)), ("DELETE", Change(changes::delete_config))] }
        }
        ["mode"] | ["mode", _] => {
            const { &[("GET", Read(reads::mode)), ("PUT", Change(changes::set_mode)), ("DELETE", Change(changes::delete_mode))] }
        }
        ["contexts"] => const { &[("GET", Read(reads::contexts))] },
        ["contexts", _] => const { &[("DELETE", Change(changes::delete_context))] },
        ["v1", "metadata", "id"] => const { &[("GET", ClusterId)] },
        ["v1", "metadata", "version"] => const { &[("GET", Constant(VERSION))] },
        ["v1", "metadata", "deployment"] => const { &[("GET", Constant(r#"{"attributes":[]}"#))] },
        ["associations", "resources" | "subjects", _, ..] => const { &[("GET", Read(reads::associations))] },
        ["subjects", _, "versions", _, "tags"] => return Err(changes::tags_unsupported()),
        [first, ..] if first.starts_with("associations") => return Err(ApiError::unsupported("associations")),
        ["dek-registry", ..] => return Err(ApiError::unsupported("keys for the encryption of fields")),
        ["exporters", ..] => return Err(ApiError::unsupported("exporters")),
        _ => return Err(ApiError::no_such_path()),
    })
}
