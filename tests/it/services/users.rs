//! Runs docs/broker/one-node.md, and tests users, profiles and roles on the node that it sets up.

use std::process::Command;
use std::sync::Arc;

use ottla_security::http::{HttpClient, Limits};
use ottla_security::tls::ClientTls;
use test_support::ports::free_address;
use test_support::process::Process;
use test_support::programs;
use test_support::wait::{eventually, wait_until};

use super::basic_auth_header;

const PORTS: [u16; 5] = [9092, 8081, 8083, 8088, 8080];

struct Team {
    node: Option<Process>,
    dir: tempfile::TempDir,
    /// The addresses that replace those with [`PORTS`].
    addresses: [String; 5],
    /// The unit's command, and then the blocks of commands of one-node.md and users.md.
    steps: Vec<String>,
}

impl Team {
    /// Runs the page until alice has been added.
    fn start() -> Team {
        let dir = tempfile::tempdir().expect("a directory");
        let addresses = PORTS.map(|_| free_address().to_string());
        let mut page = concat!(
            include_str!("../../../docs/broker/one-node.md"),
            include_str!("../../../docs/broker/users.md")
        )
        .replace("ini\n[Service]\nExecStart=\nExecStart=", "sh\n")
        .replace("/var/lib/ottla-state/", "")
        .replace("/etc/ottla/", "");

        for (port, address) in PORTS.iter().zip(&addresses) {
            page = page
                .replace(&format!("kafka.example.com:{port}"), address)
                .replace(&format!("=:{port}"), &format!("={address}"));
        }

        let mut blocks = page.split("```properties\n");
        let secured = blocks.find(|block| block.starts_with("listeners=SASL_SSL"));
        let (lines, _) = secured.expect("a block").split_once("```").expect("an end");
        let file = include_str!("../../../packaging/server.properties")
            .replace("/var/lib/ottla", "kafka")
            .replace(
                "\nlisteners=PLAINTEXT://localhost:9092\n",
                &format!("\n{lines}"),
            );
        std::fs::write(dir.path().join("server.properties"), file).expect("written");

        let steps = page
            .split("```")
            .filter_map(|block| block.strip_prefix("sh\n"))
            .map(str::to_owned)
            .collect();
        let mut team = Team {
            node: None,
            dir,
            addresses,
            steps,
        };
        team.restart();
        team.ok(&team.steps[1]);
        team
    }

    fn restart(&mut self) {
        if let Some(mut node) = self.node.take() {
            assert_eq!(node.end(rustix::process::Signal::TERM), Some(0));
        }
        self.node = Some(
            Process::start(
                &mut self.shell(&format!("exec 2>>log {}", self.steps[0])),
                "ui ready on",
            )
            .0,
        );
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        let path = format!("{}:/usr/bin:/bin", programs::directory().display());
        command
            .args(["-ec", script])
            .current_dir(&self.dir)
            .env_clear()
            .env("HOME", self.dir.path())
            .env("PATH", path);
        command
    }

    fn ok(&self, script: &str) -> String {
        programs::output_of(&mut self.shell(script))
    }

    fn fails(&self, script: &str, cause: &str) {
        let output = self.shell(script).output().expect("it runs");
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cause),
            "{script}: {output:?}"
        );
    }

    fn password_in(&self, file: &str) -> String {
        self.ok(&self.steps[3].replace("alice.properties", file))
            .trim()
            .to_owned()
    }

    /// Returns how many of the five ports accept the password.
    fn open_ports(&self, user: &str, password: &str) -> usize {
        let script = format!(
            "(grep -v ^sasl alice.properties; printf 'sasl.%s\\n' mechanism=PLAIN username={user} password={password}) > plain
             ottla topics --command-config plain"
        );
        let tls = ClientTls::new(
            &[("ssl.ca.pem", self.ok("cat certs/server/ca.pem"))]
                .into_iter()
                .collect(),
        )
        .expect("valid");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let client = HttpClient::new(Some(Arc::new(tls)), Limits::default());
        let login = serde_json::json!({"user": user, "password": password}).to_string();
        let requests = [
            ("GET", "subjects", ""),
            ("GET", "connector-plugins", ""),
            ("GET", "info", ""),
            ("POST", "api/login", login.as_str()),
        ];

        let accepted =
            self.addresses[1..]
                .iter()
                .zip(requests)
                .filter(|(address, (method, path, body))| {
                    let request = hyper::Request::builder()
                        .method(*method)
                        .uri(format!("https://{address}/{path}"));
                    let request = request.header(
                        "authorization",
                        basic_auth_header(&format!("{user}:{password}")),
                    );
                    let request = request
                        .header("content-type", "application/json")
                        .body(body.to_string().into())
                        .expect("valid");
                    runtime
                        .block_on(client.send(request))
                        .expect("a response")
                        .status()
                        .is_success()
                });

        accepted.count()
            + usize::from(
                self.shell(&script)
                    .output()
                    .expect("it runs")
                    .status
                    .success(),
            )
    }
}

