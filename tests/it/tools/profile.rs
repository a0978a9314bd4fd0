//! Tests of profiles (named cluster configs) and their restrictions.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::{assert_fails, run_ok};

/// Runs a command with `home` as its config folder. The transcript omits address and folder.
async fn run(home: &Path, broker: &Broker, line: &str) -> String {
    let address = broker.address.to_string();
    let line = line.replace("BROKER", &address);
    let transcript = call(&line)
        .variable("XDG_CONFIG_HOME", &home.to_string_lossy())
        .transcript()
        .await;
    transcript
        .split_once('\n')
        .expect("a line")
        .1
        .replace(&address, "BROKER")
        .replace(&*home.to_string_lossy(), "HOME")
}

#[tokio::test]
async fn a_profile_selects_a_cluster_by_name() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let created = run(
        home,
        &broker,
        "ottla profile create dev --bootstrap-server BROKER",
    )
    .await;
    assert_eq!(
        created,
        "! ottla profile: created; 'ottla profile use dev' makes it the default\n"
    );

    let file = home.join("ottla/profiles.json");
    assert_eq!(
        std::fs::metadata(&file)
            .expect("a file")
            .permissions()
            .mode()
            & 0o777,
        0o600
    );
    assert_eq!(
        run(home, &broker, "kafka-topics --list --profile dev").await,
        "t\n"
    );
    assert!(
        run(home, &broker, "kafka-topics --list")
            .await
            .ends_with("exit code 1\n")
    );

    assert_eq!(
        run(home, &broker, "ottla profile use dev").await,
        "! ottla profile: switched to profile 'dev'\n"
    );
    assert_eq!(run(home, &broker, "kafka-topics --list").await, "t\n");
    assert_eq!(
        run(
            home,
            &broker,
            "kafka-console-consumer --topic t --exit-at-end --quiet"
        )
        .await,
        ""
    );

    // Flags override the profile.
    assert!(
        run(
            home,
            &broker,
            "kafka-topics --list --bootstrap-server 127.0.0.1:1 --timeout 300"
        )
        .await
        .contains("127.0.0.1:1")
    );

    let secret =
        "ottla profile create other --bootstrap-server h:1 --command-property sasl.jaas.config=x";
    run(home, &broker, secret).await;
    let shown =
        "# profile: other\n# changes: allowed\nbootstrap.servers=h:1\nsasl.jaas.config=[hidden]\n";
    assert_eq!(run(home, &broker, "ottla profile show other").await, shown);
    assert_eq!(run(home, &broker, "ottla profile").await, "dev\nother\n");
    assert!(
        run(home, &broker, "ottla profile list --output json")
            .await
            .starts_with("[{\"name\":\"dev\",\"current\":true,")
    );

    let again = "! ottla profile: confirmation required; add --yes to proceed\nexit code 1\n";
    assert_eq!(
        run(
            home,
            &broker,
            "ottla profile create other --bootstrap-server h:2"
        )
        .await,
        again
    );
    assert_eq!(run(home, &broker, "ottla profile delete dev").await, "");
    assert_eq!(
        run(home, &broker, "kafka-topics --list --profile oter").await,
        "! kafka-topics: there is no profile 'oter'; did you mean 'other'?\nexit code 1\n"
    );
}

#[tokio::test]
async fn a_profile_keeps_a_schema_registry_and_hides_its_login() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    std::fs::write(home.join("password"), "hunter2\r\n").expect("a file");

    let login = format!(
        "--schema-registry-user ann --schema-registry-password-file {}/password",
        home.display()
    );
    run(
        home,
        &broker,
        &format!(
            "ottla profile create dev --bootstrap-server BROKER --schema-registry \
             http://127.0.0.1:1 {login}"
        ),
    )
    .await;

    let registry = "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=[hidden]\nbootstrap.servers=BROKER\n";
    let shown = format!(
        "# profile: dev\n# changes: allowed\n{registry}schema.registry.url=http://127.0.0.1:1\n"
    );
    assert_eq!(run(home, &broker, "ottla profile show dev").await, shown);
    assert_eq!(
        run(home, &broker, "kafka-topics --list --profile dev").await,
        "t\n",
        "the properties are known"
    );

    assert!(
        run(
            home,
            &broker,
            "ottla profile create alone --schema-registry http://ann:hunter2@127.0.0.1:1"
        )
        .await
        .contains("ps shows")
    );
    assert!(
        run(home, &broker, "ottla profile show alone")
            .await
            .ends_with("schema.registry.url=http://[hidden]@127.0.0.1:1\n")
    );
}

