//! The paths of the REST API, and the methods that each has.

use hyper::Method;

use super::call::segments;
use crate::herder::LeaderCall;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Root,
    Health,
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

/// What lies below `/connectors/NAME`.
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
}

/// Returns the methods of a path, or none if it does not exist.
pub(super) fn methods(path: &[&str]) -> &'static [(&'static str, Route)] {
    use ConnectorRoute::*;
    use Route::Connector as C;
    match path {
        [] => &[("GET", Route::Root)],
        ["health"] => &[("GET", Route::Health)],
        ["connectors"] => &[("GET", Route::List), ("POST", Route::Create)],
        ["connectors", _] => &[("GET", C(Info)), ("DELETE", C(Delete))],
        ["connectors", _, "config"] => &[("GET", C(Config)), ("PUT", C(PutConfig)), ("PATCH", C(PatchConfig))],
        ["connectors", _, "status"] => &[("GET", C(Status))],
        ["connectors", _, "topics"] => &[("GET", C(Topics))],
        ["connectors", _, "topics", "reset"] => &[("PUT", C(ResetTopics))],
        ["connectors", _, "restart"] => &[("POST", C(Restart))],
        ["connectors", _, "stop"] => &[("PUT", C(Stop))],
        ["connectors", _, "pause"] => &[("PUT", C(Pause))],
        ["connectors", _, "resume"] => &[("PUT", C(Resume))],
        ["connectors", _, "tasks"] => &[("GET", C(Tasks)), ("POST", Route::Internal(LeaderCall::TaskConfigs))],
        ["connectors", _, "tasks", _, "status"] => &[("GET", C(TaskStatus))],
        ["connectors", _, "tasks", _, "restart"] => &[("POST", C(RestartTask))],
        ["connectors", _, "offsets"] => &[("GET", C(Offsets)), ("PATCH", C(AlterOffsets)), ("DELETE", C(ResetOffsets))],
        ["connectors", _, "fence"] => &[("PUT", Route::Internal(LeaderCall::Fence))],
        ["connector-plugins"] => &[("GET", Route::Plugins)],
        ["connector-plugins", _, "config"] => &[("GET", Route::PluginConfig)],
        ["connector-plugins", _, "config", "validate"] => &[("PUT", Route::Validate)],
        ["admin", "loggers"] => &[("GET", Route::Loggers)],
        ["admin", "loggers", _] => &[("GET", Route::Logger), ("PUT", Route::SetLevel)],
        _ => &[],
    }
}

pub(super) fn find(method: &Method, path: &[&str]) -> Option<Route> {
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    methods(path).iter().find(|(name, _)| *name == method).map(|(_, route)| *route)
}

/// Returns whether a request needs no login: the probe, and what another worker has signed.
pub(super) fn is_open(method: &Method, path: &str) -> bool {
    matches!(find(method, &segments(path)), Some(Route::Health | Route::Internal(_)))
}
