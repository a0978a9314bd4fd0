//! Tests that a running node accepts only new certificates that work as client and as server.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use test_support::wait::TIMEOUT;

use super::*;

const PAST: Validity = Validity {
    from_ms: 1_577_836_800_000,
    to_ms: 1_580_000_000_000,
};
const FUTURE: Validity = Validity {
    from_ms: 7_258_118_400_000,
    to_ms: 7_260_000_000_000,
};
const INTER_NODE_CONFIG: &str = "inter.broker.listener.name=SSL\nssl.client.auth=required";
const PROVIDER: &str = "config.providers=dir\nconfig.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider";
const EXPIRY_METRIC: &str = "kafka_server_certificate_expiry_days{listener=\"SSL\",store=\"keystore\",subject=\"CN=broker\"}";

/// Returns keystores that other nodes would reject, each with part of the expected error.
fn bad_keystores(authority: &Authority) -> Vec<(String, &'static str)> {
    let hosts = ["127.0.0.1"];
    let valid = Validity::days(200);
    let issue = |subject, hosts: &[&str], validity| {
        authority
            .issue(subject, hosts, validity)
            .expect("issued")
            .keystore()
    };

    vec![
        (issue("CN=broker", &hosts, PAST), "expired on 2020"),
        (
            issue("CN=broker", &hosts, FUTURE),
            "is not valid before 2200",
        ),
        (issue("CN=other", &hosts, valid), "is for \"CN=other\""),
        (
            issue("CN=broker", &["elsewhere"], valid),
            "lacks the alternative name",
        ),
        (
            server_certificate(&new_authority("CN=other ca"), valid).keystore(),
            "is signed by \"CN=other ca\"",
        ),
        (
            server_certificate(&new_authority("CN=test ca"), valid).keystore(),
            "is not signed by the key",
        ),
    ]
}

async fn force_reload(node: &SecuredBroker) {
    node.configs("--alter --broker 1 --add-config log.retention.ms=1000000")
        .await
        .expect("set");
}

fn replace(node: &SecuredBroker, name: &str, text: &str) {
    std::fs::rename(node.write("unfinished", text), node.dir.path().join(name)).expect("renamed");
}

fn holder(node: &SecuredBroker, issued: &Issued) -> String {
    format!(
        "ssl.keystore.location={}",
        node.write("client.pem", &issued.keystore())
    )
}

#[tokio::test]
#[ignore = "slow"]
async fn every_reload_path_rejects_bad_keystores_and_accepts_good_ones() {
    let behind_provider =
        format!("{PROVIDER}\nssl.keystore.location=\nssl.keystore.key=${{dir:.:server.pem}}");
    for (way, more) in [
        ("file", ""),
        ("provider", &*behind_provider),
        ("kafka-configs", ""),
    ] {
        let node = SecuredBroker::start(&format!("{INTER_NODE_CONFIG}\n{more}"));
        let offer = async |keystore: &str| {
            if way == "kafka-configs" {
                node.write("new.pem", keystore);
                return node
                    .configs(
                        "--alter --broker 1 --add-config \
                         listener.name.ssl.ssl.keystore.location=new.pem",
                    )
                    .await
                    .err();
            }
            replace(&node, "server.pem", keystore);
            force_reload(&node).await;
            None
        };

        for (keystore, reason) in bad_keystores(&node.authority) {
            match offer(&keystore).await {
                Some(error) => assert!(error.contains(reason), "{way}: {error}"),
                None => drop(node.logged(reason)),
            }
            assert_eq!(node.metric(EXPIRY_METRIC).round(), 90.0, "{way}: {reason}");
        }

        assert_eq!(
            offer(&server_certificate(&node.authority, Validity::days(300)).keystore()).await,
            None
        );

        node.logged("listener SSL uses its new certificates");
        assert_eq!(node.metric(EXPIRY_METRIC).round(), 300.0, "{way}");
    }
}

