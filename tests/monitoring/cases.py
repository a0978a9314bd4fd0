"""A fault for each alert, and for each row of `ottla health`.

A case names its alerts, and its findings as ROW/KIND. It yields three times: when all is well, when
it has caused the fault, and when it has repaired it. It may yield a function, which then runs before
each round of scrapes, as a client that keeps trying.
"""

import itertools
import os
import re
import resource
import shutil
import signal
import struct
import subprocess
import threading
import time
from pathlib import Path

from cluster import batch, get, one, string, until

CASES = {}
THREE = {"voters": (1, 2, 3), "brokers": (1, 2, 3)}
ACLS = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
OFFSET_SYNCS = "mm2-offset-syncs.B.internal"
WORKER = [
    "offset.storage.partitions=1",
    "status.storage.partitions=1",
    "offset.flush.interval.ms=200",
    "key.converter=StringConverter",
    "value.converter=StringConverter",
]


class Unavailable(Exception):
    """The case needs something that this machine lacks."""


def case(*expected):
    def register(steps):
        CASES[steps.__name__] = (steps, set(expected))
        return steps

    return register


def create(lab, topic, replicas="1", *configs, node=1):
    lab.tool(f"topics --create --topic {topic} --replica-assignment {replicas}" + "".join(f" --config {it}" for it in configs), node=node)


def produce(lab, topic, node=1):
    client = lab.connect(node)
    until(f"a record in {topic}", lambda: client.produce(topic, batch()) == 0)
    client.close()


def commit(lab, offset, node=1):
    """Commits an offset of t-0 for the group g."""
    client = lab.connect(node)
    offsets = one(string("t") + one(struct.pack(">iq", 0, offset) + string("")))
    request = string("g") + struct.pack(">i", -1) + string("") + struct.pack(">q", -1) + offsets
    until("a commit", lambda: client.call(10, 0, string("g")) and client.call(8, 2, request)[-2:] == bytes(2))
    client.close()


def deny(lab, operation, topic, change="add", node=1):
    lab.tool(f"acls --add --allow-principal User:ANONYMOUS --operation All --topic {topic}", node=node)
    lab.tool(f"acls --{change} --deny-principal User:ANONYMOUS --operation {operation} --topic {topic} --force", node=node)


def replace_with_file(directory):
    """Makes every access to a directory fail, also for root. Returns the function that undoes it."""
    away = directory.rename(directory.with_suffix(".away"))
    directory.touch()
    return lambda: (directory.unlink(), away.rename(directory))


# Nodes.


@case(
    "KafkaNodeDown",
    "KafkaBrokerFenced",
    "KafkaVoterBehind",
    "KafkaOfflinePartitions",
    "KafkaUnderMinIsr",
    "KafkaUnderReplicated",
    "nodes/brokerFenced",
    "quorum/voterSilent",
    "partitions/offline",
    "partitions/underMinIsr",
)
def stopped_node(lab):
    lab.cluster(**THREE)
    create(lab, "strict", "1:2:3", "min.insync.replicas=3")
    create(lab, "lonely", "3")
    yield
    lab.stop(3)
    yield
    lab.restart(3)
    yield


@case("KafkaNodeDown")
def pod_without_an_address(lab):
    lab.cluster(**THREE)
    yield
    lab.stop(3)
    target = lab.targets.pop(3)
    yield
    lab.targets[3] = target
    lab.restart(3)
    yield


@case("KafkaNodeDown", "KafkaConnectWorkerDown", "KafkaRegistryDown", "KafkaSqlDown", "nodes/clusterUnreachable")
def no_target_at_all(lab):
    lab.cluster()
    start_services(lab)
    yield
    lab.stop("connect", "registry", "sql")
    lab.stop(1)
    targets, lab.targets = lab.targets, {}
    yield
    lab.targets = targets
    lab.restart(1)
    lab.restart("connect", "registry", "sql")
    yield


@case("KafkaNoActiveController", "KafkaMetadataStale", "quorum/noQuorumLeader")
def no_controller(lab):
    lab.cluster(voters=(2,))
    yield
    lab.stop(2)
    yield
    lab.restart(2)
    yield


