"""An installation of the chart or the manifest, in a new namespace under restricted Pod Security."""

import base64
import contextlib
import itertools
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import time
from pathlib import Path

from load import Load

ROOT = Path(os.environ["CHECKOUT"])
CHART = ROOT / "packaging/helm/ottla"
WORK = Path(os.environ["CLUSTER"])
NUMBERS = itertools.count(1)


def run(*words, stdin="", fails=False, with_stderr=False):
    """Returns standard output, or all output on request and of a command that must fail."""
    words = [str(word) for word in words]
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, check=False, timeout=900)
    said = done.stdout + done.stderr
    assert bool(done.returncode) == fails, f"{' '.join(words)}: exit {done.returncode}\n{said[-3000:]}"
    assert "violate PodSecurity" not in said, said
    return said if fails or with_stderr else done.stdout


def wait_for(what, condition, seconds=300):
    """Returns the first true result. A failed attempt counts as false."""
    end, error = time.time() + seconds, ""
    while time.time() < end:
        try:
            if result := condition():
                return result
        except (AssertionError, OSError) as failure:
            error = failure
        time.sleep(1)
    raise AssertionError(f"waited {seconds} s for {what} {error}")


def image_values(image):
    repository, tag = image.split(":")
    return {"repository": repository, "tag": tag}


