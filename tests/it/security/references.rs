//! Tests that config provider references in requests work, but cannot expose the node's files.

use super::*;

const CLASS: &str = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";

#[tokio::test]
async fn responses_never_reveal_config_provider_values() {
    let files = tempfile::tempdir().expect("a directory");
    let allowed = files.path().join("allowed").display().to_string();
    let private = files.path().display().to_string();
    std::fs::create_dir(&allowed).expect("created");

    for (folder, name, text) in [
        (&allowed, "word", SECRET),
        (&allowed, "size", "4711"),
        (&private, "word", SECRET),
        (&private, "pin", "987654"),
    ] {
        std::fs::write(format!("{folder}/{name}"), text).expect("written");
    }

    let node = SecuredBroker::start(&format!(
        "config.providers=limited,all\nconfig.providers.limited.class={CLASS}\nconfig.providers.limited.param.allowed.paths={allowed}\n\
         config.providers.all.class={CLASS}"
    ));
    let set = async |configs: &str| {
        node.configs(&format!(
            "--alter --broker 1 --add-config-file {}",
            node.write("changes", configs)
        ))
        .await
    };

    for (configs, reason) in [
        (
            format!(
                "config.providers=x\nconfig.providers.x.class={CLASS}\nmessage.max.bytes=${{x:{private}:word}}"
            ),
            "needs a valid value",
        ),
        (
            format!(
                "config.providers=limited\nconfig.providers.limited.class={CLASS}\nmessage.max.bytes=${{limited:{private}:pin}}"
            ),
            "needs a valid value",
        ),
        (
            format!("message.max.bytes=${{limited:{allowed}:word}}"),
            "needs a valid value",
        ),
        (
            format!("message.max.bytes=${{limited:{private}:pin}}"),
            "needs a valid value",
        ),
        (
            format!("message.max.bytes=${{all:{private}:pin}}"),
            "needs a valid value",
        ),
        (
            format!("compression.type=${{all:{private}:word}}"),
            "needs a valid value",
        ),
        (
            format!("listener.name.ssl.ssl.keystore.location=${{limited:{allowed}:word}}"),
            "needs a valid value",
        ),
        (
            format!("listener.name.ssl.ssl.key.password=${{limited:{private}:word}}"),
            "cannot resolve",
        ),
        (
            "listener.name.ssl.ssl.key.password=x${all:word}".to_owned(),
            "cannot resolve",
        ),
    ] {
        let error = set(&configs).await.expect_err("refused");
        assert!(
            error.contains(reason) && !error.contains(SECRET),
            "{configs}: {error}"
        );
    }

    let own = format!("config.providers=limited\nconfig.providers.limited.class={CLASS}");
    set(&format!("{own}\nmessage.max.bytes=${{limited:{allowed}:size}}\nlistener.name.ssl.ssl.key.password=${{all:{private}:word}}"))
        .await
        .expect("set");
    let described = node
        .configs("--describe --broker 1 --all")
        .await
        .expect("described");
    assert!(
        described.contains("message.max.bytes=4711 ") && !described.contains(SECRET),
        "{described}"
    );
    node.logged("listener SSL uses its new certificates");
}

#[tokio::test]
async fn dynamic_config_providers_respect_the_nodes_limits_and_persist() {
    let node = SecuredBroker::start("");
    let keystore = node.write(
        "new.pem",
        &server_certificate(&node.authority, Validity::days(300)).keystore(),
    );

    for (name, text) in [
        ("path", &*keystore),
        ("word", SECRET),
        ("policy", "compact"),
        ("size", "4711"),
    ] {
        node.write(name, text);
    }

    let dir = node.dir.path().display().to_string();
    let set = async |node: &SecuredBroker, configs: &str| {
        node.configs(&format!(
            "--alter --broker 1 --add-config-file {}",
            node.write("changes", configs)
        ))
        .await
    };

    let provider = format!("config.providers=x\nconfig.providers.x.class={CLASS}");
    let configs = format!(
        "{provider}\nlistener.name.ssl.ssl.keystore.location=${{x:{dir}:path}}\nlistener.name.ssl.ssl.key.password=${{x:{dir}:word}}\n\
         log.cleanup.policy=${{x:{dir}:policy}}"
    );
    set(&node, &configs).await.expect("set");
    node.logged("listener SSL uses its new certificates");

    // A reference in a numeric config is accepted only if the node has its own restricted provider.
    let properties = std::fs::read_to_string(format!("{dir}/server.properties")).expect("read");
    let restart = |node: SecuredBroker, allowed: &str| {
        node.write(
            "server.properties",
            &format!("{properties}\n{provider}\nconfig.providers.x.param.allowed.paths={allowed}"),
        );
        node.restart()
    };

    let node = restart(node, &dir);
    set(&node, &format!("message.max.bytes=${{x:{dir}:size}}"))
        .await
        .expect("set");
    let node = restart(node, &format!("{dir}/data"));
    let described = node
        .configs("--describe --broker 1 --all")
        .await
        .expect("described");
    assert!(
        described.contains(" log.cleanup.policy=compact ")
            && described.contains(" message.max.bytes=4711 "),
        "{described}"
    );
    assert!(
        described.contains(&format!("location={keystore} ")) && !described.contains(SECRET),
        "{described}"
    );

    set(&node, "log.retention.ms=1000000")
        .await
        .expect("stored references do not hold up other changes");
    let error = set(
        &node,
        &format!("listener.name.sasl_ssl.ssl.key.password=${{x:{dir}:word}}"),
    )
    .await
    .expect_err("refused");
    assert!(error.contains("within the limits"), "{error}");
}
