"""Runs the commands of docs/broker/migration.md on real machines, from Apache Kafka to ottla and back.

Kafka runs as configuration tools install it: as the user kafka, with a JAAS file and its own stop
script, and with its command in a drop-in. migration.py has the case with transactions and kills.
"""

import os
import shutil
from pathlib import Path

from harness import KAFKA_VERSION

from operations.desk import blocks_of, retry
from operations.machines import Load
from operations.site import INSTALL_PACKAGE, follow, step

BLOCKS = blocks_of("migration.md")
IDS = (1, 2, 3)
JAVA = "/opt/java/bin/java -Xmx400m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp '/opt/kafka/*'"
PROPERTIES = "/etc/kafka/server.properties"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"

FILES = {
    PROPERTIES: """\
process.roles=broker,controller
node.id=@ID@
controller.quorum.voters=1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
listeners=SASL_PLAINTEXT://:9092,CONTROLLER://:9093
advertised.listeners=SASL_PLAINTEXT://kafka-@ID@:9092
controller.listener.names=CONTROLLER
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
security.inter.broker.protocol=SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
log.dirs=/srv/kafka
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=3
""",
    "/etc/kafka/jaas.conf": f'KafkaServer {{ {PLAIN} username="admin" password="secret" user_admin="secret"; }};\n',
    "/opt/kafka/start": f'#!/bin/sh\nexec {JAVA} $KAFKA_OPTS -Dorg.slf4j.simpleLogger.defaultLogLevel=warn kafka.Kafka "$1"\n',
    # Like Kafka's own script, this fails if no JVM runs.
    "/opt/kafka/stop": "#!/bin/sh\nkill $(pgrep -x java)\n",
    "/etc/systemd/system/kafka.service": """\
[Service]
User=kafka
Environment=KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/jaas.conf
ExecStop=/opt/kafka/stop
SuccessExitStatus=143
TimeoutStopSec=180
""",
    "/etc/systemd/system/kafka.service.d/override.conf": f"[Service]\nExecStart=/opt/kafka/start {PROPERTIES}\n",
}


def install_kafka(site, id):
    site.start(id)
    java = Path(shutil.which("java")).resolve().parent.parent
    unneeded = shutil.ignore_patterns("jmods", "src.zip", "docs", "*.jsa", "programs")
    shutil.copytree(java, site.file(id, "/opt/java"), ignore=unneeded, ignore_dangling_symlinks=True)
    shutil.copytree(os.path.join(site.suite.cache, "kafka", KAFKA_VERSION), site.file(id, "/opt/kafka"), ignore=unneeded)
    for name, text in FILES.items():
        site.file(id, name).parent.mkdir(exist_ok=True)
        site.file(id, name).write_text(text.replace("@ID@", str(id)))

    site.on(id, f"""
        chmod +x /opt/kafka/start /opt/kafka/stop
        useradd --system --user-group kafka
        install -d -o kafka -g kafka /srv/kafka
        runuser -u kafka -- {JAVA} kafka.tools.StorageTool format -t bWlncmF0ZWQtY2x1c3Rlcg -c {PROPERTIES}
        systemctl daemon-reload""")


def switch(site, id, block, program):
    """Takes the page's steps for one node."""
    step(f"change kafka-{id} to {program}")
    site.ask(f"ottla health --can-stop {id} --wait 5m")
    site.on(id, block)

    def expect_caught_up():
        assert site.on(id, f"cat /proc/{site.unit(id, 'MainPID', 'kafka')}/comm").strip() == program
        connection = f"--bootstrap-server kafka-{id}:9092 --command-config client.properties"
        assert not site.ask(f"kafka-topics --describe --under-replicated-partitions {connection}")

    retry(expect_caught_up, f"node {id}", 300)
    retry(lambda: site.ask(BLOCKS["Migrate a node"][1]), "the preferred leaders")
    assert "Failed with result" not in site.on(id, "journalctl --unit kafka")


def there_and_back(site):
    step("install Apache Kafka")
    for id in IDS:
        install_kafka(site, id)
    # Kafka exits if it has found no quorum after a minute.
    site.at_once(f"machine run kafka-{id} systemctl start kafka" for id in IDS)
    servers, client = "kafka-1:9092,kafka-2:9092,kafka-3:9092", site.home / "client.properties"
    login = f'sasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username="admin" password="secret";\n'
    client.write_text(f"bootstrap.servers={servers}\nsecurity.protocol=SASL_PLAINTEXT\n{login}")
    site.ask(f"ottla profile create admin --command-config {client} --use")
    for id in IDS:
        retry(lambda id=id: site.ask(f"ottla cluster list-endpoints | grep kafka-{id}"), f"broker {id}", 300)
    load = Load(site.suite, site.home, servers, client)

    for id in IDS:
        site.ask(f"scp ottla.deb kafka-{id}:")
        site.on(id, f"{INSTALL_PACKAGE} /home/op/ottla.deb")
        variables = site.unit(id, "Environment", "kafka") + " JMX_PORT=9999"
        report = site.on(id, f"runuser -u kafka -- env {variables} ottla check --config {PROPERTIES}")
        assert "can change to ottla" in report and "metrics.listener" in report, report
        switch(site, id, BLOCKS["Migrate a node"][0], "ottla")
        load.goes_on()

    step("run node 1 with sudo, and create a topic")
    site.on(1, f"""
        systemctl stop kafka
        env {site.unit(1, "Environment", "kafka")} ottla serve --config {PROPERTIES} > /tmp/log 2>&1 &
        echo $! > /tmp/pid""")
    site.ask("ottla health --wait 5m; echo lamp | ottla produce later --create")
    site.on(1, "kill $(cat /tmp/pid); while pgrep -x ottla; do sleep 1; done; systemctl start kafka")
    site.ask("ottla health --wait 5m")

    for id in IDS:
        switch(site, id, BLOCKS["Roll back"][0], "java")
        load.goes_on()
    load.check()
    assert "lamp" in site.ask("ottla consume later")


if __name__ == "__main__":
    follow(there_and_back)