#[tokio::test]
async fn a_renewal_needs_client_auth_where_nodes_show_certificates() {
    let golden = |name: &str| {
        std::fs::read_to_string(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("tests/golden/tls")
                .join(name),
        )
        .expect("read")
    };

    let golden: serde_json::Value = serde_json::from_str(&golden("paths.json")).expect("JSON");
    let [root, both, server_only] = ["root", "forBoth", "forServers"]
        .map(|key| golden[key].as_str().expect("text").replace('\n', " "));
    let dir = tempfile::tempdir().expect("a directory");
    let key = golden["key"].as_str().expect("a key").replace('\n', " ");
    let file = dir.path().join("chain.pem");
    std::fs::write(&file, both).expect("written");

    let node = SecuredBroker::start(&format!(
        "{INTER_NODE_CONFIG}\nssl.keystore.location=\nssl.key.pem={key}\nssl.certificate.location={}\nssl.truststore.location=\nssl.ca.pem={root}",
        file.display()
    ));
    std::fs::write(&file, server_only).expect("written");
    force_reload(&node).await;
    assert!(
        node.logged("listener SSL keeps its certificates: other brokers could no longer connect")
            .contains("lacks clientAuth")
    );
    node.logged("listener SASL_SSL uses its new certificates");
}

#[tokio::test]
async fn the_ca_can_be_rotated_in_steps() {
    let node = SecuredBroker::start(INTER_NODE_CONFIG);
    let next = new_authority("CN=next ca");
    replace(&node, "ca.pem", next.certificate());
    force_reload(&node).await;
    node.logged("listener SSL keeps its certificates: other brokers could no longer connect");
    replace(
        &node,
        "server.pem",
        &server_certificate(&next, Validity::days(300)).keystore(),
    );
    replace(
        &node,
        "ca.pem",
        &[node.authority.certificate(), next.certificate()].concat(),
    );

    let end = Instant::now() + TIMEOUT;
    while node.metric(EXPIRY_METRIC).round() != 300.0 {
        assert!(Instant::now() < end, "the node does not take the new key");
        force_reload(&node).await;
    }
}

#[tokio::test]
async fn a_node_with_an_expired_certificate_is_neither_ready_nor_healthy_until_its_ca_is_renewed() {
    let node = SecuredBroker::with_certificate("", |authority| server_certificate(authority, PAST));
    let metrics = node.logged("metrics on http://");
    let ready =
        || crate::broker::metrics::get(metrics.trim_end_matches("/metrics"), "GET /ready").1;
    // The listener of this check has no TLS.
    let health = async || {
        node.tool("PLAINTEXT", "", "ottla health")
            .transcript()
            .await
    };

    assert!(ready().contains("has expired"));
    let said = health().await;
    assert!(
        said.contains("1 certificate expired: on listener S") && said.contains("exit code 1"),
        "{said}"
    );

    let next = new_authority("CN=test ca");
    replace(
        &node,
        "server.pem",
        &server_certificate(&next, Validity::days(90)).keystore(),
    );
    replace(&node, "ca.pem", next.certificate());
    force_reload(&node).await;

    test_support::wait::eventually("the node is ready", || (ready() == "ok\n").then_some(()));
    let said = health().await;
    assert!(!said.contains("expired"), "{said}");
    node.connect("SSL", "").await.expect("the new certificate");
}

#[tokio::test]
async fn a_revocation_applies_without_a_restart_and_an_invalid_crl_does_not_undo_it() {
    let node = SecuredBroker::start("ssl.client.auth=required");
    let [kept, left] = ["CN=kept", "CN=left"].map(|subject| {
        node.authority
            .issue(subject, &[], Validity::days(1))
            .expect("issued")
    });
    let list =
        |revoked: &[&str], validity| node.authority.revoke(revoked, validity).expect("a list");
    node.write("crl.pem", &list(&[], Validity::days(9)));
    node.configs("--alter --broker 1 --add-config listener.name.ssl.ssl.crl.location=crl.pem")
        .await
        .expect("set");
    node.logged("listener SSL uses its new certificates");
    node.connect("SSL", &holder(&node, &left))
        .await
        .expect("not revoked yet");

    // A broken keystore must not block reloading the CRL.
    replace(&node, "server.pem", "");
    replace(
        &node,
        "crl.pem",
        &list(&[&left.certificate], Validity::days(9)),
    );

    let end = Instant::now() + TIMEOUT;
    while node.connect("SSL", &holder(&node, &left)).await.is_ok() {
        assert!(
            Instant::now() < end,
            "the revoked certificate still gets in"
        );
        force_reload(&node).await;
    }

    node.logged("the certificate \"CN=left\" is revoked");
    replace(
        &node,
        "server.pem",
        &server_certificate(&node.authority, Validity::days(90)).keystore(),
    );

    let forged = new_authority("CN=test ca")
        .revoke(&[], Validity::days(9))
        .expect("a list");
    for (bad, reason) in [
        (String::new(), "is not a revocation list"),
        (list(&[], PAST), "the list expired"),
        (forged, "is not signed by that"),
    ] {
        replace(&node, "crl.pem", &bad);
        force_reload(&node).await;
        node.logged(reason);
        node.connect("SSL", &holder(&node, &left))
            .await
            .map(drop)
            .expect_err("still revoked");
        node.connect("SSL", &holder(&node, &kept))
            .await
            .expect("still valid");
    }
}

