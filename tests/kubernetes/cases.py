"""The cases of tests/kubernetes/run, which starts this file beside the cluster."""

import base64
import json
import os
import shutil
import subprocess
import sys
import time
import traceback
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from load import TOPIC, Load
from release import CHART, ROOT, WORK, Namespace, Release, image_values, run, wait_for

#: In a planned restart, no write may wait longer.
MAX_WAIT = 2
MACHINE = "10.200.0.11"
ALICE = {"name": "alice", "acls": ["produce,consume topic shop- group shop- --prefixed"]}
ORDERS = {"name": "shop-orders", "partitions": 3}


class Skip(Exception):
    pass


class Site:
    """Has one installation at a time. Consecutive cases share the default one."""

    def __init__(self):
        self.current, self.is_default = None, False

    def use(self, namespace):
        self.clear()
        self.current = namespace
        return namespace

    def default(self):
        if not self.is_default:
            self.use(Release(users=[ALICE], topics=[ORDERS])).upgrade()
            self.is_default = True
        return self.current

    def clear(self):
        if self.current:
            self.current.remove()
        self.current, self.is_default = None, False


def need(*programs):
    for program in programs:
        if not shutil.which(program):
            raise Skip(f"{program} is not installed")


# Procedures for both the chart and the manifest


def replace_all_pods(kafka, load, what, action):
    old = kafka.uids()
    with load.during(what, MAX_WAIT):
        action()
        kafka.settle()
    assert not kafka.uids() & old, "a pod was not replaced"


def roll(kafka, load):
    replace_all_pods(kafka, load, "rollout", lambda: kafka.kubectl("rollout", "restart", "statefulset/kafka"))


def evict(kafka, load):
    def each_pod():
        for pod in ("kafka-2", "kafka-1", "kafka-0"):
            eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
            words = ["create", "--raw", f"/api/v1/namespaces/{kafka.name}/pods/{pod}/eviction", "-f", "-"]
            wait_for(f"the eviction of {pod}", lambda words=words, body=eviction: kafka.kubectl(*words, stdin=body))

    replace_all_pods(kafka, load, "evictions", each_pod)


def roll_while_a_pod_is_down(kafka, load):
    def action():
        with kafka.pod_down(0):
            last = kafka.pods()[2]
            kafka.kubectl("rollout", "restart", "statefulset/kafka")
            wait_for("the hook", lambda: "/can-stop: waiting" in kafka.kubectl("logs", "kafka-2"))
            # This is longer than Kubernetes' default grace period, and than usual HTTP timeouts.
            time.sleep(65)
            assert kafka.processes(last), "the rollout has stopped a second pod"

    replace_all_pods(kafka, load, "blocked rollout", action)


# The cases


def install(site):
    kafka = site.default()
    assert "hello" in kafka.run_notes()
    kafka.helm("test", "kafka")
    assert len({pod["spec"]["nodeName"] for pod in kafka.pods().values()}) == 3
    assert "Read-only" in kafka.kubectl("exec", "kafka-0", "--", "touch", "/home/appuser/x", fails=True)

    assert "alice" in run("ottla", "users", "--command-config", kafka.dir / "admin.properties")
    alice = ["--command-config", kafka.client_file("alice")]
    run("ottla", "produce", "shop-orders", *alice, stdin="lamp\n")
    assert "lamp" in run("ottla", "consume", "shop-orders", *alice)
    assert "User:alice" in run("ottla", "produce", "first", *alice, stdin="x\n", fails=True)
    wrong = kafka.dir / "wrong.properties"
    wrong.write_text(alice[1].read_text().replace('password="', 'password="x'))
    assert "uthentication" in run("ottla", "topics", "--command-config", wrong, fails=True)
    assert "TLS" in run("ottla", "topics", "-b", f"kafka.{kafka.name}.svc", fails=True)


def restart(site):
    kafka = site.default()
    roll(kafka, kafka.load)


