//! Nodes that run with the files of `ottla serve --secure` and `ottla certificates`.

use std::path::Path;
use std::process::Stdio;

use test_support::broker::{Broker, command};
use test_support::call::call;
use test_support::files::data_dir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// Starts `ottla serve --secure`, and returns it with the command that it prints.
async fn serve(options: &[&str]) -> (Child, String) {
    let mut command = Command::from(command(&["--secure", "--listen", "127.0.0.1:0"]));
    let mut node = command.args(options).stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
    let mut lines = BufReader::new(node.stdout.take().expect("a pipe")).lines();
    let mut next = async || lines.next_line().await.expect("text").expect("a line");
    assert!(next().await.starts_with("ottla ready on "));
    (node, next().await.strip_prefix("connect with: ").expect("a command").to_owned())
}

async fn stop(mut node: Child) {
    let pid = node.id().and_then(|id| rustix::process::Pid::from_raw(id as i32)).expect("it runs");
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("signalled");
    assert!(node.wait().await.expect("it ends").success());
}

async fn succeeds(line: &str) -> String {
    let output = call(line).output().await;
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[tokio::test]
async fn the_printed_command_connects_and_nothing_ephemeral_stays() {
    for options in [&["--ephemeral"][..], &["--ephemeral", "--nodes", "3"]] {
        let (node, list) = serve(options).await;
        assert_eq!(succeeds(&list.replace("--list", "--create --topic t")).await, "Created topic t.\n");
        stop(node).await;
        assert!(!Path::new(list.rsplit(' ').next().expect("a file")).exists());
    }
}

#[tokio::test]
async fn startup_topics_exist_when_a_secure_cluster_is_ready() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "topics: [{name: orders}]").expect("written");
    let (node, list) = serve(&["--ephemeral", "--nodes", "3", "--topics", &file.path().to_string_lossy()]).await;
    assert_eq!(succeeds(&list).await, "orders\n");
    stop(node).await;
}

#[tokio::test]
async fn a_failed_handshake_names_both_of_javas_exceptions() {
    let ((node, list), (other, list_other)) = (serve(&["--ephemeral"]).await, serve(&["--ephemeral"]).await);
    let address = list.split(' ').skip_while(|word| *word != "--bootstrap-server").nth(1).expect("an address");
    let foreign = list_other.rsplit(' ').next().expect("a file");
    for compat in ["", "4.3"] {
        let line = format!("kafka-topics --list --bootstrap-server {address} --command-config {foreign}");
        let output = call(&line).variable("KAFKA_CLI_COMPAT", compat).output().await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains("SslAuthenticationException") && said.contains("javax.net.ssl.SSLHandshakeException"), "{said}");
    }
    stop(node).await;
    stop(other).await;
}

#[tokio::test]
async fn an_added_user_gets_in_after_a_restart_and_has_no_rights() {
    let (_keep, data) = data_dir();
    let data = data.display().to_string();
    let (node, list) = serve(&["--data", &data]).await;
    succeeds(&list.replace("--list", "--create --topic t")).await;
    succeeds(&format!("ottla certificates {data}-certificates --user a.b-c")).await;
    stop(node).await;
    let (_node, list) = serve(&["--data", &data]).await;
    assert_eq!(succeeds(&list).await, "t\n");
    assert_eq!(succeeds(&list.replace("/admin/", "/a.b-c/")).await.trim(), "");
    let hidden = call(&list.replace("/admin/", "/a.b-c/").replace("--list", "--describe --topic t")).transcript().await;
    assert!(hidden.contains("not authorized to access topic 't'"), "{hidden}");
}

#[tokio::test]
async fn the_server_properties_let_a_certificate_in() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().display();
    succeeds(&format!("ottla certificates {dir}")).await;
    let mut command = command(&["--ephemeral", &format!("{dir}/server/server.properties"), "--listen", "127.0.0.1:0"]);
    command.args(["--override", "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0"]);
    let broker = Broker::start_command(command.args(["--override", "controller.quorum.voters=1@127.0.0.1:0"]));
    let file = format!("{dir}/users/admin/client-mtls.properties");
    succeeds(&format!("kafka-topics --create --topic t --bootstrap-server {} --command-config {file}", broker.address)).await;
}

#[tokio::test]
async fn overrides_can_set_another_ca_and_other_listeners() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().display();
    succeeds(&format!("ottla certificates {dir}")).await;
    let mut command = command(&["--ephemeral", "--secure"]);
    for setting in [
        "listeners=OURS://127.0.0.1:0",
        "inter.broker.listener.name=OURS",
        "listener.security.protocol.map=OURS:SASL_SSL,CONTROLLER:SSL",
        "listener.name.ours.ssl.client.auth=required",
        &format!("listener.name.ours.plain.sasl.jaas.config=${{file:{dir}/server/logins.properties:plain}}"),
        &format!("ssl.keystore.location={dir}/server/server.pem"),
        &format!("ssl.truststore.location={dir}/server/ca.pem"),
    ] {
        command.args(["--override", setting]);
    }
    let broker = Broker::start_command(&mut command);
    let login = std::fs::read_to_string(format!("{dir}/users/admin/client.properties")).expect("read");
    let file = format!("{dir}/both.properties");
    std::fs::write(&file, format!("{login}\nssl.keystore.location={dir}/users/admin/client.pem")).expect("written");
    succeeds(&format!("kafka-topics --create --topic t --bootstrap-server {} --command-config {file}", broker.address)).await;
}