#[tokio::test]
async fn a_missing_crl_admits_no_revoked_user_even_after_a_restart() {
    let node = SecuredBroker::start("ssl.client.auth=required\nssl.crl.partial=true");
    let other = new_authority("CN=other ca");
    let left = other
        .issue("CN=left", &[], Validity::days(1))
        .expect("issued");
    let own_list = node
        .authority
        .revoke(&[], Validity::days(9))
        .expect("a list");
    let both_lists = own_list.clone()
        + &other
            .revoke(&[&left.certificate], Validity::days(9))
            .expect("a list");
    let both_authorities = [node.authority.certificate(), other.certificate()].concat();
    let properties =
        std::fs::read_to_string(node.dir.path().join("server.properties")).expect("read");
    node.write(
        "server.properties",
        &format!("{properties}\nssl.crl.location=crl.pem"),
    );
    node.write("crl.pem", &both_lists);
    replace(&node, "ca.pem", &both_authorities);
    let node = node.restart();
    replace(&node, "crl.pem", &own_list);
    force_reload(&node).await;
    node.logged(
        "listener SSL keeps its certificates: ssl.crl.location: the revocation list of \"CN=other \
         ca\" is missing",
    );
    node.connect("SSL", &holder(&node, &left))
        .await
        .map(drop)
        .expect_err("still revoked");

    let SecuredBroker {
        broker,
        authority,
        dir,
    } = node;
    broker.kill();
    let output = command(&["server.properties", "--data", "data", "--until-stdin-ends"])
        .current_dir(&dir)
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("no longer has the list of \"CN=other ca\""),
        "{said}"
    );

    // A CA removed from the truststore needs no CRL. For a remaining CA, the suggested fix works.
    let note = dir
        .path()
        .join(said.trim_end().rsplit(' ').next().expect("a file"));
    let noted = std::fs::read_to_string(&note).expect("the note");
    std::fs::write(dir.path().join("ca.pem"), authority.certificate()).expect("written");
    serve(&dir).kill();
    std::fs::write(dir.path().join("ca.pem"), both_authorities).expect("written");
    std::fs::write(
        &note,
        noted
            .lines()
            .filter(|line| !line.contains("other ca"))
            .collect::<Vec<_>>()
            .join("\n"),
    )
    .expect("written");
    let node = SecuredBroker {
        broker: serve(&dir),
        authority,
        dir,
    };
    node.connect("SSL", &holder(&node, &left))
        .await
        .expect("its authority may have no list");

    // A CRL from a CA outside the truststore may belong to an intermediate CA.
    replace(
        &node,
        "crl.pem",
        &(own_list.clone()
            + &new_authority("CN=middle ca")
                .revoke(&[], Validity::days(9))
                .expect("a list")),
    );
    force_reload(&node).await;
    node.logged("listener SSL uses its new certificates");
    replace(&node, "crl.pem", &own_list);
    force_reload(&node).await;
    node.logged("the revocation list of \"CN=middle ca\" is missing");
}

#[tokio::test]
async fn a_tool_refuses_a_revoked_broker() {
    let node = SecuredBroker::start("");
    let keystore = std::fs::read_to_string(node.dir.path().join("server.pem")).expect("read");
    let lists = node.write(
        "crl.pem",
        &node
            .authority
            .revoke(&[&keystore], Validity::days(1))
            .expect("a list"),
    );
    node.refuses(
        "SSL",
        &format!("ssl.crl.location={lists}"),
        "\"CN=broker\" is revoked",
        "the TLS handshake failed",
    )
    .await;
}

