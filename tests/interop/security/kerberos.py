"""Logins by Kerberos with MIT's KDC: each side's clients on the other's broker, clusters, and bad days."""

import contextlib
import os
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

from harness import HERE, KAFKA, ROOT, Broker, Kcat, sh, wait_for
from harness.kdc import REALM, Kdc

SERVICE = "kafka/localhost"
MODULE = "com.sun.security.auth.module.Krb5LoginModule required"
BY_CACHE = f"{MODULE} useTicketCache=true;"
RECORDS = "".join(f"{number}\n" for number in range(200))
CLUSTER_ID = "a2VyYmVyb3MtY2x1c3Rlcg"


class Site:
    """A realm with the brokers' principal, alice and bob, and the nodes that use it."""

    def __init__(self, suite):
        self.suite, self.kdc, self.nodes = suite, Kdc(suite, f"realm-{suite.running.test}"), []
        self.protocol, self.trust = "SASL_PLAINTEXT", ""
        for principal in (SERVICE, "alice", "bob"):
            self.kdc.add(principal)

    def by_keytab(self, principal):
        keytab = self.kdc.keytab(principal)
        return f'{MODULE} useKeyTab=true storeKey=true keyTab="{keytab}" principal="{principal}@{REALM}";'

    def program(self, kind, tool):
        if kind == "apache":
            self.suite.need_java()
        return [KAFKA, tool] if kind == "apache" else [self.suite.tool(f"kafka-{tool}")]

    def start(self, *kinds, more=""):
        """Starts a cluster whose every connection uses GSSAPI, which is the default of all mechanisms."""
        nodes = [Broker(self.suite, f"{self.kdc.dir}/node-{id}") for id in range(len(kinds))]
        jaas = self.kdc.write("server.jaas", f"KafkaServer {{\n{self.by_keytab(SERVICE)}\n}};\n")
        options = f"{self.kdc.env['JAVA_TOOL_OPTIONS']} -Djava.security.auth.login.config={jaas}"
        env = self.kdc.env | {"JAVA_TOOL_OPTIONS": options}
        voters = ",".join(f"{id}@localhost:{node.port + 1}" for id, node in enumerate(nodes))
        for id, (kind, node) in enumerate(zip(kinds, nodes, strict=True)):
            node.properties = self.kdc.write(f"node-{id}.properties", f"""
                process.roles=broker,controller
                node.id={id}
                log.dirs={node.dir}
                controller.quorum.voters={voters}
                listeners={self.protocol}://localhost:{node.port},CONTROLLER://localhost:{node.port + 1}
                listener.security.protocol.map={self.protocol}:{self.protocol},CONTROLLER:{self.protocol}
                controller.listener.names=CONTROLLER
                inter.broker.listener.name={self.protocol}
                sasl.kerberos.service.name=kafka
                authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
                super.users=User:kafka;User:alice
                offsets.topic.replication.factor=1
                offsets.topic.num.partitions=1
                group.initial.rebalance.delay.ms=0
                controller.quorum.fetch.timeout.ms=10000
                broker.session.timeout.ms=30000
                {more}
            """)
            sh(self.suite.tool("kafka-storage"), "format", "-t", CLUSTER_ID, "-c", node.properties, env=env)
            words = self.program(kind, "serve") if kind == "apache" else [self.suite.tool("ottla"), "serve"]
            node.env = env
            node.launch([*words, node.properties], env)
            self.nodes.append(node)
        for node in nodes:
            node.wait_until_listening()
        return nodes

    def words(self, kind, node, line, login):
        tool, *words = line.split()
        properties = f"security.protocol={self.protocol}\n{self.trust}\nsasl.kerberos.service.name=kafka\nsasl.jaas.config={login or self.by_keytab('alice')}\n"
        file = self.kdc.write(f"client-{time.monotonic_ns()}.properties", properties)
        return [*self.program(kind, tool), "--bootstrap-server", node.bootstrap, "--command-config", file, *words]

    def tool(self, kind, node, line, login=None, input=""):
        return sh(*self.words(kind, node, line, login), env=self.kdc.env, input=input.encode(), timeout=120)

    def refuses(self, told, node, line="topics --list", login=None):
        """Our tool fails with one line."""
        done = subprocess.run(self.words("ottla", node, line, login), env=self.kdc.env, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode and told in done.stderr and done.stderr.count("\n") == 1, f"expected one line with {told!r}: {done.stderr}"

    def round_trip(self, kind, node):
        """Writes with a keytab, and reads with the tickets of kinit."""
        self.tool("ottla", node, "topics --create --topic t")
        self.tool(kind, node, "console-producer --topic t", input=RECORDS)
        self.kdc.kinit("alice")
        assert self.tool(kind, node, "console-consumer --topic t --from-beginning --max-messages 200", BY_CACHE) == RECORDS

    @contextlib.contextmanager
    def producer(self, node, topic, login=None):
        """Yields a function that sends a line with one long-lived producer of ours, and waits until it is stored."""
        self.tool("ottla", node, f"topics --create --topic {topic}")
        words = self.words("ottla", node, f"console-producer --topic {topic}", login)
        process = subprocess.Popen(words, env=self.kdc.env, stdin=subprocess.PIPE, stderr=subprocess.PIPE)
        self.suite.processes.append(process)

        def send(line):
            process.stdin.write(f"{line}\n".encode())
            process.stdin.flush()
            log = Path(f"{node.dir}/{topic}-0/{0:020}.log")
            wait_for(lambda: process.poll() is not None or (log.exists() and line.encode() in log.read_bytes()), line)
            assert process.poll() is None, process.stderr.read().decode()

        yield send
        _, said = process.communicate(timeout=60)
        assert process.returncode == 0, said.decode()

    def close(self):
        for process in [node.process for node in self.nodes] + [self.kdc.process]:
            process.kill()
            process.wait()


def apache_on_ottla(site):
    (node,) = site.start("ottla")
    site.round_trip("apache", node)


def ottla_on_apache(site):
    (node,) = site.start("apache")
    site.round_trip("ottla", node)
    site.refuses("uthorization", node, "topics --create --topic of-bob", site.by_keytab("bob"))


def kcat(site):
    """librdkafka asks the broker for a proof, and sends an authorization id. Our tools read its file."""
    site.suite.client(Kcat)
    (node,) = site.start("ottla")
    file = site.kdc.write("kcat.conf", f"bootstrap.servers={node.bootstrap}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanisms=GSSAPI\n"
                                       f"sasl.kerberos.principal=alice\nsasl.kerberos.keytab={site.kdc.keytab('alice')}\n")
    sh(site.suite.tool("kafka-topics"), "--command-config", file, "--create", "--topic", "t", env=site.kdc.env)
    sh("kcat", "-F", file, "-P", "-t", "t", env=site.kdc.env, input=RECORDS.encode(), timeout=60)
    assert sh("kcat", "-F", file, "-C", "-t", "t", "-e", env=site.kdc.env, timeout=60) == RECORDS


def everyday_commands(site):
    """An address in place of a name, a profile, `ottla check`, and the user's name in ACLs."""
    (node,) = site.start("ottla")
    ottla, env = site.suite.tool("ottla"), site.kdc.env | {"XDG_CONFIG_HOME": str(site.kdc.dir)}
    site.kdc.kinit("alice")
    sh(ottla, "profile", "create", "prod", "--bootstrap-server", f"127.0.0.1:{node.port}", "--command-property", "security.protocol=SASL_PLAINTEXT",
       "--command-property", "sasl.mechanism=GSSAPI", env=env)
    sh(ottla, "topics", "--profile", "prod", "--list", env=env)
    site.refuses("uthorization", node, "topics --create --topic of-bob", site.by_keytab("bob"))
    site.tool("ottla", node, "acls --add --allow-principal User:bob --operation Create --topic of-bob")
    site.tool("ottla", node, "topics --create --topic of-bob", site.by_keytab("bob"))
    sh(ottla, "check", "--config", node.properties, env=node.env)
    os.remove(site.kdc.keytab(SERVICE))
    done = subprocess.run([ottla, "check", "--config", node.properties], env=node.env, capture_output=True, text=True, check=False)
    assert done.returncode and site.kdc.keytab(SERVICE) in done.stdout + done.stderr, done


def image_variables(site):
    """Does what the image's scripts do."""
    node, ottla = Broker(site.suite, f"{site.kdc.dir}/node"), site.suite.tool("ottla")
    env = site.kdc.env | {
        "KAFKA_LOG_DIRS": node.dir, "KAFKA_NODE_ID": "1", "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENERS": f"CLIENT://{node.bootstrap},CONTROLLER://localhost:{node.port + 1}",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@localhost:{node.port + 1}",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "CLIENT", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_SASL_ENABLED_MECHANISMS": "GSSAPI", "KAFKA_SASL_KERBEROS_SERVICE_NAME": "kafka",
        "KAFKA_SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES": "RULE:[1:$1@$0](alice@.*)s/@.*//,RULE:[2:$1]",
        "KAFKA_LISTENER_NAME_CLIENT_GSSAPI_SASL_JAAS_CONFIG": site.by_keytab(SERVICE),
    }
    properties = sh(ottla, "environment", f"{ROOT}/packaging/image/server.properties", f"{site.kdc.dir}/mounted.properties", env=env)
    node.launch([ottla, "container", "launch", site.kdc.write("server.properties", properties)], env)
    site.nodes.append(node)
    node.wait_until_listening()
    site.tool("ottla", node, "topics --list")
    site.refuses("invalid credentials", node, login=site.by_keytab("bob"))


def cluster(site, *kinds):
    """Each node leads a topic whose records count only when all nodes have them."""
    nodes = site.start(*kinds)
    wait_for(lambda: site.tool("ottla", nodes[0], "cluster list-endpoints").count("localhost") == len(nodes), "all brokers", 120)
    for id, node in enumerate(nodes):
        replicas = ":".join(str((id + step) % len(nodes)) for step in range(len(nodes)))
        site.tool("ottla", node, f"topics --create --topic t{id} --replica-assignment {replicas} --config min.insync.replicas={len(nodes)}")
        site.tool("ottla", node, f"console-producer --topic t{id} --command-property acks=all", input=RECORDS)
        # Our open segments end with padding.
        copies = {Path(f"{other.dir}/t{id}-0/{0:020}.log").read_bytes().rstrip(b"\0") for other in nodes}
        assert len(copies) == 1 and b"199" in copies.pop(), f"the replicas of t{id} differ"


def over_tls(site):
    """Nodes and both kinds of tools use SASL_SSL. The ticket names the user, also beside a certificate."""
    folder = site.kdc.dir / "certificates"
    sh(site.suite.tool("ottla"), "certificates", folder)
    keys = folder / "server"
    site.protocol = "SASL_SSL"
    site.trust = f"ssl.truststore.type=PEM\nssl.truststore.location={keys}/ca.pem\nssl.keystore.type=PEM\nssl.keystore.location={keys}/server.pem"
    (node,) = site.start("ottla", more=f"{site.trust}\nlistener.name.sasl_ssl.ssl.client.auth=required\nssl.principal.mapping.rules=RULE:.+/kafka/")
    site.round_trip("apache", node)
    site.refuses("uthorization", node, "topics --create --topic of-bob", site.by_keytab("bob"))


def wrong_credentials(site):
    (node,) = site.start("ottla")
    site.refuses("kinit", node, login=BY_CACHE)
    site.kdc.kinit("alice", "-l", "2s")
    time.sleep(3)
    site.refuses("expired", node, login=BY_CACHE)
    site.refuses("bob@", node, login=site.by_keytab("bob").replace("bob@", "alice@"))
    site.kdc.new_key("bob", f"{site.kdc.dir}/elsewhere.keytab")
    site.refuses("keytab", node, login=site.by_keytab("bob"))
    site.kdc.admin("delprinc", SERVICE)
    site.refuses(SERVICE, node)


def rotated_key(site):
    """The broker loses its old key while a client holds a ticket for that one."""
    (node,) = site.start("ottla", more="connections.max.reauth.ms=1500")
    with site.producer(node, "t") as send:
        send("before")
        site.kdc.new_key(SERVICE, f"{site.kdc.dir}/next.keytab")
        site.refuses("invalid credentials", node)
        os.replace(f"{site.kdc.dir}/next.keytab", site.kdc.keytab(SERVICE))
        time.sleep(2)
        send("after")


def renewed_tickets(site):
    """Two producers outlive their tickets: one has a keytab, and one a ticket that it can renew."""
    site.kdc.admin("modprinc", "-maxlife", "8s", "alice")
    (node,) = site.start("ottla", more="connections.max.reauth.ms=1000")
    site.kdc.kinit("alice", "-r", "1h")
    with site.producer(node, "a") as by_keytab, site.producer(node, "b", BY_CACHE) as by_cache:
        for number in range(24):
            by_keytab(f"record-{number}")
            by_cache(f"record-{number}")
            time.sleep(0.5)
    issued = (site.kdc.dir / "kdc.log").read_text().count(f"alice@{REALM} for {SERVICE}@")
    assert issued > 4, f"{issued} tickets: the two tools and the two producers got none but their first"


def kdc_down(site):
    """Clients that have tickets log in again and again while the KDC is frozen, and then gone."""
    (node,) = site.start("ottla", more="connections.max.reauth.ms=1000")
    with site.producer(node, "t") as send:
        send("before")
        site.kdc.process.send_signal(signal.SIGSTOP)
        site.refuses("KDC", node)
        send("frozen")
        site.kdc.process.send_signal(signal.SIGCONT)
        site.kdc.stop()
        site.refuses("KDC", node)
        send("gone")
    site.kdc.start()
    assert site.tool("ottla", node, "topics --list") == "t\n"


def replay(site):
    """The broker gets the bytes of a successful login a second time."""
    (node,) = site.start("ottla")
    relay, sent = Broker(site.suite, ""), bytearray()

    def copy(source, sink, kept):
        with contextlib.suppress(OSError):
            while chunk := source.recv(65536):
                kept += chunk
                sink.sendall(chunk)

    with socket.create_server(("127.0.0.1", relay.port)) as server, socket.create_connection(("127.0.0.1", node.port)) as broker:
        def serve():
            client, _ = server.accept()
            threading.Thread(target=copy, args=(broker, client, bytearray()), daemon=True).start()
            copy(client, broker, sent)
        threading.Thread(target=serve, daemon=True).start()
        site.tool("ottla", relay, "topics --list")
    with socket.create_connection(("127.0.0.1", node.port), 60) as again, contextlib.suppress(ConnectionError):
        again.sendall(sent)
        while again.recv(65536):
            pass
    wait_for(lambda: "replay" in node.said(), "a line about the replay")


def rules_as_apache(suite):
    """The table against which `cargo test` holds our rules is what Apache Kafka gives."""
    suite.need_java()
    table = Path(ROOT, "tests/golden/kerberos/rules.tsv")
    assert sh(KAFKA, "program", os.path.join(HERE, "security/KerberosRules.java"), table) == table.read_text()


def security_kerberos(suite):
    def run(body, *arguments):
        with contextlib.closing(Site(suite)) as site:
            body(site, *arguments)

    suite.test("security-kerberos-rules-as-apache", lambda: rules_as_apache(suite))
    for body in (apache_on_ottla, ottla_on_apache, kcat, everyday_commands, image_variables, over_tls,
                 wrong_credentials, rotated_key, renewed_tickets, kdc_down, replay):
        suite.test(f"security-kerberos-{body.__name__.replace('_', '-')}", lambda body=body: run(body))
    suite.test("security-kerberos-cluster", lambda: run(cluster, "ottla", "ottla", "ottla"))
    suite.test("security-kerberos-mixed-cluster", lambda: run(cluster, "ottla", "apache"))
