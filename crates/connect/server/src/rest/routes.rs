//! The REST API's paths, their methods, and the permissions that they require.

use hyper::Method;
use ottla_service::caller::AclOperation;
use ottla_service::routes::{self, CHANGES, MAY_CHANGE, NoRoute, READS, Rules, route};

use crate::herder::LeaderCall;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Root,
    Health,
    Progress,
    List,
    Create,
    Connector(ConnectorRoute),
    /// An inter-worker request.
    Internal(LeaderCall),
    Plugins,
    PluginConfig,
    Validate,
    Loggers,
    Logger,
    SetLevel,
}

/// The routes under `/connectors/NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectorRoute {
    Info,
    Delete,
    Config,
    PutConfig,
    PatchConfig,
    Status,
    Topics,
    ResetTopics,
    Restart,
    Stop,
    Pause,
    Resume,
    Tasks,
    TaskStatus,
    RestartTask,
    Offsets,
    AlterOffsets,
    ResetOffsets,
    ClearLedger,
    RequestSnapshots,
    CancelSnapshots,
    Move,
}

const READ_STATUS: Rules = READS.with_required_acl(AclOperation::Describe);
const READ_CONFIG: Rules = READS.with_required_acl(AclOperation::DescribeConfigs);
/// A connector accesses files and topics as the worker, so changing one requires Alter on the
/// cluster. Such a user can grant themselves any ACL anyway.
const ALTER_RULES: Rules = CHANGES.with_required_acl(AclOperation::Alter);
/// Validation also requires Alter, because it accesses the files and hosts in the config.
const VALIDATE_RULES: Rules = MAY_CHANGE.with_required_acl(AclOperation::Alter);
/// Internal requests are authenticated by their signature, which the herder checks.
const SIGNED: Rules = CHANGES.open();

const ROUTES: &[routes::Route<Route>] = {
    use ConnectorRoute::*;
    use Route::Connector as C;
    &[
        route("GET", "", READS, Route::Root),
        route("GET", "health", READS.open(), Route::Health),
        route("GET", "progress", READ_STATUS, Route::Progress),
        route("GET", "connectors", READ_STATUS, Route::List),
        route("POST", "connectors", ALTER_RULES, Route::Create),
        route("GET", "connectors/*", READ_CONFIG, C(Info)),
        route("DELETE", "connectors/*", ALTER_RULES, C(Delete)),
        route("GET", "connectors/*/config", READ_CONFIG, C(Config)),
        route("PUT", "connectors/*/config", ALTER_RULES, C(PutConfig)),
        route("PATCH", "connectors/*/config", ALTER_RULES, C(PatchConfig)),
        route("GET", "connectors/*/status", READ_STATUS, C(Status)),
        route("GET", "connectors/*/topics", READ_STATUS, C(Topics)),
        route(
            "PUT",
            "connectors/*/topics/reset",
            ALTER_RULES,
            C(ResetTopics),
        ),
        route("POST", "connectors/*/restart", ALTER_RULES, C(Restart)),
        route("PUT", "connectors/*/stop", ALTER_RULES, C(Stop)),
        route("PUT", "connectors/*/pause", ALTER_RULES, C(Pause)),
        route("PUT", "connectors/*/resume", ALTER_RULES, C(Resume)),
        route("GET", "connectors/*/tasks", READ_CONFIG, C(Tasks)),
        route(
            "POST",
            "connectors/*/tasks",
            SIGNED,
            Route::Internal(LeaderCall::TaskConfigs),
        ),
        route(
            "GET",
            "connectors/*/tasks/*/status",
            READ_STATUS,
            C(TaskStatus),
        ),
        route(
            "POST",
            "connectors/*/tasks/*/restart",
            ALTER_RULES,
            C(RestartTask),
        ),
        route("GET", "connectors/*/offsets", READ_CONFIG, C(Offsets)),
        route(
            "PATCH",
            "connectors/*/offsets",
            ALTER_RULES,
            C(AlterOffsets),
        ),
        route(
            "DELETE",
            "connectors/*/offsets",
            ALTER_RULES,
            C(ResetOffsets),
        ),
        route("DELETE", "connectors/*/ledger", ALTER_RULES, C(ClearLedger)),
        route(
            "POST",
            "connectors/*/snapshots",
            ALTER_RULES,
            C(RequestSnapshots),
        ),
        route(
            "DELETE",
            "connectors/*/snapshots",
            ALTER_RULES,
            C(CancelSnapshots),
        ),
        route("POST", "connectors/*/move", ALTER_RULES, C(Move)),
        route(
            "PUT",
            "connectors/*/fence",
            SIGNED,
            Route::Internal(LeaderCall::Fence),
        ),
        route("GET", "connector-plugins", READS, Route::Plugins),
        route(
            "GET",
            "connector-plugins/*/config",
            READS,
            Route::PluginConfig,
        ),
        route(
            "PUT",
            "connector-plugins/*/config/validate",
            VALIDATE_RULES,
            Route::Validate,
        ),
        route("GET", "admin/loggers", READ_STATUS, Route::Loggers),
        route("GET", "admin/loggers/*", READ_STATUS, Route::Logger),
        route("PUT", "admin/loggers/*", ALTER_RULES, Route::SetLevel),
    ]
};

pub(super) fn find(
    method: &Method,
    path: &[&str],
) -> Result<&'static routes::Route<Route>, NoRoute> {
    routes::find(ROUTES, method, path)
}
