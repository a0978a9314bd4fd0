//! Tests `kafka-acls` against a fake broker that stores ACLs, and against a real broker.

use std::sync::{Arc, Mutex};

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use ottla_wire::protocol::messages::describe_acls_response::{
    AclDescription, DescribeAclsResource,
};
use ottla_wire::protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, MetadataRequest, create_acls_response,
};
use test_support::broker::Broker;
use test_support::call::call;

use super::session;
use crate::client::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, metadata, metadata_for};

type Binding = DeleteAclsMatchingAcl;

/// Returns whether a filter selects the binding, by equality instead of pattern matching.
fn filter_matches(
    resource: (i8, &Option<String>),
    entry: (&Option<String>, i8),
    binding: &Binding,
) -> bool {
    const ANY: i8 = 1;
    let is = |wanted: &Option<String>, actual: &str| {
        wanted.as_ref().is_none_or(|wanted| wanted == actual)
    };
    (resource.0 == ANY || resource.0 == binding.resource_type)
        && is(resource.1, &binding.resource_name)
        && is(entry.0, &binding.principal)
        && (entry.1 == ANY || entry.1 == binding.operation)
}

async fn broker() -> FakeBroker {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let kept: Arc<Mutex<Vec<Binding>>> = Arc::default();
    let described = Arc::clone(&kept);
    let created = Arc::clone(&kept);
    let deleted = kept;

    bound
        .versions(ApiKey::ApiVersions, 0, 4)
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<DescribeAclsRequest>(move |request, _| {
            let kept = described.lock().expect("unharmed");
            let resource = (request.resource_type_filter, &request.resource_name_filter);
            let entry = (&request.principal_filter, request.operation);
            let resources = kept
                .iter()
                .filter(|binding| filter_matches(resource, entry, binding))
                .map(|binding| DescribeAclsResource {
                    resource_type: binding.resource_type,
                    resource_name: binding.resource_name.clone(),
                    pattern_type: binding.pattern_type,
                    acls: vec![AclDescription {
                        principal: binding.principal.clone(),
                        host: binding.host.clone(),
                        operation: binding.operation,
                        permission_type: binding.permission_type,
                        ..Default::default()
                    }],
                    ..Default::default()
                });

            Action::Answer(DescribeAclsResponse {
                resources: resources.collect(),
                ..Default::default()
            })
        })
        .on::<CreateAclsRequest>(move |request, _| {
            let results =
                vec![create_acls_response::AclCreationResult::default(); request.creations.len()];

            created
                .lock()
                .expect("unharmed")
                .extend(request.creations.into_iter().map(|creation| Binding {
                    resource_type: creation.resource_type,
                    resource_name: creation.resource_name,
                    pattern_type: creation.resource_pattern_type,
                    principal: creation.principal,
                    host: creation.host,
                    operation: creation.operation,
                    permission_type: creation.permission_type,
                    ..Default::default()
                }));

            Action::Answer(CreateAclsResponse {
                results,
                ..Default::default()
            })
        })
        .on::<DeleteAclsRequest>(move |request, _| {
            let mut kept = deleted.lock().expect("unharmed");
            let filter_results = request.filters.iter().map(|filter| {
                let resource = (filter.resource_type_filter, &filter.resource_name_filter);
                let entry = (&filter.principal_filter, filter.operation);
                let matching_acls = kept
                    .extract_if(.., |binding| filter_matches(resource, entry, binding))
                    .collect();
                DeleteAclsFilterResult {
                    matching_acls,
                    ..Default::default()
                }
            });

            Action::Answer(DeleteAclsResponse {
                filter_results: filter_results.collect(),
                ..Default::default()
            })
        })
        .start()
}