class Namespace:
    """Has a StatefulSet "kafka"."""

    def __init__(self):
        self.name = f"test-{os.getpid()}-{next(NUMBERS)}"
        self.dir = WORK / self.name
        self.dir.mkdir()
        run("kubectl", "create", "namespace", self.name)
        labels = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
        run("kubectl", "label", "namespace", self.name, *labels)

    def kubectl(self, *words, **options):
        return run("kubectl", "-n", self.name, *words, **options)

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def ottla(self, *words, pod=1, **options):
        return self.kubectl("exec", "-i", f"kafka-{pod}", "--", "ottla", *words, **options)

    def pods(self):
        pods = {pod["metadata"]["name"]: pod for pod in self.get("pods")["items"]}
        return {int(name[6:]): pod for name, pod in pods.items() if re.fullmatch(r"kafka-\d+", name)}

    def uids(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def settle(self):
        """Waits until all pods are current and ready."""

        def is_settled():
            pods, state = self.pods().values(), self.get("statefulset/kafka")
            if state["status"].get("observedGeneration") != state["metadata"]["generation"]:
                return False
            return len(pods) == state["spec"]["replicas"] and all(
                "deletionTimestamp" not in pod["metadata"]
                and pod["metadata"]["labels"]["controller-revision-hash"] == state["status"]["updateRevision"]
                and any(it["type"] == "Ready" and it["status"] == "True" for it in pod["status"].get("conditions", []))
                for pod in pods
            )

        wait_for("ready pods", is_settled, 480)

    def processes(self, pod):
        """Returns the directories of a pod's ottla processes. This /proc has only the test's cluster."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                is_of_pod = pod["metadata"]["uid"] in (process / "cgroup").read_text()
                if is_of_pod and (process / "exe").readlink().name == "ottla":
                    found.append(process)
        return found

    def kill_all(self):
        processes = [process for pod in self.pods().values() for process in self.processes(pod)]
        assert len(processes) >= 3, processes
        for process in processes:
            os.kill(int(process.name), signal.SIGKILL)

    def restarts(self):
        return sum(it["restartCount"] for pod in self.pods().values() for it in pod["status"]["containerStatuses"])

    def peak_mib(self):
        """Returns the largest resident set that any process of a pod has had."""
        texts = [(process / "status").read_text() for pod in self.pods().values() for process in self.processes(pod)]
        return max(int(re.search(r"VmHWM:\s*(\d+)", text)[1]) for text in texts) // 1024

    def volume(self, index):
        return WORK / "volumes" / self.get(f"pvc/data-kafka-{index}")["spec"]["volumeName"]

    def lose_volume(self, index):
        old = self.volume(index)
        self.kubectl("delete", f"pvc/data-kafka-{index}", "--wait=false")
        self.kubectl("delete", f"pod/kafka-{index}", "--grace-period=1")
        wait_for("a new volume", lambda: self.get(f"pvc/data-kafka-{index}")["spec"].get("volumeName", old.name) != old.name)

    @contextlib.contextmanager
    def pod_down(self, index):
        """Stops a pod, and keeps its volume from mounting."""
        volume = self.volume(index)
        # A mount follows its directory, so the pod still stops cleanly.
        away = volume.rename(volume.with_suffix(".away"))
        try:
            self.kubectl("delete", f"pod/kafka-{index}")
            yield
        finally:
            away.rename(volume)
        # The kubelet would retry only after a long backoff.
        self.kubectl("delete", f"pod/kafka-{index}", "--ignore-not-found")

    def diagnose(self):
        commands = [["get", "pods", "-o", "wide"], ["get", "events", "--field-selector", "type=Warning"]]
        commands += [["logs", pod["metadata"]["name"], "--tail=25"] for pod in self.get("pods")["items"]]
        for words in commands:
            print("---", *words, flush=True)
            subprocess.run(["kubectl", "-n", self.name, *words], check=False)

    def remove(self):
        self.kubectl("delete", "statefulsets,jobs", "--all", "--wait=false")
        self.kubectl("delete", "pods", "--all", "--grace-period=1")
        self.kubectl("delete", "services", "--all")


class Release(Namespace):
    def __init__(self, **values):
        super().__init__()
        resources = {"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"memory": "256Mi"}}
        self.values = {"image": image_values(os.environ["IMAGE"]), "resources": resources} | values
        self.notes, self._load = "", None

    def helm(self, *words, **options):
        return run("helm", "-n", self.name, *words, **options)

    def upgrade(self, fails=False, **values):
        """Installs or upgrades the release with these further values."""
        words = ["upgrade", "--install", "kafka", CHART, "--values", "-", "--timeout", "10m"]
        self.notes = self.helm(*words, stdin=json.dumps(self.values | values), fails=fails, with_stderr=True)
        if not fails:
            self.values |= values
            self.settle()

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get(f"secret/{name}")["data"].items()}

    def set_secret(self, name, data):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(secret))

    def identity(self):
        return [self.secret(f"kafka-{name}") for name in ("cluster", "ca", "user-admin")]

    def client_file(self, user):
        path = self.dir / f"{user}.properties"
        path.write_text(self.secret(f"kafka-user-{user}")["client.properties"])
        return path

    def tls(self):
        return ssl.create_default_context(cadata=self.secret("kafka-user-admin")["ca.crt"])

    def host(self, index):
        return f"kafka-{index}.{self.name}.svc"

    def expect_certificate(self, secret, ports):
        """Waits until these ports of all pods present the certificate of this secret."""
        wanted, tls = ssl.PEM_cert_to_DER_cert(self.secret(secret)["tls.crt"]), self.tls()

        def presents(index, address, port):
            with (
                socket.create_connection((address, port), 10) as plain,
                tls.wrap_socket(plain, server_hostname=self.host(index)) as secured,
            ):
                return secured.getpeercert(binary_form=True) == wanted

        for (index, pod), port in itertools.product(self.pods().items(), ports):
            place = (index, pod["status"]["podIP"], port)
            wait_for(f"the new certificate at {place}", lambda place=place: presents(*place))

    @property
    def load(self):
        if not self._load:
            config = {"bootstrap.servers": f"kafka.{self.name}.svc:9092"}
            if self.values.get("secure", True):
                admin = self.secret("kafka-user-admin")
                config |= {"security.protocol": "SASL_SSL", "ssl.ca.pem": admin["ca.crt"]}
                config |= {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": admin["password"]}
            self._load = Load(config, min(3, self.values.get("replicas", 3)))
        return self._load

    def run_notes(self):
        """Runs the notes' commands, except port-forward. Returns their output."""
        lines = [line for line in self.notes.split("NOTES:")[1].splitlines() if line.startswith("  ")]
        script = "\n".join(line for line in lines if "port-forward" not in line)
        return run("bash", "-eo", "pipefail", "-c", f"cd {self.dir}\n{script}")