#[tokio::test]
async fn a_properties_file_may_be_a_profile() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let broker = Broker::start();
    let file = home.join("client.properties");
    std::fs::write(&file, format!("bootstrap.servers={}\n", broker.address)).expect("a file");

    run(
        home,
        &broker,
        &format!(
            "ottla profile create dev --command-config {}",
            file.display()
        ),
    )
    .await;
    assert_eq!(
        run(
            home,
            &broker,
            "kafka-topics --create --topic t --profile dev"
        )
        .await,
        "Created topic t.\n"
    );

    std::fs::write(&file, "bootstrap.servers=127.0.0.1:1\n").expect("a file");
    assert!(
        run(
            home,
            &broker,
            "kafka-topics --list --profile dev --timeout 300"
        )
        .await
        .contains("127.0.0.1:1"),
        "read anew"
    );
}

#[tokio::test]
async fn every_tool_enforces_profile_restrictions() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    run(
        home,
        &broker,
        "ottla profile create prod --bootstrap-server BROKER --read-only",
    )
    .await;
    run(
        home,
        &broker,
        "ottla profile create careful --bootstrap-server BROKER --ask-first",
    )
    .await;

    for (line, api) in [
        ("kafka-topics --create --topic u", "CreateTopics"),
        ("kafka-topics --delete --topic t", "DeleteTopics"),
        (
            "kafka-topics --alter --topic t --partitions 3",
            "CreatePartitions",
        ),
        ("kafka-console-producer --topic t", "Produce"),
        (
            "kafka-console-consumer --topic t --group g --exit-at-end",
            "JoinGroup",
        ),
    ] {
        let refused = run(home, &broker, &format!("{line} --profile prod")).await;
        assert!(
            refused.contains(&format!(
                "profile 'prod' is read-only, and {api} would change the cluster\n"
            )),
            "{line}: {refused}"
        );
        assert!(refused.ends_with("exit code 1\n"), "{line}: {refused}");
        let asked = run(home, &broker, &format!("{line} --profile careful")).await;
        assert!(
            asked.contains("profile 'careful' requires confirmation; add --yes to proceed\n"),
            "{line}: {asked}"
        );
    }

    // An explicit address does not bypass the profile's restrictions.
    let refused = run(
        home,
        &broker,
        "kafka-topics --create --topic u --profile prod --bootstrap-server BROKER",
    )
    .await;
    assert!(refused.contains("is read-only"), "{refused}");

    for line in [
        "--list",
        "--describe --topic t",
        "--create --topic u --dry-run",
    ] {
        let read = run(
            home,
            &broker,
            &format!("kafka-topics {line} --profile prod"),
        )
        .await;
        assert!(!read.contains("exit code"), "{line}: {read}");
    }

    assert_eq!(
        run(
            home,
            &broker,
            "kafka-topics --create --topic u --profile careful --yes"
        )
        .await,
        "Created topic u.\n"
    );
    assert_eq!(
        run(home, &broker, "kafka-topics --list --profile prod").await,
        "t\nu\n"
    );
}

fn call_with_home(home: &Path, line: &str) -> Call {
    call(line).variable("XDG_CONFIG_HOME", &home.to_string_lossy())
}

