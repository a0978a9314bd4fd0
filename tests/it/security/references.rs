//! Config providers in a request cannot show the node's files.

use super::*;

const CLASS: &str = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";

#[tokio::test]
async fn a_request_has_only_the_nodes_providers_and_sees_nothing_that_they_find() {
    let files = tempfile::tempdir().expect("a directory");
    let (allowed, private) = (files.path().join("allowed").display().to_string(), files.path().display().to_string());
    std::fs::create_dir(&allowed).expect("created");
    for (folder, name, text) in
        [(&allowed, "word", SECRET), (&allowed, "size", "4711"), (&private, "word", SECRET), (&private, "pin", "987654")]
    {
        std::fs::write(format!("{folder}/{name}"), text).expect("written");
    }
    let node = Secured::start(&format!(
        "config.providers=limited,all\nconfig.providers.limited.class={CLASS}\nconfig.providers.limited.param.allowed.paths={allowed}\n\
         config.providers.all.class={CLASS}"
    ));
    let set = async |configs: &str| node.configs(&format!("--alter --broker 1 --add-config-file {}", node.write("changes", configs))).await;
    for (configs, reason) in [
        (
            format!("config.providers=x\nconfig.providers.x.class={CLASS}\nmessage.max.bytes=${{x:{private}:word}}"),
            "differs from the node's",
        ),
        (format!("config.providers.limited.param.allowed.paths={private}"), "differs from the node's"),
        (format!("message.max.bytes=${{limited:{allowed}:word}}"), "needs a valid value"),
        (format!("message.max.bytes=${{limited:{private}:pin}}"), "needs a valid value"),
        (format!("message.max.bytes=${{all:{private}:pin}}"), "needs a valid value"),
        (format!("compression.type=${{all:{private}:word}}"), "cannot have a reference"),
        (format!("listener.name.ssl.ssl.keystore.location=${{limited:{allowed}:word}}"), "cannot have a reference"),
        (format!("listener.name.ssl.ssl.key.password=${{limited:{private}:word}}"), "cannot resolve"),
    ] {
        let error = set(&configs).await.expect_err("refused");
        assert!(error.contains(reason) && !error.contains(SECRET), "{configs}: {error}");
    }
    let own = format!("config.providers=limited\nconfig.providers.limited.class={CLASS}");
    set(&format!("{own}\nmessage.max.bytes=${{limited:{allowed}:size}}\nlistener.name.ssl.ssl.key.password=${{all:{private}:word}}"))
        .await
        .expect("set");
    let described = node.configs("--describe --broker 1 --all").await.expect("described");
    assert!(described.contains("message.max.bytes=4711 ") && !described.contains(SECRET), "{described}");
    node.logged("listener SSL uses its new certificates");
}