def upgrade(site):
    kafka = site.default()
    identity, image = kafka.identity(), os.environ["IMAGE"].replace(":local", ":next")
    values = {"image": image_values(image), "config": {"log.retention.hours": 99}}
    replace_all_pods(kafka, kafka.load, "upgrade", lambda: kafka.upgrade(**values))
    assert kafka.identity() == identity
    assert {pod["spec"]["containers"][0]["image"] for pod in kafka.pods().values()} == {image}
    assert "log.retention.hours=99" in kafka.ottla("configs", "--describe", "--broker", "1", "--all")

    kafka.upgrade(replicas=1, fails=True)
    assert "replicas cannot change" in kafka.kubectl("logs", "job/kafka-prepare")


def evictions(site):
    kafka = site.default()
    evict(kafka, kafka.load)


def blocked_rollout(site):
    kafka = site.default()
    roll_while_a_pod_is_down(kafka, kafka.load)


def lost_volume(site):
    kafka = site.default()
    with kafka.load.during("lost volume"):
        kafka.lose_volume(0)
        kafka.settle()
    # The pod has its vote and its replicas again, or no other could stop.
    kafka.ottla("health", "--can-stop", "1", "--wait", "2m")


def crash(site):
    kafka = site.default()
    with kafka.load.during("crash"):
        time.sleep(3)
        kafka.kill_all()
        kafka.lose_volume(2)
        wait_for("the cluster", lambda: kafka.ottla("health", "--can-stop", "0", "--wait", "1m"))
        kafka.settle()


def renewal(site):
    kafka = site.default()

    def login(password):
        path = kafka.dir / "bob.properties"
        path.write_text(template.replace("first", password))
        return ["ottla", "topics", "--command-config", path]

    old, pods = kafka.secret("kafka-tls"), kafka.uids()
    kafka.set_secret("bob", {"password": "first\n"})
    with kafka.load.during("renewal", MAX_WAIT):
        kafka.upgrade(users=[ALICE, {"name": "bob", "existingSecret": "bob"}])
        assert kafka.secret("kafka-tls")["tls.crt"] != old["tls.crt"]
        kafka.expect_certificate("kafka-tls", [9092, 9093, 9404])
    assert kafka.uids() == pods, "a pod has restarted"
    template = kafka.client_file("bob").read_text()
    run(*login("first"))

    # An upgrade keeps a password that was changed in the cluster, and applies a changed secret.
    kafka.ottla("users", "password", "bob", "--password-file", "/dev/stdin", "--yes", stdin="second")
    kafka.upgrade()
    run(*login("second"))
    kafka.set_secret("bob", {"password": "third"})
    kafka.upgrade()
    wait_for("the new password", lambda: run(*login("third")) is not None)
    run(*login("second"), fails=True)


def scaling(site):
    kafka = site.default()

    def replicas():
        topics = json.loads(kafka.ottla("topics", "--describe", "--output", "json"))
        return {(it["topic"], part["partition"]): part["replicas"] for it in topics for part in it["partitions"]}

    pods = kafka.uids()
    with kafka.load.during("3 to 5"):
        kafka.upgrade(replicas=5)
        kafka.ottla("cluster", "add-broker", "--id", "3,4", "--yes")
    before = replicas()
    assert {broker for (topic, _), brokers in before.items() if topic == TOPIC for broker in brokers} & {3, 4}

    kafka.ottla("topics", "create", "wide", "--replication-factor", "4")
    kafka.upgrade(replicas=3, fails=True)
    assert "cannot have 4 replicas" in kafka.kubectl("logs", "job/kafka-prepare")
    assert len(kafka.pods()) == 5
    kafka.ottla("topics", "delete", "wide", "--yes")

    with kafka.load.during("5 to 3"):
        kafka.upgrade(replicas=3)
    after = replicas()
    assert all(sorted(after[partition]) == [0, 1, 2] for partition in before), after
    assert kafka.uids() == pods, "a pod has restarted"
    # A broker that is still registered would be reported as down.
    kafka.ottla("health", "--wait", "2m")


