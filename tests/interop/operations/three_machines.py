"""Builds the three-machine cluster from the commands of its page, and runs the page's procedures
and ordinary faults on it. site.py provides the machines, and MinIO is the bucket.
"""

import json
import re
import socket
import ssl
import time
from functools import partial
from pathlib import Path

from harness import KAFKA_VERSION, ROOT, wait_for
from harness.minio import KEY_ID, SECRET, Minio, install_minio

from operations.desk import CONNECT, CONSOLE, METRICS, REGISTRY, SQL, blocks_of, retry
from operations.machines import TOPIC, Load
from operations.site import Site, beside_machines, follow, need_machines, step
from operations.steady_producer import SteadyProducer

BLOCKS = blocks_of("three-machines.md")
#: Longer than a node with default settings waits for the other voters, and for the quorum.
LATE_SECONDS = 65


class Cluster(Site):
    """The machines of the page."""

    def __init__(self, suite):
        super().__init__(suite)
        self.used, self.rounds = set(), 0
        store = Minio(suite, "minio", "backups", host="0.0.0.0")
        self.bucket = f"s3://backups/prod?endpoint=http://desk:{store.port}&path-style=true"
        settings = {"s3.region": "us-east-1", "aws.access.key.id": KEY_ID, "aws.secret.access.key": SECRET}
        lines = (f"rsm.config.storage.{key}={value}\n" for key, value in settings.items())
        (self.home / "bucket.properties").write_text("".join(lines))

    def process_ids(self):
        """Returns an id of each node's process. Fails if one has exited."""
        assert all(self.unit(id, "ActiveState") == "active" for id in self.machines)
        return {self.unit(id, "InvocationID") for id in self.machines}

    def run(self, heading, number=0, hosts=("", "")):
        """Runs a block of the page. `hosts` has host names of the block, and their replacement."""
        self.used.add((heading, number))
        block = BLOCKS[heading][number].replace("s3://backups/prod", f"'{self.bucket}'")
        assert hosts[0] in block
        return self.ask(block.replace(*hosts))

    # What the cluster says

    def certificate(self, id, port):
        with (
            socket.create_connection((f"kafka-{id}", port), 10) as plain,
            self.tls().wrap_socket(plain, server_hostname=f"kafka-{id}") as secured,
        ):
            return secured.getpeercert(binary_form=True)

    def cluster_id(self):
        return json.loads(self.ask("ottla cluster cluster-id --output json"))["clusterId"]

    def expect_three_voters(self):
        """Checks that the nodes 1 to 3 vote, each with the directory that it has now."""
        own = {}
        for id in (1, 2, 3):
            meta = self.ask(f"ssh kafka-{id} sudo cat /var/lib/ottla/metadata/meta.properties")
            own[str(id)] = re.search(r"directory\.id=(.*)", meta)[1]
        rows = self.ask("kafka-metadata-quorum describe --replication").splitlines()[1:]
        voters = sorted(tuple(row.split()[:2]) for row in rows if "Observer" not in row)
        assert voters == sorted(own.items()), f"{voters} vote, and not {own}"

    def expect_services(self):
        """Writes through each service of each running machine, and reads on all of them."""
        self.rounds += 1
        for id in self.machines:
            retry(lambda id=id: self.write(id, f"R{self.rounds}N{id}"), f"writes on kafka-{id}")
        names = [f"R{self.rounds}N{id}" for id in self.machines]
        for id in self.machines:
            retry(lambda id=id: self.read(id, names), f"reads on kafka-{id}")

        # These tools find a running instance through alice's file.
        alice = "--profile alice"
        for command in ("consume shop-orders", "sql 'SELECT item FROM orders'"):
            assert "lamp" in retry(lambda it=command: self.ask(f"ottla {it} {alice}"), command)

    def write(self, id, name):
        self.request(id, REGISTRY, f"subjects/{name}/versions", {"schema": '"string"'})
        source = {"connector.class": "FileStreamSource", "file": "/etc/hosts", "topic": name}
        self.request(id, CONNECT, f"connectors/{name}/config", source, "PUT")
        options = f"KAFKA_TOPIC='{TOPIC}', VALUE_FORMAT='KAFKA'"
        statement = f"CREATE STREAM IF NOT EXISTS {name} (line STRING) WITH ({options});"
        self.request(id, SQL, "ksql", {"ksql": statement})

    def read(self, id, names):
        streams = self.request(id, SQL, "ksql", {"ksql": "SHOW STREAMS;"})
        for name in names:
            assert name in streams, f"no stream {name}"
            self.request(id, REGISTRY, f"subjects/{name}/versions/1")
            status = json.loads(self.request(id, CONNECT, f"connectors/{name}/status"))
            assert [task["state"] for task in status["tasks"]] == ["RUNNING"], status
            assert "localhost" in self.ask(f"ottla consume {name}"), f"{name} has written nothing"
        alice = {"user": "alice", "password": self.password("alice.properties")}
        self.request(id, CONSOLE, "api/login", alice)


