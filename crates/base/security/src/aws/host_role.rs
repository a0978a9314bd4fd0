//! Fetches the credentials of an EC2 instance's role, or of an ECS task's or an EKS pod's.

use std::net::IpAddr;
use std::path::Path;

use hyper::{Request, Uri};
use serde_json::Value;

use super::credentials::AwsCredentials;
use crate::environment::variable;
use crate::http::credentials::{METADATA_SERVICE, send_without_proxy};
use crate::text_file;

const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
/// The credential endpoints of ECS and EKS Pod Identity.
const CONTAINER_AGENT_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "fd00:ec2::23"];

/// A role that AWS gives to the place where the process runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostRole {
    Container,
    /// The instance role, with an optional custom metadata service URL.
    Instance(Option<String>),
}

impl HostRole {
    /// Returns the role of the container if it has one, or else that of the instance.
    pub fn nearest() -> HostRole {
        match variable(RELATIVE_URI).or(variable(FULL_URI)) {
            Some(_) => HostRole::Container,
            None => HostRole::Instance(None),
        }
    }

    /// Returns whether the environment names the endpoint of a role.
    pub fn has_endpoint_variable() -> bool {
        HostRole::nearest() == HostRole::Container || variable(METADATA_ENDPOINT).is_some()
    }

    pub async fn credentials(&self) -> Result<AwsCredentials, String> {
        let (owner, fetched) = match self {
            HostRole::Container => ("container", fetch_container_credentials().await),
            HostRole::Instance(url) => {
                ("instance", fetch_instance_credentials(url.as_deref()).await)
            }
        };

        fetched.map_err(|problem| {
            format!("cannot get the role of this {owner}: {problem}; check that it has one")
        })
    }
}

async fn fetch_container_credentials() -> Result<AwsCredentials, String> {
    let url = variable(RELATIVE_URI)
        .map(|path| format!("http://{}{path}", CONTAINER_AGENT_HOSTS[0]))
        .or(variable(FULL_URI));
    let url = url.ok_or_else(|| format!("neither {RELATIVE_URI} nor {FULL_URI} is set"))?;
    if !is_agent(&url) {
        return Err(format!(
            "{FULL_URI} must use https, loopback or the address of the container's agent"
        ));
    }

    let file_token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
        .map(|path| text_file::read_text(Path::new(&path)))
        .transpose()?;
    let mut request = Request::get(url);
    if let Some(token) = file_token.or(variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")) {
        request = request.header("authorization", token.trim());
    }
    parse_credentials(&send_without_proxy(request).await?)
}

/// Checks that a credential endpoint would not send secrets over a network unencrypted.
fn is_agent(url: &str) -> bool {
    let Ok(url) = url.parse::<Uri>() else {
        return false;
    };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    url.scheme_str() == Some("https")
        || host == "localhost"
        || CONTAINER_AGENT_HOSTS.contains(&host)
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Fetches the instance role's credentials. Only IMDSv2 is supported.
async fn fetch_instance_credentials(
    endpoint_override: Option<&str>,
) -> Result<AwsCredentials, String> {
    if endpoint_override.is_none()
        && variable("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Err("AWS_EC2_METADATA_DISABLED is true".to_owned());
    }

    let service = endpoint_override
        .map(str::to_owned)
        .or(variable(METADATA_ENDPOINT))
        .unwrap_or_else(|| METADATA_SERVICE.to_owned());
    let service = service.trim_end_matches('/');

    let session = Request::put(format!("{service}/latest/api/token"))
        .header("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let token = send_without_proxy(session.header("content-length", "0")).await?;

    let request = |role: &str| {
        Request::get(format!(
            "{service}/latest/meta-data/iam/security-credentials/{role}"
        ))
        .header("x-aws-ec2-metadata-token", token.trim())
    };
    // Without a role name, the service responds with the name of the instance's role.
    let role = send_without_proxy(request("")).await?;
    parse_credentials(&send_without_proxy(request(role.trim())).await?)
}

fn parse_credentials(text: &str) -> Result<AwsCredentials, String> {
    let response: Value = serde_json::from_str(text).unwrap_or_default();
    let field = |name: &str| {
        response[if name == "SessionToken" {
            "Token"
        } else {
            name
        }]
        .as_str()
        .map(str::to_owned)
    };
    AwsCredentials::from_fields(&field).map_err(|problem| format!("the response has {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_allowed_only_for_container_agents() {
        assert!(is_agent("http://[::1]:80/keys") && is_agent("https://agent.invalid/keys"));
        assert!(
            !is_agent("http://agent.invalid/keys") && !is_agent("http://localhost@agent.invalid/")
        );
    }
}
