//! Tests that each AWS IAM setup authenticates as the right identity, against mocks.

use ottla_security::aws::{region_of_host, sts_url};
use ottla_wire::protocol::api_key::ApiKey;
use test_support::call::{Call, call};

use super::aws_mock::{self, Msk, SESSION_TOKEN};
use super::web::{HttpRequest, MockHttpServer};
use super::{assert_fails, run_ok};

/// The two client configs that AWS documents, up to the login module's options.
const IAM: &str = "sasl.mechanism=AWS_MSK_IAM\nsasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler\n\
    sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required";
const OAUTH: &str = "sasl.mechanism=OAUTHBEARER\n\
    sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler\n\
    sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler\n\
    sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

const CREDENTIALS: &str = "\u{feff}[default]\r\naws_access_key_id = default ; a \
                           comment\r\naws_secret_access_key = s3cret/default\r\n\
                           [work]\r\n  AWS_ACCESS_KEY_ID=work\r\n  aws_secret_access_key=s3cret/work\r\n[wrong]\naws_access_key_id=wrong\naws_secret_access_key=s3cret";
const CONFIG: &str = "[default]\nregion = eu-west-1\ns3 =\n  region = us-west-1\n[profile \
                      work]\nregion = us-east-2\n\
                      [profile process]\nregion = eu-west-1\ncredential_process = sh \
                      'HOME/process'\n\
                      [profile failing]\ncredential_process = sh -c 'echo expired >&2; exit 255'\n\
                      [profile first]\nrole_arn = arn:aws:iam::1:role/first\nsource_profile = \
                      work\nexternal_id = x\n\
                      [profile second]\nregion = eu-west-1\nrole_arn = \
                      arn:aws:iam::1:role/second\nsource_profile = first\n\
                      [profile circle]\nrole_arn = r\nsource_profile = round\n[profile \
                      round]\nrole_arn = r\nsource_profile = circle\n\
                      [profile sso]\nsso_session = company\n[sso-session company]\nsso_region = \
                      eu-west-1\n\
                      [profile instance]\nrole_arn = r\ncredential_source = \
                      Ec2InstanceMetadata\n[profile mfa]\nrole_arn = r\nmfa_serial = m\n\
                      [profile via-sso]\nrole_arn = arn:aws:iam::1:role/via\nsource_profile = sso\n\
                      [profile region]\nregion = ap-south-1\n";
const KEYS: &[(&str, &str)] = &[
    ("AWS_ACCESS_KEY_ID", "variable"),
    ("AWS_SECRET_ACCESS_KEY", "s3cret/variable"),
];

struct User {
    home: tempfile::TempDir,
    msk: Msk,
    sts: MockHttpServer,
}

impl User {
    async fn new() -> User {
        let user = User {
            home: tempfile::tempdir().expect("a directory"),
            msk: Msk::start(0, || ()).await,
            sts: aws_mock::sts(),
        };
        std::fs::create_dir(user.home.path().join(".aws")).expect("a directory");
        user.write(".aws/credentials", CREDENTIALS);
        user.write(
            ".aws/config",
            &CONFIG.replace("HOME", &user.home.path().display().to_string()),
        );
        user.process("ASIA-process", "2999-01-01T00:00:00+00:00");
        user
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.home.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    }