#[test]
fn a_node_does_not_start_if_peers_would_reject_its_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let authority = new_authority("CN=test ca");
    let write =
        |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect("written");
    write("ca.pem", authority.certificate());

    for (listener, protocols) in [
        ("BROKER", "BROKER:SSL,CONTROLLER:PLAINTEXT"),
        ("CONTROLLER", "BROKER:PLAINTEXT,CONTROLLER:SSL"),
    ] {
        let file = dir.path().join("server.properties").display().to_string();
        let properties = format!(
            "process.roles=broker,controller\nnode.id=1\nlog.dirs={}/{listener}\ncontroller.listener.names=CONTROLLER\n\
             listeners=BROKER://127.0.0.1:0,CONTROLLER://127.0.0.1:0\ninter.broker.listener.name=BROKER\n\
             listener.security.protocol.map={protocols}\ncontroller.quorum.voters=1@127.0.0.1:0,2@127.0.0.1:0,3@127.0.0.1:0\n\
             ssl.keystore.location=node.pem\nssl.truststore.location=ca.pem\nssl.client.auth=required",
            dir.path().display()
        );
        write("server.properties", &properties);
        test_support::programs::tool(
            "kafka-storage",
            &["format", "-t", "Mk3OEYBSD34fcwNTJENDM2", "-c", &file],
        );

        // At startup, a node may use a certificate with a different name.
        for (keystore, reason) in bad_keystores(&authority)
            .into_iter()
            .filter(|(_, reason)| !reason.contains("is for") && !reason.contains("lacks"))
        {
            write("node.pem", &keystore);
            let output = command(&[&file, "--until-stdin-ends"])
                .current_dir(&dir)
                .output()
                .expect("runs");
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(
                output.status.code() == Some(1)
                    && error.contains(&format!("listener {listener}: "))
                    && error.contains(reason),
                "{error}"
            );
        }
    }
}

#[test]
fn a_node_starts_if_peers_may_accept_its_certificate() {
    let own = new_authority("CN=own ca");
    let others = ["CN=second ca", "CN=third ca"].map(new_authority);
    let in_cluster = "controller.quorum.voters=1@127.0.0.1:0,2@127.0.0.1:0,3@127.0.0.1:0\nprocess.roles=broker,controller\nnode.id=1\n\
                      listeners=BROKER://127.0.0.1:0,CONTROLLER://127.0.0.1:0";
    let only_broker = "controller.quorum.voters=1@127.0.0.1:0\nprocess.roles=broker\nnode.id=4\nlisteners=BROKER://127.0.0.1:0";

    for (roles, protocol, validity, warning) in [
        (
            in_cluster,
            "SSL",
            Validity::days(9),
            "nodes with this truststore will refuse this node",
        ),
        (
            only_broker,
            "SSL",
            Validity::days(9),
            "nodes with this truststore will refuse this node",
        ),
        (
            only_broker,
            "PLAINTEXT",
            PAST,
            "controllers that ask for a certificate will refuse this node",
        ),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).display().to_string();
        let properties = format!(
            "{roles}\nlog.dirs={}\ncontroller.listener.names=CONTROLLER\ninter.broker.listener.name=BROKER\n\
             listener.security.protocol.map=BROKER:{protocol},CONTROLLER:SSL\nssl.keystore.location=node.pem\n\
             ssl.truststore.location=ca.pem\nssl.client.auth=required",
            path("data")
        );
        let trusted = others.each_ref().map(Authority::certificate).concat();

        for (name, text) in [
            ("ca.pem", trusted),
            ("node.pem", server_certificate(&own, validity).keystore()),
            ("properties", properties),
        ] {
            std::fs::write(path(name), text).expect("written");
        }

        test_support::programs::tool(
            "kafka-storage",
            &[
                "format",
                "-t",
                "Mk3OEYBSD34fcwNTJENDM2",
                "-c",
                &path("properties"),
            ],
        );

        let mut command = command(&["--config", &path("properties")]);
        let mut node = command
            .current_dir(&dir)
            .env("KAFKA_LOG", "warn")
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut lines = BufReader::new(node.stderr.take().expect("a pipe"))
            .lines()
            .map_while(Result::ok);
        let said = lines
            .find(|line| line.contains("the certificate"))
            .unwrap_or_default();
        node.kill().and_then(|()| node.wait()).expect("it ends");
        assert!(said.contains("WARN") && said.contains(warning), "{said}");
    }
}
