//! Runs the SQL server co-located with a broker: `ottla serve --with sql`.

use ottla_service::colocated::{ColocatedService, ReadyInfo, RunningService, ServiceContext};
use ottla_service::endpoint::Pending;
use ottla_sql::Properties;
use ottla_wire::common::errors::one_line;

use crate::config::{
    CONNECT_URL, DEFAULT_PORT, ENV_PREFIX, InheritedSecurity, JAVA_OPTIONS, REGISTRY,
    REGISTRY_USER, STREAMS_PREFIX, prefixed,
};
use crate::layers::{java_properties, overlay};
use crate::server::Server;

const NAME: &str = "sql";

pub const SERVICE: ColocatedService = ColocatedService {
    name: NAME,
    default_port: DEFAULT_PORT,
    // SQL can delete topics, and create connectors that access local files.
    stays_on_localhost: true,
    is_in_all: true,
    is_parallel: true,
    java_options: Some(JAVA_OPTIONS),
    start: start_boxed,
};

#[inline(never)]
fn start_boxed(context: ServiceContext) -> Pending<'static, Result<RunningService, String>> {
    Box::pin(start(context))
}

/// Builds the server's properties from the broker context and the user's (`given`).
fn properties(
    context: &ServiceContext,
    given: Properties,
) -> anyhow::Result<(Properties, InheritedSecurity)> {
    let registry_url = format!("{REGISTRY}url");
    let mut all = Properties::from([
        (
            "bootstrap.servers".to_owned(),
            context.bootstrap_servers.clone(),
        ),
        ("listeners".to_owned(), context.listener()),
        (
            registry_url.clone(),
            context.sibling("schema-registry").unwrap_or_default(),
        ),
        (
            CONNECT_URL.to_owned(),
            context.sibling("connect").unwrap_or_default(),
        ),
    ]);

    let mut inherited = InheritedSecurity {
        users: context.users()?,
        ..InheritedSecurity::default()
    };
    if let Some(mut security) = context.security.clone() {
        // The server drops an empty value, which would turn the check of host names on again.
        if let Some(algorithm) = security
            .client
            .get_mut("ssl.endpoint.identification.algorithm")
            .filter(|algorithm| algorithm.is_empty())
        {
            algorithm.push_str("none");
        }

        let trust = security.trust;
        all.extend(
            prefixed(STREAMS_PREFIX, security.client)
                .into_iter()
                .chain(prefixed("listener.name.https.", security.tls)),
        );

        // Send cluster passwords only to co-located services, never to user-configured URLs.
        if !given.contains_key(&registry_url) {
            all.extend(prefixed(REGISTRY, trust.clone()));
            all.insert(
                format!("{REGISTRY}basic.auth.credentials.source"),
                "USER_INFO".to_owned(),
            );
            all.insert(
                REGISTRY_USER.to_owned(),
                format!("{}:{}", security.user, security.password.expose()),
            );
            inherited.has_registry_login = !given.contains_key(REGISTRY_USER);
        }

        inherited.has_own_connect = !given.contains_key(CONNECT_URL);
        if inherited.has_own_connect {
            all.extend(prefixed("ksql.connect.", trust));
        }
        inherited.kept_topics = context.sibling_topics.keys().cloned().collect();
    }

    overlay(&mut all, given)?;
    Ok((all, inherited))
}

async fn start(context: ServiceContext) -> Result<RunningService, String> {
    let read_properties = || {
        let mut given = context.variables(NAME, ENV_PREFIX)?;
        overlay(&mut given, java_properties()?)?;
        overlay(&mut given, context.properties.clone())?;
        properties(&context, given)
    };
    let (all, inherited) = read_properties().map_err(|error| one_line(&error))?;
    let server =
        Server::start_with(all, inherited)
            .await
            .map_err(|error| match error.port_in_use {
                Some(_) => format!("{error}; choose another with --with sql=PORT"),
                None => error.message,
            })?;
    server.report_queries();

    let ready = ReadyInfo {
        line: server.ready_line(),
        url: server.url().to_owned(),
        ..ReadyInfo::default()
    };
    Ok(RunningService::until_stopped(
        ready,
        Box::pin(server.stop()),
    ))
}

#[cfg(test)]
mod tests {
    use ottla_security::secret::Secret;
    use ottla_service::colocated::Security;

    use super::*;

    #[test]
    fn the_administrators_password_goes_only_to_the_registry_of_the_same_node() {
        let logins = |named: &[&str]| {
            let [client, logins, tls, trust, rules] = Default::default();
            let security = Security {
                client,
                logins,
                tls,
                trust,
                rules,
                user: "admin".to_owned(),
                password: Secret::new("hunter2"),
            };

            let context = ServiceContext {
                security: Some(security),
                ..ServiceContext::default()
            };
            let given = named
                .iter()
                .map(|key| ((*key).to_owned(), "http://other.example".to_owned()))
                .collect();
            properties(&context, given)
                .unwrap()
                .0
                .values()
                .filter(|value| value.contains("hunter2"))
                .count()
        };

        assert_eq!(
            [
                logins(&[]),
                logins(&[CONNECT_URL]),
                logins(&["ksql.schema.registry.url"])
            ],
            [1, 1, 0]
        );
    }
}