    fn process(&self, id: &str, expiration: &str) {
        let keys = format!(
            r#""AccessKeyId": "{id}", "SecretAccessKey": "s3cret/{id}", "SessionToken": "{SESSION_TOKEN}""#
        );
        self.write(
            "process",
            &format!(r#"echo '{{"Version": 1, {keys}, "Expiration": "{expiration}"}}'"#),
        );
    }

    fn list(&self, form: &str, options: &str, variables: &[(&str, &str)]) -> Call {
        let file = self.write(
            "client.properties",
            &format!("security.protocol=SASL_PLAINTEXT\n{form} {options};"),
        );
        let call = call(&format!(
            "kafka-topics --list --bootstrap-server {} --command-config {file}",
            self.msk.broker.address
        ));
        let call = call.variable("HOME", &self.home.path().display().to_string());
        let call = call.variable(
            "AWS_ENDPOINT_URL_STS",
            &format!("http://{}", self.sts.address),
        );
        let call = call.variable("AWS_EC2_METADATA_DISABLED", "true");
        variables
            .iter()
            .fold(call, |call, (name, value)| call.variable(name, value))
    }

    /// Returns the signer and body of each STS request.
    fn asked(&self) -> Vec<String> {
        let line = |asked: HttpRequest| {
            format!(
                "{} {}",
                aws_mock::verify_request(&asked).unwrap_or_default(),
                asked.body
            )
        };
        self.sts
            .take()
            .into_iter()
            .map(line)
            .map(|line| {
                line.replace(
                    "&Version=2011-06-15&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2F",
                    " ",
                )
            })
            .collect()
    }
}

#[tokio::test]
async fn credentials_come_in_the_order_of_the_sdk() {
    let user = User::new().await;
    let other = user.write(
        "other",
        "[default]\raws_access_key_id=other\raws_secret_access_key=s3cret/other",
    );

    let cases: [(_, &[(&str, &str)], _); 8] = [
        ("", &[], "default eu-west-1"),
        ("", &[("AWS_PROFILE", "work")], "work us-east-2"),
        (
            "",
            &[
                ("AWS_SHARED_CREDENTIALS_FILE", &other),
                ("AWS_REGION", "ap-south-1"),
            ],
            "other ap-south-1",
        ),
        (
            "",
            &[KEYS[0], KEYS[1], ("AWS_PROFILE", "work")],
            "variable us-east-2",
        ),
        (
            "",
            &[(
                "KAFKA_OPTS",
                "-Daws.accessKeyId=java -Daws.secretAccessKey=s3cret/java",
            )],
            "java eu-west-1",
        ),
        ("awsProfileName=\"work\"", KEYS, "work us-east-2"),
        (
            "awsProfileName=\"work\" awsAddDefaultProviders=\"false\" awsDebugCreds=true",
            &[],
            "work us-east-2",
        ),
        ("awsProfileName=\"process\"", &[], "ASIA-process eu-west-1"),
    ];

    for (options, variables, who) in cases {
        for form in [IAM, OAUTH] {
            assert_eq!(
                run_ok(user.list(form, options, variables)).await,
                "orders\n"
            );
            assert_eq!(user.msk.take(), [who], "{options} {variables:?}");
        }
    }

    assert_eq!(user.asked(), [""; 0]);
    let debug = user
        .list(IAM, "awsDebugCreds=true", &[("KAFKA_LOG", "debug")])
        .output()
        .await;
    let log = String::from_utf8_lossy(&debug.stderr);
    assert!(
        log.contains("The identity of the credentials is arn:aws:iam::1:user/caller")
            && !log.contains("s3cret"),
        "{log}"
    );
}

#[tokio::test]
async fn roles_are_assumed() {
    let user = User::new().await;
    let check = async |options: &str, variables: &[(&str, &str)], who: &str, asked: &[&str]| {
        run_ok(user.list(IAM, options, variables)).await;
        assert_eq!(user.msk.take(), [format!("ASIA-{who} eu-west-1")]);
        assert_eq!(user.asked(), asked);
    };
    let role = "awsRoleArn=\"arn:aws:iam::1:role/msk\"";
    check(
        role,
        KEYS,
        "msk",
        &["variable us-east-1 Action=AssumeRole msk&RoleSessionName=aws-msk-iam-auth"],
    )
    .await;

    let all = "awsRoleSessionName=p awsRoleExternalId=e awsStsRegion=\"us-west-2\" \
               awsRoleAccessKeyId=own awsRoleSecretAccessKey=\"s3cret/own\"";
    check(
        &format!("{role} {all}"),
        &[],
        "msk",
        &["own us-west-2 Action=AssumeRole msk&RoleSessionName=p&ExternalId=e"],
    )
    .await;

    let chain = [
        "work eu-west-1 Action=AssumeRole first&RoleSessionName=ottla&ExternalId=x",
        "ASIA-first eu-west-1 Action=AssumeRole second&RoleSessionName=ottla",
    ];
    check("awsProfileName=second", &[], "second", &chain).await;

    let pod = [
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/pod"),
        (
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            &user.write("token", "s3cret.jwt\n"),
        ),
    ];
    check("", &pod, "pod", &[" Action=AssumeRoleWithWebIdentity pod&RoleSessionName=ottla&WebIdentityToken=s3cret.jwt"]).await;
}

#[tokio::test]
async fn the_aws_cli_exports_the_keys_of_sso_and_mfa_profiles() {
    let user = User::new().await;
    let script = r#"#!/bin/sh
[ "$1 $2 $3 $4 $5" = "configure export-credentials --format process --profile" ] || exit 2
echo "{\"Version\": 1, \"AccessKeyId\": \"$6\", \"SecretAccessKey\": \"s3cret/$6\"}"
"#;

    // A child installs the script, because a file that this process has open cannot be executed.
    let installed = std::process::Command::new("install")
        .arg(user.write("script", script))
        .arg(user.home.path().join("aws"))
        .status();
    assert!(installed.expect("runs").success());

    let path = user.home.path().display().to_string();
    for (profile, who) in [("sso", "sso"), ("mfa", "mfa"), ("via-sso", "ASIA-via")] {
        let variables = [
            ("PATH", path.as_str()),
            ("AWS_PROFILE", profile),
            ("AWS_REGION", "eu-west-1"),
        ];
        run_ok(user.list(IAM, "", &variables)).await;

        assert_eq!(user.msk.take(), [format!("{who} eu-west-1")]);
    }
}

/// Starts a mock of the instance metadata service, and of a container's agent at `/agent`.
fn metadata_service() -> MockHttpServer {
    const ROLES: &str = "GET /latest/meta-data/iam/security-credentials/";
    let keys = |id: &str| {
        let keys = serde_json::json!({
            "AccessKeyId": id,
            "SecretAccessKey": format!("s3cret/{id}"),
            "Token": SESSION_TOKEN,
            "Expiration": "2999-01-01T00:00:00Z",
        });
        (200, keys.to_string())
    };

    MockHttpServer::start(move |asked| {
        let has_session = asked.header("x-aws-ec2-metadata-token") == "session";
        match (asked.line.as_str(), asked.line.strip_prefix(ROLES)) {
            ("PUT /latest/api/token", _) => (200, "session".to_owned()),
            (_, Some("")) if has_session => (200, "kafka\n".to_owned()),
            (_, Some("kafka")) if has_session => keys("ASIA-instance"),
            ("GET /agent", _) if asked.header("authorization") == "s3cret" => keys("ASIA-pod"),
            _ => (401, String::new()),
        }
    })
}

#[tokio::test]
async fn the_role_of_the_instance_or_pod_comes_last() {
    let user = User::new().await;
    let service = metadata_service();
    let url = format!("http://{}", service.address);
    let agent = format!("{url}/agent");
    let token = user.write("token", "s3cret\n");

    let instance = [
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.as_str()),
        ("AWS_EC2_METADATA_DISABLED", "false"),
        ("AWS_SHARED_CREDENTIALS_FILE", "/nonexistent"),
        ("AWS_REGION", "eu-west-1"),
    ];
    let pod = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token),
    ];

    // The last column counts the requests to the service, whose credentials must be reused.
    let pod_with_region = [pod[0], pod[1], ("AWS_PROFILE", "region")];
    let cases: [(_, &[(&str, &str)], _, _); 6] = [
        ("", &[], "ASIA-instance", 3),
        ("", &pod, "ASIA-pod", 1),
        ("", &pod_with_region, "ASIA-pod", 1),
        ("", KEYS, "variable", 0),
        ("awsRoleArn=\"role/msk\"", &pod, "ASIA-msk", 1),
        ("awsProfileName=instance", &pod, "ASIA-r", 3),
    ];
    for (options, variables, who, requests) in cases {
        for form in [IAM, OAUTH] {
            run_ok(user.list(form, options, &[&instance, variables].concat())).await;

            assert_eq!(user.msk.take(), [format!("{who} eu-west-1")]);
            assert_eq!(service.take().len(), requests, "{who}");
        }
    }

    // A pod that is refused must not log in as its node.
    let refused = user.list(IAM, "", &[&instance, &pod[..1]].concat());
    assert_fails(refused, "cannot get the role of this container").await;
    assert_eq!(user.msk.take(), [""; 0]);
}