def set_up(site):
    step(f"set up, with kafka-1 {LATE_SECONDS} s late")
    for id in (1, 2, 3):
        site.boot(id)
    site.run("Set up")
    said = site.run("Set up", 1, ("kafka-1 kafka-2 kafka-3", "kafka-3 kafka-2"))
    assert said.count("which waits for the other nodes") == 2, said
    time.sleep(LATE_SECONDS)
    for id in (2, 3):
        assert "waits for node 1" in site.log(id) and "ready on" not in site.log(id), site.log(id)
    assert "which runs" in site.run("Set up", 1, ("kafka-1 kafka-2 kafka-3", "kafka-1"))
    site.run("Set up", 2)
    site.expect_three_voters()

    login = "prometheus:" + (site.home / "cluster/admin/metrics-password").read_text()
    assert "kafka_server" in site.request(1, METRICS, "metrics", login=login)
    assert not site.on(1, "find /etc/ottla /var/lib/ottla -type f -perm /007 ! -name '*.old'"), "others can read files"
    assert site.unit(1, "FragmentPath").endswith("/lib/systemd/system/ottla.service")


def add_user(site):
    step("add a user")
    site.run("Add a user")
    schema = {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}
    (site.home / "order.avsc").write_text(json.dumps(schema))
    site.ask("ottla profile create alice --command-config alice.properties")
    alice = "--profile alice"
    produce = f"ottla produce shop-orders --create --value-schema order.avsc {alice}"
    retry(lambda: site.ask(f"""echo '{{"item": "lamp"}}' | {produce}"""), "alice's record")
    stream = "CREATE STREAM IF NOT EXISTS orders WITH (KAFKA_TOPIC='shop-orders', VALUE_FORMAT='AVRO')"
    retry(lambda: site.ask(f'ottla sql "{stream}" {alice}'), "alice's stream")
    denial = site.ask(f"! ottla consume {TOPIC} {alice} 2>&1")
    assert re.search("authoriz|permission", denial, re.IGNORECASE), denial
    site.expect_services()


def renew(site):
    step("renew the certificates")
    old, processes = site.certificate(1, 9092), site.process_ids()
    site.on(2, "echo log.retention.hours=999 >> /etc/ottla/server.properties")
    site.run("Renew certificates or change settings")
    pem = (site.home / "cluster/nodes/kafka-1/server.pem").read_text()
    new = ssl.PEM_cert_to_DER_cert(pem[pem.index(ssl.PEM_HEADER) :])
    assert new != old
    for id in (1, 2, 3):
        for port in (9092, REGISTRY, CONNECT, SQL, CONSOLE, METRICS):
            what = f"the new certificate on kafka-{id}:{port}"
            wait_for(lambda id=id, port=port: site.certificate(id, port) == new, what, pause=0.2)
    assert site.process_ids() == processes, "a node has restarted"
    site.on(2, "grep hours=999 /etc/ottla/server.properties")


