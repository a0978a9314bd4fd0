//! The route table: the handler and required permission for each method and path.

use hyper::Method;
use ottla_service::caller::AclOperation::{AlterConfigs, Delete, Describe, Write};
use ottla_service::routes::{
    self, CHANGES, MAY_CHANGE, NoRoute, READS, Route, Rules, route, segments,
};

use self::Handler::{ById, ClusterId, Constant, LookUp, Register, SlowRead};
use super::authorization::Permission::{self, Nothing, Scope, Subject};
use super::call::ApiRequest;
use super::{changes, reads};
use crate::rules::error::{ApiError, Result};
use crate::rules::parser::Schemas;
use crate::rules::plan::WritePlan;

pub(super) type ReadHandler = fn(Schemas<'_>, &ApiRequest) -> Result<String>;
pub(super) type WriteHandler = fn(Schemas<'_>, &ApiRequest, &mut WritePlan) -> Result<String>;

#[derive(Clone, Copy)]
pub(super) enum Handler {
    Constant(&'static str),
    ClusterId,
    /// A read of immutable data. If it is found locally, no catch-up with the topic is needed.
    ById(ReadHandler),
    /// A cheap read. It parses schemas only for the `format` or `findTags` parameters.
    Read(ReadHandler),
    /// An expensive read that parses schemas or scans many entries.
    SlowRead(ReadHandler),
    LookUp,
    Register,
    Change(WriteHandler),
}

const VERSION: &str = concat!(
    r#"{"version":""#,
    env!("CARGO_PKG_VERSION"),
    r#"","commitId":"unknown"}"#
);

/// The route table. Listings and id lookups filter out subjects that the caller may not see.
const ROUTES: &[Route<(Handler, Permission)>] = &[
    route(
        "GET",
        "schemas/ids/*",
        READS,
        (ById(reads::schema), Nothing),
    ),
    route(
        "GET",
        "schemas/ids/*/schema",
        READS,
        (ById(reads::schema_text), Nothing),
    ),
    route(
        "GET",
        "schemas/ids/*/subjects",
        READS,
        (Handler::Read(reads::subjects_of_id), Nothing),
    ),
    route(
        "GET",
        "schemas/ids/*/versions",
        READS,
        (Handler::Read(reads::versions_of_id), Nothing),
    ),
    route(
        "GET",
        "schemas/guids/*",
        READS,
        (ById(reads::schema_by_guid), Nothing),
    ),
    route(
        "GET",
        "schemas/guids/*/ids",
        READS,
        (Handler::Read(reads::ids_of_guid), Nothing),
    ),
    route(
        "GET",
        "schemas",
        READS,
        (SlowRead(reads::all_schemas), Nothing),
    ),
    route(
        "GET",
        "schemas/types",
        READS,
        (Constant(r#"["JSON","PROTOBUF","AVRO"]"#), Nothing),
    ),
    route(
        "GET",
        "subjects",
        READS,
        (SlowRead(reads::subjects), Nothing),
    ),
    route("POST", "subjects/*", READS, (LookUp, Subject(Describe))),
    route(
        "DELETE",
        "subjects/*",
        CHANGES,
        (Handler::Change(changes::delete_subject), Subject(Delete)),
    ),
    route(
        "GET",
        "subjects/*/metadata",
        READS,
        (
            Handler::Read(reads::latest_with_metadata),
            Subject(Describe),
        ),
    ),
    route(
        "GET",
        "subjects/*/versions",
        READS,
        (Handler::Read(reads::versions), Subject(Describe)),
    ),
    // Producers register their schemas at startup, which rarely changes anything.
    route(
        "POST",
        "subjects/*/versions",
        MAY_CHANGE,
        (Register, Subject(Write)),
    ),
    route(
        "GET",
        "subjects/*/versions/*",
        READS,
        (Handler::Read(reads::version), Subject(Describe)),
    ),
    route(
        "DELETE",
        "subjects/*/versions/*",
        CHANGES,
        (Handler::Change(changes::delete_version), Subject(Delete)),
    ),
    route(
        "GET",
        "subjects/*/versions/*/schema",
        READS,
        (Handler::Read(reads::version_text), Subject(Describe)),
    ),
    route(
        "GET",
        "subjects/*/versions/*/referencedby",
        READS,
        (Handler::Read(reads::referenced_by), Subject(Describe)),
    ),
    route(
        "POST",
        "subjects/*/versions/*/tags",
        CHANGES,
        (Handler::Change(changes::edit_tags), Subject(Write)),
    ),
    route(
        "POST",
        "compatibility/subjects/*/versions",
        READS,
        (SlowRead(reads::compatibility), Permission::AllVersions),
    ),
    route(
        "POST",
        "compatibility/subjects/*/versions/*",
        READS,
        (SlowRead(reads::compatibility), Permission::AllVersions),
    ),
    route(
        "GET",
        "config",
        READS,
        (Handler::Read(reads::config), Scope(Describe)),
    ),
    route(
        "PUT",
        "config",
        CHANGES,
        (Handler::Change(changes::update_config), Scope(AlterConfigs)),
    ),
    route(
        "DELETE",
        "config",
        CHANGES,
        (Handler::Change(changes::delete_config), Scope(AlterConfigs)),
    ),
    route(
        "GET",
        "config/*",
        READS,
        (Handler::Read(reads::config), Scope(Describe)),
    ),
    route(
        "PUT",
        "config/*",
        CHANGES,
        (Handler::Change(changes::update_config), Scope(AlterConfigs)),
    ),
    route(
        "DELETE",
        "config/*",
        CHANGES,
        (Handler::Change(changes::delete_config), Scope(AlterConfigs)),
    ),
    route(
        "GET",
        "mode",
        READS,
        (Handler::Read(reads::mode), Scope(Describe)),
    ),
    route(
        "PUT",
        "mode",
        CHANGES,
        (Handler::Change(changes::set_mode), Scope(AlterConfigs)),
    ),
    route(
        "DELETE",
        "mode",
        CHANGES,
        (Handler::Change(changes::delete_mode), Scope(AlterConfigs)),
    ),
    route(
        "GET",
        "mode/*",
        READS,
        (Handler::Read(reads::mode), Scope(Describe)),
    ),
    route(
        "PUT",
        "mode/*",
        CHANGES,
        (Handler::Change(changes::set_mode), Scope(AlterConfigs)),
    ),
    route(
        "DELETE",
        "mode/*",
        CHANGES,
        (Handler::Change(changes::delete_mode), Scope(AlterConfigs)),
    ),
    route(
        "GET",
        "contexts",
        READS,
        (Handler::Read(reads::contexts), Nothing),
    ),
    route(
        "DELETE",
        "contexts/*",
        CHANGES,
        (
            Handler::Change(changes::delete_context),
            Permission::Cluster(AlterConfigs),
        ),
    ),
    route("GET", "", READS, (Constant("{}"), Nothing)),
    route("POST", "", READS, (Constant("{}"), Nothing)),
    route("GET", "v1/metadata/id", READS, (ClusterId, Nothing)),
    route(
        "GET",
        "v1/metadata/version",
        READS,
        (Constant(VERSION), Nothing),
    ),
    route(
        "GET",
        "v1/metadata/deployment",
        READS,
        (Constant(r#"{"attributes":[]}"#), Nothing),
    ),
    route(
        "GET",
        "associations/resources/*/**",
        READS,
        (Handler::Read(reads::associations), Nothing),
    ),
    route(
        "GET",
        "associations/subjects/*/**",
        READS,
        (Handler::Read(reads::associations), Nothing),
    ),
];

pub(super) enum RouteMatch {
    Route((Handler, Permission)),
    /// The path exists, but supports only these HTTP methods.
    Methods(Vec<&'static str>),
}

/// Returns a route's rules, ignoring a `/contexts/NAME` prefix. An over-escaped path may not match,
/// and is then logged as a change unless its method is safe. Authorization is unaffected.
pub(crate) fn rules(method: &Method, path: &str) -> Option<Rules> {
    let path = segments(path.trim_start_matches('/'));
    let below = if path.len() > 2 && path[0] == "contexts" {
        &path[2..]
    } else {
        &path
    };
    routes::find(ROUTES, method, below)
        .ok()
        .map(|route| route.rules)
}

pub(super) fn find(method: &Method, call: &ApiRequest) -> Result<RouteMatch> {
    if call
        .format()
        .is_some_and(|format| format.eq_ignore_ascii_case("logical"))
    {
        return Err(ApiError::unsupported("the format 'logical'"));
    }

    match routes::find(ROUTES, method, &call.path) {
        Ok(route) => Ok(RouteMatch::Route(route.handler)),
        Err(NoRoute::Method(methods)) => Ok(RouteMatch::Methods(methods)),
        Err(NoRoute::Path) => Err(
            match call.path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                [first, ..] if first.starts_with("associations") => {
                    ApiError::unsupported("associations")
                }
                ["dek-registry", ..] => ApiError::unsupported("keys for the encryption of fields"),
                ["apis", "registry" | "ccompat", ..] => ApiError::new(
                    404,
                    "this registry has Confluent's API at /, and not Apicurio's; use Confluent's \
                     serializers, with schema.registry.url set to the URL without /apis/...",
                ),
                ["exporters", ..] => ApiError::unsupported("exporters"),
                _ => ApiError::no_such_path(),
            },
        ),
    }
}
