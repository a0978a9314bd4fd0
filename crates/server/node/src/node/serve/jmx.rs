//! Finds the monitoring that depends on Kafka's JVM, and ends when a node changes to ottla.

/// The variables from which Kafka's scripts and the JVM take options.
const JAVA_OPTIONS: &str = "KAFKA_OPTS KAFKA_JMX_OPTS EXTRA_ARGS KAFKA_JVM_PERFORMANCE_OPTS \
                            KAFKA_HEAP_OPTS JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS _JAVA_OPTIONS";

/// Returns a warning for each Java agent and JMX port in the environment. A Prometheus exporter
/// needs none if the node has `metrics.listener`, which replaces it.
pub(super) fn warnings(variable: impl Fn(&str) -> String, has_metrics: bool) -> Vec<String> {
    let mut found = Vec::new();
    for name in ["JMX_PORT", "KAFKA_JMX_PORT"] {
        if !variable(name).is_empty() {
            found.push((format!("the JMX port of {name}"), None));
        }
    }

    for name in JAVA_OPTIONS.split(' ') {
        for word in variable(name).split_whitespace() {
            if word.contains("jmxremote.port=") {
                found.push((format!("the JMX port in {name}"), None));
            }

            let Some((_, agent)) = word.split_once("-javaagent:") else {
                continue;
            };
            // An agent's arguments may have secrets. The exporter's are `[HOST:]PORT:FILE`.
            let (jar, arguments) = agent.split_once('=').unwrap_or((agent, ""));
            if !jar.contains("prometheus") && !jar.contains("exporter") {
                found.push((format!("the Java agent {jar} in {name}"), None));
            } else if !has_metrics {
                let port = arguments.rsplit(':').find_map(|part| part.parse().ok());
                found.push((format!("the JMX exporter {jar} in {name}"), port));
            }
        }
    }

    let warning = |(what, port): (String, Option<u16>)| {
        let advice = if has_metrics {
            "scrape metrics.listener with Prometheus instead".to_owned()
        } else {
            let port = port.unwrap_or(9404);
            format!("set metrics.listener=0.0.0.0:{port}, and scrape that with Prometheus")
        };
        format!("{what} will stop reporting, because ottla has no JVM; {advice}")
    };
    found.into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings_for(name: &str, value: &str, has_metrics: bool) -> String {
        let variable = |asked: &str| if asked == name { value } else { "" }.to_owned();
        warnings(variable, has_metrics).join("\n")
    }

    #[test]
    fn an_exporter_is_named_with_its_port_until_it_is_replaced() {
        for arguments in ["7071:/etc/k.yml", "10.0.0.1:7071:/k.yml", "[::1]:7071:k"] {
            let options = format!("-Da=b -javaagent:/opt/jmx_prometheus_javaagent.jar={arguments}");

            assert_eq!(
                warnings_for("KAFKA_OPTS", &options, false),
                "the JMX exporter /opt/jmx_prometheus_javaagent.jar in KAFKA_OPTS will stop \
                 reporting, because ottla has no JVM; set metrics.listener=0.0.0.0:7071, and \
                 scrape that with Prometheus"
            );
            assert_eq!(warnings_for("KAFKA_OPTS", &options, true), "");
        }
    }

    #[test]
    fn ports_and_other_agents_are_named_without_their_arguments() {
        for (name, value, what) in [
            ("JMX_PORT", "9999", "the JMX port of JMX_PORT"),
            (
                "KAFKA_JMX_OPTS",
                "-Dcom.sun.management.jmxremote.port=9999",
                "the JMX port in KAFKA_JMX_OPTS",
            ),
            (
                "EXTRA_ARGS",
                "-javaagent:jolokia.jar=password=secret",
                "the Java agent jolokia.jar in EXTRA_ARGS will",
            ),
        ] {
            assert!(warnings_for(name, value, true).starts_with(what), "{name}");
        }

        let jaas = "-Djava.security.auth.login.config=/etc/kafka/jaas.conf";
        assert_eq!(warnings_for("KAFKA_OPTS", jaas, false), "");
    }
}