#[test]
#[ignore = "slow"]
fn the_team_page_lets_a_second_user_produce_query_and_log_in() {
    let team = Team::start();
    assert!(team.ok(&team.steps[2]).contains("lamp"));
    let password = team.password_in("alice.properties");
    assert_eq!(team.open_ports("alice", &password), 5);

    team.ok("! grep 'login by .* failed' log");
    team.ok("ottla profile create safe --command-config alice.properties --read-only");
    team.fails("ottla sql 'DROP STREAM orders' --profile safe", "read-only");

    // Another URL gets neither the profile's CA nor its password.
    team.fails(
        &format!(
            "ottla connect status --url https://{} --ca certs/server/ca.pem",
            team.addresses[1]
        ),
        "needs a login",
    );

    // Streams rejects unknown keys, but not the URLs in a client file.
    let server = format!(
        "exec ottla sql server --port 0 -b {} --command-config certs/users/admin/client.properties",
        team.addresses[0]
    );
    drop(Process::start(
        &mut team.shell(&(server + " --override ksql.service.id=other")),
        "ready on",
    ));
    team.ok(&format!("export KAFKA_PROFILE=admin\n{}", team.steps[4]));
    wait_until("the old password is rejected", || {
        team.open_ports("alice", &password) == 0
    });
    assert_eq!(
        team.open_ports("alice", &team.password_in("alice-new.properties")),
        0
    );
    assert_eq!(
        team.ok("ottla users --profile admin; ottla acls --profile admin"),
        "admin\n"
    );
}

#[test]
#[ignore = "slow"]
fn a_generated_password_stays_invalid_after_a_change_or_removal() {
    let mut team = Team::start();
    team.ok("ottla certificates certs --user bob --user alice");
    team.restart();
    let [admin, bob, alice] = ["admin", "bob", "alice"]
        .map(|user| team.password_in(&format!("certs/users/{user}/client.properties")));

    // Alice has two passwords, like a user of an earlier release.
    let second = team.password_in("alice.properties");
    let old = [
        ("admin", admin),
        ("bob", bob),
        ("alice", alice),
        ("alice", second),
    ];
    assert_eq!(
        old.each_ref()
            .map(|(user, password)| team.open_ports(user, password)),
        [5; 4]
    );

    team.fails("ottla users remove admin", "last super user");
    team.fails("ottla users add ottla-node", "reserved");
    team.fails(
        "ottla users password admin --file missing/file",
        "cannot write",
    );
    team.ok(
        "ottla users remove bob; kafka-configs --alter --user alice --add-config \
         'SCRAM-SHA-256=[password=new]'",
    );
    assert!(
        team.ok("ottla users password admin --file new.properties 2>&1")
            .contains("still has the old password")
    );

    wait_until("the old password is rejected", || {
        team.open_ports("admin", &old[0].1) == 0
    });

    // The services still reach the broker and each other.
    assert!(
        team.ok(&team.steps[2].replace("alice.properties", "new.properties"))
            .contains("lamp")
    );

    team.restart();
    assert_eq!(
        old.each_ref()
            .map(|(user, password)| team.open_ports(user, password)),
        [0; 4]
    );
    assert_eq!(team.open_ports("alice", "new"), 5);

    team.ok("ottla certificates certs --revoke admin --revoke alice");
    team.restart();
    assert_eq!(
        team.open_ports("admin", &team.password_in("new.properties")),
        0
    );
    assert_eq!(team.ok("ottla profile use admin; ottla users"), "admin\n");

    let leaked = team.password_in("certs/users/admin/client.properties");
    team.ok("rm -r certs");
    team.restart();
    team.ok("ottla users add alice > alice.properties");
    assert_eq!(team.open_ports("admin", &leaked), 0);
}

