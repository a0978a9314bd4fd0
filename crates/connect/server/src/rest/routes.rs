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
    /// Only other workers send these.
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

const STATES: Rules = READS.needing(AclOperation::Describe);
const CONFIGS: Rules = READS.needing(AclOperation::DescribeConfigs);
/// A connector accesses files and topics as the worker, so changing one requires Alter on the
/// cluster. Such a user can grant themselves any ACL anyway.
const ALTERS: Rules = CHANGES.needing(AclOperation::Alter);
/// A validation opens the files and hosts that its config names.
const VALIDATES: Rules = MAY_CHANGE.needing(AclOperation::Alter);
/// Internal requests are authenticated by their signature, which the herder checks.
const SIGNED: Rules = CHANGES.open();

const ROUTES: &[routes::Route<Route>] = {
    use ConnectorRoute::*;
    use Route::Connector as C;
    &[
        route("GET", "", READS, Route::Root),
        route("GET", "health", READS.open(), Route::Health),
        route("GET", "progress", STATES, Route::Progress),
        route("GET", "connectors", STATES, Route::List),
        route("POST", "connectors", ALTERS, Route::Create),
        route("GET", "connectors/*", CONFIGS, C(Info)),
        route("DELETE", "connectors/*", ALTERS, C(Delete)),
        route("GET", "connectors/*/config", CONFIGS, C(Config)),
        route("PUT", "connectors/*/config", ALTERS, C(PutConfig)),
        route("PATCH", "connectors/*/config", ALTERS, C(PatchConfig)),
        route("GET", "connectors/*/status", STATES, C(Status)),
        route("GET", "connectors/*/topics", STATES, C(Topics)),
        route("PUT", "connectors/*/topics/reset", ALTERS, C(ResetTopics)),
        route("POST", "connectors/*/restart", ALTERS, C(Restart)),
        route("PUT", "connectors/*/stop", ALTERS, C(Stop)),
        route("PUT", "connectors/*/pause", ALTERS, C(Pause)),
        route("PUT", "connectors/*/resume", ALTERS, C(Resume)),
        route("GET", "connectors/*/tasks", CONFIGS, C(Tasks)),
        route("POST", "connectors/*/tasks", SIGNED, Route::Internal(LeaderCall::TaskConfigs)),
        route("GET", "connectors/*/tasks/*/status", STATES, C(TaskStatus)),
        route("POST", "connectors/*/tasks/*/restart", ALTERS, C(RestartTask)),
        route("GET", "connectors/*/offsets", CONFIGS, C(Offsets)),
        route("PATCH", "connectors/*/offsets", ALTERS, C(AlterOffsets)),
        route("DELETE", "connectors/*/offsets", ALTERS, C(ResetOffsets)),
        route("DELETE", "connectors/*/ledger", ALTERS, C(ClearLedger)),
        route("POST", "connectors/*/snapshots", ALTERS, C(RequestSnapshots)),
        route("DELETE", "connectors/*/snapshots", ALTERS, C(CancelSnapshots)),
        route("POST", "connectors/*/move", ALTERS, C(Move)),
        route("PUT", "connectors/*/fence", SIGNED, Route::Internal(LeaderCall::Fence)),
        route("GET", "connector-plugins", READS, Route::Plugins),
        route("GET", "connector-plugins/*/config", READS, Route::PluginConfig),
        route("PUT", "connector-plugins/*/config/validate", VALIDATES, Route::Validate),
        route("GET", "admin/loggers", STATES, Route::Loggers),
        route("GET", "admin/loggers/*", STATES, Route::Logger),
        route("PUT", "admin/loggers/*", ALTERS, Route::SetLevel),
    ]
};

pub(super) fn find(method: &Method, path: &[&str]) -> Result<&'static routes::Route<Route>, NoRoute> {
    routes::find(ROUTES, method, path)
}
