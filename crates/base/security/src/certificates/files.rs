//! Generates the Kafka-compatible configuration files for nodes and clients.

use std::collections::BTreeMap;
use std::path::Path;

use super::authority::Issued;
use super::state::{ADMIN, State};
use crate::sasl::user_store::{NODE_USER, REVOKED_PREFIX};
use crate::secret::Secret;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const OVERWRITE_NOTICE: &str = "# `ottla certificates` overwrites this file.";

pub(super) const CLUSTER_REPLICAS: &str = "default.replication.factor=3\nmin.insync.replicas=2\n\n";

/// The files that [`user_files`] makes.
pub(super) const USER_FILES: [&str; 5] = [
    "ca.pem",
    "client.pem",
    "client.properties",
    "client-mtls.properties",
    "librdkafka.conf",
];

/// A list of (file name, content) pairs.
pub(super) type Files = Vec<(&'static str, String)>;

/// Returns the node files that the properties from [`node_security_properties`] refer to.
pub(super) fn node_files(state: &State, issued: &Issued, revocation_list: String) -> Files {
    let own = state.node_password.expose();
    let users: String = state
        .passwords
        .iter()
        .map(|(user, password)| format!(" \\\n  user_{user}=\"{}\"", password.expose()))
        .collect();
    let revoked: String = state
        .revocations
        .iter()
        .map(|(user, id)| format!("{REVOKED_PREFIX}{user}={id}\n"))
        .collect();
    let logins = format!(
        "{OVERWRITE_NOTICE}\nplain={PLAIN_MODULE} \\\n  username=\"{NODE_USER}\" \
         password=\"{own}\" \\\n  user_{NODE_USER}=\"{own}\"{users};\n{revoked}"
    );

    let authority = state.authority.certificate().to_owned();
    vec![
        ("ca.pem", authority),
        ("server.pem", issued.keystore()),
        ("crl.pem", revocation_list),
        ("logins.properties", logins),
    ]
}

/// Returns the security properties for SASL_SSL, SSL and CONTROLLER, using files in `folder`.
pub fn node_security_properties(folder: &Path) -> String {
    let folder = escape(&folder.to_string_lossy());
    format!(
        "\
# SASL_SSL asks for a password. SSL and CONTROLLER ask for a certificate, whose CN is the user.
listener.security.protocol.map=SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:SSL
listener.name.ssl.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required
ssl.principal.mapping.rules=RULE:^CN=([^,]+)$/$1/
ssl.keystore.type=PEM
ssl.truststore.type=PEM
# PLAIN has the users of `ottla certificates`, and SCRAM those that kafka-configs adds.
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={SCRAM_MODULE};
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config={SCRAM_MODULE};
sasl.mechanism.inter.broker.protocol=PLAIN
config.providers=file
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider

# Change these four paths if you move the folder. Apache Kafka ignores the revocation list.
ssl.keystore.location={folder}/server.pem
ssl.truststore.location={folder}/ca.pem
ssl.crl.location={folder}/crl.pem
listener.name.sasl_ssl.plain.sasl.jaas.config=${{file:{folder}/logins.properties:plain}}

# All other users may do only what kafka-acls allows them.
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{NODE_USER};User:{ADMIN}
"
    )
}

/// Returns the `server.properties` for a single node that advertises `host`.
///
/// Several hosts may be the names of one machine, so the file always works for a single node. With
/// `may_be_cluster`, removing the lines for a single node leaves three replicas.
pub(super) fn server_properties(folder: &Path, host: &str, may_be_cluster: bool) -> String {
    let (cluster, single) = if may_be_cluster {
        (
            CLUSTER_REPLICAS,
            "default.replication.factor=1\nmin.insync.replicas=1\n",
        )
    } else {
        ("", "")
    };
    let bound = if ["localhost", "127.0.0.1", "[::1]"].contains(&host) {
        host
    } else {
        ""
    };
    format!(
        "\
# A secured node, for ottla and Apache Kafka. Once you edit this file, `ottla certificates` keeps it.
process.roles=broker,controller
controller.listener.names=CONTROLLER
inter.broker.listener.name=SASL_SSL
#log.dirs=/var/lib/kafka

# In a cluster, give each node its own ID and host, and list all nodes as voters.
node.id=1
listeners=SASL_SSL://{bound}:9092,CONTROLLER://{bound}:9093,SSL://{bound}:9094
advertised.listeners=SASL_SSL://{host}:9092,CONTROLLER://{host}:9093,SSL://{host}:9094
controller.quorum.voters=1@{voter}:9093

{cluster}# With three nodes or more, remove these lines.
{single}offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1

{}",
        node_security_properties(folder),
        voter = if bound.is_empty() { "localhost" } else { host },
    )
}

/// Returns the client property for the URL of a service that shares the brokers' CA and users.
pub fn service_url_property(service: &str) -> String {
    format!("ottla.{}.url", service.replace('-', "."))
}

/// Returns a client file's line for the URLs of a service's instances.
pub fn service_line(service: &str, urls: &[&str]) -> String {
    format!("{}={}\n", service_url_property(service), urls.join(","))
}

/// Makes one value of a properties file. On Windows, generated PEM has CRLF line ends.
fn indent_pem(pem: &str) -> String {
    Vec::from_iter(pem.trim().lines()).join(" \\\n  ")
}

fn truststore(state: &State) -> String {
    format!(
        "ssl.truststore.type=PEM\nssl.truststore.certificates={}\n",
        indent_pem(state.authority.certificate())
    )
}

/// Returns the client properties with which a user logs in to the brokers.
pub(super) fn login_properties(state: &State, user: &str, password: &Secret) -> String {
    let password = password.expose();
    format!(
        "\
security.protocol=SASL_SSL
sasl.mechanism=PLAIN
sasl.jaas.config={PLAIN_MODULE} username=\"{user}\" password=\"{password}\";
{}",
        truststore(state)
    )
}

/// Returns the text of a user's `client.properties`.
pub(super) fn client_properties(state: &State, user: &str, password: &Secret) -> String {
    let mut instances: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (key, url) in state.services.iter().chain(&state.instances) {
        // The key of an instance is the service's name, a space and the node id.
        let name = key.split(' ').next().unwrap_or_default();
        let urls = instances.entry(name).or_default();
        if !urls.contains(&url.as_str()) {
            urls.push(url);
        }
    }

    let services: String = instances
        .iter()
        .map(|(name, urls)| service_line(name, urls))
        .collect();
    let login = login_properties(state, user, password);
    format!("{OVERWRITE_NOTICE}\n{login}{services}")
}

/// Returns a user's files. The properties contain the certificates, so they work on any machine.
pub(super) fn user_files(
    folder: &Path,
    user: &str,
    password: &Secret,
    issued: &Issued,
    state: &State,
) -> Files {
    let with_password = client_properties(state, user, password);
    let truststore = truststore(state);
    let folder = folder.display();
    let password = password.expose();
    let authority = state.authority.certificate();

    let [chain, key] = [issued.certificate.as_str(), issued.key.expose()].map(indent_pem);
    let with_certificate = format!(
        "{OVERWRITE_NOTICE}
security.protocol=SSL
ssl.keystore.type=PEM
ssl.keystore.key={key}
ssl.keystore.certificate.chain={chain}
{truststore}"
    );

    let librdkafka = format!(
        "{OVERWRITE_NOTICE}
security.protocol=SASL_SSL
sasl.mechanism=PLAIN
sasl.username={user}
sasl.password={password}
ssl.endpoint.identification.algorithm=https
# Change this path if you move the folder.
ssl.ca.location={folder}/ca.pem
"
    );

    // The contents are in the order of the names in `USER_FILES`.
    USER_FILES
        .into_iter()
        .zip([
            authority.to_owned(),
            issued.keystore(),
            with_password,
            with_certificate,
            librdkafka,
        ])
        .collect()
}

/// Escapes a value for a properties file, which Java reads as Latin-1.
pub fn escape(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(plain @ b' '..=b'~') if plain != b'\\' => char::from(plain).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_a_pem_value_is_continued_whatever_its_line_ends() {
        for pem in ["A\nB\n", "A\r\nB\r\n"] {
            assert_eq!(indent_pem(pem), "A \\\n  B");
        }
    }
}