#[test]
fn changing_one_mechanism_never_drops_the_other_silently() {
    let team = Team::start();
    let alter = |change: &str| team.ok(&format!("kafka-configs --alter --user app {change} 2>&1"));
    alter("--add-config 'SCRAM-SHA-256=[iterations=8192,password=old]'");
    alter("--add-config 'SCRAM-SHA-512=[password=new]'");
    let described = team.ok("kafka-configs --describe --user app");
    assert!(
        described.contains("SCRAM-SHA-256=iterations=8192") && described.contains("SCRAM-SHA-512"),
        "{described}"
    );
    assert_eq!(
        ["old", "new"].map(|password| team.open_ports("app", password)),
        [0, 5]
    );
    assert!(alter("--delete-config SCRAM-SHA-256").contains("deletes SCRAM-SHA-512 too"));

    alter("--add-config 'SCRAM-SHA-512=[password=new]'");
    team.fails(
        "kafka-configs --alter --user app --delete-config SCRAM-SHA-256",
        "does not exist",
    );
    alter("--delete-config SCRAM-SHA-512");
    assert_eq!(team.ok("ottla users"), "admin\nalice\n");
}

#[test]
#[ignore = "slow"]
fn the_node_prints_how_to_recover_a_lost_admin_password() {
    let mut team = Team::start();
    team.ok("ottla users password admin");
    assert_eq!(
        team.node
            .take()
            .expect("a node")
            .end(rustix::process::Signal::TERM),
        Some(0)
    );
    let (node, _) = Process::start(
        &mut team.shell(&format!("exec 2>>log {}", team.steps[0])),
        "admin no longer has",
    );
    let line = node.line_with("admin no longer has").expect("a line");
    team.node = Some(node);
    team.ok(line.split_once("restart: ").expect("a command").1);
    team.restart();
    assert_eq!(team.ok("ottla users"), "admin\nalice\n");
}

