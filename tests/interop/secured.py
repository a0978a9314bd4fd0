"""What the security tests share: keys made by openssl and keytool, an identity provider, and secured nodes of either kind. All of it is on loopback."""
import base64, contextlib, dataclasses, http.server, json, os, signal, subprocess, tempfile, threading, time
from pathlib import Path

from harness import KAFKA, Broker, free_port, made_once, sh

PACKAGE = "org.apache.kafka.common.security"
SCRAM = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
MODULES = {"PLAIN": "plain.PlainLoginModule", **dict.fromkeys(SCRAM, "scram.ScramLoginModule"), "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule"}
# MUTUAL wants a client certificate, and on BRIEF a login lasts for SESSION_MS.
LISTENERS = {"SASL_PLAINTEXT": "SASL_PLAINTEXT", "SASL_SSL": "SASL_SSL", "SSL": "SSL", "MUTUAL": "SSL", "BRIEF": "SASL_SSL"}
SESSION_MS = 2000
STORE_PASSWORD = "store-secret"


def password_of(user):
    return f"{user}-secret"


def jaas(mechanism, **options):
    return " ".join([f"{PACKAGE}.{MODULES[mechanism]} required", *(f'{name}="{value}"' for name, value in options.items())]) + ";"


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def properties_file(folder, properties):
    with tempfile.NamedTemporaryFile("w", dir=folder, suffix=".properties", delete=False) as out:
        out.writelines(f"{name}={value}\n" for name, value in properties.items())
    return out.name


def eventually(action):
    """Repeats an action until it succeeds, because a change of users or ACLs takes a moment to reach a broker."""
    end = time.time() + 90
    while time.time() < end:
        with contextlib.suppress(AssertionError):
            return action()
        time.sleep(0.5)
    return action()


class Keys:
    """A CA, and certificates for `node` and `alice`. Each is in NAME.pem, NAME.pkcs12 and NAME.jks."""

    def __init__(self, folder):
        self.folder = folder
        self.run("openssl req -x509 -days 90 -newkey rsa:2048 -nodes -subj /CN=ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem")
        for kind in ("jks", "pkcs12"):
            self.run(f"keytool -importcert -noprompt -file ca.pem -keystore ca.{kind} -storetype {kind} -storepass {STORE_PASSWORD}")
        for name, algorithm in (("node", "rsa:2048"), ("alice", "ec -pkeyopt ec_paramgen_curve:P-256")):
            self.run(f"openssl req -x509 -CA ca.pem -CAkey ca.key -newkey {algorithm} -nodes -subj /O=Example/CN={name} -keyout {name}.key -out {name}.crt "
                     "-days 90 -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost")
            (folder / f"{name}.pem").write_text((folder / f"{name}.key").read_text() + (folder / f"{name}.crt").read_text())
            self.run(f"openssl pkcs12 -export -in {name}.pem -out {name}.pkcs12 -passout pass:{STORE_PASSWORD}")
            self.run(f"keytool -importkeystore -srckeystore {name}.pkcs12 -srcstorepass {STORE_PASSWORD} "
                     f"-destkeystore {name}.jks -deststoretype jks -deststorepass {STORE_PASSWORD}")
        for path in folder.iterdir():
            path.chmod(0o600)

    def run(self, line):
        sh(*line.split(), cwd=self.folder)

    def path(self, name, kind="PEM"):
        return str(self.folder / f"{name}.{kind.lower()}")

    def store(self, role, name, kind):
        """Returns the properties of a keystore or a truststore."""
        password = {} if kind == "PEM" else {f"ssl.{role}.password": STORE_PASSWORD}
        return {f"ssl.{role}.type": kind, f"ssl.{role}.location": self.path(name, kind), **password}


