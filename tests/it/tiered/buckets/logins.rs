//! Tests of object store keys, tokens and roles. All endpoints point to a local mock.

use std::time::Duration;

use ottla_object_storage::{Bucket, ErrorKind};
use serde_json::json;
use test_support::broker::command;

use super::mock::{EMPTY_LIST, Mock, error_response, response};

const KEYS: &str = r#"{"AccessKeyId":"GRANTED","SecretAccessKey":"s","Token":"session","Expiration":"2999-01-01T00:00:00Z"}"#;
const TOKEN: &str = r#"{"access_token":"GRANTED","expires_in":"3600"}"#;

/// Starts a mock of all credential services, and of a store without buckets.
fn start_mock_cloud() -> Mock {
    Mock::start(|request| {
        let routes = [
            ("PUT /latest/api/token ", "ttl-seconds: ", "imds"),
            (
                "GET /latest/meta-data/iam/security-credentials/ ",
                "metadata-token: imds",
                "broker",
            ),
            (
                "GET /latest/meta-data/iam/security-credentials/broker ",
                "metadata-token: imds",
                KEYS,
            ),
            ("GET /agent ", "authorization: proof", KEYS),
            (
                "POST / ",
                "WebIdentityToken=proof",
                "<AccessKeyId>GRANTED</AccessKeyId><SecretAccessKey>s</SecretAccessKey>",
            ),
            (
                "GET /computeMetadata/v1/instance/service-accounts/default/token ",
                "metadata-flavor: Google",
                TOKEN,
            ),
            ("POST /google ", "jwt-bearer&assertion=ey", TOKEN),
            ("POST /google ", "refresh_token=proof", TOKEN),
            (
                "GET /metadata/identity/oauth2/token?",
                "metadata: true",
                TOKEN,
            ),
            ("GET /host?", "x-identity-header: proof", TOKEN),
            (
                "POST /tenant/oauth2/v2.0/token ",
                "client_assertion=proof",
                TOKEN,
            ),
            (
                "POST /tenant/oauth2/v2.0/token ",
                "client_secret=proof",
                TOKEN,
            ),
        ];

        let route = routes
            .iter()
            .find(|(line, proof, _)| request.starts_with(line) && request.contains(proof));
        route.map_or_else(
            || error_response(404, "NoSuchBucket"),
            |(.., body)| response(200, body),
        )
    })
}

/// Returns the startup error of a node with only these variables. `{}` expands to the mock.
fn startup_error(mock: &Mock, url: &str, variables: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let key = include_str!("../../../golden/aiven/private.pem");
    let issuer = format!("{}/google", mock.url);
    let account = json!({"type": "service_account", "client_email": "a", "private_key": key, "token_uri": issuer});
    let user = json!({"type": "authorized_user", "client_id": "a", "client_secret": "b", "refresh_token": "proof", "token_uri": issuer});

    for (name, text) in [
        ("token", "proof\n".to_owned()),
        ("account", account.to_string()),
        ("user", user.to_string()),
    ] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }

    let usual = "AWS_EC2_METADATA_DISABLED=true AWS_EC2_METADATA_SERVICE_ENDPOINT={} \
                 AWS_ENDPOINT_URL={} GCE_METADATA_HOST={} AZURE_POD_IDENTITY_AUTHORITY_HOST={} \
                 AZURE_AUTHORITY_HOST={} AZURE_TENANT_ID=tenant AZURE_CLIENT_ID=client";
    let variables = format!("{usual} {variables}").replace("{}", &mock.url);

    let url = format!("{url}&endpoint={}", mock.url);
    let mut node = command(&[
        "--ephemeral",
        "--until-stdin-ends",
        "--listen",
        "127.0.0.1:0",
        "--remote",
        &url,
    ]);

    node.current_dir(&dir)
        .env_clear()
        .env("HOME", dir.path())
        .envs(
            variables
                .split_whitespace()
                .filter_map(|variable| variable.split_once('=')),
        );

    let output = node.output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_role_is_used_only_if_the_user_asks_for_it() {
    for (url, variables) in [
        (
            "s3://b?",
            "AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=arn",
        ),
        (
            "s3://b?",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI={}/agent AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token",
        ),
        (
            "s3://b?",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI={}/agent AWS_CONTAINER_AUTHORIZATION_TOKEN=proof",
        ),
        ("gs://b?", ""),
        ("az://b?", ""),
        ("az://b?", "AZURE_FEDERATED_TOKEN_FILE=token"),
        ("az://b?", "IDENTITY_ENDPOINT={}/host IDENTITY_HEADER=proof"),
    ] {
        let mock = start_mock_cloud();
        let said = startup_error(&mock, url, variables);
        assert!(
            said.contains("add ?credentials=role") && mock.count(&[]) == 0,
            "{url} {variables}: {said}"
        );
        let said = startup_error(&mock, &format!("{url}credentials=role"), variables);
        assert!(
            said.contains("create the bucket") && mock.count(&["GET /b", "GRANTED"]) == 1,
            "{url} {variables}: {said}"
        );
    }

    let mock = start_mock_cloud();
    assert!(
        startup_error(&mock, "s3://b?credentials=role", "").contains("AWS_EC2_METADATA_DISABLED")
            && mock.count(&[]) == 0
    );
}