def rollback(site):
    kafka = site.default()
    with kafka.load.during("rollback from 4 to 3"):
        kafka.helm("upgrade", "kafka", CHART, "--reuse-values", "--set", "replicas=4")
        kafka.ottla("cluster", "add-broker", "--id", "3", "--yes")
        kafka.helm("rollback", "kafka")
        kafka.settle()
    assert len(kafka.pods()) == 3
    kafka.ottla("health", "--wait", "2m")


def stop_all(site):
    kafka = site.default()

    def timed(what, *words):
        began = time.time()
        # The grace period is over an hour.
        kafka.kubectl(*words, "--timeout=120s")
        print(f"        {what}: {time.time() - began:.0f} s", flush=True)

    with kafka.load.during("all pods deleted"):
        timed("deleting all pods", "delete", "pod", "kafka-0", "kafka-1", "kafka-2")
        kafka.settle()
        with kafka.pod_down(0):
            timed("deleting the other two", "delete", "pod", "kafka-1", "kafka-2")
        kafka.settle()


def reinstall(site):
    kafka = site.default()
    identity = kafka.identity()
    with kafka.load.during("before the uninstallation"):
        time.sleep(1)
    began = time.time()
    kafka.helm("uninstall", "kafka")
    wait_for("the end of the pods", lambda: not kafka.pods(), 120)
    print(f"        uninstalling: {time.time() - began:.0f} s", flush=True)

    kafka.upgrade()
    assert kafka.identity() == identity
    kafka.load.expect_stored()


def outside(site):
    need("java", "mvn")
    kafka = site.default()
    with kafka.load.during("adding the listener", MAX_WAIT):
        kafka.upgrade(external={"type": "NodePort", "host": MACHINE})

    # The Java client has no name service, so it cannot use the addresses within Kubernetes.
    (kafka.dir / "hosts").write_text(f"127.0.0.1 localhost {os.uname().nodename}\n")
    java = ["env", f"JAVA_TOOL_OPTIONS=-Djdk.net.hosts.file={kafka.dir}/hosts", ROOT / "tests/interop/kafka"]
    words = ["--bootstrap-server", f"{MACHINE}:30090", "--command-config", kafka.client_file("alice")]
    words += ["--topic", "shop-orders"]
    records = [f"java-{number}" for number in range(100)]
    run(*java, "console-producer", *words, stdin="\n".join(records) + "\n")
    read = run(*java, "console-consumer", *words, "--group", "shop-java", "--from-beginning", "--timeout-ms", "30000")
    assert set(records) <= set(read.split()), read


def late_start(site):
    kafka = site.use(Release())
    run("kubectl", "cordon", "node-3")
    with ThreadPoolExecutor() as pool:
        try:
            installing = pool.submit(kafka.upgrade)
            wait_for("two pods", lambda: sum(pod["status"]["phase"] == "Running" for pod in kafka.pods().values()) == 2)
            # This is longer than a node outside a container waits for its quorum.
            time.sleep(70)
            assert not installing.done(), "the cluster has started without its third voter"
        finally:
            run("kubectl", "uncordon", "node-3")
        installing.result()

    # A user can end a pod's wait.
    with kafka.pod_down(0):
        kafka.kubectl("delete", "pod/kafka-2", "--wait=false")
        wait_for("the hook", lambda: "/can-stop: waiting" in kafka.kubectl("logs", "kafka-2"))
        waiting = kafka.pods()[2]["metadata"]["uid"]
        kafka.kubectl("exec", "kafka-2", "--", "kill", "1")
        wait_for("the end of the pod", lambda: waiting not in kafka.uids(), 120)
    kafka.settle()


