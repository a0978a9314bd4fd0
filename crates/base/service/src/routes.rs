//! A REST API's route table, which maps a request to its handler and access rules.

use bytes::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Response};
use ottla_wire::protocol::acls::AclOperation;

/// What a request does to the state of its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A read-only request, which is cancelled if its client disconnects.
    Reads,
    /// A modifying request. It runs to completion, and the server audit-logs it.
    Changes,
    /// A possibly modifying request. It runs to completion, and its handler audit-logs any change.
    MayChange,
}

/// A route's access and handling rules.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    pub effect: Effect,
    /// Whether the route is exempt from authentication.
    pub is_open: bool,
    /// Whether its handler takes the body as an [`crate::streamed::Upload`].
    pub is_upload: bool,
    /// The operation that a cluster user needs on the `Cluster` resource.
    pub needs: Option<AclOperation>,
}

pub const READS: Rules = Rules {
    effect: Effect::Reads,
    is_open: false,
    is_upload: false,
    needs: None,
};
pub const CHANGES: Rules = Rules {
    effect: Effect::Changes,
    ..READS
};
pub const MAY_CHANGE: Rules = Rules {
    effect: Effect::MayChange,
    ..READS
};

impl Rules {
    pub const fn open(self) -> Rules {
        Rules {
            is_open: true,
            ..self
        }
    }

    pub const fn upload(self) -> Rules {
        Rules {
            is_upload: true,
            ..self
        }
    }

    pub const fn with_required_acl(self, operation: AclOperation) -> Rules {
        Rules {
            needs: Some(operation),
            ..self
        }
    }
}

pub struct Route<Handler> {
    /// The HTTP method. `GET` also matches `HEAD`.
    pub method: &'static str,
    /// The path without outer slashes. `*` matches one segment, a trailing `**` any number.
    pub path: &'static str,
    pub rules: Rules,
    pub handler: Handler,
}

pub const fn route<Handler>(
    method: &'static str,
    path: &'static str,
    rules: Rules,
    handler: Handler,
) -> Route<Handler> {
    Route {
        method,
        path,
        rules,
        handler,
    }
}

/// Why a table has no route for a request.
#[derive(Debug, PartialEq, Eq)]
pub enum NoRoute {
    Path,
    /// The path exists, but allows only these methods.
    Method(Vec<&'static str>),
}

/// Splits a path into its still-encoded segments, ignoring a trailing slash.
pub fn segments(path: &str) -> Vec<&str> {
    path.strip_prefix('/')
        .unwrap_or(path)
        .split_terminator('/')
        .collect()
}

/// Matches path segments against a pattern, where `*` is any one segment and `**` is all the rest.
fn matches_pattern(pattern: &str, path: &[impl AsRef<str>]) -> bool {
    let mut path = path.iter();
    for wanted in pattern.split_terminator('/') {
        if wanted == "**" {
            return true;
        }
        if !path
            .next()
            .is_some_and(|given| wanted == "*" || wanted == given.as_ref())
        {
            return false;
        }
    }
    path.next().is_none()
}

/// Returns the first matching route.
pub fn find<'t, Handler>(
    table: &'t [Route<Handler>],
    method: &Method,
    path: &[impl AsRef<str>],
) -> Result<&'t Route<Handler>, NoRoute> {
    let method = if method == Method::HEAD {
        "GET"
    } else {
        method.as_str()
    };

    table
        .iter()
        .find(|route| route.method == method && matches_pattern(route.path, path))
        .ok_or_else(|| {
            let methods: Vec<_> = table
                .iter()
                .filter(|route| matches_pattern(route.path, path))
                .map(|route| route.method)
                .collect();
            if methods.is_empty() {
                NoRoute::Path
            } else {
                NoRoute::Method(methods)
            }
        })
}

/// Answers OPTIONS as Jersey does. Any other method that the path lacks gets `refusal`.
pub fn list_methods(
    asked: &Method,
    methods: &[&str],
    refusal: impl FnOnce() -> Response<Bytes>,
) -> Response<Bytes> {
    let methods = methods
        .iter()
        .map(|name| if *name == "GET" { "HEAD, GET" } else { name });
    let methods = methods.chain(["OPTIONS"]).collect::<Vec<_>>().join(", ");
    let mut response = if asked == Method::OPTIONS {
        Response::new(methods.clone().into())
    } else {
        refusal()
    };

    if asked == Method::OPTIONS {
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    }

    response.headers_mut().extend(
        HeaderValue::from_str(&methods)
            .ok()
            .map(|methods| (ALLOW, methods)),
    );
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn find_returns_the_route_or_the_allowed_methods() {
        let table = [
            route("GET", "", READS, 0),
            route("GET", "a/*", READS, 1),
            route("PUT", "a/*", CHANGES, 2),
            route("GET", "b/**", READS, 3),
        ];
        let found =
            |method, path| find(&table, &method, &segments(path)).map(|route| route.handler);
        let paths = ["/", "/a/x", "/a/x/", "/b", "/b/x/y"];
        assert_eq!(
            paths.map(|path| found(Method::HEAD, path)),
            [0, 1, 1, 3, 3].map(Ok)
        );
        assert_eq!(
            found(Method::DELETE, "/a/x"),
            Err(NoRoute::Method(vec!["GET", "PUT"]))
        );
        assert_eq!(
            ["/a", "/a/x/y", "/c"].map(|path| found(Method::GET, path)),
            [const { Err(NoRoute::Path) }; 3]
        );
    }
}
