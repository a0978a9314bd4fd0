"""Validates packaging/kubernetes/kafka.yml, and runs its pods as processes. No Kubernetes runs."""

import json
import re
import urllib.request
from pathlib import Path

from harness import ROOT, sh, wait_for
from machines import Load, Machine, environment

MANIFEST = Path(ROOT, "packaging/kubernetes/kafka.yml")
#: The oldest release that the manifest names, and the newest that the validator knows.
RELEASES = ("1.32", "1.37")
NAMESPACE = "shop"

# The validator's own command succeeds for a kind that it does not know, and this function does not.
READ = """
import json, sys, kubernetes_validate, yaml
objects = list(yaml.safe_load_all(sys.stdin))
for release in sys.argv[1:]:
    for it in objects:
        kubernetes_validate.validate(it, release, strict=True)
print(json.dumps(objects))
"""


def read(suite, text, *releases):
    """Returns the objects of a manifest, which must be valid in these releases."""
    return json.loads(sh(suite.python(), "-I", "-c", READ, *releases, input=text.encode()))


def schemas(suite):
    text = MANIFEST.read_text()
    read(suite, text, *RELEASES)
    try:
        read(suite, text.replace("readinessProbe", "readynessProbe"), RELEASES[0])
    except AssertionError:
        return
    raise AssertionError("the validator accepts a misspelled field")


class Pods:
    """Does for the StatefulSet what Kubernetes and the scripts of the image would."""

    def __init__(self, suite):
        self.suite, self.folder = suite, suite.folder("kubernetes")
        objects = {
            (it["kind"], it["metadata"]["name"]): it for it in read(suite, MANIFEST.read_text())
        }
        spec = objects["StatefulSet", "kafka"]["spec"]
        service = objects["Service", spec["serviceName"]]["spec"]
        # Otherwise the pods would wait for each other, which processes on loopback cannot show.
        assert service["publishNotReadyAddresses"] and spec["podManagementPolicy"] == "Parallel"
        assert service["selector"].items() <= spec["template"]["metadata"]["labels"].items()
        self.host = re.compile(rf"kafka-(\d)\.{spec['serviceName']}\.{NAMESPACE}\.svc:(\d+)")
        (self.container,) = spec["template"]["spec"]["containers"]
        self.all = [Machine(suite, f"{self.folder}/kafka-{at}") for at in range(spec["replicas"])]

    def variables(self, ordinal):
        fields = {
            "metadata.name": f"kafka-{ordinal}",
            "metadata.namespace": NAMESPACE,
            "metadata.labels['apps.kubernetes.io/pod-index']": str(ordinal),
        }
        values = {}
        for it in self.container["env"]:
            value = (
                it["value"] if "value" in it else fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
            )
            values[it["name"]] = re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], value)
        return {name: self.local(value, self.all[ordinal]) for name, value in values.items()}

    def local(self, value, pod):
        (volume,) = self.container["volumeMounts"]
        value = self.host.sub(lambda it: self.all[int(it[1])].address(it[2]), value)
        return pod.with_local_listeners(value).replace(volume["mountPath"], f"{pod.dir}/volume")

    def start(self, ordinal):
        pod, ottla = self.all[ordinal], self.suite.tool("ottla")
        Path(pod.dir, "volume/lost+found").mkdir(parents=True, exist_ok=True)
        env = {**environment(self.suite), **self.variables(ordinal)}
        defaults, file = f"{ROOT}/packaging/image/server.properties", Path(pod.dir, "properties")
        file.write_text(sh(ottla, "environment", defaults, f"{pod.dir}/not-mounted", env=env))
        pod.launch([ottla, "container", "launch", str(file)], env)

    def passes(self, pod, probe):
        assert pod.process.poll() is None, f"a pod has ended\n{pod.said()[-1500:]}"
        get = self.container[probe]["httpGet"]
        port = next(
            it["containerPort"] for it in self.container["ports"] if it["name"] == get["port"]
        )
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            opener.open(f"http://{pod.address(port)}{get['path']}", timeout=5).close()
        except OSError:
            return False
        return True

    def wait_until_ready(self):
        wait_for(lambda: all(self.passes(pod, "readinessProbe") for pod in self.all), "ready pods")


def processes(suite):
    pods = Pods(suite)
    pods.start(0)
    wait_for(lambda: pods.passes(pods.all[0], "livenessProbe"), "a pod that lives alone")
    assert not pods.passes(pods.all[0], "readinessProbe"), "a pod is ready without a quorum"
    pods.start(1)
    pods.start(2)
    pods.wait_until_ready()
    load = Load(suite, pods.folder, ",".join(pod.address(9092) for pod in pods.all))
    for ordinal in (2, 1, 0):
        pods.all[ordinal].stop()
        pods.start(ordinal)
        pods.wait_until_ready()
        load.goes_on()
    load.check()
    for pod in pods.all:
        pod.process.kill()


def kubernetes_manifest(suite):
    suite.test("kubernetes-schemas", lambda: schemas(suite))
    suite.test("kubernetes-pods-as-processes", lambda: processes(suite))