def own_certificate(kafka):
    """Puts a certificate as cert-manager's into the secret "own": RSA, no subject, no localhost."""
    ca, key, certificate = (kafka.dir / name for name in ("ca", "tls.key", "tls.crt"))
    new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "90"]
    if not ca.exists():
        usage = "keyUsage=critical,keyCertSign"
        run(*new, "-subj", "/CN=own CA", "-addext", usage, "-keyout", f"{ca}.key", "-out", ca)
    names = ",".join(f"DNS:{host}" for host in [f"kafka.{kafka.name}.svc", *map(kafka.host, range(3))])
    new += ["-addext", f"subjectAltName=critical,{names}", "-addext", "basicConstraints=CA:FALSE"]
    new += ["-addext", "extendedKeyUsage=serverAuth"]
    run(*new, "-subj", "/", "-CA", ca, "-CAkey", f"{ca}.key", "-keyout", key, "-out", certificate)
    kafka.set_secret("own", {"ca.crt": ca.read_text(), "tls.key": key.read_text(), "tls.crt": certificate.read_text()})


def services(site):
    need("node", "chromium")
    kafka = site.use(Release(zones=True, tls={"existingSecret": "own"}, networkPolicy={"enabled": True}))
    own_certificate(kafka)
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "bucket"}}
    claim["spec"] = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    kafka.kubectl("apply", "-f", "-", stdin=json.dumps(claim))
    kafka.upgrade(
        services={"schemaRegistry": True, "connect": True, "sql": True, "ui": True},
        topics=[ORDERS],
        bucket={"url": "file:///bucket/prod"},
        extraVolumes=[{"name": "bucket", "persistentVolumeClaim": {"claimName": "bucket"}}],
        extraVolumeMounts=[{"name": "bucket", "mountPath": "/bucket"}],
    )
    password = kafka.secret("kafka-user-admin")["password"]
    opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=kafka.tls()))

    def request(index, port, path, body=None, method=None):
        headers = {"Authorization": "Basic " + base64.b64encode(f"admin:{password}".encode()).decode()}
        headers["Content-Type"] = "application/json"
        url, data = f"https://{kafka.host(index)}:{port}/{path}", body and json.dumps(body).encode()

        def attempt():
            with opener.open(urllib.request.Request(url, data, headers, method=method), timeout=30) as response:
                return response.read().decode()

        return wait_for(url, attempt)

    # Each pod takes writes, although only one leads the registry, and one Connect.
    for index in range(3):
        request(index, 8081, f"subjects/s{index}/versions", {"schema": '"string"'})
        source = {"connector.class": "FileStreamSource", "file": "/etc/passwd", "topic": f"lines-{index}"}
        request(index, 8083, f"connectors/c{index}/config", source, "PUT")
        stream = f"CREATE STREAM IF NOT EXISTS s{index} (line STRING) WITH (KAFKA_TOPIC='shop-orders', VALUE_FORMAT='KAFKA');"
        request(index, 8088, "ksql", {"ksql": stream})
    wait_for("the connector's records", lambda: "appuser" in kafka.ottla("consume", "lines-2"))
    assert "c2" in kafka.ottla("connect", "status")
    assert "s2" in kafka.ottla("schemas", "list")

    url = f"https://{kafka.host(0)}:8080"
    browser = ["env", f"CHROMIUM={shutil.which('chromium')}", f"CONSOLE={url}", f"PASSWORD={password}"]
    run(*browser, "node", ROOT / "tests/kubernetes/login.mjs")

    endpoints = kafka.ottla("cluster", "list-endpoints")
    assert all(f"zone-{number}" in endpoints for number in (1, 2, 3)), endpoints
    bucket = WORK / "volumes" / kafka.get("pvc/bucket")["spec"]["volumeName"]
    wait_for("a backup", lambda: any(bucket.glob("prod/ottla/backup/*")))

    own_certificate(kafka)
    kafka.expect_certificate("own", [9092, 8080, 8081, 8083, 8088])
    roll(kafka, kafka.load)
    kafka.helm("test", "kafka")


def single(site):
    kafka = site.use(Release(replicas=1, secure=False, topics=[ORDERS]))
    kafka.upgrade()
    assert "hello" in kafka.run_notes()
    with kafka.load.during("restart"):
        kafka.kubectl("delete", "pod/kafka-0", "--timeout=120s")
        kafka.settle()
    words = ["--topic", "first", "--group", "g", "--from-beginning", "--max-messages", "1", "--timeout-ms", "60000"]
    assert "hello" in kafka.ottla("console-consumer", *words, pod=0)
    kafka.helm("test", "kafka")


