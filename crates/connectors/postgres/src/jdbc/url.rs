//! The parameters of a `jdbc:postgresql:` URL.

use std::time::Duration;

use ottla_connector_jdbc::Url;
use ottla_security::secret::Secret;

use crate::connection::{Options, SslMode};

/// Parameters that only tune Java's driver. Strings are always untyped, whatever `stringtype` is.
const IGNORED_PARAMETERS: &[&str] = &[
    "assumeMinServerVersion",
    "binaryTransfer",
    "defaultRowFetchSize",
    "logServerErrorDetail",
    "loggerLevel",
    "preferQueryMode",
    "prepareThreshold",
    "preparedStatementCacheQueries",
    "reWriteBatchedInserts",
    "stringtype",
];

/// Returns the connection options and the schema search path.
pub(super) fn options(url: &Url) -> Result<(Options, Option<String>), String> {
    let server = url.server()?;
    let mut parameters = url.parameters.clone();
    let user = parameters.take("user").ok_or("set connection.user")?;
    let mut options = Options::new(
        &server.host,
        server.port.unwrap_or(5432),
        server.database.as_ref().unwrap_or(&user),
        &user,
    );
    options.password = parameters.take("password").map(Secret::new);
    options.server_options = parameters.take("options");
    options.application_name = parameters
        .take("ApplicationName")
        .unwrap_or(options.application_name);
    options.tcp_keepalive = parameters
        .boolean("tcpKeepAlive")?
        .unwrap_or(options.tcp_keepalive);

    for name in ["connectTimeout", "loginTimeout"] {
        options.connect_timeout = parameters
            .limit(name, Duration::from_secs(1))?
            .unwrap_or(options.connect_timeout);
    }

    let skips_verification = parameters
        .choice(
            "sslfactory",
            &[("org.postgresql.ssl.NonValidatingFactory", ())],
        )?
        .is_some();
    let mode = match (parameters.take("sslmode"), parameters.boolean("ssl")?) {
        (Some(name), _) => SslMode::parse(&name)
            .ok_or_else(|| format!("sslmode must be one of {}", SslMode::NAMES.join(", ")))?,
        (None, Some(true)) => SslMode::VerifyFull,
        (None, _) => SslMode::Prefer,
    };
    options.tls.mode = if skips_verification {
        mode.min(SslMode::Require)
    } else {
        mode
    };

    options.tls.root_certificate = parameters.take("sslrootcert");
    options.tls.certificate = parameters.take("sslcert");
    options.tls.key = parameters.take("sslkey");
    options.tls.key_password = parameters.take("sslpassword").map(Secret::new);
    let schemas = parameters.take("currentSchema");
    parameters.finish(IGNORED_PARAMETERS)?;
    Ok((options, schemas))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssl_without_sslmode_verifies_the_server() {
        let mode = |more: &str| {
            options(&Url::parse(&format!("jdbc:postgresql://db/?user=app{more}")).unwrap())
                .map(|(options, _)| options.tls.mode)
        };
        assert_eq!(mode("&stringtype=unspecified"), Ok(SslMode::Prefer));
        assert_eq!(mode("&ssl=true"), Ok(SslMode::VerifyFull));
        assert_eq!(mode("&ssl=true&sslmode=require"), Ok(SslMode::Require));
        assert!(mode("&sslmod=require").unwrap_err().contains("sslmod;"));
    }
}