#[tokio::test]
async fn flags_override_a_profile_and_credentials_stay_with_its_address() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let prod = Broker::start();
    let test = Broker::start();
    prod.connect().create_topic("of-prod", 1);
    test.connect().create_topic("of-test", 1);

    let at_prod = prod.address.to_string();
    let at_test = test.address.to_string();
    run_ok(call_with_home(
        home,
        &format!("ottla profile create test --bootstrap-server {at_test}"),
    ))
    .await;

    let exported =
        |line: &str| call_with_home(home, line).variable("KAFKA_BOOTSTRAP_SERVERS", &at_prod);
    for line in [
        "kafka-topics --describe --topic of-test",
        "kafka-get-offsets --topic of-test",
        "kafka-console-consumer --topic of-test --exit-at-end",
        "kafka-console-producer --topic of-test",
        "kafka-replica-verification --topics-include of-test --exit-at-end",
        "kafka-streams-application-reset --application-id a --input-topics of-test --dry-run",
    ] {
        run_ok(exported(&format!("{line} --profile test")).input(b"a\n")).await;
        assert_fails(
            exported(line).variable("KAFKA_PROFILE", "test"),
            "unset one of them",
        )
        .await;
    }

    assert_eq!(run_ok(exported("kafka-topics --list")).await, "of-prod\n");
    for line in ["ottla profile use test", "ottla profile list"] {
        let said = exported(line).transcript().await;
        assert!(
            said.contains(&format!(
                "KAFKA_BOOTSTRAP_SERVERS={at_prod} overrides profile 'test'"
            )),
            "{said}"
        );
    }

    let login = "--command-property security.protocol=SASL_PLAINTEXT --command-property \
                 sasl.mechanism=PLAIN --command-property sasl.username=u --command-property \
                 sasl.password=p";
    run_ok(call_with_home(
        home,
        &format!("ottla profile create secured --bootstrap-server {at_prod} {login}"),
    ))
    .await;

    let file = home.join("client.properties");
    std::fs::write(&file, format!("bootstrap.servers={at_test}\n")).expect("a file");

    let by_flag = format!("--bootstrap-server {at_test}");
    let by_file = format!("--command-config {}", file.display());
    for address in [&by_flag, &by_file] {
        // With both a profile and an address, the profile's credentials are used, and fail here.
        let said = call_with_home(
            home,
            &format!("kafka-cluster cluster-id --profile secured {address}"),
        )
        .transcript()
        .await;
        assert!(said.contains("this port takes no login"), "{said}");
    }

    for address in [by_flag, by_file] {
        // This broker has no SASL, so the call succeeds only without credentials.
        assert_eq!(
            run_ok(
                call_with_home(
                    home,
                    &format!("kafka-topics --list --exclude-internal {address}")
                )
                .variable("KAFKA_PROFILE", "secured")
            )
            .await,
            "of-test\n"
        );
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_guard_holds_however_the_address_is_given() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let prod = Broker::start();
    let test = Broker::start();
    prod.connect().create_topic("t", 1);

    // The profile connects through a forwarded port that the cluster does not advertise.
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let front = listener.local_addr().expect("an address");

    let behind = prod.address;
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut broker = tokio::net::TcpStream::connect(behind)
                .await
                .expect("a broker");
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut broker).await },
            );
        }
    });

    run_ok(call_with_home(
        home,
        &format!("ottla profile create prod --bootstrap-server {front} --read-only"),
    ))
    .await;

    run_ok(call_with_home(
        home,
        &format!(
            "ottla profile create test --bootstrap-server {}",
            test.address
        ),
    ))
    .await;

    run_ok(call_with_home(
        home,
        "ottla profile create nowhere --schema-registry http://127.0.0.1:1",
    ))
    .await;

    let file = home.join("client.properties");
    for address in [
        front.to_string(),
        format!("PLAINTEXT://LOCALHOST:{}", front.port()),
        behind.to_string(),
    ] {
        std::fs::write(&file, format!("bootstrap.servers={address}\n")).expect("a file");
        for line in [
            "kafka-topics --delete --topic t",
            "kafka-console-producer --topic new",
            "kafka-console-consumer --topic t --group g --exit-at-end",
        ] {
            let by_flag = || call_with_home(home, &format!("{line} --bootstrap-server {address}"));
            for call in [
                by_flag(),
                by_flag().argument("--profile=test"),
                by_flag().argument("--profile=nowhere"),
                by_flag().variable("KAFKA_PROFILE", "test"),
                call_with_home(home, line).variable("KAFKA_BOOTSTRAP_SERVERS", &address),
                call_with_home(home, &format!("{line} --command-config {}", file.display())),
            ] {
                assert_fails(call.input(b"a\n"), "profile 'prod' is read-only").await;
            }
        }

        let as_kafka = call_with_home(
            home,
            &format!("kafka-topics --delete --topic t --bootstrap-server {address}"),
        );
        assert_fails(
            as_kafka.variable("KAFKA_CLI_COMPAT", "4.3"),
            "profile 'prod' is read-only",
        )
        .await;
    }

    assert_eq!(
        run_ok(call_with_home(home, "kafka-topics --list --profile prod")).await,
        "t\n"
    );

    let create = || {
        call_with_home(
            home,
            &format!("kafka-topics --create --topic u --bootstrap-server {behind}"),
        )
    };
    assert_fails(
        create().variable("KAFKA_PROFILE", "test"),
        "profile 'prod' is read-only",
    )
    .await;

    assert_fails(create(), "profile 'prod' is read-only").await;
    let elsewhere = format!(
        "kafka-topics --create --topic u --bootstrap-server {}",
        test.address
    );
    run_ok(call_with_home(home, &elsewhere).variable("KAFKA_PROFILE", "prod")).await;
}

#[tokio::test]
async fn clusters_with_the_images_default_id_are_not_confused() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let mut brokers = Vec::new();
    for name in ["staging", "development"] {
        let data = home.join(name);
        let file = home.join("server.properties");
        let properties = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
                          listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
                          controller.quorum.bootstrap.servers=localhost:9093";
        std::fs::write(
            &file,
            format!("{properties}\nlog.dirs={}\n", data.display()),
        )
        .expect("a file");
        run_ok(call(&format!(
            "kafka-storage format --standalone --cluster-id 5L6g3nShT-eMCtK--X86sw --config {}",
            file.display()
        )))
        .await;
        brokers.push(Broker::start_in(&data));
    }

    let staging = brokers[0].address;
    let development = brokers[1].address;
    run_ok(call_with_home(
        home,
        &format!("ottla profile create staging --bootstrap-server {staging} --read-only"),
    ))
    .await;

    let produce = |address| {
        call_with_home(
            home,
            &format!("kafka-console-producer --topic t --bootstrap-server {address}"),
        )
        .input(b"a\n")
    };
    run_ok(produce(development)).await;
    assert_fails(produce(staging), "profile 'staging' is read-only").await;
}