@case("KafkaMetadataErrors")
def controller_restored_from_a_copy(lab):
    lab.cluster(voters=(2,))
    lab.stop(2)
    shutil.copytree(lab.work / "2", lab.work / "copy")
    lab.restart(2)
    create(lab, "t")
    yield
    lab.stop(2)
    current = (lab.work / "2").rename(lab.work / "current")
    (lab.work / "copy").rename(lab.work / "2")
    # Each start raises its epoch, which must exceed the one that the broker knows.
    for _ in range(3):
        lab.restart(2)
    yield
    lab.stop(1, 2, how=signal.SIGKILL)
    shutil.rmtree(lab.work / "2")
    current.rename(lab.work / "2")
    lab.restart(1, 2)
    yield


@case("KafkaUncleanElection")
def unclean_election(lab):
    lab.cluster(brokers=(1, 2))
    create(lab, "lonely", "2")
    yield
    lab.stop(2, how=signal.SIGKILL)
    lab.restart(2)
    yield
    yield


@case("KafkaIsrFlapping")
def flapping_follower(lab):
    lab.cluster(brokers=(1, 2))
    create(lab, "t", "1:2")
    yield
    turns = itertools.cycle([True, False])
    yield lambda: next(turns) and lab.restart(2)
    yield


@case("KafkaThreadsBusy")
def overload(lab):
    # The node has a thread for each CPU that it may use.
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cpus)})
    lab.cluster()
    os.sched_setaffinity(0, cpus)
    yield
    request = struct.pack(">i", 5000) + b"".join(string(f"absent-{it}") for it in range(5000)) + b"\0"
    is_over = threading.Event()

    def flood():
        client = lab.connect()
        while not is_over.is_set() and client.call(3, 4, request):
            pass

    for _ in range(4):
        threading.Thread(target=flood, daemon=True).start()
    yield
    is_over.set()
    yield


@case("KafkaFewFileDescriptors")
def few_file_descriptors(lab):
    lab.cluster()
    pid = lab.running[1].pid
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    yield
    clients = [lab.connect() for _ in range(450)]
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (560, limits[1]))
    yield
    for client in clients:
        client.close()
    yield


@case("KafkaCertificateExpires", "certificates/certificateExpiring")
def expiring_certificate(lab):
    lab.run("certificates keys --days 100")
    lab.cluster()
    stores = re.findall(r"^ssl\.(?:keystore|truststore)\..*", (lab.work / "keys/server/server.properties").read_text(), re.MULTILINE)
    listeners = re.search(r"^listeners=.*", (lab.work / "1.properties").read_text(), re.MULTILINE)[0]
    port = lab.free.pop()
    lab.configure(1, f"{listeners},SSL://localhost:{port}", *stores)
    lab.restart(1)
    lab.health_flags = f"-b localhost:{port} --command-config keys/users/admin/client-mtls.properties"
    yield
    lab.run("certificates keys --days 10")
    yield
    lab.run("certificates keys --days 100")
    yield


@case("redundancy/rackMissing")
def broker_without_a_rack(lab):
    lab.cluster("broker.rack=rack-{id}", brokers=(1, 2))
    yield
    lab.configure(2, "broker.rack=")
    lab.restart(2)
    yield
    lab.configure(2, "broker.rack=rack-2")
    lab.restart(2)
    yield


@case("configs/minIsrOverridden")
def overridden_setting(lab):
    lab.cluster("min.insync.replicas=2", **THREE)
    yield
    lab.tool("configs --alter --broker-defaults --yes --add-config min.insync.replicas=1")
    yield
    lab.tool("configs --alter --broker-defaults --yes --add-config min.insync.replicas=2")
    yield


# Disks and replicas.


@case("KafkaLogDirectoryOffline", "disks/diskOffline")
def failed_disk(lab):
    lab.cluster(f"log.dirs={lab.work}/1,{lab.work}/second", f"cordoned.log.dirs={lab.work}/1")
    yield
    undo = replace_with_file(lab.work / "second")
    create(lab, "t")
    yield
    lab.stop(1)
    undo()
    lab.restart(1)
    yield