def short_lived_ca(site):
    kafka = site.use(Release(replicas=1, tls={"existingSecret": "own"}))
    own_certificate(kafka)
    kafka.upgrade()
    assert "the CA lasts only 90 days" in kafka.notes, kafka.notes


def mistakes(site):
    reader = {"name": "reader", "acls": ["consume topic '*' group \"*\""]}
    kafka = site.use(Release(replicas=1, users=[reader], topics=[ORDERS]))

    def refused(job, cause, **values):
        kafka.upgrade(fails=True, **values)
        assert cause in kafka.kubectl("logs", f"job/kafka-{job}")

    def state():
        return kafka.uids(), kafka.get("configmap/kafka")["data"]

    kafka.upgrade()
    kafka.ottla("produce", "shop-orders", pod=0, stdin="lamp\n")
    assert "lamp" in run("ottla", "consume", "shop-orders", "--command-config", kafka.client_file("reader"))

    before = state()
    refused("prepare", "Invalid value 3d", config={"log.retention.hours": "3d"})
    refused("prepare", "secure cannot change", secure=False, users=[])
    assert state() == before

    # The first revision has fewer partitions, which no topic can return to.
    kafka.upgrade(topics=[ORDERS | {"partitions": 4}])
    kafka.helm("rollback", "kafka", "1")
    [topic] = json.loads(kafka.ottla("topics", "--describe", "--topic", "shop-orders", "--output", "json", pod=0))
    assert len(topic["partitions"]) == 4

    kafka.helm("uninstall", "kafka")
    wait_for("the end of the pod", lambda: not kafka.pods(), 120)
    cluster_id = kafka.secret("kafka-cluster")["cluster-id"]
    kafka.kubectl("delete", "secret/kafka-cluster")
    refused("finish", f"has the id {cluster_id}, but the secret kafka-cluster")


def manifest(site):
    kafka = site.use(Namespace())

    def apply(path, image):
        kafka.kubectl("apply", "-f", "-", stdin=path.read_text().replace("registry.invalid/ottla", image))
        kafka.settle()

    earlier = "registry.invalid/earlier:local" if os.environ.get("EARLIER_ROOTFS") else os.environ["IMAGE"]
    apply(ROOT / "tests/kubernetes/kafka-0.3.0.yml", earlier)
    load = Load({"bootstrap.servers": f"kafka.{kafka.name}.svc:9092"})
    # The old pods still have addresses that a DNS cache outlives, so writes may wait.
    with load.during("over 0.3.0"):
        apply(ROOT / "packaging/kubernetes/kafka.yml", os.environ["IMAGE"])
    for procedure in (roll, evict, roll_while_a_pod_is_down):
        procedure(kafka, load)


def main():
    for proxy in ("http_proxy", "https_proxy", "JAVA_TOOL_OPTIONS"):
        os.environ.pop(proxy, None)
    os.environ["XDG_CONFIG_HOME"] = str(WORK / "config")
    site, failed = Site(), []
    for name in sys.argv[1:]:
        began = time.time()
        try:
            globals()[name.replace("-", "_")](site)
            # Only the crash may have restarted a container. The memory limit would too.
            assert name == "crash" or site.current.restarts() == 0, "a container has exited"
            print(f"ok      {name} {time.time() - began:.0f} s, at most {site.current.peak_mib()} MiB resident", flush=True)
            if name == "crash":
                site.current.kubectl("delete", "pod", "kafka-0", "kafka-1", "kafka-2")
                site.current.settle()
        except Skip as reason:
            print(f"SKIP    {name}: {reason}", flush=True)
        except (AssertionError, OSError, subprocess.SubprocessError):
            traceback.print_exc()
            print(f"FAILED  {name}", flush=True)
            failed.append(name)
            site.current.diagnose()
            site.clear()
    sys.exit(f"failed: {' '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