/// Runs the commands in order, and returns their transcripts without the broker's address.
async fn run_commands(broker: &FakeBroker, lines: &[&str]) -> String {
    let server = format!("--bootstrap-server {} ", broker.address);
    let mut transcripts = String::new();
    for line in lines {
        transcripts.push_str(
            &call(&format!("kafka-acls {server}{line}"))
                .transcript()
                .await
                .replace(&format!("kafka-acls {server}"), ""),
        );
    }
    transcripts
}

#[tokio::test]
async fn acls_are_added_and_removed() {
    let broker = broker().await;
    let topic = "ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)";
    let read = "(principal=User:a, host=*, operation=READ, permissionType=ALLOW)";
    let write = "(principal=User:a, host=*, operation=WRITE, permissionType=ALLOW)";
    assert_eq!(
        run_commands(
            &broker,
            &[
                "--add --allow-principal User:a --operation Read --topic t --dry-run",
                "--add --allow-principal User:a --operation Read --topic t",
                "--add --allow-principal User:a --operation Read --operation Write --topic t",
                "--list --topic t",
                "--list --principal User:b",
                "--remove --allow-principal User:a --operation Write --topic t --dry-run",
                "--remove --allow-principal User:a --operation Write --topic t",
                "--remove --allow-principal User:a --operation Write --topic t --yes",
                "--remove --topic t --force --output json",
                "--list",
            ]
        )
        .await,
        format!(
            "$ --add --allow-principal User:a --operation Read --topic t --dry-run\n\
             Would add ACLs for resource `{topic}`: \n \t{read}\n\n\
             $ --add --allow-principal User:a --operation Read --topic t\n\
             Adding ACLs for resource `{topic}`: \n \t{read}\n\n\
             $ --add --allow-principal User:a --operation Read --operation Write --topic t\n\
             Acl (pattern={topic}, entry={read}) already exists.\n\
             Adding ACLs for resource `{topic}`: \n \t{write}\n\n\
             $ --list --topic t\n\
             Current ACLs for resource `{topic}`:\n\t{read}\n\t{write}\n\n\
             $ --list --principal User:b\n\
             ACLs for principal `User:b`\n\
             $ --remove --allow-principal User:a --operation Write --topic t --dry-run\n\
             Would remove ACLs for resource `{topic}`: \n \t{write}\n\n\
             $ --remove --allow-principal User:a --operation Write --topic t\n\
             ! These ACLs will be removed (1):\n! {topic}\n! \t{write}\n\
             ! kafka-acls: confirmation required; add --yes to proceed\n\
             exit code 1\n\
             $ --remove --allow-principal User:a --operation Write --topic t --yes\n\
             ! These ACLs will be removed (1):\n! {topic}\n! \t{write}\n\
             $ --remove --topic t --force --output json\n\
             [{{\"resourceType\":\"TOPIC\",\"name\":\"t\",\"patternType\":\"LITERAL\",\"principal\":\"User:a\",\"host\":\"*\",\
             \"operation\":\"READ\",\"permissionType\":\"ALLOW\",\"change\":\"removed\",\"dryRun\":false}}]\n\
             $ --list\n"
        )
    );
}

#[tokio::test]
async fn a_removal_of_some_acls_never_takes_all() {
    let broker = broker().await;
    run_commands(
        &broker,
        &["--add --deny-principal User:b --operation Read --topic t"],
    )
    .await;

    for some in [
        "--operation Write",
        "--allow-host 127.0.0.1",
        "--deny-host 127.0.0.1",
        "--producer",
        "--consumer --group g",
    ] {
        let line = format!("--remove --force --topic t {some}");
        let said = run_commands(&broker, &[line.as_str(), "--list"]).await;
        assert!(
            said.contains("selects nothing without a principal")
                && said.contains("permissionType=DENY"),
            "{said}"
        );
    }

    let said = run_commands(
        &broker,
        &[
            "--remove --force --topic t --deny-principal User:b --operation Read --allow-host \
             127.0.0.1",
            "--list",
        ],
    )
    .await;
    assert!(
        said.contains("--allow-host has no effect") && said.contains("permissionType=DENY"),
        "{said}"
    );

    let said = run_commands(
        &broker,
        &["--remove --force --topic t --operation All", "--list"],
    )
    .await;
    assert!(said.ends_with("$ --list\n"), "{said}");
}