@case("KafkaLogDamaged", "disks/logDamaged")
def damaged_only_replica(lab):
    lab.cluster()
    create(lab, "t")
    produce(lab, "t")
    yield
    with (lab.work / f"1/t-0/{0:020}.log").open("r+b") as segment:
        segment.write(bytes(20))
    lab.tool("cluster scrub --id 1", check=False)
    yield
    lab.tool("topics --delete --topic t --yes")
    yield


@case("quarantine/committedRecordsTruncated")
def truncated_records(lab):
    lab.cluster(brokers=(1, 2, 3))
    create(lab, "t", "2:3", "min.insync.replicas=1")
    yield
    lab.stop(3)
    produce(lab, "t", node=2)
    lab.stop(2)
    lab.restart(3)
    lab.tool("leader-election --election-type unclean --topic t --partition 0 --yes")
    lab.restart(2)
    yield
    lab.tool("cluster quarantine purge --yes")
    yield


@case("internal topics/tooFewReplicas", "redundancy/tooFewReplicas", "balance/leaderSkew")
def topics_on_one_broker(lab):
    lab.cluster(brokers=(1, 2))
    yield
    create(lab, "_schemas", "1", "cleanup.policy=compact")
    create(lab, "t", "1,1,1,1,1,1")
    yield
    lab.tool("reassign-partitions --topic _schemas --topic t --replication-factor 2 --execute --yes")
    until("the moves", lambda: "No partition" in lab.tool("reassign-partitions --list"))
    lab.tool("cluster rebalance --yes")
    yield


@case("KafkaBalancerInTrouble", "balance/balancerBlocked")
def nowhere_to_heal(lab):
    lab.cluster("balancer.mode=heal", "balancer.broker.failure.ms=1000", brokers=(1, 2))
    create(lab, "t", "1:2")
    yield
    lab.stop(2)
    yield
    lab.restart(2)
    yield


# Tiered storage.


def start_with_bucket(lab):
    """Starts a node with the topic t, whose first record is only in the bucket."""
    (lab.work / "bucket").mkdir()
    lab.cluster(
        "remote.log.manager.task.interval.ms=200",
        "log.retention.check.interval.ms=200",
        "log.initial.task.delay.ms=0",
        "remote.backup.interval.ms=200",
        "remote.backup.enable=true",
        "remote.log.storage.system.enable=true",
        f"rsm.config.storage.url=file://{lab.work}/bucket",
    )
    create(lab, "t", "1", "remote.storage.enable=true", "segment.ms=1", "local.retention.ms=1")
    until("an upload", lambda: produce(lab, "t") or not (lab.work / f"1/t-0/{0:020}.log").exists())


@case(
    "KafkaRemoteUnreadable",
    "KafkaBucketBehind",
    "KafkaBackupBehind",
    "bucket/remoteReadFailing",
    "bucket/tieringFailing",
    "bucket/backupBehind",
)
def lost_bucket(lab):
    start_with_bucket(lab)

    def read():
        client = lab.connect()
        client.fetch("t", 0)
        client.receive()
        client.close()

    yield
    undo = replace_with_file(lab.work / "bucket")
    create(lab, "new")
    produce(lab, "t")
    produce(lab, "t")
    yield read
    undo()
    yield read


@case("KafkaTieredPartitionRefused", "bucket/tieredPartitionRefused")
def broker_without_the_bucket(lab):
    start_with_bucket(lab)
    yield
    lab.stop(1)
    lab.configure(1, "remote.log.storage.system.enable=false", "remote.backup.enable=false")
    lab.start(1)
    yield
    lab.configure(1, "remote.log.storage.system.enable=true", "remote.backup.enable=true")
    lab.restart(1)
    yield


# Clients.


@case("KafkaRecordsRejected")
def record_without_a_key(lab):
    lab.cluster()
    create(lab, "t", "1", "cleanup.policy=compact")
    yield
    assert lab.connect().produce("t", batch()) != 0
    yield
    yield


@case("KafkaUserDenied")
def denied_producer(lab):
    lab.cluster(*ACLS)
    create(lab, "t")
    client = lab.connect()

    def ask_for_metadata():
        client.call(3, 1, one(string("t")))

    yield ask_for_metadata
    deny(lab, "Describe", "t")
    yield ask_for_metadata
    deny(lab, "Describe", "t", "remove")
    yield ask_for_metadata