#[tokio::test]
async fn a_failed_credential_source_never_falls_back_to_another_identity() {
    let user = User::new().await;
    user.process("ASIA-old", "2001-01-01T00:00:00Z");

    let none = "/nonexistent";
    let damaged = user.write("damaged", "[default]\n\ns3cret");
    let pasted = user.write(
        "pasted",
        "[default]\nexport AWS_ACCESS_KEY_ID=\"id\"\nexport AWS_SECRET_ACCESS_KEY=\"s3cret\"",
    );
    let cases: [(_, &[(&str, &str)], _); 22] = [
        (
            "awsProfileName=missing",
            KEYS,
            "there is no AWS profile \"missing\" in /",
        ),
        ("awsProfileName=\"\"", KEYS, "awsProfileName is empty"),
        ("awsProfilName=work", KEYS, "did you mean awsProfileName?"),
        (
            "awsProfileName=wrong",
            &[("AWS_REGION", "eu-west-1")],
            "Access denied",
        ),
        (
            "awsProfileName=failing",
            KEYS,
            "credential_process: \"sh\" failed with exit code 255: \"expired\"",
        ),
        (
            "awsProfileName=process",
            KEYS,
            "printed credentials that expired",
        ),
        (
            "awsProfileName=sso",
            &[KEYS[0], KEYS[1], ("PATH", none)],
            "the AWS profile \"sso\" needs a login with version 2 of the AWS CLI",
        ),
        (
            "awsProfileName=instance",
            KEYS,
            "cannot get the role of this instance: AWS_EC2_METADATA_DISABLED is true",
        ),
        ("awsProfileName=region", KEYS, "it has no credentials"),
        ("awsProfileName=circle", KEYS, "forms a cycle"),
        (
            "awsProfileName=work awsRoleArn=r",
            KEYS,
            "name two identities",
        ),
        (
            "awsProfileName=work awsAddDefaultProviders=true",
            KEYS,
            "falls back to another identity",
        ),
        (
            "awsRoleSessionName=s",
            KEYS,
            "awsRoleSessionName needs awsRoleArn",
        ),
        (
            "awsRoleArn=\"role/denied\"",
            KEYS,
            "403 Forbidden: \"AccessDenied\": \"You may not 'denied'\"",
        ),
        (
            "awsMskRegionProvider=x",
            KEYS,
            "is not supported: set AWS_REGION",
        ),
        (
            "",
            &KEYS[..1],
            "only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set",
        ),
        (
            "",
            &[("AWS_PROFILE", "missing")],
            "there is no AWS profile \"missing\"",
        ),
        (
            "",
            &[("AWS_SHARED_CREDENTIALS_FILE", &damaged)],
            "damaged: line 3 is neither",
        ),
        (
            "",
            &[("AWS_SHARED_CREDENTIALS_FILE", &pasted)],
            "its keys are written for a shell",
        ),
        (
            "",
            &[("AWS_SHARED_CREDENTIALS_FILE", none)],
            "there are no AWS credentials",
        ),
        (
            "",
            &[
                ("AWS_SHARED_CREDENTIALS_FILE", none),
                ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "x"),
            ],
            "cannot get the role of this container",
        ),
        (
            "",
            &[("AWS_CONFIG_FILE", none)],
            "contains no AWS region: set AWS_REGION",
        ),
    ];

    for (options, variables, said) in cases {
        assert_fails(user.list(IAM, options, variables), said).await;
        assert_eq!(user.msk.take(), [""; 0], "{options}");
    }
}

