//! Tests `--connect-to`, and the diagnostics for unreachable advertised addresses.

use ottla_wire::protocol::messages::MetadataRequest;
use test_support::broker::{Broker, command};
use test_support::call::call;
use test_support::ports::free_address;

use super::wrong_cluster::{start_advertising, with_profiles};
use super::{assert_fails, run_ok};
use crate::client::fake_broker::{Action, FakeBrokerBuilder, closed_port, metadata};
use crate::client::proxy::Proxy;

#[tokio::test]
async fn the_suggested_mapping_works_as_printed() {
    let advertised = free_address();
    let (_broker, actual) = start_advertising(advertised);
    let mapping = format!("--connect-to {advertised}={actual}");
    for line in [
        "ottla topics create t",
        "ottla consume t",
        "kafka-get-offsets --quiet",
        "ottla lag",
        "ottla health",
    ] {
        let said = call(&format!("{line} -b {actual} --timeout 2s"))
            .transcript()
            .await;
        assert_eq!(
            said.matches(&format!(
                "the cluster at {actual} advertises {advertised}, "
            ))
            .count(),
            1,
            "{said}"
        );
        assert!(
            said.contains(&format!("or add {mapping}\n")) && !said.contains("lost "),
            "{said}"
        );
        run_ok(call(&format!("{line} -b {actual} {mapping}"))).await;
    }

    run_ok(call(&format!("ottla produce t -b {actual} {mapping}")).input(b"one\n")).await;
    assert_eq!(
        run_ok(call(&format!(
            "ottla consume t -g g -b {advertised} {mapping}"
        )))
        .await,
        "one\n"
    );
    assert!(
        run_ok(call(&format!("ottla sql -b {advertised} {mapping}")).argument("SELECT * FROM t"))
            .await
            .contains("one")
    );
}

#[tokio::test]
async fn a_broker_that_is_down_gets_no_diagnosis() {
    let bound = FakeBrokerBuilder::new().await;
    let balancer = Proxy::start().await;
    // The first broker is the controller.
    let brokers = [(1, closed_port().await), (2, bound.port())];
    let healthy = bound
        .on::<MetadataRequest>(move |_, _| Action::Answer(metadata(&brokers, &[], 0)))
        .start();
    balancer.forward_to(healthy.address);
    for bootstrap in [healthy.address, balancer.address] {
        let said = call(&format!(
            "ottla topics create t -b {bootstrap} --timeout 2s"
        ))
        .transcript()
        .await;
        assert!(
            said.contains("createTopics did not finish") && !said.contains("advertis"),
            "{said}"
        );
    }
}

#[tokio::test]
async fn each_of_several_brokers_needs_its_own_mapping() {
    let brokers = [(1, closed_port().await), (2, closed_port().await)];
    let second = FakeBrokerBuilder::new()
        .await
        .on::<MetadataRequest>(move |_, _| Action::Answer(metadata(&brokers, &[], 0)))
        .start();
    let create = format!("ottla topics create t -b {} --timeout 2s", second.address);
    assert_fails(call(&create), "forward a port to each of the 2 brokers").await;
    let incomplete = format!(
        "{create} --connect-to 127.0.0.1:{}={}",
        brokers[1].1, second.address
    );
    assert_fails(
        call(&incomplete),
        &format!("--connect-to 127.0.0.1:{}=HOST:PORT", brokers[0].1),
    )
    .await;
}

#[tokio::test]
async fn clusters_with_the_same_advertised_address_stay_apart() {
    let home = tempfile::tempdir().expect("a directory");
    let advertised = free_address();
    let run = |line: &str| with_profiles(home.path(), line);
    let (_prod, prod) = start_advertising(advertised);
    let (_dev, dev) = start_advertising(advertised);
    let to_prod = format!("connect-to {advertised}={prod}");
    let to_dev = format!("connect-to {advertised}={dev}");
    run_ok(run(&format!("ottla produce t --create -b {prod} --{to_prod}")).input(b"one\n")).await;

    let copy = format!("ottla copy t -b {prod} --{to_prod} --to-bootstrap-server {dev}");
    assert_fails(
        run(&format!("{copy} --timeout 2s")),
        &format!("or add --to-{to_dev}"),
    )
    .await;

    run_ok(run(&format!("{copy} --to-{to_dev}"))).await;

    run_ok(run(&format!(
        "ottla profile create prod -b {advertised} --{to_prod} --read-only"
    )))
    .await;
    run_ok(run(&format!(
        "ottla profile create dev -b {advertised} --{to_dev}"
    )))
    .await;
    assert_eq!(run_ok(run("ottla consume t --profile dev")).await, "one\n");

    for route in [
        "--profile prod".to_owned(),
        format!("--profile dev --{to_prod}"),
        format!("-b {prod} --{to_prod}"),
    ] {
        assert_fails(
            run(&format!("ottla topics delete t {route}")),
            "profile 'prod' is read-only",
        )
        .await;
    }

    assert_fails(
        run(&format!(
            "ottla produce t --profile dev -X connect.to={advertised}={prod}"
        )),
        "use --connect-to",
    )
    .await;

    run_ok(run("ottla topics delete t --profile dev")).await;
    assert_eq!(run_ok(run("ottla consume t --profile prod")).await, "one\n");
}

#[tokio::test]
async fn tls_verifies_the_advertised_name() {
    let broker = Broker::start_command(&mut command(&[
        "--ephemeral",
        "--secure",
        "--listen",
        "127.0.0.1:0",
    ]));
    let actual = broker.address;
    let file = broker
        .process
        .word_after("--command-config ")
        .expect("a file");
    let list = |flags: String| call(&format!("ottla topics --command-config {file} {flags}"));
    let closed = free_address();
    run_ok(list(format!("-b {closed} --connect-to {closed}={actual}"))).await;

    for bootstrap in ["other.invalid:9092".to_owned(), actual.to_string()] {
        assert_fails(
            list(format!(
                "-b {bootstrap} --connect-to other.invalid:9092={actual}"
            )),
            "certificate",
        )
        .await;
    }
}

#[tokio::test]
async fn a_malformed_mapping_is_a_usage_error() {
    for value in [
        "",
        "a:1",
        "a=b",
        "a:1=b:70000",
        "a:1:b:2",
        "a:1=b:2,A:1=c:3",
    ] {
        let said = call(&format!("ottla topics -b {} --connect-to", free_address()))
            .argument(value)
            .transcript()
            .await;
        assert!(
            said.contains("! ottla topics: --connect-to: ") && said.ends_with("exit code 2\n"),
            "{said}"
        );
    }
}