@case("KafkaClientVersionRejected")
def old_consumer(lab):
    lab.cluster()
    yield
    yield lambda: lab.connect().call(1, 3, b"")
    yield


@case("KafkaLateTransaction", "KafkaGroupBlocked", "transactions/transactionHanging")
def hanging_transaction(lab):
    lab.cluster("transaction.partition.verification.enable=false", "transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000")
    create(lab, "t")
    commit(lab, 0)
    yield
    assert lab.connect().produce("t", batch(struct.pack(">qh", 4711, 0), age_ms=3_600_000), "x") == 0
    yield
    lab.tool("transactions abort --topic t --partition 0 --start-offset 0 --yes")
    yield


@case("KafkaGroupStuck")
def member_that_commits_nothing(lab):
    lab.cluster()
    create(lab, "t")
    commit(lab, 0)
    member = lab.connect()
    member.join("g")
    joined = member.receive()
    # After the generation and the protocol comes the leader's id, which is this member's.
    identity = string("g") + joined[2:6] + joined[9 : 11 + struct.unpack_from(">h", joined, 9)[0]]
    member.call(14, 0, identity + bytes(4))
    offsets = itertools.count(1)
    yield
    yield lambda: produce(lab, "t")
    yield lambda: member.call(8, 2, identity + struct.pack(">q", -1) + one(string("t") + one(struct.pack(">iq", 0, next(offsets)) + string(""))))


@case("KafkaGroupStopped", "KafkaGroupLosesRecords")
def stopped_consumer(lab):
    lab.cluster()
    create(lab, "t")
    for offset in range(1, 12):
        produce(lab, "t")
        commit(lab, offset)
        lab.scrape()
    yield
    for _ in range(2):
        produce(lab, "t")
    for _ in range(16):
        lab.scrape()
    lab.tool("delete-records --topic t --before-offset 12 --yes")
    yield
    commit(lab, 13)
    yield


@case("share groups/deadLettersBlocked")
def missing_dead_letter_queue(lab):
    lab.cluster("group.share.assignment.interval.ms=0")
    lab.tool("features upgrade --feature share.version=2 --yes")
    create(lab, "t")
    produce(lab, "t")
    lab.tool("configs --alter --group g --add-config share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.g --yes")
    yield
    lab.tool("console-share-consumer --topic t --group g --reject --max-messages 1")
    yield
    create(lab, "dlq.g", "1", "errors.deadletterqueue.group.enable=true")
    yield


# Services.


def start_services(lab):
    lab.service("connect", "connect", *WORKER)
    lab.service("registry", "schema-registry")
    lab.service("sql", "sql server")


def start_with_service(lab, name, *settings):
    """Starts a node that runs the service itself."""
    port = lab.free.pop()
    lab.cluster(f"ottla.services={name}=127.0.0.1:{port}", *settings)
    lab.targets[name] = (name, port)
    lab.ready(name)


def children(pid):
    return [int(child) for file in Path(f"/proc/{pid}/task").glob("*/children") for child in file.read_text().split()]


@case("KafkaServiceDown", "services/serviceSilent")
def frozen_service(lab):
    start_with_service(lab, "schema-registry")
    del lab.targets["schema-registry"]
    (service,) = children(lab.running[1].pid)
    yield
    os.kill(service, signal.SIGSTOP)
    yield
    os.kill(service, signal.SIGCONT)
    yield


@case("services/serviceAbsent")
def nodes_without_their_parent(lab):
    lab.port[1] = lab.free[0]
    lab.define("parent", "serve", "--nodes", 2, "--with", "schema-registry=0", "--data", "data", "--listen", lab.address())
    for node in (1, 2):
        lab.define(node, "serve", "--config", f"data/node-{node}/server.properties")
    lab.start("parent")
    yield
    lab.stop("parent")
    lab.start(1, 2)
    yield
    lab.stop(1, 2)
    lab.start("parent")
    yield


@case("KafkaConnectWorkerUnhealthy", "KafkaRegistryTopicUnreadable", "KafkaSqlDegraded")
def services_without_brokers(lab):
    lab.cluster()
    start_services(lab)
    yield
    lab.stop(1)
    yield
    lab.restart(1)
    yield