def restart(site):
    step("restart one by one")
    processes = site.process_ids()
    site.run("Restart one by one")
    assert not site.process_ids() & processes, "the loop has ended early; see commands.log"
    site.ask("ottla health --wait")


def replace(site, id):
    step(f"replace kafka-{id}")
    site.boot(id)
    site.run("Replace a machine", hosts=("kafka-2", f"kafka-{id}"))
    site.expect_three_voters()


def add_machine(site):
    step("add kafka-4")
    site.boot(4)
    site.ask("scp -r cluster/nodes/kafka-1 kafka-4:")
    refusal = site.ask("! ssh -t kafka-4 sudo sh kafka-1/install --clean-up 2>&1")
    assert "this folder is for kafka-1" in refusal, refusal
    site.run("Add a machine")
    topics = json.loads(site.ask(f"kafka-topics --describe --topic {TOPIC} --output json"))
    assert any(4 in it["replicas"] for it in topics[0]["partitions"]), "node 4 has no replica"
    site.expect_three_voters()
    site.expect_services()


def move_offsets_off_first_node(site):
    """Leaves the groups with one in-sync replica while only the nodes 1 and 2 are restored."""
    step("move the groups' offsets to the nodes 2, 3 and 4")
    topic = "__consumer_offsets"
    [described] = json.loads(site.ask(f"kafka-topics --describe --topic {topic} --output json"))
    moves = [{"topic": topic, "partition": at, "replicas": [2, 3, 4]} for at in range(len(described["partitions"]))]
    (site.home / "moves.json").write_text(json.dumps({"version": 1, "partitions": moves}))
    site.ask("kafka-reassign-partitions --execute --reassignment-json-file moves.json")

    def expect_moved():
        assert "No partition reassignments" in site.ask("kafka-reassign-partitions --list")

    retry(expect_moved, "the moves")


def restore(site, load):
    step("wait until the bucket has all records")
    site.ask("ottla configs --alter --broker-defaults --add-config log.remote.upload.interval.ms=1000")
    dry_run = "ottla restore --remote-config /etc/ottla/server.properties --dry-run"
    count = load.count()

    def expect_uploaded():
        rows = [row.split() for row in site.on(1, dry_run).splitlines()]
        ends = [int(row[3]) for row in rows if row[:1] in ([TOPIC], ["shop-orders"])]
        assert sum(ends) == count + 1, f"the bucket has {sum(ends)} of {count + 1} records"

    retry(expect_uploaded, "the uploads")

    step("lose all machines, and restore")
    old_id = site.cluster_id()
    for id in (1, 2, 3, 4):
        site.lose(id)
    for id in (1, 2, 3, 4):
        site.boot(id)
    site.ask("scp -r ottla.deb cluster/nodes/kafka-1 kafka-1:; ssh -t kafka-1 sudo apt install -y ./ottla.deb")
    assert "shop-orders" in site.ask("ssh -t kafka-1 sudo sh kafka-1/install --restore --dry-run")
    site.on(1, "test ! -e /var/lib/ottla/data/meta.properties")
    assert "lets everybody in" not in site.run("Restore from the bucket")
    refused = site.log(2).count("could not append to the coordinator's partition")
    assert 0 < refused <= 100, f"node 2 has logged {refused} failed appends"
    site.ask("scp -r cluster/nodes/kafka-1 kafka-1:")
    assert "already restored" in site.ask("ssh -t kafka-1 sudo sh kafka-1/install --restore --clean-up")
    assert site.cluster_id() != old_id
    load.expect_stored()
    site.expect_services()
    retry(lambda: site.read(1, ["R1N1"]), "the first schema, connector and stream")


def reset_password(site):
    step("reset admin's password")
    old = site.password()
    site.run("Reset admin's password")
    site.ask("ottla cluster init cluster")
    assert site.password() != old
    assert "alice" in retry(lambda: site.ask("ottla users"), "admin's profile")


def cut_power(site):
    step("cut the power of kafka-3")
    site.cut(3)
    site.start(3)
    site.ask("ottla health --wait 5m")


