//! Parses JDBC URLs. Errors never include the address or values, which may contain a password.

use std::time::Duration;

use ottla_wire::common::address::has_host_characters;
use percent_encoding::percent_decode_str;

use crate::dialect::Dialect;

#[derive(Clone)]
pub struct Url {
    pub dialect: Dialect,
    /// Whether the URL is for MariaDB's Java driver, which reads `useSSL` in its own way.
    pub is_mariadb: bool,
    /// The part between the driver name and the parameters.
    pub address: String,
    pub parameters: Parameters,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Server {
    pub host: String,
    pub port: Option<u16>,
    pub database: Option<String>,
}

impl Url {
    pub fn parse(text: &str) -> Result<Url, String> {
        const SCHEME_ERROR: &str =
            "the URL must begin with jdbc:postgresql:, jdbc:mysql:, jdbc:mariadb: or jdbc:sqlite:";

        let (driver, rest) = text
            .strip_prefix("jdbc:")
            .and_then(|rest| rest.split_once(':'))
            .ok_or(SCHEME_ERROR)?;
        let dialect = match driver {
            "postgresql" => Dialect::Postgres,
            "mysql" | "mariadb" => Dialect::Mysql,
            "sqlite" => Dialect::Sqlite,
            _ => {
                return Err(format!(
                    "{SCHEME_ERROR}, because ottla has no other drivers"
                ));
            }
        };

        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));

        // MariaDB's driver takes values literally, while the others URL-decode them.
        let is_mariadb = driver == "mariadb";
        let mut parameters = Parameters(Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = match pair.split_once('=') {
                Some(both) => both,
                None if pair == "ssl" => (pair, "true"),
                None => {
                    return Err(
                        "a parameter of the URL has no value; write & in a password as %26"
                            .to_owned(),
                    );
                }
            };

            parameters.set(
                name,
                if is_mariadb {
                    value.to_owned()
                } else {
                    percent_decode(&value.replace('+', " "))?
                },
            );
        }

        // The REST API masks passwords only in URLs with `//` before the host.
        if !address.starts_with("//")
            && parameters
                .0
                .iter()
                .any(|(name, _)| name.to_ascii_lowercase().ends_with("password"))
        {
            return Err(
                "the config would show the password in a URL without //HOST; move it to \
                 connection.password"
                    .to_owned(),
            );
        }

        let mut address = address.to_owned();
        if let Some((login, place)) = address
            .strip_prefix("//")
            .and_then(|rest| rest.rsplit_once('@'))
            && dialect != Dialect::Sqlite
        {
            let (user, password) = login
                .split_once(':')
                .map_or((login, None), |(user, password)| (user, Some(password)));
            parameters.set("user", percent_decode(user)?);
            if let Some(password) = password {
                parameters.set("password", percent_decode(password)?);
            }
            address = format!("//{place}");
        }

        Ok(Url {
            dialect,
            is_mariadb,
            address,
            parameters,
        })
    }

    /// Reads the address as `//HOST:PORT/DATABASE`. PostgreSQL also has the form `DATABASE`.
    pub fn server(&self) -> Result<Server, String> {
        const ADDRESS_ERROR: &str = "the URL must name its server as //HOST:PORT/DATABASE";

        let (place, database) = match self.address.strip_prefix("//") {
            Some(rest) => rest.split_once('/').unwrap_or((rest, "")),
            None if self.dialect == Dialect::Postgres => ("", self.address.trim_start_matches('/')),
            None => return Err(ADDRESS_ERROR.to_owned()),
        };

        if place.contains(',') {
            return Err(
                "the URL names several hosts; name one, such as a proxy in front of them"
                    .to_owned(),
            );
        }

        // The colons of a bracketed IPv6 address do not start a port.
        let (host, port) = match place.rsplit_once(':').filter(|_| !place.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| ADDRESS_ERROR)?)),
            None => (place, None),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');

        if (!host.is_empty() && !has_host_characters(host)) || database.contains('=') {
            return Err(format!(
                "{ADDRESS_ERROR}, and its parameters after a question mark"
            ));
        }

        let host = if host.is_empty() { "localhost" } else { host }.to_owned();
        Ok(Server {
            host,
            port,
            database: Some(percent_decode(database)?).filter(|name| !name.is_empty()),
        })
    }
}

fn percent_decode(text: &str) -> Result<String, String> {
    percent_decode_str(text)
        .decode_utf8()
        .map(Into::into)
        .map_err(|_| "the URL has a % escape that is not UTF-8".to_owned())
}