@case("KafkaRegistryNoLeader")
def no_eligible_registry(lab):
    lab.cluster()
    lab.service("registry", "schema-registry")
    yield
    lab.stop("registry")
    lab.configure("registry", "leader.eligibility=false")
    lab.start("registry")
    yield
    lab.configure("registry", "leader.eligibility=true")
    lab.restart("registry")
    yield


def start_query(lab, *settings):
    start_with_service(lab, "sql", *settings)
    create(lab, "t")
    sql(lab, "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON'); CREATE STREAM copied AS SELECT * FROM s;")
    lab.ready("sql")


def sql(lab, statements):
    lab.send("sql", "POST", "/ksql", {"ksql": statements})


@case("KafkaSqlQueryFailing", "queries/queryFailed")
def denied_query(lab):
    start_query(lab, *ACLS, "sql.ksql.query.retry.backoff.max.ms=2000")
    yield
    deny(lab, "Write", "COPIED")
    lab.tool("produce t", '{"n": 1}\n')
    yield
    deny(lab, "Write", "COPIED", "remove")
    yield


@case("KafkaSqlQuerySkipsRecords", "queries/queryDropsRecords")
def unreadable_record(lab):
    start_query(lab)
    yield
    yield lambda: produce(lab, "t")
    yield lambda: time.sleep(1)


@case("queries/queryPaused")
def paused_query(lab):
    start_query(lab)
    yield
    sql(lab, "PAUSE ALL;")
    yield
    sql(lab, "RESUME ALL;")
    yield


def put_connector(lab, config):
    lab.send("connect", "PUT", "/connectors/c/config", config)


def file_sink(file, **more):
    return {"connector.class": "FileStreamSink", "topics": "t", "file": str(file), **more}


@case("KafkaConnectTaskFailing", "connectors/connectorFailed")
def sink_without_its_directory(lab):
    start_with_service(lab, "connect", *(f"connect.{it}" for it in WORKER))
    create(lab, "t")
    yield
    put_connector(lab, file_sink(lab.work / "absent/file"))
    yield
    put_connector(lab, file_sink(lab.work / "file"))
    yield


@case("KafkaConnectConnectorFailed")
def connector_without_its_secret(lab):
    provider = "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider"
    lab.cluster()
    lab.service("connect", "connect", *WORKER, "config.providers=file", provider)
    create(lab, "t")
    secret = lab.work / "secret"
    secret.write_text(f"path={lab.work}/file\n")
    put_connector(lab, file_sink(f"${{file:{secret}:path}}"))
    yield
    away = secret.rename(lab.work / "away")
    lab.restart("connect")
    yield
    away.rename(secret)
    lab.restart("connect")
    yield


@case("KafkaConnectSinkStuck")
def sink_that_blocks(lab):
    lab.cluster()
    lab.service("connect", "connect", *WORKER)
    create(lab, "t")
    pipe = lab.work / "pipe"
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDWR)
    put_connector(lab, file_sink(pipe))
    yield
    # These are more than the pipe holds.
    lab.tool("produce t", ("x" * 1000 + "\n") * 2000)
    yield lambda: produce(lab, "t")
    lab.running["reader"] = subprocess.Popen(["cat"], stdin=reader, stdout=subprocess.DEVNULL)
    yield


@case("KafkaConnectSourceStuck")
def source_without_brokers(lab):
    lab.cluster()
    lab.service("connect", "connect", *WORKER)
    file = lab.work / "file"
    file.write_text("a\n")
    put_connector(lab, {"connector.class": "FileStreamSource", "topic": "t", "file": str(file)})
    until("a record", lambda: lab.tool("consume t --from-beginning", check=False))
    yield
    lab.stop(1)
    file.write_text("a\nb\n")
    yield
    lab.restart(1)
    yield


@case("KafkaConnectDataDiffers")
def skipped_record(lab):
    lab.cluster()
    lab.service("connect", "connect", *WORKER)
    create(lab, "t")
    put_connector(lab, file_sink(lab.work / "file", **{"value.converter": "JsonConverter", "errors.tolerance": "all"}))
    yield
    produce(lab, "t")
    yield
    lab.run(f"connect ledger c --clear --yes --url {lab.url('connect', '')}")
    yield