#[tokio::test]
async fn a_dry_run_removes_nothing_in_compatibility_mode() {
    let broker = broker().await;
    let add = "--add --allow-principal User:a --operation Read --topic t";
    run_commands(&broker, &[add]).await;

    let removal = call(&format!(
        "kafka-acls --bootstrap-server {} --remove --topic t --dry-run --force",
        broker.address
    ))
    .variable("KAFKA_CLI_COMPAT", "4.3");
    let printed = removal.transcript().await;
    assert!(printed.contains("Would remove ACLs"), "{printed}");

    let listed = run_commands(&broker, &["--list"]).await;
    assert!(listed.contains("principal=User:a"), "{listed}");
}

#[tokio::test]
async fn a_broker_without_an_authorizer_says_so() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-acls --list",
                "kafka-acls --add --allow-principal User:a --topic t --operation read"
            ]
        )
        .await,
        "$ kafka-acls --list\n\
         ! kafka-acls: No Authorizer is configured on the broker; without one, all clients have \
         full access; 'ottla serve --secure' enables ACLs\n\
         exit code 1\n\
         $ kafka-acls --add --allow-principal User:a --topic t --operation read\n\
         ! kafka-acls: No Authorizer is configured on the broker; without one, all clients have \
         full access; 'ottla serve --secure' enables ACLs\n\
         exit code 1\n"
    );

    let kafkas = call(&format!(
        "kafka-acls --bootstrap-server {} --list",
        broker.address
    ))
    .variable("KAFKA_CLI_COMPAT", "4.3");
    let printed = "\nError while executing ACL command: \
                   org.apache.kafka.common.errors.SecurityDisabledException: No Authorizer is \
                   configured on the broker\nexit code 1\n";
    assert!(kafkas.transcript().await.ends_with(printed));
}

#[tokio::test]
async fn an_explanation_names_the_acls_that_nearly_match() {
    let broker = broker().await;
    let mistakes = [
        "--add --allow-principal User:alice --operation Read --topic orders-* --topic orders \
         --topic Orders-eu --topic unrelated",
        "--add --allow-principal user:alice --allow-principal User:a* --allow-principal User:bob \
         --topic orders-eu",
        "--add --allow-principal User:alice --allow-host ::1 --allow-host 192.0.2.0/24 \
         --allow-host 192.0.2.1 --topic orders-eu",
        "--add --allow-principal User:alice --operation Write --topic orders-eu",
    ];
    run_commands(&broker, &mistakes).await;

    let question = "--explain --principal User:alice --operation Read --topic orders-eu";
    assert_eq!(
        run_commands(&broker, &[question, &format!("{question} --host 192.0.2.1")]).await,
        format!(
            "$ {question}
User:alice may not READ TOPIC orders-eu
  because:  no ACL allows it
  nearly:   ALLOW User:alice READ on TOPIC LITERAL Orders-eu
            the name is spelt differently
  nearly:   ALLOW User:alice READ on TOPIC LITERAL orders
            LITERAL matches only the whole name: did you mean PREFIXED?
  nearly:   ALLOW User:alice READ on TOPIC LITERAL orders-*
            * is not a wildcard inside a name: did you mean PREFIXED orders-?
  nearly:   ALLOW User:a* ALL on TOPIC LITERAL orders-eu
            User:* is the only wildcard for principals
  nearly:   ALLOW User:alice WRITE on TOPIC LITERAL orders-eu
            WRITE does not include READ
  nearly:   ALLOW User:alice ALL on TOPIC LITERAL orders-eu from 192.0.2.0/24
            the network 192.0.2.0/24 matches no client until 'kafka-features upgrade --feature metadata.version=32'
  nearly:   ALLOW User:alice ALL on TOPIC LITERAL orders-eu from 192.0.2.1
            it applies only with --host 192.0.2.1
  nearly:   ALLOW User:alice ALL on TOPIC LITERAL orders-eu from ::1
            the address must be written 0:0:0:0:0:0:0:1
  nearly:   ALLOW user:alice ALL on TOPIC LITERAL orders-eu
            the principal is spelt differently
  to allow: --add --allow-principal User:alice --operation Read --topic orders-eu
Principals in the brokers' super.users may do everything.
$ {question} --host 192.0.2.1
User:alice may READ TOPIC orders-eu from 192.0.2.1
  because:  ALLOW User:alice ALL on TOPIC LITERAL orders-eu from 192.0.2.1
"
        )
    );
}