def change_disk(site):
    step("give kafka-2 a new data disk")
    site.cut(2)
    site.ask("machine new-disk kafka-2")
    site.start(2)
    site.run("Replace a machine")
    site.expect_three_voters()


def restart_all(site):
    producer = SteadyProducer(site)
    producer.goes_on()

    def expect_recovery():
        site.ask("ottla health --wait 5m")
        producer.goes_on()

    for _ in range(3):
        step("reboot all machines")
        site.reboot(*site.machines)
        expect_recovery()

    step("reboot all machines while DNS is down")
    with site.without_dns():
        site.reboot(*site.machines)
        time.sleep(15)
    expect_recovery()

    # The records that the test looks for must be on the disks.
    step("cut the power of all machines")
    ids = sorted(site.machines)
    for id in ids:
        site.on(id, "sync -f /var/lib/ottla")
    site.cut(*ids)
    site.start(*ids)
    expect_recovery()
    producer.stop()
    site.expect_services()


def connect_from_outside(site):
    step("add external names")
    for id in (1, 2, 3, 4):
        site.add_name(id, f"outside-{id}.example.com")
    site.ask("ottla cluster init cluster" + "".join(f" --external kafka-{id}=outside-{id}.example.com" for id in (1, 2, 3, 4)))
    site.run("Renew certificates or change settings")
    site.run("Restart one by one", hosts=("1 2 3", "1 2 3 4"))

    site.ask("ottla users add bob --file bob.properties --command-config cluster/admin/external.properties")
    site.ask("ottla acls allow bob consume topic shop- group shop- --prefixed")
    assert "kafka-1" not in (site.home / "bob.properties").read_text()
    site.ask("ottla profile create bob --command-config bob.properties")
    assert "lamp" in retry(lambda: site.ask("ottla consume shop-orders --profile bob"), "bob's first record")
    brokers = site.ask("ottla cluster list-endpoints --command-config cluster/admin/external.properties")
    assert brokers.count(".example.com") == 4, brokers


def follow_page(site):
    set_up(site)
    cluster_id = site.cluster_id()
    servers = ",".join(f"kafka-{id}:9092" for id in (1, 2, 3))
    load = Load(site.suite, site.home, servers, site.home / "cluster/admin/client.properties")

    for procedure in (add_user, renew, restart, cut_power, change_disk):
        procedure(site)
        load.goes_on()
    for id in (1, 2, 3):
        step(f"lose kafka-{id}, and use the services without it")
        site.lose(id)
        site.expect_services()
        load.goes_on()
        replace(site, id)
    add_machine(site)
    step("look for each acknowledged record")
    load.check()

    move_offsets_off_first_node(site)
    restart_all(site)
    load.expect_stored()
    assert site.cluster_id() == cluster_id

    restore(site, load)
    # The folders now have the restored cluster's id.
    site.lose(1)
    replace(site, 1)
    load.expect_stored()
    connect_from_outside(site)
    reset_password(site)

    for id in site.machines:
        assert site.on(id, "ls /home/op") == "ottla.deb\n", f"a folder is left on kafka-{id}"
    blocks = {(heading, at) for heading in BLOCKS for at in range(len(BLOCKS[heading]))}
    assert blocks == site.used, f"these blocks were not run: {blocks - site.used}"


def page_is_short():
    words = Path(ROOT, "docs/broker/three-machines.md").read_text().split()
    assert len(words) <= 800, f"the page has {len(words)} words"


def three_machines(suite):
    def run(script, install=lambda: None):
        need_machines(suite)
        install()
        beside_machines(suite, f"operations.{script}")

    suite.test("three-machines-page-is-short", page_is_short)
    suite.test("three-machines", partial(run, "three_machines", partial(install_minio, suite)))
    suite.test("three-machines-packages", partial(run, "machine_packages"))
    suite.test("three-machines-migration", partial(run, "machine_migration", partial(suite.kafka, KAFKA_VERSION)))


if __name__ == "__main__":
    follow(follow_page, Cluster)