#[test]
fn standard_environment_variables_provide_credentials() {
    for (url, variables) in [
        (
            "s3://b?",
            "AWS_ACCESS_KEY_ID=GRANTED AWS_SECRET_ACCESS_KEY=s",
        ),
        ("gs://b?", "GOOGLE_APPLICATION_CREDENTIALS=account"),
        ("gs://b?", "GOOGLE_APPLICATION_CREDENTIALS=user"),
        (
            "az://b?",
            "AZURE_STORAGE_ACCOUNT=GRANTED AZURE_STORAGE_KEY=a2V5",
        ),
        ("az://b?", "AZURE_STORAGE_SAS_TOKEN=?sig=GRANTED"),
        (
            "az://b?",
            "AZURE_STORAGE_CONNECTION_STRING=AccountName=GRANTED;AccountKey=a2V5;BlobEndpoint={}",
        ),
        ("az://b?", "AZURE_CLIENT_SECRET=proof"),
    ] {
        let mock = start_mock_cloud();
        let said = startup_error(&mock, url, variables);
        assert!(
            said.contains("create the bucket") && mock.count(&["GET /b", "GRANTED"]) == 1,
            "{variables}: {said}"
        );
    }
}

#[tokio::test]
async fn instance_credentials_are_cached_until_due_for_refresh() {
    let class = "aws.credentials.provider.class=software.amazon.awssdk.auth.credentials.InstanceProfileCredentialsProvider";
    let settings = format!("url=s3://b s3.endpoint.url={{}} credentials.endpoint={{}} {class}");
    let mock = start_mock_cloud();
    let twice = async |bucket: Bucket| {
        [bucket.check().await, bucket.check().await]
            .map(|result| result.err().map(|error| error.kind()))
    };
    twice(mock.bucket(&settings)).await;
    assert_eq!(
        (
            mock.count(&["api/token"]),
            mock.count(&["Credential=GRANTED/", "x-amz-security-token: session"])
        ),
        (1, 2)
    );

    let expired = KEYS.replace("2999", "2001");
    let mock = Mock::start(move |request| {
        response(
            200,
            if request.contains("/broker ") {
                &expired
            } else {
                "broker"
            },
        )
    });
    twice(mock.bucket(&settings)).await;
    assert_eq!(mock.count(&["api/token"]), 2);

    let mock = Mock::start(|_| response(404, ""));
    assert_eq!(
        (twice(mock.bucket(&settings)).await, mock.count(&["GET /b"])),
        ([Some(ErrorKind::Denied); 2], 0)
    );
}

#[tokio::test]
async fn the_credentials_file_is_reloaded() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mock = Mock::start(|_| response(200, EMPTY_LIST));
    let bucket = mock.bucket(&format!(
        "url=s3://b s3.endpoint.url={{}} aws.credentials.file={}",
        file.path().display()
    ));
    for (prefix, id) in [("", "OLD"), ("rsm.config.storage.", "NEW")] {
        std::fs::write(
            &file,
            format!("{prefix}aws.access.key.id={id}\n{prefix}aws.secret.access.key=s\n"),
        )
        .unwrap();
        while mock.count(&[id]) == 0 {
            assert!(mock.count(&[]) < 600, "never: the key {id}");
            bucket.check().await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
