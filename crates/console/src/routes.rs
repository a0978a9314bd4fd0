//! The route table, which the security tests iterate over. `assets/api.js` documents each route.

use std::sync::LazyLock;

use hyper::Method;
use ottla_service::routes::{self, MAY_CHANGE, NoRoute, READS};
use serde_json::Value;

use crate::api::{
    access, brokers, configs, connect, groups, overview, produce, records, schemas, sql, topics,
    transactions,
};
use crate::call::{ApiCall, Download, EventStream};
use crate::plan::ChangePlan;
use crate::problem::Result;
use crate::work::LocalFuture;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A route that needs no session and reads no cluster data.
    Entry,
    Read,
    Stream,
    Download,
    Change,
}

#[derive(Clone, Copy)]
pub(crate) enum Handler {
    Entry,
    Read(for<'a> fn(&'a ApiCall) -> LocalFuture<'a, Result<Value>>),
    Stream(for<'a> fn(&'a ApiCall, &'a EventStream) -> LocalFuture<'a, Result<()>>),
    Download(for<'a> fn(&'a ApiCall) -> LocalFuture<'a, Result<Download>>),
    Change(for<'a> fn(&'a ApiCall) -> LocalFuture<'a, Result<ChangePlan<'a>>>),
}

pub struct Route {
    /// The path below `/api/`.
    pub name: &'static str,
    pub body_bytes: usize,
    fields: &'static str,
    pub(crate) handler: Handler,
}

impl Route {
    pub fn kind(&self) -> Kind {
        match self.handler {
            Handler::Entry => Kind::Entry,
            Handler::Read(_) => Kind::Read,
            Handler::Stream(_) => Kind::Stream,
            Handler::Download(_) => Kind::Download,
            Handler::Change(_) => Kind::Change,
        }
    }

    /// Returns the allowed request fields. Requests with other fields are rejected.
    pub fn fields(&self) -> impl Iterator<Item = &'static str> {
        let of_changes = if self.kind() == Kind::Change {
            "preview confirm pinned"
        } else {
            ""
        };
        let expanded = self.fields.split_whitespace().map(|field| match field {
            "PAGING" => "search sort descending offset limit",
            "FORMATS" => "format keyFormat valueFormat keyProto valueProto guesses",
            _ => field,
        });
        expanded.chain([of_changes]).flat_map(str::split_whitespace)
    }

    /// Raises the body size limit, for requests with records, schemas or many offsets.
    const fn with_large_body(self) -> Route {
        Route {
            body_bytes: 24 << 20,
            ..self
        }
    }
}

/// The server's routing table. Each route's name is its path under `/api/`.
static TABLE: LazyLock<Vec<routes::Route<&Route>>> = LazyLock::new(|| {
    // `dispatch` logs changes itself, because the same route also serves previews.
    let rules = |route: &Route| {
        if matches!(route.kind(), Kind::Change | Kind::Entry) {
            MAY_CHANGE
        } else {
            READS
        }
    };
    ROUTES
        .iter()
        .map(|route| routes::route("POST", route.name, rules(route), route))
        .collect()
});

pub(crate) fn find(
    method: &Method,
    path: &str,
) -> std::result::Result<&'static routes::Route<&'static Route>, NoRoute> {
    routes::find(
        &TABLE,
        method,
        &path
            .strip_prefix("/api/")
            .ok_or(NoRoute::Path)?
            .split('/')
            .collect::<Vec<_>>(),
    )
}

macro_rules! route {
    (Entry $name:literal, $fields:expr) => {
        Route {
            name: $name,
            body_bytes: 16 << 10,
            fields: $fields,
            handler: Handler::Entry,
        }
    };
    (Stream $name:literal, $handler:path, $fields:expr) => {
        Route {
            name: $name,
            body_bytes: 1 << 20,
            fields: $fields,
            handler: Handler::Stream(|call, events| Box::pin($handler(call, events))),
        }
    };
    ($kind:ident $name:literal, $handler:path, $fields:expr) => {
        Route {
            name: $name,
            body_bytes: 1 << 20,
            fields: $fields,
            handler: Handler::$kind(|call| Box::pin($handler(call))),
        }
    };
}