/// The URL parameters that the driver has not consumed yet. Names are case-insensitive.
#[derive(Clone)]
pub struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(crate) fn set(&mut self, name: &str, value: String) {
        self.take(name);
        self.0.push((name.to_owned(), value));
    }

    pub fn take(&mut self, name: &str) -> Option<String> {
        let index = self
            .0
            .iter()
            .position(|(known, _)| known.eq_ignore_ascii_case(name))?;
        Some(self.0.remove(index).1)
    }

    /// Removes an enumerated parameter and returns the matching value from `choices`.
    pub fn choice<T: Copy>(
        &mut self,
        name: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, String> {
        let Some(value) = self.take(name) else {
            return Ok(None);
        };
        match choices
            .iter()
            .find(|(word, _)| word.eq_ignore_ascii_case(&value))
        {
            Some((_, meaning)) => Ok(Some(*meaning)),
            None => Err(format!(
                "the parameter {name} must be {}",
                choices
                    .iter()
                    .map(|(word, _)| *word)
                    .collect::<Vec<_>>()
                    .join(" or ")
            )),
        }
    }

    pub fn boolean(&mut self, name: &str) -> Result<Option<bool>, String> {
        self.choice(name, &[("true", true), ("false", false)])
    }

    /// Consumes a timeout parameter. 0 means unlimited in Java, but selects the default here.
    pub fn limit(&mut self, name: &str, unit: Duration) -> Result<Option<Duration>, String> {
        let Some(value) = self.take(name) else {
            return Ok(None);
        };
        let count: u32 = value
            .parse()
            .map_err(|_| format!("the parameter {name} must be a whole number"))?;
        Ok((count > 0).then(|| unit * count))
    }

    /// Rejects unread parameters, except those in `tuning`, which only tune Java's driver.
    pub fn finish(self, tuning: &[&str]) -> Result<(), String> {
        match self
            .0
            .iter()
            .find(|(name, _)| !tuning.iter().any(|known| known.eq_ignore_ascii_case(name)))
        {
            Some((name, _)) => Err(format!(
                "ottla's driver does not have the connection parameter {name}; remove it"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn server(text: &str) -> Result<(String, Option<u16>, Option<String>), String> {
        Url::parse(text)?
            .server()
            .map(|server| (server.host, server.port, server.database))
    }

    #[test]
    fn addresses_have_the_forms_of_the_java_drivers() {
        assert_eq!(
            server("jdbc:postgresql://db:5433/my%20shop?ssl"),
            Ok(("db".into(), Some(5433), Some("my shop".into())))
        );
        assert_eq!(
            server("jdbc:postgresql:shop"),
            Ok(("localhost".into(), None, Some("shop".into())))
        );
        assert_eq!(
            server("jdbc:mariadb://[::1]/"),
            Ok(("::1".into(), None, None))
        );
        assert_eq!(
            server("jdbc:mysql://app:p@ss@[::1]:1/shop"),
            Ok(("::1".into(), Some(1), Some("shop".into())))
        );
        assert!(
            server("jdbc:mysql://a,b/shop")
                .unwrap_err()
                .contains("several hosts")
        );
        assert!(
            server("jdbc:postgresql:shop?password=a")
                .unwrap_err()
                .contains("move it to connection.password")
        );
        assert!(
            server("jdbc:oracle:thin:@db")
                .unwrap_err()
                .contains("no other drivers")
        );
    }

    #[test]
    fn an_unknown_parameter_is_rejected_by_name() {
        let mut parameters =
            Url::parse("jdbc:mysql://db/shop?PASSWORD=a%26b+c&cache=1&other=secret")
                .unwrap()
                .parameters;
        assert_eq!(parameters.take("password").as_deref(), Some("a&b c"));
        assert_eq!(
            parameters.finish(&["cache"]).unwrap_err(),
            "ottla's driver does not have the connection parameter other; remove it"
        );
    }

    proptest! {
        #[test]
        fn no_message_has_the_password(form in 0..3usize, before in "[a:/@?&%\\[\\],]{0,5}", after in "[a:/@?&%\\[\\],]{0,5}") {
            let password = format!("{before}SECRET{after}");
            let texts = [
                format!("jdbc:mysql://app:{password}@db/shop"),
                format!("jdbc:postgresql://db/shop?password={password}"),
                format!("postgres://app:{password}@db/shop"),
            ];
            let result = Url::parse(&texts[form]).and_then(|url| url.server().and_then(|_| url.parameters.finish(&[])));
            prop_assert!(!result.err().unwrap_or_default().contains("SECRET"));
        }
    }
}