@case("KafkaConnectJavaWorkerDown")
def java_worker_that_exits(lab):
    home = Path(os.environ.get("KAFKA_JARS", Path.home() / ".cache/ottla-interop/kafka"))
    jars = max(home.glob("4.*"), default=None)
    if not jars or not shutil.which("java"):
        raise Unavailable("Java, and Kafka's jars from `.ci/run install`")
    (lab.work / "plugins").mkdir()
    lab.environment["KAFKA_HEAP_OPTS"] = "-Xmx256M -XX:+UseSerialGC -XX:TieredStopAtLevel=1"
    lab.cluster()
    lab.service("connect", "connect", *WORKER[:3], f"java.kafka.libs={jars}", "plugin.path=plugins", "plugin.discovery=service_load")

    def kill_java():
        for java in children(lab.running["connect"].pid):
            os.kill(java, signal.SIGKILL)

    until("the Java worker", lambda: "java_worker_up 1" in get(lab.url("connect", "/metrics"))[1])
    yield
    yield kill_java
    yield lambda: time.sleep(1)


# MirrorMaker. Node 1 is the source, and node 2 the target.


def start_mirror(lab, *configs_of_offset_syncs):
    lab.cluster(*ACLS)
    lab.cluster(*ACLS, voters=(2,), brokers=(2,), job="target")
    create(lab, OFFSET_SYNCS, "1", "cleanup.policy=compact", *configs_of_offset_syncs)
    create(lab, "t")
    produce(lab, "t")
    lab.targets["mirror"] = ("mirror", lab.free.pop())
    lab.configure(
        "mirror",
        f"clusters=A,B\nA.bootstrap.servers={lab.address(1)}\nB.bootstrap.servers={lab.address(2)}\nA->B.enabled=true",
        f"metrics.listener=127.0.0.1:{lab.targets['mirror'][1]}",
        *(f"{name}.interval.seconds=1" for name in ("refresh.topics", "refresh.groups", "emit.checkpoints")),
        *WORKER[:3],
    )
    lab.define("mirror", "mirror-maker", "mirror.properties")
    lab.restart("mirror")
    until("the copy", lambda: lab.tool("consume A.t --from-beginning", node=2, check=False))


@case("KafkaMirrorDown")
def stopped_mirror(lab):
    start_mirror(lab)
    yield
    lab.stop("mirror")
    yield
    lab.restart("mirror")
    yield


@case("KafkaMirrorFlowStopped")
def mirror_without_its_target(lab):
    start_mirror(lab)
    yield
    lab.stop(2)
    yield
    lab.restart(2)
    yield


@case("KafkaMirrorBehind", "KafkaConnectPartitionsHeld")
def denied_mirror(lab):
    start_mirror(lab)
    yield
    deny(lab, "Write", "A.t", node=2)
    produce(lab, "t")
    yield
    deny(lab, "Write", "A.t", "remove", node=2)
    yield


@case("KafkaMirrorLostRecords")
def records_deleted_before_their_copy(lab):
    start_mirror(lab)
    yield
    lab.stop("mirror")
    for _ in range(3):
        produce(lab, "t")
    lab.tool("delete-records --topic t --before-offset 3 --yes")
    lab.restart("mirror")
    yield
    yield


@case("KafkaMirrorTopicNotCopied")
def topic_that_the_target_refuses(lab):
    start_mirror(lab)
    yield
    lab.tool("acls --add --allow-principal User:ANONYMOUS --operation All --cluster", node=2)
    lab.tool("acls --add --deny-principal User:ANONYMOUS --operation Create --cluster", node=2)
    deny(lab, "Create", "A.new", node=2)
    create(lab, "new")
    yield
    deny(lab, "Create", "A.new", "remove", node=2)
    yield


@case("KafkaMirrorGroupBehind")
def group_without_offset_syncs(lab):
    # No offset sync fits into this topic.
    start_mirror(lab, "max.message.bytes=70")
    yield
    commit(lab, 1)
    yield
    lab.tool(f"configs --alter --topic {OFFSET_SYNCS} --delete-config max.message.bytes --yes")
    produce(lab, "t")
    commit(lab, 2)
    yield