#[tokio::test]
async fn a_revoked_user_stays_out_with_another_truststore() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().display();
    succeeds(&format!("ottla certificates {dir}/c --user bob")).await;
    std::fs::copy(format!("{dir}/c/users/bob/client-mtls.properties"), format!("{dir}/bob")).expect("copied");
    succeeds(&format!("ottla certificates {dir}/c --revoke bob")).await;
    let store = format!("ssl.truststore.location={dir}/c/server/ca.pem");
    let mut command = command(&["--ephemeral", "--secure", &format!("{dir}/c"), "--override", &store]);
    let broker = Broker::start_command(command.args(["--override", "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0"]));
    let list = format!("kafka-topics --list --timeout 5000 --bootstrap-server {} --command-config {dir}", broker.address);
    succeeds(&format!("{list}/c/users/admin/client-mtls.properties")).await;
    assert!(!call(&format!("{list}/bob")).output().await.status.success());
}

#[tokio::test]
async fn certificates_stay_out_of_the_data_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let said = call("ottla serve --listen 127.0.0.1:0 --data d --secure d/c").within(dir.path()).transcript().await;
    assert!(said.contains("is in the data directory") && !dir.path().join("d").exists(), "{said}");
}

#[tokio::test]
async fn a_user_is_added_while_the_node_runs() {
    let (_node, list) = serve(&["--ephemeral"]).await;
    for mechanism in ["SCRAM-SHA-512", "SCRAM-SHA-256"] {
        succeeds(&list.replace("topics --list", &format!("configs --alter --user alice --add-config {mechanism}=[password=p]"))).await;
        let (line, admin) = list.rsplit_once(' ').expect("a file");
        let login = format!("sasl.mechanism={mechanism}\nsasl.jaas.config=\nsasl.username=alice\nsasl.password=p");
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, std::fs::read_to_string(admin).expect("read") + &login).expect("written");
        succeeds(&format!("{line} {}", file.path().display())).await;
    }
}

#[tokio::test]
async fn data_that_was_secured_opens_only_on_request() {
    for (nodes, elsewhere) in [(false, false), (false, true), (true, false), (true, true)] {
        let dir = tempfile::tempdir().expect("a directory");
        let [data, certificates, file] = ["data", "keys", "open.properties"].map(|name| dir.path().join(name).display().to_string());
        let place = if nodes { vec!["--data", &data, "--nodes", "2"] } else { vec!["--data", &data] };
        let mut secured = Command::from(command(&[&place[..], &["--listen", "127.0.0.1:0", "--secure"]].concat()));
        secured.args(elsewhere.then_some(&certificates));
        run_until_ready(secured).await;

        let open = |more: &[&str]| Command::from(command(&[&place[..], &["--listen", "127.0.0.1:0"], more].concat()));
        let refuses = async |mut command: Command| {
            let mut node = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
            assert_eq!(BufReader::new(node.stdout.take().expect("a pipe")).lines().next_line().await.expect("text"), None);
            let error = String::from_utf8(node.wait_with_output().await.expect("it ends").stderr).expect("text");
            assert!(error.contains("start it with --secure"), "{error}");
        };
        refuses(open(&[])).await;
        if !nodes {
            std::fs::write(&file, "").expect("written");
            refuses(open(&["--config", &file])).await;
        }
        // Earlier releases wrote no marker file.
        let marks: Vec<_> = super::check::contents(dir.path()).into_keys().filter(|file| file.ends_with("served-with-secure")).collect();
        assert_eq!(marks.len(), if nodes { 2 } else { 1 });
        let hidden: Vec<_> =
            marks.iter().map(|mark| std::fs::read(mark).and_then(|text| std::fs::remove_file(mark).map(|()| text))).collect();
        refuses(open(&[])).await;
        marks.iter().zip(hidden).for_each(|(mark, text)| std::fs::write(mark, text.expect("removed")).expect("written"));
        run_until_ready(open(&["--insecure"])).await;
        run_until_ready(open(&[])).await;
    }
}

async fn run_until_ready(mut command: Command) {
    let mut node = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
    let line = BufReader::new(node.stdout.take().expect("a pipe")).lines().next_line().await.expect("text");
    assert!(line.expect("a line").starts_with("ottla ready on "));
    stop(node).await;
}