pub static ROUTES: &[Route] = &[
    route!(Entry "session", ""),
    route!(Entry "login", "token user password"),
    route!(Entry "logout", ""),
    route!(Read "overview", overview::overview, ""),
    route!(Read "find", overview::find, "text"),
    route!(Read "topics", topics::list, "PAGING internal"),
    route!(Read "topic", topics::details, "topic"),
    route!(Read "topic/producers", topics::producers, "topic"),
    route!(Read "topic/subjects", produce::subjects, "topic"),
    route!(Change "topic/create", topics::create, "topic partitions replicas configs"),
    route!(Change "topic/partitions", topics::add_partitions, "topic partitions"),
    route!(Change "topic/truncate", topics::truncate, "topic partition before"),
    route!(Change "topic/delete", topics::delete, "topic"),
    route!(Read "configs", configs::list, "resource name"),
    route!(Change "configs/alter", configs::alter, "resource name changes"),
    route!(
        Stream "records/scan",
        records::scan,
        "topic partition from offset time filter FORMATS columns showsSearched limit cursor"
    ),
    route!(
        Stream "records/table",
        records::latest_by_key,
        "topic filter FORMATS columns showsSearched offset limit"
    ),
    route!(Read "record", records::details, "topic partition offset FORMATS"),
    route!(
        Download "records/export",
        records::export,
        "topic partition from offset time filter FORMATS columns limit cursor as"
    ),
    route!(
        Change "records/produce",
        produce::single_record,
        "topic partition key value headers"
    )
    .with_large_body(),
    route!(
        Change "records/resend",
        produce::resend,
        "topic partition offset to key value headers keepsBytes"
    )
    .with_large_body(),
    route!(
        Change "records/import",
        produce::import,
        "topic lines keepsPartitions keepsBytes"
    )
    .with_large_body(),
    route!(Read "groups", groups::list, "PAGING type internal"),
    route!(Read "group", groups::details, "group"),
    route!(
        Change "group/reset",
        groups::reset,
        "group topic partitions to value"
    )
    .with_large_body(),
    route!(Change "group/delete-offsets", groups::delete_offsets, "group topic"),
    route!(Change "group/delete", groups::delete, "group"),
    route!(Read "brokers", brokers::list, ""),
    route!(Change "brokers/elect", brokers::elect, "type topic partition").with_large_body(),
    route!(Change "brokers/reassign", brokers::reassign, "moves"),
    route!(Read "transactions", transactions::list, ""),
    route!(Change "transaction/abort", transactions::abort, "id topic partition start"),
    route!(Read "acls", access::acls, "PAGING topic"),
    route!(Change "acls/create", access::create_acls, "acls"),
    route!(Change "acls/delete", access::delete_acls, "acls"),
    route!(Read "acls/may", access::check_access, "principal host operation resourceType name"),
    route!(Read "users", access::users, ""),
    route!(Change "user/set", access::set_user, "user mechanism password"),
    route!(Change "user/delete", access::delete_user, "user mechanism"),
    route!(Read "quotas", access::quotas, ""),
    route!(Change "quotas/alter", access::alter_quotas, "entity changes"),
    route!(Read "subjects", schemas::list, "PAGING"),
    route!(Read "subject", schemas::details, "subject version"),
    route!(Read "subject/sample", produce::sample, "subject message"),
    route!(Read "subject/diff", schemas::diff, "subject from to"),
    route!(Read "subject/check", schemas::check, "subject type text references"),
    route!(Change "subject/register", schemas::register, "subject type text references"),
    route!(Change "subject/level", schemas::set_level, "subject level"),
    route!(Change "subject/delete", schemas::delete, "subject version"),
    route!(Read "connectors", connect::list, "PAGING"),
    route!(Read "connector", connect::details, "connector"),
    route!(Read "connectors/plugins", connect::plugins, ""),
    route!(Read "connector/validate", connect::validate, "connector changes"),
    route!(Change "connector/configure", connect::configure, "connector changes isNew"),
    route!(Change "connector/control", connect::change_state, "connector action task"),
    route!(Change "connector/clear-ledger", connect::clear_ledger, "connector table"),
    route!(Read "connector/dead-letters", connect::dead_letters, "connector"),
    route!(Change "connector/replay", connect::replay, "connector"),
    route!(Read "sql/catalog", sql::catalog, ""),
    route!(Read "sql/kind", sql::script_kind, "sql"),
    route!(Stream "sql/query", sql::query, "sql fromStart asCsv"),
    route!(Change "sql/execute", sql::execute, "sql fromStart"),
];