class IdentityProvider(http.server.ThreadingHTTPServer):
    """Serves its key set on GET, and a signed token for client credentials on POST. A wrong password gets a token that another key has signed."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.answer({"keys": [self.server.public_key]})

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            user, password = base64.b64decode(self.headers["Authorization"].split()[1]).decode().split(":")
            self.answer({"access_token": self.server.token(user, password), "token_type": "Bearer", "expires_in": 3600})

        def answer(self, document):
            body = json.dumps(document).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.key, self.other_key, self.url = folder / "provider.key", folder / "other.key", f"http://127.0.0.1:{self.server_port}/"
        for key in (self.key, self.other_key):
            sh("openssl", "genrsa", "-out", key, "2048")
        modulus = bytes.fromhex(sh("openssl", "rsa", "-in", self.key, "-noout", "-modulus").split("=")[1])
        self.public_key = {"kty": "RSA", "kid": "one", "use": "sig", "alg": "RS256", "n": base64url(modulus), "e": "AQAB"}
        self.java_environment = {**os.environ, "JDK_JAVA_OPTIONS": f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={self.url}"}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def token(self, user, password):
        now = int(time.time())
        parts = [{"alg": "RS256", "kid": "one"}, {"sub": user, "aud": "kafka", "iss": self.url, "iat": now, "exp": now + 3600}]
        text = ".".join(base64url(json.dumps(part).encode()) for part in parts)
        key = self.key if password == password_of(user) else self.other_key
        signature = sh("openssl", "dgst", "-sha256", "-hex", "-sign", key, input=text.encode()).split()[-1]
        return f"{text}.{base64url(bytes.fromhex(signature))}"


@made_once
def authorities(suite):
    """Returns the keys and the identity provider of this run."""
    suite.need("openssl", "keytool")
    folder = Path(tempfile.mkdtemp(prefix="keys-", dir=suite.work))
    return Keys(folder), IdentityProvider(folder)


@dataclasses.dataclass
class Login:
    """One way to connect. Without a mechanism, a user other than ANONYMOUS shows a certificate."""
    listener: str
    mechanism: str = ""
    user: str = "alice"
    password: str = ""
    is_token: bool = False
    stores: str = "PEM"

    def __post_init__(self):
        self.password = self.password or password_of(self.user)
        self.protocol = LISTENERS[self.listener]
        self.has_certificate = not self.mechanism and self.user != "ANONYMOUS"
        self.name = "-".join(filter(None, [self.listener, self.mechanism, "token" if self.is_token else self.user, self.stores]))


ADMIN = Login("SASL_PLAINTEXT", "PLAIN", "admin")


class Node(Broker):
    """A broker and controller with an authorizer and all LISTENERS; `kind` is "ottla" or "apache". It is killed at the end of a `with` block."""

    def __init__(self, suite, kind, name, id=1):
        self.kind, self.id, self.process = kind, id, None
        self.keys, self.provider = authorities(suite)
        self.folder = Path(suite.folder(f"security-{name}-{kind}"))
        self.folder.mkdir()
        self.ports = {listener: free_port() for listener in LISTENERS}
        self.ports["CONTROLLER"] = self.ports["SASL_PLAINTEXT"] + 1
        super().__init__(suite, str(self.folder), self.ports["SASL_PLAINTEXT"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process:
            self.stop(signal.SIGKILL)

    def address(self, listener):
        return f"localhost:{self.ports[listener]}"

    def program(self, kind, tool):
        if kind == "ottla":
            return [self.suite.tool("ottla"), tool]
        self.suite.need_java()
        return [KAFKA, tool]

    def properties(self, users):
        listeners = ",".join(f"{listener}://{self.address(listener)}" for listener in self.ports)
        properties = {
            "process.roles": "broker,controller", "node.id": self.id, "log.dirs": self.folder / "data",
            "listeners": listeners, "advertised.listeners": listeners,
            "listener.security.protocol.map": ",".join(map(":".join, {**LISTENERS, "CONTROLLER": "SSL"}.items())),
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "SASL_SSL", "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
            **self.keys.store("keystore", "node", "PKCS12"), **self.keys.store("truststore", "ca", "JKS"),
            "listener.name.mutual.ssl.client.auth": "required", "listener.name.controller.ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=([a-z]+),O=Example$/$1/",
            "sasl.enabled.mechanisms": ",".join(MODULES), "delegation.token.secret.key": "token-secret",
            "sasl.oauthbearer.jwks.endpoint.url": self.provider.url,
            "sasl.oauthbearer.expected.issuer": self.provider.url, "sasl.oauthbearer.expected.audience": "kafka",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin;User:node",
            "offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1, "group.initial.rebalance.delay.ms": 0,
        }
        options = {"PLAIN": {f"user_{user}": password_of(user) for user in ["admin", *users]},
                   "SCRAM-SHA-512": {"username": "node", "password": password_of("node")}}
        for prefix in (f"listener.name.{listener.lower()}" for listener, protocol in LISTENERS.items() if "SASL" in protocol):
            properties[f"{prefix}.oauthbearer.sasl.server.callback.handler.class"] = f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler"
            for mechanism in MODULES:
                properties[f"{prefix}.{mechanism.lower()}.sasl.jaas.config"] = jaas(mechanism, **options.get(mechanism, {}))
        return properties | {f"listener.name.brief.{mechanism.lower()}.connections.max.reauth.ms": SESSION_MS for mechanism in MODULES}

    def start(self, more=None, users=("alice", "bob"), formatted_by="ottla"):
        """`users` can log in with PLAIN, and alice with SCRAM too."""
        properties = self.properties(users) | (more or {})
        quorum = [] if "controller.quorum.voters" in properties else ["--standalone"]
        if quorum:
            properties["controller.quorum.bootstrap.servers"] = self.address("CONTROLLER")
        config = properties_file(self.folder, properties)
        credentials = [f"--add-scram={mechanism}=[name={user},password={password_of(user)}]" for user in ("node", "alice") for mechanism in SCRAM]
        sh(*self.program(formatted_by, "storage"), "format", "-t", "c2VjdXJlZC1jbHVzdGVyIQ", "-c", config, *quorum, *credentials)
        words = [*self.program(self.kind, "serve"), *(["--config"] if self.kind == "ottla" else []), config]
        self.launch(words, self.provider.java_environment)
        return self

    def wait(self):
        for port in self.ports.values():
            self.wait_until_listening(port)
        eventually(lambda: self.tool("topics", "--list"))

    def client_properties(self, login):
        """Returns the properties for Java's clients and ours."""
        properties = {"security.protocol": login.protocol}
        if "SSL" in login.protocol:
            properties |= self.keys.store("truststore", "ca", login.stores)
        if login.has_certificate:
            properties |= self.keys.store("keystore", login.user, login.stores)
        options = {"username": login.user, "password": login.password, **({"tokenauth": "true"} if login.is_token else {})}
        if login.mechanism == "OAUTHBEARER":
            options = {"clientId": login.user, "clientSecret": login.password}
            properties |= {"sasl.login.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler",
                           "sasl.oauthbearer.token.endpoint.url": self.provider.url}
        if login.mechanism:
            properties |= {"sasl.mechanism": login.mechanism, "sasl.jaas.config": jaas(login.mechanism, **options)}
        return properties

    def command(self, tool, line, login=ADMIN, by="ottla"):
        config = properties_file(self.folder, self.client_properties(login))
        return [*self.program(by, tool), "--bootstrap-server", self.address(login.listener), "--command-config", config, *line.split()]

    def tool(self, tool, line, login=ADMIN, by="ottla", input=""):
        """Runs one of our tools or of Apache's against this node, and returns its output."""
        return sh(*self.command(tool, line, login, by), input=input.encode(), timeout=180)

    def refuses(self, words, tool, line, login, by="ottla"):
        """Checks that a tool fails, and that it says these words."""
        done = subprocess.run(self.command(tool, line, login, by), input="record\n", text=True, capture_output=True, timeout=180)
        said = done.stdout + done.stderr
        assert done.returncode and words.lower() in said.lower(), f"{tool} {line} as {login.name}: exit {done.returncode}, expected '{words}'\n{said[-1500:]}"

    def give_topic(self, login, topic, layout=""):
        """Creates a topic that only this user may use."""
        self.tool("topics", f"--create --topic {topic} {layout}")
        self.tool("acls", f"--add --allow-principal User:{login.user} --group *")
        self.tool("acls", f"--add --allow-principal User:{login.user} --topic {topic}")
        eventually(lambda: self.tool("topics", f"--describe --topic {topic}", login))

    def delegation_token(self, by="ottla"):
        """Returns a login with a new token of alice's."""
        table = self.tool("delegation-tokens", "--create --max-life-time-period -1", Login("SASL_SSL", "PLAIN"), by)
        id, hmac = table.strip().splitlines()[-1].split()[:2]
        login = Login("SASL_SSL", "SCRAM-SHA-256", id, hmac, is_token=True)
        eventually(lambda: self.tool("topics", "--list", login))
        return login