#[test]
#[ignore = "slow"]
fn the_documented_acls_suffice_for_each_task() {
    let team = Team::start();
    team.ok(r#"
        for user in oncall producer analyst; do ottla users add $user > $user; ottla profile create $user --command-config $user; done
        ottla acls allow oncall describe cluster
        ottla acls allow producer produce topic orders
        ottla acls allow producer write topic common/money.proto
        ottla acls allow analyst read topic orders
        mkdir common
        echo 'syntax = "proto3"; message Money { int32 cents = 1; }' > common/money.proto
        echo 'syntax = "proto3"; import "common/money.proto"; message Order { string item = 1; Money price = 2; }' > order.proto
        echo '{"item": "lamp"}' | ottla produce orders --create --value-schema order.proto --profile producer
        printf '%s\n' name=ARCHIVE connector.class=FileStreamSink topics=idle file=/dev/null > sink.properties
        ottla connect create sink.properties"#);
    assert!(
        team.ok("ottla sql 'SELECT item FROM orders' --profile analyst")
            .contains("lamp")
    );

    team.fails(
        "echo {} | ottla produce orders --profile analyst",
        "uthoriz",
    );
    eventually("the connector runs", || {
        team.ok("ottla connect status")
            .contains("RUNNING")
            .then_some(())
    });

    for command in [
        "connect status",
        "connect status ARCHIVE",
        "sql 'SHOW SINK CONNECTORS'",
        "sql 'DESCRIBE CONNECTOR ARCHIVE'",
    ] {
        assert!(
            team.ok(&format!("ottla {command} --profile oncall"))
                .contains("RUNNING"),
            "{command}"
        );
    }

    team.ok("! grep 'refused.*GET /connectors:' log");
    team.fails(
        "ottla connect show ARCHIVE --profile oncall",
        "lacks DescribeConfigs",
    );
    team.fails("ottla users add friend --profile oncall", "uthoriz");
}

#[test]
fn a_client_file_reaches_every_service_although_its_first_instance_is_dead() {
    let team = Team::start();
    let dead = free_address();
    team.ok(&format!(
        r#"sed 's|url=|url=https://{dead},|' certs/users/admin/client.properties > two
        ottla users add bob --file bob -b {broker} --command-config two
        ottla users add carol --format librdkafka --file carol.conf
        ottla acls allow bob produce,consume topic shop- group shop- --prefixed"#,
        broker = team.addresses[0]
    ));

    team.ok("find . -name profiles.json -delete; ottla profile create bob --command-config bob");

    let line = format!("\nottla.sql.url=https://{dead},https://");
    assert!(team.ok("cat bob").contains(&line));

    let bob = |command: &str| team.ok(&format!("{command} --command-config bob"));
    team.ok(r#"echo '{"type": "record", "name": "O", "fields": [{"name": "n", "type": "int"}]}' > o.avsc"#);
    let profile = |command: &str| team.ok(&format!("{command} --profile bob"));
    profile(r#"echo '{"n": 7}' | ottla produce shop-avro --create --value-schema o.avsc"#);
    // The file names the registry, as the profile does.
    bob(r#"echo '{"n": 7}' | ottla produce shop-bare --create --value-schema o.avsc"#);
    assert_eq!(bob("ottla consume shop-avro"), "{\"n\":7}\n");
    assert_eq!(
        bob("ottla schemas list"),
        "shop-avro-value\nshop-bare-value\n"
    );
    profile(r#"ottla sql "CREATE STREAM s WITH (KAFKA_TOPIC='shop-avro', VALUE_FORMAT='AVRO')""#);
    assert!(profile("ottla sql 'SHOW STREAMS'").contains("shop-avro"));
    assert!(bob("ottla connect plugins").contains("FileStream"));

    bob(r#"echo '{"item": "lamp"}' | ottla produce shop-json --create"#);
    let query =
        format!("ottla sql 'SELECT item FROM `shop-json`' --schema-registry https://{dead}");
    assert!(bob(&query).contains("lamp"));

    assert!(bob("ottla topics describe shop-json").contains("Leader"));
    team.fails(
        "echo x | ottla produce payroll --command-config bob",
        "--principal User:bob --topic payroll",
    );

    // kcat reads lines of at most 511 bytes, without continuations, and librdkafka's keys only.
    let file = team.ok("grep -v '^#' carol.conf | cut -d= -f1 | xargs; head -1 kafka-ca.pem");
    assert_eq!(
        file,
        "bootstrap.servers sasl.mechanism sasl.password sasl.username security.protocol \
         ssl.ca.location ssl.endpoint.identification.algorithm\n-----BEGIN CERTIFICATE-----\n"
    );
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        team.ok(&format!(
            "ottla topics --command-config carol.conf -X sasl.mechanism={mechanism}"
        ));
    }
}

#[test]
fn a_stored_query_pauses_while_its_owner_lacks_access_and_loses_no_record() {
    let mut team = Team::start();
    team.ok(r#"
        ottla topics create pay
        ottla acls allow alice read topic pay
        ottla profile create owner --command-config alice.properties
        ottla sql --profile owner "
            CREATE STREAM pay (n INT) WITH (KAFKA_TOPIC='pay', VALUE_FORMAT='JSON');
            CREATE STREAM copied WITH (KAFKA_TOPIC='shop-copy') AS SELECT n FROM pay;""#);
    let queries = |team: &Team| team.ok("ottla sql 'SHOW QUERIES EXTENDED' --output json");
    let wait_for = |team: &Team, text: &str| wait_until(text, || queries(team).contains(text));
    let copied = |team: &Team| team.ok("ottla consume shop-copy --from-beginning --exit-at-end");
    assert!(queries(&team).contains("User:alice"));

    team.ok("ottla acls remove alice read topic pay --yes");
    wait_for(&team, "lacks Read on the topic pay");
    team.ok(r#"echo '{"n": 41}' | ottla produce pay"#);
    team.restart();
    wait_for(&team, "lacks Read on the topic pay");
    assert!(queries(&team).contains("PAUSED"));
    let answer = team.ok("ottla sql --profile owner 'RESUME ALL'");
    assert!(answer.contains("stays paused"), "{answer}");
    assert_eq!(copied(&team), "");

    team.ok("ottla acls allow alice read topic pay");
    wait_until("the record is copied", || copied(&team).contains("41"));

    team.ok("ottla users remove alice");
    wait_for(&team, "User:alice was removed");
}