#[tokio::test]
async fn a_connection_logs_in_again_with_new_keys() {
    let mut user = User::new().await;
    let file = user.home.path().join(".aws/credentials");
    let rotate = move || {
        std::fs::write(
            &file,
            "[default]\naws_access_key_id=new\naws_secret_access_key=s3cret/new",
        )
        .expect("written")
    };

    // With a 1 ms lifetime, each session expires before its first request.
    user.msk = Msk::start(1, rotate).await;
    assert_eq!(run_ok(user.list(IAM, "", &[])).await, "orders\n");
    assert_eq!(user.msk.take(), ["default eu-west-1", "new eu-west-1"]);
    assert!(
        user.msk
            .broker
            .seen()
            .iter()
            .filter(|seen| seen.key == ApiKey::SaslAuthenticate && seen.connection == 0)
            .count()
            > 1
    );
}

#[test]
fn regions_and_endpoints_have_the_names_that_aws_gives_them() {
    for (host, region) in [
        (
            "b-1.us-west-2.x7a.c2.kafka.eu-central-1.amazonaws.com",
            Some("eu-central-1"),
        ),
        (
            "boot-x.c1.kafka-serverless.US-GOV-WEST-1.amazonaws.com.",
            Some("us-gov-west-1"),
        ),
        (
            "b-2.a.c3.kafka.cn-northwest-1.amazonaws.com.cn",
            Some("cn-northwest-1"),
        ),
        ("my-broker-1.example.com", None),
    ] {
        assert_eq!(region_of_host(host).as_deref(), region);
    }

    for (region, uses_fips, host) in [
        (None, false, "sts.amazonaws.com"),
        (Some("us-east-2"), true, "sts-fips.us-east-2.amazonaws.com"),
        (
            Some("us-gov-west-1"),
            true,
            "sts.us-gov-west-1.amazonaws.com",
        ),
        (Some("cn-north-1"), false, "sts.cn-north-1.amazonaws.com.cn"),
    ] {
        assert_eq!(sts_url(region, uses_fips), format!("https://{host}"));
    }
}