#[tokio::test]
async fn the_suggested_commands_grant_the_permission() {
    let broker = broker().await;
    run_commands(
        &broker,
        &[
            "--add --deny-principal User:* --deny-principal User:a --operation Read --topic t \
             --resource-pattern-type prefixed",
        ],
    )
    .await;

    let line = format!(
        "kafka-acls --bootstrap-server {} --explain --principal User:a --consumer --topic top \
         --group g",
        broker.address
    );
    let answers = async || -> Vec<serde_json::Value> {
        serde_json::from_slice(&call(&format!("{line} --output json")).output().await.stdout)
            .expect("JSON")
    };
    let before = answers().await;
    assert_eq!(
        (
            &before[0]["decidedBy"]["permissionType"],
            &before[2]["resourceHasAcls"]
        ),
        (&"DENY".into(), &false.into())
    );

    for command in before
        .iter()
        .flat_map(|answer| answer["commands"].as_array().expect("commands"))
    {
        let command = command
            .as_str()
            .expect("a text")
            .replace("'User:*'", "User:*");
        assert!(
            call(&command)
                .argument("--yes")
                .output()
                .await
                .status
                .success(),
            "{command}"
        );
    }

    let allowed = |answers: Vec<serde_json::Value>| {
        answers
            .iter()
            .map(|answer| answer["allowed"] == true)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        [allowed(before), allowed(answers().await)],
        [[false; 3], [true; 3]]
    );
}

#[tokio::test]
async fn an_incomplete_access_query_is_rejected() {
    let broker = broker().await;
    for (line, expected) in [
        ("--explain --topic t", "--explain needs a --principal"),
        ("--explain --topic t --principal a", "did you mean User:a?"),
        (
            "--explain --topic t --principal User:a --host laptop",
            "--host takes the client's IP address",
        ),
        (
            "--add --topic t --allow-principal User:a --host ::1",
            "--host works only with --explain",
        ),
        ("-h", "Usage:"),
    ] {
        let transcript = run_commands(&broker, &[line]).await;
        assert!(transcript.contains(expected), "{transcript}");
    }
}

#[tokio::test]
async fn an_authorization_error_includes_a_hint() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let broker = Broker::start_with(&[
        "--override",
        authorizer,
        "--override",
        "super.users=User:admin",
    ]);

    for tool in [
        "topics --describe",
        "topics --delete",
        "get-offsets",
        "configs --describe",
        "console-consumer --partition 0",
    ] {
        let line = format!(
            "kafka-{tool} --topic t --bootstrap-server {}",
            broker.address
        );
        let transcript = call(&line).transcript().await;
        let advice = format!(
            "with 'kafka-acls --explain --principal User:ANONYMOUS --topic t --bootstrap-server {}'\n",
            broker.address
        );
        assert!(transcript.contains(&advice), "{transcript}");
    }

    let as_kafka = call(&format!(
        "kafka-metadata-quorum --bootstrap-server {} describe --status",
        broker.address
    ));
    let transcript = as_kafka
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .transcript()
        .await;
    assert!(
        transcript.contains("authorization failed") && !transcript.contains("--explain"),
        "{transcript}"
    );
}
